//! Runs commands and finds files in the workspace.

use anyhow::{Context, Result, bail};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

/// The interval between progress messages.
const TOLD_EVERY: Duration = Duration::from_secs(30);

/// The root of the workspace, wherever xtask is called from.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("this crate is in suites/support")
        .to_path_buf()
}

/// Returns cargo's target directory.
pub fn target() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root().join("target"), PathBuf::from)
}

/// Returns a command that runs in the workspace root, without the package variables that
/// `cargo run` sets. Some build scripts, such as ring's, depend on those variables. They would
/// otherwise rerun and rebuild their dependents whenever cargo is called directly.
pub fn command(program: &str) -> Command {
    let mut command = Command::new(program);
    command.current_dir(root());
    for (name, _) in std::env::vars_os() {
        let of_this_package = |prefix: &&str| name.to_string_lossy().starts_with(*prefix);
        if ["CARGO_MANIFEST_", "CARGO_PKG_"]
            .iter()
            .any(of_this_package)
        {
            command.env_remove(name);
        }
    }
    command
}

/// Runs a command in the workspace root with its output shown, and fails when it fails.
pub fn run(program: &str, args: &[&str]) -> Result<()> {
    run_with(program, args, &[])
}

/// Like [`run`], with extra environment variables.
pub fn run_with(program: &str, args: &[&str], env: &[(&str, &str)]) -> Result<()> {
    eprintln!("$ {program} {}", args.join(" "));
    let status = command(program)
        .args(args)
        .envs(env.iter().copied())
        .status()
        .with_context(|| format!("cannot start {program}: is it installed and on the PATH?"))?;
    if !status.success() {
        bail!("`{program} {}` failed: {status}", args.join(" "));
    }
    Ok(())
}

/// Builds a `--bin` or an `--example` of this workspace and returns its path. It selects the whole
/// workspace, so that cargo reuses what the tests have built.
pub fn built(kind: &str, name: &str) -> Result<String> {
    let args = ["build", "--locked", "--workspace", kind, name];
    run("cargo", &args)?;
    let folder = target().join("debug");
    let program = match kind {
        "--example" => folder.join("examples").join(name),
        _ => folder.join(name),
    };
    Ok(program.to_string_lossy().into_owned())
}

/// Runs `work`, and prints `what` and the elapsed time every 30 seconds until it returns.
pub fn with_progress<T>(what: &str, work: impl FnOnce() -> T) -> T {
    let told = TOLD_EVERY.as_secs();
    meanwhile(
        TOLD_EVERY,
        |times| eprintln!("{}", so_far(what, times * told)),
        work,
    )
}

fn so_far(what: &str, seconds: u64) -> String {
    format!("{what}: {}:{:02} min so far", seconds / 60, seconds % 60)
}

/// Runs `work`, and calls `say` with 1, 2, 3 and so on at each interval until it returns.
fn meanwhile<T>(every: Duration, say: impl Fn(u64) + Send, work: impl FnOnce() -> T) -> T {
    // Nothing is sent on this channel. Dropping the sender stops the thread.
    let (done, is_done) = sync_channel::<()>(0);
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let waits = || is_done.recv_timeout(every) == Err(RecvTimeoutError::Timeout);
            (1..).take_while(|_| waits()).for_each(say);
        });
        let result = work();
        drop(done);
        result
    })
}

/// Runs a command that must succeed, and returns its standard output.
pub fn output(program: &str, args: &[&str]) -> Result<String> {
    let output = command(program)
        .args(args)
        .output()
        .with_context(|| format!("cannot start {program}: is it installed and on the PATH?"))?;
    if !output.status.success() {
        bail!(
            "`{program} {}` failed: {}\n{}",
            args.join(" "),
            output.status,
            String::from_utf8_lossy(&output.stderr)
        );
    }
    String::from_utf8(output.stdout).context("output is not UTF-8")
}

/// Sends a signal, such as `TERM`, with the shell's built-in `kill`. `/bin/kill` may be missing.
pub fn signal(pid: u32, name: &str) -> Result<()> {
    output(
        "sh",
        &["-c", r#"kill -s "$0" "$1""#, name, &pid.to_string()],
    )
    .map(drop)
}

/// Returns the sorted files under `dir` (relative to the root) whose names end in `suffix`, except
/// generated code and build output. A missing `dir` gives no files, and a file gives itself.
pub fn files(dir: &str, suffix: &str) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    if root().join(dir).is_file() {
        return Ok(vec![root().join(dir)]);
    }
    collect(&root().join(dir), suffix, &mut found)?;
    found.sort();
    Ok(found)
}

fn collect(dir: &Path, suffix: &str, found: &mut Vec<PathBuf>) -> Result<()> {
    if !dir.exists() {
        return Ok(());
    }
    for entry in std::fs::read_dir(dir).with_context(|| format!("cannot list {}", dir.display()))? {
        let path = entry?.path();
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        if path.is_dir() {
            if !matches!(name.as_str(), "target" | "gen" | ".git" | "node_modules") {
                collect(&path, suffix, found)?;
            }
        } else if name.ends_with(suffix) {
            found.push(path);
        }
    }
    Ok(())
}

/// Copies the contents of a directory into `to`, with their owners, permissions and times.
pub fn copy_dir(from: &Path, to: &Path) -> Result<()> {
    std::fs::create_dir_all(to)?;
    let contents = format!("{}/.", from.display());
    output("cp", &["-a", &contents, &to.to_string_lossy()]).map(drop)
}

/// `path` relative to the workspace root, for messages.
pub fn shown(path: &Path) -> String {
    path.strip_prefix(root())
        .unwrap_or(path)
        .display()
        .to_string()
}

/// Reads a text file; the error names it.
pub fn read(path: &Path) -> Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

/// Returns the current time as an RFC 3339 timestamp with milliseconds.
pub fn timestamp() -> Result<String> {
    let printed = output("date", &["-u", "+%FT%T.%3NZ"])?;
    Ok(printed.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_reported_until_the_work_is_done() {
        let (say, heard) = sync_channel(2);
        let tell = move |times| {
            let _ = say.try_send(times);
        };
        // The work waits for two progress reports.
        let work = || [heard.recv(), heard.recv()];
        assert_eq!(
            meanwhile(Duration::from_millis(1), tell, work),
            [Ok(1), Ok(2)]
        );
        assert_eq!(
            so_far("kubelet (4 of 9)", 270),
            "kubelet (4 of 9): 4:30 min so far"
        );
    }
}
