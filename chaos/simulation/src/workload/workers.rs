//! A consumer group on the stream under load. Its workers leave, are cut off, come back, and are slow.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use thalweg_checker::Position;
use thalweg_client::{ConsumedRecord, GroupStart, ShardId};
use tokio::time::{Instant, sleep, sleep_until};

use super::{client, stream};
use crate::world::{Phase, World};

const GROUP: &str = "workers";
/// Maximum time in which the group must have handled everything after the faults and the load.
const HANDLED_WITHIN: Duration = Duration::from_secs(60);

/// What all workers have handled.
#[derive(Default)]
pub struct Handling(Mutex<Handled>);

#[derive(Default)]
struct Handled {
    seen: BTreeSet<(ShardId, Position)>,
    /// For each key, the newest record that was handled, and the highest token.
    newest: BTreeMap<String, (Position, u64)>,
    /// What a store has that refuses lower tokens than it has seen.
    stored: BTreeSet<(ShardId, Position)>,
}

impl Handling {
    /// Notes that a record is handled. Returns what is wrong with its order.
    fn note(&self, record: &ConsumedRecord, token: u64) -> Option<String> {
        let mut handled = self.0.lock();
        let (place, key) = ((record.shard, Position::from(record.sequence_number)), &record.partition_key);
        let is_first = handled.seen.insert(place);
        let (newest, highest) = handled.newest.entry(key.clone()).or_insert((place.1, token));
        let overtakes = is_first && place.1 < *newest;
        let wrong = overtakes.then(|| format!("{key}: {place:?} was first handled after {newest:?}"));
        *newest = place.1.max(*newest);
        if token >= *highest {
            *highest = token;
            handled.stored.insert(place);
        }
        wrong
    }
}

/// Creates the group, and runs its workers.
pub async fn work(world: Arc<World>) {
    let admin = client(&world, 500);
    while let Err(error) = admin.groups().create(&stream(), GROUP, GroupStart::TrimHorizon).await {
        world.trace(format_args!("app: the group is not created yet: {error}"));
        sleep(Duration::from_millis(500)).await;
    }
    for number in 0..world.plan.features.workers {
        tokio::spawn(run(world.clone(), number));
    }
}

async fn run(world: Arc<World>, number: u32) {
    let mut random = StdRng::seed_from_u64(world.plan.seed.wrapping_add(500 + u64::from(number)));
    let client = client(&world, 501 + u64::from(number));
    loop {
        let mut worker = client.consumer(&stream()).group(GROUP).member(format!("worker-{number}")).start();
        let ends = Instant::now() + Duration::from_millis(random.random_range(2_000..60_000));
        let pause_ms = if random.random_bool(0.3) { random.random_range(1..200) } else { 0 };
        loop {
            let is_loaded = *world.phase.borrow() == Phase::Load;
            let next = tokio::select! {
                next = worker.next() => next,
                () = sleep_until(ends), if is_loaded => break,
            };
            let batch = match next {
                Some(Ok(batch)) => batch,
                Some(Err(error)) => {
                    world.trace(format_args!("worker {number}: {error}"));
                    break;
                }
                None => break,
            };
            for record in &batch.records {
                if let Some(wrong) = world.handling.note(record, batch.token) {
                    world.violated("group order", wrong);
                }
            }
            if is_loaded && pause_ms > 0 {
                sleep(Duration::from_millis(pause_ms)).await;
            }
            worker.done(&batch);
            world.cover("worker handled a batch");
        }
        if random.random_bool(0.5) {
            worker.leave().await;
            world.cover("worker left");
        } else {
            drop(worker);
            world.cover("worker cut off");
        }
        sleep(Duration::from_millis(random.random_range(0..3_000))).await;
    }
}

/// Waits until the group has handled every acknowledged record that still exists.
pub async fn wait_handled(world: &World) {
    if world.plan.features.workers == 0 {
        return;
    }
    let deadline = Instant::now() + HANDLED_WITHIN;
    let missing = || world.recorder.first_missing(&world.handling.0.lock().stored);
    while let Some((shard, position)) = missing() {
        if Instant::now() >= deadline {
            let was_seen = world.handling.0.lock().seen.contains(&(shard, position));
            let how = if was_seen { " with a token that a store accepts" } else { "" };
            let text = format!("the group has not handled {shard} {position:?}{how} within {HANDLED_WITHIN:?}");
            return world.violated("group liveness", text);
        }
        sleep(Duration::from_millis(500)).await;
    }
}
