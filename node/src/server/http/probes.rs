//! `/health`, `/livez` and `/readyz`, with the same responses as etcd.
//!
//! Must not know: what a check inspects.

use super::query::get;
use super::reply::{self, Problem};
use crate::server::context::Context;
use crate::server::percent;
use crate::service::{Check, Probe};
use bytes::Bytes;
use http::{Response, StatusCode, request};
use serde::Serialize;
use std::fmt::Write;

pub async fn probe(
    context: &Context,
    head: &request::Parts,
    probe: Probe,
) -> Result<Response<Bytes>, Problem> {
    let kind = probe.name();
    let checks = probe.checks();
    get(head, || Ok(()))?;
    let rest = head.uri.path()[1 + kind.len()..].trim_start_matches('/');
    let options = Options::parse(head)?;
    let chosen: Vec<Check> = if rest.is_empty() {
        let is_included = |check: &Check| options.exclude.iter().all(|name| name != check.name());
        checks.iter().copied().filter(is_included).collect()
    } else {
        let known = checks.iter().copied().find(|check| check.name() == rest);
        let names: Vec<&str> = checks.iter().map(|check| check.name()).collect();
        vec![known.ok_or_else(|| {
            Problem::missing(
                format!("/{kind} has no check {rest:?}"),
                format!("Available checks: {}.", names.join(", ")),
            )
        })?]
    };
    let mut lines = String::new();
    let mut failed = false;
    for check in chosen {
        let outcome = context.service.check(probe, check).await;
        // A corrupt sole voter stays in service, because no other member can take over its
        // requests.
        let counts =
            check != Check::DataCorruption || !rest.is_empty() || !context.service.is_only_voter();
        // Writing to a string cannot fail.
        let _ = match outcome {
            Ok(()) => writeln!(lines, "[+]{} ok", check.name()),
            Err(why) => {
                failed |= counts;
                writeln!(lines, "[-]{} failed: {why}", check.name())
            }
        };
    }
    if failed {
        return Ok(reply::text(StatusCode::SERVICE_UNAVAILABLE, lines));
    }
    let body = if options.verbose {
        lines + "ok\n"
    } else {
        "ok\n".to_owned()
    };
    Ok(reply::text(StatusCode::OK, body))
}

#[derive(Default)]
struct Options {
    verbose: bool,
    serializable: bool,
    exclude: Vec<String>,
}

impl Options {
    /// Parses the query. As in etcd, unknown parameters and unknown excluded checks are ignored.
    fn parse(head: &request::Parts) -> Result<Self, Problem> {
        let pairs = percent::query(head.uri.query().unwrap_or("")).map_err(|bad| {
            Problem::bad(
                format!(
                    "the query of {} has an invalid percent escape at byte {}",
                    head.uri, bad.position
                ),
                "Encode a percent sign as %25.",
            )
        })?;
        let mut options = Self::default();
        for (name, value) in pairs {
            match name.as_str() {
                "verbose" => options.verbose = true,
                "serializable" => options.serializable = value == b"true",
                "exclude" => options
                    .exclude
                    .push(String::from_utf8_lossy(&value).into_owned()),
                _ => {}
            }
        }
        Ok(options)
    }
}

#[derive(Serialize)]
struct Health<'a> {
    health: &'static str,
    reason: &'a str,
}

pub async fn health(context: &Context, head: &request::Parts) -> Result<Response<Bytes>, Problem> {
    get(head, || Ok(()))?;
    let options = Options::parse(head)?;
    let outcome = context
        .service
        .health(options.serializable, &options.exclude)
        .await;
    let (status, health) = match &outcome {
        Ok(()) => (StatusCode::OK, "true"),
        Err(_) => (StatusCode::SERVICE_UNAVAILABLE, "false"),
    };
    let reason = outcome.as_ref().err().map_or("", String::as_str);
    Ok(reply::json(status, &Health { health, reason }))
}
