//! Checks the members' verdict on the health of a cluster that has healed.

use super::machine::Machine;
use super::world::World;
use crate::violation::{Violation, ensure};

/// Checks that a member blames no member, and counts every voter toward the quorum.
pub fn finds_no_fault(world: &World, machine: &Machine) -> Result<(), Violation> {
    let verdict = machine.serve_admin(|service| async move { service.verdict(&service.member()) });
    let spare = (world.voters().len() as u64).saturating_sub(1) / 2;

    let is_right = (verdict.as_ref())
        .is_some_and(|it| it.faults.is_empty() && it.failures_tolerated == Some(spare));
    ensure(is_right, "verdict", || {
        format!("every member serves, but {} says {verdict:?}", machine.name)
    })
}
