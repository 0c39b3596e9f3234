//! What a run records: each operation with the interval in which it happened, and its result.
//!
//! Times are nanoseconds of one monotonic clock that all observers share; its zero does not matter. An
//! operation took effect, if at all, between `call` and `done`. An indefinite one may take effect at any
//! time after its call. A failed read contains no information and is left out.
//!
//! Either all splits and merges are recorded or none. Without them the order of keys is judged only
//! within shards. The shards belong to one stream; a run with several streams has a history for each.

use serde::{Deserialize, Serialize};
use thalweg_types::{HashKey, HashRange, SequenceNumber, ShardId};

/// Position of a record in its shard. It rises with each record, and from parents to children.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Position(pub u128);

impl Position {
    /// The log index of the record, if the position was made from a sequence number.
    pub fn log_index(self) -> u64 {
        (self.0 as u64) >> 20
    }
}

/// A sequence number without the fields that do not affect the order.
impl From<SequenceNumber> for Position {
    fn from(number: SequenceNumber) -> Position {
        let counter = number.raft_index() << 20 | u64::from(number.record());
        Position(u128::from(number.created_secs()) << 64 | u128::from(counter))
    }
}

/// Hash of a record's key and payload. Every write of a history has a different one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Hash(pub u64);

impl Hash {
    /// FNV-1a over the partition key and the data, mixed over all bits. It is easy to implement in any language.
    pub fn of(partition_key: &str, data: &[u8]) -> Hash {
        let bytes = partition_key.bytes().chain([0xff]).chain(data.iter().copied());
        let fnv = bytes
            .fold(0xcbf2_9ce4_8422_2325u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3));
        let mixed = (fnv ^ fnv >> 32).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        Hash(mixed ^ mixed >> 29)
    }
}

/// What a producer guarantees about its retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Producer {
    /// Each attempt may store the record once more.
    #[default]
    Plain,
    /// A record is stored at most once, and the records of one client and key are stored in the
    /// order of their serials.
    Idempotent,
    /// An AWS SDK that sends the calls for a key one after another. If a call ends within the retry window, its records
    /// are stored at most once. Only acknowledged records keep their order, because a failed call may still arrive.
    Sdk,
}

/// Position and arrival time of an acknowledged record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// The shard.
    pub shard: ShardId,
    /// The position in it.
    pub position: Position,
    /// Arrival time in milliseconds of log time, 0 if unknown.
    #[serde(default)]
    pub arrived_ms: u64,
}

/// Result of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome<T> {
    /// It took effect.
    Ok(T),
    /// It did not take effect and never will.
    Definite,
    /// It may have taken effect, or may still do so.
    Indefinite,
}

/// One sent record. If one call sends several records, each of them is a `Write` with the same interval.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    /// The producer instance.
    pub client: u32,
    /// Number of the partition key.
    pub key: u64,
    /// Rises with each record that this client sends with this key.
    pub serial: u64,
    /// Hash of the content.
    pub hash: Hash,
    /// Hash key of the record, if recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hash_key: Option<HashKey>,
    /// The guarantee of the producer.
    #[serde(default)]
    pub producer: Producer,
    /// Maximum number of attempts. A plain producer may have stored the record once for each.
    #[serde(default = "one")]
    pub attempts: u32,
    /// Time of the first attempt.
    pub call: u64,
    /// Time at which the outcome was known.
    pub done: u64,
    /// The outcome.
    pub outcome: Outcome<Place>,
}

/// How long shards remember the calls of AWS SDKs.
const RETRY_WINDOW_NS: u64 = 300 * 1_000_000_000;

impl Write {
    /// Maximum number of positions at which the record may be.
    pub(crate) fn copies_max(&self) -> u32 {
        match self.producer {
            Producer::Idempotent => 1,
            Producer::Sdk if self.done.saturating_sub(self.call) <= RETRY_WINDOW_NS => 1,
            Producer::Sdk | Producer::Plain => self.attempts.max(1),
        }
    }

    /// Whether its position must follow the order of the serials.
    pub(crate) fn is_ordered(&self) -> bool {
        match self.producer {
            Producer::Idempotent => true,
            Producer::Sdk => matches!(self.outcome, Outcome::Ok(_)),
            Producer::Plain => false,
        }
    }
}

fn one() -> u32 {
    1
}

/// A record that a reader received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    /// Its position.
    pub position: Position,
    /// Hash of its content.
    pub hash: Hash,
    /// Arrival time in milliseconds of log time, 0 if unknown.
    pub arrived_ms: u64,
}

/// Start position of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Start {
    /// After the last record that this reader received.
    #[default]
    Continue,
    /// At the oldest retained record.
    Horizon,
    /// After the newest record at some moment during this read.
    Latest,
    /// At a position.
    At(Position),
    /// After a position.
    After(Position),
}

/// One page or push that one reader received from one shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Read {
    /// The reader. After a restart from a checkpoint it continues with another [`Start`].
    pub reader: u32,
    /// The shard.
    pub shard: ShardId,
    /// Time of the request; for a push, the time at which the previous one arrived.
    pub call: u64,
    /// Time at which the page arrived.
    pub done: u64,
    /// Start position.
    #[serde(default)]
    pub start: Start,
    /// The records, in the order received.
    #[serde(default)]
    pub records: Vec<Seen>,
    /// Whether the page reports that the shard is closed and completely read.
    #[serde(default)]
    pub end: bool,
    /// Whether the page reports that it reached the newest record of some moment between `call` and `done`.
    #[serde(default)]
    pub fresh: bool,
    /// Whether this is the last read of this replica: the run is over and the read reached the end of the
    /// shard. The log of a shard is what its last readers agree on.
    #[serde(default)]
    pub last: bool,
}

/// A shard that a split or merge closes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parent {
    /// The shard.
    pub id: ShardId,
    /// Its last position, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<Position>,
}

/// A split, a merge, or any other change of shards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reshard {
    /// Time of the request.
    pub call: u64,
    /// Time at which its result was seen. From then on no write reaches the parents.
    pub done: u64,
    /// The closed shards.
    pub parents: Vec<Parent>,
    /// The opened shards.
    pub children: Vec<(ShardId, HashRange)>,
}

/// One shard in an image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageShard {
    /// The shard.
    pub id: ShardId,
    /// Its hash key range.
    pub range: HashRange,
    /// Whether it accepts records.
    pub open: bool,
}

/// One revision of the stream as an observer received it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Image {
    /// The observer. Its images are recorded in the order in which it received them.
    #[serde(default)]
    pub observer: u32,
    /// The revision.
    pub revision: u64,
    /// All shards, including closed ones as long as they are listed.
    pub shards: Vec<ImageShard>,
}

/// A change of the retention. The initial retention is recorded like a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionChange {
    /// Time of the request.
    pub call: u64,
    /// Time of the answer.
    pub done: u64,
    /// The new retention.
    pub retention_ms: u64,
    /// The outcome.
    pub outcome: Outcome<()>,
}

/// A move of a shard's trim horizon: records below `before` are no longer readable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trim {
    /// The shard.
    pub shard: ShardId,
    /// A time not later than the move.
    pub call: u64,
    /// A time not earlier than the move on any replica that answers reads.
    pub done: u64,
    /// The oldest position that may still be readable.
    pub before: Position,
    /// Log time of the shard at the move, in milliseconds, or a later time.
    pub log_ms: u64,
}

/// An operator has asked to delete records before their retention ends. The request may take effect at any later time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrimRequest {
    /// Time of the request.
    pub call: u64,
    /// It covers the records that arrived before this log time, in milliseconds.
    pub before_ms: u64,
}

/// Everything that one run recorded about one stream. The order within the lists does not matter, except
/// for [`Image`]s and for reads of one reader with the same time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// Sent records.
    pub writes: Vec<Write>,
    /// Received records.
    pub reads: Vec<Read>,
    /// Splits and merges.
    pub reshards: Vec<Reshard>,
    /// Images.
    pub images: Vec<Image>,
    /// Changes of the retention.
    pub retention: Vec<RetentionChange>,
    /// Moves of trim horizons.
    pub trims: Vec<Trim>,
    /// Trims that operators have asked for.
    pub trim_requests: Vec<TrimRequest>,
}
