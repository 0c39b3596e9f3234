//! One Raft group on this node.
//!
//! [`Group`] is the handle that other crates use. Read on in this order: [`replica`] has the state of the
//! group's replica on this node, [`core`] its openraft, [`activity`] whether the group is awake,
//! [`leader_contact`] and [`majority_contact`] what the replica knows of its leader and its majority,
//! [`proposer`] which commands it accepts, [`follower`] which entries, [`fencing`] when it may not vote or lead,
//! [`requests`] how it answers other nodes, [`tasks`] what runs beside it, and [`membership`] how its
//! voters change.

pub(crate) mod activity;
mod apply_lag;
pub(crate) mod core;
pub(crate) mod fencing;
pub(crate) mod follower;
pub(crate) mod leader_contact;
pub(crate) mod majority_contact;
pub(crate) mod membership;
pub(crate) mod propose;
pub(crate) mod proposer;
pub(crate) mod replica;
pub(crate) mod requests;
pub(crate) mod status;
pub(crate) mod tasks;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::FutureExt;
use thalweg_storage::GroupLog;
use thalweg_types::{GroupId, NodeId};
use tokio::sync::watch;

use crate::read::{self, Page, ReadBarrierError, ReadError, read_index};
use crate::recovery::repair::Need;
use crate::timing::{FIRST_CONTACT_TIMEOUT, READ_DELAY_MAX};
use crate::{DamagedEntry, Payload, Proposal, ProposeError};
use membership::MembershipError;
use replica::GroupReplica;
use status::GroupStatus;

/// A group that is open on this node. Cheap to clone.
#[derive(Clone)]
pub struct Group(Arc<GroupReplica>);

impl Group {
    pub(crate) fn new(replica: Arc<GroupReplica>) -> Group {
        Group(replica)
    }

    pub(crate) fn replica(&self) -> &Arc<GroupReplica> {
        &self.0
    }

    /// The group's id.
    pub fn id(&self) -> GroupId {
        self.0.core.id
    }

    /// What this replica knows of the group; changes with leader, term and membership.
    pub fn status(&self) -> watch::Receiver<GroupStatus> {
        self.0.core.status.subscribe()
    }

    /// Index of the last applied entry; moves after every apply.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.0.applier.applied()
    }

    /// How many committed entries are not applied here yet, as far as the leader has reported. `None` if
    /// this replica cannot know: it is fenced, it knows no live leader, that leader's node does not reach
    /// this one or has sent nothing since it was down, or it leads without a majority, so that there may be another leader.
    pub fn entries_behind(&self) -> Option<u64> {
        let replica = &self.0;
        let status = replica.core.status.borrow();
        let leads = (status.leading && replica.majority.is_confirmed(&status.voters)).then_some(0);
        let is_heard =
            |leader: &NodeId| replica.core.node.peers.reaches_this_node(*leader) && !replica.leader.was_down();
        let leader = status.leader.filter(|leader| is_heard(leader) && !status.fenced);
        leads.or_else(|| leader.and_then(|_| replica.follower.entries_behind(status.term)))
    }

    /// Whether this replica may serve readers in place of its leader: it is in contact with the leader, has caught up,
    /// applies commits promptly, and its node serves readers as well. The delay is measured between calls, so a reader has to call this regularly.
    pub fn is_current(&self) -> bool {
        let delay = self.0.follower.apply_lag.measure_delay(self.0.applier.last_applied());
        let leader = self.0.core.status.borrow().leader;
        self.entries_behind().is_some()
            && !self.is_catching_up()
            && delay <= READ_DELAY_MAX
            && !leader.is_some_and(|leader| self.is_less_fit_than(leader))
    }

    /// Whether this replica votes, but has not caught up with its leader since it was opened.
    pub fn is_catching_up(&self) -> bool {
        let replica = &self.0;
        let status = replica.core.status.borrow();
        status.voters.contains(&replica.core.node.id)
            && !status.leading
            && replica.follower.apply_lag.is_catching_up(
                status.term,
                replica.applier.last_applied(),
                FIRST_CONTACT_TIMEOUT,
            )
    }

    /// The group's log on this node. Only entries up to [`applied`](Self::applied) are committed.
    pub fn log(&self) -> &GroupLog {
        &self.0.log
    }

    /// Queues a command. Commands enter the log in the order of these calls; the [`Proposal`] yields the
    /// outcome.
    pub async fn propose(&self, payload: Payload) -> Result<Proposal, ProposeError> {
        self.0.proposer.queue(payload, None).await
    }

    /// As [`Self::propose`], but only if this replica leads in `term` when the command's turn comes.
    pub async fn propose_in(&self, term: u64, payload: Payload) -> Result<Proposal, ProposeError> {
        self.0.proposer.queue(payload, Some(term)).await
    }

    /// Waits until this replica has applied an entry of a later term than `term`. Everything that was proposed
    /// in `term` and ever is committed is applied here by then.
    pub async fn wait_for_later_term(&self, term: u64) {
        // The sender is a part of this replica, so it outlives the wait.
        _ = self.0.applier.applied_term().wait_for(|applied| *applied > term).await;
    }

    /// Waits until this replica has applied everything that was acknowledged before the call.
    pub async fn read_barrier(&self) -> Result<u64, ReadBarrierError> {
        let replica = &self.0;
        if replica.fence.is_fenced() {
            return Err(ReadBarrierError("this replica is fenced".to_owned()));
        }
        replica.activity.wake();
        read_index::wait_until_applied(&replica.majority, &replica.applier).await
    }

    /// Committed commands from index `from`, at most `max_bytes` but at least one if there is any.
    pub async fn read(&self, from: u64, max_bytes: usize) -> Result<Page, ReadError> {
        let applied = *self.applied().borrow();
        let hanging = || Err(ReadError::Io(std::io::Error::other("reads from this node's disk hang")));
        self.unless_reads_hang(from, read::read(&self.0.log, from, applied, max_bytes)).await.unwrap_or_else(hanging)
    }

    /// The committed commands at the first of these rising indexes, until they reach `max_bytes`. The result ends before
    /// an index whose command cannot be read; [`Self::read`] reports the reason.
    pub async fn read_at(&self, indexes: &[u64], max_bytes: usize) -> Vec<read::CommittedEntry> {
        let applied = *self.applied().borrow();
        let reading = read::read_at(&self.0.log, indexes, applied, max_bytes);
        self.unless_reads_hang(indexes.first().copied().unwrap_or(0), reading).await.unwrap_or_default()
    }

    /// Gives up a read that begins at `from` if reads from the disk hang, and its client can ask another replica. No
    /// further such read begins then, because each would block a thread.
    async fn unless_reads_hang<T>(&self, from: u64, reading: impl Future<Output = T>) -> Option<T> {
        let reads_hang = &self.0.core.node.fitness.reads_hang;
        if *reads_hang.borrow() {
            let needs_no_disk = from > self.0.applier.last_applied() || self.0.log.cached(from, from + 1, 1).is_some();
            return if needs_no_disk || !self.has_other_reader() { Some(reading.await) } else { None };
        }
        let gives_up = async {
            let hangs = reads_hang.subscribe().wait_for(|hangs| *hangs).await.is_ok();
            hangs && self.has_other_reader()
        };
        tokio::select! {
            biased;
            read = reading => Some(read),
            true = gives_up => None,
        }
    }

    /// Makes `voters` the group's voters. New ones catch up as learners first, then one joint change
    /// replaces the voters, and at last the old ones are removed. Works only on the leader and as long as
    /// its term lasts. The call can be repeated.
    pub async fn change_voters(&self, voters: BTreeSet<NodeId>) -> Result<(), MembershipError> {
        let term = self.status().borrow().term;
        self.change_voters_in(term, voters).await
    }

    /// As [`Self::change_voters`], but only if this replica leads in `term`. In any other term the
    /// caller's decision may be outdated, even if this replica leads again.
    pub async fn change_voters_in(&self, term: u64, voters: BTreeSet<NodeId>) -> Result<(), MembershipError> {
        self.0.activity.wake();
        // A leader that slept has no leader lease, and openraft refuses the change without one.
        self.0.core.confirm_leadership().await.map_err(|error| MembershipError::Refused(error.to_string()))?;
        membership::change_voters(&self.0.core, term, voters).boxed().await
    }

    /// Hands leadership to `to`. If `to` does not take over, the other voters are asked as well. Works
    /// only on the leader. Returns when another replica leads. Fails without any effect if `to` cannot be
    /// reached or has not caught up.
    pub async fn transfer_leader(&self, to: NodeId) -> Result<(), MembershipError> {
        self.0.activity.wake();
        self.0.hand_over.hand_over(to).boxed().await
    }

    /// Marks a group that no writer waits for. Its elections and handovers follow those of the other groups.
    pub fn set_background(&self, is_background: bool) {
        self.0.core.is_background.store(is_background, Ordering::Relaxed);
    }

    /// Whether the group is marked so.
    pub fn is_background(&self) -> bool {
        self.0.core.is_background.load(Ordering::Relaxed)
    }

    /// Hands leadership to the first of the [successors](Self::successors) that takes it, and returns that node.
    pub async fn hand_over(&self) -> Option<NodeId> {
        for to in self.successors() {
            match self.transfer_leader(to).await {
                Ok(()) => return Some(to),
                Err(error) => tracing::debug!(group = %self.id(), %to, %error, "cannot hand over leadership"),
            }
        }
        None
    }

    /// Replaces an entry whose bytes are damaged here with the copy of another node. Asks every node
    /// once. Does nothing if the entry is intact.
    pub async fn repair(&self, index: u64) -> Result<(), DamagedEntry> {
        self.0.repairer.repair(index, Need::Once).await
    }
}
