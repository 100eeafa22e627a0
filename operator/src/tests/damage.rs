//! Tests that the operator takes no copy of the data away while a member is damaged.

use crate::ids::Slot;
use crate::plan::{Reason, Step};
use crate::tests::world::World;

/// Runs the operator, and returns whether it has removed a member or deleted a volume.
fn step(world: &mut World) -> bool {
    world.settle();
    let Some(step) = world.pass().step else {
        return false;
    };
    world.apply(&step).unwrap();
    matches!(step, Step::MemberRemove { .. } | Step::DeleteVolume { .. })
}

#[test]
fn scale_down_keeps_every_copy_until_a_repair_is_complete() {
    for steps_before in 0..20 {
        let mut world = World::new(5);
        world.converge(500).unwrap();
        world.desired.replicas = 3;
        (0..steps_before).for_each(|_| _ = step(&mut world));
        world.damaged = Some(Slot(0));
        assert!(!(0..30).any(|_| step(&mut world)), "{steps_before}");
        let is_explained = world
            .pass()
            .notes
            .iter()
            .any(|it| it.reason == Reason::DataDamaged);
        assert!(is_explained || world.voters().len() == 3, "{steps_before}");
        world.damaged = None;
        world.converge(500).unwrap();
        assert_eq!(world.voters().len(), 3);
    }
}

#[test]
fn only_damaged_member_can_be_removed() {
    let mut world = World::new(5);
    world.converge(500).unwrap();
    world.damaged = Some(Slot(4));
    world.desired.replicas = 3;
    world.converge(500).unwrap();
    assert_eq!(world.voters().len(), 3);
}

#[test]
fn stale_member_is_replaced_unless_its_history_differs() {
    for has_diverged in [false, true] {
        let mut world = World::new(3);
        world.converge(500).unwrap();
        world.stale_member = world.volumes[&Slot(2)].joined.map(|(_, member)| member);
        world.damaged = has_diverged.then_some(Slot(2));

        assert_eq!((0..100).any(|_| step(&mut world)), !has_diverged);
        let notes = world.pass().notes;
        let is_explained = notes.iter().any(|it| it.reason == Reason::DataDamaged);
        assert_eq!(is_explained, has_diverged);
    }
}
