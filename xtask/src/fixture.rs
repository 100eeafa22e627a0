//! `cargo xtask fixture`: writes the archive of an on-disk format with the binary that uses it.
//!
//! `quorate_support::fixtures` describes the archive, and `cli/tests/process/fixtures.rs` opens it.

use anyhow::{Context, Result, ensure};
use quorate_support::client::Client;
use quorate_support::cluster::{self, Cluster, Server};
use quorate_support::keyspaces::Admin;
use quorate_support::releases::RELEASES;
use quorate_support::{fixtures, shell, wait};
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;

/// The timeout for retries. Removing a member fails until peer connections are five seconds old.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The number of 1 MiB values that fill one revision log segment and several WAL segments.
const LARGE_VALUES: usize = 70;
/// The number of small writes after which members truncate the start of the WAL.
const SMALL_VALUES: usize = 600;

pub fn run(name: &str) -> Result<()> {
    let listed = fixtures::ALL
        .into_iter()
        .find(|(listed, _)| *listed == name);
    let (_, format) = listed.context("list the fixture in suites/support/src/fixtures.rs first")?;
    let archive = fixtures::path(name);
    ensure!(
        !archive.exists(),
        "{} exists. A fixture does not change once its format is released",
        shell::shown(&archive)
    );
    let release = RELEASES.into_iter().find(|release| release.fixture == name);
    let program = release.map_or_else(
        || Ok(cluster::quorate()?.program),
        |release| release.program(),
    )?;
    let server = Server {
        name: "quorate",
        program,
        first: &["node"],
        more: &["--snapshot-catchup-entries=10"],
    };
    let dir = shell::target().join("fixture");
    let mut cluster = Cluster::start(&server, &dir, fixtures::base_port(name))?;
    let client = Client {
        program: server.program,
        endpoint: cluster.endpoint(0),
    };

    write_keys(&client, "early")?;
    cluster.kill(2);
    shell::copy_dir(&cluster.data(2), &dir.join("small"))?;
    cluster.restart(2)?;
    let compacted = write_and_compact(&client)?;
    change_members(&mut cluster, &client)?;
    // Kill member 2 with writes that are only in its WAL. It also misses the later writes.
    write_keys(&client, "middle")?;
    cluster.kill(2);
    let revision = write_keys(&client, "late")?;

    let revisions = (compacted..=revision).map(|rev| format!("get  --prefix --rev={rev}"));
    let mut commands = Vec::from_iter(revisions.chain(["member list".to_owned()]));
    let mut entries = vec!["m0", "m1", "m2", "m3", "small", "expected.json"];
    if format >= 2 {
        commands.extend(write_leases_and_users(&client)?);
        if format >= 4 {
            commands.extend(write_keyspaces(&client)?);
        }
        if format >= 5 {
            commands.extend(write_lineages(&client, &dir)?);
        }
        if format >= 6 {
            write_moved_credentials(&client)?;
            write_unfinished_restore(&client)?;
        }
        let file = dir.join("snapshot.db");
        client.json(&format!(
            "snapshot save {} --user=root:root",
            file.display()
        ))?;
        entries.push("snapshot.db");
    }
    let login = if format >= 2 { " --user=root:root" } else { "" };
    let record = |command: String| record(&client, &command, login);
    let outputs: Vec<Value> = commands.into_iter().map(record).collect::<Result<_>>()?;
    let expected = json!({"compacted": compacted, "login": login, "outputs": outputs});
    std::fs::write(dir.join("expected.json"), expected.to_string())?;
    cluster.kill(1);
    cluster.stop(3)?;
    cluster.stop(0)?;

    pack(&archive, &dir, &entries)
}

fn pack(archive: &Path, dir: &Path, entries: &[&str]) -> Result<()> {
    std::fs::create_dir_all(archive.parent().context("a file has a directory")?)?;
    let file = archive.to_string_lossy();
    let dir = dir.to_string_lossy();
    let options = [
        "--numeric-owner",
        "--owner=0",
        "--group=0",
        "-I",
        "gzip -9",
        "-cf",
        &file,
        "-C",
        &dir,
    ];
    shell::run("tar", &[&options[..], entries].concat())
}

fn revision(output: &Value) -> Result<u64> {
    let revision = output["header"]["revision"].as_u64();
    revision.with_context(|| format!("no revision in {output}"))
}

/// Uses every kind of write under a prefix, and returns the last revision.
fn write_keys(client: &Client, prefix: &str) -> Result<u64> {
    for number in 0..12 {
        client.json(&format!("put {prefix}/key/{number} value-{number}"))?;
    }
    client.json(&format!("put {prefix}/key/0 changed --prev-kv"))?;
    client.json(&format!("put {prefix}/key/2 --ignore-value"))?;
    client.json_with_input(&format!("put {prefix}/bytes -"), &[0, 255, 10, 128])?;
    client.json(&format!("del {prefix}/key/1 --prefix"))?;
    client.json(&format!("put {prefix}/key/1 again"))?;
    for value in ["changed", "other"] {
        let txn = format!(
            "if value {prefix}/key/0 = {value}\nand version {prefix}/key/0 > 1\n\
             then put {prefix}/txn yes\ndel {prefix}/key/3\nget {prefix}/ --prefix --limit 2\n\
             else put {prefix}/else no\n"
        );
        client.json_with_input("txn", txn.as_bytes())?;
    }
    revision(&client.json(&format!("put {prefix}/last done"))?)
}

/// Writes enough data to fill several log segments, compacts, and returns the compacted revision.
fn write_and_compact(client: &Client) -> Result<u64> {
    for _ in 0..LARGE_VALUES {
        client.json_with_input("put large -", &[b'x'; 1 << 20])?;
    }
    for number in 0..SMALL_VALUES {
        client.json(&format!("put counter {number}"))?;
    }
    let compacted = revision(&client.json("del large")?)?;
    client.json(&format!("compact {compacted} --physical"))?;
    Ok(compacted)
}

/// Adds and removes a learner, and then adds a permanent learner that needs a snapshot.
fn change_members(cluster: &mut Cluster, client: &Client) -> Result<()> {
    let url = |slot| format!("http://127.0.0.1:{}", cluster.port(slot) + 1);
    let eventually = |command: &str| wait::until(command, TIMEOUT, || client.json(command).is_ok());
    eventually("member add --peer-urls=http://127.0.0.1:1")?;
    let list = client.json("member list")?;
    let mut members = list["members"].as_array().into_iter().flatten();
    let unstarted = members.find(|member| member["name"] == "");
    let id = unstarted.and_then(|member| member["id"].as_str());
    eventually(&format!(
        "member remove {}",
        id.with_context(|| format!("no learner in {list}"))?
    ))?;
    eventually(&format!("member add --peer-urls={}", url(3)))?;
    let all = [0, 1, 2, 3].map(|slot| format!("m{slot}={}", url(slot)));
    cluster.start_fourth(&all.join(","))?;
    wait::try_until("the learner to start", TIMEOUT, || {
        Ok(client.json("member list")?.to_string().contains("\"m3\""))
    })
}

/// Adds leases and users, enables authentication, and returns the commands that read them.
fn write_leases_and_users(client: &Client) -> Result<[String; 6]> {
    // This is the longest TTL, so the lease does not expire.
    let granted = client.json("lease grant 9000000000")?;
    let lease = granted["id"]
        .as_str()
        .with_context(|| format!("no ID in {granted}"))?;
    client.json(&format!("put leased value --lease={lease}"))?;
    for user in ["root", "ada"] {
        client.json_with_input(&format!("user add {user}"), user.as_bytes())?;
    }
    for command in [
        "role add root",
        "user grant-role root root",
        "role add reader",
        "role grant-permission reader read late/ --prefix",
        "user grant-role ada reader",
        "auth enable",
    ] {
        client.json(command)?;
    }
    Ok([
        "get  --prefix",
        "lease list",
        "user list",
        "user get ada",
        "role get reader",
        "auth status",
    ]
    .map(str::to_owned))
}

/// Runs a command, and returns it with its output. Appends `login` unless the command has `--user`.
fn record(client: &Client, command: &str, login: &str) -> Result<Value> {
    let has_user = command.contains("--user");
    let command = format!("{command}{}", if has_user { "" } else { login });
    let mut output = client.json(&command)?;
    let keyspaces = output.get_mut("keyspaces").and_then(Value::as_array_mut);
    // Omit each keyspace's share of the storage, which depends on the machine's free disk space.
    for keyspace in keyspaces
        .into_iter()
        .flatten()
        .filter_map(Value::as_object_mut)
    {
        keyspace.remove("share_bytes");
    }
    Ok(json!({"output": output, "command": command}))
}

/// Imports a keyspace with its mod revisions, and removes the source keyspace, which leaves a
/// tombstone. Returns the commands that read both.
fn write_lineages(client: &Client, dir: &Path) -> Result<[String; 2]> {
    let root = |command: &str| client.json(&format!("{command} --user=root:root"));
    let file = dir.join("keyspace.db");
    client.json_with_input("user add imported --user=root:root", b"imported")?;
    root("keyspace add gone --client=gone")?;
    for key in ["b", "a", "b"] {
        root(&format!("put keyspaces/gone/{key} value"))?;
    }
    root(&format!("keyspace export gone {}", file.display()))?;
    root("keyspace remove gone --delete-keys")?;
    root(&format!(
        "keyspace import imported {} --client=imported",
        file.display()
    ))?;
    Ok([
        "keyspace list --tombstones",
        "get  --prefix --user=imported:imported",
    ]
    .map(str::to_owned))
}

/// Adds the target of an unfinished move, which stores each kind of credential.
fn write_moved_credentials(client: &Client) -> Result<()> {
    let admin = Admin::logged_in(client.endpoint.clone(), "root")?;
    let prepare = json!({"name": "arriving", "move_id": 3, "prepare": {"identity": 1}});
    let generation = admin.call("keyspace/move", &prepare)?["generation"].take();
    let listed = admin.call(
        "keyspace/list",
        &json!({"name": "shop", "credentials": true}),
    )?;
    let hash = &listed["keyspaces"][0]["credentials"]["clients"][0]["password_hash"];
    ensure!(hash.is_string(), "no password hash in {listed}");
    let clients = json!([
        {"client": "arriving-certificate"},
        {"client": "arriving-password", "password_hash": hash},
        {"client": "arriving-user", "no_password": true},
    ]);
    let bind = json!({
        "name": "arriving",
        "generation": generation,
        "move_id": 3,
        "bind": {"credentials": {"clients": clients}},
    });
    admin.call("keyspace/move", &bind).map(drop)
}

/// Adds a keyspace whose restore was interrupted.
fn write_unfinished_restore(client: &Client) -> Result<()> {
    let admin = Admin::logged_in(client.endpoint.clone(), "root")?;
    admin.call("keyspace/set", &json!({"name": "restoring"}))?;
    let listed = admin.call("keyspace/list", &json!({"name": "restoring"}))?;
    let begin = json!({
        "name": "restoring",
        "generation": listed["keyspaces"][0]["generation"],
        "restore": {"restoring": {"revision": 7, "request": "1h"}},
    });
    admin.call("keyspace/move", &begin).map(drop)
}

/// Adds a keyspace with keys, a lease and a compaction, and a suspended one. Returns the commands
/// that read them.
fn write_keyspaces(client: &Client) -> Result<[String; 5]> {
    let root = |command: &str| client.json(&format!("{command} --user=root:root"));
    let shop = |command: &str| client.json(&format!("{command} --user=shop:shop"));
    client.json_with_input("user add shop --user=root:root", b"shop")?;
    root("keyspace add shop --client=shop --quota=1Mi --write-bytes-per-second=1Mi")?;
    root("keyspace add idle --client=idle-1 --client=idle-2 --requests-per-second=5")?;
    root("keyspace suspend idle")?;
    write_partitions(client)?;
    let granted = shop("lease grant 9000000000")?;
    let lease = granted["id"]
        .as_str()
        .with_context(|| format!("no ID in {granted}"))?;
    shop("put order first")?;
    let compacted = revision(&shop(&format!("put order second --lease={lease}"))?)?;
    shop(&format!("compact {compacted}"))?;
    Ok([
        "keyspace list",
        "keyspace routes routed",
        "get  --prefix --user=shop:shop",
        "lease list --user=shop:shop",
        "history order --user=shop:shop",
    ]
    .map(str::to_owned))
}

/// Adds three keyspaces: one with a routing table, one moved away, and one being moved in.
fn write_partitions(client: &Client) -> Result<()> {
    let admin = Admin::logged_in(client.endpoint.clone(), "root")?;
    let call = |route: &str, name: &str, mut body: Value| {
        let listed = admin.call("keyspace/list", &json!({"name": name}))?;
        (body["name"], body["generation"]) =
            (name.into(), listed["keyspaces"][0]["generation"].clone());
        admin.call(route, &body).map(drop)
    };
    let partitions = json!([
        {"name": "main", "endpoints": ["http://main:2379"]},
        {"name": "other", "endpoints": ["http://other:2379"], "prefixes": ["YS8="]},
    ]);
    for commit in [false, true, false] {
        let routes = json!({"partition": "main", "partitions": partitions});
        call(
            "keyspace/set",
            "routed",
            json!({"routes": {"routes": routes, "commit": commit}}),
        )?;
    }
    call("keyspace/set", "left", json!({}))?;
    call("keyspace/move", "left", json!({"move_id": 1, "freeze": {}}))?;
    let seal = json!({"below_revision": 1 << 30, "endpoints": ["http://other:2379"]});
    call("keyspace/move", "left", json!({"move_id": 1, "seal": seal}))?;
    call(
        "keyspace/move",
        "filling",
        json!({"move_id": 2, "prepare": {"revision": 1 << 30}}),
    )?;
    let entry = json!({"key": "a2V5c3BhY2VzL2ZpbGxpbmcvaw==", "create_revision": 2, "version": 3, "lease": 9});
    let page = json!({"entries": [entry], "leases": [{"id": 9, "ttl": 5}]});
    call(
        "keyspace/move",
        "filling",
        json!({"move_id": 2, "import": {"page": page}}),
    )
}
