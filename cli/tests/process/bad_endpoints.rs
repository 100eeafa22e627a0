//! Commands whose first endpoint is dead, frozen, cut off or slow.

use super::harness::{Cluster, free_ports, spawn_node};
use super::shell::run;
use crate::binary;
use crate::guard;
use quorate_support::relay::Link;
use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

/// Each row is a shell command and a text that it must print. The keys are written after the first
/// member was cut off, so that member's own state gives a wrong result.
#[rustfmt::skip]
const COMMANDS: &[(&str, &str)] = &[
    ("quorate put app/a 1", "OK"),
    ("quorate put app/a 2 --ttl 600", "OK"),
    ("quorate get app/a", "app/a 2"),
    ("quorate get app/a --serializable", "app/a 2"),
    ("quorate list app/", "app/a"),
    ("quorate ls", "app/"),
    ("quorate du", "app/"),
    ("quorate history app/a -o json", r#""version":2"#),
    ("quorate blame app/a", "2"),
    ("quorate diff app/a", "+2"),
    ("quorate watch app/a --rev 1 --count 1", "PUT app/a 1"),
    ("quorate revert app/a --yes; quorate get app/a", "app/a 1"),
    ("EDITOR='sed -i s/1/3/' quorate edit app/a; quorate get app/a", "app/a 3"),
    ("echo 'then put app/b 4' | quorate txn; quorate get app/b", "app/b 4"),
    ("quorate export app/b | tee exported", "app/b"),
    ("quorate del app/b", "1"),
    ("quorate import <exported; quorate get app/b", "app/b 4"),
    ("quorate sync :app/ ./copy; cat copy/b", "4"),
    ("quorate top --count 1 --interval 100ms -o json", "busiest"),
    ("quorate lease grant 600 >id; quorate lease list | grep -cf id", "1"),
    ("quorate lease keep-alive --once $(cat id)", "OK"),
    ("quorate lease show $(cat id)", "600"),
    ("quorate lease revoke $(cat id)", "OK"),
    ("quorate lock job -- echo held", "held"),
    ("quorate elect e v >led & while kill -0 $! && [ ! -s led ]; do sleep 0.1; done
      kill $!; wait $!; cat led", "e/"),
    ("echo 'get app/b' | quorate shell", "app/b 4"),
    ("quorate snapshot save s.db; quorate snapshot status s.db -o json", r#""keys":2"#),
    ("quorate migrate --from $QUORATE_ENDPOINTS --endpoints $EMPTY --finish
      quorate get app/b --endpoints $EMPTY", "app/b 4"),
    // This error comes from a member that responds. `cargo xtask switch` tries real admin ports.
    ("quorate switch status --admin $QUORATE_ENDPOINTS 2>&1 | cat", "not the admin port"),
    ("quorate backup wait; quorate backup status", "OK"),
    ("quorate member list -o simple", "m2"),
    ("quorate move-leader m1; quorate move-leader m2", "leadership moved"),
    ("quorate feature-level", "m2"),
    ("quorate alarm disarm; quorate alarm list -o json", r#""alarms":[]"#),
    ("quorate report r.json --timeout 2s; cat r.json", "m2"),
    // These commands are about each endpoint. They must still cover the two that work.
    ("quorate status -o simple | tail -n 2 | grep -c 'leader,\\|follower,'", "2"),
    ("quorate endpoint-health | tail -n 2 | grep -c ', healthy\\| is healthy'", "2"),
    ("quorate hashkv --timeout 3s -o simple | tail -n 2 | wc -l", "2"),
    ("quorate defrag --timeout 3s 2>&1 | grep -c 'OK\\|defragmenting:'", "1"),
    ("quorate compact 3", "compacted"),
    // Its verdict depends on the machine.
    ("quorate bench cluster --duration 100ms -o json | cat", "p99"),
    ("quorate role add app; quorate role list", "app"),
    ("echo pw | quorate user add root; quorate user grant-role root root", "OK"),
    ("quorate auth enable; quorate get app/b --user root:pw", "app/b 4"),
    ("export QUORATE_USER=root:pw; quorate keyspace add shop --client shop; quorate keyspace list",
        "shop"),
];

/// The commands that do not use `--endpoints`.
const LOCAL: &str = "up node operator wal probe context completion version";

fn check_every_command(cluster: &Cluster, first: &str) {
    let endpoints = format!("{first},{},{}", cluster.endpoint(1), cluster.endpoint(2));
    let empty = free_ports();
    let [client, peer] = [empty, empty + 1].map(|port| format!("http://127.0.0.1:{port}"));
    let flags = [
        format!("--data-dir={}", cluster.dir.path().join("empty").display()),
        format!("--listen-client-urls={client}"),
        format!("--advertise-client-urls={client}"),
        format!("--listen-peer-urls={peer}"),
    ];
    let _target = spawn_node(&flags, &cluster.dir.path().join("empty.log"));
    let directory = std::path::Path::new(binary()).parent();
    let directory = directory.expect("a directory").display();
    let path = format!("{directory}:{}", std::env::var("PATH").unwrap_or_default());
    for (script, expected) in COMMANDS {
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).current_dir(&cluster.dir);
        shell
            .env("PATH", &path)
            .env("QUORATE_ENDPOINTS", &endpoints);
        let output = shell.env("EMPTY", &client).output().expect("a shell");
        let printed = String::from_utf8_lossy(&output.stdout).replace('\n', " ");
        let is_right = output.status.success() && printed.contains(expected);
        assert!(is_right, "{script} with {endpoints}: {output:?}");
    }
}

fn start() -> (Cluster, tempfile::TempDir) {
    let archive = tempfile::tempdir().expect("a directory");
    let url = format!("file://{}/archive", archive.path().display());
    let cluster = Cluster::start_with(&format!("--bcrypt-cost=4 --backup-url={url}"));
    (cluster, archive)
}

#[test]
fn every_command_is_tried() {
    let help = guard::quorate().arg("--help").output().unwrap().stdout;
    let help = String::from_utf8(help).unwrap();
    let (listing, _) = help.split_once("Global options:").unwrap();
    let listed = listing
        .lines()
        .filter_map(|it| it.strip_prefix("  ")?.split(' ').next());
    let called = COMMANDS
        .iter()
        .flat_map(|(script, _)| script.split("quorate ").skip(1));
    let called = called.filter_map(|rest| rest.split([' ', ';']).next());
    let known = BTreeSet::from_iter(called.chain(LOCAL.split(' ')));
    assert_eq!(BTreeSet::from_iter(listed), known);
}

#[test]
fn every_command_works_with_a_dead_frozen_cut_off_or_slow_endpoint() {
    let behind_relay = |link| {
        let (cluster, _archive) = start();
        check_every_command(&cluster, &cluster.relay_clients(0, link).endpoint());
    };
    std::thread::scope(|scope| {
        scope.spawn(|| behind_relay(Link::Frozen));
        scope.spawn(|| behind_relay(Link::Delayed(Duration::from_secs(4))));
        check_every_command(&start().0, "127.0.0.1:1");
        let (mut cluster, _archive) = start();
        let peers = cluster.relay_peers(0);
        cluster.cut_off(0, &peers);
        check_every_command(&cluster, &cluster.endpoint(0));
    });
}

#[test]
fn slow_transfer_gets_the_whole_timeout_and_pages_shrink_until_they_fit() {
    let cluster = Cluster::start();
    run(
        &cluster,
        "for n in $(seq 12); do head -c 200000 /dev/zero | quorate put k/$n -; done",
    );
    run(&cluster, "head -c 1400000 /dev/zero | quorate put large -");
    let relays = [0, 1, 2].map(|slot| cluster.relay_clients(slot, Link::Throttled(300_000)));
    let endpoints = relays.each_ref().map(|it| it.endpoint()).join(",");
    let slowly = |line: &str| format!(r#""$0" {line} --endpoints {endpoints}"#);
    // The value takes more than a third of its timeout, and the first page more than all of it.
    let get = slowly("get large --print-value-only --timeout 13s");
    let export = slowly("export k/ --timeout 4s");
    let script = format!("{get} >value & {export} | grep -c k/; wait $!; wc -c <value");
    assert_eq!(run(&cluster, &script), "12 1400000 ");
}

#[test]
fn without_a_quorum_no_outcome_is_unknown_and_no_result_is_old() {
    let mut cluster = Cluster::start();
    let peers = cluster.relay_peers(0);
    cluster.cut_off(0, &peers);
    cluster.kill(1);
    cluster.kill(2);
    for line in ["put a b", "lease list"] {
        let printed = run(
            &cluster,
            &format!(r#""$0" {line} --timeout 3s 2>&1 || echo $?"#),
        );
        assert!(
            printed.contains("no leader") && printed.ends_with(" 1 "),
            "{printed}"
        );
    }
}
