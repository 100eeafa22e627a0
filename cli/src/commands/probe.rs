//! `quorate probe`: waits until an HTTP health endpoint reports success.
//!
//! The container image has no shell and no curl, so test pods and container health checks use this
//! command. It checks only the status code.

use std::time::Duration;

use clap::Args;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::failure::Failure;
use crate::options::Common;

/// The pause between a failed attempt and the next one.
const PAUSE: Duration = Duration::from_millis(500);
/// The most bytes of a response to read. Only the status line is checked. The body goes into
/// errors.
const ANSWER_BYTES_MAX: u64 = 4096;

/// Options of `probe`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate probe http://localhost:2379/readyz
  quorate probe http://quorate-operator-metrics:8080/readyz --timeout 30s

The request is repeated until the endpoint returns status 200. The exit code is 1 if --timeout \
expires first.")]
pub struct ProbeArgs {
    /// The health endpoint, as http://host:port/path.
    #[arg(value_name = "URL", value_parser = Page::parse)]
    page: Page,
}

/// The address and the path of a health endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Page {
    address: String,
    path: String,
}

impl Page {
    fn parse(text: &str) -> Result<Page, String> {
        let rest = text
            .strip_prefix("http://")
            .ok_or("use the form http://host:port/path; HTTPS is not supported")?;
        let (address, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let port = address
            .rsplit_once(':')
            .map(|(_, port)| port.parse::<u16>());
        if !matches!(port, Some(Ok(1..))) {
            return Err(format!("`{address}` has no valid port; use host:port"));
        }
        if text.contains(|c: char| c.is_whitespace() || c.is_control()) {
            return Err("a URL cannot contain spaces or control characters".to_owned());
        }
        Ok(Page {
            address: address.to_owned(),
            path: if path.is_empty() { "/" } else { path }.to_owned(),
        })
    }

    /// Sends one request. Any result other than status 200 is returned as an error message.
    async fn ask(&self) -> Result<(), String> {
        let address = &self.address;
        let mut stream = TcpStream::connect(address)
            .await
            .map_err(|error| format!("cannot connect to {address}: {error}"))?;
        let request = format!(
            "GET {} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n",
            self.path
        );
        let failed = |error| format!("the connection to {address} failed: {error}");
        stream.write_all(request.as_bytes()).await.map_err(failed)?;
        let mut answer = Vec::new();
        let mut bounded = stream.take(ANSWER_BYTES_MAX);
        bounded.read_to_end(&mut answer).await.map_err(failed)?;
        let answer = String::from_utf8_lossy(&answer);
        let status = answer.lines().next().unwrap_or_default();
        if status.starts_with("HTTP/1.1 200") {
            return Ok(());
        }
        let body = answer.split_once("\r\n\r\n").map_or("", |(_, body)| body);
        Err(format!("{address} returned `{status}` {}", body.trim()))
    }
}

pub async fn run(args: &ProbeArgs, common: &Common) -> Result<(), Failure> {
    let limit = common.client_timeout();
    let mut last = "no response".to_owned();
    let asking = async {
        while let Err(refusal) = args.page.ask().await {
            last = refusal;
            tokio::time::sleep(PAUSE).await;
        }
    };
    let answered = tokio::time::timeout(limit, asking).await.is_ok();
    if answered {
        return Ok(());
    }
    Err(Failure::refused(format!(
        "not ready within {} s: {last}",
        limit.as_secs_f64()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probe_url_needs_http_a_host_and_a_port() {
        let page = Page::parse("http://a.b:80/x?y").unwrap();
        assert_eq!(
            (page.address.as_str(), page.path.as_str()),
            ("a.b:80", "/x?y")
        );
        assert_eq!(Page::parse("http://[::1]:80").unwrap().path, "/");
        for wrong in [
            "a.b:80/x",
            "https://a.b:80/x",
            "http://a.b/x",
            "http://a.b:0/x",
            "http://a.b:80/x\r\nHost: c",
        ] {
            assert!(Page::parse(wrong).is_err(), "{wrong}");
        }
    }
}
