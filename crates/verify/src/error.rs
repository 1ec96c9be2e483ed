//! Why a test could not be carried out.

/// A failure that is not the application's.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The caller has asked for the end.
    #[error("interrupted")]
    Interrupted,
    /// The output does not fit in memory.
    #[error("the application wrote more than {0} MiB")]
    TooMuchOutput(usize),
    /// The broker did not start, or has failed.
    #[error(transparent)]
    Broker(#[from] fencepost_testkit::Error),
    /// One of our own requests failed.
    #[error(transparent)]
    Client(#[from] fencepost_client::ClientError),
    /// A file, socket or process could not be made.
    #[error(transparent)]
    Io(#[from] std::io::Error),
}
