//! Moves the cluster to another location, to which an operator has copied the objects.
//!
//! ```text
//!   check the copy ─► Move: a new generation ─► each shard applies it ─► copy what the shard has cut since ─► verify ─► EndMove
//! ```
//! Holds: a shard that has applied the generation rejects every cut for an object at the previous location, however late
//! it arrives and whichever catalog its node has. So the objects that the shard needs from there are final, and the move
//! ends only after those of all shards have been copied. It also reads every object once, because the operator
//! deletes the previous location afterwards. If the previous location is gone, the move ends once the operator has
//! abandoned the objects that cannot be copied.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use thalweg_backup::tiered::{ShardKey, TieredObject};
use thalweg_catalog::{
    Catalog, CatalogOperation, FeatureLevel, LostObject, StorageAddress, StreamStatus, TieringChange,
};
use thalweg_memory::Purpose;
use thalweg_proto::v1::TieredShard;
use tokio::time::sleep;

use crate::lost::{self, Inspection, damage_of};
use crate::report::Topic;
use crate::service::in_time;
use crate::storage::{Storage, TierError};
use crate::sweep::audit::{Audit, Finding};
use crate::{Tiering, claim};

const LOOK_INTERVAL: Duration = Duration::from_millis(250);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Shards whose objects are copied at the same time. The memory for tiering may allow fewer.
const SHARDS_MAX: usize = 8;

impl Tiering {
    /// Checks that another storage has a copy of the objects. It may lack the newest ones of each shard, if the cluster can
    /// copy those from the current storage. `is_copy` says whether it has a token of the cluster.
    pub(crate) async fn check_copy(&self, storage: &Storage, mut is_copy: bool) -> Result<(), String> {
        let shards = self.survey().await.shards;
        let catalog = self.storages.catalog();
        let mut served = catalog.streams().filter(|stream| stream.serves());
        if served.any(|stream| stream.visible_shards().any(|shard| !shards.contains_key(&(stream.id, shard.id)))) {
            return Err("some shards have no leader that can report what they have tiered; try again".to_owned());
        }
        let mut audit = Audit::new(&shards);
        let mut objects = pin!(storage.objects.all_objects());
        while let Some(listed) = objects.try_next().await.map_err(|error| error.to_string())? {
            audit.add(&listed);
            is_copy = true;
        }
        let refusal = |finding: &Finding| {
            let object = lost::address(storage, finding.shard.0, &finding.lost);
            format!("{object} {}; copy the folder {} there", finding.lost.problem, storage.objects.root())
        };
        let findings = audit.finish(&catalog);
        let can_copy = is_copy && catalog.feature_level() >= FeatureLevel::OWNERSHIP;
        let is_newest = |finding: &Finding| finding.lost.next_index == shards[&finding.shard].next_index;
        // An object that the current storage has lost cannot be in a copy.
        let is_lost_here = |Finding { shard: (stream, shard), lost, .. }: &Finding| {
            let mut known = catalog.stream_by_id(*stream).into_iter().flat_map(|stream| &stream.tiering.lost);
            known.any(|known| known.shard == *shard && known.indexes() == lost.indexes())
        };
        if let Some(finding) = findings.iter().find(|it| !(can_copy && (is_newest(it) || is_lost_here(it)))) {
            return Err(refusal(finding));
        }
        let Some(finding) = findings.iter().find(|finding| !is_lost_here(finding)) else { return Ok(()) };
        let listed = async { Ok(self.storages.current()?.objects.page_after(finding.shard, 0, 1).await?) };
        let unreachable =
            |why| format!("{}, because the cluster cannot copy it from the current location: {why}", refusal(finding));
        in_time(listed).await.map(drop).map_err(unreachable)
    }
}

/// The progress of a move.
#[derive(Default)]
struct Copied {
    generation: u32,
    /// The shards whose objects all exist at the new location.
    shards: BTreeMap<ShardKey, Verified>,
}

/// The log indexes of a shard whose objects have been read at the new location.
#[derive(Default)]
struct Verified {
    /// All below this one.
    until: u64,
    /// Those that the cluster has copied and read back.
    copied: Vec<Range<u64>>,
}

impl Verified {
    fn add_copy(&mut self, object: &TieredObject) {
        match self.copied.last_mut().filter(|last| last.end == object.first) {
            Some(last) => last.end = object.next,
            None => self.copied.push(object.first..object.next),
        }
    }

    fn has_copied(&self, object: &TieredObject) -> bool {
        self.copied.iter().any(|copied| copied.start <= object.first && object.next <= copied.end)
    }
}

pub(crate) async fn run(tiering: &Tiering) {
    let mut copied = Copied::default();
    let mut failures = 0_u32;
    loop {
        sleep(if failures == 0 { LOOK_INTERVAL } else { RETRY_INTERVAL }).await;
        let catalog = tiering.storages.catalog();
        let moving = catalog.tiering().filter(|_| tiering.leads_controller());
        let step = match moving.and_then(|settings| Some((settings, settings.moving_from.as_ref()?))) {
            Some((settings, previous)) => {
                if copied.generation != settings.generation {
                    copied = Copied { generation: settings.generation, shards: BTreeMap::new() };
                }
                continue_move(tiering, &catalog, previous, &settings.storage, &mut copied).await
            }
            None => {
                copied = Copied::default();
                Ok(())
            }
        };
        failures = if step.is_ok() { 0 } else { failures.saturating_add(1) };
        let problem = step.err().filter(|_| failures > 1);
        let problem =
            problem.map(|error| format!("tiered objects cannot be copied from the previous location: {error}"));
        tiering.report.set_problem(Topic::Move, problem);
    }
}

async fn continue_move(
    tiering: &Tiering,
    catalog: &Catalog,
    previous: &StorageAddress,
    current: &StorageAddress,
    copied: &mut Copied,
) -> Result<(), TierError> {
    let generation = copied.generation;
    let storage = &tiering.storages.at(current)?;
    let shards = tiering.survey().await.shards;
    let ready = shards.iter().filter(|(key, shard)| shard.generation >= generation && !copied.shards.contains_key(key));
    let copies = Vec::from_iter(ready.map(|(&key, &shard)| async move {
        copy_shard(&Inspection { tiering, storage, key, shard }, previous).await.map(|verified| (key, verified))
    }));
    if !copies.is_empty() {
        claim::check(tiering, storage).await?;
    }
    let results: Vec<_> = futures::stream::iter(copies).buffer_unordered(SHARDS_MAX).collect().await;
    // The shards that have succeeded are not copied again after another one has failed.
    let mut outcome = Ok(());
    for result in results {
        outcome = outcome.and(result.map(|shard| copied.shards.extend([shard])));
    }
    outcome?;

    let has_objects = |shard: &TieredShard| shard.next_index > 0;
    let mut needed: BTreeSet<ShardKey> = shards.iter().filter(|(_, it)| has_objects(it)).map(|(key, _)| *key).collect();
    for stream in catalog.streams().filter(|stream| stream.is_tiered() && stream.status != StreamStatus::Deleting) {
        let may_tier = stream.shards.iter().filter(|shard| shard.is_visible() || stream.loading.is_some());
        needed.extend(may_tier.map(|shard| (stream.id, shard.id)));
    }
    if !needed.iter().all(|key| copied.shards.contains_key(key) && shards.contains_key(key)) {
        return Ok(());
    }
    // Verifying comes last, because it is slow and readers wait for the missing objects.
    let verifications = Vec::from_iter(copied.shards.iter_mut().filter_map(|(&key, verified)| {
        let inspection = Inspection { tiering, storage, key, shard: *shards.get(&key)? };
        Some(verify_shard(inspection, previous, verified))
    }));
    futures::stream::iter(verifications).buffer_unordered(SHARDS_MAX).try_collect::<()>().await?;
    (tiering.node.change)(CatalogOperation::ChangeTiering { change: TieringChange::EndMove { generation } }).await?;
    Ok(())
}

/// Reads the objects at the current location, and copies the damaged ones again.
async fn verify_shard(to: Inspection<'_>, previous: &StorageAddress, verified: &mut Verified) -> Result<(), TierError> {
    let from = to.shard.horizon.max(verified.until);
    if to.shard.next_index <= from {
        return Ok(());
    }
    let mut objects = pin!(to.storage.objects.objects_after(to.key, from, usize::MAX));
    while let Some(listed) = objects.try_next().await?.filter(|listed| listed.object.next <= to.shard.next_index) {
        let object = &listed.object;
        let needs_reading = listed.problem().is_none() && !verified.has_copied(object) && !is_abandoned(&to, object);
        if needs_reading && damage_of(to.tiering, to.storage, to.key, object, 0).await?.is_some() {
            repair(&to, previous, object).await?;
        }
        verified.until = object.next;
    }
    Ok(())
}

fn is_abandoned(at: &Inspection<'_>, object: &TieredObject) -> bool {
    let (catalog, (stream, shard)) = (at.tiering.storages.catalog(), at.key);
    let overlaps = |gap: &LostObject| gap.overlaps(shard, &(object.first..object.next));
    catalog.stream_by_id(stream).is_some_and(|stream| stream.tiering.gaps(shard).any(overlaps))
}

/// Copies a damaged object again. If the previous location has no intact copy either, the object is recorded as lost,
/// because the sweep does not find damaged content.
async fn repair(to: &Inspection<'_>, previous: &StorageAddress, object: &TieredObject) -> Result<(), TierError> {
    claim::check(to.tiering, to.storage).await?;
    let copied = async { copy_object(to, &to.tiering.storages.at(previous)?, object).await }.await;
    if matches!(copied, Ok(true)) {
        return Ok(());
    }
    // An interrupted upload may have left the object, so that another one has the same records.
    let Some(lost) = to.lost_at(object.next - 1).await? else { return Ok(()) };
    copied.map_err(|cause| not_copied(to, &lost, cause))?;
    to.tiering.record_finding(to.storage, &Finding { shard: to.key, lost, following: None }).await.map(drop)
}

fn not_copied(to: &Inspection<'_>, lost: &LostObject, cause: TierError) -> TierError {
    let object = lost::address(to.storage, to.key.0, lost);
    TierError::NotCopied { object, problem: lost.problem.clone(), cause: Box::new(cause) }
}

/// Copies the objects that the current location lacks. The sweep reports those that the previous one lacks as well.
async fn copy_shard(to: &Inspection<'_>, previous: &StorageAddress) -> Result<Verified, TierError> {
    let mut verified = Verified::default();
    if to.shard.next_index > to.shard.horizon {
        for Finding { lost, .. } in to.findings().await? {
            let copied = copy_range(to, previous, lost.indexes(), &mut verified).await;
            copied.map_err(|cause| not_copied(to, &lost, cause))?;
        }
    }
    Ok(verified)
}

async fn copy_range(
    to: &Inspection<'_>,
    previous: &StorageAddress,
    indexes: Range<u64>,
    verified: &mut Verified,
) -> Result<(), TierError> {
    let from = to.tiering.storages.at(previous)?;
    let mut objects = pin!(from.objects.objects_after(to.key, indexes.start, usize::MAX));
    while let Some(listed) = objects.try_next().await?.filter(|listed| listed.object.first < indexes.end) {
        if listed.problem().is_none() && copy_object(to, &from, &listed.object).await? {
            verified.add_copy(&listed.object);
        }
    }
    Ok(())
}

/// Copies an object and reads it back. Returns false if it is missing or damaged at its source.
async fn copy_object(to: &Inspection<'_>, from: &Storage, object: &TieredObject) -> Result<bool, TierError> {
    let Inspection { tiering, storage, key, .. } = *to;
    let reserved = tiering.host.memory().share(Purpose::Tiering).reserve(object.bytes as usize).await;
    let Some(content) = from.objects.get_whole(key, object).await? else { return Ok(false) };
    storage.objects.put(key, object, vec![content]).await?;
    drop(reserved);
    let is_intact = damage_of(tiering, storage, key, object, 0).await?.is_none();
    if !is_intact && damage_of(tiering, from, key, object, 0).await?.is_none() {
        return Err(TierError::NotStored(storage.address(&storage.objects.name(key, object))));
    }
    Ok(is_intact)
}
