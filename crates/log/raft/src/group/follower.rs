//! How a follower takes the entries of its leader.
//!
//! Holds: a full disk refuses records before they reach openraft, which would stop the group for good.

use std::sync::Arc;

use openraft::EntryPayload;
use openraft::raft::{AppendEntriesRequest, AppendError};
use thalweg_marks::Branch;
use thalweg_storage::{GroupLog, Health, StorageError};

use super::activity::Activity;
use super::apply_lag::ApplyLag;
use super::core::RaftCore;
use super::fencing::ReplicaFence;
use super::leader_contact::LeaderContact;
use super::requests::refused;
use crate::adapter::applier::Applier;
use crate::adapter::codec::{Entry, TypeConfig, term_of};
use crate::recovery::repair::Repairer;
use crate::transport::{AppendResult, Reply};

/// A replica as the follower of a leader.
pub(crate) struct Follower {
    pub(super) core: Arc<RaftCore>,
    pub(super) log: GroupLog,
    pub(super) applier: Applier,
    pub(super) repairer: Arc<Repairer>,
    pub(super) activity: Arc<Activity>,
    pub(super) fence: Arc<ReplicaFence>,
    pub(super) leader: Arc<LeaderContact>,
    pub(super) apply_lag: ApplyLag,
}

impl Follower {
    /// Answers an append; one without entries is a heartbeat. Before its first await, this only hands the
    /// append to openraft's core. So appends reach the core in the order in which these futures are first
    /// polled.
    pub(crate) async fn handle_append(&self, append: AppendEntriesRequest<TypeConfig>) -> Reply {
        if let Err(why) = self.check_append(&append) {
            return Reply::Refused(why);
        }
        if let Err(full) = self.check_room(&append) {
            Branch::FullDiskRefusedEntries.mark();
            return Box::pin(self.refuse_entries(append, full)).await;
        }
        self.append(append).await
    }

    /// Refuses entries for lack of space, but still reports a conflict. A new leader would otherwise never learn where this
    /// log ends, and never send the snapshot that frees it.
    async fn refuse_entries(&self, append: AppendEntriesRequest<TypeConfig>, full: StorageError) -> Reply {
        match self.append(AppendEntriesRequest { entries: Vec::new(), ..append }).await {
            Reply::Append(AppendResult::Matched(_)) => refused(full),
            reply => reply,
        }
    }

    async fn append(&self, append: AppendEntriesRequest<TypeConfig>) -> Reply {
        let leader_term = append.vote.leader_id.term;
        let commit = append.leader_commit;
        let response = match self.core.raft().append_entries(append).await {
            Ok(response) => response,
            Err(error) => return refused(error),
        };
        self.apply_lag.note_applied(self.core.status.borrow().term, self.applier.last_applied());
        // Entries after the matched one may be in the log without being durable, so they must not lift the fence.
        if response.as_ref().is_ok_and(|matched| commit <= *matched) {
            self.fence.observe_commit(leader_term, commit);
        }
        Reply::Append(match response {
            Ok(matched) => AppendResult::Matched(matched),
            Err(AppendError::HigherVote(vote)) => AppendResult::HigherVote(vote),
            Err(AppendError::Conflict { log_id, .. }) => AppendResult::Conflict(log_id),
        })
    }

    /// Whether to accept an append from a leader.
    fn check_append(&self, append: &AppendEntriesRequest<TypeConfig>) -> Result<(), String> {
        if append.vote.leader_id.voted_for == self.core.node.id.0 {
            return Err("the append names its receiver as the leader".to_owned());
        }
        self.leader.note_message(append.vote.leader_id.term);
        self.apply_lag.note_committed(append.vote.leader_id.term, append.leader_commit);
        if append.entries.is_empty() {
            return Ok(());
        }
        self.activity.note_activity();
        if self.repairer.missing().borrow().blocks_applying() {
            return Err("this replica cannot apply entries, because one cannot be read".to_owned());
        }
        let health = self.core.node.health.borrow();
        if let Health::Failed(why) = &*health { Err(format!("storage failed: {why}")) } else { Ok(()) }
    }

    /// A full disk takes entries as long as they fit into its reserve, because the trims that free space follow records that
    /// were already in the leader's log. Beyond the reserve the replica lags, and `groups/space.rs` trims its log.
    fn check_room(&self, append: &AppendEntriesRequest<TypeConfig>) -> Result<(), StorageError> {
        if append.entries.is_empty() || !self.core.node.is_full() {
            return Ok(());
        }
        let is_new = |entry: &Entry| self.log.read_term(entry.log_id.index) != Some(term_of(&entry.log_id));
        match append.entries.iter().any(|entry| self.entry_contains_records(entry) && is_new(entry)) {
            true if self.blocks_trims(append) => self.log.may_unblock(),
            true => self.log.may_follow(),
            false => self.log.admits(&[]),
        }
    }

    /// Whether the group can commit nothing without these entries. They are few, because they are not committed yet, and the
    /// leader accepts no further records.
    fn blocks_trims(&self, append: &AppendEntriesRequest<TypeConfig>) -> bool {
        append.entries.last().map(|entry| entry.log_id) > append.leader_commit && self.core.is_blocked_by_full_disks()
    }

    /// Committed entries that are not applied here yet; `None` if no leader of `term` has reported any.
    pub(super) fn entries_behind(&self, term: u64) -> Option<u64> {
        self.apply_lag.entries(term, self.applier.last_applied())
    }

    fn entry_contains_records(&self, entry: &Entry) -> bool {
        matches!(&entry.payload, EntryPayload::Normal(command) if self.core.contains_records(command))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use openraft::entry::RaftEntry;
    use thalweg_storage::{Driver, MemoryStore, NodeLog, Options};
    use thalweg_types::GroupId;
    use thalweg_wal::SimDisk;

    use super::*;
    use crate::adapter::codec::{Vote, log_id};
    use crate::read::read_index::heartbeat;
    use crate::testing::first_member_of;
    use crate::{Group, RaftGroups};

    const SETTLED: Duration = Duration::from_secs(1);

    async fn fenced_member() -> (RaftGroups, Group) {
        let store = Arc::new(MemoryStore::new());
        let log = NodeLog::open(Options::new("wal"), Arc::new(SimDisk::new(1)), store, Driver::Manual).unwrap().0;
        log.group(GroupId(1)).destroy(Box::new(|_| {}));
        log.run_writer_once();
        first_member_of(log).await
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_reply_that_covers_the_commit_index_lifts_the_fence() {
        let (_groups, group) = fenced_member().await;
        let follower = &group.replica().follower;
        let vote = Vote::new_committed(1, 2);
        let entries = (0..=2).map(|index| Entry::new_blank(log_id(1, index))).collect();
        follower.handle_append(AppendEntriesRequest { entries, ..heartbeat(vote, None) }).await;

        let covering = heartbeat(vote, Some(log_id(1, 2)));
        follower.handle_append(AppendEntriesRequest { prev_log_id: Some(log_id(1, 1)), ..covering.clone() }).await;
        tokio::time::sleep(SETTLED).await;
        assert!(follower.fence.is_fenced());
        follower.handle_append(covering).await;
        tokio::time::sleep(SETTLED).await;
        assert!(!follower.fence.is_fenced());
    }

    #[tokio::test(start_paused = true)]
    async fn a_closed_replica_leaves_the_fence_of_its_log_in_place() {
        let (groups, group) = fenced_member().await;
        let fences = groups.fences();
        groups.close(group.id()).await;
        group.replica().fence.persist_lift().await;
        assert_eq!(groups.fences(), fences);
    }
}
