//! The error for a rejected command line.

/// Why a command line was refused. The text names the input and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct UsageError {
    /// What is wrong, with which input, and what to do.
    pub message: String,
    /// 2 for a flag that does not exist, 1 for values that do not fit, as etcd does.
    pub exit_code: u8,
}

impl UsageError {
    pub(super) fn unknown(message: String) -> Self {
        Self {
            message,
            exit_code: 2,
        }
    }

    pub(super) fn invalid(message: String) -> Self {
        Self {
            message,
            exit_code: 1,
        }
    }
}
