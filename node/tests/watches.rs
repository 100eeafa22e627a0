//! Tests watches over the network, including cases that need large values or many keys.
//!
//! The simulator covers faults, and `cargo xtask differential` covers the details of responses.

use crate::test_node::{TestNode, next, until};
use futures_util::future::join_all;
use pb::watch_request::RequestUnion;
use quorate_api::{client, etcdserverpb as pb};
use std::io::{BufRead, BufReader};
use tokio::sync::mpsc::{Sender, channel};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;

pub struct Watching {
    requests: Sender<pb::WatchRequest>,
    responses: tonic::Streaming<pb::WatchResponse>,
}

pub fn all_from(start_revision: i64) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest {
        range_end: "\0".into(),
        start_revision,
        ..Default::default()
    }
}

impl Watching {
    /// Opens a watch stream on a new connection, and creates its first watcher.
    pub async fn open(lone: &TestNode, first: pb::WatchCreateRequest) -> Self {
        let endpoint = Endpoint::from_shared(format!("http://{}", lone.node.client_addrs()[0]));
        let mut stub = client::watch(endpoint.expect("an address").connect_lazy());
        let (requests, sent) = channel(1);
        let responses = stub
            .watch(ReceiverStream::new(sent))
            .await
            .expect("a stream")
            .into_inner();
        let mut this = Self {
            requests,
            responses,
        };
        assert!(this.ask(RequestUnion::CreateRequest(first)).await.created);
        this
    }

    async fn ask(&mut self, request: RequestUnion) -> pb::WatchResponse {
        let request_union = Some(request);
        self.requests
            .send(pb::WatchRequest { request_union })
            .await
            .expect("an open stream");
        next(&mut self.responses).await
    }

    /// Returns the events of the next response, formatted as `PUT key@revision`.
    pub async fn events(&mut self) -> Vec<String> {
        let events = next(&mut self.responses)
            .await
            .events
            .into_iter()
            .map(|event| {
                let kind = event.r#type().as_str_name();
                let kv = event.kv.unwrap_or_default();
                format!("{kind} {}@{}", kv.key.escape_ascii(), kv.mod_revision)
            });
        events.collect()
    }
}

pub async fn delete_all(lone: &TestNode) {
    let all = pb::DeleteRangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        prev_kv: false,
    };
    client::kv(lone.channel.clone())
        .delete_range(all)
        .await
        .expect("a deletion");
}

#[tokio::test]
async fn watch_id_cannot_be_reused_until_its_watcher_is_canceled() {
    let lone = TestNode::new().await;
    let one = || pb::WatchCreateRequest {
        watch_id: 1,
        ..all_from(0)
    };
    let mut watching = Watching::open(&lone, one()).await;
    for id in [0, 2] {
        assert_eq!(
            watching
                .ask(RequestUnion::CreateRequest(all_from(0)))
                .await
                .watch_id,
            id
        );
    }
    let twice = watching.ask(RequestUnion::CreateRequest(one())).await;
    assert_eq!(
        twice.cancel_reason,
        "mvcc: duplicate watch ID provided on the WatchStream"
    );
    assert!(
        watching
            .ask(RequestUnion::CancelRequest(pb::WatchCancelRequest {
                watch_id: 1
            }))
            .await
            .canceled
    );
    assert_eq!(
        watching
            .ask(RequestUnion::CreateRequest(one()))
            .await
            .watch_id,
        1
    );
    let progress = watching
        .ask(RequestUnion::ProgressRequest(pb::WatchProgressRequest {}))
        .await;
    assert_eq!(
        (progress.watch_id, progress.header.unwrap().revision),
        (-1, 1)
    );
    assert_eq!(lone.metric("etcd_debugging_mvcc_watcher_total"), 3);
    drop(watching);
    until("watchers end with their stream", async || {
        lone.metric("etcd_debugging_mvcc_watcher_total") == 0
    })
    .await;
}

#[tokio::test]
async fn g13_stalled_watcher_delays_no_other_and_misses_no_event() {
    let lone = TestNode::new().await;
    let mut slow = Watching::open(&lone, all_from(0)).await;
    let mut quick = Watching::open(&lone, all_from(0)).await;
    let mut all = Vec::new();
    let mut late = Vec::new();
    for _ in 0..30 {
        lone.put("a", 1 << 20, 0).await;
        all.extend(quick.events().await);
    }
    assert_eq!(lone.metric("etcd_debugging_mvcc_slow_watcher_total"), 1);
    assert!(lone.metric("etcd_debugging_mvcc_pending_events_total") <= 4);
    while late.len() < 30 {
        late.extend(slow.events().await);
    }
    assert_eq!(late, all);
}

#[tokio::test]
async fn large_watcher_group_gets_batched_revisions_once_and_in_order() {
    const CROWD: usize = 300;
    let lone = TestNode::new().await;
    let keys: Vec<String> = (0..5000).map(|number| format!("{number:04}")).collect();
    for some in keys.chunks(500) {
        join_all(some.iter().map(|key| lone.put(key, 0, 0))).await;
    }
    let one_key = || pb::WatchCreateRequest {
        key: "a".into(),
        ..Default::default()
    };
    let mut watching = Watching::open(&lone, one_key()).await;
    for _ in 1..CROWD {
        watching.ask(RequestUnion::CreateRequest(one_key())).await;
    }
    join_all((0..100).map(|_| lone.put("a", 0, 0))).await;
    delete_all(&lone).await;
    let mut told = vec![Vec::new(); CROWD];
    let mut responses = 0;
    while told.iter().any(|revisions| revisions.len() < 101) {
        let response = next(&mut watching.responses).await;
        let pairs = response.events.into_iter().filter_map(|event| event.kv);
        told[response.watch_id as usize].extend(pairs.map(|kv| kv.mod_revision));
        responses += 1;
    }
    let expected = Vec::from_iter(5002..=5102);
    assert!(told.iter().all(|revisions| *revisions == expected));
    assert!(responses < CROWD * 101, "no two revisions came together");
}

#[tokio::test]
async fn g03_large_response_is_fragmented_if_the_watcher_allows() {
    let lone = TestNode::new().await;
    join_all(["a", "b", "c"].map(|key| lone.put(key, 900 << 10, 0))).await;
    for (fragment, pieces) in [(true, &[(2, true), (1, false)][..]), (false, &[(3, false)])] {
        let mut watching = Watching::open(
            &lone,
            pb::WatchCreateRequest {
                fragment,
                ..all_from(1)
            },
        )
        .await;
        for piece in pieces {
            let response = next(&mut watching.responses).await;
            assert_eq!((response.events.len(), response.fragment), *piece);
        }
    }
}

#[tokio::test]
async fn g10_large_deletion_yields_every_key_after_compaction_and_restart() {
    let lone = TestNode::new().await;
    let keys: Vec<String> = (0..5000).map(|number| format!("{number:04}")).collect();
    for some in keys.chunks(500) {
        join_all(some.iter().map(|key| lone.put(key, 0, 0))).await;
    }
    let expected: Vec<String> = keys
        .iter()
        .map(|key| format!("DELETE {key}@5002"))
        .collect();
    let mut live = Watching::open(&lone, all_from(0)).await;
    delete_all(&lone).await;
    assert_eq!(live.events().await, expected);
    let compact = pb::CompactionRequest {
        revision: 5002,
        physical: true,
    };
    client::kv(lone.channel.clone())
        .compact(compact)
        .await
        .unwrap();
    let lone = lone.restarted().await;
    let progress = next(&mut live.responses).await;
    assert_eq!(progress.header.unwrap().revision, 5002);
    assert_eq!(
        live.responses.message().await.unwrap_err().message(),
        "etcdserver: server stopped"
    );
    assert_eq!(
        Watching::open(&lone, all_from(5002)).await.events().await,
        expected
    );
    let mut too_early = Watching::open(&lone, all_from(5001)).await;
    assert_eq!(next(&mut too_early.responses).await.compact_revision, 5002);
}

#[tokio::test]
async fn range_stream_matches_range_in_growing_pages() {
    let lone = TestNode::new().await;
    join_all((0..100).map(async |number| lone.put(&format!("{number}"), 1, 0).await)).await;
    let mut kv = client::kv(lone.channel.clone());
    for (limit, sizes) in [(0, &[10, 20, 40, 30][..]), (30, &[10, 20]), (3, &[3])] {
        let request = pb::RangeRequest {
            key: "0".into(),
            range_end: "a".into(),
            limit,
            ..Default::default()
        };
        let mut pages = kv.range_stream(request.clone()).await.unwrap().into_inner();
        let mut whole = pb::RangeResponse::default();
        for size in sizes {
            let page = next(&mut pages).await.range_response.unwrap();
            assert_eq!((page.kvs.len(), whole.header), (*size, None));
            whole = pb::RangeResponse {
                kvs: [whole.kvs, page.kvs].concat(),
                ..page
            };
        }
        assert_eq!(pages.message().await.unwrap(), None);
        assert_eq!(whole, kv.range(request).await.unwrap().into_inner());
    }
}

#[tokio::test]
async fn keys_only_range_stream_page_is_sorted_by_value() {
    let lone = TestNode::new().await;
    lone.put("a", 2, 0).await;
    lone.put("b", 1, 0).await;
    let request = pb::RangeRequest {
        key: "a".into(),
        range_end: "c".into(),
        keys_only: true,
        sort_target: pb::range_request::SortTarget::Value.into(),
        ..Default::default()
    };
    let pages = client::kv(lone.channel.clone()).range_stream(request).await;
    let page = next(pages.unwrap().get_mut()).await.range_response.unwrap();
    let pairs = page.kvs.iter().map(|kv| (&kv.key[..], kv.value.len()));
    assert!(pairs.eq([(&b"b"[..], 0), (b"a", 0)]), "{page:?}");
}

#[tokio::test]
async fn http_api_supports_etag_compare_and_swap_and_watching_key_expiry() {
    let lone = TestNode::new().await;
    let put = |condition| {
        lone.http(
            &format!("PUT /key/a HTTP/1.0\r\n{condition}"),
            r#"{"value":""}"#,
        )
    };
    assert!(put("If-None-Match: *").contains("etag: \"2\""));
    assert!(put("If-None-Match: *").starts_with("HTTP/1.0 412"));
    assert!(put("If-Match: \"2\"").contains("etag: \"3\""));
    assert!(
        lone.http("DELETE /key/a HTTP/1.0\r\nIf-Match: \"2\"", "")
            .starts_with("HTTP/1.0 412")
    );
    lone.http(
        "PUT /key/a?ttl=600 HTTP/1.0\r\nIf-None-Match: *",
        r#"{"value":""}"#,
    );
    let leases = lone.http("POST /v3/lease/leases HTTP/1.0", "");
    assert!(
        leases.contains("header") && !leases.contains("ID"),
        "{leases}"
    );
    lone.http("PUT /key/a?ttl=1 HTTP/1.0", r#"{"value":""}"#);
    let lines = BufReader::new(lone.send("GET /watch/a HTTP/1.0\r\nLast-Event-ID: 2", "")).lines();
    let told = lines.filter_map(|line| {
        let data: serde_json::Value =
            serde_json::from_str(line.unwrap().strip_prefix("data:")?).unwrap();
        Some(format!(
            "{} {}",
            data["revision"],
            data["events"][0]["type"].as_str()?
        ))
    });
    assert_eq!(
        told.take(3).collect::<Vec<_>>(),
        ["3 put", "4 put", "5 delete"]
    );
    until("the stream ends with its client", async || {
        lone.metric("etcd_debugging_mvcc_watch_stream_total") == 0
    })
    .await;
}

#[tokio::test]
async fn batched_watch_response_stays_within_the_default_grpc_message_limit() {
    let lone = TestNode::new().await;
    let mut lagging = Watching::open(&lone, all_from(0)).await;
    for _ in 0..24 {
        lone.put("a", 1_000_000, 0).await;
    }
    for watching in [&mut lagging, &mut Watching::open(&lone, all_from(1)).await] {
        let mut events = 0;
        while events < 24 {
            let response = next(&mut watching.responses).await;
            assert!(prost::Message::encoded_len(&response) <= 4 << 20);
            events += response.events.len();
        }
    }
}

#[tokio::test]
async fn sse_watch_that_resumes_at_a_compacted_revision_gets_410_gone() {
    let lone = TestNode::new().await;
    join_all([0; 3].map(|bytes| lone.put("a", bytes, 0))).await;
    lone.http("POST /v3/kv/compaction HTTP/1.0", r#"{"revision":4}"#);
    let response = lone.http("GET /watch/a HTTP/1.0\r\nLast-Event-ID: 2", "");
    assert!(response.starts_with("HTTP/1.0 410"), "{response}");
    assert!(response.contains("starts at revision 4"), "{response}");
}
