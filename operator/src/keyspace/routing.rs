//! Decides how each partition reaches a new routing table without two owners of one key.
//!
//! Every partition first prepares the table, which gives up the keys that it loses. Only when all
//! have done so does any commit it. Each change carries the generation that was read.

use std::collections::BTreeSet;

use quorate_api::keyspace::v1 as pb;
use quorate_api::routes::is_routed;

/// Returns the next routing table change for the partition at `index`, or `None` if it is up to
/// date or must wait. `stored` has one entry for each of `wanted`. An entry is `None` if its
/// partition was not read, or, at `index`, is about to be created.
pub fn route_change(
    wanted: &[pb::Partition],
    stored: &[Option<&pb::Keyspace>],
    index: usize,
) -> Option<pb::RouteChange> {
    let routes = pb::Routes {
        partition: wanted[index].name.clone(),
        partitions: wanted.to_vec(),
    };
    let is_like_wanted = |routes: Option<&pb::Routes>| {
        owners(routes.map_or(&[], |routes| &routes.partitions)) == owners(wanted)
    };
    let current = stored[index].and_then(|keyspace| keyspace.routes.as_ref());
    let commit = match stored[index].and_then(|keyspace| keyspace.next_routes.as_ref()) {
        None if current == Some(&routes) => return None,
        // If only endpoints change, no key changes its owner, so commit in one step.
        None => is_like_wanted(current) && is_named(current, &routes),
        Some(next) if *next != routes => false,
        Some(_) => {
            let is_prepared = |stored: &Option<&pb::Keyspace>| {
                stored.is_some_and(|copy| {
                    is_like_wanted(copy.next_routes.as_ref().or(copy.routes.as_ref()))
                })
            };
            stored.iter().all(is_prepared).then_some(true)?
        }
    };
    let routes = Some(routes);
    Some(pb::RouteChange { routes, commit })
}

fn is_named(current: Option<&pb::Routes>, wanted: &pb::Routes) -> bool {
    current.is_none_or(|it| it.partition == wanted.partition)
}

/// Returns each prefix with its partition. The empty prefix stands for all other keys.
fn owners(partitions: &[pb::Partition]) -> BTreeSet<(&[u8], &str)> {
    let mut owners = BTreeSet::new();
    for partition in partitions.iter().filter(|_| is_routed(partitions)) {
        let prefixes = partition.prefixes.iter().map(|it| &it[..]);
        let default = partition.prefixes.is_empty().then_some(&[][..]);
        owners.extend(prefixes.chain(default).map(|it| (it, &*partition.name)));
    }
    owners
}
