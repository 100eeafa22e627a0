//! Checks the members' verdict on the health of a cluster that has healed.

use super::machine::Machine;
use super::world::World;
use crate::violation::{Violation, ensure};

/// Checks that a member blames no member, and counts every voter toward the quorum. An old version
/// sends no reports, so the count is unknown while one runs.
pub fn finds_no_fault(world: &World, machine: &Machine) -> Result<(), Violation> {
    let verdict = machine.serve_admin(|service| async move { service.verdict(&service.member()) });
    let spare = (world.voters().len() as u64).saturating_sub(1) / 2;
    let has_old_version = (world.members().iter()).any(|(_, it)| it.binary.lock().may_be_too_old());

    let is_right = verdict.as_ref().is_some_and(|verdict| {
        let counts_all = (verdict.failures_tolerated).map_or(has_old_version, |it| it == spare);
        verdict.faults.is_empty() && counts_all
    });
    ensure(is_right, "verdict", || {
        format!("every member serves, but {} says {verdict:?}", machine.name)
    })
}
