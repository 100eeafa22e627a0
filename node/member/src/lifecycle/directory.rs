//! Opens a member's data directory at startup, and either repairs or rejects damaged data.
//!
//! This module decides whether lost data can be recovered. If there are other voters, the member is
//! repaired from the leader. A sole voter exits without changing anything. This module does not
//! know which bytes are damaged or how entries are transferred.

use crate::driver::history::{DAMAGED_HISTORY_DIR, HISTORY_DIR, forget_damaged, set_history_aside};
use crate::driver::receiving::decode_meta;
use crate::lifecycle::epoch;
use crate::lifecycle::error::LifecycleError;
use crate::lifecycle::genesis::WAL_DIR;
use quorate_base::env::Disk;
use quorate_kv as kv;
use quorate_raft::{
    Entry, EntryId, LogIndex, MemberId, Payload, Repair, Restored, SnapshotMeta, mark,
};
use quorate_storage::revision_log::{Installed, Opened, Options};
use quorate_storage::{Examined, Identity, Recovered, Verdict, Wal, WalOptions};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The revision log's manifest. If it is missing, there is no revision log.
const HISTORY_MANIFEST: &str = "history/MANIFEST";

/// The index of a membership entry, and its voters.
type Voters = (LogIndex, BTreeSet<MemberId>);

pub(crate) struct Directory {
    pub disk: Arc<dyn Disk>,
    pub identity: Identity,
    /// Whether this directory has ever recorded a peer or a seed.
    pub peers_seen: bool,
}

impl Directory {
    /// Returns the write-ahead log's options for this start, with default sizes.
    pub fn log_options(&self) -> WalOptions {
        let Identity {
            directory_id,
            incarnation,
            ..
        } = self.identity;
        WalOptions {
            was_member: true,
            ..WalOptions::new(directory_id, incarnation)
        }
    }

    /// Returns the revision log's options for this start, with default sizes.
    pub fn history_options(&self) -> Options {
        let mut first = [0; 8];
        first.copy_from_slice(&self.identity.directory_id[..8]);
        // This value is mixed into every segment. It is unique to this member and this start.
        let identity = u64::from_le_bytes(first) ^ self.identity.incarnation.rotate_left(48);
        Options {
            identity,
            ..Options::default()
        }
    }

    /// Opens the write-ahead log. Fails before changing anything if the log is damaged and no other
    /// voter could repair it.
    pub fn open_log(&self, options: WalOptions) -> Result<(Wal, Recovered), LifecycleError> {
        let examined = Wal::examine(Arc::clone(&self.disk), WAL_DIR, options)?;
        if examined.recovered().verdict == Verdict::Corrupt {
            self.check_repairable(&examined)?;
        }
        Ok(examined.recover()?)
    }

    /// Opens the state machine through `disk`, and returns it with Raft's initial state. Also
    /// completes an interrupted snapshot installation, and starts a new epoch if one was requested.
    pub fn open_state(
        &self,
        disk: &Arc<dyn Disk>,
        options: Options,
        wal: &mut Wal,
        mut recovered: Recovered,
    ) -> Result<(kv::Store, Restored), LifecycleError> {
        let (store, opened, state_is_lost) = self.open_history(disk, options, &recovered)?;
        if let Some(installed) = &opened.installed {
            follow_snapshot(wal, &mut recovered, installed)?;
        }
        if self.identity.recovering {
            epoch::begin_epoch(&self.identity, wal, &mut recovered)?;
        }
        let restored = restored(recovered, store.applied(), state_is_lost);
        Ok((store, restored))
    }

    /// Checks that other voters exist to repair a log whose synced part is damaged. A sole voter
    /// exits before anything is changed (N6).
    fn check_repairable(&self, examined: &Examined) -> Result<(), LifecycleError> {
        let damage = examined.damage().join("; ");
        if !self.has_other_voters(examined.recovered()) {
            return Err(LifecycleError::SingleVoterDamaged { damage });
        }
        tracing::error!(
            damage,
            "this member's write-ahead log is damaged; it will not vote or acknowledge writes \
             until the leader has resent the missing entries"
        );
        Ok(())
    }

    /// Returns whether other voters exist. A member that starts a new epoch has none, whatever its
    /// log contains.
    fn has_other_voters(&self, recovered: &Recovered) -> bool {
        let others = || match newest_voters(&*self.disk, recovered) {
            Some(voters) => voters.iter().any(|voter| *voter != self.identity.member_id),
            None => self.peers_seen,
        };
        !self.identity.recovering && others()
    }

    /// Opens the state machine. If it is damaged or ends before the log starts, it is moved aside.
    /// It is then rebuilt from the log if that still starts at the first entry, and otherwise from
    /// the leader. Also returns whether a snapshot from the leader is needed.
    fn open_history(
        &self,
        disk: &Arc<dyn Disk>,
        options: Options,
        recovered: &Recovered,
    ) -> Result<(kv::Store, Opened, bool), LifecycleError> {
        let base = recovered.base.as_ref();
        let base = base.map_or(LogIndex(0), |base| base.last.index);
        let open = || kv::Store::open(Arc::clone(disk), HISTORY_DIR, options);
        let manifest_is_there = disk.exists(HISTORY_MANIFEST).unwrap_or(false);
        let damage = if base > LogIndex(0) && !manifest_is_there {
            format!("{} is missing", disk.display(HISTORY_MANIFEST))
        } else {
            let opened = match open() {
                // Retry once, because a read error may be transient and the alternative is to
                // discard the entire revision log.
                Err(kv::Fatal::Log(error)) if error.is_damage() => open(),
                opened => opened,
            };
            match opened {
                Ok((store, _)) if is_foreign(&self.identity, &store) => {
                    format!("{} belongs to another cluster", disk.display(HISTORY_DIR))
                }
                Ok((store, opened)) if store.applied().index >= base => {
                    forget_damaged(&**disk);
                    return Ok((store, opened, false));
                }
                Ok((store, _)) => format!(
                    "{} ends at entry {}, but the write-ahead log starts after entry {base}",
                    disk.display(HISTORY_DIR),
                    store.applied().index
                ),
                Err(kv::Fatal::Log(error)) if error.is_damage() => error.to_string(),
                Err(other) => return Err(other.into()),
            }
        };
        let lost = base > LogIndex(0);
        if lost && !self.has_other_voters(recovered) {
            return Err(LifecycleError::SingleVoterWithoutState { damage });
        }
        mark!("history: rebuilt from the log", !lost);
        let from = if lost {
            "a snapshot"
        } else {
            "the write-ahead log"
        };
        tracing::error!(
            damage,
            aside = disk.display(DAMAGED_HISTORY_DIR),
            "this member's revision log is damaged; moving it aside and rebuilding it from {from}"
        );
        set_history_aside(&**disk)?;
        let (store, opened) = open()?;
        Ok((store, opened, lost))
    }
}

fn is_foreign(identity: &Identity, store: &kv::Store) -> bool {
    let theirs = store.reader().members().cluster.uuid;
    theirs != [0; 16] && theirs != identity.cluster_uuid
}

/// Returns the voters of the latest membership in either log. The revision log is ahead after an
/// interrupted snapshot installation.
pub fn newest_voters(disk: &dyn Disk, recovered: &Recovered) -> Option<BTreeSet<MemberId>> {
    let in_log = voters_in_log(recovered);
    let in_history = kv::Store::peek_members(disk, HISTORY_DIR)
        .ok()
        .flatten()
        .map(|(index, members)| (index, voters_of(&members)));
    let newest = in_log.into_iter().chain(in_history);
    let newest = newest.max_by_key(|(index, _)| *index);
    newest.map(|(_, voters)| voters)
}

/// Returns the latest membership in the log, including entries salvaged from after the damage.
fn voters_in_log(recovered: &Recovered) -> Option<Voters> {
    let of_entry = |entry: &Entry| match &entry.payload {
        Payload::Membership { membership, .. } => {
            Some((entry.id.index, membership.all_voters().collect()))
        }
        Payload::Empty | Payload::Command(_) => None,
    };
    let salvaged = recovered.salvaged.iter().rev();
    let entries = salvaged.chain(recovered.entries.iter().rev());
    let base = || {
        let base = recovered.base.as_ref()?;
        let voters = base.membership.all_voters().collect();
        Some((base.membership_index, voters))
    };
    entries.filter_map(of_entry).next().or_else(base)
}

fn voters_of(members: &kv::Members) -> BTreeSet<MemberId> {
    let voters = members.members.values().filter(|member| !member.learner);
    voters.map(|member| MemberId(member.id)).collect()
}

/// Completes a snapshot installation that a crash interrupted after the state was replaced. The log
/// is reset to start after the snapshot, unless it has the snapshot's last entry (D3).
pub fn follow_snapshot(
    wal: &mut Wal,
    recovered: &mut Recovered,
    installed: &Installed,
) -> Result<(), LifecycleError> {
    let meta = decode_meta(&installed.meta).ok_or_else(|| {
        LifecycleError::Failed(
            "cannot decode the log position of the installed snapshot".to_owned(),
        )
    })?;
    let base = recovered
        .base
        .as_ref()
        .map_or(LogIndex(0), |base| base.last.index);
    let held = recovered.entries.iter().any(|entry| entry.id == meta.last);
    if meta.last.index <= base || held {
        return Ok(());
    }
    mark!("snapshot: an installation was interrupted");
    wal.save_base(&meta)?;
    recovered.entries.clear();
    recovered.base = Some(meta);
    Ok(())
}

/// Returns Raft's initial state, given the log and a state machine whose last entry is `applied`.
pub fn restored(recovered: Recovered, applied: EntryId, state_is_lost: bool) -> Restored {
    let Recovered {
        hard_state,
        base,
        entries,
        commit,
        verdict,
        ..
    } = recovered;
    let snapshot: SnapshotMeta = base.unwrap_or_default();
    let base = snapshot.last;
    // A cluster's first entry counts as committed, because all initial members start with it.
    let mut commit = if entries.is_empty() {
        commit.index
    } else {
        commit.index.max(LogIndex(1))
    };
    let mut applied_index = applied.index;
    let repair = if state_is_lost {
        applied_index = base.index;
        Some(Repair::State)
    } else if verdict == Verdict::Corrupt {
        // The lost records may have replaced entries before the damage, so only entries that are
        // known to be committed are trusted. Those reach up to the log's own commit index, or up to
        // the state machine's last entry if the log contains it.
        let confirmed = applied == base || entries.iter().any(|entry| entry.id == applied);
        if confirmed {
            mark!("repair: the state confirms the log");
            commit = commit.max(applied.index);
        }
        commit = commit.max(base.index);
        applied_index = applied.index.min(commit);
        Some(Repair::Log)
    } else {
        None
    };
    Restored {
        hard_state,
        snapshot,
        entries,
        commit,
        applied: applied_index,
        repair,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_raft::{HardState, Term};

    fn id(term: u64, index: u64) -> EntryId {
        EntryId {
            term: Term(term),
            index: LogIndex(index),
        }
    }

    fn damaged(whole: &[EntryId], commit: u64) -> Recovered {
        let entry = |id: &EntryId| Entry {
            id: *id,
            payload: Payload::Empty,
        };
        Recovered {
            hard_state: HardState::default(),
            base: None,
            entries: whole.iter().map(entry).collect(),
            commit: id(1, commit),
            verdict: Verdict::Corrupt,
            damaged: Vec::new(),
            salvaged: Vec::new(),
        }
    }

    #[test]
    fn f10_damaged_wal_restores_only_a_provable_commit_index() {
        let whole = [id(1, 1), id(1, 2), id(1, 3)];
        // (commit index in the log, last entry applied) -> (committed, applied) for the core
        let cases = [
            ((2, id(1, 2)), (2, 2)),
            ((1, id(1, 3)), (3, 3)),
            // The applied entry is not in the remaining log, so entry 3 may have been replaced.
            ((1, id(2, 3)), (1, 1)),
            ((2, id(2, 9)), (2, 2)),
            // The state machine lost its last entries in a crash, so they are applied again.
            ((3, id(1, 1)), (3, 1)),
        ];
        for ((commit, applied), expected) in cases {
            let restored = restored(damaged(&whole, commit), applied, false);
            let found = (restored.commit.0, restored.applied.0);
            assert_eq!(found, expected, "{commit} {applied}");
            assert_eq!(restored.repair, Some(Repair::Log));
        }
    }
}
