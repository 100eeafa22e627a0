//! Writes the chunks of an incoming snapshot to disk, and notifies the driver when all have
//! arrived.
//!
//! This code runs on the connection's thread. It does not know how a snapshot is transferred or
//! whether the member needs it.

use crate::driver::event::{Event, ReceivedSnapshot};
use crate::driver::shared::Shared;
use crate::reply::Reply;
use crate::transport::{BEAT, Beat, IncomingSnapshot, SnapshotOffer, SnapshotTurn, TransferError};
use prometheus::Histogram;
use quorate_base::codec::{MEMBERSHIP_IDS_MAX, Reader};
use quorate_base::env::Disk;
use quorate_base::env::threads::wait_for;
use quorate_raft::{LogIndex, MemberId, SnapshotMeta};
use quorate_storage::revision_log::{AppliedMark, Error, SnapshotId, SnapshotReceiver};
use std::sync::Arc;

/// Decodes the log position that is stored in a snapshot's manifest.
pub fn decode_meta(bytes: &[u8]) -> Option<SnapshotMeta> {
    Reader::new(bytes, MEMBERSHIP_IDS_MAX).read_all().ok()
}

pub struct Receiving {
    shared: Arc<Shared>,
    from: MemberId,
    offer: SnapshotOffer,
    turn: SnapshotTurn,
    receiver: SnapshotReceiver,
    began_ns: u64,
    /// Records the time until the snapshot was completely received and verified.
    save_seconds: Histogram,
}

impl Receiving {
    /// Starts receiving, and reuses the data that earlier attempts have left on disk.
    pub fn begin(
        shared: Arc<Shared>,
        disk: Arc<dyn Disk>,
        from: MemberId,
        offer: SnapshotOffer,
        turn: SnapshotTurn,
        beat: Beat<'_>,
        save_seconds: Histogram,
    ) -> Result<Self, TransferError> {
        let trusted = shared.trusted_segments();
        let manifest = &offer.manifest;
        let dir = shared.history_dir();
        let receiver = SnapshotReceiver::begin_after(&trusted, disk, dir, manifest, beat)
            .map_err(TransferError::snapshot)?;
        check_position(&offer.meta, receiver.meta(), &receiver.mark())?;
        Ok(Self {
            began_ns: shared.clock.monotonic_ns(),
            save_seconds,
            shared,
            from,
            offer,
            turn,
            receiver,
        })
    }
}

impl IncomingSnapshot for Receiving {
    fn missing(&self) -> Box<dyn Iterator<Item = u32> + '_> {
        Box::new(self.receiver.missing())
    }

    fn write_chunk(
        &mut self,
        snapshot: u64,
        number: u32,
        bytes: &[u8],
    ) -> Result<(), TransferError> {
        let written = self
            .receiver
            .write_chunk(SnapshotId(snapshot), number, bytes);
        match written {
            Ok(_) => Ok(()),
            // The chunk stays on the list of missing chunks.
            Err(error @ Error::ChunkRefused { .. }) => {
                tracing::warn!(%error, "rejected a snapshot chunk; requesting it again");
                Ok(())
            }
            Err(error) => Err(TransferError::snapshot(error)),
        }
    }

    fn install(mut self: Box<Self>, beat: Beat<'_>) -> Result<LogIndex, TransferError> {
        self.receiver
            .verify(beat)
            .map_err(TransferError::snapshot)?;
        let (done, mut installed) = Reply::channel();
        let Self {
            shared,
            from,
            offer,
            turn,
            receiver,
            began_ns,
            save_seconds,
        } = *self;
        save_seconds.observe(shared.clock.seconds_since(began_ns));
        let SnapshotOffer { term, meta, .. } = offer;
        let snapshot = ReceivedSnapshot {
            from,
            term,
            meta,
            receiver,
            turn,
            done,
        };
        let event = Event::SnapshotReceived(Box::new(snapshot));
        if shared.turns.inbox.push_always(event).is_err() {
            return Err(TransferError::Protocol("the node is stopping"));
        }
        loop {
            match wait_for(&mut installed, BEAT) {
                // A dropped reply means that the member has stopped.
                Some(last) => return Ok(last.unwrap_or(LogIndex(0))),
                None => beat()?,
            }
        }
    }
}

/// Checks that the offer, the manifest and the state's applied marker specify the same log
/// position. Otherwise, the installed state and the log would disagree (D3).
fn check_position(
    offered: &SnapshotMeta,
    in_manifest: &[u8],
    mark: &AppliedMark,
) -> Result<(), TransferError> {
    if decode_meta(in_manifest).as_ref() != Some(offered) {
        return Err(TransferError::Protocol(
            "the snapshot offer and its manifest specify different log positions",
        ));
    }
    if mark.applied != offered.last || mark.membership_index != offered.membership_index {
        return Err(TransferError::Protocol(
            "the snapshot's state is at a different log position than its offer specifies",
        ));
    }
    Ok(())
}
