//! Tests clients that request a lot and read little. Their memory is bounded, and other clients are
//! still served.

use super::grpc::{channel, put};
use super::{Served, http, service};
use crate::server::runtime;
use ::http::Request;
use bytes::Bytes;
use h2::client::SendRequest;
use quorate_api::client;
use quorate_api::etcdserverpb as pb;
use quorate_kv::Caller;
use quorate_member::testing::solo::Solo;
use quorate_support::wait;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tonic::Code;

/// The size of the request budget and of the response budget in these tests.
const BYTES_MAX: usize = 8 << 20;

fn small() -> Served {
    let solo = Solo::joined();
    let service = service(&solo, None, |config| {
        config.limits.received_bytes = BYTES_MAX;
        config.limits.unsent_bytes = BYTES_MAX;
    });
    Served::with_service(solo, service, |_| {})
}

/// Opens an HTTP/2 connection with a receive window of `window` bytes per stream.
pub(super) async fn connect(served: &Served, window: u32) -> SendRequest<Bytes> {
    let stream = TcpStream::connect(served.address()).await.unwrap();
    let (client, connection) = h2::client::Builder::new()
        .initial_window_size(window)
        .handshake(stream)
        .await
        .unwrap();
    tokio::spawn(connection);
    client
}

fn call(method: &str) -> Request<()> {
    Request::post(format!("http://x/etcdserverpb.KV/{method}"))
        .header("content-type", "application/grpc")
        .body(())
        .unwrap()
}

pub(super) async fn metric(served: &Served, name: &str) -> usize {
    let text = http::get(served, "/metrics").await.body;
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    let value = line.unwrap_or_else(|| panic!("{name} is missing"));
    value.trim().parse().unwrap()
}

/// Polls a metric until `is_right` accepts its value, and returns that value.
pub(super) async fn wait_for(
    served: &Served,
    name: &str,
    is_right: impl Fn(usize) -> bool,
) -> usize {
    let mut value = 0;
    wait::until_async(name, Duration::from_secs(60), async || {
        value = metric(served, name).await;
        is_right(value)
    })
    .await
    .unwrap();
    value
}

const INFLIGHT: &str = "quorate_server_inflight_bytes";
const UNSENT: &str = "quorate_server_unsent_bytes";

#[tokio::test]
async fn partial_requests_are_bounded_and_do_not_block_other_clients() {
    let served = small();
    let mut hoarder = connect(&served, 65_535).await;
    // Each request announces 500 kB and stalls after 250 kB.
    let mut half = vec![0, 0, 7, 0xa1, 0x20];
    half.resize(250_000, 0);
    let half = Bytes::from(half);
    let mut open = Vec::new();
    for _ in 0..100 {
        hoarder = hoarder.ready().await.unwrap();
        let (answer, mut body) = hoarder.send_request(call("Put"), false).unwrap();
        body.send_data(half.clone(), false).unwrap();
        open.push((answer, body));
    }
    // A request beyond the memory budget is rejected or, on a slow machine, evicts a stalled one.
    let ended = wait::until_async("80 ended requests", Duration::from_secs(60), async || {
        let rejected = metric(&served, "quorate_server_refused_overload_total").await;
        rejected + metric(&served, "quorate_server_evictions_total").await >= 80
    });
    ended.await.unwrap();
    let held = metric(&served, INFLIGHT).await;
    assert!((250_000..=BYTES_MAX / 2).contains(&held), "{held}");
    // Other clients are still served, even if their request arrives in several pieces.
    let mut kv = client::kv(channel(served.address()).await);
    kv.put(put(b"k", vec![b'x'; 60_000])).await.unwrap();
    drop((hoarder, open));
    wait_for(&served, INFLIGHT, |held| held == 0).await;
}

#[tokio::test]
async fn unread_responses_stay_within_the_memory_budget() {
    let served = small();
    let mut kv = client::kv(channel(served.address()).await);
    for key in [&b"a0"[..], b"a1", b"a2", b"a3", b"a4", b"a5", b"a6", b"a7"] {
        kv.put(put(key, vec![b'x'; 60_000])).await.unwrap();
    }
    let mut slow = connect(&served, 0).await;
    let list = b"\0\0\0\0\x08\x0a\x02a0\x12\x02a9";
    let one = b"\0\0\0\0\x04\x0a\x02a0";
    let mut open = Vec::new();
    for _ in 0..100 {
        for request in [&list[..], one] {
            slow = slow.ready().await.unwrap();
            let (answer, mut body) = slow.send_request(call("Range"), false).unwrap();
            body.send_data(Bytes::copy_from_slice(request), true)
                .unwrap();
            open.push(answer);
        }
    }
    let made = wait_for(&served, UNSENT, |held| held >= BYTES_MAX / 4).await;
    assert!(made <= BYTES_MAX, "{made}");
    // In the meantime, another client can still list and write keys.
    let all = pb::RangeRequest {
        key: "a".into(),
        range_end: "b".into(),
        ..pb::RangeRequest::default()
    };
    assert_eq!(kv.range(all).await.unwrap().into_inner().kvs.len(), 8);
    kv.put(put(b"k", "v")).await.unwrap();
    let made = metric(&served, UNSENT).await;
    assert!(made <= BYTES_MAX, "{made}");
    drop((slow, open));
    wait_for(&served, UNSENT, |held| held == 0).await;
}

#[tokio::test]
async fn idle_connections_are_evicted_and_waiting_ones_are_kept() {
    let solo = Solo::joined();
    let service = service(&solo, None, |_| {});
    let served = Served::with_service(solo, service, |config| config.connections_max = 8);
    let hold = &served.solo.hold_reads;
    hold.store(true, std::sync::atomic::Ordering::Relaxed);
    let mut waiting = client::kv(channel(served.address()).await);
    let range = pb::RangeRequest {
        key: "k".into(),
        ..pb::RangeRequest::default()
    };
    let waits = tokio::spawn(async move { waiting.range(range).await });
    wait_for(&served, "quorate_server_inflight_requests", |open| {
        open == 1
    })
    .await;
    let mut idle = Vec::new();
    for _ in 0..50 {
        idle.push(connect(&served, 65_535).await);
    }
    // The connection limit is reached, but a new client is still served.
    assert_eq!(http::get(&served, "/version").await.status, 200);
    hold.store(false, std::sync::atomic::Ordering::Relaxed);
    waits.await.unwrap().unwrap();
    let open = metric(&served, "quorate_server_connections").await;
    assert!(open <= 8, "{open}");
}

#[test]
fn one_connection_cannot_occupy_all_blocking_threads() {
    let solo = Solo::joined();
    let service = service(&solo, None, |_| {});
    let busy = service.client(Caller::NODE);
    let other = service.client(Caller::NODE);
    let (release, released) = std::sync::mpsc::sync_channel::<()>(0);
    let released = Arc::new(parking_lot::Mutex::new(released));
    runtime().unwrap().block_on(async {
        let slow = (0..100).map(|_| {
            let released = Arc::clone(&released);
            busy.offload(move || {
                // Occupy the thread until the channel's sender is dropped.
                let _ = released.lock().recv();
                Ok(())
            })
        });
        let slow = futures_util::future::join_all(slow);
        let quick = async {
            tokio::task::yield_now().await;
            let quick = other.offload(|| Ok(7)).await;
            drop(release);
            quick
        };
        let both =
            tokio::time::timeout(Duration::from_secs(60), async { tokio::join!(slow, quick) });
        let (slow, quick) = both.await.expect("the other connection has its turn");
        assert_eq!((slow.len(), quick), (100, Ok(7)));
    });
}

fn gzipped(message: &[u8]) -> Vec<u8> {
    use std::io::Write as _;
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(message).unwrap();
    let packed = encoder.finish().unwrap();
    let len = u32::try_from(packed.len()).unwrap().to_be_bytes();
    [&[1], &len[..], &packed].concat()
}

#[tokio::test]
async fn gzip_requests_are_accepted_unless_oversized_or_corrupt() {
    let served = small();
    let gzip = [("grpc-encoding", "gzip")];
    let put = prost::Message::encode_to_vec(&put(b"k", vec![b'x'; 60_000]));
    let send = async |frame: &[u8]| {
        super::grpc::frames(&served, "/etcdserverpb.KV/Put", &gzip, &[frame]).await
    };
    assert_eq!(send(&gzipped(&put)).await, (0, String::new()));
    assert!(http::get(&served, "/key/k").await.body.contains("xxx"));
    let (code, message) = send(&gzipped(&vec![0; 50 << 20])).await;
    assert_eq!(code, Code::ResourceExhausted as i32, "{message}");
    assert!(
        message.contains("after decompression larger than max 589824"),
        "{message}"
    );
    let mut damaged = gzipped(&put);
    damaged[20] ^= 1;
    let (code, message) = send(&damaged).await;
    assert_eq!(code, Code::Internal as i32, "{message}");
    wait_for(&served, INFLIGHT, |held| held == 0).await;
}

#[tokio::test]
async fn client_can_finish_an_oversized_http_2_body_before_it_reads_the_error() {
    let served = small();
    let mut client = connect(&served, 65_535).await;
    for (request, status) in [
        (Request::put("http://localhost/key/k"), 413),
        (Request::post("http://localhost/v3/kv/put"), 429),
    ] {
        let (response, mut body) = client
            .send_request(request.body(()).unwrap(), false)
            .unwrap();

        // This is larger than the limit and any window, so the member has to read it.
        for _ in 0..500 {
            body.reserve_capacity(10_000);
            while body.capacity() < 10_000 {
                let grown = std::future::poll_fn(|task| body.poll_capacity(task)).await;
                grown.expect("the stream is open").unwrap();
            }
            body.send_data(vec![b' '; 10_000].into(), false).unwrap();
        }
        assert_eq!(response.await.unwrap().status(), status);
    }
}

#[tokio::test]
async fn transactions_nest_as_deep_as_in_etcd() {
    let served = small();
    let nested = |depth: usize| {
        let op = |request| pb::RequestOp {
            request: Some(request),
        };
        let innermost = pb::TxnRequest {
            success: vec![op(pb::request_op::Request::RequestPut(put(b"deep", "v")))],
            ..pb::TxnRequest::default()
        };
        (1..depth).fold(innermost, |inner, _| pb::TxnRequest {
            success: vec![op(pb::request_op::Request::RequestTxn(inner))],
            ..pb::TxnRequest::default()
        })
    };
    let send = async |depth| {
        let message = prost::Message::encode_to_vec(&nested(depth));
        let len = u32::try_from(message.len()).unwrap().to_be_bytes();
        let frame = [&[0], &len[..], &message].concat();
        super::grpc::frames(&served, "/etcdserverpb.KV/Txn", &[], &[&frame]).await
    };
    assert_eq!(send(128).await, (0, String::new()));
    assert_eq!(http::get(&served, "/key/deep").await.status, 200);
    let too_many = "etcdserver: too many operations in txn request".to_owned();
    for depth in [129, 130, 1000] {
        assert_eq!(
            send(depth).await,
            (Code::InvalidArgument as i32, too_many.clone())
        );
    }
}
