//! `quorate lease`: grants, renews, inspects and revokes leases.

use clap::{Args, Subcommand};
use quorate_api::client::{Kind, Lease, requiring_leader};
use quorate_api::etcdserverpb as pb;
use serde_json::json;
use std::time::Duration;

use crate::client::{Client, rpc};
use crate::failure::Failure;
use crate::input::{parse_lease, parse_ttl};
use crate::options::{Common, Format};
use crate::output::{Printer, escaped};

/// Options of `lease`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  id=$(quorate lease grant 30)
  quorate put worker/7 alive --lease $id    the key expires with the lease
  quorate lease keep-alive $id              renew the lease until Ctrl-C
  quorate lease show $id")]
pub struct LeaseArgs {
    #[command(subcommand)]
    verb: Verb,
    /// In a keyspace with partitions, use the partition that stores this key.
    #[arg(long, global = true, value_name = "KEY")]
    for_key: Option<std::ffi::OsString>,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Grant a lease and print its ID.
    Grant {
        /// The time to live (TTL), in seconds or as a duration such as 5m.
        #[arg(value_name = "SECONDS", value_parser = parse_ttl)]
        ttl: i64,
    },
    /// Renew a lease until interrupted. Fails if the lease expires or is revoked.
    KeepAlive {
        #[command(flatten)]
        lease: Named,
        /// Renew the lease once and exit.
        #[arg(long)]
        once: bool,
    },
    /// Show a lease's remaining TTL and its keys.
    #[command(visible_alias = "timetolive")]
    Show(Named),
    /// List all leases.
    List,
    /// Revoke a lease and delete its keys.
    Revoke(Named),
}

#[derive(Args, Debug)]
struct Named {
    /// The lease ID, in hexadecimal.
    #[arg(value_parser = parse_lease)]
    id: i64,
}

pub async fn grant(client: &Client, ttl: i64) -> Result<Lease, Failure> {
    let granted = client
        .api
        .grant_lease(Duration::from_secs(ttl.unsigned_abs()));
    granted.await.map_err(client.explain("granting a lease"))
}

fn name(id: i64) -> String {
    format!("lease {id:x}")
}

fn ended(id: i64) -> Failure {
    Failure::refused(format!(
        "{} has expired, was revoked or never existed. `quorate lease list` shows the active \
         leases.",
        name(id)
    ))
}

pub async fn run(args: LeaseArgs, common: &Common) -> Result<(), Failure> {
    let client = match &args.for_key {
        Some(key) => Client::new(common)?.for_key(key.as_encoded_bytes()).await?,
        None => Client::new(common)?,
    };
    let printer = Printer::new(common, Format::Simple);
    match args.verb {
        Verb::Grant { ttl } => {
            let lease = grant(&client, ttl).await?;
            let id = format!("{:x}", lease.id());
            let json = json!({"id": id, "ttl": lease.ttl().as_secs()});
            printer.records(&["ID"], vec![vec![id]], &json)
        }
        Verb::KeepAlive {
            lease: Named { id },
            once,
        } => {
            let lease = match client.api.renew_lease(id).await {
                Err(error) if error.kind() == Kind::LeaseNotFound => return Err(ended(id)),
                renewed => renewed.map_err(client.explain(&name(id)))?,
            };
            printer.done()?;
            if once {
                return Ok(());
            }
            let loss = client.api.keep_lease_alive(lease, drop).await;
            Err(client.explain("renewing")(loss))
        }
        Verb::Show(Named { id }) => {
            let request = pb::LeaseTimeToLiveRequest { id, keys: true };
            let call = rpc!(lease.lease_time_to_live(request));
            let found = client.read(&name(id), call).await?;
            if found.ttl < 0 {
                return Err(ended(id));
            }
            let keys: Vec<String> = found.keys.iter().map(|key| escaped(key)).collect();
            let row = vec![
                found.ttl.to_string(),
                found.granted_ttl.to_string(),
                keys.join(" "),
            ];
            let json = json!({"remaining": found.ttl, "ttl": found.granted_ttl, "keys": keys});
            let heading = ["REMAINING", "TTL", "KEYS"];
            Printer::new(common, Format::Table).records(&heading, vec![row], &json)
        }
        Verb::List => {
            // A member lists its own state, which is old if it is cut off.
            let call = rpc!(lease.lease_leases(requiring_leader(pb::LeaseLeasesRequest {})));
            let all = client.read("leases", call).await?.leases;
            let ids = Vec::from_iter(all.iter().map(|lease| format!("{:x}", lease.id)));
            printer.names("leases", &ids)
        }
        Verb::Revoke(Named { id }) => {
            let call = rpc!(lease.lease_revoke(pb::LeaseRevokeRequest { id }));
            client.write(&name(id), call).await?;
            printer.done()
        }
    }
}
