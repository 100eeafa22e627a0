//! etcd flags whose effect can be tested only in a running process.

use super::harness::{Cluster, http};
use super::shell::run;

fn restart(cluster: &mut Cluster, slot: usize, flags: &[&str]) {
    cluster.kill(slot);
    cluster.spawn_with(
        slot,
        &Vec::from_iter(flags.iter().map(|it| (*it).to_owned())),
    );
}

#[test]
fn wal_can_move_to_wal_dir_but_a_wiped_member_cannot_reuse_it() {
    let mut cluster = Cluster::start();
    run(&cluster, "quorate put a kept");
    let flag = format!("--wal-dir={}", cluster.dir.path().join("fast").display());
    restart(&mut cluster, 0, &[&flag]);
    assert_eq!(cluster.wait_exit(0), Some(1));
    assert!(cluster.log(0).contains("move that directory into"));
    run(&cluster, "mkdir fast; mv m0/wal fast");
    // The member must also find its moved WAL when it is restarted without `--wal-dir`.
    for flags in [&[&*flag][..], &[]] {
        restart(&mut cluster, 0, flags);
        cluster.wait_ready(&[0]);
    }
    assert!(!cluster.log(0).contains("damaged"), "{}", cluster.log(0));
    cluster.kill(0);
    run(&cluster, "rm -r m0");
    restart(&mut cluster, 0, &[&flag]);
    assert_eq!(cluster.wait_exit(0), Some(4));
}

#[test]
fn auto_tls_cluster_serves_each_url_according_to_its_scheme() {
    let mut cluster = Cluster::start();
    (0..3).for_each(|slot| cluster.kill(slot));
    run(&cluster, "rm -r m0 m1 m2; mkdir -m 755 m0");
    let base = cluster.port(0);
    let url = |slot: u16, offset: u16| format!("https://127.0.0.1:{}", base + 10 * slot + offset);
    let all = [0, 1, 2]
        .map(|slot| format!("m{slot}={}", url(slot, 1)))
        .join(",");
    for slot in 0..3 {
        let flags = [
            "--auto-tls".to_owned(),
            "--peer-auto-tls".to_owned(),
            format!(
                "--listen-client-urls={},{}",
                url(slot, 2),
                url(slot, 0).replace("https", "http")
            ),
            format!("--listen-metrics-urls={}", url(slot, 3)),
            format!("--listen-peer-urls={}", url(slot, 1)),
            format!("--initial-advertise-peer-urls={}", url(slot, 1)),
            format!("--initial-cluster={all}"),
            format!(
                "--wal-dir={}",
                cluster.dir.path().join(format!("w{slot}")).display()
            ),
        ];
        cluster.spawn_with(slot.into(), &flags);
    }
    cluster.wait_ready(&[0, 1, 2]);
    run(
        &cluster,
        &format!(
            "quorate put a 1 --insecure-skip-tls-verify --endpoints {}",
            url(0, 2)
        ),
    );
    for secure in [base + 2, base + 3] {
        assert!(
            http(secure, "GET", "/version", "")
                .unwrap()
                .1
                .contains("TLS only")
        );
    }
}
