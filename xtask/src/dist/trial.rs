//! Starts a cluster with the binary from each kind of package, outside the checkout.

use super::{fresh, text};
use anyhow::{Context, Result, ensure};
use quorate_support::process::Process;
use quorate_support::{notices, shell, wait};
use std::path::Path;
use std::time::Duration;

/// Avoids the default ports, which the developer's own cluster may be using.
const BASE_PORT: u16 = 24990;
const NAMESPACES: [&str; 3] = ["--map-root-user", "--mount", "--net"];
/// The crates that are used only to develop and test Quorate.
const UNPUBLISHED: [&str; 7] = [
    "e2e",
    "quorate-fuzz",
    "quorate-sim",
    "quorate-suites",
    "quorate-support",
    "workspace-hack",
    "xtask",
];

pub fn run(archive: &Path, package: &Path) -> Result<()> {
    let unpacked = fresh("dist-trial")?;
    let into = text(&unpacked);
    shell::run(
        "tar",
        &["-xf", &text(archive), "--strip-components=1", "-C", &into],
    )?;
    try_cluster("the archive", &unpacked.join("bin/quorate"))?;
    shell::run("dpkg-deb", &["--extract", &text(package), &into])?;
    try_cluster("the Debian package", &unpacked.join("usr/bin/quorate"))?;
    for (name, text) in notices::files()? {
        for directory in [&unpacked, &unpacked.join(notices::DIRECTORY)] {
            let path = directory.join(name);
            ensure!(shell::read(&path)? == text, "{} differs", path.display());
        }
    }
    check_name_lookup(&unpacked.join("bin/quorate"))?;

    // Cargo verifies each package by building it, which leaves the binary in the target directory.
    let built = shell::target().join("dist-crates");
    let target = format!("--target-dir={}", built.display());
    // Disable debug info and incremental builds, as a packaged crate lacks the workspace profiles.
    let profile = [
        "--config=profile.dev.debug=false",
        "--config=profile.dev.incremental=false",
    ];
    let package = ["package", "--workspace", "--locked", &target];
    let excluded = UNPUBLISHED.map(|name| ["--exclude", name]);
    shell::run(
        "cargo",
        &[&package[..], &profile, excluded.as_flattened()].concat(),
    )?;
    try_cluster("the packaged crates", &built.join("debug/quorate"))?;

    let url = format!("file://{}", shell::root().display());
    let root = unpacked.join("cargo");
    let install = [
        "install",
        "--git",
        &url,
        "--locked",
        "--debug",
        "--root",
        &text(&root),
        &target,
        "quorate",
    ];
    shell::run("cargo", &install)?;
    try_cluster("cargo install", &root.join("bin/quorate"))
}

/// Checks that this user can create the namespaces of [`check_name_lookup`].
pub fn check_namespaces() -> Result<()> {
    shell::output("unshare", &[&NAMESPACES[..], &["true"]].concat())
        .map(drop)
        .context("--check needs unshare from util-linux, and permission to create user namespaces")
}

/// Checks that a name lookup loads none of the host's NSS modules.
///
/// glibc loads a module for each source in `/etc/nsswitch.conf` that is not built in. The lookup
/// runs in namespaces without a network, in which that file names such a source.
fn check_name_lookup(program: &Path) -> Result<()> {
    let sources = program.with_file_name("nsswitch.conf");
    std::fs::write(&sources, "hosts: missing [UNAVAIL=return] files\n")?;
    let script = r#"mount --bind "$0" /etc/nsswitch.conf && "$1" status --endpoints=localhost:1"#;
    let output = shell::command("unshare")
        .args(NAMESPACES)
        .args(["sh", "-c", script])
        .args([&sources, program])
        .output()?;
    // A connection error shows that the name was resolved, so `nsswitch.conf` was ignored.
    let message = String::from_utf8_lossy(&output.stderr);
    ensure!(
        message.contains("etwork is unreachable"),
        "the static binary follows /etc/nsswitch.conf, or the check could not run: {message}"
    );
    println!("dist: the static binary loads no NSS module");
    Ok(())
}

/// Starts a cluster outside the checkout, writes a key, reads it, and stops the cluster.
fn try_cluster(source: &str, program: &Path) -> Result<()> {
    let directory = shell::output("mktemp", &["--directory"])?;
    let directory = Path::new(directory.trim());
    let program = text(program);
    let mut command = shell::command(&program);
    command.args(["up", &format!("--base-port={BASE_PORT}")]);
    let mut up = Process::spawn(command.current_dir(directory))?;
    let served = put_and_get(&program);
    // The members would outlive a process that is killed.
    shell::signal(up.id(), "INT")?;
    let stopped = up.wait()?;
    std::fs::remove_dir_all(directory)?;
    served.with_context(|| format!("the binary from {source} does not serve"))?;
    ensure!(
        stopped.success(),
        "the binary from {source} stopped with {stopped}"
    );
    println!("dist: `quorate up` serves a put and a get with the binary from {source}");
    Ok(())
}

fn put_and_get(program: &str) -> Result<()> {
    let endpoints = format!("--endpoints=127.0.0.1:{BASE_PORT}");
    let put = || shell::output(program, &[&endpoints, "put", "greeting", "hello"]);
    wait::until("a put", Duration::from_mins(2), || put().is_ok())?;
    let found = shell::output(program, &[&endpoints, "get", "greeting"])?;
    ensure!(found == "greeting\nhello\n", "the get printed {found:?}");
    Ok(())
}
