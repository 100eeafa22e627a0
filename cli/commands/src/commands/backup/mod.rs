//! `quorate backup`: inspects, checks and restores an archive, and asks a cluster about its backup.

pub mod archive;
pub mod inspect;
pub mod snapshot;
pub mod standby;

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_api::backup::v1::{Health, KeepRequest, State, StatusRequest, WaitRequest};
use quorate_api::client::{self as api, Connection};
use quorate_api::moment::shown;
use serde_json::json;
use tonic::{Code, Status};

use crate::client::Client;
use crate::client::remedy::needing_root;
use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::text::printable;
use crate::output::{Printer, progress, size};
use inspect::{ChooseArgs, ListArgs, PruneArgs, VerifyArgs};

/// The default timeout of `backup wait`. It is long because the first full backup may be pending.
const WAIT_DEFAULT: Duration = Duration::from_mins(10);
const POLL: Duration = Duration::from_millis(100);
/// How often `backup status` polls while the backup's health is unknown. A poll can take 2 s.
const STATUS_POLLS_MAX: usize = 3;

/// Options of `backup`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate backup status                   show how far the cluster is archived
  quorate backup keep before-upgrade      upload a snapshot that never expires
  quorate backup list /mnt/backups/demo   show what can be restored
  quorate backup verify s3://backups/demo --backup-credentials s3.env
  quorate backup restore /mnt/backups/demo --at 15m --data-dir new

Members write the archive when they run with --backup-url. To restore only some keys, use `quorate \
revert --archive` or `quorate export --archive`. To save a single file, use `quorate snapshot save`.")]
pub struct BackupArgs {
    #[command(subcommand)]
    command: BackupCommand,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Show the health of a cluster's backup, and exit with 1 if it is not OK.
    Status,
    /// Wait until every acknowledged write can be restored.
    #[command(after_help = "The default --timeout is 10 minutes.")]
    Wait {
        /// Also upload a new base, such as after the last one was damaged.
        #[arg(long)]
        new_base: bool,
        /// First make this member's URL, key and retention the cluster's, even if that ends the
        /// encryption or returns to a retired key.
        #[arg(long)]
        accept_settings: bool,
    },
    /// Upload a snapshot that retention never deletes.
    Keep {
        /// The name of the snapshot. It is restored from the URL ARCHIVE/kept/NAME.
        name: String,
    },
    /// Show the timelines and kept snapshots of an archive.
    List(ListArgs),
    /// Check an archive by restoring it in $TMPDIR.
    Verify(VerifyArgs),
    /// Restore the data directory of one member of a new cluster.
    Restore(Box<snapshot::restore::RestoreArgs>),
    /// Make one of several competing timelines the one that restores use. It deletes nothing.
    Choose(ChooseArgs),
    /// Delete a timeline or a kept snapshot from an archive.
    Prune(PruneArgs),
}

pub async fn run(args: BackupArgs, common: &Common) -> Result<(), Failure> {
    let printer = Printer::new(common, Format::Table);
    match args.command {
        BackupCommand::List(args) => inspect::list(&args, &printer).await,
        BackupCommand::Verify(args) => inspect::verify(args, &printer).await,
        BackupCommand::Restore(args) => snapshot::restore::run(&args, common).await,
        BackupCommand::Choose(args) => inspect::choose(args).await,
        BackupCommand::Prune(args) => inspect::prune(args).await,
        BackupCommand::Status => status(common, &printer).await.map_err(needing_root),
        BackupCommand::Wait {
            new_base,
            accept_settings,
        } => {
            let request = WaitRequest {
                new_base,
                accept_settings,
            };
            wait(common, request, &printer).await.map_err(needing_root)
        }
        BackupCommand::Keep { name } => keep(common, name, &printer).await.map_err(needing_root),
    }
}

fn explain(status: Status) -> Status {
    match status.code() {
        Code::Unimplemented => Status::failed_precondition(
            "this is etcd or Quorate 0.1.0, which has no continuous backup. Use `quorate snapshot \
             save`",
        ),
        _ => status,
    }
}

async fn status(common: &Common, printer: &Printer) -> Result<(), Failure> {
    let client = Client::new(common)?;
    let call = async |channel: Connection| {
        let response = api::backup(channel).status(StatusRequest {}).await;
        response.map_err(explain)
    };
    let mut state = State::default();
    for _ in 0..STATUS_POLLS_MAX {
        state = client.read("reading the backup status", call).await?;
        // A follower that runs 0.1.1 lacks the leader's backup status, so ask the other endpoints.
        for endpoint in &client.endpoints().0 {
            if !state.uploads && (!state.from_leader || state.health() == Health::Unspecified) {
                let other = client.ask(endpoint, call).await;
                state = other.ok().filter(|it| it.uploads).unwrap_or(state);
            }
        }
        if state.url.is_empty() || state.health() != Health::Unspecified {
            break;
        }
        tokio::time::sleep(POLL).await;
    }
    if state.url.is_empty() {
        return Err(Failure::refused(
            "continuous backup is off. Set --backup-url, or spec.backup in the KvCluster.",
        ));
    }
    if !state.uploads && !state.from_leader {
        state.set_health(Health::Unspecified);
        "this follower does not know the health. Add the leader to --endpoints"
            .clone_into(&mut state.problem);
    }
    print(printer, &state)?;
    match state.health() {
        Health::Ok => Ok(()),
        Health::Unspecified if state.problem.is_empty() => Err(Failure::refused(
            "the member has not read the archive yet. Try again.",
        )),
        _ => Err(Failure::refused(format!("{}.", state.problem))),
    }
}

async fn wait(common: &Common, request: WaitRequest, printer: &Printer) -> Result<(), Failure> {
    const WHAT: &str = "waiting for the backup";
    let client = Client::new(common)?;
    let limit = common.timeout.unwrap_or(WAIT_DEFAULT);
    let spinner = progress::spinner("Waiting for the upload");
    let channel = client.connect(WHAT).await?;
    let response = tokio::time::timeout(limit, api::backup(channel).wait(request)).await;
    spinner.finish_and_clear();
    let response = response.map_err(|_| {
        Failure::refused(format!(
            "the writes were not archived within {limit:?}. See `quorate backup status`."
        ))
    })?;
    let state = response.map_err(|it| client.refusal(WHAT, &explain(it)))?;
    let state = state.into_inner();
    print(printer, &state)?;
    if !state.problem.is_empty() {
        eprintln!("Warning: {}.", printable(&state.problem));
    }
    match request.new_base && !state.from_leader {
        true => Err(Failure::refused(
            "this server does not support --new-base. Upgrade it.",
        )),
        false => Ok(()),
    }
}

async fn keep(common: &Common, name: String, printer: &Printer) -> Result<(), Failure> {
    const WHAT: &str = "keeping a snapshot";
    quorate_backup::check_kept_name(&name).map_err(|why| Failure::usage(format!("{why}.")))?;
    let client = Client::new(common)?;
    // The upload runs on one member, so every poll uses the same connection.
    let mut member = api::backup(client.connect(WHAT).await?);
    let token = RandomState::new().hash_one(&name);
    let request = KeepRequest { name, token };
    let mut bar = None;
    let kept = loop {
        let polled = tokio::time::timeout(common.client_timeout(), member.keep(request.clone()));
        let polled = polled.await.unwrap_or_else(|_| {
            let why = "the member did not respond. See `quorate backup list` for the result";
            Err(Status::unavailable(why))
        });
        let kept = polled
            .map_err(|it| client.refusal(WHAT, &explain(it)))?
            .into_inner();
        if kept.done {
            break kept;
        } else if kept.total_bytes > 0 {
            bar.get_or_insert_with(|| progress::bytes("Uploading", kept.total_bytes))
                .set_position(kept.uploaded_bytes);
        }
        tokio::time::sleep(POLL).await;
    };
    drop(bar);
    let json = json!({"url": kept.url, "revision": kept.revision, "bytes": kept.total_bytes});
    let bytes = size(kept.total_bytes.cast_signed());
    let row = vec![kept.url, kept.revision.to_string(), bytes];
    printer.records(&["KEPT", "REVISION", "SIZE"], vec![row], &json)
}

fn print(printer: &Printer, state: &State) -> Result<(), Failure> {
    let health = match state.health() {
        Health::Unspecified => "Unknown",
        Health::Ok => "OK",
        Health::NoBase => "NoBase",
        Health::Lagging => "Lagging",
        Health::Denied => "Denied",
        Health::Unreachable => "Unreachable",
        Health::Misconfigured => "Misconfigured",
    };
    let text = |field: &str| Some(field.to_owned()).filter(|text| !text.is_empty());
    let time = |unix_ms: u64| (unix_ms > 0 && state.base_unix_ms > 0).then(|| shown(unix_ms));
    let from = time(state.first_unix_ms);
    let to = time(state.last_unix_ms);
    let is_known = state.uploads || state.from_leader && state.health() != Health::Unspecified;
    let lag_seconds = is_known.then(|| Duration::from_millis(state.lag_ms).as_secs_f64());
    let json = json!({
        "url": state.url,
        "health": health,
        "problem": text(&state.problem),
        "timeline": text(&state.timeline),
        "encrypted": state.encrypted,
        "from": from.as_ref().map(|it| json!({"time": it, "revision": state.first_revision})),
        "to": to.as_ref().map(|it| json!({"time": it, "revision": state.last_revision})),
        "newest_base": time(state.base_unix_ms),
        "lag_seconds": lag_seconds,
        "gap": text(&state.gap),
        "prune_problem": text(&state.prune_problem),
    });
    let fields = [
        ("Archive", text(&state.url)),
        ("Health", text(health)),
        ("Timeline", text(&state.timeline)),
        (
            "Restorable from",
            from.map(|time| format!("{time} (revision {})", state.first_revision)),
        ),
        (
            "Restorable to",
            to.map(|time| format!("{time} (revision {})", state.last_revision)),
        ),
        ("Newest base", time(state.base_unix_ms)),
        ("Lag", lag_seconds.map(|it| format!("{it:.1}s"))),
        ("Gap", text(&state.gap)),
        ("Retention", text(&state.prune_problem)),
    ];
    if printer.format() == Format::Json {
        return printer.json(&json);
    }
    let mut fields = fields
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)));
    fields.try_for_each(|(name, value)| printer.line(format!("{:<17}{value}", format!("{name}:"))))
}
