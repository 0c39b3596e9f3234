//! The lineage of shards, and which shards a client gets in a listing.
//!
//! A shard was open in the half-open interval `[opened_at, closed_at)`, and children open at the instant
//! their parents close. So the shards that were open at any one instant tile the hash space, back to the
//! trim horizon.

use std::collections::BTreeSet;

use thalweg_types::{HashKey, ShardId, UnixMillis};

use crate::{Shard, Stream};

/// The shards that a client requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShardFilter {
    /// Open shards.
    AtLatest,
    /// Shards that were open when the oldest readable record was written.
    AtTrimHorizon,
    /// Every shard that may hold readable records.
    FromTrimHorizon,
    /// Shards that were open at an instant; the trim horizon if that is later.
    AtTimestamp(UnixMillis),
    /// Shards that were open at an instant or after it.
    FromTimestamp(UnixMillis),
    /// Shards with a higher id.
    AfterShardId(ShardId),
}

impl Stream {
    /// The shards in a listing, by rising id. `now` determines the trim horizon.
    pub fn list_shards(&self, filter: ShardFilter, now: UnixMillis) -> Vec<&Shard> {
        let horizon = self.trim_horizon(now);
        let wanted = |shard: &&Shard| match filter {
            ShardFilter::AtLatest => shard.is_open(),
            ShardFilter::AtTrimHorizon => shard.was_open_at(horizon),
            ShardFilter::AtTimestamp(time) => shard.was_open_at(time.max(horizon)),
            ShardFilter::FromTrimHorizon => shard.may_have_records_since(horizon),
            ShardFilter::FromTimestamp(time) => shard.was_open_since(time) && shard.may_have_records_since(horizon),
            ShardFilter::AfterShardId(id) => shard.id > id && shard.may_have_records_since(horizon),
        };
        self.visible_shards().filter(wanted).collect()
    }

    /// The visible children of `parent` by rising range: none while it is open, two after a split, one
    /// after a merge.
    pub fn children_of(&self, parent: ShardId) -> Vec<&Shard> {
        let is_child = |shard: &&Shard| shard.is_visible() && shard.parents.contains(&parent);
        let last_key = self.shards.get(parent).map(|parent| parent.range.end());
        let mut children = Vec::new();
        for child in self.shards.after(parent).filter(is_child) {
            children.push(child);
            // Thousands of later shards may follow the last child.
            if last_key.is_some_and(|key| child.range.contains(key)) {
                break;
            }
        }
        children
    }

    /// The shards that clients may see, by rising id.
    pub fn visible_shards(&self) -> impl Iterator<Item = &Shard> {
        self.shards.iter().filter(|shard| shard.is_visible())
    }

    /// The parents of a shard that still exist.
    pub fn parents_of(&self, shard: ShardId) -> Vec<&Shard> {
        let parents = self.visible_shard(shard).map(|shard| shard.parents.as_slice()).unwrap_or_default();
        parents.iter().filter_map(|parent| self.visible_shard(*parent)).collect()
    }

    /// The parents of a shard that a reader has not finished. One that retention has removed counts as finished.
    pub fn unfinished_parents(&self, shard: ShardId, finished: &BTreeSet<ShardId>) -> Vec<ShardId> {
        let parents = self.parents_of(shard).into_iter().map(|parent| parent.id);
        parents.filter(|parent| !finished.contains(parent)).collect()
    }

    /// The shards that a reader may read now, so that the records of a key stay in order.
    pub fn readable_shards(&self, finished: &BTreeSet<ShardId>) -> BTreeSet<ShardId> {
        let is_readable = |id: &ShardId| !finished.contains(id) && self.unfinished_parents(*id, finished).is_empty();
        self.visible_shards().map(|shard| shard.id).filter(is_readable).collect()
    }

    /// The oldest shard that may have taken a record with this key since then, up to the one that takes it now.
    pub fn first_shard_since(&self, key: HashKey, since: UnixMillis) -> Option<&Shard> {
        let mut first = self.shard_for(key)?;
        let parent = |shard: &Shard| {
            let of_key = self.parents_of(shard.id).into_iter().find(|parent| parent.range.contains(key));
            of_key.filter(|parent| parent.closed_at() >= Some(since))
        };
        while let Some(parent) = parent(first) {
            first = parent;
        }
        Some(first)
    }

    /// The shard that has taken the place of a closed one for this key; `None` while it is not open.
    pub fn child_for(&self, closed: ShardId, key: HashKey) -> Option<&Shard> {
        self.children_of(closed).into_iter().find(|child| child.range.contains(key))
    }

    /// Closed shards whose records are all past retention at `now`.
    pub fn expired_shards(&self, now: UnixMillis) -> Vec<ShardId> {
        let horizon = self.trim_horizon(now);
        let expired = |shard: &&Shard| shard.closed_at().is_some_and(|closed| closed <= horizon);
        self.shards.iter().filter(expired).map(|shard| shard.id).collect()
    }
}
