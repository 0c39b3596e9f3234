//! Positions and pages as messages.

use thalweg_catalog::ReplicaSpec;
use thalweg_proto::convert;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1;
use thalweg_types::{BatchFormat, RecordBatch, UnixMillis, compression};

use crate::read::{Form, Page, ReadBatch, ReadPosition, StartPosition};

/// The page size of the backup program of feature level 2.
const EARLIEST_BACKUP_PAGE_BYTES: u32 = 8 * 1024 * 1024;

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
            "`position` is missing: specify trim_horizon, latest, a sequence number, a time or an index",
        )),
    }
}

/// The forms of batches that a reader knows.
#[derive(Clone, Copy, Debug)]
pub(super) struct Accepted {
    pub(super) compressed: bool,
    pub(super) format: BatchFormat,
}

/// The form of encrypted batches that a request asks for.
pub(super) fn form(accepts_encrypted: bool) -> Form {
    if accepts_encrypted { Form::Stored } else { Form::Plain }
}

/// Whether a request is the one with which a backup program of feature level 4 finds the end of a shard. The other readers
/// of that release always set `max_bytes`. Such a program would save copies without the large headers, no start
/// offsets, and encrypted records in plain text.
pub(super) fn is_of_earlier_backup(request: &v1::ReadRequest, start: StartPosition) -> bool {
    let format = BatchFormat::accepted(request.accepts_extended, request.accepts_large_headers);
    format == BatchFormat::Extended && start == StartPosition::Latest && request.max_bytes == 0 && request.wait_ms == 0
}

/// The same for feature levels 2 and 3, whose programs are refused only because of encryption.
pub(super) fn is_of_earliest_backup(request: &v1::ReadRequest, start: StartPosition) -> bool {
    has_earliest_options(request) && start == StartPosition::Latest && request.max_bytes == 0
}

fn has_earliest_options(request: &v1::ReadRequest) -> bool {
    let is_later = request.accepts_extended || request.accepts_large_headers || request.accepts_encrypted;
    request.accepts_compressed && !is_later && request.wait_ms == 0
}

/// The backup program of feature level 2 saves its whole last page, even beyond the end that it has found. Its page therefore
/// ends before the first encrypted batch. A consumer with the same options receives that batch with its next read.
pub(super) fn cut_for_earliest_backup(page: &mut Page, request: &v1::ReadRequest, start: StartPosition) {
    if has_earliest_options(request)
        && request.max_bytes == EARLIEST_BACKUP_PAGE_BYTES
        && let StartPosition::AtIndex(from) = start
        && let Some(at) = page.batches.iter().position(|batch| batch.is_encrypted)
        && page.batches[at].facts.index > from
    {
        page.next = ReadPosition::at(page.batches[at].facts.index);
        page.batches.truncate(at);
        page.millis_behind_latest = page.millis_behind_latest.max(1);
        page.end = None;
    }
}

/// The message for a page.
pub(super) fn to_response(page: Page, spec: &ReplicaSpec, accepted: Accepted) -> v1::ReadResponse {
    v1::ReadResponse {
        tiered: None,
        batches: page.batches.into_iter().map(|batch| to_stored_batch(batch, accepted)).collect(),
        next_index: page.next.index,
        millis_behind_latest: page.millis_behind_latest,
        end: page.end.map(|children| v1::ShardEnd { child_shards: children.iter().map(|shard| shard.0).collect() }),
        shard_created_ms: spec.created_at.0,
        write_load_percent: 0,
        first_extended_index: 0,
        has_large_headers: false,
        base: None,
        deferred_index: 0,
    }
}

pub(super) fn to_stored_batch(batch: ReadBatch, accepted: Accepted) -> v1::StoredBatch {
    // The reader reports a damaged batch. An envelope does not parse either, and is sent only to readers that accept it.
    let parsed = || RecordBatch::parse(batch.batch.clone()).ok();
    let bytes = if BatchFormat::of(&batch.batch) > accepted.format {
        parsed().and_then(|batch| batch.downgraded(accepted.format).ok()).map(|copy| copy.plain_bytes())
    } else if compression::is_compressed(&batch.batch) && !accepted.compressed {
        parsed().map(|batch| batch.plain_bytes())
    } else {
        None
    };
    v1::StoredBatch {
        index: batch.facts.index,
        arrived_ms: batch.facts.arrived.0,
        skip_records: batch.skip_records,
        batch: bytes.unwrap_or(batch.batch),
        encrypted: batch.is_encrypted,
    }
}
