//! Tests that the revision log keeps its durable data when the disk fails at any operation.

use quorate_base::env::sim::{Fault, SimDisk};
use quorate_kv::{
    ClusterInfo, Command, Compact, Member, MemberOp, Op, Pruned, Put, RequestId, Revision, Store,
};
use quorate_raft::{EntryId, LogIndex, Term};
use quorate_sim::mixture::Mixture;
use quorate_sim::nodes;
use quorate_sim::trace::Trace;
use quorate_sim::verdict::verdict;
use quorate_storage::revision_log::{Error, Flushed, Options};
use std::sync::Arc;

/// A state machine on a disk, driven by hand.
struct Machine {
    store: Store,
    index: u64,
}

impl Machine {
    fn open(disk: &SimDisk) -> Self {
        let options = Options {
            segment_bytes: 8000,
            background: false,
            ..Options::default()
        };
        let (store, opened) = Store::open(Arc::new(disk.clone()), "history", options).unwrap();
        let index = opened.mark.applied.index.0;
        Self { store, index }
    }

    fn apply(&mut self, op: Op) {
        self.index += 1;
        let entry = EntryId {
            term: Term(1),
            index: LogIndex(self.index),
        };
        let request = RequestId::default();
        let command = Command::new(request, op).encode();
        let (_, applied) = self.store.apply(entry, &command).unwrap();
        applied.result.unwrap();
    }

    /// Writes a few keys again and again, and compacts all but the newest versions.
    fn churn(&mut self) {
        for round in 0..60u8 {
            self.apply(Op::Put(Put {
                key: format!("key-{}", round % 4).into(),
                value: vec![round; 600].into(),
                ..Put::default()
            }));
            if round % 5 == 0 {
                self.store.end_batch();
            }
        }
        let revision = self.store.reader().revision();
        self.apply(Op::Compact(Compact {
            revision: Revision(revision.0 - 1),
            physical: false,
        }));
    }

    /// Makes everything durable.
    fn flush(&mut self) -> Result<(), Error> {
        self.store.end_batch();
        let log = self.store.log();
        log.allow_durable(LogIndex(self.index));
        while log.flush_step()? == Flushed::Worked {}
        Ok(())
    }

    /// Compacts until no work is left, and retries one failure. Returns false after a second
    /// failure or a fatal error.
    fn compact(&mut self) -> bool {
        let mut compactor = self.store.compactor();
        let mut failed = false;
        loop {
            match compactor.step(1 << 20) {
                Ok(Pruned::Idle) => return true,
                Ok(_) => {}
                Err(error) if error.is_fatal() || failed => return false,
                Err(_) => failed = true,
            }
        }
    }
}

/// Simulates eight different power losses, and checks that each preserves all durable data.
fn lose_power(disk: &SimDisk, synced: LogIndex, context: &str) {
    for image in 0..8 {
        let disk = disk.fork(image);
        disk.crash();
        let found = Machine::open(&disk).index;
        assert!(found >= synced.0, "{context}, image {image}: {found}");
    }
}

#[test]
fn n10_revision_log_survives_a_crash_at_any_disk_operation() {
    for stop in 0.. {
        let disk = SimDisk::new(1);
        let mut machine = Machine::open(&disk);
        machine.churn();
        disk.stop_after(stop);
        let finished = machine.flush().is_ok() && machine.compact();
        let synced = machine.store.log().synced().index;
        lose_power(&disk, synced, &format!("stopped after {stop}"));
        // Also kill only the process. Its successor sees the page cache, and then loses power.
        disk.kill_process();
        let machine = Machine::open(&disk);
        assert!(machine.index >= synced.0, "killed after {stop}");
        lose_power(&disk, synced, &format!("killed after {stop}"));
        if finished {
            return;
        }
    }
}

#[test]
fn n05_revision_log_flush_survives_one_read_error() {
    for read in 0.. {
        let disk = SimDisk::new(1);
        let mut machine = Machine::open(&disk);
        disk.inject(Fault::ReadFails(read));
        machine.churn();
        machine.flush().unwrap();
        if disk.faults_done() == 0 {
            assert!(read > 0, "segments are read back");
            break;
        }
    }
}

#[test]
fn c12_read_error_during_compaction_preserves_membership() {
    let mut ended = 0;
    for read in 0.. {
        let disk = SimDisk::new(1);
        let mut machine = Machine::open(&disk);
        machine.apply(Op::Member(MemberOp::Bootstrap {
            cluster: ClusterInfo {
                uuid: [7; 16],
                id: 7,
            },
            members: vec![Member {
                id: 1,
                ..Member::default()
            }],
        }));
        machine.churn();
        machine.flush().unwrap();
        disk.inject(Fault::ReadFails(read));
        if !machine.compact() {
            assert!(machine.store.log().failure().is_some(), "read {read}");
            machine = Machine::open(&disk);
            ended += 1;
        }
        let all_read = disk.faults_done() == 0;
        machine.churn();
        machine.flush().unwrap();
        machine.compact();
        let members = machine.store.reader().members();
        assert!(members.is_bootstrapped(), "read {read}");
        drop(machine);
        let found = Machine::open(&disk).store.reader().members();
        assert_eq!(found, members, "read {read}");
        if all_read {
            break;
        }
    }
    assert!(
        ended > 0,
        "a read behind the swap of the manifest fails as well"
    );
}

#[test]
fn store_sizes_are_unchanged_by_a_restart() {
    let disk = SimDisk::new(1);
    let mut machine = Machine::open(&disk);
    // Create an obsolete version in the active segment.
    for value in 0..2 {
        machine.apply(Op::Put(Put {
            key: "key-0".into(),
            value: vec![value; 10].into(),
            ..Put::default()
        }));
    }
    let revision = machine.store.reader().revision();
    machine.apply(Op::Compact(Compact {
        revision,
        physical: false,
    }));
    machine.flush().unwrap();
    machine.compact();
    let before = machine.store.reader().sizes();
    assert!(before.in_use < before.total, "{before:?}");
    drop(machine);
    assert_eq!(Machine::open(&disk).store.reader().sizes(), before);
}

#[test]
fn f05_cluster_recovers_after_the_thin_pool_of_all_members_was_full() {
    let mut options = nodes::Options::draw(10_000_001);
    for kind in nodes::Options::kinds() {
        kind.take_away(&mut options);
    }
    // Write enough that the write-ahead logs are trimmed, and so cannot rebuild the state.
    let options = nodes::Options {
        voters: 3,
        disk_errors: 1,
        calm_ms: 3000,
        clients: 5,
        pause_ms: 100,
        value_bytes: 5000,
        kept_entries: 1,
        disk_mib: 16,
        ..options
    };
    let mut trace = Trace::tail(usize::MAX);
    verdict(&options, &mut trace).unwrap();
    for name in ["m0", "m1", "m2"] {
        let exit = format!("{name} has exited");
        let is_failed_sync = |line: &str| line.contains(&exit) && line.contains(".rev");
        assert!(trace.lines().any(is_failed_sync), "{name}");
    }
    assert!(trace.lines().any(|line| line.contains("full thin pool")));
    assert!(!trace.lines().any(|line| line.contains("is damaged")));
}
