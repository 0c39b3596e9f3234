//! What a record may have beside its key and its data: headers, its producer's time, and what only Kafka's records have.
//!
//! ```text
//! flags u8 │ [time i64 when flag 1] │ [key length u32 │ key when flag 2] │ headers, up to the end
//! header: name length u16 │ name │ value length u32, or 2^32-1 for no value │ value
//! flags: 1 the producer's time in ms, 2 a binary key, 4 no key, 8 a tombstone
//! ```
//! Holds: [`Attributes`] are well-formed, and no larger than a record may be. The number of headers has no limit of its own,
//! so they are decoded one at a time. A record without attributes has no bytes for them.

use bytes::{Buf, BufMut, Bytes};

use super::BatchFormat;
use crate::limits::{HEADER_NAME_BYTES_MAX, RECORD_BYTES_MAX};

const HAS_TIME: u8 = 1;
const HAS_BINARY_KEY: u8 = 2;
const HAS_NO_KEY: u8 = 4;
const IS_TOMBSTONE: u8 = 8;
const NO_VALUE: u32 = u32::MAX;

/// The name of the header with the context of a trace, as W3C's Trace Context defines it.
pub const TRACEPARENT: &str = "traceparent";

/// A name and a value. A record may have a name several times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header<'a> {
    /// At most 65,535 bytes.
    pub name: &'a str,
    /// `None` is Kafka's null.
    pub value: Option<&'a [u8]>,
}

impl<'a> Header<'a> {
    /// A header with a value.
    pub fn new(name: &'a str, value: &'a (impl AsRef<[u8]> + ?Sized)) -> Header<'a> {
        Header { name, value: Some(value.as_ref()) }
    }

    pub(super) fn encoded_bytes(self) -> usize {
        size_of::<u16>() + self.name.len() + size_of::<u32>() + self.value.map_or(0, <[u8]>::len)
    }
}

/// The key that a producer of Kafka gave, where the partition key only stands in for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OriginalKey<'a> {
    /// The partition key is the key.
    #[default]
    PartitionKey,
    /// The record had no key.
    Null,
    /// These bytes, which are not 1 to 256 characters.
    Binary(&'a [u8]),
}

/// The attributes of a record apart from its headers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Marks<'a> {
    /// The time that the producer gave, in milliseconds since the epoch.
    pub producer_time_ms: Option<i64>,
    /// What readers of Kafka get as the key.
    pub key: OriginalKey<'a>,
    /// Whether the value was null. The data is empty then.
    pub is_tombstone: bool,
}

impl Marks<'_> {
    pub(super) fn encoded_bytes(self) -> usize {
        let of_key = if let OriginalKey::Binary(key) = self.key { size_of::<u32>() + key.len() } else { 0 };
        size_of::<u8>() + self.producer_time_ms.map_or(0, |_| size_of::<i64>()) + of_key
    }
}

/// Attributes that no record may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AttributeError {
    /// Never returned, because only their size limits the headers. The variant remains for programs that match on it.
    #[error("the record has too many headers")]
    HeaderCount,
    /// A name is too long.
    #[error("header name of {bytes} bytes exceeds the maximum of {HEADER_NAME_BYTES_MAX} bytes")]
    HeaderName {
        /// Its length.
        bytes: usize,
    },
    /// All together are too long.
    #[error("the record's headers exceed the maximum record size of {RECORD_BYTES_MAX} bytes: remove or shorten some")]
    TooLarge,
    /// The bytes are no attributes.
    #[error("the headers of a record are malformed")]
    Malformed,
}

/// The attributes of one record. Cheap to clone. The default has none.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Attributes(Bytes);

impl std::fmt::Debug for Attributes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.view().fmt(f)
    }
}

impl Attributes {
    /// No attributes.
    pub const NONE: Attributes = Attributes(Bytes::new());

    /// Checks and encodes them.
    pub fn new<'a>(marks: Marks<'_>, headers: impl IntoIterator<Item = Header<'a>>) -> Result<Self, AttributeError> {
        let mut bytes = Vec::new();
        AttributeView::encode(&mut bytes, marks, headers)?;
        Ok(Attributes(bytes.into()))
    }

    /// For bytes that were checked.
    pub(super) fn of(bytes: Bytes) -> Attributes {
        Attributes(bytes)
    }

    /// The same, and one more header.
    pub fn with_header(&self, header: Header<'_>) -> Result<Attributes, AttributeError> {
        Attributes::new(self.view().marks(), self.view().headers().chain([header]))
    }

    /// The same, with this time of the producer, in milliseconds since the epoch.
    pub fn with_producer_time_ms(&self, time: i64) -> Result<Attributes, AttributeError> {
        Attributes::new(Marks { producer_time_ms: Some(time), ..self.view().marks() }, self.view().headers())
    }

    /// The same with the header [`TRACEPARENT`]. `None` if they have that header, if they would grow by more than
    /// `spare_bytes`, or if the trace alone would make them large headers, which an earlier cluster refuses.
    pub fn traced(&self, traceparent: &str, spare_bytes: usize) -> Option<Attributes> {
        if traceparent.is_empty() || self.view().headers().any(|header| header.name == TRACEPARENT) {
            return None;
        }
        let traced = self.with_header(Header::new(TRACEPARENT, traceparent)).ok()?;
        let keeps_format = traced.view().format() <= self.view().format().max(BatchFormat::Extended);
        (keeps_format && traced.0.len() - self.0.len() <= spare_bytes).then_some(traced)
    }

    /// Bytes that count towards the size of the record.
    pub fn counted_bytes(&self) -> usize {
        self.0.len()
    }

    /// Borrows them.
    pub fn view(&self) -> AttributeView<'_> {
        AttributeView(&self.0)
    }
}

/// The attributes of one record, borrowed. The default has none.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct AttributeView<'a>(&'a [u8]);

impl std::fmt::Debug for AttributeView<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entry(&self.marks()).entries(self.headers()).finish()
    }
}

impl<'a> AttributeView<'a> {
    /// Encodes attributes in `buffer`, in place of what it had.
    pub fn encode<'h>(
        buffer: &'a mut Vec<u8>,
        marks: Marks<'_>,
        headers: impl IntoIterator<Item = Header<'h>>,
    ) -> Result<AttributeView<'a>, AttributeError> {
        buffer.clear();
        let mut headers = headers.into_iter().peekable();
        if marks == Marks::default() && headers.peek().is_none() {
            return Ok(AttributeView::default());
        }
        put_marks(buffer, marks)?;
        for Header { name, value } in headers {
            if name.len() > HEADER_NAME_BYTES_MAX {
                return Err(AttributeError::HeaderName { bytes: name.len() });
            }
            buffer.put_u16_le(name.len() as u16);
            buffer.put_slice(name.as_bytes());
            put_value(buffer, value)?;
        }
        Ok(AttributeView(buffer))
    }

    /// Checks encoded attributes. The caller checks their size as part of the record's.
    pub(super) fn parse(bytes: &'a [u8]) -> Result<AttributeView<'a>, AttributeError> {
        let mut rest = bytes;
        take_marks(&mut rest).ok_or(AttributeError::Malformed)?;
        while !rest.is_empty() {
            take_header(&mut rest).ok_or(AttributeError::Malformed)?;
        }
        Ok(AttributeView(bytes))
    }

    /// For bytes that were checked.
    pub(super) fn of(bytes: &'a [u8]) -> AttributeView<'a> {
        AttributeView(bytes)
    }

    /// The encoding. Its length counts towards the size of the record.
    pub fn bytes(self) -> &'a [u8] {
        self.0
    }

    /// Whether the record has no attributes at all.
    pub fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    /// All but the headers.
    pub fn marks(mut self) -> Marks<'a> {
        take_marks(&mut self.0).unwrap_or_default()
    }

    /// The headers in their order.
    pub fn headers(mut self) -> impl Iterator<Item = Header<'a>> + Clone {
        take_marks(&mut self.0);
        std::iter::from_fn(move || take_header(&mut self.0))
    }

    /// The value of the last header with this name.
    pub fn header(self, name: &str) -> Option<&'a [u8]> {
        self.headers().filter(|header| header.name == name).last()?.value
    }

    /// A copy.
    pub fn to_owned(self) -> Attributes {
        Attributes(Bytes::copy_from_slice(self.0))
    }
}

fn put_marks(to: &mut Vec<u8>, Marks { producer_time_ms, key, is_tombstone }: Marks<'_>) -> Result<(), AttributeError> {
    let of_key = match key {
        OriginalKey::PartitionKey => 0,
        OriginalKey::Null => HAS_NO_KEY,
        OriginalKey::Binary(_) => HAS_BINARY_KEY,
    };
    to.put_u8(of_key | producer_time_ms.map_or(0, |_| HAS_TIME) | if is_tombstone { IS_TOMBSTONE } else { 0 });
    if let Some(time) = producer_time_ms {
        to.put_i64_le(time);
    }
    if let OriginalKey::Binary(key) = key { put_value(to, Some(key)) } else { Ok(()) }
}

fn put_value(to: &mut Vec<u8>, value: Option<&[u8]>) -> Result<(), AttributeError> {
    if to.len() + size_of::<u32>() + value.map_or(0, <[u8]>::len) > RECORD_BYTES_MAX {
        return Err(AttributeError::TooLarge);
    }
    to.put_u32_le(value.map_or(NO_VALUE, |value| value.len() as u32));
    to.put_slice(value.unwrap_or_default());
    Ok(())
}

fn take_marks<'a>(from: &mut &'a [u8]) -> Option<Marks<'a>> {
    let flags = from.try_get_u8().ok()?;
    let producer_time_ms = if flags & HAS_TIME != 0 { Some(from.try_get_i64_le().ok()?) } else { None };
    let key = match flags & !(HAS_TIME | IS_TOMBSTONE) {
        0 => OriginalKey::PartitionKey,
        HAS_NO_KEY => OriginalKey::Null,
        HAS_BINARY_KEY => OriginalKey::Binary(take_value(from)??),
        _ => return None,
    };
    Some(Marks { producer_time_ms, key, is_tombstone: flags & IS_TOMBSTONE != 0 })
}

fn take_header<'a>(from: &mut &'a [u8]) -> Option<Header<'a>> {
    let length = usize::from(from.try_get_u16_le().ok()?);
    let name = str::from_utf8(from.split_off(..length)?).ok()?;
    Some(Header { name, value: take_value(from)? })
}

fn take_value<'a>(from: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    match from.try_get_u32_le().ok()? {
        NO_VALUE => Some(None),
        length => from.split_off(..length as usize).map(Some),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::*;

    use super::*;

    prop_compose! {
        pub(in crate::batch) fn any_attributes()(
            producer_time_ms: Option<i64>,
            key in option::of(option::of(vec(any::<u8>(), 0..8))),
            is_tombstone: bool,
            headers in vec((".{0,4}", option::of(vec(any::<u8>(), 0..8))), 0..4),
        ) -> Attributes {
            let given = |key| Option::as_deref(key).map_or(OriginalKey::Null, OriginalKey::Binary);
            let marks = Marks { producer_time_ms, key: key.as_ref().map(given).unwrap_or_default(), is_tombstone };
            let headers = Vec::from_iter(headers.iter().map(|(name, value)| Header { name, value: value.as_deref() }));
            let attributes = Attributes::new(marks, headers.clone()).unwrap();
            assert_eq!((attributes.view().marks(), attributes.view().headers().collect()), (marks, headers));
            attributes
        }
    }

    proptest! {
        #[test]
        fn attributes_pass_the_check_of_a_batch(attributes in any_attributes()) {
            let view = attributes.view();
            prop_assert!(view.is_empty() || AttributeView::parse(view.bytes()) == Ok(view));
        }

        #[test]
        fn bytes_that_pass_the_check_are_the_encoding_of_what_they_mean(bytes in vec(0u8..16, 1..24)) {
            if let Ok(view) = AttributeView::parse(&bytes) && bytes != [0] {
                prop_assert_eq!(Attributes::new(view.marks(), view.headers()), Ok(view.to_owned()));
            }
        }
    }

    #[test]
    fn headers_are_bounded_by_their_bytes_and_not_by_their_number() {
        let with = |count, name: &str, bytes| {
            Attributes::new(Marks::default(), vec![Header::new(name, &vec![0; bytes]); count]).map(drop)
        };
        assert_eq!(with(100_000, "", 0), Ok(()));
        assert_eq!(with(1, &"n".repeat(65_535), 1_000_000), Ok(()));
        assert_eq!(with(1, &"n".repeat(65_536), 1), Err(AttributeError::HeaderName { bytes: 65_536 }));
        assert_eq!(with(2, "n", RECORD_BYTES_MAX / 2), Err(AttributeError::TooLarge));
        let endless = std::iter::repeat(Header { name: "", value: None });
        assert_eq!(Attributes::new(Marks::default(), endless), Err(AttributeError::TooLarge));
    }

    #[test]
    fn the_last_header_of_a_name_counts_and_none_take_no_bytes() {
        let first = Attributes::NONE.with_header(Header::new("a", "1")).unwrap();
        assert_eq!(first.with_header(Header::new("a", "2")).unwrap().view().header("a"), Some(&b"2"[..]));
        assert_eq!(Attributes::new(Marks::default(), []), Ok(Attributes::NONE));
    }

    #[test]
    fn a_trace_is_added_only_where_it_fits_and_replaces_none() {
        let traced = Attributes::NONE.traced("00-1", 22).unwrap();
        assert_eq!((traced.view().header(TRACEPARENT), traced.counted_bytes()), (Some(&b"00-1"[..]), 22));
        assert_eq!(Attributes::NONE.traced("00-1", 21), None);
        assert_eq!(traced.traced("00-2", usize::MAX), None);
        let full = Attributes::new(Marks::default(), [Header::new("n", ""); 128]).unwrap();
        assert_eq!(full.traced("00-1", usize::MAX), None, "a cluster at feature level 4 would refuse the record");
        assert!(full.with_header(Header::new("n", "")).unwrap().traced("00-1", usize::MAX).is_some());
    }
}
