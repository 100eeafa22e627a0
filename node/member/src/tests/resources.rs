//! Tests members whose disks stall, and members with different memory limits.

use super::cluster::TestCluster;
use crate::{AdminError, Limits, Role};
use quorate_kv::{Compact, Op};

pub(super) fn with_limits(limits: Limits) -> TestCluster {
    let mut cluster = TestCluster::of_static(3);
    (0..3).for_each(|slot| cluster.limit(slot, limits));
    (0..3).for_each(|slot| drop(cluster.put(slot, "before", "x")));
    cluster
}

/// Blocks the syncs of files whose path starts with `part`, and writes until a peer reports the
/// stall.
pub(super) fn stall(cluster: &TestCluster, slot: usize, part: &'static str) {
    cluster.gate(slot).close(part);
    cluster.put(slot, "during", "x");
    let id = cluster.id(slot);
    let other = cluster.handle((slot + 1) % 3);
    cluster.wait_long_for("a peer to name the stalled member", || {
        other.status().resources.stalled.contains(&id)
    });
}

fn await_handover(cluster: &TestCluster, slot: usize) {
    cluster.wait_long_for("the handover", || {
        let status = cluster.handle(slot).status();
        status.role == Role::Follower && ![0, status.member_id].contains(&status.leader)
    });
}

#[test]
fn f16_leader_with_a_stalled_disk_transfers_leadership_and_keeps_serving() {
    let cluster = with_limits(Limits::default());
    let stalled = cluster.await_leader();
    stall(&cluster, stalled, "wal/");
    await_handover(&cluster, stalled);
    let durable = cluster.handle(stalled).status().durable;
    // Send more appends than the leader's replication window holds, one for each put.
    for number in 0..300 {
        cluster.put(stalled, "during", &number.to_string());
    }
    assert_eq!(cluster.get(stalled, "during").as_deref(), Some("299"));
    assert_eq!(cluster.handle(stalled).status().durable, durable);

    let leader = cluster.handle(cluster.await_leader());
    let can_stop = |slot| {
        cluster
            .block_on(leader.can_stop(cluster.id(slot)))
            .unwrap()
            .allowed
    };
    cluster.wait_for("only the stalled member to be allowed to stop", || {
        (0..3).all(|slot| can_stop(slot) == (slot == stalled))
    });
    let healthy = (0..3)
        .find(|it| ![stalled, cluster.await_leader()].contains(it))
        .unwrap();
    let removal = cluster.block_on(leader.member_remove(cluster.id(healthy), None));
    assert_eq!(removal.unwrap_err(), AdminError::Unhealthy);
    assert!(cluster.try_put(healthy, "after", "x"));
    cluster.gate(stalled).open();
    cluster.wait_long_for("the recovery", || (0..3).all(can_stop));
}

#[test]
fn f16_leader_transfers_leadership_if_only_its_revision_log_stalls() {
    let cluster = with_limits(Limits::default());
    let stalled = cluster.await_leader();
    stall(&cluster, stalled, "history/");
    await_handover(&cluster, stalled);
    cluster.gate(stalled).open();
}

#[test]
fn f16_a_stalled_follower_sheds_its_clients_and_bounds_its_memory() {
    let log_bytes = 2 << 20;
    let cluster = with_limits(Limits {
        log_bytes,
        ..Limits::default()
    });
    let leader = cluster.await_leader();
    let stalled = (leader + 1) % 3;
    stall(&cluster, stalled, "wal/");
    let status = || cluster.handle(stalled).status();
    assert!(!status().resources.sheds_clients);
    let value = "v".repeat(log_bytes / 16);
    for _ in 0..48 {
        // Retry the put, because the leader's small buffers may be full too.
        cluster.wait_for("a put", || cluster.try_put(leader, "large", &value));
    }
    cluster.wait_for("clients to be sent away", || {
        status().resources.sheds_clients
    });
    let unsynced = status().last - status().durable;
    assert!(
        unsynced <= 16 + 2 * 4 + 2,
        "{unsynced} entries: a buffer and a window"
    );
    cluster.gate(stalled).open();
    cluster.wait_long_for("clients to be accepted", || {
        !status().resources.sheds_clients
    });
    assert_eq!(cluster.get(stalled, "large"), Some(value));
}

#[test]
fn f12_a_member_exits_after_the_disk_timeout_and_loses_nothing() {
    let mut cluster = TestCluster::of_static(3);
    let disk_timeout_ms = 5000;
    cluster.limit(
        0,
        Limits {
            disk_timeout_ms,
            ..Limits::default()
        },
    );
    cluster.put(0, "before", "x");
    stall(&cluster, 0, "wal/");
    let error = cluster.ended(0).to_string();
    assert!(
        error.contains("--disk-timeout") && error.contains("replace the disk"),
        "{error}"
    );
    cluster.gate(0).open();
    cluster.start(0);
    assert_eq!(cluster.get(0, "during").as_deref(), Some("x"));
}

#[test]
fn every_member_tracks_the_smallest_memory_limit_in_the_cluster() {
    let mut cluster = TestCluster::of_static(3);
    let id = cluster.id(2);
    for memory_bytes in [256 << 20, 512 << 20] {
        cluster.limit(2, Limits::of_memory(memory_bytes));
        cluster.wait_for("the limit to be known", || {
            let smallest = |slot| cluster.handle(slot).status().resources.smallest;
            (0..3).all(|slot| {
                smallest(slot).is_some_and(|it| (it.0, it.1.memory_bytes) == (id, memory_bytes))
            })
        });
    }
}

#[test]
fn members_rewrite_segments_one_at_a_time_and_skip_a_stalled_member() {
    let cluster = with_limits(Limits {
        segment_bytes: 64 << 10,
        ..Limits::default()
    });
    let leader = cluster.await_leader();
    let value = "v".repeat(8 << 10);
    // Overwrite only a few keys, so that rewriting the segments does not become urgent.
    for key in (0..100).chain(0..30) {
        cluster.put(leader, &format!("k{key}"), &value);
    }
    // Wait for two more flushes, so that the segments are sealed before the disk stalls.
    let stalled = (leader + 1) % 3;
    let [_, revision] = [(); 2].map(|()| {
        let revision = cluster.put(stalled, "last", "x").revision;
        let log = cluster.handle(stalled).reader().unwrap().log();
        cluster.wait_for("a flush", || log.durable().1 >= revision.0.cast_unsigned());
        revision
    });
    cluster.gate(stalled).close("history/");
    let compaction = cluster.block_on(cluster.handle(leader).propose(Op::Compact(Compact {
        revision,
        physical: false,
    })));
    compaction.unwrap().result.unwrap();
    let is_reclaimed = |slot| cluster.handle(slot).reader().unwrap().sizes().total < 110 * 8200;
    let has_turn = |slot: &usize| !cluster.handle(*slot).status().resources.awaits_turn;
    cluster.wait_long_for("the stalled member's turn", || {
        (0..3).filter(has_turn).eq([stalled])
    });
    cluster.wait_long_for("the others' turns", || {
        (0..3).all(|slot| slot == stalled || is_reclaimed(slot))
    });
    cluster.gate(stalled).open();
    cluster.wait_long_for("the last turn to end", || {
        is_reclaimed(stalled) && (0..3).filter(has_turn).count() == 0
    });
}
