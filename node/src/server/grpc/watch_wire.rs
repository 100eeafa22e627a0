//! Encodes and decodes the messages of a watch stream.
//!
//! An event is encoded once for all its watchers. Only the head of the response is encoded for each
//! watcher.

use super::convert;
use super::protobuf::put_header;
use crate::server::pieces::Answer;
use crate::service::{
    Client, Lists, MemberStatus, Piece, SharedEvent, Status, Watch, WatchPayload, WatchResponse,
    WatchStream,
};
use bytes::Bytes;
use futures_util::stream::{self, Stream, StreamExt};
use prost::Message;
use quorate_api::etcdserverpb as pb;
use quorate_api::etcdserverpb::watch_create_request::FilterType;
use quorate_api::etcdserverpb::watch_request::RequestUnion;
use quorate_kv::{Interval, Revision};
use std::sync::Arc;

/// Roughly the size of a response without its events.
const HEAD_BYTES: usize = 48;

pub async fn carry_out(request: pb::WatchRequest, stream: &WatchStream) -> Result<(), Status> {
    match request.request_union {
        Some(RequestUnion::CreateRequest(create)) => {
            stream
                .create(Watch {
                    interval: Interval::from_wire(create.key, create.range_end),
                    start: Revision(create.start_revision),
                    id: create.watch_id,
                    prev_kv: create.prev_kv,
                    no_put: create.filters.contains(&FilterType::Noput.into()),
                    no_delete: create.filters.contains(&FilterType::Nodelete.into()),
                    progress_notify: create.progress_notify,
                    fragment: create.fragment,
                })
                .await?
        }
        Some(RequestUnion::CancelRequest(cancel)) => stream.cancel(cancel.watch_id),
        Some(RequestUnion::ProgressRequest(_)) => stream.request_progress(),
        None => {}
    }
    Ok(())
}

/// Frames the responses. Those that allow fragments are split to stay below `fragment_bytes`.
fn encode(
    responses: &[WatchResponse],
    member: &MemberStatus,
    fragment_bytes: usize,
) -> Result<Bytes, Status> {
    let events = responses.iter().flat_map(WatchResponse::events);
    let event_bytes: usize = events.map(|event| encoded(event).len()).sum();
    let mut frames = Vec::with_capacity(responses.len() * HEAD_BYTES + event_bytes);
    for response in responses {
        let mut head = head(response, member);
        let mut rest = response.events();
        let limit = may_split(response).then_some(fragment_bytes);
        loop {
            let count = fitting(&head, rest, limit);
            head.fragment = count < rest.len();
            put_frame(&mut frames, &head, &rest[..count])?;
            rest = &rest[count..];
            if rest.is_empty() {
                break;
            }
        }
    }
    Ok(frames.into())
}

/// Encodes watch responses as gRPC frames. A large revision's events are read while they are sent:
/// as separate fragments if the watcher accepts them, otherwise within one frame.
pub fn answers(
    client: &Client,
    responses: &[WatchResponse],
    lists: Lists,
    member: &MemberStatus,
    fragment_bytes: usize,
) -> impl Stream<Item = Result<Answer, Status>> + use<> {
    if lists.lists.is_empty() || !may_split(&responses[0]) {
        let frames = encode(responses, member, fragment_bytes);
        return stream::iter([frames.map(|frames| Answer { frames, lists })]).left_stream();
    }
    let rest = Fragments {
        head: head(&responses[0], member),
        events: Vec::new(),
        lists,
    };
    let client = client.clone();
    let fragments = stream::try_unfold(Some(rest), move |rest| {
        let client = client.clone();
        async move {
            let Some(mut rest) = rest else {
                return Ok(None);
            };
            let (frame, rest) = client
                .offload(move || Ok((rest.next(fragment_bytes)?, rest)))
                .await?;
            Ok(Some((frame.into(), rest.head.fragment.then_some(rest))))
        }
    });
    fragments.boxed().right_stream()
}

/// The unsent part of a large revision that a watcher receives in fragments.
struct Fragments {
    head: pb::WatchResponse,
    /// The events that have been read and not sent.
    events: Vec<Arc<SharedEvent>>,
    lists: Lists,
}

impl Fragments {
    fn next(&mut self, fragment_bytes: usize) -> Result<Bytes, Status> {
        let mut count = fitting(&self.head, &self.events, Some(fragment_bytes));
        while count == self.events.len()
            && let Some(Piece::Events(events)) = self.lists.lists[0].next_piece()?
        {
            self.events.extend(events.into_iter().map(SharedEvent::new));
            count = fitting(&self.head, &self.events, Some(fragment_bytes));
        }
        self.head.fragment = count < self.events.len();
        let mut frame = Vec::new();
        put_frame(&mut frame, &self.head, &self.events[..count])?;
        self.events.drain(..count);
        Ok(frame.into())
    }
}

fn may_split(response: &WatchResponse) -> bool {
    matches!(response.news, WatchPayload::Events { fragment: true, .. })
}

/// Returns how many of the events go into the next message. It is at least one, if there are any.
fn fitting(head: &pb::WatchResponse, events: &[Arc<SharedEvent>], limit: Option<usize>) -> usize {
    let Some(limit) = limit else {
        return events.len();
    };
    let mut bytes = head.encoded_len();
    let fitting = events.iter().take_while(|event| {
        bytes += encoded(event).len();
        bytes < limit
    });
    fitting.count().max(1).min(events.len())
}

fn put_frame(
    frames: &mut Vec<u8>,
    head: &pb::WatchResponse,
    events: &[Arc<SharedEvent>],
) -> Result<(), Status> {
    let bytes: usize = events.iter().map(|event| encoded(event).len()).sum();
    put_header(frames, head.encoded_len() + bytes)?;
    head.encode_raw(frames);
    events
        .iter()
        .for_each(|event| frames.extend_from_slice(encoded(event)));
    Ok(())
}

fn head(response: &WatchResponse, member: &MemberStatus) -> pb::WatchResponse {
    let mut head = pb::WatchResponse {
        header: Some(convert::header(member, response.revision)),
        watch_id: response.id,
        ..pb::WatchResponse::default()
    };
    match &response.news {
        WatchPayload::Events { .. } | WatchPayload::Progress => {}
        WatchPayload::Created => head.created = true,
        WatchPayload::Canceled => head.canceled = true,
        WatchPayload::Compacted(revision) => {
            head.canceled = true;
            head.compact_revision = revision.0;
        }
        WatchPayload::Rejected(reason) => {
            head.created = true;
            head.canceled = true;
            head.cancel_reason = reason.to_string();
        }
    }
    head
}

/// Returns the event's cached encoding, as a response that contains only this event. Protobuf
/// merges concatenated messages, so it can be appended to any response.
fn encoded(shared: &SharedEvent) -> &Bytes {
    shared.encoded.get_or_init(|| {
        let events = vec![convert::event(shared.event.clone())];
        pb::WatchResponse {
            events,
            ..pb::WatchResponse::default()
        }
        .encode_to_vec()
        .into()
    })
}
