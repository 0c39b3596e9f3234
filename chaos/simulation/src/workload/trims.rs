//! An operator trims recent records, usually while a node is absent, full or being replaced. Its replicas then continue
//! from snapshots, or trim early.

use std::sync::Arc;
use std::time::Duration;

use thalweg_client::{Client, Position, ReadOptions, StreamName};
use thalweg_types::UnixMillis;
use tokio::time::{Instant, sleep_until};

use super::{client, now_ns, open_shards_of, stream};
use crate::faults::FaultKind;
use crate::world::{Phase, World};

/// Maximum age of the oldest record that a trim keeps.
const KEPT_MS_MAX: u64 = 5_000;

/// Trims the stream under load.
pub(super) async fn operate(world: Arc<World>) {
    let note = |before: UnixMillis| {
        world.recorder.trim_requested(now_ns(), before.0);
        before
    };
    trim_as_planned(&world, &client(&world, 795), &stream(), note).await;
}

/// Trims a stream once for each [`FaultKind::Trim`]. Call it when the load begins. `approve` receives the time of each trim
/// before it is requested, and may lower it.
pub(super) async fn trim_as_planned(
    world: &World,
    client: &Client,
    name: &StreamName,
    approve: impl Fn(UnixMillis) -> UnixMillis,
) {
    let began = Instant::now();
    let mut phase = world.phase.subscribe();
    for event in world.plan.events.iter().filter(|event| event.kind == FaultKind::Trim) {
        let trim = async {
            sleep_until(began + Duration::from_millis(event.at_ms)).await;
            let before = approve(recent_arrival(world, client, name, event.dice).await?);
            client.streams().trim(name, before).await?;
            world.cover("operator: stream trimmed");
            anyhow::Ok(before)
        };
        let trimmed = tokio::select! {
            biased;
            _ = phase.wait_for(|phase| *phase != Phase::Load) => return,
            trimmed = trim => trimmed.map_err(|error| error.to_string()),
        };
        world.trace(format_args!("app: {name} was trimmed: {trimmed:?}"));
    }
}

/// The arrival time of a recent record. Producers write in bursts, and a random time would seldom divide one.
async fn recent_arrival(world: &World, client: &Client, name: &StreamName, dice: u64) -> anyhow::Result<UnixMillis> {
    let open = open_shards_of(client, name).await?;
    anyhow::ensure!(!open.is_empty(), "no shard is open");
    let since = world.time.calendar().minus_ms((dice >> 8) % KEPT_MS_MAX);
    let shard = open[(dice >> 24) as usize % open.len()].id;
    let records = client.read_page(name, shard, Position::AtTime(since), ReadOptions::default()).await?.records;
    Ok(records.get((dice >> 32) as usize % records.len().max(1)).map_or(since, |record| record.arrived))
}
