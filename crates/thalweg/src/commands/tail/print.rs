//! Records on stdout: a line of text each, a JSON object each, their bare bytes, or a template.

use std::io::{IsTerminal, Write};

use base64_simd::STANDARD as BASE64;
use clap::ValueEnum;
use serde_json::{Value, json};
use thalweg_client::{AttributeView, PartitionOffset, SequenceNumber, ShardId, UnixMillis, UserRecord};
use thalweg_types::AttributeFields;

use super::template::Template;
use crate::human;
use crate::output::{is_control, json_line};

/// How to print records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Form {
    /// Time, shard, PARTITION@OFFSET in a topic, partition key, headers and data
    #[value(alias = "table")]
    Text,
    /// One JSON object per line; data that is not UTF-8 is printed as `data_base64`
    Json,
    /// Only the data, with a newline after each record
    Raw,
}

/// Prints records in one form.
pub(super) struct Printer {
    form: Form,
    template: Option<Template>,
    is_terminal: bool,
    buffer: Vec<u8>,
}

impl Printer {
    /// Uses the given template or form, or else text on a terminal and JSON otherwise.
    pub(super) fn new(form: Option<Form>, template: Option<Template>) -> Printer {
        let is_terminal = std::io::stdout().is_terminal();
        let suited = if is_terminal { Form::Text } else { Form::Json };
        Printer { form: form.unwrap_or(suited), template, is_terminal, buffer: Vec::new() }
    }

    /// Prints some records at once.
    pub(super) fn print(&mut self, records: &[UserRecord]) -> std::io::Result<()> {
        self.buffer.clear();
        for record in records {
            match &self.template {
                Some(template) => template.render(record, self.is_terminal, &mut self.buffer),
                None => render(self.form, record, &mut self.buffer),
            }
        }
        let mut stdout = std::io::stdout().lock();
        stdout.write_all(&self.buffer)?;
        stdout.flush()
    }
}

fn render(form: Form, record: &UserRecord, out: &mut Vec<u8>) {
    match form {
        Form::Raw => out.extend_from_slice(&record.data),
        Form::Json => return out.extend_from_slice(json_line(&object(record)).as_bytes()),
        Form::Text => {
            let (time, shard, key) =
                (human::instant(record.arrived), record.shard, record.partition_key.escape_debug());
            let offset =
                record.partition_offset.map(|at| format!("{}@{}  ", at.partition, at.offset)).unwrap_or_default();
            out.extend_from_slice(format!("{time}  {shard}  {offset}{key}  ").as_bytes());
            for header in record.headers() {
                let value = header.value.map(|value| format!("={}", shown(value))).unwrap_or_default();
                out.extend_from_slice(format!("[{}{value}]  ", shown(header.name.as_bytes())).as_bytes());
            }
            if record.attributes.view().marks().is_tombstone {
                out.extend_from_slice(b"(tombstone)");
            }
            out.extend_from_slice(shown(&record.data).as_bytes());
        }
    }
    out.push(b'\n');
}

/// Data as text, with control characters escaped so that they have no effect on the terminal.
pub(super) fn shown(data: &[u8]) -> String {
    match std::str::from_utf8(data) {
        Ok(text) => {
            text.chars().map(|c| if is_control(c) { c.escape_debug().to_string() } else { c.to_string() }).collect()
        }
        Err(_) => format!("base64:{}", BASE64.encode_to_string(data)),
    }
}

/// The placeholder in a record that was read by offset. No stored record has this number.
pub(super) fn no_sequence_number() -> SequenceNumber {
    SequenceNumber::shard_start(UnixMillis(0), ShardId(0))
}

pub(super) fn sequence_number(record: &UserRecord) -> Option<String> {
    (record.sequence_number != no_sequence_number()).then(|| record.sequence_number.to_string())
}

/// A record as a JSON object.
pub(crate) fn object(record: &UserRecord) -> Value {
    let mut object = json!({
        "shard": record.shard.to_string(),
        "sequence_number": sequence_number(record),
        "arrived": human::instant(record.arrived),
        "partition_key": &*record.partition_key,
    });
    if let Some(place) = record.sub_sequence_number {
        object["sub_sequence_number"] = Value::from(place);
    }
    if let Some(PartitionOffset { partition, offset }) = record.partition_offset {
        object["partition"] = Value::from(partition);
        object["offset"] = Value::from(offset);
    }
    if let Some(key) = record.explicit_hash_key {
        object["hash_key"] = Value::from(key.to_string());
    }
    add_attributes(&mut object, record.attributes.view());
    match std::str::from_utf8(&record.data) {
        Ok(text) => object["data"] = Value::from(text),
        Err(_) => object["data_base64"] = Value::from(BASE64.encode_to_string(&record.data)),
    }
    object
}

/// Adds the members for the headers and the producer's time, if there are any.
pub(crate) fn add_attributes(object: &mut Value, attributes: AttributeView<'_>) {
    if !attributes.is_empty()
        && let Value::Object(members) = json!(AttributeFields::of(attributes, |bytes| BASE64.encode_to_string(bytes)))
    {
        members.into_iter().for_each(|(name, value)| object[name] = value);
    }
}

#[cfg(test)]
mod tests {
    use thalweg_client::ConsumedRecord;

    use super::*;

    fn printed(form: Form, data: &'static [u8]) -> String {
        let (shard, arrived) = (ShardId(2), UnixMillis(1_500));
        let sequence_number = SequenceNumber::new(UnixMillis(1_000), shard, 9, 1, arrived);
        let record = UserRecord::from(ConsumedRecord {
            shard,
            sequence_number,
            arrived,
            partition_key: "k".to_owned(),
            explicit_hash_key: None,
            data: data.into(),
        });
        let mut out = Vec::new();
        render(form, &record, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn text_shows_time_shard_key_and_data_on_one_line() {
        let line = printed(Form::Text, b"a\nb\x1b[31m");
        assert_eq!(line, "1970-01-01T00:00:01.500Z  shardId-000000000002  k  a\\nb\\u{1b}[31m\n");
    }

    #[test]
    fn json_carries_any_bytes() {
        let text: Value = serde_json::from_str(&printed(Form::Json, b"hi")).unwrap();
        assert_eq!((text["data"].as_str(), text["partition_key"].as_str()), (Some("hi"), Some("k")));
        let bytes: Value = serde_json::from_str(&printed(Form::Json, b"\xff\x00")).unwrap();
        assert_eq!(bytes["data_base64"], "/wA=");
    }

    #[test]
    fn json_escapes_what_a_terminal_would_act_on() {
        assert!(printed(Form::Json, "é\u{9b}\u{7f}\u{202e}".as_bytes()).contains(r"é\u009b\u007f\u202e"));
    }

    #[test]
    fn raw_is_the_data_alone() {
        assert_eq!(printed(Form::Raw, b"hi"), "hi\n");
    }
}
