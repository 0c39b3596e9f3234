//! The ledger: which records the manual promises to keep, and how often each may arrive at a destination. Pure.
//!
//! Times are measured from the start of the seed.
//!
//! Holds: an acknowledged record stays promised until [`Ledger::rewind`] or [`Ledger::give_up`] releases it. Only
//! the steps for which the manual announces a loss call these.

mod compacted;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

pub(super) use compacted::Change;

/// Text before the id in each record. It survives every format in which a destination stores the record.
const TAG: &str = "drill-";
/// Most ids in the text of a finding.
const IDS_SHOWN: usize = 8;

/// The number of a record, unique in a seed.
pub(super) type RecordId = u64;

/// A stream of the drill.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stream {
    /// Has the deliveries.
    Payments,
    /// Has the trigger and the queue.
    Signups,
    /// The topic with the Kafka group.
    Events,
    /// Is tiered.
    Clicks,
    /// The compacted topic.
    Profiles,
}

impl Stream {
    pub(super) const ALL: [Stream; 5] =
        [Stream::Payments, Stream::Signups, Stream::Events, Stream::Clicks, Stream::Profiles];
    pub(super) const UNTIERED: [Stream; 4] = [Stream::Payments, Stream::Signups, Stream::Events, Stream::Profiles];
    const ENCRYPTED: [Stream; 2] = [Stream::Payments, Stream::Profiles];

    pub(super) fn name(self) -> &'static str {
        match self {
            Stream::Payments => "payments",
            Stream::Signups => "signups",
            Stream::Events => "events",
            Stream::Clicks => "clicks",
            Stream::Profiles => "profiles",
        }
    }
}

/// Where records must arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Destination {
    /// The stream itself, at the site that was read last.
    Stream(Stream),
    Bucket,
    Postgres,
    Iceberg,
    Webhook,
    Queue,
    KafkaGroup,
}

impl Destination {
    /// The destinations of jobs and consumers.
    pub(super) const READERS: [Destination; 6] = [
        Destination::Bucket,
        Destination::Postgres,
        Destination::Iceberg,
        Destination::Webhook,
        Destination::Queue,
        Destination::KafkaGroup,
    ];

    fn stream(self) -> Stream {
        match self {
            Destination::Stream(stream) => stream,
            Destination::Bucket | Destination::Postgres | Destination::Iceberg => Stream::Payments,
            Destination::Webhook | Destination::Queue => Stream::Signups,
            Destination::KafkaGroup => Stream::Events,
        }
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Destination::Stream(stream) => write!(f, "the stream `{}`", stream.name()),
            Destination::Bucket => f.write_str("the bucket"),
            Destination::Postgres => f.write_str("PostgreSQL"),
            Destination::Iceberg => f.write_str("the Iceberg table"),
            Destination::Webhook => f.write_str("the webhook"),
            Destination::Queue => f.write_str("the queue's worker"),
            Destination::KafkaGroup => f.write_str("the Kafka group"),
        }
    }
}

/// What the producer learned about a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// No answer yet, or *perhaps applied*.
    Unknown,
    /// Acknowledged at this time.
    Acknowledged(Duration),
    /// *Not applied.*
    Refused,
}

/// A broken promise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Violation {
    Missing(Destination, Vec<RecordId>),
    /// The records arrived more often than the manual allows.
    Repeated(Destination, Vec<RecordId>),
    /// The records were refused, or never sent to the destination's stream.
    Phantom(Destination, Vec<RecordId>),
    /// The records have a Kafka offset that another record had before.
    ReusedOffset(Vec<RecordId>),
    /// The records are the last of their keys in the compacted topic, although a promised record has replaced them.
    Outdated(Vec<RecordId>),
    /// The records belong to an encrypted stream, and a backup contains them unencrypted.
    Exposed(Vec<RecordId>),
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (ids, what) = match self {
            Violation::Missing(at, ids) => (ids, format!("promised records are missing in {at}")),
            Violation::Repeated(at, ids) => (ids, format!("records are in {at} more often than promised")),
            Violation::Phantom(at, ids) => (ids, format!("records are in {at} although they were not written")),
            Violation::ReusedOffset(ids) => (ids, "records have the Kafka offset of an earlier record".to_owned()),
            Violation::Outdated(ids) => (ids, "overwritten or deleted values have returned".to_owned()),
            Violation::Exposed(ids) => (ids, "records of encrypted streams are readable in backups".to_owned()),
        };
        write!(f, "{} {what}, beginning with {:?}", ids.len(), &ids[..ids.len().min(IDS_SHOWN)])
    }
}

#[derive(Debug)]
struct Entry {
    stream: Stream,
    sent_at: Duration,
    outcome: Outcome,
    /// Set in the compacted topic.
    change: Option<Change>,
    /// Whether it may have been appended with a remainder, after newer records.
    is_remainder: bool,
    /// Whether the manual allows the record to be lost.
    is_released: bool,
    /// When the record was first seen in the bucket.
    archived_at: Option<Duration>,
    /// How often the bucket may contain the record.
    bucket_copies_max: usize,
    /// How often each table may contain the record.
    table_copies_max: usize,
}

impl Entry {
    fn is_promised(&self, before: Duration) -> bool {
        !self.is_released && matches!(self.outcome, Outcome::Acknowledged(at) if at <= before)
    }

    fn copies_max(&self, destination: Destination) -> usize {
        match destination {
            Destination::Stream(_) => 1,
            Destination::Bucket => self.bucket_copies_max,
            Destination::Postgres | Destination::Iceberg => self.table_copies_max,
            Destination::Webhook | Destination::Queue | Destination::KafkaGroup => usize::MAX,
        }
    }
}

/// All records of a seed, and where they have arrived.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// Indexed by [`RecordId`].
    entries: Vec<Entry>,
    copies: BTreeMap<Destination, BTreeMap<RecordId, usize>>,
    offsets: BTreeMap<(u32, u64), RecordId>,
    reused_offsets: BTreeSet<RecordId>,
}

impl Ledger {
    /// The id of the next record.
    pub(super) fn next_id(&self) -> RecordId {
        self.entries.len() as RecordId
    }

    /// Registers a record before it is sent.
    pub(super) fn send(&mut self, stream: Stream, now: Duration) -> RecordId {
        let id = self.next_id();
        let earlier = self.entries.iter().filter(|entry| entry.stream == stream);
        let change = (stream == Stream::Profiles).then(|| Change::nth(earlier.count() as u64));
        self.entries.push(Entry {
            stream,
            sent_at: now,
            outcome: Outcome::Unknown,
            change,
            is_remainder: false,
            is_released: false,
            archived_at: None,
            bucket_copies_max: 1,
            table_copies_max: 1,
        });
        id
    }

    pub(super) fn answer(&mut self, id: RecordId, outcome: Outcome) {
        self.entries[id as usize].outcome = outcome;
    }

    /// Notes that a consumer has received a record.
    pub(super) fn receive(&mut self, destination: Destination, id: RecordId) {
        *self.copies.entry(destination).or_default().entry(id).or_default() += 1;
    }

    /// Notes that the Kafka group has received a record at this offset.
    pub(super) fn receive_at_offset(&mut self, partition: u32, offset: u64, id: RecordId) {
        self.receive(Destination::KafkaGroup, id);
        if self.offsets.insert((partition, offset), id).is_some_and(|earlier| earlier != id) {
            self.reused_offsets.insert(id);
        }
    }

    /// Replaces what is known of a destination by its whole content, so that a record that vanishes is missing again.
    pub(super) fn observe(&mut self, destination: Destination, content: &[RecordId], now: Duration) {
        self.copies.remove(&destination);
        for id in content {
            self.receive(destination, *id);
            if let Some(entry) = self.entries.get_mut(*id as usize).filter(|_| destination == Destination::Bucket) {
                entry.archived_at.get_or_insert(now);
            }
        }
    }

    /// The cluster continues from a backup or a snapshot that began after `point`. Later records may be lost, and
    /// the delivery to the bucket repeats what it has written since. Tables skip what they have.
    ///
    /// Returns the records that only the abandoned cluster may have.
    pub(super) fn rewind(&mut self, point: Duration) -> Vec<RecordId> {
        let mut remainder = Vec::new();
        for (id, entry) in (0..).zip(&mut self.entries) {
            if entry.archived_at.is_none_or(|at| at > point) {
                entry.bucket_copies_max += 1;
            }
            if !entry.is_released && !entry.is_promised(point) {
                entry.is_released = true;
                remainder.push(id);
            }
        }
        remainder
    }

    /// `standby remainder --put` has appended these records with new sequence numbers. They are promised again,
    /// and destinations that received them from the first site receive them once more.
    pub(super) fn put_remainder(&mut self, remainder: &[RecordId]) {
        for id in remainder {
            let entry = &mut self.entries[*id as usize];
            // The returning site may have dropped a tombstone already.
            entry.is_released = entry.change.is_some_and(|change| change.is_tombstone);
            entry.is_remainder = true;
            entry.table_copies_max += 1;
        }
    }

    /// The only copy of these records is lost.
    pub(super) fn give_up(&mut self, lost: &[RecordId]) {
        for id in lost {
            self.entries[*id as usize].is_released = true;
        }
    }

    /// The outcomes of the records that were sent to a stream at `since` or later.
    pub(super) fn outcomes(&self, stream: Stream, since: Duration) -> impl Iterator<Item = Outcome> {
        let sent = self.entries.iter().filter(move |entry| entry.stream == stream && entry.sent_at >= since);
        sent.map(|entry| entry.outcome)
    }

    /// Those of the records that are `readable` without a key although their stream is encrypted.
    pub(super) fn exposed(&self, readable: &[RecordId]) -> Option<Violation> {
        let is_encrypted = |id: &RecordId| {
            self.entries.get(*id as usize).is_some_and(|entry| Stream::ENCRYPTED.contains(&entry.stream))
        };
        let ids: BTreeSet<RecordId> = readable.iter().copied().filter(is_encrypted).collect();
        (!ids.is_empty()).then(|| Violation::Exposed(Vec::from_iter(ids)))
    }

    /// The records that were promised at the time `before` and are not at the destination.
    pub(super) fn missing(&self, destination: Destination, before: Duration) -> Option<Violation> {
        let has = |id: &RecordId| self.copies.get(&destination).is_some_and(|copies| copies.contains_key(id));
        let is_due = |entry: &Entry| entry.stream == destination.stream() && entry.is_promised(before);
        let due = (0..).zip(&self.entries).filter(|(_, entry)| is_due(entry)).map(|(id, _)| id);
        let ids: Vec<RecordId> = due.filter(|id| !has(id)).collect();
        (!ids.is_empty()).then_some(Violation::Missing(destination, ids))
    }

    /// The violations at a destination that no later arrival can correct.
    pub(super) fn excess(&self, destination: Destination) -> Vec<Violation> {
        let mut repeated = Vec::new();
        let mut phantoms = Vec::new();
        for (id, copies) in self.copies.get(&destination).into_iter().flatten() {
            let entry = self.entries.get(*id as usize);
            match entry.filter(|entry| entry.stream == destination.stream() && entry.outcome != Outcome::Refused) {
                None => phantoms.push(*id),
                Some(entry) if *copies > entry.copies_max(destination) => repeated.push(*id),
                Some(_) => {}
            }
        }
        let mut violations = Vec::new();
        if !repeated.is_empty() {
            violations.push(Violation::Repeated(destination, repeated));
        }
        if !phantoms.is_empty() {
            violations.push(Violation::Phantom(destination, phantoms));
        }
        if destination == Destination::KafkaGroup && !self.reused_offsets.is_empty() {
            violations.push(Violation::ReusedOffset(self.reused_offsets.iter().copied().collect()));
        }
        violations
    }
}

/// The data of a record.
pub(super) fn payload(id: RecordId) -> String {
    format!(r#"{{"id":{id},"tag":"{TAG}{id};"}}"#)
}

/// The ids of all records in these bytes, in whatever uncompressed format.
pub(super) fn ids_in(bytes: &[u8]) -> Vec<RecordId> {
    let text = String::from_utf8_lossy(bytes);
    text.split(TAG).skip(1).filter_map(|rest| rest.split_once(';')?.0.parse().ok()).collect()
}

#[cfg(test)]
#[path = "ledger/ledger_test.rs"]
mod tests;
