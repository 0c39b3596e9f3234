//! Passes the records of a plan through the delivery's [`Mapping`].
//!
//! Decoding is synchronous, but fetching a schema is not. So a record with an unknown schema id waits in a queue, together
//! with all records after it, until [`Contents::decoded`] has fetched the schema.
//!
//! A record waits for memory in the same way. Its decoded size is unknown, so it is decoded within an [`Allowance`] that the
//! loan covers, and again within a larger one if that was too small.
//!
//! Holds: records keep their order, and the result does not depend on which schemas were cached or how much memory was free.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use thalweg_catalog::DestinationKind;
use thalweg_client::{SequenceNumber, UserRecord};
use thalweg_formats::{Column, Unmapped};
use thalweg_mapping::{Allowance, Mapped, RowFacts, Schemas, Stage, UsedRules};
use thalweg_sink::compute;
use thalweg_types::RecordView;

use super::{Contents, RECORD_BYTES, kept_bytes};
use crate::compacted;
use crate::error::TargetError;
use crate::failed::{Cause, Failed};
use crate::layout::TableColumns;
use crate::mapping::Mapping;
use crate::naming::Values;
use crate::note::{SCHEMA_IDS_MAX, UsableSchemas};
use crate::record_id::record_id;
use crate::verdict::Verdicts;

/// How much decoding may add to records that cannot be divided among plans: the parts of one stream record, or the records
/// of one error object. The remaining ones are left for a retry.
const GROWTH_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The first allowance of a plan.
const ROW_BYTES_MIN: usize = 32 * 1024;
/// How often a row is in memory while it is decoded and mapped.
const ROW_COPIES: usize = 4;
/// A record's declared columns are compared with so many earlier lists. A duplicate costs only memory.
const COMPARED_MAX: usize = 16;
const NO_MEMORY: &str = "the preceding records used up the memory for decoding: run `thalweg deliver retry`";

/// The state of the mapping in one plan.
pub(super) struct Decoding {
    pub(super) mapping: Arc<Mapping>,
    pub(super) schemas: Schemas,
    /// Each record with the partition keys that a function has given it.
    queue: VecDeque<(UserRecord, Values)>,
    /// Whether all records count as one for [`GROWTH_BYTES_MAX`].
    is_indivisible: bool,
    last: Option<SequenceNumber>,
    growth_bytes: usize,
    /// The allowance, which has sufficed for all records of the plan so far.
    row_bytes: usize,
    used: UsedRules,
    unknown: Unmapped,
    /// How many of the `schemas` are errors.
    unusable: usize,
    /// Set if the plan is being repeated.
    planned: Option<UsableSchemas>,
}

impl Decoding {
    /// Whether the plan must end, so that its note can list the schemas. The last record may add some more.
    pub(super) fn is_full(&self) -> bool {
        self.unusable.min(self.schemas.len() - self.unusable) >= SCHEMA_IDS_MAX / 2
    }

    /// The id of a schema that the first record in the queue is waiting for.
    fn missing_schema(&self) -> Option<u32> {
        self.mapping.stage.schema_ids(view(&self.queue.front()?.0)).find(|id| !self.schemas.contains_key(id))
    }

    fn apply(
        &mut self,
        record: &UserRecord,
        columns: &TableColumns,
        allowance: &Allowance,
    ) -> Result<Option<Mapped>, String> {
        if self.last.replace(record.sequence_number) != Some(record.sequence_number) && !self.is_indivisible {
            self.growth_bytes = 0;
        }
        if self.growth_bytes >= GROWTH_BYTES_MAX {
            return Err(NO_MEMORY.to_owned());
        }
        let apply = if compacted::is_loaded(record.sequence_number) { Stage::apply_compacted } else { Stage::apply };
        let Some(mut mapped) = apply(&self.mapping.stage, view(record), &self.schemas, allowance, &mut self.used)?
        else {
            return Ok(None);
        };
        if let TableColumns::Same(schema) = columns
            && let Some(data) = mapped.facts.conform(&mapped.data, schema.columns())?
        {
            mapped.data = data;
        }
        Ok(Some(mapped))
    }
}

pub(super) fn view(record: &UserRecord) -> RecordView<'_> {
    RecordView {
        shard: record.shard,
        arrived: record.arrived,
        partition_key: &record.partition_key,
        attributes: record.attributes.view(),
        data: &record.data,
    }
}

impl Contents {
    /// Passes all records that are added from now on through this mapping.
    pub(crate) fn mapped_by(self, mapping: Option<Arc<Mapping>>) -> Contents {
        let decoding = mapping.map(|mapping| Decoding {
            mapping,
            schemas: Schemas::new(),
            queue: VecDeque::new(),
            is_indivisible: false,
            last: None,
            growth_bytes: 0,
            row_bytes: ROW_BYTES_MIN,
            used: UsedRules::default(),
            unknown: Unmapped::default(),
            unusable: 0,
            planned: None,
        });
        Contents { decoding, ..self }
    }

    /// For the records of an error object, which are added without asking whether the contents are full.
    pub(crate) fn indivisible(self) -> Contents {
        Contents { decoding: self.decoding.map(|decoding| Decoding { is_indivisible: true, ..decoding }), ..self }
    }

    /// Decodes with no other schemas than an earlier attempt of the plan did.
    pub(crate) fn with_schemas(self, planned: Option<UsableSchemas>) -> Contents {
        Contents { decoding: self.decoding.map(|decoding| Decoding { planned, ..decoding }), ..self }
    }

    /// `None` if no record was refused for its schema.
    pub(crate) fn usable_schemas(&self) -> Option<UsableSchemas> {
        let Decoding { schemas, unusable, .. } = self.decoding.as_ref().filter(|decoding| decoding.unusable > 0)?;
        let ids = |is_usable| schemas.iter().filter(move |(_, schema)| schema.is_ok() == is_usable).map(|(id, _)| *id);
        Some(match schemas.len() - unusable <= SCHEMA_IDS_MAX.min(*unusable) {
            true => UsableSchemas::Only(ids(true).collect()),
            false => UsableSchemas::Except(ids(false).take(SCHEMA_IDS_MAX).collect()),
        })
    }

    pub(crate) fn is_mapped(&self) -> bool {
        self.decoding.is_some()
    }

    /// With a mapping, the number of records that make no row and are not refused.
    pub(crate) fn skipped(&self) -> u64 {
        if self.is_mapped() { self.dropped } else { 0 }
    }

    /// Whether each rule of `--map` has filled its column, by the rule's text. Empty if no record has shown that.
    pub(crate) fn used_rules(&self) -> BTreeMap<String, bool> {
        let flags = self.decoding.iter().flat_map(|decoding| decoding.used.flags());
        self.definition.mapping.map.iter().cloned().zip(flags.copied()).collect()
    }

    /// The fields that were dropped because `--input-schema` lacks them.
    pub(crate) fn unknown_fields(&self) -> Unmapped {
        self.decoding.as_ref().map(|decoding| decoding.unknown.clone()).unwrap_or_default()
    }

    /// Whether [`Contents::decoded`] has work to do.
    pub(crate) fn awaits_decoding(&self) -> bool {
        self.decoding.as_ref().is_some_and(|decoding| !decoding.queue.is_empty())
    }

    /// The memory of the contents while they decode one more record.
    pub(super) fn needed_bytes(&self) -> usize {
        self.memory_bytes as usize + self.decoding.as_ref().map_or(0, |decoding| ROW_COPIES * decoding.row_bytes)
    }

    /// Adds and decodes records as the function has them. If they expand too much for one plan, it stops early, and
    /// also returns the last record that it has added.
    pub(crate) async fn with_judged_prefix(
        mut self,
        mut records: VecDeque<UserRecord>,
        mut verdicts: Verdicts,
    ) -> Result<(Contents, Option<SequenceNumber>), TargetError> {
        let memory_max = if self.is_mapped() { self.memory_bytes + 2 * GROWTH_BYTES_MAX as u64 } else { u64::MAX };
        let mut last = None;
        while !records.is_empty() && self.memory_bytes < memory_max {
            (self, records, verdicts, last) = compute(move || {
                while !records.is_empty() && self.memory_bytes < memory_max && !self.awaits_decoding() {
                    last = Some(records[0].sequence_number);
                    let parts = records.iter().take_while(|record| Some(record.sequence_number) == last).count();
                    self = self.with_judged(records.drain(..parts).collect(), &verdicts);
                }
                (self, records, verdicts, last)
            })
            .await;
            self = self.decoded().await?;
        }
        Ok((self, last.filter(|_| !records.is_empty())))
    }

    /// Obtains the schemas and the memory that records are waiting for, and decodes those records.
    pub(crate) async fn decoded(mut self) -> Result<Contents, TargetError> {
        while self.awaits_decoding() {
            self.fetch_schemas().await?;
            let needed_bytes = self.needed_bytes();
            if !self.loan.try_cover(needed_bytes) {
                self.loan.cover(needed_bytes).await?;
            }
            self = compute(move || {
                self.decode_queue();
                self
            })
            .await;
        }
        Ok(self)
    }

    async fn fetch_schemas(&mut self) -> Result<(), TargetError> {
        while let Some(decoding) = &mut self.decoding
            && let Some(id) = decoding.missing_schema()
        {
            let registry = decoding.mapping.registry.as_ref().expect("only a stage with a registry names schema ids");
            let mut schema = self.loan.during(registry.schema(id)).await??;
            if schema.is_ok() && decoding.planned.as_ref().is_some_and(|planned| !planned.contains(id)) {
                schema =
                    Err(format!("schema {id} was registered after the record was read: run `thalweg deliver retry`"));
            }
            decoding.unusable += usize::from(schema.is_err());
            self.memory_bytes += schema.as_ref().map_or(RECORD_BYTES, |schema| schema.bytes() as u64);
            decoding.schemas.insert(id, schema);
        }
        Ok(())
    }

    /// Maps a record, and sorts the result in. `keys` are the partition keys that a function has given.
    pub(super) fn map_in(&mut self, record: UserRecord, keys: &Values) {
        let Some(decoding) = &mut self.decoding else { return self.sort_in(record, keys) };
        decoding.queue.push_back((record, keys.clone()));
        self.decode_queue();
    }

    fn decode_queue(&mut self) {
        while self.awaits_decoding()
            && self.loan.try_cover(self.needed_bytes())
            && let Some(decoding) = self.decoding.as_mut().filter(|decoding| decoding.missing_schema().is_none())
            && let Some((mut record, keys)) = decoding.queue.pop_front()
        {
            let allowance = Allowance::new(decoding.row_bytes);
            match decoding.apply(&record, &self.columns, &allowance) {
                _ if allowance.is_exceeded() => {
                    decoding.row_bytes *= 2;
                    decoding.queue.push_front((record, keys));
                }
                Ok(None) => self.dropped += 1,
                Ok(Some(Mapped { data, facts, mut unknown })) => {
                    unknown.retain(|field| !self.definition.mapping.ignore_fields.contains(field));
                    decoding.unknown.add_record(unknown.iter().map(String::as_str));
                    let growth_bytes = data.len().saturating_sub(record.data.len());
                    decoding.growth_bytes += growth_bytes;
                    self.bytes += growth_bytes as u64;
                    if facts.needs_conforming() && DestinationKind::of(&self.definition.to) == DestinationKind::Iceberg
                    {
                        self.memory_bytes += data.len() as u64;
                    }
                    self.memory_bytes += RECORD_BYTES + record.data.len() as u64;
                    let original = std::mem::replace(&mut record.data, data);
                    self.originals.entry(record_id(&record)).or_insert(original);
                    self.keep_facts(facts);
                    self.sort_in(record, &keys);
                }
                Err(reason) => {
                    // The error output gets the record as it was before the function.
                    if let Some(original) = self.originals.remove(&record_id(&record)) {
                        record.data = original;
                    }
                    self.memory_bytes += kept_bytes(&record);
                    self.failed.push(Failed::new(record, Cause::Format, reason));
                }
            }
        }
    }

    fn keep_facts(&mut self, facts: RowFacts) {
        if let Some(columns) = &facts.columns
            && !self
                .declared
                .iter()
                .rev()
                .take(COMPARED_MAX)
                .any(|known| Arc::ptr_eq(known, columns) || known == columns)
        {
            let bytes = |column: &Column| (size_of::<Column>() + column.name.len()) as u64;
            self.memory_bytes += columns.iter().map(bytes).sum::<u64>();
            self.declared.push(columns.clone());
        }
        if self.makes_rows {
            self.facts.push(facts);
        }
    }

    /// The facts of the records for a table, in the same order; none without a mapping.
    pub(crate) fn take_facts(&mut self) -> Vec<RowFacts> {
        std::mem::take(&mut self.facts)
    }
}
