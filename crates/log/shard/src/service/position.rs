//! Positions and pages as messages.

use thalweg_catalog::ReplicaSpec;
use thalweg_proto::convert;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1;
use thalweg_types::{RecordBatch, UnixMillis, compression};

use crate::read::{Page, ReadBatch, StartPosition};

/// The position that a message names.
pub(super) fn start_position(position: Option<&v1::Position>) -> Result<StartPosition, WireError> {
    use v1::position::At;
    let at = position.and_then(|position| position.at.as_ref());
    match at {
        Some(At::TrimHorizon(_)) => Ok(StartPosition::TrimHorizon),
        Some(At::Latest(_)) => Ok(StartPosition::Latest),
        Some(At::AtSequenceNumber(number)) => Ok(StartPosition::At(convert::sequence_number(number)?)),
        Some(At::AfterSequenceNumber(number)) => Ok(StartPosition::After(convert::sequence_number(number)?)),
        Some(At::AtTimestampMs(time)) => Ok(StartPosition::AtTime(UnixMillis(*time))),
        Some(At::AtIndex(index)) => Ok(StartPosition::AtIndex(*index)),
        None => Err(WireError::new(
            Reason::InvalidArgument,
            "`position` is missing: say trim_horizon, latest, a sequence number, a time or an index",
        )),
    }
}

/// The message for a page, for a reader that may not know compressed batches.
pub(super) fn to_response(page: Page, spec: &ReplicaSpec, accepts_compressed: bool) -> v1::ReadResponse {
    v1::ReadResponse {
        tiered: None,
        batches: page.batches.into_iter().map(|batch| to_stored_batch(batch, accepts_compressed)).collect(),
        next_index: page.next.index,
        millis_behind_latest: page.millis_behind_latest,
        end: page.end.map(|children| v1::ShardEnd { child_shards: children.iter().map(|shard| shard.0).collect() }),
        shard_created_ms: spec.created_at.0,
        write_load_percent: 0,
    }
}

fn to_stored_batch(batch: ReadBatch, accepts_compressed: bool) -> v1::StoredBatch {
    let is_plain = accepts_compressed || !compression::is_compressed(&batch.batch);
    // The reader reports a damaged batch.
    let decompressed = || RecordBatch::parse(batch.batch.clone()).map(|batch| batch.plain_bytes());
    let bytes = if is_plain { None } else { decompressed().ok() };
    v1::StoredBatch {
        index: batch.facts.index,
        arrived_ms: batch.facts.arrived.0,
        skip_records: batch.skip_records,
        batch: bytes.unwrap_or(batch.batch),
    }
}
