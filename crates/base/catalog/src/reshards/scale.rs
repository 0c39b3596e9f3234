//! Changes the number of open shards by a series of splits and merges.
//!
//! [`layout`] defines the wanted borders between the open shards. A shard that contains wanted borders
//! is split at the middle one. Two adjacent shards with an unwanted border between them are merged once
//! neither contains a wanted one. Each step removes a difference and adds none, so the series ends from
//! any start. Steps on different shards may run at the same time. A [change of partitions](repartition)
//! also replaces each shard.
//!
//! Holds: no child is narrower than a millionth of an equal range. Consumers such as the KCL refuse a
//! shard that owns a single hash key.

mod layout;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use thalweg_types::limits::SHARDS_PER_STREAM_MAX;
use thalweg_types::{HashKey, HashRange, ShardId, StreamName, UnixMillis};

use super::repartition;
use crate::{Catalog, Command, ReshardCause, ReshardKind, Rules, Scaling, Stream, StreamStatus, placement, reshard};

/// Whether the open shards are exactly `target` equal ranges. Only in this case [`Catalog::apply`] ends
/// a scaling by itself, because nodes of all versions have to agree on it.
pub fn is_complete(stream: &Stream, target: u32) -> bool {
    stream.shards.open_count() == target as usize
        && stream.open_shards().map(|shard| shard.range).eq(stream.tile(target))
}

/// Whether a scaling to `target` shards would change nothing.
pub fn is_needless(stream: &Stream, target: u32) -> bool {
    let idle = stream.status == StreamStatus::Active && stream.shards.open_count() == target as usize;
    idle && stream.settings.partitions.is_none() && layout::is_final(&borders(stream))
}

/// The targets that the rules of Kinesis allow: from half to twice the number of open shards.
pub fn service_bounds(open: u32) -> RangeInclusive<u32> {
    open.div_ceil(2)..=open.saturating_mul(2).min(SHARDS_PER_STREAM_MAX)
}

/// The number of shards that a scaling to `target` still has to create: two for each border to add, and
/// one for each border to remove or shard to replace.
pub fn shards_to_come(stream: &Stream, target: u32) -> usize {
    let open: BTreeSet<HashKey> = borders(stream).into_iter().collect();
    let wanted: BTreeSet<HashKey> = wanted(stream, target).into_iter().collect();
    let to_replace = repartition::outdated_shards(stream).count();
    2 * wanted.difference(&open).count() + open.difference(&wanted).count() + to_replace
}

/// The first hash keys of all open shards except the lowest, rising.
fn borders(stream: &Stream) -> Vec<HashKey> {
    stream.open_shards().map(|shard| shard.range.start()).skip(1).collect()
}

/// The final borders of the running scaling, or of a new one.
fn wanted(stream: &Stream, target: u32) -> Vec<HashKey> {
    if let Some(partitions) = stream.pending_layout() {
        return layout::without_slivers(&borders(stream), repartition::borders(partitions, target));
    }
    if let Some(partitions) = stream.partition_layout() {
        return repartition::borders(partitions, target);
    }
    let from = stream.scaling.map_or(stream.shards.open_count() as u32, |scaling| scaling.from);
    layout::wanted(&borders(stream), from, target)
}

/// The steps that may start now, so that at most `running_max` reshards run. After the last step, the
/// end of the scaling. Empty if the stream is not being scaled. `seed` varies the placement of the
/// children.
pub fn next_commands(
    catalog: &Catalog,
    name: &StreamName,
    running_max: usize,
    seed: u64,
    now: UnixMillis,
) -> Vec<Command> {
    let Some(stream) = catalog.stream(name) else { return Vec::new() };
    let Some(Scaling { target, .. }) = stream.scaling else { return Vec::new() };
    if repartition::is_complete(stream) {
        return vec![Command::FinishPartitions { stream: name.clone() }];
    }
    let mut steps = if stream.pending_layout().is_some_and(|layout| repartition::is_aligned(stream, layout)) {
        let due = repartition::outdated_shards(stream).filter(|shard| reshard::can_begin(catalog, stream, shard));
        due.map(|shard| ReshardKind::Replace { shard: shard.id }).collect()
    } else {
        let wanted = wanted(stream, target);
        if stream.reshards.is_empty() && wanted == borders(stream) {
            return vec![Command::EndScaling { stream: name.clone() }];
        }
        next_steps(catalog, stream, &wanted)
    };
    steps.truncate(running_max.saturating_sub(stream.reshards.len()));
    let children = steps.iter().map(ReshardKind::child_count).sum();
    let mut places = placement::place(catalog, children, stream.replication, seed).into_iter();
    let command = |kind: ReshardKind| Command::PlanReshard {
        stream: name.clone(),
        kind,
        cause: ReshardCause::Scaling,
        placement: places.by_ref().take(kind.child_count()).collect(),
        rules: Rules::Free,
        now,
    };
    steps.into_iter().map(command).collect()
}

/// Every possible step towards the wanted borders, without shards of running reshards and without shards
/// that have lost their majority. A reshard of such a shard would be aborted and planned again, and
/// would delay the others.
fn next_steps(catalog: &Catalog, stream: &Stream, wanted: &[HashKey]) -> Vec<ReshardKind> {
    let idle = |id| stream.shards.get(id).is_some_and(|shard| reshard::can_begin(catalog, stream, shard));
    let open: Vec<(ShardId, HashRange)> = stream.open_shards().map(|shard| (shard.id, shard.range)).collect();
    steps(&open, wanted, idle)
}

fn steps(open: &[(ShardId, HashRange)], wanted: &[HashKey], idle: impl Fn(ShardId) -> bool) -> Vec<ReshardKind> {
    let mut steps = Vec::new();
    let mut rest = open;
    while let Some(((shard, range), above)) = rest.split_first() {
        rest = above;
        if !idle(*shard) {
            continue;
        }
        if let Some(at) = middle_border(wanted, range) {
            steps.push(ReshardKind::Split { shard: *shard, at: Some(at) });
        } else if let Some(adjacent) = mergeable(wanted, above).filter(|next| idle(*next)) {
            steps.push(ReshardKind::Merge { shard: *shard, adjacent });
            rest = &above[1..];
        }
    }
    steps
}

/// The middle one of the wanted borders inside a range.
fn middle_border(wanted: &[HashKey], range: &HashRange) -> Option<HashKey> {
    let from = wanted.partition_point(|border| *border <= range.start());
    let to = wanted.partition_point(|border| *border <= range.end());
    wanted[from..to].get((to - from) / 2).copied()
}

/// The next shard above, if there is no wanted border at its start or inside it.
fn mergeable(wanted: &[HashKey], above: &[(ShardId, HashRange)]) -> Option<ShardId> {
    let (id, range) = above.first()?;
    let unwanted = wanted.binary_search(&range.start()).is_err();
    (unwanted && middle_border(wanted, range).is_none()).then_some(*id)
}

#[cfg(test)]
mod scale_test;
