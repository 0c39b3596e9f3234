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

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryStreamExt};
use thalweg_backup::tiered::{Listed, Named, ShardKey, named_by_backups};
use thalweg_catalog::{Catalog, FeatureLevel, TieredStreamChange};
use thalweg_ownership::OwnershipError;
use thalweg_proto::v1::TieredShard;
use thalweg_types::{StreamId, UnixMillis};
use tokio::time::{Instant, sleep};

use crate::Tiering;
use crate::claim;
use crate::lost::{self, settled_generation};
use crate::report::Topic;
use crate::storage::{Storage, TierError};
use audit::{Audit, Finding};
use horizons::Horizons;

const LOOK_INTERVAL: Duration = Duration::from_secs(1);
const SWEEP_INTERVAL_MAX: Duration = Duration::from_secs(3_600);
/// After a sweep that has failed or found damage, so that the problem ends soon after its cause.
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// A sweep is followed by a rest of this many times its length.
const REST: u32 = 10;
/// How long a sweep waits for shards that elect their leaders, as after a restart.
const ELECTION_PATIENCE: Duration = Duration::from_secs(15);
/// Lost objects that one sweep records in the catalog.
const RECORDED_MAX: usize = 256;
const DELETIONS_MAX: usize = 16;
/// The folder of the notes, which are named by their times.
const NOTES: &str = "horizons";

pub(crate) async fn run(tiering: &Tiering) {
    let mut swept = None::<(Instant, Duration)>;
    // The generation of the location, if the last sweep has audited all shards there.
    let mut audited = None::<u32>;
    loop {
        sleep(LOOK_INTERVAL).await;
        let catalog = tiering.storages.catalog();
        let Some(settings) = catalog.tiering().filter(|it| it.claim.is_used() && tiering.leads_controller()) else {
            swept = None;
            [Topic::Deletions, Topic::Listing].into_iter().for_each(|topic| tiering.report.set_problem(topic, None));
            continue;
        };
        let delay = Duration::from_secs(settings.delete_after_secs);
        let has_problem = audited != Some(settings.generation)
            || tiering.report.has(Topic::Listing)
            || tiering.report.are_deletions_stopped();
        let interval = (delay / 4).min(if has_problem { RETRY_INTERVAL_MAX } else { SWEEP_INTERVAL_MAX });
        // Storage that hangs makes a sweep long, too.
        let rest_max = delay.clamp(RETRY_INTERVAL_MAX, SWEEP_INTERVAL_MAX);
        if swept.is_some_and(|(at, took)| at.elapsed() < interval.max((took * REST).min(rest_max))) {
            continue;
        }
        let began = Instant::now();
        audited = None;
        let problem = match sweep(tiering, delay, &mut audited).await {
            // After a start, the node first checks that it still owns the location.
            Err(TierError::NotOwner(OwnershipError::Verifying)) => continue,
            // The renewal reports these.
            Ok(()) | Err(TierError::NotOwner(_) | TierError::TakingOver) => None,
            Err(error) => Some(format!("objects with expired records cannot be deleted: {error}")),
        };
        // A sweep that has only waited for the storage needs no rest.
        swept = Some((Instant::now(), if problem.is_some() { Duration::ZERO } else { began.elapsed() }));
        tiering.report.set_problem(Topic::Deletions, problem);
    }
}

async fn sweep(tiering: &Tiering, delay: Duration, audited: &mut Option<u32>) -> Result<(), TierError> {
    let generation = settled_generation(&tiering.storages.catalog());
    let storage = tiering.storages.current()?;
    if claim::check(tiering, &storage).await?.foreign_after.is_some() {
        return Err(TierError::TakingOver);
    }
    let (shards, is_complete) = survey_patiently(tiering).await;
    let now = tiering.node.clock.now();
    let notes = storage.objects.files(NOTES).await?;
    let is_old = |name: &&String| name.parse().is_ok_and(|at: u64| at <= now.minus_ms(delay.as_millis() as u64).0);
    let old_notes: Vec<&String> = notes.iter().filter(is_old).collect();
    // Damage is reported even if nothing may be deleted.
    let allowed = allowed(&storage, old_notes.last().copied(), now).await;
    let none = Deletable::default();
    let Listing { expired, findings, streams, deleted } =
        list_and_delete(tiering, &storage, &shards, allowed.as_ref().unwrap_or(&none)).await?;
    // During a move, the listing lacks objects that are still being copied.
    if generation.is_some() && generation == settled_generation(&tiering.storages.catalog()) {
        report_findings(tiering, &storage, findings).await?;
        *audited = generation.filter(|_| is_complete);
    }
    mark_tiered_streams(tiering, &shards).await?;
    allowed?;
    deleted?;
    tiering.definitions.sweep(tiering, &storage, &streams).await?;
    if !expired.is_empty() {
        storage.objects.put_file(NOTES, &format!("{:015}", tiering.node.clock.now().0), expired.encode()).await?;
    }
    for name in old_notes {
        storage.objects.delete_file(NOTES, name).await?;
    }
    Ok(())
}

/// The shards, and whether all shards of tiered streams are among them.
async fn survey_patiently(tiering: &Tiering) -> (BTreeMap<ShardKey, TieredShard>, bool) {
    let deadline = Instant::now() + ELECTION_PATIENCE;
    loop {
        let shards = tiering.survey().await.shards;
        let is_complete = are_all_known(&tiering.storages.catalog(), &shards);
        if is_complete || Instant::now() >= deadline {
            return (shards, is_complete);
        }
        sleep(LOOK_INTERVAL).await;
    }
}

fn are_all_known(catalog: &Catalog, shards: &BTreeMap<ShardKey, TieredShard>) -> bool {
    let mut tiered = catalog.streams().filter(|stream| stream.serves() && stream.is_tiered());
    tiered.all(|stream| stream.visible_shards().all(|shard| shards.contains_key(&(stream.id, shard.id))))
}

/// Records lost objects in the catalog. Those that it does not take are a problem of this node.
async fn report_findings(tiering: &Tiering, storage: &Storage, findings: Vec<Finding>) -> Result<(), TierError> {
    let mut unrecorded = Vec::new();
    let mut result = Ok(());
    for (place, finding) in findings.into_iter().enumerate() {
        if place < RECORDED_MAX && result.is_ok() {
            match tiering.record_finding(storage, &finding).await {
                Ok(true) => continue,
                recorded => result = recorded.map(drop),
            }
        }
        unrecorded.push(finding);
    }
    tiering.show_recorded();
    let problem = unrecorded.first().map(|first| lost::problem(storage, first.shard.0, &first.lost, unrecorded.len()));
    tiering.report.set_problem(Topic::Listing, problem);
    result
}

/// Marks the streams that have objects and stopped tiering before the cluster had feature level 5.
async fn mark_tiered_streams(tiering: &Tiering, shards: &BTreeMap<ShardKey, TieredShard>) -> Result<(), TierError> {
    for ((id, _), _) in shards.iter().filter(|(_, shard)| shard.next_index > shard.horizon) {
        let catalog = tiering.storages.catalog();
        let is_unmarked = catalog.stream_by_id(*id).is_some_and(|stream| !stream.is_tiered());
        if is_unmarked && catalog.feature_level() >= FeatureLevel::OWNERSHIP {
            tiering.change_stream(*id, TieredStreamChange::HasObjects).await?;
        }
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

/// What a listing of all objects has shown.
struct Listing {
    /// The horizons of the shards that still have expired objects.
    expired: Horizons,
    findings: Vec<Finding>,
    /// The streams that still have objects.
    streams: BTreeSet<StreamId>,
    /// The first failure of a deletion. The listing continues after it, so that damage is still found.
    deleted: Result<(), TierError>,
}

async fn list_and_delete(
    tiering: &Tiering,
    storage: &Storage,
    shards: &BTreeMap<ShardKey, TieredShard>,
    allowed: &Deletable,
) -> Result<Listing, TierError> {
    let mut streams = BTreeSet::new();
    let mut deleted = Ok(());
    let (mut audit, mut expired) = (Audit::new(shards), Horizons::default());
    let delete = |listed: Listed| async move {
        storage.objects.delete(listed.shard, &listed.object).await?;
        tiering.report.counts.deleted_objects.fetch_add(1, Ordering::Relaxed);
        Ok::<_, TierError>(())
    };
    let (mut objects, mut deletions) = (pin!(storage.objects.all_objects()), FuturesUnordered::new());
    while let Some(listed) = objects.try_next().await? {
        audit.add(&listed);
        streams.insert(listed.shard.0);
        let horizon = shards.get(&listed.shard).map(|shard| shard.horizon);
        if !horizons::has_expired(&listed, horizon, &tiering.storages.catalog(), tiering.node.clock.now()) {
            continue;
        }
        if deleted.is_err() || !allowed.expired.covers(&listed) || allowed.named.contains(&listed) {
            expired.raise(listed.shard, listed.object.next);
            continue;
        }
        deletions.push(delete(listed));
        if deletions.len() >= DELETIONS_MAX {
            deleted = deletions.next().await.unwrap_or(Ok(()));
        }
    }
    while let Some(result) = deletions.next().await {
        deleted = deleted.and(result);
    }
    Ok(Listing { expired, findings: audit.finish(&tiering.storages.catalog()), streams, deleted })
}
