//! etcd's `Maintenance.Snapshot`: the state of this member as a file, at the pace of its client.

use super::call::{Call, Client};
use super::errors::{self, Status};
use super::permissions::Asked;
use crate::env::within;
use crate::kv::{self, Archive};
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// How often, and for how long, to check whether the applied state is durable.
const DURABLE_INTERVAL: Duration = Duration::from_millis(10);
const DURABLE_TIMEOUT: Duration = Duration::from_secs(10);

/// A snapshot under way. It keeps its segments on the disk until it is dropped.
pub struct Download {
    archive: Archive,
    _turn: OwnedSemaphorePermit,
}

impl Call<'_> {
    /// A snapshot with every write that was acknowledged before this call. Without a quorum, when
    /// a backup is needed most, it holds what this member has.
    pub async fn snapshot(self) -> Result<Download, Status> {
        let _room = self.enter(Asked::Maintenance).await?;
        let service = &self.client.service;
        let turn = Arc::clone(&service.snapshots).try_acquire_owned();
        let _turn = turn.or(Err(errors::TOO_MANY_REQUESTS))?;
        if service.member().leader != 0 {
            service.handle.read_barrier().await?;
        }
        let backup = self.client.reader(Asked::Maintenance)?.backup();
        let durable = async {
            while !backup.is_ready() {
                service.clock.timer(DURABLE_INTERVAL).await;
            }
        };
        within(&*service.clock, DURABLE_TIMEOUT, durable)
            .await
            .ok_or(errors::TIMEOUT)?;
        self.client
            .away(move || {
                Ok(Download {
                    archive: backup.take()?,
                    _turn,
                })
            })
            .await
    }
}

impl Download {
    /// The next piece of the file, and the rest.
    pub async fn next(mut self, client: &Client) -> Result<Option<(Bytes, Self)>, Status> {
        let read = move || {
            let piece = self.archive.next_piece().map_err(kv::Error::from)?;
            Ok(piece.map(|piece| (piece, self)))
        };
        client.away(read).await
    }

    /// Bytes still to come, without the digest that ends the file.
    pub fn remaining_bytes(&self) -> u64 {
        self.archive.remaining_bytes()
    }
}
