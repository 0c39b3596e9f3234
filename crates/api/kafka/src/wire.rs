//! The messages that the front knows, and the checks before one is decoded. Pure.
//!
//! The crate `kafka-protocol` decodes and encodes messages. It allocates what a list claims to have, so a [`shape`] is
//! checked first. Record [`batch`]es are read and written here, because that crate keeps only one header of each name and
//! [unpacks](codecs) without a bound.
//!
//! The front serves the versions of Kafka 4.0. It offers those with topic IDs only once an ID survives a restore: see
//! docs/decisions/kafka.md.

pub(crate) mod batch;
pub(crate) mod codecs;
pub(crate) mod consumer;
pub(crate) mod parts;
mod shape;
pub(crate) mod unpacking;

use std::ops::RangeInclusive;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use thalweg_access::cut_for_log;
use thalweg_types::visible;

pub(crate) use shape::ENTRIES_MAX;
use shape::Field::{self, Blob, Fixed, List, Since, Tagged, Text, Until, Values};

/// One kind of request.
pub(crate) struct Api {
    pub(crate) key: ApiKey,
    pub(crate) kind: Kind,
    pub(crate) name: &'static str,
    pub(crate) versions: RangeInclusive<i16>,
    /// The highest version that ApiVersions reports until the cluster has `FeatureLevel::TOPIC_IDS`.
    pub(crate) offered: i16,
    shape: &'static [Field],
}

impl Api {
    fn is_flexible(&self, version: i16) -> bool {
        self.key.request_header_version(version) >= 2
    }
}

macro_rules! apis {
    ($($key:ident $versions:expr, offers $offered:literal, $shape:expr;)*) => {
        /// The requests of [`APIS`]. Unlike [`ApiKey`], it lets the compiler check that each has a handler.
        #[derive(Clone, Copy)]
        pub(crate) enum Kind { $($key,)* }

        pub(crate) const APIS: &[Api] = &[$(
            Api {
                key: ApiKey::$key,
                kind: Kind::$key,
                name: stringify!($key),
                versions: $versions,
                offered: $offered,
                shape: &$shape,
            },
        )*];
    };
}

const NUMBERS: Field = Values(&Fixed(4));
const NAMES: Field = Values(&Text);
const UUID: Field = Fixed(16);
const PARTITIONS: Field = List(&[Text, NUMBERS]);

apis! {
    Produce 3..=12, offers 8, [Text, Fixed(6), List(&[Text, List(&[Fixed(4), Blob])])];
    Fetch 4..=17, offers 12, [
        Until(14, &Fixed(4)),
        Fixed(13),
        Since(7, &Fixed(8)),
        List(&[
            Until(12, &Text),
            Since(13, &UUID),
            List(&[Fixed(16), Since(5, &Fixed(8)), Since(9, &Fixed(4)), Since(12, &Fixed(4)), Tagged(0, 16)]),
        ]),
        Since(7, &List(&[Until(12, &Text), Since(13, &UUID), NUMBERS])),
        Since(11, &Text),
    ];
    ListOffsets 1..=10, offers 7, [
        Fixed(4),
        Since(2, &Fixed(1)),
        List(&[Text, List(&[Fixed(12), Since(4, &Fixed(4))])]),
        Since(10, &Fixed(4)),
    ];
    Metadata 0..=13, offers 8, [
        List(&[Since(10, &UUID), Text]),
        Since(4, &Fixed(1)),
        Since(8, &Until(10, &Fixed(1))),
        Since(8, &Fixed(1)),
    ];
    OffsetCommit 2..=9, offers 7, [
        Text,
        Fixed(4),
        Text,
        Since(7, &Text),
        Until(4, &Fixed(8)),
        List(&[Text, List(&[Fixed(12), Since(6, &Fixed(4)), Text])]),
    ];
    OffsetFetch 1..=9, offers 5, [
        Until(7, &Text),
        Until(7, &PARTITIONS),
        Since(8, &List(&[Text, Since(9, &Text), Since(9, &Fixed(4)), PARTITIONS])),
        Since(7, &Fixed(1)),
    ];
    FindCoordinator 0..=6, offers 2, [Until(3, &Text), Since(1, &Fixed(1)), Since(4, &NAMES)];
    JoinGroup 0..=9, offers 5, [
        Text, Fixed(4), Since(1, &Fixed(4)), Text, Since(5, &Text), Text, List(&[Text, Blob]), Since(8, &Text),
    ];
    Heartbeat 0..=4, offers 3, [Text, Fixed(4), Text, Since(3, &Text)];
    LeaveGroup 0..=5, offers 3, [Text, Until(2, &Text), Since(3, &List(&[Text, Text, Since(5, &Text)]))];
    SyncGroup 0..=5, offers 3, [
        Text, Fixed(4), Text, Since(3, &Text), Since(5, &Text), Since(5, &Text), List(&[Text, Blob]),
    ];
    DescribeGroups 0..=6, offers 4, [NAMES, Since(3, &Fixed(1))];
    ListGroups 0..=5, offers 5, [Since(4, &NAMES), Since(5, &NAMES)];
    SaslHandshake 0..=1, offers 1, [Text];
    ApiVersions 0..=4, offers 4, [];
    CreateTopics 2..=7, offers 5, [List(&[Text, Fixed(6), List(&[Fixed(4), NUMBERS]), List(&[Text, Text])]), Fixed(5)];
    DeleteTopics 1..=6, offers 3, [Until(5, &NAMES), Since(6, &List(&[Text, UUID])), Fixed(4)];
    InitProducerId 0..=5, offers 1, [Text, Fixed(4), Since(3, &Fixed(10))];
    DescribeConfigs 1..=4, offers 3, [List(&[Fixed(1), Text, NAMES]), Fixed(1), Since(3, &Fixed(1))];
    SaslAuthenticate 0..=2, offers 1, [Blob];
    CreatePartitions 0..=3, offers 1, [List(&[Text, Fixed(4), List(&[NUMBERS])]), Fixed(5)];
    DeleteGroups 0..=2, offers 1, [NAMES];
    DeleteRecords 0..=2, offers 2, [List(&[Text, List(&[Fixed(12)])]), Fixed(4)];
    DescribeAcls 1..=3, offers 3, [Fixed(1), Text, Fixed(1), Text, Text, Fixed(2)];
    AlterConfigs 0..=2, offers 2, [List(&[Fixed(1), Text, List(&[Text, Text])]), Fixed(1)];
    IncrementalAlterConfigs 0..=1, offers 1, [List(&[Fixed(1), Text, List(&[Text, Fixed(1), Text])]), Fixed(1)];
    OffsetDelete 0..=0, offers 0, [Text, List(&[Text, List(&[Fixed(4)])])];
    ConsumerGroupHeartbeat 0..=1, offers 1, [
        Text, Text, Fixed(4), Text, Text, Fixed(4), NAMES, Since(1, &Text), Text, List(&[UUID, NUMBERS]),
    ];
    ConsumerGroupDescribe 0..=1, offers 1, [NAMES, Fixed(1)];
    DescribeLogDirs 1..=4, offers 4, [PARTITIONS];
    // It is never decoded, and always refused. If it is not listed, librdkafka waits for ever without an error.
    ShareGroupHeartbeat 1..=1, offers 1, [];
}

/// A request whose header is read.
pub(crate) struct Request {
    pub(crate) api: &'static Api,
    pub(crate) version: i16,
    pub(crate) client_id: StrBytes,
    correlation_id: i32,
    body: Bytes,
    /// The entries of all its lists, or why it is malformed.
    entries: Result<usize, &'static str>,
}

impl Request {
    /// Reads the header. The error says why the connection has to end.
    pub(crate) fn parse(mut frame: Bytes) -> Result<Request, String> {
        let header = kafka_protocol::messages::RequestHeader::decode(&mut frame, 1);
        let header = header.map_err(|_| "the request does not use the Kafka protocol".to_owned())?;
        let (key, version) = (header.request_api_key, header.request_api_version);
        let client_id = header.client_id.unwrap_or_default();
        let sender = || format!("client `{}` sent", visible(cut_for_log(&client_id)));
        let api = APIS.iter().find(|api| api.key as i16 == key).ok_or_else(|| {
            let name = ApiKey::try_from(key).map_or("a request".to_owned(), |known| format!("{known:?}"));
            format!("{} {name}, but Kafka API key {key} is not supported", sender())
        })?;
        // A client asks for the versions in its own newest one.
        if !api.versions.contains(&version) && api.key != ApiKey::ApiVersions {
            return Err(format!(
                "{} unsupported version {version} of {}; the node serves versions {} to {}: use a client that \
                 negotiates versions, or set its broker version to one from 2.4 to 4.0",
                sender(),
                api.name,
                api.versions.start(),
                api.versions.end()
            ));
        }
        if api.versions.contains(&version) && api.is_flexible(version) {
            let tagged = shape::tagged_bytes(&frame).map_err(|why| format!("malformed request header: {why}"))?;
            frame.advance(tagged);
        }
        let entries = shape::check(&frame, api.shape, version, api.is_flexible(version));
        Ok(Request { api, version, client_id, correlation_id: header.correlation_id, body: frame, entries })
    }

    pub(crate) fn entries(&self) -> usize {
        self.entries.unwrap_or(0)
    }

    pub(crate) fn body_bytes(&self) -> usize {
        self.body.len()
    }

    /// The name in an ApiVersions request, which has no lists. A malformed request is answered all the same.
    pub(crate) fn client_software(&self) -> Option<StrBytes> {
        let request = kafka_protocol::messages::ApiVersionsRequest::decode(&mut self.body.clone(), self.version);
        request.ok().map(|request| request.client_software_name)
    }

    /// Decodes the message, which is then all that keeps the frame in memory.
    pub(crate) fn take<M: Decodable>(&mut self) -> Result<M, String> {
        let message = self.decode();
        self.body = Bytes::new();
        self.client_id = StrBytes::default();
        message
    }

    /// The message. Its texts and blobs share the memory of the frame.
    pub(crate) fn decode<M: Decodable>(&self) -> Result<M, String> {
        let malformed = |why: &dyn std::fmt::Display| format!("malformed {} request: {why}", self.api.name);
        self.entries.map_err(|why| malformed(&why))?;
        M::decode(&mut self.body.clone(), self.version).map_err(|error| malformed(&error))
    }

    /// The frame with an answer in this version.
    pub(crate) fn answer(&self, message: &impl Encodable, version: i16) -> Result<Bytes, String> {
        let failed = |error| format!("cannot encode the {} response: {error}", self.api.name);
        // A flexible header ends with its number of tagged fields.
        let tagged: &[u8] = if self.api.key.response_header_version(version) > 0 { &[0] } else { &[] };
        let bytes = size_of::<i32>() + tagged.len() + message.compute_size(version).map_err(failed)?;
        let mut frame = BytesMut::with_capacity(size_of::<i32>() + bytes);
        frame.put_u32(bytes as u32);
        frame.put_i32(self.correlation_id);
        frame.put_slice(tagged);
        message.encode(&mut frame, version).map_err(failed)?;
        Ok(frame.freeze())
    }
}

/// Text for a message.
pub(crate) fn text(text: impl Into<String>) -> StrBytes {
    StrBytes::from_string(text.into())
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::*;
    use proptest::prelude::*;

    use super::*;

    /// The count, a tag that no message knows, the size and the value.
    const ONE_TAGGED_FIELD: [u8; 4] = [1, 99, 1, 7];

    /// How many bytes the library leaves, if it decodes the message.
    fn rest(api: &Api, version: i16, body: &[u8]) -> Option<usize> {
        macro_rules! by_key {
            ($($key:ident $message:ident)*) => {{
                let mut body = Bytes::copy_from_slice(body);
                let is_decoded = match api.key {
                    $(ApiKey::$key => $message::decode(&mut body, version).is_ok(),)*
                    ApiKey::ApiVersions | ApiKey::ShareGroupHeartbeat => return Some(0),
                    key => panic!("{key:?} is not tested"),
                };
                is_decoded.then_some(body.len())
            }};
        }
        by_key!(
            Produce ProduceRequest Fetch FetchRequest ListOffsets ListOffsetsRequest Metadata MetadataRequest
            OffsetCommit OffsetCommitRequest OffsetFetch OffsetFetchRequest FindCoordinator FindCoordinatorRequest
            JoinGroup JoinGroupRequest Heartbeat HeartbeatRequest LeaveGroup LeaveGroupRequest SyncGroup SyncGroupRequest
            DescribeGroups DescribeGroupsRequest ListGroups ListGroupsRequest SaslHandshake SaslHandshakeRequest
            CreateTopics CreateTopicsRequest DeleteTopics DeleteTopicsRequest InitProducerId InitProducerIdRequest
            DescribeConfigs DescribeConfigsRequest SaslAuthenticate SaslAuthenticateRequest
            CreatePartitions CreatePartitionsRequest DeleteGroups DeleteGroupsRequest
            DeleteRecords DeleteRecordsRequest DescribeAcls DescribeAclsRequest AlterConfigs AlterConfigsRequest
            IncrementalAlterConfigs IncrementalAlterConfigsRequest OffsetDelete OffsetDeleteRequest
            ConsumerGroupHeartbeat ConsumerGroupHeartbeatRequest ConsumerGroupDescribe ConsumerGroupDescribeRequest
            DescribeLogDirs DescribeLogDirsRequest
        )
    }

    /// A message whose numbers would be huge lists if a decoder took them for counts.
    fn example(fields: &[Field], version: i16, is_flexible: bool) -> Vec<u8> {
        let tagged = if is_flexible { &ONE_TAGGED_FIELD[..] } else { &[] };
        fields.iter().flat_map(|field| example_of(*field, version, is_flexible)).chain(tagged.to_vec()).collect()
    }

    fn example_of(field: Field, version: i16, is_flexible: bool) -> Vec<u8> {
        let twice = |entry: Vec<u8>| [if is_flexible { vec![3] } else { vec![0, 0, 0, 2] }, entry.repeat(2)].concat();
        match field {
            Fixed(bytes) => vec![0x7f; bytes],
            Text if !is_flexible => vec![0, 1, b't'],
            Text | Blob => twice(vec![b't']),
            List(fields) => twice(example(fields, version, is_flexible)),
            Values(field) => twice(example_of(*field, version, is_flexible)),
            Since(first, field) if version >= first => example_of(*field, version, is_flexible),
            Until(last, field) if version <= last => example_of(*field, version, is_flexible),
            Since(..) | Until(..) | Tagged(..) => Vec::new(),
        }
    }

    #[test]
    fn each_shape_is_what_the_library_decodes() {
        for (api, version) in APIS.iter().flat_map(|api| api.versions.clone().map(move |version| (api, version))) {
            let body = example(api.shape, version, api.is_flexible(version));
            assert_eq!(shape::check(&body, api.shape, version, api.is_flexible(version)).err(), None);
            assert_eq!(rest(api, version, &body), Some(0), "{} {version}", api.name);
        }
    }

    #[test]
    fn a_list_that_claims_billions_of_entries_takes_no_memory() {
        let frame = [&[0, 3, 0, 4, 0, 0, 0, 1, 0, 0][..], &i32::MAX.to_be_bytes(), &[0]].concat();
        let error = Request::parse(frame.into()).unwrap().decode::<MetadataRequest>().unwrap_err();
        assert_eq!(error, "malformed Metadata request: its lists have more than 100,000 entries");
        let flexible = [&[0, 16, 0, 4, 0, 0, 0, 1, 0, 0, 0][..], &[0xff, 0xff, 0xff, 0xff, 0x07]].concat();
        let error = Request::parse(flexible.into()).unwrap().decode::<ListGroupsRequest>().unwrap_err();
        assert_eq!(error, "malformed ListGroups request: its lists have more than 100,000 entries");
    }

    #[test]
    fn a_tagged_field_that_the_library_decodes_must_have_its_size() {
        let is_valid = |body: &[u8]| shape::check(body, &[Tagged(0, 2)], 0, true).is_ok();
        assert!(is_valid(&[1, 0, 2, 7, 7]) && is_valid(&ONE_TAGGED_FIELD) && !is_valid(&[1, 0, 1, 7]));
    }

    #[test]
    fn flexible_headers_have_tagged_fields_except_in_the_answer_to_api_versions() {
        let frame = |key, version, body: &[u8]| {
            let frame = [&[0, key, 0, version, 0, 0, 0, 9, 0, 1, b'c'][..], &ONE_TAGGED_FIELD, body].concat();
            Request::parse(frame.into()).unwrap()
        };
        let request = frame(16, 4, &[2, 2, b'x', 0]);
        assert_eq!(request.decode::<ListGroupsRequest>().unwrap().states_filter, [text("x")]);
        let answer = request.answer(&ListGroupsResponse::default(), 4).unwrap();
        assert_eq!(answer[..], [0, 0, 0, 13, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 1, 0]);
        let answer = frame(18, 3, &[]).answer(&ApiVersionsResponse::default(), 3).unwrap();
        assert_eq!(answer[..], [0, 0, 0, 12, 0, 0, 0, 9, 0, 0, 1, 0, 0, 0, 0, 0]);
    }

    proptest! {
        #[test]
        fn a_changed_message_is_refused_or_decoded_whole(
            api: prop::sample::Index,
            version in 0i16..=17,
            changes in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 0..4),
        ) {
            let api = api.get(APIS);
            let version = version.clamp(*api.versions.start(), *api.versions.end());
            let mut body = example(api.shape, version, api.is_flexible(version));
            for (at, byte) in changes.iter().take(body.len()) {
                *at.get_mut(&mut body) = *byte;
            }
            if shape::check(&body, api.shape, version, api.is_flexible(version)).is_ok() {
                rest(api, version, &body);
            }
        }

        #[test]
        fn arbitrary_frames_never_panic(frame: Vec<u8>) {
            let _ = Request::parse(frame.into());
        }
    }
}
