//! Transfers snapshots between members, each on a dedicated connection.
//!
//! ```text
//! sender                               receiver
//!   ── Offer (manifest) ─────────────────▶
//!   ◀─ Wanted (missing chunks) ───────────   repeats while
//!   ── Chunk, Chunk, ..., End ───────────▶   chunks are missing
//!   ◀─ End (installed index) ─────────────
//! ```
//!
//! The receiver requests only the chunks that it lacks, so an interrupted transfer resumes where it
//! stopped, even with a later snapshot. While the receiver reads its existing chunks or installs
//! the snapshot, it sends `Wait` as a keep-alive.
//!
//! This module does not know what a snapshot contains or where its chunks are stored.

use super::dialer::{ConnectError, connect_snapshot};
use super::frame::FrameReader;
use super::snapshot_message::{SnapshotMessage, WANTED_RANGES_MAX};
use super::stream::PeerStream;
use super::turn::SnapshotTurn;
use super::{DecodeError, FrameError, Local, Route, Sink};
use quorate_raft::{LogIndex, MemberId, SnapshotMeta, Term};
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of rounds in which missing or damaged chunks are requested.
const ROUNDS_MAX: usize = 5;
/// The interval between the keep-alives of a receiver that is reading or installing.
pub(crate) const BEAT: Duration = Duration::from_secs(1);
/// The most keep-alives that a snapshot's sender waits for, which amounts to one hour.
const BEATS_MAX: u32 = 3600;

/// The description of a snapshot, which the sender transmits before any chunk.
#[derive(Clone, Debug)]
pub struct SnapshotOffer {
    /// The term in which the snapshot was asked for; one of an older term is refused (D5).
    pub term: Term,
    /// The last log entry that the snapshot includes, and the membership at that entry.
    pub meta: SnapshotMeta,
    /// The encoded snapshot manifest, from which the receiver determines the chunks it needs.
    pub manifest: Arc<[u8]>,
}

pub(crate) trait IncomingSnapshot {
    /// Numbers of the chunks that are missing, ascending.
    fn missing(&self) -> Box<dyn Iterator<Item = u32> + '_>;
    /// Stores a chunk of `snapshot`. A damaged chunk stays on the missing list.
    fn write_chunk(
        &mut self,
        snapshot: u64,
        number: u32,
        bytes: &[u8],
    ) -> Result<(), TransferError>;
    /// Installs the snapshot after all chunks have arrived. Returns its last index, or 0 if
    /// rejected.
    fn install(self: Box<Self>, beat: Beat<'_>) -> Result<LogIndex, TransferError>;
}

/// Sends a keep-alive. Slow work on the receiver calls it periodically. An error aborts the
/// transfer.
pub(crate) type Beat<'b> = &'b mut dyn FnMut() -> io::Result<()>;

/// The reason why sending or receiving a snapshot failed.
#[derive(Debug, thiserror::Error)]
pub enum TransferError {
    /// The connection to the receiver could not be established.
    #[error("{0}")]
    Connect(#[from] ConnectError),
    /// A frame could not be read, or it was corrupt.
    #[error("{0}")]
    Frame(#[from] FrameError),
    /// An intact frame did not contain a valid snapshot message.
    #[error("{0}")]
    Decode(#[from] DecodeError),
    /// An I/O operation, such as a write to the connection, failed.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The snapshot's data could not be read, written or installed.
    #[error("{0}")]
    Snapshot(Box<dyn std::error::Error + Send + Sync>),
    /// One side violated the protocol, or could not provide or accept a snapshot.
    #[error("{0}")]
    Protocol(&'static str),
}

impl TransferError {
    /// Wraps an error from reading, writing or installing a snapshot in [`Self::Snapshot`].
    pub fn snapshot(error: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self::Snapshot(Box::new(error))
    }
}

/// Sends a snapshot to `peer`, reading its chunks with `chunk`. Returns once the peer has installed
/// it.
pub(crate) fn send_snapshot(
    local: &Local,
    peer: MemberId,
    route: &Route,
    id: u64,
    offer: SnapshotOffer,
    mut chunk: impl FnMut(u32) -> Result<Arc<[u8]>, TransferError>,
) -> Result<LogIndex, TransferError> {
    let stream = connect_snapshot(local, peer, route)?;
    let mut reader = FrameReader::new(&stream);
    let last = offer.meta.last.index;
    let SnapshotOffer {
        term,
        meta,
        manifest,
    } = offer;
    write(
        &stream,
        &SnapshotMessage::Offer {
            term,
            meta,
            manifest,
        },
    )?;
    let mut beats = 0;
    loop {
        match read(&mut reader)? {
            SnapshotMessage::Wait if beats < BEATS_MAX => beats += 1,
            SnapshotMessage::Wait => {
                return Err(TransferError::Protocol(
                    "timed out waiting for the peer to process the snapshot",
                ));
            }
            SnapshotMessage::Wanted { ranges } => {
                let numbers = ranges
                    .iter()
                    .flat_map(|(first, count)| *first..first.saturating_add(*count));
                for number in numbers {
                    let chunk = SnapshotMessage::Chunk {
                        snapshot: id,
                        number,
                        bytes: chunk(number)?,
                    };
                    write(&stream, &chunk)?;
                }
                write(&stream, &SnapshotMessage::End { last })?;
            }
            SnapshotMessage::End { last: installed } if installed == last => return Ok(last),
            SnapshotMessage::End { .. } => {
                return Err(TransferError::Protocol(
                    "the peer did not install the snapshot",
                ));
            }
            SnapshotMessage::Offer { .. } | SnapshotMessage::Chunk { .. } => {
                return Err(TransferError::Protocol(
                    "the peer sent snapshot data instead of a response",
                ));
            }
        }
    }
}

/// Receives a snapshot that `from` sends to member `local`, on the connection's thread.
pub(super) fn receive(
    sink: &dyn Sink,
    local: MemberId,
    from: MemberId,
    turn: SnapshotTurn,
    reader: &mut FrameReader<&PeerStream>,
    writer: &PeerStream,
) {
    let counters = sink.counters(local, from);
    let began_ms = sink.now_ms();
    counters.snapshot_receives_inflight.set(1);
    let received = receive_all(sink, from, turn, reader, writer);
    counters.snapshot_receives_inflight.set(0);
    let took = Duration::from_millis(sink.now_ms() - began_ms);
    counters
        .snapshot_receive_seconds
        .observe(took.as_secs_f64());
    match received {
        Ok(last) => {
            counters.snapshot_receives.inc();
            tracing::info!(%from, %last, "snapshot received");
        }
        Err(error) => {
            counters.snapshot_receive_failures.inc();
            tracing::warn!(%from, %error, "failed to receive a snapshot");
        }
    }
}

fn receive_all(
    sink: &dyn Sink,
    from: MemberId,
    turn: SnapshotTurn,
    reader: &mut FrameReader<&PeerStream>,
    writer: &PeerStream,
) -> Result<LogIndex, TransferError> {
    let SnapshotMessage::Offer {
        term,
        meta,
        manifest,
    } = read(reader)?
    else {
        return Err(TransferError::Protocol(
            "the first message is not a snapshot offer",
        ));
    };
    let last = meta.last.index;
    let mut said_ms = sink.now_ms();
    let beat = &mut || {
        let now_ms = sink.now_ms();
        if u128::from(now_ms - said_ms) < BEAT.as_millis() {
            return Ok(());
        }
        said_ms = now_ms;
        write(writer, &SnapshotMessage::Wait)
    };
    let offer = SnapshotOffer {
        term,
        meta,
        manifest,
    };
    let mut incoming = sink.begin_snapshot(from, offer, turn, beat)?;
    for _ in 0..ROUNDS_MAX {
        let ranges = ranges(incoming.missing());
        if ranges.is_empty() {
            break;
        }
        write(writer, &SnapshotMessage::Wanted { ranges })?;
        receive_chunks(&mut *incoming, reader)?;
    }
    let installed = incoming.install(beat)?;
    write(writer, &SnapshotMessage::End { last: installed })?;
    if installed < last {
        return Err(TransferError::Protocol("the snapshot was not installed"));
    }
    Ok(installed)
}

fn receive_chunks(
    incoming: &mut dyn IncomingSnapshot,
    reader: &mut FrameReader<&PeerStream>,
) -> Result<(), TransferError> {
    loop {
        match read(reader)? {
            SnapshotMessage::Chunk {
                snapshot,
                number,
                bytes,
            } => incoming.write_chunk(snapshot, number, &bytes)?,
            SnapshotMessage::End { .. } => return Ok(()),
            SnapshotMessage::Offer { .. }
            | SnapshotMessage::Wanted { .. }
            | SnapshotMessage::Wait => {
                return Err(TransferError::Protocol("expected a chunk"));
            }
        }
    }
}

fn read(reader: &mut FrameReader<&PeerStream>) -> Result<SnapshotMessage, TransferError> {
    Ok(SnapshotMessage::decode(reader.next_frame()?)?)
}

fn write(mut stream: &PeerStream, message: &SnapshotMessage) -> io::Result<()> {
    let mut bytes = Vec::new();
    message.put(&mut bytes);
    stream.write_all(&bytes)
}

/// Groups ascending chunk numbers into ranges of the form (first, count).
fn ranges(numbers: impl Iterator<Item = u32>) -> Vec<(u32, u32)> {
    let mut ranges: Vec<(u32, u32)> = Vec::new();
    for number in numbers {
        if let Some((first, count)) = ranges.last_mut()
            && *first + *count == number
        {
            *count += 1;
        } else if ranges.len() < WANTED_RANGES_MAX {
            ranges.push((number, 1));
        } else {
            break;
        }
    }
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_snapshot_chunks_are_encoded_as_ranges() {
        assert_eq!(ranges([].into_iter()), []);
        assert_eq!(
            ranges([0, 1, 2, 5, 7, 8].into_iter()),
            [(0, 3), (5, 1), (7, 2)]
        );
    }

    #[test]
    fn f14_number_of_requested_chunk_ranges_is_limited() {
        let every_second = (0..1_000_000).step_by(2);
        assert_eq!(ranges(every_second).len(), WANTED_RANGES_MAX);
    }
}
