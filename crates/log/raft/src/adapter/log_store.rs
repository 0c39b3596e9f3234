//! A group's log in the form that openraft needs: [`thalweg_storage::GroupLog`] behind its storage
//! traits.
//!
//! Holds: an append is reported as flushed only after the sync that covers it (after the write, for a
//! group of durability `os`), and in the order of submission. A vote is on disk before the call returns.
//! A read returns [`APPEND_BYTES_MAX`] at most, so that a slow follower never makes this node assemble more
//! than one message. A running group never gets an error for an entry, because openraft would stop the group
//! for good: the read waits for a copy of a damaged entry, see [`crate::recovery::repair`], and for a store that
//! fails, see [`crate::recovery::failing_read`].

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use futures::stream::BoxStream;
use futures::{Stream, TryStreamExt};
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::{EntryPayload, OptionalSend};
use parking_lot::Mutex;
use thalweg_storage::{Done, GroupLog, LogEntry, StorageError};
use thalweg_types::NodeId;

use crate::adapter::backlog::byte_count;
use crate::adapter::codec::{self, Entry, LogId, TypeConfig, Vote};
use crate::log_io::{durable, read_entries};
use crate::recovery::failing_read::{FailingRead, LogProgress};
use crate::recovery::fence;
use crate::recovery::repair::{self, Need, Repairer};
use crate::recovery::withdrawal;
use crate::timing::APPEND_BYTES_MAX;

/// Writes and reads one group's log.
#[derive(Clone)]
pub(crate) struct LogStore {
    log: GroupLog,
    sync: bool,
    vote: Arc<Mutex<Option<Vote>>>,
    repairer: Arc<Repairer>,
    opening: Arc<Opening>,
    /// Bytes appended since the group was opened.
    pub(crate) appended_bytes: Arc<AtomicU64>,
}

/// What the log store needs only while its group opens.
///
/// During that time openraft reads applied entries only to learn their log ids, which are known without
/// the bytes. So a damaged entry of which no node has a copy does not keep the replica closed.
#[derive(Default)]
pub(crate) struct Opening {
    /// One past the last applied entry; set when openraft is about to run.
    applied_end: AtomicU64,
    over: AtomicBool,
}

impl Opening {
    /// The group runs: from here on, reads return entries with their content.
    pub(crate) fn end(&self) {
        self.over.store(true, Ordering::Release);
    }

    fn is_over(&self) -> bool {
        self.over.load(Ordering::Acquire)
    }
}

impl LogStore {
    /// Fails when the stored vote cannot be read.
    pub(crate) fn new(log: GroupLog, sync: bool, repairer: Arc<Repairer>) -> io::Result<LogStore> {
        let stored = log.state().vote;
        let vote = stored.map(|mut bytes| codec::get_vote(&mut bytes)).transpose().map_err(io::Error::other)?;
        let vote = Arc::new(Mutex::new(vote));
        Ok(LogStore { log, sync, vote, repairer, opening: Arc::default(), appended_bytes: Arc::default() })
    }

    /// If the stored vote may be lost, saves an [assumed one](fence::assumed_vote) before the group takes
    /// part in elections.
    pub(crate) async fn replace_lost_vote(&mut self, node: NodeId) -> io::Result<()> {
        let state = self.log.state();
        let mark = if state.fence.is_up() { self.log.damage_mark() } else { 0 };
        let vote = self.vote();
        match fence::assumed_vote(vote, state.last.map_or(0, |(_, term)| term), mark, node) {
            Some(assumed) => self.save_vote(&assumed).await,
            None => Ok(()),
        }
    }

    /// Raises the vote to the newest term in the log. A snapshot of a later term does not bring a vote
    /// with it.
    pub(crate) async fn raise_vote_to_log_term(&mut self, node: NodeId) -> io::Result<()> {
        let (state, vote) = (self.log.state(), self.vote());
        let term = state.last.max(state.trimmed).map_or(0, |(_, term)| term);
        if vote.is_none_or(|vote| vote.leader_id.term < term) && term > 0 {
            self.save_vote(&Vote::new(term, node.0)).await?;
        }
        Ok(())
    }

    /// The vote that is on disk.
    pub(crate) fn vote(&self) -> Option<Vote> {
        *self.vote.lock()
    }

    /// The state to end when the group runs.
    pub(crate) fn opening(&self) -> Arc<Opening> {
        self.opening.clone()
    }

    /// Reads every entry that will be applied again and was in the record store before this start. So
    /// damage is found and repaired before the group takes part in Raft.
    pub(crate) async fn verify_unapplied_entries(&self) -> io::Result<()> {
        let mut next = 0;
        loop {
            let state = self.log.state();
            let first = state.trimmed.map_or(0, |(index, _)| index + 1).max(self.repairer.applied_end());
            next = first.max(next);
            if next >= state.moved_end {
                break;
            }
            match self.read(next, state.moved_end, Need::Verify).await {
                Ok(page) if page.is_empty() => break,
                Ok(page) => next += page.len() as u64,
                // A snapshot covers the damaged entry, which need not be applied any more.
                Err(_) if self.repairer.applied_end() > next => {}
                Err(error) => return Err(error),
            }
        }
        self.opening.applied_end.store(self.repairer.applied_end(), Ordering::Release);
        Ok(())
    }

    /// While the group opens: blank entries with the log ids of `from .. to`, as far as those are
    /// applied.
    fn log_ids(&self, from: u64, to: u64) -> Vec<Entry> {
        let to = if self.opening.is_over() { from } else { to.min(self.opening.applied_end.load(Ordering::Acquire)) };
        let blank = |index| Some(Entry::new(codec::log_id(self.log.read_term(index)?, index), EntryPayload::Blank));
        (from..to).map_while(blank).collect()
    }

    /// Entries `from .. to`, cut to the read limit; from memory, or from disk on a blocking thread. A
    /// damaged entry is first replaced with a peer's copy.
    async fn read(&self, from: u64, to: u64, need: Need) -> io::Result<Vec<Entry>> {
        let log_ids = self.log_ids(from, to);
        if !log_ids.is_empty() {
            return Ok(log_ids);
        }
        let (mut repaired, mut repairs, mut failing) = (None, 0, None);
        loop {
            let error = match read_entries(&self.log, from, to, APPEND_BYTES_MAX).await {
                Ok(stored) => return stored.into_iter().map(decode).collect(),
                Err(error) => error,
            };
            if repair::is_transient(&error) {
                let failing = failing.get_or_insert_with(|| FailingRead::new(&self.repairer, need));
                Box::pin(failing.wait(error, self.progress())).await?;
                continue;
            }
            let Some(index) = repair::damaged_index(&error) else { return Err(error) };
            repairs = if repaired == Some(index) { repairs + 1 } else { 1 };
            if repairs > REPAIRS_MAX {
                return Err(error);
            }
            // Boxed, because the state of a repair would be a part of each read, and of each task that reads.
            Box::pin(self.repairer.repair(index, need)).await.map_err(io::Error::other)?;
            repaired = Some(index);
        }
    }

    /// Committed entries. Each page is read only when the one before it is consumed.
    pub(super) fn entries_to_apply(&self, range: Range<u64>) -> BoxStream<'_, io::Result<Entry>> {
        let to = range.end;
        let pages = futures::stream::try_unfold(range.start, move |from| async move {
            if from >= to {
                return Ok(None);
            }
            let page = self.read(from, to, self.need(Need::Apply)).await?;
            let missing = || io::Error::other(format!("committed entry {from} is not in the log"));
            let next = page.last().ok_or_else(missing)?.log_id.index + 1;
            let page = futures::stream::iter(page.into_iter().map(Ok::<_, io::Error>));
            Ok::<_, io::Error>(Some((page, next)))
        });
        // openraft keeps applying after its shutdown, when the log may already be deleted. The node's log filter knows this text.
        let unless_closed =
            move |error| if self.repairer.is_closed() { io::Error::other("the group was closed") } else { error };
        Box::pin(pages.try_flatten().map_err(unless_closed))
    }

    fn keeps_terms_in_order(&self, appended: &[LogEntry]) -> bool {
        let last = self.log.state().last.map(|(_, term)| term);
        let voted = self.vote().map_or(0, |vote| vote.leader_id.term);
        last.into_iter().chain(appended.iter().map(|entry| entry.term)).chain([voted]).is_sorted()
    }

    fn progress(&self) -> LogProgress {
        let state = self.log.state();
        LogProgress { applied: state.applied_hint, last: state.last.map(|(index, _)| index) }
    }

    /// What openraft needs entries for: to open the group, or else `running`.
    fn need(&self, running: Need) -> Need {
        if self.opening.is_over() { running } else { Need::Open }
    }

    /// Waits while the disk or the log is full. An error here would stop the group for good, so only a
    /// group that is being closed gets one. New commands are refused before they come this far.
    ///
    /// A waiting group commits nothing, so its own unapplied entries could keep the log full for good. Such a group
    /// may exceed the log's limit after a while, up to twice that size, if the disk has room.
    async fn wait_for_space(&self, entries: &[LogEntry]) -> io::Result<()> {
        let began = tokio::time::Instant::now();
        let has_unapplied = || self.log.state().last.is_some_and(|(last, _)| last >= self.repairer.applied_end());
        loop {
            match self.log.admits(entries) {
                Ok(()) => return Ok(()),
                Err(error) if self.repairer.is_closed() => return Err(io::Error::other(error)),
                Err(StorageError::LogFull { wal_bytes, limit_bytes })
                    if began.elapsed() >= FULL_LOG_WAIT && wal_bytes / 2 <= limit_bytes && has_unapplied() =>
                {
                    tracing::warn!(
                        group = %self.log.id(), wal_bytes, limit_bytes,
                        "exceeding the limit of the write-ahead log, so that a group can commit its older entries"
                    );
                    return Ok(());
                }
                Err(StorageError::Full { .. } | StorageError::LogFull { .. } | StorageError::Overloaded { .. }) => {
                    tokio::time::sleep(SPACE_POLL).await;
                }
                Err(error) => return Err(io::Error::other(error)),
            }
        }
    }
}

/// An entry that is damaged again after so many repairs is given up. The first one may have found the entry readable: a
/// sector that fails now and then does so.
const REPAIRS_MAX: u32 = 4;
/// Between two checks of a log that has no room.
const SPACE_POLL: Duration = Duration::from_millis(5);
/// How long a group with unapplied entries waits for the mover to free a full log.
const FULL_LOG_WAIT: Duration = Duration::from_secs(10);

fn decode(stored: LogEntry) -> io::Result<Entry> {
    let index = stored.index;
    codec::from_log_entry(stored).map_err(|error| io::Error::other(format!("log entry {index}: {error}")))
}

/// The half-open range that any kind of bounds describe.
fn half_open(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(index) => *index,
        Bound::Excluded(index) => index + 1,
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(index) => index + 1,
        Bound::Excluded(index) => *index,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<R>(&mut self, range: R) -> Result<Vec<Entry>, io::Error>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (mut from, to) = half_open(&range);
        let last = self.log.state().last.map_or(0, |(index, _)| index);
        let to = to.min(last + 1);
        let mut entries = Vec::new();
        while from < to {
            let page = self.read(from, to, self.need(Need::Send)).await?;
            let Some(end) = page.last().map(|entry| entry.log_id.index) else { break };
            from = end + 1;
            entries.extend(page);
        }
        Ok(entries)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        self.read(start, end, self.need(Need::Send)).await
    }

    /// Blank placeholders for entries that are about to be applied. [`paged_applier`](super::paged_applier) reads the
    /// entries themselves, and reports any that cannot be read.
    async fn entries_stream<R>(&mut self, range: R) -> impl Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = half_open(&range);
        let placeholder = |index| Entry::new_blank(codec::log_id(self.log.read_term(index).unwrap_or(0), index));
        futures::stream::iter((from..to).map(placeholder).map(Ok))
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.vote())
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let state = self.log.state();
        let as_log_id = |(index, term): (u64, u64)| codec::log_id(term, index);
        let last_purged_log_id = state.trimmed.map(as_log_id);
        Ok(LogState { last_purged_log_id, last_log_id: state.last.map(as_log_id).max(last_purged_log_id) })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        if let Some(saved) = self.vote() {
            // With an earlier term on disk, this replica could help to elect a second leader after a restart.
            assert!(saved.leader_id.term <= vote.leader_id.term, "the vote {vote} replaces the later vote {saved}");
            debug_assert!(
                saved.leader_id.term < vote.leader_id.term || saved.leader_id == vote.leader_id || vote.committed,
                "a replica votes once in a term: {vote} replaces {saved}"
            );
        }
        let mut bytes = BytesMut::new();
        codec::put_vote(&mut bytes, vote);
        durable(|done| self.log.save_vote(bytes.freeze(), done)).await?;
        *self.vote.lock() = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let count = |entry: &Entry| {
            self.appended_bytes.fetch_add(byte_count(entry) as u64, Ordering::Relaxed);
        };
        let entries: Vec<LogEntry> = entries.into_iter().inspect(count).map(codec::to_log_entry).collect();
        debug_assert!(self.keeps_terms_in_order(&entries), "terms never fall within a log, nor exceed the vote");
        self.wait_for_space(&entries).await?;
        let done: Done = Box::new(move |result| callback.io_completed(result.map_err(io::Error::other)));
        self.log.append_admitted(entries, self.sync, done);
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        let keep = last_log_id.map_or(0, |id| id.index);
        Box::pin(withdrawal::keep_committed(&self.log, self.repairer.applier(), keep + 1)).await;
        durable(|done| self.log.truncate_after(keep, done)).await
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        debug_assert!(log_id.index < self.repairer.applied_end(), "entry {log_id} is trimmed before it is applied");
        durable(|done| self.log.trim(log_id.index, codec::term_of(&log_id), done)).await
    }
}
