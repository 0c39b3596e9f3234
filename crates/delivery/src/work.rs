//! The work of one node on one delivery.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use thalweg_catalog::{Catalog, Job, JobKind, Stream};
use thalweg_client::Client;
use thalweg_groups::{HeldShard, MemberError, NodeMember, Progress, WaitingRecords};
use thalweg_jobs::Work;
use thalweg_types::{Clock, ShardId, UnixMillis};
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use crate::commit::{CommitError, Committer};
use crate::contents::Contents;
use crate::counts::DeliveryCounts;
use crate::definition::Definition;
use crate::note::{Note, ObjectPlan, Part};
use crate::plan::{self, Rules};
use crate::read::Reader;
use crate::target::{Outside, Target, TargetError};

/// Objects of one delivery that are made at the same time.
const OBJECTS_MAX: usize = 4;
/// Bytes of records that go to a service together. They are in memory as they are.
const SERVICE_BYTES_MAX: u64 = 8 * 1024 * 1024;
/// Room for objects is given out in parts of so many bytes.
const ROOM_UNIT: u64 = 64 * 1024;
/// How long a service may refuse all records before they go to the error output.
const GIVE_UP_AFTER: Duration = Duration::from_secs(300);
/// How often a node looks whether it has got another shard.
const LOOK_INTERVAL: Duration = Duration::from_millis(300);
/// The pauses after a failure.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Delivers the records of streams.
pub struct Deliver(Arc<Parts>);

struct Parts {
    client: Client,
    catalog: watch::Receiver<Arc<Catalog>>,
    clock: Arc<dyn Clock>,
    outside: Outside,
    random: Mutex<StdRng>,
    counts: Arc<DeliveryCounts>,
    /// Room for the objects that are being made, of all deliveries.
    room: Semaphore,
    room_units: u32,
}

impl Deliver {
    /// Delivers with at most `room_bytes` of memory. The seed varies the names of objects.
    pub fn new(
        client: Client,
        catalog: watch::Receiver<Arc<Catalog>>,
        clock: Arc<dyn Clock>,
        outside: Outside,
        (room_bytes, seed): (u64, u64),
    ) -> Deliver {
        let room_units = (room_bytes / ROOM_UNIT).clamp(1, u64::from(u32::MAX >> 4)) as u32;
        let (random, room) = (Mutex::new(StdRng::seed_from_u64(seed)), Semaphore::new(room_units as usize));
        Deliver(Arc::new(Parts { client, catalog, clock, outside, random, counts: Arc::default(), room, room_units }))
    }

    /// What this node has delivered.
    pub fn counts(&self) -> Arc<DeliveryCounts> {
        self.0.counts.clone()
    }
}

impl Work for Deliver {
    fn kind(&self) -> JobKind {
        JobKind::Deliver
    }

    fn run(&self, member: Arc<NodeMember>) -> BoxFuture<'static, ()> {
        let parts = self.0.clone();
        let delivering = Delivering { parts, member, target: Mutex::default(), fails_since: Mutex::default() };
        Box::pin(async move { delivering.run().await })
    }
}

struct Delivering {
    parts: Arc<Parts>,
    member: Arc<NodeMember>,
    target: Mutex<Option<Target>>,
    /// When the destination began to refuse everything.
    fails_since: Mutex<Option<Instant>>,
}

/// What to do in one round.
struct Round {
    stream: Arc<Stream>,
    job: Arc<Job>,
    name: String,
    definition: Definition,
}

impl Delivering {
    async fn run(&self) {
        let (mut catalog, mut failure_pause) = (self.parts.catalog.clone(), PAUSE_MIN);
        loop {
            catalog.borrow_and_update();
            let pause = match self.round().await {
                Ok(pause) => {
                    self.member.set_problem(String::new());
                    *self.fails_since.lock() = None;
                    failure_pause = PAUSE_MIN;
                    pause
                }
                Err(error) => {
                    tracing::warn!(delivery = self.member.job_name(), %error, "a delivery waits");
                    self.member.set_problem(error.to_string());
                    self.parts.counts.count(&self.member.job_name(), |delivered| delivered.failures += 1);
                    self.fails_since.lock().get_or_insert_with(Instant::now);
                    failure_pause = (failure_pause * 2).min(PAUSE_MAX);
                    // Two nodes that complete the same object must not disturb each other again and again.
                    failure_pause.mul_f64(self.parts.random.lock().random_range(0.5..1.0))
                }
            };
            let held = self.member.held().into_keys().collect();
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = self.shard_added(held) => {}
                () = self.job_changed(&mut catalog) => {}
            }
        }
    }

    /// Resolves when this node has got another shard, whose records may have waited for long.
    async fn shard_added(&self, held: BTreeSet<ShardId>) {
        while self.member.held().keys().all(|shard| held.contains(shard)) {
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    /// Resolves when the catalog has other settings or a flush for the delivery.
    async fn job_changed(&self, catalog: &mut watch::Receiver<Arc<Catalog>>) {
        let (stream, job) = self.member.image();
        let group = JobKind::Deliver.group_name(&self.member.job_name());
        let is_other = |catalog: &Arc<Catalog>| {
            let newest = catalog.stream(&stream.name).and_then(|stream| stream.groups.get(&group)?.job.clone());
            newest != job
        };
        let _ = catalog.wait_for(is_other).await;
        // The next report of the member takes the change over.
        tokio::time::sleep(Duration::from_millis(100)).await;
        self.member.follow_catalog().ok();
    }

    /// Writes the objects that are due, and returns how long to wait for the next ones.
    async fn round(&self) -> Result<Duration, CommitError> {
        let (stream, job) = self.member.image();
        let Some(job) = job else { return Ok(PAUSE_MAX) };
        let definition = serde_json::from_str(&job.definition)
            .map_err(|error| TargetError::Unreadable(error.to_string()))
            .map(|definition: Definition| Definition { aws: None, ..definition })?;
        let round = Round { stream, job, name: self.member.job_name(), definition };
        self.complete_notes(&round).await?;
        self.member.give_back().await;
        let now = self.parts.clock.now();
        let waiting = self.member.waiting(self.member.held().into_keys().collect()).await;
        self.finish_empty(&round, &waiting).await?;
        let is_service = round.definition.destination()?.is_service();
        let size_max = if is_service { SERVICE_BYTES_MAX } else { u64::from(self.parts.room_units) * ROOM_UNIT };
        let size_bytes = round.definition.size_bytes.min(size_max);
        let flush_until = round.job.flush_until.unwrap_or(UnixMillis(0));
        let rules = Rules { every_ms: round.definition.every_ms, size_bytes, flush_until };
        let due = plan::due(&waiting, &rules, now);
        if due.is_empty() {
            return Ok(plan::pause(&waiting, &rules, now));
        }
        let target = self.target_of(&round.definition)?;
        let writes = due.into_iter().map(|shards| self.write(&round, shards, size_bytes, &target));
        let written: Vec<_> = futures::stream::iter(writes).buffer_unordered(OBJECTS_MAX).collect().await;
        written.into_iter().collect::<Result<(), _>>()?;
        Ok(Duration::ZERO)
    }

    fn target_of(&self, definition: &Definition) -> Result<Target, TargetError> {
        let (catalog, open) = (self.parts.catalog.borrow().clone(), self.target.lock().take());
        let target = Target::of(definition, &catalog, &self.parts.outside, open)?;
        *self.target.lock() = Some(target.clone());
        Ok(target)
    }

    fn committer<'a>(&'a self, round: &'a Round) -> Committer<'a> {
        let newest = (round.job.version, &round.definition);
        let gives_up = self.fails_since.lock().is_some_and(|since| since.elapsed() >= GIVE_UP_AFTER);
        Committer {
            member: &self.member,
            client: &self.parts.client,
            stream: &round.stream,
            newest,
            since: self.member.since(),
            counts: &self.parts.counts,
            gives_up,
        }
    }

    /// Completes the objects that this node or another one has begun.
    async fn complete_notes(&self, round: &Round) -> Result<(), CommitError> {
        let noted = |(shard, held): (ShardId, HeldShard)| (!held.note.is_empty()).then_some((shard, held));
        for (shard, _) in self.member.held().into_iter().filter_map(noted) {
            // An object of several shards may have been completed with the one before.
            let Some(text) = self.member.held().get(&shard).map(|held| held.note.clone()) else { continue };
            if text.is_empty() {
                continue;
            }
            let note = Note::decode(&text).ok_or(TargetError::UnknownNote(shard))?;
            self.committer(round).complete(shard, note, |plan| self.target_of(&plan.definition)).await?;
        }
        Ok(())
    }

    /// Finishes closed shards without records, for which their children wait.
    async fn finish_empty(
        &self,
        round: &Round,
        waiting: &BTreeMap<ShardId, WaitingRecords>,
    ) -> Result<(), MemberError> {
        for (shard, held) in self.member.held() {
            let is_closed = round.stream.visible_shard(shard).is_some_and(|shard| !shard.is_open());
            let is_empty = waiting.get(&shard).is_some_and(|waiting| waiting.oldest.is_none());
            if is_closed && is_empty {
                let progress = Progress { done: held.done, note: held.note.clone(), is_finished: true };
                self.member.save(shard, &held, progress).await?;
            }
        }
        Ok(())
    }

    /// Writes one object with records of these shards.
    async fn write(&self, round: &Round, shards: Vec<ShardId>, size: u64, target: &Target) -> Result<(), CommitError> {
        let units = size.div_ceil(ROOM_UNIT).clamp(1, u64::from(self.parts.room_units)) as u32;
        let Ok(_room) = self.parts.room.acquire_many(units).await else { return Ok(()) };
        let (committer, held) = (self.committer(round), self.member.held());
        let reader = Reader { client: &self.parts.client, stream: &round.stream };
        let (mut contents, mut parts) = (Contents::new(&round.definition), Vec::with_capacity(shards.len()));
        for shard in shards {
            // A shard with a note has come from another node a moment ago, and that comes first.
            let is_free = |held: &&HeldShard| held.note.is_empty() && contents.bytes() < size;
            let Some(held) = held.get(&shard).filter(is_free) else { continue };
            let (read, part) = reader.read(shard, committer.position(held), None, size, contents).await?;
            contents = read;
            parts.extend(part.last.map(|last| Part::new(shard, last, part.is_end)));
        }
        let Some(oldest) = contents.oldest() else { return Ok(()) };
        let plan = ObjectPlan {
            id: self.parts.random.lock().random(),
            delivery: round.name.clone(),
            version: round.job.version,
            definition: round.definition.clone(),
            time: oldest.0,
            parts,
        };
        let (records, bytes) = (contents.records(), contents.bytes());
        committer.write(plan, &held, contents, target).await?;
        tracing::debug!(delivery = round.name, records, bytes, "an object is written");
        Ok(())
    }
}
