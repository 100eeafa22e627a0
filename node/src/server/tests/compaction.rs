//! Tests compactions whose caller waits until the space is reclaimed.

use super::Served;
use super::grpc::channel;
use quorate_api::client;
use quorate_api::etcdserverpb as pb;
use std::time::Duration;
use tonic::Code;

/// The timeout for each step of a test.
const PATIENCE: Duration = Duration::from_secs(10);

#[tokio::test]
async fn physical_compaction_fails_when_the_state_is_lost() {
    let served = Served::joined();
    let mut kv = client::kv(channel(served.address()).await);
    let put = pb::PutRequest {
        key: "a".into(),
        value: "1".into(),
        ..Default::default()
    };
    kv.put(put).await.unwrap();
    // The test server runs no background compaction, so a physical compaction never completes.
    let mut waiting = kv.clone();
    let compact = pb::CompactionRequest {
        revision: 2,
        physical: true,
    };
    let call = tokio::spawn(async move { waiting.compact(compact).await });
    let old = pb::RangeRequest {
        key: "a".into(),
        revision: 1,
        serializable: true,
        ..Default::default()
    };
    let compacted = async {
        while kv.range(old.clone()).await.is_ok() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(PATIENCE, compacted).await.unwrap();
    served.solo.lose_state();
    let ended = tokio::time::timeout(PATIENCE, call).await;
    let status = ended.unwrap().unwrap().expect_err("the state is gone");
    assert_eq!(status.code(), Code::Unavailable);
}
