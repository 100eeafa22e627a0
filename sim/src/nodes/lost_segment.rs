//! The drill that destroys a sealed segment of a running voter, while a client keeps writing.
//!
//! Only a snapshot can replace such a segment. The member keeps applying entries during the
//! transfer, so it must apply them again to the state that it receives.

use super::machine::Machine;
use super::rot::{is_intact, write};
use super::world::{World, sleep_ms};
use crate::violation::{Violation, ensure};
use quorate_base::env::sim::Tape;
use quorate_kv::Revision;

/// How long the member may take to request, receive and install a snapshot.
const REPAIR_MS_MAX: u64 = 120_000;

/// Destroys the segment, and checks that all members end with the same hash.
pub fn drill(world: &World) -> Result<(), Violation> {
    let tape = &mut Tape::new(world.random());
    let mut voters = Vec::from_iter(world.voters().into_iter().map(|(_, machine)| machine));
    if voters.len() < 3 || voters.iter().any(|machine| machine.may_be_damaged()) {
        return Ok(());
    }
    let victim = voters.swap_remove(tape.below(voters.len() as u64) as usize);
    is_intact(world)?;
    let Some(file) = newest_sealed_segment(&victim) else {
        return Ok(());
    };
    victim.note(&format!("has only zeros in {file}"));
    victim.harm.lock().is_damaged = true;
    let zeros = vec![0; victim.disk.bytes(&file).len()];
    victim.disk.overwrite(&file, &zeros);
    let until_ms = world.now_ms() + REPAIR_MS_MAX;
    while !is_readable(&victim) {
        ensure(world.now_ms() < until_ms, "repairs", || {
            format!("{} does not replace {file}", victim.name)
        })?;
        write(world, &voters[0], 0)?;
        sleep_ms(tape.between(1, 200));
    }
    is_intact(world)
}

fn newest_sealed_segment(machine: &Machine) -> Option<String> {
    let mut files = machine.disk.files();
    files.retain(|file| file.starts_with("history/") && file.ends_with(".rev"));
    files.sort();
    files.into_iter().rev().nth(1)
}

/// Reads every value, which also makes the member notice the damage.
fn is_readable(machine: &Machine) -> bool {
    let hash = machine.reader().map(|reader| reader.hash_kv(Revision(0)));
    matches!(hash, Some(Ok(_))) && machine.damage().is_none()
}
