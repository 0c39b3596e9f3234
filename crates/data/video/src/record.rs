//! The stored form of a fragment. Pure.
//!
//! ```text
//!   "TWVF" version:u8 kind:u8 id:u128, and then, with numbers in big-endian order:
//!   1 begin   bytes:u32 [recording:u64 live:u8 pause_offset_ms:u32 pause_ms:u32 key_frame:digits]
//!   2 part    ordinal:u32 content
//!   3 end     bytes:u32 producer_ms:u64 configuration:u64 origin:i64 duration:u32 frame_bytes:u32 key:u8 begin:digits
//!   4 finish  unexplained:u32
//!   5 index   count:u32, and for each span: from_ms:u64 until_ms:u64 level:u8 first:digits last:digits [details:digits]
//! ```
//! The [`Marks`] in brackets and `finish` came with feature level 5, and `index` with level 6. Earlier releases ignore
//! them, and so still play all video. The marks are in `begin` because those releases would reject a longer `end`.
//!
//! Holds: any other record is foreign, and readers skip it.

use bytes::{Buf, BufMut, Bytes};
use thalweg_client::UserRecord;
use thalweg_media::{CONTENT_BYTES_MAX, Facts, Pause, TICKS_PER_SECOND};
use thalweg_types::{SequenceNumber, ShardId, UnixMillis};

const MAGIC_AND_VERSION: &[u8] = b"TWVF\x01";
const BEGIN: u8 = 1;
const PART: u8 = 2;
const END: u8 = 3;
const FINISH: u8 = 4;
const INDEX: u8 = 5;
const NUMBER_DIGITS: usize = 56;
/// The content of each part but the last. A record of any stream may have 1 MiB.
pub(crate) const PART_BYTES: usize = 1_000_000;
/// The end of the year 9999.
pub(crate) const PRODUCER_MS_MAX: u64 = 253_402_300_799_999;

/// Two recordings are shown as one if their producer times meet so closely, and the second arrived without a longer delay.
const SEAM_MS_MAX: u64 = 1_000;
const SEAM_DELAY_MS_MAX: u64 = 2_000;

/// What the upload of a fragment knew about its context.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Marks {
    /// Equal in fragments that were recorded without interruption. It changes with each upload, outage and clock jump.
    pub recording: u64,
    /// The nearest earlier fragment of its upload that starts with a key frame, unless it starts with one itself.
    pub key_frame: Option<SequenceNumber>,
    /// Whether the video was arriving in real time.
    pub is_live: bool,
    /// An outage within the fragment.
    pub pause: Pause,
}

impl Marks {
    fn encode(self) -> Vec<u8> {
        let mut data = self.recording.to_be_bytes().to_vec();
        data.put_u8(self.is_live.into());
        data.put_u32(self.pause.offset_ms);
        data.put_u32(self.pause.length_ms);
        data.extend(self.key_frame.map_or_else(|| "-".repeat(NUMBER_DIGITS), |number| number.to_string()).bytes());
        data
    }

    /// Ignores further bytes, so that a later release can add fields.
    fn decode(mut data: &[u8], begin: SequenceNumber) -> Option<Marks> {
        Some(Marks {
            recording: data.try_get_u64().ok()?,
            is_live: data.try_get_u8().ok()? != 0,
            pause: Pause { offset_ms: data.try_get_u32().ok()?, length_ms: data.try_get_u32().ok()? },
            key_frame: str::from_utf8(data.get(..NUMBER_DIGITS)?).ok()?.parse().ok().filter(|number| *number < begin),
        })
    }
}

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
    /// `None` if a release before feature level 5 wrote it.
    pub marks: Option<Marks>,
    pub(crate) id: u128,
    pub(crate) begin: SequenceNumber,
}

impl Fragment {
    /// How long it plays.
    pub fn duration_ms(&self) -> u64 {
        let per_ms = u64::from(TICKS_PER_SECOND / 1_000);
        (u64::from(self.facts.duration_ticks) + per_ms / 2) / per_ms
    }

    /// Whether no video is missing between an earlier fragment and this one. Timestamps decide only between recordings,
    /// because a producer may renew its connection without losing a frame, and for fragments without marks.
    pub fn continues(&self, before: &Fragment) -> bool {
        let times_meet = (before.producer_time.0 + before.duration_ms()).abs_diff(self.producer_time.0) <= SEAM_MS_MAX;
        match before.marks.zip(self.marks) {
            Some((earlier, own)) if earlier.recording == own.recording => true,
            Some((earlier, _)) if earlier.is_live => {
                times_meet && self.server_start().minus_ms(SEAM_DELAY_MS_MAX) <= before.server_time
            }
            _ => times_meet,
        }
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

/// Consecutive fragments, and the range of their producer times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) first: SequenceNumber,
    pub(crate) last: SequenceNumber,
    pub(crate) from: UnixMillis,
    pub(crate) until: UnixMillis,
    /// Its height in the [index](crate::index).
    pub(crate) level: u8,
    /// Above level 0: the index record that divides it into shorter spans.
    pub(crate) details: Option<SequenceNumber>,
}

impl Span {
    pub(crate) fn of(fragment: &Fragment) -> Span {
        let from = fragment.producer_time;
        let until = UnixMillis(from.0 + fragment.duration_ms());
        Span { first: fragment.number, last: fragment.number, from, until, level: 0, details: None }
    }

    pub(crate) fn followed_by(self, next: Span) -> Span {
        Span { last: next.last, from: self.from.min(next.from), until: self.until.max(next.until), ..self }
    }

    fn encode(&self, data: &mut Vec<u8>) {
        data.put_u64(self.from.0);
        data.put_u64(self.until.0);
        data.put_u8(self.level);
        for number in [self.first, self.last].into_iter().chain(self.details) {
            data.extend(number.to_string().bytes());
        }
    }

    /// A span can refer only to records before its own `record`, so a search cannot loop.
    fn decode(data: &mut &[u8], record: SequenceNumber) -> Option<Span> {
        let from = UnixMillis(data.try_get_u64().ok()?);
        let until = UnixMillis(data.try_get_u64().ok()?);
        let level = data.try_get_u8().ok()?;
        let mut number = || {
            let digits = str::from_utf8(data.split_off(..NUMBER_DIGITS)?).ok()?;
            digits.parse::<SequenceNumber>().ok().filter(|number| *number < record)
        };
        let first = number()?;
        let last = number().filter(|last| first <= *last)?;
        let details = if level > 0 { Some(number()?) } else { None };
        Some(Span { first, last, from, until, level, details })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Entry {
    Begin {
        id: u128,
        bytes: u32,
        marks: Option<Marks>,
    },
    Part {
        id: u128,
        ordinal: u32,
        content: Bytes,
    },
    /// Its number and its server time are those of the record, and its marks are those of `Begin`.
    End(Fragment),
    /// The upload of a live source has ended without an error.
    Finish(Ending),
    /// In the order of the log.
    Index(Vec<Span>),
}

/// Why the upload of a live source has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The recording is complete.
    OnPurpose,
    /// Its input has ended normally. That also happens when ffmpeg loses its camera.
    Unexplained,
}

impl Entry {
    /// The records of a fragment before its end.
    pub(crate) fn before_end(id: u128, content: &Bytes, marks: Option<Marks>) -> Vec<Entry> {
        let parts = (0..).zip(content.chunks(PART_BYTES));
        let parts = parts.map(|(ordinal, part)| Entry::Part { id, ordinal, content: content.slice_ref(part) });
        [Entry::Begin { id, bytes: content.len() as u32, marks }].into_iter().chain(parts).collect()
    }

    pub(crate) fn encode(&self) -> Bytes {
        let head = |kind: u8, id: &u128, number: &u32| {
            [MAGIC_AND_VERSION, &[kind], &id.to_be_bytes(), &number.to_be_bytes()].concat()
        };
        Bytes::from(match self {
            Entry::Begin { id, bytes, marks } => {
                [head(BEGIN, id, bytes), marks.map(Marks::encode).unwrap_or_default()].concat()
            }
            Entry::Finish(ending) => head(FINISH, &0, &u32::from(*ending == Ending::Unexplained)),
            Entry::Index(spans) => {
                let mut data = head(INDEX, &0, &(spans.len() as u32));
                spans.iter().for_each(|span| span.encode(&mut data));
                data
            }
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
            BEGIN => Entry::Begin { id, bytes: number, marks: Marks::decode(data, record.sequence_number) },
            FINISH => Entry::Finish(if number == 0 { Ending::OnPurpose } else { Ending::Unexplained }),
            INDEX => {
                let spans: Option<Vec<_>> =
                    (0..number).map(|_| Span::decode(&mut data, record.sequence_number)).collect();
                Entry::Index(spans.filter(|spans| spans.is_sorted_by(|one, next| one.last < next.first))?)
            }
            PART => Entry::Part { id, ordinal: number, content: record.data.slice_ref(data) },
            END => Entry::End(Fragment {
                id,
                bytes: number,
                number: record.sequence_number,
                server_time: record.arrived,
                marks: None,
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
