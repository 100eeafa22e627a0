//! Runs members as child processes, and provides a minimal HTTP client for tests.

use crate::binary;
use quorate_support::cluster::{self, Server};
use quorate_support::process::Process;
use quorate_support::relay::{Link, Relay};
use quorate_support::{ports, wait};
use std::io::{Error, Result};
use std::ops::Deref;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// The timeout of every wait. When it expires, the test fails and names the awaited condition.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Returns the number of test iterations: `QUORATE_TEST_ROUNDS`, or 2 by default.
pub fn rounds() -> usize {
    std::env::var("QUORATE_TEST_ROUNDS")
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(2)
}

/// Waits for a condition, and panics with `what` after [`PATIENCE`].
pub fn wait_for(what: &str, condition: impl FnMut() -> bool) {
    if let Err(error) = wait::until(what, PATIENCE, condition) {
        panic!("{error}");
    }
}

/// Waits until a counter has grown by `more`. It gives up only if the counter stalls, because the
/// total time depends on the machine.
pub fn wait_for_progress(what: &str, more: u64, count: impl Fn() -> u64) {
    let goal = count() + more;
    let mut seen = goal - more;
    while seen < goal {
        wait_for(what, || count() > seen);
        seen = count();
    }
}

/// Reserves a block of 100 ports until the test ends, and returns the first one.
pub fn free_ports() -> u16 {
    ports::reserve(1).expect("a block of ports")
}

/// A static three-member cluster. It wraps `cluster::Cluster`, and panics instead of returning
/// errors.
pub struct Cluster {
    members: cluster::Cluster,
    /// Holds the data and the logs.
    pub dir: tempfile::TempDir,
}

impl Deref for Cluster {
    type Target = cluster::Cluster;

    fn deref(&self) -> &Self::Target {
        &self.members
    }
}

impl Cluster {
    /// Starts three members and waits until each serves.
    pub fn start() -> Self {
        Self::start_with("")
    }

    /// Like [`Cluster::start`], with more flags for every start, separated by spaces.
    pub fn start_with(flags: &str) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let server = Server {
            name: "quorate",
            program: binary().into(),
            first: &["node"],
            more: &["--log-level=info"],
        };
        let members = cluster::Cluster::start_with(&server, dir.path(), free_ports(), flags);
        let members = members.expect("the cluster starts");
        let cluster = Self { members, dir };
        cluster.wait_ready(&[0, 1, 2]);
        // A member passes its probe before it has published its name and its client URLs.
        for slot in 0..3 {
            wait_for("the names of all members", || {
                let list = http(cluster.port(slot), "POST", "/v3/cluster/member/list", "{}");
                list.is_ok_and(|(_, list)| list.matches("clientURLs").count() == 3)
            });
        }
        cluster
    }

    /// Starts a member's process; its directory may be new or old.
    pub fn spawn(&mut self, slot: usize) {
        self.spawn_with(slot, &[]);
    }

    /// Starts a member's process with more flags, which override the others.
    pub fn spawn_with(&mut self, slot: usize, more: &[String]) {
        self.members.spawn(slot, more).expect("the member starts");
    }

    /// Restarts a member behind a relay for the messages from its peers. See [`Self::cut_off`].
    pub fn relay_peers(&mut self, slot: usize) -> Relay {
        self.members.relay_peers(slot).expect("the member restarts")
    }

    /// Closes a member's relay, and waits until it has no leader and the others serve.
    pub fn cut_off(&self, slot: usize, relay: &Relay) {
        relay.set(Link::Closed);
        wait_for("the member to lose its leader", || {
            json(self.port(slot), "GET", "/status", "").is_ok_and(|(_, it)| it["leader_id"] == "0")
        });
        self.wait_ready(&[(slot + 1) % 3, (slot + 2) % 3]);
    }

    /// Starts a relay for the clients of a member.
    pub fn relay_clients(&self, slot: usize, link: Link) -> Relay {
        Relay::start(0, self.port(slot), link).expect("a free port")
    }

    /// Kills a member with SIGKILL.
    pub fn kill(&mut self, slot: usize) {
        self.members.kill(slot);
    }

    /// Sends SIGTERM to a member, and does not wait for it.
    pub fn terminate(&self, slot: usize) {
        self.signal(slot, "TERM");
    }

    /// Sends a signal to a member's process.
    pub fn signal(&self, slot: usize, signal: &str) {
        quorate_support::shell::signal(self.pid(slot), signal).expect("the member runs");
    }

    /// Returns whether a member's process is still running.
    pub fn runs(&mut self, slot: usize) -> bool {
        self.members.exit_status(slot).is_none()
    }

    /// Waits until a member's process exits, and returns its exit code.
    pub fn wait_exit(&mut self, slot: usize) -> Option<i32> {
        wait_for(&format!("m{slot} to exit"), || !self.runs(slot));
        self.members.exit_status(slot)?.code()
    }

    /// Waits until every listed member serves linearizable reads.
    pub fn wait_ready(&self, slots: &[usize]) {
        slots.iter().for_each(|slot| wait_serving(self.port(*slot)));
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            (0..3).for_each(|slot| eprintln!("m{slot}:\n{}", self.log_tail(slot)));
        }
    }
}

/// Copies a directory recursively, including its permissions.
pub fn copy(from: &Path, to: &Path) {
    quorate_support::shell::copy_dir(from, to).expect("the directory can be copied");
}

/// Waits until the member on this port answers linearizable reads.
pub fn wait_serving(port: u16) {
    wait_for(&format!("the member on port {port} to be ready"), || {
        http(port, "GET", "/readyz", "").is_ok_and(|(status, _)| status == 200)
    });
}

/// Starts `quorate node` with these flags; what it logs is appended to a file.
pub fn spawn_node(args: &[String], log: &Path) -> Process {
    launch(&mut Command::new(binary()), args, log)
}

/// Like [`spawn_node`], with a limit on the process's file descriptors.
pub fn spawn_node_with_descriptors(descriptors: u32, args: &[String], log: &Path) -> Process {
    let limited = r#"ulimit -n "$0" && exec "$@""#;
    let mut shell = Command::new("sh");
    shell.args(["-c", limited, &descriptors.to_string(), binary()]);
    launch(&mut shell, args, log)
}

fn launch(node: &mut Command, args: &[String], log: &Path) -> Process {
    Process::spawn_server(node.arg("node").args(args), log)
        .expect("the binary was built with the tests")
}

pub use quorate_support::http::request as http;

/// Like [`http`], with the body as JSON.
pub fn json(port: u16, method: &str, path: &str, body: &str) -> Result<(u16, serde_json::Value)> {
    let (status, body) = http(port, method, path, body)?;
    Ok((status, serde_json::from_str(&body).map_err(Error::other)?))
}
