//! Estimates the memory and the CPU time of a request before it is decoded, and runs expensive requests apart.
//!
//! The unit is an *entry*: a topic, a partition or a similar element of the request or its answer.
//!
//! Holds: an expensive request never computes on a thread that other tasks wait for. Only a few compute at once, tenants
//! take turns, and a request that waits holds no turn.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::task::Poll;

use kafka_protocol::messages::{ApiKey, MetadataRequest, OffsetFetchRequest};
use thalweg_memory::{BulkWork, Share};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::{block_in_place, yield_now};
use tokio::time::Instant;

use super::Session;
use crate::produce::Round;
use crate::wire::{ENTRIES_MAX, Request};

/// The memory of an entry in the decoded request, in the answer, and in the answer's frame.
const ENTRY_BYTES: usize = 240;
/// A request with at most so many entries needs no reservation.
const FREE_ENTRIES_MAX: usize = 64;
/// So many topics take about a millisecond.
const EXPENSIVE_ENTRIES: usize = 512;
/// The partitions of Produce and Fetch need no authorization of their own, so each costs less than a topic.
const PARTITIONS_PER_ENTRY: usize = 8;
/// A round is expensive from 32,768 records, which take a few milliseconds. The rounds of ordinary producers have fewer.
const RECORDS_PER_ENTRY: usize = 64;
/// The entries that describe the settings of a topic, or the members of a group.
const DESCRIPTION_ENTRIES: usize = 80;
/// The bytes of a short topic name in a subscription.
const SUBSCRIBED_TOPIC_BYTES: usize = 16;
/// For each pair of worker threads, a tenant can run one of the largest requests, or four of the smallest. One of the
/// smallest also fits into the headroom that is left to other tenants.
const TURNS_ENTRIES: usize = ENTRIES_MAX * 4 / 3;
const TURN_ENTRIES_MIN: usize = TURNS_ENTRIES / 6;

/// The entries that a request has in memory, and those that it has to process.
#[derive(Clone, Copy, Default)]
pub(super) struct Cost {
    memory: usize,
    cpu: usize,
}

impl Cost {
    /// That of deriving the keys of a SCRAM login.
    pub(super) const PROOF: Cost = Cost { memory: 0, cpu: EXPENSIVE_ENTRIES };

    pub(super) fn of_partitions(count: usize) -> Cost {
        Cost { memory: count, cpu: count / PARTITIONS_PER_ENTRY }
    }
}

/// The share from which expensive requests reserve while they compute.
pub(crate) fn cpu_turns() -> Share {
    let workers = Handle::try_current().map_or(1, |runtime| runtime.metrics().num_workers());
    Share::new(TURNS_ENTRIES * workers.div_ceil(2))
}

impl Session {
    pub(super) fn cost(&self, request: &Request) -> Cost {
        let listed = request.entries();
        let entries = match request.api.key {
            ApiKey::Fetch => return Cost::of_partitions(listed),
            ApiKey::SaslAuthenticate if self.login.expects_proof() => return Cost::PROOF,
            _ if self.caller().is_err() => listed,
            ApiKey::Metadata if listed < EXPENSIVE_ENTRIES => {
                listed + request.decode::<MetadataRequest>().map_or(0, |request| self.described_partitions(&request))
            }
            ApiKey::DescribeConfigs
            | ApiKey::CreateTopics
            | ApiKey::DescribeGroups
            | ApiKey::ConsumerGroupDescribe
            | ApiKey::DeleteGroups => listed * DESCRIPTION_ENTRIES,
            ApiKey::JoinGroup => listed + request.body_bytes() / SUBSCRIBED_TOPIC_BYTES,
            ApiKey::DescribeLogDirs => {
                listed + self.described_partitions(&MetadataRequest::default().with_topics(None))
            }
            // These search all streams.
            ApiKey::ListGroups => listed + EXPENSIVE_ENTRIES,
            ApiKey::OffsetFetch if listed == 0 => EXPENSIVE_ENTRIES,
            ApiKey::OffsetFetch if listed < EXPENSIVE_ENTRIES => {
                let groups = request.decode::<OffsetFetchRequest>().unwrap_or_default().groups;
                listed + groups.iter().filter(|group| group.topics.is_none()).count() * EXPENSIVE_ENTRIES
            }
            _ => listed,
        };
        Cost { memory: entries.min(ENTRIES_MAX), cpu: entries }
    }

    /// Records work that the size of the current request did not reveal. The next request is expected to be alike.
    pub(crate) fn note_hidden_cost(&self, entries: usize) {
        self.hidden_cost.fetch_max(entries, Ordering::Relaxed);
    }

    /// Records that a round has expanded by so many entries beyond what its size suggested.
    pub(crate) fn note_expansion(&self, entries: usize) {
        self.note_hidden_cost(entries);
        if entries >= EXPENSIVE_ENTRIES {
            self.shares.unpacking.raise(Instant::now());
        }
    }

    /// Where the batches of a round are converted, given the runner that its lists have earned it.
    pub(super) fn runner_to_convert(&mut self, round: &Round, usual: Runner) -> Runner {
        if self.is_apart {
            return usual;
        }
        let may_expand = round.has_compressed_batch() && self.shares.unpacking.is_raised(Instant::now());
        let entries = round.record_count() / RECORDS_PER_ENTRY;
        let runner = self.runner(if may_expand { entries.max(EXPENSIVE_ENTRIES) } else { entries });
        self.is_apart = matches!(runner, Runner::Apart { .. });
        runner
    }

    /// Reserves the memory for [`Session::admit`] if it is free now.
    pub(super) fn try_reserve(&mut self, cost: Cost) -> bool {
        if cost.memory <= FREE_ENTRIES_MAX {
            return true;
        }
        self.held.message = self.shares.messages.try_reserve(cost.memory * ENTRY_BYTES);
        self.held.message.is_some()
    }

    /// Reserves the memory of a request, and decides where it runs.
    pub(super) async fn admit(&mut self, cost: Cost) -> Runner {
        if cost.memory > FREE_ENTRIES_MAX && self.held.message.is_none() {
            self.held.message = Some(self.shares.messages.reserve(cost.memory * ENTRY_BYTES).await);
        }
        let entries = cost.cpu.max(std::mem::take(self.hidden_cost.get_mut()));
        if entries > FREE_ENTRIES_MAX {
            // Otherwise a client could send many of these requests at once, and keep the thread for all of them.
            yield_now().await;
        }
        let runner = self.runner(entries);
        self.is_apart = matches!(runner, Runner::Apart { .. });
        runner
    }

    /// Runs a computation whose size only the handler knows. It takes a turn of its own if the request has none.
    pub(crate) async fn compute<T>(&self, entries: usize, work: impl FnOnce() -> T) -> T {
        let runner = if self.is_apart { Runner::Inline } else { self.runner(entries) };
        runner.run(async { work() }).await
    }

    /// `None` if the request runs apart. It queues for its tenant's turn after each yield, and would keep other readers waiting.
    pub(crate) fn bulk_work(&self) -> Option<BulkWork> {
        (!self.is_apart).then(|| self.front.parts.memory.bulk_work())
    }

    fn runner(&self, entries: usize) -> Runner {
        // A runtime with one thread, as in the simulation, has no other thread to which it could move its tasks.
        if entries < EXPENSIVE_ENTRIES || Handle::current().runtime_flavor() != RuntimeFlavor::MultiThread {
            return Runner::Inline;
        }
        Runner::Apart { turns: self.shares.cpu.clone(), entries: entries.clamp(TURN_ENTRIES_MIN, ENTRIES_MAX) }
    }
}

/// Where a request computes.
#[derive(Clone)]
pub(super) enum Runner {
    Inline,
    Apart { turns: Share, entries: usize },
}

impl Runner {
    pub(super) async fn run<T>(self, request: impl Future<Output = T>) -> T {
        let mut request = pin!(request);
        let Runner::Apart { turns, entries } = self else { return request.await };
        loop {
            let turn = turns.reserve(entries).await;
            let step = poll_fn(|context| Poll::Ready(block_in_place(|| request.as_mut().poll(context)))).await;
            if let Poll::Ready(output) = step {
                return output;
            }
            drop(turn);
            // The request has registered the task's waker.
            futures::pending!();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn the_largest_request_blocks_neither_the_only_worker_nor_the_turn_of_another_tenant() {
        let turns = cpu_turns();
        let runner = |tenant, entries| Runner::Apart { turns: turns.for_tenant(tenant), entries };
        let (start, started) = oneshot::channel();
        let (finish, finished) = mpsc::channel();
        let largest = tokio::spawn(runner("a", ENTRIES_MAX).run(async move {
            yield_now().await;
            start.send(()).unwrap();
            finished.recv_timeout(Duration::from_secs(60))
        }));
        started.await.unwrap();
        tokio::spawn(runner("b", TURN_ENTRIES_MIN).run(async move { finish.send(()) })).await.unwrap().unwrap();
        assert_eq!((largest.await.unwrap(), turns.used_bytes()), (Ok(()), 0));
    }
}
