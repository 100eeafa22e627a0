//! Times the syncs of a disk, so that storage code does not need a clock.

use prometheus::Histogram;
use quorate_base::env::hooked::{HookedDisk, Hooks, Operation};
use quorate_base::env::{Clock, Disk};
use std::io;
use std::sync::Arc;

/// Returns a disk that records in `seconds` how long each sync of a file takes.
pub fn time_syncs(disk: Arc<dyn Disk>, clock: Arc<dyn Clock>, seconds: Histogram) -> Arc<dyn Disk> {
    HookedDisk::wrap(disk, Arc::new(SyncTimer { clock, seconds }))
}

struct SyncTimer {
    clock: Arc<dyn Clock>,
    seconds: Histogram,
}

impl Hooks for SyncTimer {
    fn around<T>(
        &self,
        operation: Operation<'_>,
        _: &str,
        run: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        if !matches!(operation, Operation::Sync) {
            return run();
        }
        let began_ns = self.clock.monotonic_ns();
        let result = run();
        self.seconds.observe(self.clock.seconds_since(began_ns));
        result
    }
}
