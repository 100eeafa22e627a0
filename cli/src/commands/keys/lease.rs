//! `quorate lease`: grants, renews, inspects and revokes leases.

use clap::{Args, Subcommand};
use quorate_api::client as api;
use quorate_api::etcdserverpb as pb;
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::client::{Client, rpc};
use crate::failure::Failure;
use crate::input::{parse_lease, parse_ttl};
use crate::options::{Common, Format};
use crate::output::{Printer, escaped};

/// The pause before a failed renewal, campaign or observation is repeated.
pub const RETRY_PAUSE: Duration = Duration::from_millis(100);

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

/// A granted or renewed lease. It lasts at least `ttl` from `asked`, when the request was sent.
#[derive(Clone, Copy)]
pub struct Held {
    pub id: i64,
    ttl: Duration,
    asked: Instant,
}

impl Held {
    pub async fn grant(client: &Client, ttl: i64) -> Result<Self, Failure> {
        let (asked, request) = (Instant::now(), pb::LeaseGrantRequest { id: 0, ttl });
        let call = rpc!(lease.lease_grant(request));
        let granted = client.write("granting a lease", call).await?;
        Ok(Self::new(granted.id, granted.ttl, asked))
    }

    fn new(id: i64, ttl: i64, asked: Instant) -> Self {
        let ttl = Duration::from_secs(ttl.clamp(0, 1 << 34).cast_unsigned());
        Self { id, ttl, asked }
    }

    /// Renews a lease once. Returns `None` if it has expired or was revoked.
    async fn renew(client: &Client, id: i64) -> Result<Option<Self>, Failure> {
        let call = async |channel| {
            let asked = Instant::now();
            let once = tokio_stream::once(pb::LeaseKeepAliveRequest { id });
            let response = api::lease(channel).lease_keep_alive(once).await?;
            let answer = response.into_inner().message().await?;
            let ttl = answer.map_or(0, |answer| answer.ttl);
            let held = (ttl > 0).then(|| Self::new(id, ttl, asked));
            Ok(tonic::Response::new(held))
        };
        client.read(&name(id), call).await
    }

    /// Renews the lease repeatedly, and returns as soon as it may have expired or was revoked.
    pub async fn keep_alive(mut self, client: &Client) -> Failure {
        loop {
            sleep_until(self.asked + self.ttl / 3).await;
            match timeout_at(self.asked + self.ttl, Self::renew(client, self.id)).await {
                Ok(Ok(Some(renewed))) => self = renewed,
                Ok(Ok(None)) => return ended(self.id),
                Ok(Err(_)) => {
                    sleep_until((Instant::now() + RETRY_PAUSE).min(self.asked + self.ttl)).await
                }
                Err(_) => {
                    return Failure::refused(format!(
                        "{} could not be renewed within its TTL and may have expired. Check \
                         `quorate endpoint-health`.",
                        name(self.id)
                    ));
                }
            }
        }
    }
}

pub async fn revoke(client: &Client, id: i64) -> Result<(), Failure> {
    let call = rpc!(lease.lease_revoke(pb::LeaseRevokeRequest { id }));
    client.write(&name(id), call).await.map(drop)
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
            let held = Held::grant(&client, ttl).await?;
            let id = format!("{:x}", held.id);
            let json = json!({"id": id, "ttl": held.ttl.as_secs()});
            printer.records(&["ID"], vec![vec![id]], &json)
        }
        Verb::KeepAlive {
            lease: Named { id },
            once,
        } => {
            let held = Held::renew(&client, id).await?.ok_or_else(|| ended(id))?;
            printer.done()?;
            if once {
                Ok(())
            } else {
                Err(held.keep_alive(&client).await)
            }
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
            let call = rpc!(lease.lease_leases(pb::LeaseLeasesRequest {}));
            let all = client.read("leases", call).await?.leases;
            let ids = Vec::from_iter(all.iter().map(|lease| format!("{:x}", lease.id)));
            printer.names("leases", &ids)
        }
        Verb::Revoke(Named { id }) => revoke(&client, id).await.and_then(|()| printer.done()),
    }
}
