//! Where a backup reads a stream: in the cluster, whose leaders confirm what is newest, or in single replicas, when a
//! majority is lost.
//!
//! Holds: after a shard has [failed](ShardSource::tolerate), the backup reads no positions from it.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use futures::StreamExt;
use thalweg_client::backup::{
    BackupSource, BatchPage, GroupCommits, GroupPosition, JobPosition, SavedJob, ShardSurvivors, StoredBatch,
    Survivors, TieredRecords,
};
use thalweg_client::internal::{Fetch, OnLag, PageSource, ReadPlan, ShardReader};
use thalweg_client::{
    Client, ConsumerGroup, Position, ReadOptions, Reason, ShardId, StreamDefinition, StreamId, StreamName,
};
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::v1;
use thalweg_types::UnixMillis;

use crate::BackupError;
use crate::agreement::{Findings, Replicas};
use crate::compacted::SavedBase;
use crate::create::POSITIONS_MAX;
use crate::manifest::Horizon;
use crate::missing::unless_outdated;
use crate::outage::Outage;
use crate::scheduled::probes::{Probes, Watched};

/// A stream that is backed up.
pub(crate) struct StreamSource<'a> {
    client: &'a Client,
    name: StreamName,
    found: BackupSource,
    survivors: Option<Survivors>,
    /// Set if the caller continues without the shards that fail.
    outage: Option<&'a Outage>,
}

/// One of its shards.
pub(crate) struct ShardSource<'a> {
    pub(crate) stream: &'a StreamSource<'a>,
    pub(crate) shard: ShardId,
    survivors: Option<ShardSurvivors>,
    /// Why the backup continues without the rest of it.
    failure: OnceLock<String>,
    reads: Mutex<Reads>,
}

/// What the reads of a shard have shown so far.
#[derive(Clone, Copy, Default)]
struct Reads {
    /// The index after its tiered records, or zero.
    cold_end: u64,
    /// When the last of those records arrived, if the node has reported it.
    cold_arrived: Option<UnixMillis>,
    /// The position of the last read, if that has failed.
    failed_at: Option<Position>,
    /// The newest base that any replica has reported.
    base: Option<SavedBase>,
}

impl Reads {
    fn has_failed_at_cold_records(&self) -> bool {
        match self.failed_at {
            Some(Position::Index(index)) => index < self.cold_end,
            Some(Position::TrimHorizon) => self.cold_end > 0,
            _ => false,
        }
    }
}

impl<'a> StreamSource<'a> {
    pub(crate) async fn open(
        client: &'a Client,
        name: &StreamName,
        without_majority: bool,
    ) -> Result<StreamSource<'a>, BackupError> {
        let backups = client.backups();
        if !without_majority {
            return Ok(StreamSource {
                client,
                name: name.clone(),
                found: backups.source(name).await?,
                survivors: None,
                outage: None,
            });
        }
        let found = backups.source_without_majority(name).await?;
        let survivors = backups.survivors(name, found.stream_id).await.map_err(thalweg_client::ReadError::from)?;
        Ok(StreamSource { client, name: name.clone(), found, survivors: Some(survivors), outage: None })
    }

    /// Lets its shards fail one by one, and records the cause in `outage`.
    pub(crate) fn tolerating(self, outage: &'a Outage) -> StreamSource<'a> {
        StreamSource { outage: Some(outage), ..self }
    }

    /// The client for small requests.
    fn impatient(&self) -> Client {
        self.outage.map_or_else(|| self.client.clone(), |outage| outage.impatient(self.client))
    }

    /// The id of the cluster.
    pub(crate) fn cluster(&self) -> &str {
        &self.found.cluster_id
    }

    pub(crate) fn stream_id(&self) -> StreamId {
        self.found.stream_id
    }

    /// Settings, consumers and shards, as they were when the copy began.
    pub(crate) fn definition(&self) -> &StreamDefinition {
        &self.found.definition
    }

    /// The definition that the stream of this name has now.
    pub(crate) async fn current_definition(&self) -> Result<StreamDefinition, BackupError> {
        match self.survivors {
            Some(_) => Ok(self.found.definition.clone()),
            None => Ok(self.client.backups().source(&self.name).await?.definition),
        }
    }

    /// The jobs that the stream has now; `None` from a node of an earlier version.
    pub(crate) async fn jobs(&self) -> Result<Option<Vec<SavedJob>>, BackupError> {
        Ok(self.client.backups().jobs(&self.name, self.survivors.is_some()).await?)
    }

    pub(crate) async fn shard(&'a self, shard: ShardId) -> ShardSource<'a> {
        let survivors = match &self.survivors {
            Some(survivors) => Some(survivors.of_shard(shard).await),
            None => None,
        };
        let failure = self.outage.and_then(|outage| outage.failure_of(self.stream_id(), shard));
        let failure = failure.map_or_else(OnceLock::new, OnceLock::from);
        ShardSource { stream: self, shard, survivors, failure, reads: Mutex::default() }
    }

    /// All shards, in the order of the definition.
    pub(crate) async fn shards(&'a self) -> Vec<ShardSource<'a>> {
        let shards = Vec::from_iter(self.definition().shards.iter().map(|shard| self.shard(shard.id)));
        futures::stream::iter(shards).buffered(POSITIONS_MAX).collect().await
    }
}

/// Where a shard ends.
pub(crate) struct ShardEnd {
    /// The index after the last record that was acknowledged before it was asked. Without a majority, it is where the most
    /// complete log ends.
    pub(crate) index: u64,
    /// Which of the records before it are tiered.
    pub(crate) tiered: Option<TieredRecords>,
    /// The index of its first batch that had headers or offsets.
    pub(crate) first_extended: Option<u64>,
    /// Whether it has had a record with large headers.
    pub(crate) has_large_headers: bool,
    /// Its newest complete base, which ends before `index`.
    pub(crate) base: Option<SavedBase>,
}

impl ShardEnd {
    /// The earliest end from `fixed` on at which a copy can stop, because a base and tiered objects are only usable whole.
    pub(crate) fn back_to(self, fixed: u64) -> ShardEnd {
        let after_base = self.base.map_or(0, |base| base.closing_index + 1);
        let after_tiered = self.tiered.as_ref().map_or(0, |tiered| tiered.next_index);
        ShardEnd { index: self.index.min(fixed.max(after_base).max(after_tiered)), ..self }
    }
}

impl ShardSource<'_> {
    /// Whether a majority confirms the end of the shard.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.survivors.is_none()
    }

    /// Whether the backup gets nothing more of the shard.
    pub(crate) fn is_lost(&self) -> bool {
        self.failure.get().is_some() || self.survivors.as_ref().is_some_and(ShardSurvivors::is_empty)
    }

    /// Why the shard has failed.
    pub(crate) fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    /// `None` if the error concerns only this shard, which then counts as failed.
    pub(crate) fn tolerate<T>(&self, result: Result<T, BackupError>) -> Result<Option<T>, BackupError> {
        match (result, self.stream.outage) {
            (Err(error), Some(outage)) if error.is_of_shard() => {
                let why = self.failure.get_or_init(|| error.explained(self.reads().has_failed_at_cold_records()));
                outage.note_shard(self.stream.stream_id(), self.shard, why.clone());
                outage.note(error);
                Ok(None)
            }
            (result, _) => result.map(Some),
        }
    }

    /// Starts a probe that asks the leader of a failed shard, and then repeats the read that has failed.
    pub(crate) fn watch_if_failed(&self, probes: &Probes) {
        let Some(why) = self.failure.get() else { return };
        let (client, name) = (self.stream.client.clone(), self.stream.name.clone());
        let (stream, shard, reads) = (self.stream.stream_id(), self.shard, *self.reads());
        let options = ReadOptions { incarnation: Some(stream), max_bytes: 1, ..ReadOptions::default() };
        probes.start(Watched::Shard(stream, shard), why.clone(), move || {
            let (backups, name) = (client.with_own_read_trouble().backups(), name.clone());
            async move {
                for position in [Some(Position::Latest), reads.failed_at].into_iter().flatten() {
                    if let Err(error) = backups.read_with_base(&name, shard, position, options).await {
                        let error = BackupError::from(error);
                        let is_cold = Reads { failed_at: Some(position), ..reads }.has_failed_at_cold_records();
                        return error.is_of_shard().then(|| error.explained(is_cold));
                    }
                }
                None
            }
        });
    }

    /// Whether the batch at this index is tiered. It is known once the end is.
    pub(crate) fn is_cold(&self, index: u64) -> bool {
        index < self.cold_end()
    }

    /// The index after its tiered records, or zero.
    pub(crate) fn cold_end(&self) -> u64 {
        self.reads().cold_end
    }

    /// What the nodes report about its replicas now.
    pub(crate) async fn replicas(&self) -> Replicas {
        Findings::query(self.stream.client, Some(&self.stream.name)).await.of(self.stream.definition(), self.shard)
    }

    /// The arrival of the batch at this index, if it is the last tiered one. The shard knows that without the storage.
    pub(crate) fn known_arrival(&self, index: u64) -> Option<UnixMillis> {
        let reads = self.reads();
        reads.cold_arrived.filter(|_| index + 1 == reads.cold_end)
    }

    /// Makes the cluster check a tiered object. If the call fails, the cluster's hourly check still finds the loss.
    pub(crate) async fn report_lost(&self, object: &str) {
        let _ = self.stream.impatient().tiering().inspect(object).await;
    }

    fn reads(&self) -> MutexGuard<'_, Reads> {
        self.reads.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) async fn end(&self) -> Result<ShardEnd, BackupError> {
        if let Some(survivors) = &self.survivors {
            // Without this answer, the backup could reuse objects that lack the headers of their records.
            let BatchPage { first_extended, has_large_headers, .. } = self.read(Position::TrimHorizon, 1).await?;
            let index = survivors.end().await.unwrap_or(u64::MAX);
            return Ok(ShardEnd { index, tiered: None, first_extended, has_large_headers, base: self.base() });
        }
        let page = self.read(Position::Latest, 0).await?;
        self.reads().cold_end = page.tiered.as_ref().map_or(0, |tiered| tiered.next_index);
        self.reads().cold_arrived =
            page.tiered.as_ref().map(|tiered| tiered.last_arrived_ms).filter(|ms| *ms > 0).map(UnixMillis);
        let BatchPage { next_index, tiered, first_extended, has_large_headers, .. } = page;
        // A base may have been closed after the page was read.
        let base = self.base();
        let index = base.map_or(next_index, |base| next_index.max(base.closing_index + 1));
        Ok(ShardEnd { index, tiered, first_extended, has_large_headers, base })
    }

    /// A page with base batches. Afterwards, [`is_compacted`](Self::is_compacted) tells whether it has skipped any batch.
    pub(crate) async fn read(&self, position: Position, max_bytes: u32) -> Result<BatchPage, BackupError> {
        if let Some(survivors) = &self.survivors {
            return Ok(self.note_base(survivors.read_with_base(position, max_bytes).await?));
        }
        let StreamSource { client, name, found, .. } = self.stream;
        // A scheduled backup does not wait long for tiered records either: the next one continues from here.
        let is_cold = matches!(position, Position::Index(index) if self.is_cold(index));
        let is_urgent = max_bytes <= 1 || is_cold && self.stream.outage.is_some_and(Outage::is_scheduled);
        let client = &if is_urgent { self.stream.impatient() } else { Client::clone(client) };
        let options = ReadOptions { incarnation: Some(found.stream_id), max_bytes, ..ReadOptions::default() };
        let read = || async move { Ok(client.backups().read_with_base(name, self.shard, position, options).await?) };
        let page = unless_outdated(read, || self.exists()).await;
        self.reads().failed_at = page.is_err().then_some(position);
        Ok(self.note_base(page?))
    }

    fn note_base(&self, page: v1::ReadResponse) -> BatchPage {
        let mut reads = self.reads();
        reads.base = reads.base.max(page.base.map(SavedBase::from));
        page.into()
    }

    /// The newest complete base that the reads so far have shown.
    pub(crate) fn base(&self) -> Option<SavedBase> {
        self.reads().base
    }

    /// Whether that base has replaced the batch at this index.
    pub(crate) fn is_compacted(&self, index: u64) -> bool {
        self.base().is_some_and(|base| index <= base.cut_index)
    }

    /// Where the readable records begin.
    pub(crate) async fn horizon(&self) -> Result<Horizon, BackupError> {
        let oldest = self.read(Position::TrimHorizon, 1).await?;
        let first = oldest.batches.first();
        Ok(Horizon {
            index: first.map_or(oldest.next_index, |batch| batch.index),
            arrived: first.map(|batch| batch.arrived),
        })
    }

    /// The same, without a read if the shard's `end` already shows it.
    pub(crate) async fn horizon_before(&self, end: &ShardEnd) -> Result<Horizon, BackupError> {
        match (&end.tiered, end.base) {
            // A read would need the storage of the tiered records, even if earlier backups have them all.
            (Some(tiered), _) => Ok(Horizon::tiered(tiered.first_index)),
            (None, Some(base)) => Ok(Horizon { index: base.horizon(), arrived: None }),
            (None, None) => self.horizon().await,
        }
    }

    /// The first batch with one of these indexes, which a majority has confirmed.
    pub(crate) async fn first_in(&self, indexes: Range<u64>) -> Result<Option<StoredBatch>, BackupError> {
        let plan = ReadPlan::indexes(indexes, self.wait_for_replicas());
        let step = ShardReader::new(self, self.shard, plan).next(1).await?;
        Ok(step.page().and_then(|page| page.batches.into_iter().next()))
    }

    /// For reads up to a confirmed end: the shard fails if no replica reaches that end in time.
    pub(crate) fn wait_for_replicas(&self) -> OnLag {
        OnLag::Wait(self.stream.client.request_timeout())
    }

    /// Whether the catalog that a majority confirms still has the shard.
    async fn exists(&self) -> Result<bool, BackupError> {
        let StreamSource { client, name, found, .. } = self.stream;
        match client.backups().source(name).await {
            Ok(now) => {
                Ok(now.stream_id == found.stream_id && now.definition.shards.iter().any(|shard| shard.id == self.shard))
            }
            // `InUse`: the stream is being deleted, or another one of its name is being created.
            Err(error) if matches!(error.reason(), Some(Reason::StreamNotFound | Reason::InUse)) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Without a majority: the batches from `index` on that may not be committed.
    pub(crate) async fn read_unconfirmed(&self, index: u64, max_bytes: u32) -> Option<BatchPage> {
        let page = self.survivors.as_ref()?.read_unconfirmed(index, max_bytes).await;
        (!page.batches.is_empty()).then_some(page)
    }

    /// Where the partitions of a topic's shard end; `None` if its leader cannot be queried.
    pub(crate) async fn end_offsets(&self) -> Result<Option<Vec<u64>>, BackupError> {
        if self.is_lost() || !self.is_confirmed() {
            return Ok(None);
        }
        let client = self.stream.impatient();
        let partitions = &client.partitions(&self.stream.name, client.request_timeout());
        let shard = Some(to_shard_ref(self.stream.stream_id(), self.shard));
        let ask = || async move {
            let position = Some(v1::Position { at: Some(v1::position::At::Latest(true)) });
            Ok(partitions.offsets(v1::FindOffsetsRequest { shard, position }).await?.ends)
        };
        match unless_outdated(ask, || self.exists()).await {
            Err(BackupError::Call(error)) if error.reason() == Some(Reason::ShardNotFound) => Ok(None),
            read => self.tolerate(read),
        }
    }

    /// The first offset of each partition from a log index on; `None` if that cannot be determined.
    pub(crate) async fn offsets_at(&self, index: u64) -> Option<BTreeMap<u32, u64>> {
        let stream = self.stream.definition();
        let shard = stream.shards.iter().find(|shard| shard.id == self.shard)?;
        let own = shard.offsets.layout.resolve(stream.settings.partitions)?.within(shard.range);
        let request = v1::FindOffsetsRequest {
            shard: Some(to_shard_ref(self.stream.stream_id(), self.shard)),
            position: Some(v1::Position { at: Some(v1::position::At::AtIndex(index)) }),
        };
        let client = self.stream.impatient();
        let found = client.partitions(&self.stream.name, client.request_timeout()).offsets(request).await.ok()?;
        (!found.offsets.is_empty()).then(|| own.map(u32::from).zip(found.offsets).collect())
    }

    /// The offsets below which the records of partitions were deleted.
    pub(crate) async fn start_offsets(&self) -> Result<BTreeMap<u32, u64>, BackupError> {
        if self.is_lost() || !self.stream.definition().has_offsets(self.shard) {
            return Ok(BTreeMap::new());
        }
        if let Some(survivors) = &self.survivors {
            return Ok(survivors.start_offsets().await);
        }
        let client = self.stream.impatient();
        let partitions = &client.partitions(&self.stream.name, client.request_timeout());
        let request = v1::ListStartOffsetsRequest { shard: Some(to_shard_ref(self.stream.stream_id(), self.shard)) };
        let ask = || async move { Ok(partitions.start_offsets(request).await?) };
        let starts = match unless_outdated(ask, || self.exists()).await {
            Err(BackupError::Call(error)) if error.reason() == Some(Reason::ShardNotFound) => Vec::new(),
            read => self.tolerate(read)?.unwrap_or_default(),
        };
        Ok(starts.into_iter().map(|start| (start.partition, start.offset)).collect())
    }

    /// Up to where these consumer groups have handled the shard.
    pub(crate) async fn positions(&self, groups: &[ConsumerGroup]) -> Result<Vec<GroupPosition>, BackupError> {
        if self.is_lost() {
            return Ok(Vec::new());
        }
        if let Some(survivors) = &self.survivors {
            return Ok(survivors.positions(groups).await);
        }
        let StreamSource { name, found, .. } = self.stream;
        let client = &self.stream.impatient();
        let ask = || async move { Ok(client.backups().positions(name, found.stream_id, self.shard, groups).await?) };
        match unless_outdated(ask, || self.exists()).await {
            // Retention has deleted the shard, so its records will not be copied either.
            Err(BackupError::Call(error)) if error.reason() == Some(Reason::ShardNotFound) => Ok(Vec::new()),
            read => Ok(self.tolerate(read)?.unwrap_or_default()),
        }
    }

    /// The same for the groups of Kafka among them.
    pub(crate) async fn commits(&self, groups: &[ConsumerGroup]) -> Result<Vec<GroupCommits>, BackupError> {
        let has_offsets = self.stream.definition().has_offsets(self.shard);
        if self.is_lost() || !has_offsets || !groups.iter().any(|group| group.is_kafka) {
            return Ok(Vec::new());
        }
        if let Some(survivors) = &self.survivors {
            return Ok(survivors.commits(groups).await);
        }
        let StreamSource { name, found, .. } = self.stream;
        let client = &self.stream.impatient();
        let ask = || async move { Ok(client.backups().commits(name, found.stream_id, self.shard, groups).await?) };
        match unless_outdated(ask, || self.exists()).await {
            Err(BackupError::Call(error)) if error.reason() == Some(Reason::ShardNotFound) => Ok(Vec::new()),
            read => Ok(self.tolerate(read)?.unwrap_or_default()),
        }
    }

    /// The same for jobs; `None` from a node of an earlier version.
    pub(crate) async fn job_positions(&self, jobs: &[SavedJob]) -> Result<Option<Vec<JobPosition>>, BackupError> {
        if self.is_lost() || jobs.is_empty() {
            return Ok(Some(Vec::new()));
        }
        if let Some(survivors) = &self.survivors {
            return Ok(survivors.job_positions(jobs).await);
        }
        let StreamSource { name, found, .. } = self.stream;
        let client = &self.stream.impatient();
        let ask = || async move { Ok(client.backups().job_positions(name, found.stream_id, self.shard, jobs).await?) };
        match unless_outdated(ask, || self.exists()).await {
            Err(BackupError::Call(error)) if error.reason() == Some(Reason::ShardNotFound) => Ok(Some(Vec::new())),
            read => Ok(self.tolerate(read)?.unwrap_or(Some(Vec::new()))),
        }
    }
}

/// A deleted shard is an error here, because the caller has to discard what it has copied of the shard.
impl PageSource for &ShardSource<'_> {
    type Page = BatchPage;
    type Error = BackupError;

    async fn fetch(&self, fetch: Fetch) -> Result<Option<BatchPage>, BackupError> {
        self.read(fetch.position, fetch.max_bytes).await.map(Some)
    }
}

/// Reads a shard with its batches decrypted by the nodes. Such pages must never be written to a backup.
pub(crate) struct Decrypted<'a>(pub(crate) &'a ShardSource<'a>);

impl PageSource for Decrypted<'_> {
    type Page = BatchPage;
    type Error = BackupError;

    async fn fetch(&self, fetch: Fetch) -> Result<Option<BatchPage>, BackupError> {
        let Fetch { shard, position, max_bytes, .. } = fetch;
        let StreamSource { client, name, found, .. } = self.0.stream;
        let options = ReadOptions { incarnation: Some(found.stream_id), max_bytes, ..ReadOptions::default() };
        let read = || async move { Ok(client.backups().read_decrypted(name, shard, position, options).await?) };
        Ok(Some(self.0.note_base(unless_outdated(read, || self.0.exists()).await?)))
    }
}

impl fmt::Display for ShardSource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of stream {}", self.shard, self.stream.name)
    }
}
