//! Finds refusals that the counts of a delivery have lost, by searching its error output.
//!
//! A search lists a folder of any size, so it runs in the background, and its result is kept.
//!
//! Holds: a search that has found nothing recent is repeated only if counts may have been lost again, or after a retry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, RemoteHandle, Shared};
use parking_lot::Mutex;
use thalweg_catalog::{Catalog, ConsumerGroup, Stream};
use thalweg_types::{ShardId, StreamName, Tally, UnixMillis};
use tokio::time::{Instant, timeout_at};

/// How long callers wait for a search after it has begun.
const WAIT: Duration = Duration::from_secs(2);
/// When a failed search is repeated.
const REPEAT_AFTER: Duration = Duration::from_secs(60);

/// When the newest object of an error output was written, or why that is unknown.
pub type LastRefusal = Result<Option<UnixMillis>, String>;

type Lookup = dyn Fn(ConsumerGroup) -> BoxFuture<'static, LastRefusal> + Send + Sync;

/// What this node knows about the error outputs of deliveries.
pub struct ErrorOutputs {
    lookup: Box<Lookup>,
    searches: Mutex<BTreeMap<(StreamName, String), Arc<Search>>>,
}

/// Changes whenever a delivery loses counts or gets another error output, and whenever a retry is counted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Revision {
    generation: u64,
    version: u64,
    shards: usize,
    newest_shard: Option<ShardId>,
    retried: Tally,
}

struct Search {
    revision: Revision,
    began: Instant,
    /// Dropping it cancels the search.
    result: Shared<RemoteHandle<LastRefusal>>,
    /// The result of the search before, which applies until this one has succeeded.
    previous: Option<UnixMillis>,
}

impl Search {
    fn last_refusal(&self) -> Option<UnixMillis> {
        self.result.clone().now_or_never().and_then(Result::ok).unwrap_or(self.previous)
    }

    fn is_due_again(&self, now: UnixMillis) -> bool {
        match self.result.clone().now_or_never() {
            None => false,
            // A retry or a user may have deleted the objects since.
            Some(Ok(last)) => is_recent(last, now),
            Some(Err(_)) => self.began.elapsed() >= REPEAT_AFTER,
        }
    }

    async fn finds_recent(&self, now: UnixMillis) -> bool {
        let _ = timeout_at(self.began + WAIT, self.result.clone()).await;
        is_recent(self.last_refusal(), now)
    }
}

fn is_recent(refusal: Option<UnixMillis>, now: UnixMillis) -> bool {
    refusal.is_some_and(|at| Tally::new(1, at).is_recent(now))
}

impl ErrorOutputs {
    /// `lookup` searches the error output of a group's delivery.
    pub fn new(lookup: impl Fn(ConsumerGroup) -> BoxFuture<'static, LastRefusal> + Send + Sync + 'static) -> Self {
        ErrorOutputs { lookup: Box::new(lookup), searches: Mutex::default() }
    }

    /// Whether the delivery's error output is known to have recently refused records.
    pub(crate) async fn has_recent(
        &self,
        stream: &Stream,
        group: &ConsumerGroup,
        retried: Tally,
        now: UnixMillis,
    ) -> bool {
        let revision = Revision {
            generation: group.generation,
            version: group.job.as_ref().map_or(0, |job| job.version),
            shards: stream.visible_shards().count(),
            newest_shard: stream.visible_shards().map(|shard| shard.id).max(),
            retried,
        };
        self.search(&stream.name, group, revision, now).finds_recent(now).await
    }

    /// Forgets the deliveries that were deleted.
    pub(crate) fn prune(&self, catalog: &Catalog) {
        let exists =
            |stream: &StreamName, group: &str| catalog.stream(stream).is_some_and(|one| one.groups.contains_key(group));
        self.searches.lock().retain(|(stream, group), _| exists(stream, group));
    }

    /// Returns the delivery's search, and first begins a new one if that is due.
    fn search(&self, stream: &StreamName, group: &ConsumerGroup, revision: Revision, now: UnixMillis) -> Arc<Search> {
        let key = (stream.clone(), group.name.clone());
        let mut searches = self.searches.lock();
        let known = searches.get(&key);
        if let Some(valid) = known.filter(|known| known.revision == revision && !known.is_due_again(now)) {
            return valid.clone();
        }
        let previous = known.and_then(|known| known.last_refusal());
        let (task, result) = (self.lookup)(group.clone()).remote_handle();
        tokio::spawn(task);
        let search = Arc::new(Search { revision, began: Instant::now(), result: result.shared(), previous });
        searches.insert(key, search.clone());
        search
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    const NOW: UnixMillis = UnixMillis(100 * 3_600_000);

    /// Each search takes so long, and returns the next result.
    fn outputs(takes: Duration, results: Vec<LastRefusal>) -> ErrorOutputs {
        let results = Mutex::new(results.into_iter());
        ErrorOutputs::new(move |_| {
            let result = results.lock().next().expect("no further search is needed");
            sleep(takes).map(|()| result).boxed()
        })
    }

    async fn has_recent(outputs: &ErrorOutputs, generation: u64) -> bool {
        let group = ConsumerGroup::unregistered("deliver:rows");
        let revision = Revision { generation, ..Revision::default() };
        outputs.search(&"orders".parse().unwrap(), &group, revision, NOW).finds_recent(NOW).await
    }

    #[tokio::test(start_paused = true)]
    async fn an_output_with_only_old_objects_is_not_searched_again_before_a_seek() {
        let outputs = outputs(Duration::ZERO, vec![Ok(Some(NOW.minus_ms(3_600_000))), Ok(Some(NOW))]);
        assert!(!has_recent(&outputs, 1).await);
        sleep(10 * REPEAT_AFTER).await;
        assert!(!has_recent(&outputs, 1).await);
        assert!(has_recent(&outputs, 2).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_outlasts_a_failed_search_but_not_the_deletion_of_its_object() {
        let outputs = outputs(Duration::ZERO, vec![Ok(Some(NOW)), Err("unreachable".to_owned()), Ok(None)]);
        for _ in 0..3 {
            assert!(has_recent(&outputs, 1).await);
        }
        sleep(REPEAT_AFTER).await;
        assert!(!has_recent(&outputs, 1).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_search_delays_only_the_first_caller_and_still_completes() {
        let outputs = outputs(2 * REPEAT_AFTER, vec![Ok(Some(NOW)), Ok(Some(NOW))]);
        let began = Instant::now();
        assert_eq!([has_recent(&outputs, 1).await, has_recent(&outputs, 1).await], [false; 2]);
        assert_eq!(began.elapsed(), WAIT);
        sleep(2 * REPEAT_AFTER).await;
        assert!(has_recent(&outputs, 1).await);
    }
}
