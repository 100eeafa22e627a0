//! Waits for a condition in real time. Tests poll with a timeout; they do not sleep.

use anyhow::{Result, ensure};
use std::time::{Duration, Instant};

const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Returns the current time, for timeouts and for figures that people read.
pub fn now() -> Instant {
    #[expect(clippy::disallowed_methods, reason = "real processes take real time")]
    Instant::now()
}

/// Polls until `condition` holds.
///
/// # Errors
/// The timeout has passed. The message ends with `what`.
pub fn until(what: &str, timeout: Duration, mut condition: impl FnMut() -> bool) -> Result<()> {
    try_until(what, timeout, || Ok(condition()))
}

/// Like [`until`], but stops at the first error of `condition`.
pub fn try_until(
    what: &str,
    timeout: Duration,
    mut condition: impl FnMut() -> Result<bool>,
) -> Result<()> {
    let deadline = now() + timeout;
    let mut pause = PAUSE_MIN;
    while !condition()? {
        ensure!(now() < deadline, timed_out(what, timeout));
        std::thread::sleep(pause);
        pause = PAUSE_MAX.min(2 * pause);
    }
    Ok(())
}

/// Like [`until`], for a test that runs on tokio. The timeout also ends a `condition` that hangs.
#[cfg(feature = "async")]
pub async fn until_async(
    what: &str,
    timeout: Duration,
    mut condition: impl AsyncFnMut() -> bool,
) -> Result<()> {
    let polling = async {
        let mut pause = PAUSE_MIN;
        while !condition().await {
            tokio::time::sleep(pause).await;
            pause = PAUSE_MAX.min(2 * pause);
        }
    };
    let result = tokio::time::timeout(timeout, polling).await;
    ensure!(result.is_ok(), timed_out(what, timeout));
    Ok(())
}

fn timed_out(what: &str, timeout: Duration) -> String {
    format!("timed out after {timeout:?} waiting for: {what}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polling_stops_on_success_error_or_timeout() {
        let long = Duration::from_secs(3600);
        let mut polls = 0;
        let third = || {
            polls += 1;
            polls == 3
        };
        until("the third poll", long, third).unwrap();
        assert_eq!(polls, 3);
        let failed = try_until("anything", long, || anyhow::bail!("broken"));
        assert_eq!(failed.unwrap_err().to_string(), "broken");
        let late = until("a leader", Duration::ZERO, || false).unwrap_err();
        assert!(late.to_string().ends_with("waiting for: a leader"));
    }
}
