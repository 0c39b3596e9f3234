//! Answers `AppendMerged`, which writes several batches of Kafka's producers as one log entry.

use std::time::Duration;

use thalweg_proto::convert;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::{self, AppendMergedRequest, AppendMergedResponse, AppendedPartition, ProducerTag};
use thalweg_types::Run;
use tokio::time::Instant;

use super::LeaderCheck;
use crate::command::{MergedBatch, MergedBatches};

/// Longer than the caller waits.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn append(
    leaders: &LeaderCheck,
    request: AppendMergedRequest,
) -> Result<AppendMergedResponse, WireError> {
    let since = Instant::now();
    let replica = leaders.replica(request.shard.as_ref())?;
    let merged = parse(request.merged)?;
    let runs = replica.append_merged(request.batch, merged, TIMEOUT).await;
    let runs = runs.map_err(|error| leaders.append_error(&replica, error))?;
    let metrics = &replica.node().metrics;
    metrics.appends.add(1);
    metrics.append_latency.record(since.elapsed());
    let appended = |run: Run| AppendedPartition {
        partition: run.partition.into(),
        first_offset: run.first,
        removed_until: replica.removed_until(run.partition),
    };
    Ok(AppendMergedResponse { partitions: runs.into_iter().map(appended).collect() })
}

fn parse(messages: Vec<v1::MergedBatch>) -> Result<MergedBatches, WireError> {
    let mut batches = Vec::with_capacity(messages.len());
    for v1::MergedBatch { producer_id, sequence, record_count, follows } in messages {
        let (producer, sequence) = convert::producer_tag(&ProducerTag { producer_id, sequence, ..Default::default() })?;
        batches.push(MergedBatch { producer, sequence, record_count, follows });
    }
    let text = "`merged` must list 1 to 1,024 different batches, each with at least one record";
    MergedBatches::new(batches).ok_or_else(|| WireError::new(Reason::InvalidArgument, text))
}
