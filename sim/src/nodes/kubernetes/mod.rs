//! Simulates a cluster that the operator manages.
//!
//! The operator's real planner and Kubernetes platform run against a simulated API server. Pod N
//! runs on machine N (`kubelet`). A `user` edits the spec and interferes with objects, and the
//! `operator` crashes and loses responses.
//!
//! This file checks the operator's safety properties and the state to which it must converge.

mod kubelet;
mod operator;
mod user;

use super::threads::MachineClock;
use super::world::{POLL_MS, World, sleep_ms};
use crate::violation::{Violation, ensure};
use quorate_base::env::Clock;
use quorate_base::env::locks::Mutex;
use quorate_base::env::sim::Tape;
use quorate_operator::sim::api::{Api, CLUSTER, NAMESPACE, create_cluster};
use quorate_operator::sim::controllers;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const CLAIMS: &str = "persistentvolumeclaims";

pub struct Kubernetes {
    world: Arc<World>,
    api: Api,
    clock: MachineClock,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The smallest `replicas` value that the spec has ever had.
    replicas_min: u64,
    /// The ordinal of every member that has ever been a voter, by member ID.
    voted: BTreeMap<u64, u64>,
    /// The UIDs of the pods that the user has deleted.
    evicted: BTreeSet<String>,
    /// The ordinals that were ready when the operator stopped them, and have no new pod yet.
    stopped: BTreeSet<u64>,
    /// The API server's resource version at the last reconcile, if that found nothing to do.
    idle_at: Option<u64>,
}

impl Kubernetes {
    pub fn start(world: &Arc<World>) -> Arc<Self> {
        let options = &world.options;
        let api = Api::default();
        let spec = json!({
            "replicas": options.voters,
            "tls": {"peer": {"mode": "Disabled"}, "client": {"mode": "Disabled"}},
            "update": {"minReadySeconds": 1},
            "repair": {"learnerDeadline": "2m"},
            "recovery": {"minOutage": "5s"},
        });
        create_cluster(&mut api.store(), &spec);
        api.store().keeps_no_history = options.stale_reads == 0;
        let this = Arc::new(Self {
            world: Arc::clone(world),
            api,
            clock: MachineClock::new(&world.threads),
            state: Mutex::new(State {
                replicas_min: options.voters,
                ..State::default()
            }),
        });
        quorate_operator::sim::install(Some(this.clone()));
        this.spawn_daemon(|this, _| this.run_controllers());
        this.spawn_daemon(operator::run);
        for machine in world.machines.iter().cloned() {
            let host = format!("{}.{CLUSTER}-peers.{NAMESPACE}.svc", pod(machine.number));
            world.network.add_host(host, machine.address);
            this.spawn_daemon(move |this, tape| kubelet::run(this, &machine, tape));
        }
        user::start(&this);
        this
    }

    fn spawn_daemon(self: &Arc<Self>, work: impl FnOnce(&Self, &mut Tape) + Send + 'static) {
        let this = Arc::clone(self);
        self.world.spawn_daemon(move |_, tape| work(&this, tape));
    }

    fn run_controllers(&self) {
        let mut seen = None;
        loop {
            let mut store = self.api.store();
            store.clock = (self.clock.unix_ms() / 1000).cast_signed();
            let now = Some((store.version, store.objects.len()));
            if std::mem::replace(&mut seen, now) != now {
                controllers::run(&mut store);
            }
            drop(store);
            self.check_voters();
            user::delete_stale_volumes(self);
            sleep_ms(2 * POLL_MS);
        }
    }

    /// Returns a field of an object, or null if the object or the field does not exist.
    fn field(&self, resource: &str, name: &str, pointer: &str) -> Value {
        let store = self.api.store();
        let object = store.object(resource, name);
        let field = object.and_then(|object| object.pointer(pointer));
        field.cloned().unwrap_or_default()
    }

    fn is_live(&self, resource: &str, name: &str) -> bool {
        let store = self.api.store();
        let object = store.object(resource, name);
        object.is_some_and(|object| object["metadata"]["deletionTimestamp"].is_null())
    }

    /// Checks that the operator does not remove a voter or its PVC without a reason, and that it
    /// keeps a majority running.
    fn check_voters(&self) {
        let world = &self.world;
        let voters = self.world.voters();
        let voters = voters
            .iter()
            .map(|(voter, machine)| (voter.id, machine.number));
        let voters: BTreeMap<u64, u64> = voters.collect();
        let mut state = self.state.lock();
        let expendable = world.expendable.lock();
        state.voted.extend(&voters);
        for (id, slot) in state
            .voted
            .iter()
            .filter(|(id, _)| !expendable.contains(id))
        {
            let (is_kept, what) = if voters.contains_key(id) {
                (self.is_live(CLAIMS, &claim(*slot)), "volume")
            } else {
                (*slot >= state.replicas_min, "vote")
            };
            world.observer.ensure(is_kept, "keeps-voters", || {
                format!(
                    "member {id:x} on m{slot} is intact and required by the spec, but lost its \
                     {what}"
                )
            });
        }
        let stopped = voters.values().filter(|slot| state.stopped.contains(slot));
        // With one or two voters, any restart interrupts the quorum, so one stop is allowed.
        let has_quorum = stopped.count() <= (voters.len().saturating_sub(1) / 2).max(1);
        world.observer.ensure(has_quorum, "keeps-quorum", || {
            format!(
                "the operator stopped ordinals {:?} at the same time",
                state.stopped
            )
        });
    }

    /// Checks that the cluster matches its spec, and that the operator is idle.
    pub fn has_converged(&self) -> Result<(), Violation> {
        let wanted = self.field("kvclusters", CLUSTER, "/spec/replicas");
        let wanted = wanted.as_u64().expect("the spec has a size");
        let newest = self.field("statefulsets", CLUSTER, "/status/updateRevision");
        let members = self.world.members();
        let is_as_wanted = |slot: u64| {
            let revision = "/metadata/labels/controller-revision-hash";
            let revision = self.field("pods", &pod(slot), revision);
            match members.iter().find(|(_, machine)| machine.number == slot) {
                Some((member, _)) => slot < wanted && !member.learner && revision == newest,
                None => slot >= wanted && revision.is_null(),
            }
        };
        let is_idle = self.state.lock().idle_at == Some(self.api.store().version);
        let has_converged = is_idle && (0..self.world.machines.len() as u64).all(is_as_wanted);
        ensure(has_converged, "follows-spec", || {
            let conditions = self.field("kvclusters", CLUSTER, "/status/conditions");
            let conditions = conditions.as_array().into_iter().flatten();
            let said = conditions.filter(|condition| {
                condition["type"] == "Progressing" || condition["type"] == "Degraded"
            });
            let said: Vec<String> = said.map(|it| it["message"].to_string()).collect();
            format!("{} of {wanted} members: {}", members.len(), said.join(", "))
        })
    }
}

fn pod(slot: u64) -> String {
    format!("{CLUSTER}-{slot}")
}

fn claim(slot: u64) -> String {
    format!("data-{}", pod(slot))
}
