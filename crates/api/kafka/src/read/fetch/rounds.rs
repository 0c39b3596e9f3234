//! Decides which shards a fetch calls, and when it answers.
//!
//! Each round collects the calls that have finished, and starts calls for the partitions that have none. A partition at its
//! end only waits for records, so a consumer that has all records costs one open call to each shard.
//!
//! Holds: a partition is in at most one call, whose result is used only for the offset at which it was started. The
//! partitions that have waited longest are served first.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_memory::Reservation;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::WAIT_MAX;
use super::bookmarks::{BOOKMARKS_MAX, Bookmark, Bookmarks, Cursor, Key};
use super::call::{Call, Collected, Question, SLOW_AFTER, Served, Source};
use super::compression::Software;
use super::memory::{ANSWER_BYTES_MIN, AnswerMemory, FetchMemory};
use super::rack::Redirects;
use crate::failure::Result;
use crate::wire::batch::written_batches;

/// Shards that are read at the same time, not counting slow ones.
const READS_MAX: usize = 8;
/// How long an answer that is ready waits for the other reads.
const GATHER: Duration = Duration::from_millis(50);

/// What a connection keeps between its fetches.
#[derive(Default)]
pub(crate) struct Fetcher {
    pub(super) bookmarks: Bookmarks,
    pub(crate) redirects: Redirects,
    /// What the client has named in ApiVersions.
    pub(crate) software: Software,
    /// The call of each partition that has one, with the client's offset when it was started.
    calls: BTreeMap<Key, (u64, Arc<Call>)>,
    finished: Arc<Notify>,
    fetches: u64,
}

/// One partition of a fetch.
pub(super) struct Wanted {
    pub(super) cursor: Cursor,
    /// The cursor from which the records of `outcome` were read.
    read_from: Cursor,
    /// Empty while there is no news.
    pub(super) outcome: Result<Bytes>,
    /// When this fetch last started to read it, and whether that read is still running.
    read_at: Option<Instant>,
    is_reading: bool,
    /// Whether a read has failed after earlier ones had returned records. The next fetch reports the failure.
    has_failed: bool,
}

/// The limits of one fetch.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// The fetch waits for so many bytes of records until its deadline.
    pub(super) min_bytes: usize,
    pub(super) max_bytes: usize,
    /// What the quotas allow for one answer.
    pub(super) quota_bytes: usize,
    pub(super) wait: Duration,
    pub(super) deadline: Instant,
    /// Whether other partitions of the request were refused or redirected. The client must learn that without delay.
    pub(super) has_errors: bool,
}

/// A fetch that is being answered.
struct Rounds<'f> {
    fetcher: &'f mut Fetcher,
    source: &'f Source,
    memory: &'f FetchMemory,
    /// Sorted by priority.
    wanted: Vec<&'f mut Wanted>,
    limits: Limits,
    reads_max: usize,
    bytes: usize,
    is_full: bool,
    answer_memory: Reservation,
}

impl Wanted {
    pub(super) fn new(cursor: Cursor) -> Wanted {
        Wanted {
            cursor,
            read_from: cursor,
            outcome: Ok(Bytes::new()),
            read_at: None,
            is_reading: false,
            has_failed: false,
        }
    }

    fn has_news(&self) -> bool {
        !self.outcome.as_ref().is_ok_and(Bytes::is_empty)
    }

    fn next_read(&self) -> Cursor {
        Cursor { max_bytes: self.cursor.max_bytes.saturating_sub(self.records().len() as u32).max(1), ..self.cursor }
    }

    /// Whether more records cannot be added to its outcome.
    fn is_complete(&self) -> bool {
        self.has_failed || self.outcome.is_err() || self.records().len() >= self.cursor.max_bytes as usize
    }

    /// When its running read counts as slow; `None` if it already does, or has no such read.
    fn slow_at(&self, now: Instant) -> Option<Instant> {
        let slow_at = self.read_at? + SLOW_AFTER;
        (self.is_reading && !self.cursor.from.is_slow && now < slow_at).then_some(slow_at)
    }

    pub(super) fn records(&self) -> &[u8] {
        self.outcome.as_deref().unwrap_or_default()
    }

    /// Keeps the batches that begin within the first `bytes`. The next fetch reads the others again.
    pub(super) fn truncate(&mut self, bytes: usize) {
        let Ok(records) = &mut self.outcome else { return };
        if records.len() <= bytes {
            return;
        }
        let read = self.cursor.from;
        let mut cursor = self.read_from;
        let mut kept = 0;
        for batch in written_batches(records) {
            if kept >= bytes {
                break;
            }
            kept += batch.bytes;
            cursor.offset = batch.next_offset;
            cursor.from = Bookmark { served_in: read.served_in, ..Bookmark::new(cursor.from.route, cursor.offset) };
        }
        if kept < records.len() {
            records.truncate(kept);
            let Bookmark { end, removed_until, has_compressed, .. } = read;
            cursor.from = Bookmark { is_at_end: false, end, removed_until, has_compressed, ..cursor.from };
            self.cursor = cursor;
        }
    }

    fn take(&mut self, outcome: Result<Served>, is_slow: bool, fetch: u64) {
        let has_records = !self.records().is_empty();
        match outcome {
            Ok(Served { records, records_end, next }) => {
                let has_compressed = next.has_compressed || has_records && self.cursor.from.has_compressed;
                if let Some(offset) = records_end {
                    self.read_from = if has_records { self.read_from } else { self.cursor };
                    self.cursor.offset = offset;
                }
                self.cursor.from = Bookmark { has_compressed, ..next };
                if !has_records {
                    self.outcome = Ok(records);
                } else if !records.is_empty() {
                    self.outcome = Ok([self.records(), &records].concat().into());
                }
            }
            Err(_) if has_records => {
                self.cursor.from.is_at_end = false;
                self.has_failed = true;
            }
            Err(failure) => {
                self.cursor.from.is_at_end = false;
                self.outcome = Err(failure);
            }
        }
        self.is_reading = false;
        self.cursor.from.is_slow = is_slow;
        if self.has_news() || self.cursor.from.is_at_end {
            self.cursor.from.served_in = fetch;
        }
    }
}

impl Fetcher {
    pub(crate) fn positions(&self) -> usize {
        self.bookmarks.count().max(self.calls.len()).max(self.redirects.count())
    }

    /// Sets the outcomes of `wanted`, and returns the memory of their records.
    pub(super) async fn fetch(
        &mut self,
        source: &Source,
        memory: &FetchMemory,
        wanted: &mut [Wanted],
        mut limits: Limits,
    ) -> AnswerMemory {
        self.fetches += 1;
        self.calls.retain(|_, (_, call)| !call.has_expired());
        for Wanted { cursor, .. } in wanted.iter_mut() {
            if self.calls.get(&cursor.key).is_some_and(|(offset, _)| *offset != cursor.offset) {
                self.calls.remove(&cursor.key);
            }
            // A client that does not wait expects the records that exist now.
            cursor.from.is_at_end &= !limits.wait.is_zero();
        }
        let of_partitions = wanted.iter().map(|one| one.cursor.max_bytes as usize).sum::<usize>();
        limits.max_bytes = limits.max_bytes.min(of_partitions).min(memory.answer_bytes_max());
        let mut reads_max = READS_MAX;
        let allowed = memory.readable_bytes().min(limits.quota_bytes);
        if allowed < limits.max_bytes {
            limits.max_bytes = allowed.max(1);
            // Each read returns at least one batch, and most of them would not fit into the answer.
            reads_max = (allowed / ANSWER_BYTES_MIN).clamp(1, READS_MAX);
        }
        let mut wanted = Vec::from_iter(wanted);
        wanted.sort_by_key(|one| one.cursor.from.served_in);
        let answer_memory = memory.answers.empty();
        Rounds { fetcher: self, source, memory, wanted, limits, reads_max, bytes: 0, is_full: false, answer_memory }
            .run()
            .await
    }
}

impl Rounds<'_> {
    async fn run(mut self) -> AnswerMemory {
        let began = Instant::now();
        // Even the shortest wait allows for one read.
        let mut due = self.limits.deadline.max(began + SLOW_AFTER);
        loop {
            self.collect();
            let now = Instant::now();
            let is_ready = self.is_ready();
            if is_ready {
                due = due.min(now + GATHER);
            }
            let is_waiting = !is_ready && now < self.limits.deadline;
            if self.is_full || now >= due {
                break;
            }
            self.start_calls(is_waiting, now);
            let slow_at = self.wanted.iter().filter_map(|one| one.slow_at(now)).min();
            let until = match (slow_at, is_waiting) {
                (Some(slow_at), _) => slow_at.min(due),
                (None, true) => self.limits.deadline,
                (None, false) => break,
            };
            if is_waiting && self.bytes > 0 && self.wanted.iter().all(|one| one.cursor.from.is_at_end) {
                // Records that trickle in are read together. The pause also bounds how long others wait for the memory.
                sleep_until(until.min(now + GATHER)).await;
            } else {
                let until = if is_waiting && self.bytes > 0 { until.min(now + GATHER) } else { until };
                let _ = timeout_at(until, self.fetcher.finished.notified()).await;
            }
        }
        // Other answers may have taken the memory since this fetch began.
        let sendable = self.memory.sendable_bytes();
        let mut bytes = 0;
        for one in &mut self.wanted {
            one.truncate(sendable.saturating_sub(bytes));
            bytes += one.records().len();
            self.fetcher.bookmarks.note(&one.cursor);
        }
        // This bounds a client that asks for other partitions in each fetch.
        while self.fetcher.calls.len() > BOOKMARKS_MAX.max(self.wanted.len()) {
            self.fetcher.calls.pop_first();
        }
        self.memory.send(self.answer_memory, bytes)
    }

    /// Whether the fetch has a reason to answer before its deadline.
    fn is_ready(&self) -> bool {
        let has_enough = self.bytes > 0 && (self.bytes >= self.limits.min_bytes || self.memory.answers.waiting() > 0);
        self.limits.has_errors || has_enough || self.wanted.iter().any(|one| one.is_complete())
    }

    fn collect(&mut self) {
        for one in &mut self.wanted {
            let key = one.cursor.key;
            let Some((_, call)) = self.fetcher.calls.get(&key) else { continue };
            // As in Kafka, the first records are returned whatever their size.
            let room = if self.bytes == 0 { usize::MAX } else { self.limits.max_bytes.saturating_sub(self.bytes) };
            match call.collect(key.1, room, &mut self.answer_memory) {
                Collected::Running => {}
                Collected::TooLarge => self.is_full = true,
                Collected::Done { outcome, is_slow } => {
                    self.fetcher.calls.remove(&key);
                    self.bytes += outcome.as_ref().map_or(0, |served| served.records.len());
                    one.take(outcome, is_slow, self.fetcher.fetches);
                }
            }
        }
        self.is_full |= self.bytes >= self.limits.max_bytes;
    }

    /// Once the fetch no longer waits for news, it reads no partition a second time.
    fn start_calls(&mut self, is_waiting: bool, now: Instant) {
        let shard_of = |one: &Wanted| (one.cursor.key.0, one.cursor.from.route.shard);
        let mut running =
            BTreeSet::from_iter(self.wanted.iter().filter(|one| one.slow_at(now).is_some()).map(|one| shard_of(one)));
        let mut shards = BTreeMap::<_, Vec<usize>>::new();
        for (place, one) in self.wanted.iter().enumerate() {
            let places = shards.entry(shard_of(one)).or_default();
            // A wait is replaced together with the other partitions of its shard, so that they keep sharing one call.
            let is_free = self.fetcher.calls.get(&one.cursor.key).is_none_or(|(_, call)| call.is_wait);
            if is_free && (is_waiting || !one.has_news() && one.read_at.is_none()) {
                places.push(place);
            }
        }
        let shard_bytes = self.limits.max_bytes.div_ceil(shards.len().clamp(1, self.reads_max));
        let mut shards = Vec::from_iter(shards);
        shards.sort_by_key(|(_, places)| places.first().copied());
        for (shard, places) in shards {
            let cursors = Vec::from_iter(places.iter().map(|place| self.wanted[*place].next_read()));
            if cursors.iter().all(|cursor| self.fetcher.calls.contains_key(&cursor.key) && cursor.from.is_at_end) {
                continue;
            }
            if cursors.iter().all(|cursor| cursor.from.is_at_end) {
                // The call also serves the following fetches, so the longest wait makes an idle consumer cheapest.
                self.start(Question { cursors, max_bytes: 0, wait: WAIT_MAX });
                continue;
            }
            if !cursors.iter().all(|cursor| cursor.from.is_slow) {
                if running.len() >= self.reads_max {
                    continue;
                }
                running.insert(shard);
            }
            for place in places {
                self.wanted[place].read_at = Some(now);
                self.wanted[place].is_reading = true;
            }
            self.start(Question { cursors, max_bytes: shard_bytes, wait: Duration::ZERO });
        }
    }

    fn start(&mut self, question: Question) {
        let starts = Vec::from_iter(question.cursors.iter().map(|cursor| (cursor.key, cursor.offset)));
        let finished = self.fetcher.finished.clone();
        let call = Arc::new(Call::start(self.source.clone(), self.memory.clone(), question, finished));
        self.fetcher.calls.extend(starts.into_iter().map(|(key, offset)| (key, (offset, call.clone()))));
    }
}

#[cfg(test)]
mod rounds_test;
