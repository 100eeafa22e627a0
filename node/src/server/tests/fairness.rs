//! Tests that a client which floods the member leaves room for the others.

use super::grpc::{channel, put};
use super::limits::{metric, wait_for};
use super::{Served, http, service, service_with_clock};
use crate::client_host::Host;
use crate::service::budget::tests::ManualTimers;
use crate::service::{Client, Headroom, Password, Service, Terms, errors};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt, poll};
use quorate_kv::auth::AuthOp;
use quorate_kv::{Caller, Identity, Interval, Put, RangeRequest};
use quorate_member::testing::solo::Solo;
use quorate_member::{Limits, Serving};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const MIB: u64 = 1 << 20;

fn small(solo: &Solo) -> Arc<Service> {
    service(solo, None, |config| {
        config.limits = Limits::of_memory(256 * MIB);
        config.bcrypt_cost = 4;
    })
}

fn connect(service: &Arc<Service>, name: &str) -> Client {
    service.client(Caller {
        identity: Identity::Certificate(name.into()),
        address: None,
    })
}

/// Opens a watch on a new connection, and waits for its response to start.
async fn watch(served: &Served) -> TcpStream {
    let mut stream = TcpStream::connect(served.address()).await.unwrap();
    let request = b"GET /watch?prefix=k HTTP/1.1\r\nHost: x\r\n\r\n";
    stream.write_all(request).await.unwrap();
    stream.read_u8().await.unwrap();
    stream
}

#[tokio::test]
async fn leaked_watch_connections_make_room_and_the_oldest_stay() {
    let solo = Solo::joined();
    let service = small(&solo);
    let client = connect(&service, "writer");
    let served = Served::with_service(solo, service, |config| config.connections_max = 16);
    let mut leaked = Vec::new();
    for _ in 0..50 {
        leaked.push(watch(&served).await);
    }
    let evicted = metric(&served, "quorate_server_evicted_connections_total").await;
    assert_eq!(evicted, 51 - 16);
    assert_eq!(http::get(&served, "/livez").await.status, 200);
    let put = Put::new("k", "!");
    client.call(Terms::default()).put(put).await.unwrap();
    while leaked[0].read_u8().await.unwrap() != b'!' {}
}

#[tokio::test]
async fn requests_of_one_user_leave_room_for_many_of_another() {
    let solo = Solo::joined();
    solo.hold_reads.store(true, Ordering::Relaxed);
    let service = small(&solo);
    let flood = Vec::from_iter((0..20).map(|_| connect(&service, "flood")));
    let quiet = connect(&service, "quiet");
    let mut open = Vec::new();
    let mut headroom = Vec::new();
    let mut admitted = Vec::new();
    for client in flood.iter().chain([&quiet]) {
        let before = open.len();
        headroom.push(client.headroom());
        let rejection = loop {
            let request = RangeRequest::new(Interval::Key("k".into()));
            let mut read = Box::pin(client.call(Terms::default()).range(request, |_, _| ()));
            match poll!(&mut read) {
                std::task::Poll::Ready(result) => break result,
                std::task::Poll::Pending => open.push(read),
            }
        };
        assert_eq!(rejection, Err(errors::TOO_MANY_REQUESTS));
        admitted.push(open.len() - before);
    }
    assert_eq!([0, 19, 20].map(|at| admitted[at]), [1536, 8, 192]);
    let expected = [Headroom::Plenty, Headroom::Little, Headroom::Some];
    assert_eq!([0, 19, 20].map(|at| headroom[at]), expected);
    assert_eq!(
        metric_of(&service, "quorate_server_inflight_requests"),
        open.len()
    );
    open.clear();
    assert_eq!(metric_of(&service, "quorate_server_inflight_requests"), 0);
}

fn metric_of(service: &Service, name: &str) -> usize {
    let text = service.render_metrics();
    let value = text.lines().find_map(|line| line.strip_prefix(name));
    value.unwrap().trim().parse().unwrap()
}

#[tokio::test]
async fn small_write_is_applied_before_the_large_ones_that_wait() {
    let solo = Solo::joined();
    let service = small(&solo);
    let client = connect(&service, "apiserver");
    let call = client.call(Terms::default());
    let window = client.shares.writes.hold(1 << 20).unwrap();
    let large = |_| Box::pin(call.put(Put::new("large", vec![0; 60_000])));
    let mut large = Vec::from_iter((0..100).map(large));
    for write in &mut large {
        assert!(poll!(write).is_pending());
    }
    let (revision, _) = call.put(Put::new("small", "v")).await.unwrap();
    assert_eq!(revision.0, 2);
    drop(window);
    futures_util::future::try_join_all(large).await.unwrap();
}

#[tokio::test]
async fn queued_write_fails_only_after_a_timeout_in_which_none_is_applied() {
    let solo = Solo::joined();
    let expiry = tokio::sync::watch::Sender::new(0);
    let clock = Arc::new(ManualTimers(expiry.clone()));
    let service = service_with_clock(&solo, None, clock, |config| {
        config.limits = Limits::of_memory(256 * MIB);
    });
    let client = connect(&service, "writer");
    let call = client.call(Terms::default());

    let _window = client.shares.writes.hold(1 << 20).unwrap();
    let mut large = Box::pin(call.put(Put::new("large", vec![0; 60_000])));
    assert!(poll!(&mut large).is_pending());

    call.put(Put::new("small", "v")).await.unwrap();
    expiry.send_replace(0);
    assert!(poll!(&mut large).is_pending());

    expiry.send_replace(0);
    assert_eq!(large.await.err(), Some(errors::TOO_MANY_REQUESTS));
}

#[tokio::test]
async fn queued_write_keeps_waiting_while_its_member_is_cut_off() {
    let solo = Solo::joined();
    let client = connect(&small(&solo), "writer");
    let window = client.shares.writes.hold(1 << 20).unwrap();
    let put = Put::new("large", vec![0; 60_000]);
    let mut write = Box::pin(client.call(Terms::default()).put(put));
    assert!(poll!(&mut write).is_pending());

    solo.change(|status| status.serving = Serving::CutOff);
    assert!(poll!(&mut write).is_pending());
    drop(window);
    write.await.unwrap();
}

#[tokio::test]
async fn canceled_write_leaves_the_queue() {
    let solo = Solo::joined();
    let service = small(&solo);
    let window = connect(&service, "other").shares.writes.hold(2 << 20);
    let served = Served::with_service(solo, service, |_| {});
    let kv = quorate_api::client::kv(channel(served.address()).await);
    let inflight = "quorate_server_inflight_requests";
    let put = async || kv.clone().put(put(b"k", "v")).await.unwrap();
    tokio::select! {
        _ = put() => panic!("the window is full"),
        _ = wait_for(&served, inflight, |calls| calls == 1) => {}
    }
    wait_for(&served, inflight, |calls| calls == 0).await;
    assert_eq!(
        metric(&served, "quorate_server_refused_overload_total").await,
        0
    );
    drop(window);
    assert_eq!(put().await.into_inner().header.unwrap().revision, 2);
}

#[tokio::test]
async fn measured_memory_limits_streams_and_then_writes() {
    let solo = Solo::joined();
    let service = small(&solo);
    let client = connect(&service, "leaker");
    let admitted = async |resident_mib| {
        service.follow_memory(resident_mib * MIB);
        let streams = Vec::from_iter(std::iter::from_fn(|| client.admit_stream(true).ok()));
        assert!(client.admit_stream(false).is_ok(), "a lease can be renewed");
        let put = client.call(Terms::default()).put(Put::new("k", "v")).await;
        (streams.len(), put.err())
    };
    let normal = admitted(100).await;
    assert!(normal.0 > 1000 && normal.1.is_none(), "{normal:?}");
    assert_eq!(admitted(220).await, (64, None));
    assert_eq!(admitted(245).await.1, Some(errors::NO_SPACE));
    assert_eq!(metric_of(&service, "quorate_memory_pressure"), 2);
    assert_eq!(admitted(100).await, normal);
}

#[test]
fn ten_thousand_watchers_fit_into_the_unused_memory_of_one_gibibyte() {
    let solo = Solo::joined();
    let service = service(&solo, None, |config| {
        config.limits = Limits::of_memory(1024 * MIB);
    });
    let connections = &service.metrics().server.connections;

    let mut watchers = Vec::new();
    for number in 0..10_000 {
        if number % 1000 == 0 {
            service.follow_memory(20 * MIB + number as u64 * (60 << 10));
        }
        assert!(number < service.connections_max());
        connections.inc();
        let client = connect(&service, "fleet");
        watchers.push((client.admit_stream(true).unwrap(), client));
    }

    let fitting = |resident_mib| {
        service.follow_memory(resident_mib * MIB);
        service.connections_max()
    };
    assert_eq!([0, 850, 900].map(fitting), [10_000, 10_000, 819]);
}

#[tokio::test]
async fn borrowing_connections_are_closed_before_memory_is_critical() {
    let solo = Solo::joined();
    let service = small(&solo);
    let kept = |open, resident_mib| {
        service.metrics().server.connections.set(open);
        let mut shrink = Box::pin(service.connections_must_shrink());
        assert_eq!(shrink.as_mut().now_or_never(), None);
        service.follow_memory(resident_mib * MIB);
        shrink.now_or_never()
    };

    assert_eq!(kept(2000, 200), None);
    assert_eq!(kept(2000, 220), Some(819));
    assert_eq!(kept(819, 220), None);
    assert_eq!(kept(819, 245), Some(204));
}

/// Enables auth with a user `root` that has this password.
async fn enable_auth(client: &Client, password: &str) {
    let call = client.call(Terms::default());
    let hash = call.hash_password(Password::Plain(password.into())).await;
    let root = || "root".to_owned();
    let changes = [
        AuthOp::AddUser {
            user: root(),
            hash: hash.ok(),
        },
        AuthOp::GrantRole {
            user: root(),
            role: root(),
        },
        AuthOp::Enable,
    ];
    for change in changes {
        call.change_auth(change).await.unwrap();
    }
}

#[tokio::test]
async fn token_has_a_sign_that_etcd_rejects_and_works_without_it() {
    let solo = Solo::joined();
    let client = small(&solo).client(Caller::NODE);
    enable_auth(&client, "secret").await;

    let login = client.call(Terms::default());
    let (_, token) = login.authenticate("root", "secret".into()).await.unwrap();
    let (secret, index) = token.split_once(".+").unwrap();

    for token in [token.clone(), format!("{secret}.{index}")] {
        let user = client.with_token(token.as_bytes()).await;
        user.call(Terms::default()).users().await.unwrap();
    }
}

#[tokio::test]
async fn remembered_password_is_void_after_a_change() {
    let solo = Solo::joined();
    let client = small(&solo).client(Caller::NODE);
    let call = client.call(Terms::default());
    enable_auth(&client, "old").await;

    let accepts = async |text: &str| call.authenticate("root", text.into()).await.is_ok();
    for _ in 0..2 {
        assert!(accepts("old").await && !accepts("new").await);
    }
    let change = AuthOp::SetPassword {
        user: "root".into(),
        hash: call
            .hash_password(Password::Plain("new".into()))
            .await
            .unwrap(),
    };
    call.change_auth(change).await.unwrap();
    assert!(!accepts("old").await && accepts("new").await);
}

#[test]
fn stalled_handshakes_of_two_addresses_leave_turns_for_others() {
    let solo = Solo::joined();
    let service = small(&solo);
    let start = |last| {
        let host = Host::new([10, 0, 0, last]);
        service.admit_handshake(Some(host))
    };
    let stall = |last| Vec::from_iter(std::iter::from_fn(|| start(last).now_or_never()));
    let stalled = [1, 2].map(stall);
    assert_eq!(stalled.each_ref().map(Vec::len), [896, 112]);
    let mut waiting = Box::pin(start(1));
    assert!(waiting.as_mut().now_or_never().is_none());
    assert!(start(3).now_or_never().is_some());
    drop(stalled);
    assert!(waiting.now_or_never().is_some());
}

#[tokio::test]
async fn small_request_fits_while_large_ones_on_its_connection_are_rejected() {
    let solo = Solo::joined();
    let service = small(&solo);
    let other = connect(&service, "other");
    let _bodies = other
        .received
        .hold(service.limits().received_bytes)
        .unwrap();
    let served = Served::with_service(solo, service, |_| {});
    let kv = quorate_api::client::kv(channel(served.address()).await);
    let write = async |bytes| kv.clone().put(put(b"k", vec![0; bytes])).await;
    write(1).await.unwrap();
    let mut large = FuturesUnordered::from_iter((0..400).map(|_| write(50_000)));
    assert!(large.next().await.unwrap().is_err());
    futures_util::future::try_join_all((0..100).map(|_| write(1)))
        .await
        .unwrap();
}
