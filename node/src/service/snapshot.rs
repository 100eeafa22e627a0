//! etcd's `Maintenance.Snapshot`. It streams this member's state as a file, at the client's pace.
//!
//! While the cluster receives writes, the stream pauses most of the time, because write latency
//! matters more than backup speed.

use super::call::{Call, Client, Service};
use super::errors::{self, Code, Status};
use super::permissions::Request;
use crate::snapshot::{Error, Format, write_etcd};
use bytes::Bytes;
use quorate_base::env::threads::{sleep, spawn, wait_for};
use quorate_base::env::within;
use quorate_kv::{self as kv, Archive, Reader};
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

/// How often, and for how long, to check whether the applied state is durable.
const DURABLE_INTERVAL: Duration = Duration::from_millis(10);
const DURABLE_TIMEOUT: Duration = Duration::from_secs(10);
const FULL_DISK_TIMEOUT: Duration = Duration::from_secs(1);
/// An export delays compaction, so it ends if its client reads nothing for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const PIECE_BYTES: u64 = 1 << 20;

/// The most time per chunk that counts as work when throttling. More is attributed to the client.
const WORK_MAX: Duration = Duration::from_millis(20);

/// A snapshot download in progress. It keeps its segments on disk until it is dropped.
pub struct Download {
    source: Source,
    started_ns: u64,
    _permit: OwnedSemaphorePermit,
}

enum Source {
    /// Quorate's format: the reader, and the last chunk's start time in ns and its size.
    Native(Box<Archive>, Option<(u64, u64)>),
    /// etcd's format: the export thread's chunks, its result, and the number of remaining bytes.
    Etcd(mpsc::Receiver<(Bytes, u64)>, Outcome, u64),
}

type Outcome = tokio::sync::oneshot::Receiver<Result<(), Error>>;

impl Call<'_> {
    /// Starts a snapshot that includes every write acknowledged before this call. Without a quorum,
    /// when a backup is needed most, it contains this member's local state.
    pub async fn snapshot(self) -> Result<Download, Status> {
        self.snapshot_as(None).await
    }

    /// Like [`Call::snapshot`], in `format` or the node's default. If the disk is too full to build
    /// Quorate's format, the client gets etcd's format, which restores the same data.
    pub(crate) async fn snapshot_as(self, format: Option<Format>) -> Result<Download, Status> {
        let _entered = self.enter(Request::Snapshot).await?;
        let service = &self.client.service;
        let permit = Arc::clone(&service.snapshots).try_acquire_owned();
        let _permit = permit.or(Err(errors::TOO_MANY_REQUESTS))?;

        if service.member().leader != 0 || self.terms.needs_leader {
            service.handle.read_barrier().await?;
        } else {
            tracing::warn!(
                "this member has no leader, so its snapshot may lack acknowledged writes"
            );
        }
        let reader = self.client.reader(Request::Snapshot)?;

        let started_ns = service.clock.monotonic_ns();
        let source = match format.unwrap_or(service.config.snapshot_format) {
            Format::Etcd => start_export(service, reader)?,
            Format::Quorate => match self.native_archive(&reader).await {
                Err(_) if service.handle.volume().is_short() => {
                    tracing::warn!("the volume is full, so this snapshot has etcd's format");
                    start_export(service, reader)?
                }
                archive => Source::Native(Box::new(archive?), None),
            },
        };

        Ok(Download {
            source,
            started_ns,
            _permit,
        })
    }

    /// Waits until the applied state is durable, and returns it in Quorate's format.
    async fn native_archive(self, reader: &Reader) -> Result<Archive, Status> {
        let service = &self.client.service;
        let backup = reader.backup();

        let durable = async {
            while !backup.is_ready() {
                service.clock.timer(DURABLE_INTERVAL).await;
            }
        };
        // On a full volume, give up early, because the caller can fall back to etcd's format.
        let timeout = match service.handle.volume().is_short() {
            true => FULL_DISK_TIMEOUT,
            false => DURABLE_TIMEOUT,
        };
        let durable = within(&*service.clock, timeout, durable).await;
        durable.ok_or(errors::TIMEOUT)?;

        self.client.offload(move || Ok(backup.take()?)).await
    }
}

/// Starts a thread that writes etcd's format, and that ends when the receiver is dropped.
fn start_export(service: &Arc<Service>, reader: Arc<Reader>) -> Result<Source, Status> {
    let (pieces, received) = mpsc::channel(1);
    let (done, outcome) = tokio::sync::oneshot::channel();
    let service = Arc::clone(service);

    let work = move || {
        let export = reader.export();
        let log = reader.log();
        let mut started_ns = service.clock.monotonic_ns();
        let result = write_etcd(&export, &mut |piece, remaining_bytes| {
            // Pause in proportion to the work for this chunk, so that writes are not delayed.
            let took = Duration::from_nanos(service.clock.monotonic_ns() - started_ns);
            sleep(service.handle.rest_after(took.min(WORK_MAX), PIECE_BYTES));

            if !service
                .reader()
                .is_ok_and(|current| current.log().is_same(&log))
            {
                return Err(io::Error::other("the member has replaced its state").into());
            }

            // The clock restarts after the send, because waiting for the client is not work.
            let sent = wait_for(
                &mut pin!(pieces.send((piece, remaining_bytes))),
                STALL_TIMEOUT,
            );
            started_ns = service.clock.monotonic_ns();
            let stalled = || io::Error::other("the client has read nothing for a minute").into();
            sent.and_then(Result::ok).ok_or_else(stalled)
        });
        drop(done.send(result));
    };

    spawn("snapshot-export", work).map_err(|error| failed(&error))?;
    Ok(Source::Etcd(received, outcome, 0))
}

/// Returns the error for a failed snapshot. It is not `Unavailable`, which etcdctl retries forever.
fn failed(error: &dyn std::error::Error) -> Status {
    Status::new(
        Code::Aborted,
        format!("quorate: the snapshot failed: {error}"),
    )
}

impl Download {
    /// Returns the snapshot's next chunk and the remaining download, or `None` at the end.
    pub async fn next(mut self, client: &Client) -> Result<Option<(Bytes, Self)>, Status> {
        let service = &client.service;
        let clock = &client.service.clock;

        let piece;
        (piece, self.source) = match self.source {
            Source::Native(mut archive, last) => {
                // Pause in proportion to the previous chunk's work, so that writes are not delayed.
                if let Some((last_ns, bytes)) = last {
                    let took = Duration::from_nanos(clock.monotonic_ns() - last_ns);
                    let pause = service.handle.rest_after(took.min(WORK_MAX), bytes);
                    if !pause.is_zero() {
                        clock.timer(pause).await;
                    }
                }

                let now_ns = clock.monotonic_ns();
                let read = move || {
                    let piece = archive.next_piece().map_err(kv::Error::from)?;
                    let last = piece.as_ref().map(|piece| (now_ns, piece.len() as u64));
                    Ok((piece, Source::Native(archive, last)))
                };
                client.offload(read).await?
            }
            Source::Etcd(mut pieces, mut outcome, _) => {
                let (piece, remaining_bytes) = pieces.recv().await.unzip();
                // The channel also closes if the export fails, which must not look like the end.
                if piece.is_none() {
                    let result = (&mut outcome).await.or(Err(errors::STOPPED))?;
                    result.map_err(|error| failed(&error))?;
                }
                let remaining_bytes = remaining_bytes.unwrap_or(0);
                (piece, Source::Etcd(pieces, outcome, remaining_bytes))
            }
        };

        if piece.is_none() {
            let took_s = clock.seconds_since(self.started_ns);
            service.metrics.server.snapshot_duration.observe(took_s);
        }
        Ok(piece.map(|piece| (piece, self)))
    }

    /// Returns the number of remaining bytes, excluding the digest at the end of the file.
    pub fn remaining_bytes(&self) -> u64 {
        match &self.source {
            Source::Native(archive, _) => archive.remaining_bytes(),
            Source::Etcd(_, _, remaining_bytes) => *remaining_bytes,
        }
    }
}
