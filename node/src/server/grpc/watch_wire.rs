//! Encodes and decodes the messages of a watch stream.
//!
//! An event is encoded once for all its watchers. Only the head of the response is encoded for each
//! watcher.

use super::convert;
use super::protobuf::put_header;
use crate::service::{
    MemberStatus, SharedEvent, Status, Watch, WatchPayload, WatchResponse, WatchStream,
};
use bytes::Bytes;
use prost::Message;
use quorate_api::etcdserverpb as pb;
use quorate_api::etcdserverpb::watch_create_request::FilterType;
use quorate_api::etcdserverpb::watch_request::RequestUnion;
use quorate_api::mvccpb;
use quorate_kv::{Interval, Revision};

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

/// Frames the responses; those that may be fragmented in messages of less than `fragment_bytes`.
pub fn encode(
    responses: &[WatchResponse],
    member: &MemberStatus,
    fragment_bytes: usize,
) -> Result<Bytes, Status> {
    let events = responses.iter().flat_map(WatchResponse::events);
    let event_bytes: usize = events.map(|event| encoded(event).len()).sum();
    let mut frames = Vec::with_capacity(responses.len() * HEAD_BYTES + event_bytes);
    for response in responses {
        let (mut head, mut rest) = (head(response, member), response.events());
        let may_split = matches!(response.news, WatchPayload::Events { fragment: true, .. });
        loop {
            let (mut count, mut bytes) = (0, 0);
            for len in rest.iter().map(|event| encoded(event).len()) {
                if may_split && count > 0 && head.encoded_len() + bytes + len >= fragment_bytes {
                    break;
                }
                (count, bytes) = (count + 1, bytes + len);
            }
            head.fragment = count < rest.len();
            put_header(&mut frames, head.encoded_len() + bytes)?;
            head.encode_raw(&mut frames);
            for event in &rest[..count] {
                frames.extend_from_slice(encoded(event));
            }
            rest = &rest[count..];
            if rest.is_empty() {
                break;
            }
        }
    }
    Ok(frames.into())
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
            (head.canceled, head.compact_revision) = (true, revision.0)
        }
        WatchPayload::Rejected(reason) => {
            (head.created, head.canceled) = (true, true);
            head.cancel_reason = reason.to_string();
        }
    }
    head
}

/// As a response that has nothing but this event: protobuf merges what is written in a row.
fn encoded(shared: &SharedEvent) -> &Bytes {
    shared.encoded.get_or_init(|| {
        let event = shared.event.clone();
        let events = vec![mvccpb::Event {
            r#type: event.is_deletion().into(),
            kv: Some(convert::key_value(event.kv)),
            prev_kv: event.prev_kv.map(convert::key_value),
        }];
        pb::WatchResponse {
            events,
            ..pb::WatchResponse::default()
        }
        .encode_to_vec()
        .into()
    })
}
