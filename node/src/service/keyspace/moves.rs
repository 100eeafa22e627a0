//! The calls that move, import or restore a keyspace. The caller decides the order of the steps.

use super::share::missing_bytes;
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

    /// Returns a revision above any that a lost cluster can have reached. It had reached `known`.
    pub(crate) fn unreached_revision(self, known: i64) -> kv::Revision {
        let handle = &self.client.service.handle;
        let own = handle.reader().map_or(0, |reader| reader.revision().0);
        handle.revision_after_loss(kv::Revision(known.max(own)))
    }

    /// Runs one step of a move, an import or a restore. `bytes` is the size of the writes that the
    /// step announces. They must fit before anything changes.
    pub async fn move_keyspace(self, op: KeyspaceOp, bytes: u64) -> Result<Arc<Keyspace>, Status> {
        let service = &self.client.service;
        let bytes = bytes.max(quota::cost(&Op::Keyspace(op.clone())));
        let check = || match &op {
            KeyspaceOp::Move { name, step, .. } => {
                service.check_compaction_mode(step)?;
                service.check_bulk_space(name, step, bytes)
            }
            _ => Ok(()),
        };
        self.manage_keyspace(op.clone(), check).await
    }
}

impl Service {
    /// Rejects the start of a move to this cluster if the cluster compacts by revision.
    fn check_compaction_mode(&self, step: &MoveStep) -> Result<(), Status> {
        let is_start = matches!(
            step,
            MoveStep::Prepare { .. } | MoveStep::PrepareExact { .. }
        );
        let compaction = *self.settings.auto_compaction().borrow();
        if is_start && matches!(compaction, AutoCompaction::Revision { .. }) {
            let why = "quorate: a move raises the revision of this cluster, so compaction by \
                       revision would discard all its history: set the auto-compaction mode to periodic";
            return Err(Status::new(Code::FailedPrecondition, why));
        }
        Ok(())
    }

    /// Rejects a bulk change after which the keyspace would exceed its share of the cluster.
    fn check_bulk_space(&self, name: &str, step: &MoveStep, bytes: u64) -> Result<(), Status> {
        if bytes == 0 {
            return Ok(());
        }

        let reader = self.reader()?;
        let table = reader.keyspaces();
        let stored_bytes = table
            .get(name)
            .map_or(0, |keyspace| reader.footprint(keyspace).stored_bytes);
        let missing_bytes = missing_bytes(self.free_bytes(&reader), stored_bytes, bytes);

        let cause = if missing_bytes > 0 {
            format!(
                "it lacks {missing_bytes} bytes to store {bytes} more and leave room for the other tenants"
            )
        } else if self.is_memory_nearly_full() || self.shortage_for(bytes).is_some() {
            "it is nearly full".to_owned()
        } else {
            return Ok(());
        };

        let remedy = match step {
            MoveStep::Restore(_) => {
                "enlarge it, or free space without compacting the revision that you restore"
            }
            _ => "free space, or choose another cluster",
        };
        let why = format!(
            "quorate: the keyspace does not fit into the quota, the disk or the memory of this \
             cluster, because {cause}: {remedy}"
        );
        Err(Status::new(Code::FailedPrecondition, why))
    }
}
