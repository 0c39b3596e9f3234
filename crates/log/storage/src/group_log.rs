//! The calls on one group's log.
//!
//! A call takes effect in memory at once, and `done` runs when it is durable. The callbacks of all groups run in
//! the order of the calls. Each group has one owner that appends, so there is no contention.
//!
//! Where the calls lead: `writer.rs` (durability), `read.rs` (reading), `mover.rs` (the record store).

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use thalweg_types::GroupId;
use tokio::sync::watch;

use crate::entry::ReadBudget;
use crate::group::repair::Repair;
use crate::group::{CheckpointSource, GroupMemory};
use crate::shared::{RefusedCall, Shared};
use crate::threads::Threads;
use crate::writer::control_records;
use crate::writer::queue::Job;
use crate::{
    Done, Driver, Fence, HEAD_BYTES_MAX, LogEntry, ReadError, SealingKey, StorageError, Unopened, mover, read, space,
};

/// The state of a group's log, except its entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupState {
    /// Index and term of the last trimmed entry.
    pub trimmed: Option<(u64, u64)>,
    /// Index and term of the last entry; of the last trimmed one if the log is empty.
    pub last: Option<(u64, u64)>,
    /// The saved vote.
    pub vote: Option<Bytes>,
    /// The last checkpoint: its applied index, and the state machine's state as it is stored, perhaps sealed. See
    /// [`GroupLog::checkpoint`].
    pub checkpoint: Option<(u64, Bytes)>,
    /// An index up to which entries are applied. After a restart, more may have been.
    pub applied_hint: Option<u64>,
    /// One past the last entry that is known to be committed. Later ones may be, too: this is noted about once a second.
    pub committed_end: u64,
    /// One past the last entry that moved to the record store. This start has read and verified the entries above
    /// it, but not those below.
    pub moved_end: u64,
    /// Whether acknowledged entries or votes may be missing.
    pub fence: Fence,
}

/// The log of one group on this node. Cheap to clone.
#[derive(Clone)]
pub struct GroupLog {
    shared: Arc<Shared>,
    group: Arc<GroupMemory>,
    /// Keeps writer and mover running.
    _threads: Arc<Threads>,
}

impl GroupLog {
    pub(crate) fn new(shared: Arc<Shared>, group: Arc<GroupMemory>, threads: Arc<Threads>) -> GroupLog {
        GroupLog { shared, group, _threads: threads }
    }

    /// The mark of the last start that found lost bytes, if the group may be older than that start: then its vote
    /// may be lost. Otherwise 0. See [`crate::Options::damage_mark`].
    pub fn damage_mark(&self) -> u64 {
        if self.group.id.0 < self.shared.fences_unknown_below.load(Relaxed) {
            self.shared.damage_mark.load(Relaxed)
        } else {
            0
        }
    }

    /// The group.
    pub fn id(&self) -> GroupId {
        self.group.id
    }

    /// Which threads run the log. With [`Driver::Manual`], reads do not block either.
    pub fn driver(&self) -> Driver {
        self.shared.driver
    }

    /// Positions, vote and checkpoint.
    pub fn state(&self) -> GroupState {
        let state = self.group.lock();
        GroupState {
            trimmed: state.log.trimmed(),
            last: state.log.last(),
            vote: state.vote.clone(),
            checkpoint: state.checkpoint.clone(),
            applied_hint: state.log.applied_end().checked_sub(1),
            committed_end: state.committed_end(),
            moved_end: state.log.moved_end(),
            fence: state.fence,
        }
    }

    /// The last checkpoint: its applied index, and the state machine's state. Fails if it is sealed with another key.
    pub fn checkpoint(&self) -> Result<Option<(u64, Bytes)>, Unopened> {
        let stored = self.group.lock().checkpoint.clone();
        match (stored, self.sealing()) {
            (Some((index, state)), Some(key)) => Ok(Some((index, key.open_if_sealed(&index.to_le_bytes(), state)?))),
            (stored, _) => Ok(stored),
        }
    }

    /// Adds entries at the end. They are readable at once. `done` runs when they are durable or, with `sync` false
    /// (durability `os`), when they are written. The append is refused if the disk has less free space than the
    /// reserve. After a refusal the log is as before, and the group's appends in the queue behind it are refused,
    /// too.
    ///
    /// # Panics
    /// If the entries are not contiguous, or a head is larger than [`HEAD_BYTES_MAX`].
    pub fn append(&self, entries: Vec<LogEntry>, sync: bool, done: Done) {
        match space::require_room_for_records(&self.shared).and_then(|()| self.admits(&entries)) {
            Ok(()) => self.append_admitted(entries, sync, done),
            Err(error) => self.shared.answer_in_order(Err(error), done),
        }
    }

    /// Whether disk, queue and log have room for an append of these entries now. The append may use the reserve: so
    /// must entries that are on their way when the disk gets full, and entries that make room. Callers that accept
    /// new records check for [`Health::DiskFull`](crate::Health) first.
    pub fn admits(&self, entries: &[LogEntry]) -> Result<(), StorageError> {
        let bytes = entries.iter().map(|entry| entry.byte_count() as u64);
        space::require_room_for_append(&self.shared, bytes.clone().sum(), bytes.max().unwrap_or(0))
    }

    /// Whether the log has room for new records. The last part of it is for entries that must go on, because an
    /// append without room waits inside its group.
    pub fn takes_records(&self) -> bool {
        let wal_bytes = self.shared.counters.wal_bytes.load(Relaxed);
        wal_bytes + self.shared.queue.bytes() <= self.shared.log_bytes_for_records()
    }

    /// Whether this node still accepts records from a leader on another node, although its disk is full.
    pub fn may_follow(&self) -> Result<(), StorageError> {
        space::require_room_to_follow(&self.shared, 3)
    }

    /// The same for records without which their group can commit nothing, not even a trim. They may use half the reserve.
    pub fn may_unblock(&self) -> Result<(), StorageError> {
        space::require_room_to_follow(&self.shared, 2)
    }

    /// Like [`append`](Self::append), for a caller that has waited until [`admits`](Self::admits) succeeded. The
    /// limits are not checked again, so that only a disk without any space can refuse the append.
    ///
    /// # Panics
    /// As [`append`](Self::append).
    pub fn append_admitted(&self, entries: Vec<LogEntry>, sync: bool, done: Done) {
        let Some(first) = entries.first().map(|entry| entry.index) else {
            return self.shared.answer_in_order(Ok(()), done);
        };
        for (entry, index) in entries.iter().zip(first..) {
            assert_eq!(entry.index, index, "appended entries are contiguous");
            assert!(entry.head.len() <= HEAD_BYTES_MAX, "heads are small");
        }
        let entries: Vec<LogEntry> = entries.into_iter().map(|entry| self.seal(entry).compact()).collect();
        let (append_id, refused) = self.group.update(|state| {
            let expected = state.log.end();
            if first != expected {
                let error = StorageError::NotContiguous { group: self.group.id, expected, found: first };
                return (None, self.shared.submit(Job::Answer(Err(error)), done));
            }
            let append_id = self.shared.next_append_id();
            entries.iter().for_each(|entry| state.append(entry.clone(), append_id, None));
            let job = Job::Append { group: self.group.clone(), entries, append_id, sync };
            (Some(append_id), self.shared.submit(job, done))
        });
        answer(refused);
        if let Some(append_id) = append_id {
            self.shared.cache.add(&self.group, append_id);
        }
    }

    /// Replaces the vote.
    pub fn save_vote(&self, vote: Bytes, done: Done) {
        let record = control_records::vote(self.group.id, vote.clone());
        answer(self.group.update(|state| {
            state.save_vote(&vote);
            self.shared.submit(Job::Control(record), done)
        }));
    }

    /// Removes the entries above `index`. Refused if one of them is applied.
    pub fn truncate_after(&self, index: u64, done: Done) {
        let applied_end = self.group.lock().log.applied_end();
        if index.saturating_add(1) < applied_end {
            let (group, applied) = (self.group.id, applied_end - 1);
            return self.shared.answer_in_order(Err(StorageError::Applied { group, index, applied }), done);
        }
        let group = self.group.clone();
        let done: Done = Box::new(move |result| {
            group.update(|state| state.on_truncate_answered(result.is_ok()));
            done(result);
        });
        let record = control_records::truncate(self.group.id, index);
        answer(self.group.update(|state| {
            state.truncate(index.saturating_add(1));
            state.pending_truncates += 1;
            self.shared.submit(Job::Control(record), done)
        }));
    }

    /// Makes the entries up to `index`, whose term is `term`, unreadable. Their disk space is freed in the background.
    /// If `index` lies past the end, the log is empty and continues behind `index`.
    ///
    /// Asks the [source](Self::set_checkpoint_source) for a checkpoint, so that the state that stands for the
    /// trimmed entries is durable with the trim. An earlier checkpoint may include `index` and still not include the
    /// command that trims: a start that found only that one would have neither the entries nor their state.
    pub fn trim(&self, index: u64, term: u64, done: Done) {
        let asked = self.group.ask_checkpoint();
        self.trim_with(index, term, asked.filter(|(applied, _)| *applied >= index), done);
    }

    /// Installs a snapshot: [trims](Self::trim) up to `index`, and `state` replaces the checkpoint. Both are durable
    /// together when `done` runs.
    pub fn install(&self, index: u64, term: u64, state: Bytes, done: Done) {
        let state = self.sealing().map_or(state.clone(), |key| key.seal(&index.to_le_bytes(), &state));
        self.trim_with(index, term, Some((index, state)), done);
    }

    fn trim_with(&self, index: u64, term: u64, checkpoint: Option<(u64, Bytes)>, done: Done) {
        let record = control_records::trim(self.group.id, index, term, &checkpoint);
        answer(self.group.update(|state| {
            state.trim(index, term, checkpoint);
            self.shared.submit(Job::Control(record), done)
        }));
    }

    /// Deletes the group's entries and checkpoint on this node. Their disk space is freed in the background. If the
    /// group is used again, it begins empty, fenced, and with its last vote, because a member that has not heard that
    /// this replica left may ask for its vote or lead in an older term.
    pub fn destroy(&self, done: Done) {
        let (shared, group) = (Arc::downgrade(&self.shared), self.group.clone());
        let done: Done = Box::new(move |result| {
            group.update(|state| state.on_destroy_answered(result.is_ok()));
            if let Some(shared) = shared.upgrade() {
                shared.mover.wake_urgently();
            }
            done(result);
        });
        let refused = self.group.update(|state| {
            let record = control_records::destroy(self.group.id, state.incarnation);
            state.destroy();
            self.shared.submit(Job::Control(record), done)
        });
        answer(refused);
    }

    /// Whether the group was [destroyed](Self::destroy) in memory but not yet durably, for example because the disk was
    /// full. Destroy it again, successfully, before it is used again: the next start could not tell its new
    /// incarnation from the old one, and until then none of its entries moves to the record store.
    pub fn is_ending(&self) -> bool {
        self.group.lock().pending_destroys > 0
    }

    /// Entries up to `index` are committed and applied, so the mover may move them.
    pub fn set_applied(&self, index: u64) {
        self.group.update(|state| state.log.set_applied_end(index.saturating_add(1)));
        self.shared.has_unnoted_commits.store(true, Relaxed);
        if mover::is_due(&self.shared) {
            self.shared.mover.wake();
        }
    }

    /// Sets the function that returns `(applied index, state)` when entries move. The log saves the result atomically
    /// with them and returns it from [`GroupLog::state`] after a restart. It calls the function from the mover's
    /// thread and from [`GroupLog::trim`], without locks, and not before anything was applied. If the function
    /// returns none, for example because the state machine has ended before the log, no checkpoint is saved. The log
    /// keeps the function until it is closed, so the function should refer to this log weakly, if at all.
    pub fn set_checkpoint_source(&self, source: CheckpointSource) {
        if self.group.id != GroupId::CONTROLLER {
            return self.group.set_checkpoint_source(source);
        }
        let sealing = self.shared.options.sealing.clone();
        self.group.set_checkpoint_source(Arc::new(move || {
            let (index, state) = source()?;
            Some((index, sealing.key().map_or(state.clone(), |key| key.seal(&index.to_le_bytes(), &state))))
        }));
    }

    /// Entries from `from` on within the limits, but at least one; none unless that one is in memory.
    pub fn cached(&self, from: u64, to: u64, max_bytes: usize) -> Option<Vec<LogEntry>> {
        let entries = {
            let state = self.group.lock();
            if from < state.log.first() {
                return None;
            }
            state.recent.read(from, to, &mut ReadBudget::new(max_bytes))
        };
        self.open(entries).ok().filter(|entries| !entries.is_empty())
    }

    /// Entries from `from` up to `to` (exclusive) within the limit, but at least one if there is one at `from`. May
    /// read from disk, so call it where blocking is fine.
    pub fn read(&self, from: u64, to: u64, max_bytes: usize) -> Result<Vec<LogEntry>, ReadError> {
        self.open(read::read(&self.shared, &self.group, from, to, max_bytes)?)
    }

    /// The same from the record store only, to find damage there. None if the entries have not moved yet.
    pub fn read_at_rest(&self, from: u64, max_bytes: usize) -> Result<Vec<LogEntry>, ReadError> {
        self.open(read::read_at_rest(&self.shared, &self.group, from, max_bytes)?)
    }

    /// The term of a retained entry or of the last trimmed one. Reads memory only.
    pub fn read_term(&self, index: u64) -> Option<u64> {
        self.group.lock().log.term_of(index)
    }

    /// Index and term of the last entry that is written, synced or not.
    pub fn last_written(&self) -> Option<(u64, u64)> {
        self.group.lock().log.last_written()
    }

    /// The applied entry that the mover could not read, if there is one. Until it is [repaired](Self::repair), its
    /// segment and all later ones stay in the write-ahead log, with the entries of all groups.
    pub fn unreadable(&self) -> watch::Receiver<Option<u64>> {
        self.group.unreadable.subscribe()
    }

    /// Replaces a corrupt entry by a peer's intact copy with the same index and term. `done` runs on the mover's
    /// thread. By then the copy is in the record store or, if the entry has not moved yet, in memory until it moves.
    pub fn repair(&self, entry: LogEntry, done: Done) {
        let (group, index, entry) = (self.group.id, entry.index, self.seal(entry));
        if self.shared.queue.is_closed() {
            return done(Err(self.shared.failure().unwrap_or(StorageError::Closed)));
        }
        let refused = self.group.update(|state| {
            let fits =
                index >= state.log.first() && index < state.log.end() && state.log.term_of(index) == Some(entry.term);
            if !fits {
                return Some(done);
            }
            state.repairs.push(Repair::new(entry, done));
            state.dirty = true;
            None
        });
        match refused {
            Some(done) => self.shared.answer_in_order(Err(StorageError::NotRepairable { group, index }), done),
            None => self.shared.mover.wake_urgently(),
        }
    }

    /// Lifts the fence: the group has all its entries back, and may vote and lead. The mover saves this soon. After a
    /// crash before that, the group is fenced again.
    pub fn lift_fence(&self) {
        self.group.update(|state| {
            state.dirty |= state.fence.is_up();
            state.fence = Fence::None;
        });
        self.shared.mover.wake_urgently();
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }

    /// The key for this group, if its entries are sealed.
    fn sealing(&self) -> Option<SealingKey> {
        if self.group.id == GroupId::CONTROLLER { self.shared.options.sealing.key() } else { None }
    }

    fn seal(&self, entry: LogEntry) -> LogEntry {
        match self.sealing() {
            Some(key) if !entry.body.is_empty() => LogEntry { body: key.seal(&place_of(&entry), &entry.body), ..entry },
            _ => entry,
        }
    }

    /// The entries with plain bodies. One that does not open counts as damaged, so that a peer's copy replaces it.
    fn open(&self, entries: Vec<LogEntry>) -> Result<Vec<LogEntry>, ReadError> {
        let Some(key) = self.sealing() else { return Ok(entries) };
        let open = |entry: LogEntry| match key.open_if_sealed(&place_of(&entry), entry.body.clone()) {
            Ok(body) => Ok(LogEntry { body, ..entry }),
            Err(Unopened) => Err(ReadError::Corrupt { group: self.group.id, index: entry.index }),
        };
        entries.into_iter().map(open).collect()
    }
}

/// Binds a sealed body to its entry.
fn place_of(entry: &LogEntry) -> [u8; 16] {
    (u128::from(entry.index) << 64 | u128::from(entry.term)).to_le_bytes()
}

fn answer(refused: Option<RefusedCall>) {
    if let Some(refused) = refused {
        refused.answer();
    }
}
