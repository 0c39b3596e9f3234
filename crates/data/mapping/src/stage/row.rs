//! The fields of one row, with the rules of `--map` applied.

use std::borrow::Cow;

use thalweg_formats::{Json, TimeUnit, data_text, key_bytes};
use thalweg_types::RecordView;

use super::conversion::Conversion;
use super::event::is_unavailable;
use super::rule::{Rule, Source, is_same_name};
use crate::value::spelling::{self, shown};
use crate::value::time;
use crate::{Allowance, ROW_BYTES_MAX};

pub(crate) const OP: &str = "_op";
pub(super) const SOURCE_SCHEMA: &str = "_source_schema";
pub(super) const SOURCE_TABLE: &str = "_source_table";
pub(super) const SOURCE_TIME: &str = "_source_time";
pub(super) const UNCHANGED: &str = "_unchanged";
pub(super) const EVENT: &str = "_event";

#[derive(Clone)]
pub(super) enum Value<'r> {
    Json(Cow<'r, str>),
    /// The source did not send it.
    Unchanged,
    /// A rule failed. That matters only if the filter keeps the record and the column is written.
    Invalid(String),
}

impl<'r> From<Json<'r>> for Value<'r> {
    fn from(value: Json<'r>) -> Value<'r> {
        Value::Json(value.as_written().into())
    }
}

impl From<String> for Value<'_> {
    fn from(json: String) -> Self {
        Value::Json(json.into())
    }
}

pub(super) struct Field<'r> {
    pub(super) name: Cow<'r, str>,
    pub(super) value: Value<'r>,
    /// Whether it comes from the row itself, rather than from the key, a header or the event's metadata.
    pub(super) is_content: bool,
    /// Whether only rules and the filter see it.
    pub(super) is_hidden: bool,
}

impl Field<'_> {
    pub(super) fn json(&self) -> Option<&str> {
        if let Value::Json(json) = &self.value { Some(json) } else { None }
    }
}

/// The parts of a record beside its value.
#[derive(Clone, Copy)]
pub(super) struct Context<'r> {
    pub(super) record: RecordView<'r>,
    /// Null if the record has none, or if nothing needs it decoded.
    pub(super) key: Result<Json<'r>, &'r str>,
    /// Whether an empty string may stand for a value that the source did not send, as in Debezium's deletes.
    pub(super) has_fillers: bool,
    pub(super) allowance: &'r Allowance,
}

pub(super) struct Row<'r>(pub(super) Vec<Field<'r>>);

impl<'r> Row<'r> {
    pub(super) fn new(object: Option<Json<'r>>, is_unchanged: impl Fn(Json<'_>) -> bool) -> Result<Row<'r>, String> {
        let Some(object) = object else { return Ok(Row(Vec::new())) };
        let fields = object.members().ok_or_else(|| format!("{} is not a JSON object", shown(object.as_written())))?;
        let field = |(name, value): (_, Json<'r>)| {
            let value = if is_unchanged(value) { Value::Unchanged } else { value.into() };
            Field { name, value, is_content: true, is_hidden: false }
        };
        let mut fields = Vec::from_iter(fields);
        // Restores the record's own order, which inferred columns follow.
        fields.sort_by_key(|(_, value)| value.as_written().as_ptr());
        Ok(Row(fields.into_iter().map(field).collect()))
    }

    pub(super) fn add_metadata(&mut self, name: &'r str, value: impl Into<Value<'r>>, is_hidden: bool) {
        self.0.push(Field { name: name.into(), value: value.into(), is_content: false, is_hidden });
    }

    /// The field that would fill this column, or else a hidden one of that name.
    pub(super) fn get(&self, name: &str) -> Option<&Field<'r>> {
        self.position(name).map(|at| &self.0[at])
    }

    /// Whether a field fills this column.
    pub(super) fn fills(&self, column: &str) -> bool {
        self.visible().any(|field| is_same_name(&field.name, column))
    }

    fn position(&self, name: &str) -> Option<usize> {
        let similar = self.0.iter().enumerate().filter(|(_, field)| is_same_name(&field.name, name));
        similar.min_by_key(|(_, field)| (field.is_hidden, field.name != name)).map(|(at, _)| at)
    }

    pub(super) fn visible(&self) -> impl Iterator<Item = &Field<'r>> {
        self.0.iter().filter(|field| !field.is_hidden)
    }

    /// Every rule reads the original row, so the order of the rules has no effect.
    pub(super) fn apply(&mut self, rules: &'r [Rule], context: Context<'r>) -> Result<(), String> {
        let (mut mapped, mut replaced, mut bytes) = (Vec::new(), Vec::new(), 0);
        for rule in rules {
            let field = self.evaluate(rule, rules, context).or_else(|| self.lost_source(rule, rules));
            bytes += field.as_ref().and_then(Field::json).map_or(0, str::len);
            check_size(bytes, context.allowance)?;
            // If the source is missing, a field that already has the column's name still fills it.
            if field.is_some() || rule.source == Source::Nothing {
                replaced.extend((0..self.0.len()).filter(|at| is_same_name(&self.0[*at].name, &rule.column)));
            }
            replaced.extend(rule.renamed().and_then(|name| self.position(name)));
            mapped.extend(field);
        }
        for at in replaced {
            self.0[at].is_hidden = true;
        }
        self.0.extend(mapped);
        Ok(())
    }

    /// An error for a missing nested field whose parent is dropped. Nothing else would reveal that it was renamed.
    fn lost_source(&self, rule: &'r Rule, rules: &[Rule]) -> Option<Field<'r>> {
        let Source::Field(name, path) = &rule.source else { return None };
        let is_dropped = rules.iter().any(|other| other.source == Source::Nothing && is_same_name(&other.column, name));
        let has_content = !matches!(self.get(name)?.json()?, "{}" | "[]");
        (is_dropped && has_content && !rule.is_optional && self.get(&rule.column).is_none()).then(|| {
            let (name, path) = (shown(name), shown(&path.join(".")));
            let why =
                format!("`{name}` has no `{path}`: correct the rule, or write {name}.{path}? if the field is optional");
            Field { name: rule.column.as_str().into(), value: Value::Invalid(why), is_content: true, is_hidden: false }
        })
    }

    fn evaluate(
        &self,
        rule: &'r Rule,
        rules: &[Rule],
        Context { record, key, has_fillers, .. }: Context<'r>,
    ) -> Option<Field<'r>> {
        let raw = |bytes: &[u8]| match rule.conversion.is_some_and(Conversion::reads_bytes) {
            true => Value::from(spelling::bytes(bytes)),
            false => Value::from(spelling::string(&data_text(bytes))),
        };
        let timestamp = |millis| spelling::string(&time::timestamp(time::nanos(millis, TimeUnit::Milliseconds))).into();
        let is_moved = |column: &str| rules.iter().filter_map(Rule::renamed).any(|name| is_same_name(name, column));
        let mut is_content = false;
        let value = match &rule.source {
            Source::Nothing => return None,
            Source::Field(name, path) => {
                let field = self.get(name)?;
                // During a rename, a schema may have both names, one of them null.
                let namesake = self.get(&rule.column).filter(|_| path.is_empty() && field.json() == Some("null"));
                let field = namesake.filter(|_| !is_moved(&rule.column)).unwrap_or(field);
                is_content = field.is_content;
                match &field.value {
                    Value::Json(json) if !path.is_empty() => {
                        let found = at(Json::parse(json).ok()?, path)?;
                        let is_unchanged = Json::parse(&found).is_ok_and(is_unavailable);
                        if is_unchanged { Value::Unchanged } else { found.into() }
                    }
                    whole => whole.clone(),
                }
            }
            Source::Key(path) => match key.map(|key| at(key, path)) {
                Ok(Some(json)) => json.into(),
                Ok(None) => Value::Invalid(format!("the key has no field `{}`", shown(&path.join(".")))),
                Err(why) => Value::Invalid(why.to_owned()),
            },
            Source::RawKey => key_bytes(record.partition_key, record.attributes).map_or(Json::NULL.into(), raw),
            Source::Header(name) => raw(record.attributes.header(name)?),
            Source::ArrivalTime => timestamp(record.arrived.0.cast_signed()),
            Source::ProducerTime => timestamp(record.attributes.marks().producer_time_ms?),
        };
        let value = match (value, rule.conversion) {
            (Value::Json(json), Some(conversion)) => match conversion.apply(&json) {
                Err(_) if has_fillers && json == r#""""# => Json::NULL.into(),
                converted => converted.map_or_else(Value::Invalid, Value::from),
            },
            (value, _) => value,
        };
        Some(Field { name: rule.column.as_str().into(), value, is_content, is_hidden: false })
    }

    /// The names of the fields that the source did not send.
    pub(super) fn unchanged(&self) -> impl Iterator<Item = &str> {
        self.visible().filter(|field| matches!(field.value, Value::Unchanged)).map(|field| &*field.name)
    }

    /// The wanted fields as a JSON object.
    pub(super) fn to_json(&self, is_wanted: impl Fn(&Field<'_>) -> bool) -> Result<String, String> {
        let wanted = || self.visible().filter(|field| is_wanted(field));
        for field in wanted() {
            if let Value::Invalid(why) = &field.value {
                return Err(format!("cannot map column `{}`: {why}", shown(&field.name)));
            }
            if !field.is_content && wanted().filter(|other| other.name == field.name).count() > 1 {
                let name = shown(&field.name);
                return Err(format!(
                    "the change log needs the name `{name}` for its own column: rename the field with --map NEW={name}"
                ));
            }
        }
        Ok(spelling::object(wanted().filter_map(|field| Some((&*field.name, field.json()?)))))
    }
}

pub(super) fn check_size(bytes: usize, allowance: &Allowance) -> Result<(), String> {
    if bytes > ROW_BYTES_MAX {
        return Err(format!("the record exceeds the maximum of {ROW_BYTES_MAX} bytes after mapping"));
    }
    allowance.check(bytes)
}

/// The JSON at a path. The path continues into a string that contains JSON, as a `jsonb` column from Debezium does.
fn at(value: Json<'_>, path: &[String]) -> Option<String> {
    let Some((step, rest)) = path.split_first().filter(|_| !value.is_null() && !is_unavailable(value)) else {
        return Some(value.as_written().to_owned());
    };
    let text = value.text();
    let value = text.as_deref().map_or(Some(value), |text| Json::parse(text).ok())?;
    let element = || value.elements()?.get(step.parse::<usize>().ok()?).copied();
    at(value.get_in_any_case(step).or_else(element)?, rest)
}
