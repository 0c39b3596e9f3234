//! Finds the objects of a shard by log index or by time, and fetches their tables and blocks.
//!
//! Holds: the memory and the number of requests do not grow with the number of objects, except that a search by time takes
//! their logarithm.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_backup::StoreError;
use thalweg_backup::tiered::{
    BatchFacts, Block, Listed, NAMES_LEFT_MIN, ShardKey, TABLE_BYTES_MAX, Table, TieredObject,
};
use thalweg_memory::Share;
use thalweg_shard::read::ColdError;
use thalweg_types::UnixMillis;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::cache::Cache;
use crate::report::Report;
use crate::storage::{Storage, Storages};

/// Requests of one node to the storage at the same time.
const REQUESTS_MAX: usize = 32;
/// Names in one listing.
const PAGE_NAMES: usize = 64;
const PAGE_BYTES: usize = PAGE_NAMES * size_of::<Listed>();
/// The memory for pages of names, and likewise that for tables.
const INDEX_BYTES: usize = 4 * 1024 * 1024;
/// Retention asks for the oldest object of each shard once a minute.
const INDEX_IDLE_MAX: Duration = Duration::from_secs(600);
const BLOCK_IDLE_MAX: Duration = Duration::from_secs(30);
/// A small block counts as this, which bounds the number of entries.
const BLOCK_BYTES_MIN: usize = 64 * 1024;

/// The batches of a block.
pub(super) type Batches = Vec<(BatchFacts, Bytes)>;

/// The result of one listing.
struct Page {
    names: Vec<Listed>,
    /// The records below this index were tiered before the listing began. Objects with later ones may be missing.
    tiered_until: u64,
}

pub(super) struct Objects {
    requests: Requests,
    /// By the index after which the listing begins.
    pages: Cache<(ShardKey, u64), Page>,
    tables: Cache<(ShardKey, TieredObject), Table>,
    /// By the first byte.
    blocks: Cache<(ShardKey, TieredObject, u64), Batches>,
}

/// Asks the storage. Cheap to clone.
#[derive(Clone)]
struct Requests {
    storages: Storages,
    permits: Arc<Semaphore>,
    report: Arc<Report>,
    /// When the first request began that the storage has got since its last answer.
    unanswered_since: Arc<Mutex<Option<Instant>>>,
    /// The error of the last request, if it has failed.
    failure: Arc<Mutex<Option<String>>>,
}

impl Objects {
    pub(super) fn new(storages: Storages, memory: Share, report: Arc<Report>) -> Objects {
        let permits = Arc::new(Semaphore::new(REQUESTS_MAX));
        Objects {
            requests: Requests { storages, permits, report, unanswered_since: Arc::default(), failure: Arc::default() },
            pages: Cache::new(Share::new(INDEX_BYTES), INDEX_IDLE_MAX),
            tables: Cache::new(Share::new(INDEX_BYTES), INDEX_IDLE_MAX),
            blocks: Cache::new(memory, BLOCK_IDLE_MAX),
        }
    }

    /// For how long the storage has been asked without an answer.
    pub(super) fn silence(&self) -> Duration {
        self.requests.unanswered_since.lock().map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Why the storage does not answer, for operators.
    pub(super) fn failure(&self) -> String {
        self.requests.failure.lock().clone().unwrap_or_else(|| "the storage does not answer".to_owned())
    }

    pub(super) fn forget_idle(&self) {
        self.pages.forget_idle();
        self.tables.forget_idle();
        self.blocks.forget_idle();
    }

    /// The next objects that end after `index`, as far as a page in memory has them.
    fn known_after(&self, shard: ShardKey, index: u64) -> Option<Vec<Listed>> {
        let (_, page) = self.pages.ready_up_to(&(shard, index)).filter(|((of, _), _)| *of == shard)?;
        let after = &page.names[page.names.partition_point(|listed| listed.object.next <= index)..];
        let is_complete = index < page.tiered_until && (page.names.len() < PAGE_NAMES || after.len() >= NAMES_LEFT_MIN);
        (is_complete && after.iter().any(|listed| is_usable(listed, index))).then(|| after.to_vec())
    }

    /// The next objects that end after the first of these tiered indexes. A listing without an object that has that index is
    /// soon made again.
    async fn after(&self, shard: ShardKey, indexes: &Range<u64>) -> Result<Vec<Listed>, ColdError> {
        let index = indexes.start;
        if let Some(known) = self.known_after(shard, index) {
            return Ok(known);
        }
        self.pages.doubt(|key| *key == (shard, index));
        let fetch = || self.requests.clone().page(shard, indexes.clone());
        Ok(self.pages.get(&(shard, index), PAGE_BYTES, fetch).await?.names.clone())
    }

    /// The objects that have the first of these indexes: at least one.
    pub(super) async fn containing(
        &self,
        shard: ShardKey,
        indexes: &Range<u64>,
    ) -> Result<Vec<TieredObject>, ColdError> {
        let after = self.after(shard, indexes).await?;
        let usable = after.iter().filter(|listed| is_usable(listed, indexes.start));
        let usable: Vec<TieredObject> = usable.map(|listed| listed.object.clone()).collect();
        if !usable.is_empty() {
            return Ok(usable);
        }
        if let Some(cut_off) = after.iter().find(|listed| listed.object.first <= indexes.start) {
            return Err(self.requests.damaged(shard, &cut_off.object, cut_off.wrong_size()));
        }
        let later = after.iter().map(|listed| &listed.object).filter(|object| object.first < indexes.end);
        Err(self.missing(shard, later.map(|object| object.first).min().unwrap_or(indexes.end)))
    }

    /// The first object whose last batch arrived at `time` or later. It looks at the oldest objects first, for retention.
    pub(super) async fn first_reaching(
        &self,
        shard: ShardKey,
        indexes: &Range<u64>,
        time: UnixMillis,
    ) -> Result<TieredObject, ColdError> {
        let (mut low, mut high, mut probe, mut found) = (indexes.start, indexes.end, indexes.start, None);
        while low < high {
            let after = self.after(shard, &(probe..indexes.end)).await?;
            let older = after.partition_point(|listed| listed.object.arrived < time);
            let whole = after[older..].iter().find(|listed| is_usable(listed, after[older].object.next - 1));
            let reaching = whole.or(after.get(older)).map(|listed| listed.object.clone());
            match (older.checked_sub(1), reaching) {
                (Some(_), Some(reaching)) => return Ok(reaching),
                (Some(last_older), None) => low = after[last_older].object.next,
                (None, reaching) => {
                    high = reaching.as_ref().map_or(probe, |object| object.first.min(probe));
                    found = reaching.or(found);
                }
            }
            probe = low + high.saturating_sub(low) / 2;
        }
        found.ok_or_else(|| self.missing(shard, indexes.end))
    }

    /// The error for an object that should end before `next`.
    pub(super) fn missing(&self, shard: ShardKey, next: u64) -> ColdError {
        self.requests.report.counts.read_errors.fetch_add(1, Ordering::Relaxed);
        self.requests.damage(|storage| storage.objects.name_ending_at(shard, next), "is missing".to_owned())
    }

    pub(super) async fn table(&self, shard: ShardKey, object: &TieredObject) -> Result<Arc<Table>, ColdError> {
        let fetch = || self.requests.clone().table(shard, object.clone());
        self.doubting(shard, self.tables.get(&(shard, object.clone()), TABLE_BYTES_MAX as usize, fetch).await)
    }

    pub(super) async fn block(
        &self,
        shard: ShardKey,
        object: &TieredObject,
        block: &Block,
    ) -> Result<Arc<Batches>, ColdError> {
        let fetch = || self.requests.clone().block(shard, object.clone(), block.clone());
        self.doubting(shard, self.blocks.get(&block_key(shard, object, block), block_bytes(block), fetch).await)
    }

    /// An object that fails may have been replaced since it was listed.
    fn doubting<T>(&self, shard: ShardKey, result: Result<T, ColdError>) -> Result<T, ColdError> {
        result.inspect_err(|_| self.pages.doubt(|(of, _)| *of == shard))
    }

    pub(super) fn ready_block(&self, shard: ShardKey, object: &TieredObject, block: &Block) -> Option<Arc<Batches>> {
        self.blocks.ready(&block_key(shard, object, block))
    }

    pub(super) fn mark_read(&self, shard: ShardKey, object: &TieredObject, block: &Block) {
        self.blocks.mark_read(&block_key(shard, object, block));
    }

    /// Begins to fetch so many blocks from the first of these indexes on. Failures wait for the reader that meets them.
    pub(super) fn read_ahead(self: &Arc<Self>, shard: ShardKey, indexes: Range<u64>, blocks: usize) {
        let objects = self.clone();
        tokio::spawn(async move { objects.fetch_ahead(shard, indexes, blocks).await });
    }

    async fn fetch_ahead(&self, shard: ShardKey, mut indexes: Range<u64>, mut blocks: usize) -> Option<()> {
        while blocks > 0 && !indexes.is_empty() {
            let after = self.after(shard, &indexes).await.ok()?;
            let mut usable = after.iter().skip_while(|listed| !is_usable(listed, indexes.start));
            let object = &usable.next()?.object;
            // Small objects have a block each, so their tables have to be fetched ahead as well.
            for Listed { object, .. } in usable.take(blocks / object.bytes.div_ceil(1 << 20) as usize) {
                let fetch = || self.requests.clone().table(shard, object.clone());
                self.tables.fetch_ahead(&(shard, object.clone()), TABLE_BYTES_MAX as usize, fetch);
            }
            let table = self.table(shard, object).await.ok()?;
            for block in table.0.iter().filter(|block| block.last.index >= indexes.start).take(blocks) {
                let fetch = || self.requests.clone().block(shard, object.clone(), block.clone());
                self.blocks.fetch_ahead(&block_key(shard, object, block), block_bytes(block), fetch).then_some(())?;
                blocks -= 1;
            }
            indexes.start = object.next;
        }
        Some(())
    }
}

/// Whether an object that ends after `index` has that index, and all its bytes.
fn is_usable(listed: &Listed, index: u64) -> bool {
    listed.object.first <= index && listed.bytes == listed.object.bytes
}

fn block_key(shard: ShardKey, object: &TieredObject, block: &Block) -> (ShardKey, TieredObject, u64) {
    (shard, object.clone(), block.bytes.start)
}

/// With the list of its batches, of which it has at most one for each index.
fn block_bytes(block: &Block) -> usize {
    let content = (block.bytes.end - block.bytes.start) as usize;
    let list = ((block.last.index - block.before.index) as usize).saturating_mul(size_of::<(BatchFacts, Bytes)>());
    (content + list.min(content)).max(BLOCK_BYTES_MIN)
}

impl Requests {
    async fn page(self, shard: ShardKey, indexes: Range<u64>) -> Result<Page, ColdError> {
        let _permit = self.permits.acquire().await;
        let names = self.ask(self.storage()?.objects.page_after(shard, indexes.start, PAGE_NAMES)).await?;
        Ok(Page { names, tiered_until: indexes.end })
    }

    async fn table(self, shard: ShardKey, object: TieredObject) -> Result<Table, ColdError> {
        self.decoded(shard, &object, Table::place(&object), |end| Table::decode(&object, end)).await
    }

    async fn block(self, shard: ShardKey, object: TieredObject, block: Block) -> Result<Batches, ColdError> {
        self.decoded(shard, &object, block.bytes.clone(), |content| block.decode(content)).await
    }

    /// Damage ends readers, so one bad answer is not taken for it.
    async fn decoded<T>(
        &self,
        shard: ShardKey,
        object: &TieredObject,
        bytes: Range<u64>,
        decode: impl Fn(&Bytes) -> Result<T, String>,
    ) -> Result<T, ColdError> {
        let _permit = self.permits.acquire().await;
        let objects = self.storage()?.objects;
        let mut what = String::new();
        for _ in 0..2 {
            let content = self.ask(objects.get(shard, object, bytes.clone())).await?;
            let fetched = content.as_ref().map_or(0, Bytes::len);
            self.report.counts.read_bytes.fetch_add(fetched as u64, Ordering::Relaxed);
            what = match content.as_ref().map(&decode) {
                Some(Ok(value)) => return Ok(value),
                Some(Err(what)) => format!("is damaged: {what}"),
                None => "is missing".to_owned(),
            };
        }
        Err(self.damaged(shard, object, what))
    }

    async fn ask<T>(&self, request: impl Future<Output = Result<T, StoreError>>) -> Result<T, ColdError> {
        self.unanswered_since.lock().get_or_insert_with(Instant::now);
        let answer = request.await.map_err(|error| self.unavailable(&error))?;
        *self.unanswered_since.lock() = None;
        *self.failure.lock() = None;
        Ok(answer)
    }

    fn storage(&self) -> Result<Storage, ColdError> {
        self.storages.current().map_err(|error| self.unavailable(&error))
    }

    /// The error has the address of the storage, which readers are not told.
    fn unavailable(&self, error: &dyn std::error::Error) -> ColdError {
        self.report.counts.read_errors.fetch_add(1, Ordering::Relaxed);
        self.unanswered_since.lock().get_or_insert_with(Instant::now);
        *self.failure.lock() = Some(error.to_string());
        ColdError::Unavailable("the storage rejects requests or is unreachable")
    }

    fn damaged(&self, shard: ShardKey, object: &TieredObject, what: String) -> ColdError {
        self.report.counts.read_errors.fetch_add(1, Ordering::Relaxed);
        self.damage(|storage| storage.objects.name(shard, object), what)
    }

    fn damage(&self, name: impl FnOnce(&Storage) -> String, what: String) -> ColdError {
        let named = |storage: Storage| ColdError::Damaged { object: storage.address(&name(&storage)), what };
        self.storage().map_or_else(|error| error, named)
    }
}
