//! A one-time channel that returns a result from any thread to the caller that waits for it.

use tokio::sync::oneshot;

/// The sending end, for one caller. Sending to a caller that is no longer waiting is not an error.
pub struct Reply<T>(oneshot::Sender<T>);

/// The receiving end. It returns an error if the [`Reply`] was dropped.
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
