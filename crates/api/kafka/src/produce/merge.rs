//! Writes several batches of a round that go to the same shard of a topic as one log entry.
//!
//! Only the ordinary case is merged: each batch directly follows the last one that the connection has sent for its
//! producer, and the partition is still in the same shard. The shard accepts all batches or none. If anything fails, each
//! batch is written separately under the same tag, which finds out its own outcome.
//!
//! Holds: an entry has the batches of one producer for each partition, in their order.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use thalweg_client::internal::append_merged;
use thalweg_memory::Reservation;
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::v1::{AppendMergedRequest, AppendMergedResponse, MergedBatch};
use thalweg_types::{BatchBuilder, ShardId, StreamId};
use tokio::time::Instant;

use super::divide::RECORD_OVERHEAD_BYTES;
use super::round::Lane;
use super::route::Route;
use super::sequence::{Known, Numbered, Start};
use super::{Heard, Incoming, Remembered, Written};
use crate::connection::Session;
use crate::wire::batch::Batch;

/// The estimated size of an entry with several partitions. A consumer of one partition has to read all of it.
const SHARED_BYTES_MAX: usize = 128 * 1024;
/// The batches in an entry with several partitions.
const SHARED_BATCHES_MAX: usize = 256;
/// The estimated size of an entry with one partition.
const LANE_BYTES_MAX: usize = 1024 * 1024;
/// The real size of any entry before compression. It must fit into a gRPC message of 4 MiB.
const ENTRY_BYTES_MAX: usize = 3 * 1024 * 1024;
/// The size of a compressed batch is known only after it is unpacked.
const ASSUMED_COMPRESSION_RATIO: usize = 4;

/// Lanes whose mergeable batches share an entry.
pub(super) struct Group {
    pub(super) lanes: Vec<Lane>,
    /// Set if the entry was sent ahead.
    pub(super) attempt: Option<Attempt>,
}

/// The outcome of the call that appends an entry.
pub(super) type Attempt = Shared<BoxFuture<'static, Result<Arc<Stored>, Failed>>>;

pub(super) struct Stored {
    response: AppendMergedResponse,
    append_time_ms: Option<i64>,
}

#[derive(Clone, Copy)]
pub(super) struct Failed {
    pub(super) perhaps_applied: bool,
}

/// What a lane would add to an entry.
#[derive(Clone, Copy, Debug)]
struct Load {
    shard: (StreamId, ShardId),
    bytes: usize,
    batches: usize,
}

impl Load {
    fn fits(&self) -> bool {
        self.bytes <= SHARED_BYTES_MAX && self.batches <= SHARED_BATCHES_MAX
    }
}

fn estimated_bytes(batch: &Batch) -> usize {
    let ratio = if batch.is_compressed() { ASSUMED_COMPRESSION_RATIO } else { 1 };
    batch.packed_bytes() * ratio + batch.record_count as usize * RECORD_OVERHEAD_BYTES
}

impl Lane {
    fn merged(&self) -> impl Iterator<Item = &Incoming> {
        self.batches[..self.mergeable].iter().map(|(_, incoming)| incoming)
    }

    /// The route of the mergeable batches, if there are any.
    fn route(&self) -> Option<&Route> {
        self.merged().next()?.route.as_ref().ok()
    }

    fn load(&self) -> Option<Load> {
        let route = self.route()?;
        let bytes = self.merged().map(|incoming| estimated_bytes(&incoming.batch)).sum();
        Some(Load { shard: (route.stream.id, route.shard?), bytes, batches: self.mergeable })
    }

    /// How many of the mergeable batches fit into one entry. The first one always does.
    fn fitting(&self) -> usize {
        let mut bytes = 0;
        let fitting = self.merged().take_while(|incoming| {
            bytes += estimated_bytes(&incoming.batch);
            bytes <= LANE_BYTES_MAX
        });
        fitting.count().max(1).min(self.mergeable)
    }

    /// Moves the batches that do not fit into one entry to a lane that follows this one.
    fn split_off_excess(&mut self) -> Option<Lane> {
        self.mergeable = self.fitting();
        let batches = self.batches.split_off(self.mergeable);
        let follows = self.merged().last().map(|incoming| incoming.numbered);
        (!batches.is_empty()).then_some(Lane { mergeable: batches.len(), batches, follows })
    }
}

/// Divides the lanes into groups, with one entry per lane.
pub(super) fn groups(mut lanes: Vec<Lane>) -> Vec<Group> {
    lanes.iter_mut().for_each(|lane| lane.mergeable = lane.fitting());
    group_by_load(lanes, Lane::load).into_iter().map(|lanes| Group { lanes, attempt: None }).collect()
}

/// Divides lanes that are mergeable as a whole. The first wave has the first entry of each partition, and so on.
pub(super) fn waves(mut lanes: Vec<Lane>) -> Vec<Vec<Group>> {
    let mut waves = Vec::new();
    while !lanes.is_empty() {
        let excess = lanes.iter_mut().filter_map(Lane::split_off_excess).collect();
        waves.push(groups(std::mem::replace(&mut lanes, excess)));
    }
    waves
}

/// An item without a load, or with too large a load, forms a group of its own.
fn group_by_load<T>(items: Vec<T>, load_of: impl Fn(&T) -> Option<Load>) -> Vec<Vec<T>> {
    let mut groups: Vec<Vec<T>> = Vec::new();
    // The last group of each shard, with its load.
    let mut last: BTreeMap<(StreamId, ShardId), (usize, Load)> = BTreeMap::new();
    for item in items {
        if let Some(load) = load_of(&item).filter(Load::fits) {
            if let Some((group, total)) = last.get_mut(&load.shard) {
                let sum = Load { bytes: total.bytes + load.bytes, batches: total.batches + load.batches, ..load };
                if sum.fits() {
                    *total = sum;
                    groups[*group].push(item);
                    continue;
                }
            }
            last.insert(load.shard, (groups.len(), load));
        }
        groups.push(vec![item]);
    }
    groups
}

impl Session {
    /// Determines how many of the first batches of a lane may be merged, and gives them their final numbers.
    pub(super) fn find_mergeable(&self, lane: &mut Lane, in_flight: Option<Numbered>) {
        lane.mergeable = 0;
        lane.follows = in_flight;
        let Some((_, first)) = lane.batches.first() else { return };
        let Some(route) = first.route.as_ref().ok().filter(|route| route.shard.is_some()) else { return };
        let producer = first.producer;
        // The batches of a producer without a sequence are numbered already.
        let mut last = None;
        if let Some(id_and_epoch) = first.batch.producer {
            let Some(confirmed) = self.confirm_last(producer, id_and_epoch, route) else { return };
            last = in_flight.or(Some(confirmed));
        }
        for (_, incoming) in &mut lane.batches {
            let bytes = estimated_bytes(&incoming.batch);
            if incoming.producer != producer || incoming.route.is_err() || bytes > ENTRY_BYTES_MAX {
                break;
            }
            if let Some(last) = &mut last {
                if !last.is_followed_by(incoming.batch.first_sequence) {
                    break;
                }
                *last = last.next(incoming.batch.record_count);
                incoming.numbered = *last;
            }
            lane.mergeable += 1;
        }
    }

    /// The last batch of an idempotent producer, if its successor may be written without querying the shards.
    fn confirm_last(&self, producer: u128, id_and_epoch: (i64, i16), route: &Route) -> Option<Numbered> {
        let Remembered { known, heard } = self.producers.get(producer)?;
        let Known::Written(last, shards) = known else { return None };
        let heard = heard.filter(|heard| heard.is_recent() && shards == route.open_shards)?;
        let epochs = &self.front.epochs;
        let admission = epochs
            .admit(&self.shares.tenant, id_and_epoch, route.stream.id, route.partition, Some(heard.admission))
            .ok()?;
        let heard = Some(Heard { at: Instant::now(), admission });
        self.producers.set(producer, Remembered { known, heard });
        Some(last)
    }

    /// Starts the only attempt to write the mergeable batches of a group. It runs in a task of its own, so that it
    /// proceeds and returns its memory while the connection finishes an earlier round.
    pub(super) fn attempt(&self, lanes: &[Lane], deadline: Instant) -> Option<Attempt> {
        let route = lanes.first().and_then(Lane::route).filter(|_| Instant::now() < deadline)?;
        let append_time_ms = self.append_time_ms(&route.stream);
        let (request, memory) = self.merged_request(lanes, route, append_time_ms)?;
        let front = self.front.clone();
        let stream = route.stream.clone();
        let call = tokio::spawn(async move {
            let outcome = append_merged(&front.parts.node.client, &stream.name, request, deadline).await;
            drop(memory);
            outcome.map(|response| Arc::new(Stored { response, append_time_ms })).map_err(|error| {
                tracing::debug!(stream = %stream.name, %error, "writing merged batches separately");
                Failed { perhaps_applied: error.perhaps_applied() }
            })
        });
        Some(call.map(|joined| joined.unwrap_or(Err(Failed { perhaps_applied: true }))).boxed().shared())
    }

    /// Returns `None` if a batch is invalid, or the entry cannot be written now. The separate writes report the reason.
    fn merged_request(
        &self,
        lanes: &[Lane],
        route: &Route,
        append_time_ms: Option<i64>,
    ) -> Option<(AppendMergedRequest, Reservation)> {
        let shard = route.shard?;
        self.front.check_quorum(&route.stream, shard).ok()?;
        let capacity = lanes.iter().filter_map(Lane::load).map(|load| load.bytes).sum();
        let mut builder = BatchBuilder::with_capacity(capacity);
        let mut merged = Vec::new();
        let mut is_compressed = false;
        let batches =
            lanes.iter().flat_map(|lane| lane.merged().map(|incoming| (incoming, lane.follows.map(Numbered::tag))));
        for (Incoming { batch, producer, numbered, route }, follows) in batches {
            let start = Start::new(*numbered);
            let division = route.as_ref().ok()?.division(*producer, &start, append_time_ms);
            division.add_to(&mut builder, batch).ok()?;
            if builder.byte_count() > ENTRY_BYTES_MAX {
                return None;
            }
            let producer_id = producer.to_le_bytes().to_vec().into();
            merged.push(MergedBatch {
                producer_id,
                sequence: numbered.tag(),
                record_count: batch.record_count,
                follows,
            });
            is_compressed |= batch.is_compressed();
        }
        let batch = builder.finish()?;
        let batch = if is_compressed { batch.into_compressed() } else { batch };
        let memory = self.shares.records.try_reserve(batch.bytes().len())?;
        let shard = Some(to_shard_ref(route.stream.id, shard));
        Some((AppendMergedRequest { shard, batch: batch.bytes().clone(), merged }, memory))
    }

    /// Remembers the last batch of each producer, and returns the position of each batch.
    pub(super) fn note_merged(&self, lanes: &[Lane], stored: &Stored) -> Vec<Written> {
        let Stored { ref response, append_time_ms } = *stored;
        let mut written = Vec::new();
        for lane in lanes {
            let Some((route, last)) = lane.route().zip(lane.merged().last()) else { continue };
            let appended = response.partitions.iter().find(|it| it.partition == u32::from(route.partition));
            let log_start = appended.map(|it| crate::read::log_start(&route.stream, route.partition, it.removed_until));
            let mut offset = appended.map(|it| it.first_offset);
            for incoming in lane.merged() {
                written.push(Written { offset, log_start, append_time_ms });
                offset = offset.map(|offset| offset + u64::from(incoming.batch.record_count));
            }
            if last.batch.producer.is_some() {
                let heard = self.producers.get(last.producer).and_then(|remembered| remembered.heard);
                let known = Known::Written(last.numbered, route.open_shards);
                self.producers.set(last.producer, Remembered { known, heard });
            }
        }
        written
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn load(shard: u32, bytes: usize, batches: usize) -> Option<Load> {
        Some(Load { shard: (StreamId(1), ShardId(shard)), bytes, batches })
    }

    #[test]
    fn small_batches_of_many_partitions_need_one_entry_per_shard() {
        let lanes = Vec::from_iter((0..48).map(|partition| load(partition % 3, 1_024, 1)));
        let sizes = Vec::from_iter(group_by_load(lanes, |load| *load).iter().map(Vec::len));
        assert_eq!(sizes, [16, 16, 16]);
    }

    proptest! {
        #[test]
        fn each_lane_is_in_one_group_and_a_shared_entry_is_small_and_of_one_shard(
            lanes in prop::collection::vec(prop::option::of((0u32..3, 1usize..200_000, 1usize..100)), 0..60),
        ) {
            let loads = Vec::from_iter(lanes.iter().map(|lane| lane.and_then(|it| load(it.0, it.1, it.2))));
            let groups = group_by_load(Vec::from_iter(0..loads.len()), |lane: &usize| loads[*lane]);
            let mut all = groups.concat();
            all.sort_unstable();
            prop_assert_eq!(all, Vec::from_iter(0..loads.len()));
            for group in groups.iter().filter(|group| group.len() > 1) {
                let shared = Vec::from_iter(group.iter().map(|lane| loads[*lane].unwrap()));
                prop_assert!(shared.iter().all(|load| load.shard == shared[0].shard));
                prop_assert!(shared.iter().map(|load| load.bytes).sum::<usize>() <= SHARED_BYTES_MAX);
                prop_assert!(shared.iter().map(|load| load.batches).sum::<usize>() <= SHARED_BATCHES_MAX);
            }
        }
    }
}
