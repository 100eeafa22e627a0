//! Transactions with more items than a member decodes.

use super::*;
use crate::core::input::Proposer;
use quorate_kv::command::TXN_ITEMS_MAX;
use quorate_kv::{Command, RequestId, Txn, TxnOp};

/// A transaction that puts `marker` and has `items` operations in total.
fn txn_of(items: usize) -> Op {
    let put = Put {
        key: "marker".into(),
        value: "x".into(),
        ..Put::default()
    };
    let nested = Txn {
        success: vec![TxnOp::Txn(Txn::default()); items - 2],
        ..Txn::default()
    };
    Op::Txn(Txn {
        success: vec![TxnOp::Put(put), TxnOp::Txn(nested)],
        ..Txn::default()
    })
}

#[test]
fn every_member_rejects_an_oversized_transaction_before_proposing_it() {
    let cluster = TestCluster::of_static(3);
    for member in 0..3 {
        let response = cluster.block_on(cluster.handle(member).propose(txn_of(TXN_ITEMS_MAX + 1)));
        assert_eq!(response, Err(RequestError::TooManyOps), "member {member}");
        assert_eq!(cluster.get(member, "marker"), None);
    }
}

#[test]
fn a_transaction_at_the_item_limit_is_applied() {
    let cluster = TestCluster::bootstrapped();
    let response = cluster.block_on(cluster.handle(0).propose(txn_of(TXN_ITEMS_MAX)));
    assert_eq!(response.unwrap().result.err(), None);
    assert_eq!(cluster.get(0, "marker").as_deref(), Some("x"));
}

#[test]
fn committed_command_with_too_many_items_is_rejected_by_every_member() {
    let mut cluster = TestCluster::of_static(3);
    let leader = cluster.await_leader();
    // This member applies the entry from its log, after a restart.
    let late = (leader + 1) % 3;
    cluster.kill(late);
    let handle = cluster.handle(leader);
    let request = RequestId {
        member: handle.shared.boot_nonce,
        counter: 1 << 20,
    };
    let command = Command::new(request, txn_of(TXN_ITEMS_MAX + 1)).encode();
    let response =
        cluster.block_on(handle.submit(request.counter, command, Proposer::AnyLeader, None));
    assert_eq!(response.unwrap().result, Err(kv::Error::TooManyOps));

    for member in [leader, (leader + 2) % 3] {
        cluster.kill(member);
    }
    for member in 0..3 {
        cluster.start(member);
    }
    let leader = cluster.await_leader();
    assert_eq!(cluster.put(leader, "after", "y").revision.0, 2);
    for member in 0..3 {
        assert_eq!(cluster.get(member, "marker"), None);
        assert_eq!(cluster.get(member, "after").as_deref(), Some("y"));
    }
}
