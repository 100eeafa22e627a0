//! Tests snapshot export for etcd, restores from data directories, and their protection from etcd.
//! `cargo xtask compat round-trip` gives the same files to a real etcd.

use super::harness::{Cluster, http, wait_for};
use super::shell::run;
use quorate_support::keyspaces::Admin;
use serde_json::json;
use std::fs;

const STATUS: &str = "quorate snapshot status -o simple";

#[test]
fn snapshot_export_is_identical_from_cluster_file_directory_or_backup() {
    let archive = tempfile::tempdir().unwrap();
    let url = format!("file://{}", archive.path().display());
    let mut cluster = Cluster::start_with(&format!("--backup-url={url}"));
    run(
        &cluster,
        "quorate backup wait; quorate put a/1 x; quorate put a/2 y; quorate del a/ --prefix
         quorate compact 4; quorate put b z --lease $(quorate lease grant 600); quorate backup wait
         quorate snapshot save native; quorate snapshot export running",
    );
    let running = run(&cluster, "! quorate snapshot export no --from m0 2>&1");
    assert!(running.contains("in use"), "{running}");
    for line in ["native --from native", "m0/history/new --from m0"] {
        let itself = run(&cluster, &format!("! quorate snapshot export {line} 2>&1"));
        assert!(itself.contains("would change its source"), "{itself}");
    }
    (0..3).for_each(|slot| cluster.kill(slot));
    let expected = run(&cluster, &format!("{STATUS} native"));
    assert_eq!(run(&cluster, &format!("{STATUS} running")), expected);
    for source in ["native", "running", "m0", &url, "running --format quorate"] {
        let line = format!("quorate snapshot export it --from {source} >/dev/null; {STATUS} it");
        assert_eq!(run(&cluster, &line), expected, "{source}");
    }
    let earlier = format!(
        "quorate snapshot export it --from {url} --at 3 2>&1; quorate snapshot status it -o json"
    );
    let earlier = run(&cluster, &earlier);
    assert!(earlier.contains("may have seen revision 5"), "{earlier}");
    assert!(earlier.contains(r#""keys":2"#), "{earlier}");

    // Simulate a copy of a member that uses --wal-dir: it has a symlink to the original's WAL.
    let linked = "mkdir w; mv m0/wal w; ln -s $PWD/w/wal m0; ! quorate snapshot status m0 2>&1";
    assert!(run(&cluster, linked).contains("Set --source-wal-dir"));
    let given = run(&cluster, &format!("{STATUS} m0 --source-wal-dir w"));
    assert_eq!(given, expected);
    let mixed = "rm m1/member; mkdir -p m1/member/snap; ! quorate snapshot status m1 2>&1";
    assert!(run(&cluster, mixed).contains("etcd's data"));
}

#[test]
fn restoring_an_export_modified_by_etcd_gives_tenants_no_extra_access() {
    let mut cluster = Cluster::start_with("--bcrypt-cost=4");
    let admin = Admin::enable(cluster.endpoint(0)).unwrap();
    admin.add_keyspace("shop", json!({})).unwrap();
    let warning = run(
        &cluster,
        "quorate put a 1 --user shop:shop; quorate user grant-role shop root --user root:root
         quorate snapshot export etcd.db --user root:root 2>&1",
    );
    assert!(warning.contains("etcd has no keyspaces"), "{warning}");

    // Simulate a write by etcd: bbolt's next transaction has the ID 2, and uses the first meta
    // page.
    let path = cluster.dir.path().join("etcd.db");
    let mut file = fs::read(&path).unwrap();
    file[64] = 2;
    let fnv = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    let sum = file[16..72].iter().fold(0xcbf2_9ce4_8422_2325, fnv);
    file[72..80].copy_from_slice(&sum.to_le_bytes());
    fs::write(&path, &file[..file.len() - 32]).unwrap();
    for slot in 0..3 {
        cluster.kill(slot);
        let flags = cluster.identity(slot).join(" ");
        let restore =
            "quorate snapshot restore etcd.db --skip-hash-check --initial-cluster-token=a";
        run(&cluster, &format!("rm -r m{slot}; {restore} {flags}"));
        cluster.spawn(slot);
    }
    cluster.wait_ready(&[0, 1, 2]);
    let read = |user| format!("quorate get keyspaces/shop/a --user {user}:{user} 2>&1");
    assert_eq!(run(&cluster, &read("root")), "keyspaces/shop/a 1 ");
    assert!(run(&cluster, &format!("! {}", read("shop"))).contains("permission denied"));

    // Data from etcd forms a new cluster, which does not wait for the rollback window.
    wait_for("the feature level to rise", || {
        let status = run(&cluster, "quorate status -o json --user root:root");
        !status.contains(r#""feature_level":1"#)
    });
}

#[test]
fn finished_restore_stays_if_nothing_reads_its_output() {
    let cluster = Cluster::start();
    let script = "quorate snapshot save a.db >/dev/null
        quorate snapshot restore a.db --data-dir=new | true; test -d new";
    assert_eq!(run(&cluster, script), "");
}

#[test]
fn an_interrupted_export_leaves_no_file() {
    let cluster = Cluster::start();
    cluster.signal(0, "STOP");
    let script = format!(
        r#"mkdir to; "$0" snapshot export to/it --timeout 1m --endpoints {} &
        until ls to | grep -q saving; do sleep .05; done; kill $!; ! wait $!; ls -A to"#,
        cluster.endpoint(0)
    );
    assert_eq!(run(&cluster, &script), "");
}

#[test]
fn restore_from_a_data_directory_replays_the_wal_or_warns_if_missing() {
    let mut cluster = Cluster::start();
    let on_first = format!("--endpoints {}", cluster.endpoint(0));
    run(
        &cluster,
        &format!("quorate put a 1; quorate snapshot save flushed {on_first}"),
    );
    (0..3).for_each(|slot| cluster.kill(slot));
    run(&cluster, "cp -a m0/history early");
    (0..3).for_each(|slot| cluster.spawn(slot));
    cluster.wait_ready(&[0]);
    run(
        &cluster,
        &format!("quorate put b second {on_first}; quorate snapshot save flushed {on_first}"),
    );
    (0..3).for_each(|slot| cluster.kill(slot));
    let restore = "rm -rf new; quorate snapshot restore m0 --data-dir new 2>&1";

    // The write-ahead log replaces a damaged active segment.
    let damage =
        "cp -a m0 bad; printf X | dd of=bad/history/00000001.rev bs=1 seek=78 conv=notrunc";
    let repaired = run(
        &cluster,
        &format!("{damage}; {}", restore.replace("m0", "bad")),
    );
    assert!(repaired.contains("last revision in bad is 3"), "{repaired}");
    assert!(!repaired.contains("may be lost"), "{repaired}");

    // Without the write-ahead log, the batches before the damage remain.
    let damage = r#"rm -r bad; cp -a m0 bad; rm -r bad/wal; file=bad/history/00000001.rev
        at=$(grep -abo second $file | cut -d: -f1)
        printf X | dd of=$file bs=1 seek=$at conv=notrunc"#;
    let kept = run(
        &cluster,
        &format!("{damage}; {}", restore.replace("m0", "bad")),
    );
    assert!(kept.contains("last revision in bad is 2"), "{kept}");
    assert!(kept.contains("may be lost"), "{kept}");

    // Simulate copying a running member: the revision log's segments are older than its metadata.
    let replayed = run(&cluster, &format!("cp early/*.rev m0/history; {restore}"));
    assert!(replayed.contains("last revision in m0 is 3"), "{replayed}");
    assert!(!replayed.contains("may be lost"), "{replayed}");

    let before = run(&cluster, "rm -r m0/wal m0/identity*; cksum m0/history/*");
    let salvaged = run(&cluster, restore);
    assert!(salvaged.contains("last revision in m0 is 2"), "{salvaged}");
    assert!(
        salvaged.contains("write-ahead log is missing"),
        "{salvaged}"
    );
    assert_eq!(
        run(&cluster, "test -f new/member; cksum m0/history/*"),
        before
    );
}

#[test]
fn member_exits_if_etcds_member_directory_was_deleted_or_created() {
    let mut cluster = Cluster::start();
    run(&cluster, "test -f m0/member");
    let mut rejects = |script: &str, remedy: &str| {
        cluster.kill(0);
        run(&cluster, script);
        cluster.spawn(0);
        assert_eq!(cluster.wait_exit(0), Some(4));
        assert!(cluster.log(0).contains(remedy), "{}", cluster.log(0));
    };
    rejects("rm m0/member", "To wipe this member, delete everything");
    rejects("mkdir -p m0/member/snap", "To serve etcd's data");
    // Simulate a data directory of an older Quorate, which has no `member` or `member.txt` file.
    run(&cluster, "rm -r m0/member*");
    cluster.spawn(0);
    cluster.wait_ready(&[0]);

    let remove = format!(
        "test -f m0/member; quorate member remove m0 --endpoints {}",
        cluster.endpoint(0)
    );
    run(
        &cluster,
        &format!("until {remove} 2>said; do grep -q unhealthy said; sleep .2; done"),
    );
    assert_eq!(cluster.wait_exit(0), Some(0));
    cluster.spawn(0);
    assert_eq!(cluster.wait_exit(0), Some(4));
    assert!(cluster.log(0).contains("To join as a new member"));
}

#[test]
fn a_member_rejoins_at_a_new_address_and_receives_a_snapshot_there() {
    let mut cluster = Cluster::start_with("--snapshot-catchup-entries=1");
    cluster.kill(2);
    let url = cluster.peer_url(3);
    run(&cluster, "quorate put a 1; rm -r m2/history");
    let flags = [
        "listen-peer-urls=",
        "initial-advertise-peer-urls=",
        "initial-cluster=m2=",
    ];
    cluster.spawn_with(2, &flags.map(|flag| format!("--{flag}{url}")));
    wait_for("the key", || {
        http(cluster.port(2), "GET", "/key/a", "").is_ok_and(|(status, _)| status == 200)
    });
    wait_for("the advice", || cluster.log(0).contains("Store them with"));
}

#[test]
fn defragmenting_waits_until_the_space_is_free() {
    let cluster = Cluster::start();
    let sizes = run(
        &cluster,
        "for i in 1 2 3 4; do head -c 1000000 /dev/zero | quorate put a -; done; quorate compact 5
         quorate defrag; quorate status -o json",
    );
    let mut sizes = sizes.split(r#""db_size_bytes":"#).skip(1).peekable();
    assert!(sizes.peek().is_some());
    for size in sizes {
        let digits = size.split(',').next().unwrap();
        assert!(digits.parse::<u64>().unwrap() < 1_100_000, "{digits}");
    }
}

#[test]
fn defrag_frees_compacted_data_that_was_retained_for_the_backup() {
    let bucket = tempfile::tempdir().unwrap();
    let url = format!("file://{}/archive", bucket.path().display());
    let cluster = Cluster::start_with(&format!("--backup-url={url} --backup-interval=1h"));
    run(
        &cluster,
        "quorate backup wait; head -c 900000 /dev/urandom > value
         for n in 1 2 3 4 5 6; do quorate put k --value-file value; done
         quorate compact 7; quorate defrag --timeout 50s",
    );
    for slot in 0..3 {
        let (_, status) = http(cluster.port(slot), "GET", "/status", "").unwrap();
        let status: serde_json::Value = serde_json::from_str(&status).unwrap();
        assert!(
            status["db_size_bytes"].as_u64().unwrap() < 2_000_000,
            "{status}"
        );
    }
}
