//! Why a request gets no view.

use std::fmt::Display;

use axum::http::StatusCode;
use fencepost_client::{ClientError, ErrorKind};
use fencepost_inspect::InspectError;
use fencepost_server::NotAdmitted;
use fencepost_types::ErrorCode;

use crate::url::Url;

pub(crate) type Result<T, E = Problem> = std::result::Result<T, E>;

/// An HTTP status with a message for the visitor.
pub(crate) struct Problem {
    pub status: StatusCode,
    pub message: String,
    /// The broker's error code, if it returned one.
    pub code: Option<ErrorCode>,
    /// What the visitor has asked for, if a correction of its parameters can help.
    pub asked: Option<Url>,
}

impl Problem {
    pub fn new(status: StatusCode, message: impl Display) -> Self {
        Self { status, message: message.to_string(), code: None, asked: None }
    }

    pub fn invalid(message: impl Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn too_large() -> Self {
        Self::new(StatusCode::INSUFFICIENT_STORAGE, "This view is too large. Use the command line.")
    }

    pub fn busy() -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "The console is busy. Try again in a moment.")
    }
}

impl From<ClientError> for Problem {
    fn from(error: ClientError) -> Self {
        let code = error.code();
        let status = match error.kind() {
            ErrorKind::Config => StatusCode::BAD_REQUEST,
            ErrorKind::Unsupported => StatusCode::NOT_IMPLEMENTED,
            ErrorKind::Refused if code == Some(ErrorCode::InvalidTopicException) => StatusCode::BAD_REQUEST,
            ErrorKind::Refused if code.is_some_and(|it| it.name().ends_with("AUTHORIZATION_FAILED")) => {
                StatusCode::FORBIDDEN
            }
            ErrorKind::Refused | ErrorKind::Login | ErrorKind::Unreachable | ErrorKind::Protocol => {
                StatusCode::BAD_GATEWAY
            }
        };
        Self { code, ..Self::new(status, error) }
    }
}

impl From<InspectError> for Problem {
    fn from(error: InspectError) -> Self {
        let status = match error {
            InspectError::Client(error) => return error.into(),
            InspectError::NotFound { .. } => StatusCode::NOT_FOUND,
            InspectError::NotFencepost(_) => StatusCode::NOT_IMPLEMENTED,
            InspectError::NeedsForce(_) | InspectError::Outdated(_) => StatusCode::CONFLICT,
            InspectError::StoreAway(_) => StatusCode::SERVICE_UNAVAILABLE,
            InspectError::Invalid(_) => StatusCode::BAD_REQUEST,
        };
        Self::new(status, error)
    }
}

impl From<NotAdmitted> for Problem {
    fn from(error: NotAdmitted) -> Self {
        let status = match error {
            NotAdmitted::Refused(_) => StatusCode::FORBIDDEN,
            NotAdmitted::TooFast => StatusCode::TOO_MANY_REQUESTS,
            NotAdmitted::Stopped => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, error)
    }
}
