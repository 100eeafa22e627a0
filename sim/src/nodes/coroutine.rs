//! The coroutines that simulated threads run on. Each has a stack that is reused after its thread
//! exits.

use generator::{Generator, Gn};
use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Mutex, PoisonError};

/// The stack size of a simulated thread, in machine words.
const STACK_WORDS: usize = 512 << 10;

/// The function that a simulated thread runs.
pub type Work = Box<dyn FnOnce() + Send>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    Blocked,
    Ended,
}

pub struct Coroutine {
    stack: Generator<'static, (), Turn>,
    work: Arc<Mutex<Option<Work>>>,
}

thread_local! {
    /// Idle coroutines, kept for reuse. Creating one takes longer than most threads run.
    static IDLE: RefCell<Vec<Coroutine>> = const { RefCell::new(Vec::new()) };
    /// Makes the next resumed coroutine unwind instead of continuing.
    static IS_KILLED: Cell<bool> = const { Cell::new(false) };
}

/// The panic payload with which a killed thread unwinds.
struct Killed;

impl Coroutine {
    pub fn with(work: Work) -> Self {
        let idle = IDLE.with_borrow_mut(Vec::pop);
        let coroutine = idle.unwrap_or_else(Self::new);
        coroutine.replace_work(Some(work));
        coroutine
    }

    fn new() -> Self {
        let work = Arc::<Mutex<Option<Work>>>::default();
        let given = Arc::clone(&work);
        let next = move || given.lock().unwrap_or_else(PoisonError::into_inner).take();
        let live = move || {
            while let Some(work) = next() {
                if let Err(panic) = catch_unwind(AssertUnwindSafe(work))
                    && !panic.is::<Killed>()
                {
                    resume_unwind(panic);
                }
                yield_as(Turn::Ended);
            }
            Turn::Ended
        };
        Self {
            stack: Gn::new_opt(STACK_WORDS, live),
            work,
        }
    }

    fn replace_work(&self, work: Option<Work>) -> Option<Work> {
        let mut given = self.work.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::replace(&mut given, work)
    }

    /// Runs the thread until it waits or has ended. A panic in it is passed on.
    pub fn run(&mut self) -> Turn {
        self.stack.resume().unwrap_or(Turn::Ended)
    }

    /// Keeps the stack of a thread that has ended.
    pub fn retire(self) {
        IDLE.with_borrow_mut(|idle| idle.push(self));
    }

    /// Kills a waiting thread by unwinding its stack.
    pub fn end(mut self) {
        let has_begun = self.replace_work(None).is_none();
        if has_begun {
            IS_KILLED.set(true);
            assert_eq!(self.run(), Turn::Ended, "a killed thread waits");
        }
        self.retire();
    }
}

/// Suspends the calling thread until the scheduler resumes it.
pub fn rest() {
    yield_as(Turn::Blocked);
    if IS_KILLED.take() {
        resume_unwind(Box::new(Killed));
    }
}

#[expect(
    deprecated,
    reason = "the waiting thread is deep inside code that has no access to the scheduler"
)]
fn yield_as(turn: Turn) {
    generator::yield_with(turn);
}
