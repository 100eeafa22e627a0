//! Which crate and which module may use which: the architecture as data.

use super::Finding;
use anyhow::{Context, Result};
use quorate_support::shell;
use serde_json::Value;
use std::path::Path;

/// What each crate of the workspace may use of the others. Normal dependencies only.
const MAY_USE: &[(&str, &[&str])] = &[
    ("quorate-raft", &[]),
    ("quorate-api", &[]),
    ("quorate-node", &["quorate-raft", "quorate-api"]),
    ("quorate-operator", &["quorate-api"]),
    (
        "quorate",
        &["quorate-api", "quorate-node", "quorate-operator"],
    ),
    (
        "quorate-sim",
        &["quorate-raft", "quorate-node", "quorate-operator"],
    ),
    ("quorate-support", &[]),
    ("e2e", &["quorate-support"]),
    ("xtask", &["quorate-support"]),
    ("workspace-hack", &[]),
];

/// Folder or file, words that must not be in it, and the way out.
const MUST_NOT_NAME: &[(&str, &[&str], &str)] = &[
    (
        "node/src/server",
        &[
            "crate::member",
            "crate::storage",
            "crate::transport",
            "quorate_raft",
        ],
        "server reads bytes, calls the service and writes bytes: put what a request means there",
    ),
    (
        "node/src/service",
        &[
            "crate::server",
            "crate::storage",
            "crate::transport",
            "quorate_raft",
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
        "service is etcd's semantics without a wire: encode in server; time comes from env::Clock",
    ),
    (
        "node/member/src/core",
        &[
            "std::thread",
            "std::sync::mpsc",
            "std::sync::atomic",
            "parking_lot",
            "tokio",
            "Instant",
            "SystemTime",
            "std::fs",
            "std::io",
            "std::net",
            "http",
            "crate::env",
            "crate::metrics",
            "crate::storage::wal",
            "crate::storage::revision_log",
            "crate::tls",
            "crate::transport",
            "crate::member::driver",
            "crate::member::handle",
            "crate::member::life",
        ],
        "a core is a function: the driver tells it the time, and carries out its effects",
    ),
    (
        "node/member/src/driver",
        &["crate::member::handle", "crate::member::life"],
        "the driver runs a member that is there; who made it lies above: move what both need down",
    ),
    (
        "node/member/src",
        &[
            "crate::server",
            "crate::service",
            "hyper",
            "http::",
            "tonic::",
            "axum",
        ],
        "a member is asked through its handle, and knows no wire but that of its peers",
    ),
    (
        "node/member/src/auto_compaction",
        &[
            "crate::storage",
            "crate::server",
            "crate::service",
            "crate::transport",
            "quorate_raft",
            "SystemTime",
        ],
        "auto_compaction proposes like any client: member::Handle and plain values of kv",
    ),
    (
        "node/kv/src",
        &[
            "crate::member",
            "crate::server",
            "crate::service",
            "crate::transport",
            "tokio",
            "tonic",
            "http::",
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
        "node/storage/src",
        &[
            "crate::kv",
            "crate::member",
            "crate::server",
            "crate::service",
            "crate::transport",
            "tonic",
            "tokio",
        ],
        "storage knows files through env::Disk and nothing above it",
    ),
    (
        "node/member/src/transport",
        &[
            "crate::kv",
            "crate::member",
            "crate::server",
            "crate::service",
            "crate::storage::wal",
            "crate::storage::revision_log",
        ],
        "transport moves frames; of storage it knows the life of a peer, a plain value",
    ),
    (
        "node/member/src/tls",
        &[
            "crate::member",
            "crate::server",
            "crate::service",
            "crate::transport",
            "tokio",
        ],
        "tls holds certificates and decides who is let in; it knows no connection",
    ),
    (
        "operator/src/certificates",
        &["kube::", "tokio", "std::fs", "Instant", "SystemTime"],
        "certificates are issued from arguments: read files and the clock elsewhere",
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
        "plan is pure: read the value in observe and pass it",
    ),
    (
        "operator/src/platform/kubernetes/observe.rs",
        &[".create(", ".patch(", ".replace", ".delete(", "merge("],
        "observe only reads: an effect is a step of the plan, in apply.rs",
    ),
    (
        "cli/src/commands",
        &["quorate_raft"],
        "commands speak to a server through the API",
    ),
];

/// What only `node/base/src/env` may name, so that the simulator can stand in for it. `server` is not
/// simulated, and has its own.
const BEHIND_DOORS: &[&str] = &[
    "thread::spawn",
    "thread::Builder",
    "thread::sleep",
    "std::sync::mpsc",
    "std::sync::Mutex",
    "parking_lot",
    "TcpStream",
    "TcpListener",
];

/// The modules of the operator from the bottom up: each uses only those before it.
const OPERATOR: &[&str] = &[
    "ids",
    "quantity",
    "seen",
    "record",
    "certificates",
    "desired",
    "crd",
    "requests",
    "settings",
    "observed",
    "validate",
    "manifest",
    "plan",
    "status",
    "reconcile",
    "platform",
    "process",
    "sim",
];

/// Packages that `Cargo.lock` may hold at most; rises only with a reason in the commit.
const LOCKED_PACKAGES_MAX: usize = 400;

/// `raft` must not be able to reach a clock, a disk, a socket or hash order.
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
    // The marks are counted for the simulator alone, and nothing in the core reads them.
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

/// Compares [`MAY_USE`] with `cargo metadata`.
pub fn crates_follow_the_table() -> Result<Vec<Finding>> {
    let text = shell::output("cargo", &["metadata", "--no-deps", "--format-version=1"])?;
    let metadata: Value = serde_json::from_str(&text).context("cargo metadata is not JSON")?;
    let mut found = Vec::new();
    for package in metadata["packages"].as_array().into_iter().flatten() {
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
                     in xtask/src/tidy/deps.rs and say why in ARCHITECTURE.md"
                ));
            }
        }
    }
    Ok(found)
}

/// Compares [`MUST_NOT_NAME`] with the text of each file, comments left out.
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

/// Looks for [`BEHIND_DOORS`].
pub fn node_uses_its_doors() -> Result<Vec<Finding>> {
    let mut found = Vec::new();
    for path in shell::files("node/src", ".rs")? {
        let shown = shell::shown(&path);
        let inside = shown.trim_start_matches("node/src/");
        if !is_test_file(&path) && !inside.starts_with("env/") && !inside.starts_with("server/") {
            let way_out = "threads, locks and connections are those of crate::env";
            found.extend(named(&path, BEHIND_DOORS, way_out)?);
        }
    }
    Ok(found)
}

/// The words that the code of a file has, comments and tests left out.
fn named(path: &Path, words: &[impl AsRef<str>], way_out: &str) -> Result<Vec<Finding>> {
    let text = shell::read(path)?;
    let code = text.split("#[cfg(test)]").next().unwrap_or_default();
    let mut found = Vec::new();
    for (number, line) in code.lines().enumerate() {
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

/// Compares [`OPERATOR`] with what each of its files uses.
pub fn operator_has_no_circle() -> Result<Vec<Finding>> {
    let mut found = Vec::new();
    for path in shell::files("operator/src", ".rs")? {
        let shown = shell::shown(&path);
        let inside = shown.trim_start_matches("operator/src/");
        let module = inside.trim_end_matches(".rs").split('/').next();
        let module = module.unwrap_or_default();
        if module == "lib" {
            continue;
        }
        let Some(at) = OPERATOR.iter().position(|name| *name == module) else {
            found.push(format!(
                "{shown}: give `{module}` a place in OPERATOR in xtask/src/tidy/deps.rs"
            ));
            continue;
        };
        let above = OPERATOR[at + 1..].iter();
        let above: Vec<String> = above.map(|name| format!("crate::{name}::")).collect();
        let way_out = format!("{module} lies below it: move the shared type down");
        found.extend(named(&path, &above, &way_out)?);
    }
    Ok(found)
}

pub fn is_test_file(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let in_tests = path.components().any(|part| part.as_os_str() == "tests");
    in_tests || name == "tests.rs" || name.ends_with("_tests.rs") || name.ends_with("_test.rs")
}

/// A ceiling on locked packages.
pub fn lock_is_small() -> Result<Vec<Finding>> {
    let lock = shell::read(&shell::root().join("Cargo.lock"))?;
    let count = lock.lines().filter(|line| *line == "[[package]]").count();
    Ok((count > LOCKED_PACKAGES_MAX)
        .then(|| {
            format!("Cargo.lock holds {count} packages, more than {LOCKED_PACKAGES_MAX}: drop one")
        })
        .into_iter()
        .collect())
}

/// Every workspace dependency carries its reason on the same line.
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
