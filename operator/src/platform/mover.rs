//! Performs the steps that `keyspace/moving.rs` decides. The operator, `quorate up`, the CLI and
//! the simulator all move keyspaces with this code.
//!
//! Must not know: how a cluster is reached.

use futures_util::future::join;
use quorate_api::keyspace::v1::move_request::{Empty, Import, Step};
use quorate_api::keyspace::v1::{self as pb, Stage};

use crate::keyspace::clients::Obstacle;
use crate::keyspace::moving::{Next, Order, Outcome, next, prepare};

/// The calls that a move makes to one cluster.
pub trait Side {
    /// Why a call has failed.
    type Error;
    /// Calls `List`.
    fn list(
        &mut self,
        request: pb::ListRequest,
    ) -> impl Future<Output = Result<pb::ListResponse, Self::Error>>;
    /// Calls `Set`.
    fn set(&mut self, request: pb::SetRequest) -> impl Future<Output = Result<(), Self::Error>>;
    /// Calls `Export`.
    fn export(
        &mut self,
        request: pb::ExportRequest,
    ) -> impl Future<Output = Result<pb::ExportResponse, Self::Error>>;
    /// Calls `Move`.
    fn step(&mut self, request: pb::MoveRequest) -> impl Future<Output = Result<(), Self::Error>>;
    /// Returns the users that may have different passwords in the two clusters. It is called only
    /// if one of the clusters is too old to transfer credentials.
    fn unverified_users(&mut self) -> impl Future<Output = Result<Vec<String>, Self::Error>>;
}

/// One attempt to move a keyspace. It may be dropped at any point, and repeated.
pub struct Mover<'a, S> {
    /// The keyspace move to perform or cancel.
    pub order: &'a Order,
    /// The cluster that the keyspace leaves.
    pub source: &'a mut S,
    /// The cluster that the keyspace moves to.
    pub target: &'a mut S,
}

impl<S: Side> Mover<'_, S> {
    /// Runs steps until the move ends or `go_on` returns false. `go_on` receives the copied and the
    /// total bytes, and is not called while the source is frozen.
    pub async fn run(mut self, go_on: impl FnMut(u64, u64) -> bool) -> Result<Outcome, S::Error> {
        let mut may_be_frozen = false;
        let outcome = self.take_steps(&mut may_be_frozen, go_on).await;
        if may_be_frozen && !matches!(outcome, Ok(Outcome::Moved | Outcome::Canceled)) {
            // Unfreeze the source's writes. If this call fails, its leader does so after a timeout.
            let _ = self.thaw().await;
        }
        outcome
    }

    async fn take_steps(
        &mut self,
        may_be_frozen: &mut bool,
        mut go_on: impl FnMut(u64, u64) -> bool,
    ) -> Result<Outcome, S::Error> {
        let mut is_caught_up = false;
        loop {
            let target = self.target.list(self.listing()).await?;
            let source = self.source.list(self.listing()).await?;
            let next = next(
                self.order,
                &source,
                &target,
                std::mem::take(&mut is_caught_up),
            );
            let [from, to] = [&source, &target]
                .map(|listed| listed.keyspaces.first().cloned().unwrap_or_default());
            let is_active = !source.keyspaces.is_empty() && from.stage() == Stage::Active;
            *may_be_frozen |= !is_active;
            if next.transfers_clients()
                && let Some(why) = self.check_old_clusters(&source, &target).await?
            {
                return Ok(Outcome::Failed(why));
            }
            let is_readable = match next {
                Next::Stop(outcome) => return Ok(outcome),
                Next::Source(step) => {
                    *may_be_frozen = true;
                    self.source.step(self.request(&from, step)).await?;
                    true
                }
                _ if is_active && !go_on(to.used_bytes, from.used_bytes) => {
                    return Ok(Outcome::Unfinished);
                }
                Next::Target(step) => self
                    .target
                    .step(self.request(&to, step))
                    .await
                    .map(|()| true)?,
                Next::Configure(request) => self.target.set(request).await.map(|()| true)?,
                Next::Copy(progress) => {
                    let copied = self.copy(&to, progress).await?;
                    is_caught_up = copied == Some(true);
                    copied.is_some()
                }
                Next::Verify(progress) => match self.verify(&to, progress).await? {
                    Some(false) => return Ok(Outcome::Failed(DIFFERENT.to_owned())),
                    same => same.is_some(),
                },
            };
            if !is_readable {
                // The source has compacted the revision that was being copied.
                self.thaw().await?;
                self.target
                    .step(self.request(&to, prepare(&source, &from, &target)))
                    .await?;
            }
        }
    }

    /// Returns why the move must stop, if it needs credentials that a cluster cannot transfer.
    async fn check_old_clusters(
        &mut self,
        source: &pb::ListResponse,
        target: &pb::ListResponse,
    ) -> Result<Option<String>, S::Error> {
        let keyspace = source.keyspaces.first().or(target.keyspaces.first());
        let Some((obstacle, keyspace)) = Obstacle::of(source, target).zip(keyspace) else {
            return Ok(None);
        };
        let mut users = self.source.unverified_users().await?;
        if obstacle == Obstacle::OldTarget {
            users.extend(self.target.unverified_users().await?);
        }
        Ok(obstacle.rejection(keyspace, &users))
    }

    /// Copies one page. Returns whether it was the round's last, or `None` if it was compacted.
    async fn copy(
        &mut self,
        to: &pb::Keyspace,
        mut progress: pb::Progress,
    ) -> Result<Option<bool>, S::Error> {
        let request = pb::ExportRequest {
            name: self.order.name.clone(),
            since: progress.since,
            revision: progress.revision,
            from: progress.next.take(),
            bytes_max: u64::MAX,
            exact: progress.exact,
        };
        let read = self.source.export(request).await?;
        if read.unreadable {
            return Ok(None);
        }
        progress.pages += u32::from(read.page.as_ref().is_some_and(|it| !it.entries.is_empty()));
        progress.next = read.next;
        let is_complete = progress.next.is_none();
        self.import(to, read.page, progress).await?;
        Ok(Some(is_complete))
    }

    /// Returns whether the checksums of source and target match, or `None` after a compaction.
    async fn verify(
        &mut self,
        to: &pb::Keyspace,
        mut progress: pb::Progress,
    ) -> Result<Option<bool>, S::Error> {
        let checksum_at = |revision| pb::ExportRequest {
            name: self.order.name.clone(),
            revision,
            exact: progress.exact,
            ..pb::ExportRequest::default()
        };
        let theirs = checksum_at(progress.revision);
        let ours = checksum_at(0);
        let (theirs, ours) = join(self.source.export(theirs), self.target.export(ours)).await;
        let theirs = theirs?;
        let ours = ours?;
        if theirs.unreadable {
            return Ok(None);
        }
        // The import fails if another process has changed the target, so no mismatch is spurious.
        progress.verified = theirs == ours;
        self.import(to, None, progress).await?;
        Ok(Some(theirs == ours))
    }

    async fn import(
        &mut self,
        to: &pb::Keyspace,
        page: Option<pb::Page>,
        progress: pb::Progress,
    ) -> Result<(), S::Error> {
        let progress = Some(progress);
        self.target
            .step(self.request(to, Step::Import(Import { page, progress })))
            .await
    }

    async fn thaw(&mut self) -> Result<(), S::Error> {
        let source = self.source.list(self.listing()).await?;
        match source.keyspaces.first() {
            Some(from) if from.stage() == Stage::Frozen && from.move_id == self.order.id => {
                self.source
                    .step(self.request(from, Step::Thaw(Empty {})))
                    .await
            }
            _ => Ok(()),
        }
    }

    fn listing(&self) -> pb::ListRequest {
        pb::ListRequest {
            name: self.order.name.clone(),
            credentials: true,
        }
    }

    fn request(&self, read: &pb::Keyspace, step: Step) -> pb::MoveRequest {
        pb::MoveRequest {
            name: self.order.name.clone(),
            generation: read.generation,
            move_id: self.order.id,
            step: Some(step),
        }
    }
}

const DIFFERENT: &str = "the checksum of the copy differs from the source's. Compare the members \
    of each cluster with `quorate hashkv`, cancel the move, and start it again";
