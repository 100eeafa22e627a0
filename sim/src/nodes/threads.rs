//! The scheduler and virtual clock for the threads of all simulated processes.
//!
//! One thread runs at a time, until it blocks. The next thread is chosen by its due time and by the
//! seed. Time advances only while all threads are blocked. Nothing depends on the real clock or the
//! operating system's scheduler, so a seed always produces the same run.
//!
//! This module must not know what the threads do.

use super::coroutine::{self, Coroutine, Turn, Work};
use crate::agenda::{Agenda, Due};
use quorate_base::env::sim::Tape;
use quorate_base::env::sim::threads::{Scheduler, ThreadId, install};
use quorate_base::env::{Clock, Rng, Timer};
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// The ID of a simulated process. 0 is the simulator's own, which faults never kill.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Process(pub u64);

/// The longest time until a thread that was woken runs.
const WAKE_NS_MAX: u64 = 30_000;
/// The longest extra delay in a starved process, which affects one wakeup in twenty.
const STARVED_NS_MAX: u64 = 600_000_000;
/// The most thread switches without simulated time passing. More than this indicates a busy loop.
const TURNS_PER_MOMENT_MAX: u64 = 1_000_000;

struct Thread {
    process: Process,
    /// The thread's coroutine, or `None` while it runs.
    coroutine: Option<Coroutine>,
    /// The time at which the thread runs next, unless it is woken earlier.
    due: Option<Due>,
    /// Whether the thread was woken since it last blocked.
    woken: bool,
}

struct State {
    tape: Tape,
    now_ns: u64,
    next: u64,
    threads: BTreeMap<ThreadId, Thread>,
    due: Agenda<ThreadId>,
    alarms: BTreeMap<Due, Waker>,
    running: (ThreadId, Process),
    /// The processes that do not run until they are resumed.
    stopped: BTreeSet<Process>,
    /// A process whose threads sometimes wait long for a core.
    starved: Option<Process>,
    /// The threads that became due while their process was stopped.
    missed: Vec<(Process, ThreadId)>,
    names: BTreeMap<Process, String>,
    /// The process whose threads are being killed.
    dying: Option<Process>,
    turns: u64,
    hash: u64,
}

/// The scheduler and the virtual clock.
pub struct Threads(Mutex<State>);

/// The `Scheduler` implementation that node code uses.
struct SimScheduler(Arc<Threads>);

impl Threads {
    pub fn new(seed: u64) -> Arc<Self> {
        Arc::new(Self(Mutex::new(State {
            tape: Tape::new(seed),
            now_ns: 0,
            next: 1,
            threads: BTreeMap::new(),
            due: Agenda::new(),
            alarms: BTreeMap::new(),
            running: (ThreadId(0), Process::default()),
            stopped: BTreeSet::new(),
            starved: None,
            missed: Vec::new(),
            names: BTreeMap::new(),
            dying: None,
            turns: 0,
            hash: 0,
        })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn now_ns(&self) -> u64 {
        self.state().now_ns
    }

    /// Returns a hash of the schedule so far: which thread ran at which time.
    pub fn hash(&self) -> u64 {
        self.state().hash
    }

    /// Runs `main` as the first thread, along with the threads that it spawns, until it returns.
    /// Remaining threads are then killed. A panic in any thread is propagated.
    pub fn run(self: &Arc<Self>, main: impl FnOnce() + Send + 'static) {
        install(Some(Rc::new(SimScheduler(Arc::clone(self)))));
        let first = self.begin(Process::default(), Box::new(main));
        let ran = catch_unwind(AssertUnwindSafe(|| {
            while self.state().threads.contains_key(&first) {
                self.turn();
            }
        }));
        let processes: BTreeSet<Process> = {
            let state = self.state();
            state
                .threads
                .values()
                .map(|thread| thread.process)
                .collect()
        };
        processes
            .into_iter()
            .rev()
            .for_each(|process| self.kill(process));
        install(None);
        if let Err(panic) = ran {
            std::panic::resume_unwind(panic);
        }
    }

    /// Creates a process without threads on the named machine.
    pub fn new_process(&self, machine: &str) -> Process {
        let mut state = self.state();
        state.next += 1;
        let process = Process(state.next);
        state.names.insert(process, machine.to_owned());
        process
    }

    /// Returns the name of the machine whose thread is running.
    pub fn running(&self) -> String {
        let state = self.state();
        let name = state.names.get(&state.running.1);
        name.cloned().unwrap_or_default()
    }

    pub fn spawn_in(&self, process: Process, work: impl FnOnce() + Send + 'static) {
        self.begin(process, Box::new(work));
    }

    fn begin(&self, process: Process, work: Work) -> ThreadId {
        let mut state = self.state();
        let id = ThreadId(state.next);
        state.next += 1;
        let thread = Thread {
            process,
            coroutine: Some(Coroutine::with(work)),
            due: None,
            woken: false,
        };
        state.threads.insert(id, thread);
        let delay_ns = state.tape.below(WAKE_NS_MAX);
        state.set_due(id, delay_ns);
        id
    }

    /// Processes the next event: either wakes a task whose timer has expired, or runs a thread
    /// until it blocks.
    fn turn(&self) {
        let mut state = self.state();
        let alarm = state.alarms.first_key_value().map(|(due, _)| *due);
        let thread = state.due.next_due();
        let next = alarm.into_iter().chain(thread).min();
        let next = next.unwrap_or_else(|| panic!("deadlock: every thread is waiting for another"));
        state.pass_to(next.0);
        if let Some(waker) = state.alarms.remove(&next) {
            drop(state);
            return waker.wake();
        }
        let (_, id) = state.due.pop().expect("one of the two");
        let thread = state.threads.get_mut(&id).expect("only threads are due");
        let process = thread.process;
        thread.due = None;
        if state.stopped.contains(&process) {
            state.missed.push((process, id));
            return;
        }
        let thread = state.threads.get_mut(&id).expect("as above");
        let mut coroutine = thread.coroutine.take().expect("one runs at a time");
        state.running = (id, process);
        state.hash = state.hash.rotate_left(5) ^ next.0.wrapping_mul(id.0);
        drop(state);
        let turn = coroutine.run();
        self.put_back(id, coroutine, turn);
    }

    fn put_back(&self, id: ThreadId, coroutine: Coroutine, turn: Turn) {
        let mut state = self.state();
        state.running = (ThreadId(0), Process::default());
        if turn == Turn::Ended {
            state.forget(id);
            coroutine.retire();
        } else if let Some(thread) = state.threads.get_mut(&id) {
            thread.coroutine = Some(coroutine);
        }
    }

    /// Suspends a process until [`Threads::resume`], without notifying other processes.
    pub fn stop(&self, process: Process) {
        self.state().stopped.insert(process);
    }

    pub fn starve(&self, process: Option<Process>) {
        self.state().starved = process;
    }

    pub fn resume(&self, process: Process) {
        let mut state = self.state();
        state.stopped.remove(&process);
        let missed = std::mem::take(&mut state.missed);
        for (of, id) in missed {
            if of != process {
                state.missed.push((of, id));
            } else if state.threads.contains_key(&id) {
                let delay_ns = state.tape.below(WAKE_NS_MAX);
                state.set_due(id, delay_ns);
            }
        }
    }

    /// Kills all threads of a process, which drops the values on their stacks. The caller must
    /// ensure that those drops cannot affect anything outside the process.
    pub fn kill(&self, process: Process) {
        let before = self.state().dying.replace(process);
        while self.end_one(process) {}
        let mut state = self.state();
        state.dying = before;
        state.stopped.remove(&process);
    }

    /// Kills one more thread of a dying process. Returns false if no blocked thread is left.
    fn end_one(&self, process: Process) -> bool {
        let mut state = self.state();
        let found = state.threads.iter_mut().rev().find_map(|(id, thread)| {
            let belongs = thread.process == process;
            let coroutine = thread.coroutine.take_if(|_| belongs)?;
            Some((*id, coroutine, thread.due.take()))
        });
        let Some((id, coroutine, due)) = found else {
            return false;
        };
        if let Some(due) = due {
            state.due.remove(due);
        }
        let running = std::mem::replace(&mut state.running, (id, process));
        drop(state);
        coroutine.end();
        let mut state = self.state();
        state.running = running;
        state.forget(id);
        true
    }
}

impl State {
    /// Removes a thread that has exited, along with any wakeup that is still scheduled for it.
    fn forget(&mut self, id: ThreadId) -> Option<Thread> {
        let thread = self.threads.remove(&id)?;
        if let Some(due) = thread.due {
            self.due.remove(due);
        }
        Some(thread)
    }

    fn set_due(&mut self, id: ThreadId, after_ns: u64) {
        let thread = self.threads.get_mut(&id).expect("a thread that lives");
        let mut at_ns = self.now_ns.saturating_add(after_ns);
        if self.starved == Some(thread.process) && self.tape.chance(50) {
            at_ns = at_ns.saturating_add(self.tape.below(STARVED_NS_MAX));
        }
        // Threads that are due at the same time run in random order.
        let due = (at_ns, self.tape.next_u64());
        if let Some(before) = thread.due.replace(due) {
            self.due.remove(before);
        }
        self.due.insert(due, id);
    }

    fn pass_to(&mut self, moment_ns: u64) {
        self.turns += 1;
        if moment_ns > self.now_ns {
            self.now_ns = moment_ns;
            self.turns = 0;
        }
        assert!(
            self.turns < TURNS_PER_MOMENT_MAX,
            "a thread runs forever without time passing"
        );
    }
}

impl Scheduler for SimScheduler {
    fn spawn(&self, _: &str, work: Work) {
        let (_, process) = self.0.state().running;
        if self.0.state().dying != Some(process) {
            self.0.begin(process, work);
        }
    }

    fn running(&self) -> ThreadId {
        self.0.state().running.0
    }

    fn rest(&self, at_most: Option<Duration>) -> bool {
        let mut state = self.0.state();
        let (id, process) = state.running;
        if state.dying == Some(process) {
            // Only another thread of the dying process can unblock this one, so kill the next one.
            state.turns += 1;
            assert!(
                state.turns < TURNS_PER_MOMENT_MAX,
                "a thread that is being killed waits forever"
            );
            drop(state);
            self.0.end_one(process);
            return false;
        }
        let thread = state
            .threads
            .get_mut(&id)
            .expect("the caller is a simulated thread");
        thread.woken = false;
        if let Some(at_most) = at_most {
            let after_ns = u64::try_from(at_most.as_nanos()).unwrap_or(u64::MAX);
            state.set_due(id, after_ns);
        }
        drop(state);
        coroutine::rest();
        let state = self.0.state();
        state.threads.get(&id).is_some_and(|thread| thread.woken)
    }

    fn is_ending(&self) -> bool {
        let state = self.0.state();
        state.dying == Some(state.running.1)
    }

    fn wake(&self, id: ThreadId) {
        let mut state = self.0.state();
        let delay_ns = state.tape.below(WAKE_NS_MAX);
        if let Some(thread) = state.threads.get_mut(&id)
            && !thread.woken
        {
            thread.woken = true;
            state.set_due(id, delay_ns);
        }
    }
}

/// The clock of one machine.
pub struct MachineClock {
    threads: Arc<Threads>,
    /// The offset of its wall clock from the true time.
    pub ahead_ms: AtomicI64,
    /// An extra offset of the wall clock, which lasts for seconds or until the process exits.
    pub jump_ms: AtomicI64,
}

/// When simulations begin, in ms since 1970.
pub const BEGINNING_MS: i64 = 1_800_000_000_000;

impl MachineClock {
    pub fn new(threads: &Arc<Threads>) -> Self {
        Self {
            threads: Arc::clone(threads),
            ahead_ms: AtomicI64::new(0),
            jump_ms: AtomicI64::new(0),
        }
    }
}

impl Clock for MachineClock {
    fn monotonic_ns(&self) -> u64 {
        self.threads.now_ns()
    }

    fn unix_ms(&self) -> u64 {
        let passed_ms = (self.threads.now_ns() / 1_000_000).cast_signed();
        let wrong_ms = self.ahead_ms.load(Ordering::Relaxed) + self.jump_ms.load(Ordering::Relaxed);
        let shown_ms = BEGINNING_MS + passed_ms + wrong_ms;
        shown_ms.cast_unsigned()
    }

    fn timer(&self, duration: Duration) -> Timer {
        let after_ns = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        let now_ns = self.threads.now_ns();
        Box::pin(Alarm {
            threads: Arc::clone(&self.threads),
            due: (
                now_ns.saturating_add(after_ns),
                self.threads.state().tape.next_u64(),
            ),
        })
    }
}

/// A timer future that completes at its due time.
struct Alarm {
    threads: Arc<Threads>,
    due: Due,
}

impl Drop for Alarm {
    fn drop(&mut self) {
        self.threads.state().alarms.remove(&self.due);
    }
}

impl Future for Alarm {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.threads.state();
        if state.now_ns >= self.due.0 {
            return Poll::Ready(());
        }
        state.alarms.insert(self.due, context.waker().clone());
        Poll::Pending
    }
}
