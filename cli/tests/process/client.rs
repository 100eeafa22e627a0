//! The Rust client against real members: its connections, pages, logins and typed errors.

use super::harness::Cluster;
use super::partitions::{SHOP, pool};
use super::shell::run;
use quorate_api::client::{Client, ENDPOINTS_METADATA, KIND_METADATA, KeyRange, Kind, Options};
use quorate_api::etcdserverpb::{PutRequest, WatchCreateRequest};
use std::io::{Read as _, copy};
use std::iter::from_fn;
use std::net::{TcpListener, TcpStream};
use std::thread::spawn;
use std::time::Duration;
use tokio::sync::mpsc::{Receiver, channel};

const FILL: &str = r#"seq 2000 | sed 's/.*/{"key":"k\/&","value":"v"}/' | quorate import"#;

/// Listens on a free port, and returns the port and the connections that it accepts. They are
/// forwarded to `member`. Without one, nothing responds, as with a frozen process.
fn listen(member: Option<u16>) -> (u16, Receiver<TcpStream>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("bound").port();
    let (sender, accepted) = channel(1000);
    let clone = |stream: &TcpStream| stream.try_clone().expect("a handle");
    spawn(move || {
        for client in listener.incoming().flatten() {
            drop(sender.try_send(clone(&client)));
            let Some(port) = member else { continue };
            let member = TcpStream::connect(("127.0.0.1", port)).expect("the member serves");
            for (mut from, mut to) in [(clone(&client), clone(&member)), (member, client)] {
                to.set_nodelay(true).expect("an open socket");
                spawn(move || copy(&mut from, &mut to));
            }
        }
    });
    (port, accepted)
}

fn client(cluster: &Cluster) -> Client {
    let options = Options {
        endpoints: cluster.endpoints().split(',').map(str::to_owned).collect(),
        request_timeout: Duration::from_secs(60),
        ..Options::default()
    };
    Client::new(&options).expect("valid endpoints")
}

fn put(key: &str, bytes: usize) -> PutRequest {
    PutRequest {
        key: key.to_owned().into(),
        value: vec![b'v'; bytes].into(),
        ..PutRequest::default()
    }
}

#[test]
fn bulk_commands_use_one_connection_and_wait_for_a_frozen_member_once() {
    let cluster = Cluster::start();
    let (frozen, mut ignored) = listen(None);
    let (proxy, mut forwarded) = listen(Some(cluster.port(0)));
    let endpoints = format!("--endpoints=127.0.0.1:{frozen},127.0.0.1:{proxy}");
    for command in [FILL, "quorate export", "quorate put written once"] {
        run(&cluster, &format!("{command} {endpoints}"));
        assert_eq!(
            from_fn(|| forwarded.try_recv().ok()).count(),
            1,
            "{command}"
        );
        let [mut attempt] = Vec::from_iter(from_fn(|| ignored.try_recv().ok()))
            .try_into()
            .expect(command);
        let mut sent = Vec::new();
        drop(attempt.read_to_end(&mut sent));
        assert!(!sent.windows(7).any(|bytes| bytes == b"written"));
    }
}

#[tokio::test]
async fn scan_reads_one_revision_across_a_jump_in_value_size_and_a_killed_member() {
    let mut cluster = Cluster::start();
    run(&cluster, FILL);
    let client = client(&cluster);
    // In key order these 20 MiB follow many small values, so one page exceeds the size limit.
    for number in 0..20 {
        client
            .put(put(&format!("k/5000-{number}"), 1 << 20))
            .await
            .unwrap();
    }
    let mut scan = client.scan(&KeyRange::prefix(b"k/"), 0).await.unwrap();
    let mut keys = Vec::from_iter(scan.next().await.unwrap().map(|kv| kv.key));
    client.put(put("k/later", 1)).await.unwrap();
    cluster.kill(0);
    while let Some(kv) = scan.next().await.unwrap() {
        assert_eq!(kv.value.len() > 1, kv.key.starts_with(b"k/5000-"));
        keys.push(kv.key);
    }
    assert_eq!((keys.len(), scan.count().await.unwrap()), (2020, 2020));
    assert!(keys.is_sorted_by(|one, next| one < next));
}

#[tokio::test]
async fn client_renews_a_revoked_token_and_an_outdated_routing_table() {
    let ([first, _second], sh) = pool("");
    let shop = client(&first).with_login("shop", "shop");
    shop.put(put("a", 1)).await.unwrap();
    sh.ok("keyspace add shop --client=shop --context=b");
    sh.ok("keyspace route shop --partition=main=a --partition=orders=b:orders/");
    // Setting a password revokes the user's tokens, even if it is the same password.
    run(
        &first,
        "echo shop | quorate user passwd shop --user=root:root",
    );
    shop.put(put("orders/1", 1)).await.unwrap();
    assert_eq!(sh.words("list --context=b"), "keyspaces/shop/orders/1");

    let error = shop.without_routing().get(b"orders/1").await.unwrap_err();
    assert_eq!(error.kind(), Kind::WrongPartition);
    let status = error.status().unwrap();
    let metadata = |name| status.metadata().get(name).unwrap().to_str().unwrap();
    assert_eq!(metadata(KIND_METADATA), "wrong-partition");
    assert!(status.message().ends_with(metadata(ENDPOINTS_METADATA)));
}

#[tokio::test]
async fn scan_and_watch_fail_when_the_cluster_is_wiped_and_refilled() {
    let mut cluster = Cluster::start();
    run(&cluster, FILL);
    let client = client(&cluster);
    let all = KeyRange::prefix(b"k/");
    let request = WatchCreateRequest {
        key: all.key.clone(),
        range_end: all.range_end.clone(),
        ..WatchCreateRequest::default()
    };
    let mut watch = client.watch(request).await.unwrap();
    let mut scans = Vec::new();
    for keys_only in [false, true] {
        let mut scan = client.scan(&all, 0).await.unwrap();
        scan.keys_only = keys_only;
        scan.next().await.unwrap();
        scans.push(scan);
    }
    // The new cluster has the same ID, and starts at revision 1 again.
    (0..3).for_each(|slot| cluster.kill(slot));
    for slot in 0..3 {
        std::fs::remove_dir_all(cluster.data(slot)).unwrap();
        cluster.spawn(slot);
    }
    assert_eq!(watch.next().await.unwrap_err().kind(), Kind::Compacted);
    for number in 0..30 {
        client.put(put(&format!("k/{number}"), 1)).await.unwrap();
    }
    for mut scan in scans {
        let error = loop {
            match scan.next().await {
                Ok(next) => assert!(next.is_some(), "the scan ended without an error"),
                Err(error) => break error,
            }
        };
        assert_eq!(error.kind(), Kind::Compacted);
    }
}

#[test]
fn export_waits_for_the_rate_limit_of_its_keyspace() {
    let ([cluster, _other], sh) = pool("");
    run(&cluster, &format!("{} {SHOP}", FILL.replace("2000", "50")));
    sh.ok("keyspace set shop --requests-per-second=1");
    assert_eq!(sh.ok(&format!("export {SHOP}")).lines().count(), 51);
}
