//! Decodes Protobuf messages with `prost-reflect`, after checking that the result will fit in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use prost_reflect::prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, SerializeOptions};
use thalweg_formats::TimeUnit::Nanoseconds;

use super::avro::Input;
use super::output::{self, DEPTH_MAX, ROW_BYTES_MAX, too_deep, too_large};
use super::{Decoder, Format};
use crate::Allowance;
use crate::value::logical::Logical;
use crate::value::types::{Purpose, Type, TypeId, Types};

const AS_JSON: SerializeOptions =
    SerializeOptions::new().use_proto_field_name(true).stringify_64_bit_integers(false).skip_default_fields(false);
const VALUE_BYTES: usize = size_of::<prost_reflect::Value>();
/// A decoded message keeps its fields in a B-tree, whose first node has space for eleven.
const MESSAGE_BYTES: usize = 12 * VALUE_BYTES;
const TREE_BYTES_MAX: usize = 2 * ROW_BYTES_MAX;
const MALFORMED: &str = "a field is incomplete or malformed";
const UNKNOWN_MAX: usize = 32;

/// Fields that the schema lacks, as `MESSAGE#NUMBER`.
pub(crate) type Unknown = BTreeSet<String>;

pub(super) fn decoder(message: MessageDescriptor, purpose: Purpose) -> Decoder {
    let mut builder = Builder { types: Types::new(purpose), records: BTreeMap::new(), pending: Vec::new() };
    let root = builder.message(&message);
    while let Some((id, message)) = builder.pending.pop() {
        let fields = message.fields().map(|field| (field.name().to_owned(), builder.field(&field))).collect();
        builder.types[id] = Type::Record(fields);
    }
    Decoder { format: Format::Protobuf(message), types: builder.types, root, is_from_connect: false }
}

/// The message in Protobuf's own JSON mapping, and the fields that it drops.
pub(super) fn decode(
    message: &MessageDescriptor,
    bytes: &[u8],
    allowance: &Allowance,
) -> Result<(Vec<u8>, Unknown), String> {
    let mut unknown = Unknown::new();
    let message_bytes = tree_bytes(Some(message), &mut &*bytes, 0, &mut unknown)?;
    if message_bytes > TREE_BYTES_MAX {
        return Err(too_large(TREE_BYTES_MAX));
    }
    allowance.check(message_bytes / (TREE_BYTES_MAX / ROW_BYTES_MAX))?;
    let decoded = DynamicMessage::decode(message.clone(), bytes).map_err(|error| error.to_string())?;
    let mut json =
        serde_json::Serializer::new(Limited { bytes: Vec::new(), max: output::bytes_max(bytes.len()), allowance });
    decoded.serialize_with_options(&mut json, &AS_JSON).map_err(|error| error.to_string())?;
    Ok((json.into_inner().bytes, unknown))
}

/// Splits off the path of the message within its file, which a registry's clients write after the schema id.
pub(super) fn split_indexes(bytes: &[u8]) -> Option<(Vec<usize>, &[u8])> {
    let mut input = Input(bytes);
    let indexes = match input.count().ok()? {
        0 => vec![0],
        count @ ..=DEPTH_MAX => (0..count).map(|_| input.count().ok()).collect::<Option<_>>()?,
        _ => return None,
    };
    Some((indexes, input.0))
}

/// Estimates the memory of a decoded message or group, which can be hundreds of times its encoded size. The library limits
/// neither that, nor how deeply `Any` messages contain each other.
fn tree_bytes(
    message: Option<&MessageDescriptor>,
    input: &mut &[u8],
    depth: usize,
    unknown: &mut Unknown,
) -> Result<usize, String> {
    if depth > DEPTH_MAX {
        return Err(too_deep());
    }
    let mut total = MESSAGE_BYTES;
    // The two fields of an `Any`.
    let (mut type_url, mut packed): (&[u8], &[u8]) = (&[], &[]);
    while !input.is_empty() {
        let (number, wire_type) = decode_key(input).map_err(|_| MALFORMED)?;
        let kind = message.and_then(|message| {
            message.get_field(number).map(|field| field.kind()).or_else(|| Some(message.get_extension(number)?.kind()))
        });
        if let (Some(message), None) = (message, &kind)
            && wire_type != WireType::EndGroup
            && unknown.len() < UNKNOWN_MAX
        {
            unknown.insert(format!("{}#{number}", message.name()));
        }
        total += VALUE_BYTES;
        match wire_type {
            WireType::Varint => _ = decode_varint(input).map_err(|_| MALFORMED)?,
            WireType::ThirtyTwoBit => _ = input.split_off(..4).ok_or(MALFORMED)?,
            WireType::SixtyFourBit => _ = input.split_off(..8).ok_or(MALFORMED)?,
            WireType::StartGroup => {
                total += tree_bytes(kind.as_ref().and_then(Kind::as_message), input, depth + 1, unknown)?
            }
            WireType::EndGroup => break,
            WireType::LengthDelimited => {
                let length = decode_varint(input).map_err(|_| MALFORMED)?;
                let content = input.split_off(..length as usize).ok_or(MALFORMED)?;
                total += content_bytes(kind, content, depth, unknown)?;
                match number {
                    1 => type_url = content,
                    2 => packed = content,
                    _ => {}
                }
            }
        }
    }
    if let Some(any) = message.filter(|message| message.full_name() == "google.protobuf.Any") {
        total += any_bytes(any, type_url, packed, depth, unknown)?;
    }
    Ok(total)
}

fn content_bytes(kind: Option<Kind>, mut content: &[u8], depth: usize, unknown: &mut Unknown) -> Result<usize, String> {
    Ok(match kind {
        Some(Kind::Message(inner)) => tree_bytes(Some(&inner), &mut content, depth + 1, unknown)?,
        None | Some(Kind::String | Kind::Bytes) => content.len(),
        Some(Kind::Float | Kind::Fixed32 | Kind::Sfixed32) => content.len() / 4 * VALUE_BYTES,
        Some(Kind::Double | Kind::Fixed64 | Kind::Sfixed64) => content.len() / 8 * VALUE_BYTES,
        Some(_) => content.iter().filter(|byte| **byte < 0x80).count() * VALUE_BYTES,
    })
}

fn any_bytes(
    any: &MessageDescriptor,
    type_url: &[u8],
    mut packed: &[u8],
    depth: usize,
    unknown: &mut Unknown,
) -> Result<usize, String> {
    let name = str::from_utf8(type_url).ok().and_then(|url| url.rsplit('/').next());
    let message = name.and_then(|name| any.parent_pool().get_message_by_name(name));
    let message = message.ok_or("an `Any` contains a message that the schema does not define")?;
    tree_bytes(Some(&message), &mut packed, depth + 1, unknown)
}

struct Limited<'a> {
    bytes: Vec<u8>,
    max: usize,
    allowance: &'a Allowance,
}

impl io::Write for Limited<'_> {
    fn write(&mut self, more: &[u8]) -> io::Result<usize> {
        if self.bytes.len() + more.len() > self.max {
            return Err(io::Error::other(too_large(self.max)));
        }
        self.allowance.check(self.bytes.len() + more.len()).map_err(io::Error::other)?;
        self.bytes.write(more)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Translates descriptors to [`Types`].
struct Builder {
    types: Types,
    records: BTreeMap<String, TypeId>,
    /// Messages whose fields are not translated yet. Recursion would overflow the stack on a long chain of messages.
    pending: Vec<(TypeId, MessageDescriptor)>,
}

impl Builder {
    fn field(&mut self, field: &FieldDescriptor) -> TypeId {
        let single = match field.kind() {
            Kind::Bool => self.types.add(Type::Boolean),
            Kind::Float => self.types.add(Type::Float),
            Kind::Double => self.types.add(Type::Double),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => self.types.add(Type::Int),
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 | Kind::Uint32 | Kind::Fixed32 => self.types.add(Type::Long),
            Kind::Uint64 | Kind::Fixed64 => self.types.add(Type::UnsignedLong),
            Kind::String | Kind::Enum(_) => self.types.add(Type::String),
            Kind::Bytes => self.types.add(Type::Bytes),
            Kind::Message(entry) if field.is_map() => {
                let map =
                    Type::Map(self.field(&entry.map_entry_key_field()), self.field(&entry.map_entry_value_field()));
                self.types.add(map)
            }
            Kind::Message(message) => self.message(&message),
        };
        if field.is_list() { self.types.add(Type::Array(single)) } else { single }
    }

    fn message(&mut self, message: &MessageDescriptor) -> TypeId {
        let is_for_delivery = self.types.purpose == Purpose::Delivery;
        let logical = match message.full_name() {
            "google.protobuf.Timestamp" => Logical::Timestamp { unit: Nanoseconds, has_zone: true },
            "google.protobuf.Duration" => Logical::Verbatim("interval"),
            "google.type.Date" if is_for_delivery => Logical::Date,
            "google.type.TimeOfDay" if is_for_delivery => Logical::Time { unit: Nanoseconds, has_zone: false },
            "confluent.type.Decimal" if is_for_delivery => Logical::VariableDecimal,
            // The well-known types have their own JSON. That of a wrapper is its one value.
            _ if message.package_name() == "google.protobuf" => match message.get_field_by_name("value") {
                Some(value) if message.fields().len() == 1 && value.kind().as_message().is_none() => {
                    return self.field(&value);
                }
                _ => Logical::Verbatim("jsonb"),
            },
            name => {
                return *self.records.entry(name.to_owned()).or_insert_with(|| {
                    let id = self.types.add(Type::Null);
                    self.pending.push((id, message.clone()));
                    id
                });
            }
        };
        let encoding = self.types.add(Type::String);
        self.types.add(Type::Logical(logical, encoding))
    }
}
