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
    let thread = BackgroundThread::start("memory", move || {
        // If the limit cannot be read, the last one stands.
        let limit = exact_memory_limit().ok().flatten();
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
