//! Kafka's record batches, in their version 2. Big endian; `v` is a number in zigzag encoding of variable length.
//!
//! ```text
//!   0 first offset i64     17 crc32c of bytes 21..    35 highest time i64     53 first sequence i32
//!   8 length of 12.. i32   21 attributes i16          43 producer i64         57 record count i32
//!  12 leader epoch i32     23 last offset - first     51 epoch i16            61 the records, perhaps compressed
//!  16 version i8 = 2       27 first time i64
//! record: length v │ 0 u8 │ time - first v │ offset - first v │ key │ value │ count v: [name │ value] …
//! key, value, name: length v, or -1 for null │ bytes
//! ```

use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::{Buf, BufMut, Bytes};
use thalweg_types::limits::BATCH_RECORDS_MAX;
use thalweg_types::{Header, crc32c};

use super::codecs::{self, Codec};
use super::unpacking::{Expansion, Tally};
use crate::failure::{Code, Failure, Result};

const HEADER_BYTES: usize = 61;
const LENGTH_END: usize = 12;
const CHECKED_FROM: usize = 21;
const CODEC_AT: usize = 22;
const LAST_DELTA_AT: usize = 23;
/// The highest difference between two offsets of a batch. Clients add 1 to it in a 32-bit integer.
const OFFSET_DELTA_MAX: u64 = i32::MAX as u64 - 1;
const VERSION: u8 = 2;
const CODEC_BITS: i16 = 0b111;
const APPEND_TIME_BIT: i16 = 0b1000;
const TRANSACTION_BITS: i16 = 0b11_0000;
/// An answer begins a new batch after this many bytes, because clients unpack a batch at once.
pub(crate) const WRITTEN_BYTES_MAX: usize = 256 * 1024;
/// The least that a record has besides its key, its value and its headers.
const FRAMING_BYTES: usize = 7;

/// A record without its headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KafkaRecord<'a> {
    /// -1 for none.
    pub(crate) time_ms: i64,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
}

/// The headers of a record, which were checked. They are decoded one at a time, because a record may have millions.
#[derive(Clone, Debug)]
pub(crate) struct Headers<'r>(&'r [u8]);

impl<'r> Headers<'r> {
    /// `None` unless `bytes` are exactly a count and that many headers.
    fn parse(mut bytes: &'r [u8]) -> Option<Headers<'r>> {
        let count = take_number(&mut bytes)?;
        let mut rest = Headers(bytes);
        for _ in 0..count {
            rest.next()?;
        }
        rest.0.is_empty().then_some(Headers(bytes))
    }
}

impl<'r> Iterator for Headers<'r> {
    type Item = Header<'r>;

    fn next(&mut self) -> Option<Header<'r>> {
        let name = str::from_utf8(take_bytes(&mut self.0)??).ok()?;
        Some(Header { name, value: take_bytes(&mut self.0)? })
    }
}

/// A batch as a producer has sent it, with a correct checksum.
#[derive(Debug)]
pub(crate) struct Batch {
    /// Its id and its epoch, if it is idempotent.
    pub(crate) producer: Option<(i64, i16)>,
    pub(crate) first_sequence: i32,
    pub(crate) record_count: u32,
    pub(crate) first_time_ms: i64,
    codec: i16,
    records: Bytes,
    expansion: Expansion,
    payload: Tally,
    /// Whether those two include the batch. It may be unpacked several times.
    is_counted: AtomicBool,
}

fn invalid(what: &str) -> Failure {
    Code::InvalidRecord.because(format!("the record batch is malformed: {what}"))
}

impl Batch {
    /// Whether an unchecked batch names an idempotent producer.
    pub(crate) fn has_producer(bytes: &[u8]) -> bool {
        const PRODUCER_AT: usize = 43;
        bytes.get(PRODUCER_AT..HEADER_BYTES).is_some_and(|mut header| header.get_i64() >= 0)
    }

    /// When the batch is unpacked, it counts towards `expansion`, and adds the bytes that quotas count to `payload`.
    pub(crate) fn parse(bytes: &Bytes, expansion: Expansion, payload: Tally) -> Result<Batch> {
        let mut header = bytes.get(8..HEADER_BYTES).ok_or_else(|| invalid("it is too short"))?;
        let (length, _epoch, version, checksum) =
            (header.get_u32(), header.get_i32(), header.get_u8(), header.get_u32());
        if version != VERSION || length as usize != bytes.len() - LENGTH_END {
            return Err(invalid("each partition in a request must contain exactly one batch of format version 2"));
        }
        if checksum != crc32c(&bytes[CHECKED_FROM..]) {
            return Err(Code::CorruptMessage.because("the checksum of the record batch is wrong"));
        }
        let (attributes, _last, first_time_ms, _highest) =
            (header.get_i16(), header.get_i32(), header.get_i64(), header.get_i64());
        let (id, epoch, first_sequence, record_count) =
            (header.get_i64(), header.get_i16(), header.get_i32(), header.get_u32());
        if attributes & TRANSACTION_BITS != 0 {
            return Err(Failure::no_transactions());
        }
        if !(1..=BATCH_RECORDS_MAX).contains(&(record_count as usize)) {
            return Err(invalid("its record count is out of range"));
        }
        let producer = (id >= 0 && first_sequence >= 0).then_some((id, epoch));
        let (codec, records) = (attributes & CODEC_BITS, bytes.slice(HEADER_BYTES..));
        let is_counted = AtomicBool::new(false);
        Ok(Batch {
            producer,
            first_sequence,
            record_count,
            codec,
            first_time_ms,
            records,
            expansion,
            payload,
            is_counted,
        })
    }

    pub(crate) fn is_compressed(&self) -> bool {
        self.codec != 0
    }

    /// The size of the records as they were sent.
    pub(crate) fn packed_bytes(&self) -> usize {
        self.records.len()
    }

    /// The encoded records, for [`Batch::each`].
    pub(crate) fn unpack(&self) -> Result<Cow<'_, [u8]>> {
        if self.is_counted.load(Ordering::Relaxed) {
            return codecs::unpack(self.codec, &self.records);
        }
        self.expansion.check()?;
        self.is_counted.store(true, Ordering::Relaxed);
        let unpacked = codecs::unpack(self.codec, &self.records);
        if self.is_compressed() {
            // The damage may be at the very end.
            self.expansion.unpacked.add(unpacked.as_ref().map_or(codecs::UNPACKED_BYTES_MAX, |bytes| bytes.len()));
        }
        self.payload.add(unpacked.as_ref().map_or(0, |bytes| payload_bytes(bytes.len(), self.record_count)));
        unpacked
    }

    /// The bytes that quotas count if the batch is not compressed. Otherwise they count more.
    pub(crate) fn least_payload_bytes(&self) -> usize {
        payload_bytes(self.records.len(), self.record_count)
    }

    /// Visits all records with their headers, up to the first failure.
    pub(crate) fn each<'r>(
        &self,
        mut records: &'r [u8],
        mut visit: impl FnMut(KafkaRecord<'r>, Headers<'r>) -> Result<()>,
    ) -> Result<()> {
        for _ in 0..self.record_count {
            let record = take_bytes(&mut records).flatten().and_then(|bytes| self.record(bytes));
            let (record, headers) =
                record.ok_or_else(|| invalid("a record is truncated, or a header name is not valid UTF-8"))?;
            visit(record, headers)?;
        }
        if records.is_empty() { Ok(()) } else { Err(invalid("there are extra bytes after the last record")) }
    }

    fn record<'r>(&self, mut from: &'r [u8]) -> Option<(KafkaRecord<'r>, Headers<'r>)> {
        let from = &mut from;
        let (_attributes, time, _offset) = (from.try_get_u8().ok()?, take_number(from)?, take_number(from)?);
        let (key, value) = (take_bytes(from)?, take_bytes(from)?);
        Some((KafkaRecord { time_ms: self.first_time_ms.wrapping_add(time), key, value }, Headers::parse(from)?))
    }
}

/// About the size of the keys, values and headers in these bytes of records. An empty record counts as one byte.
fn payload_bytes(bytes: usize, record_count: u32) -> usize {
    bytes.saturating_sub(FRAMING_BYTES * record_count as usize).max(bytes / FRAMING_BYTES)
}

/// One of the batches that a [`BatchWriter`] has written.
pub(crate) struct WrittenBatch {
    pub(crate) bytes: usize,
    /// What quotas count.
    pub(crate) payload_bytes: usize,
    pub(crate) next_offset: u64,
}

pub(crate) fn written_batches(mut records: &[u8]) -> impl Iterator<Item = WrittenBatch> {
    std::iter::from_fn(move || {
        let mut header = records.get(..HEADER_BYTES)?;
        let count = u32::from_be_bytes(*header.last_chunk()?);
        let last_delta = u32::from_be_bytes(*header[LAST_DELTA_AT..].first_chunk()?);
        let next_offset = header.get_u64() + u64::from(last_delta) + 1;
        let bytes = LENGTH_END + header.get_u32() as usize;
        records = records.get(bytes..)?;
        Some(WrittenBatch { bytes, payload_bytes: payload_bytes(bytes - HEADER_BYTES, count), next_offset })
    })
}

/// Appends a batch without records, after which a client continues at `offset + 1`. Kafka's compaction leaves such batches.
pub(crate) fn with_empty_batch(records: &[u8], offset: u64) -> Bytes {
    let start = records.len();
    let open =
        OpenBatch { start, first_offset: offset, last_delta: 0, count: 0, first_time_ms: -1, highest_time_ms: -1 };
    let bytes = [records, [0; HEADER_BYTES].as_slice()].concat();
    BatchWriter { bytes, open: Some(open), has_append_time: false }.finish()
}

/// The compressed form of a batch that a [`BatchWriter`] has written; `None` if it is hardly shorter.
pub(crate) fn compressed(batch: &[u8], codec: Codec) -> Option<Vec<u8>> {
    let (header, records) = batch.split_at(HEADER_BYTES);
    let mut batch = [header, &codecs::pack(codec, records)?].concat();
    let length = (batch.len() - LENGTH_END) as u32;
    batch[LENGTH_END - size_of::<u32>()..LENGTH_END].copy_from_slice(&length.to_be_bytes());
    batch[CODEC_AT] |= codec as u8;
    write_checksum(&mut batch);
    Some(batch)
}

fn write_checksum(batch: &mut [u8]) {
    let checksum = crc32c(&batch[CHECKED_FROM..]);
    batch[CHECKED_FROM - size_of::<u32>()..CHECKED_FROM].copy_from_slice(&checksum.to_be_bytes());
}

fn take_number(from: &mut &[u8]) -> Option<i64> {
    let mut bits = 0;
    for shift in (0..64).step_by(7) {
        let byte = *from.split_off_first()?;
        bits |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some((bits >> 1) as i64 ^ -((bits & 1) as i64));
        }
    }
    None
}

fn take_bytes<'r>(from: &mut &'r [u8]) -> Option<Option<&'r [u8]>> {
    match take_number(from)? {
        -1 => Some(None),
        length => from.split_off(..usize::try_from(length).ok()?).map(Some),
    }
}

/// Writes the records of one partition as batches. Their offsets must rise, and may have gaps.
#[derive(Default)]
pub(crate) struct BatchWriter {
    /// Most fields of a record are single bytes, which a `Vec` appends with less work than a `BytesMut`.
    bytes: Vec<u8>,
    open: Option<OpenBatch>,
    /// Clients then give all records of a batch its highest time.
    has_append_time: bool,
}

struct OpenBatch {
    start: usize,
    first_offset: u64,
    last_delta: u32,
    count: u32,
    first_time_ms: i64,
    highest_time_ms: i64,
}

impl BatchWriter {
    /// `has_append_time` marks the times of the records as `LogAppendTime`.
    pub(crate) fn new(has_append_time: bool) -> BatchWriter {
        BatchWriter { has_append_time, ..BatchWriter::default() }
    }

    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.bytes.reserve(bytes);
    }

    pub(crate) fn push<'h>(
        &mut self,
        offset: u64,
        record: KafkaRecord<'_>,
        headers: impl Iterator<Item = Header<'h>> + Clone,
    ) {
        let continues = |open: &OpenBatch| {
            offset - open.first_offset <= OFFSET_DELTA_MAX
                && self.bytes.len() - open.start < WRITTEN_BYTES_MAX
                && (!self.has_append_time || open.first_time_ms == record.time_ms)
        };
        if !self.open.as_ref().is_some_and(continues) {
            self.close();
        }
        let (to, time_ms) = (&mut self.bytes, record.time_ms);
        let open = self.open.get_or_insert_with(|| {
            to.put_bytes(0, HEADER_BYTES);
            let start = to.len() - HEADER_BYTES;
            OpenBatch {
                start,
                first_offset: offset,
                last_delta: 0,
                count: 0,
                first_time_ms: time_ms,
                highest_time_ms: time_ms,
            }
        });
        open.last_delta = (offset - open.first_offset) as u32;
        let (time, place) = (time_ms.wrapping_sub(open.first_time_ms), i64::from(open.last_delta));
        let add = |(count, bytes), header: Header<'_>| {
            (count + 1, bytes + size(Some(header.name.as_bytes())) + size(header.value))
        };
        let (header_count, header_bytes) = headers.clone().fold((0, 0), add);
        let numbers = [time, place, header_count].map(number_size).iter().sum::<usize>();
        put_number(to, (1 + numbers + size(record.key) + size(record.value) + header_bytes) as i64);
        to.push(0);
        put_number(to, time);
        put_number(to, place);
        put_bytes(to, record.key);
        put_bytes(to, record.value);
        put_number(to, header_count);
        for header in headers {
            put_bytes(to, Some(header.name.as_bytes()));
            put_bytes(to, header.value);
        }
        open.count += 1;
        open.highest_time_ms = open.highest_time_ms.max(time_ms);
    }

    fn close(&mut self) {
        let Some(open) = self.open.take() else { return };
        let batch = &mut self.bytes[open.start..];
        let length = (batch.len() - LENGTH_END) as u32;
        let mut header = &mut batch[..HEADER_BYTES];
        header.put_u64(open.first_offset);
        header.put_u32(length);
        header.put_i32(-1);
        header.put_u8(VERSION);
        // The checksum follows below.
        header.put_u32(0);
        header.put_i16(if self.has_append_time { APPEND_TIME_BIT } else { 0 });
        header.put_u32(open.last_delta);
        header.put_i64(open.first_time_ms);
        header.put_i64(open.highest_time_ms);
        // No producer, epoch or sequence.
        header.put_bytes(0xff, size_of::<i64>() + size_of::<i16>() + size_of::<i32>());
        header.put_u32(open.count);
        write_checksum(batch);
    }

    pub(crate) fn finish(mut self) -> Bytes {
        self.close();
        self.bytes.into()
    }
}

fn zigzag(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)) as u64
}

fn number_size(number: i64) -> usize {
    (zigzag(number) | 1).ilog2() as usize / 7 + 1
}

fn size(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(1, |bytes| number_size(bytes.len() as i64) + bytes.len())
}

fn put_number(to: &mut Vec<u8>, number: i64) {
    let mut bits = zigzag(number);
    while bits >= 0x80 {
        to.push(bits as u8 | 0x80);
        bits >>= 7;
    }
    to.push(bits as u8);
}

fn put_bytes(to: &mut Vec<u8>, bytes: Option<&[u8]>) {
    put_number(to, bytes.map_or(-1, |bytes| bytes.len() as i64));
    to.extend_from_slice(bytes.unwrap_or_default());
}

#[cfg(test)]
mod tests {
    use kafka_protocol::records::RecordBatchDecoder;
    use proptest::prelude::*;

    use super::*;

    type Given = (i64, Option<Vec<u8>>, Option<Vec<u8>>, Vec<(String, Option<Vec<u8>>)>);

    fn any_records() -> impl Strategy<Value = Vec<Given>> {
        let headers = prop::collection::vec(("[ab]?", any::<Option<Vec<u8>>>()), 0..3);
        prop::collection::vec((-1i64..1 << 30, any::<Option<Vec<u8>>>(), any::<Option<Vec<u8>>>(), headers), 1..6)
    }

    fn written(records: &[Given], offsets: impl Iterator<Item = u64>) -> Bytes {
        let mut writer = BatchWriter::default();
        for (offset, (time_ms, key, value, headers)) in offsets.zip(records) {
            let record = KafkaRecord { time_ms: *time_ms, key: key.as_deref(), value: value.as_deref() };
            writer.push(offset, record, headers.iter().map(|(name, value)| Header { name, value: value.as_deref() }));
        }
        writer.finish()
    }

    fn read(bytes: &Bytes) -> Result<Vec<Given>> {
        let (batch, mut records) = (Batch::parse(bytes, Expansion::default(), Tally::default())?, Vec::new());
        batch.each(&batch.unpack()?, |KafkaRecord { time_ms, key, value }, headers| {
            let headers = headers.map(|header| (header.name.to_owned(), header.value.map(Vec::from)));
            records.push((time_ms, key.map(Vec::from), value.map(Vec::from), headers.collect()));
            Ok(())
        })?;
        Ok(records)
    }

    #[test]
    fn a_record_may_have_any_number_of_headers() {
        let records = [(0, None, None, vec![(String::new(), None); 100_000])];
        assert!(read(&written(&records, 0..)).unwrap() == records);
    }

    #[test]
    fn a_header_count_that_does_not_match_the_headers_is_refused() {
        let with_count = |count| {
            let mut bytes = Vec::new();
            put_number(&mut bytes, count);
            put_bytes(&mut bytes, Some(b"name"));
            put_bytes(&mut bytes, None);
            Headers::parse(&bytes).map(Iterator::count)
        };
        assert_eq!([-1, 0, 1, 2, i64::MAX].map(with_count), [None, None, Some(1), None, None]);
    }

    proptest! {
        #[test]
        fn written_batches_are_found_with_the_offsets_that_follow_them(records in any_records()) {
            let bytes = written(&records, (0..).step_by(1 << 31));
            prop_assert_eq!(written_batches(&bytes).map(|batch| batch.bytes).sum::<usize>(), bytes.len());
            prop_assert!(written_batches(&bytes).map(|batch| batch.next_offset).eq((1..).step_by(1 << 31).take(records.len())));
        }

        #[test]
        fn the_survivors_of_compaction_share_a_batch(records in any_records(), gap in 1usize..1 << 28) {
            let offsets = Vec::from_iter((7u64..).step_by(gap).take(records.len()));
            let mut bytes = written(&records, offsets.iter().copied());
            prop_assert!(written_batches(&bytes).map(|batch| batch.next_offset - 1).eq(offsets.last().copied()));
            let found = RecordBatchDecoder::decode_all(&mut bytes).unwrap();
            prop_assert!(found[0].records.iter().map(|record| record.offset as u64).eq(offsets));
        }

        #[test]
        fn records_read_back_with_null_and_repeated_headers(records in any_records()) {
            prop_assert_eq!(read(&written(&records, 7..)), Ok(records));
        }

        #[test]
        fn another_decoder_finds_the_offsets_also_across_a_jump(records in any_records(), jump in 0u64..5) {
            let offsets = || (0..).map(|nth| if nth < jump { nth } else { nth + (1 << 50) });
            let found = RecordBatchDecoder::decode_all(&mut written(&records, offsets())).unwrap();
            let found = found.into_iter().flat_map(|set| set.records).map(|it| (it.offset as u64, it.timestamp, it.value.map(Vec::from)));
            prop_assert!(found.eq(offsets().zip(records).map(|(offset, it)| (offset, it.0, it.2))));
        }

        #[test]
        fn a_changed_batch_with_a_right_checksum_never_panics(records in any_records(), at: prop::sample::Index, byte: u8) {
            let mut bytes = written(&records, 0..).to_vec();
            *at.get_mut(&mut bytes) = byte;
            let checksum = crc32c(&bytes[CHECKED_FROM..]);
            bytes[CHECKED_FROM - 4..CHECKED_FROM].copy_from_slice(&checksum.to_be_bytes());
            let _ = read(&bytes.into());
        }
    }
}
