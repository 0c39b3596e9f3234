//! A trigger on the stream under load. An operator pauses and changes it. During the load its receiver is down, hangs,
//! fails as a whole or in part, drops connections, refuses large calls, fails for all records for a while, and always
//! refuses some records.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde::{Deserialize, Serialize};
use thalweg_checker::{AnomalyKind, Call, CalledRecord, Hash, check_calls};
use thalweg_client::triggers::TriggerSettings;
use thalweg_client::{Client, CreateStream, GroupStart, StreamName, UserRecord};
use thalweg_egress::Outgoing;
use thalweg_lanes::Answer;
use thalweg_triggers::{StandIn, TriggerOptions};
use tokio::time::{Instant, sleep};

use super::{LASTING_RETENTION_HOURS, REPLICATION, client, stream};
use crate::elsewhere::Elsewhere;
use crate::machine::Machine;
use crate::plan::Plan;
use crate::world::{Phase, World};

pub(super) const NAME: &str = "mail";
const HOST: &str = "receiver";
pub(super) const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
/// The longest time for which a call hangs.
const HANG_MS_MAX: u64 = 8_000;
/// With every third seed, the receiver fails for all records during the first part of each period.
const OUTAGE_MS: u64 = 12_000;
const OUTAGE_PERIOD_MS: u64 = 50_000;
/// Maximum time in which everything must be called after the readers have read it.
const CALLED_WITHIN: Duration = Duration::from_secs(70);

/// The trigger of a seed.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TriggerPlan {
    /// The memory of a node's triggers.
    pub room_bytes: u64,
    /// The smallest batch size.
    pub batch_size: u32,
    /// Percentage of calls that go wrong during the load.
    pub faults_percent: u32,
    /// One of so many records is always refused during the load.
    pub poison_one_in: u64,
}

impl TriggerPlan {
    pub(crate) fn draw(plan: &Plan, random: &mut StdRng) -> TriggerPlan {
        let records_a_second = plan.records_per_second();
        TriggerPlan {
            room_bytes: [1 << 15, 1 << 18, 1 << 24][random.random_range(0..3)],
            // With smaller batches, the trigger would be too slow for the load.
            batch_size: records_a_second / 2,
            faults_percent: [0, 5, 25][random.random_range(0..3)],
            poison_one_in: u64::from(records_a_second) * [5, 30][random.random_range(0..2)],
        }
    }

    fn settings(&self, random: &mut StdRng) -> TriggerSettings {
        TriggerSettings {
            url: format!("http://{HOST}"),
            batch_size: Some(self.batch_size * [1, 4, 20][random.random_range(0..3)]),
            window_ms: [0, 0, 700][random.random_range(0..3)],
            lanes: Some([1, 1, 3, 10][random.random_range(0..4)]),
            concurrency: Some([2, 32][random.random_range(0..2)]),
            dead_letters: letters_stream().to_string(),
            retries: Some(random.random_range(0..3)),
            halve: random.random(),
            ..TriggerSettings::default()
        }
    }
}

pub(super) fn letters_stream() -> StreamName {
    "letters".parse().expect("a valid name")
}

/// The hosts that nodes may call.
pub(crate) fn outgoing() -> Outgoing {
    Outgoing::new(vec![HOST.parse().expect("a valid host")], Vec::new())
}

/// What one run of a node gives to its triggers.
pub(crate) fn node_options(world: &Arc<World>, machine: &Arc<Machine>) -> TriggerOptions {
    let Some(plan) = world.plan.features.trigger else { return TriggerOptions::default() };
    let random = Mutex::new(StdRng::seed_from_u64(world.plan.seed ^ (machine.id.0 << 32) ^ world.time.now_ms()));
    let receiver: Arc<dyn StandIn> = match world.is_original(machine) {
        true => Arc::new(Receiver { world: world.clone(), plan, random, outage: Mutex::default() }),
        false => Arc::new(Elsewhere::of(world, machine)),
    };
    TriggerOptions { read_ahead_bytes: Some(plan.room_bytes as usize), stand_in: Some(receiver) }
}

/// The receiver, as one node sees it.
struct Receiver {
    world: Arc<World>,
    plan: TriggerPlan,
    random: Mutex<StdRng>,
    /// See [`Call::outage`].
    outage: Mutex<Option<u64>>,
}

fn called(record: &UserRecord) -> CalledRecord {
    let (place, key) = ((record.shard, record.sequence_number.into()), record.partition_key.clone());
    CalledRecord { place, hash: Hash::of(&key, &record.data), key }
}

impl StandIn for Receiver {
    fn call<'a>(&'a self, records: &'a [&'a UserRecord]) -> BoxFuture<'a, Answer> {
        let (answer, millis) = self.answer(records.iter().copied().map(called).collect());
        Box::pin(async move {
            if millis > 0 {
                sleep(Duration::from_millis(millis)).await;
            }
            if let Answer::Done | Answer::FailedAt(1.., _) = answer {
                self.begin();
            }
            answer
        })
    }

    fn begin(&self) {
        *self.outage.lock() = None;
    }
}

impl Receiver {
    /// Notes a call. Returns its answer, and after how many milliseconds the node gets that.
    fn answer(&self, records: Vec<CalledRecord>) -> (Answer, u64) {
        let (world, mut random) = (&*self.world, self.random.lock());
        let is_loaded = *world.phase.borrow() == Phase::Load;
        if is_loaded && world.plan.seed % 3 == 0 && world.time.now_ms() % OUTAGE_PERIOD_MS < OUTAGE_MS {
            world.cover("call in an outage");
            let mut calls = world.calls.lock();
            let outage = Some(*self.outage.lock().get_or_insert(calls.len() as u64));
            calls.push(Call { records, taken: 0, outage });
            return (Answer::Failed("broken".to_owned()), 0);
        }
        let fails = is_loaded && random.random_range(0..100) < self.plan.faults_percent;
        let poison = records.iter().position(|record| is_loaded && record.hash.0 % self.plan.poison_one_in == 0);
        let later = |reason: &str| Answer::Later { reason: reason.to_owned(), pause: Duration::ZERO };
        let (all, some) =
            (poison.unwrap_or(records.len()), random.random_range(0..poison.unwrap_or(records.len()).max(1)));
        let usual_ms = if is_loaded { random.random_range(0..60) } else { 0 };
        let (what, taken, answer, millis) = match (fails.then(|| random.random_range(0..5)), poison) {
            (Some(0), _) => return (later("down"), 0),
            (Some(1), _) => ("lost its answer", all, Answer::Dropped("cut off".to_owned()), usual_ms),
            (Some(4), _) if records.len() > 2 * self.plan.batch_size as usize => {
                ("too large", 0, Answer::TooLarge("too large".to_owned()), usual_ms)
            }
            (Some(2), _) => ("hung", 0, Answer::TimedOut("no answer".to_owned()), random.random_range(0..HANG_MS_MAX)),
            (Some(3), _) => ("failed in part", some, Answer::FailedAt(some, "named".to_owned()), usual_ms),
            (None, None) => ("taken", all, Answer::Done, usual_ms),
            (None, Some(at)) if records[at].hash.0 >> 63 == 0 => {
                ("failed in part", at, Answer::FailedAt(at, "poison".to_owned()), usual_ms)
            }
            (None, Some(at)) if records[at].hash.0 >> 62 == 2 => {
                ("failed", 0, Answer::Invalid("poison".to_owned()), usual_ms)
            }
            _ => ("failed", 0, Answer::Failed("refused".to_owned()), usual_ms),
        };
        world.trace(format_args!("call of {} from {:?}: {what}, {taken} taken", records.len(), records[0].place));
        world.cover(format!("call {what}"));
        world.calls.lock().push(Call { records, taken, outage: None });
        (answer, millis)
    }
}

/// Creates the trigger, and operates it until the load ends.
pub async fn operate(world: Arc<World>, plan: TriggerPlan) {
    let (client, mut random) = (client(&world, 720), StdRng::seed_from_u64(world.plan.seed ^ 720));
    let (triggers, settings) = (client.triggers(), plan.settings(&mut random));
    let (replication, retention_hours) = (Some(REPLICATION), Some(LASTING_RETENTION_HOURS));
    let letters = CreateStream { shard_count: Some(1), replication, retention_hours, ..CreateStream::default() };
    while client.streams().create(&letters_stream(), letters.clone()).await.is_err()
        && client.streams().describe(&letters_stream()).await.is_err()
    {
        sleep(Duration::from_millis(500)).await;
    }
    while let Err(error) = triggers.create(NAME, &stream(), settings.clone(), SECRET, GroupStart::TrimHorizon).await {
        world.trace(format_args!("app: the trigger is not created yet: {error}"));
        sleep(Duration::from_millis(500)).await;
    }
    while *world.phase.borrow() == Phase::Load {
        sleep(Duration::from_millis(random.random_range(5_000..40_000))).await;
        let done = match random.random() {
            true => triggers.pause(NAME, true).await.map(drop),
            false => triggers.update(NAME, plan.settings(&mut random), 0).await.map(drop),
        };
        world.trace(format_args!("app: the trigger was operated: {done:?}"));
        sleep(Duration::from_millis(random.random_range(0..2_000))).await;
        let _ = triggers.pause(NAME, false).await;
    }
}

/// Waits until no record is missing in the calls and the dead letters, and reports what the checker finds in them.
pub async fn finish(world: &World) {
    if world.plan.features.trigger.is_none() {
        return;
    }
    let (client, deadline) = (client(world, 721), Instant::now() + CALLED_WITHIN);
    loop {
        // A pause whose outcome was unknown may have taken effect after the last resumption.
        let _ = client.triggers().pause(NAME, false).await;
        let letters = letters(&client).await.unwrap_or_default();
        let report = world.recorder.check(|history| check_calls(history, &world.calls.lock(), &letters));
        if !report.kinds().contains(&AnomalyKind::Lost) || Instant::now() >= deadline {
            letters.iter().for_each(|_| world.cover("dead letter of the trigger"));
            return world.report("trigger", report);
        }
        sleep(Duration::from_secs(2)).await;
    }
}

pub(super) async fn letters(client: &Client) -> Option<Vec<CalledRecord>> {
    let (mut waiting, mut letters) = (client.dead_letters(&letters_stream()).waiting().await.ok()?, Vec::new());
    while let Some((_, letter)) = waiting.next().await.transpose().ok()? {
        letters.push(called(&letter.record));
    }
    Some(letters)
}
