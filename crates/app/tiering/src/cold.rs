//! Reads tiered records for the replicas of this node.
//!
//! ```text
//!   log index ─► a page of names ─► the object's table ─► its block, and the next ones for a reader that goes on
//! ```
//! Each step is cached, and fetched once however many readers want it. A fetch goes on when its reader gives up, so a reader
//! that tries again advances even if the storage is slower than its patience.
//!
//! Holds: a page begins with the first batch from the wanted index on. If no intact object has that index, the read fails.

mod cache;
mod objects;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_backup::tiered::{BatchFacts, Block, ObjectAddress, ShardKey, TieredObject};
use thalweg_memory::Share;
use thalweg_shard::command::EntryFacts;
use thalweg_shard::read::{ColdError, ColdRange, ColdRecords, DataEntry, DataPage};
use thalweg_types::UnixMillis;
use tokio::time::{Instant, sleep, timeout};

use crate::lost::settled_generation;
use crate::report::{Report, Topic};
use crate::storage::Storages;
use objects::Objects;

/// How long a call may take. GetRecords has to answer within seconds.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// A third of the time that a node has to measure all readers of a stream.
const MEASURING_PATIENCE: Duration = Duration::from_secs(1);
/// Blocks that are fetched for a reader that has read two in a row.
const BLOCKS_AHEAD: usize = 8;
/// More readers at a time than the memory for cold reads can read ahead for.
const READERS_MAX: usize = 256;
const FORGET_INTERVAL: Duration = Duration::from_secs(5);
/// How long damage is shown as a problem after a reader has met it.
const DAMAGE_SHOWN: Duration = Duration::from_secs(600);
/// The same for storage that does not answer. Readers that wait try again sooner.
const OUTAGE_SHOWN: Duration = Duration::from_secs(15);
/// For this long after a move, a cached listing may lack objects that have been copied since.
const MOVE_SETTLES: Duration = Duration::from_secs(3);

/// The cold reads of one node.
pub(crate) struct Cold {
    objects: Arc<Objects>,
    report: Arc<Report>,
    storages: Storages,
    /// Where a reader has met damage last.
    damage: Mutex<Option<Met>>,
    /// The generation of the location as of the last damage, whether objects were being copied, and when that changed.
    location: Mutex<(Option<u32>, Option<Instant>)>,
    /// When a read has last failed for want of an answer.
    unanswered: Mutex<Option<Instant>>,
    /// The last indexes of the blocks that readers have just passed.
    passed: Mutex<VecDeque<(ShardKey, u64)>>,
}

/// Damage that a reader has met.
struct Met {
    object: ObjectAddress,
    /// Where the reader stands.
    index: u64,
    at: Instant,
}

fn entry_facts(BatchFacts { index, arrived, record_count }: BatchFacts) -> EntryFacts {
    EntryFacts { index, arrived, record_count }
}

fn key_of(range: &ColdRange) -> ShardKey {
    (range.stream, range.shard)
}

/// The batches of two pages that begin at the same index, as far as both reach. An empty page has reached the end.
fn merged(one: DataPage, other: DataPage, max_bytes: usize) -> DataPage {
    let reach = |page: &DataPage| if page.entries.is_empty() { u64::MAX } else { page.next_index };
    let (end, mut next_index, mut bytes) = (reach(&one).min(reach(&other)), one.next_index, 0);
    let by_index = BTreeMap::from_iter(other.entries.into_iter().chain(one.entries).map(|it| (it.facts.index, it)));
    let mut entries = Vec::new();
    for (index, entry) in by_index {
        bytes += entry.batch.len();
        if index >= end || bytes > max_bytes && !entries.is_empty() {
            break;
        }
        entries.push(entry);
        next_index = index + 1;
    }
    DataPage { entries, next_index }
}

impl Cold {
    pub(crate) fn new(storages: Storages, memory: Share, report: Arc<Report>) -> Cold {
        Cold {
            objects: Arc::new(Objects::new(storages.clone(), memory, report.clone())),
            location: Mutex::new((settled_generation(&storages.catalog()).or(Some(0)), None)),
            storages,
            report,
            damage: Mutex::default(),
            unanswered: Mutex::default(),
            passed: Mutex::default(),
        }
    }

    /// Returns the memory of what no reader has asked for lately, and keeps the problems of readers up to date.
    pub(crate) async fn forget_idle(&self) {
        loop {
            sleep(FORGET_INTERVAL).await;
            self.objects.forget_idle();
            self.report_outage();
            if self.damage.lock().take_if(|met| met.at.elapsed() >= DAMAGE_SHOWN).is_some() {
                self.report.set_problem(Topic::Reads, None);
            }
        }
    }

    /// The object at which a reader has stopped last.
    pub(crate) fn damage(&self) -> Option<ObjectAddress> {
        self.damage.lock().as_ref().map(|met| met.object.clone())
    }

    /// Has an object checked like one at which a reader has stopped, unless another check is pending.
    pub(crate) fn suspect(&self, object: ObjectAddress) {
        // No read reaches this index, so a read from the cache cannot clear the suspicion.
        self.damage.lock().get_or_insert(Met { index: u64::MAX, object, at: Instant::now() });
    }

    pub(crate) fn forget_damage_if(&self, is_settled: impl FnOnce(&ObjectAddress) -> bool) {
        if self.damage.lock().take_if(|met| is_settled(&met.object)).is_some() {
            self.report.set_problem(Topic::Reads, None);
        }
    }

    /// Whether an object may only seem lost, because it is being copied or this node's catalog names an earlier location.
    fn may_be_moving(&self, range: &ColdRange) -> bool {
        let settled = settled_generation(&self.storages.catalog());
        let mut location = self.location.lock();
        if location.0 != settled {
            *location = (settled, Some(Instant::now()));
        }
        settled < Some(range.generation) || location.1.is_some_and(|changed| changed.elapsed() < MOVE_SETTLES)
    }

    fn report_outage(&self) {
        let has_reader = self.unanswered.lock().is_some_and(|at| at.elapsed() < OUTAGE_SHOWN);
        let is_out = has_reader && self.objects.silence() >= CALL_TIMEOUT;
        let text = is_out.then(|| format!("tiered records cannot be read: {}", self.objects.failure()));
        self.report.set_problem(Topic::Outage, text);
    }

    /// Limits the time of a call, and tells operators of damage.
    async fn watched<T>(
        &self,
        range: &ColdRange,
        call: impl Future<Output = Result<T, ColdError>>,
    ) -> Result<T, ColdError> {
        let result = timeout(CALL_TIMEOUT, call).await.unwrap_or_else(|_| Err(cache::too_slow()));
        if let Err(ColdError::Unavailable(_)) = &result {
            *self.unanswered.lock() = Some(Instant::now());
        }
        if let Err(error @ ColdError::Damaged { object, .. }) = &result {
            if self.may_be_moving(range) {
                return Err(ColdError::Unavailable("the objects are being moved to another location"));
            }
            let met = |object| Met { object, index: range.indexes.start, at: Instant::now() };
            *self.damage.lock() = ObjectAddress::parse(object).map(met);
            self.report.set_problem(Topic::Reads, Some(error.to_string()));
        }
        result
    }

    /// Interrupted uploads may have left further objects with the same indexes. One of them may be damaged, or lack the
    /// batches that a replica of release 0.3.0 has wrongly rejected, so all of them are read.
    async fn read_all(&self, range: &ColdRange, max_bytes: usize) -> Result<DataPage, ColdError> {
        let (mut pages, mut first_error) = (Vec::new(), None);
        for object in self.objects.containing(key_of(range), &range.indexes).await? {
            match self.read_object(range, &object, max_bytes).await {
                Err(error @ ColdError::Damaged { .. }) => first_error = first_error.or(Some(error)),
                page => pages.push(page?),
            }
        }
        let page = pages.into_iter().reduce(|one, other| merged(one, other, max_bytes));
        page.ok_or_else(|| first_error.expect("`containing` returns at least one object"))
    }

    /// Waits for the first block only, and adds those that are there already.
    async fn read_object(
        &self,
        range: &ColdRange,
        object: &TieredObject,
        max_bytes: usize,
    ) -> Result<DataPage, ColdError> {
        let (shard, indexes) = (key_of(range), &range.indexes);
        let table = self.objects.table(shard, object).await?;
        let mut place = table.0.partition_point(|block| block.last.index < indexes.start);
        let mut block = self.objects.block(shard, object, &table.0[place]).await?;
        let (mut page, mut bytes) = (DataPage { entries: Vec::new(), next_index: indexes.start }, 0);
        loop {
            let first = block.partition_point(|(facts, _)| facts.index < indexes.start);
            for (facts, batch) in &block[first..] {
                bytes += batch.len();
                if facts.index >= indexes.end || bytes > max_bytes && !page.entries.is_empty() {
                    return Ok(page);
                }
                page.entries.push(DataEntry { facts: entry_facts(*facts), batch: batch.clone() });
                page.next_index = facts.index + 1;
            }
            self.objects.mark_read(shard, object, &table.0[place]);
            if page.next_index < indexes.end && max_bytes > 1 {
                let blocks = if self.note_passed(shard, &table.0[place]) { BLOCKS_AHEAD } else { 1 };
                self.objects.read_ahead(shard, page.next_index..indexes.end, blocks);
            }
            place += 1;
            match table.0.get(place).and_then(|next| self.objects.ready_block(shard, object, next)) {
                Some(next) => block = next,
                None => return Ok(page),
            }
        }
    }

    /// Notes that a reader has passed the end of a block. Returns whether one has passed the block before it.
    fn note_passed(&self, shard: ShardKey, block: &Block) -> bool {
        let mut passed = self.passed.lock();
        let before = passed.iter().position(|end| *end == (shard, block.before.index));
        let goes_on = before.and_then(|place| passed.remove(place)).is_some();
        passed.truncate(READERS_MAX - 1);
        passed.push_front((shard, block.last.index));
        goes_on
    }

    async fn search(&self, range: &ColdRange, time: UnixMillis) -> Result<Option<EntryFacts>, ColdError> {
        let (shard, indexes) = (key_of(range), &range.indexes);
        let object = self.objects.first_reaching(shard, indexes, time).await?;
        let table = self.objects.table(shard, &object).await?;
        let reaches = |block: &&Block| block.last.arrived >= time;
        let block = table.0.iter().find(reaches).expect("the table ends with the arrival in the name");
        if block.last.index >= indexes.start && block.before.arrived < time {
            let batches = self.objects.block(shard, &object, block).await?;
            let before = batches.iter().map(|(facts, _)| *facts).take_while(|facts| facts.arrived < time).last();
            return Ok(Some(entry_facts(before.unwrap_or(block.before))).filter(|facts| facts.index >= indexes.start));
        }
        match object.first <= indexes.start {
            true => Ok(None),
            // The batch before this object is not older either, so the answer is in an object that the listing lacks.
            false => Err(self.objects.missing(shard, object.first)),
        }
    }
}

#[tonic::async_trait]
impl ColdRecords for Cold {
    async fn read(&self, range: ColdRange, max_bytes: usize) -> Result<DataPage, ColdError> {
        let page = self.watched(&range, self.read_all(&range, max_bytes)).await?;
        let is_healed = |met: &mut Met| {
            met.object.shard == key_of(&range) && (range.indexes.start..page.next_index).contains(&met.index)
        };
        if self.damage.lock().take_if(is_healed).is_some() {
            self.report.set_problem(Topic::Reads, None);
        }
        Ok(page)
    }

    async fn last_before(&self, range: ColdRange, time: UnixMillis) -> Result<Option<EntryFacts>, ColdError> {
        self.watched(&range, self.search(&range, time)).await
    }

    fn patience(&self) -> Duration {
        MEASURING_PATIENCE.saturating_sub(self.objects.silence())
    }
}

#[cfg(test)]
mod cold_test;
