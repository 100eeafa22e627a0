//! The outcome of a read: a value, or the reason why it is unknown.
//!
//! Must not know: what is read.

/// The outcome of a read. It has no default, so every caller must handle `Unknown` explicitly.
/// Unreachable must never be treated as absent (H8).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Seen<T> {
    /// The read succeeded. Anything missing from the value really does not exist.
    Known(T),
    /// The read failed. The text explains why, for messages.
    Unknown(String),
}

impl<T> Seen<T> {
    pub fn known(&self) -> Option<&T> {
        match self {
            Seen::Known(value) => Some(value),
            Seen::Unknown(_) => None,
        }
    }
}
