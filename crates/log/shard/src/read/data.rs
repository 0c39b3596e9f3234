//! Reads the batches of a shard from its log, without the other entries, or from the objects that it is tiered to.
//!
//! Holds: the source is chosen for each page, and again if the log is cut during the read. Only what has expired, and objects
//! that an operator has abandoned, are skipped.

use bytes::Bytes;
use thalweg_raft::{Payload, ReadError as LogError};

use super::{ColdRange, ReadError};
use crate::command::{EntryFacts, ShardCommand};
use crate::read::repair::repair;
use crate::replica::Replica;
use crate::state::ReplicatedState;

/// One stored batch and its place. To parse its records, call [`Replica::decrypt`] first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataEntry {
    /// Its place and arrival.
    pub facts: EntryFacts,
    /// The batch as the log stores it, which may be encrypted.
    pub batch: Bytes,
}

/// Some batches, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DataPage {
    /// The batches.
    pub entries: Vec<DataEntry>,
    /// Where to continue: all entries below were read.
    pub next_index: u64,
}

/// Which batches a read returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Batches {
    /// Those that producers have appended.
    Appended,
    /// Also base batches. Their records have no sequence numbers, so each batch counts as a single record.
    WithBase,
}

impl Batches {
    /// The batch in an entry, if it is one of these.
    pub(crate) fn of(self, index: u64, payload: Payload) -> Option<DataEntry> {
        let (arrived, record_count) = match ShardCommand::decode(&payload.head).ok()? {
            ShardCommand::Base { at } if self == Batches::WithBase => (at, 1),
            command => command.appended()?,
        };
        Some(DataEntry { facts: EntryFacts { index, arrived, record_count }, batch: payload.body })
    }
}

/// Repairs in one page at most. More damage than this is left to the scrubber.
const REPAIRS_MAX: usize = 16;

/// The batches from `from` on: up to `max_bytes` before compression, but at least one if there is any.
pub(crate) async fn data_from(replica: &Replica, from: u64, max_bytes: usize) -> Result<DataPage, ReadError> {
    batches_from(replica, from, max_bytes, Batches::Appended).await
}

/// As [`data_from`], for the given kinds of batches.
pub(crate) async fn batches_from(
    replica: &Replica,
    from: u64,
    max_bytes: usize,
    batches: Batches,
) -> Result<DataPage, ReadError> {
    let mut next_index = from;
    let mut repairs = 0;
    loop {
        let (extent, bases) = replica.state().with(|state| (state.extent(), state.bases().clone()));
        next_index = next_index.max(extent.horizon());
        if batches == Batches::Appended {
            next_index = bases.skip(next_index);
        }
        let log_bytes = replica.compressed_part().log_bytes(max_bytes);
        if next_index < extent.local_first() {
            let spec = replica.spec();
            if let Some(gap) = spec.gap_at(next_index) {
                next_index = gap.next_index.min(extent.local_first());
                continue;
            }
            let gaps = spec.gaps.iter().map(|gap| gap.first_index).filter(|first| *first > next_index);
            let range = ColdRange::of(&spec, &extent, next_index..gaps.fold(extent.local_first(), u64::min));
            let read = replica.node().cold()?.read(range, log_bytes).await;
            // Records that have expired during the read are not returned, and their object may be gone.
            if replica.state().with(|state| state.horizon()) > next_index {
                continue;
            }
            let mut page = read?;
            replica.compressed_part().fit(&mut page, max_bytes);
            return Ok(page);
        }
        if next_index > replica.applied() {
            return Ok(DataPage { entries: Vec::new(), next_index });
        }
        let is_cut = |state: &ReplicatedState| state.extent().cold().end > next_index.max(state.horizon());
        let page = match replica.group().read(next_index, log_bytes).await {
            Ok(page) => page,
            Err(_) if replica.state().with(is_cut) => continue,
            Err(LogError::Trimmed { first }) if first > next_index => {
                next_index = first;
                continue;
            }
            Err(LogError::Corrupt { index }) if repairs < REPAIRS_MAX => {
                repair(replica, index).await?;
                repairs += 1;
                continue;
            }
            Err(error) => return Err(failure(error)),
        };
        let entries: Option<Vec<DataEntry>> = replica.state().with(|state| {
            // A trim or a cut during the read makes the state forget which of the removed entries were rejected.
            let retained = page.entries.into_iter().filter(|entry| entry.index >= state.horizon());
            let data = retained.filter(|entry| state.is_data(entry.index));
            (!is_cut(state)).then(|| data.filter_map(|entry| batches.of(entry.index, entry.payload)).collect())
        });
        let Some(entries) = entries else { continue };
        if !entries.is_empty() || page.next_index == next_index {
            let mut page = DataPage { entries, next_index: page.next_index };
            replica.compressed_part().fit(&mut page, max_bytes);
            return Ok(page);
        }
        next_index = page.next_index;
    }
}

pub(crate) fn as_data(index: u64, payload: Payload) -> Option<DataEntry> {
    Batches::Appended.of(index, payload)
}

fn failure(error: LogError) -> ReadError {
    match error {
        LogError::Corrupt { index } => ReadError::Corrupt { index, reason: "too many entries are damaged".to_owned() },
        error => ReadError::Io { reason: error.to_string() },
    }
}
