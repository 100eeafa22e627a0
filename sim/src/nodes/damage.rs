//! Faults that destroy a member's durable data, or that leave blocks of its files unreadable.
//!
//! Each fault stays within Quorate's guarantees: the other voters have the data, and the loss is
//! detectable.

use super::machine::Machine;
use super::world::{World, sleep_ms};
use crate::seed::Edition;
use quorate_base::env::Rng;
use quorate_base::env::sim::{Fault, SECTOR_BYTES, SimDisk, Tape};
use quorate_member::{MemberStatus, Phase};
use quorate_raft::{EntryId, mark};
use quorate_storage::{Verdict, Wal, WalOptions};
use std::sync::Arc;

#[derive(Clone, Copy, Debug)]
enum Damage {
    WrongBit,
    ZeroedSector,
    UnreadableSector,
    Truncated,
    Removed,
}

impl Damage {
    fn apply(self, disk: &SimDisk, file: &str, at: usize) {
        match self {
            Self::WrongBit => disk.flip(file, at, 0),
            Self::ZeroedSector => disk.zero_sector(file, at / SECTOR_BYTES),
            Self::UnreadableSector => disk.make_unreadable(file, at / SECTOR_BYTES),
            Self::Truncated => disk.overwrite(file, &disk.bytes(file)[..at]),
            Self::Removed => disk.remove_file(file),
        }
    }
}

/// Returns the status of a running voter if the cluster has at least two other voters.
pub fn dispensable(world: &World, machine: &Machine) -> Option<Arc<MemberStatus>> {
    let status = machine.status().filter(|_| !machine.is_lost())?;
    let voters = world.voters();
    let votes = voters.iter().any(|(voter, _)| voter.id == status.member_id);
    let runs = matches!(status.phase, Phase::Joined | Phase::Repairing) && status.term > 0;
    (runs && votes && voters.len().min(world.options.voters as usize) >= 3).then_some(status)
}

/// Returns whether the next disk error affects all machines, because they share a thin pool.
pub fn is_pool_full(world: &World, tape: &mut Tape) -> bool {
    world.options.edition >= Edition::THIN_POOLS && tape.chance(300)
}

/// Fails a sync on every machine, and leaves the unsynced blocks unreadable. No synced data is
/// lost, so every member must recover without another one's help.
pub fn fill_pool(world: &World) {
    for machine in world.machines.iter().filter(|it| !it.disk.has_fault()) {
        machine.note("has a full thin pool");
        machine.disk.inject(Fault::PoolIsFull);
    }
}

/// Damages any file. The member must repair itself.
pub fn damage_file(world: &World, machine: &Machine, tape: &mut Tape) {
    let Some(status) = dispensable(world, machine) else {
        return;
    };
    let mut files = machine.disk.files();
    // After a disk error, a metadata file may have only one copy left, so damage only log files.
    if tape.chance(600) || machine.disk.has_fault() || machine.disk.faults_done() > 0 {
        files.retain(|file| file.ends_with(".wal") || file.ends_with(".rev"));
    }
    let Some(file) = tape.pick(&files) else {
        return;
    };
    let bytes = machine.disk.bytes(file);
    let Some(last_used) = bytes.iter().rposition(|byte| *byte != 0) else {
        return;
    };
    let at = tape.between(0, last_used as u64) as usize;
    let damage = match tape.below(8) {
        0 => Damage::ZeroedSector,
        1 => Damage::UnreadableSector,
        2 => Damage::Truncated,
        3 => Damage::Removed,
        _ => Damage::WrongBit,
    };
    // Usually kill the member: while running, it rereads no file except the revision log.
    if !file.ends_with(".rev") || !matches!(damage, Damage::WrongBit) || tape.chance(300) {
        machine.kill();
    }
    if file.ends_with(".wal") {
        let seeds = [(); 2].map(|()| tape.next_u64());
        let is_unnoticed = |[before, after]: [SimDisk; 2]| {
            damage.apply(&after, file, at);
            let end = end_of_log(&after, &status);
            end.is_some() && end != end_of_log(&before, &status)
        };
        let forks = || seeds.map(|seed| machine.disk.fork(seed));
        // Skip damage that would look like a torn write, with or without a later power loss.
        if is_unnoticed(forks()) || is_unnoticed(forks().map(only_synced)) {
            mark!("damage: not done, as it would pass for a torn end");
            return;
        }
    }
    // Never damage a file's only copy, except for the revision log, which peers can resend.
    if !file.starts_with("history/") && is_only_durable_copy(&machine.disk, file) {
        return machine.note(&format!(
            "skips damage to {file}, because its other copy is not synced"
        ));
    }
    machine.note(&format!("is damaged at byte {at} of {file}: {damage:?}"));
    damage.apply(&machine.disk, file, at);
    machine.harm.lock().is_damaged = true;
}

/// Whether the second copy of this metadata file is unsynced, so that a power loss may tear it.
fn is_only_durable_copy(disk: &SimDisk, file: &str) -> bool {
    let twin = match file.strip_suffix(".copy") {
        Some(first) => first.to_owned(),
        None => format!("{file}.copy"),
    };
    disk.files().contains(&twin) && disk.durable(&twin) != Some(disk.bytes(&twin))
}

fn only_synced(disk: SimDisk) -> SimDisk {
    for file in disk.files().iter().filter(|file| file.starts_with("wal/")) {
        if let Some(bytes) = disk.durable(file) {
            disk.overwrite(file, &bytes);
        }
    }
    disk
}

/// Returns the last entry and the base of the log that recovery would find, or `None` if recovery
/// would detect damage.
fn end_of_log(disk: &SimDisk, status: &MemberStatus) -> Option<[Option<EntryId>; 2]> {
    disk.forget_faults();
    let options = WalOptions::new(status.directory_id, u64::MAX);
    let examined = Wal::examine(disk.door(), "wal", options).ok()?;
    let log = examined.recovered();
    let last = log.entries.last().map(|entry| entry.id);
    (log.verdict != Verdict::Corrupt).then(|| [last, log.base.as_ref().map(|base| base.last)])
}

/// Destroys durable state that a member has acknowledged. It must stop participating, and be
/// replaced.
pub fn lose_data(world: &World, machine: &Arc<Machine>, tape: &mut Tape) {
    let Some(before) = dispensable(world, machine) else {
        return;
    };
    match tape.below(4) {
        0 => machine.replace_disk(),
        1 => {
            machine.kill();
            machine.note("loses both copies of term and vote");
            machine.disk.remove_file("wal/vote");
            machine.disk.remove_file("wal/vote.copy");
        }
        2 if is_known_to_all(world, &before) => {
            machine.kill();
            machine.note("has its disk wiped and keeps its flags");
            machine.disk.restore(&SimDisk::new(0).image());
        }
        _ => {
            machine.kill();
            let copy = machine.disk.image();
            machine.start();
            sleep_ms(tape.between(1000, 3000));
            let now = dispensable(world, machine).filter(|now| is_known_to_all(world, now));
            if now.is_none_or(|now| now.member_id != before.member_id) {
                return;
            }
            machine.kill();
            machine.note("has its disk restored from an old copy");
            machine.harm.lock().old_copy = Some(copy);
        }
    }
    machine.harm.lock().is_lost = true;
    world.expendable.lock().insert(before.member_id);
}

/// Returns whether all present and future peers know the member's current start count.
fn is_known_to_all(world: &World, status: &MemberStatus) -> bool {
    let others = status
        .peers
        .iter()
        .filter(|peer| peer.id != status.member_id);
    let connected = others.filter(|peer| peer.connected).count() as u64;
    world.options.changes_ms == 0 && connected + 1 == world.options.voters
}
