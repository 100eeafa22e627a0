//! Tests members whose disks have gone back in time, which no checksum shows.

use super::cluster::TestCluster;
use crate::Phase;
use quorate_base::env::Disk;
use quorate_base::env::real::RealDisk;
use quorate_storage::Verdict;
use std::path::PathBuf;
use std::sync::Arc;

fn put(cluster: &TestCluster, slot: usize, value: &str) {
    cluster.wait_long_for("a write", || cluster.try_put(slot, "key", value));
}

/// Copies the directory of a running member, once its revision log has synced everything.
fn image_of(cluster: &TestCluster, slot: usize) -> PathBuf {
    cluster.current_value(slot, "key");
    cluster.wait_long_for("a sync", || {
        let reader = cluster.handle(slot).reader().unwrap();
        reader.log().durable().1 >= reader.revision().0.cast_unsigned()
    });
    cluster.copy_of(slot)
}

#[test]
fn n5_follower_on_an_old_image_catches_up_under_the_same_leader() {
    let mut cluster = TestCluster::of_static(3);
    let leader = cluster.await_leader();
    let victim = (leader + 1) % 3;
    put(&cluster, leader, "old");
    let image = image_of(&cluster, victim);
    put(&cluster, victim, "new");

    cluster.stop(victim);
    cluster.restore(victim, &image);
    cluster.start(victim);
    assert_eq!(cluster.current_value(victim, "key").as_deref(), Some("new"));

    cluster.await_whole(victim);
    cluster.kill((leader + 2) % 3);
    put(&cluster, victim, "with its vote");
}

#[test]
fn n5_state_that_is_ahead_of_the_log_is_reported_and_repaired() {
    let mut cluster = TestCluster::of_static(3);
    let leader = cluster.await_leader();
    let victim = (leader + 1) % 3;
    put(&cluster, leader, "old");
    let image = image_of(&cluster, victim);
    // The image of the log also lacks the latest term.
    cluster.stop(leader);
    cluster.start(leader);
    put(&cluster, victim, "new");

    cluster.stop(victim);
    let wal = cluster.dir(victim).join("wal");
    std::fs::remove_dir_all(&wal).unwrap();
    std::fs::rename(image.join("wal"), wal).unwrap();

    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(cluster.dir(victim)));
    let report = crate::inspect(&disk).unwrap();
    assert_eq!((report.verdict, &report.refused), (Verdict::Corrupt, &None));
    assert!(
        report.to_string().contains("fetches its lost entries"),
        "{report}"
    );

    cluster.start(victim);
    assert_eq!(cluster.current_value(victim, "key").as_deref(), Some("new"));
}

#[test]
fn member_with_another_history_than_the_quorum_stops_and_keeps_its_data() {
    let mut cluster = TestCluster::of_static(3);
    put(&cluster, 0, "first");
    let images = [0, 1].map(|slot| image_of(&cluster, slot));
    (0..20).for_each(|_| put(&cluster, 2, "lost"));

    (0..3).for_each(|slot| cluster.kill(slot));
    for (slot, image) in images.iter().enumerate() {
        cluster.restore(slot, image);
        cluster.start(slot);
    }
    put(&cluster, 0, "new");

    for _ in 0..2 {
        cluster.start(2);
        cluster.wait_long_for("the member to stop", || {
            cluster.handle(2).status().phase == Phase::Stale
        });
        assert!(cluster.handle(2).damage().unwrap().is_diverged);
        assert!(cluster.handle(2).reader().is_none());
        cluster.stop(2);
    }

    put(&cluster, 1, "newer");
    let segment = std::fs::read(cluster.dir(2).join("wal/00000001.wal")).unwrap();
    assert!(segment.windows(4).filter(|it| it == b"lost").count() >= 20);
}
