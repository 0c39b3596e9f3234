//! Reads a page for a caller that has reserved memory for it.

use thalweg_proto::v1::ReadResponse;
use thalweg_types::compression::uncompressed_len;
use thalweg_types::{ShardId, StreamName};

use super::{PageForm, PageRequest, Position, ReadError, ReadOptions};
use crate::client::Client;
use crate::transport::connect::MESSAGE_BYTES_MAX;

/// `None` if the first batch is larger than `reserved_bytes`, which must be at least the page size in `options`.
pub(crate) async fn fetch(
    client: &Client,
    stream: &StreamName,
    shard: ShardId,
    position: Position,
    options: ReadOptions,
    reserved_bytes: u32,
) -> Result<Option<ReadResponse>, ReadError> {
    let (routing, limit) = (client.routing(stream), message_bytes(reserved_bytes));
    let wanted = PageRequest {
        client,
        routing: &routing,
        shard,
        position,
        options,
        limit,
        skips_leader: false,
        has_reserved: true,
        form: PageForm::default(),
    };
    Ok(wanted.fetch().await?.and_then(|wire| fitting(wire, reserved_bytes)))
}

/// The page, unless its first batch would not fit once it is decompressed.
pub(crate) fn fitting(wire: ReadResponse, reserved_bytes: u32) -> Option<ReadResponse> {
    wire.batches.first().is_none_or(|first| uncompressed_len(&first.batch) <= reserved_bytes as usize).then_some(wire)
}

/// The largest answer with `batch_bytes` of batches. The fields around a batch take less than half of the
/// smallest batch.
fn message_bytes(batch_bytes: u32) -> usize {
    let batches = batch_bytes as usize;
    (batches + batches / 2 + 1024).min(MESSAGE_BYTES_MAX)
}
