//! Compares the memory that clients really make a member hold with its budgets for them.

use super::http2::{DATA, HEADERS, Http2, OPEN_WINDOW};
use super::member::Member;
use crate::process::harness::wait_for;
use pb::watch_request::RequestUnion::CreateRequest;
use quorate_api::etcdserverpb as pb;

const MIB: usize = 1 << 20;
/// One connection's share of the memory for streams, on an empty member with 256 MiB. It is half of
/// a budget of 9 MiB that borrows half of the state's 116 MiB.
const STREAMS_SHARE: usize = (9 * MIB + 116 * MIB / 2) / 2;

/// Returns the first message on `stream`, or `None` if the call fails.
fn response(client: &mut Http2, stream: u32) -> Option<Vec<u8>> {
    client.flush().expect("the member reads the request");
    loop {
        let frame = client.read().expect("the connection stays open");
        match frame.kind {
            DATA if frame.stream == stream => return Some(frame.payload[5..].to_vec()),
            HEADERS if frame.stream == stream && frame.ends_stream => return None,
            _ => {}
        }
    }
}

/// Calls `open` until it is rejected, and checks that this takes about the connection's share.
fn assert_fills_share(mut open: impl FnMut(&mut Http2, usize) -> bool) {
    let member = Member::with_memory("256Mi");
    let mut client = Http2::connect(member.client_port(), OPEN_WINDOW);
    assert!(open(&mut client, 0));
    let before = member.memory_bytes();
    let mut count = 1;
    wait_for("the member to lend the state's unused memory", || {
        while open(&mut client, count) && member.memory_bytes() < before + 2 * STREAMS_SHARE {
            count += 1;
        }
        count > 500
    });
    let grown = member.memory_bytes() - before;
    println!("{count} took {} bytes each", grown / count);
    assert!(
        (STREAMS_SHARE / 4..=STREAMS_SHARE).contains(&grown),
        "{grown}"
    );
    member.check("leaked streams");
}

fn create_watcher(client: &mut Http2, stream: u32, number: usize) -> bool {
    let create = pb::WatchCreateRequest {
        key: format!("service/{number}").into(),
        ..Default::default()
    };
    let request_union = Some(CreateRequest(create));
    client.send(stream, &pb::WatchRequest { request_union });
    response(client, stream).is_some_and(|message| {
        let response: pb::WatchResponse = prost::Message::decode(&message[..]).expect("a response");
        !response.canceled
    })
}

#[test]
fn watch_streams_take_no_more_memory_than_they_are_charged() {
    assert_fills_share(|client, number| {
        let stream = client.open("/etcdserverpb.Watch/Watch");
        create_watcher(client, stream, number)
    });
}

#[test]
fn keep_alive_streams_take_no_more_memory_than_they_are_charged() {
    assert_fills_share(|client, _| {
        let stream = client.open("/etcdserverpb.Lease/LeaseKeepAlive");
        client.send(stream, &pb::LeaseKeepAliveRequest { id: 1 });
        response(client, stream).is_some()
    });
}

#[test]
fn canceled_calls_stay_within_the_budget_for_requests() {
    let member = Member::with_memory("256Mi");
    let mut client = Http2::connect(member.client_port(), OPEN_WINDOW);
    let read = pb::RangeRequest {
        key: "before".into(),
        ..Default::default()
    };
    let before = member.memory_bytes_max();
    for _ in 0..8000 {
        let stream = client.call("/etcdserverpb.KV/Range", &read);
        client.cancel(stream);
    }
    let last = client.call("/etcdserverpb.KV/Range", &read);
    assert!(response(&mut client, last).is_some());
    let grown = member.memory_bytes_max() - before;
    assert!(grown <= 12 * MIB, "{grown}");
}
