//! Runs the binary under test, isolated from the caller's environment variables.

use crate::binary;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Output, Stdio};

/// Returns a command for the binary under test, without the `QUORATE_*` and `ETCD_*` variables.
pub fn quorate() -> Command {
    let mut command = Command::new(binary());
    for (name, _) in std::env::vars_os() {
        let name_text = name.to_string_lossy().into_owned();
        if name_text.starts_with("QUORATE_") || name_text.starts_with("ETCD_") {
            command.env_remove(&name);
        }
    }
    command.env("NO_COLOR", "1").env("COLUMNS", "100");
    command
}

/// Runs the binary in `dir` with `stdin` as its input, and waits for it to exit.
pub fn run(args: &[String], stdin: &[u8], dir: &Path) -> Output {
    let mut child = quorate()
        .args(args)
        .current_dir(dir)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary under test starts");
    // A command that refuses its arguments never reads its input: a broken pipe is fine.
    let _ = child.stdin.take().expect("stdin is piped").write_all(stdin);
    child
        .wait_with_output()
        .expect("the binary under test can be waited for")
}
