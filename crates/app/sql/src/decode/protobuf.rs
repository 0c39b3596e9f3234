//! Records that are one message of Protobuf: bare, or after the head of a schema registry.

use std::path::Path;

use base64_simd::STANDARD;
use prost_reflect::{DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, SerializeOptions};
use protox::file::{ChainFileResolver, File, FileResolver, GoogleFileResolver};
use serde_json::Value;
use thalweg_formats::{Column, ColumnType};
use thalweg_types::visible;

use super::{DEPTH_MAX, RecordFormat, after_registry_head};
use crate::SqlError;

const AS_JSON: SerializeOptions =
    SerializeOptions::new().use_proto_field_name(true).stringify_64_bit_integers(false).skip_default_fields(false);

#[derive(Debug)]
pub(crate) struct Protobuf(MessageDescriptor);

/// Finds files in one folder, in any encoding.
struct Folder(std::path::PathBuf);

impl FileResolver for Folder {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        let bytes = std::fs::read(self.0.join(name)).map_err(|_| protox::Error::file_not_found(name))?;
        File::from_source(name, &thalweg_input::text::decode(&bytes).map_err(protox::Error::new)?)
    }
}

impl RecordFormat {
    /// The format of a message in a `.proto` file, by default of its first one. Imports are looked for beside the file.
    pub fn of_proto_file(file: &Path, message: Option<&str>) -> Result<RecordFormat, SqlError> {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let mut files = ChainFileResolver::new();
        files.add(Folder(file.parent().unwrap_or(file).to_owned()));
        files.add(GoogleFileResolver::new());
        let mut compiler = protox::Compiler::with_file_resolver(files);
        compiler.include_imports(true).open_file(&*name).map_err(|error| SqlError::Invalid(format!("{error:?}")))?;
        let all: Vec<_> = compiler
            .descriptor_pool()
            .get_file_by_name(&name)
            .iter()
            .flat_map(|file| file.messages().collect::<Vec<_>>())
            .collect();
        let is_meant =
            |found: &&MessageDescriptor| message.is_none_or(|name| [found.name(), found.full_name()].contains(&name));
        let Some(found) = all.iter().find(is_meant) else {
            let names: Vec<_> = all.iter().map(MessageDescriptor::name).collect();
            return Err(SqlError::Invalid(match message {
                Some(wanted) => format!("there is no message `{}`, only: {}", visible(wanted), names.join(", ")),
                None => "the file has no message".to_owned(),
            }));
        };
        let descriptors = STANDARD.encode_to_string(compiler.encode_file_descriptor_set());
        Ok(RecordFormat::Protobuf { descriptors, message: found.full_name().to_owned() })
    }
}

impl Protobuf {
    pub(super) fn new(descriptors: &str, message: &str) -> Result<Protobuf, SqlError> {
        let descriptors = STANDARD.decode_to_vec(descriptors).map_err(SqlError::invalid)?;
        let found = DescriptorPool::decode(&descriptors[..]).map_err(SqlError::invalid)?.get_message_by_name(message);
        found.map(Protobuf).ok_or_else(|| SqlError::Invalid(format!("there is no message `{}`", visible(message))))
    }

    pub(super) fn columns(&self) -> Vec<Column> {
        columns(&self.0, &mut Vec::new())
    }

    pub(super) fn decode(&self, record: &[u8]) -> Result<Value, String> {
        // No message begins with a zero, because no field has that number.
        let bare = after_registry_head(record).and_then(after_message_indexes).unwrap_or(record);
        let refuse = |error: &dyn std::error::Error| format!("the record is no message `{}`: {error}", self.0.name());
        let message = DynamicMessage::decode(self.0.clone(), bare).map_err(|error| refuse(&error))?;
        message.serialize_with_options(serde_json::value::Serializer, &AS_JSON).map_err(|error| refuse(&error))
    }
}

/// Skips the way to the message in its file, which a registry's clients write as a count and so many numbers, all as varints.
fn after_message_indexes(bytes: &[u8]) -> Option<&[u8]> {
    let (count, mut rest) = bytes.split_first()?;
    for _ in 0..count / 2 {
        rest = &rest[rest.iter().position(|byte| *byte < 0x80)? + 1..];
    }
    Some(rest)
}

/// `around` has the messages within which this one lies.
fn columns(message: &MessageDescriptor, around: &mut Vec<MessageDescriptor>) -> Vec<Column> {
    around.push(message.clone());
    let columns =
        message.fields().map(|field| Column { name: field.name().to_owned(), kind: kind(&field, around) }).collect();
    around.pop();
    columns
}

fn kind(field: &FieldDescriptor, around: &mut Vec<MessageDescriptor>) -> ColumnType {
    let single = match field.kind() {
        Kind::Bool => ColumnType::Boolean,
        Kind::Float => ColumnType::Float,
        Kind::Double => ColumnType::Double,
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => ColumnType::Int,
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 | Kind::Uint32 | Kind::Fixed32 => ColumnType::BigInt,
        Kind::Uint64 | Kind::Fixed64 => ColumnType::Decimal { precision: 20, scale: 0 },
        Kind::String | Kind::Bytes | Kind::Enum(_) => ColumnType::String,
        Kind::Message(entry) if field.is_map() => {
            let (key, value) = (entry.map_entry_key_field(), entry.map_entry_value_field());
            return ColumnType::Map(kind(&key, around).into(), kind(&value, around).into());
        }
        Kind::Message(message) if message.full_name() == "google.protobuf.Timestamp" => ColumnType::Timestamp,
        // The JSON of the well-known types is not that of their fields. That of a wrapper is its one value.
        Kind::Message(message) if message.package_name() == "google.protobuf" => {
            let wrapped = message.get_field_by_name("value").filter(|_| message.fields().len() == 1);
            wrapped.map_or(ColumnType::String, |wrapped| kind(&wrapped, around))
        }
        Kind::Message(message)
            if around.len() >= DEPTH_MAX || around.contains(&message) || message.fields().len() == 0 =>
        {
            ColumnType::String
        }
        Kind::Message(message) => ColumnType::Struct(columns(&message, around)),
    };
    if field.is_list() { ColumnType::Array(single.into()) } else { single }
}
