//! Fuzzes client requests and encoded commands. It validates them and applies them to a store.

use crate::input_bytes::Input;
use bytes::Bytes;
use prost::Message as _;
use quorate_api::etcdserverpb as pb;
use quorate_base::env::sim::SimDisk;
use quorate_kv::{
    Command, Compact, Fatal, LeaseId, LeaseOp, Op, RequestId, Revision, Store, admit, validate,
};
use quorate_node::sim as convert;
use quorate_raft::{EntryId, LogIndex, Term};
use quorate_storage::revision_log::Options;
use std::sync::Arc;

const MEMBER: u64 = 1;
const TXN_OPS_MAX: usize = 128;

pub fn open(disk: &SimDisk) -> Result<Store, Fatal> {
    let options = Options {
        background: false,
        ..Options::default()
    };
    Ok(Store::open(disk.door(), "history", options)?.0)
}

pub fn encode(op: Op) -> Arc<[u8]> {
    let member = MEMBER;
    let counter = 1;
    Command::new(RequestId { member, counter }, op).encode()
}

/// Applies a command if `admit` accepts it.
pub fn propose(store: &mut Store, command: &Arc<[u8]>) {
    if admit(command, MEMBER, usize::MAX).is_ok() {
        let entry = EntryId {
            term: Term(1),
            index: LogIndex(store.applied().index.0 + 1),
        };
        store
            .apply(entry, command)
            .expect("a validated command can be applied");
        store.end_batch();
    }
}

/// Proposes the commands that `next` derives from the input, and checks that a restart does not
/// change the store.
fn run(bytes: &[u8], next: fn(&Store, &mut Input) -> Option<Arc<[u8]>>) {
    let disk = SimDisk::new(1);
    let mut input = Input(bytes);
    let mut store = open(&disk).expect("an empty disk");
    while !input.is_empty() {
        if let Some(command) = next(&store, &mut input) {
            propose(&mut store, &command);
        }
    }
    store.log().flush_all().expect("the disk has free space");
    let state = |store: Store| {
        let reader = store.reader();
        (
            store.digest(),
            reader.hash_kv(Revision(0)),
            reader.leases(),
            reader.alarms(),
        )
    };
    let before = state(store);
    assert_eq!(state(open(&disk).expect("the store opens again")), before);
}

/// Fuzzes protobuf client requests.
pub fn requests(bytes: &[u8]) {
    run(bytes, |store, input| request(store, input).map(encode));
}

/// Serves a read, or returns the operation of a write that is valid.
fn request(store: &Store, input: &mut Input) -> Option<Op> {
    let kind = input.byte();
    let message = input.piece();
    Some(match kind % 7 {
        0 => {
            let put = convert::put(pb::PutRequest::decode(message).ok()?);
            validate::put(&put).ok()?;
            Op::Put(put)
        }
        1 => {
            let delete = convert::delete_range(pb::DeleteRangeRequest::decode(message).ok()?);
            validate::delete_range(&delete).ok()?;
            Op::DeleteRange(delete)
        }
        2 => {
            let txn = convert::txn(convert::decode_txn(Bytes::copy_from_slice(message)).ok()?);
            validate::txn(&txn, TXN_OPS_MAX).ok()?;
            if txn.is_read_only() {
                store.reader().txn(&txn).ok()?;
            }
            Op::Txn(txn)
        }
        3 => {
            let range = convert::range(pb::RangeRequest::decode(message).ok()?);
            validate::range(&range).ok()?;
            let found = store.reader().range(&range).ok()?;
            assert!(found.kvs.iter().all(|it| range.interval.contains(&it.key)));
            return None;
        }
        4 => Op::Compact(Compact {
            revision: Revision(pb::CompactionRequest::decode(message).ok()?.revision),
            physical: false,
        }),
        5 => {
            let grant = pb::LeaseGrantRequest::decode(message).ok()?;
            let id = LeaseId(grant.id);
            let ttl = grant.ttl.cast_unsigned();
            Op::Lease(LeaseOp::Grant { id, ttl })
        }
        _ => {
            let id = pb::LeaseRevokeRequest::decode(message).ok()?.id;
            Op::Lease(LeaseOp::Revoke(LeaseId(id)))
        }
    })
}

/// Fuzzes encoded commands, as a peer forwards them.
pub fn encoded(bytes: &[u8]) {
    run(bytes, |_, input| {
        let command: Arc<[u8]> = input.piece().into();
        let again = Command::decode_shared(&command).ok()?.encode();
        let decoded = Command::decode_shared(&again).expect("an encoded command can be decoded");
        assert_eq!(decoded.encode(), again);
        Some(command)
    });
}
