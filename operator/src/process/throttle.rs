//! Delays passes for as long as the API server has asked with `429` and `Retry-After`.

use std::sync::Arc;
use std::time::Duration;

use http::{Response, StatusCode, header};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// The longest delay. A lost member must not wait longer for its repair.
const DELAY_MAX: Duration = Duration::from_secs(30);

/// The time before which no pass starts. The API server limits the operator as a whole.
#[derive(Clone, Debug)]
pub struct Throttle(Arc<watch::Sender<Instant>>);

impl Throttle {
    pub fn new() -> Throttle {
        Throttle(Arc::new(watch::Sender::new(Instant::now())))
    }

    /// Notes the response to a request for `path`.
    pub fn observe<B>(&self, path: &str, response: &Response<B>) {
        let until = Instant::now() + delay(path, response);
        self.0.send_modify(|before| *before = until.max(*before));
    }

    pub async fn wait(&self) {
        let until = *self.0.borrow();
        if until > Instant::now() {
            sleep_until(until).await;
        }
    }
}

fn delay<B>(path: &str, response: &Response<B>) -> Duration {
    // A disruption budget rejects an eviction with the same status.
    if response.status() != StatusCode::TOO_MANY_REQUESTS || path.ends_with("/eviction") {
        return Duration::ZERO;
    }
    let asked = response.headers().get(header::RETRY_AFTER);
    let seconds = asked.and_then(|value| value.to_str().ok()?.parse().ok());
    Duration::from_secs(seconds.unwrap_or(1)).min(DELAY_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::timeout;

    #[test]
    fn pass_waits_as_long_as_a_throttled_response_asks() {
        for (path, code, asked, expected_s) in [
            ("/api/v1/pods", 429, "7", 7),
            ("/api/v1/pods", 429, "600", 30),
            ("/api/v1/pods", 429, "tomorrow", 1),
            ("/api/v1/pods", 503, "7", 0),
            ("/api/v1/namespaces/a/pods/b/eviction", 429, "7", 0),
        ] {
            let response = Response::builder().status(code);
            let response = response.header(header::RETRY_AFTER, asked).body(());
            let delay = delay(path, &response.unwrap());
            assert_eq!(delay.as_secs(), expected_s, "{path} {asked}");
        }
    }

    #[tokio::test]
    async fn later_success_does_not_shorten_the_wait() {
        let throttle = Throttle::new();
        let is_over = async || timeout(Duration::ZERO, throttle.wait()).await.is_ok();
        assert!(is_over().await);
        for code in [429, 200] {
            let response = Response::builder().status(code);
            let response = response.header(header::RETRY_AFTER, "30").body(());
            throttle.observe("/api/v1/pods", &response.unwrap());
        }
        assert!(!is_over().await);
    }
}
