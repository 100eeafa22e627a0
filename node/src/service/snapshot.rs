//! etcd's `Maintenance.Snapshot`. It streams this member's state as a file, at the client's pace.
//!
//! While the cluster receives writes, the stream pauses most of the time, because write latency
//! matters more than backup speed.

use super::call::{Call, Client};
use super::errors::{self, Status};
use super::permissions::Request;
use bytes::Bytes;
use quorate_base::env::within;
use quorate_kv::{self as kv, Archive};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// How often, and for how long, to check whether the applied state is durable.
const DURABLE_INTERVAL: Duration = Duration::from_millis(10);
const DURABLE_TIMEOUT: Duration = Duration::from_secs(10);

/// Only this much of the time for a piece counts as work, because a slow client is no burden.
const WORK_MAX: Duration = Duration::from_millis(20);

/// A snapshot under way. It keeps its segments on the disk until it is dropped.
pub struct Download {
    archive: Archive,
    began_ns: u64,
    /// When the last piece was begun, and its size.
    last: Option<(u64, u64)>,
    _turn: OwnedSemaphorePermit,
}

impl Call<'_> {
    /// A snapshot with every write that was acknowledged before this call. Without a quorum, when
    /// a backup is needed most, it holds what this member has.
    pub async fn snapshot(self) -> Result<Download, Status> {
        let _room = self.enter(Request::Snapshot).await?;
        let service = &self.client.service;
        let turn = Arc::clone(&service.snapshots).try_acquire_owned();
        let _turn = turn.or(Err(errors::TOO_MANY_REQUESTS))?;
        if service.member().leader != 0 {
            service.handle.read_barrier().await?;
        }
        let backup = self.client.reader(Request::Snapshot)?.backup();
        let durable = async {
            while !backup.is_ready() {
                service.clock.timer(DURABLE_INTERVAL).await;
            }
        };
        within(&*service.clock, DURABLE_TIMEOUT, durable)
            .await
            .ok_or(errors::TIMEOUT)?;
        let began_ns = service.clock.monotonic_ns();
        self.client
            .offload(move || {
                Ok(Download {
                    archive: backup.take()?,
                    began_ns,
                    last: None,
                    _turn,
                })
            })
            .await
    }
}

impl Download {
    /// The next piece of the file, and the rest.
    pub async fn next(mut self, client: &Client) -> Result<Option<(Bytes, Self)>, Status> {
        let (service, clock) = (&client.service, &client.service.clock);
        if let Some((last_ns, bytes)) = self.last {
            let took = Duration::from_nanos(clock.monotonic_ns() - last_ns);
            let rest = service.handle.rest_after(took.min(WORK_MAX), bytes);
            if !rest.is_zero() {
                clock.timer(rest).await;
            }
        }
        let (began_ns, now_ns) = (self.began_ns, clock.monotonic_ns());
        let read = move || {
            let piece = self.archive.next_piece().map_err(kv::Error::from)?;
            self.last = piece.as_ref().map(|piece| (now_ns, piece.len() as u64));
            Ok(piece.map(|piece| (piece, self)))
        };
        let next = client.offload(read).await?;
        if next.is_none() {
            let took_s = clock.seconds_since(began_ns);
            service.metrics.server.snapshot_duration.observe(took_s);
        }
        Ok(next)
    }

    /// Bytes still to come, without the digest that ends the file.
    pub fn remaining_bytes(&self) -> u64 {
        self.archive.remaining_bytes()
    }
}
