//! The outcome of a read: a value, or the reason why it is unknown.
//!
//! Must not know: what is read.

/// The outcome of a read. There is no default: whoever looks must say what `Unknown` means to them,
/// because unreachable is never absent (H8).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Seen<T> {
    /// The read succeeded and this is what is there; an absence in it is a real absence.
    Known(T),
    /// The read failed; the text says why, for people.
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
