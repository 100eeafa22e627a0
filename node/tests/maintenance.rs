//! Tests alarms, and snapshots from download to restore.

use crate::auth::post;
use crate::test_node::{TestNode, until};
use quorate_api::{client, etcdserverpb as pb};
use quorate_node::config::{InitialMember, InitialState, Start};
use quorate_node::embed::{Revision, Store};
use quorate_node::snapshot::Snapshot;
use quorate_node::{Node, NodeConfig};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use tempfile::TempDir;

fn refusal(lone: &TestNode, path: &str) -> Value {
    post(lone, "", path, &json!({"key": "YQ=="}))["error"].clone()
}

fn alarm(lone: &TestNode, action: &str, kind: &str) -> Value {
    let request = json!({"action": action, "memberID": 1, "alarm": kind});
    post(lone, "", "maintenance/alarm", &request)["alarms"].clone()
}

#[tokio::test]
async fn nospace_alarm_rejects_writes_except_deletes_until_disarmed() {
    let lone = TestNode::configured(TempDir::new().unwrap(), |config| {
        config.quota_alarm = true;
        config.hot.quota_backend_bytes = Some(1);
    });
    let lone = lone.await;
    let full = "etcdserver: mvcc: database space exceeded";
    assert_eq!(refusal(&lone, "kv/put"), full);
    // The restart uses the default quota, so there is free space again.
    let lone = lone.restarted().await;
    assert_eq!(
        alarm(&lone, "GET", "NONE"),
        json!([{"memberID": "1", "alarm": "NOSPACE"}])
    );
    assert_eq!(refusal(&lone, "kv/put"), full);
    assert_eq!(refusal(&lone, "lease/grant"), full);
    let series = r#"etcd_debugging_server_alarms{alarm_type="NOSPACE",server_id="1"}"#;
    assert_eq!(lone.metric(series), 1);
    assert_eq!(refusal(&lone, "kv/deleterange"), Value::Null);
    assert!(
        lone.http("GET /health HTTP/1.0", "")
            .contains("ALARM NOSPACE")
    );
    assert!(
        lone.http("GET /health?exclude=NOSPACE HTTP/1.0", "")
            .contains("200 OK")
    );
    assert!(alarm(&lone, "DEACTIVATE", "NOSPACE").is_array());
    assert_eq!(refusal(&lone.restarted().await, "kv/put"), Value::Null);
}

#[tokio::test]
async fn corrupt_alarm_rejects_writes_and_allows_reads() {
    let lone = TestNode::new().await;
    alarm(&lone, "ACTIVATE", "CORRUPT");
    for path in [
        "kv/put",
        "kv/deleterange",
        "kv/compaction",
        "lease/grant",
        "lease/revoke",
    ] {
        assert_eq!(
            refusal(&lone, path),
            "etcdserver: corrupt cluster",
            "{path}"
        );
    }
    assert_eq!(refusal(&lone, "kv/range"), Value::Null);
    assert!(
        lone.http("GET /readyz/data_corruption HTTP/1.0", "")
            .contains("CORRUPT")
    );
}

#[tokio::test]
async fn leases_delete_no_keys_until_a_corruption_alarm_is_disarmed() {
    let lone = TestNode::new().await;
    let [lease, later] = [(1, 4), (2, 6)].map(|(id, ttl)| json!({"ID": id, "TTL": ttl}));
    post(&lone, "", "lease/grant", &later);
    post(&lone, "", "lease/grant", &lease);
    lone.put("a", 1, 1).await;
    alarm(&lone, "ACTIVATE", "CORRUPT");
    let left = || post(&lone, "", "lease/timetolive", &later)["TTL"].clone();
    until("the later lease is due too", async || left().is_null()).await;
    let count = || post(&lone, "", "kv/range", &json!({"key": "YQ=="}))["count"].clone();
    assert_eq!(count(), "1");
    alarm(&lone, "DEACTIVATE", "CORRUPT");
    until("the lease expires", async || count().is_null()).await;
}

async fn save(lone: &TestNode) -> PathBuf {
    let stream = client::maintenance(lone.channel.clone())
        .snapshot(pb::SnapshotRequest {})
        .await;
    let mut stream = stream.expect("a snapshot").into_inner();
    let mut file = Vec::new();
    let mut announced = None;
    while let Some(piece) = stream.message().await.expect("a whole stream") {
        file.extend(piece.blob);
        announced.get_or_insert(file.len() as u64 + piece.remaining_bytes + 32);
    }
    assert_eq!(announced, Some(file.len() as u64));
    let path = lone.data.path().join("backup");
    std::fs::write(&path, file).expect("room for it");
    path
}

fn member(dir: &Path) -> NodeConfig {
    let name = "new".to_owned();
    let peer_url = "http://localhost:2380".to_owned();
    NodeConfig {
        advertise_peer_urls: vec![peer_url.clone()],
        start: Start::Static {
            initial_cluster: vec![InitialMember { name, peer_url }],
            state: InitialState::New,
            token: String::new(),
        },
        ..NodeConfig::managed("new", dir.join("restored"))
    }
}

#[tokio::test]
async fn a_restored_store_has_the_keys_a_higher_revision_and_no_alarm() {
    let lone = TestNode::new().await;
    lone.put("a", 1 << 20, 0).await;
    let revision = lone.put("b", 1 << 20, 0).await;
    alarm(&lone, "ACTIVATE", "NOSPACE");
    let file = save(&lone).await;
    let member = member(lone.data.path());
    let restore = || Snapshot::open(&file, true)?.restore(&member, 1000);
    let summary = restore().unwrap();
    assert_eq!((summary.revision, summary.keys), (revision, 2));
    assert_eq!(
        post(&lone, "", "maintenance/hashkv", &json!({}))["hash"],
        summary.hash
    );
    assert!(
        restore()
            .unwrap_err()
            .to_string()
            .contains("not an empty directory")
    );
    for start in 1..=2 {
        let mut store = Store::start(member.clone()).unwrap();
        store.ready().await.unwrap();
        assert_eq!(
            store.get("b").await.unwrap().unwrap().mod_revision.0,
            revision
        );
        assert_eq!(
            store.put("c", "").await,
            Ok(Revision(revision + 1000 + start))
        );
        store.close().await;
    }
}

#[tokio::test]
async fn corrupt_snapshot_file_is_rejected_even_without_its_checksum() {
    let lone = TestNode::new().await;
    lone.put("a", 1000, 0).await;
    let file = save(&lone).await;
    let dir = TempDir::new().unwrap();
    let whole = std::fs::read(&file).unwrap();
    for at in (0..whole.len() - 600).step_by(211) {
        let mut flipped = whole.clone();
        flipped[at] ^= 1;
        for bytes in [&flipped[..], &flipped[..whole.len() - 32], &whole[..at]] {
            std::fs::write(&file, bytes).unwrap();
            let restored =
                Snapshot::open(&file, false).and_then(|it| it.restore(&member(dir.path()), 0));
            assert!(restored.is_err(), "byte {at} of {}", bytes.len());
            assert_eq!(
                dir.path().read_dir().unwrap().count(),
                0,
                "nothing is left behind"
            );
        }
    }
}

#[tokio::test]
async fn h28_removing_a_member_clears_its_alarm() {
    let lone = TestNode::new().await;
    let learner = json!({"peerURLs": ["http://127.0.0.1:1"], "isLearner": true});
    let id = post(&lone, "", "cluster/member/add", &learner)["member"]["ID"].clone();
    post(
        &lone,
        "",
        "maintenance/alarm",
        &json!({"action": 1, "memberID": id, "alarm": 1}),
    );
    assert_ne!(refusal(&lone, "kv/put"), Value::Null);
    post(&lone, "", "cluster/member/remove", &json!({"ID": id}));
    assert_eq!(refusal(&lone, "kv/put"), Value::Null);
}

#[tokio::test]
async fn each_restore_gets_a_new_cluster_id_and_a_bumped_auth_revision() {
    let lone = TestNode::new().await;
    let file = save(&lone).await;
    let mut clusters = Vec::new();
    for dir in [(); 2].map(|()| TempDir::new().unwrap()) {
        let member = member(dir.path());
        Snapshot::open(&file, true)
            .unwrap()
            .restore(&member, 1000)
            .unwrap();
        let restored = TestNode::of(Node::start(member).unwrap(), dir).await;
        let status = post(&restored, "", "auth/status", &json!({}));
        assert_eq!(status["authRevision"], "1001");
        clusters.push(status["header"]["cluster_id"].clone());
    }
    assert_ne!(clusters[0], clusters[1]);
}

#[tokio::test]
async fn method_latency_is_recorded_only_with_extensive_metrics() {
    let timed = "grpc_server_handling_seconds_count{grpc_method=\"Put\",\
                 grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"} 1";
    for extensive in [false, true] {
        let lone = TestNode::configured(TempDir::new().unwrap(), |config| {
            config.extensive_metrics = extensive;
        });
        let lone = lone.await;
        lone.put("a", 1, 0).await;
        post(&lone, "", "maintenance/hashkv", &json!({}));
        assert_eq!(lone.metric("etcd_mvcc_hash_rev_duration_seconds_count"), 1);
        let metrics = lone.http("GET /metrics HTTP/1.0", "");
        assert_eq!(metrics.contains(timed), extensive, "{metrics}");
    }
}
