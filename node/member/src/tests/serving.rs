//! Tests the serving state of complete members, and that a healthy majority makes progress.

use super::cluster::TestCluster;
use super::resources::{stall, with_limits};
use crate::{Limits, Serving};
use std::time::Duration;

fn await_state(cluster: &TestCluster, slot: usize, state: Serving) {
    cluster.wait_long_for(state.as_str(), || cluster.handle(slot).serving() == state);
}

#[test]
fn member_whose_peers_are_down_reports_no_quorum_until_one_returns() {
    let mut cluster = TestCluster::of_static(3);
    await_state(&cluster, 0, Serving::Serving);
    cluster.kill(1);
    cluster.kill(2);
    await_state(&cluster, 0, Serving::NoQuorum);
    cluster.start(1);
    await_state(&cluster, 0, Serving::Serving);
}

#[test]
fn cluster_whose_disks_all_stall_does_not_report_that_it_serves() {
    let cluster = with_limits(Limits::default());
    let leader = cluster.await_leader();
    (0..3).for_each(|slot| cluster.gate(slot).close("wal/"));
    cluster.put_and_forget(leader, "stuck");
    cluster.wait_long_for("the leader to notice", || {
        [Serving::Stalled, Serving::NoQuorum].contains(&cluster.handle(leader).serving())
    });
    (0..3).for_each(|slot| cluster.gate(slot).open());
    (0..3).for_each(|slot| await_state(&cluster, slot, Serving::Serving));
}

#[test]
fn follower_with_a_stalled_disk_stops_counting_long_before_it_loses_its_clients() {
    let cluster = with_limits(Limits {
        disk_timeout_ms: 0,
        ..Limits::default()
    });
    let follower = (cluster.await_leader() + 1) % 3;
    cluster.gate(follower).close("wal/");
    cluster.put(follower, "during", "x");
    await_state(&cluster, follower, Serving::DiskStalled);
    cluster.put(follower, "still", "x");
    cluster.gate(follower).open();
    await_state(&cluster, follower, Serving::Serving);
}

#[test]
fn peers_learn_of_a_changed_memory_limit() {
    let cluster = with_limits(Limits::of_memory(1 << 30));
    for bytes in [256 << 20, 512 << 20] {
        cluster.handle(0).resize_memory(bytes);
        let expected = Limits::of_memory(bytes).state_bytes;
        cluster.wait_for("the new budget", || {
            let smallest = cluster.handle(1).status().resources.smallest;
            smallest.is_some_and(|(_, report)| report.state_bytes == expected)
        });
    }
}

#[test]
fn writes_resume_after_a_follower_restarts_under_a_stalled_leader() {
    let mut cluster = with_limits(Limits {
        disk_timeout_ms: 0,
        ..Limits::default()
    });
    let stalled = cluster.await_leader();
    stall(&cluster, stalled, "");
    let restarted = (stalled + 1) % 3;
    cluster.kill(restarted);
    cluster.start(restarted);
    cluster.wait_long_for("a put", || cluster.try_put(restarted, "after", "x"));
    cluster.gate(stalled).open();
}

#[test]
fn follower_catches_up_from_entries_that_have_left_memory() {
    let mut cluster = with_limits(Limits {
        catchup_bytes: 1000,
        ..Limits::default()
    });
    let leader = cluster.await_leader();
    let lagging = (leader + 1) % 3;
    cluster.kill(lagging);
    let value = "v".repeat(10_000);
    for number in 0..50 {
        cluster.wait_for("a put", || {
            cluster.try_put(leader, &number.to_string(), &value)
        });
    }
    cluster.start(lagging);
    assert_eq!(cluster.get(lagging, "49"), Some(value));
    let snapshots = "etcd_network_snapshot_receive_total_duration_seconds_count";
    assert_eq!(cluster.series(lagging, snapshots), 0.0);
}

#[test]
fn member_connects_with_a_round_trip_of_almost_an_election_timeout() {
    let mut cluster = TestCluster::of_static(3);
    let distant = (cluster.await_leader() + 1) % 3;

    cluster.move_away(distant, 3000, Duration::from_millis(2900));

    cluster.wait_long_for("a put", || cluster.try_put(distant, "a", "1"));
    assert_eq!(cluster.get(distant, "a").as_deref(), Some("1"));
}
