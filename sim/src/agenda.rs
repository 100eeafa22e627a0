//! A queue of scheduled events. It is short and most events are due soon, so a sorted list is
//! faster than a tree.

/// The time at which an event is due, and its order among the events due at that time.
pub type Due = (u64, u64);

/// The scheduled events, sorted so that the next one is last.
pub struct Agenda<T>(Vec<(Due, T)>);

impl<T> Agenda<T> {
    pub fn new() -> Self {
        Self(Vec::new())
    }

    pub fn insert(&mut self, due: Due, item: T) {
        let later = self.0.iter().rposition(|(other, _)| *other > due);
        self.0.insert(later.map_or(0, |at| at + 1), (due, item));
    }

    pub fn remove(&mut self, due: Due) {
        if let Some(at) = self.0.iter().rposition(|(other, _)| *other == due) {
            self.0.remove(at);
        }
    }

    pub fn next_due(&self) -> Option<Due> {
        self.0.last().map(|(due, _)| *due)
    }

    pub fn pop(&mut self) -> Option<(Due, T)> {
        self.0.pop()
    }
}
