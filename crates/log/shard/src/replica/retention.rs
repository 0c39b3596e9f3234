//! Finds the records that are past retention, and trims them.
//!
//! The leader decides, and writes the trim into the log. Replicas follow the log, never their own clocks.
//! The age of a record is measured from its arrival time, with a clock that notices when it jumps: see
//! [`SteadyClock`](thalweg_raft::SteadyClock).
//!
//! For a grace period after the retention of a tiered stream was lowered, the leader only hides the records that the
//! previous retention would keep, once they are tiered. It recalls them if the retention rises, and otherwise trims them
//! when the period ends.
//!
//! The leader also trims the batches of a topic whose records were all [deleted](crate::topic::removed).
//!
//! In a compacted topic, the rounds remove expired and deleted records instead. A closed shard has no more rounds: it is
//! trimmed as usual if it never had one, and otherwise expires as a whole.
//!
//! Holds: no record is trimmed too early because the wall clock of one node jumped, or was wrong when the
//! node started. If there are other nodes, nothing is trimmed until a majority of the cluster agrees on
//! the time.

use thalweg_catalog::{ReplicaSpec, RetentionHold};
use thalweg_types::UnixMillis;

use crate::command::EntryFacts;
use crate::queue::Place;
use crate::read::{ColdError, ReadError, Search, first_from, last_before};
use crate::replica::Replica;
use crate::state::{Extent, TierChange};

/// How long after its arrival a batch stays although its records are deleted. A trim makes the shard forget the batch's
/// producer, which may still retry it; Kafka's producers do so for up to five minutes.
const DELETED_BATCH_KEPT_MS: u64 = 5 * 60 * 1_000;
/// How much longer a closed shard stays if one of its cursors has a note. There is a limit because the shard's descendants
/// stay as long, and nobody clears the note of a job that is paused or deleted.
const NOTE_KEPT_MS: u64 = 24 * 60 * 60 * 1_000;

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
    let is_compacted =
        replica.state().with(|state| state.bases().is_used() || spec.compaction.is_some() && state.sealed().is_none());
    if !replica.status().leading || is_compacted {
        return Ok(false);
    }
    settle_hidden(replica, spec, now).await?;
    let deletable = last_expired(replica, spec, spec.deletable_until(now)).await?;
    if let Some(last) = deletable {
        replica.trim(last).await?;
    }
    let extent = replica.extent();
    if spec.running_grace(now).is_some()
        && let Some(tiered) = extent.before_local().filter(|_| !extent.cold().is_empty())
        && let Some(last) = last_expired(replica, spec, spec.expired_until(now)).await?
    {
        replica.hide(if last.index < tiered.index { last } else { tiered }).await?;
    }
    let deleted = last_deleted(replica, spec, now).await?;
    if let Some(last) = deleted {
        replica.trim(last).await?;
    }
    Ok(deletable.is_some() || deleted.is_some())
}

/// The newest batch up to which all records are deleted, and handled by the jobs that hold records.
async fn last_deleted(replica: &Replica, spec: &ReplicaSpec, now: UnixMillis) -> Result<Option<EntryFacts>, ReadError> {
    // A trim would also delete the hidden records, which a higher retention must be able to recall.
    let is_due = replica
        .state()
        .with(|state| !state.start_offsets().is_empty() && !state.is_empty() && state.extent().last_hidden().is_none());
    if !is_due {
        return Ok(None);
    }
    let cutoff = now.minus_ms(DELETED_BATCH_KEPT_MS);
    let first_kept = replica.topic().await?.first_kept_index().await?;
    let mut last = last_below(replica, first_kept, cutoff).await?;
    for hold in &spec.holds {
        let Some(candidate) = last else { break };
        match replica.first_unread(&hold.group, candidate).await {
            (_, 1..) => last = None,
            (next, 0) if next < Place::after_batch(candidate) => {
                last = last_below(replica, next.index(), cutoff).await?
            }
            (_, 0) => {}
        }
    }
    Ok(last)
}

/// The newest readable batch that arrived before `cutoff`, and before the batches from `index` on.
async fn last_below(replica: &Replica, index: u64, cutoff: UnixMillis) -> Result<Option<EntryFacts>, ReadError> {
    if index <= replica.extent().horizon() {
        return Ok(None);
    }
    let cutoff = first_from(replica, index).await?.map_or(cutoff, |next| next.arrived.min(cutoff));
    Ok(last_before(replica, cutoff).await?.filter(|last| last.index < index))
}

/// The newest readable batch that arrived before `cutoff`, and that no job holds.
async fn last_expired(
    replica: &Replica,
    spec: &ReplicaSpec,
    cutoff: UnixMillis,
) -> Result<Option<EntryFacts>, ReadError> {
    if !replica.has_records_before(cutoff).await? {
        return Ok(None);
    }
    let Some(last) = last_before(replica, cutoff).await? else { return Ok(None) };
    match held_for(replica, spec, last.index) {
        Some(hold_ms) => last_before(replica, cutoff.minus_ms(hold_ms)).await,
        None => Ok(Some(last)),
    }
}

/// Recalls the hidden records that are within retention again, and deletes the others once the grace period has ended.
async fn settle_hidden(replica: &Replica, spec: &ReplicaSpec, now: UnixMillis) -> Result<(), SweepError> {
    let extent = replica.extent();
    let dropped_until = spec.dropped_until.unwrap_or_default();
    let readable_since = spec.expired_until(now).max(dropped_until);
    if extent.last_hidden().is_some_and(|hidden| hidden.arrived >= readable_since) {
        let search = Search { extent: Extent { trim: extent.deleted, ..extent }, spec, node: replica.node() };
        let last = match search.last_cold_before(readable_since).await {
            // A damaged object must not keep the later ones hidden. Retention then expires the earlier ones again.
            Err(ReadError::Cold(ColdError::Damaged { .. })) if dropped_until <= spec.trimmed_until => None,
            last => last?,
        };
        replica.change_tiered(TierChange::Recall { last }).await?;
        replica.probes().clear();
    }
    let hidden = replica.extent().last_hidden().filter(|hidden| hidden.arrived < readable_since);
    if let Some(last) = hidden.filter(|_| spec.running_grace(now).is_none()) {
        replica.trim(last).await?;
    }
    Ok(())
}

/// Trims what a user or the size limit has dropped. That is committed in the catalog and never taken back, so it needs
/// neither a clock nor a confirmation, and no job holds it.
pub(crate) async fn trim_dropped(replica: &Replica) -> Result<(), SweepError> {
    if let Some(until) = replica.spec().dropped_until
        && !replica.bases().is_used()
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
/// the shard stays for a while, because it has the count that operators have to see. So does a shard with a job's note:
/// only that tells whether records of other shards are already in an object.
pub(crate) fn is_expired(replica: &Replica, now: UnixMillis) -> bool {
    let spec = replica.spec();
    let (has_bases, has_note, last) = replica.state().with(|state| {
        let has_note = state.cursors().iter().any(|(_, cursor)| !cursor.note.text.is_empty());
        (state.bases().is_used(), has_note, state.last())
    });
    let hold_ms = last.filter(|_| has_bases || has_note).and_then(|last| held_for(replica, &spec, last.index));
    let note_ms = if has_note { NOTE_KEPT_MS } else { 0 };
    let cutoff = spec.deletable_until(now).minus_ms(hold_ms.unwrap_or(0) + note_ms);
    replica.state().with(|state| {
        let shows_loss = || state.cursors().all_counts().any(|(_, counts)| counts.expired.is_recent(now));
        (has_bases || state.is_empty()) && state.sealed().is_some_and(|sealed| sealed.at < cutoff) && !shows_loss()
    })
}
