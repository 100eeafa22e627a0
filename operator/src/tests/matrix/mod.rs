//! The fault matrix, which maps each hazard to its guard and to the test that triggers it.
//!
//! `rows.rs` is the table, and `cargo xtask fix` writes it to `docs/internals/fault-matrix.md`.
//! `cargo xtask faults` disables each guard in turn and checks that its tests fail.

// Some fields of these rows are read only by the generator of `fault-matrix.md`.
#[allow(dead_code, reason = "compiled again by examples/fault_matrix.rs")]
mod rows;

use std::collections::BTreeSet;

use rows::{HAZARDS, ROWS, SEEDS, Test};

#[test]
fn every_hazard_has_a_fault_matrix_row_with_a_test() {
    let numbers: Vec<u8> = ROWS.iter().map(|row| row.hazard).collect();
    let all: Vec<u8> = (1..=HAZARDS).collect();
    assert_eq!(numbers, all, "one row for each hazard, in order");
    for row in ROWS {
        let hazard = row.hazard;
        assert!(!row.faults.is_empty(), "H{hazard} names no fault");
        assert!(!row.proofs.is_empty(), "H{hazard} names no test");
        assert!(!row.what.is_empty() && !row.guard.is_empty(), "H{hazard}");
    }
}

#[test]
fn every_injected_bug_is_assigned_a_test_in_the_fault_matrix() {
    let changes = include_str!("../../../injected-bugs.txt");
    let planted = changes.split("planted(\"").skip(1);
    let planted: BTreeSet<&str> = planted.filter_map(|rest| rest.split('"').next()).collect();
    let proofs = || ROWS.iter().flat_map(|row| row.proofs);
    let found: BTreeSet<&str> = proofs().filter_map(|proof| proof.bug).collect();
    assert_eq!(planted, found, "injected-bugs.txt, and the rows");
    for proof in proofs() {
        let ours = match proof.test {
            Test::Script(_) => true,
            Test::In(file, _) => file.starts_with("operator/"),
        };
        assert!(
            ours || proof.bug.is_none(),
            "{:?}: bugs of the operator are found by its own tests",
            proof.test
        );
    }
    for (bug, _) in SEEDS {
        assert!(planted.contains(bug), "{bug}");
    }
}
