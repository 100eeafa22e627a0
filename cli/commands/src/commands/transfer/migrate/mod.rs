//! `quorate migrate`: copies a running etcd cluster into this cluster, and keeps the copy current.
//!
//! The command keeps no local state. Every run compares both clusters key by key, writes the
//! differences, and then watches the source from that revision. Leases are attached only by
//! `--finish`, so keys cannot expire in the target during the migration.

mod copy;
mod space;
mod store;

use clap::Args;
use quorate_api::client::Scan;
use quorate_api::etcdserverpb as pb;
use quorate_api::mvccpb::KeyValue;
use quorate_api::mvccpb::event::EventType;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use crate::client::endpoints::Endpoints;
use crate::client::login::LoginArgs;
use crate::client::remedy::Flags;
use crate::client::security::TlsArgs;
use crate::client::{Client, rpc};
use crate::failure::Failure;
use crate::input::revisions::LongRevisions;
use crate::options::{Common, Format};
use crate::output::{Printer, progress};
use copy::Replica;
use store::{ALL, Store};

/// The pause before a broken watch of the source is reopened.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// How often pending writes are flushed and progress is reported.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Options of `migrate`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate migrate --from old:2379             copy, then follow until Ctrl-C
  quorate migrate --from old:2379 --finish    after you stop the old clients

The source is never modified. The target (--endpoints) must be empty at the start, and no other \
client may write to it before --finish. You can interrupt and repeat either command at any time.

Keys, values and leases are copied. They get new revisions above those of the source, and \
--finish compacts the target, so that watchers list again. To preserve revisions, history and users, restore an etcd snapshot instead. See \
`quorate snapshot --help`.")]
pub struct MigrateArgs {
    /// Comma-separated endpoints of the source cluster.
    #[arg(long, value_name = "LIST", value_parser = Endpoints::parse)]
    from: Endpoints,
    /// Compare the clusters a last time, attach the leases and complete the migration.
    #[arg(long)]
    finish: bool,
    #[command(flatten)]
    long: LongRevisions,
    /// The user name and password for the source.
    #[arg(
        long,
        value_name = "NAME:PASSWORD",
        env = "QUORATE_FROM_USER",
        hide_env_values = true
    )]
    from_user: Option<String>,
    /// The CA bundle that verifies the source's certificates.
    #[arg(long, value_name = "FILE")]
    from_cacert: Option<PathBuf>,
    /// The client certificate for the source.
    #[arg(long, value_name = "FILE", requires = "from_key")]
    from_cert: Option<PathBuf>,
    /// The private key for --from-cert.
    #[arg(long, value_name = "FILE", requires = "from_cert")]
    from_key: Option<PathBuf>,
}

pub async fn run(args: MigrateArgs, common: &Common) -> Result<(), Failure> {
    if let Some(user) = &args.from_user {
        if !user.contains(':') {
            // The password in the environment is the target's, and must not go to the source.
            return Err(Failure::usage(
                "--from-user has no password. Use --from-user NAME:PASSWORD.",
            ));
        }
        eprintln!("quorate migrate: users and roles are not copied. Create them in the target.");
    }
    let from = Common {
        endpoints: args.from,
        login: LoginArgs {
            login: args.from_user,
        },
        tls: TlsArgs::of_files(args.from_cacert, args.from_cert, args.from_key),
        ..common.clone()
    };
    let printer = Printer::endless(common)?;
    loop {
        let source = Store::connect("the source", Client::new(&from)?)
            .await
            .map_err(about_source)?;
        source.client.require_current("the source").await?;
        let target = Store::connect("the target", Client::new(common)?).await?;
        let mut copy = Replica::claim(target, &source, args.long).await?;
        let revision = copy.source_revision;
        copy.overtake().await?;
        let (keys, leases) = mirror(&source, &mut copy).await?;
        report(&printer, "copied", revision, &format!("{keys} keys"))?;
        if args.finish {
            finish(&source, copy, leases).await?;
            let remark = "start the clients on the target";
            return report(&printer, "finished", revision, remark);
        }
        follow(&source, &mut copy, &printer).await?;
        eprintln!("quorate migrate: the watch on the source closed. Comparing the clusters again.");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Makes the remedy of a client error name the source's flags instead of the target's.
fn about_source(failure: Failure) -> Failure {
    failure.with_flags(Flags {
        endpoints: "--from",
        login: "--from-user NAME:PASSWORD",
    })
}

fn report(printer: &Printer, state: &str, revision: i64, remark: &str) -> Result<(), Failure> {
    match printer.format() {
        Format::Json => {
            printer.json(&json!({"state": state, "revision": revision, "remark": remark}))
        }
        Format::Table | Format::Simple => {
            printer.line(format!("{state} at revision {revision}: {remark}"))
        }
    }
}

/// The keys that the target had before the comparison. Only keys up to the last one read change.
struct Present {
    scan: Scan,
    revision: i64,
    last: Vec<u8>,
}

impl Present {
    async fn new(copy: &Replica) -> Result<Self, Failure> {
        Self::after(copy, Vec::new()).await
    }

    async fn after(copy: &Replica, last: Vec<u8>) -> Result<Self, Failure> {
        let revision = copy.revision();
        let scan = copy.target.scan(&last, revision).await?;
        Ok(Self {
            scan,
            revision,
            last,
        })
    }

    async fn next(&mut self, copy: &Replica) -> Result<Option<KeyValue>, Failure> {
        if copy.compacted > self.revision {
            *self = Self::after(copy, std::mem::take(&mut self.last)).await?;
        }
        let next = copy.target.next(&mut self.scan).await?;
        if let Some(kv) = &next {
            self.last = kv.key.to_vec();
        }
        Ok(next)
    }
}

/// Makes the target equal to the source at `copy.source_revision`. Returns the number of keys, and
/// the puts that would attach their leases.
async fn mirror(source: &Store, copy: &mut Replica) -> Result<(u64, Vec<pb::PutRequest>), Failure> {
    let mut wanted = source.scan(b"", copy.source_revision).await?;
    let mut present = Present::new(copy).await?;
    let mut keys = 0;
    let mut leases = Vec::new();
    let total = match progress::is_shown() {
        true => source.checked(wanted.count().await)?.cast_unsigned(),
        false => 0,
    };
    let bar = progress::keys("Copying", total);
    let mut ours = present.next(copy).await?;
    loop {
        let theirs = source.next(&mut wanted).await?;
        while let Some(gone) =
            ours.take_if(|ours| theirs.as_ref().is_none_or(|it| ours.key < it.key))
        {
            copy.set(gone.key, None).await?;
            ours = present.next(copy).await?;
        }
        let Some(theirs) = theirs else { break };
        let same = ours.take_if(|ours| ours.key == theirs.key);
        if same.is_some() {
            ours = present.next(copy).await?;
        }
        if theirs.lease != 0 {
            // Copy the key, because a slice would keep its entire page in memory.
            let key = theirs.key.to_vec().into();
            let lease = theirs.lease;
            leases.push(pb::PutRequest {
                key,
                lease,
                ignore_value: true,
                ..Default::default()
            });
        }
        // A target key with a lease is left from an interrupted `--finish`, and is rewritten
        // without it.
        if same.is_none_or(|ours| ours.value != theirs.value || ours.lease != 0) {
            copy.set(theirs.key, Some(theirs.value)).await?;
        }
        keys += 1;
        bar.inc(1);
    }
    copy.flush().await?;
    Ok((keys, leases))
}

/// Watches the source and applies its changes to the target, until the watch closes.
async fn follow(source: &Store, copy: &mut Replica, printer: &Printer) -> Result<(), Failure> {
    let create = pb::WatchCreateRequest {
        key: ALL,
        range_end: ALL,
        start_revision: copy.source_revision + 1,
        ..Default::default()
    };
    // Do not resume the watch, because the source may come back from a restore with other data.
    let once = source.client.api.clone().without_retries();
    let Ok(mut watch) = once.watch(create).await else {
        return Ok(());
    };
    let mut ticks = tokio::time::interval(REPORT_INTERVAL);
    let mut told = None;
    loop {
        let events = tokio::select! {
            events = watch.next() => events,
            _ = ticks.tick() => {
                copy.flush().await?;
                let revision = copy.source_revision;
                let behind = source.revision().await? - revision;
                match behind {
                    _ if told.replace((revision, behind)) == Some((revision, behind)) => {}
                    0 => report(printer, "equal", revision, "ready for --finish")?,
                    _ => report(printer, "following", revision, &format!("{behind} behind"))?,
                }
                continue;
            }
        };
        let Ok(events) = events else { return Ok(()) };
        for event in events {
            let is_put = event.r#type() == EventType::Put;
            let kv = event.kv.unwrap_or_default();
            copy.source_revision = kv.mod_revision;
            copy.set(kv.key, is_put.then_some(kv.value)).await?;
        }
    }
}

async fn finish(
    source: &Store,
    mut copy: Replica,
    leased: Vec<pb::PutRequest>,
) -> Result<(), Failure> {
    let request = || quorate_api::client::requiring_leader(pb::LeaseLeasesRequest {});
    let list = rpc!(lease.lease_leases(request()));
    let listed = source.call(list).await?.leases;
    let mut leases: BTreeMap<i64, Vec<_>> = listed.iter().map(|it| (it.id, Vec::new())).collect();
    for put in leased {
        leases.entry(put.lease).or_default().push(put);
    }
    let bar = progress::items("Attaching", "leases", leases.len() as u64);
    for (id, puts) in bar.wrap_iter(leases.into_iter()) {
        let request = pb::LeaseTimeToLiveRequest { id, keys: false };
        let call = rpc!(lease.lease_time_to_live(request));
        let ttl = source.call(call).await?.granted_ttl;
        copy.attach(id, ttl, puts).await?;
    }

    // A switch can have fenced the source during the copy.
    source.client.require_current("the source").await?;
    let revision = copy.source_revision;
    match source.revision().await? {
        now if now == revision => {
            if let Some(why) = copy.compact().await? {
                eprintln!(
                    "Warning: the target cannot continue the source's revisions, because {why}. A \
                     client that resumes a watch will miss changes without an error. Restart every \
                     program that has seen a revision, including Kubernetes controllers and \
                     kubelets. To keep the revisions, restore a snapshot instead. `quorate \
                     snapshot export --format etcd` writes one for etcd."
                );
            }
            copy.release().await
        }
        now => Err(Failure::refused(format!(
            "the source advanced from revision {revision} to {now} during the copy, so the \
             migration is not finished.\n\
             Stop its clients, wait for their short leases to expire, and run the command again."
        ))),
    }
}
