//! Follows the memory limit of the process, which an in-place resize of its container changes.

use crate::RunError;
use quorate_base::env::real::exact_memory_limit;
use quorate_member::{BackgroundThread, Handle, Limits};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(2);

/// Starts the thread, unless a `fixed` limit is configured. It runs until it is dropped.
pub fn start(
    handle: &Handle,
    limits: Limits,
    fixed: Option<u64>,
) -> Result<Option<BackgroundThread>, RunError> {
    if fixed.is_some() {
        return Ok(None);
    }
    let handle = handle.clone();
    let mut last_bytes = limits.memory_bytes;
    let mut was_unreadable = false;
    let thread = BackgroundThread::start("memory", move || {
        let read = exact_memory_limit();
        if let Some(error) = read.as_ref().err().filter(|_| !was_unreadable) {
            tracing::warn!(%error, "cannot read the memory limit; keeping the last one");
        }
        was_unreadable = read.is_err();
        let limit = read.ok().flatten();
        let memory_bytes = limit.map(|bytes| Limits::of_memory(bytes).memory_bytes);
        if let Some(memory_bytes) = memory_bytes.filter(|bytes| *bytes != last_bytes) {
            tracing::warn!(
                memory_bytes,
                before = last_bytes,
                "the memory limit has changed. The budget for keys and leases follows it now, and \
                 the buffers at the next start"
            );
            handle.resize_memory(memory_bytes);
            last_bytes = memory_bytes;
        }
        Some(INTERVAL)
    });
    thread.map(Some).map_err(RunError::Thread)
}
