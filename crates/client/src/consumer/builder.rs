//! The settings of a consumer, and its start.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use thalweg_proto::v1::Join;
use thalweg_types::{ShardId, StreamId, StreamName};
use tokio::sync::{Semaphore, mpsc};

use super::batches::Consumer;
use super::checkpoint::{Checkpoint, StartPosition};
use super::coordinator::Coordinator;
use super::ends::{self, EndPosition, LOOKUPS_MAX, ShardFacts};
use super::error::ConsumeError;
use super::lineage::Lineage;
use super::newest;
use super::reader::{ReaderContext, TURNS_MIN};
use super::skips::{BatchStart, Skips};
use super::user_records::UserRecordConsumer;
use crate::client::Client;
use crate::internal::ClusterSource;
use crate::routing::{Image, Routing};
use crate::worker::WorkerBuilder;

/// Most bytes that a consumer without a group reads ahead by default.
const READ_AHEAD_BYTES: usize = 16 * 1024 * 1024;

/// Builds a [`Consumer`]. Every setting has a default.
#[derive(Clone, Debug)]
pub struct ConsumerBuilder {
    client: Client,
    stream: StreamName,
    start: StartPosition,
    since: Option<StreamId>,
    last: Option<u32>,
    end: Option<EndPosition>,
    shard: Option<ShardId>,
    skips: Skips,
    max_buffered_bytes: Option<usize>,
    page_bytes: u32,
    whole_records: bool,
    exact_start: bool,
}

impl Client {
    /// A builder of a consumer of a stream.
    pub fn consumer(&self, stream: &StreamName) -> ConsumerBuilder {
        ConsumerBuilder::new(self.clone(), stream.clone())
    }
}

impl Consumer {
    /// A builder of a consumer.
    pub fn builder(client: Client, stream: StreamName) -> ConsumerBuilder {
        ConsumerBuilder::new(client, stream)
    }
}

impl ConsumerBuilder {
    pub(crate) fn new(client: Client, stream: StreamName) -> ConsumerBuilder {
        ConsumerBuilder {
            client,
            stream,
            start: StartPosition::default(),
            since: None,
            last: None,
            end: None,
            shard: None,
            skips: Skips::default(),
            max_buffered_bytes: None,
            page_bytes: 256 * 1024,
            whole_records: false,
            exact_start: false,
        }
    }

    /// Where to start; default [`StartPosition::Latest`].
    #[must_use]
    pub fn from(mut self, start: StartPosition) -> Self {
        self.start = start;
        self
    }

    /// If the start is a time in the future, leaves out the records that arrive before it. By default they are returned,
    /// because the time may be "now" by a clock that is ahead.
    #[must_use]
    pub fn exact_start(mut self) -> Self {
        self.exact_start = true;
        self
    }

    /// Reads this incarnation of the stream or a later one. Nodes that still know an earlier stream of the name are not
    /// believed.
    #[must_use]
    pub fn since(mut self, incarnation: StreamId) -> Self {
        self.since = Some(incarnation);
        self
    }

    /// Starts with this number of the newest records, in place of [`from`](Self::from): of those before the end, if there
    /// is one. Records are compared by their arrival. To find them, at most about twice as much is read.
    #[must_use]
    pub fn last(mut self, records: u32) -> Self {
        self.last = Some(records);
        self
    }

    /// Ends there. By default, a consumer follows new records.
    #[must_use]
    pub fn until(mut self, end: EndPosition) -> Self {
        self.end = Some(end);
        self
    }

    /// Reads this shard only, and ends after its last record if it is closed.
    #[must_use]
    pub fn shard(mut self, shard: ShardId) -> Self {
        self.shard = Some(shard);
        self
    }

    /// Leaves out the first records of a batch. For a consumer that resumes from a checkpoint before the batch.
    #[must_use]
    pub fn skip(mut self, shard: ShardId, skip: BatchStart) -> Self {
        self.skips.insert(shard, skip);
        self
    }

    /// Most bytes of records that are read ahead; default 16 MiB, and 8 MiB for a member of a group.
    #[must_use]
    pub fn max_buffered_bytes(mut self, bytes: usize) -> Self {
        self.max_buffered_bytes = Some(bytes.clamp(1, u32::MAX as usize / 8));
        self
    }

    /// Largest batch in bytes; default 256 KiB. A larger record is returned alone.
    #[must_use]
    pub fn page_bytes(mut self, bytes: u32) -> Self {
        self.page_bytes = bytes.max(1);
        self
    }

    /// Returns records in which the Kinesis Producer Library has packed others as they lie in their shards. By default,
    /// the packed records are returned: each with its own keys and data, and the sequence number of the record that it
    /// was packed in. Those that the library writes again are left out, see [`UserRecords::misplaced`].
    ///
    /// [`UserRecords::misplaced`]: crate::UserRecords::misplaced
    #[must_use]
    pub fn whole_records(mut self) -> Self {
        self.whole_records = true;
        self
    }

    /// A member of a consumer group instead: it shares the stream with the group's other members, and the cluster keeps
    /// its positions. The group says where reading starts. `max_buffered_bytes` then bounds the records that are
    /// delivered and not done.
    pub fn group(self, name: impl Into<String>) -> WorkerBuilder {
        let join = Join {
            stream_name: self.stream.to_string(),
            group: name.into(),
            max_unacked_bytes: self.max_buffered_bytes.unwrap_or(0) as u64,
            whole_records: self.whole_records,
            heartbeats: true,
            flushes: true,
            accepts_large_headers: true,
            ..Join::default()
        };
        WorkerBuilder::new(self.client, self.stream, join)
    }

    /// Starts reading. Every record that is written after this returns will be read.
    pub async fn start(self) -> Result<Consumer, ConsumeError> {
        let timeout = self.client.request_timeout();
        let routing = self.client.routing(&self.stream);
        let image = self.image_of_now(&routing, timeout).await?;
        self.check_incarnation(image.stream_id())?;
        let source = ClusterSource::with_routing(&self.client, routing, image.stream_id());
        let only = self.shard;
        let shards = image.shards().filter(|shard| only.is_none_or(|wanted| wanted == shard.id));
        let shards: Vec<ShardFacts> = shards.map(ShardFacts::from).collect();
        let ends = match &self.end {
            Some(end) => Some(ends::find(&source, shards.clone(), end).await?),
            None => None,
        };
        let (start, skips) = match self.last {
            Some(last) => {
                let newest = match &ends {
                    Some(ends) => ends.clone(),
                    None => ends::find(&source, shards.clone(), &EndPosition::Now).await?,
                };
                let (start, skips) = newest::find(&source, shards, &newest, last, self.whole_records).await?;
                (StartPosition::Resume(start), skips)
            }
            None => (self.start, self.skips),
        };
        let mut lineage = Lineage::new(&start, &image);
        if let Some(wanted) = wanted(only, ends.as_ref()) {
            lineage.limit_to(wanted);
        }
        pin_latest(&source, &mut lineage).await?;
        let room_bytes = self.max_buffered_bytes.unwrap_or(READ_AHEAD_BYTES);
        let (sender, queue) = mpsc::unbounded_channel();
        let checkpoint = lineage.checkpoint();
        let context = ReaderContext {
            source,
            room: Arc::new(Semaphore::new(room_bytes)),
            room_bytes: room_bytes as u32,
            page_bytes: self.page_bytes,
            turns: Semaphore::new((room_bytes / self.page_bytes as usize).max(TURNS_MIN)),
            sender,
        };
        let task = tokio::spawn(Coordinator::new(context, lineage, ends.clone()).run()).abort_handle();
        Ok(Consumer {
            queue,
            checkpoint,
            ends,
            skips,
            whole_records: self.whole_records,
            exact_start: self.exact_start,
            task,
        })
    }

    /// As [`ConsumerBuilder::start`], with the sub-sequence numbers of records that the Kinesis Producer Library has
    /// packed. Positions and checkpoints are the same for both.
    pub async fn start_user_records(self) -> Result<UserRecordConsumer, ConsumeError> {
        self.start().await.map(UserRecordConsumer::new)
    }

    /// An image of the checkpoint's incarnation or of a later one.
    async fn image_of_now(&self, routing: &Routing, timeout: Duration) -> Result<Arc<Image>, ConsumeError> {
        let since = match &self.start {
            StartPosition::Resume(checkpoint) => Some(checkpoint.stream()),
            _ => self.since,
        };
        let image = match since {
            Some(since) => routing.known_since(since, timeout).await,
            None => routing.known(timeout).await,
        };
        Ok(image?)
    }

    /// Refuses a checkpoint of an earlier stream of the same name.
    fn check_incarnation(&self, found: StreamId) -> Result<(), ConsumeError> {
        match &self.start {
            StartPosition::Resume(checkpoint) if checkpoint.stream() != found => {
                let (stream, checkpoint) = (self.stream.clone(), checkpoint.stream());
                Err(ConsumeError::OtherStream { stream, checkpoint, found })
            }
            _ => Ok(()),
        }
    }
}

/// The shards that are read; `None` for all, and those to come.
fn wanted(shard: Option<ShardId>, ends: Option<&Checkpoint>) -> Option<BTreeSet<ShardId>> {
    match (shard, ends) {
        (_, Some(ends)) => Some(ends.shards().map(|(shard, _)| shard).collect()),
        (Some(shard), None) => Some([shard].into()),
        (None, None) => None,
    }
}

/// Replaces "latest" by the current end of each shard.
async fn pin_latest(source: &ClusterSource, lineage: &mut Lineage) -> Result<(), ConsumeError> {
    let shards = lineage.starting_at_latest();
    let pins = shards
        .into_iter()
        .map(|shard| async move { Ok::<_, ConsumeError>((shard, ends::latest(source, shard).await?)) });
    let pinned: Vec<_> = stream::iter(pins).buffer_unordered(LOOKUPS_MAX).try_collect().await?;
    pinned.into_iter().for_each(|(shard, progress)| lineage.pin(shard, progress));
    Ok(())
}
