//! What the planner does in each stage of a live switch.

use super::world::World;
use crate::crd::SwitchStatus;
use crate::desired::{Desired, Switch};
use crate::observed::{Observed, Seen, SwitchView};
use crate::plan::{Step, plan};

/// Returns the next step of a healthy cluster whose spec asks for the attempt `1`.
fn step(stage: &str, change: impl Fn(&mut Desired, &mut Observed)) -> Option<&'static str> {
    let mut world = World::new(3);
    world.converge(200).unwrap();
    let mut observed = world.observe();
    let status = SwitchStatus {
        stage: stage.into(),
        ..Default::default()
    };
    observed.switch = Some(SwitchView {
        status,
        is_current: true,
    });
    world.desired.switch = Some(Switch {
        finish: Some("1".into()),
        deadline_ms: 2000,
        ignores_direct_clients: false,
    });
    change(&mut world.desired, &mut observed);
    plan(&world.desired, &observed, &[])
        .step
        .as_ref()
        .map(Step::name)
}

fn view(observed: &mut Observed) -> &mut SwitchView {
    observed.switch.as_mut().unwrap()
}

#[test]
fn each_value_of_finish_makes_one_attempt_when_the_cluster_is_complete() {
    assert_eq!(step("Mirroring", |_, _| {}), Some("finish-switch"));
    assert_eq!(
        step("Mirroring", |spec, _| spec.replicas = 5),
        Some("write-intent")
    );
    assert_eq!(
        step("Mirroring", |_, seen| view(seen).status.observed_finish =
            Some("1".into())),
        None
    );
    assert_eq!(
        step("Mirroring", |_, seen| view(seen).is_current = false),
        None
    );
    assert_eq!(step("Active", |_, _| {}), None);
}

#[test]
fn members_are_not_stopped_during_an_attempt() {
    let delete = |_: &mut Desired, seen: &mut Observed| seen.object.deleting = true;
    let hibernate = |spec: &mut Desired, _: &mut Observed| spec.hibernate = true;
    for stage in ["Checking", "Holding", "Aborting", "Leaving"] {
        assert_eq!([step(stage, delete), step(stage, hibernate)], [None; 2]);
    }
    let delete_blindly = |spec: &mut Desired, seen: &mut Observed| {
        view(seen).is_current = false;
        delete(spec, seen);
    };
    assert_eq!(step("Mirroring", delete_blindly), None);
    assert_eq!(step("Mirroring", delete), Some("delete-slots"));
    assert_eq!(step("Active", hibernate), Some("write-intent"));
}

#[test]
fn members_keep_their_access_to_etcd_until_the_switch_is_done() {
    let removed = |is_current| {
        move |spec: &mut Desired, seen: &mut Observed| {
            spec.switch = None;
            seen.objects_due = Seen::Known(vec!["NetworkPolicy".into()]);
            view(seen).is_current = is_current;
        }
    };
    assert_eq!(step("Active", removed(true)), Some("forget-etcd"));
    assert_eq!(step("Active", removed(false)), None);
    assert_eq!(step("Done", removed(true)), Some("ensure-object"));
}
