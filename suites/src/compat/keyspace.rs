//! Sends generated requests to a keyspace, whose responses must equal those of a whole etcd.
//!
//! A neighbor uses the same keys and lease IDs between the requests, and compacts. Its writes leave
//! gaps in the keyspace's revisions, so revisions are renumbered in both directions.

use super::differential::{Record, exchange, masked, watch_everything};
use super::gateway::Gateway;
use super::generated::Generator;
use anyhow::{Context, Result};
use quorate_support::keyspaces::Admin;
use serde_json::{Value, json};

/// The keyspace under test. The other tenant's key range is adjacent, to test the boundary.
const TENANT: &str = "shop";
const NEIGHBOR: &str = "shop0";

/// The fields that hold a revision.
const REVISIONS: [&str; 9] = [
    "revision",
    "rev",
    "mod_revision",
    "modRevision",
    "create_revision",
    "min_mod_revision",
    "max_create_revision",
    "start_revision",
    "compact_revision",
];

/// Sends the generated requests to a keyspace if `is_confined`, and otherwise to the whole server.
pub fn play(endpoint: String, is_confined: bool, requests: usize, seed: u64) -> Result<Record> {
    let tokens = is_confined.then(|| set_up(&endpoint)).transpose()?;
    let gateway = Gateway::new(endpoint);
    let (token, neighbor) = tokens.as_ref().map(|[a, b]| (a, b)).unzip();
    let current = || -> Result<i64> {
        let (_, answers) = exchange(&gateway, token, "kv/range", &json!({"key": "AA=="}))?;
        number(&answers[0]["header"]["revision"]).with_context(|| answers.to_string())
    };
    let mut all = watch_everything(&gateway, token, requests)?;
    let [mut own, mut other] = [seed, !seed].map(|state| Generator {
        revision: 1,
        is_sloppy: true,
        ..Generator::new(state)
    });
    // Maps the tenant's consecutive revisions to the server's, starting with the empty store.
    let mut revisions = vec![current()?];
    let mut record = Record::new();
    for step in 0..requests {
        if neighbor.is_some() {
            // The other tenant grants no leases: lease IDs are cluster-wide, so they could collide.
            let (path, body) = request(&mut other, &["auth/", "lease/grant", "watch"]);
            exchange(&gateway, neighbor, path, &body)?;
        }
        other.revision = current()?;
        let (path, mut body) = request(&mut own, &["auth/"]);
        let asked = format!("{step}: {path} {body}");
        renumber(&mut body, &|revision| {
            let future = other.revision + revision - revisions.len() as i64;
            revisions
                .get(revision as usize - 1)
                .copied()
                .unwrap_or(future)
        });
        let (status, mut answers) =
            exchange(&gateway, token, path, &body).context(asked.clone())?;
        revisions.extend(other.revision + 1..=current()?);
        let to_own = |revision| revisions.partition_point(|it| *it <= revision) as i64;
        renumber(&mut answers, &to_own);
        record.push((asked, format!("{status} {}", masked(path, answers))));
        while own.revision < revisions.len() as i64 {
            let mut events = all.message()?.context("the watch stream closed")?;
            own.advance(&events);
            renumber(&mut events, &to_own);
            let events = format!("200 {}", masked("", events));
            record.push((format!("events of {}", own.revision), events));
        }
    }
    Ok(record)
}

/// Generates a request whose path starts with none of `excluded`.
fn request(generator: &mut Generator, excluded: &[&str]) -> (&'static str, Value) {
    loop {
        let (path, body) = generator.request();
        if !excluded.iter().any(|it| path.starts_with(it)) {
            return (path, body);
        }
    }
}

/// Creates both keyspaces, and returns the tokens of the tenant and its neighbor.
fn set_up(endpoint: &str) -> Result<[String; 2]> {
    let admin = Admin::enable(endpoint.to_owned())?;
    // The tenant must not see this key, or the revision that wrote it.
    admin.call("kv/put", &json!({"key": "YQ=="}))?;
    for name in [TENANT, NEIGHBOR] {
        admin.add_keyspace(name, json!({}))?;
    }
    Ok([admin.log_in(TENANT)?, admin.log_in(NEIGHBOR)?])
}

/// The gateway writes 64-bit numbers as strings, and reads both forms.
fn number(value: &Value) -> Option<i64> {
    value.as_i64().or_else(|| value.as_str()?.parse().ok())
}

/// Replaces every positive revision in a message.
fn renumber(value: &mut Value, change: &dyn Fn(i64) -> i64) {
    match value {
        Value::Array(all) => all.iter_mut().for_each(|it| renumber(it, change)),
        Value::Object(fields) => {
            for (name, field) in fields {
                match number(field).filter(|value| *value > 0 && REVISIONS.contains(&name.as_str()))
                {
                    Some(revision) => *field = change(revision).to_string().into(),
                    None => renumber(field, change),
                }
            }
        }
        _ => {}
    }
}
