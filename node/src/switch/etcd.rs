//! The calls that a switch makes to etcd, and its errors.

use super::Rules;
use futures_util::stream::BoxStream;
use quorate_backup::restore::Destination;
use quorate_kv::auth::Auth;
use quorate_kv::switch::{AccessRules, SwitchError};
use quorate_kv::{self as kv, Alarm, KeyValue, LeaseId, RangeRequest, Revision};
use quorate_member::RequestError;
use std::collections::BTreeSet;

/// Why a part of a switch has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// A store no longer has the revision.
    #[error("the revision has been compacted. Try again")]
    Compacted,
    /// No connection to etcd could be opened.
    #[error("{0}")]
    Unreachable(String),
    /// The URL leads to a cluster with another ID.
    #[error("{0} belongs to another cluster than the one that was copied. Correct --switch-from")]
    OtherCluster(String),
    /// The two stores differ, and no retry can change that.
    #[error("{0}")]
    Diverged(String),
    /// This cluster has not confirmed a request, which may still take effect.
    #[error("this cluster has not responded ({0}). Check that a majority of its members runs")]
    Unconfirmed(#[from] RequestError),
    /// Any other cause.
    #[error("{0}")]
    Other(String),
}

impl Fault {
    /// Returns [`Fault::Other`] with the text of `cause`.
    pub fn other(cause: impl ToString) -> Self {
        Self::Other(cause.to_string())
    }
}

impl From<kv::Error> for Fault {
    fn from(error: kv::Error) -> Self {
        match error {
            kv::Error::Compacted { .. } => Self::Compacted,
            kv::Error::Switch(SwitchError::Differs(_)) => Self::Diverged(error.to_string()),
            _ => Self::other(error),
        }
    }
}

/// The header of a linearizable read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// The cluster ID.
    pub cluster: u64,
    /// The ID of the member that has responded.
    pub member: u64,
    /// The current revision.
    pub revision: Revision,
}

/// What an etcd member reports only in its metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Gauges {
    /// The number of open watch and keep-alive streams.
    pub streams: u64,
    /// The share of the quota that the database file uses.
    pub used_percent: u64,
}

/// The events of a watch. Each item has whole revisions, and a deletion has the version 0.
pub type Changes = BoxStream<'static, Result<Vec<KeyValue>, Fault>>;

/// A client of etcd. Each call goes to the member at `url`, and fails if that stays silent.
#[tonic::async_trait]
pub trait Etcd: Send + Sync {
    /// Makes a linearizable read.
    async fn head(&self, url: &str) -> Result<Head, Fault>;
    /// Reads keys. It uses the request's interval, revision, limit and `keys_only`.
    async fn range(&self, url: &str, request: RangeRequest) -> Result<Vec<KeyValue>, Fault>;
    /// Watches all keys. The watch ends when the member has no leader.
    async fn watch(&self, url: &str, from: Revision) -> Result<Changes, Fault>;
    /// Lists the alarms linearizably.
    async fn alarms(&self, url: &str) -> Result<Vec<Alarm>, Fault>;
    /// Raises or disarms an alarm. A call that has failed can still take effect, at any time.
    async fn set_alarm(&self, url: &str, alarm: Alarm, raised: bool) -> Result<(), Fault>;
    /// Lists the leases that this member has applied.
    async fn leases(&self, url: &str) -> Result<Vec<LeaseId>, Fault>;
    /// Returns the granted TTL in seconds, or `None` if the lease does not exist.
    async fn granted_ttl(&self, url: &str, id: LeaseId) -> Result<Option<u64>, Fault>;
    /// Returns whether auth is enabled, and the auth revision.
    async fn auth_status(&self, url: &str) -> Result<(bool, u64), Fault>;
    /// Returns the users and roles. Only a snapshot has the password hashes, so this is slow.
    async fn access_rules(&self, url: &str) -> Result<AccessRules, Fault>;
    /// Converts a snapshot into a revision log.
    async fn snapshot(&self, url: &str, to: &Destination) -> Result<(), Fault>;
    /// Returns the IDs of the voters. A learner serves no watch and no keep-alive.
    async fn voters(&self, url: &str) -> Result<BTreeSet<u64>, Fault>;
    /// Reads the metrics.
    async fn gauges(&self, url: &str) -> Result<Gauges, Fault>;
    /// Finds out which requests the member accepts.
    async fn rules(&self, url: &str) -> Result<Rules, Fault>;
    /// Checks that this client would have the role `root` in an etcd with these users.
    async fn check_login(&self, auth: &Auth) -> Result<(), Fault>;
    /// Forgets all connections and tokens. A new etcd would make calls with an old token wait.
    fn disconnect(&self);
    /// Checks that etcd's certificate is valid for clients that dial these names.
    async fn check_its_tls(&self, url: &str, names: &BTreeSet<String>) -> Result<(), Fault>;
    /// Checks that this node's client port accepts such clients.
    async fn check_our_tls(&self, names: &BTreeSet<String>) -> Result<(), Fault>;
}
