//! Tests of clusters for which only some pods fit on the nodes.

use std::ops::Range;

use serde_json::{Value, json};

use super::api::collection;
use super::dead_nodes::request_replacement;
use super::orphans::delete_alone;
use super::passes::{Operator, lose, names, replicas, serving};
use super::sets::{Around, apply_cluster, edit};
use crate::crd::schema;
use crate::tests::rng::Rng;

/// The most pods that the model has nodes for.
const SIZE_MAX: u64 = 6;

fn min_available(around: &Around) -> Value {
    around.api.store().all("poddisruptionbudgets")["orders"]["spec"]["minAvailable"].clone()
}

fn restart_all(around: &Around, token: usize) {
    let annotations = json!({"quorate.dev/restarted-at": token.to_string()});
    edit(around, &json!({"metadata": {"annotations": annotations}}));
}

/// Returns the number of running pods that `restart_all` has restarted for this token.
fn restarted(around: &Around, token: usize) -> usize {
    let is_restarted = |pod: &Value| {
        let found = &pod["metadata"]["annotations"]["quorate.dev/restarted-at"];
        *found == json!(token.to_string()) && pod["status"]["phase"] == "Running"
    };
    let pods = around.api.store().all("pods").into_values();
    pods.filter(is_restarted).count()
}

fn delete_pod(around: &Around, slot: u8) {
    let path = format!("{}/orders-{slot}", collection("pods"));
    let mut store = around.api.store();
    if let Some(live) = store.objects.get(&path).cloned() {
        store.mark_deleted(&path, &live);
    }
}

#[test]
fn no_cel_rule_restricts_a_change_of_replicas() {
    let schema = schema().unwrap().to_string();
    assert!(!schema.contains("oldSelf.spec.replicas"));
}

#[tokio::test]
async fn pod_that_does_not_fit_blocks_neither_a_drain_nor_an_update() {
    for is_a_quota in [false, true] {
        let around = Around::new().await;
        let mut operator = serving(&around, 3).await;
        around.group().places = Some(3);
        around.api.store().no_pods = is_a_quota;

        edit(&around, &replicas(5));
        operator.passes(10).await;
        assert_eq!(min_available(&around), 2);

        restart_all(&around, 1);
        for _ in 0..60 {
            operator.pass().await;
            let mut store = around.api.store();
            store.no_pods = is_a_quota && store.all("pods").len() >= 3;
        }
        assert_eq!(restarted(&around, 1), 3);
    }
}

#[tokio::test]
async fn pending_pod_returns_the_node_of_a_restarted_voter() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    around.group().places = Some(3);
    edit(&around, &replicas(5));
    operator.passes(10).await;

    delete_pod(&around, 0);
    operator.passes(40).await;

    assert_eq!(around.group().voters().len(), 3);
    assert_eq!(ready_voters(&around), 3);
}

#[tokio::test]
async fn only_member_is_not_updated_while_a_new_pod_does_not_fit() {
    let around = Around::new().await;
    let mut operator = serving(&around, 1).await;
    around.group().places = Some(1);

    edit(&around, &replicas(3));
    restart_all(&around, 1);
    operator.passes(30).await;

    assert_eq!(restarted(&around, 1), 0);
    assert!(around.group().has_quorum());
}

#[tokio::test]
async fn surplus_members_make_room_for_a_pod_with_a_lower_ordinal() {
    for is_updating in [false, true] {
        let around = Around::new().await;
        let mut operator = serving(&around, 4).await;
        around.group().places = Some(3);

        if is_updating {
            restart_all(&around, 1);
            delete_pod(&around, 1);
        } else {
            lose(&around, &[1]);
        }
        operator.passes(20).await;

        edit(&around, &replicas(3));
        operator.converged().await;
        assert_eq!(names(&around, "pods"), ["orders-0", "orders-1", "orders-2"]);
        assert_eq!(around.group().voters().len(), 3);
    }
}

/// Creates five members, and replaces one on nodes that have lost the room for it.
async fn with_a_pending_replacement(around: &Around) -> Operator<'_> {
    let mut operator = serving(around, 5).await;
    around.group().places = Some(4);
    request_replacement(around, 1);
    operator.passes(25).await;
    operator
}

fn ready_voters(around: &Around) -> usize {
    let store = around.api.store();
    let budget = &store.all("poddisruptionbudgets")["orders"];
    store
        .ready_pods(&budget["spec"]["selector"]["matchLabels"])
        .len()
}

#[tokio::test]
async fn pending_replacement_never_costs_a_voter_that_the_spec_needs() {
    let around = Around::new().await;
    let mut operator = with_a_pending_replacement(&around).await;

    around.group().places = Some(0);
    edit(&around, &replicas(3));
    operator.passes(60).await;

    assert_eq!(ready_voters(&around), 3);
}

#[tokio::test]
async fn update_does_not_give_the_node_of_a_voter_to_a_pending_replacement() {
    let around = Around::new().await;
    let mut operator = with_a_pending_replacement(&around).await;

    restart_all(&around, 1);
    operator.passes(60).await;

    assert_eq!(ready_voters(&around), 4);
}

#[tokio::test]
async fn replacement_of_a_pending_member_discards_its_volume_despite_an_update() {
    let around = Around::new().await;
    let mut operator = serving(&around, 4).await;
    let claim = || {
        let claims = around.api.store().all("persistentvolumeclaims");
        claims
            .get("data-orders-3")
            .map(|it| it["metadata"]["uid"].clone())
    };
    let old = claim();

    edit(
        &around,
        &json!({"spec": {"storage": {"whenScaled": "Retain"}}}),
    );
    around.group().places = Some(3);
    delete_pod(&around, 3);
    restart_all(&around, 1);
    operator.passes(10).await;
    request_replacement(&around, 3);
    operator.passes(30).await;

    assert_ne!(claim(), old);
}

#[tokio::test]
async fn budget_protects_adopted_members_before_they_respond() {
    let around = Around::new().await;
    let mut operator = serving(&around, 5).await;
    delete_alone(&around);
    operator.passes(5).await;

    around.group().mute.extend(0..5);
    apply_cluster(&around, 5);
    Operator::new(&around).passes(30).await;

    assert_eq!(min_available(&around), 3);
}

/// Changes `replicas` at random moments, between updates, evictions and restarts of the operator.
async fn run(seed: u64) -> Result<(), String> {
    let mut rng = Rng(seed);
    let mut pick = |range: Range<u64>| range.start + rng.below(range.end - range.start);
    let size = |number: u64| replicas(u32::try_from(number).unwrap());

    let places = pick(1..SIZE_MAX);
    let around = Around::new().await;
    around.api.store().keeps_no_history = true;
    around.group().places = Some(usize::try_from(places).unwrap());
    let first = u32::try_from(pick(1..places + 1)).unwrap();
    let mut operator = serving(&around, first).await;

    for pass in 0..usize::try_from(pick(20..120)).unwrap() {
        let slot = u8::try_from(pick(0..SIZE_MAX)).unwrap();
        match pick(0..40) {
            0..4 => edit(&around, &size(pick(1..SIZE_MAX + 1))),
            4 => restart_all(&around, pass),
            5 if may_evict(&around) => delete_pod(&around, slot),
            6 => operator = Operator::new(&around),
            _ => {}
        }
        operator.pass().await;
    }

    let last = pick(1..places + 1);
    edit(&around, &size(last));
    operator.converge().await?;

    let voters = around.group().voters().len();
    let pods = names(&around, "pods").len();
    let wanted = usize::try_from(last).unwrap();
    match (voters, pods) == (wanted, wanted) {
        true => Ok(()),
        false => Err(format!("{voters} voters and {pods} pods for {wanted}")),
    }
}

/// Returns whether the disruption budget allows the eviction of a ready pod.
fn may_evict(around: &Around) -> bool {
    let needed = min_available(around).as_u64().unwrap();
    ready_voters(around) > usize::try_from(needed).unwrap()
}

#[tokio::test]
async fn cluster_reaches_the_last_size_that_fits() {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse().ok());
    let many = number("QUORATE_PASS_SEEDS").unwrap_or(quorate_support::effort::choose(4, 20));
    let seeds = number("QUORATE_PASS_SEED").map_or(0..many, |seed: u64| seed..seed + 1);

    for seed in seeds {
        println!("QUORATE_PASS_SEED={seed}");
        assert_eq!(run(seed).await, Ok(()), "seed {seed}");
    }
}
