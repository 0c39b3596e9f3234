//! Finds the records that are past retention, and trims them.
//!
//! The leader decides, and writes the trim into the log. Replicas follow the log, never their own clocks.
//! The age of a record is measured from its arrival time, with a clock that notices when it jumps: see
//! [`SteadyClock`](thalweg_raft::SteadyClock).
//!
//! Holds: no record is trimmed too early because the wall clock of one node jumped, or was wrong when the
//! node started. If there are other nodes, nothing is trimmed until a majority of the cluster agrees on
//! the time.

use thalweg_catalog::{ReplicaSpec, RetentionHold};
use thalweg_types::UnixMillis;

use crate::read::{ReadError, last_before};
use crate::replica::Replica;

/// Why a sweep of one shard did not finish.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SweepError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("proposing the trim: {0}")]
    Propose(#[from] thalweg_raft::ProposeError),
    #[error(transparent)]
    Load(#[from] crate::LoadError),
}

/// Trims what is past the retention of `spec`, if this replica leads. Returns whether anything was
/// trimmed.
pub(crate) async fn sweep(replica: &Replica, spec: &ReplicaSpec, now: UnixMillis) -> Result<bool, SweepError> {
    if !replica.status().leading || replica.state().with(|state| state.is_empty()) {
        return Ok(false);
    }
    let cutoff = spec.expired_until(now);
    if !replica.has_records_before(cutoff).await? {
        return Ok(false);
    }
    let Some(mut last) = last_before(replica, cutoff).await? else { return Ok(false) };
    if let Some(hold_ms) = held_for(replica, spec, last.index) {
        match last_before(replica, cutoff.minus_ms(hold_ms)).await? {
            Some(older) => last = older,
            None => return Ok(false),
        }
    }
    replica.trim(last).await?;
    Ok(true)
}

/// Trims what a user or the size limit has dropped. That is committed in the catalog and never taken back, so it needs
/// neither a clock nor a confirmation, and no job holds it.
pub(crate) async fn trim_dropped(replica: &Replica) -> Result<(), SweepError> {
    if let Some(until) = replica.spec().dropped_until
        && replica.has_records_before(until).await?
        && let Some(last) = last_before(replica, until).await?
    {
        replica.trim(last).await?;
    }
    Ok(())
}

/// How much longer than retention the records up to `index` stay, because a job has not done them.
fn held_for(replica: &Replica, spec: &ReplicaSpec, index: u64) -> Option<u64> {
    let waits = |hold: &&RetentionHold| {
        let generation = hold.group.generation_in(spec.shard);
        let cursor = replica.newest_cursor(&hold.group.name).filter(|cursor| cursor.generation == generation);
        let done = cursor.as_ref().and_then(|cursor| cursor.done).map(|done| done.index);
        let started = hold.group.starts_after(spec.shard).map(|number| number.raft_index());
        !cursor.is_some_and(|cursor| cursor.finished) && done.or(started).is_none_or(|done| done < index)
    };
    spec.holds.iter().filter(waits).map(|hold| hold.hold_ms).max()
}

/// Whether the shard is closed and every record it ever had is past retention. If a reader has just lost records in it,
/// the shard stays for a while, because it has the count that operators have to see.
pub(crate) fn is_expired(replica: &Replica, now: UnixMillis) -> bool {
    let cutoff = replica.spec().expired_until(now);
    replica.state().with(|state| {
        let shows_loss = || state.cursors().all_counts().any(|(_, counts)| counts.expired.is_recent(now));
        state.is_empty() && state.sealed().is_some_and(|sealed| sealed.at < cutoff) && !shows_loss()
    })
}
