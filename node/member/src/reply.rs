//! A one-time channel that returns a result from any thread to the caller that waits for it.
//!
//! It is independent of the type of the result.

use tokio::sync::oneshot;

/// The way back to one caller. A caller that has gone away is no error.
pub struct Reply<T>(oneshot::Sender<T>);

/// The caller's end: an error when nobody will answer any more.
pub type Answer<T> = oneshot::Receiver<T>;

impl<T> Reply<T> {
    pub fn channel() -> (Self, Answer<T>) {
        let (sender, answer) = oneshot::channel();
        (Self(sender), answer)
    }

    pub fn send(self, answer: T) {
        let _ = self.0.send(answer);
    }
}
