//! Records the horizon and the first local index of every replica, and deleted shards. The checker compares them with what
//! the [storage](crate::store) has at each moment.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use thalweg_backup::tiered::ShardKey;
use thalweg_catalog::StreamStatus;
use thalweg_checker::{Report, ShardPart, TierEvent};
use thalweg_shard::Replica;
use thalweg_types::GroupId;

use super::Seen;
use crate::world::World;

/// What has happened to tiered shards in a run.
#[derive(Default)]
pub struct TierHistory {
    events: Mutex<Vec<(u64, TierEvent)>>,
    /// For each shard, the index after its last cut.
    cuts: Mutex<BTreeMap<ShardKey, u64>>,
}

impl TierHistory {
    /// Adds an event at the present time.
    pub(crate) fn record(&self, world: &World, event: TierEvent) {
        self.events.lock().push((world.time.now_ms(), event));
    }

    /// Whether these records have left the log of a replica.
    pub(crate) fn is_cut(&self, part: &ShardPart) -> bool {
        self.cuts.lock().get(&part.shard).is_some_and(|next| *next >= part.indexes.end)
    }

    /// Runs a check on the events so far.
    pub(crate) fn check(&self, check: impl FnOnce(&[(u64, TierEvent)]) -> Report) -> Report {
        check(&self.events.lock())
    }
}

/// What was recorded last.
#[derive(Default)]
pub struct Tiered {
    /// By node and group.
    replicas: BTreeMap<(u64, GroupId), Watched>,
    opened: u64,
    revision: u64,
    /// The shards of that revision, and whether each is closed.
    shards: BTreeMap<ShardKey, bool>,
}

struct Watched {
    replica: Weak<Replica>,
    number: u64,
    cold: Range<u64>,
}

impl Tiered {
    pub(crate) fn check(&mut self, world: &World, seen: &[Seen<'_>]) {
        if world.plan.features.tiering.is_none() {
            return;
        }
        for node in seen {
            for (group, replica) in node.groups.keys().filter_map(|id| Some((*id, node.view.host.replica_of(*id)?))) {
                self.look(world, (node.machine.id.0, group), &replica);
            }
        }
        self.find_removed(world);
    }

    fn look(&mut self, world: &World, at: (u64, GroupId), replica: &Arc<Replica>) {
        let (extent, weak) = (replica.extent(), Arc::downgrade(replica));
        // Hidden records may be recalled, so their objects must stay.
        let kept = extent.kept_first()..extent.local_first();
        let known = self.replicas.get(&at).filter(|known| known.replica.ptr_eq(&weak));
        if known.is_some_and(|known| known.cold == kept) {
            return;
        }
        self.opened += u64::from(known.is_none());
        let number = known.map_or(self.opened, |known| known.number);
        self.replicas.insert(at, Watched { replica: weak, number, cold: kept.clone() });
        let spec = replica.spec();
        let cold = ShardPart { shard: (spec.stream_id, spec.shard), indexes: kept };
        let mut cuts = world.tiered.cuts.lock();
        let next = cuts.entry(cold.shard).or_default();
        if extent.tiered_next() > *next {
            *next = extent.tiered_next();
            world.trace(format_args!("node-{} has cut {cold:?}", at.0));
            world.cover(if extent.is_sealed { "tiering: cut of a closed shard" } else { "tiering: cut" });
        }
        world.tiered.record(world, TierEvent::Applied { replica: number, cold });
    }

    fn find_removed(&mut self, world: &World) {
        let Some(image) = world.newest_image().filter(|image| image.catalog.revision() > self.revision) else { return };
        self.revision = image.catalog.revision();
        let kept = image.catalog.shards().filter(|(stream, _)| stream.status != StreamStatus::Deleting);
        let shards: BTreeMap<ShardKey, bool> =
            kept.map(|(stream, shard)| ((stream.id, shard.id), shard.closed_at().is_some())).collect();
        let cut: BTreeSet<ShardKey> =
            world.tiered.cuts.lock().iter().filter(|cut| *cut.1 > 0).map(|cut| *cut.0).collect();
        for (shard, was_closed) in &self.shards {
            match shards.get(shard) {
                None => world.tiered.record(world, TierEvent::Removed { shard: *shard }),
                Some(true) if !was_closed && cut.contains(shard) => {
                    world.cover("tiering: tiered shard split or merged")
                }
                Some(_) => {}
            }
        }
        self.shards = shards;
    }
}
