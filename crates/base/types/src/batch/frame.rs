//! One record in a batch: where its parts are, and the ways to look at it.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::{AttributeView, Attributes, Record};
use crate::HashKey;

pub(super) const RECORD_HEADER_BYTES: usize = 7;
const FLAG_EXPLICIT_HASH_KEY: u8 = 1;
const FLAG_ATTRIBUTES: u8 = 2;

/// A record with its attributes, borrowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordRef<'a> {
    /// 1 to 256 characters.
    pub partition_key: &'a str,
    /// Used instead of the hash of the partition key.
    pub explicit_hash_key: Option<HashKey>,
    /// Its headers and its producer's time.
    pub attributes: AttributeView<'a>,
    /// The payload.
    pub data: &'a [u8],
}

impl<'a> RecordRef<'a> {
    /// A record together with its attributes.
    pub fn of(record: &'a Record, attributes: AttributeView<'a>) -> RecordRef<'a> {
        let Record { partition_key, explicit_hash_key, data } = record;
        RecordRef { partition_key, explicit_hash_key: *explicit_hash_key, attributes, data }
    }

    /// The hash key that determines the record's shard.
    pub fn hash_key(&self) -> HashKey {
        self.explicit_hash_key.unwrap_or_else(|| HashKey::of_partition_key(self.partition_key))
    }

    /// Bytes that count towards size limits: the data, the partition key and the attributes.
    pub fn counted_bytes(&self) -> usize {
        self.data.len() + self.partition_key.len() + self.attributes.bytes().len()
    }

    /// Bytes that it takes in a batch.
    pub fn encoded_bytes(&self) -> usize {
        let of_attributes = if self.attributes.is_empty() { 0 } else { size_of::<u32>() };
        RECORD_HEADER_BYTES
            + self.counted_bytes()
            + self.explicit_hash_key.map_or(0, |_| size_of::<u128>())
            + of_attributes
    }

    pub(super) fn encode(&self, to: &mut BytesMut) {
        let of_attributes = if self.attributes.is_empty() { 0 } else { FLAG_ATTRIBUTES };
        to.put_u32_le(self.data.len() as u32);
        to.put_u16_le(self.partition_key.len() as u16);
        to.put_u8(self.explicit_hash_key.map_or(0, |_| FLAG_EXPLICIT_HASH_KEY) | of_attributes);
        to.put_slice(self.partition_key.as_bytes());
        if let Some(key) = self.explicit_hash_key {
            to.put_u128_le(key.0);
        }
        if !self.attributes.is_empty() {
            to.put_u32_le(self.attributes.bytes().len() as u32);
            to.put_slice(self.attributes.bytes());
        }
        to.put_slice(self.data);
    }
}

/// The positions of the parts of one record, relative to its first byte.
pub(super) struct Frame {
    key_len: usize,
    explicit: bool,
    attribute_len: usize,
    data: Range<usize>,
}

impl Frame {
    pub(super) fn read(bytes: &[u8]) -> Option<Frame> {
        let header: &[u8; RECORD_HEADER_BYTES] = bytes.first_chunk()?;
        let data_len = u32::from_le_bytes([header[0], header[1], header[2], header[3]]) as usize;
        let (key_len, flags) = (usize::from(u16::from_le_bytes([header[4], header[5]])), header[6]);
        let explicit = flags & FLAG_EXPLICIT_HASH_KEY != 0;
        let mut start = RECORD_HEADER_BYTES + key_len + if explicit { size_of::<u128>() } else { 0 };
        let mut attribute_len = 0;
        if flags & FLAG_ATTRIBUTES != 0 {
            attribute_len = bytes.get(start..)?.try_get_u32_le().ok().filter(|length| *length > 0)? as usize;
            start += size_of::<u32>() + attribute_len;
        }
        let frame = Frame { key_len, explicit, attribute_len, data: start..start + data_len };
        (flags <= FLAG_EXPLICIT_HASH_KEY | FLAG_ATTRIBUTES && frame.end() <= bytes.len()).then_some(frame)
    }

    pub(super) fn key(&self) -> Range<usize> {
        RECORD_HEADER_BYTES..RECORD_HEADER_BYTES + self.key_len
    }

    pub(super) fn attributes(&self) -> Range<usize> {
        self.data.start - self.attribute_len..self.data.start
    }

    pub(super) fn end(&self) -> usize {
        self.data.end
    }

    pub(super) fn counted_bytes(&self) -> usize {
        self.key_len + self.attribute_len + self.data.len()
    }

    /// The record at the start of `bytes`, which were checked.
    pub(super) fn record<'a>(&self, bytes: &'a [u8]) -> RecordRef<'a> {
        RecordRef {
            partition_key: str::from_utf8(&bytes[self.key()]).expect("keys were checked to be UTF-8"),
            explicit_hash_key: self.explicit.then(|| HashKey((&bytes[self.key().end..]).get_u128_le())),
            attributes: AttributeView::of(&bytes[self.attributes()]),
            data: &bytes[self.data.clone()],
        }
    }
}

/// Each frame of encoded records, with its bytes.
pub(super) fn frames(mut rest: &[u8]) -> impl Iterator<Item = (Frame, &[u8])> {
    std::iter::from_fn(move || {
        let frame = Frame::read(rest)?;
        let bytes = rest.split_off(..frame.end())?;
        Some((frame, bytes))
    })
}

/// Iterates over the records of a batch.
#[derive(Debug)]
pub struct Records {
    rest: Bytes,
}

impl Records {
    pub(super) fn of(records: Bytes) -> Records {
        Records { rest: records }
    }

    /// The next record and its attributes.
    pub fn next_with_attributes(&mut self) -> Option<(Record, Attributes)> {
        let frame = Frame::read(&self.rest)?;
        let RecordRef { partition_key, explicit_hash_key, .. } = frame.record(&self.rest);
        let record = Record {
            partition_key: partition_key.to_owned(),
            explicit_hash_key,
            data: self.rest.slice(frame.data.clone()),
        };
        let attributes = Attributes::of(self.rest.slice(frame.attributes()));
        self.rest.advance(frame.end());
        Some((record, attributes))
    }

    /// The records that are left, each with its attributes.
    pub fn with_attributes(mut self) -> impl Iterator<Item = (Record, Attributes)> {
        std::iter::from_fn(move || self.next_with_attributes())
    }

    /// Skips records without copying their keys.
    #[must_use]
    pub fn after(mut self, skipped: usize) -> Records {
        self.pass(skipped);
        self
    }

    fn pass(&mut self, skipped: usize) {
        let bytes = frames(&self.rest).take(skipped).map(|(frame, _)| frame.end()).sum();
        self.rest.advance(bytes);
    }
}

impl Iterator for Records {
    type Item = Record;

    fn next(&mut self) -> Option<Record> {
        self.next_with_attributes().map(|(record, _)| record)
    }

    fn nth(&mut self, skipped: usize) -> Option<Record> {
        self.pass(skipped);
        self.next()
    }
}
