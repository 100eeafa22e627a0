//! Checks that a response has the same bytes whether it is sent whole or in pieces.

use super::grpc::channel;
use super::limits::connect;
use super::{Served, service};
use crate::server::grpc::protobuf::encode;
use crate::server::http::reply::until_error;
use crate::service::errors;
use bytes::Bytes;
use futures_util::{SinkExt, StreamExt, stream};
use http::Request;
use prost::Message;
use quorate_api::client;
use quorate_api::etcdserverpb::{self as pb, request_op, watch_request};
use quorate_member::testing::solo::Solo;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::Role;

const KEYS: i64 = 300;
/// The revision that deletes the keys.
const DELETION: i64 = KEYS + 2;
/// The keys from "k" to "l", in the JSON of the gateway.
const ALL: &str = r#""key":"aw==","range_end":"bA==""#;

async fn filled(whole_bytes_max: usize) -> Served {
    let solo = Solo::joined();
    let service = service(&solo, None, |it| it.whole_bytes_max = whole_bytes_max);
    let served = Served::with_service(solo, service, |_| {});
    let mut kv = client::kv(channel(served.address()).await);
    for number in 0..KEYS {
        // The values contain JSON's punctuation, and some are not text.
        let value = [b"[\"],\n".repeat(number as usize), vec![number as u8]].concat();
        let put = pb::PutRequest {
            key: format!("k{number:03}").into(),
            value: value.into(),
            ..Default::default()
        };
        kv.put(put).await.unwrap();
    }
    served
}

/// Sends a request, and reads until the response ends or `is_enough`.
async fn exchange(
    served: &Served,
    path: &str,
    body: Bytes,
    is_enough: fn(&[u8]) -> bool,
) -> Vec<u8> {
    let method = if body.is_empty() { "GET" } else { "POST" };
    let mut request = Request::builder().method(method);
    if path.starts_with("/etcdserverpb") {
        request = request.header("content-type", "application/grpc");
    }
    let request = request.uri(format!("http://x{path}")).body(()).unwrap();
    let mut client = connect(served, 4096).await.ready().await.unwrap();
    let (response, mut send) = client.send_request(request, body.is_empty()).unwrap();
    if !body.is_empty() {
        send.send_data(body, true).unwrap();
    }
    let mut body = response.await.unwrap().into_body();
    let mut all = Vec::new();
    while !is_enough(&all)
        && let Some(chunk) = body.data().await
    {
        let chunk = chunk.unwrap();
        body.flow_control().release_capacity(chunk.len()).unwrap();
        all.extend_from_slice(&chunk);
    }
    all
}

fn has_whole_revision(mut frames: &[u8]) -> bool {
    while let Some((head, rest)) = frames.split_first_chunk::<5>() {
        let len = u32::from_be_bytes(head[1..].try_into().unwrap());
        let Some((message, rest)) = rest.split_at_checked(len as usize) else {
            break;
        };
        let response = pb::WatchResponse::decode(message).unwrap();
        if !response.events.is_empty() && !response.fragment {
            return true;
        }
        frames = rest;
    }
    false
}

async fn websocket(served: &Served, request: &str) -> Vec<u8> {
    let mut stream = tokio::net::TcpStream::connect(served.address())
        .await
        .unwrap();
    let upgrade = "GET /v3/watch HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
                   Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n";
    stream.write_all(upgrade.as_bytes()).await.unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    let mut socket = WebSocketStream::from_raw_socket(stream, Role::Client, None).await;
    socket.send(request.into()).await.unwrap();
    let _created = socket.next().await;
    socket.next().await.unwrap().unwrap().into_data().into()
}

fn txn(requests: Vec<request_op::Request>) -> pb::TxnRequest {
    let op = |op| pb::RequestOp { request: Some(op) };
    pb::TxnRequest {
        success: requests.into_iter().map(op).collect(),
        ..Default::default()
    }
}

fn watch(fragment: bool) -> Bytes {
    let create = pb::WatchCreateRequest {
        key: "k".into(),
        range_end: "l".into(),
        start_revision: DELETION,
        prev_kv: true,
        fragment,
        ..Default::default()
    };
    let request_union = Some(watch_request::RequestUnion::CreateRequest(create));
    encode(&pb::WatchRequest { request_union }).unwrap()
}

/// Lists, deletes and watches the keys through every protocol.
async fn responses(served: &Served) -> Vec<(&'static str, Vec<u8>)> {
    let key = Bytes::from("k");
    let range_end = Bytes::from("l");
    let range = |limit, sort_order| pb::RangeRequest {
        key: key.clone(),
        range_end: range_end.clone(),
        limit,
        sort_order,
        ..Default::default()
    };
    let delete = pb::DeleteRangeRequest {
        key: key.clone(),
        range_end: range_end.clone(),
        prev_kv: true,
    };
    let nested = txn(vec![request_op::Request::RequestRange(range(200, 2))]);
    let writes = txn(vec![
        request_op::Request::RequestTxn(nested),
        request_op::Request::RequestDeleteRange(delete),
        request_op::Request::RequestRange(range(0, 0)),
    ]);
    let json_watch =
        format!(r#"{{"create_request":{{{ALL},"prev_kv":true,"start_revision":{DELETION}}}}}"#);
    let two_lists = format!(
        r#"{{"success":[{{"request_range":{{{ALL}}}}},{{"request_range":{{{ALL},"limit":99}}}}]}}"#
    );
    let to_end: fn(&[u8]) -> bool = |_| false;
    let two_lines: fn(&[u8]) -> bool = |all| all.iter().filter(|it| **it == b'\n').count() == 2;
    let one_message: fn(&[u8]) -> bool = |all| all.len() > 100 && all.ends_with(b"\n\n");
    let mut all = Vec::new();
    for (path, body, is_enough) in [
        (
            "/etcdserverpb.KV/Range",
            encode(&range(0, 0)).unwrap(),
            to_end,
        ),
        (
            "/etcdserverpb.KV/Range",
            encode(&range(250, 2)).unwrap(),
            to_end,
        ),
        ("/v3/kv/range", format!("{{{ALL}}}").into(), to_end),
        ("/v3/kv/txn", two_lists.into(), to_end),
        ("/key?prefix=k&limit=290", Bytes::new(), to_end),
        ("/etcdserverpb.KV/Txn", encode(&writes).unwrap(), to_end),
        (
            "/etcdserverpb.Watch/Watch",
            watch(false),
            has_whole_revision,
        ),
        ("/etcdserverpb.Watch/Watch", watch(true), has_whole_revision),
        ("/v3/watch", json_watch.clone().into(), two_lines),
        (
            "/watch?prefix=k&prev_kv=true&revision=302",
            Bytes::new(),
            one_message,
        ),
    ] {
        all.push((path, exchange(served, path, body, is_enough).await));
    }
    all.push(("WebSocket", websocket(served, &json_watch).await));
    all
}

#[tokio::test]
async fn chunked_response_is_byte_identical_to_the_unchunked_one() {
    let whole = responses(&filled(usize::MAX).await).await;
    for piece_bytes in [1, 5000] {
        let pieces = responses(&filled(piece_bytes).await).await;
        for ((name, whole), (_, pieces)) in whole.iter().zip(&pieces) {
            let text = String::from_utf8_lossy(whole);
            assert!(whole.len() > 200_000, "{name} is short: {text}");
            assert!(whole == pieces, "{name} differs in pieces of {piece_bytes}");
        }
    }
}

#[tokio::test]
async fn error_in_the_middle_of_a_line_aborts_the_streamed_response() {
    for (sent, end) in [
        ("data: {}\n\n", Ok("error".into())),
        ("data: {", Err(errors::STOPPED)),
    ] {
        let pieces = stream::iter([Ok(sent.into()), Err(errors::STOPPED)]).boxed();
        let all: Vec<_> = until_error(pieces, |_| "error".to_owned()).collect().await;
        assert_eq!(all, [Ok(sent.into()), end]);
    }
}
