//! A blocking HTTP client for members on loopback.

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

/// Returns whether a GET of `path` on this loopback port responds with status 200.
pub fn is_ok(port: u16, path: &str) -> bool {
    let request = agent().get(format!("http://127.0.0.1:{port}{path}"));
    request
        .call()
        .is_ok_and(|response| response.status() == 200)
}
