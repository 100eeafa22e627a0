//! Counts the load of each client, user and key prefix, for `quorate top` and the console.
//!
//! A request is counted when it arrives, so it counts even if it is rejected or canceled. Its
//! response and its duration are added later. `meter` has those hooks, `table` keeps the heaviest
//! rows in bounded memory, and `report` returns the rows that a caller may see.
//!
//! Must not know: admission. No decision about a request depends on these counters.

mod counters;
mod meter;
mod names;
mod report;
mod table;
#[cfg(test)]
mod tests;

pub(super) use meter::Meter;
pub(crate) use report::LoadRow;

use crate::client_host::Host;
use counters::{Activity, Charge};
use names::{Name, Owner, Source, mix};
use quorate_base::env::locks::Mutex;
use table::{Slot, Table};

const CLIENTS_MAX: usize = 1024;
const USERS_MAX: usize = 256;
const PREFIXES_MAX: usize = 1024;

/// The load on one member.
pub(super) struct Load {
    started_ns: u64,
    tables: Mutex<Tables>,
}

struct Tables {
    clients: Table<Option<Host>>,
    /// Shows a user whose load is spread over too many addresses for `clients`.
    users: Table<()>,
    /// Each user has separate rows, so that one user never sees the keys of another.
    prefixes: Table<Name>,
}

/// The rows to which a request was charged.
#[derive(Clone, Copy)]
struct Slots {
    client: Slot,
    user: Slot,
    prefix: Option<Slot>,
}

impl Load {
    pub(super) fn new(started_ns: u64) -> Self {
        let tables = Mutex::new(Tables {
            clients: Table::new(CLIENTS_MAX),
            users: Table::new(USERS_MAX),
            prefixes: Table::new(PREFIXES_MAX),
        });
        Self { started_ns, tables }
    }

    /// Adds a charge to the rows of its source. `prefix` is empty for a request without keys.
    fn add(&self, source: &Source, prefix: &[u8], charge: Charge, now_ns: u64) -> Slots {
        let Source { owner, address } = source;
        let client_hash = source.hash();
        let prefix_hash = mix(owner.hash, prefix);
        let name = (!prefix.is_empty()).then(|| Name::new(prefix));

        let Tables {
            clients,
            users,
            prefixes,
        } = &mut *self.tables.lock();
        Slots {
            client: clients.add(client_hash, owner, address, charge, now_ns),
            user: users.add(owner.hash, owner, &(), charge, now_ns),
            prefix: name.map(|name| prefixes.add(prefix_hash, owner, &name, charge, now_ns)),
        }
    }

    fn add_time(&self, slots: Slots, activity: Activity, time_us: u64) {
        let mut tables = self.tables.lock();
        tables.clients.add_time(slots.client, activity, time_us);
        tables.users.add_time(slots.user, activity, time_us);
        if let Some(slot) = slots.prefix {
            tables.prefixes.add_time(slot, activity, time_us);
        }
    }

    fn count_rows(&self, is_wanted: impl Fn(&Owner) -> bool) -> usize {
        let tables = self.tables.lock();
        let clients = tables.clients.rows().map(|row| &row.owner);
        let users = tables.users.rows().map(|row| &row.owner);
        let prefixes = tables.prefixes.rows().map(|row| &row.owner);
        clients
            .chain(users)
            .chain(prefixes)
            .filter(|owner| is_wanted(owner))
            .count()
    }
}
