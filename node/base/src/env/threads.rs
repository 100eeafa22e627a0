//! Spawns and joins threads, sleeps, and waits for replies.
//!
//! Production uses operating system threads. A simulation runs all threads of all nodes on a single
//! thread, in an order derived from the seed (`sim::threads`). Code that runs on `env` must
//! therefore not block by any other means.

#[cfg(feature = "sim")]
use super::sim::threads as simulated;

use super::locks::{Condvar, Mutex};

use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

/// A handle to a spawned thread. Dropping it detaches the thread.
pub struct Thread {
    ended: oneshot::Receiver<()>,
}

/// Spawns a thread. A panic aborts the process in a release build, and only the thread in tests.
pub fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<Thread> {
    let (end, ended) = oneshot::channel();
    let work = move || {
        let _end: oneshot::Sender<()> = end;
        work();
    };
    #[cfg(feature = "sim")]
    if let Some(scheduler) = simulated::scheduler() {
        scheduler.spawn(name, Box::new(work));
        return Ok(Thread { ended });
    }
    let thread = std::thread::Builder::new().name(name.to_owned());
    thread.spawn(work).map(|_| Thread { ended })
}

impl Thread {
    /// Waits until the thread has exited.
    pub fn join(self) {
        #[cfg(feature = "sim")]
        if simulated::scheduler().is_some_and(|scheduler| scheduler.is_ending()) {
            return;
        }
        // Nothing is ever sent on the channel. It closes when the thread exits.
        let _ = wait(self.ended);
    }

    /// Waits at most `timeout` for the thread to exit, and returns whether it did.
    pub fn join_within(mut self, timeout: Duration) -> bool {
        wait_for(&mut self.ended, timeout).is_some()
    }
}

/// The pools of blocking threads belong to the process, so that it has no more threads than it uses
/// at one time. There is one for each priority, because a thread cannot raise its priority again.
static POOL: LazyLock<Runtime> = LazyLock::new(|| pool("offloaded", || ()));
static BULK_POOL: LazyLock<Runtime> = LazyLock::new(|| pool("bulk", lower_priority));

fn pool(name: &str, prepare: fn()) -> Runtime {
    let pool = Builder::new_current_thread()
        .thread_name(name)
        .on_thread_start(prepare)
        .build();
    pool.expect("a runtime without drivers opens nothing")
}

/// Gives this thread a third of the usual share of a busy CPU. With much less, it would hold locks
/// for too long. Only Linux has a niceness for each thread.
fn lower_priority() {
    if cfg!(target_os = "linux") {
        // If a sandbox forbids this, the work runs at the usual priority.
        let _ = rustix::process::nice(5);
    }
}

/// Runs blocking `work` on another thread. Returns `None` if that thread does not complete it.
pub fn offload<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Option<T>> {
    offload_to(&POOL, work)
}

/// Like [`offload`], at a lower priority than that of Raft and of small requests.
pub fn offload_bulk<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Option<T>> {
    offload_to(&BULK_POOL, work)
}

async fn offload_to<T: Send + 'static>(
    pool: &LazyLock<Runtime>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    #[cfg(feature = "sim")]
    if simulated::scheduler().is_some() {
        let (result, done) = oneshot::channel();
        spawn("offloaded", move || drop(result.send(work()))).ok()?;
        return done.await.ok();
    }
    pool.spawn_blocking(work).await.ok()
}

/// Blocks the current thread for `duration`, which is simulated time in a simulation.
pub fn sleep(duration: Duration) {
    #[cfg(feature = "sim")]
    if let Some(scheduler) = simulated::scheduler() {
        scheduler.rest(Some(duration));
        return;
    }
    std::thread::sleep(duration);
}

/// Blocks the current thread until `future` completes.
pub fn wait<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    loop {
        if let Some(done) = poll_for(future.as_mut(), Duration::from_secs(3600)) {
            return done;
        }
    }
}

/// Like [`wait`], but returns `None` if the future is not woken within `timeout`.
pub fn wait_for<F: Future + Unpin>(future: &mut F, timeout: Duration) -> Option<F::Output> {
    poll_for(Pin::new(future), timeout)
}

fn poll_for<F: Future>(mut future: Pin<&mut F>, timeout: Duration) -> Option<F::Output> {
    let alarm = Arc::new(Alarm::default());
    let waker = Waker::from(Arc::clone(&alarm));
    let mut context = Context::from_waker(&waker);
    loop {
        if let Poll::Ready(done) = future.as_mut().poll(&mut context) {
            return Some(done);
        }
        let mut rang = alarm.rang.lock();
        if !*rang && alarm.wake.wait_for(&mut rang, timeout).timed_out() {
            return None;
        }
        *rang = false;
    }
}

#[derive(Default)]
struct Alarm {
    rang: Mutex<bool>,
    wake: Condvar,
}

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        *self.rang.lock() = true;
        self.wake.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn join_returns_after_the_thread_drops_its_captures() {
        let held = Arc::new(());
        let work = Arc::clone(&held);
        spawn("test", move || drop(work)).unwrap().join();
        assert_eq!(Arc::strong_count(&held), 1);
    }

    #[test]
    fn only_bulk_work_runs_at_a_lower_priority() {
        let niceness = || rustix::process::getpriority_process(None).unwrap();
        let usual = niceness();
        let step = if cfg!(target_os = "linux") { 5 } else { 0 };
        assert_eq!(wait(offload_bulk(niceness)), Some((usual + step).min(19)));
        assert_eq!(wait(offload(niceness)), Some(usual));
    }

    #[test]
    fn future_can_be_awaited_again_after_a_timeout() {
        let (answer, mut answered) = oneshot::channel();
        assert_eq!(wait_for(&mut answered, Duration::from_millis(1)), None);
        let thread = spawn("test", move || answer.send(7).unwrap()).unwrap();
        assert_eq!(wait(answered), Ok(7));
        assert!(thread.join_within(Duration::from_secs(3600)));
    }
}
