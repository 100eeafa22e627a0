//! The error type of all commands, with one variant for each exit code.
//!
//! A message states what happened, to which input, and what to do. It can quote an untrusted
//! server, so control characters are escaped when it is displayed.

use crate::text::printable;
use std::fmt;

/// Why a command did not do what it was asked; `main` maps each variant to its exit code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Refused or failed, and nothing about the outcome is in doubt. Exit code 1.
    Refused(String),
    /// The command line, a file named on it, or standard input cannot be used as given. Exit code
    /// 2.
    Usage(String),
    /// A change was sent and no answer says whether it happened. Exit code 3.
    OutcomeUnknown(String),
    /// A data directory is damaged, in use, or of another cluster or member. Exit code 4.
    DataDirectory(String),
    /// A program that we ran for the user has failed, with this exit code.
    Child(u8, String),
}

impl Failure {
    /// A failure of the ordinary kind (exit code 1).
    pub fn refused(message: impl Into<String>) -> Failure {
        Failure::Refused(message.into())
    }

    /// A mistake in what the user gave (exit code 2).
    pub fn usage(message: impl Into<String>) -> Failure {
        Failure::Usage(message.into())
    }

    /// The same, with one more sentence.
    pub fn and(mut self, sentence: &str) -> Failure {
        let (Failure::Refused(text)
        | Failure::Usage(text)
        | Failure::OutcomeUnknown(text)
        | Failure::Child(_, text)
        | Failure::DataDirectory(text)) = &mut self;
        text.push_str(&format!("\n{sentence}."));
        self
    }

    pub fn exit_code(&self) -> u8 {
        match self {
            Failure::Refused(_) => 1,
            Failure::Usage(_) => 2,
            Failure::OutcomeUnknown(_) => 3,
            Failure::DataDirectory(_) => 4,
            Failure::Child(code, _) => *code,
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Refused(text)
            | Failure::Usage(text)
            | Failure::OutcomeUnknown(text)
            | Failure::Child(_, text)
            | Failure::DataDirectory(text) => f.write_str(&printable(text)),
        }
    }
}

impl std::error::Error for Failure {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_quotes_a_server_without_its_control_characters() {
        let failure = Failure::refused("the member says: \u{1b}[2Jgone");
        assert_eq!(failure.to_string(), "the member says: \\u{1b}[2Jgone");
    }

    #[test]
    fn every_kind_of_failure_has_its_own_exit_code() {
        let codes = [
            Failure::refused("a"),
            Failure::usage("b"),
            Failure::OutcomeUnknown("c".into()),
            Failure::DataDirectory("d".into()),
        ]
        .map(|failure| failure.exit_code());
        assert_eq!(codes, [1, 2, 3, 4]);
    }
}
