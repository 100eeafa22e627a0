//! A write load that records acknowledged writes and verifies that all of them can be read back.
//!
//! Each client writes sequential keys through the cluster's Service, as applications do. It retries
//! each key until it is acknowledged, reconnecting after a failure. A key that is missing between a
//! client's first and last acknowledged key was therefore lost. A *gap* is a period without any
//! acknowledgment.

use super::follow::lock;
use super::{Kube, now};
use crate::poll;
use anyhow::{Context, Result, anyhow, bail, ensure};
use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const CLIENTS: usize = 3;
/// The pause between an acknowledgment and a client's next write. The load is not a benchmark.
const PACE: Duration = Duration::from_millis(20);
/// How long a client waits for a connection or a response before it reconnects.
const ANSWER_MAX: Duration = Duration::from_millis(600);
/// How long verification may take to find a member that responds.
const READ_MAX: Duration = Duration::from_secs(20);
const PAGE: usize = 2_000;
const ANSWER_BYTES_MAX: u64 = 16 << 20;

/// The writer's statistics since the last call of [`Writer::mark`].
#[derive(Clone, Copy, Debug)]
pub struct Figures {
    pub acknowledged: u64,
    /// The number of attempts that were rejected, interrupted or timed out.
    pub failed: u64,
    /// The longest time without an acknowledgement.
    pub gap: Duration,
    /// When the longest period without an acknowledgment ended, relative to `Writer::mark`.
    pub gap_end: Duration,
}

struct Shared {
    /// The number of acknowledged keys of each client.
    acknowledged: [u64; CLIENTS],
    failed: u64,
    last: Instant,
    mark: Instant,
    gap: Duration,
    gap_end: Duration,
    /// The totals of acknowledged and failed writes when `Writer::mark` was last called.
    before: (u64, u64),
    /// Why the last attempt failed.
    trouble: String,
}

impl Shared {
    /// Records the time since the last acknowledgment, if it is the longest gap so far.
    fn look(&mut self) {
        let silence = now() - self.last;
        if silence > self.gap {
            self.gap = silence;
            self.gap_end = now() - self.mark;
        }
    }
}

/// Clients that write until this value is dropped.
pub struct Writer {
    kube: Kube,
    address: SocketAddr,
    stop: Arc<AtomicBool>,
    shared: Arc<Mutex<Shared>>,
    clients: Vec<JoinHandle<Result<()>>>,
}

impl Writer {
    /// Starts writing to this address in the test cluster's network. It must serve plain HTTP.
    pub fn start(kube: &Kube, address: SocketAddr) -> Result<Self> {
        let mut writer = Self {
            kube: kube.clone(),
            address,
            stop: Arc::default(),
            shared: Arc::new(Mutex::new(Shared {
                acknowledged: [0; CLIENTS],
                failed: 0,
                last: now(),
                mark: now(),
                gap: Duration::ZERO,
                gap_end: Duration::ZERO,
                before: (0, 0),
                trouble: String::new(),
            })),
            clients: Vec::new(),
        };
        writer.resume()?;
        Ok(writer)
    }

    /// Starts the clients. Each continues after its last acknowledged key.
    pub fn resume(&mut self) -> Result<()> {
        self.stop = Arc::default();
        for client in 0..CLIENTS {
            let stop = self.stop.clone();
            let shared = self.shared.clone();
            let address = self.address;
            let work = move || {
                write(client, address, &stop, &shared);
                Ok(())
            };
            self.clients.push(self.kube.in_network(work)?);
        }
        Ok(())
    }

    /// Stops the clients, and keeps the record of acknowledged writes.
    pub fn stop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for client in self.clients.drain(..) {
            let _ = client.join();
        }
    }

    pub fn mark(&self) {
        let mut shared = lock(&self.shared);
        shared.before = (shared.acknowledged.iter().sum(), shared.failed);
        shared.gap = Duration::ZERO;
        shared.last = now();
        shared.mark = shared.last;
    }

    /// Returns the statistics since `mark` was last called, including an ongoing write outage.
    pub fn figures(&self) -> Figures {
        let mut shared = lock(&self.shared);
        shared.look();
        Figures {
            acknowledged: shared.acknowledged.iter().sum::<u64>() - shared.before.0,
            failed: shared.failed - shared.before.1,
            gap: shared.gap,
            gap_end: shared.gap_end,
        }
    }

    /// Returns why the last attempt failed.
    pub fn trouble(&self) -> String {
        lock(&self.shared).trouble.clone()
    }

    /// Waits until a write that begins now is acknowledged.
    pub fn wait_for_a_write(&self, longest: Duration) -> Result<()> {
        let before = self.figures().acknowledged;
        let deadline = now() + longest;
        // One write per client may already have been in flight, so wait for more than that.
        while self.figures().acknowledged <= before + CLIENTS as u64 {
            if now() > deadline {
                let trouble = self.trouble();
                bail!("no write was acknowledged for {longest:?}: {trouble}");
            }
            poll();
        }
        Ok(())
    }

    /// Reads back every key that was acknowledged until now, linearizably, and returns their
    /// number.
    pub fn verify(&self) -> Result<u64> {
        let acknowledged = lock(&self.shared).acknowledged;
        let address = self.address;
        let reader = self.kube.in_network(move || {
            for (client, count) in acknowledged.iter().enumerate() {
                find_all(address, client, *count)?;
            }
            Ok(())
        })?;
        reader
            .join()
            .map_err(|_| anyhow!("the reader of the acknowledged keys panicked"))??;
        Ok(acknowledged.iter().sum())
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.stop();
    }
}

fn key(client: usize, number: u64) -> String {
    format!("w{client}-{number:09}")
}

/// Writes one key after the other until told to stop.
fn write(client: usize, address: SocketAddr, stop: &AtomicBool, shared: &Mutex<Shared>) {
    let mut connection = None;
    let mut number = lock(shared).acknowledged[client];
    while !stop.load(Ordering::Relaxed) {
        let body = format!("{{\"value\":\"{number}\"}}");
        let path = format!("/key/{}", key(client, number));
        let answer = ask(&mut connection, address, "PUT", &path, &body);
        let problem = match answer {
            Ok((200, _)) => None,
            Ok((status, text)) => Some(format!("{status}: {text}")),
            Err(error) => Some(format!("{error:#}")),
        };
        let mut seen = lock(shared);
        if let Some(problem) = problem {
            seen.failed += 1;
            seen.trouble = problem;
            // Reconnect, so that the Service may choose another member.
            connection = None;
        } else {
            number += 1;
            seen.acknowledged[client] = number;
            seen.look();
            seen.last = now();
        }
        drop(seen);
        std::thread::sleep(PACE);
    }
}

/// Checks that the first `count` keys that a client wrote exist with the right values.
fn find_all(address: SocketAddr, client: usize, count: u64) -> Result<()> {
    let mut connection = None;
    let mut found = 0;
    let deadline = now() + READ_MAX;
    while found < count {
        let mut path = format!("/key?prefix=w{client}-&limit={PAGE}");
        if found > 0 {
            path.push_str(&format!("&after={}", key(client, found - 1)));
        }
        let text = match ask(&mut connection, address, "GET", &path, "") {
            Ok((200, text)) => text,
            other if now() > deadline => bail!("cannot read the keys back: {other:?}"),
            _ => {
                connection = None;
                poll();
                continue;
            }
        };
        let page: Value = serde_json::from_str(&text).context("the list of keys is not JSON")?;
        let pairs = page["kvs"].as_array().context("the list has no keys")?;
        for pair in pairs {
            let wanted = key(client, found);
            ensure!(
                pair["key"] == *wanted && pair["value"] == *found.to_string(),
                "LOST: {wanted} was acknowledged; in its place is {pair}"
            );
            found += 1;
        }
        ensure!(
            found >= count || !pairs.is_empty(),
            "LOST: {} was acknowledged, and no key follows {found} others",
            key(client, found)
        );
    }
    Ok(())
}

/// Sends an HTTP/1.1 request, connecting first if necessary. Returns the status and the body.
pub fn ask(
    connection: &mut Option<BufReader<TcpStream>>,
    address: SocketAddr,
    method: &str,
    path: &str,
    body: &str,
) -> Result<(u16, String)> {
    connection.take_if(|idle| !is_open(idle.get_ref()));
    if connection.is_none() {
        let stream = TcpStream::connect_timeout(&address, ANSWER_MAX)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(ANSWER_MAX))?;
        stream.set_write_timeout(Some(ANSWER_MAX))?;
        *connection = Some(BufReader::new(stream));
    }
    let stream = connection.as_mut().context("a connection")?;
    exchange(stream, address, method, path, body)
}

/// Returns whether an idle connection can be reused, as the pool of an HTTP client checks it.
fn is_open(stream: &TcpStream) -> bool {
    let peeked = stream
        .set_nonblocking(true)
        .and_then(|()| stream.peek(&mut [0]));
    let is_idle = peeked.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock);
    stream.set_nonblocking(false).is_ok() && is_idle
}

/// Sends one request of HTTP/1.1, and returns the status and the body of the response.
pub fn exchange(
    stream: &mut BufReader<impl Read + Write>,
    address: SocketAddr,
    method: &str,
    path: &str,
    body: &str,
) -> Result<(u16, String)> {
    let request = format!(
        "{method} {path} HTTP/1.1\r\nhost: {address}\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.get_mut().write_all(request.as_bytes())?;
    let mut line = String::new();
    read_line(stream, &mut line)?;
    let status = line.split(' ').nth(1).and_then(|word| word.parse().ok());
    let status = status.with_context(|| format!("a response that starts with {line:?}"))?;
    let mut length = 0;
    loop {
        read_line(stream, &mut line)?;
        if line.trim().is_empty() {
            break;
        }
        let (name, value) = line.split_once(':').unwrap_or_default();
        if name.eq_ignore_ascii_case("content-length") {
            length = value.trim().parse().context("a length of the answer")?;
        }
    }
    ensure!(length <= ANSWER_BYTES_MAX, "a response of {length} bytes");
    let mut text = String::new();
    stream.take(length).read_to_string(&mut text)?;
    ensure!(text.len() as u64 == length, "the response was truncated");
    Ok((status, text))
}

fn read_line(stream: &mut impl BufRead, line: &mut String) -> Result<()> {
    line.clear();
    let bytes = stream.take(8 << 10).read_line(line)?;
    ensure!(bytes > 0, "the connection was closed");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    /// Starts a fake member that responds to one request with `keys`.
    fn member(keys: &'static str) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").expect("loopback");
        let address = listener.local_addr().expect("bound");
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("a connection");
            let _ = stream.read(&mut [0; 1024]);
            let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", keys.len());
            let _ = stream.write_all(format!("{head}{keys}").as_bytes());
        });
        address
    }

    #[test]
    fn write_verification_reports_a_missing_key_or_wrong_value() {
        let both =
            r#"{"kvs":[{"key":"w1-000000000","value":"0"},{"key":"w1-000000001","value":"1"}]}"#;
        find_all(member(both), 1, 2).expect("nothing is lost");
        let hole = r#"{"kvs":[{"key":"w1-000000001","value":"1"}]}"#;
        let lost = find_all(member(hole), 1, 2).expect_err("the first is lost");
        assert!(lost.to_string().contains("w1-000000000"), "{lost}");
        let other = r#"{"kvs":[{"key":"w1-000000000","value":"7"}]}"#;
        let lost = find_all(member(other), 1, 1).expect_err("the value is another");
        assert!(lost.to_string().contains("w1-000000000"), "{lost}");
        let lost = find_all(member(r#"{"kvs":[]}"#), 1, 1).expect_err("all are lost");
        assert!(lost.to_string().contains("LOST: w1-000000000"), "{lost}");
    }
}
