//! The shards of one stream, and the routing of hash keys to them.
//!
//! Holds: `route` contains exactly the open shards by rising start key. It is derived, never stored:
//! every change of a shard's state goes through [`Shards::edit`], which updates it. Clones share their
//! equal parts, so a change of one shard costs the same with ten shards and with ten thousand.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use thalweg_types::{HashKey, ShardId};

use crate::Shard;
use crate::changed;

pub(crate) type ById = OrdMap<ShardId, Arc<Shard>>;

/// Shards by id, with a routing table of the open ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "ById", into = "ById")]
pub struct Shards {
    by_id: ById,
    route: OrdSet<(HashKey, ShardId)>,
}

impl From<ById> for Shards {
    fn from(by_id: ById) -> Shards {
        let route = by_id.values().filter(|shard| shard.is_open()).map(|shard| place(shard)).collect();
        Shards { by_id, route }
    }
}

impl From<Shards> for ById {
    fn from(shards: Shards) -> ById {
        shards.by_id
    }
}

/// A shard's entry in the routing table.
fn place(shard: &Shard) -> (HashKey, ShardId) {
    (shard.range.start(), shard.id)
}

impl Shards {
    /// A shard by id, visible or not.
    pub fn get(&self, id: ShardId) -> Option<&Shard> {
        self.by_id.get(&id).map(Arc::as_ref)
    }

    /// All shards by rising id, including those that are still opening.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Shard> {
        self.by_id.values().map(Arc::as_ref)
    }

    /// The shards with an id above `id`, rising.
    pub fn after(&self, id: ShardId) -> impl Iterator<Item = &Shard> {
        use std::ops::Bound::{Excluded, Unbounded};
        self.by_id.range((Excluded(id), Unbounded)).map(|(_, shard)| shard.as_ref())
    }

    /// Number of shards, including those that are still opening.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether there are no shards.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// The open shards by rising start key. Their ranges tile the hash space.
    pub fn open(&self) -> impl DoubleEndedIterator<Item = &Shard> {
        self.route.iter().map(|(_, id)| &*self.by_id[id])
    }

    /// Number of open shards.
    pub fn open_count(&self) -> usize {
        self.route.len()
    }

    /// The open shard for `key`; `None` while the stream is being created.
    pub fn for_key(&self, key: HashKey) -> Option<&Shard> {
        let (_, id) = self.route.get_prev(&(key, ShardId(u32::MAX)))?;
        self.get(*id)
    }

    /// The shards that were added, changed or removed since `before`. The cost depends on their number.
    pub fn changed_since(&self, before: &Shards) -> Vec<ShardId> {
        changed(&before.by_id, &self.by_id).map(|(id, _, _)| *id).collect()
    }

    pub(crate) fn by_id(&self) -> &ById {
        &self.by_id
    }

    /// Adds or replaces the shards in `others`, and removes those in `forgotten`.
    pub(crate) fn with(mut self, others: &ById, forgotten: &[ShardId]) -> Shards {
        self.edit(|by_id| {
            forgotten.iter().for_each(|id| drop(by_id.remove(id)));
            by_id.extend(others.iter().map(|(id, shard)| (*id, shard.clone())));
        });
        self
    }

    /// Changes any number of shards in one step.
    pub(crate) fn edit(&mut self, change: impl FnOnce(&mut ById)) {
        let before = self.by_id.clone();
        change(&mut self.by_id);
        for (_, old, new) in changed(&before, &self.by_id) {
            if let Some(old) = old.filter(|shard| shard.is_open()) {
                self.route.remove(&place(old));
            }
            if let Some(new) = new.filter(|shard| shard.is_open()) {
                self.route.insert(place(new));
            }
        }
    }

    /// Changes one shard, except for its state and range.
    pub(crate) fn replace_hosts(&mut self, id: ShardId, change: impl FnOnce(&mut Shard)) {
        if let Some(shard) = self.by_id.get_mut(&id) {
            change(Arc::make_mut(shard));
        }
    }
}
