//! A record is synced on a majority before a client receives its acknowledgement, and before a client reads it.

use thalweg_types::{SequenceNumber, ShardId};

use crate::workload::stream;
use crate::world::World;

/// Tracks the sizes of the groups. Until a change of replicas is settled, any set since the last settled one may vote.
#[derive(Default)]
pub(crate) struct Voters {
    /// The revision that was noted last.
    revision: u64,
}

impl Voters {
    pub(crate) fn note(&mut self, world: &World) {
        let Some(image) = world.newest_image().filter(|image| image.catalog.revision() != self.revision) else {
            return;
        };
        self.revision = image.catalog.revision();
        let mut fewest_voters = world.fewest_voters.lock();
        for (_, shard) in image.catalog.shards() {
            let wanted = shard.replicas.len();
            let fewest = fewest_voters.entry(shard.group).or_insert(wanted);
            *fewest = if shard.settled { wanted } else { wanted.min(*fewest) };
        }
    }
}

/// Checks an acknowledgement that a client received.
pub fn acknowledged(world: &World, shard: ShardId, at: SequenceNumber) {
    let Some((group, replicas)) = world.group_of(&stream(), shard) else { return };
    let durable = world.durable_on(group, at.raft_index());
    if durable < replicas / 2 + 1 {
        let index = at.raft_index();
        let where_it_is = world.where_is(group);
        let detail =
            format!("{shard}, group {group}, index {index}: synced on {durable} of {replicas} replicas; {where_it_is}");
        return world.violated("durable", detail);
    }
    world.note_committed(group, at.raft_index());
}

/// Checks a record that a client received.
pub fn read(world: &World, shard: ShardId, at: SequenceNumber) {
    let Some((group, replicas)) = world.group_of(&stream(), shard) else { return };
    let (index, majority) = (at.raft_index(), replicas / 2 + 1);
    if world.was_applied(group, index) || world.durable_on(group, index) >= majority {
        return world.note_committed(group, index);
    }
    let durable = world.durable_on(group, index);
    let where_it_is = world.where_is(group);
    let detail = format!(
        "{shard}, group {group}, index {index}: read, and synced on {durable} of {replicas} replicas; {where_it_is}"
    );
    world.violated("uncommitted", detail);
}
