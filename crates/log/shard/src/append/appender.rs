//! The ordered queue into a shard. One by one and under one lock, batches are checked, stamped,
//! encrypted and proposed.

mod encryption;
mod predecessor;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_catalog::ReplicaSpec;
use thalweg_marks::{Branch, Point};
use thalweg_memory::{Purpose, Reservation, Share};
use thalweg_quotas::{Flow, Meter};
use thalweg_raft::{Group, GroupStatus};
use thalweg_types::calls::BatchCalls;
use thalweg_types::{BatchError, BatchOffsets, NodeId, RecordBatch, Run, UnixMillis};
use tokio::sync::{MutexGuard, Notify, OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::Instant;

use super::in_flight::{BatchDecision, InFlight};
use super::leader_hint::LeaderHint;
use super::pending_append::{NOT_ALL_NEW, PendingAppend, SubmittedAppend, to_append_error, to_append_result};
use super::sealed_answer::{SealedAnswer, leading_term};
use super::{AppendError, Appended, admit};
use crate::calls::CallCheck;
use crate::command::{EntryFacts, MergedBatches, ProducerTag, ShardCommand};
use crate::node::NodeLimits;
use crate::replica::heavy_keys::HeavyKeys;
use crate::replica::machine::SharedState;
use crate::replica::spec::ReplicaRules;
use crate::replica::traffic::WriteCounters;
use crate::state::ApplyOutcome;
use crate::topic::stamp::Tally;
use encryption::WriteKey;

/// How long any append may wait.
pub(crate) const APPEND_TIMEOUT_MAX: Duration = Duration::from_secs(60);
/// About how much encryption adds to a batch. Size limits count stored bytes, and this matters for small batches.
const ENVELOPE_BYTES: usize = 128;

/// The share of a batch in the bounds for bytes in flight; returned on drop.
pub(super) struct InFlightPermits {
    /// Held, not read.
    _of_shard: OwnedSemaphorePermit,
    of_node: Option<Reservation>,
}

impl InFlightPermits {
    /// Returns the share of the node's bound, which its other shards may then use.
    pub(super) fn release_node(&mut self) {
        drop(self.of_node.take());
    }
}

/// A batch that the shard has room for.
struct Admitted {
    batch: RecordBatch,
    /// Set in a topic.
    tally: Option<Tally>,
    calls: BatchCalls,
    permits: InFlightPermits,
}

/// Takes batches into one shard. Locks are taken in the order `order`, `in_flight`, `state`.
pub(crate) struct Appender {
    node_id: NodeId,
    group: Group,
    status: watch::Receiver<GroupStatus>,
    spec: watch::Receiver<Arc<ReplicaSpec>>,
    state: Arc<SharedState>,
    node: Arc<NodeLimits>,
    bytes: Arc<Semaphore>,
    /// The stream's view of the node's share. A batch has no single caller, because fronts merge their requests.
    memory: Share,
    order: tokio::sync::Mutex<()>,
    in_flight: Arc<Mutex<InFlight>>,
    /// Notified when `in_flight` receives a batch.
    proposed: Notify,
    written: Arc<WriteCounters>,
    written_to_stream: Arc<WriteCounters>,
    /// Only while this replica leads a shard that is written to.
    heavy_keys: Mutex<Option<Box<HeavyKeys>>>,
    leader_hint: Arc<LeaderHint>,
}

/// The turn of one batch in the queue, including the wait for it. The turn may end before the batch is
/// proposed or settled, for example because the caller was cancelled. Then no later batch of the same
/// producer may overtake this one.
struct QueueTurn<'a> {
    appender: &'a Appender,
    unsettled: Option<ProducerTag>,
    /// Held, not read. Dropped last, because the next batch must know of the refusal.
    _order: Option<MutexGuard<'a, ()>>,
}

impl Drop for QueueTurn<'_> {
    fn drop(&mut self) {
        if let Some(tag) = self.unsettled {
            self.appender.note_refusal(tag);
        }
    }
}

impl Appender {
    pub(crate) fn new(
        node_id: NodeId,
        group: Group,
        spec: watch::Receiver<Arc<ReplicaSpec>>,
        state: Arc<SharedState>,
        node: Arc<NodeLimits>,
    ) -> Appender {
        let bytes = Arc::new(Semaphore::new(node.options.shard_in_flight_bytes_max));
        let status = group.status();
        let (order, in_flight, written, heavy_keys) = Default::default();
        let stream = spec.borrow().stream_id;
        let memory =
            node.options.memory.share(Purpose::Appends).for_tenant(&format!("stream {}", spec.borrow().stream));
        let written_to_stream = node.stream_counters.of(stream);
        let leader_hint =
            Arc::new(LeaderHint { status: status.clone(), node_id, waiting: node.waiting_refusals.clone() });
        Appender {
            node_id,
            group,
            status,
            spec,
            state,
            node,
            bytes,
            memory,
            order,
            in_flight,
            proposed: Notify::new(),
            written,
            written_to_stream,
            heavy_keys,
            leader_hint,
        }
    }

    /// What was acknowledged here so far.
    pub(crate) fn written(&self) -> &WriteCounters {
        &self.written
    }

    /// Bytes of the batches that were admitted and have no outcome yet.
    pub(crate) fn in_flight_bytes(&self) -> usize {
        self.node.options.shard_in_flight_bytes_max - self.bytes.available_permits()
    }

    /// The keys of what was admitted here lately.
    pub(crate) fn heavy_keys(&self) -> &Mutex<Option<Box<HeavyKeys>>> {
        &self.heavy_keys
    }

    /// Puts a batch into the shard's queue. Batches submitted one after the other keep that order.
    pub(crate) async fn submit(
        &self,
        batch: Bytes,
        tag: Option<ProducerTag>,
        check: &CallCheck,
        meter: &Meter,
    ) -> Result<SubmittedAppend, AppendError> {
        self.wait_for_predecessors(tag.as_slice()).await;
        let admitted = match self.admit(RecordBatch::parse(batch)?, check.calls.clone(), meter) {
            Err(refused) if tag.is_none() => return Err(refused),
            admitted => admitted,
        };
        // The batches before this one may wait as long, and all of them for the same.
        let opens_until = Instant::now() + self.node.options.opening_wait_max;
        let order = pin!(self.order.lock());
        let mut turn = QueueTurn { appender: self, unsettled: tag, _order: None };
        turn._order = Some(order.await);
        Point::BatchInTurn.pause().await;
        let submitted = self.submit_in_order(admitted, tag, check, meter, opens_until).await;
        if !submitted.as_ref().is_err_and(AppendError::is_temporary) {
            turn.unsettled = None;
        }
        match submitted {
            Err(refused @ AppendError::NotLeader { .. }) => {
                Ok(SubmittedAppend::refused(refused, self.leader_hint.clone()))
            }
            submitted => submitted,
        }
    }

    /// Proposes the records of several producer batches as one entry, and returns the offsets that they will have.
    ///
    /// This covers only the ordinary case, in which the shard is open and all batches are new. After a refusal the caller
    /// submits each batch separately, and so learns its own outcome.
    pub(crate) async fn submit_merged(
        &self,
        batch: Bytes,
        merged: MergedBatches,
    ) -> Result<(SubmittedAppend, Vec<Run>), AppendError> {
        self.wait_for_predecessors(&Vec::from_iter(merged.as_slice().iter().map(|batch| batch.tag()))).await;
        let batch = RecordBatch::parse(batch)?;
        if batch.record_count() != merged.record_count() as usize {
            return Err(BatchError::Malformed("its record count differs from that of the merged batches").into());
        }
        let admitted = self.admit(batch, BatchCalls::default(), &Meter::default())?;
        let _order = self.order.lock().await;
        let key = self.write_key().await?;
        let term = self.leading_term()?;
        self.check_merged(term, &merged)?;
        let (submitted, stamped) = self.propose(term, admitted, key, None, Some(merged)).await?;
        let offsets = BatchOffsets::of(&stamped).expect("the batch was parsed, and its offsets were encoded here");
        let runs = offsets.runs().filter(|run| run.records > 0).collect();
        Ok((submitted, runs))
    }

    fn check_merged(&self, term: u64, merged: &MergedBatches) -> Result<(), AppendError> {
        let takes_appends = self.spec.borrow().takes_appends();
        let mut in_flight = self.in_flight.lock();
        in_flight.enter_term(term);
        let refusal = self.state.with(|state| {
            if !takes_appends || in_flight.sealing() || state.sealed().is_some() {
                return Some("it is not open");
            }
            (!in_flight.accepts_merged(merged, state)).then_some(NOT_ALL_NEW)
        });
        refusal.map_or(Ok(()), |reason| Err(AppendError::Unavailable { reason: reason.to_owned() }))
    }

    /// Checks a batch, and reserves its bytes from here on. If a batch with a tag is refused, its tag is
    /// still checked in its turn, without the bytes. An earlier attempt may have been written when the
    /// limits were different.
    fn admit(&self, batch: RecordBatch, calls: BatchCalls, meter: &Meter) -> Result<Admitted, AppendError> {
        if batch.record_count() < calls.record_count_min() {
            return Err(BatchError::Malformed("it has fewer records than its calls").into());
        }
        let spec = self.spec.borrow().clone();
        admit(&batch, &spec)?;
        let tally = spec.topic.as_ref().map(|shard| Tally::of(&batch, shard)).transpose();
        let tally = tally.map_err(|keys| AppendError::WrongShard { keys, range: spec.range })?;
        let permits = self.reserve_bytes(batch.bytes().len())?;
        if self.status.borrow().leader == Some(self.node_id) {
            meter.check(Flow::Write, &spec.stream)?;
            let quota = self.node.catalog().and_then(|catalog| catalog.quota_of_stream(&spec.stream).cloned());
            let envelope_bytes = if spec.encryption_key.is_some() { ENVELOPE_BYTES } else { 0 };
            self.node.size_gate.admit(&spec, quota.as_deref(), batch.bytes().len() + envelope_bytes)?;
        }
        if self.status.borrow().leading {
            let now = Instant::now().into_std();
            self.heavy_keys.lock().get_or_insert_with(|| Box::new(HeavyKeys::new(now))).note(&batch, now);
        }
        // A batch may wait long for its turn, and only its own bytes are reserved.
        Ok(Admitted { batch: batch.released(), tally, calls, permits })
    }

    async fn submit_in_order(
        &self,
        admitted: Result<Admitted, AppendError>,
        tag: Option<ProducerTag>,
        check: &CallCheck,
        meter: &Meter,
        opens_until: Instant,
    ) -> Result<SubmittedAppend, AppendError> {
        if let Some(answer) = self.answer_if_sealed(tag) {
            return answer.map(SubmittedAppend::known);
        }
        self.wait_until_open(opens_until).await?;
        self.wait_while_taking_over(opens_until).await;
        self.wait_for_other_attempts(&check.calls).await;
        // A missing key matters only for a new batch: a retry still receives the outcome of its first attempt.
        let key = self.write_key().await;
        let term = self.leading_term()?;
        // The new leader may have applied the seal meanwhile.
        if let Some(answer) = self.answer_if_sealed(tag) {
            return answer.map(SubmittedAppend::known);
        }
        let decision = self.decide(term, tag);
        let is_new = matches!(decision, BatchDecision::Propose | BatchDecision::Answer(ApplyOutcome::Gap { .. }));
        if is_new && self.in_flight.lock().sealing() {
            Branch::BatchAwaitedSeal.mark();
            return self.answer_when_sealed(tag);
        }
        match decision {
            BatchDecision::Attach(outcome) => {
                Branch::RetryJoinedAttempt.mark();
                return Ok(SubmittedAppend { outcome, duplicate: true, leader_hint: Some(self.leader_hint.clone()) });
            }
            BatchDecision::Answer(outcome) => {
                return self.to_append_result(outcome, None, tag).map(SubmittedAppend::known);
            }
            BatchDecision::Defer => {
                Branch::BatchBehindSuccessor.mark();
                let reason = "an earlier attempt, or a later batch of the producer, is still in flight".to_owned();
                return Err(AppendError::OutcomeUnknown { reason });
            }
            BatchDecision::Propose => {}
        }
        if !check.repeated_records().is_empty() {
            Branch::SdkRetryRecognised.mark();
            return Err(AppendError::Repeated);
        }
        let admitted = admitted?;
        let key = key?;
        // Only now is the batch known to be new: a quota counts neither duplicates nor batches that are out of order.
        let stream = self.spec.borrow().stream.clone();
        meter.admit(Flow::Write, &stream, admitted.batch.counted_bytes())?;
        self.propose(term, admitted, key, tag, None).await.map(|(submitted, _)| submitted)
    }

    /// An attempt that is in flight may still fail, so only its outcome shows whether this one has to be written.
    async fn wait_for_other_attempts(&self, calls: &BatchCalls) {
        let outcomes = if calls.is_empty() { Vec::new() } else { self.in_flight.lock().other_attempts(calls) };
        for mut outcome in outcomes {
            let mut status = self.status.clone();
            tokio::select! {
                _ = outcome.wait_for(Option::is_some) => {}
                _ = status.wait_for(|status| !status.leading) => {}
            }
        }
    }

    /// The answer to a batch if the shard is sealed. This is cheap while the shard takes batches.
    fn answer_if_sealed(&self, tag: Option<ProducerTag>) -> Option<Result<Appended, AppendError>> {
        self.state.with(|state| state.sealed())?;
        self.sealed_answer().answer(tag)
    }

    fn sealed_answer(&self) -> SealedAnswer {
        let (status, state) = (self.status.clone(), self.state.clone());
        SealedAnswer { node_id: self.node_id, status, state, spec: self.spec.borrow().clone() }
    }

    /// No batch is queued behind a seal that is in flight. Whether the shard takes the batch is known
    /// once the seal is applied or lost. The batch waits for that outside the queue, because all batches
    /// behind it have to wait for the same.
    fn answer_when_sealed(&self, tag: Option<ProducerTag>) -> Result<SubmittedAppend, AppendError> {
        if let Some(tag) = tag {
            // If the seal is lost, no later batch of the producer may overtake this one.
            self.note_refusal(tag);
        }
        let (sealed_answer, timeout) = (self.sealed_answer(), self.node.options.opening_wait_max);
        Ok(SubmittedAppend::later(sealed_answer.answer_when_sealed(tag, timeout)))
    }

    fn note_refusal(&self, tag: ProducerTag) {
        // This may be the first batch of a term that has just begun here.
        let term = Some(self.status.borrow()).filter(|status| status.leader == Some(self.node_id)).map(|s| s.term);
        let mut in_flight = self.in_flight.lock();
        term.into_iter().for_each(|term| in_flight.enter_term(term));
        self.state.with(|state| in_flight.note_refusal(tag, state));
    }

    /// The leader of a shard and its writers learn independently that the catalog has opened the shard.
    /// Batches that arrive early wait briefly, in order.
    async fn wait_until_open(&self, until: Instant) -> Result<(), AppendError> {
        if self.spec.borrow().takes_appends() {
            return Ok(());
        }
        let (mut spec, mut status) = (self.spec.clone(), self.status.clone());
        let opened = async {
            tokio::select! {
                _ = spec.wait_for(|spec| spec.was_opened()) => {}
                _ = status.wait_for(|status| !status.leading) => {}
            }
        };
        let waited = tokio::time::timeout_at(until, opened).await;
        // `sealed_answer` also borrows the spec. Two borrows at once are a deadlock if a writer waits between them.
        let spec = self.spec.borrow().clone();
        match waited {
            _ if spec.takes_appends() => Ok(()),
            Ok(()) if spec.was_opened() => {
                Branch::CatalogAheadOfSeal.mark();
                Err(self.sealed_answer().seal_not_applied())
            }
            Ok(()) => self.leading_term().map(|_| ()),
            Err(_) => Err(AppendError::Unavailable { reason: "it is not open for writes yet".to_owned() }),
        }
    }

    /// A new leader decides about batches only after it has applied everything that precedes its term.
    async fn wait_while_taking_over(&self, until: Instant) {
        if self.status.borrow().leading {
            return;
        }
        let node_id = self.node_id;
        let mut status = self.status.clone();
        let settled = status.wait_for(|status| status.leading || status.leader != Some(node_id));
        let _ = tokio::time::timeout_at(until, settled).await;
    }

    fn leading_term(&self) -> Result<u64, AppendError> {
        leading_term(&self.status.borrow(), self.node_id)
    }

    fn decide(&self, term: u64, tag: Option<ProducerTag>) -> BatchDecision {
        let mut in_flight = self.in_flight.lock();
        in_flight.enter_term(term);
        tag.map_or(BatchDecision::Propose, |tag| self.state.with(|state| in_flight.decide(tag, state)))
    }

    fn reserve_bytes(&self, bytes: usize) -> Result<InFlightPermits, AppendError> {
        let throttled = |scope, limit_bytes| AppendError::Throttled { scope, limit_bytes };
        let of_shard = self.bytes.clone().try_acquire_many_owned(bytes as u32);
        // A leader without a quorum commits nothing, so its permits are never returned. Return `Unavailable`
        // rather than `Throttled`, so that the client looks for the new leader.
        if of_shard.is_err() && self.group.entries_behind().is_none() {
            return Err(AppendError::Unavailable { reason: "its leader cannot reach a majority".to_owned() });
        }
        let of_shard = of_shard.map_err(|_| throttled("the shard", self.node.options.shard_in_flight_bytes_max))?;
        let share = &self.memory;
        let of_node = share.try_reserve(bytes).ok_or_else(|| throttled("the node", share.limit_bytes()))?;
        Ok(InFlightPermits { _of_shard: of_shard, of_node: Some(of_node) })
    }

    /// Also returns the unencrypted batch with its offsets. At most one of `tag` and `merged` is set.
    async fn propose(
        &self,
        term: u64,
        Admitted { batch, tally, calls, permits }: Admitted,
        key: WriteKey,
        tag: Option<ProducerTag>,
        merged: Option<MergedBatches>,
    ) -> Result<(SubmittedAppend, Bytes), AppendError> {
        let spec = self.spec.borrow().clone();
        self.check_key_epoch(&key, &spec)?;
        self.check_predecessors(merged.iter().flat_map(MergedBatches::as_slice).map(|batch| batch.tag()).chain(tag))?;
        let record_count = batch.record_count() as u32;
        let (sender, outcome) = watch::channel(None);
        let now = self.now();
        let (arrived, stamped) = {
            let mut in_flight = self.in_flight.lock();
            if !in_flight.is_of(term) {
                return Err(AppendError::Unavailable { reason: "a new leader term has just begun".to_owned() });
            }
            let arrived = self.state.with(|state| in_flight.stamp(now, state));
            let stamped = tally.as_ref().zip(spec.topic.as_ref()).map(|(tally, shard)| {
                self.state.with(|state| in_flight.offsets.stamp((&batch, tally), arrived, shard, state.partitions()))
            });
            let stamped = stamped.transpose()?;
            if let Some(tag) = tag {
                in_flight.insert(tag, outcome.clone());
            }
            if !calls.is_empty() {
                in_flight.insert_calls(calls.clone(), outcome.clone());
            }
            if let Some(batches) = &merged {
                in_flight.insert_merged(batches);
            }
            (arrived, stamped)
        };
        self.proposed.notify_waiters();
        let since = Instant::now();
        let entry = PendingAppend {
            term,
            tag,
            merged: merged.clone(),
            facts: EntryFacts { index: 0, arrived, record_count },
            first_offset: stamped.as_ref().map(|stamped| stamped.first_offset),
            stamp: stamped.as_ref().map(|stamped| stamped.number),
            bytes: batch.uncompressed_len(),
            since,
            applied: self.group.applied(),
            in_flight: self.in_flight.clone(),
            state: self.state.clone(),
            written: self.written.clone(),
            written_to_stream: self.written_to_stream.clone(),
            counted_bytes: batch.counted_bytes(),
            sender,
            permits: Some(permits),
            node_permit_until: since + APPEND_TIMEOUT_MAX,
        };
        let command = match (merged, tag) {
            (Some(batches), _) => ShardCommand::AppendMerged { arrived, batches },
            (None, Some(tag @ ProducerTag { producer, sequence, .. })) if !calls.is_empty() && !tag.is_rising() => {
                ShardCommand::AppendCalls { arrived, record_count, producer, sequence, calls }
            }
            (None, _) => ShardCommand::Append { arrived, record_count, tag },
        };
        let command = self.without_predecessors(command);
        let plain = stamped.map_or_else(|| batch.bytes().clone(), |it| it.batch);
        let proposal = self.propose_batch(term, command, plain.clone(), key).await?;
        tokio::spawn(entry.follow(proposal, spec, self.node.metrics.clone()));
        Ok((SubmittedAppend { outcome, duplicate: false, leader_hint: Some(self.leader_hint.clone()) }, plain))
    }

    fn to_append_result(
        &self,
        outcome: ApplyOutcome,
        facts: Option<EntryFacts>,
        tag: Option<ProducerTag>,
    ) -> Result<Appended, AppendError> {
        to_append_result(outcome, facts, tag, &self.spec.borrow())
    }

    /// Proposes the end of the shard. No batch is queued behind it.
    pub(crate) async fn seal(&self, reshard: u64) -> Result<(), AppendError> {
        let (term, proposal) = {
            let _order = self.order.lock().await;
            if self.state.with(|state| state.sealed().is_some()) {
                return Ok(());
            }
            let term = self.leading_term()?;
            let seal = ShardCommand::Seal { reshard, at: self.start_sealing(term) };
            let proposing =
                async { self.group.propose(seal.to_payload(Bytes::new(), self.node.feature_level())?).await };
            (term, proposing.await)
        };
        Point::SealProposed.pause().await;
        let sealed = match proposal {
            Ok(proposal) => proposal.outcome().await.map(|_| ()),
            Err(error) => Err(error),
        };
        if sealed.is_err() {
            self.in_flight.lock().set_sealing(term, false);
        }
        sealed.map_err(to_append_error)
    }

    /// The time with which entries are stamped.
    fn now(&self) -> UnixMillis {
        let now = self.node.clock.now();
        self.spec.borrow().time_of_entry(now)
    }

    fn start_sealing(&self, term: u64) -> UnixMillis {
        let now = self.now();
        let mut in_flight = self.in_flight.lock();
        in_flight.enter_term(term);
        in_flight.set_sealing(term, true);
        self.state.with(|state| in_flight.stamp(now, state))
    }
}
