//! Examines the objects of one shard in the storage itself, without the caches of readers.

use std::collections::BTreeMap;
use std::ops::Range;
use std::pin::pin;

use bytes::Bytes;
use futures::TryStreamExt;
use thalweg_backup::tiered::{ShardKey, Table, TieredObject};
use thalweg_catalog::LostObject;
use thalweg_memory::Purpose;
use thalweg_proto::v1::TieredShard;
use thalweg_types::UnixMillis;

use crate::Tiering;
use crate::storage::{Storage, TierError};
use crate::sweep::audit::{Audit, Finding, MISSING, lost_object};

/// More objects than interrupted uploads leave at one index.
const OVERLAPS_MAX: usize = 64;

/// One shard at one location.
pub(crate) struct Inspection<'a> {
    pub(crate) tiering: &'a Tiering,
    pub(crate) storage: &'a Storage,
    pub(crate) key: ShardKey,
    pub(crate) shard: TieredShard,
}

/// What the names around some log indexes show.
struct Listing {
    findings: Vec<Finding>,
    /// The whole objects that have the last of the indexes, the shortest first.
    containing: Vec<TieredObject>,
    /// The arrival of the last batch before them.
    arrived_before: UnixMillis,
    /// The index at which the next object begins.
    next_first: u64,
}

/// What is wrong with the content of an object.
pub(crate) struct Damage {
    problem: String,
    at_byte: u64,
}

impl Inspection<'_> {
    /// The lost object that has this log index; `None` if the index is readable, abandoned, or not tiered.
    pub(crate) async fn lost_at(&self, index: u64) -> Result<Option<LostObject>, TierError> {
        // Listings only go forward, and the object before a missing one is needed to count its records.
        self.lost_in(0, index..index + 1, 0).await
    }

    /// What is still lost of a recorded object.
    pub(super) async fn again(&self, lost: &LostObject) -> Result<Option<LostObject>, TierError> {
        self.lost_in(lost.first_index, lost.indexes(), lost.damaged_at).await
    }

    /// The objects from the horizon on that are missing or have the wrong size.
    pub(crate) async fn findings(&self) -> Result<Vec<Finding>, TierError> {
        Ok(self.list(self.shard.horizon, self.shard.next_index.saturating_sub(1)).await?.findings)
    }

    async fn lost_in(&self, from: u64, wanted: Range<u64>, from_byte: u64) -> Result<Option<LostObject>, TierError> {
        let index = wanted.end - 1;
        let Listing { findings, containing, arrived_before, next_first } = self.list(from, index).await?;
        if let Some(finding) = findings.into_iter().find(|finding| finding.lost.overlaps(self.key.1, &wanted)) {
            return Ok(Some(with_exact_time(self.storage, finding).await?));
        }
        if !(self.shard.horizon..self.shard.next_index).contains(&index) {
            return Ok(None);
        }
        let mut first_lost = None;
        for object in containing {
            let Some(damage) = damage_of(self.tiering, self.storage, self.key, &object, from_byte).await? else {
                return Ok(None);
            };
            let indexes = object.first.max(self.shard.horizon)..object.next.min(next_first).min(self.shard.next_index);
            let lost = lost_object(self.key, &object, indexes, damage.problem);
            first_lost.get_or_insert(LostObject { damaged_at: damage.at_byte, after: arrived_before, ..lost });
        }
        Ok(first_lost)
    }

    /// Lists from the object before the log index `from` until shortly after `index`.
    async fn list(&self, from: u64, index: u64) -> Result<Listing, TierError> {
        let shard = TieredShard { horizon: self.shard.horizon.max(from), ..self.shard };
        let mut audit = Audit::new(&BTreeMap::from([(self.key, shard)]));
        let mut listing = Listing {
            findings: Vec::new(),
            containing: Vec::new(),
            arrived_before: UnixMillis(0),
            next_first: u64::MAX,
        };
        let mut objects = pin!(self.storage.objects.objects_after(self.key, from.saturating_sub(1), usize::MAX));
        let mut later = 0;
        while later < OVERLAPS_MAX
            && let Some(listed) = objects.try_next().await?
        {
            audit.add(&listed);
            let is_whole = listed.problem().is_none();
            let object = listed.object;
            later += usize::from(object.next > index);
            if object.next <= index {
                listing.arrived_before = object.arrived;
            } else if object.first > index {
                listing.next_first = listing.next_first.min(object.first);
            } else if is_whole {
                listing.containing.push(object);
            }
        }
        listing.findings = audit.finish(&self.tiering.storages.catalog());
        listing.findings.retain(|finding| finding.lost.first_index <= index);
        Ok(listing)
    }
}

/// Completes a finding with the arrival of its last batch, which the table of the following object has.
pub(super) async fn with_exact_time(storage: &Storage, finding: Finding) -> Result<LostObject, TierError> {
    let Some(following) = &finding.following else { return Ok(finding.lost) };
    let table =
        decoded(storage, finding.shard, following, Table::place(following), |end| Table::decode(following, end));
    let until = table.await?.map_or(finding.lost.until, |table| table.0[0].before.arrived);
    Ok(LostObject { until, ..finding.lost })
}

/// Reads an object block by block, beginning with the one at `from_byte`, and returns the first damage.
pub(crate) async fn damage_of(
    tiering: &Tiering,
    storage: &Storage,
    key: ShardKey,
    object: &TieredObject,
    from_byte: u64,
) -> Result<Option<Damage>, TierError> {
    let mut blocks = match decoded(storage, key, object, Table::place(object), |end| Table::decode(object, end)).await?
    {
        Ok(table) => table.0,
        Err(damage) => return Ok(Some(damage)),
    };
    blocks.sort_by_key(|block| block.bytes.end <= from_byte);
    for block in blocks {
        let bytes = (block.bytes.end - block.bytes.start) as usize;
        let _reserved = tiering.host.memory().share(Purpose::Tiering).reserve(bytes).await;
        if let Err(damage) = decoded(storage, key, object, block.bytes.clone(), |content| block.decode(content)).await?
        {
            return Ok(Some(damage));
        }
    }
    Ok(None)
}

/// Fetches and decodes a part of an object. One bad response is not taken for damage.
async fn decoded<T>(
    storage: &Storage,
    key: ShardKey,
    object: &TieredObject,
    bytes: Range<u64>,
    decode: impl Fn(&Bytes) -> Result<T, String>,
) -> Result<Result<T, Damage>, TierError> {
    let mut problem = String::new();
    for _ in 0..2 {
        problem = match storage.objects.get(key, object, bytes.clone()).await?.as_ref().map(&decode) {
            Some(Ok(value)) => return Ok(Ok(value)),
            Some(Err(what)) => format!("is damaged: {what}"),
            None => MISSING.to_owned(),
        };
    }
    Ok(Err(Damage { problem, at_byte: bytes.start }))
}
