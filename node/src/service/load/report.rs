//! Returns the rows that a caller may see: all of them for root, and its own for any other caller.

use super::counters::Counters;
use super::names::Owner;
use super::table::{Row, Table};
use crate::client_host::Host;
use crate::service::call::Call;
use crate::service::errors::Status;
use crate::service::permissions::Request;
use crate::service::response::reserve;
use bytes::Bytes;
use quorate_kv::Interval;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The approximate size of a row in a response.
const ROW_BYTES: usize = 256;

/// The load of one client, user or key prefix.
pub(crate) struct LoadRow {
    pub id: u64,
    pub user: String,
    pub keyspace: Option<Arc<str>>,
    pub address: Option<Host>,
    pub prefix: Bytes,
    pub counters: Counters,
}

pub(crate) struct LoadReport {
    pub uptime_us: u64,
    pub clients: Vec<LoadRow>,
    pub users: Vec<LoadRow>,
    pub prefixes: Vec<LoadRow>,
}

impl Call<'_> {
    /// Returns this member's load counters. It needs no quorum.
    pub(crate) async fn load(self) -> Result<LoadReport, Status> {
        // It is admitted like a status request, so that a member without a leader responds. It is
        // authorized like a listing of keys, so that outdated access rules disclose nothing.
        let _entered = self.enter(Request::Status).await?;
        let client = self.client;
        let reader = client.reader(Request::Children)?;
        let granted = reader.granted(client.credentials.as_ref())?;
        let caller = client
            .load_source_in(reader.keyspace().map(Arc::as_ref))
            .owner;
        let is_visible = |owner: &Owner| granted.is_root || *owner == caller;

        // Reserve the response's memory first, because the tables cannot be locked during a wait.
        let load = &client.service.load;
        let _reserved = reserve(client, (load.count_rows(is_visible) * ROW_BYTES) as u64).await?;
        let tables = load.tables.lock();
        let uptime_ns = client
            .service
            .clock
            .monotonic_ns()
            .saturating_sub(load.started_ns);
        let clients = copy_rows(&tables.clients, is_visible);
        let users = copy_rows(&tables.users, is_visible);
        let mut prefixes = copy_rows(&tables.prefixes, is_visible);
        drop(tables);

        if caller.keyspace_id.is_none() {
            // The user may have lost a permission, or may have the name of a deleted user.
            prefixes.retain(|row| overlaps(&granted.reads, row.key.as_bytes()));
        }

        let keyspaces = reader.keyspaces();
        let names: BTreeMap<_, _> = keyspaces
            .all()
            .map(|keyspace| (keyspace.id, &keyspace.name))
            .collect();
        Ok(LoadReport {
            uptime_us: uptime_ns / 1000,
            clients: Vec::from_iter(clients.iter().map(|row| LoadRow {
                address: row.key,
                ..describe(row, &names)
            })),
            users: Vec::from_iter(users.iter().map(|row| describe(row, &names))),
            prefixes: Vec::from_iter(prefixes.iter().map(|row| LoadRow {
                prefix: Bytes::copy_from_slice(row.key.as_bytes()),
                ..describe(row, &names)
            })),
        })
    }
}

fn copy_rows<K: Copy + Eq>(table: &Table<K>, is_visible: impl Fn(&Owner) -> bool) -> Vec<Row<K>> {
    table
        .rows()
        .filter(|row| is_visible(&row.owner))
        .cloned()
        .collect()
}

/// Returns whether one of the ranges has a key that starts with `prefix`.
fn overlaps(ranges: &[Interval], prefix: &[u8]) -> bool {
    ranges
        .iter()
        .any(|range| range.contains(prefix) || range.start().starts_with(prefix))
}

fn describe<K>(row: &Row<K>, keyspace_names: &BTreeMap<u64, &Arc<str>>) -> LoadRow {
    let keyspace = row
        .owner
        .keyspace_id
        .and_then(|id| keyspace_names.get(&id).copied());
    LoadRow {
        id: row.id,
        user: String::from_utf8_lossy(row.owner.name.as_bytes()).into_owned(),
        keyspace: keyspace.cloned(),
        address: None,
        prefix: Bytes::new(),
        counters: row.counters,
    }
}
