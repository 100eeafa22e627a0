//! Tests how the data directory of a removed member joins again as a new member.

use super::*;
use crate::driver::history::HISTORY_DIR;
use crate::lifecycle::genesis::WAL_DIR;
use quorate_base::env::real::RealDisk;
use quorate_base::env::sim::Tape;
use quorate_storage::DataDir;
use std::sync::Arc;

#[test]
fn removed_directory_rejoins_under_a_new_id_and_keeps_the_old_data() {
    let mut cluster = TestCluster::bootstrapped();
    for key in 0..20 {
        cluster.put(0, &format!("key-{key}"), "x");
    }
    cluster.grow(1);
    cluster.grow(2);
    let leader = cluster.await_leader();
    let old = cluster.id(2);
    let view = cluster.membership(leader);
    let leader = if leader == 2 { 0 } else { leader };
    let remove = cluster.handle(leader);
    cluster
        .block_on(remove.member_remove(old, Some(view.index)))
        .unwrap();
    cluster.await_phase(2, Phase::Removed);
    cluster.wait_for("the removed member to have ended", || {
        cluster.handle(2).status().members.is_empty()
    });
    let leader = cluster.await_leader();
    let view = cluster.membership(leader);
    let add = MemberAdd {
        id: Some(777),
        peer_urls: cluster.peer_urls(2),
        learner: true,
        expected: Some(view.index),
    };
    cluster
        .block_on(cluster.handle(leader).member_add(add))
        .unwrap();
    let join = |cluster: &TestCluster, member_id, displaces, uuid| {
        let join = Join {
            cluster_uuid: [uuid; 16],
            member_id,
            seeds: cluster.peer_urls(leader),
            displaces,
        };
        cluster.block_on(cluster.handle(2).join(join))
    };
    let refused = join(&cluster, 777, None, 7).unwrap_err();
    assert_eq!(refused, AdminError::Request(RequestError::Removed));
    for (displaces, uuid) in [(Some(5), 7), (Some(old), 8)] {
        let refused = join(&cluster, 777, displaces, uuid).unwrap_err();
        assert!(
            matches!(refused, AdminError::AlreadyJoined { .. }),
            "{refused}"
        );
    }
    let refused = join(&cluster, old, Some(old), 7).unwrap_err();
    assert_eq!(refused, AdminError::MemberIdRemoved);
    assert_eq!(cluster.handle(2).status().phase, Phase::Removed);
    join(&cluster, 777, Some(old), 7).unwrap();
    cluster.wait_for("the new member to have the data", || {
        let status = cluster.handle(2).status();
        status.member_id == 777 && status.leader != 0 && status.applied >= view.commit
    });
    let kept = cluster.path(2).join(format!("displaced-{old:016x}"));
    for part in ["wal", "history", "identity"] {
        assert!(
            kept.join(part).exists(),
            "{part} of the removed member is gone"
        );
    }
    assert_eq!(cluster.handle(2).status().epoch, 1);
    cluster.kill(2);
    cluster.start(2);
    cluster.wait_for("the new member after a restart", || {
        cluster.id(2) == 777 && cluster.handle(2).status().leader != 0
    });
}

#[test]
fn interrupted_join_does_not_let_static_flags_bootstrap_a_second_cluster() {
    let mut cluster = TestCluster::of_static(1);
    cluster.kill(0);
    // The join has moved the removed member aside, but has not created the new one.
    let disk = Arc::new(RealDisk::new(cluster.path(0)));
    let (mut dir, _) = DataDir::open(disk, &mut Tape::new(1), 1).unwrap();
    let removed = dir.identity().unwrap().member_id;
    dir.mark_removed().unwrap();
    dir.displace(removed, &[WAL_DIR, HISTORY_DIR]).unwrap();
    drop(dir);

    cluster.start(0);
    // A node would bootstrap before it handles the request to stop.
    cluster.stop(0);
    assert!(!cluster.path(0).join(WAL_DIR).exists());
}

#[test]
fn join_is_rejected_until_the_removed_members_hung_sync_has_ended() {
    let mut cluster = TestCluster::bootstrapped();
    cluster.grow(1);
    cluster.grow(2);
    cluster.put(2, "before", "x");
    let removed = cluster.id(2);
    cluster.gate(2).close("wal/");
    cluster.put_and_forget(0, "hung");
    cluster.wait_for("a sync to hang", || cluster.gate(2).has_blocked());
    cluster.wait_long_for("the removal", || {
        let view = cluster.handle(0).status().membership_index;
        // The call fails while the leader changes.
        drop(cluster.block_on(cluster.handle(0).member_remove(removed, Some(view))));
        cluster.handle(2).status().phase == Phase::Removed
    });
    let join = || {
        cluster.block_on(cluster.handle(2).join(Join {
            cluster_uuid: [7; 16],
            member_id: 777,
            seeds: cluster.peer_urls(0),
            displaces: Some(removed),
        }))
    };
    cluster.wait_long_for("the removed member to have ended", || {
        cluster.handle(2).status().members.is_empty()
    });
    let rejected = join().unwrap_err().to_string();
    assert!(
        rejected.contains("still waiting for the disk"),
        "{rejected}"
    );
    cluster.gate(2).open();
    cluster.wait_for("the join", || join().is_ok());
    assert_eq!(cluster.id(2), 777);
}
