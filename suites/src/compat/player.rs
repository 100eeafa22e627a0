//! Runs etcdctl against one cluster and returns its masked output.

use super::mask::{self, Added};
use super::script::{self, Command};
use super::settled;
use anyhow::{Context, Result, bail};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command as Process, Stdio};
use std::sync::mpsc::sync_channel;
use std::time::{Duration, Instant};

/// How long a cluster may take to settle. etcd's slowest timer is 5 s, but the machine may be busy.
const REST_TIMEOUT: Duration = Duration::from_secs(90);
const LOOK_INTERVAL: Duration = Duration::from_millis(50);
/// The timeout for commands that set none. On a busy machine, etcdctl's default of 5 s could expire
/// and look like a difference. It is a flag, because most etcdctl commands read the timeout before
/// they read the environment.
const COMMAND_TIMEOUT: &str = "--command-timeout=20s";
/// Commands whose result depends on a member's local state. They run only once the cluster settles.
const OWN_VIEWS: &[&str] = &[
    "--consistency=s",
    "endpoint ",
    "move-leader",
    "member promote",
];

/// Runs a script's etcdctl commands against one cluster.
pub struct Player {
    etcdctl: PathBuf,
    /// The comma-separated endpoints that commands are sent to.
    pub endpoints: String,
    /// The endpoints of the initial members. Unlike a learner, they always serve `member list`.
    first: Vec<String>,
    added: Added,
    /// Endpoints of members that were killed.
    dead: BTreeSet<String>,
    /// The ID of the lease granted last.
    lease: String,
    /// The path that replaces `{file}` in commands.
    file: PathBuf,
    /// Background commands, which run until the script ends.
    beside: Vec<Child>,
}

impl Drop for Player {
    fn drop(&mut self) {
        for child in &mut self.beside {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// One line of `member list`.
pub struct Member {
    pub id: String,
    /// The member's name, which is empty until the member has started.
    pub name: String,
    pub peer_url: String,
    pub endpoint: String,
    pub leads: bool,
    pub learner: bool,
}

impl Player {
    /// Creates a script runner for a newly started cluster, and waits until the cluster is stable.
    pub fn new(etcdctl: &Path, all: &[String], file: PathBuf) -> Result<Self> {
        let mut player = Self {
            etcdctl: etcdctl.to_path_buf(),
            endpoints: all.first().cloned().unwrap_or_default(),
            first: all.to_vec(),
            added: Added::default(),
            dead: BTreeSet::new(),
            lease: String::new(),
            file,
            beside: Vec::new(),
        };
        player.wait_started(all.len())?;
        let members = player.members()?.into_iter();
        let first: Vec<String> = members.map(|member| member.id).collect();
        player.added = Added::beside(&first);
        Ok(player)
    }

    /// Records that the member at this endpoint was killed, and waits until the others settle.
    pub fn killed(&mut self, endpoint: String) -> Result<()> {
        self.dead.insert(endpoint);
        self.wait_at_rest()
    }

    /// Runs a command, and returns its masked stdout, stderr and exit code.
    pub fn run(&mut self, command: &Command) -> Result<String> {
        if OWN_VIEWS.iter().any(|view| command.line.contains(view)) {
            self.wait_at_rest()?;
        }
        let line = self.substitute(&command.line)?;
        let mut words = script::words(&line)?;
        // The arguments after `--` belong to another program, so insert flags before it.
        let end = words.iter().position(|word| word == "--");
        let end = end.unwrap_or(words.len());
        if !line.contains("--endpoints") {
            words.insert(end, format!("--endpoints={}", self.endpoints).into());
        }
        if !line.contains("--command-timeout") {
            words.insert(end, COMMAND_TIMEOUT.into());
        }
        let mut child = Process::new(&self.etcdctl)
            .args(&words)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .with_context(|| format!("cannot start etcdctl for: {line}"))?;
        // A command that fails early does not read its input.
        let mut input = child.stdin.take().context("no stdin")?;
        let _ = input.write_all(&command.input);
        let printed = match command.lines {
            Some(0) => {
                self.beside.push(child);
                return Ok(String::new());
            }
            Some(count) => first_lines(child, count)?,
            None => {
                drop(input);
                all_output(child)?
            }
        };
        if let Some((id, _)) = printed.split_once(" granted with TTL") {
            self.lease = id.trim_start_matches("lease ").to_owned();
            self.added.learn(&self.lease);
        }
        if line.starts_with("member ") {
            for member in self.members()? {
                self.added.learn(&member.id);
            }
        }
        let printed = self.added.mask(&printed);
        let printed = if line.starts_with("endpoint health") {
            mask::sorted(&printed)
        } else {
            printed
        };
        Ok(if command.masked {
            mask::ids(&printed)
        } else {
            printed
        })
    }

    /// Returns the value for `--initial-cluster`. `new` names the member that has not started yet.
    pub fn initial_cluster(&self, new: &str) -> Result<String> {
        let members = self.members()?;
        let named = members.iter().map(|member| match member.name.as_str() {
            "" => format!("{new}={}", member.peer_url),
            name => format!("{name}={}", member.peer_url),
        });
        Ok(named.collect::<Vec<_>>().join(","))
    }

    /// Waits until `count` members have started and the cluster has settled.
    pub fn wait_started(&self, count: usize) -> Result<()> {
        self.wait_until(|members| {
            let started = members.iter().filter(|member| !member.name.is_empty());
            let started = started.count();
            (started != count).then(|| format!("{started} of {count} members have started"))
        })
    }

    pub fn started(&self) -> Result<usize> {
        let members = self.members()?.into_iter();
        Ok(members.filter(|member| !member.name.is_empty()).count())
    }

    /// Waits until the members agree on the leader and the applied index (see the module `rest`).
    pub fn wait_at_rest(&self) -> Result<()> {
        self.wait_until(|_| None)
    }

    #[expect(clippy::disallowed_methods, reason = "a deadline for real processes")]
    fn wait_until(&self, disquiet: impl Fn(&[Member]) -> Option<String>) -> Result<()> {
        let deadline = Instant::now() + REST_TIMEOUT;
        loop {
            let members = self.members()?;
            let why = disquiet(&members).or_else(|| self.disquiet(&members));
            let Some(why) = why else { return Ok(()) };
            if Instant::now() > deadline {
                bail!("the cluster did not settle within {REST_TIMEOUT:?}: {why}");
            }
            std::thread::sleep(LOOK_INTERVAL);
        }
    }

    fn disquiet(&self, members: &[Member]) -> Option<String> {
        let asked = settled::asked(members, &self.dead).join(",");
        match self.plain(&asked, &["endpoint", "status", "-w", "json"]) {
            Ok(text) => {
                let statuses: Vec<Value> = serde_json::from_str(&text).unwrap_or_default();
                settled::disquiet(members, &self.dead, &statuses)
            }
            Err(error) => Some(error.to_string()),
        }
    }

    fn substitute(&self, line: &str) -> Result<String> {
        let line = line.replace("{lease}", &self.lease);
        let mut line = line.replace("{file}", &self.file.to_string_lossy());
        if !line.contains('{') {
            return Ok(line);
        }
        let members = self.members()?;
        let leader = members
            .iter()
            .find(|member| member.leads)
            .context("no leader")?;
        let follower = members
            .iter()
            .find(|member| !member.leads && !member.name.is_empty())
            .context("no follower")?;
        let mut values = BTreeMap::from([
            ("{leader}".to_owned(), &leader.id),
            ("{follower}".to_owned(), &follower.id),
            ("{leader-endpoint}".to_owned(), &leader.endpoint),
            ("{follower-endpoint}".to_owned(), &follower.endpoint),
        ]);
        for member in &members {
            let name = if member.name.is_empty() {
                "new"
            } else {
                &member.name
            };
            values.insert(format!("{{{name}}}"), &member.id);
            values.insert(format!("{{{name}-endpoint}}"), &member.endpoint);
        }
        for (name, value) in values {
            line = line.replace(&name, value);
        }
        if line.contains('{') {
            bail!("{line}: no such member");
        }
        Ok(line)
    }

    /// Returns the membership according to the first initial member that is alive.
    fn members(&self) -> Result<Vec<Member>> {
        let mut alive = self.first.iter();
        let endpoint = alive.find(|endpoint| !self.dead.contains(*endpoint));
        let endpoint = endpoint.context("every member was killed")?;
        let list = self.plain(endpoint, &["member", "list", "--consistency=s"])?;
        let status = self.plain(endpoint, &["endpoint", "status", "-w", "json"])?;
        let status: Value = serde_json::from_str(&status).unwrap_or(Value::Null);
        let leader = status[0]["Status"]["leader"].as_u64();
        let leader = leader.map(|id| format!("{id:x}"));
        let member = |line: &str| {
            let fields: Vec<&str> = line.split(", ").collect();
            (fields.len() >= 6).then(|| Member {
                id: fields[0].to_owned(),
                name: fields[2].to_owned(),
                peer_url: fields[3].to_owned(),
                endpoint: fields[4].trim_start_matches("http://").to_owned(),
                leads: leader.as_deref() == Some(fields[0]),
                learner: fields[5] == "true",
            })
        };
        Ok(list.lines().filter_map(member).collect())
    }

    /// Returns etcdctl's unmasked standard output, which is empty if the command fails.
    fn plain(&self, endpoints: &str, words: &[&str]) -> Result<String> {
        let output = Process::new(&self.etcdctl)
            .args(words)
            .arg(format!("--endpoints={endpoints}"))
            .output()
            .context("cannot start etcdctl")?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

fn all_output(child: Child) -> Result<String> {
    let output = child.wait_with_output()?;
    Ok(format!(
        "{}{}exit {}\n",
        mask::output(&String::from_utf8_lossy(&output.stdout)),
        mask::errors(&String::from_utf8_lossy(&output.stderr)),
        output.status.code().unwrap_or(-1)
    ))
}

/// Returns a command's first `count` output lines and kills it. Fails if it prints fewer.
fn first_lines(mut child: Child, count: usize) -> Result<String> {
    let lines = BufReader::new(child.stdout.take().context("no stdout")?).lines();
    let (done, read) = sync_channel(1);
    std::thread::spawn(move || done.send(Vec::from_iter(lines.map_while(Result::ok).take(count))));
    let lines = read.recv_timeout(REST_TIMEOUT);
    child.kill()?;
    let errors = child.wait_with_output()?.stderr;
    match lines {
        Ok(lines) if lines.len() == count => Ok(lines.iter().map(|it| mask::output(it)).collect()),
        lines => bail!(
            "expected {count} lines, got {lines:?}: {}",
            String::from_utf8_lossy(&errors)
        ),
    }
}
