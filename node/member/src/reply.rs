//! A one-time channel that returns a result from any thread to the caller that waits for it.

use tokio::sync::oneshot;

/// The sending end, for one caller. Sending to a caller that is no longer waiting is not an error.
pub struct Reply<T> {
    sender: oneshot::Sender<T>,
    reservation: Option<Reservation>,
}

/// A value that is dropped when the member has finished a request, even if its caller left earlier.
pub type Reservation = Box<dyn Send + Sync>;

/// The receiving end. It returns an error if the [`Reply`] was dropped.
pub type Answer<T> = oneshot::Receiver<T>;

impl<T> Reply<T> {
    pub fn channel() -> (Self, Answer<T>) {
        let (sender, answer) = oneshot::channel();
        let reservation = None;
        (
            Self {
                sender,
                reservation,
            },
            answer,
        )
    }

    pub fn holding(self, reservation: Option<Reservation>) -> Self {
        Self {
            reservation,
            ..self
        }
    }

    /// Returns whether the caller still waits for the result.
    pub fn is_awaited(&self) -> bool {
        !self.sender.is_closed()
    }

    pub fn send(self, answer: T) {
        drop(self.reservation);
        let _ = self.sender.send(answer);
    }
}
