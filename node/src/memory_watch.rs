//! Follows the memory that the process uses, and its limit, which an in-place resize changes.

use crate::RunError;
use crate::service::{Pressure, Service};
use quorate_base::env::real::{exact_memory_limit, resident_memory};
use quorate_member::{BackgroundThread, Handle, Limits};
use std::sync::Arc;
use std::time::Duration;

/// How often the limit is read.
const LIMIT_INTERVAL: Duration = Duration::from_secs(2);
/// The process is assumed to grow by at most this much, so it is measured more often when full.
const GROWTH_BYTES_PER_MS: u64 = 2 << 20;
const INTERVAL_MS_MIN: u64 = 20;
const INTERVAL_MS_MAX: u64 = 1000;
/// The minimum time between two warnings about the memory in use.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

struct Watch {
    handle: Handle,
    is_limit_fixed: bool,
    owns_process: bool,
    limit_bytes: u64,
    was_unreadable: bool,
    resident: Resident,
    until_limit: Duration,
    until_warning: Duration,
}

/// The last known memory of the process. Reading it fails when no file descriptor is left.
#[derive(Default)]
struct Resident {
    bytes: u64,
    is_stale: bool,
}

impl Resident {
    fn update(&mut self, reading: Option<u64>) -> u64 {
        if reading.is_none() && !self.is_stale && cfg!(target_os = "linux") {
            tracing::warn!(
                resident_bytes = self.bytes,
                "cannot read the memory in use from /proc/self/status; keeping the last value. \
                 Check the open file limit, and that /proc is mounted"
            );
        }
        self.is_stale = reading.is_none();
        self.bytes = reading.unwrap_or(self.bytes);
        self.bytes
    }
}

/// Starts the thread, which runs until it is dropped.
pub fn start(
    handle: Handle,
    service: &Arc<Service>,
    fixed_limit: Option<u64>,
    owns_process: bool,
) -> Result<BackgroundThread, RunError> {
    let service = Arc::clone(service);
    let mut watch = Watch {
        handle,
        is_limit_fixed: fixed_limit.is_some(),
        owns_process,
        limit_bytes: service.limits().memory_bytes,
        was_unreadable: false,
        resident: Resident::default(),
        until_limit: Duration::ZERO,
        until_warning: Duration::ZERO,
    };
    let thread = BackgroundThread::start("memory", move || Some(watch.step(&service)));
    thread.map_err(RunError::Thread)
}

impl Watch {
    /// Measures once, and returns the time until the next measurement.
    fn step(&mut self, service: &Service) -> Duration {
        if !self.is_limit_fixed && self.until_limit.is_zero() {
            self.until_limit = LIMIT_INTERVAL;
            self.follow_limit();
        }
        let resident_bytes = match self.owns_process {
            true => self.resident.update(resident_memory()),
            false => 0,
        };
        service.follow_memory(resident_bytes);
        if service.pressure() != Pressure::None && self.until_warning.is_zero() {
            self.until_warning = WARNING_INTERVAL;
            tracing::warn!(
                resident_bytes,
                memory_bytes = self.limit_bytes,
                "this member is close to its memory limit, and admits less. Find the heaviest \
                 client with `quorate top`, or raise the limit"
            );
        }
        let free_bytes = self.limit_bytes.saturating_sub(resident_bytes);
        let pause_ms = (free_bytes / GROWTH_BYTES_PER_MS).clamp(INTERVAL_MS_MIN, INTERVAL_MS_MAX);
        let pause = Duration::from_millis(pause_ms);
        self.until_limit = self.until_limit.saturating_sub(pause);
        self.until_warning = self.until_warning.saturating_sub(pause);
        pause
    }

    fn follow_limit(&mut self) {
        let read = exact_memory_limit();
        if let Some(error) = read.as_ref().err().filter(|_| !self.was_unreadable) {
            tracing::warn!(%error, "cannot read the memory limit; keeping the last one");
        }
        self.was_unreadable = read.is_err();
        let limit = read.ok().flatten();
        let memory_bytes = limit.map(|bytes| Limits::of_memory(bytes).memory_bytes);
        if let Some(memory_bytes) = memory_bytes.filter(|bytes| *bytes != self.limit_bytes) {
            tracing::warn!(
                memory_bytes,
                before = self.limit_bytes,
                "the memory limit has changed. The budget for keys and leases follows it now, and \
                 the buffers at the next start"
            );
            self.handle.resize_memory(memory_bytes);
            self.limit_bytes = memory_bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_reading_does_not_lift_the_pressure() {
        let mut resident = Resident::default();
        let readings = [None, Some(250), None, None, Some(90)];
        assert_eq!(
            readings.map(|reading| resident.update(reading)),
            [0, 250, 250, 250, 90]
        );
    }
}
