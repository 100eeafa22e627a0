//! Moves generated histories from etcd to Quorate and back, through snapshot files.
//!
//! One etcd receives every request and never moves. After each move, the moved data must read the
//! same at every retained revision. Each server also receives further requests.

use super::differential::{exchange, masked};
use super::gateway::Gateway;
use super::generated::{Generator, USERS};
use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_support::cluster::{Cluster, Layout, Server};
use quorate_support::{etcd, shell};
use serde_json::{Value, json};
use std::path::Path;

const SEEDS: u64 = 4;
const REQUESTS: usize = 500;
const FLAGS: &str = "--bcrypt-cost=4";
/// Enables frequent progress notifications, so that a watch without events also responds.
const PROGRESS: &[&str] = &["--watch-progress-notify-interval=100ms"];
const OLD_PROGRESS: &[&str] = &["--experimental-watch-progress-notify-interval=100ms"];
const KEEP: &str = "--bump-revision=0";
/// The response fields that differ between clusters, or between versions of etcd.
const VARYING: [&str; 4] = ["cluster_id", "member_id", "raft_term", "TTL"];

#[derive(Clone, Copy, PartialEq)]
enum Age {
    Current,
    /// etcd 3.4 has no auth status, skips the deletions of the compacted revision, gives some new
    /// keys a previous value, and forgets leases with a negative ID whenever it starts.
    Old,
}

struct Trip {
    /// The reference etcd, and the cluster whose data is moved between servers.
    clusters: [Cluster; 2],
    generator: Generator,
    compared: usize,
}

/// Moves data from etcd to Quorate and back, and returns the number of responses compared.
pub fn run([etcd, quorate]: [&Server; 2], dir: &Path, port: u16) -> Result<usize> {
    eprintln!("compat: round-trip");
    let etcdutl = etcd::etcdutl()?;
    let (old, old_etcdctl) = etcd::old()?;
    let with = |server: &Server, more| Server {
        more,
        ..server.clone()
    };
    let etcd = &with(etcd, PROGRESS);
    let quorate = &with(quorate, PROGRESS);
    let old = with(&old, OLD_PROGRESS);
    let tool = &quorate.program;
    let etcdctl = etcd::oracle()?.etcdctl;
    let file = dir.join("snapshot").display().to_string();
    let client = |program: &Path, line: &str, cluster: &Cluster| {
        let line = format!(
            "{line} {file} --user=root:root --endpoints={}",
            cluster.endpoint(0)
        );
        shell::output(&program.to_string_lossy(), &Vec::from_iter(line.split(' ')))
    };
    let mut compared = 0;
    for seed in 1..=SEEDS {
        let mut trip = Trip::start(etcd, dir, port, seed)?;
        let mut steps = || {
            trip.play()?;
            client(&etcdctl, "snapshot save", &trip.clusters[1])?;
            trip.clusters[1].restore_as(quorate, tool, &[&file, KEEP])?;
            trip.compare(Age::Current).context("in Quorate")?;
            trip.play()?;
            client(tool, "snapshot export --format=etcd", &trip.clusters[1])?;
            // `snapshot status` also runs bbolt's consistency check on every page.
            shell::output(&etcdutl.to_string_lossy(), &["snapshot", "status", &file])?;
            trip.clusters[1].restore_as(&old, &old_etcdctl, &[&file])?;
            trip.compare(Age::Old).context("in the old etcd")?;
            trip.empty().context("in the old etcd")?;
            trip.clusters[1].restore_as(etcd, &etcdutl, &[&file])?;
            trip.compare(Age::Current).context("back in etcd")?;
            trip.play()?;
            client(&etcdctl, "snapshot save", &trip.clusters[1])?;
            trip.clusters[1].restore_as(quorate, tool, &[&file, KEEP])?;
            trip.compare(Age::Current)
                .context("after etcd has changed our file")
        };
        steps().with_context(|| format!("the round trip with seed {seed}"))?;
        compared += trip.compared;
    }
    Ok(compared)
}

/// A client of one cluster, logged in as root while auth is enabled.
struct Root(Gateway, Option<String>);

impl Root {
    fn of(cluster: &Cluster) -> Result<Self> {
        let root = Self(Gateway::new(cluster.endpoint(0)), None);
        let login = root.ask(
            "auth/authenticate",
            &json!({"name": "root", "password": "root"}),
        )?;
        let token = login[0]["token"].as_str().map(str::to_owned);
        Ok(Self(root.0, token))
    }

    fn ask(&self, path: &str, body: &Value) -> Result<Value> {
        Ok(exchange(&self.0, self.1.as_ref(), path, body)?.1)
    }

    fn change(&self, path: &str, body: &Value) -> Result<i64> {
        let response = self.ask(path, body)?;
        ensure!(response[0]["header"].is_object(), "{path}: {response}");
        Ok(number(&response[0]["header"]["revision"]))
    }
}

fn number(value: &Value) -> i64 {
    value.as_str().and_then(|it| it.parse().ok()).unwrap_or(0)
}

/// Removes the response fields that may differ between servers, and reduces an error to its code.
fn comparable(mut value: Value) -> Value {
    match &mut value {
        Value::Array(all) => all
            .iter_mut()
            .for_each(|item| *item = comparable(item.take())),
        Value::Object(fields) if fields.contains_key("code") => return fields["code"].clone(),
        Value::Object(fields) => fields.retain(|name, field| {
            *field = comparable(field.take());
            !VARYING.contains(&name.as_str())
        }),
        _ => {}
    }
    value
}

impl Trip {
    fn start(etcd: &Server, dir: &Path, port: u16, seed: u64) -> Result<Self> {
        let start = |name: &str, port| {
            let members = 1;
            let certificates = None;
            let layout = Layout {
                members,
                certificates,
                ..Layout::default()
            };
            Cluster::start_as(etcd, &dir.join(name), port, FLAGS, layout)
        };
        let clusters = [start("stays", port)?, start("moves", port + 50)?];
        for cluster in &clusters {
            let root = Root::of(cluster)?;
            root.change(
                "auth/user/add",
                &json!({"name": "root", "password": "root"}),
            )?;
            root.change("auth/user/grant", &json!({"user": "root", "role": "root"}))?;
            // For seed 1, write 5 MB of extra keys, so that bbolt's B+tree has three levels.
            for at in 0..if seed == 1 { 300 } else { 10 } {
                let key = format!("0/{at}");
                let value = "x".repeat(at * 111);
                let put = json!({"key": STANDARD.encode(key), "value": STANDARD.encode(value)});
                root.change("kv/put", &put)?;
            }
            root.change("auth/enable", &json!({}))?;
        }
        let generator = Generator {
            is_sloppy: true,
            ..Generator::new(seed)
        };
        Ok(Self {
            clusters,
            generator,
            compared: 0,
        })
    }

    fn roots(&self) -> Result<[Root; 2]> {
        Ok([Root::of(&self.clusters[0])?, Root::of(&self.clusters[1])?])
    }

    /// Sends one request to both clusters, and returns their common response.
    fn both(&mut self, roots: &[Root; 2], path: &str, body: &Value) -> Result<Value> {
        let ask = |root: &Root| anyhow::Ok(comparable(masked(path, root.ask(path, body)?)));
        let stayed = ask(&roots[0])?;
        let moved = ask(&roots[1])?;
        let [wanted, found] = [&stayed, &moved].map(Value::to_string);
        let same = wanted
            .bytes()
            .zip(found.bytes())
            .take_while(|(a, b)| a == b);
        let from = same.count().saturating_sub(300);
        let [wanted, found] = [&wanted, &found].map(|text| text.get(from..).unwrap_or(text));
        ensure!(
            stayed == moved,
            "{path} {body}\n--- etcd\n{wanted:.1000}\n--- moved\n{found:.1000}"
        );
        self.compared += 1;
        let revision = number(&stayed[0]["header"]["revision"]);
        self.generator.revision = self.generator.revision.max(revision);
        Ok(stayed)
    }

    fn play(&mut self) -> Result<()> {
        let roots = self.roots()?;
        for _ in 0..REQUESTS {
            let (path, body) = self.generator.request();
            if path == "auth/role/grant" {
                // Revoke before granting: etcd can list a permission twice if it is granted again.
                let mut same = body["perm"].clone();
                same["role"] = body["name"].clone();
                self.both(&roots, "auth/role/revoke", &same)?;
            }
            let kinds = ["kv/", "lease/grant", "auth/"];
            if kinds.iter().any(|kind| path.starts_with(kind)) {
                self.both(&roots, path, &body)?;
            }
        }
        Ok(())
    }

    /// Compares all data of the two clusters, except what an old etcd cannot report.
    fn compare(&mut self, age: Age) -> Result<()> {
        let is_old = age == Age::Old;
        let roots = self.roots()?;
        let mut first = self.generator.revision + 1;
        // Read the keys in two ranges, because etcd 3.4's gateway rejects a response above 4 MB.
        for range in [["\0", "0/2"], ["0/2", "\0"]] {
            let [key, end] = range.map(|key| STANDARD.encode(key));
            self.both(&roots, "kv/range", &json!({"key": key, "range_end": end}))?;
        }
        // Skip the large keys, which were compared above.
        let generated =
            |revision| json!({"key": "YQ==", "range_end": "AA==", "revision": revision});
        while first > 1 && self.both(&roots, "kv/range", &generated(first - 1))?[0].is_object() {
            first -= 1;
        }
        let mut watch = generated(0);
        watch["start_revision"] = (first + i64::from(is_old)).into();
        watch["prev_kv"] = (!is_old).into();
        watch["progress_notify"] = true.into();
        self.both(&roots, "watch", &json!({"create_request": watch}))?;
        for id in [1, 2, 3].into_iter().chain((!is_old).then_some(-4)) {
            self.both(&roots, "lease/timetolive", &json!({"ID": id, "keys": true}))?;
        }
        for name in USERS {
            self.both(&roots, "auth/user/get", &json!({"name": name}))?;
            self.both(
                &roots,
                "auth/authenticate",
                &json!({"name": name, "password": name}),
            )?;
        }
        for role in ["r", "s", "t"] {
            self.both(&roots, "auth/role/get", &json!({"role": role}))?;
        }
        let current = ["lease/leases", "auth/status"]
            .into_iter()
            .filter(|_| !is_old);
        for path in current.chain(["auth/user/list", "auth/role/list"]) {
            self.both(&roots, path, &json!({}))?;
        }
        Ok(())
    }

    /// Deletes and compacts all keys in etcd, so that bbolt merges every page that Quorate wrote.
    fn empty(&self) -> Result<()> {
        let root = Root::of(&self.clusters[1])?;
        root.change(
            "kv/deleterange",
            &json!({"key": "AA==", "range_end": "AA=="}),
        )?;
        let revision = root.change("kv/put", &json!({"key": "YQ=="}))?;
        root.change(
            "kv/compaction",
            &json!({"revision": revision, "physical": true}),
        )?;
        let left = root.ask("kv/range", &json!({"key": "AA==", "range_end": "AA=="}))?;
        ensure!(number(&left[0]["count"]) == 1, "{left}");
        Ok(())
    }
}
