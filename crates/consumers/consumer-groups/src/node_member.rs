//! A node as a member of a group whose records the nodes handle by themselves: see [`Job`].
//!
//! ```text
//!   report, each second ──► adviser: which shards? ──► claim ──► held
//!   the job ── save(done, note) ──► the shard's log
//! ```
//! The node reads the records itself, and only when it needs them, so that a job whose records wait costs no memory.
//!
//! Holds: what is saved counts only while the node owns the shard. The note of a shard outlives its owner, so that the next
//! one can complete what was begun.

mod closed_counts;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use parking_lot::Mutex;
use thalweg_catalog::{Job, Stream};
use thalweg_client::{CallError, Position};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::readers::reader_counts;
use thalweg_proto::v1::{AdvanceCursorRequest, AdviseRequest, Cursor, CursorNote, DescribeCursorRequest, MemberState};
use thalweg_types::{ReaderCounts, ReaderError, SequenceNumber, ShardId, StreamName, UnixMillis};
use tokio::sync::{Notify, OwnedSemaphorePermit};
use tokio::task::JoinSet;

use crate::claim::claim;
use crate::context::{ConsumerGroupImage, Context, Parts};
use crate::members::HOLD;
use crate::save::retry_for;

/// Shards that are claimed or measured at the same time.
const CALLS_MAX: usize = 32;
/// How often a node that is leaving reports the shards that it has not released yet.
const LEAVE_REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// Replaces an error message that would otherwise be written to a disk unencrypted.
const MESSAGE_WITHHELD: &str = "the message is not stored, because it may quote a record of an encrypted stream";

/// A shard in the hands of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldShard {
    /// Up to where all records are done; `None` if none is.
    pub done: Option<SequenceNumber>,
    /// What this node or the one before it is about to do.
    pub note: Bytes,
    /// Identifies the destination that received the record at `done`; 0 if unknown.
    pub destination: u64,
    /// How much of `done` is replicated.
    saved: Option<SequenceNumber>,
    token: u64,
    /// The number of the newest note, or of the one that is being saved.
    note_number: u64,
    /// Whether another node should have it.
    is_unwanted: bool,
    /// Whether its release has begun. It then stays unwanted, whatever the adviser says.
    is_releasing: bool,
    /// The totals of the job in this shard, with those that are not saved yet.
    counts: ReaderCounts,
}

/// The records of a shard that are not done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WaitingRecords {
    /// About how many bytes they have.
    pub bytes: u64,
    /// When the oldest of them arrived; `None` if there is none.
    pub oldest: Option<UnixMillis>,
}

/// What a job has done with a shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Up to where all records are done.
    pub done: Option<SequenceNumber>,
    /// The new note.
    pub note: Bytes,
    /// The new [`HeldShard::destination`]; `None` keeps it.
    pub destination: Option<u64>,
    /// Whether the shard is closed, and `done` is its last record.
    pub is_finished: bool,
}

/// Why a node does not work on a shard or a job any more.
#[derive(Clone, Debug, thiserror::Error)]
pub enum MemberError {
    /// The job was moved, paused or deleted, or another process works under this node's name.
    #[error("the job has changed: {0}")]
    Over(String),
    /// Another node has the shard, or the call failed.
    #[error("{0}")]
    Shard(CallError),
    /// This node does not hold the shard.
    #[error("this node has lost its lease on {0}")]
    Lost(ShardId),
}

struct State {
    image: ConsumerGroupImage,
    held: BTreeMap<ShardId, HeldShard>,
    finished: BTreeSet<ShardId>,
    problem: String,
    /// The newest problem, until the next save of any shard takes it along.
    unsaved_error: Option<ReaderError>,
}

/// A node that works on a job. It has to [report](NodeMember::report) each second.
pub struct NodeMember {
    context: Arc<Context>,
    name: String,
    call: (u64, u64),
    state: Mutex<State>,
    /// The node waits for it before it stops.
    _open: OwnedSemaphorePermit,
}

impl NodeMember {
    /// Joins the group of a job.
    pub fn join(parts: &Parts, stream: &StreamName, group: &str, name: &str) -> Result<NodeMember, WireError> {
        let context = Context::new(parts.clone());
        let image = context.find(stream, group)?;
        let stops = || WireError::new(Reason::Unavailable, "the node is stopping");
        let open = context.parts.worker_calls.begin().ok_or_else(stops)?;
        let call = (context.parts.node.clock.now().0, context.next_call());
        let (held, finished, problem) = Default::default();
        let state = Mutex::new(State { image, held, finished, problem, unsaved_error: None });
        Ok(NodeMember { context, name: name.to_owned(), call, state, _open: open })
    }

    /// Resolves when the node is about to stop.
    pub async fn ending(&self) {
        let mut ending = self.context.parts.worker_calls.ending();
        let _ = ending.wait_for(|ending| *ending).await;
    }

    /// The stream and the job as the catalog has them.
    pub fn image(&self) -> (Arc<Stream>, Option<Arc<Job>>) {
        let state = self.state.lock();
        (state.image.stream.clone(), state.image.group.job.clone())
    }

    /// The group of the job, in the generation that this member works in.
    pub fn group(&self) -> thalweg_catalog::ConsumerGroup {
        self.state.lock().image.group.clone()
    }

    /// The last records that are done in the nearest ancestors of these shards that have any, with their destinations.
    pub async fn done_before(&self, mut shards: Vec<ShardId>) -> Result<Vec<(SequenceNumber, u64)>, MemberError> {
        let image = self.state.lock().image.clone();
        let mut asked = BTreeSet::new();
        let mut found = Vec::new();
        while let Some(shard) = shards.pop() {
            for parent in image.stream.visible_shard(shard).map(|shard| shard.parents.clone()).unwrap_or_default() {
                if image.stream.visible_shard(parent).is_none() || !asked.insert(parent) {
                    continue;
                }
                let described = self.context.cursors(&image.stream.name).describe(image.cursor_request(parent)).await;
                let cursor = described.map_err(MemberError::Shard)?.cursor.unwrap_or_default();
                match cursor.done.parse().ok() {
                    Some(done) => found.push((done, cursor.note.unwrap_or_default().destination)),
                    None => shards.push(parent),
                }
            }
        }
        Ok(found)
    }

    /// The name of the job.
    pub fn job_name(&self) -> String {
        self.state.lock().image.group.job_name().unwrap_or_default().to_owned()
    }

    /// Where reading continues in a shard.
    pub fn position(&self, held: &HeldShard) -> Position {
        self.state.lock().image.position_after(held.done)
    }

    /// What keeps the node from its work, for operators; empty if nothing does.
    pub fn set_problem(&self, problem: String) {
        let mut state = self.state.lock();
        if !problem.is_empty() {
            state.unsaved_error = Some(ReaderError::new(&problem, self.context.parts.node.clock.now()));
        }
        state.problem = problem;
    }

    /// What the node's log may show of a problem.
    pub fn loggable<'a>(&self, problem: &'a str) -> &'a str {
        if self.state.lock().image.stream.encryption.is_used() { MESSAGE_WITHHELD } else { problem }
    }

    /// Adds to the counts of the job, which are saved with the next position of this shard. `more` gets the present time.
    pub fn count(&self, shard: ShardId, held: &HeldShard, more: impl FnOnce(UnixMillis) -> ReaderCounts) {
        let more = more(self.context.parts.node.clock.now());
        if let Some(known) = self.state.lock().held.get_mut(&shard).filter(|known| known.is_same_claim(held)) {
            known.counts.add(&more);
        }
    }

    /// The shards that this node has.
    pub fn held(&self) -> BTreeMap<ShardId, HeldShard> {
        self.state.lock().held.clone()
    }

    /// Tells the adviser that the node works, and takes the shards that it should have.
    pub async fn report(&self) -> Result<(), MemberError> {
        self.follow_catalog()?;
        let Some(request) = self.request(MemberState::Working) else { return Ok(()) };
        let image = self.state.lock().image.clone();
        let advice = match self.context.cursors(&image.stream.name).advise(request).await {
            Ok(advice) if advice.replaced => {
                return Err(MemberError::Over(format!("another process has joined as `{}`", self.name)));
            }
            Ok(advice) => advice,
            Err(error) => {
                tracing::debug!(group = image.group.name, %error, "cannot get the shard assignment");
                return Ok(());
            }
        };
        let wanted: BTreeSet<ShardId> = advice.shards.into_iter().map(ShardId).collect();
        let new: Vec<ShardId> = {
            let mut state = self.state.lock();
            state
                .held
                .iter_mut()
                .for_each(|(shard, held)| held.is_unwanted = held.is_releasing || !wanted.contains(shard));
            let is_new = |shard: &&ShardId| !state.held.contains_key(shard) && !state.finished.contains(shard);
            wanted.iter().filter(is_new).copied().collect()
        };
        let claims = new.into_iter().map(|shard| self.take(shard, advice.only_free));
        futures::stream::iter(claims).buffer_unordered(CALLS_MAX).for_each(|_| std::future::ready(())).await;
        Ok(())
    }

    /// Makes this node the owner of a shard, even if another one has it. Returns whether the shard has anything to do.
    pub async fn take(&self, shard: ShardId, only_free: bool) -> Result<bool, MemberError> {
        let image = self.state.lock().image.clone();
        let claimed = claim(&self.context, &image, shard, &self.name, only_free).await.map_err(MemberError::Shard)?;
        let Some(cursor) = claimed else { return Ok(false) };
        let mut state = self.state.lock();
        if cursor.finished {
            state.finished.insert(shard);
            return Ok(false);
        }
        state.held.insert(shard, HeldShard::of(&cursor));
        Ok(true)
    }

    /// Saves how far the job is in a shard. Returns when a majority has it. `held` is the shard as it was when the work began:
    /// if it has had another owner since, nothing is saved.
    pub async fn save(&self, shard: ShardId, held: &HeldShard, progress: Progress) -> Result<(), MemberError> {
        self.advance(shard, held, progress, false).await
    }

    /// Notes a position without saving it. It is saved at the latest when the shard is given back.
    pub fn note_done(&self, shard: ShardId, held: &HeldShard, done: SequenceNumber) {
        let mut state = self.state.lock();
        if let Some(known) = state.held.get_mut(&shard).filter(|known| known.is_same_claim(held)) {
            known.done = known.done.max(Some(done));
        }
    }

    /// Gives the shards back that other nodes should have.
    pub async fn give_back(&self) {
        let unwanted = self.held().into_iter().filter(|(_, held)| held.is_unwanted).collect();
        self.release(unwanted).await;
    }

    /// The same in a task of `releases`, so that a shard without a leader does not block the caller. It keeps the shards on
    /// which the node still works.
    pub fn spawn_give_back(self: &Arc<Self>, releases: &mut JoinSet<()>, is_busy: impl Fn(&ShardId) -> bool) {
        while releases.try_join_next().is_some() {}
        let mut unwanted = Vec::new();
        let mut state = self.state.lock();
        for (shard, held) in &mut state.held {
            if held.is_unwanted && !held.is_releasing && !is_busy(shard) {
                held.is_releasing = true;
                unwanted.push((*shard, held.clone()));
            }
        }
        drop(state);
        if !unwanted.is_empty() {
            let member = self.clone();
            releases.spawn(async move { member.release(unwanted).await });
        }
    }

    /// Gives all shards back, so that other nodes get them at once.
    pub async fn leave(&self) {
        // The positions of a job that was moved or deleted are void.
        if self.follow_catalog().is_err() {
            return;
        }
        let held = self.held().into_iter().collect();
        let released = Notify::new();
        let release = async {
            self.release(held).await;
            released.notify_one();
        };
        // The adviser reassigns the released shards while one without a leader is still being retried.
        let report = async {
            while tokio::time::timeout(LEAVE_REPORT_INTERVAL, released.notified()).await.is_err() {
                self.report_left().await;
            }
        };
        tokio::join!(release, report);
        self.report_left().await;
    }

    async fn report_left(&self) {
        if let Some(request) = self.request(MemberState::Left) {
            let cursors = self.context.cursors(&self.image().0.name);
            let _ = cursors.advise(request).await;
        }
    }

    async fn release(&self, shards: Vec<(ShardId, HeldShard)>) {
        let releases = shards.into_iter().map(|(shard, held)| async move {
            let progress = Progress { done: held.done, note: held.note.clone(), ..Progress::default() };
            let released = self.advance(shard, &held, progress, true).await;
            if let Err(error) = released {
                tracing::debug!(%shard, %error, "cannot release a shard");
            }
            let mut state = self.state.lock();
            if state.held.get(&shard).is_some_and(|known| known.is_same_claim(&held)) {
                state.held.remove(&shard);
            }
        });
        futures::stream::iter(releases).buffer_unordered(CALLS_MAX).for_each(std::future::ready).await;
    }

    async fn advance(
        &self,
        shard: ShardId,
        held: &HeldShard,
        progress: Progress,
        release: bool,
    ) -> Result<(), MemberError> {
        let Progress { done, note, destination, is_finished } = progress;
        let destination = destination.unwrap_or(held.destination);
        let (request, stream, timeout) = {
            let mut state = self.state.lock();
            let state = &mut *state;
            let present = state.held.get_mut(&shard).filter(|present| present.token == held.token);
            let present = present.ok_or(MemberError::Lost(shard))?;
            present.note_number += 1;
            let number = present.note_number;
            present.counts.error = present.counts.error.take().max(state.unsaved_error.take());
            if state.image.stream.encryption.is_used()
                && let Some(error) = &mut present.counts.error
            {
                *error = ReaderError::new(MESSAGE_WITHHELD, error.at());
            }
            let request = AdvanceCursorRequest {
                shard: Some(state.image.shard_ref(shard)),
                group: Some(state.image.group_ref_in(shard)),
                token: held.token,
                done: done.map(|done| done.to_string()).unwrap_or_default(),
                release,
                finish: is_finished,
                // The note of a shard that is given back is for its next owner.
                note: (!release).then(|| CursorNote { number, text: note.clone(), destination }),
                counts: Some((&present.counts).into()),
            };
            // A failed save drops the shard, and with it a position that only this node knows.
            let timeout = if present.done > present.saved { HOLD } else { Duration::ZERO };
            (request, state.image.stream.name.clone(), timeout)
        };
        let token = request.token;
        let advanced = retry_for(timeout, || self.context.save(&stream, request.clone())).await;
        let mut state = self.state.lock();
        let is_same = |held: &HeldShard| held.token == token;
        match advanced {
            Ok(_) if is_finished => {
                state.held.remove(&shard);
                state.finished.insert(shard);
            }
            Ok(_) => {
                if let Some(held) = state.held.get_mut(&shard).filter(|held| is_same(held)) {
                    (held.done, held.note) = (done.max(held.done), note);
                    held.saved = done.max(held.saved);
                    held.destination = destination;
                }
            }
            Err(error) => {
                // Whether it was saved is unknown. The next claim tells.
                if state.held.get(&shard).is_some_and(is_same) {
                    state.held.remove(&shard);
                }
                return Err(MemberError::Shard(error));
            }
        }
        Ok(())
    }

    /// What waits in these shards. Those whose leader does not answer are missing.
    pub async fn waiting(&self, shards: Vec<ShardId>) -> BTreeMap<ShardId, WaitingRecords> {
        let image = self.state.lock().image.clone();
        let start_ms = image.group.since.map_or(0, |time| time.0);
        let (context, image) = (&self.context, &image);
        let asked = shards.into_iter().map(|shard| async move {
            let request =
                DescribeCursorRequest { with_lag: true, without_count: true, start_ms, ..image.cursor_request(shard) };
            let lag = context.cursors(&image.stream.name).describe(request).await.ok()?.lag?;
            let oldest = (lag.oldest_arrived_ms > 0).then_some(UnixMillis(lag.oldest_arrived_ms));
            Some((shard, WaitingRecords { bytes: lag.bytes, oldest }))
        });
        futures::stream::iter(asked).buffer_unordered(CALLS_MAX).filter_map(std::future::ready).collect().await
    }

    fn request(&self, member_state: MemberState) -> Option<AdviseRequest> {
        let state = self.state.lock();
        let (call_began_ms, call_id) = self.call;
        Some(AdviseRequest {
            adviser_shard: Some(state.image.shard_ref(state.image.adviser_shard()?)),
            group: Some(state.image.group_ref()),
            member: self.name.clone(),
            call_began_ms,
            call_id,
            max_shards: 0,
            held_shards: state.held.keys().map(|shard| shard.0).collect(),
            finished_shards: state.finished.iter().map(|shard| shard.0).collect(),
            state: member_state.into(),
            oldest_unacked_ms: 0,
            stalled_ms: None,
            waits: None,
            address: self.context.parts.address.clone(),
            one_process: false,
            revision: state.image.revision,
            problem: state.problem.clone(),
        })
    }

    /// Notices that the job was moved, changed or deleted.
    pub fn follow_catalog(&self) -> Result<(), MemberError> {
        let mut state = self.state.lock();
        let (name, group) = (state.image.stream.name.clone(), state.image.group.name.clone());
        let newest = self.context.find(&name, &group).map_err(|error| MemberError::Over(error.message))?;
        if newest.stream.id != state.image.stream.id || newest.group.generation != state.image.group.generation {
            return Err(MemberError::Over("it was moved to another position".to_owned()));
        }
        let has_moved = |image: &ConsumerGroupImage, shard: &ShardId| {
            newest.group.generation_in(*shard) != image.group.generation_in(*shard)
        };
        let State { image, held, finished, .. } = &mut *state;
        held.retain(|shard, _| !has_moved(image, shard));
        finished.retain(|shard| !has_moved(image, shard));
        state.image = newest;
        Ok(())
    }
}

impl HeldShard {
    /// Whether the shard has had no other owner between the two.
    pub fn is_same_claim(&self, other: &HeldShard) -> bool {
        self.token == other.token
    }

    /// Whether [`NodeMember::give_back`] would give it to another node.
    pub fn is_unwanted(&self) -> bool {
        self.is_unwanted
    }

    fn of(cursor: &Cursor) -> HeldShard {
        let CursorNote { number: note_number, text: note, destination } = cursor.note.clone().unwrap_or_default();
        let counts = reader_counts(cursor.counts.as_ref());
        let done = cursor.done.parse().ok();
        HeldShard {
            done,
            saved: done,
            note,
            destination,
            token: cursor.token,
            note_number,
            is_unwanted: false,
            is_releasing: false,
            counts,
        }
    }
}
