//! Tests that the encoding of a request's headers does not change its response.

use super::Served;
use super::limits::connect;
use crate::server::conn::frames::encode;
use crate::server::conn::huffman;
use proptest::prelude::*;
use quorate_base::env::sim::Tape;
use std::io::{Read, Write};
use std::net::TcpStream;

const AUTHORITIES: [&str; 5] = [
    "localhost:2379",
    "127.0.0.1:2379,127.0.0.1:2389",
    "[::1]:1,[::1]:2",
    "http://a:1",
    "/run/a.sock",
];
/// The names of HPACK's static table that the requests have.
const STATIC_NAMES: [(&str, usize); 5] = [
    (":authority", 1),
    (":method", 2),
    (":path", 4),
    (":scheme", 6),
    ("content-type", 31),
];
const TABLE_BYTES_MAX: usize = 4096;

/// An HPACK encoder that makes every choice at random.
struct Encoder {
    tape: Tape,
    /// The dynamic table, starting with the newest entry.
    table: Vec<(&'static str, String)>,
    table_bytes: usize,
}

fn integer(block: &mut Vec<u8>, prefix: u8, bits: u32, value: usize) {
    let mask = (1 << bits) - 1;
    block.push(prefix | value.min(mask) as u8);

    let mut rest = value.checked_sub(mask);
    while let Some(value) = rest {
        block.push(value as u8 & 0x7f | u8::from(value >= 0x80) << 7);
        rest = Some(value >> 7).filter(|it| *it > 0);
    }
}

impl Encoder {
    fn below(&mut self, count: usize) -> usize {
        self.tape.between(0, count as u64 - 1) as usize
    }

    fn string(&mut self, block: &mut Vec<u8>, text: &str) {
        let (prefix, bytes) = match self.below(2) {
            0 => (0, text.into()),
            _ => (0x80, huffman::encode(text)),
        };
        integer(block, prefix, 7, bytes.len());
        block.extend(bytes);
    }

    fn evict(&mut self) {
        let mut bytes = 0;
        self.table.retain(|(name, value)| {
            bytes += 32 + name.len() + value.len();
            bytes <= self.table_bytes
        });
    }

    fn field(&mut self, block: &mut Vec<u8>, name: &'static str, value: &str) {
        let dynamic = (62..).zip(&self.table).filter(|(_, it)| it.0 == name);
        let fixed = STATIC_NAMES.iter().filter(|it| it.0 == name);
        let mut choices = Vec::from_iter(dynamic.map(|(index, it)| (index, it.1 == value)));
        choices.extend(fixed.map(|it| (it.1, false)));
        choices.push((0, false));

        let (index, has_value) = choices[self.below(choices.len())];
        if has_value && self.below(2) == 0 {
            return integer(block, 0x80, 7, index);
        }

        let (prefix, bits) = [(0x40, 6), (0x40, 6), (0, 4), (0x10, 4)][self.below(4)];
        integer(block, prefix, bits, index);
        if index == 0 {
            self.string(block, name);
        }
        self.string(block, value);
        if prefix == 0x40 {
            self.table.insert(0, (name, value.to_owned()));
            self.evict();
        }
    }

    fn block(&mut self) -> Vec<u8> {
        let mut block = Vec::new();
        if self.below(4) == 0 {
            self.table_bytes = self.below(TABLE_BYTES_MAX + 1);
            integer(&mut block, 0x20, 5, self.table_bytes);
            self.evict();
        }

        let mut pseudo = vec![
            (":method", "POST"),
            (":scheme", "http"),
            (":path", "/etcdserverpb.KV/Range"),
            (":authority", AUTHORITIES[self.below(AUTHORITIES.len())]),
        ];
        while !pseudo.is_empty() {
            let (name, value) = pseudo.remove(self.below(pseudo.len()));
            self.field(&mut block, name, value);
        }

        self.field(&mut block, "content-type", "application/grpc");
        let filler = "/".repeat(self.below(300));
        self.field(&mut block, "user-agent", &filler);
        block
    }

    /// Returns the frames of a call that reads the key `k`.
    fn call(&mut self, stream: u32) -> Vec<u8> {
        let block = self.block();
        let mut ends = Vec::from_iter((0..self.below(10)).map(|_| self.below(block.len())));
        ends.sort_unstable();
        ends.push(block.len());

        let decorations: [(u8, &[u8], &[u8]); 4] = [
            (0, b"", b""),
            (0x08, b"\x02", b"\0\0"),
            (0x20, b"\0\0\0\0\x0f", b""),
            (0x28, b"\x01\0\0\0\0\x0f", b"\0"),
        ];
        let (flags, before, after) = decorations[self.below(4)];
        let end_flag = |number: usize| u8::from(number + 1 == ends.len()) << 2;

        let mut frames = Vec::new();
        let first = [before, &block[..ends[0]], after].concat();
        encode(&mut frames, 1, flags | end_flag(0), stream, &first);
        for (number, pair) in (1..).zip(ends.windows(2)) {
            encode(
                &mut frames,
                9,
                end_flag(number),
                stream,
                &block[pair[0]..pair[1]],
            );
        }
        encode(&mut frames, 0, 1, stream, b"\0\0\0\0\x03\x0a\x01k");
        frames
    }
}

/// Returns the type and payload of the next DATA, `RST_STREAM` or GOAWAY frame.
fn response(socket: &mut TcpStream) -> (u8, Vec<u8>) {
    loop {
        let mut head = [0; 9];
        socket.read_exact(&mut head).unwrap();
        let mut payload = vec![0; usize::from(head[1]) << 8 | usize::from(head[2])];
        socket.read_exact(&mut payload).unwrap();

        if [0, 3, 7].contains(&head[3]) {
            return (head[3], payload);
        }
    }
}

#[test]
fn call_gets_the_same_response_in_every_encoding_of_its_headers() {
    let served = Served::joined();
    let expected = std::cell::OnceCell::new();

    proptest!(ProptestConfig::with_cases(64), |(seed: u64)| {
        let mut socket = TcpStream::connect(served.address()).unwrap();
        let mut preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        encode(&mut preface, 4, 0, 0, b"");
        socket.set_nodelay(true).unwrap();
        socket.write_all(&preface).unwrap();

        let mut encoder = Encoder {
            tape: Tape::new(seed),
            table: Vec::new(),
            table_bytes: TABLE_BYTES_MAX,
        };
        for stream in (1..60).step_by(2) {
            socket.write_all(&encoder.call(stream)).unwrap();
            let (kind, payload) = response(&mut socket);
            prop_assert_eq!(kind, 0, "stream {}: {:?}", stream, payload);
            prop_assert_eq!(expected.get_or_init(|| payload.clone()), &payload);
        }
    });
}

#[tokio::test]
async fn response_to_head_ends_with_its_headers() {
    let served = Served::joined();
    let mut client = connect(&served, 65_535).await;

    let request = http::Request::head("http://x/health").body(()).unwrap();
    let (response, _) = client.send_request(request, true).unwrap();
    assert!(response.await.unwrap().body().is_end_stream());
}
