//! The sessions, locks and elections of the Rust client.

use super::harness::{Cluster, PATIENCE};
use quorate_api::client::{Client, KeyRange, Kind, Lock};
use quorate_api::etcdserverpb::DeleteRangeRequest;
use quorate_support::relay::Link;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

const TTL: Duration = Duration::from_secs(600);

fn client(endpoints: &str) -> Client {
    Client::at(endpoints)
        .expect("endpoints")
        .with_timeout(PATIENCE)
}

async fn wait_for_queue(client: &Client, length: i64) {
    let count = async || client.range(KeyRange::prefix(b"job/").request()).await;
    let reached = async {
        while count().await.expect("a read").count != length {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(PATIENCE, reached).await.expect("the queue changes");
}

fn campaign(client: &Client, value: &'static str) -> JoinHandle<Lock> {
    let client = client.clone();
    tokio::spawn(async move { client.campaign("job", value, TTL).await.expect("its turn") })
}

#[tokio::test]
async fn lock_guards_writes_and_tells_its_holder_when_it_is_lost() {
    let cluster = Cluster::start();
    let client = client(&cluster.endpoints());
    let first = client.lock("job", TTL).await.unwrap();
    let key = format!("job/{:x}", first.session().lease());
    assert_eq!(first.key(), key.as_bytes());
    let revision = first.set("k", "first").await.unwrap();
    let second = campaign(&client, "");
    wait_for_queue(&client, 2).await;

    let delete = DeleteRangeRequest {
        key: key.into(),
        ..DeleteRangeRequest::default()
    };
    client.delete(delete).await.unwrap();
    assert_eq!(first.lost().await.kind(), Kind::LockLost);
    assert_eq!(
        first.set("k", "late").await.unwrap_err().kind(),
        Kind::LockLost
    );
    assert!(second.await.unwrap().token() > first.token());
    assert!(
        client
            .compare_and_set("k", revision, "new")
            .await
            .unwrap()
            .is_some()
    );
    assert_eq!(
        client.compare_and_set("k", revision, "old").await.unwrap(),
        None
    );
    assert_eq!(client.compare_and_set("k", 0, "old").await.unwrap(), None);
}

#[tokio::test]
async fn canceled_waiter_and_dropped_holder_leave_the_queue() {
    let cluster = Cluster::start();
    let client = client(&cluster.endpoints());
    let holder = client.lock("job", TTL).await.unwrap();
    let waiter = campaign(&client, "");
    wait_for_queue(&client, 2).await;
    waiter.abort();
    wait_for_queue(&client, 1).await;
    drop(holder);
    wait_for_queue(&client, 0).await;
}

#[tokio::test]
async fn observer_sees_every_leader_and_value_even_if_it_reads_late() {
    let cluster = Cluster::start();
    let client = client(&cluster.endpoints());
    let first = campaign(&client, "a").await.unwrap();
    let mut observer = client.observe("job");
    assert_eq!(observer.next().await.unwrap().value, "a");
    let second = campaign(&client, "c");
    wait_for_queue(&client, 2).await;
    first.proclaim("b").await.unwrap();
    first.release().await.unwrap();
    second.await.unwrap().release().await.unwrap();
    assert_eq!(client.leader("job").await.unwrap(), None);
    let _third = campaign(&client, "d").await.unwrap();
    for value in ["b", "c", "d"] {
        assert_eq!(observer.next().await.unwrap().value, value);
    }
}

#[tokio::test]
async fn session_survives_a_frozen_member_and_is_lost_before_its_lease_expires() {
    let cluster = Cluster::start();
    let relays = [0, 1].map(|slot| cluster.relay_clients(slot, Link::Open));
    let endpoints = relays.each_ref().map(|it| it.endpoint()).join(",");
    let session = client(&endpoints)
        .session(Duration::from_secs(6))
        .await
        .unwrap();
    session.set("job/key", "").await.unwrap();
    relays[0].set(Link::Frozen);
    assert!(timeout(session.ttl(), session.lost()).await.is_err());

    relays[1].set(Link::Frozen);
    session.expires_within(Duration::from_secs(1)).await;
    wait_for_queue(&client(&cluster.endpoint(2)), 0).await;
    assert_eq!(session.remaining(), Duration::ZERO);
    assert_eq!(session.lost().await.kind(), Kind::LeaseNotFound);
}
