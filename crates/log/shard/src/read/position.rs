//! Finds the place in the log that a caller's position names.

use thalweg_types::{SequenceNumber, UnixMillis};

use super::{ReadError, ReadPosition, search};
use crate::replica::Replica;
use crate::replica::spec::ReplicaRules;

/// Where to begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartPosition {
    /// The oldest record that is retained.
    TrimHorizon,
    /// After the newest record that is committed now.
    Latest,
    /// At the record with this number.
    At(SequenceNumber),
    /// After the record with this number.
    After(SequenceNumber),
    /// At the first record that arrived then or later.
    AtTime(UnixMillis),
    /// At an index of the log.
    AtIndex(u64),
}

/// The place in the log. It is fixed at this moment, whatever is appended later.
pub(crate) async fn resolve(replica: &Replica, position: StartPosition) -> Result<ReadPosition, ReadError> {
    match position {
        StartPosition::TrimHorizon => Ok(ReadPosition::at(replica.state().with(|state| state.horizon()))),
        StartPosition::Latest => Ok(ReadPosition::at(replica.read_barrier().await? + 1)),
        StartPosition::At(number) => at_number(replica, number, 0).await,
        StartPosition::After(number) => at_number(replica, number, 1).await,
        StartPosition::AtTime(time) => Ok(ReadPosition::at(search::first_since(replica, time).await?)),
        StartPosition::AtIndex(index) => Ok(ReadPosition::at(index)),
    }
}

async fn at_number(replica: &Replica, number: SequenceNumber, past: u32) -> Result<ReadPosition, ReadError> {
    let spec = replica.spec();
    if !spec.owns(number) {
        return Err(ReadError::ForeignNumber { number });
    }
    let index = number.raft_index();
    let behind = || index > replica.applied();
    // A sequence number that was given out is committed, but perhaps not applied here yet.
    if behind() {
        replica.read_barrier().await?;
    }
    // A restored shard may lack its last records, after which a consumer may have saved a checkpoint. It is sealed, so
    // the consumer misses nothing if it starts at the end and continues with the children.
    if behind() && replica.state().with(|state| state.sealed().is_none()) {
        return Err(ReadError::BeyondEnd { number });
    }
    // The shard's own start has index 0, where no record is.
    Ok(ReadPosition { index, skip_records: number.record() + past })
}
