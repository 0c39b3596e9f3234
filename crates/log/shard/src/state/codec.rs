//! The encoding of a shard's state in checkpoints and snapshots. Version 5, little endian. Version 4 has nothing tiered,
//! version 3 no queues, version 2 no cursors, and version 1 no placement either. The lowest version is written that has room
//! for the state, so that a shard which no consumer group reads takes no more bytes for it.
//!
//! ```text
//! version u8 = 5 │ placement u64 │ trim? │ last? │ sealed? │ rejected count u32, indexes u64 …
//! producer count u32: [id u128 │ batch count u8: [sequence u64 │ facts] …] …
//! cursor count u32: [cursor, see `cursor::codec`] …
//! tiered: facts │ records u64 │ bytes u64 │ expired bytes u64 │ producers until u64? │ 1 if queues follow, or 0
//! queues, see `queue::codec`
//! facts = index u64 │ arrived u64 │ record count u32;  x? = 0, or 1 and x
//! sealed = index u64 │ reshard u64 │ at u64
//! ```
//! In a shard of a topic, the byte 6 and the [ends of its partitions](crate::topic::ends) precede all this. In a shard that
//! has had an extended batch, the byte 7 and the index of the first one come first. Before even that, a shard that has hidden
//! records or whose objects have moved has `8 │ generation u32 │ [index u64 │ deleted facts?]?`, see `tiered`.
//! If records were deleted, the state begins with the byte 9 and the [start offsets](crate::topic::starts).
//!
//! A shard that has had a base batch has its [bases](super::bases) before everything else. A cut, positions and a closing
//! are encoded as in a base batch.
//!
//! ```text
//! 16 │ cut? │ [base │ closing index u64 │ closing]? │ growing base? │ producers until u64?
//! base = cut │ count u32, indexes u64 … │ positions │ bytes u64 │ tombstones u64 │ oldest arrival u64?
//! ```
//! The [key fences](super::key_fences) of an encrypted stream precede even the bases:
//! `17 │ count u8: [epoch u64 │ index of the last batch u64] …`.
//!
//! From feature level 6, a shard that has had producers begins with what has [expired](super::expiry):
//! `18 │ through u64 │ was full u8 │ count u32, fingerprints u32 …`. Each of its producers is then
//! `id u128 │ length u16 │` and a [packed window](super::window).
//!
//! From feature level 7, the [agreement](crate::agreement) and what is [inherited](super::inherited) come first:
//! `19 │ length u32 │ agreement, as JSON │ [term u64 │ index u64 │ last? │ sealed? │ bases]?`.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use thalweg_catalog::FeatureLevel;
use thalweg_raft::EntryId;
use thalweg_types::{BaseClosing, BaseCut, BasePosition, ProducerId, UnixMillis};

use super::producers::ProducerWindows;
use super::window::Window;
use super::{Base, Bases, ClosedBase, Expired, Hiding, Inherited, KeyFences, ReplicatedState, ShardSeal, Tiered};
use crate::agreement::Agreement;
use crate::command::EntryFacts;
use crate::cursor::{CursorTable, codec};
use crate::queue::{self, QueueTable};
use crate::topic::ends::PartitionEnds;
use crate::topic::starts::StartOffsets;

const WITH_AGREEMENT: u8 = 19;
const WITH_PACKED_PRODUCERS: u8 = 18;
const WITH_KEY_FENCES: u8 = 17;
const WITH_BASES: u8 = 16;
const WITH_START_OFFSETS: u8 = 9;
/// Follows the index of the first extended batch, in a shard that has had large headers.
const WITH_LARGE_HEADERS: u8 = 15;
const WITH_HIDING: u8 = 8;
const WITH_EXTENDED: u8 = 7;
const WITH_PARTITIONS: u8 = 6;
const VERSION: u8 = 5;
const VERSION_WITHOUT_TIERING: u8 = 4;
const VERSION_WITHOUT_QUEUES: u8 = 3;
const VERSION_WITHOUT_CURSORS: u8 = 2;
const VERSION_WITHOUT_PLACEMENT: u8 = 1;
const FACTS_BYTES: usize = 20;

/// Bytes that cannot be decoded as a saved state; names the part that was being read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed {0} in the saved state of a shard")]
pub struct StateCodecError(&'static str);

impl ReplicatedState {
    /// The state as bytes, in the oldest format that has room for it.
    pub fn encode(&self) -> Bytes {
        self.encode_at(FeatureLevel::FIRST)
    }

    /// The state as bytes, in the smallest format that a cluster at this level can read.
    pub(crate) fn encode_at(&self, level: FeatureLevel) -> Bytes {
        let mut to = BytesMut::with_capacity(64);
        if self.needs_whole_snapshots() {
            to.put_u8(WITH_AGREEMENT);
            self.agreement.encode(&mut to);
            put_option(&mut to, self.inherited.as_deref(), put_inherited);
        }
        let has_producers = !self.producers.windows().is_empty();
        let is_packed = self.expired.through > 0 || (level >= FeatureLevel::AGEING && has_producers);
        if is_packed {
            to.put_u8(WITH_PACKED_PRODUCERS);
            put_expired(&mut to, &self.expired);
        }
        if self.key_fences.newest() > 0 {
            to.put_u8(WITH_KEY_FENCES);
            self.key_fences.encode(&mut to);
        }
        if self.bases.is_used() {
            to.put_u8(WITH_BASES);
            put_bases(&mut to, &self.bases);
            put_option(&mut to, self.producers_until, BytesMut::put_u64_le);
        }
        if !self.start_offsets.is_empty() {
            to.put_u8(WITH_START_OFFSETS);
            self.start_offsets.encode(&mut to);
        }
        if self.generation > 0 || self.hiding.is_some() {
            to.put_u8(WITH_HIDING);
            to.put_u32_le(self.generation);
            put_option(&mut to, self.hiding, put_hiding);
        }
        if let Some(index) = self.first_extended {
            to.put_u8(WITH_EXTENDED);
            to.put_u64_le(index);
        }
        if self.has_large_headers {
            to.put_u8(WITH_LARGE_HEADERS);
        }
        if !self.partitions.is_empty() {
            to.put_u8(WITH_PARTITIONS);
            self.partitions.encode(&mut to);
        }
        let version = match self.placement {
            _ if self.tiered.is_some() => VERSION,
            _ if self.queues.is_used() => VERSION_WITHOUT_TIERING,
            _ if !self.cursors.is_empty() => VERSION_WITHOUT_QUEUES,
            0 => VERSION_WITHOUT_PLACEMENT,
            _ => VERSION_WITHOUT_CURSORS,
        };
        to.put_u8(version);
        if version != VERSION_WITHOUT_PLACEMENT {
            to.put_u64_le(self.placement);
        }
        put_option(&mut to, self.trim, put_facts);
        put_option(&mut to, self.last, put_facts);
        put_option(&mut to, self.sealed, put_seal);
        to.put_u32_le(self.rejected_entries.len() as u32);
        self.rejected_entries.iter().for_each(|index| to.put_u64_le(*index));
        put_producers(&mut to, &self.producers, is_packed);
        if version >= VERSION_WITHOUT_QUEUES {
            codec::put_all(&mut to, &self.cursors);
        }
        if let Some(tiered) = self.tiered {
            put_tiered(&mut to, tiered);
            put_option(&mut to, self.producers_until, BytesMut::put_u64_le);
            to.put_u8(u8::from(self.queues.is_used()));
        }
        if self.queues.is_used() {
            queue::codec::put_table(&mut to, &self.queues);
        }
        to.freeze()
    }

    /// The state from the bytes that `encode` returned.
    pub fn decode(mut from: &[u8]) -> Result<ReplicatedState, StateCodecError> {
        let mut agreement = Agreement::default();
        let mut inherited = None;
        if let Some(rest) = from.strip_prefix(&[WITH_AGREEMENT]) {
            from = rest;
            agreement = Agreement::decode(&mut from).ok_or(StateCodecError("agreement"))?;
            inherited = get_option(&mut from, get_inherited)?.map(Box::new);
        }
        let is_packed = from.starts_with(&[WITH_PACKED_PRODUCERS]);
        from.advance(usize::from(is_packed));
        let expired = if is_packed { get_expired(&mut from)? } else { Expired::default() };
        let mut key_fences = KeyFences::default();
        if let Some(rest) = from.strip_prefix(&[WITH_KEY_FENCES]) {
            from = rest;
            key_fences = KeyFences::decode(&mut from).ok_or(StateCodecError("key fences"))?;
        }
        let mut bases = Bases::default();
        let mut producers_until = None;
        if let Some(rest) = from.strip_prefix(&[WITH_BASES]) {
            from = rest;
            bases = get_bases(&mut from)?;
            producers_until = get_option(&mut from, get_index)?;
        }
        let mut start_offsets = StartOffsets::default();
        if let Some(rest) = from.strip_prefix(&[WITH_START_OFFSETS]) {
            from = rest;
            start_offsets = StartOffsets::decode(&mut from).ok_or(StateCodecError("start offsets"))?;
        }
        let mut generation = 0;
        let mut hiding = None;
        if let Some(rest) = from.strip_prefix(&[WITH_HIDING]) {
            from = rest;
            generation = from.try_get_u32_le().map_err(|_| StateCodecError("generation"))?;
            hiding = get_option(&mut from, |from| {
                Ok(Hiding { index: get_index(from)?, deleted: get_option(from, get_facts)? })
            })?;
        }
        let mut first_extended = None;
        if let Some(rest) = from.strip_prefix(&[WITH_EXTENDED]) {
            from = rest;
            first_extended = Some(get_index(&mut from)?);
        }
        let has_large_headers = from.starts_with(&[WITH_LARGE_HEADERS]);
        from.advance(usize::from(has_large_headers));
        let mut partitions = PartitionEnds::default();
        if let Some(rest) = from.strip_prefix(&[WITH_PARTITIONS]) {
            from = rest;
            partitions = PartitionEnds::decode(&mut from).ok_or(StateCodecError("partitions"))?;
        }
        let version = get_u8(&mut from, "version")?;
        let placement = match version {
            VERSION_WITHOUT_CURSORS..=VERSION => {
                need(from, 8, "placement")?;
                from.get_u64_le()
            }
            VERSION_WITHOUT_PLACEMENT => 0,
            _ => return Err(StateCodecError("version")),
        };
        let trim = get_option(&mut from, get_facts)?;
        let last = get_option(&mut from, get_facts)?;
        let sealed = get_option(&mut from, get_seal)?;
        let void_count = get_count(&mut from, 8, "void entries")?;
        let rejected_entries = (0..void_count).map(|_| from.get_u64_le()).collect();
        let producers = get_producers(&mut from, is_packed)?;
        let cursors = if version >= VERSION_WITHOUT_QUEUES { get_cursors(&mut from)? } else { CursorTable::default() };
        let (tiered, producers_until) = match version {
            VERSION => (Some(get_tiered(&mut from)?), get_option(&mut from, get_index)?),
            _ => (None, producers_until),
        };
        let has_queues = version == VERSION_WITHOUT_TIERING || version == VERSION && get_u8(&mut from, "queue")? == 1;
        let queues = match has_queues {
            true => queue::codec::get_table(&mut from).ok_or(StateCodecError("queue"))?,
            false => QueueTable::default(),
        };
        if !from.is_empty() {
            return Err(StateCodecError("end"));
        }
        Ok(ReplicatedState {
            trim,
            last,
            sealed,
            rejected_entries,
            producers,
            expired,
            placement,
            cursors,
            queues,
            tiered,
            hiding,
            generation,
            producers_until,
            partitions,
            start_offsets,
            first_extended,
            has_large_headers,
            bases,
            key_fences,
            agreement,
            inherited,
        })
    }
}

fn put_inherited(to: &mut BytesMut, inherited: &Inherited) {
    to.put_u64_le(inherited.through.term);
    to.put_u64_le(inherited.through.index);
    put_option(to, inherited.last, put_facts);
    put_option(to, inherited.sealed, put_seal);
    put_bases(to, &inherited.bases);
}

fn get_inherited(from: &mut &[u8]) -> Result<Inherited, StateCodecError> {
    Ok(Inherited {
        through: EntryId { term: get_index(from)?, index: get_index(from)? },
        last: get_option(from, get_facts)?,
        sealed: get_option(from, get_seal)?,
        bases: get_bases(from)?,
    })
}

pub(super) fn put_seal(to: &mut BytesMut, sealed: ShardSeal) {
    [sealed.index, sealed.reshard, sealed.at.0].into_iter().for_each(|number| to.put_u64_le(number));
}

fn get_seal(from: &mut &[u8]) -> Result<ShardSeal, StateCodecError> {
    need(from, 24, "seal")?;
    Ok(ShardSeal { index: from.get_u64_le(), reshard: from.get_u64_le(), at: UnixMillis(from.get_u64_le()) })
}

pub(super) fn put_hiding(to: &mut BytesMut, hiding: Hiding) {
    to.put_u64_le(hiding.index);
    put_option(to, hiding.deleted, put_facts);
}

pub(super) fn put_tiered(to: &mut BytesMut, tiered: Tiered) {
    put_facts(to, tiered.last);
    [tiered.records, tiered.bytes, tiered.expired_bytes].into_iter().for_each(|number| to.put_u64_le(number));
}

pub(super) fn put_expired(to: &mut BytesMut, expired: &Expired) {
    to.put_u64_le(expired.through);
    to.put_u8(expired.was_full.into());
    to.put_u32_le(expired.fingerprints.len() as u32);
    expired.fingerprints.iter().for_each(|fingerprint| to.put_u32_le(*fingerprint));
}

pub(super) fn put_producers(to: &mut BytesMut, producers: &ProducerWindows, is_packed: bool) {
    to.put_u32_le(producers.windows().len() as u32);
    for (producer, window) in producers.windows() {
        to.put_u128_le(producer.0);
        put_window(to, window, is_packed);
    }
}

pub(super) fn put_bases(to: &mut BytesMut, bases: &Bases) {
    put_option(to, bases.cut, |to, cut| cut.encode(to));
    put_option(to, bases.current.as_deref(), |to, closed| {
        put_base(to, &closed.base);
        to.put_u64_le(closed.closing_index);
        closed.closing.encode(to);
    });
    put_option(to, bases.growing.as_deref(), put_base);
}

fn get_bases(from: &mut &[u8]) -> Result<Bases, StateCodecError> {
    let cut = get_option(from, get_cut)?;
    let current = get_option(from, |from| {
        Ok(Arc::new(ClosedBase {
            base: get_base(from)?,
            closing_index: get_index(from)?,
            closing: BaseClosing::decode(from).ok_or(StateCodecError("closing batch"))?,
        }))
    })?;
    Ok(Bases { cut, current, growing: get_option(from, get_base)?.map(Arc::new) })
}

fn put_base(to: &mut BytesMut, base: &Base) {
    base.cut.encode(to);
    to.put_u32_le(base.indexes.len() as u32);
    base.indexes.iter().for_each(|index| to.put_u64_le(*index));
    BasePosition::encode_all(&base.positions, to);
    to.put_u64_le(base.bytes);
    to.put_u64_le(base.tombstones);
    put_option(to, base.oldest, |to, oldest| to.put_u64_le(oldest.0));
}

fn get_base(from: &mut &[u8]) -> Result<Base, StateCodecError> {
    let cut = get_cut(from)?;
    let count = get_count(from, 8, "base")?;
    let indexes = (0..count).map(|_| from.get_u64_le()).collect();
    let positions = BasePosition::decode_all(from).ok_or(StateCodecError("base"))?;
    need(from, 16, "base")?;
    let bytes = from.get_u64_le();
    let tombstones = from.get_u64_le();
    Ok(Base { cut, indexes, positions, bytes, tombstones, oldest: get_option(from, get_index)?.map(UnixMillis) })
}

fn get_cut(from: &mut &[u8]) -> Result<BaseCut, StateCodecError> {
    BaseCut::decode(from).ok_or(StateCodecError("cut"))
}

fn get_tiered(from: &mut &[u8]) -> Result<Tiered, StateCodecError> {
    let last = get_facts(from)?;
    need(from, 24, "tiered records")?;
    let [records, bytes, expired_bytes] = std::array::from_fn(|_| from.get_u64_le());
    let tiered = Tiered { last, records, bytes, expired_bytes };
    if expired_bytes <= bytes { Ok(tiered) } else { Err(StateCodecError("tiered records")) }
}

fn get_index(from: &mut &[u8]) -> Result<u64, StateCodecError> {
    from.try_get_u64_le().map_err(|_| StateCodecError("index"))
}

fn get_cursors(from: &mut &[u8]) -> Result<CursorTable, StateCodecError> {
    let count = get_count(from, codec::CHANGE_BYTES_MIN, "cursors")?;
    codec::get_all(from, count).ok_or(StateCodecError("cursor"))
}

fn get_expired(from: &mut &[u8]) -> Result<Expired, StateCodecError> {
    let through = get_index(from)?;
    let was_full = get_u8(from, "expired producers")? == 1;
    let count = get_count(from, 4, "expired producers")?;
    Ok(Expired { through, was_full, fingerprints: (0..count).map(|_| from.get_u32_le()).collect() })
}

fn put_window(to: &mut BytesMut, window: &Window, is_packed: bool) {
    if is_packed {
        to.put_u16_le(window.bytes().len() as u16);
        return to.put_slice(window.bytes());
    }
    let batches = window.oldest_first();
    to.put_u8(batches.len() as u8);
    for (sequence, facts) in batches {
        to.put_u64_le(sequence);
        put_facts(to, facts);
    }
}

fn get_window(from: &mut &[u8], is_packed: bool) -> Result<Window, StateCodecError> {
    if is_packed {
        let packed = from.try_get_u16_le().ok().and_then(|length| from.split_off(..usize::from(length)));
        return packed.and_then(Window::from_bytes).ok_or(StateCodecError("producer"));
    }
    let mut batches = Vec::new();
    for _ in 0..get_u8(from, "producer")? {
        batches.push((get_index(from)?, get_facts(from)?));
    }
    Ok(Window::of(batches.into_iter().rev()))
}

fn get_producers(from: &mut &[u8], is_packed: bool) -> Result<ProducerWindows, StateCodecError> {
    let mut producers = ProducerWindows::default();
    for _ in 0..get_count(from, 17, "producers")? {
        need(from, 17, "producer")?;
        let producer = ProducerId(from.get_u128_le());
        let window = get_window(from, is_packed)?;
        if !producers.restore_window(producer, window) {
            return Err(StateCodecError("producer"));
        }
    }
    Ok(producers)
}

pub(super) fn put_option<T>(to: &mut BytesMut, value: Option<T>, put: impl Fn(&mut BytesMut, T)) {
    to.put_u8(u8::from(value.is_some()));
    if let Some(value) = value {
        put(to, value);
    }
}

fn get_option<T>(
    from: &mut &[u8],
    get: impl Fn(&mut &[u8]) -> Result<T, StateCodecError>,
) -> Result<Option<T>, StateCodecError> {
    match get_u8(from, "option")? {
        0 => Ok(None),
        1 => get(from).map(Some),
        _ => Err(StateCodecError("option")),
    }
}

pub(super) fn put_facts(to: &mut BytesMut, facts: EntryFacts) {
    to.put_u64_le(facts.index);
    to.put_u64_le(facts.arrived.0);
    to.put_u32_le(facts.record_count);
}

fn get_facts(from: &mut &[u8]) -> Result<EntryFacts, StateCodecError> {
    need(from, FACTS_BYTES, "entry facts")?;
    let (index, arrived) = (from.get_u64_le(), UnixMillis(from.get_u64_le()));
    Ok(EntryFacts { index, arrived, record_count: from.get_u32_le() })
}

fn get_u8(from: &mut &[u8], what: &'static str) -> Result<u8, StateCodecError> {
    need(from, 1, what)?;
    Ok(from.get_u8())
}

/// A count of items of at least `each` bytes. Fails if fewer bytes follow.
fn get_count(from: &mut &[u8], each: usize, what: &'static str) -> Result<usize, StateCodecError> {
    need(from, 4, what)?;
    let count = from.get_u32_le() as usize;
    need(from, count.saturating_mul(each), what)?;
    Ok(count)
}

fn need(from: &[u8], bytes: usize, what: &'static str) -> Result<(), StateCodecError> {
    if from.len() < bytes { Err(StateCodecError(what)) } else { Ok(()) }
}
