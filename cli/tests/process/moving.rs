//! Moves data to another cluster, and a member to other addresses. `cargo xtask compat moving`
//! tests the same data migration from a real etcd.

use super::harness::{Cluster, http, wait_for, wait_serving};
use super::shell::run;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixStream;

#[test]
fn restored_cluster_ignores_members_from_before_the_restore() {
    let mut cluster = Cluster::start();
    run(
        &cluster,
        "quorate put a saved; quorate snapshot save backup; quorate put a later",
    );
    let restore = |cluster: &mut Cluster, slot, token| {
        cluster.kill(slot);
        let flags = cluster.identity(slot).join(" ");
        let restore = format!("quorate snapshot restore backup {flags}");
        assert!(run(cluster, &format!("rm -r m{slot}; ! {restore} 2>&1")).contains("new value"));
        run(
            cluster,
            &format!("{restore} --initial-cluster-token={token}"),
        );
        cluster.spawn(slot);
    };
    let mut highest = 1_000_000_000;
    for token in ["first", "second"] {
        restore(&mut cluster, 0, token);
        restore(&mut cluster, 1, token);
        cluster.wait_ready(&[0, 1]);
        assert!(run(&cluster, "quorate put b new; quorate get a").contains("saved"));
        assert!(run(&cluster, "! quorate watch a --rev 4 2>&1").contains("compacted"));
        restore(&mut cluster, 2, token);
        cluster.wait_ready(&[2]);
        let written: serde_json::Value =
            serde_json::from_str(&run(&cluster, "quorate get b -o json")).unwrap();
        let revision = written["header"]["revision"].as_u64().unwrap();
        assert!(
            revision > std::mem::replace(&mut highest, revision),
            "a second restore must not repeat revisions"
        );
        assert_eq!(
            run(&cluster, "quorate hashkv")
                .matches(&revision.to_string())
                .count(),
            3
        );
    }
}

#[test]
fn restore_accepts_the_flags_of_etcdutl() {
    let mut cluster = Cluster::start();
    run(
        &cluster,
        "quorate put a saved; quorate snapshot save backup",
    );
    for slot in 0..3 {
        cluster.kill(slot);
    }
    let wal_dir = |slot| format!("--wal-dir={}/wal{slot}", cluster.dir.path().display());
    let wal_dirs = [0, 1, 2].map(wal_dir);
    for (slot, wal_dir) in wal_dirs.into_iter().enumerate() {
        let flags = cluster.identity(slot).join(" ");
        run(
            &cluster,
            &format!(
                "rm -r m{slot} && quorate snapshot restore backup {flags} {wal_dir} -w json \
                 --initial-cluster-token=new --skip-hash-check=true --bump-revision=100 \
                 --mark-compacted && test -f wal{slot}/wal/vote"
            ),
        );
        cluster.spawn_with(slot, &[wal_dir]);
    }
    cluster.wait_ready(&[0, 1, 2]);
    let read = run(&cluster, "quorate get a --at 102");
    assert_eq!(read, "a saved ");
}

#[test]
fn last_member_serves_a_snapshot_and_resumes_with_force_new_cluster() {
    let mut cluster = Cluster::start();
    run(&cluster, "quorate put a kept");
    cluster.kill(1);
    cluster.kill(2);
    let saved = run(
        &cluster,
        "quorate snapshot save backup; quorate snapshot status backup -o json",
    );
    assert!(saved.contains(r#""keys":1"#), "{saved}");
    cluster.kill(0);
    cluster.spawn_with(0, &["--force-new-cluster".to_owned()]);
    cluster.wait_ready(&[0]);
    assert!(run(&cluster, "quorate put b new; quorate get a").contains("kept"));
}

#[test]
fn snapshot_corrupted_in_transit_leaves_no_file() {
    let cluster = Cluster::start();
    run(&cluster, "quorate put a $(printf %09999d 0 | tr 0 x)");
    let relay = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = relay.local_addr().unwrap();
    let port = cluster.port(0);
    std::thread::spawn(move || -> std::io::Result<()> {
        let (mut client, _) = relay.accept()?;
        let mut member = TcpStream::connect(("127.0.0.1", port))?;
        let mut from = client.try_clone()?;
        let mut to = member.try_clone()?;
        std::thread::spawn(move || std::io::copy(&mut from, &mut to));
        let mut buffer = [0; 4096];
        while let len @ 1.. = member.read(&mut buffer)? {
            if let Some(at) = buffer[..len].windows(8).position(|it| it == b"xxxxxxxx") {
                buffer[at] = b'y';
            }
            client.write_all(&buffer[..len])?;
        }
        Ok(())
    });
    let save = format!("mkdir to; ! quorate snapshot save to/it --endpoints {address} 2>&1");
    let said = run(&cluster, &save);
    assert!(said.contains("does not match its checksum"), "{said}");
    assert_eq!(run(&cluster, "ls -A to").trim(), "");
}

#[test]
fn interrupted_migration_resumes_and_keeps_keys_of_other_clients() {
    let old = Cluster::start();
    let new = Cluster::start();
    let migrate = format!("quorate migrate --from 127.0.0.1:{}", old.port(0));
    let refused = || run(&new, &format!("! {migrate} --finish 2>&1"));
    let itself = run(&new, "! quorate migrate --from $QUORATE_ENDPOINTS 2>&1");
    assert!(itself.contains("the target itself"), "{itself}");
    run(&old, "quorate put a 1; quorate put b 1; quorate put z 1");
    copy_and_kill(&old, &new);
    run(
        &old,
        "quorate del a; quorate del z; quorate put b 2 --lease $(quorate lease grant 600)",
    );
    run(&new, "quorate put mine 1");
    assert!(refused().contains(r#"key "mine""#));
    run(&new, &format!("quorate del mine; {migrate} --finish"));
    let all = "quorate get '' --prefix; quorate lease list";
    assert_eq!(run(&new, all), run(&old, all));
    assert!(refused().contains("the target is in use"));
    let resumed = run(&new, "! quorate watch b --rev 8 2>&1");
    assert!(resumed.contains("compacted"), "{resumed}");
    let key: serde_json::Value = serde_json::from_str(&run(&new, "quorate get b -o json")).unwrap();
    let revision = key["kvs"][0]["mod_revision"].as_i64().unwrap();
    assert!(
        (1_000_000_000..100_000_000_000_000).contains(&revision),
        "{key}"
    );
}

#[test]
fn clients_are_served_on_a_unix_socket_and_on_an_http_only_port() {
    let mut cluster = Cluster::start();
    let socket = cluster.dir.path().join("socket");
    let port = cluster.port(0);
    // Start twice, so that the second start must replace the socket file left by the first.
    for _ in 0..2 {
        cluster.kill(0);
        cluster.spawn_with(
            0,
            &[format!("--listen-client-urls=unix://{}", socket.display())],
        );
        wait_for("the socket", || UnixStream::connect(&socket).is_ok());
        let mut stream = UnixStream::connect(&socket).unwrap();
        stream.write_all(b"GET /version HTTP/1.0\r\n\r\n").unwrap();
        assert!(
            std::io::read_to_string(stream)
                .unwrap()
                .contains("etcdserver")
        );
        let get = format!("quorate list a --endpoints unix://{}", socket.display());
        run(&cluster, &get);
    }
    cluster.kill(0);
    cluster.spawn_with(
        0,
        &[format!(
            "--listen-client-http-urls=http://127.0.0.1:{}",
            port + 5
        )],
    );
    wait_serving(port + 5);
    assert!(
        http(port, "GET", "/version", "")
            .unwrap()
            .1
            .contains("gRPC only")
    );
    run(
        &cluster,
        &format!("quorate status --endpoints 127.0.0.1:{port}"),
    );
    wait_for("the line that etcd's harnesses wait for", || {
        cluster.log(0).contains("ready to serve client requests")
    });
}

#[test]
fn migrate_rejects_a_wiped_source_and_keeps_the_copied_keys() {
    let mut old = Cluster::start();
    let new = Cluster::start();
    run(&old, "quorate put a precious");
    copy_and_kill(&old, &new);
    (0..3).for_each(|slot| old.kill(slot));
    run(&old, "rm -r m0 m1 m2");
    (0..3).for_each(|slot| old.spawn(slot));
    let refused = run(
        &new,
        &format!(
            "! quorate migrate --from 127.0.0.1:{} --finish 2>&1",
            old.port(0)
        ),
    );
    assert!(refused.contains("has decreased"), "{refused}");
    assert!(run(&new, "quorate get a").contains("precious"));
}

fn copy_and_kill(old: &Cluster, new: &Cluster) {
    let migrate = format!(
        r#""$0" migrate --timeout 30s --from 127.0.0.1:{}"#,
        old.port(0)
    );
    run(
        new,
        &format!("mkfifo said; {migrate} >said & read -r copied <said; kill -9 $! || true; wait"),
    );
}
