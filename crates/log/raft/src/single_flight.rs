//! Coalesces concurrent calls (single-flight).
//!
//! Holds: a caller gets the result of a run that began after it called. Runs do not overlap, so all
//! callers that arrive during one run share the next. A run continues to its end even if a caller stops
//! waiting, so the timeout of one caller does not affect the others.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::FutureExt;
use futures::future::{BoxFuture, Shared, WeakShared};
use parking_lot::Mutex;

/// Runs of one kind of work, each with a result.
pub(crate) struct SingleFlight<T: Clone> {
    newest: Mutex<Option<Flight<T>>>,
}

struct Flight<T: Clone> {
    begun: Arc<AtomicBool>,
    /// Weak, because the work may own the object to which these runs belong.
    result: WeakShared<BoxFuture<'static, T>>,
}

impl<T: Clone> Default for SingleFlight<T> {
    fn default() -> Self {
        SingleFlight { newest: Mutex::new(None) }
    }
}

impl<T: Clone + Send + Sync + 'static> SingleFlight<T> {
    /// Returns the result of the next run to begin. `work` is what runs, unless an earlier caller has
    /// supplied the work.
    pub(crate) fn join(&self, work: impl Future<Output = T> + Send + 'static) -> Shared<BoxFuture<'static, T>> {
        let mut newest = self.newest.lock();
        let has_begun = newest.as_ref().is_none_or(|run| run.begun.load(Ordering::SeqCst));
        let before = newest.as_ref().and_then(|run| run.result.upgrade());
        if let Some(next) = before.as_ref().filter(|_| !has_begun) {
            return next.clone();
        }
        let begun = Arc::new(AtomicBool::new(false));
        let begins = begun.clone();
        let run = async move {
            if let Some(before) = before {
                before.await;
            }
            begins.store(true, Ordering::SeqCst);
            work.await
        };
        let run = run.boxed().shared();
        *newest = run.downgrade().map(|result| Flight { begun, result });
        tokio::spawn(run.clone());
        run
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;
    use std::time::Duration;

    use futures::future::join_all;
    use tokio::time::{sleep, timeout};

    use super::*;

    const LASTS: Duration = Duration::from_millis(100);

    /// Runs whose result is their number.
    #[derive(Default)]
    struct Numbered(SingleFlight<u64>, Arc<AtomicU64>);

    impl Numbered {
        fn join(&self) -> impl Future<Output = u64> + use<> {
            let begun = self.1.clone();
            self.0.join(async move {
                let number = begun.fetch_add(1, Ordering::Relaxed) + 1;
                sleep(LASTS).await;
                number
            })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn callers_that_arrive_during_a_run_share_the_next() {
        let runs = Numbered::default();
        let first = runs.join();
        sleep(LASTS / 2).await;
        assert_eq!(join_all((0..5).map(|_| runs.join())).await, [2; 5]);
        assert_eq!(first.await, 1);
        assert_eq!(runs.join().await, 3);
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_that_gives_up_does_not_affect_those_that_wait() {
        let runs = Numbered::default();
        assert!(timeout(LASTS / 2, runs.join()).await.is_err());
        let (hasty, patient) = tokio::join!(timeout(LASTS, runs.join()), runs.join());
        assert!(hasty.is_err());
        assert_eq!(patient, 2);
    }
}
