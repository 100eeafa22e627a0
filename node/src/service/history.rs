//! Quorate's History service, which reports the time and author of revisions.

use super::call::{Call, Service};
use super::errors::{self, Code, Status};
use super::kv::propose;
use super::permissions::Request;
use bytes::Bytes;
use quorate_base::feature_level::FeatureLevel;
use quorate_kv::{Interval, KeyChange, Op, REVISION_MAX, Revision, Skipped, Uncertain};
use std::sync::atomic::Ordering;

impl Service {
    /// Logs when the table of authors becomes full, and when it has room again.
    pub(super) fn report_authors(&self) {
        let reader = self.handle.reader_for_status();
        let is_full = reader.is_some_and(|reader| reader.has_too_many_authors());
        let was_full = &self.had_too_many_authors;
        if was_full.load(Ordering::Relaxed) != is_full
            && was_full.swap(is_full, Ordering::Relaxed) != is_full
        {
            match is_full {
                true => tracing::warn!(
                    "the table of authors is full, so the history may omit the address or the name \
                     of a new client. From feature level 5, a compaction frees unused entries"
                ),
                false => tracing::info!("the table of authors has free entries again"),
            }
        }
    }
}

impl Call<'_> {
    /// Returns the member's time for timestamps, in milliseconds since the Unix epoch.
    pub fn unix_ms(self) -> u64 {
        self.client.service.unix_ms()
    }

    /// Returns the oldest revision that can be watched, or `None` while the store is not open.
    pub(crate) fn compact_revision(self) -> Option<Revision> {
        let reader = self.client.reader(Request::RevisionAt).ok()?;
        Some(reader.compact_revision())
    }

    /// Returns the latest revision at a time, which is given in ms since 1970.
    pub async fn revision_at(self, unix_ms: u64) -> Result<Revision, Status> {
        let _entered = self.enter(Request::RevisionAt).await?;
        let service = &self.client.service;
        service.handle.read_barrier().await?;

        let found = service.reader()?.revision_at(unix_ms, service.unix_ms());
        found.map_err(|Uncertain { first, last }| {
            let why = format!(
                "quorate: the revision at that time is not known, because a leader's clock was \
                 wrong. Choose a revision instead. Those after {first} and up to {last} have wrong \
                 timestamps"
            );
            Status::new(Code::OutOfRange, why)
        })
    }

    /// Returns the leap that has skipped a revision, if any.
    pub(crate) async fn skipped(self, revision: Revision) -> Result<Option<Skipped>, Status> {
        let _entered = self.enter(Request::RevisionAt).await?;
        let reader = self.client.fresh_reader(Request::RevisionAt).await?;
        Ok(reader.skipped(revision))
    }

    /// Raises the store revision beyond `above`, and returns the resulting revision.
    pub(crate) async fn raise_revision(self, above: Revision) -> Result<Revision, Status> {
        let _entered = self.enter(Request::Maintenance).await?;
        if above.0 > REVISION_MAX {
            let why = format!("quorate: the revision cannot be raised above {REVISION_MAX}");
            return Err(Status::new(Code::OutOfRange, why));
        }

        let reader = self.client.fresh_reader(Request::Maintenance).await?;
        if reader.members().feature_level < FeatureLevel::TIMESTAMPS {
            let why = "quorate: raising the revision requires feature level 4: upgrade every \
                       member, and run `quorate feature-level raise`";
            return Err(Status::new(Code::FailedPrecondition, why));
        }

        Ok(propose(self.client, Op::RaiseRevision(above)).await?.0)
    }

    /// Returns up to `limit` of a key's latest changes, newest first. Also returns the compact
    /// revision, before which nothing can be read, or 0 if there was no compaction.
    pub async fn changes(
        self,
        key: Bytes,
        limit: usize,
    ) -> Result<(Vec<KeyChange>, Revision), Status> {
        let mut interval = Interval::Key(key);
        let entered = self.enter(Request::Changes(&interval)).await?;
        if interval.start().is_empty() {
            return Err(errors::KEY_NOT_PROVIDED);
        }

        entered.scope.inbound(&mut interval);
        let reader = self
            .client
            .fresh_reader(Request::Changes(&interval))
            .await?;

        // Use a blocking thread, because each change is read from disk.
        let changes = move || {
            let changes = reader.history(interval.start(), limit)?;
            Ok((changes, reader.compact_revision().max(Revision(0))))
        };
        self.client.offload(changes).await
    }
}
