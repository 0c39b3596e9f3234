//! Decides where a KCL application starts in each shard of the target.
//!
//! The KCL deletes the leases of finished shards, and creates a child's lease only when a parent is finished. So a shard
//! without a lease is finished if a descendant has one, and otherwise has not been started.
//!
//! Holds: every shard of the target gets a lease that names its parents, so the records of a key stay in order.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};
use thalweg_client::ShardDescription;
use thalweg_client::internal::{lease_attributes, split_key};
use thalweg_types::{SequenceNumber, ShardId};

use super::layout::{Shard, Shards};
use super::lineage::States;
use super::record::SourceNumber;

pub(crate) const SHARD_END: &str = "SHARD_END";
pub(crate) const TRIM_HORIZON: &str = "TRIM_HORIZON";

/// An item of a lease table that is a lease, as opposed to the KCL's locks and metrics.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lease<'i> {
    /// `ACCOUNT:STREAM:EPOCH:` if the application reads several streams, and otherwise empty.
    pub(crate) prefix: &'i str,
    pub(crate) shard: ShardId,
    pub(crate) checkpoint: &'i str,
    pub(crate) item: &'i Json,
}

impl Lease<'_> {
    pub(crate) fn of(item: &Json) -> Option<Lease<'_>> {
        let (prefix, shard) = split_key(item["leaseKey"]["S"].as_str()?)?;
        Some(Lease { prefix, shard, checkpoint: item["checkpoint"]["S"].as_str()?, item })
    }

    /// The stream in its key.
    pub(crate) fn stream(&self) -> Option<&str> {
        self.prefix.split(':').nth(1)
    }
}

/// Where the application is in a source shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    Finished,
    /// After all copied records. The source shard was closed after the import was finished, so the target shard may
    /// continue with the records of producers.
    AfterCopy,
    Oldest,
    After(SourceNumber),
    /// At its configured initial position, which the table does not contain.
    Unknown,
}

/// Why leases cannot be translated.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Unfit {
    /// The lease of this shard belongs to another stream.
    OtherStream(ShardId),
    /// The copy has not reached this shard, or its end.
    NotCopied(ShardId),
}

/// Where the application is in each paired shard. If the import `is_finished`, the copy will never reach further.
pub(crate) fn starts(
    leases: &[Lease<'_>],
    source: &Shards,
    states: &States,
    is_finished: bool,
) -> Result<BTreeMap<ShardId, Start>, Unfit> {
    let mut starts = BTreeMap::new();
    for lease in leases {
        let other_stream = Unfit::OtherStream(lease.shard);
        let range = states.get(&lease.shard).map(|state| state.pair.range);
        let Some(range) = range.or(source.get(&lease.shard).map(|shard| shard.range)) else {
            // The shard expired before the import began, unless the source never had it.
            match source.keys().next_back().is_some_and(|last| *last > lease.shard) {
                true => continue,
                false => return Err(other_stream),
            }
        };
        let differs = |name: &str, key: String| lease.item[name]["S"].as_str().is_some_and(|given| given != key);
        if differs("startingHashKey", range.start().to_string()) || differs("endingHashKey", range.end().to_string()) {
            return Err(other_stream);
        }
        let start = match lease.checkpoint {
            SHARD_END if source.get(&lease.shard).is_some_and(|shard| shard.is_open) => return Err(other_stream),
            SHARD_END => Start::Finished,
            TRIM_HORIZON => Start::Oldest,
            "LATEST" | "AT_TIMESTAMP" => Start::Unknown,
            number => Start::After(number.to_owned().try_into().map_err(|_| other_stream)?),
        };
        starts.insert(lease.shard, start);
    }
    if let Some(unpaired) = starts.keys().find(|shard| !is_finished && !states.contains_key(shard)) {
        return Err(Unfit::NotCopied(*unpaired));
    }
    // Parents have lower IDs than their children.
    let mut ancestors = BTreeSet::<ShardId>::new();
    let mut lineage = BTreeMap::from_iter(source.values().map(|shard| (shard.id, &shard.parents)));
    lineage.extend(states.iter().map(|(id, state)| (*id, &state.pair.parents)));
    for (id, parents) in lineage.into_iter().rev() {
        if starts.contains_key(&id) || ancestors.contains(&id) {
            ancestors.extend(parents);
        }
    }
    for (id, state) in states {
        let parents = || state.pair.parents.iter().filter_map(|parent| starts.get(parent));
        let start = match starts.get(id) {
            Some(start) => start.clone(),
            // A child may have its lease while one parent still waits for its own ancestors.
            None if ancestors.contains(id) && parents().all(|start| *start == Start::Finished) => Start::Finished,
            None if parents().all(|start| *start == Start::Unknown) => Start::Unknown,
            None => Start::Oldest,
        };
        if start == Start::Finished && !state.is_done && !is_finished {
            return Err(Unfit::NotCopied(*id));
        }
        starts.insert(*id, start);
    }
    if is_finished {
        let resharded = BTreeSet::from_iter(states.values().flat_map(|state| &state.pair.parents));
        starts.retain(|id, _| states.contains_key(id));
        for (_, start) in starts.iter_mut().filter(|(id, start)| **start == Start::Finished && !resharded.contains(id))
        {
            *start = Start::AfterCopy;
        }
    }
    Ok(starts)
}

/// The lease of a target shard, without an owner.
pub(crate) fn item(prefix: &str, shard: &Shard, children: &[&Shard], checkpoint: &str) -> Json {
    let mut item = json!({ "leaseKey": { "S": format!("{prefix}{}", shard.id) }, "leaseCounter": { "N": "0" } });
    for (name, value) in lease_attributes(prefix, shard.id, shard.range, &shard.parents, checkpoint) {
        item[name] = value;
    }
    if checkpoint == SHARD_END && !children.is_empty() {
        item["childShardIds"] = json!({ "SS": Vec::from_iter(children.iter().map(|child| child.id)) });
    }
    item
}

/// How well leases fit a stream of the cluster.
pub(crate) struct Fit {
    /// The number of checkpoints that are sequence numbers of the stream.
    pub(crate) positions: usize,
    /// The shards with another sequence number, and the open shards that a lease reports as finished.
    pub(crate) foreign: Vec<ShardId>,
}

/// A sequence number contains its shard, and the second in which that shard was created.
pub(crate) fn fit(leases: &[Lease<'_>], shards: &[ShardDescription]) -> Fit {
    let shards: BTreeMap<ShardId, &ShardDescription> = shards.iter().map(|shard| (shard.id, shard)).collect();
    let mut fit = Fit { positions: 0, foreign: Vec::new() };
    for lease in leases {
        let shard = shards.get(&lease.shard);
        let number = lease.checkpoint.parse::<SequenceNumber>().ok().filter(|number| number.shard() == lease.shard);
        if number.zip(shard).is_some_and(|(number, shard)| number.created_secs() == shard.created.secs()) {
            fit.positions += 1;
        } else if SourceNumber::try_from(lease.checkpoint.to_owned()).is_ok()
            || lease.checkpoint == SHARD_END && shard.is_some_and(|shard| shard.is_open())
        {
            fit.foreign.push(lease.shard);
        }
    }
    fit
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_types::HashKey;

    use super::*;
    use crate::rules::layout::Reshard;
    use crate::rules::layout::tests::{apply, created, histories};
    use crate::rules::lineage::tests::imported;
    use crate::rules::record::tests::number;

    fn starts_of(checkpoints: &[(u32, &str)], source: &Shards, states: &States) -> Result<Vec<Start>, Unfit> {
        starts_when(false, checkpoints, source, states)
    }

    fn starts_when(
        is_finished: bool,
        checkpoints: &[(u32, &str)],
        source: &Shards,
        states: &States,
    ) -> Result<Vec<Start>, Unfit> {
        let lease = |(shard, checkpoint): &(u32, &str)| json!({ "leaseKey": { "S": ShardId(*shard) }, "checkpoint": { "S": checkpoint } });
        let items = Vec::from_iter(checkpoints.iter().map(lease));
        let leases = Vec::from_iter(items.iter().filter_map(Lease::of));
        Ok(starts(&leases, source, states, is_finished)?.into_values().collect())
    }

    /// Shard 0 was split into 2 and 3, and then 3 and 1 were merged into 4.
    fn resharded() -> (Shards, States) {
        let mut source = created(2);
        apply(&mut source, Reshard::Split { shard: ShardId(0), at: HashKey(5) });
        apply(&mut source, Reshard::Merge { lower: ShardId(3), upper: ShardId(1) });
        let (_, states) = imported(&source, 0);
        (source, states)
    }

    proptest! {
        #[test]
        fn deleting_the_leases_of_finished_shards_changes_nothing(source in histories(), progress in 0..30u32, kept: u64) {
            let (_, states) = imported(&source, 0);
            let is_finished = |id: &ShardId| states[id].is_done && (id.0 < progress || !source.contains_key(id));
            let mut finished = BTreeSet::new();
            let mut checkpoints = Vec::new();
            let mut expected = Vec::new();
            for (id, state) in &states {
                let is_readable = state.pair.parents.iter().all(|parent| finished.contains(parent));
                if is_readable && is_finished(id) {
                    finished.insert(*id);
                    expected.push(Start::Finished);
                } else if is_readable {
                    checkpoints.push((id.0, "7"));
                    expected.push(Start::After(number(7)));
                } else {
                    expected.push(Start::Oldest);
                }
            }
            // The KCL keeps a finished lease until the shard's children have been started.
            let waits = |id: &ShardId| {
                let is_waiting = |parents: &Vec<ShardId>| parents.iter().any(|parent| !finished.contains(parent));
                states.values().any(|child| child.pair.parents.contains(id) && is_waiting(&child.pair.parents))
            };
            let remaining = finished.iter().filter(|id| waits(id) || kept >> id.0 & 1 == 1);
            checkpoints.extend(remaining.map(|id| (id.0, SHARD_END)));
            prop_assert_eq!(starts_of(&checkpoints, &source, &states), Ok(expected));
        }
    }

    #[test]
    fn a_parent_that_waits_for_its_own_parent_is_not_taken_for_finished() {
        use Start::{After, Finished, Oldest};
        let (source, states) = resharded();
        let starts = starts_of(&[(0, "7"), (1, SHARD_END), (4, TRIM_HORIZON)], &source, &states);
        assert_eq!(starts, Ok(vec![After(number(7)), Finished, Oldest, Oldest, Oldest]));
    }

    #[test]
    fn an_initial_position_is_inherited_until_a_real_checkpoint_joins_it() {
        use Start::{After, Oldest, Unknown};
        let (source, states) = resharded();
        let starts = starts_of(&[(0, "LATEST"), (1, "7")], &source, &states);
        assert_eq!(starts, Ok(vec![Unknown, After(number(7)), Unknown, Unknown, Oldest]));
    }

    #[test]
    fn a_shard_that_was_closed_after_the_finish_continues_after_its_copy() {
        use Start::{After, AfterCopy, Finished};
        let (mut source, states) = resharded();
        apply(&mut source, Reshard::Split { shard: ShardId(4), at: HashKey(9) });
        let leases = [(2, "7"), (5, TRIM_HORIZON), (6, "8"), (4, SHARD_END)];
        for leases in [&leases[..], &leases[..3]] {
            let starts = starts_when(true, leases, &source, &states);
            assert_eq!(starts, Ok(vec![Finished, Finished, After(number(7)), Finished, AfterCopy]));
        }
    }

    #[test]
    fn leases_of_another_stream_and_leases_beyond_the_copy_are_refused() {
        let (source, mut states) = resharded();
        assert_eq!(starts_of(&[(9, "7")], &source, &states), Err(Unfit::OtherStream(ShardId(9))));
        assert_eq!(starts_of(&[(4, SHARD_END)], &source, &states), Err(Unfit::OtherStream(ShardId(4))));
        states.remove(&ShardId(4));
        assert_eq!(starts_of(&[(4, "7")], &source, &states), Err(Unfit::NotCopied(ShardId(4))));
        states.get_mut(&ShardId(1)).unwrap().is_done = false;
        assert_eq!(starts_of(&[(1, SHARD_END)], &source, &states), Err(Unfit::NotCopied(ShardId(1))));
    }
}
