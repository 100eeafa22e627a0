//! `quorate keyspace`: adds, lists, changes, suspends and removes keyspaces.

mod export;
mod import;
mod listing;
mod moving;
mod restore;
mod routing;
mod usage;

pub use restore::check_revert;

use crate::client::contexts::Contexts;
use crate::client::remedy::needing_root;
use crate::client::{Client, rpc};
use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::Printer;
use clap::{Args, Subcommand};
use quorate_api::client as api;
use quorate_api::keyspace::v1 as pb;
use quorate_api::units;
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
  quorate keyspace restore shop --at 1h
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
    List {
        /// List the former clients instead, which are rejected whatever their roles.
        #[arg(long)]
        tombstones: bool,
    },
    /// Change the clients or the limits of a keyspace. Other settings stay as they are.
    Set {
        #[command(flatten)]
        keyspace: Named,
        /// Confine this user name or certificate common name to the keyspace. Can be repeated.
        #[arg(long = "add-client", value_name = "NAME")]
        added: Vec<String>,
        /// Remove a client from the keyspace, and reject it from now on. Can be repeated.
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
    /// Serve a keyspace from this cluster if its move is stuck and the other cluster is lost.
    Activate {
        #[command(flatten)]
        keyspace: Named,
        /// Confirm that the other cluster will not serve it. Otherwise both accept writes.
        #[arg(long, required = true)]
        force: bool,
        /// Also start above this revision, which the other cluster has reached.
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(0..1 << 52))]
        min_revision: Option<i64>,
    },
    /// Return the keys of a keyspace to an earlier time.
    Restore(restore::RestoreArgs),
    /// Create a keyspace from an etcd snapshot.
    Import(import::ImportArgs),
    /// Write a keyspace as an etcd snapshot.
    Export(export::ExportArgs),
    /// Reject the clients of a keyspace. Its keys stay, and its leases keep expiring.
    Suspend(Named),
    /// Serve the clients of a suspended keyspace again.
    Resume {
        #[command(flatten)]
        keyspace: Named,
        /// Give up an unfinished restore, and serve the keys as they are.
        #[arg(long)]
        force: bool,
    },
    /// Remove a keyspace, revoke its leases, and reject its clients from now on.
    #[command(alias = "delete")]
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
        Action::List { tombstones } => {
            let listed = list(&client, "").await.map_err(needing_root)?;
            let printer = Printer::new(common, Format::Table);
            return match tombstones {
                true => listing::tombstones(&printer, &listed.tombstones),
                false => listing::keyspaces(&printer, &listed.keyspaces),
            };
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
        Action::Activate {
            keyspace,
            force: _,
            min_revision,
        } => moving::activate(&client, &keyspace.name, min_revision.unwrap_or(0)).await,
        Action::Restore(args) => return restore::run(args, common).await.map_err(needing_root),
        Action::Import(args) => import::run(args, common).await,
        Action::Export(args) => return export::run(args, common).await.map_err(needing_root),
        Action::Suspend(Named { name }) => set_suspended(&client, &name, true).await.map(drop),
        Action::Resume { keyspace, force } => resume(&client, &keyspace.name, force).await,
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

/// Returns a saved context's client and URLs. A context without a user gets the current login.
fn client_of(context: &str, common: &Common) -> Result<(Client, Vec<String>), Failure> {
    let mut other = Contexts::read()?.get(context)?.over(common)?;
    other.login.login = other.login.login.or_else(|| common.login.login.clone());
    let has_tls = other.tls.client()?.is_some();
    let urls = other.endpoints.0.iter().map(|it| it.url_or(has_tls));
    Ok((Client::new(&other)?, urls.collect()))
}

fn explain(status: Status) -> Status {
    match status.code() {
        Code::Unimplemented => Status::failed_precondition(
            "this server does not support keyspaces. They need Quorate 0.1.1 or later",
        ),
        _ => status,
    }
}

pub async fn list(client: &Client, name: &str) -> Result<pb::ListResponse, Failure> {
    let request = pb::ListRequest {
        name: name.to_owned(),
        credentials: false,
    };
    list_with(client, request).await
}

async fn list_with(client: &Client, request: pb::ListRequest) -> Result<pb::ListResponse, Failure> {
    let call = async |channel| {
        api::keyspaces(channel)
            .list(request.clone())
            .await
            .map_err(explain)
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

/// Suspends or resumes a keyspace, and returns its previous state.
async fn set_suspended(
    client: &Client,
    name: &str,
    suspended: bool,
) -> Result<pb::Keyspace, Failure> {
    let keyspace = find(client, name).await?;
    require_active(&keyspace)?;
    let settings = pb::Settings {
        suspended,
        ..keyspace.settings.clone().unwrap_or_default()
    };
    save(client, name.to_owned(), keyspace.generation, settings).await?;
    Ok(keyspace)
}

async fn resume(client: &Client, name: &str, is_forced: bool) -> Result<(), Failure> {
    let keyspace = find(client, name).await?;
    if is_forced && keyspace.restoring.is_some() {
        restore::record(client, &keyspace, None, 0).await?;
    } else {
        require_whole(&keyspace)
            .map_err(|failure| failure.and("To serve its keys as they are, add --force"))?;
    }
    set_suspended(client, name, false).await.map(drop)
}

/// Fails if a restore has changed only some of the keys.
fn require_whole(keyspace: &pb::Keyspace) -> Result<(), Failure> {
    let Some(restoring) = &keyspace.restoring else {
        return Ok(());
    };
    Err(Failure::refused(format!(
        "keyspace {} is being restored to revision {}. Repeat `quorate keyspace restore` to finish that.",
        keyspace.name, restoring.revision
    )))
}

fn require_active(keyspace: &pb::Keyspace) -> Result<(), Failure> {
    let why = match keyspace.stage() {
        pb::Stage::Active => return Ok(()),
        pb::Stage::Filling if keyspace.move_id == import::IMPORT_ID => {
            "is being imported. Finish `quorate keyspace import` first"
        }
        pb::Stage::Filling | pb::Stage::Frozen => {
            "is moving. Finish the move with `quorate keyspace move` first"
        }
        pb::Stage::Moved => "has moved. Use the cluster that it has moved to",
    };
    Err(Failure::refused(format!(
        "keyspace {} {why}.",
        keyspace.name
    )))
}

fn warn_of_partitions(keyspace: &pb::Keyspace) {
    if let Some(routes) = keyspace
        .routes
        .as_ref()
        .filter(|it| it.partitions.len() > 1)
    {
        eprintln!(
            "This covers only the partition {:?}. Repeat it in the clusters of the others.",
            routes.partition
        );
    }
}

/// Returns the prefix under which root sees the keys of a keyspace.
fn stored_prefix(name: &str) -> String {
    format!("keyspaces/{name}/")
}

/// Applies `change` to a keyspace's settings. Fails if they were modified concurrently.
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
    let call = rpc!(keyspaces.remove(request));
    client.write("removing the keyspace", call).await.map(drop)
}
