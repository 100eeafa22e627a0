//! Serves the web console's static files and routes its API calls.
//!
//! The console is an ordinary client. It calls the JSON gateway under `/console/v3/` as the
//! logged-in user, so it has exactly that user's permissions. Its sources are in `console/`, and
//! `cargo xtask console` builds the files that this module embeds.
//! Must not know: what the page shows.

use super::query::{get, number, query};
use super::reply::{self, Payload, Problem};
use super::{gateway, info, origin};
use crate::config::Console;
use crate::server::conn::connection::Connection;
use crate::server::conn::receive::Pieces;
use bytes::Bytes;
use flate2::Compression;
use flate2::read::GzEncoder;
use http::{HeaderValue, Method, Response, StatusCode, header, request};
use std::io::Read;
use std::sync::OnceLock;

/// The Content Security Policy. It keeps keys and values from being treated as markup or code, and
/// from being sent to another origin.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

struct File {
    path: &'static str,
    content_type: &'static str,
    bytes: &'static [u8],
    compressed: OnceLock<Vec<u8>>,
}

macro_rules! file {
    ($path:literal, $name:literal, $content_type:literal) => {
        File {
            path: concat!("/console/", $path),
            content_type: concat!($content_type, "; charset=utf-8"),
            bytes: include_bytes!(concat!("../../../console/", $name)),
            compressed: OnceLock::new(),
        }
    };
}

static FILES: [File; 4] = [
    file!("", "index.html", "text/html"),
    file!("app.js", "app.js", "text/javascript"),
    file!("app.css", "app.css", "text/css"),
    file!("icon.svg", "icon.svg", "image/svg+xml"),
];

pub fn owns(path: &str) -> bool {
    path == "/console" || path.starts_with("/console/")
}

/// Returns whether the request follows a link to the console. Any origin may link to it, because
/// the page itself contains no data.
pub fn is_link(head: &request::Parts) -> bool {
    head.method == Method::GET && matches!(head.uri.path(), "/console" | "/console/")
        || is_visit(head)
}

/// Returns whether a browser has opened the member's address. It is sent to the console.
pub fn is_visit(head: &request::Parts) -> bool {
    let accepted = head.headers.get(header::ACCEPT);
    let accepted = accepted.and_then(|it| it.to_str().ok()).unwrap_or_default();
    head.method == Method::GET && head.uri.path() == "/" && accepted.contains("text/html")
}

/// Returns whether a request is restricted to reads. That is the case if the console is read-only,
/// and the request has a console path or comes from the console's page.
pub fn is_read_only(connection: &Connection, head: &request::Parts) -> bool {
    connection.context.settings.console() == Console::ReadOnly
        && (owns(head.uri.path()) || origin::is_from_own_page(head))
}

pub async fn answer(
    connection: &Connection,
    head: &request::Parts,
    body: Pieces,
) -> Result<Response<Payload>, Problem> {
    let context = &connection.context;
    let path = head.uri.path();
    if context.settings.console() == Console::Off || !context.config.gateway {
        return Err(Problem::missing(
            "the console is disabled",
            "Start this member with --console=on or --console=read-only, and keep the JSON \
             gateway enabled. On Kubernetes, set spec.console.",
        ));
    }
    if let Some(route) = path.strip_prefix("/console").and_then(gateway::route) {
        return Ok(gateway::answer(connection, head, route, body).await);
    }
    let response = get(head, || match FILES.iter().find(|file| file.path == path) {
        Some(file) => Ok(file.response(head)),
        // Status and samples need no login, because `/status` and `/metrics` show the same data.
        None if path == "/console/status" => Ok(info::status(context)),
        None if path == "/console/samples" => {
            let after = query(head)?.into_iter().find(|(name, _)| name == "after");
            let after_ms = after.map_or(Ok(0), |parameter| {
                number(&parameter.0, &parameter.1, 0, i64::MAX)
            })?;
            let samples = context.service.samples(after_ms.cast_unsigned());
            Ok(reply::json(StatusCode::OK, &samples))
        }
        None if path == "/console" => Ok(redirect(StatusCode::PERMANENT_REDIRECT)),
        // A browser would remember a permanent redirect for any later server on this port.
        None if path == "/" => Ok(redirect(StatusCode::FOUND)),
        None => Err(Problem::missing(
            format!("there is nothing at {path}"),
            "The console is at /console/.",
        )),
    });
    Ok(response?.map(Payload::Whole))
}

/// The location is relative, so that it also works behind a proxy with a path prefix.
fn redirect(status: StatusCode) -> Response<Bytes> {
    let mut response = reply::text(status, "");
    let location = HeaderValue::from_static("console/");
    response.headers_mut().insert(header::LOCATION, location);
    response
}

impl File {
    fn response(&'static self, head: &request::Parts) -> Response<Bytes> {
        let accepted = head.headers.get(header::ACCEPT_ENCODING);
        let accepted = accepted.and_then(|it| it.to_str().ok()).unwrap_or_default();
        let (encoding, bytes) = match accepted
            .split(',')
            .any(|encoding| encoding.trim() == "gzip")
        {
            true => (Some(("content-encoding", "gzip")), self.compressed()),
            false => (None, self.bytes),
        };
        let response = reply::typed(StatusCode::OK, self.content_type, "");
        let mut response = response.map(|_| Bytes::from_static(bytes));
        let headers = [
            ("content-security-policy", POLICY),
            ("cross-origin-opener-policy", "same-origin"),
            ("referrer-policy", "same-origin"),
            ("cache-control", "no-cache"),
            ("vary", "accept-encoding"),
        ];
        for (name, value) in headers.into_iter().chain(encoding) {
            response
                .headers_mut()
                .insert(name, HeaderValue::from_static(value));
        }
        response
    }

    fn compressed(&self) -> &[u8] {
        self.compressed.get_or_init(|| {
            let mut compressed = Vec::new();
            let read = GzEncoder::new(self.bytes, Compression::best()).read_to_end(&mut compressed);
            read.expect("memory can be read");
            compressed
        })
    }
}
