//! What a simulated thread runs on: a stack of its own, used again when the thread has ended.

use generator::{Generator, Gn};
use std::cell::RefCell;
use std::sync::{Arc, Mutex, PoisonError};

/// Room for the frames of a thread, in words.
const STACK_WORDS: usize = 512 << 10;

/// What a thread is to do.
pub type Work = Box<dyn FnOnce() + Send>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// The thread waits.
    Rests,
    /// Its work is done.
    Ended,
}

pub struct Coroutine {
    stack: Generator<'static, (), Turn>,
    work: Arc<Mutex<Option<Work>>>,
}

thread_local! {
    /// Coroutines without work. Making one takes longer than most of what threads do.
    static IDLE: RefCell<Vec<Coroutine>> = const { RefCell::new(Vec::new()) };
}

impl Coroutine {
    pub fn with(work: Work) -> Self {
        let idle = IDLE.with_borrow_mut(Vec::pop);
        let coroutine = idle.unwrap_or_else(Self::new);
        coroutine.give(Some(work));
        coroutine
    }

    fn new() -> Self {
        let work = Arc::<Mutex<Option<Work>>>::default();
        let given = Arc::clone(&work);
        let next = move || given.lock().unwrap_or_else(PoisonError::into_inner).take();
        let live = move || {
            while let Some(work) = next() {
                work();
                yield_as(Turn::Ended);
            }
            Turn::Ended
        };
        Self {
            stack: Gn::new_opt(STACK_WORDS, live),
            work,
        }
    }

    fn give(&self, work: Option<Work>) {
        *self.work.lock().unwrap_or_else(PoisonError::into_inner) = work;
    }

    /// Runs the thread until it waits or has ended. A panic in it is passed on.
    pub fn run(&mut self) -> Turn {
        self.stack.resume().unwrap_or(Turn::Ended)
    }

    /// Keeps the stack of a thread that has ended.
    pub fn retire(self) {
        IDLE.with_borrow_mut(|idle| idle.push(self));
    }

    /// Ends a thread where it waits: what is on its stack is dropped.
    pub fn end(mut self) {
        self.stack.cancel();
        // Work that never began.
        self.give(None);
    }
}

/// Has the thread that calls it wait.
pub fn rest() {
    yield_as(Turn::Rests);
}

#[expect(
    deprecated,
    reason = "whoever waits is deep within code that knows no scheduler"
)]
fn yield_as(turn: Turn) {
    generator::yield_with(turn);
}
