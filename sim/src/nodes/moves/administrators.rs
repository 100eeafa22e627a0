//! Creates the keyspaces, and moves and reroutes them with the production code.
//!
//! Two administrators work on each keyspace with conflicting goals. Their calls can be lost or
//! arrive late, and they can stop at any step.

use super::writers::WRITERS;
use super::{MOVED, Pair, ROUTED};
use crate::nodes::world::{World, sleep_ms};
use crate::violation::{Violation, ensure};
use quorate_api::keyspace::v1 as pb;
use quorate_api::keyspace::v1::move_request::Step;
use quorate_base::env::Rng;
use quorate_base::env::sim::Tape;
use quorate_base::env::threads::wait;
use quorate_base::feature_level::FeatureLevel;
use quorate_kv::keyspace::{KeyspaceOp, Settings};
use quorate_kv::{Interval, RangeRequest};
use quorate_node::client::{Client, Terms};
use quorate_node::sim::{
    Code, Status, export_keyspace, list_keyspaces, move_keyspace, set_keyspace,
};
use quorate_operator::partitions::{Mover, Order, Outcome, Side, move_id, route_change};
use quorate_raft::mark;
use std::sync::Arc;

/// The documented times after which a stalled move is rolled back, plus five seconds.
const THAW_MS_MAX: u64 = 15_000;
const DISCARD_MS_MAX: u64 = 65_000;

/// A connection to one cluster, authenticated as the root user.
pub struct Link {
    world: Arc<World>,
    tape: Tape,
    /// Selects the step of a move after which this connection fails for good.
    is_last: fn(&Step) -> bool,
    has_failed: bool,
    /// For a target: whether either cluster was below feature level 4 when the mover started.
    saw_old_level: bool,
}

pub fn links(worlds: &Pair) -> [Link; 2] {
    worlds.clone().map(|world| Link {
        tape: Tape::new(world.random()),
        world,
        is_last: |_| false,
        has_failed: false,
        saw_old_level: false,
    })
}

impl Link {
    pub fn call<T: Send + 'static, F: Future<Output = Result<T, Status>>>(
        &mut self,
        call: impl FnOnce(Client) -> F + Send + 'static,
    ) -> Result<T, ()> {
        if self.has_failed {
            return Err(());
        }
        let machine = super::any_serving(&self.world, &mut self.tape).ok_or(())?;
        if !self.world.has_faults() || !self.tape.chance(self.world.options.operator_faults / 8) {
            return machine.ask(call).and_then(Result::ok).ok_or(());
        }
        // Simulate a request that reaches the cluster after its caller has timed out.
        self.world.spawn(move |world, tape| {
            world.pause(tape, 5000);
            machine.ask(call);
        });
        Err(())
    }

    pub fn read(&mut self, name: &str) -> Option<pb::ListResponse> {
        let request = pb::ListRequest {
            name: name.to_owned(),
            credentials: true,
        };
        wait(self.list(request)).ok()
    }

    fn save(&mut self, name: &str, generation: u64, routes: Option<pb::RouteChange>) -> Option<()> {
        let settings = pb::Settings {
            clients: vec![name.to_owned()],
            ..pb::Settings::default()
        };
        let name = name.to_owned();
        let settings = Some(settings);
        wait(self.set(pb::SetRequest {
            name,
            generation,
            settings,
            routes,
        }))
        .ok()
    }

    /// Tries to create a keyspace, and returns whether it exists. This request is never delayed.
    fn create(&mut self, name: &'static str) -> bool {
        let op = KeyspaceOp::Set {
            name: name.into(),
            generation: 0,
            settings: Settings {
                clients: [name.into()].into(),
                ..Settings::default()
            },
            routes: None,
        };
        let create =
            |client: Client| async move { client.call(Terms::default()).change_keyspace(op).await };
        let answer = self.world.any_machine(&mut self.tape).ask(create);
        answer.is_some_and(|sent| sent.map_or_else(|it| it.code == Code::AlreadyExists, |_| true))
    }

    fn remove(&mut self, keyspace: &pb::Keyspace) -> Option<()> {
        let op = KeyspaceOp::Remove {
            name: keyspace.name.as_str().into(),
            generation: keyspace.generation,
            deletes_keys: true,
        };
        let removed = self
            .call(|client| async move { client.call(Terms::default()).change_keyspace(op).await });
        removed.ok().map(drop)
    }
}

impl Side for Link {
    type Error = ();

    async fn list(&mut self, request: pb::ListRequest) -> Result<pb::ListResponse, ()> {
        self.call(
            |client| async move { list_keyspaces(client.call(Terms::default()), request).await },
        )
    }

    async fn set(&mut self, request: pb::SetRequest) -> Result<(), ()> {
        self.call(|client| async move {
            set_keyspace(client.call(Terms::default()), request)
                .await
                .map(drop)
        })
    }

    async fn export(&mut self, mut request: pb::ExportRequest) -> Result<pb::ExportResponse, ()> {
        // Use small pages, so that an export takes several requests.
        request.bytes_max = self.tape.between(1, 600);
        self.call(
            |client| async move { export_keyspace(client.call(Terms::default()), request).await },
        )
    }

    async fn step(&mut self, request: pb::MoveRequest) -> Result<(), ()> {
        let is_activation = matches!(request.step, Some(Step::Activate(_) | Step::Serve(_)));
        let is_last = request.step.as_ref().is_some_and(self.is_last);
        // The request may arrive long after both clusters have raised their feature level.
        if self.saw_old_level && request.step.as_ref().is_some_and(starts_inexact_move) {
            let world = &self.world;
            world.inexact_moves.lock().insert(request.name.clone());
            let note = || format!("mover: requests an inexact move of {}", request.name);
            world.observer.note(note);
        }
        let is_after_freeze = matches!(request.step, Some(Step::Seal(_))) || is_activation;
        if is_after_freeze && self.world.has_faults() && self.tape.chance(100) {
            sleep_ms(self.tape.below(14_000));
        }
        self.call(|client| async move {
            move_keyspace(client.call(Terms::default()), request)
                .await
                .map(drop)
        })?;
        self.has_failed = is_last;
        mark!("keyspace: a move is completed", is_activation);
        Ok(())
    }

    async fn unverified_users(&mut self) -> Result<Vec<String>, ()> {
        let listed = self.call(|client| async move { client.call(Terms::default()).users().await });
        listed.map(|(_, users)| users)
    }
}

fn starts_inexact_move(step: &Step) -> bool {
    let Step::Prepare(prepare) = step else {
        return false;
    };
    !prepare.progress.as_ref().is_some_and(|copy| copy.exact)
}

pub fn start(worlds: &Pair) {
    for name in MOVED {
        let shared = worlds.clone();
        let mut first = links(worlds);
        worlds[0].spawn(move |world, tape| {
            // Create the keyspace before moves start, so that a retry cannot recreate a moved one.
            while !first[0].create(name) {
                if !world.pause(tape, 300) {
                    return;
                }
            }
            for mut links in [first, links(&shared)] {
                shared[0].spawn(move |world, tape| {
                    while world.pause(tape, 3000) {
                        let is_wanted = Some(tape.chance(850));
                        relocate(&mut links, name, is_wanted, tape.between(1, 60));
                    }
                });
            }
        });
    }
    for _ in 0..2 {
        let mut links = links(worlds);
        worlds[0].spawn(move |world, tape| {
            while world.pause(tape, 4000) {
                let wanted = table(tape.next_u64());
                (0..3).for_each(|_| _ = reroute(&mut links, &wanted));
            }
        });
    }
}

/// Advances the move of a keyspace by up to `steps`. If `is_wanted` is `None`, it only finishes or
/// cancels a move that has started. Returns whether no move was in progress.
fn relocate(
    links: &mut [Link; 2],
    name: &str,
    is_wanted: Option<bool>,
    mut steps: u64,
) -> Option<bool> {
    let listed = [links[0].read(name)?, links[1].read(name)?];
    let rows = [listed[0].keyspaces.first(), listed[1].keyspaces.first()];
    let is_source = |at: &usize| {
        rows[*at].is_some_and(|keyspace| match keyspace.stage() {
            pb::Stage::Filling => false,
            pb::Stage::Moved => rows[1 - at].is_some_and(|to| {
                to.move_id == keyspace.move_id && to.stage() == pb::Stage::Filling
            }),
            pb::Stage::Active | pb::Stage::Frozen => true,
        })
    };
    let Some(from) = (0..2).find(is_source) else {
        return Some(is_wanted.is_none() && rows == [None, None]);
    };
    let source = rows[from]?;
    let to = 1 - from;
    match rows[to] {
        Some(copy) if copy.stage() == pb::Stage::Moved && copy.move_id == source.arrived_by => {
            return links[to].remove(copy).map(|()| false);
        }
        None if is_wanted.is_none() => return Some(source.stage() == pb::Stage::Active),
        _ => {}
    }
    let order = Order {
        name: name.to_owned(),
        id: move_id(listed[from].cluster_id, source, listed[to].cluster_id),
        is_wanted: is_wanted.unwrap_or(false),
        endpoints: Vec::new(),
        adopted_users: Vec::new(),
        allows_long_revisions: false,
    };
    let [source, target] = links.get_disjoint_mut([from, to]).ok()?;
    let is_old = |cluster: &pb::ListResponse| cluster.feature_level < FeatureLevel::LINEAGES.0;
    target.saw_old_level = listed.iter().any(is_old);
    let mover = Mover {
        order: &order,
        source,
        target,
    };
    let outcome = wait(mover.run(|_, _| {
        steps = steps.saturating_sub(1);
        steps > 0
    }));
    mark!(
        "keyspace: a move is canceled",
        outcome == Ok(Outcome::Canceled) && rows[to].is_some()
    );
    let observer = &links[0].world.observer;
    observer.note(|| format!("mover: {name} from cluster {from}: {outcome:?}"));
    let differs = |why: &String| why.contains("checksum") || why.contains("as many keys");
    let is_faithful = !matches!(&outcome, Ok(Outcome::Failed(why)) if differs(why));
    observer.ensure(is_faithful, "move-keeps", || {
        format!("the copy of {name} differs: {outcome:?}")
    });
    Some(false)
}

/// Finishes or cancels a keyspace's move, and fails if one was still in progress.
pub fn settle(worlds: &Pair, name: &str) -> Result<(), Violation> {
    let mut links = links(worlds);
    let is_settled = relocate(&mut links, name, None, u64::MAX) == Some(true);
    ensure(is_settled, "move-ends", || {
        let rows = links.map(|mut it| it.read(name));
        format!("the move of {name} does not end: {rows:?}")
    })
}

/// Starts a move whose mover stops for good, and checks that the clusters roll it back unaided.
pub fn abandon(worlds: &Pair, name: &str) -> Result<(), Violation> {
    let mut mover = links(worlds);
    let freezes = worlds[0].random().is_multiple_of(2);
    for link in &mut mover {
        link.is_last = match freezes {
            true => |step| matches!(step, Step::Freeze(_)),
            false => |step| matches!(step, Step::Prepare(_)),
        };
    }
    relocate(&mut mover, name, Some(true), u64::MAX);
    let (stage, timeout_ms) = match freezes {
        true => (pb::Stage::Frozen, THAW_MS_MAX),
        false => (pb::Stage::Filling, DISCARD_MS_MAX),
    };
    worlds[0].eventually(timeout_ms, || {
        let listed = links(worlds).map(|mut link| link.read(name));
        let has_left = |listed: &Option<pb::ListResponse>| {
            let rows = listed.as_ref().map(|listed| &listed.keyspaces);
            rows.is_some_and(|rows| rows.iter().all(|row| row.stage() != stage))
        };
        ensure(listed.iter().all(has_left), "move-rolls-back", || {
            format!("{name} is still {stage:?} after its mover has stopped: {listed:?}")
        })
    })
}

/// Builds a routing table. Each set bit of `seed` assigns one writer's key to the second partition.
fn table(seed: u64) -> Vec<pb::Partition> {
    let moved = (0..WRITERS).filter(|key| (seed >> key) & 1 == 1);
    let prefixes = moved.map(|key| format!("k{key}")).chain(["z".to_owned()]);
    let partition = |name: &str, prefixes| pb::Partition {
        name: name.to_owned(),
        endpoints: vec![format!("http://{name}:2379")],
        prefixes,
    };
    vec![
        partition("a", Vec::new()),
        partition("b", prefixes.map(Into::into).collect()),
    ]
}

/// Moves each partition's routing table a step toward `wanted`. Returns whether both match it.
fn reroute(links: &mut [Link; 2], wanted: &[pb::Partition]) -> Option<bool> {
    let listed = [links[0].read(ROUTED)?, links[1].read(ROUTED)?];
    let stored = [listed[0].keyspaces.first(), listed[1].keyspaces.first()];
    let changes = [0, 1].map(|index| route_change(wanted, &stored, index));
    for ((link, stored), change) in links.iter_mut().zip(stored).zip(&changes) {
        if let Some(change) = change {
            let saved = link.save(
                ROUTED,
                stored.map_or(0, |keyspace| keyspace.generation),
                Some(change.clone()),
            );
            let is_second = stored.is_some_and(|it| it.routes.is_some());
            mark!(
                "keyspace: new routes are committed",
                saved.is_some() && change.commit && is_second
            );
        }
    }
    Some(changes == [None, None])
}

/// Routes each key to the partition that already stores it, a change that is always accepted.
pub fn settle_routes(worlds: &Pair) -> Result<(), Violation> {
    let mut links = links(worlds);
    let mut settle = || {
        let mut seed = 0;
        for key in 0..WRITERS {
            let request =
                RangeRequest::new(Interval::Key(format!("keyspaces/{ROUTED}/k{key}").into()));
            let count = links[1].call(|client| async move {
                client
                    .call(Terms::default())
                    .range(request, |result, _| result.count)
                    .await
            });
            seed |= u64::from(count.ok()? > 0) << key;
        }
        let exists = links
            .iter_mut()
            .all(|link| link.read(ROUTED).is_none_or(|it| !it.keyspaces.is_empty()));
        Some(!exists || reroute(&mut links, &table(seed))?)
    };
    ensure(settle() == Some(true), "move-ends", || {
        "the routes do not settle".into()
    })
}
