//! Replaces damaged entries with copies from other nodes.
//!
//! Every read of the log checks what it returns, and a damaged entry is repaired here. Any copy of the
//! same index and term will do, committed or not, because two logs that agree on both agree on the entry.
//! So neither a leader nor an open group is needed: a node answers from its log, and two replicas that
//! are closed because of different entries repair each other.
//!
//! ```text
//! reader of records ── one round, else an error ────┐
//! scrub of the disk ── one round, else another time ┤
//! group that opens ─── one round, else stays closed ├─► ask every node in turn ─► write the copy
//! group that runs ──── again and again, fenced ─────┤
//! mover of the log ─── again and again ─────────────┘
//! ```
//! Holds: no election loses an acknowledged entry. The index and term of a damaged entry are known
//! without its bytes, so the log keeps its full length in elections. A replica that has to apply or send
//! a damaged entry neither votes nor campaigns nor leads until it has a copy, or does not need the entry
//! any more. If all other nodes have trimmed the entry, a group that opens skips it and installs the
//! snapshot of a peer. While a replica cannot apply, it accepts no entries either, because they would
//! only fill the node's write-ahead log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_marks::Branch;
use thalweg_storage::{GroupLog, LogEntry, ReadError, StorageError};
use thalweg_types::{Backoff, GroupId, NodeId};
use tokio::sync::watch;

use crate::DamagedEntry;
use crate::adapter::applier::Applier;
use crate::adapter::codec::{self, LogId, Snapshot};
use crate::log_io::{durable, read_entries};
use crate::transport::{Peers, Reply, Request, StreamKind};

/// A peer may take this long to send one entry.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after the first failed rounds, and the longest one after later rounds. A peer that comes up
/// ends the pause.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(15));

/// Counts of a node's repairs since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepairCounts {
    /// Damaged entries that were replaced with an intact copy.
    pub repaired: u64,
    /// Rounds in which no other node had an intact copy.
    pub failed: u64,
    /// Bytes that were read only to find damage.
    pub scrubbed_bytes: u64,
    /// Groups that are closed or fenced because of a damaged entry, or cannot free the write-ahead log,
    /// at present.
    pub waiting: usize,
}

/// The repairs of all groups of a node.
#[derive(Default)]
pub(crate) struct Repairs {
    repaired: AtomicU64,
    failed: AtomicU64,
    scrubbed_bytes: AtomicU64,
    waiting: Mutex<BTreeMap<GroupId, DamagedEntry>>,
    /// How many reads have [failed](super::failing_read) for so long that this was logged.
    pub(super) failing_reads: Mutex<usize>,
}

impl Repairs {
    pub(crate) fn counts(&self) -> RepairCounts {
        RepairCounts {
            repaired: self.repaired.load(Ordering::Relaxed),
            failed: self.failed.load(Ordering::Relaxed),
            scrubbed_bytes: self.scrubbed_bytes.load(Ordering::Relaxed),
            waiting: self.waiting.lock().len(),
        }
    }

    /// Notes how many more bytes were read to find damage.
    pub(crate) fn note_scrubbed(&self, bytes: u64) {
        self.scrubbed_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Groups that wait for an entry.
    pub(crate) fn waiting(&self) -> BTreeMap<GroupId, DamagedEntry> {
        self.waiting.lock().clone()
    }

    /// Called when no damaged entry holds up the group any more, or the group is gone.
    pub(crate) fn clear_waiting(&self, group: GroupId) {
        self.waiting.lock().remove(&group);
    }

    /// Notes which damaged entry holds up a group, and logs an error if that is new.
    fn note_waiting(&self, group: GroupId, damaged: &DamagedEntry) {
        let known = self.waiting.lock().insert(group, damaged.clone());
        if known.as_ref() != Some(damaged) {
            tracing::error!(
                %group,
                index = damaged.index,
                reason = damaged.reason,
                "an entry is damaged on this node, and this replica waits until another node sends a copy: start the \
                 nodes that hold the group's other replicas; if none of them has the entry, restore one of those nodes \
                 from a backup"
            );
        }
    }
}

/// What an entry is needed for. This decides what happens while no other node sends it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// To open the group, which fails without it. Nothing of the group runs yet, so the snapshot of a
    /// peer that has trimmed the entry will do as well.
    Verify,
    /// To open the group, which fails without it.
    Open,
    /// For one read, which fails without it, or to have another intact copy.
    Once,
    /// To send it to a follower.
    Send,
    /// To apply it.
    Apply,
    /// To move it out of the write-ahead log. A replica may vote and lead without that.
    Move,
}

/// How many reads wait for a damaged entry, by their need.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MissingEntries {
    send: u32,
    apply: u32,
    moving: u32,
}

impl MissingEntries {
    /// Whether this replica must not vote or lead.
    pub(crate) fn blocks_leading(self) -> bool {
        self.send + self.apply > 0
    }

    /// Whether this replica can apply nothing.
    pub(crate) fn blocks_applying(self) -> bool {
        self.apply > 0
    }

    fn count_of(&mut self, need: Need) -> &mut u32 {
        match need {
            Need::Apply => &mut self.apply,
            Need::Move => &mut self.moving,
            _ => &mut self.send,
        }
    }
}

/// What a peer sends for a damaged entry.
enum PeerCopy {
    Entry(LogEntry),
    /// The peer has trimmed the entry, and this snapshot covers it.
    Snapshot(Box<Snapshot>),
}

/// Repairs one group's log on this node.
pub(crate) struct Repairer {
    group: GroupId,
    log: GroupLog,
    applier: Applier,
    peers: Arc<Peers>,
    node: Arc<Repairs>,
    initial_members: Vec<NodeId>,
    /// Held during a repair, so that concurrent reads of one damaged entry repair it once.
    repair_lock: tokio::sync::Mutex<()>,
    missing: watch::Sender<MissingEntries>,
    closed: watch::Sender<bool>,
    /// The entry that kept the group from opening. openraft passes on only its text.
    failure: Mutex<Option<DamagedEntry>>,
    unsaved: AtomicBool,
}

impl Repairer {
    pub(crate) fn new(
        log: GroupLog,
        applier: Applier,
        peers: Arc<Peers>,
        node: Arc<Repairs>,
        initial_members: Vec<NodeId>,
    ) -> Arc<Repairer> {
        Arc::new(Repairer {
            group: log.id(),
            log,
            applier,
            peers,
            node,
            initial_members,
            repair_lock: tokio::sync::Mutex::new(()),
            missing: watch::Sender::default(),
            closed: watch::Sender::new(false),
            failure: Mutex::default(),
            unsaved: AtomicBool::new(false),
        })
    }

    /// How many reads of this replica wait for an entry.
    pub(crate) fn missing(&self) -> watch::Receiver<MissingEntries> {
        self.missing.subscribe()
    }

    /// Whether a snapshot was installed in memory and could not be saved. The log in memory then differs
    /// from the one on disk, and must not be used.
    pub(crate) fn is_unsaved(&self) -> bool {
        self.unsaved.load(Ordering::Acquire)
    }

    /// The replicated state of the group.
    pub(crate) fn applier(&self) -> &Applier {
        &self.applier
    }

    /// One past the last applied entry.
    pub(crate) fn applied_end(&self) -> u64 {
        self.applier.applied_end()
    }

    /// Ends all waiting.
    pub(crate) fn close(&self) {
        self.closed.send_replace(true);
    }

    /// Whether the group is being closed.
    pub(crate) fn is_closed(&self) -> bool {
        *self.closed.borrow()
    }

    /// Waits for `pause`, or until the group is being closed. Returns whether it is.
    pub(super) async fn closes_within(&self, pause: Duration) -> bool {
        let mut closed = self.closed.subscribe();
        tokio::time::timeout(pause, closed.wait_for(|closed| *closed)).await.is_ok()
    }

    /// The repairs of all groups of this node.
    pub(super) fn node_repairs(&self) -> Arc<Repairs> {
        self.node.clone()
    }

    /// The damaged entry without which the group cannot open.
    pub(crate) fn failure(&self) -> Option<DamagedEntry> {
        self.failure.lock().clone()
    }

    /// Replaces the entry at `index` with a peer's copy, if its bytes are damaged. For a running group
    /// this goes on until it succeeds or the group is closed.
    pub(crate) async fn repair(&self, index: u64, need: Need) -> Result<(), DamagedEntry> {
        let opens = matches!(need, Need::Verify | Need::Open);
        let mut failures = 0;
        let mut _missing = None;
        loop {
            let mut up = self.peers.up();
            up.mark_unchanged();
            let Err(damaged) = self.fetch_from_peers(index, need).await else { return Ok(()) };
            if opens {
                self.node.note_waiting(self.group, &damaged);
                *self.failure.lock() = Some(damaged.clone());
            }
            if opens || need == Need::Once || self.is_closed() {
                return Err(damaged);
            }
            self.node.note_waiting(self.group, &damaged);
            _missing.get_or_insert_with(|| MissingEntryGuard::new(self, need));
            let mut closed = self.closed.subscribe();
            tokio::select! {
                () = tokio::time::sleep(PAUSES.pause(failures)) => failures += 1,
                _ = up.changed() => {}
                _ = closed.wait_for(|closed| *closed) => return Err(damaged),
            }
        }
    }

    /// Replaces an entry that is damaged in the record store with an intact copy: from memory, or else
    /// from a peer.
    pub(crate) async fn repair_at_rest(&self, index: u64) -> Result<(), DamagedEntry> {
        match self.log.cached(index, index + 1, 1).and_then(|mut copies| copies.pop()) {
            Some(copy) => self.replace(self.peers.node(), copy).await,
            None => self.repair(index, Need::Once).await,
        }
    }

    /// Asks one node after the other for the entry, until one gives it.
    async fn fetch_from_peers(&self, index: u64, need: Need) -> Result<(), DamagedEntry> {
        let _repairing = self.repair_lock.lock().await;
        // An entry that was trimmed or withdrawn meanwhile needs no repair.
        let Some(term) = self.log.read_term(index) else { return Ok(()) };
        let read = read_entries(&self.log, index, index + 1, 1).await;
        if read.err().and_then(|error| damaged_index(&error)) != Some(index) {
            return Ok(());
        }
        let (mut answers, mut snapshots) = (Vec::new(), Vec::new());
        for node in self.nodes_to_ask() {
            match self.fetch(node, index, term, need == Need::Verify).await {
                Ok(PeerCopy::Entry(entry)) => return self.replace(node, entry).await,
                Ok(PeerCopy::Snapshot(snapshot)) => snapshots.push((node, snapshot)),
                Err(why) => answers.push(format!("node {node} {why}")),
            }
        }
        for (node, snapshot) in snapshots {
            match self.install_covering_snapshot(node, index, *snapshot).await {
                Ok(()) => return Ok(()),
                Err(why) => answers.push(format!("the snapshot of node {node}: {why}")),
            }
        }
        self.node.failed.fetch_add(1, Ordering::Relaxed);
        let reason = if answers.is_empty() { "no other node is connected".to_owned() } else { answers.join(", ") };
        Err(DamagedEntry { index, reason })
    }

    /// The nodes to ask: first the group's members, then all others that are up. The damaged entry may be
    /// the one that names the newest members.
    fn nodes_to_ask(&self) -> Vec<NodeId> {
        let members: BTreeSet<NodeId> =
            self.applier.members().into_iter().chain(self.initial_members.clone()).collect();
        let others: Vec<NodeId> = self.peers.up().borrow().difference(&members).copied().collect();
        members.into_iter().filter(|node| *node != self.peers.node()).chain(others).collect()
    }

    /// The snapshot of `node`, if that node has trimmed more of the log than this one.
    pub(crate) async fn fetch_later_snapshot(&self, node: NodeId) -> Option<Box<Snapshot>> {
        let first = self.log.state().trimmed.map_or(1, |(index, _)| index + 1);
        // No entry has this term, so the node sends none.
        match self.fetch(node, first, u64::MAX, true).await.ok()? {
            PeerCopy::Snapshot(snapshot) => Some(snapshot),
            PeerCopy::Entry(_) => None,
        }
    }

    /// Fetches the entry; or a snapshot that covers it, if `or_snapshot`.
    async fn fetch(&self, node: NodeId, index: u64, term: u64, or_snapshot: bool) -> Result<PeerCopy, String> {
        let exchange = async {
            let sent =
                self.peers.send(node, StreamKind::Data, Request::Fetch(self.group, index, term, or_snapshot)).await;
            sent.map_err(|_| "is not connected")?.await.map_err(|_| "is not responding")
        };
        let reply = tokio::time::timeout(FETCH_TIMEOUT, exchange).await.unwrap_or(Err("is not responding"))?;
        match reply {
            Reply::Entry(entry) if (entry.index, entry.term) == (index, term) => {
                let readable = codec::from_log_entry(entry.clone());
                readable.map(|_| PeerCopy::Entry(entry)).map_err(|error| format!("sent an unreadable entry: {error}"))
            }
            Reply::Trimmed(meta, snapshot)
                if or_snapshot && meta.last_log_id.is_some_and(|last| last.index >= index) =>
            {
                Ok(PeerCopy::Snapshot(Box::new(Snapshot { meta, snapshot })))
            }
            Reply::No => Err("does not have it".to_owned()),
            Reply::Refused(why) => Err(why),
            _ => Err("sent an unexpected reply".to_owned()),
        }
    }

    /// Installs the snapshot, and thereby trims everything that it covers.
    async fn install_covering_snapshot(&self, from: NodeId, index: u64, snapshot: Snapshot) -> std::io::Result<()> {
        let group = self.group;
        let last = snapshot.meta.last_log_id.ok_or_else(|| std::io::Error::other("it covers no entry"))?;
        self.truncate_conflicting_entries(&last).await?;
        let taken = self.applier.install_snapshot_and_trim(&snapshot.meta, snapshot.snapshot).await;
        if taken.is_err() && self.log.state().trimmed.is_some_and(|(trimmed, _)| trimmed >= last.index) {
            self.unsaved.store(true, Ordering::Release);
        }
        taken?;
        self.node.repaired.fetch_add(1, Ordering::Relaxed);
        tracing::warn!(
            %group,
            index,
            %from,
            "replaced a damaged entry with a snapshot, because other replicas have trimmed the entry"
        );
        Ok(())
    }

    /// Removes entries that contradict a snapshot. The snapshot ends at a committed entry. If this log
    /// has another entry at that index, neither it nor any later one was committed.
    async fn truncate_conflicting_entries(&self, committed: &LogId) -> std::io::Result<()> {
        match self.log.read_term(committed.index) {
            Some(term) if term != codec::term_of(committed) => {}
            _ => return Ok(()),
        }
        if committed.index < self.log.state().moved_end {
            return Err(std::io::Error::other("it conflicts with entries already applied on this node"));
        }
        durable(|done| self.log.truncate_after(committed.index.saturating_sub(1), done)).await
    }

    async fn replace(&self, from: NodeId, entry: LogEntry) -> Result<(), DamagedEntry> {
        let (index, group) = (entry.index, self.group);
        let written = durable(|done| self.log.repair(entry, done)).await;
        match written.map_err(|error| (is_not_in_log(&error), error)) {
            Ok(()) => {
                self.node.repaired.fetch_add(1, Ordering::Relaxed);
                Branch::EntryRepaired.mark();
                tracing::warn!(%group, index, %from, "a damaged entry was replaced by an intact copy");
                Ok(())
            }
            Err((true, _)) => Ok(()),
            Err((false, error)) => Err(DamagedEntry { index, reason: format!("node {from} has it, but {error}") }),
        }
    }
}

/// Notes that a running group lacks an entry, as long as a read waits for it. A leader must also step
/// aside if the entry is applied here and only has to be sent. A new leader begins to send from the
/// middle of its log. If all other nodes have trimmed the entry there, the leader would never get a copy,
/// and would never send anything.
pub(super) struct MissingEntryGuard<'a> {
    repairer: &'a Repairer,
    need: Need,
}

impl<'a> MissingEntryGuard<'a> {
    pub(super) fn new(repairer: &'a Repairer, need: Need) -> MissingEntryGuard<'a> {
        repairer.missing.send_modify(|missing| *missing.count_of(need) += 1);
        MissingEntryGuard { repairer, need }
    }
}

impl Drop for MissingEntryGuard<'_> {
    fn drop(&mut self) {
        self.repairer.missing.send_modify(|missing| *missing.count_of(self.need) -= 1);
        self.repairer.node.clear_waiting(self.repairer.group);
    }
}

/// The damaged entry that made a read fail.
pub(crate) fn damaged_index(error: &std::io::Error) -> Option<u64> {
    match error.get_ref()?.downcast_ref::<ReadError>()? {
        ReadError::Corrupt { index, .. } => Some(*index),
        _ => None,
    }
}

/// Whether a read failed for a reason that may pass, and not because of the entry.
pub(crate) fn is_transient(error: &std::io::Error) -> bool {
    matches!(error.get_ref().and_then(|source| source.downcast_ref::<ReadError>()), Some(ReadError::Io(_)))
}

/// Whether a copy could not be written because the entry is not in the log any more.
fn is_not_in_log(error: &std::io::Error) -> bool {
    let storage = error.get_ref().and_then(|source| source.downcast_ref::<StorageError>());
    matches!(storage, Some(StorageError::NotRepairable { .. }))
}
