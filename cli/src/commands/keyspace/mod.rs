//! `quorate keyspace`: adds, lists, changes, suspends and removes keyspaces.

mod moving;
mod routing;
mod usage;

use crate::client::{Client, needing_root};
use crate::contexts::Contexts;
use crate::endpoints::Endpoint;
use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::{Printer, size};
use clap::{Args, Subcommand};
use quorate_api::client as api;
use quorate_api::keyspace::v1 as pb;
use quorate_api::units;
use serde_json::{Value, json};
use tonic::{Code, Status};

/// Options of `keyspace`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate keyspace add shop --client shop --quota 512Mi
  quorate keyspace set shop --requests-per-second 500
  quorate keyspace list
  quorate keyspace route shop --partition main=a --partition jobs=b:jobs/
  quorate keyspace move shop --context pool-a --to pool-c
  quorate keyspace remove shop --delete-keys

The clients of a keyspace see it as their own store. Root sees its keys under keyspaces/NAME/. \
Authentication must be enabled, and all commands but `routes` and `usage` \
need the root role.")]
pub struct KeyspaceArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Add a keyspace.
    Add {
        #[command(flatten)]
        keyspace: Named,
        /// A user name or certificate common name to confine to the keyspace. Can be repeated.
        #[arg(long = "client", value_name = "NAME", required = true, value_parser = clap::builder::NonEmptyStringValueParser::new())]
        clients: Vec<String>,
        #[command(flatten)]
        limits: Limits,
    },
    /// List the keyspaces with their usage and limits.
    List,
    /// Change the clients or the limits of a keyspace. Other settings stay as they are.
    Set {
        #[command(flatten)]
        keyspace: Named,
        /// Confine this user name or certificate common name to the keyspace. Can be repeated.
        #[arg(long = "add-client", value_name = "NAME")]
        added: Vec<String>,
        /// Remove a client from the keyspace. Can be repeated.
        #[arg(long = "remove-client", value_name = "NAME")]
        removed: Vec<String>,
        #[command(flatten)]
        limits: Limits,
    },
    /// Spread the keys of a keyspace over several clusters by their prefixes.
    Route(routing::RouteArgs),
    /// Show the partitions and prefixes of a keyspace.
    Routes {
        /// The keyspace's name. Omit it as a client of a keyspace, to show your own.
        name: Option<String>,
    },
    /// As the client of a keyspace, show the size and the quota of each partition.
    Usage,
    /// Move a keyspace to another cluster while it is in use.
    Move(moving::MoveArgs),
    /// Reject the clients of a keyspace. Its keys stay, and its leases keep expiring.
    Suspend(Named),
    /// Serve the clients of a suspended keyspace again.
    Resume(Named),
    /// Remove a keyspace and revoke its leases.
    Remove {
        #[command(flatten)]
        keyspace: Named,
        /// Also delete its keys. Without this option, a keyspace that has keys is not removed.
        #[arg(long)]
        delete_keys: bool,
    },
}

#[derive(Args, Debug)]
struct Named {
    /// The keyspace's name: lowercase letters, digits and hyphens.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    name: String,
}

#[derive(Args, Debug, Default, PartialEq)]
struct Limits {
    /// The most bytes of current keys, values and leases, such as 512Mi. 0 is unlimited.
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    quota: Option<u64>,
    /// The most requests per second on each member. 0 is unlimited.
    #[arg(long, value_name = "NUMBER")]
    requests_per_second: Option<u64>,
    /// The most bytes written per second through each member, such as 256Ki. 0 is unlimited.
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    write_bytes_per_second: Option<u64>,
}

impl Limits {
    fn apply(&self, settings: &mut pb::Settings) {
        for (given, limit) in [
            (self.quota, &mut settings.quota_bytes),
            (self.requests_per_second, &mut settings.requests_per_second),
            (
                self.write_bytes_per_second,
                &mut settings.write_bytes_per_second,
            ),
        ] {
            *limit = given.unwrap_or(*limit);
        }
    }
}

fn parse_size(text: &str) -> Result<u64, String> {
    units::bytes(text).ok_or_else(|| format!("use a size such as {}", units::SIZE_EXAMPLES))
}

pub async fn run(args: KeyspaceArgs, common: &Common) -> Result<(), Failure> {
    let client = Client::new(common)?;
    let changed = match args.action {
        Action::List => {
            let keyspaces = list(&client, "").await.map_err(needing_root)?.keyspaces;
            return print(&Printer::new(common, Format::Table), &keyspaces);
        }
        Action::Add {
            keyspace,
            clients,
            limits,
        } => {
            let mut settings = pb::Settings {
                clients,
                ..pb::Settings::default()
            };
            limits.apply(&mut settings);
            save(&client, keyspace.name, 0, settings).await
        }
        Action::Set {
            keyspace,
            added,
            removed,
            limits,
        } => {
            if added.is_empty() && removed.is_empty() && limits == Limits::default() {
                return Err(Failure::usage(
                    "no change was given. Pass --add-client, --remove-client, --quota, \
                     --requests-per-second or --write-bytes-per-second.",
                ));
            }
            edit(&client, keyspace, |settings| {
                limits.apply(settings);
                change_clients(settings, added, &removed)
            })
            .await
        }
        Action::Route(args) => routing::route(args, common).await,
        Action::Routes { name } => return routing::show(name, common).await,
        Action::Usage => return usage::show(common).await,
        Action::Move(args) => return moving::run(args, common).await.map_err(needing_root),
        Action::Suspend(keyspace) => set_suspended(&client, keyspace, true).await,
        Action::Resume(keyspace) => set_suspended(&client, keyspace, false).await,
        Action::Remove {
            keyspace,
            delete_keys,
        } => remove(&client, keyspace, delete_keys).await,
    };
    changed.map_err(needing_root)?;
    Printer::new(common, Format::Simple).done()
}

fn change_clients(
    settings: &mut pb::Settings,
    added: Vec<String>,
    removed: &[String],
) -> Result<(), Failure> {
    if let Some(unknown) = removed.iter().find(|it| !settings.clients.contains(it)) {
        return Err(Failure::refused(format!(
            "{unknown:?} is not a client of this keyspace, and nothing was changed. \
             `quorate keyspace list` shows the clients."
        )));
    }
    settings.clients.retain(|it| !removed.contains(it));
    settings.clients.extend(added);
    Ok(())
}

/// Returns a client of a context's cluster. The user is the current one unless the context has one.
fn client_of(context: &str, common: &Common) -> Result<(Client, Vec<String>), Failure> {
    let mut other = Contexts::read()?.get(context)?.over(common)?;
    other.login.login = other.login.login.or_else(|| common.login.login.clone());
    let scheme = if other.tls.client()?.is_some() {
        "https"
    } else {
        "http"
    };
    let url = |endpoint: &Endpoint| match endpoint.url() {
        url if url.contains("://") => url,
        address => format!("{scheme}://{address}"),
    };
    Ok((
        Client::new(&other)?,
        other.endpoints.as_slice().iter().map(url).collect(),
    ))
}

fn explain(status: Status) -> Status {
    match status.code() {
        Code::Unimplemented => Status::failed_precondition(
            "this server does not support keyspaces. They need Quorate 0.1.1 or later",
        ),
        _ => status,
    }
}

async fn list(client: &Client, name: &str) -> Result<pb::ListResponse, Failure> {
    let call = async |channel| {
        let request = pb::ListRequest {
            name: name.to_owned(),
        };
        api::keyspaces(channel).list(request).await.map_err(explain)
    };
    client.read("listing keyspaces", call).await
}

async fn find(client: &Client, name: &str) -> Result<pb::Keyspace, Failure> {
    list(client, name).await?.keyspaces.pop().ok_or_else(|| {
        Failure::refused(format!(
            "keyspace {name:?} does not exist at {}. `quorate keyspace list` shows the keyspaces.",
            client.endpoints()
        ))
    })
}

async fn set_suspended(client: &Client, keyspace: Named, suspended: bool) -> Result<(), Failure> {
    edit(client, keyspace, |settings| {
        settings.suspended = suspended;
        Ok(())
    })
    .await
}

/// Reads the settings, changes them, and saves them unless another request has changed them.
async fn edit(
    client: &Client,
    Named { name }: Named,
    change: impl FnOnce(&mut pb::Settings) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let keyspace = find(client, &name).await?;
    let mut settings = keyspace.settings.unwrap_or_default();
    change(&mut settings)?;
    save(client, name, keyspace.generation, settings).await
}

async fn save(
    client: &Client,
    name: String,
    generation: u64,
    settings: pb::Settings,
) -> Result<(), Failure> {
    let request = pb::SetRequest {
        name,
        generation,
        settings: Some(settings),
        routes: None,
    };
    set(client, request).await
}

async fn set(client: &Client, request: pb::SetRequest) -> Result<(), Failure> {
    let call = async |channel| api::keyspaces(channel).set(request).await.map_err(explain);
    client.write("saving the keyspace", call).await.map(drop)
}

async fn remove(client: &Client, Named { name }: Named, delete_keys: bool) -> Result<(), Failure> {
    let generation = find(client, &name).await?.generation;
    let request = pb::RemoveRequest {
        name,
        generation,
        delete_keys,
    };
    let call = async |channel| api::keyspaces(channel).remove(request).await;
    client.write("removing the keyspace", call).await.map(drop)
}

fn print(printer: &Printer, keyspaces: &[pb::Keyspace]) -> Result<(), Failure> {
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
    ];
    let (rows, documents): (_, Vec<Value>) = keyspaces.iter().map(describe).unzip();
    printer.records(&heading, rows, &json!({ "keyspaces": documents }))
}

/// Returns the table row and the JSON object of a keyspace.
fn describe(keyspace: &pb::Keyspace) -> (Vec<String>, Value) {
    let settings = keyspace.settings.clone().unwrap_or_default();
    let bytes = |bytes: u64| size(i64::try_from(bytes).unwrap_or(i64::MAX));
    let limit = |limit: u64, shown: String| if limit == 0 { "-".to_owned() } else { shown };
    let state = match keyspace.stage() {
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
        limit(settings.quota_bytes, bytes(settings.quota_bytes)),
        limit(
            settings.requests_per_second,
            settings.requests_per_second.to_string(),
        ),
        limit(
            settings.write_bytes_per_second,
            bytes(settings.write_bytes_per_second),
        ),
        settings.clients.join(","),
    ];
    let document = json!({
        "name": keyspace.name,
        "state": state,
        "generation": keyspace.generation,
        "clients": settings.clients,
        "keys": keyspace.keys,
        "leases": keyspace.leases,
        "used_bytes": keyspace.used_bytes,
        "quota_bytes": settings.quota_bytes,
        "requests_per_second": settings.requests_per_second,
        "write_bytes_per_second": settings.write_bytes_per_second,
        "compact_revision": keyspace.compact_revision,
    });
    (row, document)
}
