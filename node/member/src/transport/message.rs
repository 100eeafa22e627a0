//! Encodes peer messages as frames, without using sockets.
//!
//! The message numbers are part of the protocol and must never change.

use super::frame::{FRAME_ITEMS_MAX, put_frame};
use super::hello::check_urls;
use crate::peer::{
    CallRefusal, ForwardRefusal, LeaseQuestion, MemberChange, MemberRequest, PeerMessage,
    ResourceReport, ServingReport, Ticket,
};
use quorate_base::codec::{Codec, DecodeError, Reader, codec};
use quorate_raft::{Entry, Message};

/// About the size of the fields of an append, or of an entry, besides the payload.
const FIELDS_BYTES: usize = 64;

/// The first bytes of the frames that have no codec table. [`PeerMessage`] uses 3 to 9, 16 to 31
/// and 33, and `SnapshotMessage` uses 11 to 15.
pub(super) mod number {
    pub const HELLO: u8 = 1;
    pub const HELLO_REPLY: u8 = 2;
    pub const MEMBERSHIP: u8 = 10;
    pub const KEEP_ALIVE: u8 = 32;
}

codec! {
    enum PeerMessage {
        3 = Raft(envelope),
        4 = Forward { term, commands },
        5 = ForwardRefused { term, why, tickets },
        6 = Call { call, request },
        7 = CallReply { call, outcome },
        8 = Ping { sent_ns },
        9 = Pong { sent_ns },
        16 = HistoryWanted { at_least },
        17 = Leases { term, call, questions },
        18 = LeasesReply { call, answers },
        19 = Compare { index, digest },
        20 = Compared { is_equal },
        21 = Watched,
        22 = RaiseFeatureLevel,
        23 = Time { sent_ns, unix_ms },
        24 = BackupReport { report },
        25 = BackupCheck,
        26 = Resources { report },
        27 = Serving { report },
        28 = CheckForwards { term, first, last },
        29 = BackupSettings { settings },
        30 = FetchValues { heads },
        31 = Values { records, candidates },
        33 = Health { report },
    }

    enum ForwardRefusal {
        1 = NotLeader,
        2 = Busy,
        3 = Inadmissible,
        4 = NoSpace,
        5 = Lost,
    }

    enum MemberChange {
        1 = Add { id, peer_urls, learner, expected },
        2 = Promote { id, expected },
        3 = Remove { id, expected },
        4 = Update { id, peer_urls },
    }

    enum CallRefusal {
        1 = NotLeader,
        2 = ConfigChanged(current),
        3 = Pending,
        4 = MemberNotFound,
        5 = MemberIdExists,
        6 = PeerUrlExists,
        7 = NotLearner,
        8 = LearnerNotReady,
        9 = TooManyLearners,
        10 = NotEnoughStarted,
        11 = Unhealthy,
        12 = Invalid,
        13 = MemberIdRemoved,
    }

    struct ResourceReport { disk_wait_ms, is_disk_short, memory_bytes, state_bytes, wants_turn, rewriter }
    struct ServingReport { has_quorum, is_lagging, is_leaving, is_drained, removes, is_damaged }
    struct Ticket(number)
    struct LeaseQuestion { id, renews }
    struct MemberRequest { caller, change }
}

impl PeerMessage {
    pub fn put(&self, out: &mut Vec<u8>) {
        // Growing in steps would copy the entries several times.
        if let Self::Raft(envelope) = self
            && let Message::Append { entries, .. } = &envelope.message
        {
            let payload_bytes: usize = entries.iter().map(Entry::payload_bytes).sum();
            out.reserve(payload_bytes + (entries.len() + 1) * FIELDS_BYTES);
        }

        put_frame(out, |to| self.write(to));
    }

    pub fn decode(frame: &[u8]) -> Result<Self, DecodeError> {
        let message = Reader::new(frame, FRAME_ITEMS_MAX).read_all()?;
        if let Self::Call { request, .. } = &message
            && let MemberChange::Add { peer_urls, .. } | MemberChange::Update { peer_urls, .. } =
                &request.change
        {
            check_urls(peer_urls)?;
        }
        Ok(message)
    }
}

/// Appends the response to a query: the replicated membership in the state machine's encoding.
pub fn put_membership(encoded: &[u8], out: &mut Vec<u8>) {
    put_frame(out, |to| {
        to.push(number::MEMBERSHIP);
        to.extend_from_slice(encoded);
    });
}
