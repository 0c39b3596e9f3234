//! A queue on the stream under load. Its workers die, pause beyond the visibility, extend it, reject records and give them
//! back; one of them restores dead letters. They stop with the load, so that there is something to count at the end.

use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde::{Deserialize, Serialize};
use thalweg_checker::{Census, Hash, Receipt, Settle, Settlement, check_queue};
use thalweg_client::queue::{Queue, ReceivedRecord, Rejection};
use thalweg_client::queues::{QueueCounts, QueueSettings};
use thalweg_client::{Client, GroupStart, SequenceNumber};
use tokio::time::{sleep, timeout};

use super::{client, now_ns, stream};
use crate::world::{Phase, World};

pub(super) const NAME: &str = "crm";
const WAIT: Duration = Duration::from_secs(1);
/// Maximum time in which the queue must be quiet, counted and emptied after the readers have read everything.
const EMPTY_WITHIN: Duration = Duration::from_secs(80);
/// How many records of each kind are in flight while the queue is counted.
const HELD_MAX: usize = 3;
const EMPTYING_AT_ONCE: usize = 16;

/// The queue of a seed.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct QueuePlan {
    /// Number of workers, besides the one for dead letters.
    pub workers: u64,
    /// How long a received record is hidden.
    pub visibility_ms: u64,
    /// After so many receives a record is a dead letter.
    pub max_receives: u32,
    /// Percentage of receives whose records are not simply acknowledged.
    pub faults_percent: u32,
}

impl QueuePlan {
    pub(crate) fn draw(random: &mut StdRng) -> QueuePlan {
        QueuePlan {
            workers: random.random_range(1..=4),
            visibility_ms: [300, 2_000, 8_000][random.random_range(0..3)],
            max_receives: [1, 2, 4][random.random_range(0..3)],
            faults_percent: [3, 15, 50][random.random_range(0..3)],
        }
    }
}

/// Calls the queue, and records what it sees.
struct Worker<'a> {
    world: &'a World,
    queue: Queue,
    is_dead: bool,
}

/// A receipt as the queue and as the checker know it.
type Held = (String, Receipt);

fn tokens(held: &[Held]) -> Vec<String> {
    held.iter().map(|(token, _)| token.clone()).collect()
}

impl<'a> Worker<'a> {
    fn new(world: &'a World, queue: Queue, is_dead: bool) -> Worker<'a> {
        Worker { world, queue: if is_dead { queue.dead_letters() } else { queue }, is_dead }
    }

    /// `None` if the call has failed.
    async fn receive(&self, limit: usize) -> Option<Vec<Held>> {
        let (world, call, is_dead) = (self.world, now_ns(), self.is_dead);
        let received = self.queue.receive(limit, WAIT).await;
        let received = received.map_err(|error| world.trace(format_args!("queue: no receive: {error}"))).ok()?;
        let hold = |received: ReceivedRecord| {
            let [record] = &received.records[..] else { panic!("no record is packed: {received:?}") };
            let number: SequenceNumber = record.sequence_number.parse().expect("a sequence number");
            let (place, hash) = ((number.shard(), number.into()), Hash::of(&record.partition_key, &record.data));
            let receipt = Receipt { place, hash, call, done: now_ns(), count: received.receive_count, is_dead };
            world.trace(format_args!("queue: received {} {receipt:?}", received.receipt));
            world.queue.lock().receipts.push(receipt);
            (received.receipt, receipt)
        };
        Some(received.records.into_iter().map(hold).collect())
    }

    /// Returns whether the call has succeeded for all.
    async fn settle(&self, held: &[Held], what: Settle) -> bool {
        if held.is_empty() {
            return true;
        }
        let failed = match what {
            Settle::Ack => self.queue.ack(tokens(held)).await,
            Settle::GiveBack => self.queue.reject(tokens(held), Rejection::Unhandled { delay: Duration::ZERO }).await,
            Settle::Restore => self.queue.restore(tokens(held)).await,
        };
        self.world.trace(format_args!("queue: {what:?} of {:?}: {failed:?}", tokens(held)));
        self.world.cover(format!("queue {what:?}{}", if self.is_dead { " of dead letters" } else { "" }));
        for (index, (_, receipt)) in (0..).zip(held) {
            // The client repeats calls, so a receipt may be refused because an earlier attempt has succeeded.
            let is_done = failed.as_ref().is_ok_and(|failed| failed.iter().all(|failed| failed.index != index));
            self.world.queue.lock().settlements.push(Settlement {
                receipt: *receipt,
                what,
                done: is_done.then(now_ns),
            });
        }
        failed.is_ok_and(|failed| failed.is_empty())
    }

    async fn reject(&self, held: &[Held], rejection: Rejection) {
        let failed = self.queue.reject(tokens(held), rejection.clone()).await;
        self.world.trace(format_args!("queue: {rejection:?} of {:?}: {failed:?}", tokens(held)));
        self.world.cover("queue Reject");
    }

    /// One receive, and what becomes of its records.
    async fn take_turn(&self, plan: QueuePlan, random: &mut StdRng) {
        let fault = (random.random_range(0..100) < plan.faults_percent).then(|| random.random_range(0..7));
        let patience = if fault == Some(0) { Duration::from_millis(random.random_range(0..100)) } else { 60 * WAIT };
        let received = timeout(patience, self.receive([1, 10, 100, 500][random.random_range(0..4)])).await;
        let Some(mut held) = received.ok().flatten().filter(|held| !held.is_empty()) else { return };
        if fault.is_some() || self.is_dead {
            // The others are acknowledged first, which leaves gaps.
            let (odd, usual): (Vec<_>, Vec<_>) = held.into_iter().partition(|_| random.random());
            self.settle(&usual, Settle::Ack).await;
            held = odd;
        }
        let pause = Duration::from_millis(random.random_range(0..2 * plan.visibility_ms));
        match fault {
            _ if held.is_empty() => {}
            Some(0 | 1) => self.world.cover("queue worker died"),
            Some(2 | 3) => {
                if fault == Some(3) {
                    let _ = self.queue.extend(tokens(&held), pause).await;
                }
                sleep(pause.min(5 * WAIT)).await;
                self.settle(&held, if self.is_dead && random.random() { Settle::Restore } else { Settle::Ack }).await;
            }
            _ if self.is_dead => drop(self.settle(&held, Settle::Restore).await),
            Some(4) => self.reject(&held, Rejection::Failed { reason: "failed".to_owned() }).await,
            Some(5) => self.reject(&held, Rejection::GiveUp { reason: "poison".to_owned() }).await,
            Some(_) => drop(self.settle(&held, Settle::GiveBack).await),
            None => drop(self.settle(&held, Settle::Ack).await),
        }
    }

    /// Acknowledges what it holds, and all that is visible.
    async fn empty(&self, mut held: Vec<Held>) {
        loop {
            while !self.settle(&held, Settle::Ack).await {
                sleep(WAIT).await;
            }
            held = match self.receive(500).await {
                Some(held) if held.is_empty() => return,
                received => received.unwrap_or_default(),
            };
        }
    }
}

/// Creates the queue, and runs its workers until the load ends.
pub async fn work(world: Arc<World>, plan: QueuePlan) {
    let queues = client(&world, 740).queues();
    let settings = QueueSettings { visibility_ms: Some(plan.visibility_ms), max_receives: Some(plan.max_receives) };
    while let Err(error) = queues.create(NAME, &stream(), settings, GroupStart::TrimHorizon).await {
        world.trace(format_args!("app: the queue is not created yet: {error}"));
        sleep(Duration::from_millis(500)).await;
    }
    let workers: Vec<_> = (0..=plan.workers).map(|number| run(&world, plan, number)).collect();
    futures::future::join_all(workers).await;
    world.queue_is_left.send_replace(true);
}

/// Worker 0 takes the dead letters.
async fn run(world: &World, plan: QueuePlan, number: u64) {
    let mut random = StdRng::seed_from_u64(world.plan.seed.wrapping_mul(742) ^ number);
    let worker = Worker::new(world, client(world, 742 + number).queue(NAME), number == 0);
    let pause_ms_max = if worker.is_dead { 6_000 } else { 400 };
    while *world.phase.borrow() == Phase::Load {
        worker.take_turn(plan, &mut random).await;
        sleep(Duration::from_millis(random.random_range(0..pause_ms_max))).await;
    }
}

/// Counts and empties the queue, and reports what the checker finds.
pub async fn finish(world: &World) {
    if world.plan.features.queue.is_none() {
        return;
    }
    let client = client(world, 741);
    if timeout(EMPTY_WITHIN, count_and_empty(world, &client)).await.is_err() {
        let described = client.queues().describe(NAME).await;
        return world.violated("queue liveness", format!("not emptied within {EMPTY_WITHIN:?}: {described:?}"));
    }
    world.report("queue", world.recorder.check(|history| check_queue(history, &world.queue.lock())));
}

async fn count_and_empty(world: &World, client: &Client) {
    let _ = world.queue_is_left.subscribe().wait_for(|is_left| *is_left).await;
    if world.time.was_moved() {
        // Records must not expire after they were counted.
        sleep(world.plan.tuning.retention_interval + WAIT).await;
    }
    while let QueueCounts { in_flight: 1.., .. } | QueueCounts { in_flight_dead_letters: 1.., .. } =
        counts(world, client, NAME).await
    {
        sleep(WAIT).await;
    }
    let queue = client.queue(NAME).visibility(2 * EMPTY_WITHIN);
    let (live, dead) = (Worker::new(world, queue.clone(), false), Worker::new(world, queue, true));
    let held = (live.receive(HELD_MAX).await.unwrap_or_default(), dead.receive(HELD_MAX).await.unwrap_or_default());
    take_census(world, client).await;
    // Records of workers that died come one by one.
    futures::future::join_all((0..EMPTYING_AT_ONCE).map(|_| live.empty(Vec::new()))).await;
    live.empty(held.0).await;
    dead.empty(held.1).await;
    take_census(world, client).await;
}

async fn take_census(world: &World, client: &Client) {
    let counts = counts(world, client, NAME).await;
    let (live, dead) =
        ((counts.visible, counts.in_flight), (counts.visible_dead_letters, counts.in_flight_dead_letters));
    world.queue.lock().censuses.push(Census { at: now_ns(), live, dead });
}

/// The counts of a queue, as soon as they are complete.
pub(super) async fn counts(world: &World, client: &Client, name: &str) -> QueueCounts {
    loop {
        let described = client.queues().describe(name).await;
        world.trace(format_args!("queue: {described:?}"));
        let counts = described.ok().filter(|described| described.unknown_shards.is_empty()).and_then(|all| all.counts);
        match counts {
            Some(counts) if !counts.has_more_visible => return counts,
            _ => sleep(WAIT).await,
        }
    }
}
