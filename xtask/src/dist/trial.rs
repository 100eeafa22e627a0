//! Starts a cluster with the binary from each kind of package, outside the checkout.

use super::{fresh, text};
use anyhow::{Context, Result, ensure};
use quorate_support::{notices, shell};
use std::path::Path;

/// Avoids the default ports, which the developer's own cluster may be using.
const BASE_PORT: &str = "--base-port=24990";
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
    up_once("the archive", &unpacked.join("bin/quorate"))?;
    shell::run("dpkg-deb", &["--extract", &text(package), &into])?;
    up_once("the Debian package", &unpacked.join("usr/bin/quorate"))?;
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
    up_once("the packaged crates", &built.join("debug/quorate"))?;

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
    up_once("cargo install", &root.join("bin/quorate"))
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
        .args(["--map-root-user", "--mount", "--net", "sh", "-c", script])
        .args([&sources, program])
        .output()
        .context("cannot start unshare, which is in util-linux")?;
    // A connection error shows that the name was resolved, so `nsswitch.conf` was ignored.
    let message = String::from_utf8_lossy(&output.stderr);
    ensure!(
        message.contains("etwork is unreachable"),
        "the static binary follows /etc/nsswitch.conf, or the check could not run: {message}"
    );
    println!("dist: the static binary loads no NSS module");
    Ok(())
}

fn up_once(source: &str, program: &Path) -> Result<()> {
    let directory = shell::output("mktemp", &["--directory"])?;
    let directory = Path::new(directory.trim());
    let mut up = shell::command(&text(program));
    let output = up
        .args(["up", "--once", BASE_PORT])
        .current_dir(directory)
        .output();
    std::fs::remove_dir_all(directory)?;
    let output = output.with_context(|| format!("cannot start the binary from {source}"))?;
    ensure!(
        output.status.success(),
        "the binary from {source} failed: {output:?}"
    );
    println!("dist: `quorate up --once` succeeds with the binary from {source}");
    Ok(())
}
