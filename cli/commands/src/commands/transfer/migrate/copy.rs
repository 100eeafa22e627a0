//! Writes to the target of a migration without overwriting another client's data.
//!
//! Every transaction also writes a marker key, so any key that is newer than the marker came from
//! another client. Each transaction checks this for the keys that it writes. If the target's
//! revision advances unexpectedly, the entire key space is checked.

use quorate_api::client as api;
use quorate_api::etcdserverpb as pb;
use quorate_api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_api::etcdserverpb::request_op::Request;
use quorate_api::history::v1::RaiseRevisionRequest;
use quorate_api::revisions::{Predecessor, first_revision};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tonic::codegen::Bytes;
use tonic::{Code, Response};

use super::space;
use super::store::{ALL, MARKER, Store};
use crate::client::rpc;
use crate::commands::backup::archive::now_ms;
use crate::failure::Failure;
use crate::input::revisions::LongRevisions;
use crate::output::{hex, shown};

/// Together with the marker key, a batch stays within the default limits of a transaction.
const BATCH_KEYS: usize = 127;
const BATCH_BYTES: usize = 512 << 10;
/// The approximate bytes that a write stores besides its key and its value.
const WRITE_BYTES: usize = 128;

pub struct Replica {
    pub target: Store,
    source: String,
    /// The latest revision that was seen on the source.
    pub source_revision: i64,
    /// The target's revision after our last write. Up to it, the target has only keys that we
    /// wrote.
    written: i64,
    pending: BTreeMap<Bytes, Request>,
    pending_bytes: usize,
    /// The revision at which this run has last compacted the target, or 0.
    pub compacted: i64,
    /// The bytes that were written since then, and the most that may be.
    history_bytes: usize,
    history_bytes_max: usize,
}

impl Replica {
    /// Writes the marker to the target, which must be empty or an unmodified copy of this source.
    pub async fn claim(
        target: Store,
        source: &Store,
        long: LongRevisions,
    ) -> Result<Self, Failure> {
        let not_a_source = Failure::refused(
            "--from points to an unfinished copy or to the target itself. Set it to the source \
             cluster.",
        );
        let (theirs, None) = source.marker().await? else {
            return Err(not_a_source);
        };
        let (ours, marker) = target.marker().await?;
        long.check(ours.revision, theirs.revision)?;
        let mut copy = Self {
            history_bytes_max: space::history_bytes_max(source, &target).await,
            history_bytes: 0,
            compacted: 0,
            target,
            source: hex(theirs.cluster_id),
            source_revision: theirs.revision,
            written: 0,
            pending: BTreeMap::new(),
            pending_bytes: 0,
        };
        let is_resumed = marker.is_some();
        if let Some(marker) = marker {
            copy.resume(&serde_json::from_slice(&marker.value).unwrap_or_default())?;
            copy.advance(marker.mod_revision).await?;
        }
        copy.check_alone_until(ours.revision).await?;
        if is_resumed {
            space::recover(&copy.target, ours.revision).await?;
        }
        copy.write(copy.marker()).await?;
        // If the marker appears in the source, both are the same cluster. Cluster IDs cannot show
        // that, because any two clusters with the same flags have the same ID.
        if source.marker().await?.1.is_some() {
            return copy.release().await.and(Err(not_a_source));
        }
        Ok(copy)
    }

    fn resume(&mut self, marker: &Value) -> Result<(), Failure> {
        let why = if marker["source"] != self.source {
            "the target is an unfinished copy of another cluster"
        } else if marker["revision"].as_i64() > Some(self.source_revision) {
            "the source's revision has decreased, so the target may hold data that the source lost"
        } else {
            self.written = marker["checked"].as_i64().unwrap_or(0);
            return Ok(());
        };
        Err(Failure::refused(format!(
            "{why}.\nCheck --from and --endpoints. To start over, delete all keys in the target."
        )))
    }

    pub fn revision(&self) -> i64 {
        self.written
    }

    /// Writes or deletes a key, by the next [`Self::flush`] at the latest.
    pub async fn set(&mut self, key: Bytes, value: Option<Bytes>) -> Result<(), Failure> {
        let bytes = value.as_ref().map_or(0, Bytes::len);
        let request = match value {
            _ if key == MARKER => return Ok(()),
            Some(value) => put(key.clone(), value),
            None => delete(key.clone()),
        };
        self.push(key, request, bytes).await
    }

    /// Grants a lease with its full TTL, and applies `puts`, which attach keys to it.
    pub async fn attach(
        &mut self,
        id: i64,
        ttl: i64,
        puts: Vec<pb::PutRequest>,
    ) -> Result<(), Failure> {
        let grant = async |channel| {
            let mut leases = api::lease(channel);
            // An earlier attempt may have left this lease, with no keys and little time remaining.
            match leases.lease_revoke(pb::LeaseRevokeRequest { id }).await {
                Err(status) if status.code() != tonic::Code::NotFound => Err(status),
                _ => leases.lease_grant(pb::LeaseGrantRequest { id, ttl }).await,
            }
        };
        self.target.call(grant).await?;
        for put in puts {
            self.push(put.key.clone(), Request::RequestPut(put), 0)
                .await?;
        }
        self.flush().await
    }

    pub async fn flush(&mut self) -> Result<(), Failure> {
        if self.pending.is_empty() {
            return Ok(());
        }
        self.history_bytes += self.pending_bytes + WRITE_BYTES * (self.pending.len() + 1);
        self.write(self.marker()).await?;
        if self.history_bytes >= self.history_bytes_max {
            self.history_bytes = 0;
            self.compacted = self.written;
            space::compact(&self.target, self.written).await?;
        }
        Ok(())
    }

    /// Raises the target's revision above any that clients can have seen in the source, or in the
    /// target of an earlier attempt. Returns `Some(reason)` if it stays below the source's.
    pub async fn overtake(&mut self) -> Result<Option<String>, Failure> {
        let above = first_revision(Predecessor::Lost(self.source_revision), now_ms());
        let raise = async |channel| {
            let mut history = api::history(channel);
            let why = match history.raise_revision(RaiseRevisionRequest { above }).await {
                Ok(_) => None,
                Err(status) => Some(match status.code() {
                    Code::Unimplemented => "it runs etcd or an earlier version of Quorate",
                    Code::FailedPrecondition => "its feature level is below 4",
                    Code::PermissionDenied => "raising it needs the root role",
                    _ => return Err(status),
                }),
            };
            Ok(Response::new(why.map(str::to_owned)))
        };
        let why = self.target.call(raise).await?;
        self.write(self.marker()).await?;
        // A watcher resumes at `source_revision + 1`, so compaction must go beyond that.
        Ok(why.filter(|_| self.written <= self.source_revision + 1))
    }

    /// Compacts the target, so that watchers that resume at a source revision must list again.
    /// Returns `Some(reason)` if the target cannot do that.
    pub async fn compact(&mut self) -> Result<Option<String>, Failure> {
        if let Some(why) = self.overtake().await? {
            return Ok(Some(why));
        }
        let is_compacted = space::compact(&self.target, self.written).await?;
        Ok((!is_compacted).then(|| "compacting it needs the root role".to_owned()))
    }

    /// Deletes the marker, after which no migration writes to the target.
    pub async fn release(mut self) -> Result<(), Failure> {
        self.write(delete(MARKER)).await
    }

    /// Returns the put of the marker key. It records up to which revision the target was checked,
    /// so that the next run can continue the check if this one is interrupted.
    fn marker(&self) -> Request {
        let marker = json!({
            "source": self.source, "revision": self.source_revision, "checked": self.written,
        });
        put(MARKER, marker.to_string().into())
    }

    async fn push(
        &mut self,
        key: Bytes,
        request: Request,
        value_bytes: usize,
    ) -> Result<(), Failure> {
        let bytes = 2 * key.len() + value_bytes;
        if self.pending.len() == BATCH_KEYS || self.pending_bytes + bytes > BATCH_BYTES {
            self.flush().await?;
        }
        self.pending_bytes += bytes;
        self.pending.insert(key, request);
        Ok(())
    }

    async fn write(&mut self, marker: Request) -> Result<(), Failure> {
        self.pending.insert(MARKER, marker);
        self.pending_bytes = 0;
        let guarded = std::mem::take(&mut self.pending)
            .into_iter()
            .map(|(key, request)| {
                // Require an unchanged marker key. If it is missing, another run has finished.
                let (result, revision) = if key == MARKER {
                    (CompareResult::Equal, self.written)
                } else {
                    (CompareResult::Less, self.written + 1)
                };
                let compare = pb::Compare {
                    key,
                    target: CompareTarget::Mod.into(),
                    result: result.into(),
                    target_union: Some(TargetUnion::ModRevision(revision)),
                    ..Default::default()
                };
                let request = Some(request);
                (compare, pb::RequestOp { request })
            });
        let (compare, success) = guarded.unzip();
        let txn = pb::TxnRequest {
            compare,
            success,
            failure: Vec::new(),
        };
        let answer = self.target.call(rpc!(kv.txn(txn.clone()))).await?;
        if !answer.succeeded {
            return Err(Failure::refused(
                "the target changed unexpectedly. Another client wrote to it, or a response was \
                 lost. Check that no other migration is running, and try again.",
            ));
        }
        self.advance(answer.header.unwrap_or_default().revision)
            .await
    }

    async fn advance(&mut self, written: i64) -> Result<(), Failure> {
        self.check_alone_until(written - 1).await?;
        self.written = written;
        Ok(())
    }

    /// Fails if the target has a key that was written after our last write and up to `revision`.
    async fn check_alone_until(&mut self, revision: i64) -> Result<(), Failure> {
        if revision == self.written {
            return Ok(());
        }
        let newer = pb::RangeRequest {
            key: ALL,
            range_end: ALL,
            limit: 1,
            keys_only: true,
            min_mod_revision: self.written + 1,
            max_mod_revision: revision,
            ..Default::default()
        };
        let Some(stranger) = self.target.range(newer).await?.kvs.pop() else {
            return Ok(());
        };
        Err(Failure::refused(format!(
            "the target is in use: key {} is not part of an unfinished copy, and would be lost.\n\
             If you have run --finish, the migration is complete. Otherwise, check --endpoints, or \
             migrate to an empty cluster.",
            shown(&stranger.key)
        )))
    }
}

fn put(key: Bytes, value: Bytes) -> Request {
    Request::RequestPut(pb::PutRequest {
        key,
        value,
        ..Default::default()
    })
}

fn delete(key: Bytes) -> Request {
    Request::RequestDeleteRange(pb::DeleteRangeRequest {
        key,
        ..Default::default()
    })
}
