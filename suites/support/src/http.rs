//! A blocking HTTP client for members on loopback.

use std::io;
use std::time::Duration;
use ureq::Agent;

/// The default timeout of a whole request.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns a client that uses no proxy and treats every status code as a response.
pub fn agent() -> Agent {
    let config = Agent::config_builder()
        .proxy(None)
        .http_status_as_error(false)
        .timeout_global(Some(TIMEOUT));
    config.build().into()
}

/// Sends one request to a loopback port, and returns the status and the body.
pub fn request(port: u16, method: &str, path: &str, body: &str) -> io::Result<(u16, String)> {
    let content_type = match method {
        "PATCH" => "application/merge-patch+json",
        _ => "application/json",
    };
    let request = ureq::http::Request::builder()
        .method(method)
        .uri(format!("http://127.0.0.1:{port}{path}"))
        .header("content-type", content_type)
        .body(body);
    let response = agent().run(request.map_err(io::Error::other)?);
    let (head, body) = response.map_err(ureq::Error::into_io)?.into_parts();
    let body = body
        .into_with_config()
        .read_to_vec()
        .map_err(ureq::Error::into_io)?;
    Ok((head.status.as_u16(), String::from_utf8_lossy(&body).into()))
}

/// Returns whether a GET of `path` on this loopback port responds with status 200.
pub fn is_ok(port: u16, path: &str) -> bool {
    matches!(request(port, "GET", path, ""), Ok((200, _)))
}
