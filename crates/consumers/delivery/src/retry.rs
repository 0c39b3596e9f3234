//! Delivers again what stands in the error output.
//!
//! Holds: an object of the error output is deleted, or cut down to what is refused again, only when its other records are
//! written, under names that follow from its own name and content. So a call that is repeated, here or at another node,
//! writes nothing twice. Objects of other deliveries and programs in the same folder are left alone.

pub(crate) mod listing;
pub(crate) mod owners;
mod source;
mod staging;
mod twins;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::TryStreamExt;
use thalweg_client::{SequenceNumber, UserRecord};
use thalweg_formats::FailedRecord;
use thalweg_memory::Borrower;
use thalweg_sink::compute;
use thalweg_types::{HashKey, UnixMillis};

use crate::contents::COMPRESSOR_BYTES;
use crate::definition::Parsed;
use crate::error::TargetError;
use crate::error_object::{failed_records, number_of, record};
use crate::failed::{Cause, Failed};
use crate::function::Transformer;
use crate::function::kept::KeptVerdicts;
use crate::naming::Naming;
use crate::record_id::hash_of_ids;
use crate::storage::{Existing, Object, Storage};
use crate::table::retry::{Fate, Standing};
use crate::target::Target;
use crate::verdict::Verdicts;
use owners::Owners;
pub(crate) use source::Source;
use twins::{Entry, Twins};

/// Objects of the error output that one call reads, and the bytes after which it reads no further one.
const OBJECTS_MAX: usize = 50;
const BYTES_MAX: usize = 8 * 1024 * 1024;

/// What was delivered again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Retried {
    pub(crate) records: u64,
    /// Those that are in the error output again.
    pub(crate) refused: u64,
    /// Those that the mapping has skipped.
    pub(crate) skipped_records: u64,
    /// Objects that may be those of a former delivery of this name.
    pub(crate) skipped_objects: u64,
    /// For a table: the records that were removed unwritten, and those that were left alone for their [`Fate`].
    pub(crate) superseded: u64,
    pub(crate) waiting: u64,
    /// Those of the resolved records that the delivery's count of refused records does not include.
    pub(crate) uncounted: u64,
    /// The object after which the next call goes on; `None` if there are no more.
    pub(crate) next: Option<String>,
}

impl Retried {
    /// The records that have left the error output.
    pub(crate) fn resolved(&self) -> u64 {
        self.records.saturating_sub(self.refused) + self.superseded
    }
}

/// One call of a retry.
pub(crate) struct Retry<'a> {
    pub(crate) owners: Owners<'a>,
    pub(crate) version: u64,
    pub(crate) parsed: &'a Parsed,
    pub(crate) function: Option<&'a Transformer>,
    pub(crate) target: &'a Target,
    pub(crate) memory: &'a Borrower,
    /// If set, objects that may have the records of another stream are left alone.
    pub(crate) only: Option<&'a Source<'a>>,
    /// Set for a table, together with the stream that its positions refer to.
    pub(crate) standing: Option<(Standing, &'a Source<'a>)>,
}

impl Retry<'_> {
    /// Delivers some objects of the error output again: those whose names follow `after`.
    pub(crate) async fn run(&self, after: &str) -> Result<Retried, TargetError> {
        let mut retried = Retried::default();
        let (Some(errors), Some(output)) = (&self.target.errors, &self.parsed.errors) else { return Ok(retried) };
        if self.function.is_some() {
            self.delete_abandoned(&**errors).await?;
        }
        let mut names = first_names(&**errors, output.template(), &self.owners, after).await?;
        let mut bytes = 0;
        for _ in 0..OBJECTS_MAX {
            let Some(name) = names.pop_first() else { break };
            retried.next = (!names.is_empty()).then(|| name.clone());
            let Some(lines) = errors.get(&name).await? else { continue };
            bytes += lines.len();
            match self.read(name, lines).await? {
                None => {}
                Some(object) if !self.is_permitted(&object).await? => {
                    // The check reads the stream, so several of them could outlast the call.
                    retried.skipped_objects += 1;
                    break;
                }
                Some(object) if object.must_wait => retried.waiting += object.records.len() as u64,
                Some(object) => {
                    let is_uncounted = self.is_uncounted(&object);
                    let before = retried.resolved();
                    self.deliver(&**errors, object, &mut retried).await?;
                    if is_uncounted {
                        retried.uncounted += retried.resolved().saturating_sub(before);
                    }
                }
            }
            // A function may take as long as the caller waits.
            if bytes >= BYTES_MAX || self.function.is_some() {
                break;
            }
        }
        Ok(retried)
    }

    /// `None` if the object belongs to another delivery.
    async fn read(&self, name: String, lines: Bytes) -> Result<Option<ErrorObject>, TargetError> {
        let (all, name, lines) = compute(move || (failed_records(&name, &lines), name, lines)).await;
        let all = all?;
        if self.owners.is_foreign(&name, all.first().and_then(|first| first.pass)) {
            return Ok(None);
        }
        let mut fates = match &self.standing {
            Some((standing, source)) => fates(&all, standing, source).await?,
            None => vec![Fate::Write; all.len()],
        };
        let mut doubtful = Vec::new();
        if let (Some((standing, _)), Some(twins)) = (&self.standing, self.twins()) {
            for (index, failed) in all.iter().enumerate() {
                if fates[index] == Fate::Write && standing.may_have_twin(failed) {
                    doubtful.extend(Entry::of(index, failed));
                }
            }
            for index in twins.written(&doubtful).await? {
                fates[index] = Fate::Superseded;
            }
            doubtful.retain(|entry| fates[entry.index] == Fate::Write);
        }
        Ok(Some(compute(move || error_object(name, lines, all, &fates, doubtful)).await))
    }

    fn is_uncounted(&self, object: &ErrorObject) -> bool {
        self.standing.as_ref().zip(object.pass).is_some_and(|((standing, _), pass)| pass < standing.first_counted_pass)
    }

    async fn is_permitted(&self, object: &ErrorObject) -> Result<bool, TargetError> {
        match self.only {
            Some(source) => source.has_produced(&object.records).await,
            None => Ok(true),
        }
    }

    fn twins(&self) -> Option<Twins<'_>> {
        let prefix = format!("{}/twins/{}", self.target.table()?.retried_folder(), self.standing.as_ref()?.0.pass);
        Some(Twins { storage: self.target.errors.as_deref()?, prefix })
    }

    /// Lists those of the `doubtful` entries of which the table has refused no part.
    async fn note_accepted(&self, mut doubtful: Vec<Entry>, refused: &[Failed]) -> Result<(), TargetError> {
        let Some(twins) = self.twins() else { return Ok(()) };
        // Unpacking gives the parts of a record new numbers.
        let keeps_parts = self.parsed.definition.unpack.is_none();
        let id = |number: SequenceNumber, part: Option<u32>| (number, part.filter(|_| keeps_parts));
        let refused: BTreeSet<_> = refused
            .iter()
            .map(|Failed { record, .. }| id(record.sequence_number, record.sub_sequence_number))
            .collect();
        doubtful.retain(|entry| !refused.contains(&id(entry.number, entry.part)));
        twins.add(&doubtful).await
    }

    async fn deliver(
        &self,
        errors: &dyn Storage,
        object: ErrorObject,
        retried: &mut Retried,
    ) -> Result<(), TargetError> {
        let ErrorObject { name, lines, records, causes, number, time, pass, superseded, doubtful, .. } = object;
        retried.superseded += superseded;
        if records.is_empty() {
            return Ok(errors.delete(&name).await?);
        }
        let number = if self.parsed.definition.unpack.is_none() { number } else { number ^ hash_of_ids(&records) };
        let loan = self.memory.borrow(2 * lines.len() + COMPRESSOR_BYTES as usize).await;
        let mut contents = self.target.contents(self.parsed).indivisible().within(loan);
        let (records, mut contents) = compute(move || (contents.unpack_retried(records, causes), contents)).await;
        let contents = match self.function {
            Some(function) => {
                let kept = KeptVerdicts::of(self.target, self.owners.delivery, number);
                let loan = contents.loan();
                loan.during(self.mark_staged(&name, &lines, number)).await??;
                let verdicts = loan.during(first_verdicts(function, &records, &kept)).await??;
                // Another call may have delivered the records and deleted its verdicts meanwhile.
                if errors.get(&name).await? != Some(lines) {
                    return Err(TargetError::Service(format!(
                        "another retry has delivered `{name}`: run only one retry at a time"
                    )));
                }
                compute(move || contents.with_judged(records, &verdicts)).await
            }
            None => {
                compute(move || {
                    records.into_iter().for_each(|record| contents.add_one(record));
                    contents
                })
                .await
            }
        };
        let contents = contents.decoded().await?;
        contents.loan().resize(contents.memory_bytes() as usize);
        retried.skipped_records += contents.skipped();
        let count = contents.records();
        let (refused, outdated) = match self.target.table() {
            Some(table) => table.retry(number, pass, contents).await?,
            None => {
                let names = self.parsed.names.clone();
                let naming =
                    Naming { names, delivery: self.owners.delivery.to_owned(), version: self.version, number, time };
                (self.target.send_again(Arc::new(naming), contents).await?, 0)
            }
        };
        retried.records += count - outdated;
        retried.superseded += outdated;
        retried.refused += refused.len() as u64;
        self.note_accepted(doubtful, &refused).await?;
        keep_only(errors, name, &refused, pass).await?;
        if self.function.is_some() {
            self.delete_staged(number).await;
        }
        Ok(())
    }
}

/// The verdicts of the first call that has come so far, which may have written objects from them.
async fn first_verdicts(
    function: &Transformer,
    records: &[UserRecord],
    kept: &KeptVerdicts,
) -> Result<Verdicts, TargetError> {
    let mut verdicts = kept.get().await?.unwrap_or_default();
    function.judge(records, &mut verdicts).await?;
    kept.put(verdicts.clone(), Existing::Keep).await?;
    verdicts.extend(kept.get().await?.unwrap_or_default());
    Ok(verdicts)
}

/// The names of the delivery's next objects, and one more if it has more.
async fn first_names(
    errors: &dyn Storage,
    prefix: &str,
    owners: &Owners<'_>,
    after: &str,
) -> Result<BTreeSet<String>, TargetError> {
    let mut first = BTreeSet::new();
    for folder in folders(prefix) {
        let mut names = errors.names(&folder);
        while let Some(name) = names.try_next().await? {
            if name.as_str() > after
                && owners.named_in(&name).is_some()
                && first.insert(name)
                && first.len() > OBJECTS_MAX + 1
            {
                first.pop_last();
            }
        }
    }
    Ok(first)
}

/// The smallest folders that contain all objects with this prefix. A bucket may have millions of others.
fn folders(prefix: &str) -> BTreeSet<String> {
    let folder = |cause: Cause| {
        let prefix = match prefix.contains("!{") {
            true => prefix.replace("!{firehose:error-output-type}", cause.error_type()),
            false => format!("{prefix}{}/", cause.error_type()),
        };
        let fixed = prefix.split("!{").next().unwrap_or_default();
        fixed.rsplit_once('/').map_or("", |(folder, _)| folder).to_owned()
    };
    Cause::ALL.map(folder).into()
}

/// The records of an object, with the number and the time for the names of their new objects.
struct ErrorObject {
    name: String,
    lines: Bytes,
    /// Without the superseded ones.
    records: Vec<UserRecord>,
    /// Why each of them has failed.
    causes: Vec<Option<Cause>>,
    number: u64,
    time: UnixMillis,
    /// That of all its records.
    pass: Option<u64>,
    superseded: u64,
    must_wait: bool,
    /// Those of the records that may have a twin.
    doubtful: Vec<Entry>,
}

/// What to do with each record. The table knows only offsets, which a shard reuses after a rollback. So a record that the
/// stream has lost is always written: the error output has its last copy.
async fn fates(all: &[FailedRecord], standing: &Standing, source: &Source<'_>) -> Result<Vec<Fate>, TargetError> {
    let fates: Vec<_> = all.iter().map(|failed| (number_of(failed), standing.fate(failed))).collect();
    let unwritten = fates.iter().filter(|(_, fate)| *fate != Fate::Write).filter_map(|(number, _)| *number);
    let lost = source.lost(unwritten.collect(), standing.expired_until).await?;
    let is_lost = |number: Option<SequenceNumber>| number.is_some_and(|number| lost.contains(&number));
    Ok(fates.into_iter().map(|(number, fate)| if is_lost(number) { Fate::Write } else { fate }).collect())
}

fn error_object(
    name: String,
    lines: Bytes,
    mut all: Vec<FailedRecord>,
    fates: &[Fate],
    doubtful: Vec<Entry>,
) -> ErrorObject {
    let pass = all.first().and_then(|first| first.pass);
    let mut next_fate = fates.iter();
    let superseded = all.extract_if(.., |_| next_fate.next() == Some(&Fate::Superseded)).count() as u64;
    ErrorObject {
        // The object keeps its name when some of its records are delivered, and those that are left need other names.
        number: HashKey::of_partition_key(&format!("{name}/{}", all.len())).0 as u64,
        time: all.iter().map(|failed| failed.arrived).min().unwrap_or_default(),
        pass,
        must_wait: fates.contains(&Fate::Wait),
        causes: all.iter().map(|failed| Cause::of_code(&failed.error_code)).collect(),
        records: all.into_iter().map(record).collect(),
        superseded,
        doubtful,
        name,
        lines,
    }
}

async fn keep_only(
    errors: &dyn Storage,
    name: String,
    refused: &[Failed],
    pass: Option<u64>,
) -> Result<(), TargetError> {
    if refused.is_empty() {
        return Ok(errors.delete(&name).await?);
    }
    let lines: String = refused.iter().map(|failed| failed.line(pass)).collect();
    Ok(errors.put(Object::plain(name, lines), Existing::Replace).await?)
}

#[cfg(test)]
#[path = "retry/retry_test.rs"]
mod retry_test;
