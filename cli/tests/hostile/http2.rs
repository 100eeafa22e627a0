//! A gRPC client that sends exactly the HTTP/2 frames that a test asks for, in one write.

use prost::Message;
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;

use crate::process::harness::PATIENCE;

pub const DATA: u8 = 0;
pub const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
pub const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
/// A flow-control window that no test uses up.
pub const OPEN_WINDOW: u32 = 1 << 30;

pub struct Frame {
    pub kind: u8,
    pub ends_stream: bool,
    pub stream: u32,
    pub payload: Vec<u8>,
}

pub struct Http2 {
    socket: TcpStream,
    unsent: Vec<u8>,
    next_stream: u32,
}

impl Http2 {
    /// Connects, and lets the server send `window` bytes on each stream.
    pub fn connect(port: u16, window: u32) -> Self {
        let socket = TcpStream::connect(("127.0.0.1", port)).expect("the member listens");
        socket.set_read_timeout(Some(PATIENCE)).expect("a socket");
        let mut this = Self {
            socket,
            unsent: b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
            next_stream: 1,
        };
        this.frame(
            SETTINGS,
            0,
            0,
            &[&[0, 4][..], &window.to_be_bytes()].concat(),
        );
        this.frame(WINDOW_UPDATE, 0, 0, &OPEN_WINDOW.to_be_bytes());
        this.flush().expect("the member reads the preface");
        // Acknowledge the server's SETTINGS, so that its flow-control windows take effect.
        while this.read().expect("the server's settings").kind != WINDOW_UPDATE {}
        this.frame(SETTINGS, 1, 0, &[]);
        this
    }

    fn frame(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let len = u32::try_from(payload.len()).expect("a small frame");
        let head = [
            &len.to_be_bytes()[1..],
            &[kind, flags],
            &stream.to_be_bytes(),
        ];
        self.unsent.extend(head.concat().iter().chain(payload));
    }

    /// Starts a call, and returns its stream.
    pub fn open(&mut self, method: &str) -> u32 {
        let headers = [
            (":method", "POST"),
            (":scheme", "http"),
            (":authority", "localhost"),
            (":path", method),
            ("content-type", "application/grpc"),
        ];
        let literal = |text: &str| [&[text.len() as u8], text.as_bytes()].concat();
        let block = headers.map(|(name, value)| [vec![0], literal(name), literal(value)].concat());
        let stream = self.next_stream;
        self.next_stream += 2;
        self.frame(HEADERS, 4, stream, &block.concat());
        stream
    }

    pub fn send(&mut self, stream: u32, message: &impl Message) {
        let message = message.encode_to_vec();
        let len = u32::try_from(message.len()).expect("a small message");
        self.frame(
            DATA,
            0,
            stream,
            &[&[0][..], &len.to_be_bytes(), &message].concat(),
        );
    }

    /// Sends a whole unary call, and returns its stream.
    pub fn call(&mut self, method: &str, message: &impl Message) -> u32 {
        let stream = self.open(method);
        self.send(stream, message);
        self.frame(DATA, 1, stream, &[]);
        stream
    }

    pub fn cancel(&mut self, stream: u32) {
        self.frame(RST_STREAM, 0, stream, &8_u32.to_be_bytes());
    }

    pub fn flush(&mut self) -> io::Result<()> {
        self.socket.write_all(&std::mem::take(&mut self.unsent))
    }

    pub fn read(&mut self) -> io::Result<Frame> {
        let mut head = [0; 9];
        self.socket.read_exact(&mut head)?;
        let [a, b, c, kind, flags, stream @ ..] = head;
        let mut payload = vec![0; u32::from_be_bytes([0, a, b, c]) as usize];
        self.socket.read_exact(&mut payload)?;
        Ok(Frame {
            kind,
            ends_stream: flags & 1 == 1,
            stream: u32::from_be_bytes(stream),
            payload,
        })
    }
}
