//! The admission check that every command passes before it is proposed, on leaders and followers.
//!
//! Every member must be able to apply every log entry. A command that passes this check can be
//! decoded, and applying it returns either a result or the same error on every member.

use super::command::{Command, MemberOp, Op};
use super::keyspace::KeyspaceOp;
use super::leases::LeaseOp;
use super::quota::cost;
use quorate_base::codec::DecodeError;
use std::sync::Arc;

/// The most bytes of a command that changes a member's name or URLs. All members share one row.
const PUBLISHED_BYTES_MAX: usize = 64 << 10;
/// The bytes by which a keyspace move step may exceed the request limit, so that it can carry the
/// largest value.
const MOVE_EXTRA_BYTES: usize = 2048;

/// Why a command is not proposed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Inadmissible {
    /// This version cannot decode the command, so other members might not either.
    #[error("the command cannot be decoded: {0}")]
    Unreadable(#[from] DecodeError),
    /// The encoded command exceeds the size limit.
    #[error("the command is {bytes} bytes, and the limit is {bytes_max}")]
    TooLarge {
        /// The size of the encoded command.
        bytes: usize,
        /// The largest size that this member accepts, in bytes.
        bytes_max: usize,
    },
    /// The command is a membership change, which must be sent as a call that the leader checks.
    #[error("the command is a membership change, which only the leader may propose")]
    Membership,
    /// The command is a lease checkpoint, which only the leader may propose.
    #[error("the command is a lease checkpoint, which only the leader may propose")]
    Checkpoint,
    /// Only the leader may raise the feature level, because it must check every member first.
    /// Likewise, only the leader knows the state of the backup, and the time.
    #[error(
        "the command changes the feature level, the backup record or the time, which only the \
         leader may propose"
    )]
    FeatureLevel,
    /// The command publishes another member's name and URLs. A member may publish only its own.
    #[error("the command publishes the name and URLs of another member, {0:x}")]
    Impostor(u64),
}

/// Checks a command that member `from` wants to propose. Returns the most bytes that it can add to
/// the store.
pub fn admit(command: &Arc<[u8]>, from: u64, bytes_max: usize) -> Result<u64, Inadmissible> {
    let bytes = command.len();
    let too_large = Inadmissible::TooLarge { bytes, bytes_max };
    if bytes > bytes_max.saturating_add(MOVE_EXTRA_BYTES) {
        return Err(too_large);
    }
    let op = match Command::decode_shared(command).map(|command| command.op) {
        Ok(op @ Op::Keyspace(KeyspaceOp::Move { .. })) => op,
        _ if bytes > bytes_max => return Err(too_large),
        other => other?,
    };
    match &op {
        Op::Lease(LeaseOp::Checkpoint { .. }) => Err(Inadmissible::Checkpoint),
        Op::RaiseFeatureLevel(_) | Op::BackupRecord(_) | Op::CorrectTime => {
            Err(Inadmissible::FeatureLevel)
        }
        Op::Noop
        | Op::Lease(_)
        | Op::Auth(_)
        | Op::Alarm { .. }
        | Op::Login(_)
        | Op::Keyspace(_)
        | Op::Put(_)
        | Op::DeleteRange(_)
        | Op::Txn(_)
        | Op::RaiseRevision(_)
        | Op::TrustAuthorities(_)
        | Op::Switch(_)
        | Op::Compact(_) => Ok(cost(&op)),
        Op::Member(MemberOp::Publish { .. }) if bytes > PUBLISHED_BYTES_MAX => {
            let bytes_max = PUBLISHED_BYTES_MAX;
            Err(Inadmissible::TooLarge { bytes, bytes_max })
        }
        Op::Member(MemberOp::Publish { id, .. }) if *id == from => Ok(cost(&op)),
        Op::Member(MemberOp::Publish { id, .. }) => Err(Inadmissible::Impostor(*id)),
        Op::Member(
            MemberOp::Bootstrap { .. }
            | MemberOp::Add(_)
            | MemberOp::Promote { .. }
            | MemberOp::Remove { .. }
            | MemberOp::Update { .. },
        ) => Err(Inadmissible::Membership),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Put, RequestId};

    fn command(op: Op) -> Arc<[u8]> {
        let request = RequestId {
            member: 7,
            counter: 1,
        };
        Command::new(request, op).encode()
    }

    fn put() -> Arc<[u8]> {
        command(Op::Put(Put {
            key: "key".into(),
            value: "value".into(),
            ..Put::default()
        }))
    }

    #[test]
    fn member_may_propose_puts_and_publish_only_its_own_name() {
        assert_eq!(admit(&put(), 3, 1000), Ok(256 + 3 + 5));
        let publish = |id| {
            command(Op::Member(MemberOp::Publish {
                id,
                name: "m".to_owned(),
                client_urls: Vec::new(),
            }))
        };
        assert_eq!(admit(&publish(3), 3, 1000), Ok(0));
        let other = admit(&publish(4), 3, 1000);
        assert_eq!(other, Err(Inadmissible::Impostor(4)));
    }

    #[test]
    fn unreadable_oversized_and_membership_commands_are_rejected() {
        let whole = put();
        for len in 0..whole.len() {
            let cut: Arc<[u8]> = whole[..len].into();
            let refused = admit(&cut, 3, 1000);
            assert!(matches!(refused, Err(Inadmissible::Unreadable(_))), "{len}");
        }
        let bytes = whole.len();
        let refused = admit(&whole, 3, bytes - 1);
        let bytes_max = bytes - 1;
        assert_eq!(refused, Err(Inadmissible::TooLarge { bytes, bytes_max }));
        for op in [MemberOp::Remove { id: 3 }, MemberOp::Promote { id: 3 }] {
            let refused = admit(&command(Op::Member(op)), 3, 1000);
            assert_eq!(refused, Err(Inadmissible::Membership));
        }
    }
}
