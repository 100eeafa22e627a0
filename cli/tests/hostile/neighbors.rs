//! Each abusive client runs beside a well-behaved one, which must see no error and miss no event.
//!
//! The abuse grows with `QUORATE_TEST_ROUNDS`, to ten times its size in the release list. The bound
//! on the member's memory stays the same.

use super::http2::Http2;
use super::member::Member;
use crate::process::harness::{PATIENCE, rounds, wait_for};
use pb::request_op::Request;
use quorate_api::etcdserverpb as pb;
use quorate_api::v3electionpb::{CampaignRequest, ResignRequest};
use quorate_api::{client, inspect};
use std::io::Write as _;
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use tokio_stream::StreamExt as _;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

const MB: usize = 1 << 20;
/// The number of stalled watchers that exceeds the member's memory budget, at 1 MB or more each.
const STALLED: usize = 270;

fn scaled(count: usize) -> usize {
    count * rounds().div_ceil(2)
}

/// Runs `work` on a connection of its own.
pub fn connected<T>(member: &Member, work: impl AsyncFnOnce(Channel) -> Result<T, Status>) -> T {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let url = format!("http://127.0.0.1:{}", member.client_port());
    let done = runtime
        .enable_all()
        .build()
        .expect("a runtime")
        .block_on(async { work(Endpoint::from_shared(url).expect("a URL").connect_lazy()).await });
    done.unwrap_or_else(|error| panic!("{error}; the log:\n{}", member.log()))
}

pub fn put(key: String, value: &[u8]) -> pb::PutRequest {
    pb::PutRequest {
        key: key.into(),
        value: value.to_vec().into(),
        ..Default::default()
    }
}

/// Writes `keys` keys below `abuse/`.
fn fill(member: &Member, keys: usize, value: &[u8]) {
    let puts = Vec::from_iter((0..keys).map(|number| pb::RequestOp {
        request: Some(Request::RequestPut(put(format!("abuse/{number}"), value))),
    }));
    connected(member, async |channel| {
        for some in puts.chunks((MB / value.len().max(1)).clamp(1, 128)) {
            let txn = pb::TxnRequest {
                success: some.to_vec(),
                ..Default::default()
            };
            client::kv(channel.clone()).txn(txn).await?;
        }
        Ok(())
    });
}

fn watch_request(key: &'static str, end: &'static str, start: i64) -> pb::WatchRequest {
    let create = pb::WatchCreateRequest {
        key: key.into(),
        range_end: end.into(),
        start_revision: start,
        prev_kv: true,
        ..Default::default()
    };
    pb::WatchRequest {
        request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)),
    }
}

/// Opens `watchers` watches of `abuse/`, with an HTTP/2 window too small to receive any event.
fn stalled_watchers(member: &Member, watchers: usize, start: i64) -> Http2 {
    let window = u32::try_from(64 * watchers).expect("a few thousand watchers");
    let mut client = Http2::connect(member.client_port(), window);
    let stream = client.open("/etcdserverpb.Watch/Watch");
    (0..watchers).for_each(|_| client.send(stream, &watch_request("abuse/", "abuse0", start)));
    client.flush().expect("the member reads the requests");
    client
}

/// Opens a connection that sends `bytes` and reads nothing.
fn send(member: &Member, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", member.client_port())).expect("it listens");
    // The member may reject a request before it has read all of it.
    let _ = stream.write_all(bytes);
    stream
}

/// Waits until `watchers` watches are registered, then deletes all keys below `abuse/`.
fn delete_watched(member: &Member, watchers: usize) {
    wait_for("the watchers", || {
        member.metric("etcd_debugging_mvcc_watcher_total") > watchers
    });
    let all = pb::DeleteRangeRequest {
        key: "abuse/".into(),
        range_end: "abuse0".into(),
        prev_kv: false,
    };
    connected(member, async |channel| {
        client::kv(channel).delete_range(all).await
    });
}

/// Passes a lock from one lease to a waiting one, using the Election service that locks build on.
async fn hand_over_lock(channel: &Channel, [first, second]: [i64; 2]) -> Result<(), Status> {
    let acquire = async |lease| {
        let name = "lock".into();
        let value = Default::default();
        let mut stub = client::election(channel.clone());
        let won = stub.campaign(CampaignRequest { name, lease, value });
        Ok::<_, Status>(won.await?.into_inner().leader)
    };
    let release = async |leader| {
        let mut stub = client::election(channel.clone());
        stub.resign(ResignRequest { leader }).await
    };
    let held = acquire(first).await?;
    let (next, _) = tokio::try_join!(acquire(second), release(held))?;
    release(next).await.map(drop)
}

/// Runs the well-behaved client until `ends` is set. It uses KV calls, a watch, leases and a lock.
async fn behave(channel: Channel, done: &AtomicUsize, ends: &AtomicBool) -> Result<(), Status> {
    let mut kv = client::kv(channel.clone());
    let mut lease = client::lease(channel.clone());
    for id in [1, 2] {
        lease
            .lease_grant(pb::LeaseGrantRequest { id, ttl: 600 })
            .await?;
    }
    let requests = tokio_stream::once(watch_request("mine", "", 0)).chain(tokio_stream::pending());
    let mut events = client::watch(channel.clone())
        .watch(requests)
        .await?
        .into_inner();
    assert!(events.message().await?.is_some_and(|it| it.created));
    let mut round = async || {
        let written = kv.put(put("mine".to_owned(), &[7; 10_000])).await?;
        let revision = written.into_inner().header.map(|it| it.revision);
        let told = events.message().await?.into_iter().flat_map(|it| it.events);
        assert!(
            told.map(|it| it.kv.map(|kv| kv.mod_revision))
                .eq([revision])
        );
        let mine = pb::RangeRequest {
            key: "mine".into(),
            ..Default::default()
        };
        assert_eq!(
            kv.range(mine).await?.into_inner().kvs[0].value.len(),
            10_000
        );
        let renewal = tokio_stream::once(pb::LeaseKeepAliveRequest { id: 1 });
        let renewed = lease
            .lease_keep_alive(renewal)
            .await?
            .into_inner()
            .message()
            .await?;
        assert_eq!(renewed.map(|it| it.ttl), Some(600));
        hand_over_lock(&channel, [1, 2]).await
    };
    while !ends.load(Relaxed) {
        let finished = tokio::time::timeout(PATIENCE, round()).await;
        finished.map_err(|_| Status::deadline_exceeded("the well-behaved client starves"))??;
        done.fetch_add(1, Relaxed);
    }
    Ok(())
}

/// Runs `abuse` next to the well-behaved client, and keeps its result (such as sockets) alive.
fn survives<T>(member: &Member, abuse: impl FnOnce() -> T) {
    let done = AtomicUsize::new(0);
    let ends = AtomicBool::new(false);
    let before = member.memory_bytes_max();
    std::thread::scope(|scope| {
        let _end = scopeguard::guard((), |()| ends.store(true, Relaxed));
        let neighbor = scope.spawn(|| connected(member, async |it| behave(it, &done, &ends).await));
        let await_rounds = |more| {
            // Apply the timeout to each iteration, because the total time depends on the machine.
            for goal in (done.load(Relaxed) + 1..).take(more) {
                wait_for("the well-behaved client", || {
                    done.load(Relaxed) >= goal || neighbor.is_finished()
                });
            }
        };
        await_rounds(1);
        let _connections = abuse();
        await_rounds(30);
    });
    member.check("a noisy neighbor");
    let grown_mb = (member.memory_bytes_max() - before) / MB;
    println!("the member's memory has grown by {grown_mb} MB");
    assert!(grown_mb <= 512, "the member has grown by {grown_mb} MB");
}

#[test]
fn stalled_watchers_are_evicted_when_others_need_their_memory() {
    let member = Member::with_a_key();
    fill(&member, 20, &vec![b'x'; MB]);
    survives(&member, || {
        let stalled = Vec::from_iter((0..scaled(STALLED)).map(|_| stalled_watchers(&member, 1, 1)));
        wait_for("an eviction", || {
            member.metric("quorate_server_evictions_total") > 0
        });
        stalled
    });
}

#[test]
fn stalled_watchers_are_evicted_over_http_1_too() {
    let watch = r#"{"create_request":{"key":"YQ==","range_end":"Yg==","start_revision":1}}"#;
    let len = u8::try_from(watch.len()).unwrap();
    let upgrade = "GET /v3/watch HTTP/1.1\r\nUpgrade: websocket\r\nConnection: upgrade\r\n\
                   Sec-WebSocket-Key: a\r\n\r\n";
    let requests = [
        b"GET /watch?prefix=abuse/&revision=1 HTTP/1.1\r\n\r\n".to_vec(),
        format!("POST /v3/watch HTTP/1.1\r\nContent-Length: {len}\r\n\r\n{watch}").into_bytes(),
        [
            upgrade.as_bytes(),
            &[0x81, 0x80 | len, 0, 0, 0, 0],
            watch.as_bytes(),
        ]
        .concat(),
    ];
    for request in requests
        .into_iter()
        .take(quorate_support::effort::choose(1, 3))
    {
        let member = Member::with_a_key();
        fill(&member, 20, &vec![b'x'; MB]);
        survives(&member, || {
            let open = || send(&member, &request);
            let stalled = Vec::from_iter(std::iter::repeat_with(open).take(scaled(STALLED)));
            wait_for("an eviction", || {
                member.metric("quorate_server_evictions_total") > 0
            });
            stalled
        });
    }
}

#[test]
fn fan_out_to_thousands_of_stalled_watchers_uses_bounded_memory() {
    let member = Member::with_a_key();
    fill(&member, 4000, b"");
    survives(&member, || {
        let crowd = Vec::from_iter((0..scaled(1)).map(|_| stalled_watchers(&member, 5000, 0)));
        delete_watched(&member, scaled(5000));
        crowd
    });
}

#[test]
fn large_range_delete_buffers_only_one_chunk_per_stalled_watcher() {
    let member = Member::with_a_key();
    fill(&member, 5000, &[b'x'; 8000]);
    survives(&member, || {
        let slow = Vec::from_iter((0..scaled(30)).map(|_| stalled_watchers(&member, 1, 0)));
        delete_watched(&member, slow.len());
        let pieces = slow.len() * MB / 4..slow.len() * MB;
        wait_for("every watcher to hold one piece of the 40 MB", || {
            pieces.contains(&member.metric("quorate_server_unsent_bytes"))
        });
        slow
    });
}

#[test]
fn unread_responses_of_the_render_rpc_use_bounded_memory() {
    let member = Member::with_a_key();
    let nested = [
        "[".repeat(126),
        "1,".repeat(99_000),
        "1".to_owned(),
        "]".repeat(126),
    ];
    fill(&member, 1, nested.concat().as_bytes());
    let request = inspect::v1::RenderRequest {
        key: "abuse/0".into(),
        revision: 0,
    };
    survives(&member, || {
        let mut client = Http2::connect(member.client_port(), 0);
        for _ in 0..scaled(24) {
            client.call("/quorate.inspect.v1.Inspect/Render", &request);
        }
        client.flush().unwrap();
        wait_for("a reservation", || {
            member.metric("quorate_server_unsent_bytes") > MB
        });
        client
    });
}

#[test]
fn partly_sent_http_requests_use_bounded_memory() {
    let member = Member::with_a_key();
    let head = format!(
        "PUT /key/half HTTP/1.1\r\nHost: x\r\nContent-Length: {}\r\n\r\n",
        MB + 1000
    );
    let half = [head.into_bytes(), vec![b'x'; MB]].concat();
    let open = || send(&member, &half);
    survives(&member, || {
        Vec::from_iter(std::iter::repeat_with(open).take(scaled(700)))
    });
}
