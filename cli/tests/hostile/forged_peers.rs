//! An unauthenticated peer in a cluster without peer TLS.
//!
//! Its messages must not cost a three-member cluster a member or its quorum. This also holds if it
//! is added as a member, and after each member restarts.

use super::peer::{Answer, FakePeer, RAFT, call, framed};
use crate::process::harness::{Cluster, http, json, wait_for};
use quorate_base::incarnation::OwnIncarnation;
use quorate_member::peer::HelloRefusal;
use quorate_member::transport::{Hello, Purpose};
use std::io::Write as _;

/// Asserts that every member has joined, serves reads and accepts writes.
fn check(cluster: &Cluster, case: &str) {
    cluster.wait_ready(&[0, 1, 2]);
    for slot in 0..3 {
        let port = cluster.port(slot);
        wait_for(&format!("{case}: a write through m{slot}"), || {
            http(port, "PUT", "/key/a", r#"{"value":"b"}"#).is_ok_and(|(status, _)| status == 200)
        });
        let (_, status) = json(port, "GET", "/status", "").expect("it serves");
        assert_eq!(status["phase"], "joined", "{case}: m{slot}");
    }
}

/// Kills and restarts each member in turn, and runs [`check`] after each restart.
fn check_restarts(cluster: &mut Cluster, case: &str) {
    for slot in 0..3 {
        cluster.kill(slot);
        cluster.spawn(slot);
        check(cluster, &format!("{case}, after a restart of m{slot}"));
    }
    for slot in 0..3 {
        assert!(!cluster.log(slot).contains("panicked"), "{case}: m{slot}");
    }
}

/// Returns a forged rejection that claims that the member's data directory is an outdated copy.
fn forged() -> HelloRefusal {
    HelloRefusal::Stale(OwnIncarnation::new([66; 16], 1 << 40, 1).told_to(1).start)
}

/// Returns the rejections that claim that the caller is no longer a valid member.
fn refusals() -> [HelloRefusal; 4] {
    [
        HelloRefusal::Removed,
        HelloRefusal::OtherDirectory,
        forged(),
        HelloRefusal::OtherEpoch,
    ]
}

#[test]
fn unknown_peer_is_rejected_learns_nothing_and_is_never_dialed() {
    let mut cluster = Cluster::start();
    let stranger = FakePeer::start(Answer::Refuse(HelloRefusal::Removed));
    let hellos: Vec<Hello> = (0..3)
        .map(|slot| stranger.hello(cluster.port(slot), Purpose::Messages))
        .collect();
    let names: Vec<u64> = hellos.iter().map(|hello| hello.to).chain([0, 77]).collect();
    let lives = [1, 5, u64::MAX].map(|start| OwnIncarnation::new([66; 16], start, 1));
    for (slot, hello) in hellos.iter().enumerate() {
        for (from, life) in names
            .iter()
            .flat_map(|from| lives.map(|life| (*from, life)))
        {
            for purpose in [Purpose::Messages, Purpose::Snapshot, Purpose::Confirm] {
                let hello = Hello {
                    from,
                    purpose,
                    life: life.told_to(hello.to),
                    ..hello.clone()
                };
                let (_, reply) = call(cluster.port(slot), &hello);
                assert!(reply.refusal.is_some(), "{hello:?}");
                assert_eq!(reply.life, None, "{hello:?}");
            }
        }
    }
    check(&cluster, "strange callers");
    check_restarts(&mut cluster, "strange callers");
    assert!(
        stranger.callers().is_empty(),
        "somebody dials what a stranger names"
    );
    let (_, metrics) = http(cluster.port(0), "GET", "/metrics", "").expect("it serves");
    assert!(!metrics.contains("\"4d\""), "a series of member 77");
}

#[test]
fn false_rejections_from_one_peer_do_not_stop_any_member() {
    let mut cluster = Cluster::start();
    let port = cluster.port(0);
    let answers = refusals().map(Answer::Refuse);
    for answer in answers.into_iter().chain([Answer::Garbage]) {
        let liar = FakePeer::start(answer);
        liar.add(port, true);
        let all_dial = |case: &str| {
            liar.forget_callers();
            wait_for(&format!("everybody to hear {case}"), || {
                liar.callers().len() == 3
            });
        };
        let case = format!("{answer:?}");
        all_dial(&case);
        check(&cluster, &case);
        cluster.kill(1);
        cluster.spawn(1);
        all_dial(&case);
        check(&cluster, &case);
        liar.remove(port);
    }
    // A voter that sends false rejections must cost the cluster only that one vote.
    let liar = FakePeer::start(Answer::Refuse(HelloRefusal::OtherDirectory));
    liar.add(port, false);
    wait_for("everybody to hear a voter", || liar.callers().len() == 3);
    check(&cluster, "a voter that lies");
    check_restarts(&mut cluster, "a voter that lies");
}

#[test]
fn forged_messages_from_an_added_learner_do_not_stop_any_member() {
    let mut cluster = Cluster::start();
    let liar = FakePeer::start(Answer::Welcome);
    liar.add(cluster.port(0), true);
    wait_for("everybody to know it", || liar.callers().len() == 3);
    let hellos: Vec<Hello> = (0..3)
        .map(|slot| liar.hello(cluster.port(slot), Purpose::Messages))
        .collect();
    for (slot, hello) in hellos.iter().enumerate() {
        let port = cluster.port(slot);
        // Impersonate each other member, with the incarnations that the fake peer has seen.
        for other in hellos.iter().filter(|other| other.to != hello.to) {
            for life in [hello.life, liar.callers()[&other.to]] {
                let forged = Hello {
                    from: other.to,
                    life,
                    ..hello.clone()
                };
                let (_, reply) = call(port, &forged);
                assert!(reply.refusal.is_some() && reply.life.is_none(), "{reply:?}");
            }
        }
        // Send heartbeats with huge terms, and then a message of each kind that is filled with
        // 0xff.
        let heartbeat = |term: u64| {
            let numbers = [hello.from, hello.to, term].map(varint).concat();
            framed(RAFT, &[&numbers[..], &[7], &[0; 2]].concat())
        };
        for term in [u64::MAX, u64::MAX / 2] {
            let (mut stream, reply) = call(port, hello);
            assert_eq!(reply.refusal, None);
            stream.write_all(&heartbeat(term)).expect("it listens");
        }
        for kind in 0..20 {
            let (mut stream, _) = call(port, hello);
            // The member may close the connection before all bytes are written.
            let _ = stream.write_all(&framed(kind, &[0xff; 60]));
        }
    }
    check(&cluster, "nonsense of a member");
    for refusal in refusals() {
        liar.now(Answer::Refuse(refusal));
        check_restarts(&mut cluster, &format!("{refusal:?}"));
    }
}

/// Encodes a number as a varint, as the peer protocol does.
fn varint(mut number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}
