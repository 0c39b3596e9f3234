//! Writes objects so that each record is in exactly one.
//!
//! ```text
//!   shard A (home)     shard B            shard C            storage
//!                      note: part of X    note: part of X                  1
//!   note: plan of X                                                        2  from here on, X is written
//!                                                            X             3
//!                      done, no note      done, no note                    4
//!   done, no note                                                          5
//! ```
//! Each save counts only while its node owns the shard, and a node that takes a shard over gets its note. It completes the
//! object of a plan: it reads the same records, writes the same object under the same name, and goes on with step 4. If it
//! finds a part, it first takes the home shard from its owner. After that, either the plan stands there, or it can never
//! be written, and the part is void. The answers of a [function](crate::function) are stored before step 1, and deleted after
//! step 5. At both times the home shard has a [`Note::Staged`], so that a successor deletes them after a failure.
//! This file gathers the facts and acts; [`completion`] decides.
//!
//! Holds: a shard moves past records only when their object is written. If one shard has moved, the object is complete.

pub mod completion;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use thalweg_catalog::{FeatureLevel, Stream};
use thalweg_client::Client;
use thalweg_consumer_groups::{HeldShard, MemberError, NodeMember, Progress};
use thalweg_lambda::Dispatcher;
use thalweg_memory::Borrower;
use thalweg_sink::compute;
use thalweg_types::{SequenceNumber, ShardId, UnixMillis};

use crate::contents::Contents;
use crate::counts::{DeliveryCounts, Written};
use crate::definition::{Definition, Parsed};
use crate::error::{CommitError, TargetError};
use crate::findings::Reporter;
use crate::function::Transformer;
use crate::function::kept::KeptVerdicts;
use crate::naming::Naming;
use crate::note::{Note, ObjectPlan, Part};
use crate::read::{Reader, Until};
use crate::storage::Existing;
use crate::table::Extent;
use crate::target::Target;
use completion::{Completion, Noted, PartFacts};

/// Calls to shards and to the storage at the same time.
const CALLS_MAX: usize = 32;

/// The shards of this node as they were when an object was begun. All its steps are for these owners: a shard that was lost
/// and claimed again in between has other notes and positions.
pub(crate) type Held = BTreeMap<ShardId, HeldShard>;

/// What is needed to write objects.
pub(crate) struct Committer<'a> {
    pub(crate) member: &'a NodeMember,
    pub(crate) client: &'a Client,
    pub(crate) stream: &'a Stream,
    /// The present version of the settings.
    pub(crate) newest: (u64, &'a Definition),
    pub(crate) counts: &'a DeliveryCounts,
    pub(crate) reporter: &'a Reporter,
    pub(crate) memory: &'a Borrower,
    pub(crate) functions: &'a Dispatcher,
    /// Whether the destination has failed for so long that a plan no longer insists on its settings and its first object.
    pub(crate) gives_up: bool,
    pub(crate) level: FeatureLevel,
}

impl Committer<'_> {
    /// Writes down the plan of an object, writes the object, and moves the positions.
    pub(crate) async fn write(
        &self,
        plan: ObjectPlan,
        parsed: &Parsed,
        held: &Held,
        mut contents: Contents,
        target: &Target,
    ) -> Result<(), CommitError> {
        let Some((home, others)) = plan.parts.split_first() else { return Ok(()) };
        let part = Note::Part { object: plan.id, home: home.shard().0 };
        let noted = |note: Bytes| {
            move |_: &Part, held: &HeldShard| Progress { done: held.done, note: note.clone(), ..Progress::default() }
        };
        let home = std::slice::from_ref(home);
        let staged = self.staged_note(&plan, target);
        let staging = if staged.is_some() { home } else { &[] };
        let staged = staged.unwrap_or_default();
        self.save_each(held, staging, noted(staged.clone())).await?;
        if !plan.definition.function.is_empty() {
            let kept = KeptVerdicts::of(target, &plan.delivery, plan.id);
            target.lending(&contents.loan(), kept.put(contents.take_verdicts(), Existing::Replace)).await??;
        }
        // If a successor has taken the home shard meanwhile, it may have deleted the verdicts before they arrived.
        let confirmed = self.save_each(held, staging, noted(staged)).await;
        let saved =
            if confirmed.is_ok() { self.save_each(held, others, noted(part.encode())).await } else { confirmed };
        if let Err(error) = saved {
            // The plan is never noted.
            delete_verdicts(&plan, target).await;
            return Err(error.into());
        }
        let public = if self.level >= FeatureLevel::TIDY_NOTES { plan.clone().without_secrets() } else { plan.clone() };
        self.save_each(held, home, noted(Note::Object(Box::new(public)).encode())).await?;
        let written = self.put(held, &plan, parsed, contents, target).await?;
        self.move_past(held, &plan, written, Some(target)).await
    }

    /// `None` if the plan stores no verdicts, or if some node cannot read such a note.
    fn staged_note(&self, plan: &ObjectPlan, target: &Target) -> Option<Bytes> {
        let has_verdicts = !plan.definition.function.is_empty() && KeptVerdicts::storage(target).is_some();
        (has_verdicts && self.level >= FeatureLevel::TIDY_NOTES)
            .then(|| Note::Staged(Box::new(ObjectPlan { parts: Vec::new(), ..plan.clone() })).encode())
    }

    /// Completes what the note of a shard tells. `open` opens the destination that a plan names. Returns `false`
    /// if it has only cleaned up, which does not show that the destination works.
    pub(crate) async fn complete(
        &self,
        shard: ShardId,
        note: Note,
        open: impl Fn(&Parsed) -> Result<Target, TargetError>,
    ) -> Result<bool, CommitError> {
        let object = note.object();
        let void = |_: &Part, held: &HeldShard| Progress { done: held.done, ..Progress::default() };
        if let Note::Staged(plan) = &note {
            let held = self.member.held();
            let target = open(&plan.definition.parse(&plan.delivery)?);
            if let Ok(target) = target {
                delete_verdicts(plan, &target).await;
            }
            self.save_each(&held, &[Part::of(shard)], void).await?;
            return Ok(false);
        }
        let Some(mut plan) = self.gather_plan(note).await? else {
            self.save_each(&self.member.held(), &[Part::of(shard)], void).await?;
            return Ok(true);
        };
        let completion = completion::decide(&self.gather_parts(&plan).await?);
        tracing::info!(delivery = plan.delivery, object, ?completion, "completing an interrupted object");
        let (version, definition) = self.newest;
        plan.restore_address(version, definition);
        if self.gives_up && version > plan.version {
            // The place may be gone for good, and the settings were changed because of that.
            (plan.version, plan.definition) = (version, definition.clone());
        } else if version > plan.version && definition.has_table_of(&plan.definition) {
            plan.definition = definition.clone();
        }
        let parsed = plan.definition.parse(&plan.delivery)?;
        let held = self.member.held();
        let written = match completion {
            Completion::Write => {
                let target = open(&parsed)?;
                let contents = self.make_again(&held, &plan, &parsed, &target).await?;
                contents.loan().resize(contents.memory_bytes() as usize);
                self.put(&held, &plan, &parsed, contents, &target).await?
            }
            // Only the attempt that wrote the object knew what was refused, so it is not counted.
            Completion::Move => Written::default(),
        };
        let target = open(&parsed).ok();
        self.move_past(&held, &plan, written, target.as_ref()).await?;
        Ok(true)
    }

    /// Fails for a shard that is newer than this node's image. It would otherwise count as expired.
    fn must_know(&self, shard: ShardId) -> Result<(), CommitError> {
        let may_be_new =
            self.stream.shards.get(shard).is_some() || self.stream.shards.iter().all(|known| known.id < shard);
        match self.stream.visible_shard(shard).is_none() && may_be_new {
            true => Err(CommitError::NewShard(shard)),
            false => Ok(()),
        }
    }

    /// The plan that a note means, if its home shard has it. This node owns the home shard then, so no other can note it.
    async fn gather_plan(&self, note: Note) -> Result<Option<Box<ObjectPlan>>, CommitError> {
        let (object, home) = match note {
            Note::Object(plan) => return Ok(Some(plan)),
            Note::Staged(_) => return Ok(None),
            Note::Part { object, home } => (object, ShardId(home)),
        };
        self.must_know(home)?;
        let is_claimed = self.stream.visible_shard(home).is_some() && self.member.take(home, false).await?;
        Ok(completion::plan_of(object, if is_claimed { self.noted_in(home) } else { Noted::Nothing }))
    }

    /// How far the shards of a plan are, but for its home.
    async fn gather_parts(&self, plan: &ObjectPlan) -> Result<Vec<PartFacts<SequenceNumber>>, CommitError> {
        plan.parts.iter().try_for_each(|part| self.must_know(part.shard()))?;
        let mut facts = Vec::new();
        for part in &plan.parts[1..] {
            let shard = part.shard();
            let last = part.last(self.stream);
            let claims = last.is_some() && completion::must_claim(plan.id, &self.noted_in(shard));
            let is_refused = claims && !self.member.take(shard, false).await?;
            facts.push(PartFacts {
                last,
                done: self.member.held().get(&shard).and_then(|held| held.done),
                is_refused,
                still_exists: self.member.image().0.visible_shard(shard).is_some(),
            });
        }
        Ok(facts)
    }

    fn noted_in(&self, shard: ShardId) -> Noted<Box<ObjectPlan>> {
        match self.member.held().get(&shard).and_then(|held| Note::decode(&held.note)) {
            Some(Note::Object(plan)) => Noted::Plan(plan.id, plan),
            Some(Note::Part { object, .. }) => Noted::Part(object),
            Some(Note::Staged(_)) | None => Noted::Nothing,
        }
    }

    async fn make_again(
        &self,
        held: &Held,
        plan: &ObjectPlan,
        parsed: &Parsed,
        target: &Target,
    ) -> Result<Contents, CommitError> {
        let loan = self.memory.borrow(plan.memory_bytes as usize).await;
        let mut contents = target.contents(parsed).within(loan.clone()).with_schemas(plan.schemas.clone());
        let Some(function) = Transformer::of(&plan.definition, (&plan.delivery, &self.stream.name), self.functions)
        else {
            return self.read_again(held, plan, contents).await;
        };
        let read = self.read_again(held, plan, contents.for_function()).await?;
        let records = contents.take_for_function(read);
        let kept = KeptVerdicts::of(target, &plan.delivery, plan.id);
        let mut verdicts = loan.during(kept.get()).await??.unwrap_or_default();
        let known = verdicts.len();
        loan.during(function.judge(&records, &mut verdicts)).await??;
        if verdicts.len() > known {
            // If another node has completed the plan and deleted its verdicts, this one has lost the home shard.
            let unchanged = |_: &Part, held: &HeldShard| Progress {
                done: held.done,
                note: held.note.clone(),
                ..Progress::default()
            };
            self.save_each(held, &plan.parts[..1], unchanged).await?;
            target.lending(&loan, kept.put(verdicts.clone(), Existing::Replace)).await??;
        }
        Ok(compute(move || contents.with_judged(records, &verdicts)).await.decoded().await?)
    }

    async fn read_again(
        &self,
        held: &Held,
        plan: &ObjectPlan,
        mut contents: Contents,
    ) -> Result<Contents, CommitError> {
        let reader = Reader { client: self.client, stream: self.stream };
        for part in &plan.parts {
            let (Some(held), Some(last)) = (held.get(&part.shard()), part.last(self.stream)) else { continue };
            let read = reader.read(part.shard(), self.member.position(held), Until::Record(last), contents).await?;
            contents = read.0;
        }
        Ok(contents)
    }

    pub(crate) async fn put(
        &self,
        held: &Held,
        plan: &ObjectPlan,
        parsed: &Parsed,
        contents: Contents,
        target: &Target,
    ) -> Result<Written, CommitError> {
        let naming = Arc::new(Naming {
            names: parsed.names.clone(),
            delivery: plan.delivery.clone(),
            version: plan.version,
            number: plan.id,
            time: UnixMillis(plan.time),
        });
        let (records, bytes) = (contents.records(), contents.bytes());
        // If records have expired since the plan was made, the storage may have their last copy. Storage that cannot keep
        // an object refuses the request, and must not stop the delivery for ever.
        let existing = if records < plan.records && !self.gives_up { Existing::Keep } else { Existing::Replace };
        let skipped = contents.skipped();
        let rules = contents.used_rules();
        let unknown = contents.unknown_fields();
        let mut written = match target.table() {
            Some(table) => {
                let lasts = plan.parts.iter().map(|part| (part.shard(), part.last(self.stream))).collect();
                let extent = Extent::of(self.member, self.stream, plan.definition.history, held, lasts).await?;
                table.write(extent, &naming, contents).await?
            }
            None => target.put(naming, contents, existing).await?,
        };
        // A record may have fields of both kinds, so the larger count is a lower bound.
        let affected = written.unmapped.records.max(unknown.records);
        written.unmapped.merge(&unknown);
        written.unmapped.records = affected;
        self.reporter.add_mapped(skipped, rules);
        if plan.definition.counts_unmapped() && written.rows > 0 {
            self.reporter.add_unmapped(&written.unmapped);
            self.counts.count(&plan.delivery, |delivered| delivered.unmapped += written.unmapped.records);
        }
        self.counts.count(&plan.delivery, |delivered| {
            delivered.records += records;
            delivered.bytes += bytes;
            delivered.refused += written.refused;
        });
        Ok(written)
    }

    /// The object is written: moves the home shard last, because its note is the only one that says so. Then deletes
    /// the verdicts from `target`.
    pub(crate) async fn move_past(
        &self,
        held: &Held,
        plan: &ObjectPlan,
        written: Written,
        target: Option<&Target>,
    ) -> Result<(), CommitError> {
        let Some((home, others)) = plan.parts.split_first() else { return Ok(()) };
        let destination = Some(written.destination);
        let past = |part: &Part, held: &HeldShard| {
            let last = part.last(self.stream).max(held.done);
            Progress {
                done: last,
                note: Default::default(),
                destination,
                is_finished: part.is_end() && last == part.last(self.stream),
            }
        };
        let behind = |part: &&Part| held.get(&part.shard()).is_some_and(|held| held.done < part.last(self.stream));
        let behind: Vec<Part> = others.iter().filter(behind).copied().collect();
        self.save_each(held, &behind, past).await?;
        if let Some(held) = held.get(&home.shard()) {
            self.member.count(home.shard(), held, |now| written.into_counts(now));
        }
        let home = std::slice::from_ref(home);
        let staged = target.and_then(|target| self.staged_note(plan, target));
        let moved = |part: &Part, held: &HeldShard| match staged.clone() {
            // No successor claims a finished shard.
            Some(note) => Progress { note, is_finished: false, ..past(part, held) },
            None => past(part, held),
        };
        self.save_each(held, home, moved).await?;
        if let Some(target) = target {
            delete_verdicts(plan, target).await;
        }
        if staged.is_some() {
            self.save_each(held, home, past).await?;
        }
        Ok(())
    }

    /// Saves the progress of these shards, all at the same time. Fails if one of them does.
    async fn save_each(
        &self,
        held: &Held,
        parts: &[Part],
        progress: impl Fn(&Part, &HeldShard) -> Progress,
    ) -> Result<(), MemberError> {
        let mut saves = Vec::with_capacity(parts.len());
        for part in parts {
            let held = held.get(&part.shard()).ok_or(MemberError::Lost(part.shard()))?;
            saves.push(self.member.save(part.shard(), held, progress(part, held)));
        }
        let saved: Vec<Result<(), MemberError>> =
            futures::stream::iter(saves).buffer_unordered(CALLS_MAX).collect().await;
        saved.into_iter().collect()
    }
}

async fn delete_verdicts(plan: &ObjectPlan, target: &Target) {
    if !plan.definition.function.is_empty() {
        KeptVerdicts::of(target, &plan.delivery, plan.id).delete().await;
    }
}

impl Part {
    /// Names a shard only.
    fn of(shard: ShardId) -> Part {
        Part::new(shard, SequenceNumber::shard_start(UnixMillis(0), shard), false)
    }
}
