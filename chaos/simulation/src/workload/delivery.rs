//! A delivery of the stream under load to the [bucket](crate::bucket). An operator pauses, changes and flushes it.

use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde::{Deserialize, Serialize};
use thalweg_checker::{AnomalyKind, DeliveredObject, Report};
use thalweg_client::GroupStart;
use thalweg_client::deliveries::DeliverySettings;
use tokio::time::{Instant, sleep};

use super::{client, stream};
use crate::generator::one_of;
use crate::plan::Plan;
use crate::world::{Phase, World};

pub(super) const NAME: &str = "archive";
/// Maximum time without a newly delivered record while others are missing. Each generation of shards takes seconds.
const DELIVERED_WITHIN: Duration = Duration::from_secs(60);

/// The delivery of a seed.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeliveryPlan {
    /// How long a record may wait.
    pub every_ms: u64,
    /// Bytes of an object.
    pub size_bytes: u64,
    /// Percentage of uploads that go wrong during the load.
    pub faults_percent: u32,
}

impl DeliveryPlan {
    pub(crate) fn draw(plan: &Plan, random: &mut StdRng) -> DeliveryPlan {
        // With smaller objects, the storage would be too slow for the load.
        let bytes_per_second = u64::from(plan.records_per_second()) * plan.load.record_bytes_max as u64;
        DeliveryPlan {
            every_ms: one_of(random, &[300, 2_000, 10_000]),
            size_bytes: (bytes_per_second * one_of(random, &[2, 6, 100])).max(1024),
            faults_percent: one_of(random, &[0, 10, 40]),
        }
    }
}

/// Creates the delivery, and operates it until the load ends.
pub async fn deliver(world: Arc<World>, plan: DeliveryPlan) {
    let (deliveries, mut random) = (client(&world, 700).deliveries(), StdRng::seed_from_u64(world.plan.seed ^ 700));
    let settings = |folder: u32| DeliverySettings {
        to: format!("s3://lake/{folder}/!{{timestamp:HH-mm}}/"),
        format: "json_lines".to_owned(),
        every_ms: Some(plan.every_ms),
        size_bytes: Some(plan.size_bytes),
        ..DeliverySettings::default()
    };
    while let Err(error) = deliveries.create(NAME, &stream(), settings(0), GroupStart::TrimHorizon).await {
        world.trace(format_args!("app: the delivery is not created yet: {error}"));
        sleep(Duration::from_millis(500)).await;
    }
    while *world.phase.borrow() == Phase::Load {
        sleep(Duration::from_millis(random.random_range(2_000..15_000))).await;
        let done = match random.random_range(0..4) {
            0 => deliveries.pause(NAME, true).await.map(drop),
            1 => deliveries.update(NAME, settings(random.random()), 0).await.map(drop),
            2 => deliveries.flush(NAME).await.map(drop),
            _ => Ok(()),
        };
        world.trace(format_args!("app: the delivery was operated: {done:?}"));
        sleep(Duration::from_millis(random.random_range(0..2_000))).await;
        let _ = deliveries.pause(NAME, false).await;
    }
}

/// Waits until no record is missing in the objects.
pub async fn wait_delivered(world: &World) {
    if world.plan.features.delivery.is_none() {
        return;
    }
    let deliveries = client(world, 701).deliveries();
    let (mut delivered, mut deadline) = (0, Instant::now() + DELIVERED_WITHIN);
    loop {
        let found = report(world);
        if found.figures.records_read > delivered {
            (delivered, deadline) = (found.figures.records_read, Instant::now() + DELIVERED_WITHIN);
        }
        if !found.kinds().contains(&AnomalyKind::Lost) || Instant::now() >= deadline {
            return;
        }
        // A pause whose outcome was unknown may have taken effect after the last resumption.
        let _ = deliveries.pause(NAME, false).await;
        sleep(Duration::from_secs(2)).await;
    }
}

/// Reports what the checker finds in the objects.
pub fn judge(world: &World) {
    if world.plan.features.delivery.is_none() {
        return;
    }
    world.report("objects", report(world));
}

fn report(world: &World) -> Report {
    let objects = world.bucket.objects(world);
    let objects = objects.iter().map(|(name, content)| DeliveredObject::from_json_lines(name, content));
    let objects: Vec<_> =
        objects.filter_map(|read| read.map_err(|line| world.violated("objects", line)).ok()).collect();
    world.recorder.check(|history| thalweg_checker::check_objects(history, &objects))
}
