//! `cargo xtask quickstart`: runs the README's first command, and uses the cluster that it starts.
//!
//! The tests enable the simulator's features. This builds and runs the features that ship.

use anyhow::{Context, Result, bail, ensure};
use quorate_support::{http, shell, wait};
use std::process::{Child, Stdio};
use std::time::Duration;

/// The default ports may belong to a cluster of the developer.
const BASE_PORT: u16 = 24_690;
/// Includes compiling.
const START_TIMEOUT: Duration = Duration::from_secs(30 * 60);

pub fn run() -> Result<()> {
    let readme = shell::read(&shell::root().join("README.md"))?;
    let command = readme.lines().find(|line| line.starts_with("cargo "));
    let command = command.context("README.md has no cargo command")?;
    let data = shell::target().join("quickstart");
    if data.exists() {
        std::fs::remove_dir_all(&data)?;
    }
    eprintln!("$ {command}");
    let mut up = shell::command("cargo")
        .args(command.split(' ').skip(1))
        .arg(format!("--base-port={BASE_PORT}"))
        .arg(format!("--data-dir={}", data.display()))
        .stdin(Stdio::null())
        .spawn()
        .context("cannot start cargo")?;
    let used = use_cluster(&mut up);
    if up.try_wait()?.is_none() {
        // `cargo run` has replaced itself with the binary. This is the user's Ctrl-C.
        shell::run("kill", &["-INT", &up.id().to_string()])?;
    }
    let status = up.wait()?;
    used?;
    ensure!(status.success(), "`{command}` exited with {status}");
    println!("quickstart: three members started, replicated a key and stopped");
    Ok(())
}

fn use_cluster(up: &mut Child) -> Result<()> {
    let ports = [0, 10, 20].map(|offset| BASE_PORT + offset);
    wait::try_until("three ready members", START_TIMEOUT, || {
        if let Some(status) = up.try_wait()? {
            bail!("the command exited with {status}");
        }
        Ok(ports.iter().all(|port| http::is_ok(*port, "/readyz")))
    })?;
    let program = shell::target().join("debug/quorate");
    let quorate = |port: u16, args: &[&str]| {
        let endpoint = format!("--endpoints=127.0.0.1:{port}");
        shell::output(&program.to_string_lossy(), &[args, &[&endpoint]].concat())
    };
    quorate(ports[0], &["put", "app/greeting", "hello"])?;
    let value = quorate(ports[2], &["get", "app/greeting"])?;
    ensure!(
        value.lines().any(|line| line == "hello"),
        "the third member returned {value:?}"
    );
    Ok(())
}
