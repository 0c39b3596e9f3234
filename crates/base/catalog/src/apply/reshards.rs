//! Splits, merges and replacements, with one command for each step.
//!
//! Holds: until [`Command::FlipReshard`](crate::Command::FlipReshard) the children are invisible and the
//! parents are open; after it the parents are closed and the children open. There is no state in
//! between, so the ranges tile the hash space at every revision.

use std::sync::Arc;

use thalweg_types::limits::SHARDS_PER_STREAM_MAX;
use thalweg_types::{GroupId, HashKey, HashRange, NodeId, SequenceNumber, ShardId, StreamName, UnixMillis};

use super::streams::whole_second;
use super::{known_shard, wrong_status};
use crate::reshards::repartition;
use crate::{
    Applied, Catalog, Outcome, Refusal, Reshard, ReshardCause, ReshardId, ReshardKind, ReshardPhase, Scaling, Shard,
    ShardLayout, ShardOffsets, ShardState, Stream,
};

impl Catalog {
    pub(super) fn plan_reshard(
        &mut self,
        name: &StreamName,
        kind: &ReshardKind,
        cause: ReshardCause,
        placement: &[Vec<NodeId>],
        now: UnixMillis,
    ) -> Outcome {
        let stream = self.reshardable_stream(name, kind, cause)?;
        let ranges = self.child_ranges(stream, kind, cause)?;
        self.check_placement(placement, ranges.len(), stream.replication)?;
        let id = self.next_reshard;
        let children = match *kind {
            ReshardKind::Replace { shard } if cause != ReshardCause::Scaling => {
                let parent = known_shard(stream, shard)?;
                let offset_gap = self.rollback().filter(|_| !parent.is_sealed_by_recovery).and_then(|it| it.offset_gap);
                successors(stream, &[parent], placement, self.next_group, offset_gap, |_| now)
            }
            ReshardKind::Split { .. } | ReshardKind::Merge { .. } | ReshardKind::Replace { .. } => {
                children(stream, kind, &ranges, placement, self.next_group, now)
            }
        };
        let ids: Vec<ShardId> = children.iter().map(|child| child.id).collect();
        let reshard = Reshard {
            id,
            stream: name.clone(),
            kind: *kind,
            cause,
            parents: kind.parents(),
            children: ids.clone(),
            phase: ReshardPhase::Opening,
            planned_at: now,
        };
        self.next_reshard = ReshardId(id.0 + 1);
        self.next_group = GroupId(self.next_group.0 + children.len() as u64);
        self.reshards.insert(id, reshard);
        let stream = self.stream_mut(name)?;
        stream.next_shard = ShardId(stream.next_shard.0 + children.len() as u32);
        stream.shards.edit(|by_id| by_id.extend(children.into_iter().map(|child| (child.id, Arc::new(child)))));
        stream.reshards.push(id);
        stream.refresh_status();
        Ok(Applied::ReshardPlanned { reshard: id, children: ids })
    }

    /// The stream, if its status and the limits allow this reshard.
    fn reshardable_stream(
        &self,
        name: &StreamName,
        kind: &ReshardKind,
        cause: ReshardCause,
    ) -> Result<&Arc<Stream>, Refusal> {
        if let ReshardCause::OnDemand(_) = cause {
            return self.on_demand_stream(name, kind);
        }
        if cause == ReshardCause::Rollback {
            return self.serving_stream(name);
        }
        if cause == ReshardCause::Scaling {
            let stream = self.serving_stream(name)?;
            // The limits were checked when the scaling started.
            return if stream.scaling.is_some() {
                Ok(stream)
            } else {
                Err(Refusal::NoScaling { stream: name.clone() })
            };
        }
        let stream = self.active_stream(name)?;
        self.check_room_to_split(stream, kind)?;
        Ok(stream)
    }

    /// The stream, if the cluster may reshard it by itself. While a scaling runs, it may not.
    fn on_demand_stream(&self, name: &StreamName, kind: &ReshardKind) -> Result<&Arc<Stream>, Refusal> {
        let stream = self.serving_stream(name)?;
        if !stream.is_on_demand() {
            return Err(wrong_status(stream, "on-demand"));
        }
        if let Some(Scaling { target, .. }) = stream.scaling {
            return Err(Refusal::ScalingRuns { stream: name.clone(), target });
        }
        self.check_room_to_split(stream, kind)?;
        Ok(stream)
    }

    fn check_room_to_split(&self, stream: &Stream, kind: &ReshardKind) -> Result<(), Refusal> {
        if !matches!(kind, ReshardKind::Split { .. }) {
            return Ok(());
        }
        let open = stream.shards.open_count() as u32;
        if open >= SHARDS_PER_STREAM_MAX {
            return Err(Refusal::ShardCount { given: open + 1 });
        }
        self.check_quota(&stream.name, 1)?;
        self.check_shard_limit(1)
    }

    pub(super) fn seal_parents(&mut self, id: ReshardId) -> Outcome {
        let reshard = self.running_reshard(id)?;
        if reshard.phase == ReshardPhase::Sealing {
            return Ok(Applied::Unchanged);
        }
        let reshard = Reshard { phase: ReshardPhase::Sealing, ..reshard.clone() };
        let stream = self.stream_mut(&reshard.stream)?;
        stream.shards.edit(|by_id| {
            for parent in &reshard.parents {
                if let Some(shard) = by_id.get_mut(parent) {
                    Arc::make_mut(shard).state = ShardState::Sealing;
                }
            }
        });
        self.reshards.insert(id, reshard);
        Ok(Applied::Changed)
    }

    pub(super) fn flip_reshard(
        &mut self,
        id: ReshardId,
        endings: &[(ShardId, SequenceNumber)],
        now: UnixMillis,
    ) -> Outcome {
        let reshard = self.running_reshard(id)?.clone();
        if reshard.phase != ReshardPhase::Sealing {
            return Err(Refusal::ReshardNotSealing { reshard: id });
        }
        let stream = self.known_stream(&reshard.stream)?;
        let closed = closed_parents(self, stream, &reshard, endings, now)?;
        let opened_at = closed.iter().filter_map(Shard::closed_at).max().unwrap_or(now);
        let stream = self.stream_mut(&reshard.stream)?;
        stream.shards.edit(|by_id| {
            by_id.extend(closed.into_iter().map(|shard| (shard.id, Arc::new(shard))));
            for child in &reshard.children {
                if let Some(shard) = by_id.get_mut(child) {
                    let shard = Arc::make_mut(shard);
                    (shard.state, shard.opened_at) = (ShardState::Open, opened_at);
                }
            }
        });
        self.end_reshard(&reshard)
    }

    pub(super) fn abort_reshard(&mut self, id: ReshardId) -> Outcome {
        let reshard = self.running_reshard(id)?.clone();
        if reshard.phase == ReshardPhase::Sealing {
            return Err(Refusal::ReshardSealing { reshard: id });
        }
        let stream = self.stream_mut(&reshard.stream)?;
        stream.shards.edit(|by_id| reshard.children.iter().for_each(|child| drop(by_id.remove(child))));
        self.end_reshard(&reshard)
    }

    fn running_reshard(&self, id: ReshardId) -> Result<&Reshard, Refusal> {
        self.reshards.get(&id).ok_or(Refusal::ReshardUnknown { reshard: id })
    }

    fn end_reshard(&mut self, reshard: &Reshard) -> Outcome {
        self.reshards.remove(&reshard.id);
        let stream = self.stream_mut(&reshard.stream)?;
        stream.reshards.retain(|running| *running != reshard.id);
        stream.end_scaling_if_complete();
        stream.refresh_status();
        Ok(Applied::Changed)
    }
}

impl Catalog {
    /// The shard, if it can become a parent.
    fn open_parent<'s>(&self, stream: &'s Stream, id: ShardId) -> Result<&'s Shard, Refusal> {
        let shard = known_shard(stream, id)?;
        let name = || stream.name.clone();
        match shard.state {
            ShardState::Opening => return Err(Refusal::ShardOpening { stream: name(), shard: id }),
            ShardState::Closed { .. } => return Err(Refusal::ShardClosed { stream: name(), shard: id }),
            ShardState::Open | ShardState::Sealing => {}
        }
        match self.reshard_of(stream, id) {
            Some(reshard) => Err(Refusal::ShardBusy { stream: name(), shard: id, reshard }),
            None => Ok(shard),
        }
    }

    /// The shard, if it can be split or merged. The children of a stale shard would reuse offsets.
    fn current_parent<'s>(&self, stream: &'s Stream, id: ShardId) -> Result<&'s Shard, Refusal> {
        let shard = self.open_parent(stream, id)?;
        if self.is_stale(stream, shard) {
            Err(Refusal::ShardStale { stream: stream.name.clone(), shard: id })
        } else {
            Ok(shard)
        }
    }

    /// The ranges of the children, or why these parents cannot be resharded.
    fn child_ranges(
        &self,
        stream: &Stream,
        kind: &ReshardKind,
        cause: ReshardCause,
    ) -> Result<Vec<HashRange>, Refusal> {
        match *kind {
            ReshardKind::Split { shard, at } => {
                let parent = self.current_parent(stream, shard)?;
                let range = parent.range;
                let at = at.unwrap_or_else(|| range.middle());
                let at = match stream.layout_of(parent).or(stream.pending_layout()).filter(|_| range.contains(at)) {
                    Some(layout) => layout.border_near(range, at).ok_or(Refusal::OnePartition { shard })?,
                    None => at,
                };
                let (low, high) = (range.start(), range.end());
                // The rules of Kinesis require at least two keys in each child. Controllers of earlier
                // versions planned steps of scalings that violate this, and such steps are in existing
                // logs.
                let within = at.0 > low.0.saturating_add(1) && at < high;
                let halves = range.split_at(at).filter(|_| within || cause == ReshardCause::Scaling);
                let (lower, upper) = halves.ok_or(Refusal::SplitPoint { shard, at, low, high })?;
                Ok(vec![lower, upper])
            }
            ReshardKind::Merge { shard, adjacent } => {
                let (lower, upper) = (self.current_parent(stream, shard)?, self.current_parent(stream, adjacent)?);
                if stream.layout_of(lower) != stream.layout_of(upper) {
                    return Err(wrong_status(stream, "ACTIVE"));
                }
                let (lower, upper) = (lower.range, upper.range);
                let wanted = HashKey(lower.end().0.wrapping_add(1));
                let merged = lower.merged_with(&upper);
                Ok(vec![merged.ok_or(Refusal::NotAdjacent { shard, adjacent, wanted })?])
            }
            ReshardKind::Replace { shard } if cause == ReshardCause::Scaling => {
                let parent = self.current_parent(stream, shard)?;
                let is_due =
                    |layout| stream.layout_of(parent) != Some(layout) && repartition::is_aligned(stream, layout);
                let needless = || Refusal::ShardNotStale { stream: stream.name.clone(), shard };
                stream.pending_layout().is_some_and(is_due).then(|| vec![parent.range]).ok_or_else(needless)
            }
            ReshardKind::Replace { shard } => {
                let parent = self.open_parent(stream, shard)?;
                let needless = || Refusal::ShardNotStale { stream: stream.name.clone(), shard };
                self.is_stale(stream, parent).then(|| vec![parent.range]).ok_or_else(needless)
            }
        }
    }
}

/// The new shards of a reshard whose parents have all their records. Such a parent is replaced only to change its partitions.
fn children(
    stream: &Stream,
    kind: &ReshardKind,
    ranges: &[HashRange],
    placement: &[Vec<NodeId>],
    first_group: GroupId,
    now: UnixMillis,
) -> Vec<Shard> {
    let parents = kind.parents();
    let parents: Vec<&Shard> = parents.iter().filter_map(|id| stream.shards.get(*id)).collect();
    let places = ranges.iter().zip(placement).zip(new_ids(stream, first_group));
    let mut children = Vec::from_iter(places.map(|((range, members), ids)| child(&parents, *range, members, ids, now)));
    if let (ReshardKind::Replace { .. }, Some(layout)) = (kind, stream.pending_layout()) {
        children.iter_mut().for_each(|child| child.offsets.layout = ShardLayout::Partitioned(layout));
    }
    children
}

/// A new shard in the place of each of `parents`, which may have lost records, with the same range. `at` says when it
/// takes the place.
pub(super) fn successors(
    stream: &Stream,
    parents: &[&Shard],
    placement: &[Vec<NodeId>],
    first_group: GroupId,
    offset_gap: Option<u64>,
    at: impl Fn(&Shard) -> UnixMillis,
) -> Vec<Shard> {
    let places = parents.iter().zip(placement).zip(new_ids(stream, first_group));
    let successors = places.map(|((parent, members), ids)| child(&[parent], parent.range, members, ids, at(parent)));
    let offsets = |shard: &Shard| ShardOffsets::after_loss(stream, shard.offsets.layout, shard.created_at, offset_gap);
    successors.map(|shard| Shard { offsets: offsets(&shard), ..shard }).collect()
}

/// The ids of the next shards of a stream, and of their groups.
fn new_ids(stream: &Stream, first_group: GroupId) -> impl Iterator<Item = (ShardId, GroupId)> {
    (stream.next_shard.0..).map(ShardId).zip((first_group.0..).map(GroupId))
}

/// A new shard in the place of its parents. Its creation time is at least one second after theirs, so that its
/// sequence numbers are above theirs.
fn child(
    parents: &[&Shard],
    range: HashRange,
    members: &[NodeId],
    (id, group): (ShardId, GroupId),
    at: UnixMillis,
) -> Shard {
    let floor = parents.iter().map(|parent| parent.offsets.floor).max().unwrap_or(0);
    let layout = parents.first().map(|parent| parent.offsets.layout).unwrap_or_default();
    let earliest = parents.iter().map(|parent| parent.created_at.0.saturating_add(1000)).max().unwrap_or(0);
    Shard {
        id,
        group,
        range,
        parents: parents.iter().map(|parent| parent.id).collect(),
        state: ShardState::Opening,
        replicas: members.to_vec(),
        previous: Vec::new(),
        settled: true,
        placement: 0,
        recovered_on: None,
        recovery_term: 0,
        is_sealed_by_recovery: false,
        initial_members: members.to_vec(),
        created_at: whole_second(UnixMillis(at.0.max(earliest))),
        opened_at: at,
        offsets: ShardOffsets { floor, layout, ..ShardOffsets::default() },
    }
}

/// The parents in state Closed, if each last sequence number lies between parent and children.
fn closed_parents(
    catalog: &Catalog,
    stream: &Stream,
    reshard: &Reshard,
    endings: &[(ShardId, SequenceNumber)],
    now: UnixMillis,
) -> Result<Vec<Shard>, Refusal> {
    let parents: Vec<&Shard> = reshard.parents.iter().filter_map(|id| stream.shards.get(*id)).collect();
    let at = parents.iter().map(|parent| parent.opened_at).fold(now, UnixMillis::max);
    let above = reshard.children.iter().filter_map(|id| stream.shards.get(*id)).map(Shard::starting).min();
    let close = |parent: &Shard| {
        let given = endings.iter().find(|(id, _)| *id == parent.id).map(|(_, ending)| *ending);
        let fits = |ending: &SequenceNumber| *ending >= parent.starting() && above.is_none_or(|child| *ending < child);
        let refusal = Refusal::ReshardEnding { reshard: reshard.id, shard: parent.id };
        let ending = given.filter(fits).ok_or(refusal)?;
        // Consumers may have checkpoints of records that a rollback or a recovery has lost. Those must be within the shard.
        let is_stale = catalog.is_stale(stream, parent);
        let ending = if is_stale { SequenceNumber::shard_end(parent.created_at, parent.id) } else { ending };
        Ok(Shard { state: ShardState::Closed { ending, at }, ..parent.clone() })
    };
    parents.into_iter().map(close).collect()
}
