//! Opens a member's data directory at startup, and either repairs or rejects damaged data.
//!
//! This module decides whether lost data can be recovered. If there are other voters, the member is
//! repaired from them. A sole voter that would need them exits without changing anything. This
//! module does not know which bytes are damaged or how entries are transferred.

use crate::driver::history::{
    DISCARDED_PREFIX, HISTORY_DIR, REPLACEMENT_DIR, keep_as_damaged, replace_history,
};
use crate::driver::receiving::decode_meta;
use crate::lifecycle::epoch;
use crate::lifecycle::error::LifecycleError;
use crate::lifecycle::genesis::WAL_DIR;
use crate::lifecycle::history::{Candidates, Found, LogStart};
use quorate_base::env::Disk;
use quorate_kv as kv;
use quorate_raft::{
    Entry, EntryId, LogIndex, MemberId, Membership, Payload, Repair, Restored, SnapshotMeta, mark,
};
use quorate_storage::revision_log::{Installed, Opened, Options};
use quorate_storage::{Examined, Identity, Recovered, Verdict, Wal, WalOptions};
use std::collections::BTreeSet;
use std::sync::Arc;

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
            repairs: true,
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
        if recovered.verdict == Verdict::Corrupt {
            skip_applied(wal, &mut recovered, &store)?;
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
            "this member's write-ahead log is damaged; it will not acknowledge writes until it \
             has recovered the missing entries"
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

    /// Opens the state machine from a revision log that the write-ahead log continues. If there is
    /// none, the state starts empty. It is then rebuilt from the write-ahead log if that has every
    /// entry, and otherwise from the leader. Also returns whether the leader's snapshot is needed.
    fn open_history(
        &self,
        disk: &Arc<dyn Disk>,
        options: Options,
        recovered: &Recovered,
    ) -> Result<(kv::Store, Opened, bool), LifecycleError> {
        let candidates = Candidates {
            disk,
            options,
            cluster_uuid: self.identity.cluster_uuid,
            start: LogStart::of(recovered),
        };
        match candidates.find()? {
            Found::Current(store, opened) => return Ok((*store, opened, false)),
            Found::Other(dir) => {
                tracing::warn!(
                    dir = disk.display(&dir),
                    "found an intact revision log from an unfinished repair; using it"
                );
                replace_history(&**disk, &dir)?;
            }
            Found::Replayable(log, damage) => {
                tracing::error!(
                    damage,
                    "the active segment of this member's revision log is damaged; rebuilding it \
                     from the write-ahead log. The damaged file is kept until that is complete"
                );
                log.discard_active(&**disk, options.identity, Some(DISCARDED_PREFIX))?;
                // The sealed segments have not been checked against this member yet.
                return match candidates.find()? {
                    Found::Current(store, opened) => Ok((*store, opened, false)),
                    _ => Err(LifecycleError::Failed(format!(
                        "cannot rebuild the revision log ({damage}); restart the member to examine it again"
                    ))),
                };
            }
            Found::Damage(damage) if candidates.start == LogStart::First => {
                mark!("history: rebuilt from the log");
                tracing::error!(
                    damage,
                    "this member's revision log is damaged; rebuilding it from the write-ahead \
                     log. The damaged files are kept until that is complete"
                );
                keep_as_damaged(&**disk, HISTORY_DIR)?;
            }
            Found::Damage(damage) if !self.has_other_voters(recovered) => {
                return Err(LifecycleError::SingleVoterWithoutState { damage });
            }
            Found::Damage(damage) => {
                tracing::error!(
                    damage,
                    "this member's revision log is damaged; rebuilding it from a snapshot. The \
                     damaged files stay in place until the leader has sent one, and a restart \
                     examines them again"
                );
                let (store, opened) = open_replacement(disk, options)?;
                return Ok((store, opened, true));
            }
        }
        let (store, opened) = kv::Store::open(Arc::clone(disk), HISTORY_DIR, options)?;
        Ok((store, opened, false))
    }
}

/// Opens the empty revision log that receives the leader's snapshot. It reuses the one from an
/// earlier start, so that a transfer resumes.
fn open_replacement(
    disk: &Arc<dyn Disk>,
    options: Options,
) -> Result<(kv::Store, Opened), LifecycleError> {
    let open = || kv::Store::open(Arc::clone(disk), REPLACEMENT_DIR, options);
    match open() {
        Ok((store, opened)) if store.applied().index == LogIndex(0) => return Ok((store, opened)),
        Ok(unusable) => drop(unusable),
        Err(kv::Fatal::Log(error)) if error.is_damage() => {}
        Err(other) => return Err(other.into()),
    }
    keep_as_damaged(&**disk, REPLACEMENT_DIR)?;
    Ok(open()?)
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
    let has_moved = start_after(wal, recovered, meta)?;
    mark!("snapshot: an installation was interrupted", has_moved);
    Ok(())
}

/// Makes a damaged log start after the state's last entry, if the damage is before that entry.
fn skip_applied(
    wal: &mut Wal,
    recovered: &mut Recovered,
    store: &kv::Store,
) -> Result<(), LifecycleError> {
    let members = store.reader().members();
    let learners = members.members.values().filter(|member| member.learner);
    let meta = SnapshotMeta {
        last: store.applied(),
        // Members change one voter at a time, so the membership is never joint.
        membership: Membership {
            learners: learners.map(|member| MemberId(member.id)).collect(),
            ..Membership::of_voters(voters_of(&members))
        },
        membership_index: store.membership_index(),
    };
    let has_moved = start_after(wal, recovered, meta)?;
    mark!("repair: the state covers damaged entries", has_moved);
    Ok(())
}

/// Resets the log to `meta`, unless it has reached that entry. Returns whether it has changed.
fn start_after(
    wal: &mut Wal,
    recovered: &mut Recovered,
    meta: SnapshotMeta,
) -> Result<bool, LifecycleError> {
    let base = recovered
        .base
        .as_ref()
        .map_or(LogIndex(0), |base| base.last.index);
    let held = recovered.entries.iter().any(|entry| entry.id == meta.last);
    if meta.last.index <= base || held {
        return Ok(false);
    }
    wal.save_base(&meta)?;
    recovered.entries.clear();
    recovered.base = Some(meta);
    Ok(true)
}

/// Returns Raft's initial state, given the log and a state machine whose last entry is `applied`.
pub fn restored(recovered: Recovered, applied: EntryId, state_is_lost: bool) -> Restored {
    let Recovered {
        hard_state,
        base,
        entries,
        commit,
        verdict,
        remains,
        ..
    } = recovered;
    let snapshot: SnapshotMeta = base.unwrap_or_default();
    let base = snapshot.last;
    // A cluster's first entry counts as committed, because all initial members start with it.
    let commit = if entries.is_empty() {
        commit.index
    } else {
        commit.index.max(LogIndex(1))
    };
    let is_damaged = verdict == Verdict::Corrupt;
    let last = entries.last().map_or(base, |entry| entry.id);
    let repair = (is_damaged || state_is_lost).then_some(Repair {
        state_is_lost,
        end: if is_damaged { remains.end } else { Some(last) },
        remnants: remains.remnants,
    });
    Restored {
        hard_state,
        snapshot,
        entries,
        commit,
        applied: if state_is_lost {
            base.index
        } else {
            applied.index
        },
        repair,
    }
}
