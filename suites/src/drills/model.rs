//! The state that a drill expects, and the checks that follow each action.

use super::actions::ACTIONS;
use super::standbys::Standby;
use crate::compat::Generator;
use anyhow::{Context, Result, anyhow, bail, ensure};
use quorate_support::cluster::Cluster;
use quorate_support::{shell, wait};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// How long a cluster may take to serve, or to repair its archive.
pub const PATIENCE: Duration = Duration::from_secs(45);
/// How stale the backup health in a member's `backup status` response can be.
const STATUS_AGE: Duration = Duration::from_secs(6);
/// The file with the encryption key, in a drill that encrypts its backups.
const KEY_FILE: &str = "keys";

/// The keys and the user count of a cluster. Drills only ever add keys and users.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    pub keys: BTreeSet<String>,
    pub users: u64,
}

/// A timestamp between two writes, and the data that a restore to that time must return.
#[derive(Clone)]
pub struct Mark {
    pub time: String,
    pub state: State,
}

pub struct Drill {
    pub program: PathBuf,
    pub dir: PathBuf,
    pub random: Generator,
    /// The cluster that clients use, with its data and the highest revision that they have seen.
    pub production: Cluster,
    pub state: State,
    pub revision: u64,
    /// The name of the production cluster's history in the archive, as of the last `backup wait`.
    pub timeline: String,
    pub marks: Vec<Mark>,
    /// Set once a timestamp may be wrong. From then on, a restore or read by time may be rejected.
    pub has_wrong_times: bool,
    /// A running `snapshot restore --follow`, and the cluster that it creates.
    pub standby: Option<(Standby, Cluster)>,
    /// The number of sites after the first.
    sites: u16,
    count: u16,
    actions: Vec<&'static str>,
    commands: Vec<String>,
}

/// Returns the first port of a drill's site. Only site 0 has ports for more than one member.
pub fn site_port(number: u16) -> u16 {
    // Drills in other processes should get other ports.
    let base = 14_000 + (std::process::id() % 10) as u16 * 600;
    match number {
        0 => base,
        _ => base + 20 * (number + 1),
    }
}

impl Drill {
    pub fn new(program: PathBuf, dir: PathBuf, mut random: Generator) -> Result<Self> {
        fs::create_dir_all(dir.join("bucket"))?;
        symlink("bucket", dir.join("mount"))?;
        let size = if random.below(2) == 0 { 3 } else { 1 };
        if random.below(2) == 0 {
            let key = format!("{:064x}", random.below(usize::MAX));
            fs::write(dir.join(KEY_FILE), key)?;
        }
        let production = Self::site_at(&program, &dir, 0, size)?;
        Ok(Self {
            program,
            dir,
            random,
            production,
            state: State::default(),
            revision: 0,
            timeline: String::new(),
            marks: Vec::new(),
            has_wrong_times: false,
            standby: None,
            sites: 0,
            count: 0,
            actions: Vec::new(),
            commands: Vec::new(),
        })
    }

    fn site_at(program: &Path, dir: &Path, number: u16, size: usize) -> Result<Cluster> {
        let mut flags = format!(
            "--backup-url=file://{}/mount/archive --backup-interval=1s",
            dir.display()
        );
        if dir.join(KEY_FILE).exists() {
            flags += &format!(" --backup-key-file={}", dir.join(KEY_FILE).display());
        }
        let dir = dir.join(format!("site{number}"));
        Cluster::site(program, &dir, site_port(number), size, &flags)
    }

    /// Returns a new one-member cluster that uses the production cluster's backup URL.
    pub fn site(&mut self) -> Result<Cluster> {
        self.sites += 1;
        Self::site_at(&self.program, &self.dir, self.sites, 1)
    }

    pub fn number(&mut self) -> u16 {
        self.count += 1;
        self.count
    }

    pub fn archive(&self) -> String {
        format!("file://{}/mount/archive", self.dir.display())
    }

    pub fn run(&mut self, actions: usize) -> Result<()> {
        self.production.start_all("")?;
        self.write()?;
        self.check()?;
        for _ in 0..actions {
            let (name, action) = ACTIONS[self.random.below(ACTIONS.len())];
            self.actions.push(name);
            self.note(&format!("# {name}"));
            action(self)?;
            self.check()?;
        }
        Ok(())
    }

    /// Stops all processes, and returns the names of the actions and the commands that were run.
    pub fn end(self) -> (Vec<&'static str>, Vec<String>) {
        (self.actions, self.commands)
    }

    pub fn note(&mut self, text: &str) {
        self.commands.push(text.to_owned());
    }

    pub fn command(&mut self, line: &str) -> Command {
        self.note(&format!("quorate {line}"));
        let mut command = Command::new(&self.program);
        command.args(line.split_whitespace()).current_dir(&self.dir);
        command.env("TMPDIR", &self.dir);
        if self.is_encrypted() {
            command.env("QUORATE_BACKUP_KEY_FILE", self.dir.join(KEY_FILE));
        }
        command
    }

    pub fn is_encrypted(&self) -> bool {
        self.dir.join(KEY_FILE).exists()
    }

    /// Runs a command, and returns its output or its error.
    pub fn quorate(&mut self, line: &str) -> Result<String> {
        let output = self.command(line).output()?;
        let message = String::from_utf8_lossy(&output.stderr);
        if !output.status.success() {
            self.note(&format!("#   failed: {}", message.trim()));
            bail!("`quorate {line}` has failed: {}", message.trim());
        }
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Repeats a command on these endpoints until it succeeds.
    pub fn insist(&mut self, endpoints: &str, line: &str) -> Result<Value> {
        let line = format!("{line} --endpoints={endpoints} --timeout=20s -o json");
        let mut result = Err(anyhow!("it did not run"));
        drop(wait::until(&line, PATIENCE, || {
            result = self.quorate(&line);
            result.is_ok()
        }));
        Ok(serde_json::from_str(&result?).unwrap_or_default())
    }

    /// Writes a new key to the production cluster.
    pub fn write(&mut self) -> Result<()> {
        let key = format!("key{}", self.number());
        let put = self.insist(&self.production.endpoints(), &format!("put {key} x"))?;
        self.acknowledged(key, &put)
    }

    /// Records a write, whose revision must be above every one that a client has seen.
    pub fn acknowledged(&mut self, key: String, put: &Value) -> Result<()> {
        let revision = put["header"]["revision"].as_u64().context("no revision")?;
        super::check_revision(std::mem::replace(&mut self.revision, revision), revision)?;
        self.state.keys.insert(key);
        Ok(())
    }

    pub fn add_user(&mut self) -> Result<()> {
        let line = format!("user add user{} --no-password", self.number());
        self.insist(&self.production.endpoints(), &line)?;
        self.state.users += 1;
        Ok(())
    }

    pub fn mark(&mut self) -> Result<()> {
        // Leave a margin: a member that distrusts its clock can be a few milliseconds off.
        pause(Duration::from_millis(50));
        let time = shell::timestamp()?;
        let state = self.state.clone();
        self.note(&format!("# the time is {time}"));
        self.marks.push(Mark { time, state });
        pause(Duration::from_millis(50));
        Ok(())
    }

    /// Runs `backup wait` on a random member, and records the name of the archive's timeline.
    pub fn await_backup(&mut self) -> Result<()> {
        let endpoint = self
            .production
            .endpoint(self.random.below(self.production.size()));
        let waited = self.insist(&endpoint, "backup wait");
        let waited = waited.context("the backup does not recover")?;
        waited["timeline"]
            .as_str()
            .context("no timeline")?
            .clone_into(&mut self.timeline);
        Ok(())
    }

    pub fn keys(&mut self, args: &str) -> Result<BTreeSet<String>> {
        let printed = self.quorate(&format!("export {args}"))?;
        let entries = printed
            .lines()
            .filter_map(|it| serde_json::from_str::<Value>(it).ok());
        Ok(entries
            .filter_map(|it| Some(it["key"].as_str()?.to_owned()))
            .collect())
    }

    /// Returns the data that a restore with these options gives.
    pub fn restored(&mut self, archive: &str, options: &str) -> Result<State> {
        let line = format!("snapshot restore {archive} {options} --data-dir=trial -o json");
        let summary: Value = serde_json::from_str(&self.quorate(&line)?)?;
        fs::remove_dir_all(self.dir.join("trial"))?;
        Ok(State {
            keys: self.keys(&format!("--archive {archive} {options}"))?,
            users: summary["users"].as_u64().context("no users")?,
        })
    }

    /// Checks that a restore either gives `expected` or fails. Returns whether it succeeded.
    pub fn is_right(&mut self, archive: &str, options: &str, expected: &State) -> Result<bool> {
        let Ok(found) = self.restored(archive, options) else {
            return Ok(false);
        };
        ensure!(
            found == *expected,
            "a restore with {options:?} gives wrong data: {found:?} instead of {expected:?}"
        );
        Ok(true)
    }

    fn check(&mut self) -> Result<()> {
        self.write()?;
        self.await_backup()?;
        self.mark()?;
        if self.random.below(2) == 0 {
            self.add_user()?;
        }
        let at_revision = format!("--at={}", self.revision);
        let at_that_revision = self.state.clone();
        self.write()?;
        self.await_backup()?;
        super::mistakes::check_encryption(self)?;
        let archive = self.archive();
        let state = self.state.clone();
        let own = format!("--timeline={}", self.timeline);
        ensure!(
            self.is_right(&archive, &own, &state)?,
            "`backup wait` succeeds, but the cluster's timeline cannot be restored"
        );
        if !self.is_right(&archive, "", &state)? {
            self.check_failure_is_reported()?;
        }
        self.is_right(&archive, &format!("{at_revision} {own}"), &at_that_revision)?;
        self.check_times(&own)
    }

    /// Checks that `backup verify` and `backup status` also fail while a plain restore fails.
    fn check_failure_is_reported(&mut self) -> Result<()> {
        let is_verified = self
            .quorate(&format!("backup verify {}", self.archive()))
            .is_ok();
        ensure!(
            !is_verified,
            "`backup verify` succeeds, but a plain restore fails"
        );
        let endpoint = self
            .production
            .endpoint(self.random.below(self.production.size()));
        let line = format!("backup status --endpoints={endpoint}");
        if self.quorate(&line).is_ok() {
            pause(STATUS_AGE);
            ensure!(
                self.quorate(&line).is_err(),
                "the health is OK, but a plain restore fails"
            );
        }
        Ok(())
    }

    /// Checks restores to recorded times. Each must return the data of that time or be rejected,
    /// and a restore to the latest one must succeed.
    fn check_times(&mut self, own: &str) -> Result<()> {
        let archive = self.archive();
        let last = self.marks.len() - 1;
        for number in BTreeSet::from([self.random.below(last + 1), last.saturating_sub(1), last]) {
            let Mark { time, state } = self.marks[number].clone();
            let must_work = number == last && !self.has_wrong_times;
            let at = format!("--at={time} {}", if number == last { own } else { "" });
            let is_restored = self.is_right(&archive, &at, &state)?;
            ensure!(
                is_restored || !must_work,
                "the archive rejects the time {time}"
            );
        }
        let Mark { time, state } = self.marks[last].clone();
        match self.keys(&format!(
            "--at={time} --endpoints={}",
            self.production.endpoints()
        )) {
            Ok(read) => ensure!(
                read == state.keys,
                "a read at {time} gives wrong data: {read:?}"
            ),
            Err(error) => ensure!(
                self.has_wrong_times,
                "the cluster rejects the time: {error}"
            ),
        }
        Ok(())
    }
}

pub fn pause(duration: Duration) {
    std::thread::sleep(duration);
}
