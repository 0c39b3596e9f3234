//! An operator gives the cluster [storage](crate::store), turns tiering on and off, changes how long records stay local,
//! also in Kafka's streams, trims the stream under load, and fills and deletes other tiered streams.

use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde::{Deserialize, Serialize};
use thalweg_checker::{check_expired_objects, check_tiering};
use thalweg_client::tiering::TieringStorage;
use thalweg_client::{Client, CreateStream, Edit, Record, StreamName, StreamPatch, StreamSettings};
use tokio::time::{Instant, sleep, timeout};

use super::{REPLICATION, client, kafka, now_ns, stream};
use crate::faults::FaultKind;
use crate::world::{Phase, World};

/// The address of the storage.
pub(super) const URL: &str = "s3://cold";
const RETRY: Duration = Duration::from_millis(500);
/// The operator goes on if a step takes longer.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum time in which expired objects must be deleted, after the readers have read everything.
const DELETED_WITHIN: Duration = Duration::from_secs(90);
/// Allows for the steps in which the invariants look at the replicas.
const SEEN_WITHIN_MS: u64 = 100;

/// The tiering of a seed.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TieringPlan {
    /// How long expired objects stay.
    pub delete_after_secs: u64,
    /// The longest time for which records stay local.
    pub keep_local_secs_max: u64,
    /// Whether the operator trims the stream under load.
    pub trims: bool,
    /// Whether the operator's backups are in the same storage, so that they can name tiered objects.
    pub has_backups: bool,
}

impl TieringPlan {
    pub(crate) fn draw(random: &mut StdRng) -> TieringPlan {
        TieringPlan {
            delete_after_secs: [1, 4, 15][random.random_range(0..3)],
            keep_local_secs_max: [1, 5, 20][random.random_range(0..3)],
            trims: random.random_bool(0.6),
            has_backups: random.random_bool(0.6),
        }
    }

    pub(super) fn storage(&self) -> TieringStorage {
        TieringStorage { url: URL.to_owned(), connection: String::new(), delete_after_seconds: self.delete_after_secs }
    }
}

struct Operator<'a> {
    world: &'a World,
    client: Client,
    plan: TieringPlan,
    random: StdRng,
}

/// Turns tiering on, and operates it until the load ends.
pub async fn operate(world: Arc<World>, plan: TieringPlan) {
    let random = StdRng::seed_from_u64(world.plan.seed ^ 780);
    let mut operator = Operator { world: &world, client: client(&world, 780), plan, random };
    while let Err(error) = operator.turn_on().await {
        world.trace(format_args!("app: tiering is not on yet: {error}"));
        sleep(RETRY).await;
    }
    loop {
        sleep(Duration::from_millis(operator.random.random_range(500..8_000))).await;
        if *world.phase.borrow() != Phase::Load {
            return;
        }
        let done = timeout(STEP_TIMEOUT, operator.step()).await.map(|done| done.map_err(|error| error.to_string()));
        world.trace(format_args!("app: tiering was operated: {done:?}"));
        if let Ok(Ok(what)) = done {
            world.cover(format!("tiering: operator has {what}"));
        }
    }
}

impl Operator<'_> {
    async fn turn_on(&mut self) -> anyhow::Result<()> {
        self.client.tiering().set(&self.plan.storage()).await?;
        self.keep_local(true).await
    }

    async fn step(&mut self) -> anyhow::Result<&'static str> {
        match self.random.random_range(0..10) {
            0 => self.keep_local(false).await.map(|()| "turned it off"),
            1..4 => self.keep_local(true).await.map(|()| "set the local time"),
            4..6 if self.plan.trims => self.trim().await.map(|()| "trimmed"),
            _ => self.use_other_stream().await,
        }
    }

    async fn keep_local(&mut self, is_on: bool) -> anyhow::Result<()> {
        let secs = self.random.random_range(1..=self.plan.keep_local_secs_max);
        let keep_local_secs = if is_on { Edit::Set(secs) } else { Edit::Clear };
        let patch = StreamPatch { keep_local_secs, ..StreamPatch::default() };
        for name in [stream()].into_iter().chain(kafka::uncompacted_streams(self.world.plan.features)) {
            self.client.streams().update(&name, &patch).await?;
        }
        Ok(())
    }

    async fn trim(&mut self) -> anyhow::Result<()> {
        let before = self.world.time.calendar().minus_ms(self.random.random_range(4_000..60_000));
        self.world.recorder.trim_requested(now_ns(), before.0);
        self.client.streams().trim(&stream(), before).await?;
        Ok(())
    }

    /// Creates another tiered stream, writes to it, or deletes it.
    async fn use_other_stream(&mut self) -> anyhow::Result<&'static str> {
        let (streams, name): (_, StreamName) = (self.client.streams(), "scratch".parse()?);
        if !streams.exists(&name).await? {
            let settings = StreamSettings { keep_local_secs: Some(1), ..StreamSettings::default() };
            streams
                .create(&name, CreateStream { replication: Some(REPLICATION), settings, ..Default::default() })
                .await?;
        } else if self.random.random_bool(0.4) {
            streams.delete(&name).await?;
            return Ok("deleted a stream");
        }
        self.client.append(&name, vec![Record::new("k", "scratch")]).await?;
        Ok("written to another stream")
    }
}

/// A copy whose move was confirmed has stopped the deletions, or even taken the objects. In that case the original holds
/// its jobs until the operator takes the objects back.
pub async fn reclaim(world: &World, client: &Client) {
    if world.plan.features.tiering.is_none() || !world.plan.has(FaultKind::MovedCluster) {
        return;
    }
    let (tiering, deadline) = (client.tiering(), Instant::now() + STEP_TIMEOUT);
    while Instant::now() < deadline {
        match tiering.claim().await {
            Ok(true) => return world.cover("tiering: operator has claimed the objects"),
            Ok(false) => return,
            Err(_) => sleep(RETRY).await,
        }
    }
}

/// Waits until the objects are deleted that have expired by now.
pub async fn finish(world: &World) {
    if world.plan.features.tiering.is_none() {
        return;
    }
    let (client, deadline) = (client(world, 781), Instant::now() + DELETED_WITHIN);
    let expired_by = world.time.now_ms();
    loop {
        reclaim(world, &client).await;
        let report = world.tiered.check(|events| check_expired_objects(events, expired_by));
        if report.is_clean() {
            return;
        }
        if Instant::now() >= deadline {
            world.trace(format_args!("app: expired objects are left: {:?}", client.tiering().describe().await));
            return world.report("expired objects", report);
        }
        sleep(Duration::from_secs(2)).await;
    }
}

/// Reports what the checker finds in the cuts and the objects.
pub fn judge(world: &World) {
    let Some(plan) = world.plan.features.tiering else { return };
    // One node's clock dates the expiry, and perhaps another one's the deletion.
    let skew_ms =
        world.plan.skew_ms.iter().max().zip(world.plan.skew_ms.iter().min()).map_or(0, |(a, b)| a.abs_diff(*b));
    let has_wrong_clocks = world.time.was_moved() || world.plan.events.iter().any(|event| event.kind.is_of_one_clock());
    let delay_ms = (plan.delete_after_secs * 1_000).saturating_sub(skew_ms + SEEN_WITHIN_MS);
    let delay_ms = if has_wrong_clocks { 0 } else { delay_ms };
    world.report("tiering", world.tiered.check(|events| check_tiering(events, delay_ms)));
}
