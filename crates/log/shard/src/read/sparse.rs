//! Reads batches at given log indexes, without the entries between them.
//!
//! Holds: no given batch below the page's `next_index` is missing, unless [`data_from`] would skip it as well.

use super::{DataPage, ReadError, as_data, data_from};
use crate::replica::Replica;

/// The first of the batches at `indexes`, until they reach about `max_bytes` before compression. The indexes must rise, and
/// be those of applied batches. If the page has all of them, it continues at `until`.
pub(crate) async fn data_at(
    replica: &Replica,
    indexes: &[u64],
    until: u64,
    max_bytes: usize,
) -> Result<DataPage, ReadError> {
    let Some(&first) = indexes.first() else { return Ok(DataPage { entries: Vec::new(), next_index: until }) };
    let log_bytes = replica.compressed_part().log_bytes(max_bytes);
    let stored = replica.group().read_at(indexes, log_bytes).await;
    let entries = Vec::from_iter(stored.into_iter().map_while(|entry| as_data(entry.index, entry.payload)));
    if entries.is_empty() {
        // The entry is damaged, or has left the log. An ordinary read repairs it, finds it in an object, or reports the error.
        return data_from(replica, first, 1).await;
    }
    let next_index = indexes.get(entries.len()).copied().unwrap_or(until);
    let mut page = DataPage { entries, next_index };
    // This only updates the estimate of the compression. The caller needs all batches that were loaded.
    replica.compressed_part().fit(&mut page, usize::MAX);
    Ok(page)
}
