//! Finds batches by arrival time, with a binary search over the log, in which arrival times never fall.

use thalweg_types::UnixMillis;

use super::{ReadError, data_from};
use crate::command::EntryFacts;
use crate::replica::Replica;

/// The index from which a reader gets everything that arrived at `time` or later.
pub(crate) async fn first_since(replica: &Replica, time: UnixMillis) -> Result<u64, ReadError> {
    let horizon = replica.state().with(|state| state.horizon());
    // Continue after a batch, not after the applied index: a batch that arrives meanwhile must not be
    // skipped.
    Ok(last_before(replica, time).await?.map_or(horizon, |before| before.index + 1))
}

/// The newest retained batch that arrived before `time`.
pub(crate) async fn last_before(replica: &Replica, time: UnixMillis) -> Result<Option<EntryFacts>, ReadError> {
    let (last, horizon) = replica.state().with(|state| (state.last(), state.horizon()));
    let Some(last) = last.filter(|last| last.index >= horizon) else { return Ok(None) };
    if last.arrived < time {
        return Ok(Some(last));
    }
    let mut before: Option<EntryFacts> = None;
    let (mut low, mut high) = (horizon, last.index);
    // Batches below `low` arrived before `time`, `before` being their newest; those from `high` on did not.
    while low < high {
        let middle = low + (high - low) / 2;
        match first_from(replica, middle).await? {
            Some(found) if found.index < high && found.arrived < time => {
                low = found.index + 1;
                before = Some(found);
            }
            _ => high = middle,
        }
    }
    Ok(before)
}

/// The first batch from `index` on that can be read. If a batch is damaged and no node has an intact
/// copy, the batches around it must still be found, and must still expire.
pub(crate) async fn first_from(replica: &Replica, mut index: u64) -> Result<Option<EntryFacts>, ReadError> {
    loop {
        match data_from(replica, index, 1).await {
            Err(ReadError::Corrupt { index: damaged, .. }) if damaged >= index => index = damaged + 1,
            page => return Ok(page?.entries.first().map(|entry| entry.facts)),
        }
    }
}
