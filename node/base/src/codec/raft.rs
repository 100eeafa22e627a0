//! The encoding of Raft's types in peer messages, the log and snapshots.
//!
//! It is defined here because the `raft` crate has no dependencies.

use super::{Codec, DecodeError, Reader, codec};
use quorate_raft::{
    AppendOutcome, Entry, EntryId, Envelope, HardState, LogIndex, MemberId, Membership, Message,
    Payload, ReadId, Remnant, SnapshotMeta, Term,
};

/// The maximum number of member IDs in one membership, summed over its voter and learner sets.
pub const MEMBERSHIP_IDS_MAX: usize = 400;
/// The maximum size of a joint membership's `leave_context`, in bytes.
pub const LEAVE_CONTEXT_BYTES_MAX: usize = 32 * 1024;

codec! {
    struct Term(term)
    struct LogIndex(index)
    struct MemberId(id)
    struct ReadId(id)

    struct EntryId { term, index }
    struct HardState { term, vote }
    struct SnapshotMeta { last, membership_index, membership }
    struct Entry { id, payload }
    struct Remnant { id, previous, payload }

    enum Payload {
        0 = Empty,
        1 = Command(command),
        2 = Membership { membership, context },
    }

    struct Envelope { from, to, term, message }

    enum Message {
        1 = PreVote { last },
        2 = PreVoteResponse { granted },
        3 = Vote { last, transfer },
        4 = VoteResponse { granted },
        5 = Append { prev, commit, entries },
        6 = AppendResponse { outcome },
        7 = Heartbeat { commit, round },
        8 = HeartbeatResponse { round },
        9 = ReadIndex { read },
        10 = ReadIndexResponse { read, floor },
        11 = TimeoutNow,
        12 = Committed { last },
        13 = Received { outcome },
        14 = UnsyncedReadIndex { read },
        15 = Fetch { first, last },
        16 = Fetched { last, remnants },
        17 = Offer { prev, entries, end },
        18 = Counted { last },
    }

    enum AppendOutcome {
        1 = Matched { last },
        2 = Conflict { refused, hint },
        3 = Repairing { hint, commit, needs_snapshot },
    }
}

/// Counts the IDs in all voter and learner sets, to compare with [`MEMBERSHIP_IDS_MAX`].
pub fn membership_ids(membership: &Membership) -> usize {
    let Membership {
        voters,
        outgoing,
        learners,
        learners_next,
        leave_context: _,
    } = membership;
    voters.len() + outgoing.len() + learners.len() + learners_next.len()
}

/// Returns an upper bound on the encoded size of a membership in bytes, for reserving space.
pub fn membership_bytes_max(membership: &Membership) -> usize {
    const NUMBER: usize = 10;
    const LENGTHS: usize = 5 * 3;
    LENGTHS + NUMBER * membership_ids(membership) + membership.leave_context.len()
}

/// Implemented without `codec!`, so that decoding rejects a membership too large for the log.
impl Codec for Membership {
    fn write(&self, out: &mut Vec<u8>) {
        let Self {
            voters,
            outgoing,
            learners,
            learners_next,
            leave_context,
        } = self;
        for set in [voters, outgoing, learners, learners_next] {
            set.write(out);
        }
        leave_context.write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let at = from.position();
        let membership = Self {
            voters: from.read()?,
            outgoing: from.read()?,
            learners: from.read()?,
            learners_next: from.read()?,
            leave_context: from.read()?,
        };
        if membership_ids(&membership) > MEMBERSHIP_IDS_MAX
            || membership.leave_context.len() > LEAVE_CONTEXT_BYTES_MAX
        {
            return Err(DecodeError::TooMany { at });
        }
        Ok(membership)
    }
}
