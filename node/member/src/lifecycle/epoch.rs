//! Determines which epoch of the cluster a data directory belongs to, and starts the next epoch.
//!
//! The member keeps every entry in its log, committed or not. It appends one more entry, a
//! membership with itself as the only voter, which takes effect immediately. This module does not
//! decide whether quorum is lost.

use quorate_raft::{
    Entry, EntryId, HardState, LogIndex, Membership, Payload, Persist, PersistId, Term,
};
use quorate_storage::{self as storage, Identity, Recovered, Wal};
use std::sync::Arc;

/// Returns whether this identity is from an earlier epoch than the configured one, `told`.
pub fn is_fenced(identity: &Identity, told: u64) -> bool {
    identity.epoch < told
}

/// Durably appends the membership that starts the epoch, unless it is already the latest one. The
/// identity keeps its `recovering` flag until then, so an interrupted start repeats this.
///
/// Call this only after any interrupted snapshot installation has been completed, because resetting
/// the log would discard the entry.
pub fn begin_epoch(
    identity: &Identity,
    wal: &mut Wal,
    recovered: &mut Recovered,
) -> Result<(), storage::Error> {
    let alone = Membership::of_voters([identity.member_id]);
    if in_force(recovered) != Some(&alone) {
        let persist = epoch_entry(recovered, alone);
        wal.append(std::slice::from_ref(&persist))?;
        wal.sync()?;
        recovered.hard_state = persist.hard_state.unwrap_or_default();
        recovered.entries.extend(persist.entries);
    }
    tracing::warn!(
        member = %identity.member_id,
        epoch = identity.epoch,
        "starting a new epoch with this member as the only voter; writes that only other members \
         had are lost"
    );
    Ok(())
}

/// The newest membership in the log, committed or not.
fn in_force(recovered: &Recovered) -> Option<&Membership> {
    let of_entry = |entry: &'_ Entry| matches!(entry.payload, Payload::Membership { .. });
    let newest = recovered.entries.iter().rev().find(|entry| of_entry(entry));
    match newest.map(|entry| &entry.payload) {
        Some(Payload::Membership { membership, .. }) => Some(&**membership),
        _ => recovered.base.as_ref().map(|base| &base.membership),
    }
}

/// Builds the write that appends `membership` after all other entries, in a new term.
fn epoch_entry(recovered: &Recovered, membership: Membership) -> Persist {
    let last = recovered.last();
    let term = Term(recovered.hard_state.term.max(last.term).0 + 1);
    let index = LogIndex(last.index.0 + 1);
    let payload = Payload::Membership {
        membership: Arc::new(membership),
        context: Arc::from([]),
    };
    let id = EntryId { term, index };
    Persist {
        id: PersistId(0),
        hard_state: Some(HardState { term, vote: None }),
        entries: vec![Entry { id, payload }],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_raft::MemberId;

    fn recovered(entries: Vec<Entry>, term: u64) -> Recovered {
        Recovered {
            hard_state: HardState {
                term: Term(term),
                vote: None,
            },
            entries,
            ..Recovered::default()
        }
    }

    fn entry(term: u64, index: u64, voters: &[u64]) -> Entry {
        let id = EntryId {
            term: Term(term),
            index: LogIndex(index),
        };
        let voters = voters.iter().copied().map(MemberId);
        let payload = Payload::Membership {
            membership: Arc::new(Membership::of_voters(voters)),
            context: Arc::from([]),
        };
        Entry { id, payload }
    }

    #[test]
    fn quorum_recovery_entry_is_appended_last_with_a_new_term() {
        let found = recovered(vec![entry(3, 1, &[1, 2, 3]), entry(4, 2, &[1, 2])], 9);
        assert_eq!(
            in_force(&found),
            Some(&Membership::of_voters([MemberId(1), MemberId(2)])),
            "the newest counts, committed or not"
        );
        let alone = Membership::of_voters([MemberId(1)]);
        let persist = epoch_entry(&found, alone.clone());
        assert_eq!(persist.entries, [entry(10, 3, &[1])]);
        let begun = recovered(persist.entries, 10);
        assert_eq!(in_force(&begun), Some(&alone), "and it is not put twice");
    }
}
