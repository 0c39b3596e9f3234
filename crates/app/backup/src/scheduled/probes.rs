//! Watches the shards that a scheduled backup could not read, so that later backups do not wait for them.
//!
//! For each such shard, a background task repeats the failed read. Backups carry the shard over without any request until
//! that read succeeds. The lease tables are watched in the same way.
//!
//! Holds: there is at most one task per shard, and all tasks end with the schedule.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use thalweg_types::{ShardId, StreamId};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;

/// Probes that wait for an answer at the same time.
const PROBES_MAX: usize = 64;
/// The longest pause between two attempts of a probe.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// What a probe watches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Watched {
    Shard(StreamId, ShardId),
    Tables,
}

/// The probes of one schedule.
#[derive(Debug)]
pub(crate) struct Probes {
    running: Mutex<BTreeMap<Watched, Probe>>,
    slots: Arc<Semaphore>,
    pause: Duration,
}

#[derive(Debug)]
struct Probe {
    /// Why the last attempt has failed.
    why: watch::Receiver<String>,
    task: JoinHandle<()>,
}

impl Drop for Probe {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Probes {
    /// For a schedule with this interval.
    pub(crate) fn new(every: Duration) -> Probes {
        Probes {
            running: Mutex::default(),
            slots: Arc::new(Semaphore::new(PROBES_MAX)),
            pause: (every / 2).min(PAUSE_MAX),
        }
    }

    /// Repeats `attempt` for as long as it returns the reason of a failure. A probe that is already running continues.
    pub(crate) fn start<F>(&self, watched: Watched, why: String, attempt: impl Fn() -> F + Send + 'static)
    where
        F: Future<Output = Option<String>> + Send,
    {
        let (slots, pause) = (self.slots.clone(), self.pause);
        self.running().entry(watched).or_insert_with(|| {
            let (latest, why) = watch::channel(why);
            let task = tokio::spawn(async move {
                loop {
                    let slot = slots.acquire().await;
                    let Some(why) = attempt().await else { return };
                    drop(slot);
                    latest.send_replace(why);
                    tokio::time::sleep(pause).await;
                }
            });
            Probe { why, task }
        });
    }

    /// Why something still cannot be read; `None` if a backup should try to copy it.
    pub(crate) fn failure(&self, watched: Watched) -> Option<String> {
        self.running().get(&watched).map(|probe| probe.why.borrow().clone())
    }

    /// Forgets the probes that have succeeded. The probe of a deleted shard ends too, because its error changes.
    pub(crate) fn forget_finished(&self) {
        self.running().retain(|_, probe| !probe.task.is_finished());
    }

    fn running(&self) -> MutexGuard<'_, BTreeMap<Watched, Probe>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_failure_is_reported_with_its_latest_cause_until_an_attempt_succeeds() {
        let probes = Probes::new(Duration::from_secs(2));
        let heals = Instant::now() + Duration::from_secs(10);
        probes.start(Watched::Tables, "first".to_owned(), move || async move {
            (Instant::now() < heals).then(|| "later".to_owned())
        });
        let mut seen = Vec::new();
        for _ in 0..3 {
            probes.forget_finished();
            seen.push(probes.failure(Watched::Tables));
            sleep(Duration::from_secs(6)).await;
        }
        assert_eq!(seen, [Some("first".to_owned()), Some("later".to_owned()), None]);
    }
}
