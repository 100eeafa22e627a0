//! Simulated threads. One thread runs at a time, until it blocks.
//!
//! The simulator installs its [`Scheduler`] on the operating system thread that runs the simulated
//! threads. On any other thread, this module behaves as in production. The simulation assumes that
//! a thread is preempted only when it blocks.

pub use parking_lot::{RwLockReadGuard, RwLockWriteGuard};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};
use std::rc::Rc;
use std::time::Duration;

/// Schedules the threads of simulated nodes.
pub trait Scheduler {
    /// Starts a simulated thread named `name` that runs `work`.
    fn spawn(&self, name: &str, work: Box<dyn FnOnce() + Send>);
    /// Returns the ID of the running thread.
    fn running(&self) -> ThreadId;
    /// Runs other threads until this one is woken or `at_most` has passed. Returns whether it was
    /// woken.
    fn rest(&self, at_most: Option<Duration>) -> bool;
    /// Makes a thread that is blocked in [`Scheduler::rest`] runnable again.
    fn wake(&self, thread: ThreadId);
    /// Returns whether the current thread's simulated process is being killed, so that joining one
    /// of its threads need not wait.
    fn is_ending(&self) -> bool;
}

/// The identifier that a [`Scheduler`] assigns to a simulated thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ThreadId(pub u64);

thread_local! {
    static SCHEDULER: RefCell<Option<Rc<dyn Scheduler>>> = const { RefCell::new(None) };
}

/// Installs a simulation's scheduler on the current OS thread, or removes it if `None`.
pub fn install(scheduler: Option<Rc<dyn Scheduler>>) {
    SCHEDULER.set(scheduler);
}

/// Returns the scheduler installed on this OS thread, or `None` outside a simulation.
pub fn scheduler() -> Option<Rc<dyn Scheduler>> {
    SCHEDULER.with_borrow(Clone::clone)
}

/// The initial delay between attempts to acquire a lock. It doubles after each attempt.
const LOCK_REST: Duration = Duration::from_micros(10);
const LOCK_REST_MAX: Duration = Duration::from_millis(1);

/// Acquires a lock. A simulated thread retries `attempt` with backoff, and an OS thread calls the
/// blocking `locked`. Retries are rare: threads wait with a lock held only for a slow disk.
fn look_until<T>(mut attempt: impl FnMut() -> Option<T>, locked: impl FnOnce() -> T) -> T {
    let Some(scheduler) = scheduler() else {
        return locked();
    };
    let mut rest = LOCK_REST;
    loop {
        if let Some(done) = attempt() {
            return done;
        }
        scheduler.rest(Some(rest));
        rest = (rest * 2).min(LOCK_REST_MAX);
    }
}

/// A mutex that lets other simulated threads run while one waits for it.
#[derive(Debug, Default)]
pub struct Mutex<T: ?Sized>(parking_lot::Mutex<T>);

/// A guard that holds a [`Mutex`], except during a [`Condvar`] wait. If the thread is killed during
/// that wait, dropping the guard does not unlock the mutex.
pub struct MutexGuard<'a, T: ?Sized> {
    mutex: &'a Mutex<T>,
    held: Option<parking_lot::MutexGuard<'a, T>>,
}

impl<T> Mutex<T> {
    /// Creates an unlocked mutex that protects `value`.
    pub const fn new(value: T) -> Self {
        Self(parking_lot::Mutex::new(value))
    }
}

impl<T: ?Sized> Mutex<T> {
    /// Acquires the lock, waiting until it is free. A simulated thread polls in simulated time.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        MutexGuard {
            mutex: self,
            held: Some(look_until(|| self.0.try_lock(), || self.0.lock())),
        }
    }

    /// Acquires the lock without waiting, or returns `None` if it is held.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        self.0.try_lock().map(|held| MutexGuard {
            mutex: self,
            held: Some(held),
        })
    }
}

impl<T: ?Sized> Deref for MutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.held
            .as_ref()
            .expect("no other thread accesses this during a wait")
    }
}

impl<T: ?Sized> DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        self.held
            .as_mut()
            .expect("no other thread accesses this during a wait")
    }
}

/// A reader-writer lock that lets other simulated threads run while one waits for it.
#[derive(Debug, Default)]
pub struct RwLock<T: ?Sized>(parking_lot::RwLock<T>);

impl<T> RwLock<T> {
    /// Creates an unlocked reader-writer lock that protects `value`.
    pub const fn new(value: T) -> Self {
        Self(parking_lot::RwLock::new(value))
    }
}

impl<T: ?Sized> RwLock<T> {
    /// Acquires shared access, waiting while a writer holds the lock.
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        look_until(|| self.0.try_read(), || self.0.read())
    }

    /// Acquires exclusive access, waiting while any reader or writer holds the lock.
    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        look_until(|| self.0.try_write(), || self.0.write())
    }
}

/// A condition variable for [`Mutex`] that works on both simulated and OS threads.
#[derive(Debug, Default)]
pub struct Condvar {
    real: parking_lot::Condvar,
    waiting: parking_lot::Mutex<VecDeque<ThreadId>>,
}

/// The result of [`Condvar::wait_for`], which reports whether it timed out.
#[derive(Clone, Copy, Debug)]
pub struct WaitTimeoutResult(bool);

impl WaitTimeoutResult {
    /// Returns whether the timeout expired before a notification arrived.
    pub const fn timed_out(self) -> bool {
        self.0
    }
}

impl Condvar {
    /// Creates a condition variable with no waiting threads.
    pub fn new() -> Self {
        Self::default()
    }

    /// Releases the lock, waits for a notification, and acquires the lock again.
    pub fn wait<T: ?Sized>(&self, guard: &mut MutexGuard<'_, T>) {
        self.rest(guard, None);
    }

    /// Waits like [`Condvar::wait`], but stops waiting for a notification after `timeout`.
    pub fn wait_for<T: ?Sized>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        timeout: Duration,
    ) -> WaitTimeoutResult {
        WaitTimeoutResult(!self.rest(guard, Some(timeout)))
    }

    /// Wakes one waiting thread, if any. In a simulation, it is the one that has waited longest.
    pub fn notify_one(&self) {
        self.real.notify_one();
        let first = self.waiting.lock().pop_front();
        if let (Some(thread), Some(scheduler)) = (first, scheduler()) {
            scheduler.wake(thread);
        }
    }

    /// Wakes every thread that is currently waiting on this condition variable.
    pub fn notify_all(&self) {
        self.real.notify_all();
        let all = std::mem::take(&mut *self.waiting.lock());
        if let Some(scheduler) = scheduler() {
            all.into_iter().for_each(|thread| scheduler.wake(thread));
        }
    }

    /// Waits for a notification, for `at_most` if that is set. Returns whether one arrived.
    fn rest<T: ?Sized>(&self, guard: &mut MutexGuard<'_, T>, at_most: Option<Duration>) -> bool {
        let held = guard.held.as_mut().expect("a wait ends before the next");
        let Some(scheduler) = scheduler() else {
            let Some(at_most) = at_most else {
                self.real.wait(held);
                return true;
            };
            return !self.real.wait_for(held, at_most).timed_out();
        };
        let me = scheduler.running();
        self.waiting.lock().push_back(me);
        guard.held = None;
        scheduler.rest(at_most);
        let mut waiting = self.waiting.lock();
        let place = waiting.iter().position(|thread| *thread == me);
        let is_notified = place.map(|place| waiting.remove(place)).is_none();
        drop(waiting);
        *guard = guard.mutex.lock();
        is_notified
    }
}
