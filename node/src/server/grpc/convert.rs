//! Converts between etcd's messages and the plain values of the state machine.
//!
//! Byte strings are moved, not copied.
//!
//! Must not know: sockets, how the values are used.

use crate::service::{Code, Member, MemberStatus, Role, Standing, Status};
use kv::{
    Compare, CompareResult, CompareTarget, DeleteRange, DeleteRangeResult, Interval, KeyChange,
    KeyValue, LeaseId, Put, PutResult, RangeRequest, RangeResult, Revision, SortOrder, SortTarget,
    Txn, TxnOp, TxnOpResult, TxnResult,
};
use quorate_api::etcdserverpb as pb;
use quorate_api::etcdserverpb::compare::TargetUnion;
use quorate_api::etcdserverpb::{request_op, response_op};
use quorate_api::history::v1 as history;
use quorate_api::limits::{ETCD_STORAGE_VERSION, ETCD_VERSION};
use quorate_api::moment::shown;
use quorate_api::mvccpb;
use quorate_kv as kv;

pub fn header(member: &MemberStatus, revision: Revision) -> pb::ResponseHeader {
    pb::ResponseHeader {
        cluster_id: member.cluster_id,
        member_id: member.member_id,
        revision: revision.0,
        raft_term: member.term,
    }
}

/// Converts the request of `Range`.
pub fn range(request: pb::RangeRequest) -> RangeRequest {
    RangeRequest {
        interval: Interval::from_wire(request.key, request.range_end),
        limit: request.limit,
        revision: Revision(request.revision),
        sort_order: SortOrder::from_wire(request.sort_order),
        sort_target: SortTarget::from_wire(request.sort_target),
        serializable: request.serializable,
        keys_only: request.keys_only,
        count_only: request.count_only,
        min_mod_revision: Revision(request.min_mod_revision),
        max_mod_revision: Revision(request.max_mod_revision),
        min_create_revision: Revision(request.min_create_revision),
        max_create_revision: Revision(request.max_create_revision),
    }
}

/// Converts the request of `Put`.
pub fn put(request: pb::PutRequest) -> Put {
    Put {
        key: request.key,
        value: request.value,
        lease: LeaseId(request.lease),
        prev_kv: request.prev_kv,
        ignore_value: request.ignore_value,
        ignore_lease: request.ignore_lease,
    }
}

/// Converts the request of `DeleteRange`.
pub fn delete_range(request: pb::DeleteRangeRequest) -> DeleteRange {
    DeleteRange {
        interval: Interval::from_wire(request.key, request.range_end),
        prev_kv: request.prev_kv,
    }
}

/// Converts the request of `Txn`. The decoder has already bounded its nesting depth.
pub fn txn(request: pb::TxnRequest) -> Txn {
    Txn {
        compare: request.compare.into_iter().map(compare).collect(),
        success: request.success.into_iter().map(txn_op).collect(),
        failure: request.failure.into_iter().map(txn_op).collect(),
    }
}

fn txn_op(op: pb::RequestOp) -> TxnOp {
    match op.request {
        Some(request_op::Request::RequestRange(request)) => TxnOp::Range(range(request)),
        Some(request_op::Request::RequestPut(request)) => TxnOp::Put(put(request)),
        Some(request_op::Request::RequestDeleteRange(request)) => {
            TxnOp::DeleteRange(delete_range(request))
        }
        Some(request_op::Request::RequestTxn(request)) => TxnOp::Txn(txn(request)),
        None => TxnOp::Empty,
    }
}

/// Converts a comparison. As in etcd, an operand that does not match the target is 0 or empty.
fn compare(compare: pb::Compare) -> Compare {
    let operand = compare.target_union;
    let target = match (compare.target, operand) {
        (0, Some(TargetUnion::Version(version))) => CompareTarget::Version(version),
        (0, _) => CompareTarget::Version(0),
        (1, Some(TargetUnion::CreateRevision(revision))) => {
            CompareTarget::Create(Revision(revision))
        }
        (1, _) => CompareTarget::Create(Revision(0)),
        (2, Some(TargetUnion::ModRevision(revision))) => CompareTarget::Mod(Revision(revision)),
        (2, _) => CompareTarget::Mod(Revision(0)),
        (3, Some(TargetUnion::Value(value))) => CompareTarget::Value(value),
        (3, _) => CompareTarget::Value(bytes::Bytes::new()),
        (4, Some(TargetUnion::Lease(lease))) => CompareTarget::Lease(LeaseId(lease)),
        (4, _) => CompareTarget::Lease(LeaseId(0)),
        (_, _) => CompareTarget::Unknown,
    };
    Compare {
        interval: Interval::from_wire(compare.key, compare.range_end),
        target,
        result: CompareResult::from_wire(compare.result),
    }
}

pub fn key_value(pair: KeyValue) -> mvccpb::KeyValue {
    mvccpb::KeyValue {
        key: pair.key,
        create_revision: pair.create_revision.0,
        mod_revision: pair.mod_revision.0,
        version: pair.version,
        value: pair.value,
        lease: pair.lease.0,
    }
}

pub fn event(event: kv::Event) -> mvccpb::Event {
    mvccpb::Event {
        r#type: event.is_deletion().into(),
        kv: Some(key_value(event.kv)),
        prev_kv: event.prev_kv.map(key_value),
    }
}

pub fn range_result(result: RangeResult, header: Option<pb::ResponseHeader>) -> pb::RangeResponse {
    pb::RangeResponse {
        header,
        kvs: result.kvs.into_iter().map(key_value).collect(),
        more: result.more,
        count: result.count,
    }
}

pub fn put_result(result: PutResult, header: Option<pb::ResponseHeader>) -> pb::PutResponse {
    pb::PutResponse {
        header,
        prev_kv: result.prev_kv.map(key_value),
    }
}

pub fn delete_range_result(
    result: DeleteRangeResult,
    header: Option<pb::ResponseHeader>,
) -> pb::DeleteRangeResponse {
    pb::DeleteRangeResponse {
        header,
        deleted: result.deleted,
        prev_kvs: result.prev_kvs.into_iter().map(key_value).collect(),
    }
}

/// Converts the result of `Txn`. Inner headers contain only a revision, which is 0 for a nested
/// transaction.
pub fn txn_result(result: TxnResult, header: Option<pb::ResponseHeader>) -> pb::TxnResponse {
    pb::TxnResponse {
        header,
        succeeded: result.succeeded,
        responses: result.responses.into_iter().map(txn_op_result).collect(),
    }
}

fn txn_op_result(result: TxnOpResult) -> pb::ResponseOp {
    let inner = |revision: Revision| {
        Some(pb::ResponseHeader {
            revision: revision.0,
            ..pb::ResponseHeader::default()
        })
    };
    let response = match result {
        TxnOpResult::Range(result) => {
            let header = inner(result.revision);
            response_op::Response::ResponseRange(range_result(result, header))
        }
        TxnOpResult::Put { revision, result } => {
            response_op::Response::ResponsePut(put_result(result, inner(revision)))
        }
        TxnOpResult::DeleteRange { revision, result } => {
            let response = delete_range_result(result, inner(revision));
            response_op::Response::ResponseDeleteRange(response)
        }
        TxnOpResult::Txn(result) => {
            response_op::Response::ResponseTxn(txn_result(result, inner(Revision(0))))
        }
    };
    pb::ResponseOp {
        response: Some(response),
    }
}

pub fn member(member: &Member) -> pb::Member {
    pb::Member {
        id: member.id,
        name: member.name.clone(),
        peer_urls: member.peer_urls.clone(),
        client_urls: member.client_urls.clone(),
        // A member that was added as a voter is promoted automatically, so it is shown as a voter.
        is_learner: member.learner && !member.becomes_voter,
    }
}

/// Returns the error for a revision inside a leap.
pub fn skipped(revision: i64, leap: quorate_kv::Skipped) -> Status {
    let [before, after] = [leap.before, leap.after].map(|(revision, unix_ms)| match unix_ms {
        0 => format!("revision {revision}"),
        _ => format!("{} (revision {revision})", shown(unix_ms)),
    });
    let why = format!(
        "quorate: revision {revision} never existed, because the cluster went from {before} to \
         {after}. Choose one of those, or an RFC 3339 time"
    );
    Status::new(Code::OutOfRange, why)
}

pub fn change(change: &KeyChange) -> history::Change {
    history::Change {
        revision: change.revision.0,
        unix_ms: change.unix_ms,
        author: change.author.to_string(),
        version: change.version,
        value_bytes: change.value_bytes,
    }
}

/// Converts a request's limit, in which 0 means unlimited.
pub fn limit(wire: u64) -> usize {
    match wire {
        0 => usize::MAX,
        limit => usize::try_from(limit).unwrap_or(usize::MAX),
    }
}

pub fn standing(standing: &Standing) -> pb::StatusResponse {
    let member = &standing.member;
    let stored = &standing.stored;
    let signed = |value| i64::try_from(value).unwrap_or(i64::MAX);
    let revision = stored.map_or(Revision(0), |stored| stored.revision);
    pb::StatusResponse {
        header: Some(header(member, revision)),
        version: ETCD_VERSION.to_owned(),
        db_size: signed(stored.map_or(0, |stored| stored.size_bytes)),
        leader: member.leader,
        raft_index: member.commit,
        raft_term: member.term,
        raft_applied_index: member.applied,
        errors: standing.errors(),
        db_size_in_use: signed(stored.map_or(0, |stored| stored.in_use_bytes)),
        is_learner: member.role == Role::Learner,
        storage_version: ETCD_STORAGE_VERSION.to_owned(),
        db_size_quota: signed(standing.quota_shown_bytes()),
        downgrade_info: Some(pb::DowngradeInfo::default()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn compared(target: i32, operand: Option<TargetUnion>) -> CompareTarget {
        compare(pb::Compare {
            target,
            target_union: operand,
            ..pb::Compare::default()
        })
        .target
    }

    #[test]
    fn compare_operand_that_mismatches_its_target_is_zero_or_empty() {
        assert_eq!(
            compared(0, Some(TargetUnion::Version(7))),
            CompareTarget::Version(7)
        );
        assert_eq!(
            compared(0, Some(TargetUnion::Lease(7))),
            CompareTarget::Version(0)
        );
        assert_eq!(
            compared(1, Some(TargetUnion::Version(7))),
            CompareTarget::Create(Revision(0))
        );
        assert_eq!(compared(2, None), CompareTarget::Mod(Revision(0)));
        assert_eq!(
            compared(3, Some(TargetUnion::Version(7))),
            CompareTarget::Value(Bytes::new())
        );
        assert_eq!(compared(4, None), CompareTarget::Lease(LeaseId(0)));
        assert_eq!(
            compared(9, Some(TargetUnion::Version(7))),
            CompareTarget::Unknown
        );
    }

    #[test]
    fn empty_request_op_converts_to_empty_txn_op() {
        let request = pb::TxnRequest {
            success: vec![pb::RequestOp { request: None }],
            ..pb::TxnRequest::default()
        };
        assert_eq!(txn(request).success, [TxnOp::Empty]);
    }

    #[test]
    fn txn_op_headers_have_only_a_revision_which_is_zero_for_nested_txns() {
        let put = TxnOpResult::Put {
            revision: Revision(5),
            result: PutResult::default(),
        };
        let nested = TxnOpResult::Txn(TxnResult {
            succeeded: true,
            responses: vec![put],
        });
        let result = TxnResult {
            succeeded: true,
            responses: vec![nested],
        };
        let wire = txn_result(result, None);
        let Some(response_op::Response::ResponseTxn(inner)) = &wire.responses[0].response else {
            panic!("{wire:?}");
        };
        assert_eq!(inner.header, Some(pb::ResponseHeader::default()));
        let Some(response_op::Response::ResponsePut(put)) = &inner.responses[0].response else {
            panic!("{inner:?}");
        };
        let header = put.header.expect("a header");
        assert_eq!((header.revision, header.member_id), (5, 0));
    }
}
