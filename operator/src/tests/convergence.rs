//! Checks that the cluster converges to its spec without violating an invariant, after any mix of
//! crashes, lost replies, dead slots, lost volumes, leader changes and spec edits.

use crate::ids::Slot;
use crate::plan::quorum;

use crate::tests::rng::Rng;
use crate::tests::world::{Growing, World};

/// Returns whether a quorum of voters would still have their data if this slot lost its own.
fn may_lose(world: &World, slot: Slot) -> bool {
    let Some(group) = &world.group else {
        return false;
    };
    let voters = world.voters();
    let lives_here = |id| group.members.get(id).is_some_and(|row| row.0 == Some(slot));
    // Count the voters that have their data, whether or not their processes run.
    let with_data = voters.iter().filter(|id| {
        let home = group.members.get(id).and_then(|row| row.0);
        let volume = home.and_then(|home| world.volumes.get(&home));
        !lives_here(id) && volume.is_some_and(|volume| volume.joined == Some((group.uuid, **id)))
    });
    with_data.count() >= quorum(voters.len())
}

fn fault(world: &mut World, rng: &mut Rng) {
    let slot = Slot(u32::try_from(rng.below(7)).expect("small"));
    match rng.below(14) {
        0 | 1 => world.kill(slot),
        2 if may_lose(world, slot) => world.wipe(slot, rng.below(2) == 0),
        3 if may_lose(world, slot) => {
            world.kill(slot);
            world.volumes.remove(&slot);
        }
        4 => drop(world.unreachable.insert(slot)),
        5 => world.unreachable.clear(),
        6 => world.desired.replicas = 1 + u32::try_from(rng.below(7)).expect("small"),
        7 => {
            let voters = world.voters();
            let next = voters
                .get(usize::try_from(rng.below(8)).expect("small"))
                .copied();
            let next = next.filter(|id| world.alive(*id));
            if let (Some(group), Some(next)) = (world.group.as_mut(), next) {
                group.leader = next;
                group.term += 1;
            }
        }
        8 => {
            let learners = world
                .group
                .iter()
                .flat_map(|group| group.members.keys())
                .copied();
            world.lagging = learners.filter(|_| rng.below(3) == 0).collect();
        }
        9 => world.lagging.clear(),
        11 => {
            world.settings = format!("settings {}", rng.below(4));
            world.deaf = (rng.below(2) == 0)
                .then_some((slot, None))
                .into_iter()
                .collect();
        }
        12 => world.desired.storage_bytes += 1 << 30,
        13 if world.growing.is_some() => {
            let ways = [
                Growing::Online,
                Growing::Remounted,
                Growing::Failing,
                Growing::Refused,
            ];
            world.growing = Some(ways[usize::try_from(rng.below(4)).expect("small")]);
        }
        10 => world.now += 400_000,
        _ => {}
    }
}

fn run(seed: u64) {
    let mut rng = Rng(seed);
    let mut world = World::new(1 + u32::try_from(rng.below(7)).expect("small"));
    world.growing = (rng.below(2) == 0).then_some(Growing::Online);
    for _ in 0..20 + rng.below(120) {
        world.settle();
        if world.record.is_bootstrapped() && rng.below(4) == 0 {
            fault(&mut world, &mut rng);
            world.settle();
        }
        let decided = world.pass();
        world.now += i64::try_from(rng.below(2_000)).expect("small");
        if let Some(step) = decided.step {
            match rng.below(6) {
                // The operator dies before the effect.
                0 => {}
                // The step is applied twice, because the first response was lost.
                1 => {
                    drop(world.apply(&step));
                    world.check();
                    drop(world.apply(&step));
                }
                _ => drop(world.apply(&step)),
            }
        }
        world.check();
    }
    world.unreachable.clear();
    world.lagging.clear();
    world.deaf.clear();
    world.stale = None;
    world.growing = world.growing.map(|_| Growing::Online);
    world.settle();
    if let Err(last) = world.converge(2_000) {
        panic!("not converged; the last plan was {last}");
    }
    let group = world.group.as_ref().expect("bootstrapped");
    let slots: Vec<u32> = group
        .members
        .values()
        .filter_map(|row| row.0)
        .map(|slot| slot.0)
        .collect();
    let mut sorted = slots.clone();
    sorted.sort_unstable();
    assert_eq!(
        sorted,
        (0..world.desired.replicas).collect::<Vec<_>>(),
        "members"
    );
    assert_eq!(world.count, Some(world.desired.replicas), "slots");
    // Count only volumes with a recorded owner, because the operator leaves the others to the user.
    let stamped = world
        .volumes
        .values()
        .filter(|volume| volume.stamp.is_some())
        .count();
    assert_eq!(stamped, sorted.len(), "volumes");
    let size = world.desired.storage_bytes;
    if world.growing.is_some() {
        let small = world
            .volumes
            .values()
            .find(|volume| volume.stamp.is_some() && volume.capacity < size);
        assert!(small.is_none(), "a volume that did not grow");
        assert_eq!(world.template_bytes, Some(size), "the size in the set");
    }
    assert!(world.record.operation.is_none(), "operation");
    // A converged cluster must need no further step.
    let again = world.pass();
    assert_eq!(again.step, None, "a step after convergence");
}

#[test]
fn cluster_converges_after_any_mix_of_faults() {
    let one = std::env::var("QUORATE_PLAN_SEED")
        .ok()
        .and_then(|text| text.parse::<u64>().ok());
    let seeds = one.map_or(0..quorate_support::effort::choose(100, 1_000), |seed| {
        seed..seed + 1
    });
    for seed in seeds {
        let outcome = std::panic::catch_unwind(|| run(seed));
        assert!(
            outcome.is_ok(),
            "seed {seed} failed (see above)\n  replay   QUORATE_PLAN_SEED={seed} cargo test -p \
             quorate-operator cluster_converges"
        );
    }
}

#[test]
fn cluster_scales_between_any_two_replica_counts() {
    for from in 1..=7 {
        let mut world = World::new(from);
        world.converge(1_000).expect("the first size");
        for to in 1..=7 {
            // `converge` asserts after every step that the pods and the membership are consistent.
            world.desired.replicas = to;
            world.converge(1_000).expect("the next size");
            assert_eq!(world.voters().len(), usize::try_from(to).expect("small"));
            assert_eq!(world.count, Some(to), "from {from}");
            world.desired.replicas = from;
            world.converge(1_000).expect("back");
        }
    }
}
