//! Runs shell scripts that call `quorate` against a test cluster.

use super::harness::Cluster;
use crate::binary;
use std::process::{Child, Command, Stdio};

/// Starts a script in the cluster's directory. In it, `quorate` uses the endpoints of all members.
pub fn spawn(cluster: &Cluster, script: &str) -> Child {
    let endpoints = [0, 1, 2].map(|slot| format!("127.0.0.1:{}", cluster.port(slot)));
    let script = format!(r#"quorate() {{ "$0" --timeout 30s "$@"; }}; {script}"#);
    let mut shell = Command::new("sh");
    shell
        .args(["-ec", &script, binary()])
        .current_dir(&cluster.dir);
    shell
        .env("QUORATE_ENDPOINTS", endpoints.join(","))
        .stdout(Stdio::piped());
    shell.spawn().expect("a shell")
}

pub fn output(child: Child) -> String {
    let output = child.wait_with_output().expect("it ends");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).replace('\n', " ")
}

pub fn run(cluster: &Cluster, script: &str) -> String {
    output(spawn(cluster, script))
}
