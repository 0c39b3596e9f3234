//! Creates, changes, pauses, describes, moves and deletes queues.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use futures::StreamExt;
use thalweg_catalog::{FeatureLevel, GroupStart, JobChange, MAX_RECEIVES_MAX, QueueDefinition, VISIBILITY_MS_MAX};
use thalweg_input::duration;
use thalweg_jobs::{FoundJob, within};
use thalweg_proto::convert::{stream_name, to_shard_ref};
use thalweg_proto::errors::{Reason, WireError, not_upgraded};
use thalweg_proto::permit::{CallerPermit, RecordUse};
use thalweg_proto::{v1, wire};
use thalweg_types::{HashKey, StreamName};

use crate::image::{QueueImage, known_queues, to_message};
use crate::service::{CALL_TIMEOUT, QueueApi, SHARDS_AT_ONCE, in_range, invalid};

/// How far the clock of a caller may be ahead when it names the present time.
const CLOCKS_DIFFER_MS: u64 = 60_000;
/// How often a change is tried again because another one came first.
const UPDATE_ATTEMPTS: usize = 5;
/// Most dead letters of one peek, and most shards that read theirs for it at a time.
const PEEKED_MAX: u64 = 100;
const PEEKED_SHARDS_AT_ONCE: usize = 16;

/// The definition with the settings that are given, and with changed tags.
fn changed(
    mut definition: QueueDefinition,
    settings: Option<v1::QueueSettings>,
    (set, remove): (&HashMap<String, String>, &[String]),
) -> Result<QueueDefinition, WireError> {
    let v1::QueueSettings { visibility_ms, max_receives } = settings.unwrap_or_default();
    definition.visibility_ms = visibility_ms.unwrap_or(definition.visibility_ms);
    definition.max_receives = max_receives.unwrap_or(definition.max_receives);
    check_duration("visibility", definition.visibility_ms)?;
    in_range("max_receives", definition.max_receives.into(), 0..=MAX_RECEIVES_MAX.into())?;
    let (set, remove): (BTreeMap<_, _>, BTreeSet<_>) =
        (set.clone().into_iter().collect(), remove.iter().cloned().collect());
    definition.change_tags(&set, &remove).map_err(invalid)?;
    Ok(definition)
}

fn check_timing(timing: v1::QueueTiming) -> Result<(), WireError> {
    check_duration("delay", timing.delay_ms())?;
    check_duration("time_limit", timing.time_limit_ms())
}

fn check_duration(setting: &str, millis: u64) -> Result<(), WireError> {
    within(format_args!("`{setting}`"), millis, 0..=VISIBILITY_MS_MAX, duration::format_millis)
        .map(drop)
        .map_err(invalid)
}

/// Checks the settings of a queue as a node does.
pub fn check_settings(settings: v1::QueueSettings, timing: v1::QueueTiming) -> Result<(), WireError> {
    changed(QueueDefinition::new(0), Some(settings), (&HashMap::new(), &[]))?;
    check_timing(timing)
}

fn message(found: &FoundJob) -> Option<v1::Queue> {
    to_message(&found.stream, &found.group)
}

impl QueueApi {
    /// A queue decides its start once in each shard, so it could not wait for a later time.
    fn start(&self, start: Option<v1::GroupStart>) -> Result<GroupStart, WireError> {
        match wire::group_start(start) {
            GroupStart::At(time) if time.0 > self.node.clock.now().0 + CLOCKS_DIFFER_MS => Err(invalid(
                "a queue cannot start in the future; specify an earlier time, or start at the latest record",
            )),
            start => Ok(start),
        }
    }

    /// The definition with the times that are given.
    async fn timed(
        &self,
        mut definition: QueueDefinition,
        timing: Option<v1::QueueTiming>,
    ) -> Result<QueueDefinition, WireError> {
        let timing = timing.unwrap_or_default();
        check_timing(timing)?;
        if timing.delay_ms().max(timing.time_limit_ms()) > 0 && !self.node.has_level(FeatureLevel::MANAGED_JOBS).await {
            return Err(not_upgraded(Reason::InUse, "queue delays and time limits"));
        }
        definition.delay_ms = timing.delay_ms.unwrap_or(definition.delay_ms);
        definition.time_limit_ms = timing.time_limit_ms.unwrap_or(definition.time_limit_ms);
        Ok(definition)
    }

    pub(crate) async fn create(
        &self,
        request: v1::CreateQueueRequest,
        permit: &CallerPermit,
    ) -> Result<v1::CreateQueueResponse, WireError> {
        let stream = self.jobs.stream(&stream_name(&request.stream_name)?).await?;
        permit.check(stream.id, RecordUse::Read)?;
        let (name, start) = (&request.queue, self.start(request.start)?);
        let id = HashKey::of_partition_key(&format!("{}/{}/{name}", self.node.seed, self.node.clock.now().0));
        let definition = changed(QueueDefinition::new(id.0), request.settings, (&request.tags, &[]))?;
        let definition = self.timed(definition, request.timing).await?;
        if QueueImage::of(&self.node.catalog.borrow(), name).is_err() {
            match self.jobs.create(&stream.name, name, (definition.to_json(), 0), start).await {
                Ok(created) => {
                    self.open_soon(name).await;
                    return Ok(v1::CreateQueueResponse { queue: message(&created), existed: false });
                }
                // Another worker has created it at the same time.
                Err(error) if error.reason == Reason::AlreadyExists => {}
                Err(error) => return Err(error),
            }
        }
        let found = self.image(name).await?;
        let is_same = found.definition == QueueDefinition { id: found.definition.id.clone(), ..definition };
        let problem = match found.stream.id == stream.id {
            false if permit.check(found.stream.id, RecordUse::Read).is_err() => {
                "for another stream; choose another name".to_owned()
            }
            false => format!("for stream `{}`; choose another name", found.stream.name),
            true if request.if_missing || (is_same && found.group.start == start) => {
                return Ok(v1::CreateQueueResponse { queue: to_message(&found.stream, &found.group), existed: true });
            }
            true => "with different settings; change the existing queue, or choose another name".to_owned(),
        };
        Err(WireError::new(Reason::AlreadyExists, format!("queue `{name}` already exists {problem}")))
    }

    /// Opens a queue in its shards, which count its records from then on. Otherwise the first receive does that.
    async fn open_soon(&self, name: &str) {
        if let Ok(image) = self.image(name).await {
            let api = self.clone();
            tokio::spawn(async move { api.count_all(&image).await });
        }
    }

    pub(crate) async fn update(&self, request: v1::UpdateQueueRequest) -> Result<v1::UpdateQueueResponse, WireError> {
        let mut attempts = 0;
        loop {
            let found = self.jobs.find(&request.queue).await?;
            let before =
                found.group.queue().ok_or_else(|| invalid("the queue was defined by a newer version of Thalweg"))?;
            let definition = changed(before, request.settings, (&request.set_tags, &request.remove_tags))?;
            let definition = self.timed(definition, request.timing).await?.to_json();
            let version = found.job.version;
            attempts += 1;
            match self.jobs.change(&found, JobChange::Define { definition, hold_ms: 0, version }).await {
                Err(error) if error.reason == Reason::InUse && attempts < UPDATE_ATTEMPTS => {
                    let is_newer =
                        |image: &QueueImage| image.group.job.as_ref().is_some_and(|job| job.version != version);
                    self.image_that(&request.queue, is_newer).await?;
                }
                changed => return Ok(v1::UpdateQueueResponse { queue: message(&changed?) }),
            }
        }
    }

    pub(crate) async fn pause(&self, request: v1::PauseQueueRequest) -> Result<v1::PauseQueueResponse, WireError> {
        let found = self.jobs.find(&request.queue).await?;
        // A node of an earlier version would go on handing out records.
        if request.paused && !self.node.has_level(FeatureLevel::MANAGED_JOBS).await {
            return Err(not_upgraded(Reason::InUse, "requests to pause a queue"));
        }
        let changed = self.jobs.change(&found, JobChange::Pause(request.paused)).await?;
        Ok(v1::PauseQueueResponse { queue: message(&changed) })
    }

    pub(crate) async fn describe(
        &self,
        request: v1::DescribeQueueRequest,
    ) -> Result<v1::DescribeQueueResponse, WireError> {
        let image = self.image(&request.queue).await?;
        let counted = if request.without_counts { Default::default() } else { self.count_all(&image).await };
        Ok(v1::DescribeQueueResponse { queue: to_message(&image.stream, &image.group), ..counted })
    }

    async fn count_all(&self, image: &QueueImage) -> v1::DescribeQueueResponse {
        let shards = self.shards(image);
        let count = |shard| {
            let request = v1::CountRequest { queue: Some(image.reference.clone()), shard: Some(image.in_shard(shard)) };
            let shards = &shards;
            async move { (shard, shards.count(shard, request).await) }
        };
        let calls: Vec<_> = image.shards().map(count).collect();
        let mut answers = futures::stream::iter(calls).buffered(SHARDS_AT_ONCE);
        let (mut all, mut sum) = (v1::DescribeQueueResponse::default(), v1::QueueCounts::default());
        while let Some((shard, answer)) = answers.next().await {
            let Ok(v1::CountResponse { counts: Some(counts), full }) = answer else {
                all.unknown_shards.push(shard.0);
                continue;
            };
            all.full_shards.extend(full.then_some(shard.0));
            sum.visible += counts.visible;
            sum.has_more_visible |= counts.has_more_visible;
            sum.delayed += counts.delayed;
            sum.in_flight += counts.in_flight;
            sum.visible_dead_letters += counts.visible_dead_letters;
            sum.in_flight_dead_letters += counts.in_flight_dead_letters;
            let times = [sum.oldest_visible_ms, counts.oldest_visible_ms];
            sum.oldest_visible_ms = times.into_iter().filter(|time| *time > 0).min().unwrap_or(0);
        }
        v1::DescribeQueueResponse { counts: Some(sum), ..all }
    }

    pub(crate) async fn peek(
        &self,
        request: v1::PeekDeadLettersRequest,
    ) -> Result<Vec<v1::PeekedDeadLetter>, WireError> {
        let (image, limit) = (self.image(&request.queue).await?, request.limit);
        in_range("`limit`", limit.into(), 1..=PEEKED_MAX)?;
        let shards = self.shards(&image);
        let peek = |shard| {
            let (queue, in_shard) = (Some(image.reference.clone()), Some(image.in_shard(shard)));
            shards.peek(shard, v1::PeekRequest { queue, shard: in_shard, limit })
        };
        let mut answers =
            futures::stream::iter(image.shards().map(peek).collect::<Vec<_>>()).buffered(PEEKED_SHARDS_AT_ONCE);
        let (mut letters, mut failure) = (Vec::new(), None);
        while letters.len() < limit as usize
            && let Some(answer) = answers.next().await
        {
            match answer {
                Ok(found) => letters.extend(found),
                Err(error) => failure = Some(error),
            }
        }
        letters.truncate(limit as usize);
        // An empty list would say that there are none.
        match failure.filter(|_| letters.is_empty()) {
            Some(error) => {
                Err(WireError::new(Reason::Unavailable, format!("a shard cannot read its dead letters: {error}")))
            }
            None => Ok(letters),
        }
    }

    pub(crate) async fn list(
        &self,
        request: v1::ListQueuesRequest,
        permit: &CallerPermit,
    ) -> Result<v1::ListQueuesResponse, WireError> {
        let found = self.jobs.list(&request.stream_name, permit).await?;
        Ok(v1::ListQueuesResponse { queues: found.iter().filter_map(message).collect() })
    }

    pub(crate) async fn seek(&self, request: v1::SeekQueueRequest) -> Result<v1::SeekQueueResponse, WireError> {
        let moved = self.jobs.seek(&request.queue, self.start(request.start)?).await?;
        self.open_soon(&request.queue).await;
        Ok(v1::SeekQueueResponse { queue: message(&moved) })
    }

    pub(crate) async fn delete(&self, request: v1::DeleteQueueRequest) -> Result<v1::DeleteQueueResponse, WireError> {
        let stream = self.jobs.find(&request.queue).await?.stream.name.clone();
        self.jobs.delete(&request.queue).await?;
        tokio::spawn(self.clone().forget_gone(stream));
        Ok(v1::DeleteQueueResponse {})
    }

    /// Frees the memory of deleted queues. A shard that misses this does it for the next queue, or as records expire.
    async fn forget_gone(self, name: StreamName) {
        let catalog = self.node.catalog.borrow().clone();
        let Some(stream) = catalog.stream(&name) else { return };
        let (shards, known) = (self.node.client.queue_shards(&name, CALL_TIMEOUT), known_queues(&catalog, stream));
        let all: Vec<_> = stream.visible_shards().map(|shard| shard.id).collect();
        let forget = |shard| {
            let request = v1::ForgetRequest { shard: Some(to_shard_ref(stream.id, shard)), known: Some(known.clone()) };
            let shards = &shards;
            async move { drop(shards.forget(shard, request).await) }
        };
        futures::stream::iter(all).for_each_concurrent(SHARDS_AT_ONCE, forget).await;
    }
}
