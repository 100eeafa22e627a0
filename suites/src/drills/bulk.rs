//! The actions that change a third keyspace in bulk, next to the two tenants of the drill.

use super::tenants::{BYSTANDER, QUOTA_BYTES, TenantDrill, number};
use anyhow::{Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

/// The longest delay before an import is killed. An import takes about this long.
const IMPORT_MS: usize = 300;

/// Imports an export of a tenant into one of the clusters, under another name.
pub fn copy(drill: &mut TenantDrill, who: usize) -> Result<()> {
    let home = drill.home(who);
    let cluster = drill.random.below(2);
    let lease = drill.call(home, who, "lease/grant", &json!({"TTL": 600}))?;
    drill.keyspace(home, "export", who, "copy.db")?;
    let before = drill
        .admin(cluster, "root")?
        .call("kv/put", &json!({"key": "YQ=="}))?;
    // In the tenant's own cluster, the lease ID is taken, so the import fails.
    let client = if cluster == home { BYSTANDER } else { "copy" };
    let import = format!("keyspace import copy copy.db --client={client} --context=c{cluster}");
    if drill.random.below(2) == 0 {
        drill.start_and_kill(&import, IMPORT_MS)?;
    }
    let imported = drill.quorate(&import);
    drill.check_bystander(cluster)?;
    if cluster != home {
        let is_repeat = |error: &anyhow::Error| error.to_string().contains("already exists");
        imported.or_else(|error| {
            if is_repeat(&error) {
                Ok(String::new())
            } else {
                Err(error)
            }
        })?;
        // A revision that has lost a digit can lie inside the leap of the import.
        let skipped = number(&before["header"]["revision"])? + 10;
        let read = drill.quorate(&format!("export --at={skipped} --context=c{cluster}"));
        ensure!(
            read.is_err(),
            "revision {skipped} is read, but has never existed"
        );
        drill.quorate(&format!(
            "keyspace remove copy --delete-keys --context=c{cluster}"
        ))?;
    }
    drill
        .call(home, who, "lease/revoke", &json!({"ID": lease["ID"]}))
        .map(drop)
}

/// Overwrites a large keyspace and restores it, which may not fit. It must do all or nothing.
pub fn fill(drill: &mut TenantDrill, who: usize) -> Result<()> {
    let cluster = drill.home(who);
    let root = drill.admin(cluster, "root")?;
    drill.quorate(&format!(
        "keyspace add large --client=large --context=c{cluster}"
    ))?;
    let value_bytes = QUOTA_BYTES / 20;
    let keys = 4 + drill.random.below(5);
    let write = |letter: &str| -> Result<u64> {
        let value = STANDARD.encode(letter.repeat(value_bytes));
        let mut put = Value::Null;
        for key in 0..keys {
            let key = STANDARD.encode(format!("keyspaces/large/{key}"));
            put = root.call("kv/put", &json!({"key": key, "value": value}))?;
        }
        number(&put["header"]["revision"])
    };
    let good = write("g")?;
    write("b")?;
    let restore = format!("keyspace restore large --at={good} --yes --context=c{cluster}");
    let expected = if drill.quorate(&restore).is_ok() {
        "ggg"
    } else {
        "bbb"
    };
    let exported = drill.quorate(&format!("export keyspaces/large/ --context=c{cluster}"))?;
    let matching = exported
        .lines()
        .filter(|line| line.contains(expected))
        .count();
    ensure!(
        matching == keys,
        "a restore has changed only some of a tenant's keys"
    );
    drill.check_bystander(cluster)?;
    drill.quorate(&format!(
        "keyspace remove large --delete-keys --context=c{cluster}"
    ))?;
    let last = root.call("kv/put", &json!({"key": "YQ=="}))?;
    let compact = json!({"revision": last["header"]["revision"], "physical": true});
    root.call("kv/compaction", &compact).map(drop)
}
