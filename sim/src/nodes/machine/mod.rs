//! A simulated machine: a disk, an address and a node process.
//!
//! The process can be started, stopped and killed, and the machine can lose power. The node runs
//! production code from the data directory up to the service layer. Only the layer that decodes
//! client requests and encodes responses is left out.

mod program;

pub use program::Program;

use super::crash_states::Recording;
use super::network::SimNetwork;
use super::observer::{FORK, Observer};
use super::options::Options;
use super::threads::{MachineClock, Process, Threads};
use super::traps::Trap;
use super::upgrades::Binary;
use super::world::{POLL_MS, sleep_ms};
use quorate_backup::upload::Report;
use quorate_base::env::Rng;
use quorate_base::env::locks::Mutex;
use quorate_base::env::sim::{Image, Latency, SimDisk, Tape};
use quorate_base::env::threads::{wait, wait_for};
use quorate_kv::Reader;
use quorate_member::peer::Capabilities;
use quorate_member::{Handle, LifecycleError, MemberStatus, Phase, Reading, Serving};
use quorate_node::client::{Caller, Client};
use quorate_node::config::Start;
use quorate_node::sim::Service;
use quorate_node::sim::switch::Route;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};

pub const PEER_PORT: u16 = 2380;
/// How long a process has between `SIGTERM` and `SIGKILL`.
const GRACE_MS: u64 = 10_000;
/// How long a caller waits for a response. It is longer than a member's proposal timeout.
const CALL_TIMEOUT: Duration = Duration::from_secs(8);

pub struct Machine {
    pub number: u64,
    pub name: String,
    pub address: IpAddr,
    pub disk: SimDisk,
    pub clock: Arc<MachineClock>,
    pub threads: Arc<Threads>,
    /// The configuration of the next process, or `None` if nothing should run here.
    pub program: Mutex<Option<Program>>,
    pub binary: Mutex<Binary>,
    /// The capabilities of [`Binary::Old`].
    pub old_version: Mutex<Capabilities>,
    /// The client identity with which [`Machine::ask`] sends requests.
    pub caller: Mutex<Caller>,
    pub harm: Mutex<Harm>,
    pub trap: Mutex<Option<Trap>>,
    pub recording: Mutex<Recording>,
    network: Arc<SimNetwork>,
    observer: Observer,
    state: Mutex<State>,
}

/// The damage that has been injected into a machine's current disk.
#[derive(Default)]
pub struct Harm {
    /// Whether the disk has damage that other members can repair.
    pub is_damaged: bool,
    /// Whether the member has lost acknowledged state, and must be replaced.
    pub is_lost: bool,
    /// An old disk image, restored before every start. Otherwise, restarts would raise its start
    /// counter to the value that the peers have seen, and hide that the disk is outdated.
    pub old_copy: Option<Image>,
}

/// The reason why a process exited on its own.
#[derive(Clone, Debug)]
pub struct Exit {
    pub reason: String,
    /// Whether the node refuses to start on this data directory.
    pub is_refusal: bool,
}

struct State {
    tape: Tape,
    process: Option<Process>,
    node: Option<Node>,
    exit: Option<Exit>,
    /// When the last process ended.
    ended_ns: u64,
    /// The mean time of a sync.
    sync_us: u64,
    /// Whether a sync of this process was slow enough to look like a hung disk.
    has_stalled: bool,
}

/// A node that has opened its ports.
#[derive(Clone)]
struct Node {
    service: Arc<Service>,
    handle: Handle,
    sigterm: Arc<Notify>,
}

impl Machine {
    pub fn new(
        cluster: char,
        number: u64,
        threads: &Arc<Threads>,
        network: &Arc<SimNetwork>,
        observer: &Observer,
        seed: u64,
    ) -> Arc<Self> {
        Arc::new(Self {
            number,
            name: format!("{cluster}{number}"),
            address: [10, 0, 1, number as u8].into(),
            disk: SimDisk::new(seed),
            clock: Arc::new(MachineClock::new(threads)),
            threads: Arc::clone(threads),
            program: Mutex::default(),
            binary: Mutex::default(),
            old_version: Mutex::new(Capabilities::of_protocol_4()),
            caller: Mutex::new(Caller::UNKNOWN),
            harm: Mutex::default(),
            trap: Mutex::default(),
            recording: Mutex::default(),
            network: Arc::clone(network),
            observer: observer.clone(),
            state: Mutex::new(State {
                tape: Tape::new(!seed),
                process: None,
                node: None,
                exit: None,
                ended_ns: 0,
                sync_us: 0,
                has_stalled: false,
            }),
        })
    }

    /// Returns a copy of this machine with another disk, isolated from all other machines.
    pub fn fork(&self, disk: SimDisk, seed: u64) -> Arc<Self> {
        let network = SimNetwork::new(&self.threads, seed, 1000);
        let blank = Self::new(
            'm',
            self.number,
            &self.threads,
            &network,
            &self.observer,
            seed,
        );
        disk.set_latency(Latency::default());
        Arc::new(Self {
            name: format!("{}{FORK}", self.name.trim_end_matches(FORK)),
            disk,
            program: Mutex::new(self.program.lock().clone().map(|program| Program {
                store: None,
                ..program
            })),
            binary: Mutex::new(self.binary.lock().newest_so_far()),
            old_version: Mutex::new(self.old_version.lock().clone()),
            ..Arc::into_inner(blank).expect("there is no other reference to it")
        })
    }

    pub fn note(&self, what: &str) {
        self.observer.note(|| format!("{} {what}", self.name));
    }

    /// Starts the node process, unless it is running.
    pub fn start(self: &Arc<Self>) {
        let Some(program) = self.program.lock().clone().filter(|_| !self.runs()) else {
            return;
        };
        if let Some(image) = &self.harm.lock().old_copy {
            self.disk.restore(image);
        }
        let process = self.threads.new_process(&self.name);
        let mut state = self.state.lock();
        state.process = Some(process);
        state.has_stalled = false;
        let seed = state.tape.next_u64();
        let errors = self.disk.faults_done();
        drop(state);
        self.note("starts");
        self.clock.jump_ms.store(0, Ordering::Relaxed);
        self.network.set_power(self.address, true);
        let machine = Arc::clone(self);
        self.threads.spawn_in(process, move || {
            let ended = machine.main(&program, process, seed);
            // Clean up on another thread, because a thread cannot kill its own process.
            Arc::clone(&machine.threads).spawn_in(Process::default(), move || {
                if machine.state.lock().process == Some(process) {
                    machine.exited(ended, machine.disk.faults_done() > errors);
                }
            });
        });
    }

    pub fn backup_report(&self) -> Option<Report> {
        Some(self.node()?.service.backup_report()?.1)
    }

    /// Handles the exit of a node, and checks that an error exit has an external cause.
    fn exited(&self, ended: Result<(), LifecycleError>, had_disk_error: bool) {
        self.end();
        let Err(error) = ended else {
            return self.note("has stopped");
        };
        let reason = error.to_string();
        let is_refusal = error.is_refusal();
        self.note(&format!("has exited: {reason}"));
        // A new member may exit if it has no disk space for its files.
        let is_new = self.disk.durable("history/MANIFEST").is_none();
        // So does a start that needs a segment of the WAL. A running member never has this error.
        let lacks_segment = matches!(
            error,
            LifecycleError::Storage(quorate_storage::Error::NoSpace { .. })
        );
        let is_excused = had_disk_error
            || lacks_segment
            || self.is_harmed()
            || self.state.lock().has_stalled
            || (self.binary.lock().may_be_too_old() && reason.contains("feature level"))
            || (is_new && reason.contains("space"));
        self.observer.ensure(is_excused, "goes-on", || {
            format!("{} exited unexpectedly: {reason}", self.name)
        });
        self.state.lock().exit = Some(Exit { reason, is_refusal });
    }

    /// Stops the process as a supervisor does, and waits until it is gone.
    pub fn terminate(&self) {
        let process = self.state.lock().process;
        if let Some(node) = self.node() {
            self.note("receives a stop signal");
            node.sigterm.notify_one();
            for _ in 0..GRACE_MS / POLL_MS {
                sleep_ms(POLL_MS);
                if self.state.lock().process != process {
                    return;
                }
            }
        }
        self.kill();
    }

    /// Ends the process as `kill -9` does.
    pub fn kill(&self) {
        self.note("is killed");
        self.end();
    }

    /// Cuts the machine's power, which loses some or all of the unsynced data.
    pub fn lose_power(&self) {
        self.note("loses power");
        self.network.set_power(self.address, false);
        self.end();
        self.disk.crash();
    }

    pub fn end(&self) {
        let mut state = self.state.lock();
        let process = state.process.take();
        let node = state.node.take();
        state.ended_ns = self.threads.now_ns();
        drop(state);
        // Stop the disk first, so that cleanup code in the killed threads cannot change it.
        self.disk.kill_process();
        self.disk.stop_after(0);
        if let Some(process) = process {
            self.threads.kill(process);
        }
        drop(node);
        self.disk.go_on();
    }

    /// Suspends the node process while `pause` runs.
    pub fn suspend(&self, pause: impl FnOnce()) {
        let Some(process) = self.state.lock().process else {
            return;
        };
        self.note("is suspended");
        self.threads.stop(process);
        pause();
        // If the disk failed in the middle of an operation, stay suspended until power is cut.
        if !self.disk.has_failed() {
            self.note("resumes");
            self.threads.resume(process);
        }
    }

    /// Starves the process of CPU during `pause`, so that some threads are delayed while others
    /// run.
    pub fn starve(&self, pause: impl FnOnce()) {
        self.note("is starved of CPU");
        self.threads.starve(self.state.lock().process);
        pause();
        self.threads.starve(None);
    }

    /// Installs an empty disk. The node then waits to be assigned a member identity.
    pub fn replace_disk(&self) {
        self.note("gets an empty disk");
        self.end();
        self.disk.restore(&SimDisk::new(0).image());
        *self.harm.lock() = Harm::default();
        self.state.lock().exit = None;
        if let Some(program) = &mut *self.program.lock() {
            program.config.start = Start::Managed;
        }
    }

    /// Gives the disk its usual size and speed.
    pub fn restore_device(&self, options: &Options) {
        self.disk.set_capacity(options.disk_mib << 20);
        self.disk.set_latency(Latency {
            jitter_ns: options.sync_us * 100,
            ..Latency::default()
        });
        self.set_sync_us(options.sync_us);
    }

    pub fn set_sync_us(&self, sync_us: u64) {
        self.state.lock().sync_us = sync_us;
    }

    /// How long the next sync takes.
    pub fn draw_sync_time(&self) -> Duration {
        let mut state = self.state.lock();
        let mean_us = state.sync_us;
        state.has_stalled |= mean_us > 200_000;
        Duration::from_micros(state.tape.between(mean_us / 2, mean_us * 3 / 2))
    }

    pub fn runs(&self) -> bool {
        self.state.lock().process.is_some()
    }

    /// Whether no process has run here since that moment.
    pub fn is_down_since(&self, moment_ns: u64) -> bool {
        !self.runs() && self.state.lock().ended_ns < moment_ns
    }

    /// Returns the last error exit of a process on this disk.
    pub fn exit(&self) -> Option<Exit> {
        self.state.lock().exit.clone()
    }

    fn node(&self) -> Option<Node> {
        self.state.lock().node.clone()
    }

    pub fn status(&self) -> Option<Arc<MemberStatus>> {
        Some(self.node()?.handle.status())
    }

    /// Returns the time that the member trusts.
    pub fn time(&self) -> Option<Reading> {
        Some(self.node()?.handle.time())
    }

    pub fn reader(&self) -> Option<Arc<Reader>> {
        self.node()?.handle.reader()
    }

    pub fn handle(&self) -> Option<Handle> {
        Some(self.node()?.handle)
    }

    /// Returns where the client port leads, if the node has a live switch.
    pub fn route(&self) -> Option<Route> {
        Some(self.node()?.service.switcher()?.port.route())
    }

    pub fn phase(&self) -> Option<Phase> {
        self.status().map(|status| status.phase)
    }

    pub fn serving(&self) -> Option<Serving> {
        self.status().map(|status| status.serving)
    }

    /// Describes the data that the node reports as damaged or under repair.
    pub fn damage(&self) -> Option<String> {
        let report = self
            .node()?
            .handle
            .damage()
            .map(|damage| damage.report.clone());
        report
            .or((self.phase()? == Phase::Repairing)
                .then(|| "the WAL or the revision log".to_owned()))
    }

    fn is_harmed(&self) -> bool {
        let harm = self.harm.lock();
        harm.is_damaged || harm.is_lost
    }

    pub fn may_be_damaged(&self) -> bool {
        self.is_harmed() || self.disk.faults_done() > 0
    }

    pub fn is_lost(&self) -> bool {
        self.harm.lock().is_lost
    }

    /// Returns whether the member has lost its data, and its phase or its exit reflects that.
    pub fn awaits_replacement(&self) -> bool {
        let refuses = self.exit().is_some_and(|exit| exit.is_refusal);
        let stays_out = matches!(self.phase(), Some(Phase::Stale | Phase::Unjoined));
        self.is_lost() && (refuses || stays_out)
    }

    /// Runs a call in the node's process, as a connection does. Returns `None` without a response.
    pub fn serve<T: Send + 'static, F: Future<Output = T>>(
        &self,
        call: impl FnOnce(Arc<Service>) -> F + Send + 'static,
    ) -> Option<T> {
        self.serve_for(Duration::ZERO, call)
    }

    /// Like [`Machine::serve`], for a call that is expected to last for `duration`.
    pub fn serve_for<T: Send + 'static, F: Future<Output = T>>(
        &self,
        duration: Duration,
        call: impl FnOnce(Arc<Service>) -> F + Send + 'static,
    ) -> Option<T> {
        let source = self
            .program
            .lock()
            .as_ref()
            .and_then(|program| program.source.clone());
        match source {
            Some(source) => self.run_call(duration, |service| source.route(service, call))?,
            None => self.run_call(duration, call),
        }
    }

    /// Like [`Machine::serve`], on the admin port, which never leads to etcd.
    pub fn serve_admin<T: Send + 'static, F: Future<Output = T>>(
        &self,
        call: impl FnOnce(Arc<Service>) -> F + Send + 'static,
    ) -> Option<T> {
        self.run_call(Duration::ZERO, call)
    }

    fn run_call<T: Send + 'static, F: Future<Output = T>>(
        &self,
        duration: Duration,
        call: impl FnOnce(Arc<Service>) -> F + Send + 'static,
    ) -> Option<T> {
        let service = self.node()?.service;
        let process = self.state.lock().process?;
        let (answer, mut answered) = oneshot::channel();
        self.threads.spawn_in(process, move || {
            // Ignore a send error, because the caller may have timed out.
            let _ = answer.send(wait(call(service)));
        });
        wait_for(&mut answered, duration + CALL_TIMEOUT)?.ok()
    }

    /// Like [`Machine::serve`], with a client that has this machine's default `caller`.
    pub fn ask<T: Send + 'static, F: Future<Output = T>>(
        &self,
        call: impl FnOnce(Client) -> F + Send + 'static,
    ) -> Option<T> {
        let caller = self.caller.lock().clone();
        self.serve(|service| call(service.client(caller)))
    }

    /// Like [`Machine::ask`], on the admin port.
    pub fn ask_admin<T: Send + 'static, F: Future<Output = T>>(
        &self,
        call: impl FnOnce(Client) -> F + Send + 'static,
    ) -> Option<T> {
        let caller = self.caller.lock().clone();
        self.serve_admin(|service| call(service.client(caller)))
    }
}
