//! Reserves memory for a response with keys and values, and reads it whole or in pieces.
//!
//! A large response leaves the service as an *outline*, in which a placeholder stands for each
//! list. The server then reads each [`List`] as fast as the client accepts it.

use super::budget::{Held, SMALL_BYTES};
use super::call::{Call, Client};
use super::errors::{self, Code, Status};
use super::keyspace::{Prepaid, Scope};
use super::timers::{Phase, Stopwatch};
use super::watch::types::Watch;
use quorate_kv::{Event, Events, KeyValue, Pairs, Reads, Revision, TxnOpResult, Unread, Weight};
use std::sync::OnceLock;

/// The largest response that is read inline. Larger ones use a blocking thread.
pub(super) const SHORT: Weight = Weight {
    keys: 512,
    bytes: 256 << 10,
    ..Weight::MAX
};
/// The largest response that is read inline for a client with [`BUSY_BYTES`] of unsent responses.
/// A flood of short lists would otherwise occupy the server thread without joining any queue.
const SHORT_WHILE_BUSY: Weight = Weight {
    keys: 32,
    bytes: 32 << 10,
    ..Weight::MAX
};
const BUSY_BYTES: usize = 1 << 20;
/// The target size of one chunk of a large response. Its last pair or event may exceed it.
pub(super) const PIECE_BYTES: usize = 256 << 10;

/// The unread lists of pairs or events of a large response, in order, and their reserved memory.
#[derive(Default)]
pub struct Lists {
    /// One list per placeholder in the response. It is empty if the response is complete.
    pub lists: Vec<List>,
    /// The memory reservation for reading the lists, to be kept until the response is sent.
    pub(crate) held: Option<Held>,
}

/// A cursor over the unread pairs or events of a response. A clone has the same position.
#[derive(Clone)]
pub struct List {
    source: Source,
    scope: Scope,
    piece_bytes: usize,
}

#[derive(Clone)]
pub(super) enum Source {
    Pairs(Pairs),
    Events(Events, Watch),
}

/// Consecutive items of a list in a response.
pub enum Piece {
    /// The pairs of a range, or the previous pairs of a write.
    Pairs(Vec<KeyValue>),
    /// The events of a revision.
    Events(Vec<Event>),
}

impl List {
    pub(super) fn new(source: Source, scope: Scope, whole_bytes_max: usize) -> Self {
        let piece_bytes = PIECE_BYTES.min(whole_bytes_max);
        Self {
            source,
            scope,
            piece_bytes,
        }
    }

    /// Returns the revision of a list of events, or `None` for a list of pairs.
    pub fn revision(&self) -> Option<Revision> {
        match &self.source {
            Source::Events(events, _) => Some(events.revision()),
            Source::Pairs(_) => None,
        }
    }

    /// Reads the next piece from the disk. Returns `None` at the end.
    pub fn next_piece(&mut self) -> Result<Option<Piece>, Status> {
        Ok(match &mut self.source {
            Source::Pairs(pairs) => {
                let pairs = self.scope.strip(pairs.next(self.piece_bytes)?)?;
                (!pairs.is_empty()).then_some(Piece::Pairs(pairs))
            }
            Source::Events(events, watch) => {
                let events =
                    events.next(self.piece_bytes, watch.prev_kv, &|event| watch.wants(event))?;
                let events = self.scope.strip(events)?;
                (!events.is_empty()).then_some(Piece::Events(events))
            }
        })
    }
}

/// The memory reserved for a response, and the amount already charged to the rate limit for it.
#[derive(Default)]
pub(super) struct Room {
    held: Option<Held>,
    prepaid: Prepaid,
}

impl<'a> Call<'a> {
    /// Lets a large KV response contain placeholders, whose unread pairs are stored in `lists`.
    #[doc(hidden)]
    #[must_use]
    pub fn in_pieces(self, lists: &'a OnceLock<Lists>) -> Self {
        let lists = Some(lists);
        Self { lists, ..self }
    }

    fn is_in_pieces(self, weight: Weight) -> bool {
        self.lists.is_some() && weight.bytes > self.client.service.config.whole_bytes_max as u64
    }

    /// Reserves the memory for a write's response in advance, because a rejection after the write
    /// was applied would mislead the client.
    pub(super) async fn room_for_write(
        self,
        scope: &Scope,
        reads: &impl Reads,
    ) -> Result<Room, Status> {
        let Some(reader) = self.client.service.handle.reader() else {
            return Ok(Room::default());
        };

        // Weighing a large response takes long, so only a short one is weighed inline.
        let mut weight = reader.weigh(reads, SHORT);
        if !weight.is_within(SHORT) {
            let reads = reads.clone();
            weight = self
                .client
                .offload(move || Ok(reader.weigh(&reads, Weight::MAX)))
                .await?;
        }

        self.room(scope, weight, true).await
    }

    /// Applies the keyspace's rate limit to a response, and reserves its memory. A response in
    /// pieces always gets a reservation, and a whole one only with `must_reserve`.
    async fn room(self, scope: &Scope, weight: Weight, must_reserve: bool) -> Result<Room, Status> {
        let prepaid = scope.admit_response(weight.bytes).await?;
        let held = if self.is_in_pieces(weight) {
            Some(hold(self.client, PIECE_BYTES as u64 + weight.selected_bytes).await?)
        } else if must_reserve {
            reserve(self.client, weight.bytes).await?
        } else {
            None
        };
        Ok(Room { held, prepaid })
    }

    /// Reads a response, and passes it to `convert`, on a blocking thread if it is large. A write
    /// passes the `room` that it reserved before it was proposed. For a response in pieces,
    /// `convert` gets only the outline, and the unread lists are stored in `self.lists`.
    pub(super) async fn respond<T: Send + 'static>(
        self,
        scope: &Scope,
        stopwatch: &mut Stopwatch<'_>,
        mut unread: Unread,
        room: Option<Room>,
        convert: impl FnOnce(TxnOpResult) -> T + Send + 'static,
    ) -> Result<T, Status> {
        let client = self.client;

        // Weighing a large response takes long, so only a short one is weighed inline.
        stopwatch.enter(Phase::Room);
        let mut weight = unread.weigh(SHORT)?;
        let is_busy = client.unsent.held_by_client() > BUSY_BYTES;
        let is_short = weight.is_within(if is_busy { SHORT_WHILE_BUSY } else { SHORT });
        if !weight.is_within(SHORT) {
            (weight, unread) = client
                .offload(move || Ok((unread.weigh(Weight::MAX)?, unread)))
                .await?;
        }
        client.count_response(stopwatch.key(), room.is_some(), weight);

        let Room { held, prepaid } = match room {
            Some(room) => room,
            // A short response needs no memory reservation, because it is charged once it is built.
            None => {
                self.room(scope, weight, !is_short || client.unsent.is_used_up())
                    .await?
            }
        };

        stopwatch.enter(Phase::Read);
        let scope = scope.as_of(unread.keyspace());
        let is_in_pieces = self.is_in_pieces(weight);
        let whole_bytes_max = client.service.config.whole_bytes_max;

        // The memory stays reserved until the work ends, even if the client leaves.
        let work = move || {
            if !is_in_pieces {
                let result = scope.outbound_prepaid(unread.read()?, prepaid)?;
                return Ok((
                    convert(result),
                    Lists {
                        lists: Vec::new(),
                        held,
                    },
                ));
            }

            // The lists are read later, so charge the rate limit for all of them now.
            scope.charge_response(weight.bytes, prepaid);
            let (outline, lists) = unread.outline()?;
            let list = |pairs| List::new(Source::Pairs(pairs), scope.clone(), whole_bytes_max);
            let lists = lists.into_iter().map(list).collect();
            Ok((convert(outline), Lists { lists, held }))
        };

        let (converted, lists) = if is_short {
            work()
        } else {
            client
                .offload_sized(weight.bytes.min(whole_bytes_max as u64), work)
                .await
        }?;

        if let Some(slot) = self.lists.filter(|_| is_in_pieces) {
            assert!(slot.set(lists).is_ok(), "a call has one response");
        }
        Ok(converted)
    }
}

/// Reserves memory for a whole response of this size. A small one needs none.
pub(super) async fn reserve(client: &Client, bytes: u64) -> Result<Option<Held>, Status> {
    if bytes <= SMALL_BYTES as u64 {
        return Ok(None);
    }
    // While the response is built, it is in memory twice: as values and as encoded bytes.
    hold(client, bytes.saturating_mul(2)).await.map(Some)
}

/// Waits to reserve `bytes` for a response. Fails immediately if that exceeds the member's limit.
pub(super) async fn hold(client: &Client, bytes: u64) -> Result<Held, Status> {
    let bytes_max = client.service.response_bytes_max();
    if bytes > bytes_max {
        let text = format!(
            "quorate: this response needs {} MiB of memory at once, and this member has {} MiB for \
             it: request fewer keys, sort them in the client, or raise the member's memory limit",
            bytes.div_ceil(1 << 20),
            bytes_max >> 20
        );
        return Err(Status::new(Code::ResourceExhausted, text));
    }

    let held = client
        .unsent
        .wait(usize::try_from(bytes).unwrap_or(usize::MAX));
    held.await.ok_or(errors::TOO_MANY_REQUESTS)
}
