//! `quorate lock` and `quorate elect`: acquire a lock or leadership, and hold it with a lease.
//!
//! Both commands campaign in an election. A lock is an election whose value is empty.

use clap::Args;
use quorate_api::client as api;
use quorate_api::v3electionpb::{CampaignRequest, LeaderKey, LeaderRequest};
use serde_json::Map;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::time::Duration;
use tokio::time::timeout;

use super::lease::{Held, RETRY_PAUSE, revoke};
use crate::client::{Client, rpc};
use crate::failure::Failure;
use crate::input::parse_ttl;
use crate::interrupt::stop_signals;
use crate::options::{Common, Format};
use crate::output::{Printer, escaped, key_value, put_bytes};

/// How often the holder checks that its key still exists.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Options of `lock`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate lock deploy -- ./deploy.sh --all    hold the lock while a command runs
  quorate lock deploy                         hold the lock until Ctrl-C

Waiters acquire the lock in order of arrival. Without --timeout, the wait has no limit. The exit \
code is that of COMMAND.

COMMAND is killed if the lease cannot be renewed in time or the key $QUORATE_LOCK_KEY is deleted. \
Its child processes are not killed. If quorate itself is paused or killed, COMMAND keeps running \
without the lock. To guard against that, pass $QUORATE_LOCK_REVISION to the protected resource as \
a fencing token. It increases with each holder.")]
pub struct LockArgs {
    #[command(flatten)]
    queue: Queue,
    /// The command to run while the lock is held. Put -- before it if it has options.
    command: Vec<OsString>,
}

/// Options of `elect`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate elect primary 10.0.0.7    campaign with this value until Ctrl-C
  quorate elect primary --listen    print the value of each new leader")]
pub struct ElectArgs {
    #[command(flatten)]
    queue: Queue,
    /// The value to publish while this process is the leader.
    #[arg(required_unless_present = "listen")]
    value: Option<String>,
    /// Observe the election without campaigning.
    #[arg(long, short, conflicts_with_all = ["value", "ttl"])]
    listen: bool,
}

#[derive(Args, Debug)]
struct Queue {
    /// The name of the lock or election. Its keys have the prefix NAME/.
    name: String,
    /// The lease TTL. If this process dies, the next waiter takes over within this time.
    #[arg(long, value_name = "SECONDS", value_parser = parse_ttl, default_value_t = 10)]
    ttl: i64,
}

impl Queue {
    /// Returns a client of the lock's partition, because its lease and its keys must be in the same
    /// one.
    async fn client(&self, common: &Common) -> Result<Client, Failure> {
        Client::new(common)?
            .for_key(format!("{}/", self.name).as_bytes())
            .await
    }
}

pub async fn lock(args: LockArgs, common: &Common) -> Result<(), Failure> {
    hold(&args.queue, String::new(), &args.command, common).await
}

pub async fn elect(args: ElectArgs, common: &Common) -> Result<(), Failure> {
    if let Some(value) = args.value {
        return hold(&args.queue, value, &[], common).await;
    }
    let client = args.queue.client(common).await?;
    let printer = Printer::endless(common)?;
    let what = args.queue.name;
    let mut last = None;
    loop {
        let name = what.clone().into();
        let request = LeaderRequest { name };
        let open = rpc!(election.observe(api::requiring_leader(request.clone())));
        let (mut leaders, _channel) = client.api.open(open).await.map_err(client.explain(&what))?;
        loop {
            match leaders.message().await {
                Ok(Some(leader)) if leader.kv == last => {}
                Ok(Some(leader)) => {
                    let kv = last.insert(leader.kv.unwrap_or_default());
                    printer.records(&[], vec![vec![escaped(&kv.value)]], &key_value(kv, false))?;
                }
                Err(status) if !is_transient(&status) => return Err(client.refusal(&what, &status)),
                Ok(None) | Err(_) => break,
            }
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn hold(
    queue: &Queue,
    value: String,
    command: &[OsString],
    common: &Common,
) -> Result<(), Failure> {
    let (client, printer) = (queue.client(common).await?, Printer::endless(common)?);
    let stop = stop_signals()?;
    let lease = Held::grant(&client, queue.ttl).await?;
    let work = async {
        let request = CampaignRequest {
            name: queue.name.clone().into(),
            lease: lease.id,
            value: value.into(),
        };
        let limit = common.timeout.unwrap_or(Duration::MAX);
        let claim = timeout(limit, campaign(&client, &queue.name, request)).await;
        let late = |_| {
            Failure::refused(format!(
                "{0}: not acquired within {limit:?}. Every older key under {0}/ counts as a \
                 holder. Raise --timeout, or omit it to wait indefinitely.",
                queue.name
            ))
        };
        let claim = claim.map_err(late)??;
        tokio::select! {
            result = run(command, &claim, &printer) => result,
            lost = deleted(&client, &claim) => Err(lost),
        }
    };
    let result = tokio::select! {
        result = work => result,
        lost = lease.keep_alive(&client) => return Err(lost),
        () = stop => match command {
            [] => Ok(()),
            _ => Err(Failure::refused("interrupted before the command finished")),
        },
    };
    // If the revocation fails, the lease expires anyway.
    let _ = revoke(&client, lease.id).await;
    result
}

/// Runs the command. Without a command, prints the holder's key and never returns.
async fn run(command: &[OsString], claim: &LeaderKey, printer: &Printer) -> Result<(), Failure> {
    let Some((program, args)) = command.split_first() else {
        let mut json = Map::from_iter([("revision".to_owned(), claim.rev.into())]);
        put_bytes(&mut json, "key", &claim.key);
        match printer.format() {
            Format::Json => printer.json(&json.into())?,
            Format::Simple | Format::Table => printer.bytes_line(&claim.key)?,
        }
        return std::future::pending().await;
    };
    let (mut child, program) = (tokio::process::Command::new(program), program.display());
    child
        .env("QUORATE_LOCK_KEY", OsStr::from_bytes(&claim.key))
        .env("QUORATE_LOCK_REVISION", claim.rev.to_string());
    match child.args(args).kill_on_drop(true).status().await {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => {
            let code = status.code().and_then(|code| code.try_into().ok());
            Err(Failure::Child(
                code.unwrap_or(1),
                format!("{program} failed ({status})"),
            ))
        }
        Err(error) => Err(Failure::usage(format!("cannot start {program}: {error}"))),
    }
}

/// Returns when the holder's key is deleted. Read errors are ignored, because the lease renewal
/// detects an unreachable cluster.
async fn deleted(client: &Client, claim: &LeaderKey) -> Failure {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if let Ok(None) = client.api.get(&claim.key).await {
            let what = escaped(&claim.key);
            return Failure::refused(format!(
                "key {what} was deleted, so this process is no longer the holder."
            ));
        }
    }
}

/// Waits until the election is won. Retrying after a transient error is safe with the same lease.
async fn campaign(
    client: &Client,
    what: &str,
    request: CampaignRequest,
) -> Result<LeaderKey, Failure> {
    loop {
        match api::election(client.connect(what).await?)
            .campaign(request.clone())
            .await
        {
            Ok(answer) => return Ok(answer.into_inner().leader.unwrap_or_default()),
            Err(status) if is_transient(&status) => tokio::time::sleep(RETRY_PAUSE).await,
            Err(status) => return Err(client.refusal(what, &status)),
        }
    }
}

/// Returns whether an error is transient. This checks the message, because the Election service
/// uses one status code for all errors.
fn is_transient(status: &tonic::Status) -> bool {
    let passing = [
        "leader",
        "timed out",
        "server stopped",
        "too many requests",
        "auth token",
    ];
    let text = status.message();
    !text.contains("etcdserver: ") || passing.iter().any(|part| text.contains(part))
}
