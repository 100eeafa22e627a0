//! The calls that move a keyspace between clusters. The caller decides the order of the steps.

use crate::config::AutoCompaction;
use crate::service::call::{Call, Service};
use crate::service::errors::{Code, Status};
use crate::service::permissions::Request;
use quorate_kv::keyspace::{Keyspace, KeyspaceError, KeyspaceOp, MoveStep};
use quorate_kv::{self as kv, Op, Reader, quota};
use std::sync::Arc;

impl Call<'_> {
    /// Reads a keyspace on a blocking thread. Returns `None` if the read needs a revision that the
    /// cluster has compacted or has not reached.
    pub async fn export_keyspace<T: Send + 'static>(
        self,
        name: &str,
        read: impl FnOnce(&Reader, &Keyspace) -> Result<T, kv::Error> + Send + 'static,
    ) -> Result<Option<T>, Status> {
        let _room = self.enter(Request::KeyspaceListing).await?;
        let reader = self.client.fresh_reader(Request::KeyspaceListing).await?;
        let keyspace = reader.keyspaces().get(name).cloned();
        let keyspace =
            keyspace.ok_or_else(|| Status::from(&KeyspaceError::NotFound(name.into())))?;
        let read = move || match read(&reader, &keyspace) {
            Err(kv::Error::Compacted { .. } | kv::Error::FutureRevision { .. }) => Ok(None),
            other => Ok(Some(other?)),
        };
        self.client.offload(read).await
    }

    /// Returns a revision that no cluster has reached: the microseconds since the Unix epoch.
    pub(crate) fn unreached_revision(self) -> kv::Revision {
        kv::revision_by(self.client.service.unix_ms())
    }

    /// Runs one step of a keyspace move. `bytes` is the free space that the target cluster needs.
    pub async fn move_keyspace(self, op: KeyspaceOp, bytes: u64) -> Result<Arc<Keyspace>, Status> {
        let service = &self.client.service;
        let needed = bytes.max(quota::cost(&Op::Keyspace(op.clone())));
        let is_start = matches!(&op, KeyspaceOp::Move { step, .. } if matches!(**step, MoveStep::Prepare { .. } | MoveStep::PrepareExact { .. }));
        self.manage_keyspace(op, || service.check_target(needed, is_start))
            .await
    }
}

impl Service {
    fn check_target(&self, bytes: u64, is_start: bool) -> Result<(), Status> {
        let compaction = *self.settings.auto_compaction().borrow();
        let why = if is_start && matches!(compaction, AutoCompaction::Revision { .. }) {
            "quorate: a move raises the revision of this cluster, so compaction by revision would \
             discard all its history: set the auto-compaction mode to periodic"
        } else if bytes > 0 && (self.is_memory_nearly_full() || self.shortage_for(bytes).is_some())
        {
            "quorate: the keyspace does not fit into the quota, the disk or the memory of this \
             cluster: free space, or choose another cluster"
        } else {
            return Ok(());
        };
        Err(Status::new(Code::FailedPrecondition, why))
    }
}
