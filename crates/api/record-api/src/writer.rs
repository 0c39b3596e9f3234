//! Writes the records of one request: one batch to each shard, in the turn of the request.
//!
//! A closed shard that does not have its batch leads to its children. Which records a batch contains must not depend on
//! the way to its shard, because a shard recognises the request and not the single record.
//!
//! Holds: a batch contains all records of the request in the range of its shard that no ancestor of the shard has.
//! Ancestors are closed, so their answers are final, and every attempt makes the same batch. A request only counts as a
//! repetition if the shard has these records: two processes may use one producer id, after a fork or a restored snapshot.
//! A partial response reports only whole batches that a shard has, so a retry without them makes the same other batches.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use thalweg_catalog::{FeatureLevel, Shard, Stream};
use thalweg_client::internal::{ClusterSource, OnLag, ReadPlan, ShardReader, Until, unconfirmed_writes};
use thalweg_client::{CallError, NumberedAppendError, Position};
use thalweg_node_handles::{CATALOG_DELAY_MAX, NodeHandles};
use thalweg_proto::convert::{producer_tag, sequence_number};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::{AppendResponse, ProducerTag, PutResult, StalledRange};
use thalweg_types::{
    AttributeView, BatchBuilder, HashKey, HashRange, Header, RecordBatch, SequenceNumber, ShardId, TRACEPARENT,
    UnixMillis,
};
use tokio::time::Instant;

use crate::heartbeats::Waits;
use crate::put_stream::Call;
use crate::request::{Placed, Put, complete, failed};
use crate::turns::{BatchId, Turn};

/// The pause before a leader is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// An append that takes longer is not just waiting for an election, and is reported to the client.
const APPEND_USUAL: Duration = Duration::from_secs(2);

/// How often a waiting request checks whether its remaining shards are unavailable.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long ago an earlier attempt of a request may have been sent.
const RETRIES_WITHIN_MS: u64 = 15 * 60 * 1_000;

/// The shard that decides about a record first. For a retry, it is the oldest one to which an earlier attempt may have
/// gone: each shard that does not have the record leads to its child.
fn first_shard(stream: &Stream, key: HashKey, is_retry: bool, now: UnixMillis) -> Option<&Shard> {
    match is_retry {
        true => stream.first_shard_since(key, UnixMillis(now.0.saturating_sub(RETRIES_WITHIN_MS))),
        false => stream.shard_for(key),
    }
}

/// A request whose records have their shards and turns.
pub(crate) struct Writer {
    context: Arc<Context>,
    accepts_partial: bool,
    /// The parts that wait for an ancestor of their shard.
    parts: Vec<Part>,
    writes: FuturesUnordered<BoxFuture<'static, (ShardId, PartEnd)>>,
    /// The shards of `writes`.
    writing: BTreeMap<ShardId, HashRange>,
    /// The ranges of shards that have not decided, and the results of their records.
    undecided: Vec<HashRange>,
    failures: Vec<(usize, PutResult)>,
    results: Vec<Option<PutResult>>,
    /// The places of the records whose results the client has not received.
    pending: Vec<usize>,
}

/// The content of one response. It is the last one unless ranges are stalled.
pub(crate) struct Progress {
    pub(crate) results: Vec<PutResult>,
    pub(crate) stalled: Vec<StalledRange>,
}

struct Context {
    node: NodeHandles,
    stream: Arc<Stream>,
    tag: ProducerTag,
    began: Instant,
    timeout: Duration,
    waits: Waits,
}

/// The records that one shard decides about next.
struct Part {
    shard: ShardId,
    range: HashRange,
    records: Vec<Placed>,
    /// Held until the records have their results.
    turn: Turn,
}

/// What became of the records of a part.
enum PartEnd {
    Decided(Vec<(usize, PutResult)>),
    /// The shard does not have them, and never will. Its children decide.
    Closed(Vec<Part>),
    /// It is not known whether the shard has them.
    Failed(HashRange, Vec<(usize, PutResult)>),
}

impl Writer {
    /// Takes the next turns for a request of a producer.
    pub(crate) fn new(node: &NodeHandles, stream: Arc<Stream>, put: Put, tag: ProducerTag, call: &Call) -> Writer {
        // A clock that is ahead would hide a closed shard that has the records, and its child would store them again.
        let now = (node.time_lower_bound)();
        let mut results = put.results;
        let mut by_shard = BTreeMap::<ShardId, Part>::new();
        let request = call.turns.next_request();
        for record in put.records {
            match first_shard(&stream, record.hash_key, tag.is_retry, now) {
                Some(shard) => {
                    let turn = || call.turns.take(request, shard.id, shard.range);
                    by_shard.entry(shard.id).or_insert_with(|| Part::of(shard, turn())).records.push(record);
                }
                None => results[record.place] = Some(failed(&not_open(), tag.is_retry)),
            }
        }
        let waits = call.waits.clone();
        let context = Context { node: node.clone(), stream, tag, began: Instant::now(), timeout: put.timeout, waits };
        Writer {
            context: Arc::new(context),
            accepts_partial: call.accepts_partial,
            parts: by_shard.into_values().collect(),
            writes: FuturesUnordered::new(),
            writing: BTreeMap::new(),
            undecided: Vec::new(),
            failures: Vec::new(),
            pending: (0..results.len()).collect(),
            results,
        }
    }

    /// Writes until all records have results, or until only unavailable shards remain.
    pub(crate) async fn advance(&mut self) -> Progress {
        // After a partial response, there is nothing to report until one of its writes ends.
        let mut has_news = self.writes.is_empty();
        let interval = (self.context.timeout / 4).clamp(Duration::from_millis(1), STALL_CHECK_INTERVAL);
        loop {
            self.start_ready_parts();
            tokio::select! {
                biased;
                end = self.writes.next() => {
                    let Some((shard, end)) = end else { break };
                    self.note(shard, end);
                    has_news = true;
                }
                () = tokio::time::sleep(interval), if self.accepts_partial && has_news => {
                    if self.writing.keys().all(|shard| self.context.is_unavailable(*shard)) {
                        return self.partial();
                    }
                }
            }
        }
        for (place, failure) in self.failures.drain(..) {
            self.results[place] = Some(failure);
        }
        let results = self.pending.iter().map(|place| self.results[*place].take()).collect();
        Progress { results: complete(results), stalled: Vec::new() }
    }

    fn start_ready_parts(&mut self) {
        if self.parts.is_empty() {
            return;
        }
        let (ready, later) = ready(std::mem::take(&mut self.parts), &self.writing);
        self.parts = later;
        for part in ready {
            let context = self.context.clone();
            let follows_undecided = self.undecided.iter().any(|range| range.overlaps(&part.range));
            self.writing.insert(part.shard, part.range);
            self.writes.push(async move { (part.shard, context.write(part, follows_undecided).await) }.boxed());
        }
    }

    fn note(&mut self, shard: ShardId, end: PartEnd) {
        self.writing.remove(&shard);
        match end {
            PartEnd::Decided(decided) => decided.into_iter().for_each(|(place, one)| self.results[place] = Some(one)),
            PartEnd::Closed(children) => children.into_iter().for_each(|child| join(&mut self.parts, child)),
            PartEnd::Failed(range, failures) => {
                self.undecided.push(range);
                self.failures.extend(failures);
            }
        }
    }

    fn partial(&mut self) -> Progress {
        let mut results = Vec::with_capacity(self.pending.len());
        self.pending.retain(|place| {
            let result = self.results[*place].take();
            let is_pending = result.is_none();
            results.push(result.unwrap_or_default());
            is_pending
        });
        let bytes = |key: HashKey| key.0.to_be_bytes().to_vec().into();
        let ranges = self.writing.values().chain(self.parts.iter().map(|part| &part.range));
        let stalled = ranges.map(|range| StalledRange { first: bytes(range.start()), last: bytes(range.end()) });
        Progress { results, stalled: stalled.collect() }
    }
}

/// The parts that no other one has to precede, and the rest. An ancestor has a lower number than its descendants.
fn ready(parts: Vec<Part>, writing: &BTreeMap<ShardId, HashRange>) -> (Vec<Part>, Vec<Part>) {
    let writing = writing.iter().map(|(shard, range)| (*shard, *range));
    let shards: Vec<(ShardId, HashRange)> = parts.iter().map(|part| (part.shard, part.range)).chain(writing).collect();
    let precedes =
        |part: &Part, (shard, range): &(ShardId, HashRange)| *shard < part.shard && range.overlaps(&part.range);
    parts.into_iter().partition(|part| !shards.iter().any(|other| precedes(part, other)))
}

/// Adds a part, to the one of the same shard if there is one.
fn join(parts: &mut Vec<Part>, part: Part) {
    match parts.iter_mut().find(|other| other.shard == part.shard) {
        Some(other) => {
            other.records.extend(part.records);
            other.records.sort_by_key(|record| record.place);
        }
        None => parts.push(part),
    }
}

impl Part {
    fn of(shard: &Shard, turn: Turn) -> Part {
        Part { shard: shard.id, range: shard.range, records: Vec::new(), turn }
    }

    fn all(&self, error: &WireError, perhaps_applied: bool) -> Vec<(usize, PutResult)> {
        self.records.iter().map(|record| (record.place, failed(error, perhaps_applied))).collect()
    }

    fn failed(&self, error: &WireError, perhaps_applied: bool) -> PartEnd {
        PartEnd::Failed(self.range, self.all(error, perhaps_applied))
    }
}

impl Context {
    fn left(&self) -> Duration {
        self.timeout.saturating_sub(self.began.elapsed())
    }

    fn too_late(&self, what: &str) -> WireError {
        WireError::new(Reason::Timeout, format!("not written within {:?}: timed out waiting for {what}", self.timeout))
    }

    /// Whether no node can write to a shard. A shard that is merely slow must exert back-pressure, and if only this node
    /// cannot reach it, the client must time out and try another node.
    fn is_unavailable(&self, shard: ShardId) -> bool {
        let catalog = self.node.catalog.borrow().clone();
        let shard = catalog.stream_by_id(self.stream.id).and_then(|stream| stream.shards.get(shard));
        !(self.node.is_cut_off)() && shard.is_some_and(|shard| (self.node.is_unavailable)(shard))
    }

    /// Has a shard decide about a part, unless one of its ancestors did not.
    async fn write(&self, part: Part, follows_undecided: bool) -> PartEnd {
        if follows_undecided {
            return part.failed(&self.too_late("an earlier shard with the same hash keys"), self.tag.is_retry);
        }
        let batch = pack(&part.records);
        let shard = part.shard;
        let cause = || Some(unconfirmed_writes(shard));
        let id = self.pipelined_id(shard);
        let mut tag = self.tag.clone();
        let mut may_follow = true;
        let turn = &part.turn;
        // Records that a client has held back arrive with little time left.
        let usual = APPEND_USUAL.min(self.timeout / 2);
        loop {
            match tokio::time::timeout(self.left(), turn.begin(id.filter(|_| may_follow))).await {
                Ok(follows) => tag.follows = follows,
                Err(_) => return part.failed(&self.too_late("earlier requests"), tag.is_retry),
            }
            turn.set_sent(id);
            let append = self.node.client.append_numbered(&self.stream.name, shard, &batch, &tag, self.left());
            let NumberedAppendError { error, perhaps_applied } = match self.waits.during(usual, cause, append).await {
                Ok(answer) => {
                    // Otherwise later requests could push an unanswered one out of the shard's duplicate detection.
                    if tag.follows.is_some() {
                        let _ = tokio::time::timeout(self.left(), turn.begin(None)).await;
                    }
                    return self.decided(part, &answer).await;
                }
                Err(error) => error,
            };
            turn.set_sent(None);
            let error = to_wire(error);
            match error.reason {
                // The shard lacks the predecessor, and has not decided about this batch.
                Reason::OutOfOrder | Reason::ShardClosed if tag.follows.is_some() => {
                    may_follow = false;
                    tag.is_retry = perhaps_applied;
                }
                Reason::ShardClosed => return self.children(part).await,
                Reason::StreamNotFound | Reason::ShardNotFound if self.began.elapsed() < CATALOG_DELAY_MAX => {
                    tag.is_retry = perhaps_applied;
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                _ => return part.failed(&error, perhaps_applied),
            }
        }
    }

    /// The request's batch for a shard, or `None` while a leader could ignore the predecessor that a batch names.
    fn pipelined_id(&self, shard: ShardId) -> Option<BatchId> {
        let (producer, sequence) = producer_tag(&self.tag).ok()?;
        let is_supported = self.node.catalog.borrow().feature_level() >= FeatureLevel::PIPELINED_APPENDS;
        is_supported.then_some(BatchId { stream: self.stream.id, shard, producer, sequence })
    }

    async fn decided(&self, part: Part, answer: &AppendResponse) -> PartEnd {
        let Ok(first) = sequence_number(&answer.first_sequence_number) else {
            let error = WireError::new(Reason::Internal, "the shard returned no sequence number");
            return PartEnd::Decided(part.all(&error, true));
        };
        let is_same = answer.record_count as usize == part.records.len();
        let is_same = match answer.duplicate && is_same {
            true => self.has_records(&part, first).await,
            false => Ok(is_same),
        };
        match is_same {
            Ok(true) => {}
            Ok(false) => {
                let number = self.tag.sequence;
                let text = format!(
                    "the producer has already used `number` {number} for different records: increase it with each \
                     request, and give each process its own `producer_id`"
                );
                return PartEnd::Decided(part.all(&WireError::new(Reason::InvalidArgument, text), false));
            }
            Err(error) => return part.failed(&error, true),
        }
        let result = |(nth, record): (u32, &Placed)| {
            let sequence_number = first.later_in_batch(nth).to_string();
            (record.place, PutResult { shard: part.shard.0, sequence_number, failure: None })
        };
        PartEnd::Decided((0..).zip(&part.records).map(result).collect())
    }

    /// Whether the shard has the records of a part from this number on. What has expired counts as the same.
    async fn has_records(&self, part: &Part, first: SequenceNumber) -> Result<bool, WireError> {
        let source = ClusterSource::new(&self.node.client, &self.stream.name, self.stream.id);
        let last = first.later_in_batch(part.records.len().saturating_sub(1) as u32);
        let plan = ReadPlan { from: Position::At(first), until: Until::Record(last), on_lag: OnLag::Wait(self.left()) };
        let mut reader = ShardReader::new(source, part.shard, plan);
        // The records are one batch, and even the smallest page contains a whole batch.
        let stored = match tokio::time::timeout(self.left(), reader.next(1)).await {
            Ok(Ok(step)) => step.page().map(|page| page.records).unwrap_or_default(),
            Ok(Err(error)) => return Err(WireError::new(Reason::Unavailable, error.to_string())),
            Err(_) => return Err(self.too_late("the duplicate check")),
        };
        Ok(stored.iter().zip(&part.records).all(|(stored, Placed { record, attributes, .. })| {
            stored.partition_key == record.partition_key
                && stored.explicit_hash_key == record.explicit_hash_key
                && stored.data == record.data
                && is_same_but_for_trace(stored.attributes.view(), attributes.view())
        }))
    }

    /// The parts for the children of a closed shard, once they are open.
    async fn children(&self, part: Part) -> PartEnd {
        let mut catalog = self.node.catalog.clone();
        let key = part.records[0].hash_key;
        let opened = catalog.wait_for(|catalog| {
            catalog.stream_by_id(self.stream.id).is_none_or(|stream| stream.child_for(part.shard, key).is_some())
        });
        let stream = match tokio::time::timeout(self.left(), opened).await {
            Ok(Ok(catalog)) => catalog.stream_by_id(self.stream.id).cloned(),
            _ => return part.failed(&self.too_late("the shards that replace a closed one"), self.tag.is_retry),
        };
        let Some(stream) = stream else {
            let text = format!("stream `{}` was deleted", self.stream.name);
            return part.failed(&WireError::new(Reason::StreamNotFound, text), false);
        };
        let Part { shard: closed, records, turn, .. } = part;
        let mut children = BTreeMap::<ShardId, Part>::new();
        for record in records {
            // All children of a shard are opened together.
            let child = stream.child_for(closed, record.hash_key).expect("the children tile the range of the shard");
            let part = || Part::of(child, turn.for_child(child.id, child.range));
            children.entry(child.id).or_insert_with(part).records.push(record);
        }
        PartEnd::Closed(children.into_values().collect())
    }
}

/// All records fit into one batch, because the check of the request bounds their number and size. Nodes that know the
/// numbers of requests also know compressed batches.
fn pack(records: &[Placed]) -> RecordBatch {
    let bytes = records.iter().map(|one| one.whole().counted_bytes() + 32).sum::<usize>();
    let mut batch = BatchBuilder::with_capacity(bytes + 64);
    for one in records {
        batch.push_ref(one.whole(), one.hash_key).expect("the request was checked");
    }
    batch.finish().expect("a shard gets at least one record").into_compressed()
}

/// Whether an attempt has added a `traceparent` depends on the limits and the feature level of its time.
fn is_same_but_for_trace(one: AttributeView<'_>, other: AttributeView<'_>) -> bool {
    let is_given = |header: &Header<'_>| header.name != TRACEPARENT;
    one.marks() == other.marks() && one.headers().filter(is_given).eq(other.headers().filter(is_given))
}

fn not_open() -> WireError {
    WireError::new(Reason::Unavailable, "the stream has no open shard for this partition key yet: try again")
}

fn to_wire(error: CallError) -> WireError {
    match error {
        CallError::Refused(error) => error,
        CallError::Unreachable { .. } => WireError::new(Reason::Unavailable, error.to_string()),
        CallError::BadAnswer(_) => WireError::new(Reason::Internal, error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::{HashKey, Record};

    use super::*;
    use crate::turns::Turns;

    fn part(shard: u32, range: HashRange, places: &[usize]) -> Part {
        let placed = |place: &usize| Placed {
            attributes: Default::default(),
            place: *place,
            record: Record::new("k", "x"),
            hash_key: HashKey::MIN,
        };
        let turn = Turns::default().take(0, ShardId(shard), range);
        Part { shard: ShardId(shard), range, records: places.iter().map(placed).collect(), turn }
    }

    fn shards(parts: &[Part]) -> Vec<u32> {
        parts.iter().map(|part| part.shard.0).collect()
    }

    /// Otherwise the merged shard would take the second batch for the first one, which has the same number.
    #[test]
    fn what_comes_from_two_merged_shards_is_one_batch() {
        let (halves, whole) = (HashRange::tile(2), HashRange::tile(1)[0]);
        let parts = vec![part(2, whole, &[1, 4]), part(1, halves[1], &[0, 3])];
        let (first, later) = ready(parts, &BTreeMap::new());
        assert_eq!((shards(&first), shards(&later)), (vec![1], vec![2]));
        let (meanwhile, mut later) = ready(later, &[(ShardId(1), halves[1])].into());
        assert!(meanwhile.is_empty());
        join(&mut later, part(2, whole, &[0, 3]));
        let places: Vec<usize> = later[0].records.iter().map(|record| record.place).collect();
        assert_eq!((later.len(), places), (1, vec![0, 1, 3, 4]));
    }
}
