//! The controller's leader lists all objects regularly: it reports those that are missing, and deletes those that have expired.
//!
//! ```text
//!   horizons of the shards ─┬─► a note in the storage ── delete_after ──► delete what both that note and the shards allow,
//!   listing ────────────────┴─► audit                                      and no backup names
//! ```
//! The delay lets readers and backups end, and gives an operator the time to notice a mistake. The notes are in the storage,
//! so that no restart and no change of the leader begins the delay again.

pub(crate) mod audit;
mod horizons;

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryStreamExt};
use thalweg_backup::tiered::{Listed, Named, ShardKey, named_by_backups};
use thalweg_proto::v1::TieredShard;
use thalweg_types::UnixMillis;
use tokio::time::{Instant, sleep};

use crate::Tiering;
use crate::claim;
use crate::report::Topic;
use crate::storage::{Storage, TierError};
use audit::Audit;
use horizons::Horizons;

const LOOK_INTERVAL: Duration = Duration::from_secs(1);
const SWEEP_INTERVAL_MAX: Duration = Duration::from_secs(3_600);
/// After a sweep that has failed or found damage, so that the problem ends soon after its cause.
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// A sweep is followed by a rest of this many times its length.
const REST: u32 = 10;
const DELETIONS_MAX: usize = 16;
/// The folder of the notes, which are named by their times.
const NOTES: &str = "horizons";

pub(crate) async fn run(tiering: &Tiering) {
    let mut swept = None::<(Instant, Duration)>;
    loop {
        sleep(LOOK_INTERVAL).await;
        let catalog = tiering.storages.catalog();
        let Some(settings) = catalog.tiering().filter(|it| it.claim.is_used() && tiering.leads_controller()) else {
            swept = None;
            [Topic::Deletions, Topic::Listing].into_iter().for_each(|topic| tiering.report.set_problem(topic, None));
            continue;
        };
        let delay = Duration::from_secs(settings.delete_after_secs);
        let has_problem = tiering.report.has_damage() || tiering.report.are_deletions_stopped();
        let interval = (delay / 4).min(if has_problem { RETRY_INTERVAL_MAX } else { SWEEP_INTERVAL_MAX });
        // Storage that hangs makes a sweep long, too.
        let rest_max = delay.clamp(RETRY_INTERVAL_MAX, SWEEP_INTERVAL_MAX);
        if swept.is_some_and(|(at, took)| at.elapsed() < interval.max((took * REST).min(rest_max))) {
            continue;
        }
        let began = Instant::now();
        let problem = match sweep(tiering, delay).await {
            // The renewal reports these.
            Ok(()) | Err(TierError::NotOwner(_) | TierError::TakingOver) => None,
            Err(error) => Some(format!("objects with expired records cannot be deleted: {error}")),
        };
        // A sweep that has only waited for the storage needs no rest.
        swept = Some((Instant::now(), if problem.is_some() { Duration::ZERO } else { began.elapsed() }));
        tiering.report.set_problem(Topic::Deletions, problem);
    }
}

async fn sweep(tiering: &Tiering, delay: Duration) -> Result<(), TierError> {
    let storage = tiering.storages.current()?;
    if claim::check(tiering, &storage).await?.foreign_after.is_some() {
        return Err(TierError::TakingOver);
    }
    let shards = tiering.survey().await.shards;
    let now = tiering.node.clock.now();
    let notes = storage.objects.files(NOTES).await?;
    let is_old = |name: &&String| name.parse().is_ok_and(|at: u64| at <= now.minus_ms(delay.as_millis() as u64).0);
    let old_notes: Vec<&String> = notes.iter().filter(is_old).collect();
    // Damage is reported even if nothing may be deleted.
    let allowed = allowed(&storage, old_notes.last().copied(), now).await;
    let none = Deletable::default();
    let expired = list_and_delete(tiering, &storage, &shards, allowed.as_ref().unwrap_or(&none)).await?;
    allowed?;
    if !expired.is_empty() {
        storage.objects.put_file(NOTES, &format!("{:015}", tiering.node.clock.now().0), expired.encode()).await?;
    }
    for name in old_notes {
        storage.objects.delete_file(NOTES, name).await?;
    }
    Ok(())
}

/// What had expired when a note was written, and is in no backup.
#[derive(Default)]
struct Deletable {
    expired: Horizons,
    named: Named,
}

async fn allowed(storage: &Storage, note: Option<&String>, now: UnixMillis) -> Result<Deletable, TierError> {
    if thalweg_ownership::has_recent_objection(&storage.objects, now).await? {
        return Err(TierError::Contested);
    }
    let Some(note) = note else { return Ok(Deletable::default()) };
    let expired = Horizons::decode(&storage.objects.get_file(NOTES, note).await?.unwrap_or_default());
    Ok(Deletable { named: named_by_backups(&storage.store, &storage.folder, &expired.streams()).await?, expired })
}

/// Returns the horizons of the shards that still have expired objects.
async fn list_and_delete(
    tiering: &Tiering,
    storage: &Storage,
    shards: &BTreeMap<ShardKey, TieredShard>,
    allowed: &Deletable,
) -> Result<Horizons, TierError> {
    let (mut audit, mut expired) = (Audit::new(shards), Horizons::default());
    let delete = |listed: Listed| async move {
        storage.objects.delete(listed.shard, &listed.object).await?;
        tiering.report.counts.deleted_objects.fetch_add(1, Ordering::Relaxed);
        Ok::<_, TierError>(())
    };
    let (mut objects, mut deletions) = (pin!(storage.objects.all_objects()), FuturesUnordered::new());
    while let Some(listed) = objects.try_next().await? {
        audit.add(&listed);
        let horizon = shards.get(&listed.shard).map(|shard| shard.horizon);
        if !horizons::has_expired(&listed, horizon, &tiering.storages.catalog(), tiering.node.clock.now()) {
            continue;
        }
        if !allowed.expired.covers(&listed) || allowed.named.contains(&listed) {
            expired.raise(listed.shard, listed.object.next);
            continue;
        }
        deletions.push(delete(listed));
        if deletions.len() >= DELETIONS_MAX {
            deletions.next().await.transpose()?;
        }
    }
    tiering.report.set_problem(Topic::Listing, audit.finish().describe(storage));
    deletions.try_collect::<()>().await?;
    Ok(expired)
}
