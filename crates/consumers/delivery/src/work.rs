//! The work of one node on one delivery.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use thalweg_catalog::{Catalog, DestinationKind, FeatureLevel, Job, JobKind, OutgoingSettings, Stream};
use thalweg_client::Client;
use thalweg_consumer_groups::{HeldShard, NodeMember, Progress, WaitingRecords};
use thalweg_jobs::Work;
use thalweg_lambda::Dispatcher;
use thalweg_memory::{Borrower, Lender};
use thalweg_node_handles::ChangeCatalog;
use thalweg_types::{Backoff, Clock, ShardId, UnixMillis};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::columns::ColumnStore;
use crate::commit::{Committer, Held};
use crate::compacted::{Load, LoadProgress, LoadStep};
use crate::connections::KeptConnections;
use crate::contents::{COMPRESSOR_BYTES, Contents};
use crate::counts::DeliveryCounts;
use crate::definition::{Definition, Destination, Parsed};
use crate::error::{CommitError, TargetError};
use crate::findings::Reporter;
use crate::function::Transformer;
use crate::meaning::Meaning;
use crate::note::{Note, ObjectPlan, Part};
use crate::outside::Outside;
use crate::plan::{self, Due, Noticed, Rules};
use crate::read::{Reader, Until};
use crate::silence::Silence;
use crate::table::{Attempt, Extent};
use crate::target::Target;

/// Objects of one delivery that are made at the same time.
const OBJECTS_MAX: usize = 4;
/// Bytes of records that go to a service together. They are in memory as they are.
const SERVICE_BYTES_MAX: u64 = 8 * 1024 * 1024;
/// How long a destination may fail before a plan that was begun takes newer settings.
const GIVE_UP_AFTER: Duration = Duration::from_secs(300);
/// How often a node looks whether it has got another shard.
const LOOK_INTERVAL: Duration = Duration::from_millis(300);
/// How often a table is asked for its positions, so that a restore is noticed in shards without new records too.
const VERIFY_INTERVAL: Duration = Duration::from_secs(15);
/// The pauses after a failure.
const PAUSES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// The pause after the failure of a shard, for which all other shards wait.
const SHARD_PAUSE: Duration = Duration::from_secs(1);

/// Delivers the records of streams.
#[derive(Clone)]
pub struct Deliver(Arc<Parts>);

struct Parts {
    client: Client,
    catalog: watch::Receiver<Arc<Catalog>>,
    columns: ColumnStore,
    clock: Arc<dyn Clock>,
    outside: Outside,
    functions: Dispatcher,
    random: Mutex<StdRng>,
    counts: Arc<DeliveryCounts>,
    memory: Lender,
}

impl Deliver {
    /// Delivers within `memory`. The seed varies the names of objects.
    pub fn new(
        client: Client,
        catalog: watch::Receiver<Arc<Catalog>>,
        change: ChangeCatalog,
        clock: Arc<dyn Clock>,
        (outside, functions): (Outside, Dispatcher),
        memory: Lender,
        seed: u64,
    ) -> Deliver {
        let random = Mutex::new(StdRng::seed_from_u64(seed));
        let columns = ColumnStore { catalog: catalog.clone(), change };
        Deliver(Arc::new(Parts {
            client,
            catalog,
            columns,
            clock,
            outside,
            functions,
            random,
            counts: Arc::default(),
            memory,
        }))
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

    fn is_allowed(&self, job: &Job, catalog: &Catalog, settings: &OutgoingSettings) -> bool {
        let parsed =
            serde_json::from_str(&job.definition).ok().and_then(|stored: Definition| stored.parse_unnamed().ok());
        parsed.is_some_and(|parsed| Target::is_allowed(&parsed, catalog, settings))
    }

    /// The commits of several nodes to one Iceberg table would keep refusing each other.
    fn prefers_one_node(&self, job: &Job) -> bool {
        job.settings()["to"].as_str().map(DestinationKind::of) == Some(DestinationKind::Iceberg)
    }

    fn run(&self, member: Arc<NodeMember>) -> BoxFuture<'static, ()> {
        let parts = self.0.clone();
        let memory = parts.memory.borrower();
        let delivering = Delivering {
            reporter: Reporter::new(parts.catalog.clone(), parts.columns.change.clone()),
            connections: KeptConnections::new(parts.catalog.clone()),
            parts,
            member,
            memory,
            target: Mutex::default(),
            fails_since: Mutex::default(),
            silence: Silence::default(),
        };
        Box::pin(async move {
            let name = delivering.member.job_name();
            tokio::select! {
                biased;
                () = delivering.run() => {}
                never = delivering.connections.follow_revocations() => match never {},
                never = delivering.reporter.run(&name) => match never {},
            }
        })
    }
}

struct Delivering {
    parts: Arc<Parts>,
    member: Arc<NodeMember>,
    memory: Borrower,
    target: Mutex<Option<Target>>,
    connections: KeptConnections,
    /// When the destination began to refuse everything.
    fails_since: Mutex<Option<Instant>>,
    silence: Silence,
    reporter: Reporter,
}

/// What to do in one round.
struct Round {
    stream: Arc<Stream>,
    job: Arc<Job>,
    name: String,
    parsed: Parsed,
}

/// What a round has achieved.
#[derive(Default)]
struct Outcome {
    has_written: bool,
    /// Whether a service has taken a part of a plan, and the longest pause that it has asked for.
    has_advanced: bool,
    asked_pause: Duration,
    /// The worst failure. One of the destination ends the round; one of a shard leaves the other shards to go on.
    failure: Option<CommitError>,
}

impl Outcome {
    fn note<T>(&mut self, result: Result<T, CommitError>) -> Option<T> {
        if let Err(CommitError::Target(TargetError::Waits { pause, has_advanced, .. })) = &result {
            self.has_advanced |= has_advanced;
            self.asked_pause = self.asked_pause.max(*pause);
        }
        let keep = |error| {
            if !self.ends_round() {
                self.failure = Some(error);
            }
        };
        result.map_err(keep).ok()
    }

    fn ends_round(&self) -> bool {
        self.failure.as_ref().is_some_and(CommitError::is_of_destination)
    }
}

/// What a node remembers from round to round.
#[derive(Default)]
struct Memory {
    noticed: Noticed,
    /// The last flush for which it has looked at its shards.
    flush: Option<UnixMillis>,
    /// When its table last had all positions.
    verified: Option<Instant>,
    loads: BTreeMap<ShardId, LoadProgress>,
}

impl Delivering {
    async fn run(&self) {
        let mut catalog = self.parts.catalog.clone();
        let mut memory = Memory::default();
        let mut failures = 0;
        memory.flush = self.member.image().1.and_then(|job| job.flush_until);
        loop {
            catalog.borrow_and_update();
            let mut outcome = Outcome::default();
            let pause = tokio::select! {
                biased;
                pause = self.round(&mut memory, &mut outcome) => pause,
                never = self.silence.report(|problem| self.member.set_problem(problem)) => match never {},
            };
            let mut pause = outcome.note(pause).unwrap_or_default();
            // A destination that takes some objects or requests is not down.
            if outcome.has_written || outcome.has_advanced || outcome.failure.is_none() {
                *self.fails_since.lock() = None;
                failures = 0;
            }
            let failure = outcome.failure.as_ref().map(ToString::to_string);
            match &failure {
                Some(reason) if outcome.ends_round() && !outcome.has_advanced => self.connections.note_failure(reason),
                _ if outcome.has_written || outcome.has_advanced => self.connections.note_success(),
                _ => {}
            }
            self.member.set_problem(failure.or_else(|| self.connections.problem()).unwrap_or_default());
            if let Some(error) = outcome.failure {
                let message = error.to_string();
                let logged =
                    if matches!(error, CommitError::Target(_)) { self.member.loggable(&message) } else { &message };
                tracing::warn!(delivery = self.member.job_name(), error = %logged, "delivery attempt failed; retrying");
                self.parts.counts.count(&self.member.job_name(), |delivered| delivered.failures += 1);
                pause = SHARD_PAUSE;
                if error.is_of_destination() {
                    self.fails_since.lock().get_or_insert_with(Instant::now);
                    pause = PAUSES.pause(failures);
                    failures += 1;
                }
                // Two nodes that complete the same object must not disturb each other again and again.
                pause = pause.mul_f64(self.parts.random.lock().random_range(0.5..1.0)).max(outcome.asked_pause);
            }
            self.wait(pause, outcome.asked_pause, &mut catalog).await;
        }
    }

    /// Waits for the next round. A flush or another shard shortens `pause`, but not below what the destination has asked
    /// for. New settings end both pauses, because they may name another destination.
    async fn wait(&self, pause: Duration, asked_pause: Duration, catalog: &mut watch::Receiver<Arc<Catalog>>) {
        let not_before = Instant::now() + asked_pause;
        let held = self.member.held().into_keys().collect();
        let (_, job) = self.member.image();
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = self.shard_added(held) => {}
            () = self.job_changed(catalog, job.as_deref(), |old, new| old != new) => {}
        }
        if Instant::now() < not_before {
            let settings_changed = self.job_changed(catalog, job.as_deref(), |old, new| old.version != new.version);
            let _ = tokio::time::timeout_at(not_before, settings_changed).await;
        }
    }

    /// Resolves when this node has got another shard, whose records may have waited for long.
    async fn shard_added(&self, held: BTreeSet<ShardId>) {
        while self.member.held().keys().all(|shard| held.contains(shard)) {
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    /// Resolves when the catalog has a job for the delivery that `differs` from the `known` one.
    async fn job_changed(
        &self,
        catalog: &mut watch::Receiver<Arc<Catalog>>,
        known: Option<&Job>,
        differs: fn(&Job, &Job) -> bool,
    ) {
        let (stream, _) = self.member.image();
        let group = JobKind::Deliver.group_name(&self.member.job_name());
        let is_other = |catalog: &Arc<Catalog>| {
            let newest = catalog.stream(&stream.name).and_then(|stream| stream.groups.get(&group)?.job.clone());
            match (known, newest.as_deref()) {
                (Some(old), Some(new)) => differs(old, new),
                (old, new) => old.is_some() != new.is_some(),
            }
        };
        let _ = catalog.wait_for(is_other).await;
        // The next report of the member takes the change over.
        tokio::time::sleep(Duration::from_millis(100)).await;
        self.member.follow_catalog().ok();
    }

    /// Writes the objects that are due, and returns how long to wait for the next ones.
    async fn round(&self, memory: &mut Memory, outcome: &mut Outcome) -> Result<Duration, CommitError> {
        let (stream, job) = self.member.image();
        let Some(job) = job else { return Ok(PAUSES.longest) };
        let name = self.member.job_name();
        let parsed = Parsed::of_job(&job, &name, self.parts.catalog.borrow().feature_level())?;
        let round = Round { parsed, stream, job, name };
        self.connections.begin_round();
        // A node that has not written yet needs the previous settings too. A write reports the error.
        let _ = Meaning::of_both(&round.parsed, &self.connections, &self.parts.outside);
        self.complete_notes(&round, outcome).await;
        self.member.give_back().await;
        if memory.flush < round.job.flush_until {
            // A flush is to notice lost rows even if no record is waiting.
            memory.verified = None;
        }
        if !outcome.ends_round() {
            outcome.note(self.verify_table(&round, &mut memory.verified).await);
        }
        let following = self.load_compacted(&round, &mut memory.loads, outcome).await;
        if outcome.ends_round() {
            return Ok(Duration::ZERO);
        }
        let waiting = self.waiting(&round, following, &mut memory.noticed).await;
        for (shard, _) in waiting.iter().filter(|(_, waiting)| waiting.oldest.is_none()) {
            outcome.note(self.finish_if_read(&round, *shard).await);
        }
        let makes_files =
            !round.parsed.destination.is_service() || matches!(round.parsed.destination, Destination::Iceberg(_));
        let size_max = if makes_files { u64::MAX } else { SERVICE_BYTES_MAX };
        let (now, size_bytes) = (self.parts.clock.now(), round.parsed.definition.size_bytes.min(size_max));
        // A new flush takes all that waits, whichever clock has dated it.
        let is_new_flush = std::mem::replace(&mut memory.flush, round.job.flush_until) < round.job.flush_until;
        let flush_until = if is_new_flush { UnixMillis(u64::MAX) } else { round.job.flush_until.unwrap_or_default() };
        let rules = Rules { every_ms: round.parsed.definition.every_ms, size_bytes, flush_until };
        self.write_all(&round, plan::due(&waiting, &rules, now), size_bytes, outcome).await;
        Ok(if outcome.has_written { Duration::ZERO } else { plan::pause(&waiting, &rules, now) })
    }

    async fn verify_table(&self, round: &Round, verified: &mut Option<Instant>) -> Result<(), CommitError> {
        let definition = &round.parsed.definition;
        if !DestinationKind::of(&definition.to).is_table() {
            if !round.job.findings.warnings.is_empty() {
                self.reporter.set_warnings(Vec::new());
            }
            return Ok(());
        }
        if verified.is_some_and(|at| at.elapsed() < VERIFY_INTERVAL) {
            return Ok(());
        }
        let held = self.member.held();
        let lasts = held.keys().map(|shard| (*shard, None)).collect();
        let extent = Extent::of(&self.member, &round.stream, definition.history, &held, lasts).await?;
        if let Some(table) = self.target_of(&round.parsed)?.table() {
            self.reporter.set_warnings(table.verify(extent).await?);
            if definition.history.receipts > 0 {
                table.state_with(definition.history.receipts).await?;
            }
        }
        *verified = Some(Instant::now());
        Ok(())
    }

    /// Continues to load the compacted records of the shards that have no cursor yet. Returns the other shards.
    async fn load_compacted(
        &self,
        round: &Round,
        loads: &mut BTreeMap<ShardId, LoadProgress>,
        outcome: &mut Outcome,
    ) -> Held {
        let mut held = self.member.held();
        let level = self.parts.catalog.borrow().feature_level();
        if !round.stream.settings.kafka.is_compacted()
            || self.member.group().since.is_some()
            || !round.job.loads_compacted(level)
        {
            return held;
        }
        let is_unbegun = |shard: &ShardId, held: &mut HeldShard| {
            held.done.is_none() && held.note.is_empty() && round.stream.visible_shard(*shard).is_some()
        };
        let unbegun: Held = held.extract_if(.., is_unbegun).collect();
        loads.retain(|shard, _| unbegun.contains_key(shard));
        for (&shard, claim) in &unbegun {
            if outcome.ends_round() {
                break;
            }
            let step = async {
                let target = self.target_of(&round.parsed)?;
                let load =
                    Load { committer: self.committer(round), parsed: &round.parsed, target, held: &unbegun, shard };
                load.step(loads.entry(shard).or_default()).await
            };
            match outcome.note(step.await) {
                Some(LoadStep::NoBase) => drop(held.insert(shard, claim.clone())),
                Some(LoadStep::Advanced) => outcome.has_written = true,
                Some(LoadStep::Delayed) | None => {}
            }
        }
        held
    }

    /// What waits in those of the shards that have no object to complete.
    async fn waiting(&self, round: &Round, mut held: Held, noticed: &mut Noticed) -> BTreeMap<ShardId, WaitingRecords> {
        // The member may have claimed a shard that is newer than this round's image. Its position could not be moved.
        held.retain(|shard, held| held.note.is_empty() && round.stream.visible_shard(*shard).is_some());
        let mut waiting = self.member.waiting(held.keys().copied().collect()).await;
        let now = (self.parts.clock.now(), Instant::now());
        noticed.retain(|shard| held.contains_key(shard));
        for (shard, records) in &mut waiting {
            *records = noticed.dated((*shard, held[shard].done), *records, now);
        }
        waiting
    }

    /// Writes these objects, a few at a time.
    async fn write_all(&self, round: &Round, due: Vec<Due>, size_bytes: u64, outcome: &mut Outcome) {
        let (mut due, mut writing) = (due.into_iter(), FuturesUnordered::new());
        loop {
            while writing.len() < OBJECTS_MAX
                && !outcome.ends_round()
                && let Some(object) = due.next()
            {
                writing.push(self.write(round, object, size_bytes));
            }
            let Some(written) = writing.next().await else { return };
            outcome.has_written |= outcome.note(written) == Some(true);
        }
    }

    fn target_of(&self, parsed: &Parsed) -> Result<Target, TargetError> {
        let open = self.target.lock().take();
        let target = Target::of(parsed, &self.connections, &self.parts.outside, open)?.watched_by(&self.silence);
        let attempt = Attempt::new(
            &self.member.group(),
            &parsed.definition,
            self.parts.clock.now(),
            self.parts.random.lock().random(),
        );
        let target = target.with_columns_of(self.parts.columns.clone()).for_attempt(attempt);
        *self.target.lock() = Some(target.clone());
        Ok(target)
    }

    fn committer<'a>(&'a self, round: &'a Round) -> Committer<'a> {
        let newest = (round.job.version, &*round.parsed.definition);
        let gives_up = self.fails_since.lock().is_some_and(|since| since.elapsed() >= GIVE_UP_AFTER);
        Committer {
            member: &self.member,
            client: &self.parts.client,
            stream: &round.stream,
            newest,
            counts: &self.parts.counts,
            reporter: &self.reporter,
            memory: &self.memory,
            functions: &self.parts.functions,
            gives_up,
            level: self.parts.catalog.borrow().feature_level(),
        }
    }

    /// Completes the objects that this node or another one has begun.
    async fn complete_notes(&self, round: &Round, outcome: &mut Outcome) {
        let mut failed = BTreeSet::new();
        for (shard, _) in self.member.held().into_iter().filter(|(_, held)| !held.note.is_empty()) {
            // An object of several shards may have been completed with the one before.
            let Some(held) = self.member.held().remove(&shard).filter(|held| !held.note.is_empty()) else { continue };
            let note = Note::decode(&held.note).ok_or(TargetError::UnknownNote(shard).into());
            let Some(note) = outcome.note(note).filter(|note| !failed.contains(&note.object())) else { continue };
            let (object, open) = (note.object(), |parsed: &Parsed| self.target_of(parsed));
            match outcome.note(self.committer(round).complete(shard, note, open).await) {
                Some(has_written) => outcome.has_written |= has_written,
                None => drop(failed.insert(object)),
            }
            if outcome.ends_round() {
                return;
            }
        }
    }

    /// Finishes a closed shard that has no more records, because its children wait for that. Only a read tells: a leader that
    /// was deposed may report that nothing waits.
    async fn finish_if_read(&self, round: &Round, shard: ShardId) -> Result<(), CommitError> {
        let is_closed = round.stream.visible_shard(shard).is_some_and(|shard| !shard.is_open());
        let Some(held) = is_closed.then(|| self.member.held().remove(&shard)).flatten() else { return Ok(()) };
        let (position, contents) = (self.member.position(&held), Contents::new(&round.parsed));
        let (_, rest) = self.reader(round).read(shard, position, Until::Full(0), contents).await?;
        if rest.is_end && rest.last.is_none() && held.note.is_empty() {
            let finished = Progress { done: held.done, is_finished: true, ..Progress::default() };
            self.member.save(shard, &held, finished).await?;
        }
        Ok(())
    }

    fn reader<'a>(&'a self, round: &'a Round) -> Reader<'a> {
        Reader { client: &self.parts.client, stream: &round.stream }
    }

    /// Writes the records of these shards as one plan. Returns whether they had any.
    async fn write(&self, round: &Round, due: Due, size_bytes: u64) -> Result<bool, CommitError> {
        let target = self.target_of(&round.parsed)?;
        let loan = self.memory.borrow((due.bytes.min(size_bytes) + COMPRESSOR_BYTES) as usize).await;
        let (committer, held) = (self.committer(round), self.member.held());
        let (mut contents, mut parts) = (target.contents(&round.parsed).within(loan), Vec::new());
        let function =
            Transformer::of(&round.parsed.definition, (&round.name, &round.stream.name), &self.parts.functions);
        for shard in due.shards {
            // A shard with a note has come from another node a moment ago, and that comes first.
            let is_free = |held: &&HeldShard| held.note.is_empty() && !contents.is_full(size_bytes);
            let Some(held) = held.get(&shard).filter(is_free) else { continue };
            let (position, reader) = (self.member.position(held), self.reader(round));
            let (read, part) = match &function {
                Some(function) => {
                    let mut catalog = self.parts.catalog.clone();
                    let changed =
                        self.job_changed(&mut catalog, Some(&round.job), |old, new| old.version != new.version);
                    // Nothing is saved yet, and the new settings may replace a function that hangs.
                    tokio::select! {
                        biased;
                        read = function.read(&reader, (shard, position), size_bytes, contents) => read?,
                        () = changed => return Ok(false),
                    }
                }
                None => reader.read(shard, position, Until::Full(size_bytes), contents).await?,
            };
            contents = read;
            parts.extend(part.last.map(|last| Part::new(shard, last, part.is_end)));
        }
        let Some(oldest) = contents.oldest() else { return Ok(false) };
        contents.loan().resize(contents.memory_bytes() as usize);
        let (records, bytes) = (contents.records(), contents.bytes());
        let notes_schemas = committer.level >= FeatureLevel::PLANNED_SCHEMAS;
        let plan = ObjectPlan {
            id: self.parts.random.lock().random(),
            delivery: round.name.clone(),
            version: round.job.version,
            definition: Definition::clone(&round.parsed.definition),
            time: oldest.0,
            records,
            memory_bytes: contents.memory_bytes(),
            parts,
            schemas: contents.usable_schemas().filter(|_| notes_schemas),
        };
        committer.write(plan, &round.parsed, &held, contents, &target).await?;
        tracing::debug!(delivery = round.name, records, bytes, "wrote an object");
        Ok(true)
    }
}
