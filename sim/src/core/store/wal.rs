//! The real write-ahead log on a simulated disk, together with a state machine snapshot.
//!
//! The snapshot takes the place of the revision log. It is saved atomically and durably before the
//! WAL is restarted after it. After a crash, the recovered log must contain everything that was
//! reported as durable, and nothing that was never written.

use super::damage::{Harm, read_from_device};
use super::{Damage, Durable, Recovery};
use crate::core::machine::{Machine, fingerprint};
use crate::core::options::Options;
use quorate_base::env::Rng;
use quorate_base::env::sim::{Fault, SimDisk, Tape};
use quorate_raft::{EntryId, HardState, LogIndex, MemberId, Persist, PersistId, SnapshotMeta};
use quorate_storage::{Error, Position, Recovered, Verdict, Wal, WalOptions};
use std::sync::Arc;

pub(super) const DIR: &str = "wal";
/// The number of alternative post-crash disk states that are checked at each crash.
const IMAGES: u32 = 4;

/// A store that uses the real write-ahead log.
pub struct WalStore {
    /// The state that the log has reported as durable.
    pub durable: Durable,
    disk: SimDisk,
    options: WalOptions,
    wal: Option<Wal>,
    /// The writes that have not been synced yet.
    written: Vec<Persist>,
    /// The position up to which the log has reported everything as synced.
    synced: Position,
    /// Whether the disk was damaged, so that recovery may legitimately report damage.
    rotten: bool,
    /// Whether no recovery has completed since the last injected damage. More damage is skipped
    /// until then, because it could make the first undetectable.
    awaits_verdict: bool,
    /// The result of test recoveries from other disk states that the last crash could have left.
    otherwise: Result<(), String>,
    /// The chance, per thousand, that the WAL follows a sync with a record that confirms it.
    idle: u64,
    sync_error: u64,
}

impl WalStore {
    /// A new log on an empty disk.
    ///
    /// # Panics
    /// When the log cannot be created on a disk without faults.
    #[must_use]
    pub fn new(durable: Durable, options: &Options, id: MemberId) -> Self {
        let disk = SimDisk::new(options.seed.wrapping_mul(31).wrapping_add(id.0));
        let mut wal = WalOptions::new(log_id(id), 1);
        wal.segment_bytes = u32::try_from(options.segment_bytes).expect("segments are small");
        let mut store = Self {
            durable,
            disk,
            options: wal,
            wal: None,
            written: Vec::new(),
            synced: Position::default(),
            rotten: false,
            awaits_verdict: false,
            otherwise: Ok(()),
            idle: options.idle,
            sync_error: options.sync_error,
        };
        let (log, _) = store.open().expect("a new log on a good disk");
        store.wal = Some(log);
        store
    }

    fn open(&self) -> Result<(Wal, Recovered), Error> {
        Wal::open(Arc::new(self.disk.clone()), DIR, self.options.clone())
    }

    /// Recovers an alternative post-crash disk state, and checks that no synced data is missing.
    fn check_image(&self, disk: SimDisk) -> Result<(), String> {
        let mut options = self.options.clone();
        options.incarnation += 1;
        options.was_member = true;
        let opened = Wal::open(Arc::new(disk), DIR, options);
        let (_, found) = opened.map_err(|error| format!("cannot open the log: {error}"))?;
        if found.verdict == Verdict::Corrupt {
            return Err(format!(
                "an undamaged disk has the verdict {}",
                found.verdict
            ));
        }
        self.judge(&self.adopt(&found)?)
    }

    pub(super) fn begin(&mut self, persist: Persist, tape: &mut Tape) -> Result<(), String> {
        // Term and vote are synced immediately but rarely, so their syncs fail at a higher rate.
        if persist.hard_state.is_some() && self.sync_error > 0 && tape.chance(10 * self.sync_error)
        {
            self.disk.inject(Fault::SyncFails);
        }
        let result = match &mut self.wal {
            Some(wal) => wal.append(std::slice::from_ref(&persist)).map(drop),
            None => Ok(()),
        };
        self.written.push(persist);
        result.map_err(|error| error.to_string())
    }

    pub(super) fn note_commit(&mut self, commit: EntryId) {
        if let Some(wal) = &mut self.wal {
            wal.note_commit(commit);
        }
    }

    pub(super) fn busy(&self) -> bool {
        self.wal.is_some() && !self.written.is_empty()
    }

    pub(super) fn stop_after(&self, operations: u64) {
        self.disk.stop_after(operations);
    }

    pub(super) fn calm(&mut self) {
        self.disk.go_on();
        self.sync_error = 0;
    }

    pub(super) fn finish(&mut self, tape: &mut Tape) -> Result<Vec<PersistId>, String> {
        let Some(wal) = &mut self.wal else {
            return Ok(Vec::new());
        };
        if self.written.is_empty() {
            return Ok(Vec::new());
        }
        if tape.chance(self.sync_error) {
            self.disk.inject(Fault::SyncFails);
        }
        self.synced = wal.sync().map_err(|error| error.to_string())?;
        let mut done = Vec::new();
        for persist in self.written.drain(..) {
            self.durable.take(&persist);
            done.push(persist.id);
        }
        // The WAL records a completed sync only when idle, so report idleness after some syncs.
        if tape.chance(self.idle) {
            wal.note_idle().map_err(|error| error.to_string())?;
        }
        Ok(done)
    }

    pub(super) fn save_snapshot(
        &mut self,
        machine: &Machine,
        meta: &SnapshotMeta,
        base: &SnapshotMeta,
    ) -> Result<(), String> {
        self.durable.save_snapshot(machine, meta, base);
        let Some(wal) = &mut self.wal else {
            return Ok(());
        };
        // A local snapshot only releases old segments. One from the leader may replace the log.
        let installed = meta.last == base.last;
        let result = if installed {
            wal.save_base(base)
        } else {
            wal.release(base.last.index)
        };
        self.synced = wal.synced();
        result.map_err(|error| error.to_string())
    }

    pub(super) fn crash(&mut self, tape: &mut Tape) {
        self.wal = None;
        self.disk.forget_faults();
        let unsynced = !self.written.is_empty() || self.disk.has_stopped();
        for _ in 0..IMAGES {
            let seed = tape.next_u64();
            if unsynced && !self.rotten && self.otherwise.is_ok() {
                let image = self.disk.fork(seed);
                image.crash();
                self.otherwise = self.check_image(image);
            }
        }
        if tape.chance(300) {
            self.disk.kill_process();
        } else {
            self.disk.crash();
        }
    }

    /// Damages the log's files in one place.
    pub(super) fn damage(&mut self, tape: &mut Tape) -> Damage {
        let Some(harm) = Harm::draw(&self.disk, tape).filter(|_| !self.awaits_verdict) else {
            return Damage::None;
        };
        let fork = self.disk.fork(0);
        harm.inflict(&fork);
        if harm.is_undecidable(&fork, self.synced) {
            return Damage::Undecidable;
        }
        harm.inflict(&self.disk);
        // Flush the record that confirms the last sync. Without it, a power loss during recovery
        // could make the damage look like a torn write.
        read_from_device(&self.disk);
        self.rotten = true;
        self.awaits_verdict = true;
        Damage::Done(harm.to_string())
    }

    pub(super) fn recover(&mut self) -> Result<Recovery, String> {
        self.otherwise.clone()?;
        self.options.incarnation += 1;
        self.options.was_member = true;
        let (mut wal, found) = match self.open() {
            Ok(opened) => opened,
            Err(_) if self.disk.has_stopped() => return Ok(Recovery::Stopped),
            Err(error) if self.rotten && !error.is_fatal() => {
                return Ok(Recovery::Damaged(error.to_string()));
            }
            Err(error) => return Err(format!("cannot open the log: {error}")),
        };
        if found.verdict == Verdict::Corrupt {
            let text = format!("{}; in doubt: {:?}", found.verdict, found.damaged);
            return if self.rotten {
                Ok(Recovery::Damaged(text))
            } else {
                Err(format!("an undamaged disk has the verdict {text}"))
            };
        }
        let recovered = self.adopt(&found)?;
        self.judge(&recovered)?;
        if let Err(error) = self.finish_installation(&mut wal, &found) {
            return if self.disk.has_stopped() {
                Ok(Recovery::Stopped)
            } else {
                Err(format!(
                    "cannot restart the log after the snapshot: {error}"
                ))
            };
        }
        self.durable = recovered;
        self.awaits_verdict = false;
        self.written.clear();
        self.synced = wal.synced();
        self.wal = Some(wal);
        Ok(Recovery::Ready)
    }

    /// Completes a snapshot installation that was interrupted before the log was updated. The log
    /// restarts after the snapshot, unless it holds the snapshot's last entry (D3).
    fn finish_installation(&self, wal: &mut Wal, found: &Recovered) -> Result<(), Error> {
        let base = &self.durable.base;
        let log_base = found
            .base
            .as_ref()
            .map_or(LogIndex(0), |base| base.last.index);
        let held = found.entries.iter().any(|entry| entry.id == base.last);
        if base.last.index <= log_base || held {
            return Ok(());
        }
        wal.save_base(base)
    }

    /// Combines the recovered log with the stored snapshot.
    fn adopt(&self, found: &Recovered) -> Result<Durable, String> {
        let log_base = found.base.clone().unwrap_or_default();
        let first = log_base.last.index.next();
        let mut state = Durable {
            hard_state: found.hard_state,
            base: log_base,
            entries: found.entries.clone(),
            machine: self.durable.machine.clone(),
            machine_meta: self.durable.machine_meta.clone(),
            commit: found.commit.index,
        };
        if self.durable.base.last.index.next() < first {
            return Err(format!(
                "there is a gap: the log starts at {first}, but the snapshot ends at {}",
                self.durable.base.last
            ));
        }
        state.rebase(&self.durable.base);
        Ok(state)
    }

    /// Checks that all synced data was recovered, and that anything beyond it had been written.
    fn judge(&self, recovered: &Durable) -> Result<(), String> {
        let votes: Vec<HardState> = std::iter::once(self.durable.hard_state)
            .chain(self.written.iter().filter_map(|persist| persist.hard_state))
            .collect();
        if !votes.contains(&recovered.hard_state) {
            return Err(format!(
                "recovered {:?}, expected one of {votes:?}",
                recovered.hard_state
            ));
        }
        let mut expected = self.durable.clone();
        let mut matches = same_log(&expected, recovered);
        for entry in self.written.iter().flat_map(|persist| &persist.entries) {
            // A truncation is a separate record before the entry that causes it, so power may be
            // lost between the two. The truncated entries are not committed.
            let before = expected.entries.len();
            expected
                .entries
                .retain(|kept| kept.id.index < entry.id.index);
            if expected.entries.len() < before {
                matches |= same_log(&expected, recovered);
            }
            expected.append(entry);
            matches |= same_log(&expected, recovered);
        }
        if matches {
            return Ok(());
        }
        Err(format!(
            "synced up to {}, written up to {}, recovered up to {}: not a prefix of what was written",
            self.durable.last(),
            expected.last(),
            recovered.last()
        ))
    }
}

fn same_log(one: &Durable, other: &Durable) -> bool {
    one.last() == other.last()
        && one.entries.len() == other.entries.len()
        && one
            .entries
            .iter()
            .zip(&other.entries)
            .all(|(one, other)| one.id == other.id && fingerprint(one) == fingerprint(other))
}

fn log_id(id: MemberId) -> [u8; 16] {
    let mut bytes = [7; 16];
    bytes[..8].copy_from_slice(&id.0.to_le_bytes());
    bytes
}
