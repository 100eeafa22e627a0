//! Decides the next step of moving a keyspace, from its records in the source and target clusters.
//!
//! Those records are the only state, so any process can continue a move. Every step carries the
//! generation that was read. `docs/internals/keyspace-moves.md` explains why this is safe.

use quorate_api::keyspace::v1::cursor::Position;
use quorate_api::keyspace::v1::move_request::{Empty, Prepare, Seal, Serve, Step};
use quorate_api::keyspace::v1::{self as pb, Stage};
use quorate_api::revisions::{Predecessor, becomes_long, first_revision};

use super::clients::binding;
use crate::crd::ANNOTATION_ALLOW_LONG_REVISIONS;

/// The lowest feature level at which a moved keyspace keeps its identity and its mod revisions.
pub const EXACT_LEVEL: u32 = 4;
/// A moving keyspace's writes are frozen once one round of copying takes at most this many pages.
const QUIET_PAGES_MAX: u32 = 2;
/// After this many rounds of copying, a moving keyspace's writes are frozen even if it is busy.
const ROUNDS_MAX: u32 = 16;

/// A request to move a keyspace to another cluster, or to cancel that move.
#[derive(Clone, Debug, PartialEq)]
pub struct Order {
    /// The name of the keyspace.
    pub name: String,
    /// The ID of the move, as returned by [`move_id`].
    pub id: u64,
    /// False cancels the move, unless it has passed the point of no return.
    pub is_wanted: bool,
    /// The target cluster's client URLs. Empty if clients keep using the same endpoint.
    pub endpoints: Vec<String>,
    /// The target cluster's users that clients of the same name replace, even if they are in use.
    pub adopted_users: Vec<String>,
    /// Whether the target may get a revision of more than 14 digits from the source.
    pub allows_long_revisions: bool,
}

/// The state of a keyspace move from a source cluster to a target cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The move has completed, and the target cluster serves the keyspace.
    Moved,
    /// The move was canceled. The source cluster serves the keyspace, and the target has no copy.
    Canceled,
    /// The move needs more steps.
    Unfinished,
    /// The move is blocked temporarily, for the given reason.
    Waiting(String),
    /// The move cannot continue until a user acts. The text states the cause and the remedy.
    Failed(String),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Next {
    Source(Step),
    Target(Step),
    /// Copies the keyspace's settings and routing table from the source cluster to the target.
    Configure(pb::SetRequest),
    /// Copies the next page of keys, starting at this position.
    Copy(pb::Progress),
    /// Compares the checksums of source and target after this completed round of copying.
    Verify(pb::Progress),
    Stop(Outcome),
}

impl Next {
    /// Returns whether this step gives the target its clients, or leads to it serving them.
    pub fn transfers_clients(&self) -> bool {
        match self {
            Self::Source(step) | Self::Target(step) => {
                !matches!(step, Step::Thaw(_) | Step::Discard(_))
            }
            Self::Configure(_) => true,
            Self::Copy(_) | Self::Verify(_) | Self::Stop(_) => false,
        }
    }
}

fn mix(first: u64, second: u64) -> u64 {
    let mixed = (first.rotate_left(23) ^ second).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed ^ (mixed >> 29)
}

/// Returns the ID of a keyspace's move between two clusters. A retried move gets the same ID.
pub fn move_id(source_cluster: u64, keyspace: &pb::Keyspace, target_cluster: u64) -> u64 {
    mix(mix(source_cluster, keyspace.id), target_cluster).max(1)
}

/// Returns whether a keyspace is the target of this move, and has been activated.
pub fn has_arrived(keyspace: &pb::Keyspace, id: u64) -> bool {
    keyspace.arrived_by == id && keyspace.stage() != Stage::Filling
}

/// Returns whether a move has copied all data to the target since writes to the source were frozen.
pub fn is_complete(target: &pb::Keyspace) -> bool {
    let progress = target.progress.as_ref();
    progress.is_some_and(|progress| progress.next.is_none() && progress.frozen_generation != 0)
}

/// Returns whether the source cluster's tombstone proves that `target` is the final, complete copy.
pub fn is_sealed_for(source: &pb::ListResponse, target: &pb::Keyspace) -> bool {
    let frozen = target.progress.as_ref().map(|it| it.frozen_generation);
    let is_seal = |tombstone: &pb::Tombstone| {
        tombstone.move_id == target.move_id && Some(tombstone.generation) == frozen
    };
    is_complete(target) && source.tombstones.iter().any(is_seal)
}

/// Returns the target's first revision. The source reports its own, so the time plays no part.
fn after(source: Predecessor) -> i64 {
    first_revision(source, 0)
}

fn activation(source: &pb::ListResponse, to: &pb::Keyspace) -> Next {
    Next::Target(match to.progress.as_ref().is_some_and(|it| it.exact) {
        true => Step::Serve(Serve {
            above_revision: after(Predecessor::Sealed(source.revision)),
            above_all: false,
        }),
        false => Step::Activate(Empty {}),
    })
}

fn failed(why: &str) -> Next {
    Next::Stop(Outcome::Failed(why.to_owned()))
}

fn waiting(why: &str) -> Next {
    Next::Stop(Outcome::Waiting(why.to_owned()))
}

/// Returns the next step of a move. `target` must have been read before `source`. `is_caught_up`
/// means that the caller's previous step completed a round of copying.
pub fn next(
    order: &Order,
    source: &pb::ListResponse,
    target: &pb::ListResponse,
    is_caught_up: bool,
) -> Next {
    let from = source.keyspaces.first();
    let to = target.keyspaces.first();
    let serves = |copy: &&pb::Keyspace| matches!(copy.stage(), Stage::Active | Stage::Frozen);
    let has_moved = to.is_some_and(|to| has_arrived(to, order.id));
    let is_twin = |(from, to): (&pb::Keyspace, &pb::Keyspace)| {
        from.identity == to.identity && to.identity != 0
    };
    if from.filter(serves).is_some()
        && (has_moved || from.zip(to.filter(serves)).is_some_and(is_twin))
    {
        return failed(
            "both clusters serve the keyspace, perhaps because one was restored after a move. \
             Suspend or remove one of the two copies",
        );
    }
    if has_moved {
        return Next::Stop(Outcome::Moved);
    }
    let Some(from) = from.filter(|it| it.stage() != Stage::Filling) else {
        return match to.filter(|to| to.move_id == order.id) {
            Some(to) if is_sealed_for(source, to) => activation(source, to),
            _ => failed(
                "the source has no complete keyspace of this name. Restore the source, or run \
                 `quorate keyspace activate --force` in the target if its copy is complete",
            ),
        };
    };
    let is_ours = |copy: &pb::Keyspace| copy.move_id == order.id;
    let filling = to.filter(|it| is_ours(it));
    let is_wanted = order.is_wanted;
    let first = after(Predecessor::Sealed(source.revision));
    let lacks_consent = becomes_long(target.revision, first) && !order.allows_long_revisions;
    match (from.stage(), filling) {
        (Stage::Frozen, _) if !is_ours(from) => waiting("another move has frozen the keyspace"),
        (Stage::Moved, Some(_)) if !is_ours(from) => Next::Target(Step::Discard(Empty {})),
        (Stage::Moved, None) => failed(
            "the keyspace has already left the source, and the target does not have it. Use the \
             cluster that it has moved to. If that was the target, restore the target, or run \
             `quorate keyspace activate --force` in the source",
        ),
        (Stage::Frozen, _) if !is_wanted || filling.is_none() => Next::Source(Step::Thaw(Empty {})),
        (Stage::Active, Some(_)) if !is_wanted => Next::Target(Step::Discard(Empty {})),
        (_, None) if !is_wanted => Next::Stop(Outcome::Canceled),
        (_, None) if to.is_some_and(|it| it.stage() == Stage::Moved) => failed(
            "the target still has the copy that an earlier move has left there. Remove it with \
             `quorate keyspace remove --delete-keys` in the target",
        ),
        (_, None) if to.is_some() => failed(
            "the target already has a keyspace of this name, which may be another partition. \
             Choose another cluster",
        ),
        (Stage::Active, _) if lacks_consent => failed(&format!(
            "the source's revision has more than 14 digits, and the target would keep such \
             revisions for good. Clients that use lua-cjson, such as APISIX, then miss events. To \
             move anyway, add --allow-long-revisions, or annotate the KvKeyspace with \
             {ANNOTATION_ALLOW_LONG_REVISIONS}=true"
        )),
        (Stage::Active, _) if from.restoring.is_some() => waiting("the keyspace is being restored"),
        (_, None) => Next::Target(prepare(source, from, target)),
        (_, Some(to)) => fill(order, source, from, target, to, is_caught_up),
    }
}

/// Returns the step that starts or restarts copying a keyspace to the target cluster.
pub fn prepare(source: &pb::ListResponse, from: &pb::Keyspace, target: &pb::ListResponse) -> Step {
    let exact = source.feature_level.min(target.feature_level) >= EXACT_LEVEL;
    Step::Prepare(Prepare {
        revision: if exact {
            0
        } else {
            after(Predecessor::Running(source.revision))
        },
        identity: if exact { from.identity } else { 0 },
        bytes: from.used_bytes,
        progress: Some(pb::Progress {
            exact,
            origin: mix(source.cluster_id, from.id),
            ..pb::Progress::default()
        }),
    })
}

fn fill(
    order: &Order,
    source: &pb::ListResponse,
    from: &pb::Keyspace,
    target: &pb::ListResponse,
    to: &pb::Keyspace,
    is_caught_up: bool,
) -> Next {
    let progress = to.progress.clone().unwrap_or_default();
    let stage = from.stage();
    let is_final = stage != Stage::Active
        && progress.next.is_none()
        && progress.frozen_generation == from.generation;
    // `created_revision - 1` is the revision that the target jumped to when the copy started.
    let below_revision = if progress.exact {
        i64::MAX
    } else {
        to.created_revision - 1
    };
    let is_overtaken = stage != Stage::Moved && source.revision >= below_revision;
    let is_foreign =
        progress.origin != mix(source.cluster_id, from.id) && !(stage == Stage::Moved && is_final);
    if is_overtaken || is_foreign {
        return match stage {
            Stage::Frozen => Next::Source(Step::Thaw(Empty {})),
            Stage::Active if is_foreign && is_complete(to) => failed(
                "the source was restored during the move, so the target may have later writes. To \
                 keep the source's data, cancel the move. To keep the target's, suspend the source, \
                 and run `quorate keyspace activate --force` in the target",
            ),
            // Two moves in opposite directions would restart each other forever, so one waits.
            Stage::Active if source.inbound_moves.iter().any(|id| *id < order.id) => {
                waiting("another keyspace must first finish its move to the source")
            }
            _ => Next::Target(prepare(source, from, target)),
        };
    }
    // This also runs after the seal, so the activation has every change of a user before the seal.
    if let Some(step) = binding(from, to, target.feature_level, &order.adopted_users) {
        return Next::Target(step);
    }
    if let Some(request) = configure(order, from, to) {
        return Next::Configure(request);
    }
    if progress.next.is_some() {
        return Next::Copy(progress);
    }
    if progress.rounds > 0 && !progress.verified {
        return Next::Verify(progress);
    }
    let is_quiet = progress.pages <= QUIET_PAGES_MAX || progress.rounds >= ROUNDS_MAX;
    let totals = |copy: &pb::Keyspace| (copy.keys, copy.leases, copy.used_bytes);
    match stage {
        Stage::Active if from.next_routes.is_some() => {
            waiting("the routes of the keyspace are changing")
        }
        Stage::Active if is_caught_up && is_quiet => Next::Source(Step::Freeze(Empty {})),
        Stage::Frozen if is_final && totals(from) != totals(to) => failed(
            "the target does not have as many keys, leases and bytes as the source. Cancel the \
             move, and start it again",
        ),
        Stage::Frozen if is_final => Next::Source(Step::Seal(Seal {
            below_revision,
            endpoints: order.endpoints.clone(),
        })),
        Stage::Moved if is_final => activation(source, to),
        _ => Next::Copy(next_round(&progress, source.revision, from)),
    }
}

fn next_round(last: &pb::Progress, revision: i64, from: &pb::Keyspace) -> pb::Progress {
    pb::Progress {
        since: last.revision,
        revision,
        frozen_generation: match from.stage() {
            Stage::Active => 0,
            _ => from.generation,
        },
        next: Some(pb::Cursor {
            position: Some(Position::Key(Default::default())),
        }),
        rounds: last.rounds.saturating_add(1),
        pages: 0,
        ..*last
    }
}

fn configure(order: &Order, from: &pb::Keyspace, to: &pb::Keyspace) -> Option<pb::SetRequest> {
    let mut routes = from.routes.clone();
    if let Some(pb::Routes {
        partition,
        partitions,
    }) = routes.as_mut().filter(|_| !order.endpoints.is_empty())
    {
        let own = partitions.iter_mut().filter(|it| it.name == *partition);
        own.for_each(|it| it.endpoints.clone_from(&order.endpoints));
    }
    let routes = routes.filter(|it| to.routes.as_ref() != Some(it));
    (routes.is_some() || from.settings != to.settings).then(|| pb::SetRequest {
        name: order.name.clone(),
        generation: to.generation,
        settings: from.settings.clone(),
        routes: routes.map(|routes| pb::RouteChange {
            routes: Some(routes),
            commit: true,
        }),
    })
}
