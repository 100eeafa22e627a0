//! Decides which thread runs a member's event loop. One iteration of the loop is a *turn*.
//!
//! Waking a thread costs more than most turns do. So the thread that has read a peer's messages,
//! synced the log or received requests runs the turn *inline*. The member's own thread, the
//! *owner*, handles timers, long work, and work that waits for other threads.
//!
//! # Why no wake-up is lost
//!
//! An event is *due* when [`Inbox::has_due_input`] reports it. Every due event gets a turn without
//! waiting for a timer, by this argument:
//!
//! 1. A producer adds its event to the inbox first. Then it tries to lock `running`, or it wakes
//!    the owner, or it notifies the task that does the former on its own thread.
//! 2. A producer that gets the lock runs a turn, which drains the inbox.
//! 3. A producer that does not get the lock returns. Another thread held the lock after the event
//!    was added, and every holder checks the inbox *after* it unlocks:
//!    - The owner calls [`Inbox::wait`], which checks and falls asleep under the inbox's own lock.
//!    - An inline runner checks at the top of its loop. After [`INLINE_TURNS_MAX`] turns it calls
//!      [`Inbox::wake`], which checks and passes the duty to the owner.
//! 4. An inline turn that cannot finish its work returns a zero duration, and its runner uses
//!    [`Inbox::call`]. That sets a flag, so it also works if the owner is about to fall asleep. The
//!    same applies when the turn sets a deadline earlier than the one that the owner sleeps until,
//!    when it fails, and when no member is running yet.
//! 5. A request from a serving thread only notifies that thread's task, which runs after the other
//!    ready tasks. `Notify` stores a permit, so a busy task runs again. If the task is dropped
//!    first, [`Here`] calls the owner.
//!
//! Whether an event is due changes only when it is added, or inside a turn ([`Inbox::wake_on`]).
//! The check after unlocking covers the second case too.
//!
//! Inline runners only use `try_lock`, and leave events that wait for another thread to the owner.
//! So the disk thread never waits for a turn that waits for the disk thread.

use crate::driver::ended::Ended;
use crate::driver::event::Event;
use crate::driver::inbox::{Inbox, Refused, Urgency};
use quorate_base::env::locks::Mutex;
use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// The most event-loop iterations that a borrowed thread runs before the member's own takes over.
const INLINE_TURNS_MAX: usize = 4;

/// The kind of thread that runs an iteration of the event loop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runner {
    Owner,
    /// A thread with other work: it syncs the log, reads a socket or serves clients. It must not
    /// wait for another thread.
    Inline,
}

/// A member whose event loop can be run one iteration at a time.
pub trait Turning: Send {
    /// Handles all queued events. Returns how long the member can sleep if no more arrive. Zero
    /// means that there is more work, which perhaps only the member's own thread can do.
    fn run_turn(&mut self, runner: Runner) -> Result<Duration, Ended>;

    /// Fails all pending requests. Runs on the member's own thread.
    fn end(&mut self, ended: &Ended);
}

struct Running {
    member: Box<dyn Turning>,
    /// Set during an event-loop iteration. If the next one finds it set, a thread has panicked.
    in_turn: bool,
    /// Why the member exited while another thread ran its event loop. Its own thread reports this.
    ended: Option<Ended>,
}

impl Running {
    fn turn(&mut self, runner: Runner) -> Result<Duration, Ended> {
        if let Some(ended) = self.ended.take() {
            return Err(ended);
        }
        if self.in_turn {
            let why = "an iteration of the member's event loop never finished; restart the member";
            return Err(Ended::Failed(why.to_owned()));
        }
        self.in_turn = true;
        let rest = self.member.run_turn(runner);
        self.in_turn = false;
        rest
    }
}

/// A member's inbox, and the lock that allows a thread to run its event loop.
#[derive(Default)]
pub struct Turns {
    pub inbox: Inbox<Event>,
    /// The thread that holds this lock runs the event loop. It is `None` while no member is
    /// running, and only the member's own thread then reads the inbox.
    running: Mutex<Option<Running>>,
}

impl Turns {
    /// Runs a member on its own thread until it ends.
    pub fn run(&self, member: Box<dyn Turning>) -> Ended {
        let _leaving = Leaving(self);
        let mut running = self.running.lock();
        *running = Some(Running {
            member,
            in_turn: false,
            ended: None,
        });
        loop {
            let turned = running
                .as_mut()
                .expect("only its own thread takes a member away")
                .turn(Runner::Owner);
            match turned {
                Ok(rest) => {
                    drop(running);
                    self.inbox.wait(rest);
                    running = self.running.lock();
                }
                Err(ended) => {
                    let last = running.take();
                    drop(running);
                    if let Some(mut last) = last {
                        last.member.end(&ended);
                    }
                    return ended;
                }
            }
        }
    }

    /// Queues an event, and runs the event loop on the calling thread if possible.
    pub fn bring(&self, event: Event, len_max: usize) -> Result<(), Refused> {
        self.inbox.leave(event, len_max, Urgency::Now)?;
        self.run_inline();
        Ok(())
    }

    /// Queues a request. If [`Turns::run_between_tasks`] runs on this thread, it handles the
    /// request. Otherwise, the member's own thread is woken.
    pub fn request(&self, event: Event, len_max: usize, urgency: Urgency) -> Result<(), Refused> {
        self.inbox.leave(event, len_max, urgency)?;
        let is_seen_to = HERE.with_borrow(|here| {
            let here = here
                .as_ref()
                .filter(|(turns, _)| std::ptr::eq(&raw const **turns, self));
            here.inspect(|(_, requested)| requested.notify_one())
                .is_some()
        });
        if !is_seen_to {
            self.inbox.wake();
        }
        Ok(())
    }

    /// Runs the event loop for the requests of this thread's tasks, after all ready tasks have run,
    /// so that one iteration serves them all. It needs a single-threaded runtime and never returns.
    pub async fn run_between_tasks(self: Arc<Self>) {
        let requested = Arc::new(Notify::new());
        let here = Here::begin(&self, &requested);
        loop {
            requested.notified().await;
            here.0.run_inline();
        }
    }

    /// Runs the event loop while events are pending, unless another thread is already running it.
    fn run_inline(&self) {
        for _ in 0..INLINE_TURNS_MAX {
            if !self.inbox.has_due_input() {
                return;
            }
            let Some(mut running) = self.running.try_lock() else {
                // The thread that holds the lock checks the inbox again after it unlocks.
                return;
            };
            let is_for_owner = match running.as_mut() {
                None => true,
                Some(running) => match running.turn(Runner::Inline) {
                    Ok(rest) => rest.is_zero(),
                    Err(ended) => {
                        running.ended = Some(ended);
                        true
                    }
                },
            };
            drop(running);
            if is_for_owner {
                return self.inbox.call();
            }
        }
        self.inbox.wake();
    }
}

/// Drops the member however its thread exits. The member refers to [`Turns`], which forms a cycle.
struct Leaving<'t>(&'t Turns);

impl Drop for Leaving<'_> {
    fn drop(&mut self) {
        let left = self.0.running.lock().take();
        drop(left);
    }
}

thread_local! {
    /// The member whose event loop this thread runs, and the `Notify` that signals new requests.
    static HERE: RefCell<Option<(Arc<Turns>, Arc<Notify>)>> = const { RefCell::new(None) };
}

/// Clears [`HERE`] however the task exits.
struct Here(Arc<Turns>);

impl Here {
    fn begin(turns: &Arc<Turns>, requested: &Arc<Notify>) -> Self {
        HERE.set(Some((Arc::clone(turns), Arc::clone(requested))));
        Self(Arc::clone(turns))
    }
}

impl Drop for Here {
    fn drop(&mut self) {
        HERE.set(None);
        // The member's own thread must handle any request that is still queued.
        self.0.inbox.call();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

    const LONG: Duration = Duration::from_secs(3600);

    /// A fake member that reports each iteration's thread and event count, and returns `answer`.
    struct Member {
        turns: Arc<Turns>,
        told: SyncSender<(Runner, usize)>,
        answer: fn(Runner, usize) -> Result<Duration, Ended>,
    }

    impl Turning for Member {
        fn run_turn(&mut self, runner: Runner) -> Result<Duration, Ended> {
            let mut batch = Vec::new();
            self.turns.inbox.drain(&mut batch);
            // The test may have dropped the receiver already.
            let _ = self.told.send((runner, batch.len()));
            (self.answer)(runner, batch.len())
        }

        fn end(&mut self, _: &Ended) {}
    }

    type Told = Receiver<(Runner, usize)>;

    /// Starts a member, and returns once its own thread has run the event loop once.
    fn running(
        answer: fn(Runner, usize) -> Result<Duration, Ended>,
    ) -> (Arc<Turns>, Told, std::thread::JoinHandle<Ended>) {
        let turns = Arc::new(Turns::default());
        let (told, hears) = sync_channel(16);
        let member = Member {
            turns: Arc::clone(&turns),
            told,
            answer,
        };
        let owner = Arc::clone(&turns);
        let thread = std::thread::spawn(move || owner.run(Box::new(member)));
        assert_eq!(hears.recv(), Ok((Runner::Owner, 0)));
        // The member's thread has finished its iteration once the lock can be acquired.
        while turns.running.lock().is_none() {}
        (turns, hears, thread)
    }

    fn news() -> Event {
        Event::Failed("news".to_owned())
    }

    #[test]
    fn thread_that_queues_an_event_also_runs_the_event_loop() {
        let (turns, hears, owner) = running(|runner, _| match runner {
            Runner::Owner => Ok(LONG),
            Runner::Inline => Err(Ended::Stopped),
        });
        turns.bring(news(), 1).unwrap();
        assert_eq!(hears.recv(), Ok((Runner::Inline, 1)));
        // The member's own thread reports the result of the iteration that this thread ran.
        assert!(matches!(owner.join().unwrap(), Ended::Stopped));
    }

    #[test]
    fn member_thread_immediately_continues_work_left_by_another_thread() {
        let (turns, hears, owner) = running(|runner, events| match (runner, events) {
            (Runner::Inline, _) => Ok(Duration::ZERO),
            (Runner::Owner, 0) => Ok(LONG),
            (Runner::Owner, _) => Err(Ended::Stopped),
        });
        turns.bring(news(), 1).unwrap();
        assert_eq!(hears.recv(), Ok((Runner::Inline, 1)));
        assert_eq!(hears.recv(), Ok((Runner::Owner, 0)));
        turns.inbox.push_always(news()).unwrap();
        assert_eq!(hears.recv(), Ok((Runner::Owner, 1)));
        assert!(matches!(owner.join().unwrap(), Ended::Stopped));
    }

    #[test]
    fn member_fails_after_its_event_loop_panics() {
        let (turns, _hears, owner) = running(|runner, _| {
            assert_eq!(runner, Runner::Owner, "the panic that this test wants");
            Ok(LONG)
        });
        let guest = Arc::clone(&turns);
        let guest = std::thread::spawn(move || guest.bring(news(), 1));
        guest.join().unwrap_err();
        turns.inbox.call();
        let Ended::Failed(why) = owner.join().unwrap() else {
            panic!("the member keeps running");
        };
        assert!(why.contains("never finished"), "{why}");
    }

    #[test]
    fn one_event_loop_iteration_serves_the_requests_of_all_ready_tasks() {
        let (turns, hears, owner) = running(|runner, _| match runner {
            Runner::Owner => Ok(LONG),
            Runner::Inline => Err(Ended::Stopped),
        });
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap();
        runtime.block_on(async {
            let seen_to = tokio::task::spawn(Arc::clone(&turns).run_between_tasks());
            tokio::task::yield_now().await;
            for _ in 0..3 {
                turns.request(news(), 3, Urgency::Now).unwrap();
            }
            tokio::task::yield_now().await;
            seen_to.abort();
        });
        assert_eq!(hears.recv(), Ok((Runner::Inline, 3)));
        assert!(matches!(owner.join().unwrap(), Ended::Stopped));
    }
}
