//! Reads the routing table of a keyspace, and explains why a request was not served.

use super::view::Inbound;
use crate::service::call::Call;
use crate::service::errors::{self, Code, Status};
use crate::service::permissions::Request;
use quorate_kv::Interval;
use quorate_kv::keyspace::{Keyspace, Partition, Table};

/// Returns the error for a request whose key `ranges` this partition does not serve. Clients parse
/// the owning partition's endpoints from its text.
pub(in crate::service) fn rejection(keyspace: &Keyspace, ranges: &[Interval]) -> Status {
    let Some(table) = keyspace.routing.table.as_ref() else {
        return errors::KEYSPACE_REROUTING;
    };

    let is_owner = |partition: &&Partition| ranges.iter().any(|range| partition.overlaps(range));
    let message = match &Vec::from_iter(table.partitions.iter().filter(is_owner))[..] {
        [only] if only.name != table.own => format!(
            "quorate: this key belongs to partition {}; connect to {}",
            only.name,
            only.endpoints.join(",")
        ),
        // According to the table, no other partition owns these keys.
        [] | [_] => return errors::KEYSPACE_REROUTING,
        owners => format!(
            "{} {}; a transaction, range or watch must stay in one partition, so send one request \
             to each",
            errors::SPANS_PARTITIONS,
            Vec::from_iter(owners.iter().map(|partition| &*partition.name)).join(", ")
        ),
    };
    Status::new(Code::FailedPrecondition, message)
}

/// Returns the error for clients of a moved keyspace. It names the new `endpoints`, if known.
pub(in crate::service) fn departure(endpoints: &[String]) -> Status {
    let remedy = match endpoints {
        [] => "again".to_owned(),
        _ => format!("to {}", endpoints.join(",")),
    };
    let message = format!("quorate: this keyspace has moved to another cluster; connect {remedy}");
    Status::new(Code::Unavailable, message)
}

impl Call<'_> {
    /// Returns the routing table of the caller's keyspace, as this member has it.
    pub async fn routes(self) -> Result<Option<Table>, Status> {
        let entered = self.enter(Request::Routes).await?;
        Ok(entered.scope.table().cloned())
    }
}

impl super::Scope {
    fn table(&self) -> Option<&Table> {
        self.keyspace()?.routing.table.as_ref()
    }

    /// Returns the endpoints of this cluster's partition, if the keyspace has a routing table.
    pub(in crate::service) fn endpoints(&self) -> Option<&Vec<String>> {
        Some(&self.table()?.own_partition()?.endpoints)
    }

    /// Rejects a key range, as the client has sent it, unless this partition serves it.
    pub(in crate::service) fn check_owned(&self, range: &Interval) -> Result<(), Status> {
        let Some(keyspace) = self.keyspace() else {
            return Ok(());
        };

        let mut stored = range.clone();
        stored.add_prefix(keyspace);
        match keyspace.routing.owns(&stored) {
            true => Ok(()),
            false => Err(rejection(keyspace, &[stored])),
        }
    }
}
