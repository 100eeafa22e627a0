//! `quorate lock` and `quorate elect`: acquire a lock or leadership, and hold it with a lease.
//!
//! Both commands campaign in an election. A lock is an election whose value is empty.

mod group;
pub mod guard;
mod supervise;
mod terminal;

use clap::Args;
use futures_util::TryFutureExt as _;
use quorate_api::client::Lock;
use rustix::process::Signal;
use serde_json::Map;
use std::convert::Infallible;
use std::ffi::OsString;
use std::io::{IsTerminal as _, Write as _};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

use crate::client::Client;
use crate::failure::Failure;
use crate::input::parse_ttl;
use crate::options::{Common, Format, TIMEOUT_DEFAULT};
use crate::output::text::printable;
use crate::output::{Printer, escaped, key_value, put_bytes, shown};
use crate::signals::Signals;

/// How long a wait lasts before its cause is shown.
const SILENT_WAIT: Duration = Duration::from_secs(2);

/// Options of `lock`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate lock deploy -- ./deploy.sh --all    hold the lock while a command runs
  quorate lock deploy                         hold the lock until Ctrl-C

Waiters acquire the lock in order of arrival. --timeout limits the wait, which otherwise has no \
limit. A waiter fails if it cannot reach a quorum for --ttl.

COMMAND runs in its own process group, which receives the signals that are sent to quorate. The \
lock is released when every process of the group has exited. The exit code is that of COMMAND, or \
128 plus the number of the signal that ended it.

If the lease cannot be renewed, the group gets SIGTERM, and then SIGKILL before the lease can \
expire. It gets SIGKILL at once if the key $QUORATE_LOCK_KEY is deleted or quorate is killed. A \
paused machine can still wake up without the lock. To guard against that, pass \
$QUORATE_LOCK_REVISION to the protected resource as a fencing token. It increases with each holder.")]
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
    /// one. `--timeout` limits the wait for the lock, so it does not shorten a request.
    async fn client(&self, common: &Common) -> Result<Client, Failure> {
        let timeout = common.client_timeout().max(TIMEOUT_DEFAULT);
        let client = Client::of(&Client::new(common)?.api.with_timeout(timeout));
        client.for_key(format!("{}/", self.name).as_bytes()).await
    }
}

pub async fn lock(args: LockArgs, common: &Common) -> Result<(), Failure> {
    let line = Vec::from_iter(std::env::args_os());
    if !line.ends_with(&args.command) {
        note("warning: options after COMMAND were not passed to it. Put -- before COMMAND.");
    }
    hold(&args.queue, String::new(), &args.command, common).await
}

pub async fn elect(args: ElectArgs, common: &Common) -> Result<(), Failure> {
    if let Some(value) = args.value {
        return hold(&args.queue, value, &[], common).await;
    }
    let client = args.queue.client(common).await?;
    let printer = Printer::endless(common)?;
    let name = &args.queue.name;
    let mut observer = client.api.observe(name);
    loop {
        let leader = observer.next().await.map_err(client.explain(name))?;
        let row = vec![escaped(&leader.value)];
        printer.records(&[], vec![row], &key_value(&leader, false))?;
    }
}

async fn hold(
    queue: &Queue,
    value: String,
    command: &[OsString],
    common: &Common,
) -> Result<(), Failure> {
    let wait = Wait::start(&queue.name, common.timeout);
    let client = wait.limit(queue.client(common)).await?;
    let printer = Printer::endless(common)?;
    let mut signals = match command {
        [] => Signals::stop()?,
        _ => Signals::listen_unless_ignored(&supervise::ENDING)?,
    };
    let interrupted = |signal: Signal| {
        let message = "interrupted before the command started".to_owned();
        match signal {
            _ if command.is_empty() => Ok(()),
            Signal::INT => Err(Failure::Interrupted(message)),
            _ => Err(Failure::Refused(message)),
        }
    };
    let explain = client.explain(&queue.name);
    let ttl = Duration::from_secs(queue.ttl.unsigned_abs());
    let session = tokio::select! {
        session = wait.limit(client.api.session(ttl).map_err(&explain)) => session?,
        signal = signals.next() => return interrupted(signal),
    };
    let lease = session.lease();
    let campaign = session.campaign(&queue.name, value).map_err(&explain);
    let acquired = tokio::select! {
        biased;
        signal = signals.next() => Err(interrupted(signal)),
        lock = wait.limit(campaign) => lock.map_err(Err),
        never = name_holder(&client, &queue.name) => match never {},
    };
    let result = match &acquired {
        Err(result) => result.clone(),
        Ok(lock) if command.is_empty() => tokio::select! {
            Err(failure) = async { print(lock, &printer) } => Err(failure),
            error = lock.lost() => Err(explain(error)),
            _ = signals.next() => Ok(()),
        },
        Ok(lock) => supervise::run(command, lock, &mut signals, &explain).await,
    };
    let client = client.api.clone().with_timeout(TIMEOUT_DEFAULT);
    if let Err(error) = client.revoke_lease(lease).await {
        note(&format!(
            "warning: lease {lease:x} was not revoked, so the next waiter may wait up to {ttl:?} \
             longer: {error}"
        ));
    }
    result
}

/// The time that `--timeout` allows for acquiring a lock.
struct Wait<'a> {
    name: &'a str,
    start: Instant,
    limit: Duration,
}

impl<'a> Wait<'a> {
    fn start(name: &'a str, limit: Option<Duration>) -> Self {
        Self {
            name,
            start: Instant::now(),
            limit: limit.unwrap_or(Duration::MAX),
        }
    }

    async fn limit<T>(&self, step: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        let Self { name, start, limit } = self;
        let result = timeout(limit.saturating_sub(start.elapsed()), step).await;
        result.unwrap_or_else(|_| {
            Err(Failure::refused(format!(
                "{name}: not acquired within {limit:?}. Every older key under {name}/ counts as a \
                 holder. Raise --timeout, or omit it to wait indefinitely."
            )))
        })
    }
}

/// Tells a person at a terminal which key a long wait is for.
async fn name_holder(client: &Client, name: &str) -> Infallible {
    if std::io::stderr().is_terminal() {
        sleep(SILENT_WAIT).await;
        if let Ok(Some(holder)) = client.api.leader(name).await {
            let remark = match holder.lease {
                0 => ". It has no lease, so it is probably an ordinary key. Use another name",
                _ => "",
            };
            note(&format!(
                "waiting for the holder {}{remark}.",
                shown(&holder.key)
            ));
        }
    }
    std::future::pending().await
}

/// Prints the holder's key.
fn print(lock: &Lock, printer: &Printer) -> Result<(), Failure> {
    let mut json = Map::from_iter([("revision".to_owned(), lock.token().into())]);
    put_bytes(&mut json, "key", lock.key());
    match printer.format() {
        Format::Json => printer.json(&json.into()),
        Format::Simple | Format::Table => printer.bytes_line(lock.key()),
    }
}

/// Prints a line to standard error. It does not panic if the terminal has closed, because the
/// command must still be supervised.
fn note(text: &str) {
    _ = writeln!(std::io::stderr(), "quorate lock: {}", printable(text));
}
