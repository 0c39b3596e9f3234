//! Runs the steps between a record and its rows.

#[cfg(test)]
mod changes_test;
mod checks;
mod columns;
mod conversion;
mod effect;
mod event;
mod reader;
mod row;
mod rule;
#[cfg(test)]
pub(crate) mod stage_test;
mod used_rules;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_formats::{Json, TimeUnit, Unfit, key_bytes};
use thalweg_sql_filter::Filter;
use thalweg_types::RecordView;

use self::columns::SchemaPair;
use self::effect::Effect;
use self::event::{Change, Event, Feed};
use self::reader::{Document, Reader};
use self::row::Context;
pub(crate) use self::row::OP;
pub use self::rule::rule_for;
use self::rule::{Rule, Source};
pub use self::used_rules::UsedRules;
use crate::cache::Cache;
use crate::{Allowance, Decoder, Options, OptionsError, ROW_BYTES_MAX, RowFacts, Schemas};

const PROTOBUF_EVENTS: &str = "change events in Protobuf are not supported: use a JSON or Avro converter";
const INVALID_KEY: &str = "the key is not valid JSON";

/// Turns the records of one delivery into rows. It caches parsed schemas, so keep it between batches.
#[derive(Debug)]
pub struct Stage {
    reader: Reader,
    feed: Option<Feed>,
    rules: Vec<Rule>,
    filter: Option<Filter>,
    delete_where: Option<Filter>,
    /// Never set together with `feed`, whose tombstones matter only once compaction has removed their delete events.
    tombstones_delete: bool,
    key: Vec<String>,
    has_time_unit: bool,
    facts: Cache<SchemaPair, RowFacts>,
}

/// A record after the stage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mapped {
    /// One JSON object per row, together at most [`ROW_BYTES_MAX`].
    pub data: Bytes,
    /// What the JSON cannot express.
    pub facts: RowFacts,
    /// The fields of the record that the Protobuf schema of the options lacks, as `MESSAGE#NUMBER`.
    pub unknown: BTreeSet<String>,
}

impl Mapped {
    fn of(
        effect: Effect,
        shared: RowFacts,
        unknown: BTreeSet<String>,
        allowance: &Allowance,
    ) -> Result<Mapped, String> {
        let Effect { json, operation, unchanged, is_logged_removal, delete_matches } = effect;
        row::check_size(json.len(), allowance)?;
        let facts = RowFacts { operation, unchanged, is_logged_removal, delete_matches, ..shared };
        // Without spare capacity, the length is what the row costs in the memory budget.
        Ok(Mapped { data: json.into_bytes().into_boxed_slice().into(), facts, unknown })
    }
}

fn is_tombstone(record: RecordView<'_>) -> bool {
    record.attributes.marks().is_tombstone && record.data.is_empty()
}

impl Stage {
    /// `key` has the columns by which the table updates and deletes rows. If it is empty, changes are appended to a log.
    pub fn new(options: &Options, key: &[String]) -> Result<Stage, OptionsError> {
        let feed = match options.changes.as_str() {
            "" => None,
            _ if options.decode == "protobuf" => return Err(OptionsError::Usage(PROTOBUF_EVENTS)),
            "debezium" => Some(Feed::Debezium),
            "dms" => Some(Feed::Dms),
            _ => return Err(OptionsError::Usage("--change-events must be debezium or dms")),
        };
        let filter = Filter::optional(&options.filter)?.map(Filter::with_inferred_timestamps);
        let stage = Stage {
            reader: Reader::new(options)?,
            feed,
            rules: rule::parse_all(&options.map)?,
            filter,
            delete_where: None,
            tombstones_delete: options.tombstones && feed.is_none(),
            key: key.to_vec(),
            has_time_unit: false,
            facts: Cache::new(),
        };
        stage.checked()
    }

    /// Sets the condition by which the table deletes rows. The table reports a condition that is not valid.
    #[must_use]
    pub fn with_delete_where(self, condition: &str) -> Stage {
        Stage { delete_where: condition.parse().ok(), ..self }
    }

    /// Sets the unit in which the delivery reads numbers as times.
    #[must_use]
    pub fn with_time_unit(self, unit: Option<TimeUnit>) -> Stage {
        let with_unit = |filter: Filter| filter.with_time_unit(unit);
        Stage {
            filter: self.filter.map(with_unit),
            delete_where: self.delete_where.map(with_unit),
            has_time_unit: unit.is_some(),
            ..self
        }
    }

    /// The ids that [`apply`](Self::apply) looks up for this record.
    pub fn schema_ids(&self, record: RecordView<'_>) -> impl Iterator<Item = u32> + use<> {
        let id = |bytes: Option<&[u8]>| Some(self.reader.registered(bytes?)?.0);
        [id(Some(record.data)), id(self.key_to_decode(record))].into_iter().flatten()
    }

    /// Whether the record is read as Avro with a prefix; `None` unless it matches the Avro schema of the options.
    pub fn skips_prefix(&self, data: &[u8]) -> Option<bool> {
        self.reader.stored.as_ref()?.skips_prefix(data)
    }

    /// The record's rows, `None` if it is skipped, or the reason for refusing it.
    pub fn apply(
        &self,
        record: RecordView<'_>,
        schemas: &Schemas,
        allowance: &Allowance,
        used: &mut UsedRules,
    ) -> Result<Option<Mapped>, String> {
        // Debezium Server writes a tombstone to Kinesis as an empty record.
        if self.feed.is_some() && record.data.is_empty() {
            return Ok(None);
        }
        let is_tombstone = is_tombstone(record);
        if is_tombstone && !self.tombstones_delete {
            let passes = self.filter.as_ref().is_none_or(|filter| filter.passes(record));
            return Ok(passes.then(Mapped::default));
        }
        allowance.check(record.data.len().min(ROW_BYTES_MAX))?;
        self.with_key(record, schemas, allowance, |context, key_decoder| {
            let (effect, decoder, unknown) = if is_tombstone {
                (
                    self.effect(&Event::tombstone(context.key.ok()), context, used)?,
                    key_decoder.cloned(),
                    BTreeSet::new(),
                )
            } else {
                let value = self.reader.value(record.data, schemas, allowance)?;
                (self.effect_of_value(&value, context, used)?, value.decoder, value.unknown)
            };
            effect
                .map(|effect| Mapped::of(effect, self.facts(decoder.as_ref(), key_decoder), unknown, allowance))
                .transpose()
        })
    }

    /// As [`apply`](Self::apply), for a record that has survived compaction. Such a tombstone has replaced Debezium's
    /// delete event, so it deletes the row that its key identifies.
    pub fn apply_compacted(
        &self,
        record: RecordView<'_>,
        schemas: &Schemas,
        allowance: &Allowance,
        used: &mut UsedRules,
    ) -> Result<Option<Mapped>, String> {
        if self.feed != Some(Feed::Debezium) || self.key.is_empty() || !is_tombstone(record) {
            return self.apply(record, schemas, allowance, used);
        }
        if self.key_to_decode(record).is_none() {
            return Ok(None);
        }
        self.with_key(record, schemas, allowance, |context, decoder| {
            let mapped = |effect| Mapped::of(effect, self.facts(decoder, decoder), BTreeSet::new(), allowance);
            self.effect_of_lone_tombstone(context)?.map(mapped).transpose()
        })
    }

    /// Calls `map` with the record's context, which borrows the decoded key, and with the decoder of that key.
    fn with_key<T>(
        &self,
        record: RecordView<'_>,
        schemas: &Schemas,
        allowance: &Allowance,
        map: impl FnOnce(Context<'_>, Option<&Arc<Decoder>>) -> T,
    ) -> T {
        let key = self.key_to_decode(record).map(|key| self.reader.key(key, schemas, allowance));
        let (key, decoder) = match &key {
            Some(Ok(key)) => (Json::parse(&key.json).map_err(|_| INVALID_KEY), key.decoder.as_ref()),
            Some(Err(why)) => (Err(why.as_str()), None),
            None => (Ok(Json::NULL), None),
        };
        map(Context { record, key, has_fillers: false, allowance }, decoder)
    }

    fn effect_of_value(
        &self,
        value: &Document<'_>,
        context: Context<'_>,
        used: &mut UsedRules,
    ) -> Result<Option<Effect>, String> {
        let not_json = |error: serde_json::Error| Unfit::NotJson { reason: error.to_string() }.to_string();
        if let Some(feed) = self.feed {
            if value.decoder.as_ref().is_some_and(|decoder| decoder.is_protobuf()) {
                return Err(PROTOBUF_EVENTS.to_owned());
            }
            let event = feed.event(Json::parse(&value.json).map_err(not_json)?)?;
            return event.map_or(Ok(None), |event| self.effect(&event, context, used));
        }
        if value.json.trim_start().is_empty() {
            return Err("the record is empty".to_owned());
        }
        let upsert = |row| Event { change: Change::Upsert, row: Some(row), before: None, origin: None };
        if let Ok(row) = Json::parse(&value.json) {
            return self.effect(&upsert(row), context, used);
        }
        let mut all = Effect::default();
        for object in serde_json::Deserializer::from_str(&value.json).into_iter() {
            let object = object.ok().filter(|object: &Json<'_>| object.is_object());
            let object = object.ok_or_else(|| Unfit::of_record(value.json.as_bytes()).to_string())?;
            let Some(effect) = self.effect(&upsert(object), context, used)? else { continue };
            if !effect.unchanged.is_empty() {
                return Err(
                    "a row with Debezium's placeholder for an unchanged value must be the only row in its record"
                        .into(),
                );
            }
            all.json.push_str(&effect.json);
            all.delete_matches.extend(effect.delete_matches);
            row::check_size(all.json.len(), context.allowance)?;
        }
        Ok((!all.json.is_empty()).then_some(all))
    }

    /// The record's key, if a rule, the filter or a delete needs its fields.
    fn key_to_decode<'r>(&self, record: RecordView<'r>) -> Option<&'r [u8]> {
        let is_raw = || self.rules.iter().any(|rule| rule.source == Source::RawKey);
        let is_needed = self.rules.iter().any(|rule| matches!(rule.source, Source::Key(_)))
            || (self.feed == Some(Feed::Debezium) && (self.filter.is_some() || !self.key.is_empty()))
            || (self.tombstones_delete && !is_raw());
        key_bytes(record.partition_key, record.attributes).filter(|_| is_needed)
    }

    fn has_deletes(&self) -> bool {
        self.feed.is_some() || self.tombstones_delete
    }
}
