//! Runs the keyspace pass and the mover against simulated clusters, with a crash at every write.
//!
//! A tenant writes through its Service after each write of the operator.

use std::cell::RefCell;
use std::collections::BTreeMap;

use futures_util::FutureExt as _;
use quorate_api::keyspace::v1::move_request::Step as MoveStep;
use quorate_api::keyspace::v1::{self as pb, Stage};
use serde_json::json;

use super::keyspaces::{cluster, stored_with};
use crate::crd::{KvKeyspace, KvKeyspaceStatus, RetentionPolicy};
use crate::ids::UnixMs;
use crate::keyspace::clients::CREDENTIALS_LEVEL;
use crate::keyspace::moving::Outcome;
use crate::keyspace::{Call, Home, Observed, Reason, Step, clusters_named, placed};
use crate::platform::keyspace_pass::{Applied, Host, reconcile};
use crate::platform::kubernetes::Error;
use crate::platform::mover::{Mover, Side};
use crate::seen::Seen;

/// A model cluster with at most one keyspace, whose data is represented by its key count.
#[derive(Clone, Default)]
struct Store {
    row: Option<pb::Keyspace>,
    generation: u64,
    is_hibernated: bool,
}

#[derive(Clone)]
struct World {
    resource: Option<KvKeyspace>,
    stores: BTreeMap<String, Store>,
    /// The cluster that the Service selects.
    service: Option<String>,
    acknowledged: u64,
    /// The number of writes after which the operator crashes.
    writes_left: usize,
    now_ms: i64,
}

impl World {
    fn store(&mut self, name: &str) -> &mut Store {
        self.stores.get_mut(name).expect("the pool has it")
    }

    fn resource(&mut self) -> &mut KvKeyspace {
        self.resource.as_mut().expect("it exists")
    }

    fn serving(&self) -> Vec<String> {
        let serves = |row: &pb::Keyspace| {
            row.stage() == Stage::Active && row.settings.as_ref().is_some_and(|it| !it.suspended)
        };
        let all = self
            .stores
            .iter()
            .filter(|(_, it)| !it.is_hibernated && it.row.as_ref().is_some_and(serves));
        all.map(|(name, _)| name.clone()).collect()
    }

    fn list(&self, name: &str) -> pb::ListResponse {
        pb::ListResponse {
            keyspaces: Vec::from_iter(self.stores[name].row.clone()),
            cluster_id: u64::from(name.as_bytes()[0]),
            feature_level: CREDENTIALS_LEVEL,
            ..pb::ListResponse::default()
        }
    }

    /// Checks the invariants, and lets the tenant write.
    fn after_write(&mut self) {
        let serving = self.serving();
        assert!(serving.len() <= 1, "{serving:?} serve the partition");
        if let Some(mut resource) = self.resource.clone() {
            resource.spec.partitions.clear();
            let named = clusters_named(&resource);
            let unfinished = |store: &Store| {
                store
                    .row
                    .as_ref()
                    .is_some_and(|it| it.stage() == Stage::Filling)
            };
            for (name, _) in self.stores.iter().filter(|(_, it)| unfinished(it)) {
                assert!(named.contains(name), "the status omits the copy in {name}");
            }
        }
        if let Some(home) = self.service.clone().filter(|it| serving.contains(it)) {
            let acknowledged = self.acknowledged;
            let row = self.store(&home).row.as_mut().expect("it serves");
            assert_eq!(row.keys, acknowledged, "{home} lacks writes");
            row.keys += 1;
            self.acknowledged += 1;
        }
    }
}

/// Applies one write of the operator. If that uses up `writes_left`, it hangs to simulate a crash.
async fn write(world: &RefCell<World>, change: impl FnOnce(&mut World)) {
    let has_crashed = {
        let world = &mut *world.borrow_mut();
        change(world);
        world.after_write();
        world.writes_left -= 1;
        world.writes_left == 0
    };
    if has_crashed {
        std::future::pending::<()>().await;
    }
}

struct Link<'a>(&'a RefCell<World>, &'a str);

impl Link<'_> {
    /// Changes the stored keyspace, which must have this generation.
    async fn change(
        &self,
        generation: u64,
        change: impl FnOnce(pb::Keyspace) -> Option<pb::Keyspace>,
    ) {
        write(self.0, |world| {
            let store = world.store(self.1);
            let mut row = store.row.take().unwrap_or_default();
            assert_eq!(row.generation, generation, "no other writer exists");
            store.generation += 1;
            row.name = "shop".to_owned();
            row.generation = store.generation;
            store.row = change(row);
        })
        .await;
    }
}

impl Side for Link<'_> {
    type Error = Error;

    async fn list(&mut self, _: pb::ListRequest) -> Result<pb::ListResponse, Error> {
        Ok(self.0.borrow().list(self.1))
    }

    async fn set(&mut self, request: pb::SetRequest) -> Result<(), Error> {
        self.change(request.generation, |mut row| {
            row.settings = request.settings;
            match request.routes {
                Some(it) if it.commit => (row.routes, row.next_routes) = (it.routes, None),
                Some(it) => row.next_routes = it.routes,
                None => {}
            }
            Some(row)
        })
        .await;
        Ok(())
    }

    async fn export(&mut self, request: pb::ExportRequest) -> Result<pb::ExportResponse, Error> {
        let keys = self.0.borrow().list(self.1).keyspaces[0].keys;
        let page = request.from.map(|_| pb::Page {
            entries: vec![pb::Entry::default(); keys as usize],
            ..pb::Page::default()
        });
        Ok(pb::ExportResponse {
            page,
            ..pb::ExportResponse::default()
        })
    }

    async fn step(&mut self, request: pb::MoveRequest) -> Result<(), Error> {
        self.change(request.generation, |mut row| {
            let stage = match request.step? {
                MoveStep::Prepare(prepare) => {
                    row.keys = 0;
                    row.progress = prepare.progress;
                    row.arrived_by = request.move_id;
                    Stage::Filling
                }
                MoveStep::Import(import) => {
                    row.keys = import.page.map_or(row.keys, |it| it.entries.len() as u64);
                    row.progress = import.progress;
                    Stage::Filling
                }
                MoveStep::Bind(bind) => {
                    let bound = bind.credentials.iter().flat_map(|all| &all.clients);
                    row.settings.get_or_insert_default().clients =
                        bound.map(|credential| credential.client.clone()).collect();
                    row.credentials = bind.credentials;
                    Stage::Filling
                }
                MoveStep::Freeze(_) => Stage::Frozen,
                MoveStep::Seal(_) => {
                    row.generation = request.generation;
                    Stage::Moved
                }
                MoveStep::Thaw(_) => Stage::Active,
                MoveStep::Activate(_) | MoveStep::Serve(_) => {
                    assert!(
                        row.credentials.take().is_some(),
                        "the clients are not bound"
                    );
                    row.created_revision = row.keys.cast_signed() + 1;
                    Stage::Active
                }
                MoveStep::Discard(_) => return None,
                MoveStep::Restore(_) => panic!("the operator restores no keyspace"),
            };
            row.move_id = if stage == Stage::Active {
                0
            } else {
                request.move_id
            };
            row.set_stage(stage);
            Some(row)
        })
        .await;
        Ok(())
    }

    async fn unverified_users(&mut self) -> Result<Vec<String>, Error> {
        Ok(Vec::new())
    }
}

struct Operator<'a> {
    world: &'a RefCell<World>,
    /// The cluster that the rendered Service selects.
    home: String,
}

impl Host for Operator<'_> {
    async fn observe(&mut self, keyspace: &mut KvKeyspace) -> Result<Observed, Error> {
        let world = self.world.borrow();
        let mut observed = Observed::default();
        for (name, store) in &world.stores {
            let mut home = cluster(0, None);
            if let Home::Found(found) = &mut home {
                found.rest = store.is_hibernated.then_some(Reason::Hibernated);
                found.listed = match store.is_hibernated {
                    true => Seen::Unknown("no member is ready".to_owned()),
                    false => Seen::Known(world.list(name)),
                };
            }
            observed.homes.insert(name.clone(), home);
        }
        observed.now_ms = world.now_ms;
        self.home = placed(keyspace, &observed).remove(0).cluster;
        let is_due = world.service.as_ref() != Some(&self.home);
        observed
            .objects_due
            .extend(is_due.then(|| "Service".to_owned()));
        Ok(observed)
    }

    async fn apply(&mut self, _: &mut KvKeyspace, step: &Step) -> Result<Applied, Error> {
        let world = self.world;
        match step {
            Step::AddFinalizer => unreachable!("the fixture has it"),
            Step::DropFinalizer => write(world, |it| it.resource = None).await,
            Step::EnsureObject(_) => write(world, |it| it.service = Some(self.home.clone())).await,
            Step::Call(call) => match &**call {
                Call::Set(name, request) => Link(world, name).set(request.clone()).await?,
                Call::Remove(name, request) => {
                    Link(world, name).change(request.generation, |_| None).await
                }
                Call::Move { from, to, order } => {
                    let source = &mut Link(world, from);
                    let target = &mut Link(world, to);
                    match (Mover {
                        order,
                        source,
                        target,
                    })
                    .run(|_, _| true)
                    .await?
                    {
                        Outcome::Moved => return Ok(Applied::Moved),
                        outcome => assert_eq!(outcome, Outcome::Canceled),
                    }
                }
            },
        }
        Ok(Applied::Done)
    }

    async fn publish(
        &mut self,
        _: &mut KvKeyspace,
        status: &KvKeyspaceStatus,
    ) -> Result<(), Error> {
        write(self.world, |it| it.resource().status = Some(status.clone())).await;
        Ok(())
    }

    fn now(&self) -> UnixMs {
        UnixMs(self.world.borrow().now_ms)
    }
}

/// Runs passes until the operator has made `writes` writes. Returns whether it has crashed.
fn run(world: &mut World, writes: usize) -> bool {
    world.writes_left = writes;
    for _ in 0..8 {
        let Some(resource) = world.resource.clone() else {
            break;
        };
        let shared = RefCell::new(world.clone());
        let home = String::new();
        let pass = reconcile(
            &mut Operator {
                world: &shared,
                home,
            },
            resource,
        )
        .now_or_never();
        *world = shared.into_inner();
        world.now_ms += 30_000;
        let Some(pass) = pass else { return true };
        if pass
            .expect("no read fails")
            .is_some_and(|it| it.steps.iter().any(|(step, _)| step.is_move()))
            && world.resource().metadata.deletion_timestamp.is_none()
        {
            assert_eq!(
                Vec::from_iter(world.service.clone()),
                world.serving(),
                "the Service lags"
            );
        }
    }
    false
}

/// Crashes the operator after each of its writes, makes a change, and checks the settled result.
fn crash_everywhere(start: &World, change: impl Fn(&mut World), check: impl Fn(&mut World)) {
    for writes in 1.. {
        let mut world = start.clone();
        let has_crashed = run(&mut world, writes);
        change(&mut world);
        run(&mut world, usize::MAX);
        check(&mut world);
        if !has_crashed {
            return;
        }
    }
}

fn new_world() -> World {
    let spec = json!({"partitions": [{"name": "main", "cluster": "a"}]});
    World {
        resource: Some(stored_with(json!({"spec": spec, "status": null}))),
        stores: ["a", "b", "c"]
            .map(|it| (it.to_owned(), Store::default()))
            .into(),
        service: None,
        acknowledged: 0,
        writes_left: 0,
        now_ms: 0,
    }
}

fn serving_in_a() -> World {
    let mut world = new_world();
    run(&mut world, usize::MAX);
    world
}

fn want(world: &mut World, cluster: &str) {
    cluster.clone_into(&mut world.resource().spec.partitions[0].cluster);
}

fn assert_home(world: &mut World, home: &str) {
    let status = world.resource().status.clone().unwrap();
    assert_eq!(status.phase.as_deref(), Some("Ready"), "{status:?}");
    assert_eq!(world.serving(), [home]);
    assert_eq!(world.service.as_deref(), Some(home));
    let copies = world
        .stores
        .values()
        .filter(|it| !it.is_hibernated && it.row.is_some());
    assert_eq!(copies.count(), 1);
    assert!(world.acknowledged > 0);
}

#[test]
fn a_keyspace_is_created_despite_a_crash_at_any_write() {
    crash_everywhere(&new_world(), |_| {}, |world| assert_home(world, "a"));
}

#[test]
fn h83_keyspace_move_reaches_its_target_despite_a_crash_at_any_write() {
    let mut moving = serving_in_a();
    want(&mut moving, "b");
    for cluster in ["a", "b", "c"] {
        crash_everywhere(
            &moving,
            |it| want(it, cluster),
            |it| assert_home(it, cluster),
        );
    }
}

#[test]
fn deleting_a_keyspace_at_any_point_of_a_move_leaves_no_copy() {
    let mut moving = serving_in_a();
    want(&mut moving, "b");
    moving.resource().spec.when_deleted = RetentionPolicy::Delete;
    let delete = |world: &mut World| {
        world.resource().metadata.deletion_timestamp =
            serde_json::from_value(json!("2026-12-28T05:00:00Z")).unwrap();
    };
    crash_everywhere(&moving, delete, |world| {
        assert!(world.resource.is_none());
        assert!(world.stores.values().all(|it| it.row.is_none()));
    });
}

#[test]
fn partition_switches_to_a_restored_cluster_despite_a_crash_at_any_write() {
    let mut restored = serving_in_a();
    *restored.store("c") = restored.store("a").clone();
    restored.store("a").is_hibernated = true;
    want(&mut restored, "c");
    restored.resource().spec.adopt = true;
    crash_everywhere(&restored, |_| {}, |world| assert_home(world, "c"));
}
