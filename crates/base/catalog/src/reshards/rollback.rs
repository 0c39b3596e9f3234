//! Replaces all shards after an operator has confirmed that all disks were rolled back to a snapshot.
//!
//! ```text
//!   BeginRollback ──► for each stale shard: a reshard with one child ──► EndRollback
//!   (skips ids)       (seals the log, then flips, as for a split)        (no stale shard is left)
//! ```
//! A shard is *stale* if it existed at `BeginRollback` and is not closed. Its log continues from the snapshot, so it would
//! give the sequence numbers and offsets of lost records to new ones. A consumer whose checkpoint is in the lost part
//! would skip those. The child has an id, a creation time and offsets that the lost history never had.
//!
//! Holds: the whole state is in the catalog, so any leader of the controller continues the work. A stale shard is sealed
//! before its child opens, so no acknowledged record is lost. Splits and merges that are running end first, and their
//! children are stale too. No other split or merge of a stale shard begins.

use serde::{Deserialize, Serialize};
use thalweg_types::{GroupId, UnixMillis};

use crate::{Catalog, Command, ReshardCause, ReshardKind, Rules, Shard, Stream, StreamStatus, placement, reshard};

/// The most reshards that may be running in the cluster for another shard to be replaced.
const RUNNING_MAX: usize = 64;

/// The newest rollback that an operator has confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollback {
    /// The caller's random id, by which a repeated request is recognised.
    pub request: u64,
    /// Shards with a lower group existed when the rollback was confirmed.
    pub first_group: GroupId,
    /// The number of offsets that topics leave unused; `None` for a jump that follows from the clock.
    pub offset_gap: Option<u64>,
    /// Whether all stale shards are closed.
    pub is_complete: bool,
}

impl Catalog {
    /// The newest rollback that an operator has confirmed.
    pub fn rollback(&self) -> Option<&Rollback> {
        self.rollback.as_ref()
    }

    /// The shards that still have to be replaced after a rollback or a [recovery](crate::recovery), with their streams.
    pub fn stale_shards(&self) -> impl Iterator<Item = (&Stream, &Shard)> {
        self.shards().filter(|(stream, shard)| self.is_stale(stream, shard))
    }

    /// Lease tables have no sequence numbers, and a loading stream gets new shards when its restore ends.
    pub(crate) fn is_stale(&self, stream: &Stream, shard: &Shard) -> bool {
        let is_rolled_back = self.running_rollback().is_some_and(|rollback| shard.group < rollback.first_group);
        (is_rolled_back || shard.is_sealed_by_recovery)
            && shard.closed_at().is_none()
            && !stream.name.is_internal()
            && stream.loading.is_none()
            && stream.status != StreamStatus::Deleting
    }

    pub(crate) fn running_rollback(&self) -> Option<&Rollback> {
        self.rollback().filter(|rollback| !rollback.is_complete)
    }
}

/// The replacements that may start now, or the end of the rollback. `seed` varies the placement of the children.
pub fn next_commands(catalog: &Catalog, seed: u64, now: UnixMillis) -> Vec<Command> {
    let Some(rollback) = catalog.running_rollback() else { return Vec::new() };
    if catalog.stale_shards().next().is_none() {
        return vec![Command::EndRollback { request: rollback.request }];
    }
    // Each stream replaces the shards that a recovery has sealed.
    replacements(catalog, catalog.stale_shards().filter(|(_, shard)| !shard.is_sealed_by_recovery), seed, now)
}

/// The commands that begin to replace those of the `stale` shards for which that is possible now.
pub(crate) fn replacements<'c>(
    catalog: &Catalog,
    stale: impl Iterator<Item = (&'c Stream, &'c Shard)>,
    seed: u64,
    now: UnixMillis,
) -> Vec<Command> {
    let can_begin = |(stream, shard): &(&Stream, &Shard)| {
        stream.serves() && shard.is_open() && reshard::is_available(catalog, stream, shard)
    };
    let free = RUNNING_MAX.saturating_sub(catalog.reshards.len());
    let due: Vec<(&Stream, &Shard)> = stale.filter(can_begin).take(free).collect();
    let mut commands = Vec::new();
    // Children that are placed together are spread over the nodes.
    for alike in due.chunk_by(|(one, _), (other, _)| one.replication == other.replication) {
        let replication = alike.first().map_or(1, |(stream, _)| stream.replication);
        let places = placement::place(catalog, alike.len(), replication, seed);
        commands.extend(alike.iter().zip(places).map(|((stream, shard), members)| Command::PlanReshard {
            stream: stream.name.clone(),
            kind: ReshardKind::Replace { shard: shard.id },
            cause: ReshardCause::Rollback,
            placement: vec![members],
            rules: Rules::Free,
            now,
        }));
    }
    commands
}
