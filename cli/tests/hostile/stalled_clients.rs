//! Clients that keep connections open or do not read responses. The member must not run out of file
//! descriptors or memory, and must keep serving other clients.

use super::member::Member;
use crate::process::harness::http;
use quorate_api::client::kv;
use quorate_api::etcdserverpb::RangeRequest;
use std::io::Write as _;
use std::net::TcpStream;
use std::time::Duration;

const MB: usize = 1 << 20;

fn connect(member: &Member) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", member.client_port())).expect("it listens");
    let timeout = Some(Duration::from_secs(20));
    stream.set_write_timeout(timeout).expect("a socket");
    stream.set_read_timeout(timeout).expect("a socket");
    stream
}

fn put(member: &Member, key: &str, value_bytes: usize) {
    let body = format!(r#"{{"value":"{}"}}"#, "x".repeat(value_bytes));
    let (status, body) = http(member.client_port(), "PUT", &format!("/key/{key}"), &body)
        .unwrap_or_else(|error| panic!("{error}; its log:\n{}", member.log()));
    assert_eq!(status, 200, "{body}");
}

#[test]
fn idle_connections_do_not_exhaust_file_descriptors() {
    let member = Member::with_descriptors(256);
    let hello = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    let mut idle = Vec::new();
    for _ in 0..1000 {
        let mut stream = connect(&member);
        // The member may already have closed this connection to accept another.
        let _ = stream.write_all(hello);
        idle.push(stream);
    }
    // Write more than one log segment, so that the member must open new files.
    for number in 0..40 {
        put(&member, &format!("large-{number}"), MB);
    }
    member.check("a thousand idle connections");
    assert!(
        !member.log().contains("Too many open files"),
        "{}",
        member.log()
    );
}

#[test]
fn clients_that_do_not_read_responses_do_not_exhaust_memory() {
    let member = Member::with_a_key();
    for number in 0..50 {
        put(&member, &format!("large-{number}"), MB);
    }
    let url = format!("http://127.0.0.1:{}", member.client_port());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.expect("a runtime");
    // The responses total 1.5 GB. Each reader has a separate connection. All stop reading when the
    // first responses arrive, because the runtime is not driven after that.
    runtime.block_on(async {
        for _ in 0..30 {
            let endpoint = tonic::transport::Endpoint::from_shared(url.clone()).expect("a URL");
            tokio::spawn(async move {
                let everything = RangeRequest {
                    key: "large".into(),
                    range_end: "largf".into(),
                    ..RangeRequest::default()
                };
                let channel = endpoint.connect().await.expect("it listens");
                kv(channel).range(everything).await
            });
        }
        let none = "\nquorate_server_unsent_bytes 0\n";
        while http(member.client_port(), "GET", "/metrics", "")
            .is_ok_and(|(_, all)| all.contains(none))
        {
            tokio::task::yield_now().await;
        }
    });
    member.check("readers that take nothing");
    put(&member, "other", 100);
    let most = member.memory_bytes_max();
    assert!(most < 512 * MB, "it took {} MB", most / MB);
}
