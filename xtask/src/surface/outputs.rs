//! Collects the JSON fields that commands and plain HTTP routes return, from a running cluster.

use super::Entries;
use anyhow::Result;
use quorate_support::client::Client;
use quorate_support::cluster::{Cluster, Server};
use quorate_support::{http, shell, wait};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::time::Duration;

const FAULT_TIMEOUT: Duration = Duration::from_secs(60);
const BASE_PORT: u16 = 24_490;

/// The entry name and the command line of each command, in execution order.
const COMMANDS: &[(&str, &str)] = &[
    ("put", "put a/key 1"),
    ("put", "put a/key 2 --prev-kv"),
    ("put", "put a/other 1"),
    ("get", "get a/ --prefix"),
    ("list", "list a/"),
    ("txn", "txn"),
    ("history", "history a/key"),
    ("ls", "ls"),
    ("du", "du"),
    ("blame", "blame a/key"),
    ("del", "del a/other --prev-kv"),
    ("compact", "compact 2"),
    ("member list", "member list"),
    ("status", "status"),
    ("endpoint-health", "endpoint-health"),
    ("hashkv", "hashkv"),
    ("alarm list", "alarm list"),
    ("lease grant", "lease grant 600"),
    ("lease list", "lease list"),
    ("role add", "role add reader"),
    (
        "role grant-permission",
        "role grant-permission reader read a/ --prefix",
    ),
    ("role get", "role get reader"),
    ("role list", "role list"),
    ("user add", "user add ada --no-password"),
    ("user grant-role", "user grant-role ada reader"),
    ("user get", "user get ada"),
    ("user list", "user list"),
    ("auth status", "auth status"),
    ("version", "version"),
];
const TXN: &[u8] = b"if version a/key > 0\nthen put a/txn 1\nget a/key\ndel a/none\n";
const ROUTES: &[&str] = &[
    "/health",
    "/version",
    "/key/a/key",
    "/keys",
    "/key/missing",
    "/status",
];

/// Returns the output fields. A command or route that fails has none, so its entries look removed.
pub fn entries(program: &Path) -> Result<Entries> {
    let program = program.to_path_buf();
    let server = Server {
        name: "quorate",
        program,
        first: &["node"],
        more: &[],
    };
    let mut cluster = Cluster::start(&server, &shell::target().join("surface/members"), BASE_PORT)?;
    let client = Client {
        program: server.program,
        endpoint: cluster.endpoints(),
    };
    let mut entries = Entries::new();
    for (name, command) in COMMANDS {
        match client.json_with_input(command, if *name == "txn" { TXN } else { b"" }) {
            Ok(output) => fields(&format!("json quorate {name} $"), &output, &mut entries),
            Err(error) => eprintln!(
                "surface: {}",
                error.to_string().lines().next().unwrap_or_default()
            ),
        }
    }
    for route in ROUTES {
        // Only the leader's status has every field, so all members are asked.
        for slot in 0..3 {
            let body = get(&cluster, slot, route)?;
            fields(&format!("json GET {route} $"), &body, &mut entries);
        }
    }

    add_faults(&mut cluster, client.program, &mut entries)?;
    Ok(entries)
}

/// Kills a member, and adds the fields of its fault. Otherwise, chance would decide whether a slow
/// member shows them.
fn add_faults(cluster: &mut Cluster, program: PathBuf, entries: &mut Entries) -> Result<()> {
    cluster.kill(2);
    let endpoint = cluster.endpoint(0);
    let client = Client { program, endpoint };

    wait::try_until("a fault in the status", FAULT_TIMEOUT, || {
        let served = get(cluster, 0, "/status")?;
        // The command fails until a leader has been elected.
        let printed = client.json_with_input("status", b"").unwrap_or_default();
        let faults = [
            ("GET /status $", &served["health"]["faults"][0]),
            ("quorate status $[]", &printed[0]["health"]["faults"][0]),
        ];
        for (name, fault) in faults {
            fields(&format!("json {name}.health.faults[]"), fault, entries);
        }
        Ok(faults.iter().all(|(_, fault)| fault.is_object()))
    })
}

fn get(cluster: &Cluster, slot: usize, route: &str) -> Result<Value> {
    let url = format!("http://{}{route}", cluster.endpoint(slot));
    let body = http::agent()
        .get(url)
        .call()?
        .into_body()
        .read_to_string()?;
    Ok(serde_json::from_str(&body).unwrap_or_default())
}

fn fields(path: &str, value: &Value, entries: &mut Entries) {
    let kind = match value {
        Value::Null => return,
        Value::Object(map) => {
            return map
                .iter()
                .for_each(|(name, child)| fields(&format!("{path}.{name}"), child, entries));
        }
        Value::Array(items) => {
            items
                .iter()
                .for_each(|item| fields(&format!("{path}[]"), item, entries));
            "array"
        }
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
    };
    entries.insert(format!("{path} {kind}"));
}
