//! `quorate lock` and the processes of its command.

use super::harness::{Cluster, wait_for};
use super::shell::{output, run, spawn};
use crate::binary;
use crate::guard;
use crate::terminal::Terminal;
use quorate_support::relay::Link;
use quorate_support::shell::signal;
use std::fs;
use std::process::{Child, Command};

/// A script whose child process keeps writing to the file `log`, whatever signals it gets.
const STUBBORN: &str = "(trap '' TERM; while echo first >>log; do sleep 0.05; done) & wait";
const NEXT: &str = "quorate lock job -- sh -c 'echo second >>log; sleep 0.5'";

fn lock(cluster: &Cluster, endpoints: &str, ttl: &str, script: &str) -> Child {
    let mut command = guard::quorate();
    command.args(["lock", "job", "--endpoints", endpoints, "--ttl", ttl]);
    command.args(["--", "sh", "-c", script]);
    command.current_dir(&cluster.dir).spawn().expect("it runs")
}

fn log(cluster: &Cluster) -> String {
    fs::read_to_string(cluster.dir.path().join("log")).unwrap_or_default()
}

fn wait_for_queue(cluster: &Cluster, length: usize) {
    let script = format!("quorate list job/ --endpoints {}", cluster.endpoint(2));
    wait_for("the queue", || {
        run(cluster, &script).matches("job/").count() == length
    });
}

fn exit_code(mut child: Child) -> Option<i32> {
    child.wait().expect("it is our child").code()
}

#[test]
fn signal_is_forwarded_and_the_lock_is_held_until_the_group_has_ended() {
    let cluster = Cluster::start();
    let step = "trap 'sleep 1; echo cleaned >>log; exit' TERM; echo started >>log
                while sleep 0.05; do :; done; sleep 60";
    let holder = lock(
        &cluster,
        &cluster.endpoints(),
        "60",
        &format!("({step}); echo never >>log"),
    );
    wait_for("the holder", || !log(&cluster).is_empty());
    let next = spawn(&cluster, NEXT);
    wait_for_queue(&cluster, 2);
    signal(holder.id(), "TERM").unwrap();
    output(next);
    assert_eq!(log(&cluster), "started\ncleaned\nsecond\n");
    assert_eq!(exit_code(holder), Some(143));
}

#[test]
fn ignored_hangup_stays_ignored() {
    let script =
        r#"trap '' HUP; quorate lock job -- sh -c 'kill -HUP $PPID $$; sleep 0.5; echo on'"#;
    assert_eq!(run(&Cluster::start(), script), "on ");
}

#[test]
fn command_stops_in_time_if_its_supervisor_is_cut_off_killed_or_paused() {
    let cluster = Cluster::start();
    for fault in ["cut off", "KILL", "STOP"] {
        let relay = cluster.relay_clients(0, Link::Open);
        fs::write(cluster.dir.path().join("log"), "").unwrap();
        let holder = lock(&cluster, &relay.endpoint(), "4", STUBBORN);
        wait_for("the holder", || !log(&cluster).is_empty());
        match fault {
            "cut off" => relay.set(Link::Frozen),
            _ => signal(holder.id(), fault).unwrap(),
        }
        run(&cluster, NEXT);
        assert!(log(&cluster).ends_with("first\nsecond\n"), "{fault}");
        relay.set(Link::Open);
        signal(holder.id(), "CONT").unwrap();
        assert_eq!(exit_code(holder), (fault != "KILL").then_some(1), "{fault}");
    }
}

#[test]
fn waiters_keep_their_order_through_a_partition_and_a_disconnect() {
    let mut cluster = Cluster::start();
    let peers = cluster.relay_peers(0);
    let relay = cluster.relay_clients(1, Link::Open);
    run(&cluster, "quorate put job/first held");
    let mut waiters = Vec::new();
    for endpoints in [cluster.endpoints(), relay.endpoint(), cluster.endpoint(2)] {
        let script = format!("echo {} >>log", waiters.len());
        waiters.push(lock(&cluster, &endpoints, "120", &script));
        wait_for_queue(&cluster, 1 + waiters.len());
    }
    let interrupted = lock(&cluster, &cluster.endpoints(), "600", "echo never >>log");
    wait_for_queue(&cluster, 5);
    relay.set(Link::Closed);
    cluster.cut_off(0, &peers);
    signal(interrupted.id(), "TERM").unwrap();
    assert_eq!(exit_code(interrupted), Some(1));
    wait_for_queue(&cluster, 4);
    run(&cluster, "quorate del job/first");
    wait_for("the first waiter", || !log(&cluster).is_empty());
    relay.set(Link::Open);
    assert_eq!(
        Vec::from_iter(waiters.into_iter().map(exit_code)),
        [Some(0); 3]
    );
    assert_eq!(log(&cluster), "0\n1\n2\n");
}

#[test]
fn command_can_use_the_terminal_and_gives_it_back() {
    // If the tests run as a background job, their children would ignore SIGINT without a handler.
    let always = std::sync::Arc::new(true.into());
    signal_hook::flag::register_conditional_default(signal_hook::consts::SIGINT, always).unwrap();
    let cluster = Cluster::start();
    let ask = "read line; echo got $line; read line; echo got $line; exec sleep 600";
    let script = format!(
        r#"trap 'echo caller told' INT; "$0" lock a -- "$0" lock b -- sh -c '{ask}'
        echo code $?; read line; echo got $line"#
    );
    let mut shell = Command::new("sh");
    shell.args(["-c", &script, binary()]);
    shell.env("QUORATE_ENDPOINTS", cluster.endpoints());
    let mut terminal = Terminal::start(&shell, 200, 20);
    for (keys, expected) in [
        ("one\n", "got one"),
        ("\x1a", "cannot be suspended"),
        ("two\n", "got two"),
        ("\x03", "caller told\ncode 130"),
        ("three\n", "got three"),
    ] {
        keys.bytes().for_each(|key| terminal.press(key));
        terminal.wait_screen(expected, |screen| screen.contains(expected));
    }
}
