//! A client of the JSON gateway: just enough HTTP/1.1, with answers that are streams.

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

pub struct Connection {
    socket: BufReader<TcpStream>,
    /// What remains of the answer's body; `None` while it comes in chunks.
    left: Option<usize>,
}

impl Connection {
    pub fn open(endpoint: &str) -> Result<Self> {
        let socket = TcpStream::connect(endpoint)?;
        socket.set_read_timeout(Some(Duration::from_secs(30)))?;
        Ok(Self {
            socket: BufReader::new(socket),
            left: Some(0),
        })
    }

    /// Sends a request, and returns the status of the answer.
    pub fn post(&mut self, path: &str, token: Option<&String>, body: &Value) -> Result<u16> {
        let token = token
            .map(|token| format!("Authorization: {token}\r\n"))
            .unwrap_or_default();
        let (body, head) = (
            body.to_string(),
            format!("POST /v3/{path} HTTP/1.1\r\nHost: localhost"),
        );
        let request = format!(
            "{head}\r\n{token}Content-Length: {}\r\n\r\n{body}",
            body.len()
        );
        self.socket.get_mut().write_all(request.as_bytes())?;
        let status = self
            .line()?
            .split(' ')
            .nth(1)
            .context("no status")?
            .parse()?;
        self.left = None;
        while let Some((name, value)) = self.line()?.split_once(": ") {
            if name.eq_ignore_ascii_case("content-length") {
                self.left = Some(value.parse()?);
            }
        }
        Ok(status)
    }

    /// The next message of the answer; `None` at its end.
    pub fn message(&mut self) -> Result<Option<Value>> {
        let mut text = Vec::new();
        while self.left != Some(0) && !text.ends_with(b"\n") {
            let len = match self.left {
                Some(len) => len,
                None => usize::from_str_radix(&self.line()?, 16)?,
            };
            (&mut self.socket).take(len as u64).read_to_end(&mut text)?;
            // The end of a chunk, or the trailers.
            while self.left.is_none() && !self.line()?.is_empty() {}
            self.left = (self.left.is_some() || len == 0).then_some(0);
        }
        Ok((!text.is_empty())
            .then(|| serde_json::from_slice(&text))
            .transpose()?)
    }

    fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        ensure!(
            self.socket.read_line(&mut line)? > 0,
            "the connection has ended"
        );
        Ok(line.trim_end().to_owned())
    }
}
