//! Measures the readers of a stream in all its shards.
//!
//! Holds: it takes at most one call for each node, however many shards and readers the stream has, and no shard counts twice.
//! Groups of Kafka take one more call, to their coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use thalweg_catalog::{Catalog, ConsumerGroup, Stream};
use thalweg_proto::readers::reader_counts;
use thalweg_proto::v1::{
    GroupMember, GroupRef, KclPositions, MeasureReadersRequest, MeasureReadersResponse, MemberState, ReaderFacts,
    WorkerWaits,
};
use thalweg_types::ShardId;

use crate::Health;

/// How long another node may take for each [`GROUPS_PER_TIMEOUT`] groups. A topic can have thousands of Kafka groups.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
const GROUPS_PER_TIMEOUT: usize = 1_000;

/// What is measured. Earlier releases ignore applications, so a call has only one of the two kinds.
#[derive(Clone, Copy)]
pub(crate) struct Readers<'a> {
    pub(crate) groups: &'a [&'a ConsumerGroup],
    pub(crate) applications: &'a [KclPositions],
}

impl<'a> Readers<'a> {
    pub(crate) fn groups(groups: &'a [&'a ConsumerGroup]) -> Readers<'a> {
        Readers { groups, applications: &[] }
    }

    fn count(self) -> usize {
        self.groups.len() + self.applications.len()
    }
}

/// What the leaders of a stream's shards have answered.
pub(crate) struct Measured {
    /// For each reader.
    pub(crate) facts: Vec<ReaderFacts>,
    /// The shards whose leaders have not answered.
    pub(crate) missing: BTreeSet<u32>,
}

impl Measured {
    /// Ignores an answer with a shard that is counted already: its leader has just changed.
    fn take(&mut self, answer: MeasureReadersResponse) {
        if answer.readers.len() == self.facts.len() && answer.shards.iter().all(|shard| self.missing.contains(shard)) {
            for shard in &answer.shards {
                self.missing.remove(shard);
            }
            self.facts.iter_mut().zip(answer.readers).for_each(|(sum, facts)| add(sum, facts));
        }
    }
}

impl Health {
    /// Measures these readers. For each, it counts the waiting records in about `counted_bytes` of the stream.
    pub(crate) async fn measure(
        &self,
        catalog: &Catalog,
        stream: &Stream,
        readers: Readers<'_>,
        counted_bytes: usize,
    ) -> Measured {
        let missing: BTreeSet<u32> = stream.visible_shards().map(|shard| shard.id.0).collect();
        let counted_bytes = counted_bytes / missing.len().max(1);
        let to_ref = |group: &&ConsumerGroup| GroupRef { group: group.name.clone(), generation: group.generation };
        let request = MeasureReadersRequest {
            stream_name: stream.name.to_string(),
            groups: readers.groups.iter().map(to_ref).collect(),
            applications: readers.applications.to_vec(),
            counted_bytes: counted_bytes as u32,
        };
        let elsewhere = stream.visible_shards().filter(|shard| !self.shards.leads(stream.id, shard.id));
        let hosts: BTreeSet<_> = elsewhere.flat_map(|shard| shard.hosts()).filter(|host| *host != self.id).collect();
        let timeout = CALL_TIMEOUT * (1 + readers.count() / GROUPS_PER_TIMEOUT) as u32;
        let mut answers = FuturesUnordered::new();
        answers.push(self.measure_led(stream, readers, counted_bytes).map(Ok).boxed());
        for node in hosts.into_iter().filter_map(|host| catalog.node(host)) {
            answers.push(self.node.client.measure_readers(&node.public_address, request.clone(), timeout).boxed());
        }
        let mut measured = Measured { facts: vec![ReaderFacts::default(); readers.count()], missing };
        while !measured.missing.is_empty()
            && let Some(answer) = answers.next().await
        {
            measured.take(answer.unwrap_or_default());
        }
        measured
    }

    /// Measures these readers in the shards that this node leads.
    pub(crate) async fn measure_led(
        &self,
        stream: &Stream,
        readers: Readers<'_>,
        counted_bytes: usize,
    ) -> MeasureReadersResponse {
        let of_adviser = |group: &&ConsumerGroup| self.adviser.members(&stream.name, &group.name).map(of_members);
        let of_groups = readers.groups.iter().map(|group| of_adviser(group).unwrap_or_default()).collect();
        let mut answer = MeasureReadersResponse { shards: Vec::new(), readers: of_groups };
        answer.readers.resize(readers.count(), ReaderFacts::default());
        let open_shards = stream.open_shards().count() as u32;
        let shards: Vec<ShardId> = stream.visible_shards().map(|shard| shard.id).collect();
        'shards: for shard in shards {
            let mut in_shard = Vec::with_capacity(readers.count());
            for group in readers.groups {
                let facts = self.shards.measure(stream.id, shard, group, open_shards, counted_bytes).await;
                let Some(facts) = facts else { continue 'shards };
                in_shard.push(facts);
            }
            for positions in readers.applications {
                let facts = self.measure_application(stream, shard, positions, counted_bytes).await;
                let Some(facts) = facts else { continue 'shards };
                in_shard.push(facts);
            }
            answer.shards.push(shard.0);
            answer.readers.iter_mut().zip(in_shard).for_each(|(sum, facts)| add(sum, facts));
        }
        answer
    }

    /// How many members each group of Kafka among these has. Empty if their coordinator does not answer.
    pub(crate) async fn count_kafka_members(
        &self,
        stream: &Stream,
        groups: &[&ConsumerGroup],
    ) -> BTreeMap<String, u32> {
        let names = Vec::from_iter(groups.iter().filter(|group| group.is_kafka).map(|group| group.name.clone()));
        let members = self.adviser.kafka_members(stream, names.clone()).await.unwrap_or_default();
        names.into_iter().zip(members.iter().map(|members| members.len() as u32)).collect()
    }
}

pub(crate) fn of_members(members: Vec<GroupMember>) -> ReaderFacts {
    let working = || members.iter().filter(|member| member.state() == MemberState::Working);
    let failing = working().find(|member| !member.problem.is_empty());
    ReaderFacts {
        workers: Some(working().count() as u32),
        problem: failing.map(|member| member.problem.clone()).unwrap_or_default(),
        oldest_unacked_ms: working()
            .map(|member| member.stalled_ms.unwrap_or(member.oldest_unacked_ms))
            .max()
            .unwrap_or(0),
        waits: working().filter_map(|member| member.waits.clone()).reduce(longer_waits),
        ..ReaderFacts::default()
    }
}

fn longer_waits(mut one: WorkerWaits, other: WorkerWaits) -> WorkerWaits {
    one.paused_shards.extend(other.paused_shards);
    WorkerWaits {
        batch_wait_ms: one.batch_wait_ms.max(other.batch_wait_ms),
        paused_shards: one.paused_shards,
        paused_lag_ms: one.paused_lag_ms.max(other.paused_lag_ms),
        overdue_ms: one.overdue_ms.max(other.overdue_ms),
    }
}

/// Adds the facts of other shards.
pub(crate) fn add(sum: &mut ReaderFacts, other: ReaderFacts) {
    let earlier = |one: u64, other: u64| if one == 0 || other == 0 { one.max(other) } else { one.min(other) };
    let more = other.waiting.unwrap_or_default();
    let due_ms = other.oldest_due_ms.unwrap_or(more.oldest_arrived_ms);
    if earlier(sum.oldest_due_ms.unwrap_or(0), due_ms) == due_ms {
        sum.oldest_due_ms = Some(due_ms);
        sum.due_shard = other.due_shard;
    }
    sum.has_lost |= other.has_lost;
    let waiting = sum.waiting.get_or_insert_default();
    waiting.records += more.records;
    waiting.bytes += more.bytes;
    waiting.has_more |= more.has_more;
    waiting.oldest_arrived_ms = earlier(waiting.oldest_arrived_ms, more.oldest_arrived_ms);
    sum.oldest_undone_ms = earlier(sum.oldest_undone_ms, other.oldest_undone_ms);
    let mut counts = reader_counts(sum.counts.as_ref());
    counts.add(&reader_counts(other.counts.as_ref()));
    sum.counts = Some((&counts).into());
    sum.records_uncounted += other.records_uncounted;
    sum.in_flight += other.in_flight;
    sum.oldest_held_ms = earlier(sum.oldest_held_ms, other.oldest_held_ms);
    sum.dead_letters += other.dead_letters;
    sum.full_shards += other.full_shards;
    if other.workers.is_some() {
        sum.workers = other.workers;
        sum.oldest_unacked_ms = other.oldest_unacked_ms;
        sum.waits = other.waits;
    }
    if sum.problem.is_empty() {
        sum.problem = other.problem;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_with_two_leaders_counts_once_and_one_without_stays_missing() {
        let answer = |shard, oldest_undone_ms| MeasureReadersResponse {
            shards: vec![shard],
            readers: vec![ReaderFacts { in_flight: 1, oldest_undone_ms, ..ReaderFacts::default() }],
        };
        let mut measured = Measured { facts: vec![ReaderFacts::default()], missing: (0..4).collect() };
        [answer(0, 7), answer(0, 1), answer(1, 0), answer(2, 5)].into_iter().for_each(|answer| measured.take(answer));
        assert_eq!((measured.facts[0].in_flight, measured.facts[0].oldest_undone_ms), (3, 5));
        assert_eq!(measured.missing, [3].into());
    }
}
