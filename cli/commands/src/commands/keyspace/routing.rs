//! `quorate keyspace route` and `routes`: set and show the partitions of a keyspace.

use std::collections::BTreeSet;

use clap::Args;
use quorate_api::client::{self as api, Cause};
use quorate_api::keyspace::v1 as pb;
use quorate_api::routes;
use quorate_operator::partitions::route_change;
use serde_json::{Value, json};

use super::{Named, client_of, explain, find, list, set};
use crate::client::Client;
use crate::client::remedy::needing_root;
use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::{Printer, escaped};

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate keyspace route shop --partition main=a --partition jobs=b:jobs/,q/

Add the keyspace to each cluster first. List all partitions every time. The one without prefixes \
stores all other keys. Clients are sent to the endpoints of the contexts. A prefix that holds keys \
cannot change its partition. You can safely repeat the command.")]
pub struct RouteArgs {
    #[command(flatten)]
    keyspace: Named,
    /// A partition, the context of its cluster, and its prefixes. Can be repeated.
    #[arg(long = "partition", value_name = "NAME=CONTEXT[:PREFIX,...]", required = true, value_parser = parse_partition)]
    partitions: Vec<(String, pb::Partition)>,
}

/// Parses `NAME=CONTEXT:PREFIXES` into the context name and a partition without endpoints.
fn parse_partition(text: &str) -> Result<(String, pb::Partition), String> {
    let (name, rest) = text
        .split_once('=')
        .ok_or("write it like orders=pool-b:orders/")?;
    let (context, prefixes) = rest
        .split_once(':')
        .map_or((rest, None), |(a, b)| (a, Some(b)));
    let prefixes = prefixes.into_iter().flat_map(|it| it.split(','));
    for warning in prefixes
        .clone()
        .filter_map(quorate_operator::wildcard_warning)
    {
        eprintln!("Warning: {warning}.");
    }
    let partition = pb::Partition {
        name: name.to_owned(),
        endpoints: Vec::new(),
        prefixes: prefixes.map(|it| it.to_owned().into()).collect(),
    };
    Ok((context.to_owned(), partition))
}

pub async fn route(args: RouteArgs, common: &Common) -> Result<(), Failure> {
    let name = args.keyspace.name;
    let mut clients = Vec::new();
    let mut wanted = Vec::new();
    for (context, partition) in args.partitions {
        let (client, endpoints) = client_of(&context, common)?;
        clients.push(client);
        wanted.push(pb::Partition {
            endpoints,
            ..partition
        });
    }
    routes::check(&wanted).map_err(|why| Failure::usage(format!("{why}. Nothing was changed.")))?;
    let before = previous_routes(&name, &clients, &wanted).await?;
    let failure = match apply(&name, &Vec::from_iter(&clients), &wanted).await {
        Ok(()) => return Ok(()),
        Err(failure) => failure,
    };
    if failure.cause() == Cause::PrefixHasKeys {
        let client =
            |old: &pb::Partition| Some(&clients[wanted.iter().position(|it| it.name == old.name)?]);
        let listed = Vec::from_iter(before.iter().filter_map(client));
        if apply(&name, &listed, &before).await.is_ok() {
            return Err(failure.and("The previous routes are still in effect"));
        }
    }
    Err(failure.and(
        "Keys whose partition was changing may be unavailable until you run this command again, \
         with the new routes or the previous ones",
    ))
}

/// Returns the current routing table. Fails if `wanted` omits a partition that owns keys.
async fn previous_routes(
    name: &str,
    clients: &[Client],
    wanted: &[pb::Partition],
) -> Result<Vec<pb::Partition>, Failure> {
    let unrouted = |routed: &pb::Partition| pb::Partition {
        prefixes: Vec::new(),
        ..routed.clone()
    };
    let mut before = Vec::from_iter(wanted.iter().map(unrouted));
    let mut clusters = BTreeSet::new();
    let mut new = Vec::new();
    for (client, partition) in clients.iter().zip(wanted) {
        let rejected = |why: String| {
            Err(Failure::refused(format!(
                "partition {}: {why}. Nothing was changed.",
                partition.name
            )))
        };
        let mut listed = list(client, name).await?;
        if !clusters.insert(listed.cluster_id) {
            return rejected("another partition is in the same cluster; give each its own".into());
        }
        let Some(stored) = listed.keyspaces.pop() else {
            return rejected(format!(
                "its cluster has no keyspace {name}; run `quorate keyspace add` there"
            ));
        };
        if stored.routes.is_none() && stored.next_routes.is_none() {
            new.push(&partition.name);
        }
        if stored.stage() != pb::Stage::Active {
            return rejected("it is moving or has moved; use the cluster that serves it".into());
        }
        let tables = stored.routes.iter().chain(&stored.next_routes);
        for table in tables.filter(|it| routes::is_routed(&it.partitions)) {
            let is_listed = |old: &&pb::Partition| wanted.iter().any(|it| it.name == old.name);
            if table.partition != partition.name {
                return rejected(format!(
                    "its cluster has the partition {}; use that name",
                    table.partition
                ));
            }
            if let Some(old) = table.partitions.iter().find(|it| !is_listed(it)) {
                return rejected(format!(
                    "its table also has the partition {}; list that too",
                    old.name
                ));
            }
        }
        let routed = stored.routes.filter(|it| routes::is_routed(&it.partitions));
        before = routed.map_or(before, |routes| routes.partitions);
    }
    match before
        .iter()
        .find(|old| routes::is_routed(&before) && new.contains(&&old.name))
    {
        None => Ok(before),
        Some(old) => Err(Failure::refused(format!(
            "partition {} is at {}, and not in the cluster that was given. To change its cluster, \
             use `quorate keyspace move`. Nothing was changed.",
            old.name,
            old.endpoints.join(",")
        ))),
    }
}

/// Updates each cluster until all have the `wanted` routes. `clients` has one entry per partition.
async fn apply(name: &str, clients: &[&Client], wanted: &[pb::Partition]) -> Result<(), Failure> {
    loop {
        let mut stored = Vec::new();
        for client in clients {
            stored.push(find(client, name).await?);
        }
        let all = Vec::from_iter(stored.iter().map(Some));
        let change = |index| Some((index, route_change(wanted, &all, index)?));
        let changes = Vec::from_iter((0..wanted.len()).filter_map(change));
        if changes.is_empty() {
            return Ok(());
        }
        for (index, change) in changes {
            let request = pb::SetRequest {
                name: name.to_owned(),
                generation: stored[index].generation,
                settings: stored[index].settings.clone(),
                routes: Some(change),
            };
            set(clients[index], request).await?;
        }
    }
}

pub async fn show(name: Option<String>, common: &Common) -> Result<(), Failure> {
    let client = Client::new(common)?;
    let (routes, is_changing) = match name {
        Some(name) => {
            let stored = find(&client, &name).await.map_err(needing_root)?;
            (stored.routes, stored.next_routes.is_some())
        }
        None => {
            let call = async |channel| {
                api::keyspaces(channel)
                    .routes(pb::RoutesRequest {})
                    .await
                    .map_err(explain)
            };
            (client.read("reading the routes", call).await?.routes, false)
        }
    };
    if is_changing {
        eprintln!("A change of the routes is in progress, or was rejected by another partition.");
    } else if routes.is_none() {
        eprintln!("There is no routing table. As root, give the name of a keyspace that has one.");
    }
    let pb::Routes {
        partition,
        partitions,
    } = routes.unwrap_or_default();
    let others = if routes::is_routed(&partitions) {
        "(all other keys)"
    } else {
        "(any key)"
    };
    let describe = |route: &pb::Partition| {
        let prefixes = Vec::from_iter(route.prefixes.iter().map(|prefix| escaped(prefix)));
        let shown = if prefixes.is_empty() {
            others.to_owned()
        } else {
            prefixes.join(",")
        };
        let row = vec![route.name.clone(), shown, route.endpoints.join(",")];
        (
            row,
            json!({"name": route.name, "prefixes": prefixes, "endpoints": route.endpoints}),
        )
    };
    let (rows, documents): (_, Vec<Value>) = partitions.iter().map(describe).unzip();
    let document = json!({"partition": partition, "partitions": documents});
    let heading = ["PARTITION", "PREFIXES", "ENDPOINTS"];
    Printer::new(common, Format::Table).records(&heading, rows, &document)
}
