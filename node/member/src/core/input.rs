//! Every input to the core, other than the time and the results of its effects.

use crate::peer::{
    ForwardRefusal, HelloRefusal, LeaseQuestion, MemberRequest, PeerMessage, Ticket,
};
use crate::reply::Reply;
use crate::types::{
    AdminError, Bootstrap, CanStop, Join, MembershipView, Origin, Recover, RequestError,
};
use quorate_kv as kv;
use quorate_raft::{MemberId, Term};
use std::sync::Arc;

pub type ProposeReply = Reply<Result<kv::Applied, RequestError>>;
pub type ReadReply = Reply<Result<(), RequestError>>;
/// Receives a lease's remaining ms, or `None` if the leader does not know or does not respond.
pub type LeaseReply = Reply<Option<u64>>;
pub type AdminReply<T> = Reply<Result<T, AdminError>>;

/// Which leader may append a proposal to the log.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Proposer {
    AnyLeader,
    /// Only this member, while it leads in this term. The command depends on what it has checked
    /// in that term, and any other leader may have changed that.
    ThisLeader(Term),
}

pub enum Input {
    Propose {
        /// The sequence number that this node has put in the command's request ID.
        counter: u64,
        command: Arc<[u8]>,
        proposer: Proposer,
        reply: ProposeReply,
    },
    /// A client of this node requests a read barrier for a linearizable read.
    Read { reply: ReadReply },
    Lease {
        question: LeaseQuestion,
        reply: LeaseReply,
    },
    /// A call of the admin service or of etcd's Cluster service.
    Admin(AdminCall),
    Messages {
        from: MemberId,
        messages: Vec<PeerMessage>,
    },
    /// Commands that a peer has forwarded were rejected on arrival, and must not be proposed.
    ForwardRefused {
        from: MemberId,
        term: Term,
        why: ForwardRefusal,
        /// The tickets of the rejected commands.
        tickets: Vec<Ticket>,
    },
    /// The member will be stopped as soon as its clients have left.
    Leave,
    /// There is evidence that a peer's process has exited.
    PeerDown { peer: MemberId },
    PeerRefused {
        /// This member's ID at the time. A data directory that rejoins gets a different ID.
        member: MemberId,
        by: MemberId,
        why: HelloRefusal,
    },
}

pub enum AdminCall {
    Bootstrap {
        bootstrap: Bootstrap,
        origin: Origin,
        reply: AdminReply<()>,
    },
    Join {
        join: Join,
        reply: AdminReply<()>,
    },
    /// Recover from quorum loss, by starting a later cluster epoch as the only member.
    Recover {
        recover: Recover,
        reply: AdminReply<()>,
    },
    Change {
        request: MemberRequest,
        reply: AdminReply<MembershipView>,
    },
    TransferLeader {
        to: Option<MemberId>,
        reply: AdminReply<MemberId>,
    },
    RaiseFeatureLevel {
        reply: AdminReply<()>,
    },
    CanStop {
        id: MemberId,
        reply: AdminReply<CanStop>,
    },
    Membership {
        reply: AdminReply<MembershipView>,
    },
}

impl AdminCall {
    pub fn refuse(self, error: &AdminError) {
        match self {
            Self::Bootstrap { reply, .. }
            | Self::Join { reply, .. }
            | Self::RaiseFeatureLevel { reply }
            | Self::Recover { reply, .. } => reply.send(Err(error.clone())),
            Self::Change { reply, .. } | Self::Membership { reply } => {
                reply.send(Err(error.clone()))
            }
            Self::TransferLeader { reply, .. } => reply.send(Err(error.clone())),
            Self::CanStop { reply, .. } => reply.send(Err(error.clone())),
        }
    }
}
