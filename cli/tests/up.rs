//! `quorate up` with real members: convergence, resuming after a kill, and rejected input.
//!
//! When a test exits, its members are found by their data directories and killed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use serde_json::Value;

use crate::process::harness::{free_ports, http, wait_for};

/// A cluster of `quorate up` in a directory of its own.
pub(crate) struct Up {
    dir: tempfile::TempDir,
    base: u16,
    running: Option<Child>,
}

impl Up {
    pub(crate) fn new(replicas: u32) -> Up {
        Up::at(free_ports(), replicas)
    }

    pub(crate) fn at(base: u16, replicas: u32) -> Up {
        let up = Up {
            dir: tempfile::tempdir().expect("a directory"),
            base,
            running: None,
        };
        up.write(replicas);
        up
    }

    fn manifest(&self) -> PathBuf {
        self.dir.path().join("cluster.yaml")
    }

    pub(crate) fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// Writes the manifest as an editor does, by renaming a new file over the old one.
    pub(crate) fn write(&self, replicas: u32) {
        let text = format!(
            "apiVersion: quorate.dev/v1alpha1\nkind: KvCluster\nmetadata:\n  name: demo\n\
             spec:\n  replicas: {replicas}\n"
        );
        self.write_text(&text);
    }

    /// Replaces the manifest with arbitrary text.
    pub(crate) fn write_text(&self, text: &str) {
        let fresh = self.dir.path().join("cluster.yaml.new");
        fs::write(&fresh, text).expect("the manifest can be written");
        fs::rename(fresh, self.manifest()).expect("the manifest can be replaced");
    }

    pub(crate) fn command(&self, more: &[&str]) -> Command {
        let mut command = crate::guard::quorate();
        command
            .arg("up")
            .arg(self.manifest())
            .arg("--data-dir")
            .arg(self.data())
            .arg(format!("--base-port={}", self.base))
            .args(more)
            .stdin(Stdio::null());
        command
    }

    fn once(&self) -> Output {
        self.command(&["--once", "--timeout=60s"])
            .output()
            .expect("up runs")
    }

    pub(crate) fn start(&mut self) {
        let log = fs::File::create(self.dir.path().join("up.log")).expect("a log");
        let errors = log.try_clone().expect("a handle");
        let child = self
            .command(&[])
            .stdout(log)
            .stderr(errors)
            .spawn()
            .expect("up starts");
        self.running = Some(child);
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("up.log")).unwrap_or_default()
    }

    pub(crate) fn kill(&mut self) {
        if let Some(mut child) = self.running.take() {
            child.kill().expect("up is ours");
            child.wait().expect("up was killed");
        }
    }

    /// Sends SIGINT to `up`, waits for it to exit, and returns its exit code.
    pub(crate) fn interrupt(&mut self) -> Option<i32> {
        let mut child = self.running.take().expect("up runs");
        quorate_support::shell::signal(child.id(), "INT").expect("up runs");
        child.wait().expect("up can be waited for").code()
    }

    fn state(&self) -> Option<Value> {
        serde_json::from_slice(&fs::read(self.data().join("state.json")).ok()?).ok()
    }

    pub(crate) fn status(&self, pointer: &str) -> Option<Value> {
        self.state()?["status"].pointer(pointer).cloned()
    }

    pub(crate) fn wait_voters(&self, voters: u32) {
        wait_for(
            &format!("{voters} voters, all ready; the log of up:\n{}", self.log()),
            || {
                let ready = self
                    .status("/ready")
                    .and_then(|ready| ready.as_str().map(str::to_owned));
                let idle = self.status("/operation").is_none();
                idle && ready.as_deref() == Some(&format!("{voters}/{voters}"))
            },
        );
    }

    pub(crate) fn port(&self, slot: u16) -> u16 {
        self.base + 10 * slot
    }
}

impl Drop for Up {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprintln!("up:\n{}", self.log());
        }
        for pid in members_of(&self.data()) {
            let _ = quorate_support::shell::signal(pid, "KILL");
        }
    }
}

/// Returns the PIDs of the members whose data directories are below `data`.
pub(crate) fn members_of(data: &Path) -> Vec<u32> {
    let Ok(data) = data.canonicalize() else {
        return Vec::new();
    };
    let data = data.to_string_lossy().into_owned();
    let entries = fs::read_dir("/proc").expect("the process table");
    entries
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<u32>().ok())
        .filter(|pid| {
            let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            let words: Vec<_> = line.split(|byte| *byte == 0).collect();
            words.get(1) == Some(&b"node".as_slice())
                && words
                    .iter()
                    .any(|word| String::from_utf8_lossy(word).starts_with(&data))
        })
        .collect()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn up_once_prints_the_ready_status_and_stops_all_members() {
    let up = Up::new(3);
    let output = up.once();
    assert!(
        output.status.success(),
        "{}{}",
        text(&output.stdout),
        text(&output.stderr)
    );
    let table = text(&output.stdout);
    assert!(table.contains("ready 3/3"), "{table}");
    assert!(table.matches("Voter").count() >= 3, "{table}");
    assert_eq!(members_of(&up.data()), Vec::<u32>::new());
}

#[test]
fn restarted_up_adopts_members_that_are_still_running() {
    let mut up = Up::new(3);
    up.start();
    up.wait_voters(3);
    let uuid = up.status("/clusterUUID");
    let before = members_of(&up.data());
    assert_eq!(before.len(), 3);
    let written = http(up.port(0), "PUT", "/key/kept", r#"{"value":"yes"}"#);
    assert_eq!(written.expect("the member answers").0, 200);
    up.kill();
    assert_eq!(
        members_of(&up.data()),
        before,
        "members run on without their operator"
    );
    up.write(1);
    up.start();
    up.wait_voters(1);
    assert_eq!(up.status("/clusterUUID"), uuid);
    let left = members_of(&up.data());
    assert!(
        before.contains(&left[0]) && left.len() == 1,
        "{left:?} of {before:?}"
    );
    assert_eq!(up.interrupt(), Some(0));
    assert_eq!(members_of(&up.data()), Vec::<u32>::new());
    up.start();
    // The stored status still reports "ready" from the previous run, so check the member directly.
    wait_for("the member to serve again", || {
        http(up.port(0), "GET", "/readyz", "").is_ok_and(|(status, _)| status == 200)
    });
    let (status, body) = http(up.port(0), "GET", "/key/kept", "").expect("the member answers");
    assert!(status == 200 && body.contains("yes"), "{status} {body}");
}

#[test]
fn invalid_manifest_is_rejected_while_the_cluster_keeps_running() {
    let mut up = Up::new(1);
    up.start();
    up.wait_voters(1);
    fs::write(up.manifest(), "kind: KvCluster\nspec: [").expect("the manifest can be broken");
    wait_for("the mistake to be shown", || {
        up.log().contains("cluster.yaml:2")
    });
    assert_eq!(
        http(up.port(0), "GET", "/readyz", "")
            .expect("the member answers")
            .0,
        200
    );
    up.kill();
    // The last valid manifest stays in effect even after `up` restarts.
    up.start();
    wait_for("the mistake to be shown again", || {
        up.log().contains("cluster.yaml:2")
    });
    assert_eq!(members_of(&up.data()).len(), 1);
}

#[test]
fn up_reports_a_busy_peer_port_and_starts_the_member_once_it_is_free() {
    let mut up = Up::new(1);
    let peers = up.port(1) + 1;
    let foreign = std::net::TcpListener::bind(("127.0.0.1", peers)).expect("a free port");
    up.start();
    up.wait_voters(1);
    up.write(3);
    let why = format!("cannot listen on 127.0.0.1:{peers}");
    wait_for("the reason to be shown", || {
        let log = up.log();
        log.lines()
            .any(|line| line.contains("-1 exited with") && line.contains(&why))
    });
    drop(foreign);
    up.wait_voters(3);
}

#[test]
fn reloadable_settings_apply_without_restarting_members() {
    let mut up = Up::new(3);
    up.start();
    up.wait_voters(3);
    let before = members_of(&up.data());
    let manifest = fs::read_to_string(up.manifest()).expect("the manifest");
    let new =
        "  quotaBackendBytes: 77777777\n  autoCompaction: {mode: Revision, retention: \"5\"}\n";
    up.write_text(&format!("{manifest}{new}"));
    for slot in 0..3 {
        wait_for("the quota to be in force", || {
            let page = http(up.port(slot), "GET", "/metrics", "");
            page.is_ok_and(|(_, text)| text.contains("quota_backend_bytes 77777777"))
        });
    }
    let file = fs::read_to_string(up.data().join("settings")).expect("the file");
    assert!(file.contains("auto-compaction-mode=revision\n"), "{file}");
    wait_for("everybody to have confirmed it", || {
        let conditions = up.status("/conditions");
        let conditions = conditions
            .as_ref()
            .and_then(Value::as_array)
            .into_iter()
            .flatten();
        let mut progress = conditions.filter(|condition| condition["type"] == "Reconciling");
        progress.any(|progress| progress["reason"] == "Idle")
    });
    assert_eq!(members_of(&up.data()), before, "a member ended for it");
    // The settings file must be recreated, because no member could restart without it.
    fs::remove_file(up.data().join("settings")).expect("the file is there");
    wait_for("the file to be there again", || {
        up.data().join("settings").exists()
    });
}

#[test]
fn changing_a_startup_setting_restarts_members_one_at_a_time() {
    let mut up = Up::new(3);
    up.start();
    up.wait_voters(3);
    let before = members_of(&up.data());
    let manifest = fs::read_to_string(up.manifest()).expect("the manifest");
    up.write_text(&format!("{manifest}  config: {{max-txn-ops: \"7\"}}\n"));
    wait_for("every member to be another process", || {
        let now = members_of(&up.data());
        let serving = (0..3).filter(|slot| {
            let ready = http(up.port(*slot), "GET", "/readyz", "");
            ready.is_ok_and(|(status, _)| status == 200)
        });
        assert!(serving.count() >= 2, "more than one member was away");
        now.len() == 3 && !now.iter().any(|pid| before.contains(pid))
    });
    up.wait_voters(3);
}

#[test]
fn up_stops_on_a_busy_port_and_starts_with_another_base_port() {
    let mut up = Up::new(1);
    let taken = std::net::TcpListener::bind(("127.0.0.1", up.port(0))).expect("a free port");
    let output = up.once();
    let message = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{message}");
    assert!(
        message.contains("--base-port") && output.stdout.is_empty(),
        "{output:?}"
    );
    up.base = free_ports();
    up.start();
    up.wait_voters(1);
    drop(taken);
}

#[test]
fn wal_inspect_reports_the_log_of_a_running_member_as_in_use() {
    let mut up = Up::new(1);
    up.start();
    up.wait_voters(1);
    let inspect = |up: &Up| {
        let data = up.data().join("slot-0/volume/data");
        let output = crate::guard::quorate()
            .args(["wal", "inspect"])
            .arg(data)
            .output()
            .expect("quorate runs");
        (output.status.code(), text(&output.stderr))
    };
    let (code, said) = inspect(&up);
    assert!(code == Some(1) && said.contains("in use by"), "{said}");
    up.interrupt();
    let (code, said) = inspect(&up);
    assert_eq!(code, Some(0), "{said}");
}

#[test]
fn up_rejects_a_manifest_that_reduces_the_storage_size() {
    let mut up = Up::new(1);
    let manifest = fs::read_to_string(up.manifest()).expect("the manifest");
    up.write_text(&format!("{manifest}  storage: {{size: 2Gi}}\n"));
    up.start();
    up.wait_voters(1);
    up.write_text(&format!("{manifest}  storage: {{size: 1Gi}}\n"));
    wait_for("the mistake to be shown", || {
        up.log().contains("volumes cannot shrink from 2Gi to 1Gi")
    });
}

#[test]
fn second_up_on_the_same_directory_reports_the_holder_pid() {
    let mut up = Up::new(1);
    up.start();
    wait_for("the directory to be taken", || up.state().is_some());
    let output = up.once();
    assert_eq!(output.status.code(), Some(1));
    let holder = up.running.as_ref().expect("up runs").id();
    let message = text(&output.stderr);
    assert!(
        message.contains(&format!("in use by process {holder}")),
        "{message}"
    );
}

#[test]
fn up_rejects_another_clusters_directory_and_another_base_port() {
    let mut up = Up::new(1);
    fs::create_dir(up.data()).expect("a directory");
    let output = up.once();
    assert!(output.status.success(), "{}", text(&output.stderr));
    let base = std::mem::replace(&mut up.base, free_ports());
    assert_eq!(up.once().status.code(), Some(4), "the base port is fixed");
    up.base = base;
    let other = fs::read_to_string(up.manifest())
        .expect("the manifest")
        .replace("demo", "other");
    fs::write(up.manifest(), other).expect("the manifest can be written");
    let output = up.once();
    assert_eq!(output.status.code(), Some(4));
    assert!(
        text(&output.stderr).contains("belongs to cluster \"demo\""),
        "{}",
        text(&output.stderr)
    );
}

#[test]
fn invalid_manifest_at_first_start_exits_with_code_2() {
    let up = Up::new(1);
    fs::write(up.manifest(), "kind: KvCluster\n").expect("the manifest can be written");
    let output = up.once();
    assert_eq!(output.status.code(), Some(2));
    assert!(
        text(&output.stderr).contains("cluster.yaml"),
        "{}",
        text(&output.stderr)
    );
    assert_eq!(members_of(&up.data()), Vec::<u32>::new());
}

#[test]
fn up_reconciles_users_and_roles_with_the_manifest() {
    let mut up = Up::new(1);
    let manifest = |auth: &str, password: &str| {
        format!(
            "apiVersion: quorate.dev/v1alpha1\nkind: KvCluster\nmetadata: {{name: demo}}\n\
             spec:\n  replicas: 1\n  config: {{bcrypt-cost: '9'}}\n  auth: {auth}\n---\n\
             apiVersion: v1\nkind: Secret\nmetadata: {{name: root}}\ndata: {{password: \
             cg==}}\n---\n\
             apiVersion: v1\nkind: Secret\nmetadata: {{name: ada}}\nstringData: {{password: \
             {password}}}\n"
        )
    };
    let declared = "{enabled: true, rootSecretName: root, \
        users: [{name: ada, secretName: ada, roles: [app]}], \
        roles: [{name: app, permissions: [{access: ReadWrite, prefix: app/}]}]}";
    let endpoint = format!("--endpoints=127.0.0.1:{}", up.port(0));
    let works = |line: &str| {
        let mut quorate = crate::guard::quorate();
        let output = quorate.args(line.split(' ')).arg(&endpoint).output();
        output.expect("quorate runs").status.success()
    };
    up.write_text(&manifest(declared, "first"));
    up.start();
    wait_for("auth to be on, and nobody to be served before", || {
        let answer = http(up.port(0), "PUT", "/key/early", r#"{"value":""}"#);
        let (status, text) = answer.unwrap_or_default();
        assert_ne!(status, 200);
        text.contains("user name is empty")
    });
    assert!(works("put app/a 1 --user=ada:first"));
    assert!(!works("put other 1 --user=ada:first"));

    assert!(works("user grant-role ada root --user=root:r"));
    wait_for("the role to be taken back", || {
        !works("put other 1 --user=ada:first")
    });
    up.write_text(&manifest(declared, "second"));
    wait_for("the new password", || works("get app/a --user=ada:second"));
    assert!(!works("get app/a --user=ada:first"));

    up.write_text(&manifest("{enabled: false}", "second"));
    wait_for("auth to be off", || works("put other 1"));
    assert!(works("user get ada"), "users are left to clients");
    assert!(!up.log().contains("second"), "{}", up.log());
}

#[test]
fn up_without_a_manifest_writes_one_and_keeps_the_changes_to_it() {
    let up = Up::new(1);
    let once = || {
        let mut command = crate::guard::quorate();
        command
            .args(["up", "--once", "--timeout=60s", "--data-dir"])
            .arg(up.data());
        let output = command
            .arg(format!("--base-port={}", up.base))
            .output()
            .expect("up runs");
        assert!(output.status.success(), "{output:?}");
        let members = up.status("/members").expect("a status");
        (
            members.as_array().map(Vec::len),
            String::from_utf8_lossy(&output.stderr).into_owned(),
        )
    };
    let manifest = up.data().join("kvcluster.yaml");
    let (members, stderr) = once();
    assert_eq!(members, Some(3));
    assert!(
        stderr.contains(&format!("The manifest is {}.", manifest.display())),
        "{stderr}"
    );

    let text = fs::read_to_string(&manifest).expect("up has written it");
    let edited = text.replace("replicas: 3", "replicas: 1");
    fs::write(&manifest, &edited).expect("it can be edited");
    assert_eq!(once().0, Some(1));

    // `up` recreates a deleted manifest as it was last edited, not with the default of 3 replicas.
    fs::remove_file(&manifest).expect("it can be deleted");
    assert_eq!(once().0, Some(1));
    assert_eq!(fs::read_to_string(&manifest).expect("it is back"), edited);
}
