//! Decides who counts as one client when resources are shared.
//!
//! A client is a keyspace, or else a user, or else an address. Its [`Account`] records what all its
//! connections hold, so that opening more connections gains nothing.

use super::Resource;
use crate::client_host::Host;
use arc_swap::{ArcSwap, Guard};
use quorate_base::env::locks::Mutex;
use quorate_kv::keyspace::Keyspace;
use quorate_kv::{Caller, Identity};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ClientName {
    Keyspace(Arc<str>),
    User(Arc<str>),
    Address(Host),
    /// This process, or an anonymous client on a Unix socket.
    Local,
}

impl ClientName {
    pub(crate) fn of(caller: &Caller, keyspace: Option<&Keyspace>) -> Self {
        match (keyspace, &caller.identity) {
            (Some(keyspace), _) => Self::Keyspace(Arc::clone(&keyspace.name)),
            (_, Identity::User(name) | Identity::Certificate(name)) => Self::User(Arc::clone(name)),
            (_, Identity::Anonymous | Identity::Node) => {
                Host::of(caller).map_or(Self::Local, Self::Address)
            }
        }
    }
}

impl fmt::Display for ClientName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Keyspace(name) => write!(f, "keyspace {name:?}"),
            Self::User(name) => write!(f, "user {name:?}"),
            Self::Address(address) => write!(f, "address {address}"),
            Self::Local => f.write_str("local clients"),
        }
    }
}

/// The resources that one client holds.
pub(crate) struct Account {
    pub(crate) name: ClientName,
    /// It is never 0.
    pub(super) number: u64,
    held: [AtomicUsize; Resource::COUNT],
    connections: AtomicUsize,
}

impl Account {
    pub(super) fn held(&self, resource: Resource) -> &AtomicUsize {
        &self.held[resource as usize]
    }

    pub(crate) fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }
}

/// The accounts of the clients that are connected, or that still hold something.
#[derive(Default)]
pub(crate) struct Accounts {
    table: Mutex<Table>,
    last_number: AtomicU64,
}

#[derive(Default)]
struct Table {
    by_name: BTreeMap<ClientName, Weak<Account>>,
    /// The number of accounts that remained when closed ones were last removed.
    kept: usize,
}

impl Accounts {
    /// Returns the party of a new connection.
    pub(crate) fn connect(&self, name: ClientName) -> Arc<Party> {
        let account = self.open(name);
        account.connections.fetch_add(1, Ordering::Relaxed);
        Arc::new(Party {
            number: self.next_number(),
            account: ArcSwap::new(account),
            is_connection: true,
        })
    }

    /// Returns a party for a caller that only claims to be `name`. All such callers at one address
    /// share their turns, and they do not count as the client's connections.
    pub(crate) fn claimant(&self, name: ClientName, address: Option<Host>) -> Arc<Party> {
        Arc::new(Party {
            number: address.map_or(0, Host::number),
            account: ArcSwap::new(self.open(name)),
            is_connection: false,
        })
    }

    /// Charges a connection's further reservations to the client `name`.
    pub(crate) fn assign(&self, party: &Party, name: ClientName) {
        if party.account().name != name {
            let account = self.open(name);
            account.connections.fetch_add(1, Ordering::Relaxed);
            let earlier = party.account.swap(account);
            earlier.connections.fetch_sub(1, Ordering::Relaxed);
        }
    }

    fn next_number(&self) -> u64 {
        self.last_number.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Returns the account of a client, and creates it if necessary.
    fn open(&self, name: ClientName) -> Arc<Account> {
        let mut table = self.table.lock();
        if let Some(account) = table.by_name.get(&name).and_then(Weak::upgrade) {
            return account;
        }

        // Remove closed accounts only when the table has doubled, so that most calls skip the scan.
        if table.by_name.len() > 2 * table.kept {
            table
                .by_name
                .retain(|_, account| account.strong_count() > 0);
            table.kept = table.by_name.len();
        }

        let account = Arc::new(Account {
            name: name.clone(),
            number: self.next_number(),
            held: Default::default(),
            connections: AtomicUsize::new(0),
        });
        table.by_name.insert(name, Arc::downgrade(&account));
        account
    }
}

/// One connection, and the client that has used it last.
pub(crate) struct Party {
    pub(super) number: u64,
    account: ArcSwap<Account>,
    is_connection: bool,
}

impl Party {
    pub(crate) fn account(&self) -> Guard<Arc<Account>> {
        self.account.load()
    }
}

impl Drop for Party {
    fn drop(&mut self) {
        if self.is_connection {
            self.account().connections.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_counts_for_its_user_but_a_login_attempt_does_not() {
        let accounts = Accounts::default();
        let ada = ClientName::User("ada".into());
        let [first, second] = [(); 2].map(|()| accounts.connect(ClientName::Local));
        let claimant = accounts.claimant(ada.clone(), None);
        accounts.assign(&first, ada);
        assert_eq!(second.account().connections(), 1);
        assert_eq!(claimant.account().connections(), 1);
        drop(first);
        assert_eq!(claimant.account().connections(), 0);
    }

    #[test]
    fn accounts_of_departed_clients_are_forgotten() {
        let accounts = Accounts::default();
        for last in 0..=255 {
            accounts.connect(ClientName::Address(Host::new([10, 0, 0, last])));
        }
        assert_eq!(accounts.table.lock().by_name.len(), 1);
    }
}
