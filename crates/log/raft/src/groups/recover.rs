//! Continues groups that lost the majority of their voters for good, with this node as the only voter.
//!
//! Each survivor that has a replica may have other entries at the end of its log. The caller chooses the one whose
//! last entry has the highest term and, within that term, the highest index. By Raft's rules its log contains
//! every entry that any survivor knows to be committed. Entries that only the lost nodes had are lost.
//!
//! Holds: a group is continued while it is closed, and at most once for each recovery. Its next term is above every term in
//! which a survivor has entries, so that the followers accept the log of the new leader.

use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::{Bytes, BytesMut};
use openraft::async_runtime::WatchReceiver;
use openraft::entry::RaftEntry;
use openraft::{EntryPayload, StoredMembership};
use thalweg_storage::{Fence, GroupLog, GroupState, NodeLog};
use thalweg_types::{GroupId, NodeId};

use super::RaftGroups;
use crate::adapter::applier::{self, Applier};
use crate::adapter::codec::{self, Entry, Members, SnapshotMeta, Vote, log_id};
use crate::log_io::durable;
use crate::{OpenError, StateMachine, StoredLog};

/// Where a replica's log ends. The greater one is more complete. Of logs that end alike, it is the more reliable one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogEnd {
    /// The term of the last entry.
    pub term: u64,
    /// The index of the last entry.
    pub index: u64,
    /// Whether acknowledged entries may be missing behind it.
    pub fence: Fence,
}

impl Ord for LogEnd {
    fn cmp(&self, other: &LogEnd) -> Ordering {
        let key = |end: &LogEnd| (end.term, end.index, Reverse(end.fence));
        key(self).cmp(&key(other))
    }
}

impl PartialOrd for LogEnd {
    fn partial_cmp(&self, other: &LogEnd) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The terms of a log, to compare its history with that of another replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogHistory {
    /// The newest terms with the index of their first entry that is known, newest first.
    pub terms: Vec<(u64, u64)>,
    /// An index up to which the entries are committed.
    pub committed: u64,
}

/// Empties the logs in which damage has put replaced entries below the checkpoint. It must precede every other use of the
/// logs, because a recovery would count those entries, and lift the fence.
pub(super) fn discard_contradicting_logs(node: &NodeLog) {
    let contradicts =
        |log: &GroupLog| log.state().fence.is_up() && applier::contradicts_checkpoint(log).unwrap_or(false);
    for log in node.known_groups().filter(contradicts) {
        tracing::error!(
            group = %log.id(),
            "the group's checkpoint does not match its log; its peers must send it a snapshot and the log"
        );
        // If this fails, the log is still ending, and is destroyed again before it is used.
        log.destroy(Box::new(drop));
    }
}

impl RaftGroups {
    /// Where the log of each group on this node ends, open or not.
    pub fn log_ends(&self) -> BTreeMap<GroupId, LogEnd> {
        let log = &self.0.node.log;
        let end = |group: GroupId| {
            let state = log.known_group(group)?.state();
            let (index, term) = state.last?;
            Some((group, LogEnd { term, index, fence: state.fence }))
        };
        log.groups().into_iter().filter_map(end).collect()
    }

    /// The history of a group's log, with at most `terms_max` terms. Reads memory only.
    pub fn log_history(&self, id: GroupId, terms_max: usize) -> LogHistory {
        let Some(log) = self.0.node.log.known_group(id) else { return LogHistory::default() };
        let state = log.state();
        let first = state.trimmed.map_or(0, |(index, _)| index);
        let terms = terms(state.last, first, terms_max, |index| log.read_term(index));
        LogHistory { terms, committed: state.applied_hint.unwrap_or(0).min(state.last.map_or(0, |(index, _)| index)) }
    }

    /// The log of a group as it is stored. The group may be open.
    pub fn stored_log(&self, id: GroupId) -> StoredLog {
        StoredLog::new(self.0.node.log.group(id))
    }

    /// The voters at the end of a group's log, committed or not: one set, or two during a change.
    pub async fn last_voters(&self, id: GroupId) -> Result<Vec<BTreeSet<NodeId>>, OpenError> {
        let members = match self.get(id) {
            Some(group) => {
                let metrics = group.replica().core.raft().server_metrics();
                metrics.borrow_watched().membership_config.membership().clone()
            }
            None => applier::last_members(&self.0.node.log.group(id)).await?,
        };
        Ok(members.get_joint_config().iter().map(|voters| voters.iter().copied().map(NodeId).collect()).collect())
    }

    /// The highest term in which any replica of this node has voted or has entries, including deleted replicas.
    pub fn term_max(&self) -> u64 {
        self.0.node.log.known_groups().filter_map(|log| last_term(&log.state()).ok()).max().unwrap_or(0)
    }

    /// Whether [`continue_alone`](Self::continue_alone) has been completed with this term. Repeating it could then undo what
    /// other voters have committed since.
    pub fn has_continued(&self, id: GroupId, term: u64) -> bool {
        let log = self.0.node.log.known_group(id);
        log.is_some_and(|log| last_term(&log.state()).is_ok_and(|last| last > term))
    }

    /// Makes this node the only voter of a group that is not open, in `term` or in the first term after those that it knows.
    /// All entries of its log count as committed when it is opened. The log may be empty. After an error or a crash, the call
    /// can be repeated.
    pub async fn continue_alone(&self, id: GroupId, term: u64) -> io::Result<()> {
        let (log, me) = (self.0.node.log.group(id), self.0.node.id);
        if log.is_ending() {
            durable(|done| log.destroy(done)).await?;
        }
        let state = log.state();
        let known_term = last_term(&state)?;
        let term = if known_term > term { known_term + 1 } else { term };
        save_vote(&log, Vote::new(term, me.0)).await?;
        // openraft expects the first entry of a log to have no term.
        let ids = state.last.map_or(vec![log_id(0, 0), log_id(term, 1)], |(last, _)| vec![log_id(term, last + 1)]);
        let members = only_voter(me)?;
        let entry = |id| codec::to_log_entry(Entry::new(id, EntryPayload::Membership(members.clone())));
        durable(|done| log.append_admitted(ids.into_iter().map(entry).collect(), true, done)).await?;
        self.lift_fence(&log).await?;
        save_vote(&log, Vote::new(term + 1, me.0)).await
    }

    /// Closes a group that will never be opened again, and keeps its entries. They move to the record store, so that they do not
    /// fill the write-ahead log.
    pub async fn set_aside(&self, id: GroupId) {
        self.close(id).await;
        let Some(log) = self.0.node.log.known_group(id) else { return };
        log.state().last.into_iter().for_each(|(last, _)| log.set_applied(last));
    }

    /// Replaces the log of a group that is not open with a snapshot. This node is its only voter.
    pub async fn begin_again(
        &self,
        id: GroupId,
        machine: Box<dyn StateMachine>,
        snapshot: Bytes,
    ) -> Result<(), OpenError> {
        let (log, me) = (self.0.node.log.group(id), self.0.node.id);
        if log.is_ending() {
            durable(|done| log.destroy(done)).await?;
        }
        let state = log.state();
        let term = last_term(&state)? + 1;
        let last = log_id(term, state.last.map_or(0, |(index, _)| index) + 1);
        save_vote(&log, Vote::new(term, me.0)).await?;
        let applier = Applier::open(log.clone(), machine)?;
        let members = StoredMembership::new(Some(last), only_voter(me)?);
        let meta = SnapshotMeta { last_log_id: Some(last), last_membership: members };
        applier.install_snapshot_and_trim(&meta, snapshot).await?;
        Ok(self.lift_fence(&log).await?)
    }

    /// What the other replicas had is lost, so the only voter has nothing to wait for.
    async fn lift_fence(&self, log: &GroupLog) -> io::Result<()> {
        if !log.state().fence.is_up() {
            return Ok(());
        }
        log.lift_fence();
        self.0.node.flush_store().await.map_err(io::Error::other)
    }
}

/// The terms of a log from its end back to the index `first`, with the first index of each. The terms never fall from
/// one entry to the next.
fn terms(
    last: Option<(u64, u64)>,
    first: u64,
    terms_max: usize,
    term_of: impl Fn(u64) -> Option<u64>,
) -> Vec<(u64, u64)> {
    let (mut terms, mut next) = (Vec::new(), last);
    while let Some((index, term)) = next.filter(|_| terms.len() < terms_max) {
        let (mut low, mut high) = (first, index);
        while low < high {
            let middle = low + (high - low) / 2;
            if term_of(middle) == Some(term) { high = middle } else { low = middle + 1 }
        }
        terms.push((term, high));
        next =
            high.checked_sub(1).filter(|before| *before >= first).and_then(|before| Some((before, term_of(before)?)));
    }
    terms
}

/// The highest term in which this replica has voted or has entries.
fn last_term(state: &GroupState) -> io::Result<u64> {
    let vote = state.vote.clone().map(|mut bytes| codec::get_vote(&mut bytes)).transpose().map_err(io::Error::other)?;
    let last = state.last.max(state.trimmed).map_or(0, |(_, term)| term);
    Ok(vote.map_or(0, |vote| vote.leader_id.term).max(last))
}

fn only_voter(me: NodeId) -> io::Result<Members> {
    let nodes = BTreeMap::from([(me.0, ())]);
    Members::new(vec![BTreeSet::from([me.0])], nodes).map_err(io::Error::other)
}

async fn save_vote(log: &GroupLog, vote: Vote) -> io::Result<()> {
    let mut bytes = BytesMut::new();
    codec::put_vote(&mut bytes, &vote);
    durable(|done| log.save_vote(bytes.freeze(), done)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_names_the_first_entry_of_each_term_newest_first() {
        let log = [0, 1, 1, 1, 4, 4, 9];
        let of = |first: u64, terms_max| {
            let term_of = |index: u64| log.get(index as usize).copied().filter(|_| index >= first);
            terms(Some((6, 9)), first, terms_max, term_of)
        };
        assert_eq!(of(1, 64), [(9, 6), (4, 4), (1, 1)]);
        assert_eq!(of(2, 64), [(9, 6), (4, 4), (1, 2)], "the entries before are trimmed");
        assert_eq!(of(1, 2), [(9, 6), (4, 4)]);
        assert_eq!(terms(None, 0, 64, |_| None), []);
    }

    #[test]
    fn of_logs_that_end_alike_the_one_with_the_fewest_doubts_is_the_most_complete() {
        let end = |fence| LogEnd { term: 3, index: 9, fence };
        let mut ends = [Fence::None, Fence::Gap, Fence::InDoubt].map(end);
        ends.sort();
        assert_eq!(ends.map(|end| end.fence), [Fence::Gap, Fence::InDoubt, Fence::None]);
        assert!(LogEnd { term: 3, index: 10, fence: Fence::Gap } > end(Fence::None));
    }
}
