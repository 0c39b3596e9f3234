//! Polls for events in a process, which sends no notifications.

use std::time::Duration;

use thalweg_sandbox::notice;
use tokio::time::Instant;

/// Interval between two polls.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How often [`in_one_attempt`] tries at most.
const ATTEMPTS_MAX: usize = 3;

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

/// Calls `attempt` until it succeeds, a few times at most. For promises that hold while no node and no client is taken
/// for dead: on a busy machine that happens without a fault, and records come again. Each repetition is
/// [named](notice::repeated).
pub async fn in_one_attempt(mut attempt: impl AsyncFnMut() -> anyhow::Result<()>) -> anyhow::Result<()> {
    let mut failures = Vec::<String>::new();
    while failures.len() < ATTEMPTS_MAX {
        if let Some(failure) = failures.last() {
            notice::repeated(failure);
        }
        match attempt().await {
            Ok(()) => return Ok(()),
            Err(failure) => failures.push(format!("{failure:#}")),
        }
    }
    anyhow::bail!("all attempts have failed: {failures:#?}")
}
