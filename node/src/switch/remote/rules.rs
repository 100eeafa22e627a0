//! Finds out which requests an etcd member accepts. Its API does not report that, so this module
//! sends requests that etcd rejects in one way or another. None of them reaches etcd's log.

use super::calls::NUL;
use super::{CALL_TIMEOUT, Remote, metrics};
use crate::switch::{Etcd as _, Fault, Rules};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use quorate_api::client::{self as api, Cause, Connection};
use quorate_api::etcdserverpb as pb;
use quorate_api::etcdserverpb::kv_client::KvClient;
use quorate_api::tls::Material;
use std::future::poll_fn;
use tokio::time::error::Elapsed;
use tonic::client::GrpcService as _;
use tonic::{Code, Response, Status};

/// etcd lets a gRPC message exceed `--max-request-bytes` by this much.
const MESSAGE_OVERHEAD_BYTES: usize = 512 << 10;
/// The start of a gRPC message of 4 GiB.
const HUGE_MESSAGE: Bytes = Bytes::from_static(&[0, 0xff, 0xff, 0xff, 0xff]);
/// A higher `--max-txn-ops` counts as this one.
pub(super) const TXN_OPS_MAX: usize = 1 << 16;

impl Remote {
    pub(super) async fn read_rules(&self, url: &str) -> Result<Rules, Fault> {
        let request_bytes = self.call(url, CALL_TIMEOUT, request_bytes).await?;
        let txn_ops = self.txn_ops(url).await?;

        let requires_certificates = self.requires_certificates(url).await?;

        let (has_auth, _) = self.auth_status(url).await?;
        let certificates_are_users = match self.settings.common_name()? {
            _ if !has_auth => false,
            Some(_) => self.takes_user_from_certificate(url).await?,
            // etcd does that with --client-cert-auth, which also makes it require certificates.
            None => requires_certificates,
        };

        Ok(Rules {
            request_bytes,
            txn_ops,
            requires_certificates,
            certificates_are_users,
        })
    }

    /// Compares a request without a certificate with the same request with ours.
    async fn requires_certificates(&self, url: &str) -> Result<bool, Fault> {
        if self.settings.identity.is_none() {
            return Ok(false);
        }
        let failed = |why| Fault::Other(format!("cannot read {url}/version: {why}"));

        let anonymous = Material {
            skip_verify: true,
            ..Material::default()
        };
        match metrics::get(url, "/version", &anonymous).await {
            Ok(_) => return Ok(false),
            Err(why) if why.is::<Elapsed>() => return Err(failed(why)),
            Err(_) => {}
        }

        // If this fails too, the certificate was not the cause.
        let identified = metrics::get(url, "/version", &self.settings.material()?).await;
        identified.map(|_| true).map_err(failed)
    }

    async fn txn_ops(&self, url: &str) -> Result<usize, Fault> {
        let mut accepted = 0;
        let mut rejected = TXN_OPS_MAX + 1;
        // Both stores normally have the same limit.
        let mut guesses = [self.own_rules.txn_ops, self.own_rules.txn_ops + 1].into_iter();
        while accepted + 1 < rejected {
            let guess = guesses.find(|ops| (accepted + 1..rejected).contains(ops));
            let ops = guess.unwrap_or(accepted.midpoint(rejected));
            match self
                .call(url, CALL_TIMEOUT, |to| allows_ops(to, ops))
                .await?
            {
                true => accepted = ops,
                false => rejected = ops,
            }
        }
        Ok(accepted)
    }

    async fn takes_user_from_certificate(&self, url: &str) -> Result<bool, Fault> {
        let read = |channel| async {
            let request = pb::RangeRequest {
                key: NUL,
                ..Default::default()
            };
            match KvClient::new(channel).range(request).await {
                Ok(_) => Ok(Response::new(true)),
                Err(status) if status.code() == Code::PermissionDenied => Ok(Response::new(true)),
                Err(status) if Cause::of(&status) == Cause::LoginRequired => {
                    Ok(Response::new(false))
                }
                Err(status) => Err(status),
            }
        };

        let client = self.client(url, CALL_TIMEOUT)?;
        let result = client.query_without_login(read).await;
        result.map_err(|error| self.failed(url, &error))
    }
}

/// etcd counts the comparisons of a transaction before it notices that they have no keys.
async fn allows_ops(to: Connection, ops: usize) -> Result<Response<bool>, Status> {
    let request = pb::TxnRequest {
        compare: vec![pb::Compare::default(); ops],
        ..Default::default()
    };
    match api::kv(to).txn(request).await {
        Ok(_) => Ok(Response::new(true)),
        Err(status) => match Cause::of(&status) {
            Cause::EmptyKey => Ok(Response::new(true)),
            Cause::TooManyOperations => Ok(Response::new(false)),
            _ => Err(status),
        },
    }
}

/// Announces a message that is too large. The error has the limit.
async fn request_bytes(mut to: Connection) -> Result<Response<usize>, Status> {
    let request = http::Request::post("/etcdserverpb.KV/Txn")
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(tonic::body::Body::new(Full::new(HUGE_MESSAGE)))
        .map_err(|error| Status::internal(error.to_string()))?;

    let broken = |error| Status::from_error(Box::new(error));
    poll_fn(|task| to.poll_ready(task)).await.map_err(broken)?;
    let (head, body) = to.call(request).await.map_err(broken)?.into_parts();

    // The status is in the headers or in the trailers, depending on whether the port has TLS.
    let status = match Status::from_header_map(&head.headers) {
        Some(status) => Some(status),
        None => body
            .collect()
            .await?
            .trailers()
            .and_then(Status::from_header_map),
    };
    let status = status.unwrap_or_else(|| Status::unknown("the response has no gRPC status"));
    stated_limit(status.message())
        .map(Response::new)
        .ok_or(status)
}

fn stated_limit(error: &str) -> Option<usize> {
    let (_, limit) = error.strip_suffix(')')?.rsplit_once(" vs. ")?;
    limit
        .parse::<usize>()
        .ok()?
        .checked_sub(MESSAGE_OVERHEAD_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_limit_is_read_from_the_error_of_a_large_message() {
        let error = "grpc: received message larger than max (4294967295 vs. 2097152)";
        assert_eq!(stated_limit(error), Some(1_572_864));
        assert_eq!(stated_limit("unexpected EOF"), None);
    }
}
