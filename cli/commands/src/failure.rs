//! The error type of all commands, whose variant determines the exit code.
//!
//! A message states what happened, to which input, and what to do. It can quote an untrusted
//! server, so control characters are escaped when it is displayed.

use crate::client::remedy::{Flags, Remedy};
use crate::output::text::printable;
use quorate_api::client::{Cause, Kind};
use std::fmt;

/// The reason that a command failed. `main` maps each variant to its exit code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The request was rejected or failed, and its outcome is known. Exit code 1.
    Refused(String),
    /// Like `Refused`, for an error of the client, whose remedy a command may still change.
    Request(Box<RequestFailure>),
    /// An argument, a file that it names, or standard input is invalid. Exit code 2.
    Usage(String),
    /// A write was sent, and it is unknown whether it was applied. Exit code 3.
    OutcomeUnknown(String),
    /// A data directory is damaged, in use, or belongs to another cluster or member. Exit code 4.
    DataDirectory(String),
    /// A child process failed with this exit code.
    Child(u8, String),
    /// Ctrl-C has ended the work. The process ends with SIGINT, so that a shell stops its script.
    Interrupted(String),
}

/// A request that has failed with a known outcome. The parts are joined when they are printed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestFailure {
    cause: Cause,
    message: String,
    remedy: Option<Remedy>,
    flags: Flags,
    /// The lines from [`Failure::and`], which follow the remedy. Each starts with a line break.
    notes: String,
}

impl fmt::Display for RequestFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        if let Some(remedy) = self.remedy {
            write!(f, "\n{}", remedy.text(self.flags))?;
        }
        f.write_str(&self.notes)
    }
}

impl Failure {
    pub fn refused(message: impl Into<String>) -> Failure {
        Failure::Refused(message.into())
    }

    pub fn usage(message: impl Into<String>) -> Failure {
        Failure::Usage(message.into())
    }

    pub fn request(cause: Cause, message: String, remedy: Option<Remedy>) -> Failure {
        Failure::Request(Box::new(RequestFailure {
            cause,
            message,
            remedy,
            flags: Flags::COMMON,
            notes: String::new(),
        }))
    }

    /// Returns the cause of a member's rejection, or [`Kind::Other`] for any other failure.
    pub fn cause(&self) -> Cause {
        match self {
            Failure::Request(request) => request.cause,
            _ => Cause::Kind(Kind::Other),
        }
    }

    /// Replaces the remedy if this is a rejection with the given cause.
    pub fn with_remedy_for(mut self, cause: Cause, remedy: &'static str) -> Failure {
        if let Failure::Request(request) = &mut self
            && request.cause == cause
        {
            request.remedy = Some(Remedy::Fixed(remedy));
        }
        self
    }

    /// Makes the remedy name these flags instead of the common ones.
    pub fn with_flags(mut self, flags: Flags) -> Failure {
        if let Failure::Request(request) = &mut self {
            request.flags = flags;
        }
        self
    }

    /// Appends a sentence to the message, on a new line and with a final period.
    pub fn and(mut self, sentence: &str) -> Failure {
        let text = match &mut self {
            Failure::Request(request) => &mut request.notes,
            Failure::Refused(text)
            | Failure::Usage(text)
            | Failure::OutcomeUnknown(text)
            | Failure::Child(_, text)
            | Failure::Interrupted(text)
            | Failure::DataDirectory(text) => text,
        };
        text.push_str(&format!("\n{sentence}."));
        self
    }

    pub fn exit_code(&self) -> u8 {
        match self {
            Failure::Refused(_) | Failure::Request(_) => 1,
            Failure::Usage(_) => 2,
            Failure::OutcomeUnknown(_) => 3,
            Failure::DataDirectory(_) => 4,
            Failure::Child(code, _) => *code,
            Failure::Interrupted(_) => 130,
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Request(request) => f.write_str(&printable(&request.to_string())),
            Failure::Refused(text)
            | Failure::Usage(text)
            | Failure::OutcomeUnknown(text)
            | Failure::Child(_, text)
            | Failure::Interrupted(text)
            | Failure::DataDirectory(text) => f.write_str(&printable(text)),
        }
    }
}

impl std::error::Error for Failure {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_message_escapes_control_characters_from_the_server() {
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
