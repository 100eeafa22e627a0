//! One local cluster: its directory, its manifest and its member processes.
//!
//! Before every pass, `keep` does the work of the kubelet and the StatefulSet controller. It
//! detects exits, kills processes that do not stop, removes volumes that are marked for deletion,
//! writes missing settings and the backup Secrets, and starts processes that have not run
//! yet. Everything else is a step (`platform.rs`). Disk I/O blocks, because the files are small and
//! the process has no other work.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use kube::ResourceExt as _;
use quorate_api::settings::{BYTES_MAX, digest};
use serde_json::json;

use crate::crd::{ANNOTATION_RESTARTED_AT, KvCluster, KvClusterStatus};
use crate::desired::Sizes;
use crate::ids::{ObjectUid, Slot, UnixMs};
use crate::observed::Origin;
use crate::quantity;
use crate::record::Record;
use crate::settings;
use crate::validate::{SettingsCheck, validate, without_tls};

use super::files::{read, remove_tree, write};
use super::life::{Keeper, Program};
use super::lock::Lock;
use super::manifest::{self, Manifest};
use super::ports::SLOTS_MAX;
use super::state::{FORMAT, State, StateFile};
use super::volume::Volume;
use super::{Error, Ports, secrets};
use crate::arguments::backup::member_flags;
use crate::platform::io::now;
use crate::platform::members::{Addresses as _, Members};

/// The default client port of the first member.
pub(super) const BASE_PORT_DEFAULT: u16 = 2379;

/// The options for running a local cluster.
#[derive(Clone, Debug)]
pub struct Options {
    /// The manifest file.
    pub manifest: PathBuf,
    /// The directory for all state and data. The default is `.quorate/NAME`.
    pub data_dir: Option<PathBuf>,
    /// The first member's client port. Defaults to the port stored in the directory, or else 2379.
    pub base_port: Option<u16>,
    /// The binary whose `node` subcommand runs a member.
    pub executable: PathBuf,
    /// The function that validates a member's settings in the same way as `executable`.
    pub settings: SettingsCheck,
}

/// The local platform for one cluster.
#[derive(Debug)]
pub struct Local {
    _lock: Lock,
    dir: PathBuf,
    executable: PathBuf,
    pub(super) settings: SettingsCheck,
    pub(super) ports: Ports,
    pub(super) admin: Members<Ports>,
    manifest: Manifest,
    /// The KvCluster from the last accepted manifest.
    pub(super) cluster: KvCluster,
    /// Whether the current content of the manifest has been checked.
    looked: bool,
    /// Why the current manifest was rejected, if it was.
    pub(super) unreadable: Option<String>,
    state_file: StateFile,
    pub(super) state: State,
    pub(super) keepers: BTreeMap<Slot, Keeper>,
    /// The ordinal of the last known leader, which is queried first.
    pub(super) leader: Option<Slot>,
    /// Whether this process has completed a pass, which has then examined the volumes.
    pub(super) has_passed: bool,
}

impl Local {
    /// Opens a data directory and adopts its running processes, or initializes a new one.
    ///
    /// # Errors
    /// [`Error::Manifest`] if there is no valid manifest, [`Error::InUse`] if the directory is
    /// locked, [`Error::Foreign`] if it has another cluster or base port, and any I/O error.
    pub fn open(options: Options) -> Result<Local, Error> {
        Local::open_named(options, None)
    }

    /// Like [`Local::open`], but `name` selects one cluster from a manifest that has several.
    pub(super) fn open_named(options: Options, name: Option<&str>) -> Result<Local, Error> {
        let manifest = Manifest::read(&options.manifest, name);
        let dir = match (&options.data_dir, &manifest.content) {
            (Some(dir), _) => dir.clone(),
            (None, Ok(cluster)) => Path::new(".quorate").join(name_of(cluster)),
            (None, Err(why)) => return Err(Error::Manifest(why.clone())),
        };
        let lock = Lock::take(&dir)?;
        let dir = dir
            .canonicalize()
            .map_err(|error| Error::io("cannot find", &dir, error))?;
        let state_file = StateFile::of(&dir);
        let mut state = match state_file.load()? {
            Some(state) => state,
            None => begin(&manifest, options.base_port, options.settings)?,
        };
        if let Some(base_port) = options.base_port
            && !state.status.record().is_bootstrapped()
        {
            // The base port can change until bootstrap stores the members' addresses.
            state.base_port = base_port;
        }
        let ports = ports(&state, options.base_port, &dir)?;
        let cluster = manifest::parse(&options.manifest, &state.manifest, Some(&state.name))
            .map_err(|why| Error::Damaged {
                path: dir.join("state.json"),
                why,
            })?;
        let mut local = Local {
            _lock: lock,
            executable: options.executable,
            settings: options.settings,
            ports,
            admin: Members::new(ports),
            manifest,
            cluster,
            looked: false,
            unreadable: None,
            state_file,
            state,
            keepers: BTreeMap::new(),
            leader: None,
            has_passed: false,
            dir,
        };
        if let Ok(cluster) = &local.manifest.content
            && name_of(cluster) != local.state.name
        {
            return Err(Error::Foreign(format!(
                "data directory {} belongs to cluster {:?}, but the manifest describes \
                 {:?}.\nChoose a separate directory for this cluster with --data-dir. Nothing \
                 was changed.",
                local.dir.display(),
                local.state.name,
                name_of(cluster)
            )));
        }
        local.save(local.state.clone())?;
        local.accept()?;
        local.resume()?;
        local.check_ports()?;
        Ok(local)
    }

    /// Fails if another program uses a member's port. Skipped while any member is running.
    fn check_ports(&self) -> Result<(), Error> {
        if self.keepers.values().any(|it| it.running().is_some()) {
            return Ok(());
        }
        let slots = (0..self.cluster.spec.replicas.unsigned_abs().min(SLOTS_MAX)).map(Slot);
        let Some(address) = slots.filter_map(|slot| self.ports.in_use(slot)).next() else {
            return Ok(());
        };
        Err(Error::Refused(format!(
            "another program is listening on {address}.\nStop it, or start a new cluster on other \
             ports with --base-port."
        )))
    }

    /// The cluster's data directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The client port of the first member.
    pub fn base_port(&self) -> u16 {
        self.state.base_port
    }

    /// The cluster's name.
    pub fn name(&self) -> &str {
        &self.state.name
    }

    /// Checks cheaply whether a pass is due, because the manifest changed or a process exited.
    pub(super) fn has_changed(&mut self) -> Result<bool, Error> {
        let mut has_changed = self.accept()?;
        for keeper in self.keepers.values_mut() {
            has_changed |= keeper.watch(now())?;
        }
        Ok(has_changed)
    }

    /// Signals every process to stop. Call it repeatedly until it returns true, when none runs.
    pub(super) fn stop(&mut self) -> Result<bool, Error> {
        let mut all_ended = true;
        for keeper in self.keepers.values_mut() {
            keeper.watch(now())?;
            if let Some(uid) = keeper.running().map(|life| life.uid.clone()) {
                keeper.stop(&uid, now())?;
                all_ended = false;
            } else {
                // Forget a process that was stopped on request, so the next run starts it again.
                let asked = keeper
                    .life()
                    .is_some_and(|life| life.stopping_since.is_some());
                if asked {
                    keeper.forget()?;
                }
            }
        }
        if all_ended {
            remove_tree(&self.secrets_dir())?;
        }
        Ok(all_ended)
    }

    fn resume(&mut self) -> Result<(), Error> {
        for slot in (0..SLOTS_MAX).map(Slot) {
            let dir = self.slot_dir(slot);
            let volume = Volume::of(&dir);
            let uid = volume.view()?.map(|view| view.uid);
            let keeper = Keeper::resume(dir, &volume.data_dir(), uid, now())?;
            self.keepers.insert(slot, keeper);
        }
        Ok(())
    }

    pub(super) fn slot_dir(&self, slot: Slot) -> PathBuf {
        self.dir.join(format!("slot-{slot}"))
    }

    fn settings_file(&self) -> PathBuf {
        self.dir.join("settings")
    }

    fn secrets_dir(&self) -> PathBuf {
        self.dir.join("backup-secrets")
    }

    fn backup_flags(&self) -> Vec<String> {
        member_flags(&self.cluster.spec, &self.secrets_dir().to_string_lossy())
    }

    pub(super) fn keeper(&mut self, slot: Slot) -> Result<&mut Keeper, Error> {
        self.keepers.get_mut(&slot).ok_or_else(|| {
            Error::Refused(format!(
                "ordinal {slot} exceeds the limit of {SLOTS_MAX} local members"
            ))
        })
    }

    pub(super) fn save(&mut self, state: State) -> Result<(), Error> {
        self.state_file.save(&state)?;
        self.state = state;
        Ok(())
    }

    /// Reloads the manifest, and accepts it if it is new and valid. Returns whether it changed.
    pub(super) fn accept(&mut self) -> Result<bool, Error> {
        let changed = self.manifest.refresh();
        if !changed && self.looked {
            return Ok(false);
        }
        self.looked = true;
        let cluster = match self.usable() {
            Ok(cluster) => cluster,
            Err(why) => {
                self.unreadable = Some(why);
                return Ok(true);
            }
        };
        self.unreadable = None;
        if self.manifest.text != self.state.manifest {
            let differs = cluster.spec != self.cluster.spec;
            let generation = self.state.generation + i64::from(differs);
            let manifest = self.manifest.text.clone();
            self.save(State {
                generation,
                manifest,
                ..self.state.clone()
            })?;
        }
        self.cluster = cluster;
        Ok(true)
    }

    /// Returns whether the file of reloadable settings has this content.
    pub(super) fn has_settings(&self, text: &str) -> bool {
        read(&self.settings_file(), BYTES_MAX as u64).is_ok_and(|there| there == text.as_bytes())
    }

    /// Writes the reloadable settings, which members poll.
    pub(super) fn write_settings(&self, quota_bytes: u64) -> Result<(), Error> {
        let text = settings::file(&self.cluster.spec, quota_bytes);
        write(&self.settings_file(), text.as_bytes())
    }

    /// Writes the reloadable settings if they are missing or damaged, as no member starts then.
    fn restore_settings(&self) -> Result<(), Error> {
        let there = read(&self.settings_file(), BYTES_MAX as u64);
        match there.is_ok_and(|there| quorate_api::settings::read(&there).is_ok()) {
            true => Ok(()),
            false => self.write_settings(Sizes::of(&self.cluster.spec).wanted_quota([])),
        }
    }

    /// Writes the backup Secrets to files. A Secret that cannot be read is reported by `usable`.
    fn push_secrets(&self) -> Result<(), Error> {
        let found = secrets::read(&self.state.manifest, &self.cluster).unwrap_or_default();
        secrets::write(&self.secrets_dir(), &self.cluster, &found)
    }

    /// Returns the cluster in the current manifest, or why it cannot replace the active one.
    fn usable(&self) -> Result<KvCluster, String> {
        let cluster = self.manifest.content.clone()?;
        let shown = self.manifest.path().display();
        if name_of(&cluster) != self.state.name {
            return Err(format!(
                "{shown}: metadata.name: the running cluster {:?} cannot be renamed to {:?}. \
                 Restore the name, or start the other cluster separately.",
                self.state.name,
                name_of(&cluster)
            ));
        }
        let record = self.state.status.record();
        let mut resource = cluster.clone();
        resource.status = Some(self.state.status.clone());
        validate(&resource, &record, self.settings)
            .and_then(|_| without_tls(&resource.spec, self.settings))
            .map_err(|invalid| format!("{shown}: {invalid}"))?;
        secrets::read(&self.manifest.text, &cluster).map_err(|why| format!("{shown}: {why}"))?;
        let size = &cluster.spec.storage.size;
        let before = &self.cluster.spec.storage.size;
        if quantity::bytes(size) < quantity::bytes(before) {
            return Err(format!(
                "{shown}: spec.storage.size: volumes cannot shrink from {before} to {size}. Set \
                 it back to {before}; to use less space, set spec.quotaBackendBytes."
            ));
        }
        Ok(cluster)
    }

    /// Does the work of the kubelet and the StatefulSet controller. See the module documentation.
    pub(super) fn keep(&mut self) -> Result<(), Error> {
        self.accept()?;
        let now = now();
        self.restore_settings()?;
        self.push_secrets()?;
        let may_start = self.may_start()?;
        for slot in (0..SLOTS_MAX).map(Slot) {
            let wanted = self.state.slots.is_some_and(|count| slot.0 < count);
            let volume = Volume::of(&self.slot_dir(slot));
            let keeper = self.keeper(slot)?;
            keeper.watch(now)?;
            let running = keeper.running().map(|life| life.uid.clone());
            match running {
                Some(uid) if !wanted => keeper.stop(&uid, now)?,
                Some(_) => {}
                None => {
                    if !wanted {
                        keeper.forget()?;
                    }
                    volume.collect()?;
                }
            }
            let is_due = wanted && may_start && self.keeper(slot)?.life().is_none();
            if is_due && volume.view()?.is_some() {
                self.start(slot, now)?;
            }
        }
        Ok(())
    }

    /// Returns whether members may start. Copies wait for the planner, and then for their adoption.
    fn may_start(&self) -> Result<bool, Error> {
        if let Some(copies) = &self.state.status.copies {
            return Ok(copies.adoption.is_some());
        }
        Ok(self.has_passed
            || self
                .volumes()?
                .values()
                .all(|volume| volume.origin != Origin::Copy))
    }

    pub(super) fn start(&mut self, slot: Slot, now: UnixMs) -> Result<(), Error> {
        let volume = Volume::of(&self.slot_dir(slot));
        let Some(view) = volume.view()? else {
            return Err(Error::Conflict(format!(
                "ordinal {slot} has no volume to start on"
            )));
        };
        let epoch = self.epoch_due();
        let program = Program {
            executable: self.executable.clone(),
            args: self.arguments(slot, &volume.data_dir(), epoch),
            volume: view.uid,
            epoch,
            revision: self.revision(),
        };
        self.keeper(slot)?.start(&program, now)
    }

    /// Returns the quorum recovery epoch that new member processes are started with.
    pub(super) fn epoch_due(&self) -> u64 {
        self.state.status.record().epoch_due()
    }

    /// Returns a digest of the startup configuration. A process with another digest is outdated.
    pub(super) fn revision(&self) -> String {
        let mut told = json!({
            "basePort": self.state.base_port,
            "config": settings::cold(&self.cluster.spec),
            "restartedAt": self.cluster.annotations().get(ANNOTATION_RESTARTED_AT),
        });
        if self.cluster.spec.archive().is_some() {
            told["backup"] = json!(self.backup_flags());
        }
        digest(told.to_string().as_bytes())
    }

    fn arguments(&self, slot: Slot, data_dir: &Path, epoch: u64) -> Vec<OsString> {
        let client = format!("http://{}", self.ports.client(slot));
        let peer = self.ports.peer_url(slot);
        let mut args: Vec<OsString> = vec!["node".into(), "--managed".into(), "--data-dir".into()];
        args.push(data_dir.into());
        let mut flag = |name: &str, value: &str| args.push(format!("--{name}={value}").into());
        flag("name", &self.node_name(slot));
        flag("listen-client-urls", &client);
        flag("advertise-client-urls", &client);
        flag("listen-peer-urls", &peer);
        flag("initial-advertise-peer-urls", &peer);
        flag("listen-admin", &self.ports.admin(slot).to_string());
        flag("epoch", &epoch.to_string());
        flag("settings-file", &self.settings_file().to_string_lossy());
        for (name, value) in settings::cold(&self.cluster.spec) {
            flag(&name, &value);
        }
        args.extend(self.backup_flags().into_iter().map(OsString::from));
        args
    }

    pub(super) fn node_name(&self, slot: Slot) -> String {
        format!("{}-{slot}", self.state.name)
    }
}

fn name_of(cluster: &KvCluster) -> String {
    cluster.metadata.name.clone().unwrap_or_default()
}

fn begin(
    manifest: &Manifest,
    base_port: Option<u16>,
    settings: SettingsCheck,
) -> Result<State, Error> {
    let cluster = manifest
        .content
        .as_ref()
        .map_err(|why| Error::Manifest(why.clone()))?;
    // There is no earlier manifest to fall back on, so this one must be valid.
    validate(cluster, &Record::default(), settings)
        .and_then(|_| without_tls(&cluster.spec, settings))
        .map_err(|invalid| Error::Manifest(format!("{}: {invalid}", manifest.path().display())))?;
    Ok(State {
        format: FORMAT,
        name: name_of(cluster),
        uid: ObjectUid(uuid::Uuid::new_v4().to_string()),
        base_port: base_port.unwrap_or(BASE_PORT_DEFAULT),
        generation: 1,
        manifest: manifest.text.clone(),
        slots: None,
        status: KvClusterStatus::default(),
    })
}

fn ports(state: &State, wanted: Option<u16>, dir: &Path) -> Result<Ports, Error> {
    if let Some(wanted) = wanted.filter(|wanted| *wanted != state.base_port) {
        return Err(Error::Foreign(format!(
            "data directory {} was created with --base-port {}. Members address each other by \
             port, so --base-port {wanted} cannot be used.\nOmit --base-port, or choose another \
             directory with --data-dir. Nothing was changed.",
            dir.display(),
            state.base_port
        )));
    }
    Ports::from_base(state.base_port).ok_or_else(|| {
        Error::Refused(format!(
            "--base-port {} is out of range for {SLOTS_MAX} members with 10 ports each; use a \
             port from 1 to {}",
            state.base_port,
            u32::from(u16::MAX) - 10 * SLOTS_MAX
        ))
    })
}
