//! Fetch: the next records of many partitions, with one call to each shard that has any of them.
//!
//! ```text
//!   request ──► [`bookmarks`]: where each partition continues ──► [`rounds`]: what to call, and when to answer
//!                                                                    └─► [`call`]: a task and its memory ──► [`shard`]
//! ```
//! A call may outlast its fetch. The fetch then answers without that shard, and a later fetch collects the result.
//! A consumer that names its [`rack`] reads the replicas in that zone. [`compression`] is the last step.
//!
//! Holds: a fetch that waits for more records holds memory only while no other read needs it. A slow shard neither
//! delays the others nor starves.

mod bookmarks;
mod call;
mod compression;
mod memory;
mod quota;
mod rack;
mod rounds;
mod shard;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use thalweg_access::READ_RECORDS;
use thalweg_client::internal::{PartitionChain, PartitionRoute};
use thalweg_types::{NodeId, Partition};
use tokio::time::{Instant, timeout};

use super::Topic;
use crate::connection::Session;
use crate::failure::{Code, Result};
use crate::metadata::broker_id;
use bookmarks::{Bookmark, Cursor};
use call::Source;
pub use compression::FetchCompression;
pub(crate) use compression::Software;
use compression::Stored;
pub(crate) use memory::{AnswerMemory, FetchMemory};
use quota::ReadQuotas;
use rack::Rack;
pub(crate) use rounds::Fetcher;
use rounds::{Limits, Wanted};
use shard::Reader;

const ANSWER_BYTES_MAX: usize = 8 * 1024 * 1024;
/// A call to a shard must end before its attempt does.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// How a partition of a request is answered.
enum Plan {
    /// With the records of this topic at this place in `wanted`.
    Read(Topic, usize),
    Throttled,
    Redirected(NodeId),
}

impl Session {
    pub(crate) async fn fetch(&mut self, request: FetchRequest) -> FetchResponse {
        let wait = Duration::from_millis(request.max_wait_ms.max(0) as u64).min(WAIT_MAX);
        let began = Instant::now();
        let names = request.topics.iter().map(|topic| topic.topic.as_str());
        let catalog = timeout(wait, self.catalog_with(names)).await.unwrap_or_else(|_| self.catalog());
        let mut wanted = Vec::new();
        self.front.parts.node.cross_zone.warn_if_unknown(&request.rack_id, &catalog);
        let rack = Rack::new(&request.rack_id, self.front.parts.id, &*(self.front.parts.cluster)());
        let mut plans = Vec::new();
        let mut quotas = ReadQuotas::default();
        let refresh = self.take_refresh();
        for asked in &request.topics {
            let topic = self.readable(&catalog, &asked.topic);
            let is_allowed = topic.as_ref().is_ok_and(|topic| quotas.allows(&self.meter, topic));
            for (nth, partition) in asked.partitions.iter().enumerate() {
                plans.push(topic.clone().and_then(|topic| {
                    // One error refreshes the whole topic, and clients pause each partition that has one.
                    if nth == 0 {
                        refresh.clone()?;
                    }
                    let cursor = self.cursor(&topic, partition)?;
                    if let Some(node) = self.redirect(&rack, &topic, &cursor) {
                        return Ok(Plan::Redirected(node));
                    }
                    if !is_allowed {
                        return Ok(Plan::Throttled);
                    }
                    wanted.push(Wanted::new(cursor));
                    Ok(Plan::Read(topic, wanted.len() - 1))
                }));
            }
        }
        // Traffic within a zone is fast and free, so it is compressed only if the operator has chosen a codec.
        let software = if rack.is_local() { Software::Unknown } else { self.fetcher.software };
        let reader = Arc::new(Reader { front: self.front.clone(), rack, expects_newest: wait.is_zero() });
        let source: Source = Arc::new(move |question| shard::ask(reader.clone(), question).boxed());
        let max_bytes = (request.max_bytes.max(1) as usize).min(ANSWER_BYTES_MAX);
        let limits = Limits {
            min_bytes: request.min_bytes.max(0) as usize,
            max_bytes,
            quota_bytes: quotas.page_bytes(&self.meter, max_bytes),
            wait,
            deadline: began + wait.min(quotas.wait_max()),
            has_errors: plans.iter().any(|plan| matches!(plan, Err(_) | Ok(Plan::Redirected(_)))),
        };
        self.held.answer = Some(self.fetcher.fetch(&source, &self.shares.fetches, &mut wanted, limits).await);
        self.withhold_revoked(&plans, &mut wanted);
        self.pause = quotas.settle(&self.meter, &mut wanted, &mut self.fetcher.bookmarks);
        self.compress(software, &plans, &mut wanted).await;
        let sent_bytes = wanted.iter().map(|one| one.records().len()).sum();
        self.front.parts.node.cross_zone.count_client(&request.rack_id, 0, sent_bytes);

        let mut plans = plans.into_iter();
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().zip(&mut plans).map(|(asked, plan)| {
                let data = plan.and_then(|plan| match plan {
                    Plan::Read(topic, at) => partition_data(&topic, &wanted[at]),
                    Plan::Throttled => Ok(without_records()),
                    Plan::Redirected(node) => Ok(without_records().with_preferred_read_replica(broker_id(node))),
                });
                let code = self.code(&data);
                let data = data.unwrap_or_else(|_| without_records());
                data.with_partition_index(asked.partition).with_error_code(code)
            });
            FetchableTopicResponse::default()
                .with_topic_id(topic.topic_id)
                .with_partitions(partitions.collect())
                .with_topic(topic.topic)
        });
        FetchResponse::default().with_responses(topics.collect()).with_throttle_time_ms(self.throttle_time_ms())
    }

    /// Removes the records that the caller has lost the right to during the wait. Its next request is then refused.
    fn withhold_revoked(&mut self, plans: &[Result<Plan>], wanted: &mut [Wanted]) {
        let is_logged_in = self.check_login(Some(ApiKey::Fetch)).is_ok();
        let mut allowed = BTreeMap::new();
        for plan in plans {
            let Ok(Plan::Read(Topic { stream, .. }, at)) = plan else { continue };
            let one = &mut wanted[*at];
            let is_allowed = || is_logged_in && self.denial(READ_RECORDS, Some(&stream.name)).is_none();
            if !one.records().is_empty() && !*allowed.entry(stream.id).or_insert_with(is_allowed) {
                one.truncate(0);
                self.fetcher.bookmarks.note(&one.cursor);
            }
        }
    }

    /// The preferred read replica. Clients accept only a replica that Metadata lists, which is one of the open shard.
    fn redirect(&mut self, rack: &Rack, topic: &Topic, cursor: &Cursor) -> Option<NodeId> {
        if !rack.is_elsewhere() {
            return None;
        }
        let open = topic.stream.shards_of_partition(cursor.key.1).next()?;
        let node = rack.replica(open, None)?.id;
        self.fetcher.redirects.attempt(cursor.key, cursor.offset, Instant::now()).then_some(node)
    }

    async fn compress(&self, software: Software, plans: &[Result<Plan>], wanted: &mut [Wanted]) {
        let mut work = self.bulk_work();
        for plan in plans {
            let Ok(Plan::Read(topic, at)) = plan else { continue };
            let of_topic = topic.stream.settings.kafka.values.get("compression.type").map(String::as_str);
            let stored = Stored { of_topic, is_compressed: wanted[*at].cursor.from.has_compressed };
            let codec = self.front.parts.fetch_compression.codec(software, self.version, stored);
            if let (Some(codec), Ok(records)) = (codec, &mut wanted[*at].outcome) {
                compression::compress(records, codec, &mut work).await;
            }
        }
    }

    fn cursor(&self, topic: &Topic, asked: &FetchPartition) -> Result<Cursor> {
        let (stream, partition) = (&topic.stream, topic.partition(asked.partition)?);
        let offset = u64::try_from(asked.fetch_offset).map_err(|_| Code::OffsetOutOfRange)?;
        let key = (stream.id, partition);
        let known =
            self.fetcher.bookmarks.get(key, offset).filter(|known| stream.shards.get(known.route.shard).is_some());
        let found = || Some(Bookmark::new(first_route(topic, partition, offset)?, offset));
        let from = known.or_else(found).ok_or_else(|| shard::out_of_range(topic, partition, offset))?;
        Ok(Cursor { key, offset, from, max_bytes: asked.partition_max_bytes.max(1) as u32 })
    }
}

/// The first shard to query for an offset. Unless the topic is compacted, the catalog alone determines the right one.
fn first_route(topic: &Topic, partition: Partition, offset: u64) -> Option<PartitionRoute> {
    if topic.is_compacted() {
        return PartitionChain::of(&topic.stream, partition).search();
    }
    let mut shards = topic.stream.shards_of_partition(partition);
    let shard = shards.find(|shard| shard.inherited_offset(topic.partitions, partition) <= offset)?;
    Some(PartitionRoute::at(shard.id))
}

fn partition_data(topic: &Topic, wanted: &Wanted) -> Result<PartitionData> {
    let records = wanted.outcome.clone()?;
    let Cursor { key: (_, partition), from, .. } = wanted.cursor;
    let start = topic.log_start(partition, from.removed_until);
    Ok(with_end(from.known_end()).with_log_start_offset(start as i64).with_records(Some(records)))
}

fn without_records() -> PartitionData {
    with_end(None).with_records(Some(Bytes::new()))
}

fn with_end(end: Option<u64>) -> PartitionData {
    let end = end.map_or(-1, |end| end as i64);
    PartitionData::default().with_high_watermark(end).with_last_stable_offset(end)
}
