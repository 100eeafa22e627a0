//! A background thread that works in steps and sleeps between them.

use quorate_base::env::locks::{Condvar, Mutex};
use quorate_base::env::threads::{Thread, spawn};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

#[derive(Default)]
struct Stop {
    stopped: Mutex<bool>,
    wake: Condvar,
    has_work: AtomicBool,
}

/// A running background thread. Dropping it stops the thread after its current step.
pub struct BackgroundThread {
    stop: Arc<Stop>,
    thread: Option<Thread>,
}

impl BackgroundThread {
    /// Spawns the thread. `step` returns how long to sleep before the next step, or `None` to exit.
    pub fn start(
        name: &str,
        mut step: impl FnMut() -> Option<Duration> + Send + 'static,
    ) -> std::io::Result<Self> {
        let stop = Arc::new(Stop::default());
        let told = Arc::clone(&stop);
        let thread = spawn(name, move || {
            let mut stopped = told.stopped.lock();
            while !*stopped {
                told.has_work.store(false, Ordering::Release);
                drop(stopped);
                let Some(rest) = step() else { return };
                stopped = told.stopped.lock();
                if !*stopped && !told.has_work.load(Ordering::Acquire) {
                    told.wake.wait_for(&mut stopped, rest);
                }
            }
        })?;
        Ok(Self {
            stop,
            thread: Some(thread),
        })
    }

    /// Makes the thread run another step without sleeping.
    pub fn wake(&self) {
        let _stopped = self.stop.stopped.lock();
        self.stop.has_work.store(true, Ordering::Release);
        self.stop.wake.notify_one();
    }
}

impl Drop for BackgroundThread {
    fn drop(&mut self) {
        *self.stop.stopped.lock() = true;
        self.stop.wake.notify_one();
        if let Some(thread) = self.thread.take() {
            thread.join();
        }
    }
}
