//! The time limit of a queue's job, which can exclude the startup of the job's handler.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

tokio::task_local! {
    /// The time that the running job is allowed. Each new value restarts its timer.
    static ALLOWED: watch::Sender<Duration>;
}

/// Runs a job, and returns `None` if it exceeds the limit. Zero means no limit.
pub(super) async fn within<T>(limit: Duration, job: impl Future<Output = T>) -> Option<T> {
    if limit.is_zero() {
        return Some(job.await);
    }
    let (sender, mut allowed) = watch::channel(limit);
    let expired = async {
        let mut left = limit;
        while let Ok(Ok(())) = timeout(left, allowed.changed()).await {
            left = *allowed.borrow();
        }
    };
    tokio::select! {
        biased;
        result = ALLOWED.scope(sender, job) => Some(result),
        () = expired => None,
    }
}

/// Within a job that has a time limit, waits for `startup` and then restarts the limit. The startup may take as long as the
/// limit, or `at_least` if that is longer. The error is the time that it has exceeded.
pub async fn exclude_startup(at_least: Duration, startup: impl Future<Output = ()>) -> Result<(), Duration> {
    let Ok(allowed) = ALLOWED.try_with(Clone::clone) else { return Ok(()) };
    let limit = *allowed.borrow();
    let startup_limit = limit.max(at_least);
    allowed.send_replace(startup_limit.saturating_add(limit));
    let started = timeout(startup_limit, startup).await;
    allowed.send_replace(limit);
    started.map_err(|_| startup_limit)
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_startup_and_the_job_each_have_their_own_limit() {
        let secs = Duration::from_secs;
        for (limit, startup, work, expected) in [
            (5, 59, 4, Some(Ok(()))),
            (5, 1, 6, None),
            (5, 61, 0, Some(Err(secs(60)))),
            (90, 89, 89, Some(Ok(()))),
            (0, 999, 999, Some(Ok(()))),
        ] {
            let job = async {
                let started = exclude_startup(secs(60), sleep(secs(startup))).await;
                sleep(secs(work)).await;
                started
            };
            assert_eq!(within(secs(limit), job).await, expected);
        }
    }
}
