//! Begins an import, or opens the one that a stream has.
//!
//! Holds: the header is saved last, and no record is copied before it. An interrupted beginning is simply repeated.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use thalweg_client::{CreateStream, Reason};
use thalweg_types::limits::{RECORD_BYTES_MAX, RETENTION_HOURS_MAX, RETENTION_HOURS_MIN};
use thalweg_types::{HashRange, StreamId};
use tokio::sync::Semaphore;

use crate::retries::Retries;
use crate::rules::layout::{self, Shard, Shards};
use crate::rules::lineage::Pair;
use crate::rules::position::Position;
use crate::source::{SourceStream, invalid_list};
use crate::state::{FORMAT, Flag, Header, State};
use crate::target::Target;
use crate::{Import, ImportError, Parts};

/// How long a step of the beginning may fail, as while another copy makes the same reshards.
const PATIENCE: Duration = Duration::from_secs(120);
/// AWS does not count the partition key, of up to 1 KiB, towards a record's size. The stamp needs the rest.
const RECORD_MARGIN_KIB: u32 = 2;

impl Import {
    /// Opens the import into a stream.
    pub async fn open(parts: Parts) -> Result<Arc<Import>, ImportError> {
        let target = parts.client.streams().describe(&parts.stream).await?.id;
        let state = State::new(&parts.client, &parts.stream, target);
        let header = state.header().await?.ok_or_else(|| ImportError::NoImport(parts.stream.clone()))?;
        let pages = Semaphore::new(parts.options.parallel);
        let import = Import { parts, target, header, state, pages };
        import.check_source().await?;
        Ok(Arc::new(import))
    }

    /// Creates the stream unless it exists, gives it the oldest hash ranges of the source, and opens its import.
    pub async fn begin(parts: Parts) -> Result<Arc<Import>, ImportError> {
        let source = parts.source.describe().await?;
        refuse_itself(&parts, &source).await?;
        parts.progress.begin("creating the source's oldest shards");
        let listed = parts.source.list().await?.shards;
        let roots = layout::roots(&listed).ok_or_else(invalid_list)?;
        let beginning = Beginning { parts: &parts, source, listed, roots };
        let mut retries = Retries::new(&parts.progress, PATIENCE);
        loop {
            match beginning.step().await {
                Ok(true) => return Import::open(parts).await,
                Ok(false) => retries.reset(),
                Err(error) => retries.pause_if_transient(error).await?,
            }
        }
    }

    pub(crate) fn target(&self) -> Target<'_> {
        Target::new(&self.parts, self.target)
    }

    /// Fails unless the source is still the stream with which the import began.
    pub(crate) async fn check_source(&self) -> Result<(), ImportError> {
        let Import { parts: Parts { source, stream, .. }, header, .. } = self;
        let found = source.describe().await?;
        if found.arn != header.arn {
            return Err(ImportError::conflict(
                format!("stream `{stream}` is a copy of {}, but the source is now {}", header.arn, found.arn),
                "use the profile and the source options with which the import began, or import into another stream",
            ));
        }
        if found.created.secs() != header.source_created.secs() {
            return Err(ImportError::conflict(
                format!("the source {} at {} was deleted and created again", header.arn, source.address()),
                format!(
                    "`{stream}` keeps the records of the earlier source. Import the new one into another stream, or \
                     delete `{stream}` first"
                ),
            ));
        }
        Ok(())
    }
}

/// `AWS_ENDPOINT_URL` may already point at the target's cluster, under any address. Both APIs of a cluster report the
/// creation time in milliseconds.
async fn refuse_itself(parts: &Parts, source: &SourceStream) -> Result<(), ImportError> {
    let target = match parts.client.streams().describe(&parts.stream).await {
        Err(error) if error.reason() == Some(Reason::StreamNotFound) => return Ok(()),
        described => described?,
    };
    if source.created == target.created && source.arn.ends_with(&format!("/{}", parts.stream.local())) {
        return Err(ImportError::Usage(format!(
            "the source at {} is the target itself: unset AWS_ENDPOINT_URL and AWS_ENDPOINT_URL_KINESIS, or specify \
             --source-endpoint",
            parts.source.address()
        )));
    }
    Ok(())
}

struct Beginning<'p> {
    parts: &'p Parts,
    source: SourceStream,
    listed: Shards,
    roots: Vec<Shard>,
}

impl Beginning<'_> {
    /// Returns whether the header is saved.
    async fn step(&self) -> Result<bool, ImportError> {
        let Parts { client, stream, .. } = self.parts;
        let wanted: Vec<HashRange> = self.roots.iter().map(|root| root.range).collect();
        let id = self.create(&wanted).await?;
        let target = Target::new(self.parts, id);
        let state = State::new(client, stream, id);
        let shards = target.list().await?;
        let checks = futures::stream::iter(shards.keys().copied()).map(|shard| target.is_empty(shard));
        let is_empty = checks.buffer_unordered(self.parts.options.parallel).try_all(async |is_empty| is_empty).await?;
        // Another copy may have begun since, and then both its records and its reshards are legitimate.
        if state.header().await?.is_some() {
            return Ok(true);
        }
        if !is_empty {
            return Err(ImportError::conflict(
                format!("stream `{stream}` already contains records, and an import needs an empty stream"),
                format!(
                    "import into a new stream with `thalweg import copy NEW --source {stream}`, or delete this one"
                ),
            ));
        }
        let retention_hours = target.check().await?.retention_hours;
        let reshards = layout::next_reshards(&shards, &wanted);
        for reshard in &reshards {
            target.reshard(*reshard).await?;
        }
        if !reshards.is_empty() {
            return Ok(false);
        }
        if retention_hours < self.source.retention_period_hours {
            self.parts.progress.warn(&format!(
                "`{stream}` keeps records for {retention_hours} hours, but the source keeps them for {}",
                self.source.retention_period_hours
            ));
        }
        target.allow_records_of(self.record_bytes_max()).await?;
        self.save(&state, &shards).await.map(|()| true)
    }

    fn record_bytes_max(&self) -> u32 {
        let kib = self.source.max_record_size_kib.unwrap_or(1024).saturating_add(RECORD_MARGIN_KIB);
        kib.saturating_mul(1024).min(RECORD_BYTES_MAX as u32)
    }

    async fn create(&self, wanted: &[HashRange]) -> Result<StreamId, ImportError> {
        let streams = self.parts.client.streams();
        match streams.describe(&self.parts.stream).await {
            Err(error) if error.reason() == Some(Reason::StreamNotFound) => {}
            described => return Ok(described?.id),
        }
        let settings = CreateStream {
            shard_count: Some(layout::initial_count(wanted)),
            retention_hours: Some(self.source.retention_period_hours.clamp(RETENTION_HOURS_MIN, RETENTION_HOURS_MAX)),
            record_bytes_max: Some(self.record_bytes_max()),
            ..CreateStream::default()
        };
        match streams.create(&self.parts.stream, settings).await {
            Err(error) if error.reason() == Some(Reason::AlreadyExists) => Err(ImportError::Busy(error.to_string())),
            created => Ok(created?.id),
        }
    }

    async fn save(&self, state: &State, shards: &Shards) -> Result<(), ImportError> {
        let mut open: Vec<&Shard> = shards.values().filter(|shard| shard.is_open).collect();
        open.sort_by_key(|shard| shard.range);
        if open.len() != self.roots.len() {
            return Err(ImportError::Busy(format!("the shards of `{}` are not open yet", self.parts.stream)));
        }
        let header = Header {
            format: FORMAT,
            origin: self.parts.source.origin().clone(),
            arn: self.source.arn.clone(),
            source_created: self.source.created,
            retention_hours: self.source.retention_period_hours,
            began: self.parts.clock.now(),
            layout: open.iter().map(|shard| shard.id.0).max().unwrap_or_default(),
        };
        // The history begins with whichever record is the oldest at the first read.
        let position = Position::new(header.began, header.retention_hours);
        state.prepare().await?;
        for (root, shard) in self.roots.iter().zip(open) {
            let pair = Pair { source: root.id, target: shard.id, range: root.range, parents: Vec::new() };
            state.add(&header, &pair, &position).await?;
            if !self.listed.contains_key(&root.id) {
                state.mark(&header, root.id, Flag::Done).await?;
            }
        }
        state.begin(&header).await
    }
}
