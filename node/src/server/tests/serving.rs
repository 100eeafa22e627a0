//! Tests how the client port treats connections and calls in each serving state.

use super::grpc::{channel, put};
use super::{DESCRIPTORS, Served, http, service};
use crate::config::NodeConfig;
use crate::server::conn::hold::must_move;
use crate::server::conn::route::Route;
use crate::server::{Config, Context};
use crate::service::{Client, Terms, Watch, WatchPayload, WatchResponse, WatchStream, errors};
use bytes::{BufMut, Bytes};
use futures_util::FutureExt;
use futures_util::stream::{self, Stream, StreamExt};
use h2::Reason;
use h2::client::SendRequest;
use prost::Message;
use quorate_api::client;
use quorate_api::etcdserverpb as pb;
use quorate_api::etcdserverpb::watch_request::RequestUnion;
use quorate_kv::{Interval, Revision};
use quorate_member::testing::solo::Solo;
use quorate_member::tls::Ports;
use quorate_member::{CatchUp, Serving};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::Streaming;
use tonic::transport::Endpoint;

fn enter(served: &Served, state: Serving) {
    served.solo.change(|it| it.serving = state);
}

/// The sending half of a connection, and the address that its requests name.
struct Sender {
    requests: SendRequest<Bytes>,
    authority: String,
}

/// Opens a connection without waiting for the server. The task ends when the connection closes.
async fn connect(served: &Served) -> (Sender, JoinHandle<Result<(), h2::Error>>) {
    let stream = TcpStream::connect(served.address()).await.unwrap();
    let (requests, connection) = h2::client::handshake(stream).await.unwrap();
    let sender = Sender {
        requests,
        authority: served.address().to_string(),
    };
    (sender, tokio::spawn(connection))
}

async fn stays_open<T>(connection: &mut JoinHandle<T>) -> bool {
    let closed = timeout(Duration::from_millis(300), connection).await;
    closed.is_err()
}

/// Sends one call as etcd's Go client does. Returns the reason if its stream is reset.
async fn send(client: &Sender, method: &str, request: impl Message) -> Option<Reason> {
    let head = ::http::Request::post(format!("http://{}/etcdserverpb.{method}", client.authority))
        .header("content-type", "application/grpc")
        .header("user-agent", "grpc-go/1.83.0");
    let mut client = client.requests.clone().ready().await.unwrap();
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
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    stream::iter([request]).chain(stream::pending())
}

async fn open_watch(served: &Served, needs_leader: bool) -> Streaming<pb::WatchResponse> {
    let mut request = tonic::Request::new(watch());
    if needs_leader {
        let required = "true".parse().unwrap();
        request.metadata_mut().insert("hasleader", required);
    }

    let mut watches = client::watch(channel(served.address()).await);
    let mut responses = watches.watch(request).await.unwrap().into_inner();
    assert!(responses.message().await.unwrap().unwrap().created);
    responses
}

#[tokio::test]
async fn no_call_is_refused_in_any_state() {
    let served = Served::joined();
    for state in Serving::ALL {
        enter(&served, state);
        let (client, _) = connect(&served).await;
        assert_eq!(send(&client, "KV/Put", put(b"a", "1")).await, None);
    }
}

#[tokio::test]
async fn handshake_waits_only_while_the_member_cannot_serve_at_all() {
    let served = Served::joined();
    enter(&served, Serving::Starting);
    let mut waiting = patient(&served).await;
    let (client, _) = connect(&served).await;
    let status = pb::StatusRequest::default();
    assert_eq!(send(&client, "Maintenance/Status", status).await, None);
    let waited = timeout(Duration::from_secs(1), waiting.read_u8()).await;
    assert!(waited.is_err());

    // In these states the handshake is only delayed, because the client may have no other endpoint.
    for state in [Serving::Behind, Serving::CutOff, Serving::Out] {
        enter(&served, state);
        patient(&served).await.read_u8().await.unwrap();
    }
    waiting.read_u8().await.unwrap();

    served.solo.change(|it| it.resources.sheds_clients = true);
    let mut waiting = patient(&served).await;
    let waited = timeout(Duration::from_secs(1), waiting.read_u8()).await;
    assert!(waited.is_err());
}

#[tokio::test]
async fn member_keeps_its_clients_if_redirecting_is_turned_off() {
    let solo = Solo::joined();
    let service = service(&solo, None, |_| {});
    let served = Served::with_service(solo, service, |it| it.redirects_clients = false);
    let (client, mut connection) = connect(&served).await;
    for state in [Serving::Starting, Serving::Behind, Serving::CutOff] {
        enter(&served, state);
        patient(&served).await.read_u8().await.unwrap();
        assert_eq!(send(&client, "KV/Put", put(b"a", "1")).await, None);
        assert!(stays_open(&mut connection).await);
        assert_eq!(http::get(&served, "/readyz").await.status, 503);
    }

    served.solo.change(|it| it.resources.sheds_clients = true);
    enter(&served, Serving::Out);
    connection.await.unwrap().unwrap();
    let mut kv = client::kv(channel(served.address()).await);
    let error = kv.put(put(b"a", "2")).await.unwrap_err();
    assert_eq!(error.code(), tonic::Code::Unavailable);
    let found = kv.range(read(true)).await.unwrap().into_inner();
    assert_eq!(found.kvs[0].value, "1");
}

#[test]
fn connection_moves_if_the_state_changes_during_its_first_request() {
    let solo = Solo::joined();
    let config = Config::of(&NodeConfig::managed("solo", "unused"), DESCRIPTORS);
    let service = service(&solo, None, |_| {});
    let context = Context::new(config, service, Ports::default(), CancellationToken::new());
    let route = Route::default();

    let earlier = must_move(&context, &route, CancellationToken::new());
    solo.change(|it| it.serving = Serving::Out);
    let later = must_move(&context, &route, CancellationToken::new());

    assert_eq!(earlier.now_or_never(), Some(()));
    assert_eq!(later.now_or_never(), None);
}

#[tokio::test]
async fn slow_member_keeps_a_connection_until_it_needs_a_quorum() {
    for state in [Serving::Behind, Serving::CutOff] {
        let served = Served::joined();
        let (old, mut old_connection) = connect(&served).await;
        assert_eq!(send(&old, "KV/Range", read(true)).await, None);
        enter(&served, state);
        assert!(stays_open(&mut old_connection).await);

        for (client, connection) in [(old, old_connection), connect(&served).await] {
            assert_eq!(send(&client, "KV/Range", read(false)).await, None);
            connection.await.unwrap().unwrap();
        }
    }
}

#[tokio::test]
async fn client_of_a_balancer_stays_from_a_lost_quorum_until_the_member_serves() {
    for first in [Serving::CutOff, Serving::NoQuorum] {
        let served = Served::joined();
        let (mut client, mut connection) = connect(&served).await;
        client.authority = "balancer:2379".to_owned();

        for state in [Serving::Serving, first, Serving::Behind, Serving::Serving] {
            enter(&served, state);
            assert_eq!(send(&client, "KV/Range", read(false)).await, None);
            assert!(stays_open(&mut connection).await, "{first:?}, {state:?}");
        }

        enter(&served, Serving::Behind);
        connection.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn member_with_a_full_volume_sends_clients_away_and_serves_those_that_return() {
    let served = Served::joined();
    let mut responses = open_watch(&served, false).await;
    let (client, connection) = connect(&served).await;
    assert_eq!(send(&client, "KV/Range", read(true)).await, None);

    served.solo.volume.set_full(true);
    served.solo.change(|status| {
        status.resources.others_have_space = true;
        status.resources.is_full = true;
        status.serving = Serving::Out;
    });
    connection.await.unwrap().unwrap();
    let ready = http::get(&served, "/readyz?verbose").await;
    assert_eq!(ready.status, 503);

    while !served.solo.handle.volume().is_short() {
        tokio::task::yield_now().await;
    }
    let mut kv = client::kv(channel(served.address()).await);
    kv.put(put(b"a", "1")).await.unwrap();
    assert_eq!(responses.message().await.unwrap().unwrap().events.len(), 1);

    served
        .solo
        .change(|it| it.resources.others_have_space = false);
    let error = kv.put(put(b"a", "2")).await.unwrap_err();
    assert_eq!(error.code(), tonic::Code::ResourceExhausted);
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
    assert_eq!(waiter.await.err(), Some(errors::BEING_REMOVED));
}

#[tokio::test]
async fn watch_stays_open_unless_it_requires_a_leader_and_has_lacked_one_for_long() {
    let solo = Solo::joined();
    let service = service(&solo, None, |it| it.election_ms = 50);
    let served = Served::with_service(solo, service, |_| {});
    let mut plain = open_watch(&served, false).await;
    let mut strict = open_watch(&served, true).await;

    for state in [Serving::Behind, Serving::CutOff] {
        enter(&served, state);
        let waited = timeout(Duration::from_millis(300), strict.message()).await;
        assert!(waited.is_err());
    }

    served.solo.lose_leader();
    assert!(strict.message().await.unwrap().unwrap().events.is_empty());
    let error = strict.message().await.unwrap_err();
    assert_eq!(error.message(), errors::CUT_OFF.message);

    let mut kv = client::kv(channel(served.address()).await);
    kv.put(put(b"a", "1")).await.unwrap();
    assert_eq!(plain.message().await.unwrap().unwrap().events.len(), 1);
}

#[tokio::test]
async fn keep_alive_stream_that_requires_a_leader_ends_when_the_member_is_cut_off() {
    let served = Served::joined();
    let mut leases = client::lease(channel(served.address()).await);
    let requests = || stream::pending::<pb::LeaseKeepAliveRequest>();
    let mut plain = leases.lease_keep_alive(requests()).await.unwrap();
    let strict = leases.lease_keep_alive(client::requiring_leader(requests()));
    let mut strict = strict.await.unwrap();

    let balancer = Endpoint::from_shared(format!("http://{}", served.address())).unwrap();
    let balancer = balancer.origin("http://balancer:2379".parse().unwrap());
    let mut leases = client::lease(balancer.connect().await.unwrap());
    let balanced = leases.lease_keep_alive(client::requiring_leader(requests()));
    let mut balanced = balanced.await.unwrap();

    enter(&served, Serving::CutOff);
    let error = strict.get_mut().message().await.unwrap_err();
    assert_eq!(error.message(), errors::CUT_OFF.message);
    for stream in [&mut plain, &mut balanced] {
        let waited = timeout(Duration::from_millis(300), stream.get_mut().message()).await;
        assert!(waited.is_err());
    }
}

#[tokio::test]
async fn quiet_watch_learns_its_revision_before_it_ends() {
    let endings: [fn(&Served); 2] = [
        |served| enter(served, Serving::Leaving),
        |served| served.shutdown.cancel(),
    ];
    for end in endings {
        let served = Served::joined();
        let mut responses = open_watch(&served, false).await;
        let mut kv = client::kv(channel(served.address()).await);
        let written = kv.put(put(b"other", "1")).await.unwrap().into_inner();
        let revision = written.header.unwrap().revision;
        await_dispatch(&served, revision).await;

        end(&served);
        let progress = responses.message().await.unwrap().unwrap();
        assert_eq!(progress.header.unwrap().revision, revision);
        assert!(progress.events.is_empty() && !progress.canceled);
        let error = responses.message().await.unwrap_err();
        assert_eq!(error.code(), tonic::Code::Unavailable);
    }
}

/// Writes revisions 2 to 11, and returns a watch that has replayed only the first part of them.
async fn replay_first_part(solo: &Solo) -> (Client, WatchStream, WatchResponse) {
    let service = service(solo, None, |it| it.whole_bytes_max = 5000);
    let client = service.client(quorate_kv::Caller::NODE);
    let call = client.call(Terms::default());
    for _ in 0..10 {
        let put = quorate_kv::Put {
            key: "a".into(),
            value: vec![0; 2000].into(),
            ..Default::default()
        };
        call.put(put).await.unwrap();
    }

    let watch = Watch {
        start: Revision(2),
        ..Watch::new(Interval::Key("a".into()))
    };
    let stream = call.watch_one(watch).await.unwrap();
    assert!(stream.next().await.unwrap()[0].events().is_empty());
    let first_part = stream.next().await.unwrap().remove(0);
    (client, stream, first_part)
}

#[tokio::test]
async fn no_watch_response_names_a_revision_whose_events_are_unsent() {
    let solo = Solo::joined();
    let (_client, stream, first_part) = replay_first_part(&solo).await;
    let last_sent = first_part.events().last().unwrap().event.kv.mod_revision;
    assert!(last_sent < Revision(11), "the replay has several parts");
    assert_eq!(first_part.revision, last_sent);

    stream.end(errors::STOPPED);
    let progress = stream.next().await.unwrap().remove(0);
    assert!(matches!(progress.news, WatchPayload::Progress));
    assert_eq!(progress.revision, last_sent);
    assert_eq!(stream.next().await.unwrap_err(), errors::STOPPED);
}

#[tokio::test]
async fn watcher_is_not_canceled_if_its_stream_ends_during_a_compacted_read() {
    let solo = Solo::joined();
    let (client, stream, first_part) = replay_first_part(&solo).await;
    let compact = quorate_kv::Compact {
        revision: Revision(11),
        physical: false,
    };
    client
        .call(Terms::default())
        .compact(compact)
        .await
        .unwrap();

    // Without a free thread, the replay waits just before its read.
    let threads = Vec::from_iter(std::iter::from_fn(|| client.shares.threads.hold(1)));
    let mut next = std::pin::pin!(stream.next());
    assert!(next.as_mut().now_or_never().is_none());
    stream.end(errors::STOPPED);
    drop(threads);

    let responses = next.await.unwrap();
    assert_eq!(responses.len(), 1);
    assert!(matches!(responses[0].news, WatchPayload::Progress));
    assert_eq!(responses[0].revision, first_part.revision);
    assert_eq!(stream.next().await.unwrap_err(), errors::STOPPED);
}

/// Waits until the watchers have been given this revision, which a progress response shows.
async fn await_dispatch(served: &Served, revision: i64) {
    let progress = pb::WatchRequest {
        request_union: Some(RequestUnion::ProgressRequest(Default::default())),
    };
    let requests = watch().take(1).chain(stream::iter([progress]));
    let mut watches = client::watch(channel(served.address()).await);
    let mut responses = watches.watch(requests).await.unwrap().into_inner();

    assert!(responses.message().await.unwrap().unwrap().created);
    let progress = responses.message().await.unwrap().unwrap();
    assert_eq!(progress.header.unwrap().revision, revision);
}

#[tokio::test]
async fn login_without_a_leader_fails_with_a_text_that_ends_no_watch() {
    let solo = Solo::joined();
    let service = service(&solo, None, |it| it.election_ms = 10);
    solo.change(|status| {
        status.leader = 0;
        status.catch_up = CatchUp::Blocked;
    });
    let client = service.client(quorate_kv::Caller::UNKNOWN);

    for (needs_leader, expected) in [
        (false, "etcdserver: no leader; try again"),
        (true, "etcdserver: no leader"),
    ] {
        let call = client.call(Terms {
            needs_leader,
            ..Terms::default()
        });
        let error = call.authenticate("user", String::new()).await.unwrap_err();
        assert_eq!(error.message, expected);
    }
}

#[tokio::test]
async fn login_that_requires_a_leader_ends_no_watch_early_in_an_outage() {
    let solo = Solo::joined();
    let service = service(&solo, None, |it| it.election_ms = 10);
    solo.stay_early_in_an_outage();
    solo.change(|status| status.catch_up = CatchUp::Blocked);
    let client = service.client(quorate_kv::Caller::UNKNOWN);
    let call = client.call(Terms {
        needs_leader: true,
        ..Terms::default()
    });

    let error = call.authenticate("user", String::new()).await.unwrap_err();
    assert_eq!(error.message, "etcdserver: no leader; try again");
}

#[tokio::test]
async fn watch_that_requires_a_leader_opens_during_an_election() {
    let solo = Solo::joined();
    let service = service(&solo, None, |it| it.election_ms = 3_600_000);
    let served = Served::with_service(solo, service, |_| {});
    served.solo.lose_leader();
    let opened = timeout(Duration::from_secs(30), open_watch(&served, true)).await;
    assert!(opened.is_ok());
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
