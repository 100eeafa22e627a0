//! One member in a real process, with a key that must stay readable throughout the test.

use crate::process::harness::{
    free_ports, http, spawn_node, spawn_node_with_descriptors, wait_for,
};
use quorate_support::process::Process;
use std::fs;
use std::path::PathBuf;

/// A cluster with a single voter. Dropping it kills the process.
pub struct Member {
    /// It is dropped before its directory.
    process: Option<Process>,
    dir: tempfile::TempDir,
    base: u16,
    /// The member's file descriptor limit. With `None`, it inherits the test's limit.
    descriptors: Option<u32>,
    memory: Option<&'static str>,
}

impl Member {
    /// Starts a member in a new directory and writes the key.
    pub fn with_a_key() -> Self {
        Self::start(None, None)
    }

    /// Like [`Member::with_a_key`], with a limit on the member's file descriptors.
    pub fn with_descriptors(descriptors: u32) -> Self {
        Self::start(Some(descriptors), None)
    }

    /// Like [`Member::with_a_key`], with a memory limit.
    pub fn with_memory(limit: &'static str) -> Self {
        Self::start(None, Some(limit))
    }

    fn start(descriptors: Option<u32>, memory: Option<&'static str>) -> Self {
        let mut member = Self {
            dir: tempfile::tempdir().expect("a temporary directory"),
            base: free_ports(),
            process: None,
            descriptors,
            memory,
        };
        member.spawn();
        member.wait_ready();
        let (status, body) = http(member.base, "PUT", "/key/before", r#"{"value":"kept"}"#)
            .expect("the member serves");
        assert_eq!(status, 200, "{body}");
        member
    }

    /// Returns the port that serves clients.
    pub fn client_port(&self) -> u16 {
        self.base
    }

    /// Returns the port that serves peers.
    pub fn peer_port(&self) -> u16 {
        self.base + 1
    }

    /// Returns the member's data directory.
    pub fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// Returns a path next to the data directory.
    pub fn aside(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Returns the member's log since its last start.
    pub fn log(&self) -> String {
        fs::read_to_string(self.aside("log")).unwrap_or_default()
    }

    /// Starts the process on the current contents of the data directory, with an empty log file.
    pub fn spawn(&mut self) {
        // The log file does not exist before the first start.
        let _ = fs::remove_file(self.aside("log"));
        let client = format!("http://127.0.0.1:{}", self.base);
        let peer = format!("http://127.0.0.1:{}", self.base + 1);
        let mut args = vec![
            "--name=m0".to_owned(),
            format!("--data-dir={}", self.data().display()),
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster=m0={peer}"),
            "--heartbeat-interval=20".to_owned(),
            "--election-timeout=200".to_owned(),
        ];
        args.extend(self.memory.map(|limit| format!("--memory-limit={limit}")));
        let log = self.aside("log");
        self.process = Some(match self.descriptors {
            None => spawn_node(&args, &log),
            Some(descriptors) => spawn_node_with_descriptors(descriptors, &args, &log),
        });
    }

    /// Waits until the member is ready or has exited. Returns the exit code if it has exited.
    pub fn wait_settled(&mut self) -> Option<i32> {
        let base = self.base;
        let log = self.aside("log");
        let process = self.process.as_mut().expect("it was started");
        let mut code = None;
        let log = || fs::read_to_string(&log).unwrap_or_default();
        wait_for(
            &format!("the member to serve or to end:\n{}", log()),
            || {
                let ended = process.try_wait().expect("it is our child");
                code = ended.map(|status| status.code().unwrap_or(-1));
                code.is_some()
                    || http(base, "GET", "/readyz", "").is_ok_and(|(ready, _)| ready == 200)
            },
        );
        if code.is_some() {
            self.process = None;
        }
        code
    }

    fn wait_ready(&mut self) {
        let code = self.wait_settled();
        assert_eq!(code, None, "it has ended:\n{}", self.log());
    }

    /// Kills the member with SIGKILL.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Stops the member gracefully with SIGTERM.
    pub fn stop(&mut self) {
        let mut process = self.process.take().expect("it runs");
        quorate_support::shell::signal(process.id(), "TERM").expect("it runs");
        let ended = process.wait().expect("it is our child");
        assert!(ended.success(), "{ended}:\n{}", self.log());
    }

    /// Returns the member's peak resident memory in bytes.
    pub fn memory_bytes_max(&self) -> usize {
        self.process().peak_resident_bytes().expect("it runs") as usize
    }

    /// Returns the member's present memory in bytes, without its code.
    pub fn memory_bytes(&self) -> usize {
        self.process().anonymous_bytes().expect("it runs") as usize
    }

    fn process(&self) -> &Process {
        self.process.as_ref().expect("it runs")
    }

    /// Returns the value of a metric that has no labels.
    pub fn metric(&self, name: &str) -> usize {
        let (_, all) = http(self.base, "GET", "/metrics", "").expect("the member serves");
        let mut values = all.lines().filter_map(|line| line.strip_prefix(name));
        values
            .find_map(|it| it.trim().parse().ok())
            .expect("such a metric")
    }

    /// Asserts that the key is still readable and that the log has no panic.
    pub fn check(&self, case: &str) {
        let (status, body) = http(self.base, "GET", "/key/before", "")
            .unwrap_or_else(|error| panic!("{case}: {error}; its log:\n{}", self.log()));
        assert!(
            status == 200 && body.contains("kept"),
            "{case}: {status} {body}"
        );
        self.check_log(case);
    }

    /// Asserts that the log has no panic.
    pub fn check_log(&self, case: &str) {
        let log = self.log();
        assert!(!log.contains("panicked"), "{case}:\n{log}");
    }
}
