//! Golden tests of what a user sees when a cluster has a problem: the `kubectl get` line, the
//! unhealthy conditions and the events.
//!
//! Each case is a file in `tests/status`. `UPDATE_GOLDENFILES=1` regenerates them.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;

use crate::crd::{KvCluster, KvClusterStatus};
use crate::desired::RecoverRequest;
use crate::ids::Slot;
use crate::observed::{LifeState, Observed, Pending, Seen, Shortage};
use crate::plan::plan;
use crate::platform::kubernetes::events;
use crate::status::{Inputs, render, render_invalid};

use crate::tests::world::World;

/// The pod states and platform messages that override the model, by pod ordinal.
type Troubles = BTreeMap<Slot, (LifeState, &'static str)>;

fn resource(world: &World, status: Option<KvClusterStatus>) -> KvCluster {
    let spec = serde_json::json!({"replicas": world.desired.replicas});
    let spec = serde_json::from_value(spec).expect("a spec");
    let mut resource = KvCluster::new("example", spec);
    resource.status = status;
    resource
}

fn observe(world: &World, troubles: &Troubles) -> Observed {
    let mut observed = world.observe();
    let Seen::Known(slots) = &mut observed.slots else {
        panic!("the world knows its slots");
    };
    for (slot, (state, words)) in troubles {
        let life = slots.lives.get_mut(slot).expect("a life");
        life.state = state.clone();
        life.ready = false;
        life.trouble = Some((*words).to_owned());
        let silent = Seen::Unknown("timed out".to_owned());
        observed.nodes.insert(*slot, silent);
    }
    observed
}

fn status(world: &World, troubles: &Troubles, before: Option<KvClusterStatus>) -> KvClusterStatus {
    let observed = observe(world, troubles);
    let decided = plan(&world.desired, &observed, &[]);
    let resource = resource(world, before);
    render(&Inputs {
        resource: &resource,
        desired: &world.desired,
        observed: &observed,
        record: &world.record,
        plan: &decided,
        failed: &[],
        invalid: None,
        failure: None,
        delay: None,
    })
}

/// Formats the status as a user sees it, with the events for the change from `before`.
fn show(before: &KvClusterStatus, after: &KvClusterStatus) -> String {
    let text = |text: Option<&String>| text.cloned().unwrap_or_default();
    let leader = after.leader.as_ref().map(|leader| &leader.pod);
    let quorum = after.quorum.as_ref().map(|quorum| &quorum.state);
    let mut out = format!(
        "kubectl get: READY={} LEADER={} QUORUM={} PHASE={}\n",
        text(after.ready.as_ref()),
        text(leader),
        text(quorum),
        text(after.phase.as_ref()),
    );
    const GOOD_WHEN_FALSE: [&str; 2] = ["Reconciling", "Stalled"];
    for condition in &after.conditions {
        let good = match GOOD_WHEN_FALSE.contains(&condition.type_.as_str()) {
            true => "False",
            false => "True",
        };
        if condition.status != good {
            let type_ = &condition.type_;
            let status = &condition.status;
            let reason = &condition.reason;
            let message = &condition.message;
            let _ = writeln!(out, "{type_}={status} {reason}: {message}");
        }
    }
    for said in events::of_conditions(before, after) {
        let kind = if said.warning { "Warning" } else { "Normal" };
        let _ = writeln!(out, "event {kind} {}: {}", said.reason, said.note);
    }
    out
}

fn check(name: &str, sentence: &str, shown: &str) {
    let shown = format!("# {sentence}\n{shown}");
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/status");
    let path = PathBuf::from(folder).join(format!("{name}.txt"));
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(&path, &shown).expect("the folder is writable");
    }
    let golden = std::fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(shown, golden, "{}", path.display());
}

/// Returns a model in which the first pod exists and the cluster is not bootstrapped yet.
fn beginning() -> World {
    let mut world = World::new(3);
    for _ in 0..100 {
        if !world.lives.is_empty() {
            return world;
        }
        world.settle();
        let decided = world.pass();
        match decided.step {
            Some(step) => world.apply(&step).expect("a step of a bootstrap"),
            None => world.now += 1_000,
        }
    }
    panic!("no pod after 100 passes");
}

/// Returns a model of a healthy three-member cluster, and its status.
fn serving() -> (World, KvClusterStatus) {
    let mut world = World::new(3);
    world.converge(1_000).expect("a cluster");
    let status = status(&world, &Troubles::new(), None);
    (world, status)
}

#[test]
fn status_reports_an_unbound_pvc() {
    let mut world = beginning();
    let words = "its PVC data-example-0 of StorageClass fast is not bound: 0/1 nodes are \
                 available: pod has unbound immediate PersistentVolumeClaims. Run `kubectl \
                 describe pvc data-example-0` for the cause; usually the StorageClass does not \
                 exist or has no capacity.";
    let pending = LifeState::Pending(Pending::VolumeUnbound);
    let troubles = [(Slot(0), (pending, words))].into();
    let before = KvClusterStatus::default();
    let young = status(&world, &troubles, None);
    let mut shown = show(&before, &young);
    shown.push_str("--- and still does half a minute later\n");
    world.now += 30_000;
    let after = status(&world, &troubles, Some(young.clone()));
    shown.push_str(&show(&young, &after));
    check(
        "pending_volume",
        "The first pod waits for a volume, as every first pod does, and nobody provides one.",
        &shown,
    );
}

#[test]
fn status_reports_a_missing_image() {
    let world = beginning();
    let words = "its image quorate/quorate:9.9.9 cannot be pulled: not found. Correct spec.image \
                 or spec.version, or add the registry's credentials to spec.image.pullSecrets; \
                 the pod is then recreated.";
    let pending = LifeState::Pending(Pending::Image);
    let troubles = [(Slot(0), (pending, words))].into();
    let before = KvClusterStatus::default();
    let after = status(&world, &troubles, None);
    check(
        "image_not_found",
        "The image of the first pod does not exist.",
        &show(&before, &after),
    );
}

#[test]
fn status_reports_a_lost_quorum() {
    let (mut world, before) = serving();
    let words = "it cannot be scheduled: 0/3 nodes are available. Free up resources, add nodes, \
                 or relax spec.resources and spec.scheduling.";
    let pending = LifeState::Pending(Pending::Unschedulable);
    let troubles: Troubles = [
        (Slot(1), (pending.clone(), words)),
        (Slot(2), (pending, words)),
    ]
    .into();
    world.kill(Slot(1));
    world.kill(Slot(2));
    let after = status(&world, &troubles, Some(before.clone()));
    check(
        "quorum_lost",
        "Two of three members have ended and find no machine.",
        &show(&before, &after),
    );
}

#[test]
fn status_does_not_offer_a_recovery_that_was_requested() {
    let (mut world, before) = serving();
    let pending = LifeState::Pending(Pending::Unschedulable);
    let troubles = [Slot(1), Slot(2)].map(|slot| (slot, (pending.clone(), "it is pending")));
    world.kill(Slot(1));
    world.kill(Slot(2));
    world.desired.recover_request = Some(Ok(RecoverRequest {
        from: None,
        epoch: 1,
        force: false,
        text: "from=auto,epoch=1".to_owned(),
    }));

    let shown = show(
        &before,
        &status(&world, &troubles.into(), Some(before.clone())),
    );

    assert!(shown.contains("A recovery has been requested."), "{shown}");
    assert!(shown.contains("recovery starts after 300 s"), "{shown}");
    assert!(!shown.contains("annotate"), "{shown}");
}

#[test]
fn status_reports_a_stuck_learner() {
    let mut world = World::new(1);
    world.converge(1_000).expect("a cluster");
    let before = status(&world, &Troubles::new(), None);
    world.desired.replicas = 2;
    let mut joined = false;
    for _ in 0..200 {
        if joined {
            world.unreachable = [Slot(1)].into();
        }
        world.settle();
        let decided = world.pass();
        match decided.step {
            Some(step) => {
                joined |= step.name() == "join";
                world.apply(&step).expect("a step");
            }
            None if joined => world.now += 60_000,
            None => world.now += 1_000,
        }
        if world.record.backoff.is_some() {
            let after = status(&world, &Troubles::new(), Some(before.clone()));
            return check(
                "learner_stuck",
                "A new member did not catch up and was given up.",
                &show(&before, &after),
            );
        }
    }
    panic!("the learner was never given up");
}

#[test]
fn status_reports_an_invalid_spec() {
    let (world, before) = serving();
    let why = "spec.config: --election-timeout=1000 must be at least five times \
               --heartbeat-interval=2000";
    let observed = observe(&world, &Troubles::new());
    let decided = plan(&world.desired, &observed, &[]);
    let resource = resource(&world, Some(before.clone()));
    let after = render(&Inputs {
        resource: &resource,
        desired: &world.desired,
        observed: &observed,
        record: &world.record,
        plan: &decided,
        failed: &[],
        invalid: Some(why),
        failure: None,
        delay: None,
    });
    let mut shown = show(&before, &after);
    shown.push_str("--- never valid\n");
    let fresh = KvCluster {
        status: None,
        ..resource
    };
    let never = render_invalid(&fresh, &observed, why);
    shown.push_str(&show(&KvClusterStatus::default(), &never));
    check(
        "invalid_spec",
        "A spec that cannot be, on a cluster that serves and on one that never was.",
        &shown,
    );
}

#[test]
fn status_reports_exhausted_space_and_stalled_disks() {
    let (mut world, before) = serving();
    world.short = (0..3)
        .map(|slot| (Slot(slot), Shortage::Quota { bytes: 16 << 20 }))
        .collect();
    let full = status(&world, &Troubles::new(), Some(before.clone()));
    let mut shown = show(&before, &full);
    shown.push_str("--- the keys fill the memory\n");
    world.short = [(Slot(0), Shortage::Memory { bytes: 1 << 30 })].into();
    let after = status(&world, &Troubles::new(), Some(before.clone()));
    shown.push_str(&show(&before, &after));
    shown.push_str("--- one volume is stalled\n");
    world.short = [].into();
    world.stalled_disk = Some(Slot(2));
    let after = status(&world, &Troubles::new(), Some(before.clone()));
    shown.push_str(&show(&before, &after));
    world.stalled_disk = None;
    shown.push_str("--- one volume is full\n");
    let disk = Shortage::Disk { bytes: 60 << 20 };
    world.short = [(Slot(1), disk)].into();
    let after = status(&world, &Troubles::new(), Some(before.clone()));
    shown.push_str(&show(&before, &after));
    shown.push_str("--- there is room again\n");
    world.short.clear();
    let again = status(&world, &Troubles::new(), Some(after.clone()));
    shown.push_str(&show(&after, &again));
    check(
        "no_space",
        "Members refuse writes: their quota is used up, or a volume is nearly full.",
        &shown,
    );
}

#[test]
fn status_reports_why_members_do_not_serve() {
    let (mut world, before) = serving();
    let mut shown = String::new();
    for (is_cluster_stalled, reason) in [
        (false, "this member lags behind the others"),
        (true, "the cluster does not complete writes"),
    ] {
        let report = crate::observed::NotServing {
            is_cluster_stalled,
            reason: reason.to_owned(),
        };
        world.not_serving.insert(Slot(1), report);
        let after = status(&world, &Troubles::new(), Some(before.clone()));
        shown.push_str(&format!("--- {reason}\n{}", show(&before, &after)));
    }
    check(
        "not_serving",
        "A member reports that it does not serve.",
        &shown,
    );
}

#[test]
fn status_reports_a_paused_cluster() {
    let (mut world, before) = serving();
    world.desired.paused = true;
    let after = status(&world, &Troubles::new(), Some(before.clone()));
    let mut shown = show(&before, &after);
    world.desired.paused = false;
    let again = status(&world, &Troubles::new(), Some(after.clone()));
    shown.push_str("--- and no longer\n");
    shown.push_str(&show(&after, &again));
    check("paused", "A cluster is paused, and no longer.", &shown);
}

#[test]
fn ready_condition_includes_spec_warnings() {
    let (mut world, before) = serving();
    let ready = |status: &KvClusterStatus| -> String {
        let mut rows = status.conditions.iter();
        let row = rows.find(|row| row.type_ == "Ready").expect("a row");
        format!(
            "{}={} {}: {}\n",
            row.type_, row.status, row.reason, row.message
        )
    };
    let warning = |number: usize| format!("spec.config: --flag-{number} has no effect here");
    world.desired.warnings = vec!["spec.tls.client.mode: traffic is not encrypted".to_owned()];
    let one = status(&world, &Troubles::new(), Some(before.clone()));
    let mut shown = show(&before, &one) + &ready(&one);
    shown.push_str("--- more than there is room for\n");
    world.desired.warnings = (0..9).map(warning).collect();
    world.desired.warnings[1] = "x".repeat(5_000);
    let many = status(&world, &Troubles::new(), Some(one.clone()));
    shown.push_str(&(show(&one, &many) + &ready(&many)));
    shown.push_str("--- a member is down: that comes first\n");
    world.kill(Slot(1));
    let down = status(&world, &Troubles::new(), Some(many.clone()));
    shown.push_str(&ready(&down));
    check(
        "worth_knowing",
        "What validation warns of stands in Ready, bounded, while nothing is wrong.",
        &shown,
    );
}
