//! The StatefulSet controller can create a pod and its PVC before the operator creates the PVC, and
//! the scheduler can miss that PVC.

use crate::ids::Slot;
use crate::observed::{LifeState, Pending, Seen};
use crate::plan::{Step, plan};
use crate::tests::world::World;

const SLOT: Slot = Slot(2);

/// Returns a model in mid-replacement, whose new pod has a PVC without ownership annotations.
fn replacing_on_an_unstamped_volume() -> World {
    let mut world = World::new(3);
    world.converge(1_000).unwrap();
    world.condemn(SLOT);
    for _ in 0..1_000 {
        world.settle();
        let Some(step) = world.pass().step else {
            world.now += 1_000;
            continue;
        };
        world.apply(&step).unwrap();
        if matches!(step, Step::EnsureVolume { .. }) {
            world.settle();
            world.volumes.get_mut(&SLOT).unwrap().stamp = None;
            return world;
        }
    }
    panic!("the volume was never replaced");
}

fn next_step(pending: Pending) -> Option<Step> {
    let world = replacing_on_an_unstamped_volume();
    let mut observed = world.observe();
    let Seen::Known(slots) = &mut observed.slots else {
        panic!("the world knows its slots");
    };
    let pod = slots.lives.get_mut(&SLOT).unwrap();
    pod.state = LifeState::Pending(pending);
    pod.ready = false;
    pod.volume = None;
    let silent = Seen::Unknown("timed out".to_owned());
    observed.nodes.insert(SLOT, silent);
    plan(&world.desired, &observed, &[]).step
}

#[test]
fn pod_left_pending_because_scheduler_missed_its_pvc_is_recreated() {
    let step = next_step(Pending::VolumeMissing);
    assert!(
        matches!(step, Some(Step::StopSlot { slot: SLOT, .. })),
        "{step:?}"
    );
}

#[test]
fn unschedulable_pod_is_not_recreated() {
    let step = next_step(Pending::Unschedulable);
    assert!(step.is_none(), "{step:?}");
}
