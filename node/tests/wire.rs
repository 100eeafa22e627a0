//! Tests connection-level features: WebSockets, pings and tracing spans.

use crate::test_node::{TestNode, until};
use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use prost::Message as _;
use quorate_api::{client, etcdserverpb as pb, otlp};
use quorate_node::config::Tracing;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::Role;

#[tokio::test]
async fn websocket_watch_delivers_events_and_ends_when_the_socket_closes() {
    let lone = TestNode::new().await;
    let mut socket = TcpStream::connect(lone.node.client_addrs()[0])
        .await
        .unwrap();
    // The key and the expected accept value are the example from RFC 6455.
    let head = "GET /v3/watch HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\n\
                Upgrade: websocket\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
    socket.write_all(head.as_bytes()).await.unwrap();
    let mut answer = String::new();
    while !answer.ends_with("\r\n\r\n") {
        answer.push(socket.read_u8().await.unwrap().into());
    }
    assert!(answer.contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="), "{answer}");
    let mut socket = WebSocketStream::from_raw_socket(socket, Role::Client, None).await;
    let create = Message::text(r#"{"create_request":{"key":"YQ=="}}"#);
    socket.send(create).await.unwrap();
    let mut next = async || socket.next().await.unwrap().unwrap().to_string();
    assert!(next().await.contains(r#""created":true"#));
    lone.put("a", 1, 0).await;
    assert!(next().await.contains(r#""value":"eA==""#));
    // A large message is sent in fragments, which the client joins.
    lone.put("a", 300_000, 0).await;
    assert!(
        next()
            .await
            .ends_with(&format!("{}\"}}}}]}}}}", "eHh4".repeat(100_000)))
    );
    socket.close(None).await.unwrap();
    let watchers = async || lone.metric("etcd_debugging_mvcc_watcher_total") == 0;
    until("the watcher has ended", watchers).await;
}

#[tokio::test]
async fn client_that_ignores_pings_is_disconnected() {
    let lone = TestNode::configured(TempDir::new().unwrap(), |config| {
        config.ping_interval_ms = 50;
        config.ping_timeout_ms = 2000;
    })
    .await;
    let mut mute = TcpStream::connect(lone.node.client_addrs()[0])
        .await
        .unwrap();
    let preface_and_settings = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    mute.write_all(preface_and_settings).await.unwrap();
    let connections = || lone.metric("quorate_server_connections");
    // The metric also counts two other connections: the fixture's client and the metrics request.
    until("it is there", async || connections() == 3).await;
    until("it is gone", async || connections() == 2).await;
}

/// Reads HTTP/2 frames until one of this kind arrives. A GOAWAY fails the test.
async fn await_frame(socket: &mut TcpStream, kind: u8) -> std::io::Result<()> {
    let mut header = [0xff; 9];
    while header[3] != kind {
        socket.read_exact(&mut header).await?;
        let mut body = vec![0; usize::from(u16::from_be_bytes([header[1], header[2]]))];
        socket.read_exact(&mut body).await?;
        assert_ne!(header[3], 7, "{}", String::from_utf8_lossy(&body));
    }
    Ok(())
}

#[tokio::test]
async fn data_frames_after_many_rejected_requests_do_not_close_the_connection() {
    let lone = TestNode::configured(TempDir::new().unwrap(), |_| {}).await;
    let mut socket = TcpStream::connect(lone.node.client_addrs()[0])
        .await
        .unwrap();
    let data = 0;
    let headers = 1;
    let reset = 3;
    let settings = 4;
    let ping = 6;
    let frame = |kind: u8, stream: u32, body: &[u8]| {
        let flags = if kind == headers { 4 } else { 0 };
        let length = u32::try_from(body.len()).unwrap().to_be_bytes();
        [&length[1..], &[kind, flags], &stream.to_be_bytes(), body].concat()
    };
    let mut sent = [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        frame(settings, 0, b""),
    ]
    .concat();
    let streams = (1..400).step_by(2);
    let put = b"\x83\x86\x04\x14/etcdserverpb.KV/Put\x0f\x10\x10application/grpc";
    for stream in streams.clone() {
        sent.extend(frame(headers, stream, put));
        // This gRPC frame header announces a message of 2 GiB.
        sent.extend(frame(data, stream, b"\0\x7f\xff\xff\xff"));
        socket.write_all(&std::mem::take(&mut sent)).await.unwrap();
        await_frame(&mut socket, reset).await.unwrap();
    }
    sent.extend(streams.flat_map(|stream| frame(data, stream, &[0; 300]).repeat(10)));
    sent.extend(frame(ping, 0, &[0; 8]));
    socket.write_all(&sent).await.unwrap();
    await_frame(&mut socket, ping).await.unwrap();
}

#[tokio::test]
async fn sampled_call_exports_a_trace_span_that_omits_the_value() {
    let collector = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let lone = TestNode::configured(TempDir::new().unwrap(), |config| {
        config.tracing = Some(Tracing {
            address: collector.local_addr().unwrap().to_string(),
            service_name: "store".to_owned(),
            instance_id: String::new(),
            per_million: 0,
        });
    })
    .await;
    lone.put("untraced", 1, 0).await;
    let mut request = tonic::Request::new(pb::PutRequest {
        key: "traced".into(),
        value: "secret".into(),
        ..Default::default()
    });
    let parent = format!("00-{}-{}-01", "01".repeat(16), "02".repeat(8));
    request
        .metadata_mut()
        .insert("traceparent", parent.parse().unwrap());
    client::kv(lone.channel.clone()).put(request).await.unwrap();

    let (socket, _) = collector.accept().await.unwrap();
    let mut http = h2::server::handshake(socket).await.unwrap();
    let (mut export, _respond) = http.accept().await.unwrap().unwrap();
    tokio::spawn(async move { http.accept().await });
    let frame: Bytes = export.body_mut().data().await.unwrap().unwrap();
    let export = otlp::ExportTraceServiceRequest::decode(&frame[5..]).unwrap();
    let [span] = &export.resource_spans[0].scope_spans[0].spans[..] else {
        panic!("{export:?}");
    };
    assert_eq!(span.name, "etcdserverpb.KV/Put");
    assert_eq!(
        (&span.trace_id[..], &span.parent_span_id[..]),
        (&[1; 16][..], &[2; 8][..])
    );
    let said = format!("{export:?}");
    assert!(
        said.contains(r#""traced""#) && !said.contains("secret"),
        "{said}"
    );
}
