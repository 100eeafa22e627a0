//! The error for a rejected command line.

/// The reason why a command line was rejected. The message names the input and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct UsageError {
    /// The message for the user, which names the problem, the input and the remedy.
    pub message: String,
    /// As in etcd, 2 for an unknown flag and 1 for an invalid value.
    pub exit_code: u8,
}

impl UsageError {
    pub(super) fn unknown(message: String) -> Self {
        Self {
            message,
            exit_code: 2,
        }
    }

    pub(super) fn invalid(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            exit_code: 1,
        }
    }
}
