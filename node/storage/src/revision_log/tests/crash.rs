//! Injects a crash at every disk change, and again at every change that recovery makes.
//!
//! Each time, the log must open, contain all synced data, and match the state at some mark.

use super::harness::{Machine, Plain};
use crate::revision_log::{Compacted, Error, MetaKind};
use quorate_base::env::sim::{Loss, SimDisk};
use std::collections::BTreeMap;

/// The states that the log may recover to, by applied log index.
type States = BTreeMap<u64, Plain>;

/// Runs segment rolls, compactions and a snapshot, and records the state after every batch. Returns
/// early if the disk fails.
fn work(disk: &SimDisk, states: &mut States, synced: &mut u64) -> Result<(), Error> {
    let mut machine = Machine::open(disk)?;
    *synced = machine.applied;
    let mut compactor = machine.log.compactor();
    for round in 0..10u8 {
        machine.put(&format!("key-{}", round % 3), &[round; 90]);
        machine.put("counter", &[round]);
        if round % 4 == 1 {
            machine.delete("key-0");
            machine.row(MetaKind::Lease, "7", &[round]);
        }
        if round % 4 == 3 {
            machine.row(MetaKind::Lease, "7", b"");
            machine.compact(machine.revision - 2);
        }
        machine.mark();
        states.insert(machine.applied, machine.index.plain());
        machine.flush()?;
        *synced = machine.applied;
        while machine.compactor_step(&mut compactor)? == Compacted::Worked {}
        if round == 6 {
            let snapshot = machine.log.snapshotter().take(|_| Vec::new())?;
            assert_eq!(snapshot.mark().applied.index.0, machine.applied);
        }
    }
    machine.check_values();
    Ok(())
}

/// Opens the log and compares it with the states it may be in.
fn check(disk: &SimDisk, states: &States, synced: u64, what: &str) {
    let machine = match Machine::open(disk) {
        Ok(machine) => machine,
        Err(error) => panic!("{what}: {error}"),
    };
    let mark = machine.opened.mark.applied.index.0;
    assert!(
        mark >= synced,
        "{what}: mark {mark}, but {synced} was reported as synced"
    );
    if mark > 0 {
        assert_eq!(
            machine.index.plain(),
            states[&mark],
            "{what}: state at mark {mark}"
        );
    }
    machine.check_values();
}

#[test]
fn f07_f09_n10_crash_at_any_write_recovers_to_a_batch_boundary() {
    let whole = SimDisk::new(0);
    let mut states = States::new();
    let mut synced = 0;
    work(&whole, &mut states, &mut synced).unwrap();
    for stop in 0..whole.operations() {
        let disk = SimDisk::new(0);
        disk.stop_after(stop);
        let mut synced = 0;
        work(&disk, &mut States::new(), &mut synced).unwrap_err();
        for loss in [Loss::Nothing, Loss::Unsynced, Loss::Torn] {
            let crashed = disk.fork(0);
            crashed.lose_power(loss);
            let what = format!("crash at change {stop}, {loss:?}");
            check(&crashed, &states, synced, &what);
            check(&crashed, &states, synced, &format!("{what}, opened twice"));
        }
    }
}

#[test]
fn f09_n10_crash_during_recovery_loses_no_synced_data() {
    let whole = SimDisk::new(0);
    let mut states = States::new();
    let mut synced = 0;
    work(&whole, &mut states, &mut synced).unwrap();
    for stop in (0..whole.operations()).step_by(3) {
        let disk = SimDisk::new(0);
        disk.stop_after(stop);
        let mut synced = 0;
        work(&disk, &mut States::new(), &mut synced).unwrap_err();
        disk.lose_power(Loss::Torn);
        for again in 0.. {
            let recovering = disk.fork(0);
            recovering.stop_after(again);
            let opened = Machine::open(&recovering).map(drop);
            let stopped = recovering.has_failed();
            recovering.lose_power(Loss::Unsynced);
            let what = format!("crash at change {stop}, then at change {again} of recovery");
            check(&recovering, &states, synced, &what);
            if !stopped {
                assert!(opened.is_ok(), "{what}");
                break;
            }
        }
    }
}

#[test]
fn log_accepts_writes_after_any_crash() {
    let whole = SimDisk::new(0);
    let mut states = States::new();
    let mut synced = 0;
    work(&whole, &mut states, &mut synced).unwrap();
    for stop in (0..whole.operations()).step_by(5) {
        let disk = SimDisk::new(0);
        disk.stop_after(stop);
        work(&disk, &mut States::new(), &mut 0).unwrap_err();
        disk.lose_power(Loss::Torn);
        let mut later = States::new();
        work(&disk, &mut later, &mut 0).unwrap();
        let machine = Machine::open(&disk).unwrap();
        assert_eq!(
            machine.index.plain(),
            later[&machine.applied],
            "crash at change {stop}"
        );
    }
}
