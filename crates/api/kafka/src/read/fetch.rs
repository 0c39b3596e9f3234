//! Fetch: the next records of many partitions, with one call to each shard that has any of them.
//!
//! ```text
//!   request ──► [`bookmarks`]: where each partition continues ──► [`rounds`]: what to call, and when to answer
//!                                                                    └─► [`call`]: a task and its memory ──► [`shard`]
//! ```
//! A call may outlast its fetch. The fetch then answers without that shard, and a later fetch collects the result.
//!
//! Holds: a fetch that waits for records holds no memory for them. A slow shard neither delays the others nor starves.

mod bookmarks;
mod call;
mod memory;
mod quota;
mod rounds;
mod shard;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use thalweg_client::internal::{PartitionChain, PartitionRoute};
use thalweg_types::Partition;
use tokio::time::{Instant, timeout};

use super::Topic;
use crate::connection::Session;
use crate::failure::{Code, Result};
use bookmarks::{Bookmark, Cursor};
use call::Source;
pub(crate) use memory::{AnswerMemory, FetchMemory};
use quota::ReadQuotas;
pub(crate) use rounds::Fetcher;
use rounds::{Limits, Wanted};

const ANSWER_BYTES_MAX: usize = 8 * 1024 * 1024;
/// A call to a shard must end before its attempt does.
const WAIT_MAX: Duration = Duration::from_secs(2);

impl Session {
    pub(crate) async fn fetch(&mut self, request: FetchRequest) -> FetchResponse {
        let wait = Duration::from_millis(request.max_wait_ms.max(0) as u64).min(WAIT_MAX);
        let began = Instant::now();
        let names = request.topics.iter().map(|topic| topic.topic.as_str());
        let catalog = timeout(wait, self.catalog_with(names)).await.unwrap_or_else(|_| self.catalog());
        let mut wanted = Vec::new();
        // For each partition of the request, its topic and its place in `wanted`; `None` if it is throttled.
        let mut places = Vec::new();
        let mut quotas = ReadQuotas::default();
        let refresh = self.take_refresh();
        for asked in &request.topics {
            let topic = self.readable(&catalog, &asked.topic);
            let is_allowed = topic.as_ref().is_ok_and(|topic| quotas.allows(&self.meter, topic));
            for (nth, partition) in asked.partitions.iter().enumerate() {
                places.push(topic.clone().and_then(|topic| {
                    // One error refreshes the whole topic, and clients pause each partition that has one.
                    if nth == 0 {
                        refresh.clone()?;
                    }
                    let cursor = self.cursor(&topic, partition)?;
                    Ok(is_allowed.then(|| {
                        wanted.push(Wanted::new(cursor));
                        (topic, wanted.len() - 1)
                    }))
                }));
            }
        }
        let front = self.front.clone();
        let source: Source = Arc::new(move |question| shard::ask(front.clone(), question).boxed());
        let max_bytes = (request.max_bytes.max(1) as usize).min(ANSWER_BYTES_MAX);
        let limits = Limits {
            max_bytes,
            quota_bytes: quotas.page_bytes(&self.meter, max_bytes),
            wait,
            deadline: began + wait.min(quotas.wait_max()),
            has_errors: places.iter().any(Result::is_err),
        };
        self.held.answer = Some(self.fetcher.fetch(&source, &self.shares.fetches, &mut wanted, limits).await);
        self.pause = quotas.settle(&self.meter, &mut wanted, &mut self.fetcher.bookmarks);

        let mut places = places.into_iter();
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().zip(&mut places).map(|(asked, place)| {
                let data =
                    place.and_then(|place| place.map(|(topic, at)| partition_data(&topic, &wanted[at])).transpose());
                let code = self.code(&data);
                let data = data.ok().flatten().unwrap_or_else(|| with_end(None).with_records(Some(Bytes::new())));
                data.with_partition_index(asked.partition).with_error_code(code)
            });
            FetchableTopicResponse::default().with_partitions(partitions.collect()).with_topic(topic.topic)
        });
        FetchResponse::default().with_responses(topics.collect()).with_throttle_time_ms(self.throttle_time_ms())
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

fn with_end(end: Option<u64>) -> PartitionData {
    let end = end.map_or(-1, |end| end as i64);
    PartitionData::default().with_high_watermark(end).with_last_stable_offset(end)
}
