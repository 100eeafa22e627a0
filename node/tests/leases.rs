//! Tests leases, and the locks and elections that are built on them.

use crate::test_node::{TestNode, next, until};
use crate::watches::{Watching, all_from};
use quorate_api::{client, etcdserverpb as pb, v3electionpb as election};
use tokio::task::JoinHandle;

async fn grant(lone: &TestNode, ttl: i64) -> i64 {
    let granted = client::lease(lone.channel.clone())
        .lease_grant(pb::LeaseGrantRequest { id: 0, ttl })
        .await;
    granted.expect("a lease").into_inner().id
}

async fn revoke(lone: &TestNode, id: i64) {
    client::lease(lone.channel.clone())
        .lease_revoke(pb::LeaseRevokeRequest { id })
        .await
        .expect("it exists");
}

/// Begins a campaign with a new lease, and returns once it is in the queue.
async fn campaign(lone: &TestNode, value: &'static str) -> (i64, JoinHandle<Result<i64, String>>) {
    let lease = grant(lone, 600).await;
    let mut stub = client::election(lone.channel.clone());
    let mut watching = Watching::open(lone, all_from(0)).await;
    let request = election::CampaignRequest {
        name: "e".into(),
        lease,
        value: value.into(),
    };
    let campaign = tokio::spawn(async move {
        let won = stub
            .campaign(request)
            .await
            .map_err(|status| status.message().to_owned())?;
        Ok(won.into_inner().leader.unwrap_or_default().rev)
    });
    watching.events().await;
    (lease, campaign)
}

#[tokio::test]
async fn revoke_after_restart_deletes_only_the_attached_keys() {
    let lone = TestNode::new().await;
    let ours = grant(&lone, 600).await;
    let other = grant(&lone, 600).await;
    for (key, lease) in [
        ("d", ours),
        ("c", ours),
        ("b", ours),
        ("a", ours),
        ("b", 0),
        ("c", other),
    ] {
        lone.put(key, 1, lease).await;
    }
    let lone = lone.restarted().await;
    let mut watching = Watching::open(&lone, all_from(0)).await;
    revoke(&lone, ours).await;
    assert_eq!(watching.events().await, ["DELETE a@8", "DELETE d@8"]);
}

#[tokio::test]
async fn keep_alive_responses_stay_in_order_and_repeats_skip_the_raft_log() {
    let lone = TestNode::new().await;
    let id = grant(&lone, 600).await;
    let mut stub = client::lease(lone.channel.clone());
    for ids in [vec![id], [id, 404].repeat(500)] {
        let requests = ids
            .clone()
            .into_iter()
            .map(|id| pb::LeaseKeepAliveRequest { id });
        let mut answers = stub
            .lease_keep_alive(tokio_stream::iter(requests))
            .await
            .unwrap()
            .into_inner();
        for asked in ids {
            let answer = next(&mut answers).await;
            assert_eq!(
                (answer.id, answer.ttl),
                (asked, if asked == id { 600 } else { 0 })
            );
        }
        assert_eq!(answers.message().await.unwrap(), None);
    }
    assert!(lone.metric("etcd_server_proposals_committed_total") < 10);
}

#[tokio::test]
async fn g18_election_candidates_win_in_order_with_increasing_fencing_tokens() {
    let lone = TestNode::new().await;
    let mut stub = client::election(lone.channel.clone());
    let observed = stub
        .observe(election::LeaderRequest { name: "e".into() })
        .await;
    let mut leaders = observed.unwrap().into_inner();
    let (first_lease, first) = campaign(&lone, "first").await;
    let (_, impatient) = campaign(&lone, "impatient").await;
    let (lost_lease, lost) = campaign(&lone, "lost").await;
    let (_, last) = campaign(&lone, "last").await;
    assert_eq!(first.await.unwrap(), Ok(2));
    assert_eq!(next(&mut leaders).await.kv.unwrap().value, "first");

    impatient.abort();
    revoke(&lone, lost_lease).await;
    assert_eq!(
        lost.await.unwrap().unwrap_err(),
        "mutex: session is expired"
    );
    until("who gives up leaves the queue", async || {
        lone.metric("etcd_debugging_mvcc_keys_total") == 2
    })
    .await;
    assert!(!last.is_finished());

    revoke(&lone, first_lease).await;
    assert_eq!(last.await.unwrap(), Ok(5));
    assert_eq!(next(&mut leaders).await.kv.unwrap().value, "last");
}
