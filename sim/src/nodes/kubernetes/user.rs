//! A simulated `kubectl` user.
//!
//! The user changes the spec and interferes with objects. It also handles the situations that the
//! operator leaves to an administrator: a member that cannot start, quorum loss, and a volume from
//! before the recovery that has no annotations.

use super::{CLAIMS, Kubernetes, claim, pod};
use crate::nodes::machine::Machine;
use crate::nodes::world::sleep_ms;
use quorate_base::env::sim::Tape;
use quorate_member::Phase;
use quorate_operator::sim::api::{CLUSTER, collection};
use serde_json::{Value, json};
use std::sync::Arc;

pub fn start(kubernetes: &Arc<Kubernetes>) {
    let options = &kubernetes.world.options;
    let spawn = |work: fn(&Kubernetes, &mut Tape)| {
        let this = Arc::clone(kubernetes);
        kubernetes.world.spawn(move |_, tape| work(&this, tape));
    };
    if options.disaster {
        spawn(disaster);
    }
    if options.changes_ms > 0 {
        spawn(change_spec);
    }
    if options.shrinks {
        spawn(shrink);
    }
    if options.meddling_ms > 0 {
        spawn(meddle);
    }
    if options.data_loss > 0 {
        kubernetes.spawn_daemon(replace_refused);
    }
}

impl Kubernetes {
    fn edit(&self, resource: &str, name: &str, change: &Value) {
        if self.is_live(resource, name) {
            let line = || format!("user: patches {name} with {change}");
            self.world.observer.note(line);
            self.api.store().edit(resource, name, change);
        }
    }

    fn scale(&self, replicas: u64) {
        let change = json!({"spec": {"replicas": replicas}});
        self.edit("kvclusters", CLUSTER, &change);
        let mut state = self.state.lock();
        state.replicas_min = state.replicas_min.min(replicas);
    }

    fn grow_volumes(&self) {
        let size = format!("{}Mi", 100_000 + self.world.now_ms());
        let change = json!({"spec": {"storage": {"size": size}}});
        self.edit("kvclusters", CLUSTER, &change);
    }

    fn annotate(&self, request: &str, value: &str) {
        let change =
            json!({"metadata": {"annotations": {format!("quorate.dev/{request}"): value}}});
        self.edit("kvclusters", CLUSTER, &change);
    }

    fn delete(&self, resource: &str, name: &str) {
        self.world.observer.note(|| format!("user: deletes {name}"));
        let mut store = self.api.store();
        if let Some(live) = store.object(resource, name).cloned() {
            let uid = live["metadata"]["uid"].to_string();
            self.state.lock().evicted.insert(uid);
            store.mark_deleted(&format!("{}/{name}", collection(resource)), &live);
        }
    }

    /// Requests the replacement of a member, with an annotation or by deleting its PVC.
    fn replace(&self, member: u64, slot: u64, by_claim: bool) {
        self.world.expendable.lock().insert(member);
        if by_claim {
            self.delete(CLAIMS, &claim(slot));
            self.delete("pods", &pod(slot));
        } else {
            self.annotate(
                "replace-member",
                &format!("ordinal={slot},id={member:016x}"),
            );
        }
    }
}

fn change_spec(kubernetes: &Kubernetes, tape: &mut Tape) {
    let world = &kubernetes.world;
    let options = &kubernetes.world.options;
    // Keep at least three members if one of them may lose its data.
    let may_shrink = options.damage == 0 && options.data_loss == 0 || options.voters < 3;
    while world.pause(tape, 10_000 + 5 * options.changes_ms) {
        match tape.below(8) {
            0..4 => {
                let replicas = tape.between(if may_shrink { 1 } else { 3 }, options.voters + 2);
                kubernetes.scale(replicas);
            }
            4 => kubernetes.grow_volumes(),
            5 if may_shrink && world.voters().len() >= 3 => {
                if let Some((voter, machine)) = tape.pick(&world.voters()) {
                    kubernetes.replace(voter.id, machine.number, false);
                }
            }
            _ => kubernetes.annotate("restarted-at", &world.now_ms().to_string()),
        }
    }
}

/// Removes a member whenever the cluster has reached its size, and then adds one again. Some of
/// these changes also grow the volumes.
fn shrink(kubernetes: &Kubernetes, tape: &mut Tape) {
    let world = &kubernetes.world;
    let full = world.options.voters.min(3);
    let mut replicas = full;
    kubernetes.scale(replicas);
    while world.pause(tape, 1000) {
        if world.voters().len() as u64 == replicas {
            replicas = if replicas == full { full - 1 } else { full };
            kubernetes.scale(replicas);
            if tape.chance(300) {
                kubernetes.grow_volumes();
            }
        }
    }
}

fn meddle(kubernetes: &Kubernetes, tape: &mut Tape) {
    let world = &kubernetes.world;
    let unlabelled = json!({"metadata": {"labels": {"app.kubernetes.io/instance": null}}});
    while world.pause(tape, world.options.meddling_ms) {
        let slot = world.any_machine(tape).number;
        match tape.below(3) {
            0 => kubernetes.edit(CLAIMS, &claim(slot), &unlabelled),
            1 => kubernetes.edit("pods", &pod(slot), &unlabelled),
            _ => kubernetes.delete("pods", &pod(slot)),
        }
    }
}

fn replace_refused(kubernetes: &Kubernetes, tape: &mut Tape) {
    let mut asked = None;
    loop {
        sleep_ms(3000);
        for (member, machine) in kubernetes.world.members() {
            let refuses = machine.is_lost() && machine.exit().is_some_and(|exit| exit.is_refusal);
            let is_lost = kubernetes.world.expendable.lock().contains(&member.id);
            if refuses && is_lost && asked.replace(member.id) != Some(member.id) {
                kubernetes.replace(member.id, machine.number, tape.chance(500));
            }
        }
    }
}

/// Deletes the PVC of a fenced node, if the operator asks for that. A late `Join` can have reached
/// a PVC that was recreated in the disaster.
pub fn delete_stale_volumes(kubernetes: &Kubernetes) {
    let world = &kubernetes.world;
    if !world.options.disaster {
        return;
    }

    let conditions = kubernetes.field("kvclusters", CLUSTER, "/status/conditions");
    let mut conditions = conditions.as_array().into_iter().flatten();
    if !conditions.any(|condition| condition["reason"] == "StaleVolume") {
        return;
    }

    for machine in &world.machines {
        let fenced = machine.status().filter(|it| it.phase == Phase::Fenced);
        let is_stale = fenced.is_some_and(|it| world.expendable.lock().contains(&it.member_id));
        if is_stale && kubernetes.is_live(CLAIMS, &claim(machine.number)) {
            kubernetes.delete(CLAIMS, &claim(machine.number));
            kubernetes.delete("pods", &pod(machine.number));
        }
    }
}

/// Destroys all members but one, at a moment when the survivor has synced every entry that any of
/// them has. Quorum recovery must therefore lose nothing.
fn disaster(kubernetes: &Kubernetes, tape: &mut Tape) {
    let world = &kubernetes.world;
    let survivor = world.any_machine(tape);
    world.pause(tape, 6 * world.options.ticks);
    while world.options.voters < 3
        || kubernetes.has_converged().is_err()
        || !has_all(kubernetes, survivor)
    {
        if !world.pause(tape, 200) {
            return;
        }
    }
    for (member, machine) in world.members() {
        if machine.number != survivor.number {
            machine.replace_disk();
            kubernetes.replace(member.id, machine.number, true);
        }
    }
    world.pause(tape, 5000);
    kubernetes.annotate("recover-quorum", "from=auto,epoch=1");
}

fn has_all(kubernetes: &Kubernetes, survivor: &Machine) -> bool {
    let Some(own) = survivor.status().filter(|_| !survivor.may_be_damaged()) else {
        return false;
    };
    kubernetes.world.machines.iter().all(|machine| {
        machine.status().is_some_and(|other| {
            let runs = other.phase == Phase::Joined && other.leader != 0;
            runs && other.last_term == own.last_term && other.last <= own.durable
        })
    })
}
