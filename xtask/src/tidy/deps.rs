//! Lists the allowed dependencies between crates and between modules, and enforces them.

use super::Finding;
use anyhow::{Context, Result};
use quorate_support::shell;
use serde_json::Value;
use std::path::Path;

/// The workspace crates that each crate may depend on. It covers only normal dependencies.
const MAY_USE: &[(&str, &[&str])] = &[
    ("quorate-raft", &[]),
    ("quorate-api", &[]),
    ("quorate-base", &["quorate-raft"]),
    ("quorate-storage", &["quorate-raft", "quorate-base"]),
    (
        "quorate-kv",
        &["quorate-raft", "quorate-base", "quorate-storage"],
    ),
    (
        "quorate-member",
        &[
            "quorate-raft",
            "quorate-api",
            "quorate-base",
            "quorate-storage",
            "quorate-kv",
        ],
    ),
    (
        "quorate-backup",
        &[
            "quorate-raft",
            "quorate-api",
            "quorate-base",
            "quorate-storage",
            "quorate-kv",
            "quorate-member",
        ],
    ),
    (
        "quorate-node",
        &[
            "quorate-api",
            "quorate-backup",
            "quorate-base",
            "quorate-storage",
            "quorate-kv",
            "quorate-member",
        ],
    ),
    ("quorate-operator", &["quorate-api"]),
    ("quorate", &["quorate-cli"]),
    ("quorate-import", &["quorate-api"]),
    (
        "quorate-cli",
        &[
            "quorate-api",
            "quorate-backup",
            "quorate-import",
            "quorate-node",
            "quorate-operator",
        ],
    ),
    (
        "quorate-sim",
        &[
            "quorate-raft",
            "quorate-api",
            "quorate-base",
            "quorate-storage",
            "quorate-kv",
            "quorate-member",
            "quorate-backup",
            "quorate-node",
            "quorate-operator",
        ],
    ),
    (
        "quorate-fuzz",
        &[
            "quorate-cli",
            "quorate-raft",
            "quorate-api",
            "quorate-base",
            "quorate-storage",
            "quorate-kv",
            "quorate-member",
            "quorate-node",
        ],
    ),
    ("quorate-support", &[]),
    ("e2e", &["quorate-support"]),
    ("quorate-suites", &["quorate-support"]),
    ("xtask", &["quorate-suites", "quorate-support"]),
    ("workspace-hack", &[]),
];

/// Rules inside a crate, which Cargo cannot enforce: a directory or file, the words that must not
/// be in it, and the remedy.
const MUST_NOT_NAME: &[(&str, &[&str], &str)] = &[
    (
        "node/src/service",
        &[
            "crate::server",
            "quorate_api",
            "tonic::",
            "prost::",
            "http::",
            "h2::",
            "hyper::",
            "std::thread",
            "tokio::task",
            "tokio::net",
            "tokio::time",
            "std::fs",
            "std::net",
            "Instant",
            "SystemTime",
        ],
        "service is independent of the protocol: encode in server, and use env::Clock",
    ),
    (
        "node/member/src/core",
        &[
            "std::thread",
            "std::sync::atomic",
            "tokio",
            "Instant",
            "SystemTime",
            "std::fs",
            "std::io",
            "std::net",
            "quorate_base::env",
            "quorate_storage",
            "crate::metrics",
            "crate::tls",
            "crate::transport",
            "crate::driver",
            "crate::handle",
            "crate::lifecycle",
        ],
        "the driver gives the core the time, and carries out its effects",
    ),
    (
        "node/kv/src",
        &[
            "std::thread",
            "env::threads",
            "Clock",
            "Instant",
            "SystemTime",
            "std::fs",
            "std::net",
        ],
        "kv is the deterministic state machine: time and IDs arrive in the command",
    ),
    (
        "operator/src/certificates",
        &["kube::", "tokio", "std::fs", "Instant", "SystemTime"],
        "certificates are issued from arguments: read files and the clock elsewhere",
    ),
    (
        "operator/src/keyspace",
        &[
            "kube::Client",
            "kube::Api",
            "tokio",
            "std::fs",
            "SystemTime",
        ],
        "decisions do no I/O: read the value in platform/kubernetes/keyspace and pass it in",
    ),
    (
        "operator/src/plan",
        &[
            "kube::Client",
            "kube::Api",
            "tokio",
            "std::fs",
            "std::time::Instant",
            "SystemTime",
        ],
        "plan does no I/O: read the value in observe and pass it in",
    ),
    (
        "operator/src/platform/kubernetes/observe.rs",
        &[".create(", ".patch(", ".replace", ".delete(", "merge("],
        "observe only reads: add a plan step and execute it in apply.rs",
    ),
    (
        "cli/commands/src/commands",
        &["crate::args"],
        "the argument tree imports every command: shared options are in crate::options",
    ),
];

/// In `node`, only `node/base/src/env` may use these, so that the simulator can replace them.
/// `server` is exempt, because it is not simulated.
const ONLY_IN_ENV: &[&str] = &[
    "thread::spawn",
    "thread::Builder",
    "thread::sleep",
    "std::sync::mpsc",
    "std::sync::Mutex",
    "parking_lot",
    "TcpStream",
    "TcpListener",
];

/// The operator's modules, from the lowest layer up. Each may use only those listed before it.
const OPERATOR: &[&str] = &[
    "ids",
    "condition",
    "message",
    "quantity",
    "seen",
    "record",
    "certificates",
    "desired",
    "crd",
    "requests",
    "settings",
    "arguments",
    "observed",
    "fit",
    "validate",
    "manifest",
    "plan",
    "status",
    "keyspace",
    "check",
    "reconcile",
    "platform",
    "process",
    "sim",
];

/// Checks that `raft` cannot depend on a clock, a disk, a socket or hash iteration order.
pub fn raft_is_pure() -> Result<Vec<Finding>> {
    let mut found = Vec::new();
    let manifest = shell::read(&shell::root().join("raft/Cargo.toml"))?;
    let section = manifest.split("[dependencies]").nth(1).unwrap_or_default();
    let section = section.split("\n[").next().unwrap_or_default();
    if section
        .lines()
        .any(|line| !line.trim().is_empty() && !line.trim().starts_with('#'))
    {
        found.push("raft/Cargo.toml: [dependencies] must stay empty".to_owned());
    }
    let lib = shell::read(&shell::root().join("raft/src/lib.rs"))?;
    for attribute in ["#![no_std]", "#![forbid(unsafe_code)]"] {
        if !lib.contains(attribute) {
            found.push(format!("raft/src/lib.rs: `{attribute}` is missing"));
        }
    }
    // `marks.rs` is exempt: only the simulator reads its coverage counters, and the core never
    // does.
    let files = shell::files("raft/src", ".rs")?.into_iter();
    for path in files.filter(|path| !path.ends_with("marks.rs")) {
        let text = shell::read(&path)?;
        for word in [
            "Cell<",
            "Atomic",
            "static mut",
            "extern crate std",
            "tracing::",
        ] {
            if text.contains(word) {
                found.push(format!(
                    "{}: names `{word}`; the core is pure",
                    shell::shown(&path)
                ));
            }
        }
    }
    Ok(found)
}

/// Returns the members of the workspace, as `cargo metadata` describes them.
pub fn packages() -> Result<Vec<Value>> {
    let text = shell::output("cargo", &["metadata", "--no-deps", "--format-version=1"])?;
    let mut metadata: Value = serde_json::from_str(&text).context("cargo metadata is not JSON")?;
    Ok(serde_json::from_value(metadata["packages"].take())?)
}

/// Compares [`MAY_USE`] with `cargo metadata`.
pub fn crates_follow_the_table() -> Result<Vec<Finding>> {
    let mut found = Vec::new();
    for package in packages()? {
        let from = package["name"].as_str().unwrap_or_default();
        let Some((_, allowed)) = MAY_USE.iter().find(|(name, _)| *name == from) else {
            found.push(format!(
                "{from}: add a row to MAY_USE in xtask/src/tidy/deps.rs"
            ));
            continue;
        };
        for dependency in package["dependencies"].as_array().into_iter().flatten() {
            let to = dependency["name"].as_str().unwrap_or_default();
            let internal = MAY_USE.iter().any(|(name, _)| *name == to);
            if internal && dependency["kind"].is_null() && !allowed.contains(&to) {
                found.push(format!(
                    "{from} must not depend on {to}: move the shared type down, or change MAY_USE \
                     in xtask/src/tidy/deps.rs and explain it in ARCHITECTURE.md"
                ));
            }
        }
    }
    Ok(found)
}

/// Checks that no file uses a word that [`MUST_NOT_NAME`] forbids, ignoring comments and tests.
pub fn modules_follow_the_table() -> Result<Vec<Finding>> {
    let mut found = Vec::new();
    for (folder, words, way_out) in MUST_NOT_NAME {
        for path in shell::files(folder, ".rs")? {
            if is_test_file(&path) {
                continue;
            }
            found.extend(named(&path, words, way_out)?);
        }
    }
    Ok(found)
}

/// Checks that `node` uses the names in [`ONLY_IN_ENV`] only in the exempt directories.
pub fn node_uses_env() -> Result<Vec<Finding>> {
    let mut found = Vec::new();
    for path in shell::files("node", ".rs")? {
        let shown = shell::shown(&path);
        let exempt = ["node/base/src/env/", "node/src/server/", "node/examples/"];
        if !is_test_file(&path) && !exempt.iter().any(|prefix| shown.starts_with(prefix)) {
            let way_out = "use the threads, locks and connections of quorate_base::env";
            found.extend(named(&path, ONLY_IN_ENV, way_out)?);
        }
    }
    Ok(found)
}

/// Returns a finding for each occurrence of `words` in a file, ignoring comments and tests.
fn named(path: &Path, words: &[impl AsRef<str>], way_out: &str) -> Result<Vec<Finding>> {
    let text = shell::read(path)?;
    let mut found = Vec::new();
    for (number, line) in super::without_tests(&text).lines().enumerate() {
        let line = line.split("//").next().unwrap_or_default();
        for word in words.iter().map(AsRef::as_ref) {
            if line.contains(word) {
                found.push(format!(
                    "{}:{}: names `{word}`; {way_out}",
                    shell::shown(path),
                    number + 1
                ));
            }
        }
    }
    Ok(found)
}

/// Checks that no operator module uses one that comes later in [`OPERATOR`].
pub fn operator_has_no_circle() -> Result<Vec<Finding>> {
    let mut found = Vec::new();
    for path in shell::files("operator/src", ".rs")? {
        let shown = shell::shown(&path);
        let inside = shown.trim_start_matches("operator/src/");
        let module = inside.trim_end_matches(".rs").split('/').next();
        let module = module.unwrap_or_default();
        if module == "lib" || module == "tests" {
            continue;
        }
        let Some(at) = OPERATOR.iter().position(|name| *name == module) else {
            found.push(format!(
                "{shown}: add `{module}` to OPERATOR in xtask/src/tidy/deps.rs"
            ));
            continue;
        };
        let above = OPERATOR[at + 1..].iter();
        let above: Vec<String> = above.map(|name| format!("crate::{name}::")).collect();
        let way_out = format!("{module} is in a lower layer: move the shared type down");
        found.extend(named(&path, &above, &way_out)?);
    }
    Ok(found)
}

pub fn is_test_file(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let in_tests = path.components().any(|part| {
        ["tests", "testing"]
            .map(std::ffi::OsStr::new)
            .contains(&part.as_os_str())
    });
    in_tests || name == "tests.rs" || name.ends_with("_tests.rs") || name.ends_with("_test.rs")
}

/// Checks that every third-party workspace dependency has a trailing comment with its reason.
pub fn every_dependency_says_why() -> Result<Vec<Finding>> {
    let manifest = shell::read(&shell::root().join("Cargo.toml"))?;
    let section = manifest
        .split("[workspace.dependencies]")
        .nth(1)
        .unwrap_or_default();
    let section = section.split("\n[").next().unwrap_or_default();
    Ok(section
        .lines()
        .filter(|line| line.contains('=') && !line.starts_with('#'))
        .filter(|line| !line.contains("path = ") && !line.contains("  # "))
        .map(|line| format!("Cargo.toml: add `  # why` to `{}`", line.trim()))
        .collect())
}
