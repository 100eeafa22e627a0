//! Simulates a cluster without the operator.
//!
//! The cluster starts from etcd's flags, and an administrator adds, promotes, replaces and removes
//! members manually. Each step starts from the state that a member currently reports, and can be
//! repeated. A lost response therefore only costs one step. A step is a compare-and-set call, or in
//! some seeds one of etcd's `plain_calls`.

use super::machine::{Machine, PEER_PORT, Program};
use super::plain_calls::PlainCalls;
use super::world::{World, sleep_ms};
use crate::violation::{Violation, ensure};
use quorate_base::env::Rng;
use quorate_base::env::sim::Tape;
use quorate_member::{Join, Member, MembershipView, Phase};
use quorate_node::NodeConfig;
use quorate_node::client::Terms;
use quorate_node::config::{InitialMember, InitialState, Start};
use std::sync::Arc;
use std::sync::atomic::Ordering;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Add(u64, String),
    Promote(u64),
    Remove(u64),
}

pub fn start(world: &Arc<World>) {
    let first = &world.machines[..world.options.voters as usize];
    let listed = first.iter().map(|machine| InitialMember {
        name: machine.name.clone(),
        peer_url: peer_url(world, machine),
    });
    let start = Start::Static {
        initial_cluster: listed.collect(),
        state: InitialState::New,
        token: match first[0].name.as_str() {
            "m0" => "simulated".to_owned(),
            other => other.to_owned(),
        },
    };
    for machine in &world.machines {
        let mut config = NodeConfig::managed(machine.name.clone(), "data");
        if machine.number < world.options.voters {
            config.start = start.clone();
        }
        config.advertise_peer_urls = vec![peer_url(world, machine)];
        config.snapshot_catchup_entries = world.options.kept_entries;
        config.rollback_window_ms = world.options.rollback_window_ms;
        *machine.program.lock() = Some(Program {
            config,
            settings_file: None,
            store: None,
            source: None,
        });
    }
    world.spawn_daemon(|world, tape| {
        let mut calls = PlainCalls::default();
        loop {
            sleep_ms(tape.between(1, world.options.changes_ms.max(500)));
            if world.is_admin_paused.load(Ordering::Relaxed) {
                continue;
            }
            let wants_more = world.options.changes_ms > 0 && world.has_faults();
            if wants_more || has_settled(world).is_err() || calls.has_unchecked() {
                step(world, wants_more, &mut calls, tape);
            }
        }
    });
}

/// Checks that the cluster has its initial size, no learner, and no member awaiting replacement.
pub fn has_settled(world: &World) -> Result<(), Violation> {
    let members = world.members();
    let mut all = members.iter();
    let is_settled = all.all(|(member, machine)| !member.learner && !machine.awaits_replacement());
    let is_settled = is_settled && members.len() as u64 == world.options.voters;
    ensure(is_settled, "config-settles", || {
        let members = members.iter().map(|(member, machine)| {
            let role = if member.learner { "learner" } else { "voter" };
            format!("{role} {} is {:?}", machine.name, machine.phase())
        });
        members.collect::<Vec<_>>().join(", ")
    })
}

fn peer_url(world: &World, machine: &Machine) -> String {
    if !world.options.has_dns {
        return format!("http://{}:{PEER_PORT}", machine.address);
    }
    let host = format!("{}.test", machine.name);
    world.network.add_host(host.clone(), machine.address);
    format!("http://{host}:{PEER_PORT}")
}

fn step(world: &World, wants_more: bool, calls: &mut PlainCalls, tape: &mut Tape) -> Option<()> {
    let through = world.any_machine(tape);
    let view = through.ask_admin(|client| async move {
        client.call(Terms::default()).membership(true).await.ok()
    })??;
    calls.check(world, &view);
    let cluster_uuid = through.status()?.cluster_uuid?;
    let find = |is: &dyn Fn(&Member) -> bool| view.members.iter().find(|member| is(member));
    let size = view.members.len() as u64;
    let change = if let Some(lost) = find(&|member| {
        let is_expendable = world.expendable.lock().contains(&member.id);
        // An interrupted removal can leave the member as a learner.
        is_expendable && (member.learner || world.machine_of(member).awaits_replacement())
    }) {
        Change::Remove(lost.id)
    } else if let Some(learner) = find(&|member| member.learner) {
        join(world.machine_of(learner), learner, &view, cluster_uuid);
        Change::Promote(learner.id)
    } else if size > world.options.voters {
        // A plain removal can take effect late. Choosing another member could then remove both.
        let pending = find(&|member| world.options.has_plain_calls && calls.may_remove(member.id));
        Change::Remove(pending.or_else(|| tape.pick(&view.members))?.id)
    } else if size < world.options.voters || wants_more {
        let mut urls = world
            .machines
            .iter()
            .map(|machine| peer_url(world, machine));
        let free = urls.find(|url| find(&|member| member.peer_urls.contains(url)).is_none())?;
        Change::Add(tape.next_u64().max(1), free)
    } else {
        return None;
    };
    if world.options.has_plain_calls && world.has_faults() && tape.chance(900) {
        let removed = find(&|member| change == Change::Remove(member.id));
        let removed = removed.filter(|_| tape.chance(600));
        calls.send(
            removed.map_or(through, |member| world.machine_of(member)),
            change,
        );
    } else if !compare_and_set(through, change.clone(), view.index) {
        calls.note_open(change);
    }
    Some(())
}

/// Makes a change if the membership still has the index `expected`. Returns whether it succeeded.
fn compare_and_set(through: &Machine, change: Change, expected: u64) -> bool {
    through.note(&format!("receives the membership change {change:x?}"));
    let succeeded = through.ask_admin(move |client| async move {
        let call = client.call(Terms::default());
        match change {
            Change::Add(id, url) => call.add_learner(id, vec![url], expected).await.is_ok(),
            Change::Promote(id) => call.promote_learner(id, expected).await.is_ok(),
            Change::Remove(id) => call.remove_member(id, expected).await.is_ok(),
        }
    });
    succeeded == Some(true)
}

/// Joins a machine to the cluster as the member that was added for it, unless it already has.
fn join(machine: &Machine, member: &Member, view: &MembershipView, cluster_uuid: [u8; 16]) {
    let status = machine.status();
    let old = status.as_ref().map_or(0, |status| status.member_id);
    // A removed member that rejoins moves its old files to `displaced`, where they use disk space.
    // Allow that once per disk, and replace the disk the next time.
    let has_room = !machine
        .disk
        .files()
        .iter()
        .any(|file| file.starts_with("displaced"));
    let displaces = (machine.phase() == Some(Phase::Removed) && has_room).then_some(old);
    let is_another = ![0, member.id].contains(&old) && displaces.is_none();
    if machine.is_lost() || is_another {
        return machine.replace_disk();
    }
    let others = view.members.iter().filter(|other| other.id != member.id);
    let join = Join {
        cluster_uuid,
        member_id: member.id,
        seeds: others.flat_map(|other| other.peer_urls.clone()).collect(),
        displaces,
    };
    machine
        .ask_admin(|client| async move { client.call(Terms::default()).join(join).await.is_ok() });
}
