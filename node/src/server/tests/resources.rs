//! Tests what clients see when memory is full, and when the member sends them away.

use super::grpc::{channel, put};
use super::limits::metric;
use super::{Served, http, service};
use crate::service::{Check, Probe};
use quorate_api::client;
use quorate_api::etcdserverpb as pb;
use quorate_member::Serving;
use quorate_member::testing::solo::Solo;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const STATE_BYTES: usize = 20_000;

#[tokio::test]
async fn full_memory_rejects_growth_until_keys_are_deleted_and_compacted() {
    let solo = Solo::joined();
    let service = service(&solo, None, |it| it.limits.state_bytes = STATE_BYTES as u64);
    let mut served = Served::with_service(solo, service, |_| {});
    let channel = channel(served.address()).await;
    let mut kv = client::kv(channel.clone());
    let mut keys = 0;
    let rejected = loop {
        let key = format!("k{keys}").into();
        match kv
            .put(pb::PutRequest {
                key,
                ..put(b"", "")
            })
            .await
        {
            Ok(_) => keys += 1,
            Err(status) => break status,
        }
    };
    assert_eq!(
        rejected.message(),
        "etcdserver: mvcc: database space exceeded"
    );
    let used = metric(&served, "quorate_memory_state_bytes ").await;
    assert!((STATE_BYTES..STATE_BYTES + 300).contains(&used), "{used}");
    let grant = pb::LeaseGrantRequest { ttl: 60, id: 0 };
    let grant = client::lease(channel).lease_grant(grant).await;
    assert_eq!(grant.unwrap_err().message(), rejected.message());
    let status = http::get(&served, "/status").await.body;
    assert!(status.contains("compact, or raise the limit"), "{status}");

    let all = pb::DeleteRangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        prev_kv: true,
    };
    let deleted = kv.delete_range(all).await.unwrap().into_inner();
    assert_eq!(deleted.prev_kvs.len(), keys);
    let compact = pb::CompactionRequest {
        revision: deleted.header.unwrap().revision,
        physical: false,
    };
    kv.compact(compact).await.unwrap();
    while kv.put(put(b"a", "1")).await.is_err() {
        served.solo.compactor.step(1 << 20).unwrap();
    }
}

#[tokio::test]
async fn write_burst_is_queued_and_stays_within_the_memory_limit() {
    let solo = Solo::joined();
    let service = service(&solo, None, |it| it.limits.state_bytes = STATE_BYTES as u64);
    let served = Served::with_service(solo, service, |_| {});
    let kv = client::kv(channel(served.address()).await);
    let puts = (0..200).map(|number| {
        let mut kv = kv.clone();
        let key = format!("k{number}").into();
        async move {
            kv.put(pb::PutRequest {
                key,
                ..put(b"", "")
            })
            .await
        }
    });
    let results = tokio::task::JoinSet::from_iter(puts).join_all().await;
    for status in results.into_iter().filter_map(Result::err) {
        assert_eq!(
            status.message(),
            "etcdserver: mvcc: database space exceeded"
        );
    }
    let used = metric(&served, "quorate_memory_state_bytes ").await;
    assert!(
        (STATE_BYTES..=STATE_BYTES / 16 * 17).contains(&used),
        "{used}"
    );
}

#[tokio::test]
async fn f16_member_with_a_stalled_disk_ends_watches_and_fails_readiness() {
    let solo = Solo::joined();
    let service = service(&solo, None, |_| {});
    let served = Served::with_service(solo, service.clone(), |_| {});
    let mut watch = TcpStream::connect(served.address()).await.unwrap();
    let request = b"GET /watch?prefix=k HTTP/1.1\r\nHost: x\r\n\r\n";
    watch.write_all(request).await.unwrap();
    watch.read_u8().await.unwrap();
    let mut kv = client::kv(channel(served.address()).await);
    kv.put(put(b"a", "1")).await.unwrap();

    served.solo.change(|status| {
        status.resources.sheds_clients = true;
        status.serving = Serving::Out;
    });
    let mut rest = String::new();
    watch.read_to_string(&mut rest).await.unwrap();
    assert!(rest.contains("disk is stalled"), "{rest}");
    let ready = service.check(Probe::Ready, Check::LinearizableRead).await;
    assert!(ready.unwrap_err().contains("disk is stalled"));
    let mut late = client::kv(channel(served.address()).await);
    let error = late.put(put(b"a", "2")).await.unwrap_err();
    assert!(error.message().contains("disk is stalled"), "{error}");

    served.solo.change(|status| {
        status.resources.sheds_clients = false;
        status.serving = Serving::Serving;
    });
    while kv.put(put(b"a", "3")).await.is_err() {
        tokio::time::sleep(Duration::from_millis(5)).await; // poll interval
    }
    assert_eq!(http::get(&served, "/readyz").await.status, 200);
}
