//! Prints the keyspaces and the tombstones for `quorate keyspace list`.

use quorate_api::keyspace::v1 as pb;
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::output::text::printable;
use crate::output::{Printer, size};

pub fn tombstones(printer: &Printer, all: &[pb::Tombstone]) -> Result<(), Failure> {
    let describe = |old: &pb::Tombstone| {
        let cause = if old.move_id == 0 { "removed" } else { "moved" };
        let row = vec![old.client.clone(), old.keyspace.clone(), cause.to_owned()];
        let json = json!({"client": old.client, "keyspace": old.keyspace, "cause": cause});
        (row, json)
    };
    let (rows, documents): (_, Vec<Value>) = all.iter().map(describe).unzip();
    let document = json!({ "tombstones": documents });
    printer.records(&["CLIENT", "KEYSPACE", "CAUSE"], rows, &document)
}

pub fn warn_if_full(keyspace: &pb::Keyspace) {
    if keyspace.stage() == pb::Stage::Active && !keyspace.full_reason.is_empty() {
        let name = &keyspace.name;
        let why = printable(&keyspace.full_reason);
        eprintln!("Warning: keyspace {name} rejects writes, because {why}.");
    }
}

pub fn keyspaces(printer: &Printer, keyspaces: &[pb::Keyspace]) -> Result<(), Failure> {
    let heading = [
        "NAME",
        "STATE",
        "KEYS",
        "LEASES",
        "SIZE",
        "QUOTA",
        "REQUESTS/S",
        "WRITES/S",
        "CLIENTS",
        "STORED",
    ];
    let (rows, documents): (_, Vec<Value>) = keyspaces.iter().map(describe).unzip();
    keyspaces.iter().for_each(warn_if_full);
    printer.records(&heading, rows, &json!({ "keyspaces": documents }))
}

/// Returns the table row and the JSON object of a keyspace.
fn describe(keyspace: &pb::Keyspace) -> (Vec<String>, Value) {
    let settings = keyspace.settings.clone().unwrap_or_default();
    let bytes = |bytes: u64| size(i64::try_from(bytes).unwrap_or(i64::MAX));
    let limit = |limit: u64, show: fn(u64) -> String| match limit {
        0 => "-".to_owned(),
        _ => show(limit),
    };
    let state = match keyspace.stage() {
        pb::Stage::Active if keyspace.restoring.is_some() => "restoring",
        pb::Stage::Active if settings.suspended => "suspended",
        pb::Stage::Active => "active",
        pb::Stage::Filling => "filling",
        pb::Stage::Frozen => "frozen",
        pb::Stage::Moved => "moved",
    };
    let row = vec![
        keyspace.name.clone(),
        state.to_owned(),
        keyspace.keys.to_string(),
        keyspace.leases.to_string(),
        bytes(keyspace.used_bytes),
        limit(settings.quota_bytes, bytes),
        limit(settings.requests_per_second, |it| it.to_string()),
        limit(settings.write_bytes_per_second, bytes),
        settings.clients.join(","),
        bytes(keyspace.stored_bytes),
    ];
    let document = json!({
        "name": keyspace.name,
        "state": state,
        "generation": keyspace.generation,
        "clients": settings.clients,
        "keys": keyspace.keys,
        "leases": keyspace.leases,
        "used_bytes": keyspace.used_bytes,
        "stored_bytes": keyspace.stored_bytes,
        "share_bytes": keyspace.share_bytes,
        "full_reason": keyspace.full_reason,
        "quota_bytes": settings.quota_bytes,
        "requests_per_second": settings.requests_per_second,
        "write_bytes_per_second": settings.write_bytes_per_second,
        "compact_revision": keyspace.compact_revision,
    });
    (row, document)
}
