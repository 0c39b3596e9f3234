//! One page: whole batches from a cursor, how far behind the reader is, and whether the shard ends there.

use bytes::Bytes;
use thalweg_types::compression::{counted_bytes, uncompressed_len};
use thalweg_types::{ShardId, UnixMillis, is_encrypted};
use tokio::time::Instant;

use super::{Batches, Form, ReadError, batches_from};
use crate::command::EntryFacts;
use crate::replica::Replica;

/// Where to continue: an index in the log, and how many records of that entry to skip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadPosition {
    /// The next entry to look at.
    pub index: u64,
    /// Records of it that were read already.
    pub skip_records: u32,
}

impl ReadPosition {
    /// At the beginning of an entry.
    pub fn at(index: u64) -> ReadPosition {
        ReadPosition { index, skip_records: 0 }
    }
}

/// One batch, whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadBatch {
    /// Its place and arrival.
    pub facts: EntryFacts,
    /// Records at the front that precede the requested position.
    pub skip_records: u32,
    /// The batch as it was appended, or its envelope if the reader has requested stored batches.
    pub batch: Bytes,
    /// Whether it is stored encrypted.
    pub is_encrypted: bool,
}

/// What a read found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// Batches in order.
    pub batches: Vec<ReadBatch>,
    /// Where to continue.
    pub next: ReadPosition,
    /// Age of the newest record read, or of the oldest unread if none was; 0 when caught up.
    pub millis_behind_latest: u64,
    /// The children, when the shard is closed and all of it has been read.
    pub end: Option<Vec<ShardId>>,
}

impl Page {
    /// The bytes that count towards a quota.
    pub(crate) fn counted_bytes(&self) -> usize {
        self.batches.iter().map(|read| counted_bytes(&read.batch, read.facts.record_count as usize)).sum()
    }

    /// Whether a waiting reader should get this page.
    pub(crate) fn ends_the_wait(&self) -> bool {
        !self.batches.is_empty() || self.end.is_some()
    }
}

/// Reads one page; does not wait. The page ends before a batch that cannot be decrypted, and the next read fails.
pub(crate) async fn read_page(
    replica: &Replica,
    from: ReadPosition,
    max_bytes: usize,
    kinds: Batches,
    form: Form,
) -> Result<Page, ReadError> {
    let (published, since) = (replica.applied(), Instant::now());
    let is_read = |facts: &EntryFacts| facts.index == from.index && facts.record_count <= from.skip_records;
    // A reader that has all tiered records must not depend on their storage.
    let is_past_cold = replica.extent().before_local().is_some_and(|last| is_read(&last));
    let mut data = batches_from(replica, from.index + u64::from(is_past_cold), max_bytes, kinds).await?;
    // An empty page tells a waiting reader that nothing follows, so look further before returning one.
    if matches!(&data.entries[..], [only] if is_read(&only.facts)) {
        data = batches_from(replica, data.next_index, max_bytes, kinds).await?;
    }
    // After the read, so that the check covers every entry that the page has skipped.
    replica.check_complete()?;
    let skip_of = |facts: &EntryFacts| if facts.index == from.index { from.skip_records } else { 0 };
    let mut batches = Vec::with_capacity(data.entries.len());
    for entry in data.entries.into_iter().filter(|entry| skip_of(&entry.facts) < entry.facts.record_count) {
        let facts = entry.facts;
        let is_encrypted = is_encrypted(&entry.batch);
        let batch = match form {
            Form::Plain => replica.decrypt(entry).await.map(|plain| plain.batch),
            Form::Stored => Ok(entry.batch),
        };
        match batch {
            Ok(batch) => batches.push(ReadBatch { facts, skip_records: skip_of(&facts), batch, is_encrypted }),
            Err(error) if batches.is_empty() => return Err(error),
            Err(_) => {
                data.next_index = facts.index;
                break;
            }
        }
    }
    let next = if data.next_index > from.index { ReadPosition::at(data.next_index) } else { from };
    let metrics = &replica.node().metrics;
    metrics.read_pages.add(1);
    metrics.read_bytes.add(batches.iter().map(|batch| uncompressed_len(&batch.batch) as u64).sum());
    if !batches.is_empty() {
        metrics.read_latency.record(since.elapsed());
    }
    let newest_read = batches.last().map(|batch| batch.facts.arrived);
    let end = end_at(replica, next, kinds);
    Ok(Page { next, millis_behind_latest: millis_behind(replica, next, published, newest_read), end, batches })
}

/// How far behind a reader is that continues at `next`. This is 0 only if it has read everything that was
/// `published` when the read began. The next record arrived no earlier than the last one that was read,
/// so the age of the latter is never too small.
fn millis_behind(replica: &Replica, next: ReadPosition, published: u64, newest_read: Option<UnixMillis>) -> u64 {
    let last = replica.state().with(|state| state.last());
    let unread = last.filter(|last| is_unread(last.index, next.index, published));
    let has_newest_entry = replica.has_newest_entry();
    let reference = match (unread, last) {
        (Some(unread), _) => newest_read.unwrap_or(unread.arrived),
        (None, Some(last)) if !has_newest_entry => last.arrived,
        // A replica that was just opened may hold nothing, although the shard has many records.
        (None, None) if !has_newest_entry => replica.spec().created_at,
        _ => return 0,
    };
    replica.node().clock.now().0.saturating_sub(reference.0).max(1)
}

/// Whether a reader that continues at `next` lacks anything. An entry that the replica is just applying
/// is not published yet. No writer has got its acknowledgement, so a reader without it is not behind.
fn is_unread(last: u64, next: u64, published: u64) -> bool {
    last >= next && published >= next
}

/// The children, when nothing is left to read and the catalog has opened them.
fn end_at(replica: &Replica, next: ReadPosition, kinds: Batches) -> Option<Vec<ShardId>> {
    let spec = replica.spec();
    let all_read = replica.state().with(|state| {
        let last = match kinds {
            Batches::Appended => state.last().map_or(0, |last| last.index),
            Batches::WithBase => state.last_stored_index(),
        };
        state.sealed().is_some() && next.index > last
    });
    (spec.closed && all_read).then(|| spec.children.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_is_not_behind_because_of_what_is_being_applied() {
        let (read_up_to, being_applied) = (7, 9);
        assert!(!is_unread(being_applied, read_up_to + 1, read_up_to));
        assert!(is_unread(being_applied, read_up_to, read_up_to), "a page that was cut");
        assert!(!is_unread(read_up_to, read_up_to + 1, being_applied));
    }
}
