//! The stored form of a fragment. Pure.
//!
//! ```text
//!   "TWVF" version:u8 kind:u8 id:u128, and then, with numbers in big-endian order:
//!   1 begin   bytes:u32
//!   2 part    ordinal:u32 content
//!   3 end     bytes:u32 producer_ms:u64 configuration:u64 origin:i64 duration:u32 frame_bytes:u32 key:u8 begin:digits
//! ```
//! Holds: any other record is foreign, and readers skip it.

use bytes::{Buf, BufMut, Bytes};
use thalweg_client::UserRecord;
use thalweg_media::{CONTENT_BYTES_MAX, Facts, TICKS_PER_SECOND};
use thalweg_types::{SequenceNumber, ShardId, UnixMillis};

const MAGIC_AND_VERSION: &[u8] = b"TWVF\x01";
const BEGIN: u8 = 1;
const PART: u8 = 2;
const END: u8 = 3;
/// The content of each part but the last. A record of any stream may have 1 MiB.
pub(crate) const PART_BYTES: usize = 1_000_000;
/// The end of the year 9999.
pub(crate) const PRODUCER_MS_MAX: u64 = 253_402_300_799_999;

/// What is known of a stored fragment without its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fragment {
    /// Rises from fragment to fragment.
    pub number: SequenceNumber,
    /// When its last record arrived.
    pub server_time: UnixMillis,
    /// When it begins, as its producer says.
    pub producer_time: UnixMillis,
    /// The size of its content.
    pub bytes: u32,
    /// A hash of the settings of its codecs.
    pub configuration: u64,
    /// Its times, and whether it starts with a key frame.
    pub facts: Facts,
    pub(crate) id: u128,
    pub(crate) begin: SequenceNumber,
}

impl Fragment {
    /// How long it plays.
    pub fn duration_ms(&self) -> u64 {
        let per_ms = u64::from(TICKS_PER_SECOND / 1_000);
        (u64::from(self.facts.duration_ticks) + per_ms / 2) / per_ms
    }

    /// Whether it is stored before this log index.
    pub(crate) fn is_before(&self, shard: ShardId, index: u64) -> bool {
        (self.number.shard(), self.number.raft_index()) < (shard, index)
    }

    /// When it began by the server's clock, if it was sent as it was filmed.
    pub fn server_start(&self) -> UnixMillis {
        self.server_time.minus_ms(self.duration_ms())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Entry {
    Begin {
        id: u128,
        bytes: u32,
    },
    Part {
        id: u128,
        ordinal: u32,
        content: Bytes,
    },
    /// Its number and its server time are those of the record, and are not encoded.
    End(Fragment),
}

impl Entry {
    /// The records of a fragment before its end.
    pub(crate) fn before_end(id: u128, content: &Bytes) -> Vec<Entry> {
        let parts = (0..).zip(content.chunks(PART_BYTES));
        let parts = parts.map(|(ordinal, part)| Entry::Part { id, ordinal, content: content.slice_ref(part) });
        [Entry::Begin { id, bytes: content.len() as u32 }].into_iter().chain(parts).collect()
    }

    pub(crate) fn encode(&self) -> Bytes {
        let head = |kind: u8, id: &u128, number: &u32| {
            [MAGIC_AND_VERSION, &[kind], &id.to_be_bytes(), &number.to_be_bytes()].concat()
        };
        Bytes::from(match self {
            Entry::Begin { id, bytes } => head(BEGIN, id, bytes),
            Entry::Part { id, ordinal, content } => [&head(PART, id, ordinal)[..], content].concat(),
            Entry::End(Fragment { id, bytes, producer_time, configuration, facts, begin, .. }) => {
                let mut data = head(END, id, bytes);
                data.put_u64(producer_time.0);
                data.put_u64(*configuration);
                data.put_i64(facts.origin_ticks);
                data.put_u32(facts.duration_ticks);
                data.put_u32(facts.frame_bytes);
                data.put_u8(facts.starts_with_key_frame.into());
                data.extend(begin.to_string().bytes());
                data
            }
        })
    }

    /// `None` for a foreign record.
    pub(crate) fn decode(record: &UserRecord) -> Option<Entry> {
        let mut data = record.data.strip_prefix(MAGIC_AND_VERSION)?;
        let kind = data.try_get_u8().ok()?;
        let id = data.try_get_u128().ok()?;
        let number = data.try_get_u32().ok().filter(|number| *number as usize <= CONTENT_BYTES_MAX)?;
        Some(match kind {
            BEGIN => Entry::Begin { id, bytes: number },
            PART => Entry::Part { id, ordinal: number, content: record.data.slice_ref(data) },
            END => Entry::End(Fragment {
                id,
                bytes: number,
                number: record.sequence_number,
                server_time: record.arrived,
                producer_time: UnixMillis(data.try_get_u64().ok().filter(|millis| *millis <= PRODUCER_MS_MAX)?),
                configuration: data.try_get_u64().ok()?,
                facts: Facts {
                    origin_ticks: data.try_get_i64().ok()?,
                    duration_ticks: data.try_get_u32().ok()?,
                    frame_bytes: data.try_get_u32().ok()?,
                    starts_with_key_frame: data.try_get_u8().ok()? != 0,
                },
                begin: str::from_utf8(data).ok()?.parse().ok().filter(|begin| *begin < record.sequence_number)?,
            }),
            _ => return None,
        })
    }
}
