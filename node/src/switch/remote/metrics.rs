//! Reads `/metrics` from the client port of an etcd member.

use super::{CALL_TIMEOUT, tls_for};
use crate::switch::{Fault, Gauges};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioIo};
use quorate_api::client::Endpoint;
use quorate_api::tls::Material;
use std::error::Error;

const BODY_BYTES_MAX: usize = 16 << 20;

pub(super) async fn read(url: &str, material: &Material) -> Result<Gauges, Fault> {
    let failed =
        |why: &dyn std::fmt::Display| Fault::Other(format!("cannot read {url}/metrics: {why}"));
    let body = get(url, "/metrics", material)
        .await
        .map_err(|error| failed(&error))?;
    parse(&String::from_utf8_lossy(&body))
        .ok_or_else(|| failed(&"the response lacks etcd's metrics"))
}

/// Returns the body of any response.
pub(super) async fn get(
    url: &str,
    path: &str,
    material: &Material,
) -> Result<Bytes, Box<dyn Error + Send + Sync>> {
    let endpoint = Endpoint::parse(url)?;
    let request = http::Request::get(endpoint.url() + path).body(Empty::<Bytes>::new())?;
    let exchange = async {
        let response = match tls_for(url, material)? {
            None => {
                Client::builder(TokioExecutor::new())
                    .build_http()
                    .request(request)
                    .await?
            }
            Some(tls) => {
                let port = endpoint.port().unwrap_or_default();
                let stream = TokioIo::new(tls.dial(endpoint.host().to_owned(), port).await?);
                let (mut sender, connection) =
                    hyper::client::conn::http2::handshake(TokioExecutor::new(), stream).await?;
                tokio::spawn(connection);
                sender.send_request(request).await?
            }
        };
        Ok(Limited::new(response.into_body(), BODY_BYTES_MAX)
            .collect()
            .await?
            .to_bytes())
    };
    tokio::time::timeout(CALL_TIMEOUT, exchange).await?
}

fn parse(text: &str) -> Option<Gauges> {
    let sum = |prefix: &str, label: &str| {
        let lines = text
            .lines()
            .filter(|line| line.starts_with(prefix) && line.contains(label));
        let values = lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
        values.reduce(|sum, value| sum + value)
    };
    let keep_alives = |prefix| sum(prefix, "grpc_method=\"LeaseKeepAlive\"").unwrap_or(0.0);
    let keep_alives =
        keep_alives("grpc_server_started_total{") - keep_alives("grpc_server_handled_total{");
    let size = sum("etcd_mvcc_db_total_size_in_bytes ", "")?;
    let quota = sum("etcd_server_quota_backend_bytes ", "").filter(|quota| *quota > 0.0);
    Some(Gauges {
        streams: sum("etcd_debugging_mvcc_watch_stream_total ", "")? as u64 + keep_alives as u64,
        used_percent: quota.map_or(0, |quota| (100.0 * size / quota) as u64),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_streams_include_keep_alives_and_an_unknown_page_is_rejected() {
        let text = r#"
etcd_debugging_mvcc_watch_stream_total 2
etcd_mvcc_db_total_size_in_bytes 5e+08
etcd_server_quota_backend_bytes 2e+09
grpc_server_started_total{grpc_method="LeaseKeepAlive"} 9
grpc_server_started_total{grpc_method="Put"} 70
grpc_server_handled_total{grpc_code="OK",grpc_method="LeaseKeepAlive"} 1
grpc_server_handled_total{grpc_code="Canceled",grpc_method="LeaseKeepAlive"} 5"#;
        assert_eq!(
            parse(text),
            Some(Gauges {
                streams: 5,
                used_percent: 25
            })
        );
        assert_eq!(parse("404 page not found"), None);
    }
}
