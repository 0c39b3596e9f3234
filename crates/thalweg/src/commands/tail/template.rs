//! `tail --format`: a line for each record, such as `{time} {key} {data.total}`. Pure.
//!
//! Holds: a number of JSON keeps its digits, and no record can send control characters to a terminal.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::str::FromStr;

use serde_json::value::RawValue;
use thalweg_client::UserRecord;
use thalweg_types::{UnixMillis, visible};

use super::print::shown;
use crate::human;

/// The last moment that can be written as a date, in the year 9999. A later time is shown as a number.
const DATE_MS_MAX: u64 = 253_402_207_200_000;
const FIELDS: &str =
    "{time}, {key}, {shard}, {seq}, {data}, {data.FIELD}, {header.NAME}, {producer_time}, {partition} or {offset}";
const ESCAPES: [(&str, char); 5] = [("{{", '{'), ("}}", '}'), (r"\t", '\t'), (r"\n", '\n'), (r"\\", '\\')];

/// Each field with the text before it, and the text after the last field.
#[derive(Clone, Debug)]
pub(super) struct Template {
    fields: Vec<(String, Field)>,
    end: String,
}

#[derive(Clone, Debug)]
enum Field {
    Time,
    Key,
    Shard,
    SequenceNumber,
    Data,
    Member(Vec<String>),
    Header(String),
    ProducerTime,
    Partition,
    Offset,
}

impl FromStr for Template {
    type Err = String;

    fn from_str(mut rest: &str) -> Result<Template, String> {
        let mut fields = Vec::new();
        let mut text = String::new();
        while let Some(next) = rest.chars().next() {
            if let Some((escape, meant)) = ESCAPES.iter().find(|(escape, _)| rest.starts_with(escape)) {
                text.push(*meant);
                rest = &rest[escape.len()..];
            } else if let Some(opened) = rest.strip_prefix('{') {
                let (name, after) = opened.split_once('}').ok_or("a `{` is not closed; write `{{` for a brace")?;
                fields.push((std::mem::take(&mut text), Field::named(name.trim())?));
                rest = after;
            } else {
                text.push(next);
                rest = &rest[next.len_utf8()..];
            }
        }
        if fields.is_empty() {
            return Err(format!(
                "the template has no placeholder: use {FIELDS}; to select text, json or raw output, use -o"
            ));
        }
        // Users of printf end their template with a line end.
        if !text.ends_with('\n') {
            text.push('\n');
        }
        Ok(Template { fields, end: text })
    }
}

impl Template {
    /// Appends the line of a record.
    pub(super) fn render(&self, record: &UserRecord, is_terminal: bool, out: &mut Vec<u8>) {
        for (text, field) in &self.fields {
            out.extend_from_slice(text.as_bytes());
            match is_terminal {
                true => out.extend_from_slice(shown(&field.of(record)).as_bytes()),
                false => out.extend_from_slice(&field.of(record)),
            }
        }
        out.extend_from_slice(self.end.as_bytes());
    }
}

impl Field {
    /// The names in SQL and in `-o json` count too.
    fn named(name: &str) -> Result<Field, String> {
        let path: Vec<&str> = name.strip_prefix('_').unwrap_or(name).split('.').collect();
        Ok(match &path[..] {
            ["time" | "arrived"] => Field::Time,
            ["key" | "partition_key"] => Field::Key,
            ["shard"] => Field::Shard,
            ["seq" | "sequence_number"] => Field::SequenceNumber,
            ["data"] => Field::Data,
            ["producer_time"] => Field::ProducerTime,
            ["partition"] => Field::Partition,
            ["offset"] => Field::Offset,
            ["header" | "headers", name @ ..] if !name.is_empty() => Field::Header(name.join(".")),
            _ if name.contains('[') => {
                return Err("select an array element with a dot, as in {data.items.0}".to_owned());
            }
            ["data", path @ ..] if !path.contains(&"") => {
                Field::Member(path.iter().map(|&step| step.to_owned()).collect())
            }
            _ => {
                return Err(format!(
                    "`{}` is not a valid placeholder: use {FIELDS}, and `{{{{` for a brace",
                    visible(name)
                ));
            }
        })
    }

    fn of<'r>(&self, record: &'r UserRecord) -> Cow<'r, [u8]> {
        let text = match self {
            Field::Data => return Cow::Borrowed(&record.data[..]),
            Field::Key => return Cow::Borrowed(record.partition_key.as_bytes()),
            Field::Header(name) => return Cow::Borrowed(record.header(name).unwrap_or_default()),
            Field::ProducerTime => {
                let shown = |ms: i64| match u64::try_from(ms) {
                    Ok(time @ ..=DATE_MS_MAX) => human::instant(UnixMillis(time)),
                    _ => ms.to_string(),
                };
                record.producer_time_ms().map(shown).unwrap_or_default()
            }
            Field::Partition => record.partition_offset.map(|at| at.partition.to_string()).unwrap_or_default(),
            Field::Offset => record.partition_offset.map(|at| at.offset.to_string()).unwrap_or_default(),
            Field::Time => human::instant(record.arrived),
            Field::Shard => record.shard.to_string(),
            Field::SequenceNumber => super::print::sequence_number(record).unwrap_or_default(),
            Field::Member(path) => member(&record.data, path).unwrap_or_default(),
        };
        Cow::Owned(text.into_bytes())
    }
}

/// A string without its quotes, or another value as the record has it.
fn member(data: &[u8], path: &[String]) -> Option<String> {
    let mut json = std::str::from_utf8(data).ok()?.trim_start_matches('\u{feff}').trim_start();
    for step in path {
        let value: &RawValue = match json.starts_with('[') {
            true => serde_json::from_str::<Vec<_>>(json).ok()?.into_iter().nth(step.parse().ok()?)?,
            false => serde_json::from_str::<BTreeMap<String, _>>(json).ok()?.remove(step)?,
        };
        json = value.get();
    }
    Some(serde_json::from_str(json).unwrap_or_else(|_| json.to_owned()))
}

#[cfg(test)]
mod tests {
    use thalweg_client::{ConsumedRecord, SequenceNumber, ShardId, UnixMillis};

    use super::*;

    fn line(template: &str, data: &'static str, is_terminal: bool) -> String {
        let (shard, arrived) = (ShardId(2), UnixMillis(1_500));
        let record = UserRecord::from(ConsumedRecord {
            shard,
            sequence_number: SequenceNumber::new(UnixMillis(1_000), shard, 9, 1, arrived),
            arrived,
            partition_key: "k".to_owned(),
            explicit_hash_key: None,
            data: data.into(),
        });
        let mut out = Vec::new();
        template.parse::<Template>().unwrap().render(&record, is_terminal, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn fields_are_filled_in_and_a_missing_member_is_empty() {
        let order = r#"{"id": 123456789012345678901234, "items": [{"price": 1.50, "name": "T\u00fcr {key}"}]}"#;
        assert_eq!(line(r"{time}\t{{{_key}}} ä\n", order, false), "1970-01-01T00:00:01.500Z\t{k} ä\n");
        assert_eq!(line("{data.id} {data.items.0.price}", order, false), "123456789012345678901234 1.50\n");
        assert_eq!(line("{data.items.0.name}|{data.items.1}|{data.id.x}", order, false), "Tür {key}||\n");
        assert_eq!(line("{data.id}|{data}", "no JSON", false), "|no JSON\n");
    }

    #[test]
    fn control_characters_of_a_record_are_escaped_only_for_a_terminal() {
        assert_eq!(line("{data.a}", r#"{"a":"\u001b[2J"}"#, true), "\\u{1b}[2J\n");
        assert_eq!(line("{data.a}", r#"{"a":"\u001b[2J"}"#, false), "\x1b[2J\n");
        assert_eq!(line("{data.a}", r#"{"a":"\u202e"}"#, true), "\\u{202e}\n");
    }

    #[test]
    fn a_mistake_is_refused_with_what_to_write() {
        for (template, hint) in [
            ("json", "-o"),
            ("%k %v", "{key}"),
            ("{total}", "{data.FIELD}"),
            ("{key", "not closed"),
            ("{data.a[0]}", "dot"),
        ] {
            assert!(template.parse::<Template>().unwrap_err().contains(hint), "{template}");
        }
    }
}
