//! Tests of continuous backup: real members, an S3 server, and the commands that restore.

mod accidents;
mod clocks;
mod fixture;
mod interrupt;
mod live;
mod outage;
mod points;
mod settings;
mod standby;
mod tenant;

use crate::guard;
use serde_json::Value;
use std::path::PathBuf;
use std::process::Output;
use tempfile::TempDir;

/// Runs commands in a temporary directory, which is also their `$TMPDIR`.
struct Shell {
    dir: TempDir,
    endpoints: String,
}

impl Shell {
    fn new() -> Self {
        Self {
            dir: tempfile::tempdir().expect("a directory"),
            endpoints: "127.0.0.1:1".to_owned(),
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes a file and returns its absolute path.
    fn write(&self, name: &str, text: &str) -> String {
        std::fs::write(self.path(name), text).expect("the directory is ours");
        self.path(name).display().to_string()
    }

    fn command(&self, line: &str) -> std::process::Command {
        let mut command = guard::quorate();
        command.args(line.split_whitespace()).args([
            "--timeout=1m",
            "--endpoints",
            &self.endpoints,
        ]);
        command
            .current_dir(&self.dir)
            .env("TMPDIR", self.dir.path());
        command
    }

    fn output(&self, line: &str) -> Output {
        self.command(line).output().expect("the binary starts")
    }

    fn ok(&self, line: &str) -> String {
        let output = self.output(line);
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).expect("text")
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{line} -o json"))).expect("JSON")
    }

    /// Asserts that a command fails with this text, and that it leaves no file behind.
    fn fails(&self, line: &str, text: &str) {
        let entries = || std::fs::read_dir(&self.dir).expect("it exists").count();
        let before = entries();
        let output = self.output(line);
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && message.contains(text),
            "{line}: no {text:?} in {message}"
        );
        assert_eq!(entries(), before, "{line}");
    }

    /// Returns the keys that `export` prints.
    fn export(&self, args: &str) -> Vec<Value> {
        let printed = self.ok(&format!("export {args}"));
        let lines = printed.lines().skip(1);
        lines
            .map(|line| serde_json::from_str(line).expect("JSON"))
            .collect()
    }

    /// Returns the exported keys as `KEY=VALUE`, separated by spaces.
    fn pairs(&self, args: &str) -> String {
        let pair = |kv: &Value| format!("{}={}", kv["key"], kv["value"]).replace('"', "");
        Vec::from_iter(self.export(args).iter().map(pair)).join(" ")
    }
}

fn random_key() -> String {
    let half = || {
        quorate_support::s3::Key::random()
            .expect("random bytes")
            .secret
    };
    format!("{}{}\n", half(), half())
}
