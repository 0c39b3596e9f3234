//! Reads a page for a caller that has reserved memory for it.

use thalweg_types::compression::uncompressed_len;
use thalweg_types::{ShardId, StreamName};

use super::{PageForm, PageRequest, Position, ReadError, ReadOptions, decode_up_to};
use crate::client::Client;
use crate::internal::{EncryptedBatches, PageAtRest};
use crate::transport::connect::MESSAGE_BYTES_MAX;

/// See [`Client::read_page_within`].
pub(crate) async fn read(
    client: &Client,
    stream: &StreamName,
    shard: ShardId,
    position: Position,
    options: ReadOptions,
    records_max: usize,
) -> Result<Option<PageAtRest>, ReadError> {
    let (routing, limit) = (client.routing(stream), message_bytes(options.max_bytes));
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
    let Some(wire) = wanted.fetch().await? else { return Ok(None) };
    if wire.batches.first().is_some_and(|first| uncompressed_len(&first.batch) > options.max_bytes as usize) {
        return Ok(None);
    }
    let encrypted = EncryptedBatches::of(&wire);
    let page = decode_up_to(shard, wire, 0, records_max);
    page.map(|page| Some(PageAtRest { page, encrypted })).map_err(|what| ReadError::BadAnswer { shard, what })
}

/// The largest answer with `batch_bytes` of batches. The fields around a batch take less than half of the
/// smallest batch.
fn message_bytes(batch_bytes: u32) -> usize {
    let batches = batch_bytes as usize;
    (batches + batches / 2 + 1024).min(MESSAGE_BYTES_MAX)
}
