//! A machine's disk as its process sees it.
//!
//! Operations take simulated time. If the machine stops during an operation, the process never
//! receives the result.

use super::machine::Machine;
use super::threads::Process;
use super::{crash_states, traps};
use quorate_base::env::Disk;
use quorate_base::env::hooked::{HookedDisk, Hooks, Operation};
use quorate_base::env::threads::sleep;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Returns the disk that `process` uses on `machine`.
pub fn attach(machine: Arc<Machine>, process: Process) -> Arc<dyn Disk> {
    HookedDisk::wrap(machine.disk.door(), Arc::new(Device { machine, process }))
}

struct Device {
    machine: Arc<Machine>,
    process: Process,
}

impl Hooks for Device {
    fn around<T>(
        &self,
        operation: Operation<'_>,
        path: &str,
        run: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        let machine = &self.machine;
        match operation {
            Operation::Open | Operation::Rename | Operation::Remove | Operation::HardLink => {
                traps::touch(machine, path);
            }
            Operation::Sync | Operation::SyncDir => {
                // Nothing is durable until the sync's latency has passed.
                sleep(machine.draw_sync_time());
                crash_states::record(machine);
            }
            Operation::ChangeDir | Operation::Write { .. } | Operation::SetLen => {}
        }
        let result = run();
        let cost_ns = machine.disk.take_cost_ns();
        if cost_ns > 0 {
            sleep(Duration::from_nanos(cost_ns));
        }
        if result.is_err() && machine.disk.has_failed() {
            // No thread may keep running on a machine that has stopped.
            machine.threads.stop(self.process);
            sleep(Duration::ZERO);
        }
        result
    }
}
