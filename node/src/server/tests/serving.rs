//! Tests how the client port treats connections and calls in each serving state.

use super::grpc::{channel, put};
use super::{Served, http, service};
use bytes::{BufMut, Bytes};
use futures_util::stream::{self, Stream, StreamExt};
use h2::Reason;
use prost::Message;
use quorate_api::client;
use quorate_api::etcdserverpb as pb;
use quorate_member::testing::solo::Solo;
use quorate_member::{Phase, Serving};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

pub(super) const GO: &str = "grpc-go/1.83.0";

fn enter(served: &Served, state: Serving) {
    served.solo.change(|it| it.serving = state);
}

/// Sends one call on a new connection. Returns the reason if its stream is reset.
pub(super) async fn reset_of(
    served: &Served,
    agent: &str,
    method: &str,
    request: impl Message,
) -> Option<Reason> {
    let stream = TcpStream::connect(served.address()).await.unwrap();
    let (client, connection) = h2::client::handshake(stream).await.unwrap();
    tokio::spawn(connection);
    send(&client, agent, method, request).await
}

async fn send(
    client: &h2::client::SendRequest<Bytes>,
    agent: &str,
    method: &str,
    request: impl Message,
) -> Option<Reason> {
    let head = ::http::Request::post(format!("http://x/etcdserverpb.{method}"))
        .header("content-type", "application/grpc")
        .header("user-agent", agent);
    let mut client = client.clone().ready().await.unwrap();
    let (response, mut send) = client.send_request(head.body(()).unwrap(), false).unwrap();
    let mut frame = vec![0];
    frame.put_u32(request.encoded_len() as u32);
    request.encode(&mut frame).unwrap();
    send.send_data(frame.into(), true).unwrap();
    response.await.err().map(|error| error.reason().unwrap())
}

/// Opens a connection that waits for the server's half of the handshake, as gRPC libraries do.
async fn patient(served: &Served) -> TcpStream {
    let mut stream = TcpStream::connect(served.address()).await.unwrap();
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    stream.write_all(preface).await.unwrap();
    stream
}

fn read(serializable: bool) -> pb::RangeRequest {
    pb::RangeRequest {
        key: Bytes::from_static(b"a"),
        serializable,
        ..Default::default()
    }
}

fn watch() -> impl Stream<Item = pb::WatchRequest> {
    let create = pb::WatchCreateRequest {
        key: Bytes::from_static(b"a"),
        ..Default::default()
    };
    let request = pb::WatchRequest {
        request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)),
    };
    stream::iter([request]).chain(stream::pending())
}

#[tokio::test]
async fn cut_off_member_refuses_only_quorum_calls() {
    let served = Served::joined();
    enter(&served, Serving::CutOff);
    let refused = Some(Reason::REFUSED_STREAM);
    assert_eq!(
        reset_of(&served, GO, "KV/Put", put(b"a", "1")).await,
        refused
    );
    assert_eq!(
        reset_of(&served, GO, "KV/Range", read(false)).await,
        refused
    );
    assert_eq!(reset_of(&served, GO, "KV/Range", read(true)).await, None);
    let status = pb::StatusRequest::default();
    assert_eq!(
        reset_of(&served, GO, "Maintenance/Status", status).await,
        None
    );
    // These clients would not repeat the call.
    let python = "grpc-python/1.86.1 grpc-c/55.0.0 (linux; chttp2)";
    assert_eq!(
        reset_of(&served, python, "KV/Range", read(false)).await,
        None
    );
    assert_eq!(
        reset_of(&served, "tonic", "KV/Range", read(false)).await,
        None
    );
    let mut kv = client::kv(channel(served.address()).await);
    assert_eq!(kv.range(read(true)).await.unwrap().into_inner().count, 0);
}

#[tokio::test]
async fn member_that_is_about_to_be_removed_refuses_a_late_write() {
    for (phase, reset) in [
        (Phase::Joined, Some(Reason::REFUSED_STREAM)),
        (Phase::Stopping, None),
    ] {
        let served = Served::joined();
        served.solo.change(|it| it.phase = phase);
        enter(&served, Serving::Leaving);
        assert_eq!(reset_of(&served, GO, "KV/Put", put(b"a", "1")).await, reset);
        assert_eq!(reset_of(&served, GO, "KV/Range", read(true)).await, None);
    }
}

#[tokio::test]
async fn handshake_waits_while_the_member_is_behind_but_its_status_does_not() {
    let served = Served::joined();
    enter(&served, Serving::Behind);
    let mut waiting = patient(&served).await;
    let status = pb::StatusRequest::default();
    assert_eq!(
        reset_of(&served, GO, "Maintenance/Status", status).await,
        None
    );
    assert!(
        timeout(Duration::from_secs(1), waiting.read_u8())
            .await
            .is_err()
    );
    // A member that is cut off only delays the handshake.
    for state in [Serving::CutOff, Serving::Serving] {
        enter(&served, state);
        patient(&served).await.read_u8().await.unwrap();
    }
    waiting.read_u8().await.unwrap();
}

#[tokio::test]
async fn member_keeps_its_clients_if_redirecting_is_turned_off() {
    let solo = Solo::joined();
    let service = service(&solo, None, |_| {});
    let served = Served::with_service(solo, service, |it| it.redirects_clients = false);
    for state in [Serving::Starting, Serving::Behind, Serving::CutOff] {
        enter(&served, state);
        patient(&served).await.read_u8().await.unwrap();
        assert_eq!(reset_of(&served, GO, "KV/Put", put(b"a", "1")).await, None);
        assert_eq!(http::get(&served, "/readyz").await.status, 503);
    }
    enter(&served, Serving::Out);
    let reset = reset_of(&served, GO, "KV/Put", put(b"a", "2")).await;
    assert_eq!(reset, Some(Reason::REFUSED_STREAM));
    let mut kv = client::kv(channel(served.address()).await);
    let error = kv.put(put(b"a", "2")).await.unwrap_err();
    assert_eq!(error.code(), tonic::Code::Unavailable);
    let found = kv.range(read(true)).await.unwrap().into_inner();
    assert_eq!(found.kvs[0].value, "1");
}

#[tokio::test]
async fn member_that_is_behind_keeps_a_connection_until_it_needs_a_quorum() {
    let served = Served::joined();
    let stream = TcpStream::connect(served.address()).await.unwrap();
    let (client, connection) = h2::client::handshake(stream).await.unwrap();
    let mut closed = tokio::spawn(connection);
    assert_eq!(send(&client, GO, "KV/Range", read(true)).await, None);
    enter(&served, Serving::Behind);
    assert!(
        timeout(Duration::from_millis(500), &mut closed)
            .await
            .is_err()
    );
    assert_eq!(send(&client, GO, "KV/Range", read(false)).await, None);
    closed.await.unwrap().unwrap();
}

#[tokio::test]
async fn waiting_lock_call_outlasts_a_partition_and_leaves_before_a_removal() {
    let served = Served::joined();
    let service = service(&served.solo, None, |_| {});
    let client = service.client(quorate_kv::Caller::NODE);
    let lock = || {
        let call = client.call(Default::default());
        call.campaign(b"lock", quorate_kv::LeaseId(0), Bytes::new())
    };
    lock().await.unwrap();
    let mut waiter = std::pin::pin!(lock());
    for state in [Serving::Serving, Serving::CutOff, Serving::Behind] {
        enter(&served, state);
        assert!(
            timeout(Duration::from_millis(200), &mut waiter)
                .await
                .is_err()
        );
    }
    enter(&served, Serving::Leaving);
    assert_eq!(
        waiter.await.err(),
        Some(crate::service::errors::BEING_REMOVED)
    );
}

#[tokio::test]
async fn watch_ends_with_a_resumable_error_when_clients_must_move() {
    for state in [Serving::Behind, Serving::CutOff, Serving::Leaving] {
        let served = Served::joined();
        let mut watches = client::watch(channel(served.address()).await);
        let mut responses = watches.watch(watch()).await.unwrap().into_inner();
        assert!(responses.message().await.unwrap().unwrap().created);
        enter(&served, state);
        let error = responses.message().await.unwrap_err();
        assert_eq!(error.code(), tonic::Code::Unavailable, "{state:?}");
        assert!(error.message().contains("use another endpoint"), "{error}");
    }
}

#[tokio::test]
async fn watch_that_requires_a_leader_opens_during_an_election() {
    let solo = Solo::joined();
    let service = service(&solo, None, |it| it.election_ms = 3_600_000);
    let served = Served::with_service(solo, service, |_| {});
    served.solo.lose_leader();
    let mut request = tonic::Request::new(watch());
    let required = "true".parse().unwrap();
    request.metadata_mut().insert("hasleader", required);
    let mut watches = client::watch(channel(served.address()).await);
    let opened = timeout(Duration::from_secs(30), watches.watch(request)).await;
    let mut responses = opened.unwrap().unwrap().into_inner();
    assert!(responses.message().await.unwrap().unwrap().created);
}

#[tokio::test]
async fn only_a_serving_member_is_ready_and_every_member_is_live() {
    let served = Served::joined();
    for state in Serving::ALL {
        enter(&served, state);
        let ready = if state == Serving::Serving { 200 } else { 503 };
        for (path, expected) in [
            ("/readyz", ready),
            ("/health", ready),
            ("/livez", 200),
            ("/health?serializable=true", 200),
        ] {
            let status = http::get(&served, path).await.status;
            assert_eq!(status, expected, "{path} in {state:?}");
        }
    }
}
