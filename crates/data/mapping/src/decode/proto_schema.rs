//! Compiles `.proto` files.

use base64_simd::STANDARD;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorPool, FileDescriptor, Kind, MessageDescriptor};
use protox::file::{File, FileResolver, GoogleFileResolver};
use thalweg_types::visible;

use crate::value::spelling::shown;

/// A compiled `.proto` file.
#[derive(Debug)]
pub struct ProtoFile(pub(super) FileDescriptor);

impl ProtoFile {
    /// Compiles the file `name`. `read` returns the text of that file or of an import, or `None` if it does not exist.
    pub fn compile(
        name: &str,
        read: impl Fn(&str) -> Option<Result<String, String>> + 'static,
    ) -> Result<ProtoFile, String> {
        let mut compiler = protox::Compiler::with_file_resolver(Sources(read));
        // Only the debug format includes the line and column.
        compiler.open_file(name).map_err(|error| format!("the Protobuf schema is not valid: {error:?}"))?;
        let file = compiler.descriptor_pool().get_file_by_name(name).ok_or("the schema's file name is not valid")?;
        // The library panics on a map whose entry type was written by hand and lacks a valid key or value.
        let is_part = |field: prost_reflect::FieldDescriptor| !field.is_map() && !field.is_list();
        let is_key =
            |kind| !matches!(kind, Kind::Message(_) | Kind::Enum(_) | Kind::Bytes | Kind::Float | Kind::Double);
        let is_broken = |entry: &MessageDescriptor| {
            let key = entry.get_field(1).filter(|key| is_key(key.kind()));
            entry.is_map_entry() && !(key.is_some_and(is_part) && entry.get_field(2).is_some_and(is_part))
        };
        if let Some(entry) = file.parent_pool().all_messages().find(is_broken) {
            return Err(format!("the Protobuf message `{}` is not a valid map entry", shown(entry.name())));
        }
        Ok(ProtoFile(file))
    }

    /// The file and its imports as an encoded `FileDescriptorSet`.
    pub fn descriptors(&self) -> Vec<u8> {
        self.0.parent_pool().encode_to_vec()
    }

    /// The full name of a top-level message, by default of the first one.
    pub fn message_name(&self, wanted: Option<&str>) -> Result<String, String> {
        let is_wanted =
            |found: &MessageDescriptor| wanted.is_none_or(|name| [found.name(), found.full_name()].contains(&name));
        self.0.messages().find(is_wanted).map(|found| found.full_name().to_owned()).ok_or_else(|| {
            let Some(wanted) = wanted else { return "the schema defines no message".to_owned() };
            let names: Vec<_> = self.0.messages().map(|message| message.name().to_owned()).collect();
            format!("the schema has no message `{}`; it defines: {}", visible(wanted), names.join(", "))
        })
    }

    /// The message at a path of indexes. A registry's clients do not count the generated entry types of maps.
    pub(super) fn message_at(&self, indexes: &[usize]) -> Option<MessageDescriptor> {
        let (first, nested) = indexes.split_first()?;
        nested.iter().try_fold(self.0.messages().nth(*first)?, |parent, index| {
            parent.child_messages().filter(|child| !child.is_map_entry()).nth(*index)
        })
    }
}

pub(super) fn find_message(descriptors: &[u8], name: &str) -> Result<MessageDescriptor, String> {
    let pool = DescriptorPool::decode(descriptors).map_err(|error| error.to_string())?;
    pool.get_message_by_name(name).ok_or_else(|| format!("the schema has no message `{}`", visible(name)))
}

struct Sources<F>(F);

impl<F: Fn(&str) -> Option<Result<String, String>>> FileResolver for Sources<F> {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        match (self.0)(name).or_else(|| built_in(name).map(Ok)) {
            Some(text) => parse(name, &text.map_err(protox::Error::new)?),
            None => GoogleFileResolver::new().open_file(name),
        }
    }
}

/// Some serializers register a binary descriptor in base64, and some registries serve it unchanged. Source text is never
/// valid base64, because it contains punctuation.
fn parse(name: &str, text: &str) -> Result<File, protox::Error> {
    let Ok(bytes) = STANDARD.decode_to_vec(text.trim()) else { return File::from_source(name, text) };
    let descriptor = FileDescriptorProto::decode(bytes.as_slice()).map_err(protox::Error::new)?;
    // The library panics on any other syntax, such as `editions`.
    if !matches!(descriptor.syntax.as_deref(), None | Some("proto2" | "proto3")) {
        return Err(protox::Error::new("only the syntaxes proto2 and proto3 are supported"));
    }
    Ok(File::from_file_descriptor_proto(FileDescriptorProto {
        name: Some(name.to_owned()),
        source_code_info: None,
        ..descriptor
    }))
}

/// Common imports that a registry knows, and therefore does not list among a schema's references.
fn built_in(name: &str) -> Option<String> {
    let definitions = match name {
        "google/type/date.proto" => "message Date { int32 year = 1; int32 month = 2; int32 day = 3; }",
        "google/type/timeofday.proto" => {
            "message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }"
        }
        "google/type/money.proto" => "message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }",
        "google/type/latlng.proto" => "message LatLng { double latitude = 1; double longitude = 2; }",
        "google/type/decimal.proto" => "message Decimal { string value = 1; }",
        "confluent/type/decimal.proto" => "message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }",
        "confluent/meta.proto" => {
            "import 'google/protobuf/descriptor.proto';
            message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; }
            extend google.protobuf.FileOptions { Meta file_meta = 1088; }
            extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
            extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
            extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
            extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }"
        }
        _ => return None,
    };
    Some(format!("syntax = 'proto3'; package {}; {definitions}", name.rsplit_once('/')?.0.replace('/', ".")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Decoder, Purpose};

    fn compile(name: &str, text: String) -> Result<ProtoFile, String> {
        let own = name.to_owned();
        ProtoFile::compile(name, move |name| (name == own).then(|| Ok(text.clone())))
    }

    fn descriptor() -> Vec<u8> {
        let text = "syntax = 'proto3'; enum E { Z = 0; } message A { int32 id = 1; map<string, E> m = 2; oneof o { A a = 3; } }";
        compile("original.proto", text.to_owned()).unwrap().0.file_descriptor_proto().encode_to_vec()
    }

    fn decode(descriptor: &[u8]) -> Result<String, String> {
        let file = compile("registered.proto", STANDARD.encode_to_string(descriptor))?;
        Decoder::protobuf(&file.descriptors(), "A", Purpose::Delivery)?.decode(&[8, 5, 18, 0, 26, 0])
    }

    #[test]
    fn a_descriptor_in_base64_is_a_schema() {
        assert!(decode(&descriptor()).unwrap().contains(r#""id":5"#));
    }

    #[test]
    fn a_damaged_descriptor_does_not_panic() {
        let intact = descriptor();
        for at in 0..intact.len() {
            for byte in (0..20).chain([b'.', b'A', 0x7F, 0xFF]) {
                let mut bytes = intact.clone();
                bytes[at] = byte;
                drop(decode(&bytes));
            }
        }
    }
}
