//! A test cluster of members on loopback, each with its own data directory.
//!
//! A test kills a member by dropping the value that runs it.

use super::failover::Dialed;
use super::gate::Gate;
use super::*;
use crate::config::{InitialMember, InitialState, NodeConfig, Start};
use crate::metrics::Metrics;
use crate::transport::{Dialer, PeerPort};
use quorate_base::env::hooked::HookedDisk;
use quorate_base::env::real::{RealDisk, RealNetwork, SystemClock, SystemRng};
use quorate_base::env::{Environment, Listener, Network};
use quorate_kv::Applied;
use quorate_support::{ports, wait};
use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// The default timeout of every wait in these tests.
const PATIENCE: Duration = Duration::from_secs(8);

struct Slot {
    dir: PathBuf,
    address: SocketAddr,
    config: NodeConfig,
    limits: crate::Limits,
    member: Option<Running>,
    gate: Arc<Gate>,
    dialed: Arc<Dialed>,
    metrics: Arc<Metrics>,
}

/// A client that writes.
pub(super) struct Writer {
    stop: Arc<AtomicBool>,
    count: Arc<AtomicUsize>,
    task: tokio::task::JoinHandle<Vec<(String, i64)>>,
}

impl Writer {
    /// Writes acknowledged so far.
    pub(super) fn count(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }
}

/// Some members, their directories and a runtime to call them from.
pub(super) struct TestCluster {
    slots: Vec<Slot>,
    runtime: Runtime,
    root: TempDir,
}

impl TestCluster {
    /// Starts nodes with empty directories, which wait for `Bootstrap` or `Join`.
    pub(super) fn managed(len: usize) -> Self {
        Self::with(len, |_| Start::Managed)
    }

    /// Starts three managed nodes, and bootstraps the first one as the leader.
    pub(super) fn bootstrapped() -> Self {
        Self::managed(3).bootstrap()
    }

    /// Starts `len` voters whose election timeout is too long to expire during a test.
    pub(super) fn without_election_timeouts(len: usize) -> Self {
        let mut cluster = Self::managed(len);
        for slot in 0..len {
            cluster.kill(slot);
            cluster.slots[slot].config.election_ms = 3_600_000;
            // If a vote takes two heartbeats to sync, a rival campaign can stall the election.
            cluster.slots[slot].config.heartbeat_ms = 250;
            cluster.start(slot);
        }
        let mut cluster = cluster.bootstrap();
        (1..len).for_each(|slot| cluster.grow(slot));
        cluster
    }

    /// Restarts a member with other limits.
    pub(super) fn limit(&mut self, slot: usize, limits: crate::Limits) {
        self.kill(slot);
        self.slots[slot].limits = limits;
        self.start(slot);
        // Slow syncs can prolong an election beyond the time that a write waits for a leader.
        self.await_leader();
    }

    pub(super) fn bootstrap(self) -> Self {
        let bootstrap = Bootstrap {
            cluster_uuid: [7; 16],
            member_id: 1,
            peer_urls: Vec::new(),
        };
        self.block_on(self.handle(0).bootstrap(bootstrap)).unwrap();
        self.await_leader();
        self
    }

    /// Starts a static cluster of `len` members, as `--initial-cluster` does.
    pub(super) fn of_static(len: usize) -> Self {
        let cluster = Self::with(len, |urls| Start::Static {
            initial_cluster: urls
                .iter()
                .enumerate()
                .map(|(slot, url)| InitialMember {
                    name: format!("m{slot}"),
                    peer_url: url.clone(),
                })
                .collect(),
            state: InitialState::New,
            token: "test".to_owned(),
        });

        // A quorum can elect a leader while the last member still creates its files.
        let has_joined = |status: &Arc<MemberStatus>| status.phase == Phase::Joined;
        cluster.wait("all members to join", PATIENCE, || {
            cluster.statuses().iter().all(has_joined)
        });
        cluster.await_leader();
        cluster
    }

    /// Starts a static cluster, and configures one more node to join it without starting it.
    pub(super) fn with_late_joiner(len: usize) -> Self {
        let mut cluster = Self::of_static(len);
        let listener = TcpListener::bind((ports::own_host(), 0)).unwrap();
        let address = listener.local_addr().unwrap();
        let url = format!("http://{address}");
        let dir = cluster.root.path().join("late");
        let mut config = cluster.slots[0].config.clone();
        config.name = "late".to_owned();
        config.data_dir.clone_from(&dir);
        config.advertise_peer_urls = vec![url.clone()];
        if let Start::Static {
            initial_cluster,
            state,
            ..
        } = &mut config.start
        {
            *state = InitialState::Existing;
            initial_cluster.push(InitialMember {
                name: "late".to_owned(),
                peer_url: url,
            });
        }
        cluster.slots.push(Slot {
            dir,
            address,
            config,
            limits: limits(),
            member: None,
            gate: Arc::default(),
            dialed: Arc::default(),
            metrics: Arc::default(),
        });
        cluster
    }

    fn with(len: usize, start: impl Fn(&[String]) -> Start) -> Self {
        // Logs are shown when a test fails. The first test in the process installs the subscriber.
        let _ = tracing_subscriber::fmt()
            .with_test_writer()
            .with_ansi(false)
            .try_init();
        let root = tempfile::tempdir().unwrap();
        // Each test cluster gets its own IP, so that no other test takes a stopped member's port.
        let address = SocketAddr::from((ports::own_host(), 0));
        let listeners: Vec<Box<dyn Listener>> = (0..len)
            .map(|_| RealNetwork.listen(address).unwrap())
            .collect();
        let addresses: Vec<SocketAddr> = listeners
            .iter()
            .map(|listener| listener.local_addr().unwrap())
            .collect();
        let urls: Vec<String> = addresses
            .iter()
            .map(|address| format!("http://{address}"))
            .collect();
        let slot = |slot: usize| {
            let dir = root.path().join(format!("m{slot}"));
            let config = NodeConfig {
                advertise_peer_urls: vec![urls[slot].clone()],
                advertise_client_urls: vec![format!("http://client-{slot}:2379")],
                start: start(&urls),
                heartbeat_ms: 20,
                election_ms: 200,
                snapshot_catchup_entries: 100,
                ..NodeConfig::managed(format!("m{slot}"), &dir)
            };
            Slot {
                dir,
                address: addresses[slot],
                config,
                limits: limits(),
                member: None,
                gate: Arc::default(),
                dialed: Arc::default(),
                metrics: Arc::default(),
            }
        };
        let slots = (0..len).map(slot).collect();
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let mut cluster = Self {
            slots,
            runtime,
            root,
        };
        for (slot, listener) in listeners.into_iter().enumerate() {
            cluster.launch(slot, listener).unwrap();
        }
        cluster
    }

    fn launch(&mut self, slot: usize, listener: Box<dyn Listener>) -> Result<(), LifecycleError> {
        let slot = &mut self.slots[slot];
        let metrics = Arc::new(Metrics::default());
        slot.metrics = Arc::clone(&metrics);
        let doors = doors(&slot.dir, &slot.gate);
        let peers = PeerPort {
            plaintext: Vec::new(),
            listeners: vec![listener],
            dialer: Dialer {
                network: slot.dialed.clone(),
                ..Dialer::real(None)
            },
        };
        let member = Running::start(&slot.config, slot.limits, doors, peers, metrics)?;
        slot.member = Some(member);
        Ok(())
    }

    fn listen(&self, slot: usize) -> Box<dyn Listener> {
        RealNetwork.listen(self.slots[slot].address).unwrap()
    }

    /// Starts a member that was killed or stopped.
    pub(super) fn start(&mut self, slot: usize) {
        let listener = self.listen(slot);
        self.launch(slot, listener).unwrap();
    }

    /// Sets the epoch that a member is configured with at its next start.
    pub(super) fn tell_epoch(&mut self, slot: usize, epoch: u64) {
        self.slots[slot].config.epoch = epoch;
    }

    /// Starts a member that must refuse to run.
    pub(super) fn start_and_fail(&mut self, slot: usize) -> LifecycleError {
        self.start(slot);
        let mut member = self.slots[slot].member.take().unwrap();
        self.block_on(member.ended()).unwrap_err()
    }

    /// Closes the connections from one member to another, and returns whether there were any.
    pub(super) fn cut(&self, from: usize, to: usize) -> bool {
        self.slots[from].dialed.cut(self.slots[to].address)
    }

    /// Restarts a member with another election timeout, on a link with a long round trip.
    pub(super) fn move_away(&mut self, slot: usize, election_ms: u64, round_trip: Duration) {
        self.kill(slot);
        self.slots[slot].config.election_ms = election_ms;

        let own = self.slots[slot].address;
        let peers = self.slots.iter().filter(|it| it.address != own);
        let round_trips = peers.map(|peer| (peer.address, round_trip));
        *self.slots[slot].dialed.round_trips.lock() = round_trips.collect();

        self.start(slot);
    }

    /// Returns a member's metrics.
    pub(super) fn metrics(&self, slot: usize) -> &Metrics {
        &self.slots[slot].metrics
    }

    /// Returns the sum of a member's series whose lines start with `name`, which may include
    /// labels.
    pub(super) fn series(&self, slot: usize, name: &str) -> f64 {
        let text = self.slots[slot].metrics.render();
        let lines = text.lines().filter(|line| line.starts_with(name));
        let values = lines.filter_map(|line| line.rsplit_once(' ')?.1.parse::<f64>().ok());
        values.sum()
    }

    /// Returns the gate that can block a member's syncs.
    pub(super) fn gate(&self, slot: usize) -> &Gate {
        &self.slots[slot].gate
    }

    /// The data directory of a member.
    pub(super) fn path(&self, slot: usize) -> &Path {
        &self.slots[slot].dir
    }

    /// Waits until a member has exited on its own, and returns its error.
    pub(super) fn ended(&mut self, slot: usize) -> LifecycleError {
        let mut member = self.slots[slot].member.take().unwrap();
        self.block_on(member.ended()).unwrap_err()
    }

    /// Starts a second node on a running member's data directory, and returns its error.
    pub(super) fn open_again(&self, slot: usize) -> LifecycleError {
        let config = &self.slots[slot].config;
        let dir = &self.slots[slot].dir;
        let doors = doors(dir, &Arc::default());
        let peers = PeerPort {
            plaintext: Vec::new(),
            listeners: Vec::new(),
            dialer: Dialer::real(None),
        };
        match Running::start(config, limits(), doors, peers, Arc::new(Metrics::default())) {
            Ok(_) => panic!("a second member runs on {}", dir.display()),
            Err(error) => error,
        }
    }

    /// Stops a member abruptly, as a crash would.
    pub(super) fn kill(&mut self, slot: usize) {
        self.slots[slot].member = None;
    }

    /// Shuts a member down gracefully.
    pub(super) fn stop(&mut self, slot: usize) {
        let member = self.slots[slot].member.take().unwrap();
        self.block_on(member.stop());
    }

    pub(super) fn wipe(&self, slot: usize) {
        fs::remove_dir_all(&self.slots[slot].dir).unwrap();
    }

    /// Takes a snapshot of a member's directory. The member may be running.
    pub(super) fn copy_of(&self, slot: usize) -> PathBuf {
        let copy = self.root.path().join(format!("copy-{slot}"));
        let Slot { dir, gate, .. } = &self.slots[slot];
        gate.frozen(|| quorate_support::shell::copy_dir(dir, &copy))
            .unwrap();
        copy
    }

    pub(super) fn restore(&self, slot: usize, copy: &Path) {
        self.wipe(slot);
        quorate_support::shell::copy_dir(copy, &self.slots[slot].dir).unwrap();
    }

    pub(super) fn swap(&self, one: usize, other: usize) {
        let one = &self.slots[one].dir;
        let other = &self.slots[other].dir;
        let aside = self.root.path().join("aside");
        fs::rename(one, &aside).unwrap();
        fs::rename(other, one).unwrap();
        fs::rename(aside, other).unwrap();
    }

    pub(super) fn handle(&self, slot: usize) -> Handle {
        self.slots[slot].member.as_ref().unwrap().handle()
    }

    pub(super) fn id(&self, slot: usize) -> u64 {
        self.handle(slot).status().member_id
    }

    pub(super) fn peer_urls(&self, slot: usize) -> Vec<String> {
        self.slots[slot].config.advertise_peer_urls.clone()
    }

    pub(super) fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime
            .block_on(async { tokio::time::timeout(PATIENCE, future).await })
            .unwrap()
    }

    /// Waits until the condition holds.
    pub(super) fn wait_for(&self, what: &str, condition: impl Fn() -> bool) {
        self.wait(what, PATIENCE, condition);
    }

    /// Waits with a longer timeout, for large transfers or several elections.
    pub(super) fn wait_long_for(&self, what: &str, condition: impl Fn() -> bool) {
        self.wait(what, 8 * PATIENCE, condition);
    }

    fn wait(&self, what: &str, patience: Duration, condition: impl FnMut() -> bool) {
        if let Err(error) = wait::until(what, patience, condition) {
            panic!("{error}; {:?}", self.statuses());
        }
    }

    fn statuses(&self) -> Vec<Arc<MemberStatus>> {
        let running = self.slots.iter().filter_map(|slot| slot.member.as_ref());
        running.map(|member| member.handle().status()).collect()
    }

    /// Waits until a member is in a phase.
    pub(super) fn await_phase(&self, slot: usize, phase: Phase) {
        self.wait_for(&format!("member {slot} to be {}", phase.as_str()), || {
            self.handle(slot).status().phase == phase
        });
    }

    /// Waits until all joined members agree on one leader, and returns its index in the cluster.
    pub(super) fn await_leader(&self) -> usize {
        let leader = || {
            let members: Vec<Arc<MemberStatus>> = self
                .statuses()
                .into_iter()
                .filter(|status| status.phase == Phase::Joined)
                .collect();
            let leaders: Vec<&Arc<MemberStatus>> = members
                .iter()
                .filter(|status| status.role == Role::Leader)
                .collect();
            let [leader] = leaders.as_slice() else {
                return None;
            };
            let agreed = members
                .iter()
                .all(|status| status.leader == leader.member_id);
            agreed.then_some(leader.member_id)
        };
        let mut id = None;
        self.wait("a leader", PATIENCE, || {
            id = leader();
            id.is_some()
        });
        let of = |slot: &Slot| slot.member.as_ref().map(|r| r.handle().status().member_id);
        self.slots.iter().position(|slot| of(slot) == id).unwrap()
    }

    pub(super) fn put(&self, slot: usize, key: &str, value: &str) -> Applied {
        let put = Put {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            ..Put::default()
        };
        self.block_on(self.handle(slot).propose(Op::Put(put)))
            .unwrap()
    }

    /// Proposes a put without waiting for its result.
    pub(super) fn put_and_forget(&self, slot: usize, key: &str) {
        let handle = self.handle(slot);
        let key = key.to_owned();
        let put = Put {
            key: key.into(),
            value: "?".into(),
            ..Put::default()
        };
        drop(
            self.runtime
                .spawn(async move { handle.propose(Op::Put(put)).await }),
        );
    }

    /// Writes `count` keys concurrently, starting with `many-0`.
    pub(super) fn put_many(&self, slot: usize, count: usize) {
        let handle = self.handle(slot);
        let puts: Vec<_> = (0..count)
            .map(|number| {
                let handle = handle.clone();
                let put = Put {
                    key: format!("many-{number}").into(),
                    value: "x".into(),
                    ..Put::default()
                };
                self.runtime
                    .spawn(async move { handle.propose(Op::Put(put)).await })
            })
            .collect();
        for put in puts {
            self.block_on(put).unwrap().unwrap();
        }
    }

    /// Writes more than one segment of the log, and more entries than are kept for followers.
    pub(super) fn put_large(&self, slot: usize) {
        for round in 0..3 {
            let handle = self.handle(slot);
            let puts: Vec<_> = (0..100)
                .map(|number| {
                    let handle = handle.clone();
                    let put = Put {
                        key: format!("large-{number}").into(),
                        value: vec![round; 60 << 10].into(),
                        ..Put::default()
                    };
                    self.runtime
                        .spawn(async move { handle.propose(Op::Put(put)).await })
                })
                .collect();
            for put in puts {
                self.block_on(put).unwrap().unwrap();
            }
        }
        self.put_many(slot, 700);
    }

    pub(super) fn dir(&self, slot: usize) -> PathBuf {
        self.slots[slot].dir.clone()
    }

    /// Waits until a member is in the joined phase, rather than repairing, and knows a leader.
    pub(super) fn await_whole(&self, slot: usize) {
        self.wait_long_for(&format!("member {slot} to be whole"), || {
            let status = self.handle(slot).status();
            status.phase == Phase::Joined && status.leader != 0
        });
    }

    /// Whether a write is acknowledged.
    pub(super) fn try_put(&self, slot: usize, key: &str, value: &str) -> bool {
        let put = Put {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            ..Put::default()
        };
        let outcome = self.block_on(self.handle(slot).propose(Op::Put(put)));
        outcome.is_ok_and(|applied| applied.result.is_ok())
    }

    /// Whether a member has everything that was acknowledged before.
    pub(super) fn is_up_to_date(&self, slot: usize) -> bool {
        self.block_on(self.handle(slot).read_barrier()).is_ok()
    }

    /// Does a linearizable read. It retries through an election, and through the replacement of a
    /// damaged sealed segment, which runs in the background and closes the state for a moment.
    fn read<T, E>(&self, slot: usize, read: impl Fn(&kv::Reader) -> Result<T, E>) -> T {
        let result = std::cell::RefCell::new(None);
        self.wait_long_for("a read", || {
            if self.is_up_to_date(slot) {
                let reader = self.handle(slot).reader();
                result.replace(reader.and_then(|reader| read(&reader).ok()));
            }
            result.borrow().is_some()
        });
        result.into_inner().unwrap()
    }

    /// Returns the current value of a key, as this member has it.
    pub(super) fn current_value(&self, slot: usize, key: &str) -> Option<String> {
        let range = RangeRequest::new(Interval::Key(key.to_owned().into()));
        let found = self.read(slot, |reader| reader.range(&range));
        let value = found.kvs.first().map(|kv| kv.value.to_vec());
        value.map(|value| String::from_utf8(value).unwrap())
    }

    /// Returns the hash of all keys and revisions, after a read barrier.
    pub(super) fn hash(&self, slot: usize) -> u32 {
        self.read(slot, |reader| reader.hash_kv(kv::Revision(0)))
            .hash
    }

    /// Writes new keys through a member in sequence, until the writer or the member is stopped.
    pub(super) fn write_until_stopped(&self, slot: usize, round: usize) -> Writer {
        let handle = self.handle(slot);
        let stop = Arc::new(AtomicBool::new(false));
        let count = Arc::new(AtomicUsize::new(0));
        let told = Arc::clone(&stop);
        let counted = Arc::clone(&count);
        let task = self.runtime.spawn(async move {
            let mut acknowledged = Vec::new();
            let mut number = 0;
            while !told.load(Ordering::Relaxed) {
                number += 1;
                let key = format!("round-{round}-member-{slot}-{number}");
                let put = Put {
                    key: key.clone().into(),
                    value: "x".into(),
                    ..Put::default()
                };
                match handle.propose(Op::Put(put)).await {
                    Ok(applied) => {
                        acknowledged.push((key, applied.revision.0));
                        counted.store(acknowledged.len(), Ordering::Relaxed);
                    }
                    Err(RequestError::Stopped) => break,
                    // The write was rejected or its outcome is unknown, so continue with a new key.
                    Err(_) => {}
                }
            }
            acknowledged
        });
        Writer { stop, count, task }
    }

    /// Stops a writer, and returns its acknowledged keys with their revisions.
    pub(super) fn stop_writer(&self, writer: Writer) -> Vec<(String, i64)> {
        writer.stop.store(true, Ordering::Relaxed);
        self.block_on(writer.task).unwrap()
    }

    /// A linearizable read.
    pub(super) fn get(&self, slot: usize, key: &str) -> Option<String> {
        self.block_on(self.handle(slot).read_barrier()).unwrap();
        let range = RangeRequest::new(Interval::Key(key.to_owned().into()));
        let found = self.handle(slot).reader().unwrap().range(&range).unwrap();
        found
            .kvs
            .first()
            .map(|kv| String::from_utf8(kv.value.to_vec()).unwrap())
    }

    pub(super) fn membership(&self, slot: usize) -> MembershipView {
        self.block_on(self.handle(slot).membership(true)).unwrap()
    }

    /// Adds a managed node as a learner and promotes it, as the operator does.
    pub(super) fn grow(&mut self, slot: usize) {
        self.grow_as(slot, 100 + slot as u64);
    }

    /// Like `grow`, but with the given member ID.
    pub(super) fn grow_as(&mut self, slot: usize, id: u64) {
        let leader = self.await_leader();
        let handle = self.handle(leader);
        let view = self.membership(leader);
        let add = MemberAdd {
            id: Some(id),
            peer_urls: self.peer_urls(slot),
            learner: true,
            expected: Some(view.index),
        };
        let (_, view) = self.block_on(handle.member_add(add)).unwrap();
        let join = Join {
            cluster_uuid: [7; 16],
            member_id: id,
            seeds: self.peer_urls(leader),
            displaces: None,
        };
        self.block_on(self.handle(slot).join(join)).unwrap();
        self.wait_for("promotion", || {
            let promoted = self.block_on(handle.member_promote(id, Some(view.index)));
            match promoted {
                Ok(view) => view.member(id).is_some_and(|member| !member.learner),
                Err(AdminError::LearnerNotReady | AdminError::Unhealthy) => false,
                Err(other) => panic!("promotion: {other}"),
            }
        });
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        // A member that is blocked in a sync could not be stopped.
        self.slots.iter().for_each(|slot| slot.gate.open());
    }
}

fn doors(dir: &Path, gate: &Arc<Gate>) -> Environment {
    Environment {
        disk: HookedDisk::wrap(Arc::new(RealDisk::new(dir)), Arc::clone(gate)),
        clock: Arc::new(SystemClock::new()),
        rng: Box::new(SystemRng::open().unwrap()),
    }
}

/// Returns limits with which [`TestCluster::put_large`] fills a segment of each log.
fn limits() -> crate::Limits {
    crate::Limits {
        segment_bytes: 16 << 20,
        ..crate::Limits::default()
    }
}
