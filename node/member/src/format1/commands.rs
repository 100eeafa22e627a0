//! Reads the commands and the member list of format 1.
//!
//! Numbers, byte strings, lists and key ranges are encoded as they are today. Booleans share one
//! byte, and fields are in another order.

use quorate_base::codec::{Codec, DEPTH_MAX, Reader};
use quorate_kv::{
    Caller, ClusterInfo, Command, Compact, Compare, CompareResult, CompareTarget, DeleteRange,
    LeaseId, Member, MemberOp, Members, Op, Put, RangeRequest, RequestId, Revision, SortOrder,
    SortTarget, Txn, TxnOp,
};
use std::sync::Arc;

const FORMAT: u8 = 1;

/// Converts a command to the current format. A membership entry without a command gets a no-op, so
/// that every converted entry that changes the state carries `RequestId::CONVERTED`.
pub fn convert(old: &[u8]) -> Option<Arc<[u8]>> {
    let op = if old.is_empty() {
        Op::Noop
    } else {
        let mut from = Old::open(old)?;
        let _request: RequestId = from.read()?;
        let op = from.op()?;
        from.0.rest().is_empty().then_some(op)?
    };
    let command = Command::new(RequestId::CONVERTED, op);
    // Format 1 did not record who made a change.
    let caller = Caller::UNKNOWN;
    Some(Command { caller, ..command }.encode())
}

pub fn members(old: &[u8]) -> Option<Members> {
    let mut from = Old::open(old)?;
    let cluster = from.read::<ClusterInfo>()?;
    let backup_record = from.read()?;
    let members = from.list(Old::member)?.into_iter();
    Some(Members {
        cluster,
        backup_record,
        members: members.map(|member| (member.id, member)).collect(),
        removed: from.read()?,
        ..Members::default()
    })
}

struct Old<'a>(Reader<'a>);

impl<'a> Old<'a> {
    fn open(bytes: &'a [u8]) -> Option<Self> {
        let mut from = Reader::new(bytes, bytes.len());
        from.format("format", FORMAT).ok()?;
        Some(Self(from))
    }

    fn read<T: Codec>(&mut self) -> Option<T> {
        self.0.read().ok()
    }

    fn byte(&mut self) -> Option<u8> {
        self.0.byte().ok()
    }

    fn flags<const N: usize>(&mut self) -> Option<[bool; N]> {
        let byte = self.byte()?;
        Some(std::array::from_fn(|bit| byte >> bit & 1 == 1))
    }

    fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.read::<u64>()?).map(|_| item(self)).collect()
    }

    fn op(&mut self) -> Option<Op> {
        Some(match self.byte()? {
            0 => Op::Noop,
            1 => Op::Put(self.put()?),
            2 => Op::DeleteRange(self.delete()?),
            3 => Op::Txn(self.txn(DEPTH_MAX)?),
            4 => Op::Compact(Compact {
                revision: self.read()?,
                physical: self.read()?,
            }),
            5 => Op::Member(self.member_op()?),
            6 => Op::BackupRecord(self.read()?),
            _ => return None,
        })
    }

    fn put(&mut self) -> Option<Put> {
        let [prev_kv, ignore_value, ignore_lease] = self.flags()?;
        let key = self.read()?;
        let value = self.read()?;
        let lease = self.read()?;
        Some(Put {
            key,
            value,
            lease,
            prev_kv,
            ignore_value,
            ignore_lease,
        })
    }

    fn delete(&mut self) -> Option<DeleteRange> {
        let [prev_kv] = self.flags()?;
        Some(DeleteRange {
            interval: self.read()?,
            prev_kv,
        })
    }

    fn range(&mut self) -> Option<RangeRequest> {
        let [serializable, keys_only, count_only] = self.flags()?;
        Some(RangeRequest {
            serializable,
            keys_only,
            count_only,
            sort_order: SortOrder::from_wire(self.byte()?.into()),
            sort_target: SortTarget::from_wire(self.byte()?.into()),
            interval: self.read()?,
            limit: self.read()?,
            revision: self.read()?,
            min_mod_revision: self.read()?,
            max_mod_revision: self.read()?,
            min_create_revision: self.read()?,
            max_create_revision: self.read()?,
        })
    }

    fn txn(&mut self, depth: usize) -> Option<Txn> {
        let depth = depth.checked_sub(1)?;
        Some(Txn {
            compare: self.list(Self::compare)?,
            success: self.list(|from| from.txn_op(depth))?,
            failure: self.list(|from| from.txn_op(depth))?,
        })
    }

    fn txn_op(&mut self, depth: usize) -> Option<TxnOp> {
        Some(match self.byte()? {
            0 => TxnOp::Empty,
            1 => TxnOp::Range(self.range()?),
            2 => TxnOp::Put(self.put()?),
            3 => TxnOp::DeleteRange(self.delete()?),
            4 => TxnOp::Txn(self.txn(depth)?),
            _ => return None,
        })
    }

    fn compare(&mut self) -> Option<Compare> {
        let result = CompareResult::from_wire(self.byte()?.into());
        let interval = self.read()?;
        let target = match self.byte()? {
            0 => CompareTarget::Version(self.read()?),
            1 => CompareTarget::Create(Revision(self.read()?)),
            2 => CompareTarget::Mod(Revision(self.read()?)),
            3 => CompareTarget::Lease(LeaseId(self.read()?)),
            4 => self.read::<i64>().map(|_| CompareTarget::Unknown)?,
            5 => CompareTarget::Value(self.read()?),
            _ => return None,
        };
        Some(Compare {
            interval,
            target,
            result,
        })
    }

    fn member_op(&mut self) -> Option<MemberOp> {
        Some(match self.byte()? {
            0 => MemberOp::Bootstrap {
                cluster: self.read()?,
                members: self.list(Self::member)?,
            },
            1 => MemberOp::Add(self.member()?),
            2 => MemberOp::Promote { id: self.read()? },
            3 => MemberOp::Remove { id: self.read()? },
            4 => MemberOp::Update {
                id: self.read()?,
                peer_urls: self.read()?,
            },
            5 => MemberOp::Publish {
                id: self.read()?,
                name: self.read()?,
                client_urls: self.read()?,
            },
            _ => return None,
        })
    }

    fn member(&mut self) -> Option<Member> {
        Some(Member {
            id: self.read()?,
            learner: self.read()?,
            name: self.read()?,
            peer_urls: self.read()?,
            client_urls: self.read()?,
            becomes_voter: false,
        })
    }
}
