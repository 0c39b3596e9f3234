//! Checks the invariants that hold for every catalog at every revision.
//!
//! Tests and simulations check them after each command. A controller may check a snapshot.

use std::collections::BTreeSet;

use thalweg_types::{HashKey, HashRange, NodeId, PartitionLayout, UnixMillis};

use crate::settings::access::ACCESS_KEYS_MAX;
use crate::settings::fan_out::{CONSUMERS_COMMITTED_MAX, check_name};
use crate::settings::stream_settings::{MODE_CHANGES_PER_DAY_MAX, check_policy};
use crate::settings::tags;
use crate::{Catalog, NodeState, Reshard, ReshardPhase, Shard, ShardState, Stream, StreamStatus};

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("catalog is inconsistent: {0}")]
pub struct Broken(String);

type Check = Result<(), Broken>;

fn must(holds: bool, broken: impl FnOnce() -> String) -> Check {
    if holds { Ok(()) } else { Err(Broken(broken())) }
}

impl Catalog {
    /// Checks all invariants that other components rely on.
    pub fn check(&self) -> Check {
        let mut groups = BTreeSet::new();
        for (stream, shard) in self.shards() {
            must(groups.insert(shard.group), || format!("group {} serves two shards", shard.group))?;
            must(shard.group < self.next_group, || format!("group {} is not below the next id", shard.group))?;
            self.check_hosts(stream, shard)?;
        }
        for stream in self.streams() {
            let found = self.stream_by_id(stream.id).is_some_and(|found| found.name == stream.name);
            must(found, || format!("{:?} does not resolve to `{}`", stream.id, stream.name))?;
            // The lease tables of a standby have an id that its source never gives.
            must(stream.id < self.next_stream || stream.name.is_internal(), || {
                format!("{:?} is not below the next id", stream.id)
            })?;
            check_stream(stream)?;
            self.check_states(stream)?;
        }
        for (id, key) in &self.access_keys {
            let good = *id == key.id && key.check().is_ok();
            must(good, || format!("access key `{id}` is invalid"))?;
        }
        let good = self.places.iter().all(|(name, place)| *name == place.name && place.check().is_ok());
        must(good, || "a connection is invalid".to_owned())?;
        let good = self.schemas.iter().all(|(name, schema)| *name == schema.name && schema.check().is_ok());
        must(good, || "a schema is invalid".to_owned())?;
        let good = self.functions.iter().all(|(name, function)| *name == function.name && function.check().is_ok());
        must(good, || "a function is invalid".to_owned())?;
        let good = self.quotas.iter().all(|(name, quota)| *name == quota.name && quota.check().is_ok());
        must(good, || "a quota is invalid".to_owned())?;
        must(self.access_keys.len() <= ACCESS_KEYS_MAX, || format!("{} access keys", self.access_keys.len()))?;
        self.reshards().try_for_each(|reshard| self.check_reshard(reshard))
    }

    fn check_hosts(&self, stream: &Stream, shard: &Shard) -> Check {
        let at = || format!("{} of `{}`", shard.id, stream.name);
        let hosts: Vec<NodeId> = shard.hosts().collect();
        let distinct: BTreeSet<NodeId> = hosts.iter().copied().collect();
        must(!shard.replicas.is_empty(), || format!("{} has no replicas", at()))?;
        must(hosts.len() == distinct.len(), || format!("{} has two replicas on one node: {hosts:?}", at()))?;
        must(shard.previous.is_empty() || !shard.settled, || format!("{} is settled and moving", at()))?;
        let gone = |id: &NodeId| self.node(*id).is_none_or(|node| node.state == NodeState::Removed);
        let kept = stream.status == StreamStatus::Deleting || !hosts.iter().any(gone);
        must(kept, || format!("{} is on a removed node: {hosts:?}", at()))
    }

    /// Checks that shards are Opening or Sealing exactly if they belong to a reshard in that phase.
    fn check_states(&self, stream: &Stream) -> Check {
        if !stream.serves() {
            return Ok(());
        }
        let visible = stream.partition_layout();
        let is_uniform = stream.open_shards().all(|shard| stream.layout_of(shard) == visible);
        must(is_uniform || stream.pending_layout().is_some(), || {
            format!("the open shards of `{}` have different partitions, and no change is running", stream.name)
        })?;
        for shard in stream.shards.iter() {
            let reshard = self.reshard_of(stream, shard.id).and_then(|id| self.reshard(id));
            let child = reshard.is_some_and(|reshard| reshard.children.contains(&shard.id));
            let sealing = !child && reshard.is_some_and(|reshard| reshard.phase == ReshardPhase::Sealing);
            let fits = (shard.state == ShardState::Opening) == child && (shard.state == ShardState::Sealing) == sealing;
            must(fits, || format!("{} of `{}` is {:?} in {reshard:?}", shard.id, stream.name, shard.state))?;
        }
        Ok(())
    }

    fn check_reshard(&self, reshard: &Reshard) -> Check {
        let id = reshard.id;
        must(id < self.next_reshard, || format!("{id} is not below the next id"))?;
        let stream = self.stream(&reshard.stream).filter(|stream| stream.reshards.contains(&id));
        let stream = stream.ok_or_else(|| Broken(format!("{id} belongs to no stream")))?;
        let alone = |shard| self.reshard_of(stream, shard) == Some(id);
        let parents = reshard.parents.iter().all(|shard| alone(*shard));
        must(parents, || format!("a parent of {id} is in two reshards"))?;
        let ranges =
            |ids: &[_]| ids.iter().filter_map(|id| stream.shards.get(*id)).map(|s| s.range).collect::<Vec<_>>();
        let (before, after) = (joined(&ranges(&reshard.parents)), joined(&ranges(&reshard.children)));
        must(before.is_some() && before == after, || format!("children of {id} cover {after:?}, parents {before:?}"))
    }
}

/// Checks everything that concerns one stream alone.
pub(crate) fn check_stream(stream: &Stream) -> Check {
    check_ranges(stream)?;
    check_lineage(stream)?;
    check_partitions(stream)?;
    check_status(stream)?;
    check_stream_settings(stream)
}

/// The union of the ranges, if each starts where the previous one ends.
fn joined(ranges: &[HashRange]) -> Option<HashRange> {
    let (first, rest) = ranges.split_first()?;
    rest.iter().try_fold(*first, |all, next| all.merged_with(next))
}

/// Checks that the open shards tile the hash space.
fn check_ranges(stream: &Stream) -> Check {
    let ranges: Vec<HashRange> = match stream.status {
        StreamStatus::Deleting => return Ok(()),
        StreamStatus::Creating => {
            let mut ranges: Vec<HashRange> = stream.leaves().into_iter().map(|shard| shard.range).collect();
            ranges.sort();
            ranges
        }
        StreamStatus::Active | StreamStatus::Updating => stream.open_shards().map(|shard| shard.range).collect(),
    };
    let tiles = joined(&ranges) == Some(HashRange::FULL);
    must(tiles, || format!("open shards of `{}` do not tile the hash space: {ranges:?}", stream.name))?;
    let routed = |key: HashKey| stream.shard_for(key).is_some_and(|shard| shard.range.contains(key));
    let keys = || ranges.iter().flat_map(|range| [range.start(), range.end()]);
    must(!stream.serves() || keys().all(routed), || {
        format!("`{}` routes a key to a shard that does not own it", stream.name)
    })
}

/// Checks that ids are below the next one, and that children come after their parents.
fn check_lineage(stream: &Stream) -> Check {
    for shard in stream.shards.iter() {
        must(shard.id < stream.next_shard, || format!("{} of `{}` is not below the next id", shard.id, stream.name))?;
        must(shard.created_at.0 % 1000 == 0, || format!("the creation time of {} is not a whole second", shard.id))?;
        for parent in shard.parents.iter().filter_map(|id| stream.shards.get(*id)) {
            let end = parent.ending().unwrap_or(parent.starting());
            let later = !shard.is_visible() || shard.opened_at >= parent.opened_at;
            must(later && shard.id > parent.id && shard.starting() > end, || {
                format!("{} does not lie above its parent {}", shard.id, parent.id)
            })?;
        }
    }
    Ok(())
}

/// Checks that shards consist of whole partitions, and that every open shard has the partitions that clients see.
fn check_partitions(stream: &Stream) -> Check {
    let (visible, finest) = (stream.partition_layout(), stream.finest_layout());
    for shard in stream.shards.iter() {
        let Some(layout) = stream.layout_of(shard) else { continue };
        let is_related = finest.is_none_or(|finest| finest.first == layout.first);
        must(layout.is_valid() && is_related && layout.divides(shard.range), || {
            format!("{} of `{}` does not fit its partitions: {layout:?}", shard.id, stream.name)
        })?;
    }
    let count = |layout: Option<PartitionLayout>| layout.map(|layout| layout.count);
    for shard in stream.open_shards() {
        let is_whole = finest.is_none_or(|finest| finest.divides(shard.range));
        must(is_whole && count(stream.layout_of(shard)) >= count(visible), || {
            format!("{} of `{}` lacks partitions of its topic", shard.id, stream.name)
        })?;
    }
    must(visible.is_none_or(PartitionLayout::is_valid), || format!("`{}` has the partitions {visible:?}", stream.name))
}

/// Checks that settings and consumers are within their bounds.
fn check_stream_settings(stream: &Stream) -> Check {
    let (name, settings) = (&stream.name, &stream.settings);
    settings.check().map_err(|refusal| Broken(format!("settings of `{name}`: {refusal}")))?;
    let rising = |times: &[UnixMillis]| times.is_sorted();
    must(rising(&settings.mode_changes) && settings.mode_changes.len() <= MODE_CHANGES_PER_DAY_MAX, || {
        format!("`{name}` remembers mode changes at {:?}", settings.mode_changes)
    })?;
    must(rising(&stream.scalings), || format!("`{name}` remembers scalings at {:?}", stream.scalings))?;
    must(stream.consumers.len() <= CONSUMERS_COMMITTED_MAX, || format!("`{name}` has too many consumers"))?;
    let none = stream.status != StreamStatus::Deleting || stream.consumers.is_empty();
    must(none, || format!("`{name}` is {} and has consumers", stream.status.as_str()))?;
    for (key, consumer) in &stream.consumers {
        let rules = check_name(key).and_then(|()| tags::check(&consumer.tags));
        let rules = rules.and_then(|()| check_policy(consumer.policy.as_deref()));
        must(*key == consumer.name && rules.is_ok(), || format!("consumer `{key}` of `{name}`: {rules:?}"))?;
    }
    Ok(())
}

fn check_status(stream: &Stream) -> Check {
    let busy =
        !stream.reshards.is_empty() || stream.scaling.is_some() || stream.serves() && stream.encryption.is_changing;
    let fits = match stream.status {
        StreamStatus::Updating => busy,
        StreamStatus::Creating | StreamStatus::Active | StreamStatus::Deleting => !busy,
    };
    must(fits, || {
        format!("`{}` is {} while its reshards are {:?}", stream.name, stream.status.as_str(), stream.reshards)
    })
}
