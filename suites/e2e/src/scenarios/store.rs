//! Runs a second Kubernetes cluster that stores its state in three Quorate members.

use super::containers::kill_store;
use super::writer::ask;
use super::{Kube, now, seconds_since};
use crate::processes::{MEMBERS, PLAIN_API_PORT};
use crate::{image, up};
use anyhow::{Context, Result, anyhow, ensure};
use quorate_support::wait;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

const PODS: usize = 200;
const MAPS: usize = 20_000;
const WRITERS: usize = 8;
const MAPS_PATH: &str = "/api/v1/namespaces/maps/configmaps";
const STEP_MAX: Duration = Duration::from_secs(600);

/// The socket errors that the API server can log when a member is killed.
const MEMBER_KILLED: &[&str] = &[
    "connection refused",
    "connection reset by peer",
    "broken pipe",
    ": EOF",
    ": unexpected EOF",
];

/// Other messages that the API server may log about its store: a member or the leader was
/// unavailable, the API server itself canceled a call or closed a connection, or a watch of a quiet
/// resource fell behind compaction.
const EXPECTED: &[&str] = &[
    "code = Unavailable",
    "leader changed",
    "no leader",
    "request timed out",
    "context canceled",
    "client connection is closing",
    "operation was canceled",
    "use of closed network connection",
    "required revision has been compacted",
];

pub fn under_kubernetes(outer: &Kube) -> Result<()> {
    on_quorate(outer, |kube| {
        [pods, maps, compacted, no_errors]
            .iter()
            .try_for_each(|step| step(kube))
    })
}

/// Runs `work` on a new Kubernetes cluster backed by Quorate, with `outer`'s binary if it has one.
pub fn on_quorate(outer: &Kube, work: fn(&Kube) -> Result<()>) -> Result<()> {
    let program = if outer.run().options()?.on_quorate {
        outer.run().join("quorate")
    } else {
        image::program()?
    };
    let started = up::start(&up::Options {
        store: Some(program),
        ..up::Options::default()
    })?;
    let kube = &started.kube;
    println!("  node Ready in {} s", started.seconds);
    let result = work(kube);
    if result.is_err() {
        super::keep_logs(kube);
    }
    result.and(started.end())
}

fn pods(kube: &Kube) -> Result<()> {
    let labels = json!({"app": "idle"});
    let container =
        json!({"name": "idle", "image": "localhost/pause:1", "imagePullPolicy": "Never"});
    let pod = json!({"metadata": {"labels": labels}, "spec": {"containers": [container]}});
    type Fault = fn(&Kube) -> Result<()>;
    let steps: [(usize, &str, Fault); 3] = [
        (PODS / 2, "the leader is killed", kill_leader),
        (PODS, "a member is replaced", replace_member),
        (0, "the leader is killed", kill_leader),
    ];
    for (replicas, what, fault) in steps {
        let start = now();
        let deployment = json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "idle"},
            "spec": {"replicas": replicas, "selector": {"matchLabels": labels}, "template": pod},
        });
        let before = phases(kube)?.len();
        kube.apply(&deployment.to_string())?;
        wait::until("pods are created or deleted", STEP_MAX, || {
            phases(kube).is_ok_and(|phases| phases.len() != before)
        })?;
        fault(kube).context(what)?;
        wait::until(&format!("{replicas} pods run"), STEP_MAX, || {
            std::thread::sleep(Duration::from_secs(2)); // poll interval
            phases(kube).is_ok_and(|phases| phases == vec!["Running"; replicas])
        })?;
        let seconds = seconds_since(start);
        println!("  {before} pods to {replicas} in {seconds:.0} s, while {what}");
    }
    Ok(())
}

fn phases(kube: &Kube) -> Result<Vec<String>> {
    let phases = kube.kubectl(&["get", "pods", "--output=jsonpath={..status.phase}"])?;
    Ok(phases.split_whitespace().map(str::to_owned).collect())
}

/// Runs the `quorate` CLI against the member on `port`, and returns its output.
pub fn quorate(kube: &Kube, port: u16, args: &[&str]) -> Result<String> {
    let output = kube
        .command(&kube.run().join("quorate").to_string_lossy())
        .args(args)
        .arg(format!("--endpoints=127.0.0.1:{port}"))
        .output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "quorate {args:?}: {said}");
    Ok(String::from_utf8(output.stdout)?)
}

fn page(kube: &Kube, port: u16, path: &'static str) -> Result<(u16, String)> {
    let to = SocketAddr::from(([127, 0, 0, 1], port));
    let asked = kube.in_network(move || ask(&mut None, to, "GET", path, ""))?;
    asked.join().map_err(|_| anyhow!("the caller panicked"))?
}

/// Returns the rest of the member's first metrics line that has the prefix `start`.
pub fn metric(kube: &Kube, port: u16, start: &str) -> Result<String> {
    let (_, metrics) = page(kube, port, "/metrics")?;
    let rest = metrics.lines().find_map(|line| line.strip_prefix(start));
    Ok(rest.context("no such metric")?.trim().to_owned())
}

/// Waits until all three members are ready, and returns the index of the leader.
pub fn leader(kube: &Kube) -> Result<usize> {
    let mut leader = None;
    wait::until("all members are ready, and one leads", STEP_MAX, || {
        let is_ready = |port| page(kube, port, "/readyz").is_ok_and(|(status, _)| status == 200);
        let leads =
            |port| metric(kube, port, "etcd_server_is_leader").is_ok_and(|value| value == "1");
        leader = MEMBERS.iter().position(|(_, port)| leads(*port));
        leader.is_some() && MEMBERS.iter().all(|(_, port)| is_ready(*port))
    })?;
    leader.context("no leader")
}

fn kill_leader(kube: &Kube) -> Result<()> {
    let (name, _) = MEMBERS[leader(kube)?];
    ensure!(kill_store(kube, name)? == 1, "{name} does not run");
    leader(kube).map(drop)
}

fn replace_member(kube: &Kube) -> Result<()> {
    let stays = leader(kube)?;
    let through = MEMBERS[stays].1;
    let (name, port) = MEMBERS[(stays + 1) % 3];
    let id = || -> Result<String> {
        let rest = metric(kube, port, "etcd_server_id{server_id=\"")?;
        Ok(rest.split('"').take(1).collect())
    };
    let old = id()?;
    let url = format!("--peer-urls=http://127.0.0.1:{}", port + 1);
    // Retry, because membership changes are rejected while peer connections are new.
    for change in [
        &["member", "remove", &old][..],
        &["member", "add", "--voter", &url],
    ] {
        let mut answer = Ok(String::new());
        let waited = wait::until("it is accepted", Duration::from_secs(30), || {
            answer = quorate(kube, through, change);
            answer.is_ok()
        });
        answer.and(waited)?;
    }
    std::fs::rename(kube.run().join(name), kube.run().join("replaced"))?;
    kill_store(kube, name)?;
    leader(kube)?;
    ensure!(id()? != old, "{name} is the same member");
    Ok(())
}

fn maps(kube: &Kube) -> Result<()> {
    kube.kubectl(&["create", "namespace", "maps"])?;
    let start = now();
    let writers = (0..WRITERS).map(|writer| kube.in_network(move || write_maps(writer)));
    for writer in writers.collect::<Result<Vec<_>>>()? {
        writer.join().map_err(|_| anyhow!("a writer panicked"))??;
    }
    println!(
        "  {MAPS} ConfigMaps created in {:.0} s",
        seconds_since(start)
    );
    let all: BTreeSet<String> = (0..MAPS).map(|n| format!("map-{n}")).collect();
    type List = fn(&Kube) -> Result<Vec<String>>;
    for (how, list) in [("by pages", by_pages as List), ("as a stream", as_stream)] {
        let start = now();
        let mut names = list(kube)?;
        names.retain(|name| name.starts_with("map-"));
        ensure!(names.iter().eq(&all), "{} are listed {how}", names.len());
        println!("  listed {how} in {:.1} s", seconds_since(start));
    }
    Ok(())
}

fn write_maps(writer: usize) -> Result<()> {
    let to = SocketAddr::from(([127, 0, 0, 1], PLAIN_API_PORT));
    let mut connection = None;
    for n in (writer..MAPS).step_by(WRITERS) {
        let map = json!({"metadata": {"name": format!("map-{n}")}, "data": {"a": "b".repeat(200)}});
        wait::try_until("a ConfigMap is created", STEP_MAX, || {
            let Ok((status, text)) = ask(&mut connection, to, "POST", MAPS_PATH, &map.to_string())
            else {
                connection = None;
                return Ok(false);
            };
            // Status 409 means that an earlier attempt has created the object.
            ensure!(matches!(status, 201 | 409), "{status}: {text}");
            Ok(true)
        })?;
    }
    Ok(())
}

fn by_pages(kube: &Kube) -> Result<Vec<String>> {
    let output = "--output=jsonpath={.items[*].metadata.name}";
    let args = [
        "get",
        "configmaps",
        "-n",
        "maps",
        "--chunk-size=500",
        output,
    ];
    Ok(kube.kubectl(&args)?.split(' ').map(str::to_owned).collect())
}

/// Lists the ConfigMap names with a streaming list (`sendInitialEvents`).
fn as_stream(kube: &Kube) -> Result<Vec<String>> {
    let path = format!(
        "{MAPS_PATH}?watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan\
         &allowWatchBookmarks=true&timeoutSeconds=300"
    );
    let mut command = kube.command("kubectl");
    let command = command.args(["get", "--raw", &path]).stdout(Stdio::piped());
    let mut kubectl = command.spawn()?;
    let lines = BufReader::new(kubectl.stdout.take().context("no output")?).lines();
    let events = lines.map_while(|line| serde_json::from_str::<Value>(&line.ok()?).ok());
    let mut names = Vec::new();
    let mut has_ended = false;
    for event in events {
        has_ended = event["type"] == "BOOKMARK";
        match event["object"]["metadata"]["name"].as_str() {
            Some(name) if !has_ended => names.push(name.to_owned()),
            _ => break,
        }
    }
    kubectl.kill()?;
    kubectl.wait()?;
    ensure!(has_ended, "the stream broke off after {}", names.len());
    Ok(names)
}

fn compacted(kube: &Kube) -> Result<()> {
    let revision = |of: &str| -> Result<i64> {
        let name = format!("etcd_debugging_mvcc_{of}_revision");
        Ok(metric(kube, MEMBERS[0].1, &name)?.parse()?)
    };
    let written = revision("current")?;
    wait::try_until("the API server has compacted", STEP_MAX, || {
        Ok(revision("compact")? >= written)
    })?;
    println!("  compacted beyond revision {written}");
    Ok(())
}

fn no_errors(kube: &Kube) -> Result<()> {
    let log = std::fs::read_to_string(kube.run().log("kube-apiserver"))?;
    let is_trouble = |line: &&str| line.starts_with(['E', 'W', '{']);
    let of_store = |line: &&str| {
        ["etcd", "rpc error", "grpc"]
            .iter()
            .any(|word| line.contains(word))
    };
    let said = Vec::from_iter(log.lines().filter(is_trouble).filter(of_store));
    let mut others = said.clone();
    for expected in MEMBER_KILLED.iter().chain(EXPECTED) {
        let before = others.len();
        others.retain(|line| !line.contains(expected));
        println!(
            "  in the API server's log: {:>4} {expected}",
            before - others.len()
        );
    }
    others.truncate(20);
    ensure!(others.is_empty(), "and besides:\n{}", others.join("\n"));
    Ok(())
}
