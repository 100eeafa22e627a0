//! The admin calls with which the operator checks restored data, and then admits clients.

use super::call::{Call, Service};
use super::errors::{self, Code, Status};
use quorate_base::env::threads::offload;
use quorate_base::feature_level::FeatureLevel;
use quorate_kv::{AlarmKind, Authorities, Compact, Op, Revision};
use quorate_member::{Handle, Quarantined};
use std::sync::Arc;

/// The most CAs that a cluster can declare, and the longest digest of one.
const AUTHORITIES_MAX: usize = 16;
const DIGEST_BYTES_MAX: usize = 128;

impl Call<'_> {
    /// Ends the quarantine of this member, if it has one. A copy first gets a higher revision.
    pub async fn admit_clients(self) -> Result<(), Status> {
        let service = &self.client.service;
        if service.handle.quarantine() == Some(Quarantined::Copied) {
            service.leave_copied_history().await?;
        }

        let handle = Handle::clone(&service.handle);
        let ended = offload(move || handle.end_quarantine()).await;
        ended.ok_or(errors::STOPPED)?.map_err(|error| {
            let why = format!("quorate: cannot record the end of the quarantine: {error}");
            Status::new(Code::Internal, why)
        })
    }

    /// Records the CAs that the members trust. Those that are missing count as dropped.
    pub async fn trust_authorities(self, trusted: Vec<String>) -> Result<(), Status> {
        let is_too_long = |digest: &String| digest.len() > DIGEST_BYTES_MAX;
        if trusted.len() > AUTHORITIES_MAX || trusted.iter().any(is_too_long) {
            let why = format!(
                "quorate: declare at most {AUTHORITIES_MAX} CAs, by digests of at most \
                 {DIGEST_BYTES_MAX} bytes"
            );
            return Err(Status::new(Code::InvalidArgument, why));
        }

        let service = &self.client.service;
        service.handle.read_barrier().await?;
        if service.authorities().is_none() {
            let why = "quorate: recording CAs requires feature level 5";
            return Err(Status::new(Code::FailedPrecondition, why));
        }

        service.apply(Op::TrustAuthorities(trusted)).await.map(drop)
    }
}

impl Service {
    /// Returns whether this member serves no client until the operator admits them.
    pub fn is_quarantined(&self) -> bool {
        self.handle.quarantine().is_some()
    }

    /// Returns the recorded CAs, or `None` if the store cannot record any now.
    pub fn authorities(&self) -> Option<Arc<Authorities>> {
        let reader = self.handle.reader_for_status()?;
        let is_supported = reader.members().feature_level >= FeatureLevel::AUTHORITIES;
        is_supported.then(|| reader.authorities())
    }

    /// Raises the revision as a restore does, and compacts so that watchers start over.
    async fn leave_copied_history(&self) -> Result<(), Status> {
        self.handle.read_barrier().await?;

        let level = || self.reader().map(|reader| reader.members().feature_level);
        if level()? < FeatureLevel::TIMESTAMPS {
            self.handle.raise_feature_level().await?;
        }
        if level()? < FeatureLevel::TIMESTAMPS {
            let why = "quorate: adopting a copy requires feature level 4. Remove max-feature-level";
            return Err(Status::new(Code::FailedPrecondition, why));
        }

        let alarms = self.reader()?.alarms();
        if alarms.iter().any(|alarm| alarm.kind == AlarmKind::Corrupt) {
            let why = "quorate: the copy has a CORRUPT alarm, so it cannot be adopted. Restore the \
                       cluster from other copies or from its archive";
            return Err(Status::new(Code::FailedPrecondition, why));
        }

        let above = self.handle.revision_after_loss(self.reader()?.revision());
        let revision = self.apply(Op::RaiseRevision(above)).await?;
        let compact = Compact {
            revision,
            physical: false,
        };
        self.apply(Op::Compact(compact)).await?;

        tracing::warn!(
            revision = revision.0,
            "raised the revision of the copied data"
        );
        Ok(())
    }

    async fn apply(&self, op: Op) -> Result<Revision, Status> {
        let applied = self.handle.propose(op).await?;
        applied.result?;
        Ok(applied.revision)
    }
}
