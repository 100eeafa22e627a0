//! Tests manual recovery from quorum loss with one survivor, and the return of the other members
//! with their old data.

use super::cluster::TestCluster;
use super::*;
use crate::driver::history::HISTORY_DIR;
use crate::driver::tests::install::received;
use quorate_base::codec::Codec;
use quorate_base::env::Disk;
use quorate_base::env::real::{RealDisk, SystemRng};
use quorate_raft::{MemberId, Membership, SnapshotMeta};
use quorate_storage::DataDir;
use quorate_storage::revision_log::Options;
use std::sync::Arc;

const CLUSTER: [u8; 16] = [7; 16];

fn recover(cluster: &TestCluster, slot: usize, epoch: u64) -> Result<(), AdminError> {
    let recover = Recover {
        cluster_uuid: CLUSTER,
        epoch,
        quarantine: None,
    };
    cluster.block_on(cluster.handle(slot).recover(recover))
}

/// Three voters with some acknowledged keys.
fn three() -> TestCluster {
    let mut cluster = TestCluster::bootstrapped();
    cluster.grow(1);
    cluster.grow(2);
    for key in 0..20 {
        cluster.put(0, &format!("key-{key}"), "x");
    }
    cluster
}

/// Kills every member, and restarts `survivor` in epoch 2, where it is fenced.
fn survive(cluster: &mut TestCluster, survivor: usize) {
    for slot in 0..3 {
        cluster.kill(slot);
        cluster.tell_epoch(slot, 2);
    }
    cluster.start(survivor);
    cluster.await_phase(survivor, Phase::Fenced);
}

#[test]
fn p39_survivor_keeps_its_log_after_quorum_recovery_and_adds_members() {
    let mut cluster = three();
    let leader = cluster.await_leader();
    for slot in (0..3).filter(|slot| *slot != leader) {
        cluster.kill(slot);
    }
    // This write reaches the leader's log, but no follower can acknowledge it.
    let before = cluster.handle(leader).status().last;
    cluster.put_and_forget(leader, "unacknowledged");
    cluster.wait_for("the entry to be durable", || {
        cluster.handle(leader).status().durable > before
    });
    survive(&mut cluster, leader);
    for slot in (0..3).filter(|slot| *slot != leader) {
        cluster.wipe(slot);
    }
    let fenced = RequestError::Fenced { epoch: 1, told: 2 };
    let refused = cluster.block_on(cluster.handle(leader).read_barrier());
    assert_eq!(refused, Err(fenced));
    assert!(cluster.handle(leader).reader().is_none(), "no reads at all");

    recover(&cluster, leader, 2).unwrap();
    assert_eq!(cluster.await_leader(), leader);
    recover(&cluster, leader, 2).expect("the same call again succeeds");
    assert_eq!(cluster.handle(leader).status().epoch, 2);
    assert_eq!(cluster.membership(leader).members.len(), 1);
    for key in 0..20 {
        let key = format!("key-{key}");
        assert_eq!(cluster.get(leader, &key).as_deref(), Some("x"), "{key}");
    }
    assert_eq!(cluster.get(leader, "unacknowledged").as_deref(), Some("?"));

    for (slot, id) in (0..3).filter(|slot| *slot != leader).zip([201, 202]) {
        cluster.start(slot);
        cluster.grow_as(slot, id);
        assert_eq!(cluster.handle(slot).status().epoch, 2);
        assert_eq!(cluster.get(slot, "key-19").as_deref(), Some("x"));
    }
    for slot in 0..3 {
        cluster.kill(slot);
    }
    for slot in 0..3 {
        cluster.start(slot);
    }
    cluster.await_leader();
    assert_eq!(cluster.get(leader, "unacknowledged").as_deref(), Some("?"));
}

#[test]
fn p39_returning_old_majority_is_fenced_and_serves_no_requests() {
    let mut cluster = three();
    survive(&mut cluster, 0);
    recover(&cluster, 0, 2).unwrap();
    cluster.await_leader();
    cluster.put(0, "new", "y");
    for slot in [1, 2] {
        cluster.start(slot);
        cluster.await_phase(slot, Phase::Fenced);
    }
    let term = cluster.handle(0).status().term;
    cluster.put(0, "newer", "y");
    for slot in [1, 2] {
        let status = cluster.handle(slot).status();
        assert_eq!(
            (status.phase, status.leader, status.term),
            (Phase::Fenced, 0, 0)
        );
        assert!(cluster.handle(slot).reader().is_none());
        assert!(!cluster.try_put(slot, "old", "z"));
    }
    // A member that is not configured with the new epoch runs in the old one, and cannot connect to
    // members of the new one.
    cluster.kill(1);
    cluster.tell_epoch(1, 0);
    cluster.start(1);
    cluster.wait_for("it to campaign in vain", || {
        let status = cluster.handle(1).status();
        status.role == Role::Candidate && status.leader == 0
    });
    cluster.put(0, "newest", "y");
    let status = cluster.handle(0).status();
    assert_eq!(
        (status.term, status.role),
        (term, Role::Leader),
        "undisturbed"
    );
    assert_eq!(cluster.handle(1).status().epoch, 1);
    assert!(!status.peers.iter().any(|peer| peer.connected));
}

#[test]
fn p39_invalid_quorum_recovery_is_rejected_and_changes_nothing() {
    let mut cluster = three();
    let healthy = recover(&cluster, 1, 2).unwrap_err().to_string();
    assert!(healthy.contains("is running in epoch 1"), "{healthy}");
    survive(&mut cluster, 1);
    let other = recover(&cluster, 1, 3).unwrap_err().to_string();
    assert!(
        other.contains("--epoch=2") && other.contains("--epoch=3"),
        "{other}"
    );
    let stranger = Recover {
        cluster_uuid: [8; 16],
        epoch: 2,
        quarantine: None,
    };
    let stranger = cluster
        .block_on(cluster.handle(1).recover(stranger))
        .unwrap_err();
    assert!(
        matches!(stranger, AdminError::AlreadyJoined { .. }),
        "{stranger}"
    );
    assert_eq!(cluster.handle(1).status().phase, Phase::Fenced);
    // All members restart in the old epoch, and the rejected calls have had no effect.
    cluster.kill(1);
    for slot in 0..3 {
        cluster.tell_epoch(slot, 0);
        cluster.start(slot);
    }
    cluster.await_leader();
    assert_eq!(cluster.membership(1).members.len(), 3);
    assert_eq!(cluster.get(2, "key-3").as_deref(), Some("x"));
}

#[test]
fn p39_recover_is_rejected_on_a_learner() {
    let mut cluster = TestCluster::bootstrapped();
    cluster.put(0, "a", "1");
    let view = cluster.membership(0);
    let add = MemberAdd {
        id: Some(55),
        peer_urls: cluster.peer_urls(1),
        learner: true,
        expected: Some(view.index),
    };
    cluster.block_on(cluster.handle(0).member_add(add)).unwrap();
    let join = Join {
        cluster_uuid: CLUSTER,
        member_id: 55,
        seeds: cluster.peer_urls(0),
        displaces: None,
    };
    cluster.block_on(cluster.handle(1).join(join)).unwrap();
    cluster.wait_for("the learner to have the log", || {
        cluster.handle(1).status().applied > view.index
    });
    survive(&mut cluster, 1);
    let refused = recover(&cluster, 1, 2).unwrap_err().to_string();
    assert!(refused.contains("is not a voter"), "{refused}");
    assert_eq!(cluster.handle(1).status().phase, Phase::Fenced);
}

#[test]
fn p39_g07_next_start_completes_an_interrupted_recovery() {
    let mut cluster = three();
    for slot in 0..3 {
        cluster.kill(slot);
        cluster.tell_epoch(slot, 2);
    }
    {
        let disk = Arc::new(RealDisk::new(cluster.path(2)));
        let mut rng = SystemRng::open().unwrap();
        let (mut dir, _) = DataDir::open(disk, &mut rng, 4242).unwrap();
        dir.begin_recovery(2).unwrap();
    }
    // Even a start with the old epoch completes the recovery, because it is irreversible.
    cluster.tell_epoch(2, 1);
    cluster.start(2);
    assert_eq!(cluster.await_leader(), 2);
    assert_eq!(cluster.membership(2).members.len(), 1);
    assert_eq!(cluster.get(2, "key-0").as_deref(), Some("x"));
    cluster.kill(2);
    cluster.start(2);
    assert_eq!(cluster.await_leader(), 2);
    assert_eq!(cluster.handle(2).status().epoch, 2);
}

/// Installs one member's state on another as a snapshot, but does not update the log. This
/// simulates a crash between the two steps.
fn install_half(cluster: &TestCluster, from: usize, to: usize) {
    let disk = |slot| -> Arc<dyn Disk> { Arc::new(RealDisk::new(cluster.path(slot))) };
    let options = Options {
        background: false,
        ..Options::default()
    };
    let (store, _) = kv::Store::open(disk(from), HISTORY_DIR, options).unwrap();
    let voters = store.reader().members().members.clone();
    let snapshot = store.log().snapshotter().take(|mark| {
        let meta = SnapshotMeta {
            last: mark.applied,
            membership: Membership::of_voters(voters.into_keys().map(MemberId)),
            membership_index: mark.membership_index,
        };
        let mut bytes = Vec::new();
        meta.write(&mut bytes);
        bytes
    });
    let mut receiver = received(disk(to), &snapshot.unwrap());
    receiver.install(&options).unwrap();
}

#[test]
fn p39_d03_interrupted_snapshot_install_completes_before_quorum_recovery() {
    let mut cluster = three();
    cluster.kill(2);
    cluster.put(0, "late", "y");
    cluster.kill(0);
    cluster.kill(1);
    install_half(&cluster, 0, 2);
    survive(&mut cluster, 2);
    recover(&cluster, 2, 2).unwrap();
    for _ in 0..2 {
        assert_eq!(cluster.await_leader(), 2, "it needs no other member");
        assert_eq!(cluster.membership(2).members.len(), 1);
        assert_eq!(cluster.get(2, "late").as_deref(), Some("y"));
        cluster.put(2, "later", "z");
        cluster.kill(2);
        cluster.start(2);
    }
}

#[test]
fn p39_data_from_before_quorum_recovery_is_moved_aside_on_rejoin() {
    let mut cluster = three();
    let old = cluster.id(1);
    survive(&mut cluster, 0);
    recover(&cluster, 0, 2).unwrap();
    cluster.await_leader();
    std::fs::create_dir(cluster.path(1).join("history.damaged")).unwrap();
    cluster.start(1);
    cluster.await_phase(1, Phase::Fenced);
    let view = cluster.membership(0);
    let add = MemberAdd {
        id: Some(301),
        peer_urls: cluster.peer_urls(1),
        learner: true,
        expected: Some(view.index),
    };
    cluster.block_on(cluster.handle(0).member_add(add)).unwrap();
    let join = |displaces| {
        let join = Join {
            cluster_uuid: CLUSTER,
            member_id: 301,
            seeds: cluster.peer_urls(0),
            displaces,
        };
        cluster.block_on(cluster.handle(1).join(join))
    };
    let unnamed = join(Some(old + 1)).unwrap_err();
    assert!(
        matches!(unnamed, AdminError::AlreadyJoined { .. }),
        "{unnamed}"
    );
    join(Some(old)).unwrap();
    cluster.wait_for("the new member to have the data", || {
        let status = cluster.handle(1).status();
        status.member_id == 301 && status.leader != 0 && status.epoch == 2
    });
    let kept = cluster.path(1).join(format!("displaced-{old:016x}"));
    for part in ["wal", "history", "history.damaged"] {
        assert!(kept.join(part).exists(), "{part} is kept");
    }
}

/// A crash during a join leaves an unjoined directory that has only its former member's files.
#[test]
fn directory_of_a_former_member_does_not_bootstrap_again() {
    let mut cluster = TestCluster::of_static(1);
    cluster.kill(0);
    cluster.wipe(0);
    std::fs::create_dir_all(cluster.path(0).join("displaced-0000000000000001")).unwrap();
    cluster.start(0);
    let join = Join {
        cluster_uuid: CLUSTER,
        member_id: 777,
        seeds: vec!["http://127.0.0.1:1".to_owned()],
        displaces: None,
    };
    cluster.block_on(cluster.handle(0).join(join)).unwrap();
}
