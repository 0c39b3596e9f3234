//! Polls for events in a process, which sends no notifications.

use std::time::Duration;

use tokio::time::Instant;

/// Interval between two polls.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Calls `ask` until it returns an answer. If there is none in time, the error contains `what`.
pub async fn eventually<T>(
    what: &str,
    timeout: Duration,
    mut ask: impl AsyncFnMut() -> Option<T>,
) -> anyhow::Result<T> {
    let deadline = Instant::now() + timeout;
    loop {
        if let Some(answer) = ask().await {
            return Ok(answer);
        }
        anyhow::ensure!(Instant::now() < deadline, "not within {timeout:?}: {what}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
