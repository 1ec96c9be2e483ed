//! Where the metadata comes from: this node's own log, or a quorum of other processes.

/// Why a broker does not follow the metadata log at the moment.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Trouble {
    /// `INCONSISTENT_CLUSTER_ID`.
    #[error("the controller has another cluster id than this node's meta.properties")]
    WrongClusterId,
    /// Anything else, as a sentence.
    #[error("{0}")]
    Other(String),
}
