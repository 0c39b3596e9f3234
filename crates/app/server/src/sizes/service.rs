//! The SizeService.

use std::slice;
use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::{CatalogOperation, FeatureLevel, JobKind, LossCause, Stream};
use thalweg_proto::convert::{optional_stream_id, stream_name};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::permit::{CallerPermit, Shown};
use thalweg_proto::v1::preview_loss_request::Subject;
use thalweg_proto::v1::size_service_server::SizeService;
use thalweg_proto::v1::{
    DescribeSizesRequest, DescribeSizesResponse, MeasureShardsRequest, MeasureShardsResponse, PreviewLossRequest,
    PreviewLossResponse, RetentionPreview, ShardSize, StreamSize, TrimStreamRequest, TrimStreamResponse,
};
use thalweg_proto::wire;
use thalweg_types::{UnixMillis, visible};
use tokio::time::{Instant, sleep};
use tonic::{Request, Response, Status};

use super::Sizes;

/// How far the clock of a caller that means "now" may be ahead.
const AHEAD_MS_MAX: u64 = 60_000;
/// How long a trim waits for its shards, and how often it asks them.
const TRIM_TIMEOUT: Duration = Duration::from_secs(5);
const TRIM_POLL: Duration = Duration::from_millis(50);

type Answer<T> = Result<Response<T>, Status>;

impl Sizes {
    async fn stream(&self, name: &str) -> Result<Arc<Stream>, WireError> {
        self.lookup.stream(&stream_name(name)?).await
    }

    /// The stream and the consumer group of a job.
    fn job(&self, kind: JobKind, name: &str) -> Result<(Arc<Stream>, Option<String>), WireError> {
        let catalog = self.catalog();
        let unknown =
            || WireError::new(Reason::JobNotFound, format!("there is no {} `{}`", kind.noun(), visible(name)));
        let (stream, group) = catalog.find_job(kind, name).ok_or_else(|| self.lookup.missing(unknown()))?;
        Ok((stream.clone(), Some(group.name.clone())))
    }

    async fn trim(&self, request: TrimStreamRequest) -> Result<TrimStreamResponse, WireError> {
        let stream = self.stream(&request.stream_name).await?;
        let now = self.clock.now();
        if request.before_ms > now.0.saturating_add(AHEAD_MS_MAX) {
            let now = thalweg_input::time::format(now);
            let text = format!("the trim time must not be in the future; the cluster's current time is {now}");
            return Err(WireError::new(Reason::InvalidArgument, text));
        }
        let before = UnixMillis(request.before_ms).min(now);
        let had = self.measure(slice::from_ref(&stream), MeasureShardsRequest::default()).await.size(&stream);
        let lost = self.unhandled(&stream, None, Some(before)).await;
        let id = optional_stream_id(request.stream_id).unwrap_or(stream.id);
        (self.change)(CatalogOperation::TrimStream { stream: stream.name.clone(), id, before, by_limit: None }).await?;
        self.note_loss(&stream.name, LossCause::StreamTrimmed, &lost).await;
        // The controller's leader cuts the time off at its own clock.
        let agreed = self.catalog().stream_by_id(id).and_then(|stream| stream.dropped_until).unwrap_or_default();
        let (size, pending_shards) = self.trimmed(&stream, before.min(agreed)).await;
        Ok(TrimStreamResponse {
            trimmed_bytes: (had.bytes + had.tiered_bytes).saturating_sub(size.bytes + size.tiered_bytes),
            size: Some(size),
            lost: lost.into_iter().map(wire::to_unhandled).collect(),
            pending_shards,
        })
    }

    /// Waits until no shard has records before the time. Returns the size, and how many shards still may have some.
    async fn trimmed(&self, stream: &Arc<Stream>, before: UnixMillis) -> (StreamSize, u32) {
        let deadline = Instant::now() + TRIM_TIMEOUT;
        let request =
            MeasureShardsRequest { before_ms: Some(before.0), after_trim: true, ..MeasureShardsRequest::default() };
        loop {
            let measured = self.measure(slice::from_ref(stream), request.clone()).await;
            let pending = measured.shards(stream).filter(|shard| shard.is_none_or(|shard| shard.has_older)).count();
            let size = measured.size(stream);
            // The leaders ask the storage for the size of the objects that have expired.
            let is_counted = size.tiered_bytes == 0 || size.unknown_shards == 0;
            if pending == 0 && is_counted || Instant::now() >= deadline {
                return (size, pending as u32);
            }
            sleep(TRIM_POLL).await;
        }
    }
}

impl Sizes {
    /// Estimates what a change of the retention to `hours` would delete.
    async fn preview_retention(&self, stream: &Arc<Stream>, hours: u32) -> RetentionPreview {
        let before_ms = self.clock.now().minus_ms(u64::from(hours) * 3_600_000).0;
        if hours >= stream.retention_hours {
            return RetentionPreview { before_ms, ..RetentionPreview::default() };
        }
        let request = MeasureShardsRequest { before_ms: Some(before_ms), with_older: true, ..Default::default() };
        let measured = self.measure(slice::from_ref(stream), request).await;
        // Compacted records are not counted by their age.
        let may_have_older_base = |shard: &ShardSize| {
            stream.created_at.0 < before_ms && shard.compaction.is_some_and(|state| state.compacted_bytes > 0)
        };
        let is_unknown = |shard: &Option<&ShardSize>| {
            shard.is_none_or(|shard| shard.has_older && shard.older_records == 0 || may_have_older_base(shard))
        };
        let catalog = self.catalog();
        let has_grace = stream.is_tiered() && catalog.feature_level() >= FeatureLevel::OWNERSHIP;
        RetentionPreview {
            before_ms,
            records: measured.shards(stream).flatten().map(|shard| shard.older_records).sum(),
            bytes: measured.shards(stream).flatten().map(|shard| shard.older_bytes).sum(),
            unknown_shards: measured.shards(stream).filter(is_unknown).count() as u32,
            grace_seconds: catalog.tiering().filter(|_| has_grace).map_or(0, |tiering| tiering.delete_after_secs),
        }
    }
}

#[tonic::async_trait]
impl SizeService for Sizes {
    async fn describe_sizes(&self, request: Request<DescribeSizesRequest>) -> Answer<DescribeSizesResponse> {
        let permit = CallerPermit::of(&request);
        let is_shown = |stream: &Stream| !stream.name.is_internal() && permit.covers(Shown::Stream(stream.id));
        let streams: Vec<Arc<Stream>> = match request.get_ref().stream_name.as_str() {
            "" => self.catalog().streams().filter(|stream| is_shown(stream)).cloned().collect(),
            name => vec![self.stream(name).await?],
        };
        let retention = match request.get_ref() {
            DescribeSizesRequest { stream_name, retention_hours: hours @ 1.. } if !stream_name.is_empty() => {
                Some(self.preview_retention(&streams[0], *hours).await)
            }
            _ => None,
        };
        let measured = self.measure(&streams, MeasureShardsRequest::default()).await;
        Ok(Response::new(DescribeSizesResponse {
            streams: streams.iter().map(|it| measured.size(it)).collect(),
            retention,
        }))
    }

    async fn trim_stream(&self, request: Request<TrimStreamRequest>) -> Answer<TrimStreamResponse> {
        Ok(Response::new(self.trim(request.into_inner()).await?))
    }

    async fn preview_loss(&self, request: Request<PreviewLossRequest>) -> Answer<PreviewLossResponse> {
        let PreviewLossRequest { subject, before_ms } = request.into_inner();
        let (stream, only) = match subject.unwrap_or(Subject::StreamName(String::new())) {
            Subject::StreamName(name) => (self.stream(&name).await?, None),
            Subject::Delivery(name) => self.job(JobKind::Deliver, &name)?,
            Subject::Trigger(name) => self.job(JobKind::Trigger, &name)?,
            Subject::Queue(name) => self.job(JobKind::Queue, &name)?,
        };
        let now_ms = self.clock.now().0;
        let lost = self.unhandled(&stream, only.as_deref(), before_ms.map(UnixMillis)).await;
        let works = |group: &String| {
            let job = stream.groups.get(group).and_then(|group| group.job.as_ref());
            job.is_some_and(|job| job.kind != JobKind::Queue && !job.is_paused)
        };
        let working_groups = lost.iter().map(|reader| reader.group.clone()).filter(works).collect();
        let lost = lost.into_iter().map(wire::to_unhandled).collect();
        Ok(Response::new(PreviewLossResponse { lost, working_groups, now_ms }))
    }

    async fn measure_shards(&self, request: Request<MeasureShardsRequest>) -> Answer<MeasureShardsResponse> {
        Ok(Response::new(MeasureShardsResponse { shards: self.measure_here(request.get_ref()).await }))
    }
}
