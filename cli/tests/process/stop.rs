//! Graceful shutdown. The leader transfers leadership, and no member waits for one that has exited.

use super::harness::{Cluster, free_ports, http, json, rounds, wait_for};
use super::shell::run;
use crate::binary;
use quorate_support::cluster::{self, Server};
use quorate_support::wrappers::with_delays;

/// Returns a member's log since its last SIGTERM.
fn log_since_sigterm(cluster: &Cluster, slot: usize) -> String {
    let log = cluster.log(slot);
    let (_, since) = log
        .rsplit_once("stopping: SIGTERM")
        .expect("it was told to stop");
    since.to_owned()
}

/// Asserts that a stopping leader did not wait for an election timeout, either for a leadership
/// transfer that never completes or until it detects the loss of quorum.
fn assert_no_timeout(log: &str) {
    let count = |what| log.matches(what).count();
    assert_eq!(count("QuorumLost"), 0, "{log}");
    let given_up = "leadership transfer aborted";
    let gone = "the target of the leadership transfer disconnected";
    assert!(count(given_up) <= count(gone), "{log}");
}

fn leader(cluster: &Cluster, slots: &[usize]) -> Option<usize> {
    slots.iter().copied().find(|slot| {
        let status = json(cluster.port(*slot), "GET", "/status", "");
        status.is_ok_and(|(_, status)| status["role"] == "leader")
    })
}

fn wait_leader(cluster: &Cluster, slots: &[usize]) -> usize {
    let mut found = None;
    wait_for("somebody to lead", || {
        found = leader(cluster, slots);
        found.is_some()
    });
    found.expect("waited for")
}

#[test]
fn members_that_stop_together_exit_without_waiting_and_keep_their_data() {
    let mut cluster = Cluster::start();
    for round in 0..rounds() + 1 {
        wait_leader(&cluster, &[0, 1, 2]);
        let path = format!("/key/round{round}");
        let written = http(cluster.port(round % 3), "PUT", &path, r#"{"value":"1"}"#);
        assert_eq!(written.expect("the member answers").0, 200);
        for slot in 0..3 {
            cluster.terminate(slot);
        }
        for slot in 0..3 {
            assert_eq!(cluster.wait_exit(slot), Some(0));
            assert_no_timeout(&log_since_sigterm(&cluster, slot));
        }
        for slot in 0..3 {
            cluster.spawn(slot);
        }
        cluster.wait_ready(&[0, 1, 2]);
        let (status, _) = http(cluster.port(0), "GET", &path, "").expect("the member answers");
        assert_eq!(status, 200, "what was acknowledged is there");
    }
}

#[test]
fn a_leader_whose_followers_have_left_stops_without_a_successor() {
    let mut cluster = Cluster::start();
    let leader = wait_leader(&cluster, &[0, 1, 2]);
    let followers = [0, 1, 2].into_iter().filter(|slot| *slot != leader);
    for slot in followers {
        cluster.terminate(slot);
        assert_eq!(cluster.wait_exit(slot), Some(0));
    }
    cluster.terminate(leader);
    assert_eq!(cluster.wait_exit(leader), Some(0));
    assert_no_timeout(&log_since_sigterm(&cluster, leader));
}

#[test]
fn stopping_leader_transfers_leadership_immediately() {
    let mut cluster = Cluster::start();
    let old = wait_leader(&cluster, &[0, 1, 2]);
    cluster.terminate(old);
    assert_eq!(cluster.wait_exit(old), Some(0));
    assert_no_timeout(&log_since_sigterm(&cluster, old));
    let others: Vec<usize> = (0..3).filter(|slot| *slot != old).collect();
    let new = wait_leader(&cluster, &others);
    let log = cluster.log(new);
    assert!(
        log.contains("CampaignRequested"),
        "told to campaign:\n{log}"
    );
}

/// Removes the member `slot` through the member `through`, and retries after transient rejections.
fn remove(cluster: &Cluster, slot: usize, through: usize) {
    let (_, status) = json(cluster.port(slot), "GET", "/status", "").expect("it runs");
    let id = status["member_id"].as_str().expect("an ID");
    let port = cluster.port(through);
    let remove = format!("quorate member remove {id} --endpoints 127.0.0.1:{port} 2>&1");
    wait_for("connections that are old enough", || {
        let said = run(cluster, &format!("{remove} && echo done || true"));
        // "not enough started" is transient: a member counts as started once its name is published.
        let expected = ["done", "unhealthy", "not enough started"];
        assert!(expected.iter().any(|it| said.contains(it)), "{said}");
        said.contains("done")
    });
}

/// Clients treat "rpc not supported for learner" as permanent, and would not try another member.
#[test]
fn member_being_removed_never_returns_the_learner_error() {
    let cluster = Cluster::start();
    let follower = (wait_leader(&cluster, &[0, 1, 2]) + 1) % 3;
    std::thread::scope(|scope| {
        scope.spawn(|| remove(&cluster, follower, (follower + 1) % 3));
        wait_for("the member to end", || {
            let answer = http(cluster.port(follower), "GET", "/key/a", "");
            answer
                .inspect(|(_, said)| assert!(!said.contains("learner"), "{said}"))
                .is_err()
        });
    });
}

#[test]
fn the_removal_of_a_leader_is_confirmed_and_ends_its_process() {
    let mut cluster = Cluster::start();
    let leader = wait_leader(&cluster, &[0, 1, 2]);
    remove(&cluster, leader, (leader + 1) % 3);
    assert_eq!(cluster.wait_exit(leader), Some(0));
}

#[test]
fn after_a_crash_a_serializable_read_does_not_go_back_in_time() {
    let mut cluster = Cluster::start();
    let port = cluster.port(0);
    http(port, "PUT", "/key/a", r#"{"value":"newest"}"#).unwrap();
    (0..3).for_each(|slot| cluster.kill(slot));
    // The long election timeout keeps member 0 waiting for a leader, even on a busy machine.
    cluster.spawn_with(0, &["--election-timeout=20000".to_owned()]);
    (1..3).for_each(|slot| cluster.spawn(slot));
    wait_for("an answer", || {
        let answer = http(port, "GET", "/key/a?serializable=true", "");
        answer.is_ok_and(|(status, said)| {
            assert_ne!(status, 404, "{said}");
            said.contains("newest")
        })
    });
}

#[test]
fn stopping_member_takes_its_waiting_lock_call_out_of_the_queue() {
    let mut cluster = Cluster::start();
    let ports = [0, 1].map(|slot| cluster.port(slot));
    let lock = |slot: usize| {
        let lease = slot + 1;
        let grant = format!(r#"{{"ID":{lease},"TTL":600}}"#);
        assert_eq!(
            http(ports[slot], "POST", "/v3/lease/grant", &grant)
                .unwrap()
                .0,
            200
        );
        let request = format!(r#"{{"name":"bA==","lease":{lease}}}"#);
        http(ports[slot], "POST", "/v3/lock/lock", &request)
            .unwrap()
            .0
    };
    let queued = || {
        let range = r#"{"key":"bA==","range_end":"bQ==","count_only":true}"#;
        json(ports[0], "POST", "/v3/kv/range", range).unwrap().1["count"].take()
    };
    assert_eq!(lock(0), 200);
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| lock(1));
        wait_for("the waiter's key", || queued() == "2");
        cluster.terminate(1);
        assert_eq!(waiter.join().unwrap(), 503);
    });
    assert_eq!(cluster.wait_exit(1), Some(0));
    assert_eq!(queued(), "1");
}

#[test]
fn sigterm_ends_a_member_whose_disk_has_stalled() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::quorate(binary().into());
    let server = with_delays(&server, dir.path(), 0).unwrap();
    let flags = "--disk-timeout=0";
    let mut members =
        cluster::Cluster::start_with(&server, dir.path(), free_ports(), flags).unwrap();
    let delay = members.data(0).with_extension("delay");
    // Only a stalled sync of the state blocks the shutdown.
    std::fs::write(&delay, format!("{} history", u32::MAX)).unwrap();
    let written = http(members.port(1), "PUT", "/key/a", r#"{"value":"1"}"#);
    assert_eq!(written.unwrap().0, 200);
    let delayed = delay.with_extension("delayed");
    wait_for("a stalled sync of the state", || delayed.exists());
    members.terminate(0).unwrap();
    let log = members.log(0);
    assert!(log.contains("has not stopped 20 s after SIGTERM"), "{log}");
}
