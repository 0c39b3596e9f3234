//! Records lost objects in the catalog, and removes them from it when they are repaired or have expired.
//!
//! ```text
//!   sweep: missing, wrong size ──┬─► catalog ─► a problem on every node ─► repaired, expired, or abandoned: a gap
//!   reader: wrong checksum ──────┘
//! ```
//! Holds: a lost object remains a problem across restarts and changes of the leader, until the storage has been checked
//! again. Below feature level 5, only the node that has found it knows of it.

mod abandon;
mod inspect;

use std::time::Duration;

use thalweg_backup::tiered::{ObjectAddress, ShardKey};
use thalweg_catalog::{Catalog, CatalogOperation, FeatureLevel, LostObject, TieredStreamChange, TieringChange};
use thalweg_shard::read::ColdError;
use thalweg_types::StreamId;
use tokio::time::{Instant, sleep, timeout};

pub(crate) use abandon::gaps;
pub(crate) use inspect::{Inspection, damage_of};

use crate::Tiering;
use crate::report::Topic;
use crate::storage::{Storage, TierError};
use crate::sweep::audit::Finding;

const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// How often the recorded objects are checked again.
const RECHECK_INTERVAL_MAX: Duration = Duration::from_secs(15);
/// A check is followed by a rest of this many times its length.
const REST: u32 = 10;
const REST_MAX: Duration = Duration::from_secs(60);

/// The address of a lost object, as errors and problems give it.
pub(crate) fn address(storage: &Storage, stream: StreamId, lost: &LostObject) -> String {
    storage.address(&storage.objects.name_of_file((stream, lost.shard), &lost.name))
}

/// The problem for the first of `count` lost objects.
pub(crate) fn problem(storage: &Storage, stream: StreamId, lost: &LostObject, count: usize) -> String {
    let others = if count > 1 { format!("; {count} objects are missing or damaged in all") } else { String::new() };
    format!("{}{others}", ColdError::Damaged { object: address(storage, stream, lost), what: lost.problem.clone() })
}

/// The generation of the location, unless objects are still being copied there.
pub(crate) fn settled_generation(catalog: &Catalog) -> Option<u32> {
    catalog.tiering().filter(|tiering| tiering.moving_from.is_none()).map(|tiering| tiering.generation)
}

fn recorded(catalog: &Catalog) -> impl Iterator<Item = (StreamId, &LostObject)> {
    catalog.streams().flat_map(|stream| stream.tiering.lost.iter().map(|lost| (stream.id, lost)))
}

/// The entry of the catalog that covers a log index.
fn recorded_at(catalog: &Catalog, (stream, shard): ShardKey, index: u64) -> Option<&LostObject> {
    catalog.stream_by_id(stream)?.tiering.lost.iter().find(|lost| lost.overlaps(shard, &(index..index + 1)))
}

impl Tiering {
    pub(crate) async fn change_stream(&self, id: StreamId, change: TieredStreamChange) -> Result<(), TierError> {
        (self.node.change)(CatalogOperation::ChangeTiering { change: TieringChange::Stream { id, change } }).await?;
        Ok(())
    }

    /// Records what an audit has found. Returns whether the catalog has it.
    pub(crate) async fn record_finding(&self, storage: &Storage, finding: &Finding) -> Result<bool, TierError> {
        let catalog = self.storages.catalog();
        let known = recorded_at(&catalog, finding.shard, finding.lost.next_index - 1);
        if known.is_some_and(|known| known.is_abandoned || known.indexes() == finding.lost.indexes()) {
            return Ok(true);
        }
        let has_space = catalog.stream_by_id(finding.shard.0).is_some_and(|stream| stream.tiering.has_space(false));
        if catalog.feature_level() < FeatureLevel::OWNERSHIP || !has_space {
            return Ok(false);
        }
        let lost = inspect::with_exact_time(storage, finding.clone()).await?;
        self.change_stream(finding.shard.0, TieredStreamChange::Lose(Box::new(lost))).await?;
        Ok(true)
    }

    /// Turns the recorded objects into a problem of this node.
    pub(crate) fn show_recorded(&self) {
        let catalog = self.storages.catalog();
        let lost: Vec<_> = recorded(&catalog).filter(|(_, lost)| !lost.is_abandoned).collect();
        let text = lost.first().map(|(stream, first)| match self.storages.current() {
            Ok(storage) => problem(&storage, *stream, first, lost.len()),
            Err(error) => format!("tiered objects are missing or damaged, and the storage cannot be opened: {error}"),
        });
        self.report.set_problem(Topic::Recorded, text);
        // The catalog takes the place of what a reader has met.
        self.cold.forget_damage_if(|met| recorded_at(&catalog, met.shard, met.last_index).is_some());
    }
}

pub(crate) async fn run(tiering: &Tiering) {
    let show = async {
        let mut catalog = tiering.node.catalog.clone();
        loop {
            tiering.show_recorded();
            if matches!(timeout(LOOK_INTERVAL, catalog.changed()).await, Ok(Err(_))) {
                return;
            }
        }
    };
    tokio::join!(show, check(tiering));
}

async fn check(tiering: &Tiering) {
    let mut rechecked = Instant::now();
    loop {
        sleep(LOOK_INTERVAL).await;
        let catalog = tiering.storages.catalog();
        let Some(settings) = catalog.tiering().filter(|_| catalog.feature_level() >= FeatureLevel::OWNERSHIP) else {
            continue;
        };
        let began = Instant::now();
        let interval = (Duration::from_secs(settings.delete_after_secs) / 4).min(RECHECK_INTERVAL_MAX);
        let mut checked = match tiering.cold.damage() {
            Some(met) if settings.moving_from.is_none() => record_met(tiering, &catalog, &met).await,
            _ => Ok(()),
        };
        if tiering.leads_controller() && recorded(&catalog).next().is_some() && rechecked.elapsed() >= interval {
            checked = checked.and(recheck(tiering, &catalog).await);
            rechecked = Instant::now();
        }
        // The problem stays until a check succeeds.
        if let Err(error) = checked {
            tracing::warn!(%error, "cannot check a lost tiered object; trying again");
            sleep(interval).await;
        }
        sleep((began.elapsed() * REST).min(REST_MAX)).await;
    }
}

/// Checks the object at which a reader of this node has stopped.
async fn record_met(tiering: &Tiering, catalog: &Catalog, met: &ObjectAddress) -> Result<(), TierError> {
    let storage = tiering.storages.current()?;
    let Some(shard) = tiering.survey().await.shards.remove(&met.shard) else { return Ok(()) };
    let inspection = Inspection { tiering, storage: &storage, key: met.shard, shard };
    match inspection.lost_at(met.last_index).await? {
        _ if settled_generation(&tiering.storages.catalog()) != settled_generation(catalog) => {}
        Some(lost) => {
            if !tiering.record_finding(&storage, &Finding { shard: met.shard, lost, following: None }).await? {
                sleep(RECHECK_INTERVAL_MAX).await;
            }
        }
        None => tiering.cold.forget_damage_if(|other| other == met),
    }
    Ok(())
}

/// Updates the entries of the catalog. An abandoned object causes no request to the storage.
async fn recheck(tiering: &Tiering, catalog: &Catalog) -> Result<(), TierError> {
    let storage = tiering.storages.current()?;
    let shards = tiering.survey().await.shards;
    for (stream, lost) in recorded(catalog) {
        let key = (stream, lost.shard);
        let Some(&shard) = shards.get(&key) else { continue };
        if lost.next_index <= shard.horizon {
            tiering
                .change_stream(stream, TieredStreamChange::Expired { shard: lost.shard, horizon: shard.horizon })
                .await?;
        } else if !lost.is_abandoned && lost.next_index <= shard.next_index {
            let change = match (Inspection { tiering, storage: &storage, key, shard }).again(lost).await? {
                Some(found) if (found.indexes(), &found.name) == (lost.indexes(), &lost.name) => continue,
                Some(found) => TieredStreamChange::Lose(Box::new(found)),
                None => TieredStreamChange::Repaired { shard: lost.shard, next_index: lost.next_index },
            };
            tiering.change_stream(stream, change).await?;
        }
    }
    Ok(())
}
