//! Applies committed entries to the group's [`StateMachine`], and makes the snapshots that it asks for.
//!
//! The Raft log is the record log. So a snapshot contains only the machine's state as of the snapshot
//! index, and a new replica gets everything after that index from the log. Hence:
//!
//! ```text
//! purged ≤ snapshot index ≤ applied ≤ committed
//! ```
//! Holds: a replica that installs a snapshot at index T then receives T+1, T+2 … from the log, so that it
//! skips no retained entry. The membership is known as of every index from T on.

use std::io;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use futures::{Stream, StreamExt};
use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use openraft::storage::EntryResponder;
use parking_lot::Mutex;
use thalweg_marks::{Branch, Point};
use thalweg_storage::GroupLog;
use thalweg_types::NodeId;
use tokio::sync::watch;

use crate::adapter::codec::{self, Entry, LogId, Members, Snapshot, SnapshotMeta, StoredMembers, TypeConfig};
use crate::compare::{self, Digest, SavedState};
use crate::log_io::read_entries;
use crate::{EntryId, OpenError, Payload, RestoreError, StateMachine, UnknownCommand};

/// The replicated state of one group on this node, shared by openraft and the node's mover.
#[derive(Clone)]
pub(crate) struct Applier {
    shared: Arc<ApplierShared>,
}

struct ApplierShared {
    log: GroupLog,
    state: Mutex<ApplierState>,
    applied: watch::Sender<u64>,
    applied_term: watch::Sender<u64>,
    snapshot_due: watch::Sender<u64>,
    /// Each step that changes the log holds a receiver while it runs.
    is_closed: watch::Sender<bool>,
}

struct ApplierState {
    machine: Box<dyn StateMachine>,
    applied: Option<LogId>,
    /// In ascending order of their index. The first is the one in force at the snapshot index.
    memberships: Vec<StoredMembers>,
    /// The index of the newest marker, and the digest of the state there.
    marked: Option<(u64, Digest)>,
}

impl Applier {
    /// Restores the state from the last checkpoint, or from the snapshot that a trim left behind.
    pub(crate) fn open(log: GroupLog, machine: Box<dyn StateMachine>) -> Result<Applier, RestoreError> {
        let mut state = ApplierState::new(machine);
        if let Some((_, checkpoint)) = checkpoint_of(&log)? {
            state.restore(checkpoint)?;
        }
        let applied = state.applied;
        let shared = Arc::new(ApplierShared {
            log: log.clone(),
            state: Mutex::new(state),
            applied: watch::Sender::new(applied.map_or(0, |id| id.index)),
            applied_term: watch::Sender::new(applied.map_or(0, |id| codec::term_of(&id))),
            snapshot_due: watch::Sender::new(log.state().trimmed.map_or(0, |(index, _)| index)),
            is_closed: watch::Sender::new(false),
        });
        let weak = Arc::downgrade(&shared);
        log.set_checkpoint_source(Arc::new(move || Some(weak.upgrade()?.state.lock().checkpoint())));
        Ok(Applier { shared })
    }

    /// Waits for the step that is running, and refuses all later ones. openraft's worker outlives its group, and would
    /// otherwise install a snapshot in a log that has been deleted or opened again.
    pub(crate) async fn close(&self) {
        self.shared.is_closed.send_replace(true);
        self.shared.is_closed.closed().await;
    }

    /// [`Applier::close`] waits until the result is dropped.
    pub(crate) fn begin_step(&self) -> io::Result<watch::Receiver<bool>> {
        let step = self.shared.is_closed.subscribe();
        let is_closed = *step.borrow();
        if is_closed { Err(io::Error::other("the group is closed")) } else { Ok(step) }
    }

    /// Index of the last applied entry; moves after every apply.
    pub(crate) fn applied(&self) -> watch::Receiver<u64> {
        self.shared.applied.subscribe()
    }

    /// Index of the last applied entry, as of now.
    pub(crate) fn last_applied(&self) -> u64 {
        *self.applied().borrow()
    }

    /// Term of the last applied entry; moves once an election has taken effect.
    pub(crate) fn applied_term(&self) -> watch::Receiver<u64> {
        self.shared.applied_term.subscribe()
    }

    /// One past the last applied entry: 0 before anything was applied.
    pub(crate) fn applied_end(&self) -> u64 {
        self.shared.state.lock().applied.map_or(0, |id| id.index + 1)
    }

    /// Nodes of the newest membership that is applied here.
    pub(crate) fn members(&self) -> Vec<NodeId> {
        let stored = self.shared.state.lock().last_membership();
        stored.membership().nodes().map(|(node, ())| NodeId(*node)).collect()
    }

    /// A command as text, see [`StateMachine::describe`].
    pub(crate) fn describe(&self, index: u64, command: &Payload) -> String {
        self.shared.state.lock().machine.describe(index, command)
    }

    /// The digest of the state at an index, if that is the last applied entry or the newest marker.
    pub(crate) fn digest_at(&self, index: u64) -> Option<Digest> {
        let state = self.shared.state.lock();
        match &state.marked {
            Some((marked, digest)) if *marked == index => Some(digest.clone()),
            _ => state.applied.filter(|id| id.index == index).and_then(|_| state.machine.digest()),
        }
    }

    /// The index of the last applied entry, and the digest of the state there.
    pub(crate) fn digest(&self) -> Option<(u64, Digest)> {
        let state = self.shared.state.lock();
        Some((state.applied?.index, state.machine.digest()?))
    }

    /// The machine's checkpoint as of the last applied entry.
    pub(crate) fn saved_state(&self) -> SavedState {
        let state = self.shared.state.lock();
        SavedState { applied: state.applied.map_or(0, |id| id.index), checkpoint: state.machine.checkpoint() }
    }

    /// The newest index for which the state machine asks for a snapshot.
    pub(crate) fn snapshot_due(&self) -> watch::Receiver<u64> {
        self.shared.snapshot_due.subscribe()
    }

    /// The snapshot as of the state machine's snapshot index, if it has one yet.
    pub(crate) fn current_snapshot(&self) -> io::Result<Option<Snapshot>> {
        let state = self.shared.state.lock();
        let Some(index) = state.machine.snapshot_index().filter(|index| *index > 0) else { return Ok(None) };
        let Some(term) = self.shared.log.read_term(index) else {
            return Err(io::Error::other(format!("the term of snapshot index {index} is not in the log")));
        };
        let meta =
            SnapshotMeta { last_log_id: Some(codec::log_id(term, index)), last_membership: state.membership_at(index) };
        Ok(Some(Snapshot { meta, snapshot: state.machine.snapshot() }))
    }
}

fn checkpoint_of(log: &GroupLog) -> Result<Option<(u64, Bytes)>, RestoreError> {
    log.checkpoint().map_err(|error| RestoreError(error.to_string()))
}

/// Whether the log has another entry than the one that its checkpoint has applied last. Damage can bring back entries that a
/// later leader has replaced, and readers would receive them as applied.
pub(crate) fn contradicts_checkpoint(log: &GroupLog) -> Result<bool, RestoreError> {
    let Some((_, mut checkpoint)) = checkpoint_of(log)? else { return Ok(false) };
    let (applied, _) = take_header(&mut checkpoint)?;
    Ok(applied.is_some_and(|id| log.read_term(id.index).is_some_and(|term| term != codec::term_of(&id))))
}

/// Bytes that are read at once for [`visit_after`].
const PAGE_BYTES: usize = 4 * 1024 * 1024;

/// Applies the whole log to `machine`, without any effect on a group that may be open.
pub(crate) async fn replay(log: &GroupLog, machine: Box<dyn StateMachine>) -> Result<(), OpenError> {
    let mut state = ApplierState::new(machine);
    if let Some((_, checkpoint)) = checkpoint_of(log)? {
        state.restore(checkpoint)?;
    }
    visit_after(log, state.applied, |entry| state.apply(entry).map(drop).map_err(io::Error::other)).await
}

/// The newest membership in the log of a group that is not open.
pub(crate) async fn last_members(log: &GroupLog) -> Result<Members, OpenError> {
    let header = checkpoint_of(log)?.map(|(_, mut checkpoint)| take_header(&mut checkpoint)).transpose()?;
    let (applied, memberships) = header.unwrap_or_default();
    let mut last = memberships.last().map(|stored| stored.membership().clone()).unwrap_or_default();
    let note = |entry: Entry| {
        if let EntryPayload::Membership(members) = entry.payload {
            last = members;
        }
        Ok(())
    };
    visit_after(log, applied, note).await?;
    Ok(last)
}

/// Calls `visit` with each entry that follows the `applied` one.
async fn visit_after(
    log: &GroupLog,
    applied: Option<LogId>,
    mut visit: impl FnMut(Entry) -> io::Result<()>,
) -> Result<(), OpenError> {
    let stored = log.state();
    let end = stored.last.map_or(0, |(last, _)| last + 1);
    let mut next = applied.map_or(0, |id| id.index + 1).max(stored.trimmed.map_or(0, |(index, _)| index + 1));
    while next < end {
        let page = read_entries(log, next, end, PAGE_BYTES).await?;
        let Some(last) = page.last().map(|entry| entry.index) else { break };
        for entry in page {
            visit(codec::from_log_entry(entry).map_err(io::Error::other)?)?;
        }
        next = last + 1;
    }
    Ok(())
}

/// Reads the applied entry and the memberships from a checkpoint, and leaves the machine's own part.
fn take_header(bytes: &mut Bytes) -> Result<(Option<LogId>, Vec<StoredMembers>), RestoreError> {
    let unreadable = |error: codec::Malformed| RestoreError(error.to_string());
    let applied = codec::get_log_id(bytes).map_err(unreadable)?;
    let count = codec::get_u32(bytes, "checkpoint").map_err(unreadable)?;
    let memberships = (0..count).map(|_| codec::get_stored_members(bytes)).collect::<Result<_, _>>();
    Ok((applied, memberships.map_err(unreadable)?))
}

impl ApplierState {
    fn new(machine: Box<dyn StateMachine>) -> ApplierState {
        ApplierState { machine, applied: None, memberships: Vec::new(), marked: None }
    }

    fn pass(&mut self, id: LogId) {
        self.applied = Some(id);
        self.machine.passed(EntryId { term: codec::term_of(&id), index: id.index });
    }

    /// `applied log id │ count │ memberships │ the machine's own checkpoint`.
    fn checkpoint(&self) -> (u64, Bytes) {
        let mut bytes = BytesMut::new();
        codec::put_log_id(&mut bytes, self.applied.as_ref());
        bytes.put_u32_le(self.memberships.len() as u32);
        self.memberships.iter().for_each(|stored| codec::put_stored_members(&mut bytes, stored));
        bytes.put_slice(&self.machine.checkpoint());
        (self.applied.map_or(0, |id| id.index), bytes.freeze())
    }

    fn restore(&mut self, mut bytes: Bytes) -> Result<(), RestoreError> {
        let (applied, memberships) = take_header(&mut bytes)?;
        self.memberships = memberships;
        self.machine.restore(&bytes)?;
        applied.into_iter().for_each(|id| self.pass(id));
        Ok(())
    }

    fn membership_at(&self, index: u64) -> StoredMembers {
        let in_force = |stored: &&StoredMembers| stored.log_id().is_none_or(|id| id.index <= index);
        self.memberships.iter().rev().find(in_force).cloned().unwrap_or_default()
    }

    fn last_membership(&self) -> StoredMembers {
        self.memberships.last().cloned().unwrap_or_default()
    }

    fn apply(&mut self, entry: Entry) -> Result<Bytes, UnknownCommand> {
        let id = entry.log_id();
        debug_assert!(self.applied < Some(id), "terms never fall: {id} follows {:?}", self.applied);
        let snapshot_before = if cfg!(debug_assertions) { self.machine.snapshot_index() } else { None };
        let is_marker = matches!(&entry.payload, EntryPayload::Normal(payload) if compare::is_marker(payload));
        let response = match entry.payload {
            EntryPayload::Blank => Bytes::new(),
            EntryPayload::Normal(_) if is_marker => Bytes::new(),
            EntryPayload::Normal(payload) => self.machine.apply(id.index, &payload)?,
            EntryPayload::Membership(members) => {
                self.memberships.push(StoredMembers::new(Some(id), members));
                self.forget_old_memberships();
                Bytes::new()
            }
        };
        self.pass(id);
        if is_marker {
            self.marked = self.machine.digest().map(|digest| (id.index, digest));
        }
        debug_assert!(
            (snapshot_before..=Some(id.index)).contains(&self.machine.snapshot_index()),
            "entry {id} moved the snapshot index from {snapshot_before:?} to {:?}",
            self.machine.snapshot_index()
        );
        Ok(response)
    }

    /// Applies an entry of a running group. After a skipped or repeated entry, this replica would differ from the others,
    /// and its next checkpoint would make that permanent.
    fn apply_next(&mut self, entry: Entry) -> Result<Bytes, UnknownCommand> {
        let next = self.applied.map_or(0, |id| id.index + 1);
        assert_eq!(entry.log_id.index, next, "every entry is applied once, in the order of the log");
        self.apply(entry)
    }

    /// Keeps the membership in force at the snapshot index and all later ones.
    fn forget_old_memberships(&mut self) {
        let horizon = self.machine.snapshot_index().unwrap_or(0);
        let below = |stored: &StoredMembers| stored.log_id().is_none_or(|id| id.index <= horizon);
        let in_force = self.memberships.iter().rposition(below).unwrap_or(0);
        self.memberships.drain(..in_force);
    }
}

impl Applier {
    /// The last applied entry, and the membership as of that entry.
    pub(super) fn applied_state(&self) -> (Option<LogId>, StoredMembers) {
        let state = self.shared.state.lock();
        (state.applied, state.last_membership())
    }

    /// Applies committed entries, and responds to their proposers.
    pub(super) async fn apply(
        &self,
        mut entries: impl Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin,
    ) -> io::Result<()> {
        Point::EntriesCommitted.pause().await;
        let (mut last, mut answers, mut outcome) = (None, Vec::new(), Ok(()));
        while let Some(next) = entries.next().await {
            let (entry, responder) = match next {
                Ok(next) => next,
                Err(error) => {
                    outcome = Err(error);
                    break;
                }
            };
            let id = entry.log_id();
            let applied = self.shared.state.lock().apply_next(entry);
            match applied {
                Ok(response) => answers.extend(responder.map(|responder| (responder, response))),
                Err(error) => {
                    outcome = Err(io::Error::other(error));
                    break;
                }
            }
            last = Some(id);
        }
        // Publish before answering, because a client that gets its response may read the record at once.
        if let Some(last) = last {
            outcome = outcome.and(self.begin_step().map(|_step| self.publish(last)));
        }
        answers.into_iter().for_each(|(responder, response)| responder.send(response));
        outcome
    }

    /// Continues from a snapshot, and trims the log that it covers.
    pub(crate) async fn install_snapshot_and_trim(&self, meta: &SnapshotMeta, snapshot: Bytes) -> io::Result<()> {
        let Some(last) = meta.last_log_id else { return Ok(()) };
        let _step = self.begin_step()?;
        let checkpoint = {
            let mut state = self.shared.state.lock();
            debug_assert!(state.applied.is_none_or(|id| id.index <= last.index), "a snapshot undoes no applied entry");
            state.machine.install(last.index, &snapshot).map_err(io::Error::other)?;
            state.pass(last);
            state.memberships = vec![meta.last_membership.clone()];
            state.checkpoint()
        };
        Point::SnapshotReceived.pause().await;
        // The log that the snapshot covers is about to be deleted, so the snapshot must be durable first.
        crate::log_io::durable(|done| self.shared.log.install(last.index, codec::term_of(&last), checkpoint.1, done))
            .await?;
        self.publish(last);
        Ok(())
    }

    /// Trims as far as another replica's snapshot, if the entries that it covers are applied here.
    pub(crate) fn trim_early(&self, snapshot: &Snapshot) -> Result<(), RestoreError> {
        let Some(last) = snapshot.meta.last_log_id else { return Ok(()) };
        let is_in_log = self.shared.log.read_term(last.index) == Some(codec::term_of(&last));
        let is_applied = is_in_log && last.index <= self.last_applied();
        let mut state = self.shared.state.lock();
        if is_applied && state.machine.snapshot_index() < Some(last.index) {
            Branch::TrimmedEarly.mark();
            state.machine.trim_early(last.index, &snapshot.snapshot)?;
        }
        // This also repeats a trim of the log that a restart or a timeout has interrupted.
        if let Some(index) = state.machine.snapshot_index().filter(|index| *index == last.index && is_applied) {
            self.shared.snapshot_due.send_replace(index);
        }
        Ok(())
    }

    /// Applies entries that were committed without openraft, because this node is the only voter of a group that is
    /// not open.
    pub(crate) fn apply_loaded(&self, entries: Vec<Entry>) {
        let Some(last) = entries.last().map(|entry| entry.log_id()) else { return };
        let mut state = self.shared.state.lock();
        entries.into_iter().for_each(|entry| drop(state.apply(entry)));
        drop(state);
        self.publish(last);
    }

    /// Applies a command of such a group as a part of its last entry. Returns the snapshot index.
    pub(crate) fn apply_without_entry(&self, command: &Payload) -> Result<Option<u64>, UnknownCommand> {
        let mut state = self.shared.state.lock();
        let Some(last) = state.applied else { return Ok(None) };
        state.machine.apply(last.index, command)?;
        Ok(state.machine.snapshot_index())
    }

    fn publish(&self, last: LogId) {
        let shared = &self.shared;
        debug_assert!(
            shared.log.read_term(last.index).is_none_or(|term| term == codec::term_of(&last)),
            "the applied entry {last} was replaced in the log"
        );
        shared.log.set_applied(last.index);
        shared.applied.send_replace(last.index);
        raise(&shared.applied_term, codec::term_of(&last));
        raise(&shared.snapshot_due, shared.state.lock().machine.snapshot_index().unwrap_or(0));
    }
}

/// Raises a watch; wakes its readers only if the value rises.
fn raise(watch: &watch::Sender<u64>, to: u64) {
    watch.send_if_modified(|value| {
        let rises = to > *value;
        *value = (*value).max(to);
        rises
    });
}

#[cfg(test)]
mod applier_test;
