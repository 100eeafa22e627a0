//! A drill with two clusters and their tenants, which are added, removed, moved and restored.
//!
//! After each action, exactly one cluster has a tenant's keys with their mod revisions, and the
//! tenant's revision has not decreased. A tenant's former cluster must reject it even as root.
//!
//! Each cluster starts with different passwords for the tenants' names. Only the password that was
//! set last in a tenant's cluster may open its keyspace, wherever the keyspace has moved since. A
//! user that belongs to no tenant keeps its access throughout.

use super::bulk;
use super::model::{PATIENCE, pause, site_port};
use crate::compat::Generator;
use anyhow::{Context, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_support::cluster::Cluster;
use quorate_support::keyspaces::Admin;
use quorate_support::{shell, wait};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

type Action = fn(&mut TenantDrill, usize) -> Result<()>;

const ACTIONS: [(&str, Action); 8] = [
    ("change a tenant's password", TenantDrill::change_password),
    ("remove a tenant and reuse its name", TenantDrill::reuse),
    ("move a tenant", TenantDrill::relocate),
    ("restore a tenant", TenantDrill::restore_tenant),
    (
        "restore a cluster during a move",
        TenantDrill::restore_cluster,
    ),
    ("interrupt a move", TenantDrill::interrupt),
    ("copy a tenant", bulk::copy),
    ("restore a tenant in a nearly full cluster", bulk::fill),
];
pub const NAMES: [&str; 2] = ["shop", "blog"];
/// A user with the root role in both clusters.
pub const BYSTANDER: &str = "auditor";
pub const QUOTA_BYTES: usize = 4 << 20;
/// The longest delay before a keyspace move is killed. A move takes about this long.
const MOVE_MS: usize = 400;

#[derive(Clone, Default)]
struct Tenant {
    home: usize,
    /// The number of tenants that have had this name, including deleted ones.
    life: u64,
    /// The mod revision of each base64-encoded key.
    keys: BTreeMap<String, u64>,
    /// The highest revision that the tenant has seen.
    revision: u64,
    /// Whether the tenant's keyspace was previously in the other cluster.
    has_left: bool,
}

pub struct TenantDrill {
    program: PathBuf,
    dir: PathBuf,
    pub random: Generator,
    sites: [Cluster; 2],
    tenants: [Tenant; 2],
    /// The earlier states of each of the two tenants, with their timestamps.
    marks: [Vec<(String, Tenant)>; 2],
    /// Every password that each of the two names has had in either cluster. The last is current.
    passwords: [Vec<String>; 2],
    count: u64,
    pub actions: Vec<&'static str>,
    pub commands: Vec<String>,
}

impl TenantDrill {
    pub fn new(program: &Path, dir: PathBuf, random: Generator) -> Result<Self> {
        let site = |number: u16| {
            let archive = dir.join(format!("archive{number}"));
            std::fs::create_dir_all(&archive)?;
            let flags = format!(
                "--bcrypt-cost=4 --backup-url=file://{} --backup-interval=1s \
                 --quota-backend-bytes={QUOTA_BYTES}",
                archive.display()
            );
            let dir = dir.join(format!("site{number}"));
            Cluster::site(program, &dir, site_port(number), 1, &flags)
        };
        Ok(Self {
            sites: [site(0)?, site(1)?],
            program: program.to_owned(),
            dir,
            random,
            tenants: Default::default(),
            marks: Default::default(),
            passwords: Default::default(),
            count: 0,
            actions: Vec::new(),
            commands: Vec::new(),
        })
    }

    pub fn run(&mut self, actions: usize) -> Result<()> {
        for cluster in 0..2 {
            self.sites[cluster].start_all("")?;
            let endpoint = self.sites[cluster].endpoint(0);
            let admin = Admin::enable(endpoint.clone())?;
            for (who, user) in NAMES.into_iter().enumerate() {
                let password = first_password(cluster, who);
                admin.call(
                    "auth/user/add",
                    &json!({"name": user, "password": password}),
                )?;
                self.passwords[who].push(password);
            }
            admin.add_user(BYSTANDER)?;
            admin.call(
                "auth/user/grant",
                &json!({"user": BYSTANDER, "role": "root"}),
            )?;
            // A move must adopt the first name. It replaces the second, which has no roles.
            self.grant_root(cluster, 0)?;
            self.quorate(&format!(
                "context add c{cluster} --endpoints={endpoint} --user=root"
            ))?;
            self.await_backup(cluster)?;
        }
        (0..2).try_for_each(|who| self.add(who))?;
        for _ in 0..actions {
            (0..2).try_for_each(|who| self.write(who))?;
            let (name, action) = ACTIONS[self.random.below(ACTIONS.len())];
            let who = self.random.below(2);
            self.actions.push(name);
            self.commands.push(format!("# {name}"));
            action(self, who)?;
            (0..2).try_for_each(|who| self.check(who))?;
            (0..2).try_for_each(|cluster| self.check_bystander(cluster))?;
        }
        Ok(())
    }

    fn command(&mut self, line: &str) -> Command {
        self.commands.push(format!("quorate {line}"));
        let mut command = Command::new(&self.program);
        command
            .args(line.split_whitespace())
            .current_dir(&self.dir)
            .env("TMPDIR", &self.dir);
        command
            .env("QUORATE_CONTEXTS", "contexts.json")
            .env("QUORATE_PASSWORD", "root");
        command
    }

    pub fn quorate(&mut self, line: &str) -> Result<String> {
        let output = self.command(line).output()?;
        let message = String::from_utf8_lossy(&output.stderr);
        if !output.status.success() {
            self.commands
                .push(format!("#   failed: {}", message.trim()));
            bail!("`quorate {line}` has failed: {}", message.trim());
        }
        Ok(String::from_utf8(output.stdout)?)
    }

    pub fn keyspace(
        &mut self,
        cluster: usize,
        verb: &str,
        who: usize,
        more: &str,
    ) -> Result<String> {
        self.quorate(&format!(
            "keyspace {verb} {} {more} --context=c{cluster} --timeout=1m",
            NAMES[who]
        ))
    }

    fn await_backup(&mut self, cluster: usize) -> Result<()> {
        let line = format!("backup wait --context=c{cluster} --timeout=20s");
        wait::until(&line, PATIENCE, || self.quorate(&line).is_ok())
    }

    pub fn call(&self, cluster: usize, who: usize, route: &str, body: &Value) -> Result<Value> {
        let password = self.passwords[who].last().context("no password")?;
        self.log_in(cluster, who, password)?.call(route, body)
    }

    fn log_in(&self, cluster: usize, who: usize, password: &str) -> Result<Admin> {
        Admin::with_password(self.sites[cluster].endpoint(0), NAMES[who], password)
    }

    /// Returns whether a cluster serves a read to a tenant's name with this password.
    fn serves(&self, cluster: usize, who: usize, password: &str) -> bool {
        let client = self.log_in(cluster, who, password);
        client.is_ok_and(|client| client.call("kv/range", &json!({"key": "AA=="})).is_ok())
    }

    pub fn home(&self, who: usize) -> usize {
        self.tenants[who].home
    }

    pub fn admin(&self, cluster: usize, user: &str) -> Result<Admin> {
        Admin::logged_in(self.sites[cluster].endpoint(0), user)
    }

    fn call_as_root(&self, cluster: usize, route: &str, body: &Value) -> Result<()> {
        self.admin(cluster, "root")?.call(route, body).map(drop)
    }

    /// Checks that an unrelated user can still write, at a revision of at most 14 digits.
    pub fn check_bystander(&self, cluster: usize) -> Result<()> {
        let put = self
            .admin(cluster, BYSTANDER)?
            .call("kv/put", &json!({"key": "YQ=="}));
        let put = put.context("a user that belongs to no tenant cannot write")?;
        super::check_revision(0, number(&put["header"]["revision"])?)
    }

    /// Starts a command, and kills it after at most `delay_ms`.
    pub fn start_and_kill(&mut self, line: &str, delay_ms: usize) -> Result<()> {
        let mut command = self.command(line);
        let mut child = command
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        pause(Duration::from_millis(self.random.below(delay_ms) as u64));
        drop(child.kill().and_then(|()| child.wait()));
        Ok(())
    }

    fn grant_root(&self, cluster: usize, who: usize) -> Result<()> {
        let grant = json!({"user": NAMES[who], "role": "root"});
        self.call_as_root(cluster, "auth/user/grant", &grant)
    }

    fn change_password(&mut self, who: usize) -> Result<()> {
        let password = format!("password-{}", self.passwords[who].len());
        let change = json!({"name": NAMES[who], "password": password});
        self.call_as_root(self.tenants[who].home, "auth/user/changepw", &change)?;
        self.passwords[who].push(password);
        Ok(())
    }

    fn read(&self, cluster: usize, who: usize) -> Result<BTreeMap<String, u64>> {
        let found = self.call(
            cluster,
            who,
            "kv/range",
            &json!({"key": "AA==", "range_end": "AA=="}),
        )?;
        let pair = |kv: &Value| {
            Ok((
                kv["key"].as_str().context("no key")?.to_owned(),
                number(&kv["mod_revision"])?,
            ))
        };
        found["kvs"]
            .as_array()
            .into_iter()
            .flatten()
            .map(pair)
            .collect()
    }

    /// Writes a new key as a tenant, and records the time and its state for later restores.
    fn write(&mut self, who: usize) -> Result<()> {
        self.count += 1;
        let key = STANDARD.encode(self.count.to_string());
        let put = self.call(self.tenants[who].home, who, "kv/put", &json!({"key": key}))?;
        let tenant = &mut self.tenants[who];
        let revision = number(&put["header"]["revision"])?;
        super::check_revision(std::mem::replace(&mut tenant.revision, revision), revision)?;
        tenant.keys.insert(key, revision);
        pause(Duration::from_millis(50));
        self.marks[who].push((shell::timestamp()?, tenant.clone()));
        pause(Duration::from_millis(50));
        Ok(())
    }

    fn check(&self, who: usize) -> Result<()> {
        let name = NAMES[who];
        let tenant = &self.tenants[who];
        let keys = self.read(tenant.home, who)?;
        ensure!(
            keys == tenant.keys,
            "{name} has {keys:?} instead of {:?}",
            tenant.keys
        );
        for (age, password) in self.passwords[who].iter().rev().enumerate() {
            ensure!(
                age == 0 || !self.serves(tenant.home, who, password),
                "{name} is opened by {password}, which is not its current password"
            );
            ensure!(
                !tenant.has_left || !self.serves(1 - tenant.home, who, password),
                "{name} is served by the cluster that it has left"
            );
        }
        Ok(())
    }

    fn add(&mut self, who: usize) -> Result<()> {
        let home = self.random.below(2);
        let before = self.tenants[who].clone();
        self.keyspace(home, "add", who, &format!("--client={}", NAMES[who]))?;
        self.tenants[who] = Tenant {
            home,
            life: before.life + 1,
            has_left: before.life > 0 && (before.home != home || before.has_left),
            ..Tenant::default()
        };
        self.grant_root(home, who)?;
        self.change_password(who)
    }

    fn reuse(&mut self, who: usize) -> Result<()> {
        let home = self.tenants[who].home;
        self.keyspace(home, "remove", who, "--delete-keys")?;
        ensure!(self.read(home, who).is_err(), "a removed tenant is served");
        self.add(who)
    }

    fn restore_tenant(&mut self, who: usize) -> Result<()> {
        let (time, then) = self.marks[who][self.random.below(self.marks[who].len())].clone();
        self.await_backup(then.home)?;
        let home = self.tenants[who].home;
        let is_same = then.life == self.tenants[who].life;
        let archive = format!("--archive=archive{}", then.home);
        for source in ["", &archive] {
            let options = format!("--at={time} --yes {source}");
            if self.random.below(2) == 0 {
                let line = format!(
                    "keyspace restore {} {options} --context=c{home}",
                    NAMES[who]
                );
                self.start_and_kill(&line, MOVE_MS / 2)?;
            }
            if self.keyspace(home, "restore", who, &options).is_err() {
                ensure!(
                    source.is_empty() || !is_same,
                    "the archive's time is rejected"
                );
                self.check(who)?;
                continue;
            }
            let keys = self.read(home, who)?;
            ensure!(
                is_same,
                "a tenant was restored to the time of its predecessor"
            );
            ensure!(
                keys.keys().eq(then.keys.keys()),
                "the restore gave {keys:?} instead of {:?}",
                then.keys
            );
            self.tenants[who].keys = keys;
        }
        Ok(())
    }

    fn relocate(&mut self, who: usize) -> Result<()> {
        let from = self.tenants[who].home;
        match self.keyspace(from, "move", who, &format!("--to=c{}", 1 - from)) {
            Err(error) if error.to_string().contains("unrelated user") => {
                self.check(who)?;
                ensure!(
                    self.serves(1 - from, who, &first_password(1 - from, who)),
                    "a rejected move has locked out the target's user"
                );
            }
            moved => drop(moved?),
        }
        self.settle(who)
    }

    fn interrupt(&mut self, who: usize) -> Result<()> {
        self.start_and_kill_move(who)?;
        self.settle(who)
    }

    /// Starts a keyspace move and kills it at a random point. Returns a time before the kill.
    fn start_and_kill_move(&mut self, who: usize) -> Result<String> {
        let from = self.tenants[who].home;
        let line = format!(
            "keyspace move {0} --adopt-user={0} --context=c{from} --to=c{1}",
            NAMES[who],
            1 - from
        );
        let mut mover = self
            .command(&line)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        pause(Duration::from_millis(self.random.below(MOVE_MS) as u64));
        let time = shell::timestamp();
        pause(Duration::from_millis(self.random.below(MOVE_MS) as u64));
        drop(mover.kill().and_then(|()| mover.wait()));
        time
    }

    fn restore_cluster(&mut self, who: usize) -> Result<()> {
        let time = self.start_and_kill_move(who)?;
        let cluster = self.random.below(2);
        self.await_backup(cluster)?;
        self.sites[cluster].kill_all();
        std::fs::remove_dir_all(self.sites[cluster].data(0))?;
        let identity = self.sites[cluster].identity(0).join(" ");
        self.quorate(&format!(
            "snapshot restore archive{cluster} --at={time} {identity}"
        ))?;
        self.sites[cluster].start_all("")?;
        self.await_backup(cluster)?;
        self.settle(who)
    }

    /// Finishes an interrupted keyspace move as documented, and deletes the keyspace's old copy.
    fn settle(&mut self, who: usize) -> Result<()> {
        let from = self.tenants[who].home;
        let to = format!("--to=c{} --adopt-user={}", 1 - from, NAMES[who]);
        let home = loop {
            let states = [self.state(from, who)?, self.state(1 - from, who)?];
            match states.each_ref().map(String::as_str) {
                ["", "active"] => break 1 - from,
                ["active", ""] => break from,
                ["frozen", "active"] => {
                    let thaws = || self.state(from, who).is_ok_and(|state| state != "frozen");
                    wait::until("the restored source thaws", PATIENCE, thaws)?;
                    continue;
                }
                [_, "active"] => self.keyspace(from, "remove", who, "--delete-keys")?,
                ["moved", ""] => self.keyspace(from, "activate", who, "--force")?,
                _ => match self.keyspace(from, "move", who, &to) {
                    Err(error) if error.to_string().contains("may have later writes") => {
                        self.keyspace(from, "move", who, &format!("{to} --cancel"))?
                    }
                    moved => moved?,
                },
            };
        };
        let tenant = &mut self.tenants[who];
        tenant.has_left |= std::mem::replace(&mut tenant.home, home) != home;
        // A user that a move has replaced has no roles.
        self.grant_root(home, who)
    }

    /// Returns the state of a tenant's keyspace in a cluster, which is empty if it has none.
    fn state(&mut self, cluster: usize, who: usize) -> Result<String> {
        let listed = self.quorate(&format!(
            "keyspace list --context=c{cluster} --timeout=1m -o json"
        ))?;
        let listed: Value = serde_json::from_str(&listed)?;
        let mut all = listed["keyspaces"].as_array().into_iter().flatten();
        let state = all
            .find(|it| it["name"] == NAMES[who])
            .and_then(|keyspace| keyspace["state"].as_str());
        Ok(state.unwrap_or_default().to_owned())
    }
}

fn first_password(cluster: usize, who: usize) -> String {
    format!("{}-in-c{cluster}", NAMES[who])
}

/// The gateway sends 64-bit numbers as strings.
pub fn number(value: &Value) -> Result<u64> {
    Ok(value.as_str().context("no number")?.parse()?)
}
