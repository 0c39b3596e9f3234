//! Reads the checkpoints of all applications from the lease tables, and finds their streams.
//!
//! Holds: a node runs one survey at a time, for a bounded time, and concurrent callers share it. If the tables do not
//! respond, the applications of the previous survey stay.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use serde_json::json;
use thalweg_catalog::{Catalog, Stream};
use thalweg_client::internal::LeasePage;
use thalweg_client::tables::{Operation, TableError, Tables};
use thalweg_client::{CallError, Client, Position};
use thalweg_proto::errors::Reason;
use thalweg_types::{Clock, SequenceNumber, StreamId, StreamName};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout, timeout_at};

use super::checkpoints::KclCheckpoints;
use super::matching::prefer;
use crate::starts;

const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a survey looks for checkpointed records in streams that the catalog cannot distinguish, and in how many.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const CANDIDATES_MAX: usize = 100;
/// How soon the search for a stream is repeated if it has failed, and neither the checkpoints nor the catalog have changed.
const SEARCH_INTERVAL: Duration = Duration::from_secs(60);

/// An application, and the streams that it may be reading.
#[derive(Clone, Debug)]
pub(super) struct Found {
    pub(super) checkpoints: KclCheckpoints,
    pub(super) streams: Vec<StreamId>,
    /// Whether a checkpoint or a name is among the evidence, rather than only the layout of the shards or a consumer.
    pub(super) is_confirmed: bool,
    /// When the search was completed, and at which revision of the catalog.
    searched: Option<(Instant, u64)>,
}

/// The applications that have leases in the cluster.
#[derive(Clone, Debug, Default)]
pub struct KclSurvey {
    /// By table and prefix.
    pub(super) found: BTreeMap<(String, String), Found>,
    /// Why the checkpoints may be outdated or missing.
    pub problem: Option<String>,
    /// Whether the leader of the tables runs a release that cannot list leases.
    pub(super) is_unsupported: bool,
    /// A caller that asked before this time may use the survey.
    as_of: Option<Instant>,
}

impl KclSurvey {
    #[cfg(test)]
    pub(super) fn of(all: impl Iterator<Item = KclCheckpoints>) -> KclSurvey {
        let found = all.map(|checkpoints| {
            let key = (checkpoints.table.name.clone(), checkpoints.prefix.clone());
            (key, Found { checkpoints, streams: Vec::new(), is_confirmed: false, searched: None })
        });
        KclSurvey { found: found.collect(), ..KclSurvey::default() }
    }

    pub(super) fn has_table(&self, name: &str) -> bool {
        self.found.range((name.to_owned(), String::new())..).next().is_some_and(|((table, _), _)| table == name)
    }

    /// The applications of a stream, by name.
    pub(super) fn found_in(&self, stream: StreamId) -> BTreeMap<&str, &Found> {
        let own = self.found.iter().filter(|(_, found)| found.streams == [stream]);
        own.map(|((name, _), found)| (name.as_str(), found)).collect()
    }

    /// The applications that are known to read a stream, and whether others may. Those could be another team's, so the
    /// stream's owner must not learn their names.
    pub fn of_stream(&self, stream: &Stream) -> (Vec<&KclCheckpoints>, bool) {
        let is_known =
            |found: &&Found| found.is_confirmed || stream.consumers.contains_key(&found.checkpoints.table.name);
        let (known, guessed): (Vec<_>, Vec<_>) = self.found_in(stream.id).into_values().partition(is_known);
        let is_ambiguous =
            |found: &Found| found.is_confirmed && found.streams.len() > 1 && found.streams.contains(&stream.id);
        let has_others = !guessed.is_empty() || self.found.values().any(is_ambiguous);
        (known.into_iter().map(|found| &found.checkpoints).collect(), has_others)
    }

    /// The applications whose stream is unknown, each with the number of streams that fit.
    pub fn unmatched(&self) -> impl Iterator<Item = (&KclCheckpoints, usize)> {
        let unmatched =
            self.found.values().filter(|found| found.streams.len() != 1 && found.checkpoints.prefix.is_empty());
        unmatched.map(|found| (&found.checkpoints, found.streams.len()))
    }
}

/// Whether the users of the lease table with this name may read a stream.
pub type MayRead = Box<dyn Fn(&str, &StreamName) -> bool + Send + Sync>;

/// A node's view of the lease tables.
pub struct KclLeases {
    client: Client,
    pub(super) tables: Tables,
    catalog: watch::Receiver<Arc<Catalog>>,
    clock: Arc<dyn Clock>,
    pub(super) may_read: MayRead,
    last: Mutex<Arc<KclSurvey>>,
}

impl KclLeases {
    /// Reads the tables with a node's client.
    pub fn new(
        client: Client,
        catalog: watch::Receiver<Arc<Catalog>>,
        clock: Arc<dyn Clock>,
        may_read: MayRead,
    ) -> KclLeases {
        KclLeases { tables: client.tables(), client, catalog, clock, may_read, last: Mutex::default() }
    }

    /// The applications as they were at most `age_max` before this call.
    pub async fn survey(&self, age_max: Duration) -> Arc<KclSurvey> {
        let asked = Instant::now();
        let catalog = self.catalog.borrow().clone();
        if catalog.stream(&StreamName::of_lease_tables()).is_none() {
            return Arc::default();
        }
        let mut last = self.last.lock().await;
        if last.as_of.is_none_or(|as_of| as_of + age_max <= asked) {
            *last = Arc::new(Box::pin(self.renew(&last, &catalog)).await);
        }
        last.clone()
    }

    async fn renew(&self, last: &KclSurvey, catalog: &Catalog) -> KclSurvey {
        let mut survey = KclSurvey { as_of: Some(Instant::now()), ..KclSurvey::default() };
        let failed = |cause: &str| KclSurvey {
            problem: Some(format!("cannot read the checkpoints of KCL applications: {cause}")),
            as_of: Some(Instant::now()),
            ..last.clone()
        };
        let all = match timeout(READ_TIMEOUT, self.read(None)).await {
            Ok(Ok(all)) => all,
            Ok(Err(TableError::Failed(error))) if error.reason() == Some(Reason::InvalidArgument) => {
                return KclSurvey { is_unsupported: true, ..survey };
            }
            Ok(Err(error)) => return failed(&error.to_string()),
            Err(_) => return failed("the leader of the lease tables is not responding"),
        };
        let deadline = Instant::now() + PROBE_TIMEOUT;
        for checkpoints in all {
            let key = (checkpoints.table.name.clone(), checkpoints.prefix.clone());
            let found = match last.found.get(&key).filter(|known| known.holds_for(&checkpoints, catalog)) {
                Some(known) => Found { checkpoints, streams: known.streams.clone(), ..*known },
                None => self.search(checkpoints, catalog, deadline).await,
            };
            survey.found.insert(key, found);
        }
        survey
    }

    /// Reads one table, or all.
    pub(super) async fn read(&self, only: Option<&str>) -> Result<Vec<KclCheckpoints>, TableError> {
        let mut all = Vec::new();
        let mut next = Some(String::new());
        while let Some(after) = next {
            let mut request = json!({ "ExclusiveStartTableName": after });
            if let Some(table) = only {
                request["TableName"] = table.into();
            }
            let page = self.tables.call(Operation::ListLeases, request.to_string().into()).await?;
            let page: LeasePage =
                serde_json::from_slice(&page).map_err(|error| CallError::BadAnswer(error.to_string()))?;
            for (table, leases) in page.tables {
                all.extend(KclCheckpoints::of_table(&table, leases));
            }
            next = page.next;
        }
        Ok(all)
    }

    /// Streams that one script has created are often alike in the catalog, but only one contains the checkpointed records.
    async fn search(&self, checkpoints: KclCheckpoints, catalog: &Catalog, deadline: Instant) -> Found {
        tokio::task::consume_budget().await;
        let mut candidates = checkpoints.candidates(catalog);
        candidates.retain(|stream| (self.may_read)(&checkpoints.table.name, &stream.name));
        let samples = checkpoints.samples();
        let is_confirmed = !samples.is_empty() || checkpoints.named_stream().is_some();
        let searched = (Instant::now() < deadline).then(|| (Instant::now(), catalog.revision()));
        let is_named = |stream: &Stream| {
            checkpoints.named_stream().is_some() || stream.consumers.contains_key(&checkpoints.table.name)
        };
        // Even the only candidate is checked, because the application's own stream may have been deleted.
        let mut is_settled = matches!(candidates[..], [only] if is_named(only));
        for number in samples {
            if is_settled || candidates.len() > CANDIDATES_MAX || Instant::now() >= deadline {
                break;
            }
            let probe = |stream: Arc<Stream>| async move {
                Some((stream.id, timeout_at(deadline, self.contains(&stream, number)).await.ok()??))
            };
            let probes = Vec::from_iter(candidates.iter().copied().cloned().map(probe));
            let answers = join_all(probes).await;
            candidates.retain(|stream| !answers.contains(&Some((stream.id, false))));
            prefer(&mut candidates, |stream| answers.contains(&Some((stream.id, true))));
            is_settled = candidates.len() <= 1;
        }
        Found { checkpoints, streams: candidates.iter().map(|stream| stream.id).collect(), is_confirmed, searched }
    }

    /// Whether a stream has the record with this number; `None` if that is unknown, or if it may have had the record.
    async fn contains(&self, stream: &Stream, number: SequenceNumber) -> Option<bool> {
        let shard = stream.shards.get(number.shard())?;
        let between_batches = SequenceNumber::shard_end(shard.created_at, shard.id).record();
        if number.record() == between_batches || number == shard.starting() {
            return None;
        }
        let is_found = match starts::read(&self.client, stream, shard.id, Position::At(number)).await {
            Ok(page) => page.records.first().is_some_and(|first| first.sequence_number == number),
            Err(error) if error.reason == Reason::InvalidArgument => false,
            Err(_) => return None,
        };
        let removed_until = stream.removed_until(self.clock.now());
        // A shard that a restore has closed may lack its last records.
        let is_complete = shard.is_open() && stream.tiering.lost.is_empty() && !stream.settings.kafka.is_compacted();
        (is_found || is_complete && number.record_secs() > removed_until.secs()).then_some(is_found)
    }
}

impl Found {
    /// Whether the result of the search is still valid for newer checkpoints.
    fn holds_for(&self, newer: &KclCheckpoints, catalog: &Catalog) -> bool {
        let known = &self.checkpoints;
        if known.table.created_ms != newer.table.created_ms || known.table.stream != newer.table.stream {
            return false;
        }
        let (before, now) = (known.samples(), newer.samples());
        if let ([stream], true) = (self.streams.as_slice(), self.is_confirmed) {
            let has_same_shard =
                now.iter().any(|new| before.iter().any(|old| old.created_secs() == new.created_secs()));
            return has_same_shard && catalog.stream_by_id(*stream).is_some();
        }
        let is_recent =
            |(at, revision): (Instant, u64)| at.elapsed() < SEARCH_INTERVAL && revision == catalog.revision();
        before == now && known.leases.len() == newer.leases.len() && self.searched.is_some_and(is_recent)
    }
}
