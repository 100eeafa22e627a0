//! Tests how members behave while their disks are full, and after space is freed.

use super::cluster::TestCluster;
use crate::{Clients, RequestError, Serving};
use quorate_kv::{DeleteRange, Interval, Op, Put};

fn fill(cluster: &TestCluster, members: impl IntoIterator<Item = usize>, is_full: bool) {
    for member in members {
        cluster.gate(member).set_full(is_full);
    }
}

/// Sends a write through a follower, and returns the outcome.
fn forwarded_put(cluster: &TestCluster) -> Result<(), RequestError> {
    let follower = (cluster.await_leader() + 1) % 3;
    let put = Put {
        key: "b".into(),
        value: "2".into(),
        ..Put::default()
    };
    let handle = cluster.handle(follower);
    cluster.block_on(handle.propose(Op::Put(put))).map(drop)
}

#[test]
fn f12_members_on_full_disks_serve_reads_and_reject_puts_until_freed() {
    let mut cluster = TestCluster::of_static(3);
    cluster.put(0, "a", "1");
    fill(&cluster, 0..3, true);
    for member in 0..3 {
        cluster.kill(member);
    }
    for member in 0..3 {
        cluster.start(member);
    }
    cluster.await_leader();
    for member in 0..3 {
        assert_eq!(cluster.get(member, "a").as_deref(), Some("1"));
    }
    cluster.wait_for("a write to be refused", || {
        forwarded_put(&cluster) == Err(RequestError::NoSpace)
    });
    let delete = Op::DeleteRange(DeleteRange {
        interval: Interval::Key("a".into()),
        prev_kv: false,
    });
    let deleted = cluster.block_on(cluster.handle(0).propose(delete));
    deleted.expect("a deletion needs no more room than the log has");
    fill(&cluster, 0..3, false);
    cluster.wait_for("writes to be taken again", || {
        forwarded_put(&cluster).is_ok()
    });
    assert_eq!(cluster.get(0, "a"), None);
}

#[test]
fn f12_leader_with_a_nearly_full_disk_transfers_leadership() {
    let cluster = TestCluster::of_static(3);
    let full = cluster.await_leader();
    fill(&cluster, [full], true);
    cluster.wait_for("another leader", || cluster.await_leader() != full);
    assert!(cluster.try_put(full, "a", "1"), "it hands writes over");
    assert_eq!(cluster.get(full, "a").as_deref(), Some("1"));
}

#[test]
fn member_whose_volume_alone_is_full_is_out_until_the_others_fill_up_too() {
    let cluster = TestCluster::of_static(3);
    let full = (cluster.await_leader() + 1) % 3;
    let member = cluster.handle(full);

    fill(&cluster, [full], true);
    cluster.wait_for("the member to be out", || member.serving() == Serving::Out);
    assert_eq!(member.status().clients(), Clients::Move);
    assert!(!member.lacks_space());

    fill(&cluster, 0..3, true);
    cluster.wait_for("the member to take deletes again", || {
        member.serving() == Serving::Serving && member.lacks_space()
    });
}

#[test]
fn member_with_a_full_volume_takes_writes_while_another_one_restarts() {
    let mut cluster = TestCluster::of_static(3);
    let leader = cluster.await_leader();
    let full = (leader + 1) % 3;
    fill(&cluster, [full], true);
    let is_out = |cluster: &TestCluster| cluster.handle(full).serving() == Serving::Out;
    cluster.wait_for("the member to be out", || is_out(&cluster));

    cluster.kill((leader + 2) % 3);
    cluster.wait_for("the member to be needed", || !is_out(&cluster));
    assert!(!cluster.handle(full).lacks_space());
}

#[test]
fn leader_with_space_rejects_writes_if_both_followers_are_full() {
    let cluster = TestCluster::of_static(3);
    let leader = cluster.await_leader();

    fill(&cluster, (0..3).filter(|member| *member != leader), true);
    cluster.wait_for("a write to be rejected", || {
        forwarded_put(&cluster) == Err(RequestError::NoSpace)
    });
    assert!(cluster.handle(leader).lacks_space());
}

#[test]
fn a_leader_with_a_full_disk_repeats_a_transfer_that_failed() {
    let mut cluster = TestCluster::of_static(3);
    let full = cluster.await_leader();
    let behind = (full + 1) % 3;
    let other = (full + 2) % 3;
    cluster.kill(behind);
    cluster.put(full, "a", "1");
    cluster.kill(other);
    fill(&cluster, [full], true);
    cluster.wait_for("the leader to step down", || {
        cluster.handle(full).status().leader == 0
    });
    // Only the former leader has the last write, so it is elected again.
    cluster.start(behind);
    cluster.wait_for("another leader", || cluster.await_leader() == behind);
}
