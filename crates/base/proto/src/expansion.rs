//! Estimates how much memory a request needs once it is decoded, without decoding it.
//!
//! An empty element of a list takes two bytes on the wire, and a whole struct in memory. Only lists and maps can expand a
//! message like this, so the estimate is the sum of their elements. It leaves out the contents of strings and bytes,
//! which are no larger than the message.

use std::collections::HashMap;
use std::sync::LazyLock;

use prost::encoding::{WireType, decode_key, decode_varint, skip_field};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};

use crate::errors::{Reason, WireError};
use crate::{DESCRIPTORS, decode};

/// The size of a number, and of the handle of a string, of bytes or of a list, with the allocator's overhead.
const SCALAR_BYTES: usize = 8;
const HANDLE_BYTES: usize = 32;
/// The limit of prost's decoder.
const DEPTH_MAX: usize = 100;

static SCHEMA: LazyLock<Schema> =
    LazyLock::new(|| Schema::of(&decode(DESCRIPTORS).expect("the build wrote the descriptors")));

/// The requests of one method.
#[derive(Clone, Copy, Debug)]
pub struct RequestShape {
    message: usize,
    /// Whether a call may have more than one request.
    pub is_streaming: bool,
}

impl RequestShape {
    /// The shape for a path such as `/thalweg.v1.StreamService/ListStreams`, if it is a method of this API.
    pub fn of(method: &str) -> Option<RequestShape> {
        SCHEMA.methods.get(method).copied()
    }

    /// The bytes that the lists and maps of a request need when it is decoded. It stops counting above `bytes_max`.
    ///
    /// A malformed request is an error, because the decoder may have allocated any amount before it notices the fault.
    pub fn expansion(self, request: &[u8], bytes_max: usize) -> Result<usize, WireError> {
        let malformed = || WireError::new(Reason::InvalidArgument, "the request is not a valid protobuf message");
        SCHEMA.expansion(self.message, request, bytes_max, 0).ok_or_else(malformed)
    }
}

struct Schema {
    /// The fields of each message, by their numbers.
    messages: Vec<Vec<Field>>,
    methods: HashMap<String, RequestShape>,
}

#[derive(Clone, Copy, Default)]
struct Field {
    /// Zero unless the field is a list or a map.
    element_bytes: usize,
    content: Content,
}

#[derive(Clone, Copy, Default)]
enum Content {
    /// Text, bytes, or an unknown field.
    #[default]
    Opaque,
    /// A list of numbers may be packed, with one byte or more for each.
    Number,
    Message(usize),
}

/// The messages by their full names.
type Definitions<'a> = Vec<(String, &'a DescriptorProto)>;

impl Schema {
    fn of(descriptors: &FileDescriptorSet) -> Schema {
        let mut all = Definitions::new();
        for file in &descriptors.file {
            collect(&format!(".{}", file.package()), &file.message_type, &mut all);
        }
        let places: HashMap<&str, usize> = all.iter().enumerate().map(|(place, (name, _))| (&**name, place)).collect();
        let sizes = Sizes { all: &all, places: &places };
        let mut methods = HashMap::new();
        for file in &descriptors.file {
            for (service, method) in file.service.iter().flat_map(|it| it.method.iter().map(move |method| (it, method)))
            {
                let shape =
                    RequestShape { message: places[method.input_type()], is_streaming: method.client_streaming() };
                methods.insert(format!("/{}.{}/{}", file.package(), service.name(), method.name()), shape);
            }
        }
        Schema { messages: all.iter().map(|(_, message)| sizes.fields(message)).collect(), methods }
    }

    fn expansion(&self, message: usize, mut rest: &[u8], bytes_max: usize, depth: usize) -> Option<usize> {
        if depth > DEPTH_MAX {
            return None;
        }
        let (fields, mut bytes) = (&self.messages[message], 0);
        while !rest.is_empty() && bytes <= bytes_max {
            let (number, wire_type) = decode_key(&mut rest).ok()?;
            let Field { element_bytes, content } = fields.get(number as usize).copied().unwrap_or_default();
            if wire_type != WireType::LengthDelimited {
                skip_field(wire_type, number, &mut rest, Default::default()).ok()?;
                bytes += element_bytes;
                continue;
            }
            let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
            let value = rest.split_off(..length)?;
            bytes += match content {
                Content::Opaque => element_bytes,
                Content::Number => element_bytes * length,
                Content::Message(inner) => {
                    element_bytes + self.expansion(inner, value, bytes_max - bytes, depth + 1)?
                }
            };
        }
        Some(bytes)
    }
}

fn collect<'a>(scope: &str, messages: &'a [DescriptorProto], all: &mut Definitions<'a>) {
    for message in messages {
        let name = format!("{scope}.{}", message.name());
        collect(&name, &message.nested_type, all);
        all.push((name, message));
    }
}

struct Sizes<'a> {
    all: &'a Definitions<'a>,
    places: &'a HashMap<&'a str, usize>,
}

impl Sizes<'_> {
    fn fields(&self, message: &DescriptorProto) -> Vec<Field> {
        let mut fields =
            vec![Field::default(); message.field.iter().map(|it| it.number() + 1).max().unwrap_or(0) as usize];
        for field in &message.field {
            let is_list = field.label() == Label::Repeated;
            let element_bytes = if is_list { self.value_bytes(field, &[]).max(SCALAR_BYTES) } else { 0 };
            fields[field.number() as usize] = Field { element_bytes, content: self.content(field) };
        }
        fields
    }

    fn content(&self, field: &FieldDescriptorProto) -> Content {
        match field.r#type() {
            Type::Message => Content::Message(self.places[field.type_name()]),
            Type::String | Type::Bytes => Content::Opaque,
            _ => Content::Number,
        }
    }

    /// A struct contains its inner messages, except those that contain it in turn.
    fn value_bytes(&self, field: &FieldDescriptorProto, outer: &[usize]) -> usize {
        match self.content(field) {
            Content::Number => SCALAR_BYTES,
            Content::Message(place) if !outer.contains(&place) => {
                let outer = [outer, &[place]].concat();
                let bytes = |inner: &FieldDescriptorProto| match inner.label() {
                    Label::Repeated => HANDLE_BYTES,
                    _ => self.value_bytes(inner, &outer),
                };
                self.all[place].1.field.iter().map(bytes).sum()
            }
            Content::Opaque | Content::Message(_) => HANDLE_BYTES,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::v1::{Header, PutRecord, PutRequest};
    use crate::{encode, public_methods};

    fn of_put(request: &[u8]) -> Result<usize, WireError> {
        RequestShape::of("/thalweg.v1.PlainRecordService/Put").unwrap().expansion(request, usize::MAX)
    }

    fn held_by(request: &PutRequest) -> usize {
        request.records.iter().map(|it| size_of::<PutRecord>() + it.headers.len() * size_of::<Header>()).sum()
    }

    #[test]
    fn every_method_has_a_shape() {
        let streaming = public_methods().into_iter().filter(|method| RequestShape::of(method).unwrap().is_streaming);
        let names = Vec::from_iter(streaming.map(|method| method.rsplit('/').next().unwrap().to_owned()));
        assert!(names.contains(&"PutStream".to_owned()) && !names.contains(&"Follow".to_owned()), "{names:?}");
    }

    /// The decoder would read all the headers before it notices that they lie outside their record.
    #[test]
    fn a_field_that_overruns_its_message_is_refused() {
        let record = encode(&PutRecord { headers: vec![Header::default(); 100], ..PutRecord::default() });
        assert!(of_put(&[&[0x12, 1][..], &record].concat()).is_err());
    }

    proptest! {
        #[test]
        fn the_estimate_is_near_what_is_decoded(shapes in vec((0..5usize, 0..300usize), 0..50)) {
            let record = |&(headers, bytes): &(usize, usize)| PutRecord {
                headers: vec![Header::default(); headers],
                data: vec![0x12; bytes].into(),
                ..PutRecord::default()
            };
            let request = PutRequest { records: shapes.iter().map(record).collect(), ..PutRequest::default() };
            let (estimate, held) = (of_put(&encode(&request)).unwrap(), held_by(&request));
            prop_assert!(held <= estimate && estimate <= 2 * held, "{estimate} for {held}");
        }

        #[test]
        fn whatever_the_decoder_accepts_is_estimated(bytes in vec(prop_oneof![0..4u8, Just(0x12), any::<u8>()], 0..12)) {
            let estimate = of_put(&bytes);
            if let Ok(request) = decode::<PutRequest>(&bytes) {
                prop_assert!(estimate.unwrap() >= held_by(&request));
            }
        }
    }
}
