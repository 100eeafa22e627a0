//! What systemd sees of a member, and what the packaged unit makes of it.

use super::harness::{free_ports, http, wait_for, wait_serving};
use crate::guard;
use quorate_support::shell;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command};

/// Returns the command of a container, which starts with etcd's path.
fn member(dir: &Path, port: u16) -> Command {
    let [client, peer] = [port, port + 1].map(|port| format!("http://127.0.0.1:{port}"));
    let mut command = guard::quorate();
    command.args([
        "/usr/local/bin/etcd",
        "--data-dir=data",
        "--listen-peer-urls",
        &peer,
    ]);
    command.args([
        "--listen-client-urls",
        &client,
        "--advertise-client-urls",
        &client,
    ]);
    command.current_dir(dir);
    command
}

fn start(command: &mut Command, dir: &Path) -> impl std::ops::DerefMut<Target = Child> + use<> {
    let log = File::create(dir.join("log")).expect("a log");
    let child = command.stderr(log).spawn().expect("it starts");
    scopeguard::guard(child, |mut it| drop(it.kill().and_then(|()| it.wait())))
}

#[test]
fn member_feeds_the_watchdog_ignores_sighup_and_exits_with_a_useful_code() {
    let dir = tempfile::tempdir().unwrap();
    let port = free_ports();
    let systemd = UnixDatagram::bind(dir.path().join("notify")).unwrap();
    systemd.set_nonblocking(true).unwrap();
    let mut command = member(dir.path(), port);
    command
        .env("NOTIFY_SOCKET", "notify")
        .env("WATCHDOG_USEC", "60000000");
    let running = start(&mut command, dir.path());
    let receive = |wanted: &str| {
        let mut message = [0; 64];
        wait_for(wanted, || {
            let len = systemd.recv(&mut message).unwrap_or(0);
            message[..len] == *wanted.as_bytes()
        });
    };
    receive("READY=1");
    shell::signal(running.id(), "HUP").unwrap();
    (0..3).for_each(|_| receive("WATCHDOG=1"));
    assert_eq!(http(port, "GET", "/readyz", "").unwrap().0, 200);

    // A supervisor restarts a member after code 1, but not after 2 or 4.
    let exit_code = |port, args: &[&str]| {
        let output = member(dir.path(), port).args(args).output().unwrap();
        output.status.code().unwrap()
    };
    assert_eq!(exit_code(port, &["--data-dir=other"]), 1, "a busy port");
    assert_eq!(exit_code(port + 2, &["--config-file", "missing"]), 1);
    assert_eq!(exit_code(port + 2, &["--no-such-flag"]), 2);
    assert_eq!(exit_code(port + 2, &[]), 4, "a second member");
}

#[test]
fn member_waits_for_a_command_that_reads_its_directory() {
    let dir = tempfile::tempdir().unwrap();
    let port = free_ports();
    let first = start(&mut member(dir.path(), port), dir.path());
    wait_serving(port);
    drop(first);
    let reader = File::open(dir.path().join("data/lock")).unwrap();
    reader.lock_shared().unwrap();
    let inspect = ["wal", "inspect", "data"].map(str::to_owned);
    assert!(guard::run(&inspect, b"", dir.path()).status.success());
    let _second = start(&mut member(dir.path(), port), dir.path());
    wait_for("the member to wait", || {
        fs::read_to_string(dir.path().join("log")).is_ok_and(|it| it.contains("is reading"))
    });
    reader.unlock().unwrap();
    wait_serving(port);
    assert!(!guard::run(&inspect, b"", dir.path()).status.success());
}

#[test]
fn directory_that_the_user_may_not_write_is_not_reported_as_data_loss() {
    let dir = tempfile::tempdir().unwrap();
    fs::set_permissions(&dir, Permissions::from_mode(0o755)).unwrap();
    fs::create_dir(dir.path().join("data")).unwrap();
    fs::set_permissions(dir.path().join("data"), Permissions::from_mode(0o500)).unwrap();
    let mut command = member(dir.path(), free_ports());
    let mut remedy = "chmod -R";
    // Root may write anywhere. Another user may be unable to reach the binary by its path.
    let binary = File::open(command.get_program()).unwrap();
    if rustix::process::geteuid().is_root() {
        let mut other = Command::new("/proc/self/fd/0");
        other
            .args(command.get_args())
            .current_dir(&dir)
            .stdin(binary)
            .uid(65_534);
        command = other;
        remedy = "chown -R 65534";
    }
    let message = String::from_utf8(command.output().unwrap().stderr).unwrap();
    assert!(
        message.contains(remedy) && !message.contains("lost"),
        "{message}"
    );
}
