//! Client-side errors and error codes returned by the broker.

use fencepost_protocol::ApiKey;
use fencepost_records::BatchError;
use fencepost_types::ErrorCode;
use fencepost_types::wire::DecodeError;

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// An I/O error or a timeout. The broker may still have executed the request.
    #[error("{operation}: {source}")]
    Io {
        /// What was being done.
        operation: &'static str,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// The peer announced a frame that is empty or larger than [`crate::FRAME_BYTES_MAX`].
    #[error("the peer announces a frame of {0} bytes")]
    FrameSize(i32),
    /// The response cannot be decoded.
    #[error("cannot decode the {api_key:?} version {version} response: {source}")]
    Malformed {
        /// The API.
        api_key: ApiKey,
        /// The request version.
        version: i16,
        /// What is wrong with it.
        source: DecodeError,
    },
    /// The response belongs to another request (K1).
    #[error("the response has correlation id {found}, expected {expected}")]
    Correlation {
        /// The request's correlation id.
        expected: i32,
        /// The response's correlation id.
        found: i32,
    },
    /// The two sides have no version in common (K4).
    #[error("{api_key:?}: no version up to {wanted} is known to both sides")]
    NoCommonVersion {
        /// The API.
        api_key: ApiKey,
        /// The highest version that the caller accepts.
        wanted: i16,
    },
    /// The records in a response cannot be decoded.
    #[error("records of {partition} cannot be read: {source}")]
    Records {
        /// The partition that was read.
        partition: String,
        /// What is wrong with them.
        source: BatchError,
    },
    /// The broker returned an error code.
    #[error("{api_key:?} was refused: {code}")]
    Refused {
        /// The API.
        api_key: ApiKey,
        /// The error code.
        code: ErrorCode,
    },
    /// The response lacks an entry that was requested.
    #[error("the {0:?} response is incomplete")]
    Incomplete(ApiKey),
}

impl ClientError {
    /// The broker's error code, if it returned one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused { code, .. } => Some(*code),
            Self::Io { .. }
            | Self::FrameSize(_)
            | Self::Malformed { .. }
            | Self::Correlation { .. }
            | Self::NoCommonVersion { .. }
            | Self::Records { .. }
            | Self::Incomplete(_) => None,
        }
    }

    /// Converts any code other than `NONE` into an error.
    pub(crate) fn check(api_key: ApiKey, code: ErrorCode) -> Result<(), Self> {
        if code.is_none() { Ok(()) } else { Err(Self::Refused { api_key, code }) }
    }
}
