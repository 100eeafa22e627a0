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

/// Which process a thread belongs to; 0 is the simulation's own, which nobody kills.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Process(pub u64);

/// The longest time until a thread that was woken runs.
const WAKE_NS_MAX: u64 = 30_000;
/// The same for one wake-up in twenty of a process that is starved.
const STARVED_NS_MAX: u64 = 600_000_000;
/// So many turns without any time passing, and somebody waits without resting.
const TURNS_PER_MOMENT_MAX: u64 = 1_000_000;

struct Thread {
    process: Process,
    /// Not here while it runs.
    coroutine: Option<Coroutine>,
    /// When it runs next, unless somebody wakes it earlier.
    due: Option<Due>,
    /// Somebody has woken it since it began to rest.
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
    /// Processes that do not run until they are told to go on.
    stopped: BTreeSet<Process>,
    /// A process whose threads sometimes wait long for a core.
    starved: Option<Process>,
    /// Threads whose turn has come while their process was stopped.
    missed: Vec<(Process, ThreadId)>,
    names: BTreeMap<Process, String>,
    /// Whose threads are being ended.
    dying: Option<Process>,
    turns: u64,
    hash: u64,
}

/// Everything that has to do with time, and with who runs.
pub struct Threads(Mutex<State>);

/// As the node knows it.
struct Door(Arc<Threads>);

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

    /// Stands for who ran when, so far.
    pub fn hash(&self) -> u64 {
        self.state().hash
    }

    /// Runs `main` as the first thread, with all that it begins, until it has ended. A panic of any
    /// thread is passed on. Whatever still runs then is ended.
    pub fn run(self: &Arc<Self>, main: impl FnOnce() + Send + 'static) {
        install(Some(Rc::new(Door(Arc::clone(self)))));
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

    /// A process without any thread yet, on the machine of this name.
    pub fn new_process(&self, machine: &str) -> Process {
        let mut state = self.state();
        state.next += 1;
        let process = Process(state.next);
        state.names.insert(process, machine.to_owned());
        process
    }

    /// The machine whose thread runs now.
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

    /// Has the next thing happen: a task is woken whose time has come, or a thread runs until it
    /// waits.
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

    /// A process that runs nothing until [`Threads::resume`]; others do not notice.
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

    /// Ends all threads of a process where they are. What they held is dropped, and cannot reach
    /// anybody: whoever kills has seen to that.
    pub fn kill(&self, process: Process) {
        let before = self.state().dying.replace(process);
        while self.end_one(process) {}
        let mut state = self.state();
        state.dying = before;
        state.stopped.remove(&process);
    }

    /// Ends one more thread of a process that dies; false when there is none that waits.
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
    /// Takes a thread away that has ended, whoever has woken it meanwhile.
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
        // Those that are due at one moment run in whatever order.
        let due = (at_ns, self.tape.next_u64());
        if let Some(before) = thread.due.replace(due) {
            self.due.remove(before);
        }
        self.due.insert(due, id);
    }

    fn pass_to(&mut self, moment_ns: u64) {
        self.turns += 1;
        if moment_ns > self.now_ns {
            (self.now_ns, self.turns) = (moment_ns, 0);
        }
        assert!(
            self.turns < TURNS_PER_MOMENT_MAX,
            "a thread runs forever without time passing"
        );
    }
}

impl Scheduler for Door {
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
            // What it waits for comes from those that die with it, or not at all.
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
    /// How far its calendar is from the true one.
    pub ahead_ms: AtomicI64,
    /// A further difference, which lasts for seconds and ends with the process.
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

/// Ends when its time has come.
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
