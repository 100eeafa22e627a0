//! Bursts that real gRPC clients send. They must not be mistaken for floods.

use super::http2::{DATA, GOAWAY, Http2, OPEN_WINDOW};
use super::member::Member;
use super::neighbors::{connected, put};
use prost::Message as _;
use quorate_api::etcdserverpb as pb;

/// Returns the next bytes that arrive on `stream`.
fn receive(client: &mut Http2, stream: u32) -> Vec<u8> {
    loop {
        let frame = client.read().expect("the connection stays open");
        assert_ne!(frame.kind, GOAWAY, "{}", frame.payload.escape_ascii());
        if (frame.kind, frame.stream) == (DATA, stream) {
            return frame.payload;
        }
    }
}

#[test]
fn cancelled_calls_do_not_fail_a_put_on_the_same_connection() {
    let member = Member::with_a_key();
    let mut client = Http2::connect(member.client_port(), OPEN_WINDOW);
    let mut read = pb::RangeRequest::default();
    let mut write = pb::PutRequest::default();
    read.key = "before".into();
    write.key = "after".into();
    for revision in 3..33 {
        let put = client.call("/etcdserverpb.KV/Put", &write);
        for _ in 0..100 {
            let stream = client.call("/etcdserverpb.KV/Range", &read);
            client.cancel(stream);
        }
        client.flush().unwrap();
        let response = pb::PutResponse::decode(&receive(&mut client, put)[5..]).unwrap();
        assert_eq!(response.header.unwrap().revision, revision);
    }
}

#[test]
fn a_burst_of_keep_alives_is_answered_in_full() {
    const LEASES: i64 = 20_000;
    let member = Member::with_a_key();
    let mut client = Http2::connect(member.client_port(), OPEN_WINDOW);
    let stream = client.open("/etcdserverpb.Lease/LeaseKeepAlive");
    (1..=LEASES).for_each(|id| client.send(stream, &pb::LeaseKeepAliveRequest { id }));
    client.flush().unwrap();
    let mut received = Vec::new();
    for id in 1..=LEASES {
        while received.len() < 5 || received.len() < 5 + usize::from(received[4]) {
            received.extend(receive(&mut client, stream));
        }
        let message = Vec::from_iter(received.drain(..5 + usize::from(received[4])));
        let response = pb::LeaseKeepAliveResponse::decode(&message[5..]).unwrap();
        assert_eq!(response.id, id);
    }
}

#[test]
fn burst_that_exceeds_the_budgets_is_slowed_down_and_not_rejected() {
    let member = Member::with_memory("128Mi");
    for (count, bytes) in [(12, 1_000_000), (120, 100_000), (400, 15_000), (1500, 100)] {
        connected(&member, async |channel| {
            let kv = quorate_api::client::kv(channel);
            let request = put("burst".to_owned(), &vec![b'x'; bytes]);
            let puts = (0..count).map(async |_| kv.clone().put(request.clone()).await);
            futures_util::future::try_join_all(puts).await
        });
    }
}
