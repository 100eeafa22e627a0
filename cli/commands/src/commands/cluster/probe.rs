//! `quorate probe`: waits until an HTTP health endpoint reports success.
//!
//! The container image has no shell and no curl, so test pods and container health checks use this
//! command. It checks only the status code.

use std::error::Error as _;
use std::time::Duration;

use clap::Args;
use http::{StatusCode, Uri};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::body::Bytes;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;

use crate::failure::Failure;
use crate::options::Common;

const PAUSE: Duration = Duration::from_millis(500);
/// The size of the largest HTTP response body that is quoted in an error message.
const BODY_BYTES_MAX: usize = 4096;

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
    #[arg(value_name = "URL", value_parser = parse_url)]
    url: Uri,
}

fn parse_url(text: &str) -> Result<Uri, String> {
    let is_valid = |url: &Uri| url.scheme_str() == Some("http") && url.port_u16() > Some(0);
    let url = text.parse().ok().filter(is_valid);
    url.ok_or_else(|| "use the form http://host:port/path; HTTPS is not supported".to_owned())
}

/// Sends one request. Any result other than status 200 is returned as an error message.
async fn ask(url: &Uri) -> Result<(), String> {
    let address = url.authority().map_or("", |authority| authority.as_str());
    let client = Client::builder(TokioExecutor::new()).build_http::<Empty<Bytes>>();
    let response = client.get(url.clone()).await.map_err(|error| {
        let causes = std::iter::successors(error.source(), |&cause| cause.source());
        format!(
            "cannot connect to {address}: {}",
            causes.last().unwrap_or(&error)
        )
    })?;
    let status = response.status();
    if status == StatusCode::OK {
        return Ok(());
    }
    let body = Limited::new(response.into_body(), BODY_BYTES_MAX)
        .collect()
        .await;
    let body = body.map(|it| it.to_bytes()).unwrap_or_default();
    let body = String::from_utf8_lossy(&body);
    Err(format!("{address} returned `{status}` {}", body.trim()))
}

pub async fn run(args: &ProbeArgs, common: &Common) -> Result<(), Failure> {
    let limit = common.client_timeout();
    let mut last = "no response".to_owned();
    let asking = async {
        while let Err(refusal) = ask(&args.url).await {
            last = refusal;
            tokio::time::sleep(PAUSE).await;
        }
    };
    if tokio::time::timeout(limit, asking).await.is_ok() {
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
        assert!(parse_url("http://a.b:80/x?y").is_ok() && parse_url("http://[::1]:80").is_ok());
        for wrong in [
            "a.b:80/x",
            "https://a.b:80/x",
            "http://a.b/x",
            "http://a.b:0/x",
            "http://a.b:80/x\r\nHost: c",
        ] {
            assert!(parse_url(wrong).is_err(), "{wrong}");
        }
    }
}
