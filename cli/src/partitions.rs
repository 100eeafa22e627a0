//! Sends a command to the partitions of a keyspace that store its keys.
//!
//! Only a client with a user name or a certificate can have a keyspace. Others read no routing
//! table.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_api::client as api;
use quorate_api::keyspace::v1::{Routes, RoutesRequest};
use quorate_api::routes::{self, Table};

use crate::client::Client;
use crate::failure::Failure;
use crate::input::Interval;
use crate::options::Common;
use crate::past::When;

/// If this environment variable is `off`, every request goes to the given endpoints.
pub const ROUTING_VARIABLE: &str = "QUORATE_ROUTING";
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// A client for each partition.
pub struct Partitions {
    table: Option<Table>,
    clients: Vec<Client>,
}

/// Returns a client of the partition that stores a key.
pub async fn client_for(common: &Common, key: &[u8]) -> Result<Client, Failure> {
    let partitions = Partitions::load(common).await?;
    Ok(partitions.client(partitions.owner(key)))
}

impl Partitions {
    pub async fn load(common: &Common) -> Result<Self, Failure> {
        let first = Client::new(common)?;
        let has_name = common.login.login.is_some() || common.tls.has_certificate();
        let is_off = std::env::var_os(ROUTING_VARIABLE).is_some_and(|it| it == "off");
        let routes = match has_name && !is_off {
            true => read_routes(&first).await?,
            false => None,
        };
        let Some(routes) = routes.filter(|it| routes::is_routed(&it.partitions)) else {
            let (table, clients) = (None, vec![first]);
            return Ok(Self { table, clients });
        };
        let table = Table::new(routes)
            .map_err(|why| Failure::refused(format!("the routing table is invalid: {why}.")))?;
        let client = |index: usize| match table.is_own(index) {
            true => Ok(first.clone()),
            false => first.elsewhere(&table.partitions()[index].endpoints.join(",")),
        };
        let clients = (0..table.partitions().len())
            .map(client)
            .collect::<Result<_, _>>()?;
        let table = Some(table);
        Ok(Self { table, clients })
    }

    /// Returns the number of the partition that stores a key.
    pub fn owner(&self, key: &[u8]) -> usize {
        self.table.as_ref().map_or(0, |table| table.owner(key))
    }

    /// Returns the client of a partition, with its timeout restarted.
    pub fn client(&self, partition: usize) -> Client {
        self.clients[partition].again()
    }

    /// Returns the name and the client of each partition. Without routes, there is one with no
    /// name.
    pub fn all(&self) -> impl Iterator<Item = (Option<&str>, Client)> {
        (0..self.clients.len()).map(|index| {
            let name = self.table.as_ref().map(|it| &*it.partitions()[index].name);
            (name, self.client(index))
        })
    }

    /// Returns the parts of a range in key order, each with the number of its partition.
    pub fn split(&self, interval: &Interval) -> Vec<(usize, Interval)> {
        let Some(table) = &self.table else {
            return vec![(0, interval.clone())];
        };
        let pieces = table.split(&interval.key, &interval.range_end).into_iter();
        let part = |it: routes::Piece| {
            let (key, range_end) = (it.key.to_vec(), it.range_end.to_vec());
            (it.partition, Interval { key, range_end })
        };
        pieces.map(part).collect()
    }

    /// Returns the partitions that store parts of a range, each with its revision at `when`.
    pub async fn revisions(
        &self,
        interval: &Interval,
        when: When,
    ) -> Result<Vec<(usize, i64)>, Failure> {
        let owners = BTreeSet::from_iter(self.split(interval).into_iter().map(|it| it.0));
        if owners.len() > 1 && matches!(when, When::Revision(1..)) {
            return Err(Failure::usage(
                "these keys are in several partitions, and each has its own revisions. Give a time \
                 with --at, or a prefix that is in one partition.",
            ));
        }
        let mut revisions = Vec::new();
        for owner in owners {
            revisions.push((owner, when.revision(&self.client(owner)).await?));
        }
        Ok(revisions)
    }
}

/// Reads the routing table, and retries while the keyspace is moving. After any other error it
/// returns `None`, and the command's own request reports the problem.
async fn read_routes(client: &Client) -> Result<Option<Routes>, Failure> {
    let call = async |channel| api::keyspaces(channel).routes(RoutesRequest {}).await;
    'rounds: while client.has_time() {
        let current = client.current();
        for endpoint in current.endpoints().as_slice() {
            match current.ask(endpoint, &call).await {
                Ok(answer) => return Ok(answer.routes),
                Err(status) if current.follow(&status)? => continue 'rounds,
                Err(status) if routes::is_transient(status.message()) => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                    continue 'rounds;
                }
                Err(status) if api::may_have_happened(&status) => {}
                Err(_) => break 'rounds,
            }
        }
        break;
    }
    Ok(None)
}
