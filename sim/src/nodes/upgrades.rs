//! Upgrades and rolls back machines, and checks when the feature level rises.
//!
//! The old binary is the current code with the capabilities of version 0.1.0 or 0.2.0.
//! `cargo xtask upgrade` runs the real ones.

use super::machine::Machine;
use super::world::World;
use crate::violation::{Violation, ensure};
use quorate_base::env::sim::Tape;
use quorate_member::FeatureLevel;
use quorate_member::peer::Capabilities;
use quorate_node::client::Terms;
use std::sync::Arc;

/// The binary that a machine starts next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Binary {
    /// The old version, on a machine that has never run the new version.
    #[default]
    Old,
    New,
    /// The old version, on a machine that has already run the new version.
    RolledBack,
}

impl Binary {
    pub fn capabilities(self, old: &Capabilities) -> Capabilities {
        match self {
            Self::New => Capabilities::latest(),
            Self::Old | Self::RolledBack => old.clone(),
        }
    }

    pub fn newest_so_far(self) -> Self {
        match self {
            Self::Old => Self::Old,
            Self::New | Self::RolledBack => Self::New,
        }
    }

    pub fn may_be_too_old(self) -> bool {
        self != Self::New
    }
}

/// Chooses the first binary of each machine, and starts the upgrades if the seed has any.
pub fn start(world: &Arc<World>) {
    let options = &world.options;
    for machine in world.machines.iter().filter(|_| options.has_levels) {
        let is_old = options.upgrades_ms > 0 && world.random().is_multiple_of(2);
        *machine.binary.lock() = if is_old { Binary::Old } else { Binary::New };
    }
    if options.upgrades_ms > 0 {
        for machine in world.machines.iter().filter(|_| options.upgrades_from_0_2) {
            *machine.old_version.lock() = Capabilities {
                protocol: 6,
                version: "0.2.0".into(),
                max_level: FeatureLevel::TIMESTAMPS,
            };
        }
        world.spawn(upgrade);
    }
}

fn upgrade(world: &World, tape: &mut Tape) {
    while world.pause(tape, world.options.upgrades_ms) {
        check_old_members(world);
        let machine = world.any_machine(tape);
        let binary = *machine.binary.lock();
        match (binary, tape.below(4)) {
            (Binary::New, 0) => replace_binary(machine, Binary::RolledBack, tape),
            (Binary::New, 1) => {
                machine.note("receives a request to raise the feature level");
                machine.ask(|client| async move {
                    client
                        .call(Terms::default())
                        .raise_feature_level()
                        .await
                        .is_ok()
                });
            }
            (Binary::New, _) => {}
            (Binary::Old | Binary::RolledBack, _) => replace_binary(machine, Binary::New, tape),
        }
    }
    check_old_members(world);
    for machine in &world.machines {
        if machine.binary.lock().may_be_too_old() {
            replace_binary(machine, Binary::New, tape);
        }
    }
}

fn replace_binary(machine: &Machine, binary: Binary, tape: &mut Tape) {
    if tape.chance(500) {
        machine.terminate();
    }
    // Kill the process too, because the supervisor may have restarted it.
    machine.kill();
    machine.note(&format!("switches to the {binary:?} binary"));
    *machine.binary.lock() = binary;
}

/// Checks that the feature level does not rise while a member has run only the old binary. A member
/// with that binary that is added after the level has risen cannot start.
fn check_old_members(world: &World) {
    let old_level = world.machines[0].old_version.lock().max_level;
    let readers = world.machines.iter().filter_map(|machine| machine.reader());
    for members in readers.map(|reader| reader.members()) {
        let started = members
            .members
            .values()
            .filter(|member| member.has_started());
        let mut old =
            started.filter(|member| *world.machine_of(member).binary.lock() == Binary::Old);
        let old = old.next().filter(|_| members.feature_level > old_level);
        world.observer.ensure(old.is_none(), "level-supported", || {
            format!("the feature level was raised although {old:?} was never upgraded")
        });
    }
}

/// Checks that the level has risen on every member, now that all run the new binary. Under the
/// operator the rollback window has its default, which is longer than a run.
pub fn has_risen(world: &World) -> Result<(), Violation> {
    let members = world.members().into_iter();
    members
        .filter(|_| world.options.has_levels && !world.options.operator)
        .try_for_each(|(_, machine)| {
            let level = machine.status().map(|status| status.versions.feature_level);
            ensure(level == Some(FeatureLevel::LATEST), "level-rises", || {
                format!("{} stays at feature level {level:?}", machine.name)
            })
        })
}
