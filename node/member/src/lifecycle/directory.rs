//! Opens a member's data directory at startup, by executing its [`Plan`].
//!
//! Data of which the directory has no copy is fetched from the other voters later. A sole voter
//! that would need them exits without changing anything. This module does not know which bytes are
//! damaged or how entries are transferred.

use crate::driver::history::{
    DISCARDED_PREFIX, HISTORY_DIR, REPLACEMENT_DIR, keep_as_damaged, replace_history,
};
use crate::driver::receiving::decode_meta;
use crate::lifecycle::epoch;
use crate::lifecycle::error::LifecycleError;
use crate::lifecycle::genesis::WAL_DIR;
use crate::lifecycle::plan::{Evidence, Missing, Plan, Source};
use crate::lifecycle::roster::membership_of;
use quorate_base::env::{Disk, OpenMode};
use quorate_kv as kv;
use quorate_raft::{
    Entry, EntryId, HardState, LogIndex, MemberId, Persist, PersistId, Repair, Restored,
    SnapshotMeta, mark,
};
use quorate_storage::revision_log::{Installed, Opened, Options};
use quorate_storage::{Examined, Identity, KnownPeers, Recovered, Verdict, Wal, WalOptions};
use std::sync::Arc;

pub(crate) struct Directory {
    pub disk: Arc<dyn Disk>,
    pub identity: Identity,
    pub peers: KnownPeers,
}

/// The write-ahead log at a start.
pub(crate) enum Log {
    Examined(Box<Examined>),
    /// This start has already opened it, to create or to recover the member.
    Open(Box<(Wal, Recovered)>),
}

impl Log {
    pub fn recovered(&self) -> &Recovered {
        match self {
            Self::Examined(examined) => examined.recovered(),
            Self::Open(open) => &open.1,
        }
    }

    pub fn open(self) -> Result<(Wal, Recovered), LifecycleError> {
        match self {
            Self::Examined(examined) => Ok(examined.recover()?),
            Self::Open(open) => Ok(*open),
        }
    }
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

    /// Reads the write-ahead log without changing it.
    pub fn examine_log(&self, options: WalOptions) -> Result<Log, LifecycleError> {
        let examined = Wal::examine(Arc::clone(&self.disk), WAL_DIR, options)?;
        Ok(Log::Examined(Box::new(examined)))
    }

    /// Returns the plan for this directory, whose revision log is read through `disk`.
    pub fn plan(
        &self,
        disk: &Arc<dyn Disk>,
        options: Options,
        log: &Recovered,
    ) -> Result<Plan, LifecycleError> {
        let evidence = Evidence {
            disk,
            log,
            cluster_uuid: Some(self.identity.cluster_uuid),
            options,
            mode: OpenMode::Existing,
        };
        evidence.plan()
    }

    /// Returns the error with which a start rejects the directory, because it lacks data and no
    /// other voter exists (N6). A member that starts a new epoch has none, whatever its log says.
    pub fn refusal(&self, plan: &Plan) -> Option<LifecycleError> {
        let missing = plan.entries.as_ref().err()?;
        let is_other = |id: MemberId| id != self.identity.member_id;
        // The missing entries may have added or promoted a peer.
        let may_vote = |id: &MemberId| !plan.roster.former.contains(id);
        let has_others = match (&plan.roster.latest, missing) {
            (None, _) => self.peers.knows_others(),
            (Some(latest), Missing::State(_)) => latest.all_voters().any(is_other),
            (Some(latest), Missing::Entries(_)) => {
                latest.all_voters().any(is_other) || self.peers.seen.iter().any(may_vote)
            }
        };

        (self.identity.recovering || !has_others).then(|| match missing.clone() {
            Missing::Entries(damage) => LifecycleError::SingleVoterDamaged { damage },
            Missing::State(damage) => LifecycleError::SingleVoterWithoutState { damage },
        })
    }

    /// Opens both logs, and returns them with Raft's initial state. Also completes an interrupted
    /// snapshot installation, and starts a new epoch if one was requested.
    pub fn open(
        &self,
        log: Log,
        disk: &Arc<dyn Disk>,
        options: Options,
    ) -> Result<(Wal, kv::Store, Restored), LifecycleError> {
        let plan = self.plan(disk, options, log.recovered())?;
        if let Some(refusal) = self.refusal(&plan) {
            return Err(refusal);
        }
        log_repair(&plan, log.recovered());

        let (mut wal, mut recovered) = log.open()?;
        if plan.lost_end.is_some() {
            mark!("repair: the state is ahead of the log");
            wal.lose_end()?;
            recovered.verdict = Verdict::Corrupt;
            recovered.remains.end = None;
        }

        let state_is_lost = matches!(plan.source, Source::Leader);
        let (store, opened) = self.open_state(plan.source, disk, options, &recovered)?;
        if let Some(installed) = &opened.installed {
            follow_snapshot(&mut wal, &mut recovered, installed)?;
        }
        if recovered.verdict == Verdict::Corrupt {
            skip_applied(&mut wal, &mut recovered, &store)?;
        }

        if self.identity.recovering {
            restore_log(&mut wal, &mut recovered, plan.entries.unwrap_or_default())?;
            epoch::begin_epoch(&self.identity, &mut wal, &mut recovered)?;
        }
        let restored = restored(recovered, store.applied(), state_is_lost);
        Ok((wal, store, restored))
    }

    /// Opens the state machine from `source`. A damaged revision log is kept.
    fn open_state(
        &self,
        source: Source,
        disk: &Arc<dyn Disk>,
        options: Options,
        log: &Recovered,
    ) -> Result<(kv::Store, Opened), LifecycleError> {
        match source {
            Source::Log(dir, state) if dir == HISTORY_DIR => {
                return Ok(kv::Store::recover(*state)?);
            }
            Source::Log(dir, state) => {
                drop(state);
                replace_history(&**disk, &dir)?;
            }
            Source::Sealed(sealed) => {
                let applied = sealed.applied;
                sealed.discard_active(&**disk, options.identity, Some(DISCARDED_PREFIX))?;
                // The sealed segments have not been checked against this member yet.
                let plan = self.plan(disk, options, log)?;
                return match (plan.source, plan.state_damage) {
                    (Source::Log(_, state), None) if plan.applied == applied => {
                        Ok(kv::Store::recover(*state)?)
                    }
                    (_, damage) => Err(LifecycleError::Failed(format!(
                        "cannot rebuild the revision log ({}); restart the member to examine it \
                         again",
                        damage.unwrap_or_else(|| format!("it lacks entry {applied}"))
                    ))),
                };
            }
            Source::Empty => {
                mark!("history: rebuilt from the log");
                keep_as_damaged(&**disk, HISTORY_DIR)?;
            }
            Source::Leader => return open_replacement(disk, options),
        }
        Ok(kv::Store::open(Arc::clone(disk), HISTORY_DIR, options)?)
    }
}

/// Describes how a start repairs a directory, or returns `None` if it needs no repair.
pub fn describe_repair(plan: &Plan, log: &Recovered) -> Option<String> {
    let state = plan.state_damage.as_ref().map(|_| match &plan.source {
        Source::Log(dir, _) => format!("the member uses the intact revision log in {dir}"),
        Source::Sealed(_) => {
            "the member rebuilds the active segment from its write-ahead log".to_owned()
        }
        Source::Empty => "the member rebuilds its revision log from its write-ahead log".to_owned(),
        Source::Leader => {
            "the member replaces its revision log with a leader's snapshot".to_owned()
        }
    });
    let is_damaged = log.verdict == Verdict::Corrupt || plan.lost_end.is_some();
    let entries = is_damaged.then(|| match plan.entries {
        Ok(_) => "the member restores its write-ahead log from its own files".to_owned(),
        Err(_) => "the member fetches its lost entries from the other members".to_owned(),
    });

    let steps = Vec::from_iter(state.into_iter().chain(entries));
    (!steps.is_empty()).then(|| steps.join(", and "))
}

fn log_repair(plan: &Plan, log: &Recovered) {
    if let Some(repair) = describe_repair(plan, log) {
        let damage = log.damaged_files.iter().chain(&plan.lost_end);
        let damage = Vec::from_iter(damage.chain(&plan.state_damage).map(String::as_str));
        tracing::error!(
            damage = damage.join("; "),
            repair,
            "this member's data is damaged. The damaged files are kept until it is repaired"
        );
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
    let last = store.applied();
    // The term file has gone back in time with the log. The member casts no vote during the repair.
    if last.term > recovered.hard_state.term {
        recovered.hard_state = HardState {
            term: last.term,
            vote: None,
        };
        write(wal, Some(recovered.hard_state), Vec::new())?;
    }

    let meta = SnapshotMeta {
        last,
        membership: membership_of(&store.reader().members()),
        membership_index: store.membership_index(),
    };
    let has_moved = start_after(wal, recovered, meta)?;
    mark!("repair: the state covers damaged entries", has_moved);
    Ok(())
}

/// Completes the repair of a damaged log from `entries`, which are all that follow the state. Raft
/// does this in an ordinary start, but a new epoch must append its entry after them first.
fn restore_log(
    wal: &mut Wal,
    recovered: &mut Recovered,
    mut entries: Vec<Entry>,
) -> Result<(), LifecycleError> {
    if recovered.verdict != Verdict::Corrupt {
        return Ok(());
    }

    entries.retain(|entry| recovered.intact_after(entry.id).is_none());
    if let Some(first) = entries.first() {
        recovered.entries.retain(|it| it.id.index < first.id.index);
        recovered.entries.extend(entries.iter().cloned());
        write(wal, None, entries)?;
    }

    wal.repaired()?;
    recovered.verdict = Verdict::CleanEnd;
    Ok(())
}

fn write(
    wal: &mut Wal,
    hard_state: Option<HardState>,
    entries: Vec<Entry>,
) -> Result<(), LifecycleError> {
    wal.append(&[Persist {
        id: PersistId(0),
        hard_state,
        entries,
    }])?;
    wal.sync()?;
    Ok(())
}

/// Resets the log to `meta`, unless it has reached that entry. Returns whether it has changed.
fn start_after(
    wal: &mut Wal,
    recovered: &mut Recovered,
    meta: SnapshotMeta,
) -> Result<bool, LifecycleError> {
    let base = recovered.first_previous().index;
    let held = recovered.intact_after(meta.last).is_some();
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
