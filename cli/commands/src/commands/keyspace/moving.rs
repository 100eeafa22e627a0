//! `quorate keyspace move` and `activate`: move a keyspace to another cluster, as the operator
//! does, and end a move that cannot finish.

use std::time::Duration;

use clap::Args;
use quorate_api::etcdserverpb::AuthUserListRequest;
use quorate_api::keyspace::v1::move_request::{Empty, Serve, Step};
use quorate_api::keyspace::v1::{self as pb, Stage};
use quorate_api::revisions::{Predecessor, first_revision};
use quorate_api::routes;
use quorate_operator::partitions::{
    EXACT_LEVEL, Mover, Order, Outcome, Side, is_complete, move_id,
};

use super::import::IMPORT_ID;
use super::{Named, client_of, find, list, list_with, require_active, set};
use crate::client::{Client, rpc};
use crate::commands::backup::archive::now_ms;
use crate::failure::Failure;
use crate::input::revisions::LongRevisions;
use crate::options::{Common, Format};
use crate::output::{Printer, progress};

/// The default timeout of each call. A checksum reads the whole keyspace.
const CALL_TIMEOUT: Duration = Duration::from_secs(120);
const WAIT_PAUSE: Duration = Duration::from_secs(1);
/// Below this feature level, a member may have version 0.2.0, which would choose a long revision.
const SHORT_LEVEL: u32 = 5;

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate keyspace move shop --context pool-a --to pool-c
  quorate keyspace move shop --context pool-a --to pool-c --cancel

The keys are copied while clients keep working, and clients are rejected for a moment at the end. \
The old cluster then sends them to the endpoints of the --to context. The clients' users and \
passwords move with the keyspace. If the command is interrupted, run it again to continue. \
--timeout applies to each call, and defaults to 2m.")]
pub struct MoveArgs {
    #[command(flatten)]
    keyspace: Named,
    /// The context of the cluster to move to.
    #[arg(long, value_name = "CONTEXT")]
    to: String,
    /// Remove the unfinished copy instead. A move that is at its last step is completed.
    #[arg(long)]
    cancel: bool,
    /// Let the client NAME replace the target's unrelated user of that name, which loses its
    /// password, roles and tokens. Can be repeated.
    #[arg(long = "adopt-user", value_name = "NAME")]
    adopted_users: Vec<String>,
    #[command(flatten)]
    long: LongRevisions,
}

/// Returns `common` with a default timeout long enough for a call that reads a whole keyspace.
pub(super) fn patient(common: &Common) -> Common {
    let mut common = common.clone();
    common.timeout.get_or_insert(CALL_TIMEOUT);
    common
}

pub(super) fn require_level(cluster: &pb::ListResponse, action: &str) -> Result<(), Failure> {
    match cluster.feature_level >= EXACT_LEVEL {
        true => Ok(()),
        false => Err(Failure::refused(format!(
            "{action} needs feature level {EXACT_LEVEL}. Upgrade every member, and run `quorate feature-level raise`."
        ))),
    }
}

/// Returns the step that serves a copy whose source was last seen at the revision `known`.
pub(super) fn serve_after_loss(cluster: &pb::ListResponse, known: i64) -> Step {
    let above_all = cluster.feature_level >= SHORT_LEVEL;
    let above_revision = match above_all {
        true => known,
        false => first_revision(Predecessor::Lost(known.max(cluster.revision)), now_ms()),
    };
    Step::Serve(Serve {
        above_revision,
        above_all,
    })
}

/// Returns the target cluster's copy of the keyspace, if an unfinished move from this source made
/// it. The source cluster may since have been restored, or have removed the keyspace.
fn begun_copy<'a>(from: &pb::ListResponse, to: &'a pb::ListResponse) -> Option<&'a pb::Keyspace> {
    let copy = to.keyspaces.first()?;
    let is_filling = copy.stage() == Stage::Filling;
    let belongs = match from.keyspaces.first() {
        Some(original) => is_filling && copy.identity != 0 && copy.identity == original.identity,
        None => {
            let mut tombstones = from.tombstones.iter();
            is_filling || tombstones.any(|tombstone| tombstone.move_id == copy.arrived_by.max(1))
        }
    };
    belongs.then_some(copy)
}

pub async fn run(args: MoveArgs, common: &Common) -> Result<(), Failure> {
    let common = patient(common);
    let name = args.keyspace.name;
    let mut source = Client::new(&common)?;
    let (mut target, endpoints) = client_of(&args.to, &common)?;
    routes::check_endpoints(&endpoints)
        .map_err(|why| Failure::usage(format!("context {}: {why}.", args.to)))?;
    let from = list(&source, &name).await?;
    let to = list(&target, &name).await?;
    if from.cluster_id == to.cluster_id {
        return Err(Failure::usage(
            "the source and the target have the same cluster ID. Select the source with --context \
             or --endpoints, and another cluster with --to.",
        ));
    }
    let begun = begun_copy(&from, &to);
    let stored = match (from.keyspaces.first(), begun) {
        (Some(stored), _) | (None, Some(stored)) => stored.clone(),
        (None, None) => find(&source, &name).await?,
    };
    if stored.move_id == IMPORT_ID {
        require_active(&stored)?;
    }
    let order = Order {
        id: begun.map_or_else(
            || move_id(from.cluster_id, &stored, to.cluster_id),
            |keyspace| keyspace.arrived_by,
        ),
        name,
        is_wanted: !args.cancel,
        endpoints,
        adopted_users: args.adopted_users,
        allows_long_revisions: args.long.allow_long_revisions,
    };
    let outcome = drive(&order, &mut source, &mut target).await;
    let repeat = "Run the same command to continue the move, or add --cancel";
    match outcome.map_err(|failure| failure.and(repeat))? {
        Outcome::Moved if from.keyspaces.is_empty() => {}
        Outcome::Moved => advise(&stored, &common, &args.to),
        Outcome::Failed(why) => return Err(Failure::refused(format!("{why}."))),
        Outcome::Canceled
            if to.keyspaces.iter().any(|keyspace| {
                keyspace.stage() == Stage::Filling && keyspace.move_id != order.id
            }) =>
        {
            return Err(Failure::refused(format!(
                "the unfinished copy in {} belongs to another move. To delete it, run `quorate \
                 keyspace remove {} --delete-keys` there.",
                args.to, order.name
            )));
        }
        _ => {}
    }
    Printer::new(&common, Format::Simple).done()
}

/// Makes this cluster serve a keyspace whose move is stuck, without contacting the other cluster.
pub async fn activate(client: &Client, name: &str, known: i64) -> Result<(), Failure> {
    let keyspace = find(client, name).await?;
    let cluster = list(client, name).await?;
    let why = match keyspace.stage() {
        Stage::Active => Some("is already active"),
        Stage::Frozen => Some("is frozen for a moment. It serves again unless its move finishes"),
        Stage::Filling if !is_complete(&keyspace) => {
            Some("is an incomplete copy. Finish its move or its import, or remove it")
        }
        Stage::Filling | Stage::Moved => None,
    };
    if let Some(why) = why {
        return Err(Failure::refused(format!("keyspace {name} {why}.")));
    }
    let action = match require_level(&cluster, "activating the copy that a move has left") {
        // This step cannot raise the revision above `known`.
        Err(_) if keyspace.stage() == Stage::Filling && known == 0 => Step::Activate(Empty {}),
        level => {
            let copied = keyspace
                .progress
                .as_ref()
                .map_or(0, |progress| progress.revision);
            level.map(|()| serve_after_loss(&cluster, known.max(copied)))?
        }
    };
    let request = pb::MoveRequest {
        name: name.to_owned(),
        generation: keyspace.generation,
        move_id: keyspace.move_id,
        step: Some(action),
    };
    step(client, request).await.map(drop)
}

pub(super) async fn step(
    client: &Client,
    request: pb::MoveRequest,
) -> Result<pb::MoveResponse, Failure> {
    let call = rpc!(keyspaces.r#move(request));
    client.write("copying the keyspace", call).await
}

/// Runs the move with a progress bar until it finishes or fails.
async fn drive(
    order: &Order,
    source: &mut Client,
    target: &mut Client,
) -> Result<Outcome, Failure> {
    let bar = progress::bytes("Copying", 0);
    let mut told = String::new();
    let show = |copied, total| {
        bar.set_length(total);
        bar.set_position(copied);
        true
    };
    loop {
        let mover = Mover {
            order,
            source,
            target,
        };
        match mover.run(show).await {
            Ok(Outcome::Waiting(why)) if why == told => tokio::time::sleep(WAIT_PAUSE).await,
            Ok(Outcome::Waiting(why)) => {
                bar.suspend(|| eprintln!("Waiting, because {why}."));
                told = why;
            }
            other => {
                bar.finish_and_clear();
                return other;
            }
        }
    }
}

fn advise(keyspace: &pb::Keyspace, common: &Common, to: &str) {
    let name = &keyspace.name;
    eprintln!("Keyspace {name} has moved. Point its clients to the endpoints of {to}.");
    eprintln!(
        "They keep their credentials. Passwords that {to} had for their names are no longer valid."
    );
    if keyspace
        .routes
        .as_ref()
        .is_some_and(|it| it.partitions.len() > 1)
    {
        eprintln!("Run `quorate keyspace route` again, to tell its other partitions.");
    }
    let source = match &common.context {
        Some(context) => format!("--context {context}"),
        None => format!("--endpoints {}", common.endpoints.urls().join(",")),
    };
    eprintln!("If {to} has a continuous backup, run `quorate backup wait` there.");
    eprintln!("Then remove the old copy: quorate keyspace remove {name} --delete-keys {source}");
}

impl Side for Client {
    type Error = Failure;

    async fn list(&mut self, request: pb::ListRequest) -> Result<pb::ListResponse, Failure> {
        list_with(self, request).await
    }

    async fn set(&mut self, request: pb::SetRequest) -> Result<(), Failure> {
        set(self, request).await
    }

    async fn export(&mut self, request: pb::ExportRequest) -> Result<pb::ExportResponse, Failure> {
        let call = rpc!(keyspaces.export(request.clone()));
        self.read("reading the keyspace", call).await
    }

    async fn step(&mut self, request: pb::MoveRequest) -> Result<(), Failure> {
        step(self, request).await.map(drop)
    }

    async fn unverified_users(&mut self) -> Result<Vec<String>, Failure> {
        let call = rpc!(auth.user_list(AuthUserListRequest {}));
        Ok(self.read("listing users", call).await?.users)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_chooses_the_revision_only_if_it_has_version_0_3() {
        for (feature_level, is_left_to_member) in [(4, false), (5, true)] {
            let cluster = pb::ListResponse {
                feature_level,
                ..pb::ListResponse::default()
            };
            let Step::Serve(serve) = serve_after_loss(&cluster, 7) else {
                panic!("the step does not serve");
            };
            assert_eq!(serve.above_all, is_left_to_member);
            assert_eq!(serve.above_revision == 7, is_left_to_member);
        }
    }
}
