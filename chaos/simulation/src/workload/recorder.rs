//! Records what clients see, in the format of the checker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU32, Ordering};

use parking_lot::Mutex;
use thalweg_checker::{
    Hash, History, Image, ImageShard, Outcome, Parent, Place, Position, Producer, Read, Reshard, RetentionChange, Seen,
    Start, Trim, TrimRequest, Write,
};
use thalweg_client::{ConsumedRecord, ShardDescription, ShardId};
use thalweg_types::{HashKey, HashRange};

/// A record that is about to be sent.
#[derive(Clone, Copy, Debug)]
pub struct Sent {
    /// Number of the client.
    pub client: u32,
    /// Number of the key.
    pub key: u64,
    /// Number of records that this client sent before with the same key.
    pub serial: u64,
    /// Hash of the content.
    pub hash: Hash,
    /// Hash key, which determines the shard.
    pub hash_key: HashKey,
    /// When it is sent, in nanoseconds.
    pub call: u64,
    /// The number of attempts if an AWS SDK has sent it; `None` for an idempotent producer.
    pub sdk_attempts: Option<u32>,
}

/// The hash key range, the parents and the last position of a shard.
#[derive(Clone, Debug)]
pub struct Kin {
    /// Hash key range of the shard.
    pub range: HashRange,
    /// Parents of the shard: none, one or two.
    pub parents: Vec<ShardId>,
    /// Highest position that the shard can contain, once it is closed.
    pub last: Option<Position>,
}

impl From<&ShardDescription> for Kin {
    fn from(shard: &ShardDescription) -> Kin {
        Kin { range: shard.range, parents: shard.parents().collect(), last: shard.ending.map(Position::from) }
    }
}

/// The history of one run.
#[derive(Default)]
pub struct Recorder {
    history: Mutex<History>,
    readers: AtomicU32,
    opened: Mutex<BTreeMap<ShardId, u64>>,
    /// The last known state of every shard, including those that are deleted before the end of the run.
    shards: Mutex<BTreeMap<ShardId, Kin>>,
    /// For each shard the times of its acknowledgements, and the highest index acknowledged until then.
    known: Mutex<BTreeMap<ShardId, Vec<(u64, u64)>>>,
    /// The highest index that each tail has received from a shard.
    followed: Mutex<BTreeMap<(u32, ShardId), u64>>,
}

impl Recorder {
    /// A new reader number.
    pub fn reader(&self) -> u32 {
        self.readers.fetch_add(1, Ordering::Relaxed)
    }

    /// Records the outcome of a write.
    pub fn wrote(&self, sent: Sent, done: u64, outcome: Outcome<Place>) {
        let Sent { client, key, serial, hash, hash_key, call, sdk_attempts } = sent;
        self.history.lock().writes.push(Write {
            client,
            key,
            serial,
            hash,
            hash_key: Some(hash_key),
            producer: if sdk_attempts.is_some() { Producer::Sdk } else { Producer::Idempotent },
            attempts: sdk_attempts.unwrap_or(1),
            call,
            done,
            outcome,
        });
    }

    /// Records the acknowledged position of a record.
    pub fn acknowledged(&self, shard: ShardId, index: u64, at: u64) {
        let mut known = self.known.lock();
        let known = known.entry(shard).or_default();
        let highest = known.last().map_or(index, |(_, highest)| index.max(*highest));
        known.push((at, highest));
    }

    /// The highest index of a shard that was acknowledged before `at`.
    pub fn known_before(&self, shard: ShardId, at: u64) -> Option<u64> {
        let known = self.known.lock();
        let known = known.get(&shard)?;
        let before = known.partition_point(|(time, _)| *time < at);
        before.checked_sub(1).map(|last| known[last].1)
    }

    /// Records that a tail has received a shard's records up to `index`.
    pub fn followed(&self, tail: u32, shard: ShardId, index: u64) {
        self.followed.lock().insert((tail, shard), index);
    }

    /// Whether a tail has not received the newest acknowledged record of a shard, although the record still exists.
    pub fn lacks(&self, tail: u32, shard: ShardId) -> bool {
        let Some(newest) = self.known_before(shard, u64::MAX) else { return false };
        let given = self.followed.lock().get(&(tail, shard)).copied();
        let history = self.history.lock();
        let trims = history.trims.iter().filter(|trim| trim.shard == shard);
        let expired = trims.map(|trim| index_of(trim.before)).max().is_some_and(|before| before > newest);
        !expired && given.is_none_or(|given| given < newest)
    }

    /// Records a page that a reader received.
    #[allow(clippy::too_many_arguments, reason = "each argument is a field of the recorded read")]
    pub fn read(
        &self,
        reader: u32,
        shard: ShardId,
        (call, done): (u64, u64),
        start: Start,
        records: &[ConsumedRecord],
        (end, fresh, last): (bool, bool, bool),
    ) {
        let seen = |record: &ConsumedRecord| Seen {
            position: record.sequence_number.into(),
            hash: Hash::of(&record.partition_key, &record.data),
            arrived_ms: record.arrived.0,
        };
        let records = records.iter().map(seen).collect();
        self.history.lock().reads.push(Read { reader, shard, call, done, start, records, end, fresh, last });
    }

    /// Records an image that an observer received.
    pub fn image<'a>(&self, observer: u32, revision: u64, at: u64, shards: impl Iterator<Item = &'a ShardDescription>) {
        let mut seen = self.shards.lock();
        let shards: Vec<ImageShard> = shards
            .map(|shard| {
                meet(&mut seen, shard.id, Kin::from(shard));
                ImageShard { id: shard.id, range: shard.range, open: shard.is_open() }
            })
            .collect();
        let mut opened = self.opened.lock();
        for shard in &shards {
            opened.entry(shard.id).or_insert(at);
        }
        self.history.lock().images.push(Image { observer, revision, shards });
    }

    /// Records that the trim horizon of a shard moved, no earlier than `call`. It is unknown when every
    /// replica has trimmed.
    pub fn trimmed(&self, shard: ShardId, before: Position, call: u64, log_ms: u64) {
        self.history.lock().trims.push(Trim { shard, call, done: u64::MAX, before, log_ms });
    }

    /// Records that an operator asks to delete the records that arrived before a time.
    pub fn trim_requested(&self, call: u64, before_ms: u64) {
        self.history.lock().trim_requests.push(TrimRequest { call, before_ms });
    }

    /// When an operator first asked to delete the records with this arrival time.
    pub fn first_trim_request(&self, arrived_ms: u64) -> Option<u64> {
        let history = self.history.lock();
        history.trim_requests.iter().find(|request| arrived_ms < request.before_ms).map(|request| request.call)
    }

    /// Whether a record has been trimmed.
    pub fn is_trimmed(&self, (shard, position): (ShardId, Position)) -> bool {
        self.history.lock().trims.iter().any(|trim| trim.shard == shard && position < trim.before)
    }

    /// Whether an operator has asked to delete a record that was read. Its shard may not have done so yet.
    pub fn awaits_trim(&self, (shard, position): (ShardId, Position)) -> bool {
        let arrived_ms = {
            let history = self.history.lock();
            let mut seen = history.reads.iter().filter(|read| read.shard == shard).flat_map(|read| &read.records);
            seen.find(|seen| seen.position == position && seen.arrived_ms > 0).map(|seen| seen.arrived_ms)
        };
        arrived_ms.is_some_and(|arrived_ms| self.first_trim_request(arrived_ms).is_some())
    }

    /// Whether any record has been trimmed.
    pub fn has_trims(&self) -> bool {
        !self.history.lock().trims.is_empty()
    }

    /// Records a change of the retention.
    pub fn retention(&self, call: u64, done: u64, hours: u32) {
        let retention_ms = u64::from(hours) * 3_600_000;
        let outcome = Outcome::Ok(());
        self.history.lock().retention.push(RetentionChange { call, done, retention_ms, outcome });
    }

    /// Records a change of the retention whose outcome is unknown.
    pub fn perhaps_retention(&self, call: u64, done: u64, hours: u32) {
        let retention_ms = u64::from(hours) * 3_600_000;
        let outcome = Outcome::Indefinite;
        self.history.lock().retention.push(RetentionChange { call, done, retention_ms, outcome });
    }

    /// Records that a shard exists. Some shards are created, closed and deleted between two images that a
    /// client sees. Without this, their children would seem unrelated to them.
    pub fn there_is(&self, shard: ShardId, kin: Kin) {
        meet(&mut self.shards.lock(), shard, kin);
    }

    /// Records all splits and merges, from the shards listed at the end and those seen before.
    pub fn lineage(&self, listed: &[ShardDescription], now: u64) {
        let mut shards = self.shards.lock();
        listed.iter().for_each(|shard| meet(&mut shards, shard.id, Kin::from(shard)));
        let mut families: BTreeMap<&[ShardId], Vec<ShardId>> = BTreeMap::new();
        for (id, kin) in shards.iter().filter(|(_, kin)| !kin.parents.is_empty()) {
            families.entry(&kin.parents).or_default().push(*id);
        }
        let last_of = |id: &ShardId| shards.get(id).and_then(|parent| parent.last);
        let opened = self.opened.lock();
        for (parents, children) in families {
            let seen = children.iter().filter_map(|child| opened.get(child)).min();
            self.history.lock().reshards.push(Reshard {
                call: 0,
                done: seen.copied().unwrap_or(now),
                parents: parents.iter().map(|id| Parent { id: *id, last: last_of(id) }).collect(),
                children: children.into_iter().map(|child| (child, shards[&child].range)).collect(),
            });
        }
    }

    /// Number of records acknowledged so far.
    pub fn acked(&self) -> usize {
        self.history.lock().writes.iter().filter(|write| matches!(write.outcome, Outcome::Ok(_))).count()
    }

    /// An acknowledged record that still exists and is not among `places`.
    pub fn first_missing(&self, places: &BTreeSet<(ShardId, Position)>) -> Option<(ShardId, Position)> {
        let history = self.history.lock();
        let mut kept_from = BTreeMap::<ShardId, Position>::new();
        for trim in &history.trims {
            let before = kept_from.entry(trim.shard).or_insert(trim.before);
            *before = trim.before.max(*before);
        }
        let written = history.writes.iter().filter_map(|write| match &write.outcome {
            Outcome::Ok(place) => Some((place.shard, place.position)),
            _ => None,
        });
        let exists = |(shard, position): &(ShardId, Position)| kept_from.get(shard).is_none_or(|from| position >= from);
        written.filter(exists).find(|place| !places.contains(place))
    }

    /// Runs a check on the history so far.
    pub fn check<T>(&self, check: impl FnOnce(&History) -> T) -> T {
        check(&self.history.lock())
    }

    /// Takes the whole history.
    pub fn take(&self) -> History {
        std::mem::take(&mut self.history.lock())
    }
}

/// The log index in a position.
fn index_of(position: Position) -> u64 {
    position.0 as u64 >> 20
}

/// Adds a shard, or its last position if that was unknown. Observations may arrive in any order.
fn meet(shards: &mut BTreeMap<ShardId, Kin>, shard: ShardId, kin: Kin) {
    let last = kin.last;
    let known = shards.entry(shard).or_insert(kin);
    known.last = known.last.or(last);
}
