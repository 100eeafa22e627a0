//! Keyspaces as plain values, and the commands that change them.

use super::credentials::HASH_BYTES_MAX;
use super::{Credential, Lineage, MoveStep, RouteChange, Routing, Stage, identity_of};
use crate::auth::ROOT;
use crate::error::Error;
use crate::types::{Interval, LeaseId, Revision};
use bytes::Bytes;
use quorate_base::codec::codec;
use quorate_base::feature_level::FeatureLevel;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The keys of the keyspace `NAME` are stored under `keyspaces/NAME/`.
pub const ROOT_PREFIX: &str = "keyspaces/";
/// The most keyspaces in one cluster.
pub const KEYSPACES_MAX: usize = 4096;
/// The most clients of one keyspace.
pub const CLIENTS_MAX: usize = 64;
/// The most former clients that are remembered. Beyond it, the oldest non-users are forgotten.
pub const TOMBSTONES_MAX: usize = 16_384;
pub(super) const NAME_BYTES_MAX: usize = 63;
const CLIENT_BYTES_MAX: usize = 256;

/// The limits of a keyspace. A limit of 0 means that there is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// The most bytes of live keys, values and leases.
    pub quota_bytes: u64,
    /// The most requests per second on each member.
    pub requests_per_second: u64,
    /// The most bytes written per second through each member.
    pub write_bytes_per_second: u64,
}

/// Whether a keyspace serves its clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Serving {
    /// The keyspace serves its clients.
    #[default]
    Active,
    /// The keyspace rejects its clients. Its keys stay, and its leases keep expiring.
    Suspended,
}

/// The settings that an administrator chooses for a keyspace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// The certificate common names and user names that are confined to the keyspace.
    pub clients: BTreeSet<Arc<str>>,
    /// The quota and the rate limits.
    pub limits: Limits,
    /// Whether the clients are served.
    pub serving: Serving,
}

/// One keyspace, as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keyspace {
    /// The name, which determines the prefix.
    pub name: Arc<str>,
    /// The generation at which the keyspace was created. Recreating it gives a different ID.
    pub id: u64,
    /// The generation of the last change to `settings`, `routing` or `stage`.
    pub generation: u64,
    /// The administrator's settings.
    pub settings: Settings,
    /// The store's revision when the keyspace was created or moved. Clients cannot read below it.
    pub created: Revision,
    /// The revision at which the keyspace's clients last compacted, or -1.
    pub compacted: Revision,
    /// The key ranges that this partition serves, and the partitions that serve the rest.
    pub routing: Arc<Routing>,
    /// The keyspace's role in a move between clusters.
    pub stage: Stage,
    /// The ID of the move that created the keyspace, or 0.
    pub arrived_by: u64,
    /// The keyspace's identity, and the original mod revisions of keys that a move has copied.
    pub lineage: Lineage,
}

/// A replicated change to a keyspace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyspaceOp {
    /// Creates a keyspace, or replaces its settings.
    Set {
        /// The keyspace's name.
        name: Arc<str>,
        /// The generation that the keyspace must have, or 0 if it must not exist.
        generation: u64,
        /// The new settings.
        settings: Settings,
        /// A change to the keyspace's routing table.
        routes: Option<Arc<RouteChange>>,
    },
    /// Removes a keyspace with its keys and leases.
    Remove {
        /// The keyspace's name.
        name: Arc<str>,
        /// The generation that the keyspace must have.
        generation: u64,
        /// Unless this is set, a keyspace that has keys is not removed.
        deletes_keys: bool,
    },
    /// Hides the history before a revision from the keyspace's clients.
    Compact {
        /// The keyspace's name.
        name: Arc<str>,
        /// The oldest revision that stays readable.
        revision: Revision,
    },
    /// Takes one step of a move.
    Move {
        /// The keyspace's name.
        name: Arc<str>,
        /// The generation that the keyspace must have, or 0 if it must not exist.
        generation: u64,
        /// Identifies the move in both clusters.
        move_id: u64,
        /// The step. It is shared to keep every command small.
        step: Arc<MoveStep>,
    },
}

/// The space that a keyspace uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The number of keys that exist.
    pub keys: u64,
    /// The number of leases in the keyspace.
    pub leases: u64,
    /// The bytes that count toward its quota: the current version of each key, and its leases.
    pub bytes: u64,
}

/// The disk space and memory that a keyspace uses, including its uncompacted history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    /// The bytes of the keyspace's records in the revision log.
    pub stored_bytes: u64,
    /// The estimated memory of the keyspace's keys, versions and leases.
    pub memory_bytes: u64,
}

/// The reason why a keyspace was not changed, or why it rejects a client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum KeyspaceError {
    #[error(
        "a keyspace name must have 1 to {NAME_BYTES_MAX} lowercase letters, digits and hyphens, \
         and must start and end with a letter or digit"
    )]
    InvalidName,
    #[error(
        "a keyspace can have at most {CLIENTS_MAX} clients, and each name must have 1 to \
         {CLIENT_BYTES_MAX} bytes without control characters"
    )]
    InvalidClients,
    #[error("the user root cannot be confined to a keyspace: choose another client name")]
    RootClient,
    #[error(
        "client {client:?} already belongs to keyspace {keyspace}: remove it there first, or \
         choose another client name"
    )]
    ClientTaken {
        client: Arc<str>,
        keyspace: Arc<str>,
    },
    #[error(
        "client {0:?} has the name of an unrelated user in the target cluster: delete that user, \
         or replace it with `quorate keyspace move --adopt-user {0}`, which ends its password, its \
         roles and its tokens"
    )]
    UserTaken(Arc<str>),
    #[error(
        "client {0:?} has the name of a user in the target cluster, and the move has not brought \
         its credentials: repeat the move with version 0.3.0 or later, or delete that user and add \
         it again after the move"
    )]
    CredentialMissing(Arc<str>),
    #[error(
        "the password hash of client {0:?} exceeds {HASH_BYTES_MAX} bytes: set a new password with \
         `quorate user passwd` in the source cluster"
    )]
    InvalidHash(Arc<str>),
    #[error("keyspace {0} already exists: change it with `quorate keyspace set`")]
    Exists(Arc<str>),
    #[error("keyspace {0} does not exist: list the keyspaces with `quorate keyspace list`")]
    NotFound(Arc<str>),
    #[error("keyspace {0} was changed by another request: read it again, and retry")]
    Changed(Arc<str>),
    #[error("a cluster can have at most {KEYSPACES_MAX} keyspaces: use another cluster")]
    TooMany,
    #[error("keys already exist under {ROOT_PREFIX}{0}/: delete them, or choose another name")]
    PrefixInUse(Arc<str>),
    #[error(
        "keyspace {0} still has keys: to delete them, run `quorate keyspace remove {0} \
         --delete-keys`"
    )]
    NotEmpty(Arc<str>),
    #[error("keyspaces require authentication: enable it with `quorate auth enable`")]
    AuthDisabled,
    #[error("authentication cannot be disabled while keyspaces exist: remove them first")]
    AuthRequired,
    #[error(
        "{} feature level {required}, and this cluster is at level {current}: upgrade every \
         member, and run `quorate feature-level raise`",
        if .required.0 == FeatureLevel::KEYSPACES.0 { "keyspaces require" } else { "this step requires" }
    )]
    Level {
        required: FeatureLevel,
        current: FeatureLevel,
    },
    #[error("the keyspace is suspended")]
    Suspended,
    #[error("the keyspace is moving")]
    Moving,
    #[error("the keyspace has moved to {0:?}")]
    Moved(Vec<String>),
    /// This partition does not serve all of the request's key ranges, which are the second field.
    #[error("the request has keys that this partition does not serve")]
    NotOwned(Arc<Keyspace>, Vec<Interval>),
    #[error(
        "this partition holds keys that the new table gives to another one, such as \"{}\": \
         delete them first, or leave their prefix where it is",
        .0.escape_ascii()
    )]
    HoldsKeys(Bytes),
    #[error("a table that changes the owner of keys must be prepared before it is committed")]
    RoutesNotPrepared,
    #[error(
        "keyspace {0} takes part in a move, so it cannot be changed this way: finish or cancel the \
         move, or remove the copy that it has left"
    )]
    InMove(Arc<str>),
    #[error("keyspace {0} is being restored: finish `quorate keyspace restore` first")]
    Restoring(Arc<str>),
    #[error(
        "lease {:x} of the keyspace has the ID of another lease in this cluster: revoke one of \
         them, or wait until it expires",
        .0.0
    )]
    LeaseTaken(LeaseId),
    #[error(
        "a key of the keyspace has the lease {:x}, which was granted outside the keyspace and \
         cannot move with it: revoke the lease, or write the key without it",
        .0.0
    )]
    ForeignLease(LeaseId),
    #[error("the step of the move is invalid: use `quorate keyspace move`")]
    InvalidStep,
}

codec! {
    struct Limits { quota_bytes, requests_per_second, write_bytes_per_second }
    enum Serving { 0 = Active, 1 = Suspended }
    struct Settings { clients, limits, serving }
    struct Keyspace {
        name, id, generation, settings, created, compacted, routing, stage, arrived_by, lineage
    }

    enum KeyspaceOp {
        0 = Set { name, generation, settings, routes },
        1 = Remove { name, generation, deletes_keys },
        2 = Compact { name, revision },
        3 = Move { name, generation, move_id, step },
    }
}

/// Returns the prefix under which the keys of the keyspace `name` are stored.
pub fn prefix(name: &str) -> Bytes {
    [ROOT_PREFIX, name, "/"].concat().into()
}

impl KeyspaceOp {
    /// Checks that every member of a cluster at the level `current` can decode this command.
    pub fn check_level(&self, current: FeatureLevel) -> Result<(), KeyspaceError> {
        let required = self.level();
        if current < required {
            return Err(KeyspaceError::Level { required, current });
        }
        Ok(())
    }

    fn level(&self) -> FeatureLevel {
        let Self::Move { step, .. } = self else {
            return FeatureLevel::KEYSPACES;
        };
        match **step {
            MoveStep::PrepareExact { .. }
            | MoveStep::ImportExact { .. }
            | MoveStep::Serve { .. } => FeatureLevel::LINEAGES,
            MoveStep::Bind { .. } => FeatureLevel::MOVED_CREDENTIALS,
            MoveStep::Restore(_) => FeatureLevel::TENANT_RESTORES,
            _ => FeatureLevel::KEYSPACES,
        }
    }

    /// Checks the names and the password hashes, which needs no state.
    pub fn validate(&self) -> Result<(), KeyspaceError> {
        let (Self::Set { name, .. }
        | Self::Remove { name, .. }
        | Self::Compact { name, .. }
        | Self::Move { name, .. }) = self;
        let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        let is_label = (1..=NAME_BYTES_MAX).contains(&name.len())
            && name.bytes().all(is_allowed)
            && name.trim_matches('-') == &**name;
        if !is_label {
            return Err(KeyspaceError::InvalidName);
        }
        match self {
            Self::Set { settings, .. } => validate_clients(settings.clients.iter()),
            Self::Move { step, .. } => validate_step(step),
            Self::Remove { .. } | Self::Compact { .. } => Ok(()),
        }
    }
}

fn validate_clients<'a>(
    mut clients: impl ExactSizeIterator<Item = &'a Arc<str>> + Clone,
) -> Result<(), KeyspaceError> {
    let is_valid = |client: &Arc<str>| {
        (1..=CLIENT_BYTES_MAX).contains(&client.len()) && !client.contains(char::is_control)
    };
    if clients.len() > CLIENTS_MAX || !clients.clone().all(is_valid) {
        return Err(KeyspaceError::InvalidClients);
    }
    if clients.any(|client| &**client == ROOT) {
        return Err(KeyspaceError::RootClient);
    }
    Ok(())
}

fn validate_step(step: &MoveStep) -> Result<(), KeyspaceError> {
    let MoveStep::Bind { credentials, .. } = step else {
        return Ok(());
    };
    validate_clients(credentials.keys())?;
    for (client, credential) in credentials {
        if matches!(credential, Credential::Password(hash) if hash.len() > HASH_BYTES_MAX) {
            return Err(KeyspaceError::InvalidHash(Arc::clone(client)));
        }
    }
    Ok(())
}

impl Keyspace {
    /// Returns the number that identifies this keyspace across moves and restores. For a keyspace
    /// from below feature level 4, the number is derived from the cluster ID.
    pub fn identity(&self, cluster_id: u64) -> u64 {
        let derived = || identity_of(&[cluster_id, self.id, self.created.0.cast_unsigned()]);
        self.lineage.identity.unwrap_or_else(derived)
    }

    /// Checks that the keyspace serves its clients.
    pub fn check_serving(&self) -> Result<(), KeyspaceError> {
        match (&self.stage, self.settings.serving) {
            (Stage::Moved { endpoints, .. }, _) => Err(KeyspaceError::Moved(endpoints.clone())),
            (Stage::Filling { .. } | Stage::Frozen { .. }, _) => Err(KeyspaceError::Moving),
            (Stage::Active, Serving::Active) if self.lineage.restoring.is_none() => Ok(()),
            (Stage::Active, _) => Err(KeyspaceError::Suspended),
        }
    }

    /// Returns the prefix under which this keyspace's keys are stored.
    pub fn prefix(&self) -> Bytes {
        prefix(&self.name)
    }

    /// Returns the range of stored keys that clients can see, which excludes the bare prefix.
    pub fn keys(&self) -> Interval {
        Interval::Between {
            start: [ROOT_PREFIX, &self.name, "/\0"].concat().into(),
            // `0` is the byte after `/`, so this bound follows every key with the prefix.
            end: [ROOT_PREFIX, &self.name, "0"].concat().into(),
        }
    }

    /// Returns a stored key without the prefix, or `None` if it is not a key of this keyspace.
    pub fn strip<'a>(&self, key: &'a [u8]) -> Option<&'a [u8]> {
        let rest = self.after_name(key)?.strip_prefix(b"/");
        rest.filter(|rest| !rest.is_empty())
    }

    /// Returns whether a range of stored keys starts and ends inside this keyspace.
    pub fn covers(&self, interval: &Interval) -> bool {
        self.strip(interval.start()).is_some()
            && match interval {
                Interval::Key(_) => true,
                Interval::From(_) => false,
                Interval::Between { end, .. } => {
                    matches!(self.after_name(end), Some([b'/', ..] | b"0"))
                }
            }
    }

    fn after_name<'a>(&self, key: &'a [u8]) -> Option<&'a [u8]> {
        key.strip_prefix(ROOT_PREFIX.as_bytes())?
            .strip_prefix(self.name.as_bytes())
    }

    /// Rejects a read below the keyspace's compacted or creation revision. 0 means the latest.
    pub(crate) fn check_readable(&self, revision: i64) -> Result<(), Error> {
        let compacted = self.compacted.max(self.created);
        if (1..compacted.0).contains(&revision) {
            return Err(Error::Compacted { compacted });
        }
        Ok(())
    }
}
