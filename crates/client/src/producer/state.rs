//! The state of a producer: which shard each record goes to, and which node each batch is sent to. Pure: time,
//! answers and images come in as calls, and [`ProducerEffect`]s come out.
//!
//! Holds: while records for a closed shard remain, later records of its range queue behind them. So the records
//! of a partition key keep their order through a split or merge.
//!
//! Leaders that do not answer: [`silence`].

mod silence;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use rand::Rng;
use rand::rngs::StdRng;
use thalweg_proto::convert::{sequence_number, to_producer_tag, to_shard_ref};
use thalweg_proto::errors::WireError;
use thalweg_proto::v1::append_stream_response::Outcome;
use thalweg_proto::v1::{AppendFailure, AppendRequest, AppendResponse, AppendStreamRequest, AppendStreamResponse};
use thalweg_types::limits::RECORD_BYTES_MAX;
use thalweg_types::{ProducerId, ShardId, StreamId, StreamName};
use tokio::time::Instant;

use super::ProduceError;
use super::compression::LazyCompressed;
use super::failure_kind::{self, AppendFailureKind};
use super::limits::{ProducerLimits, SUSPECT_FOR};
use super::shard_queue::{BatchToSend, ShardQueue};
use super::ticket::Pending;
use crate::internal::calls::RepeatedRecord;
use crate::routing::Image;

/// What the worker must do.
#[derive(Debug)]
pub(super) enum ProducerEffect {
    /// Send a batch to a node.
    Send {
        /// The node.
        address: String,
        /// The batch.
        request: AppendStreamRequest,
        /// What replaces the bytes of the batch.
        compressed: Option<Arc<LazyCompressed>>,
    },
    /// Record the leader of a shard in the routing.
    NoteLeader {
        /// The shard.
        shard: ShardId,
        /// Its leader.
        address: String,
    },
    /// Ask for a newer image.
    NoteStale,
}

/// A request without an answer yet.
struct SentRequest {
    shard: ShardId,
    address: String,
    /// The term of the shard's newest election that was known when it was sent.
    known_term: u64,
}

/// The state of one producer.
pub(super) struct ProducerState {
    stream: StreamName,
    /// Earlier incarnations of the stream are not written to.
    since: Option<StreamId>,
    limits: ProducerLimits,
    random: StdRng,
    image: Option<Arc<Image>>,
    /// Why the last attempt to learn the routing failed.
    trouble: Option<String>,
    /// The refusal of the nodes, while they do not send this client the routing.
    refusal: Option<WireError>,
    gone: bool,
    shard_queues: BTreeMap<ShardId, ShardQueue>,
    /// Closed shards that still have records here.
    retired: BTreeSet<ShardId>,
    unrouted: VecDeque<Pending>,
    requests: BTreeMap<u64, SentRequest>,
    next_request: u64,
    suspects: HashMap<String, Instant>,
    /// Shards with an event since the last `advance`.
    touched: BTreeSet<ShardId>,
    /// When a shard next needs attention without an event.
    wake: Option<Instant>,
    effects: Vec<ProducerEffect>,
}

impl ProducerState {
    pub(super) fn new(
        (stream, since): (StreamName, Option<StreamId>),
        limits: ProducerLimits,
        random: StdRng,
    ) -> ProducerState {
        ProducerState {
            stream,
            since,
            limits,
            random,
            image: None,
            trouble: None,
            refusal: None,
            gone: false,
            shard_queues: BTreeMap::new(),
            retired: BTreeSet::new(),
            unrouted: VecDeque::new(),
            requests: BTreeMap::new(),
            next_request: 1,
            suspects: HashMap::new(),
            touched: BTreeSet::new(),
            wake: None,
            effects: Vec::new(),
        }
    }

    /// Whether every record has its outcome.
    pub(super) fn is_empty(&self) -> bool {
        self.unrouted.is_empty() && self.shard_queues.values().all(ShardQueue::is_empty)
    }

    /// The size of the records that wait for shards without a quorum.
    pub(super) fn stalled_bytes(&self) -> usize {
        let lacks_quorum = |shard| self.image.as_ref().is_some_and(|image| image.lacks_quorum(shard));
        let stalled = self.shard_queues.values().filter(|queue| queue.turn > 0 && lacks_quorum(queue.shard));
        stalled.map(ShardQueue::buffered_bytes_max).sum()
    }

    /// The shard of the oldest request without a response, and when that request was sent.
    pub(super) fn oldest_request(&self) -> Option<(ShardId, Instant)> {
        self.requests.values().find_map(|sent| Some((sent.shard, self.shard_queues.get(&sent.shard)?.oldest_sent()?.1)))
    }

    /// The effects since the last call.
    pub(super) fn take_effects(&mut self) -> Vec<ProducerEffect> {
        std::mem::take(&mut self.effects)
    }

    /// Takes a record.
    pub(super) fn offer(&mut self, pending: Pending, now: Instant) {
        if self.gone {
            pending.ticket.resolve(Err(self.not_found()));
        } else {
            self.place(pending, now);
        }
    }

    fn not_found(&self) -> ProduceError {
        ProduceError::StreamNotFound { stream: self.stream.clone() }
    }

    /// Queues a record for its shard, or behind earlier records of its range that wait for a closed shard.
    fn place(&mut self, mut pending: Pending, now: Instant) {
        let Some(image) = self.image.as_ref() else { return self.wait_for_route(pending) };
        let (bytes, limit) = (pending.counted_bytes(), image.stream().record_bytes_max as usize);
        if limit > 0 && bytes > limit {
            return pending.ticket.resolve(Err(ProduceError::TooLarge { bytes, limit }));
        }
        if let Some(extras) = &mut pending.extras {
            extras.spare_bytes = if limit > 0 { limit } else { RECORD_BYTES_MAX }.saturating_sub(bytes);
        }
        let key = pending.hash_key;
        // The oldest shard first: shard ids rise with creation.
        let before = |shard: &&ShardId| self.shard_queues[shard].range.contains(key);
        let before = self.retired.iter().find(before).copied();
        if let Some(shard_queue) = before.and_then(|shard| self.shard_queues.get_mut(&shard)) {
            self.touched.insert(shard_queue.shard);
            return shard_queue.push(pending);
        }
        let Some(shard) = image.shard_for(key) else { return self.wait_for_route(pending) };
        self.touched.insert(shard.id);
        // A rollback of all disks can reopen a shard. Its next queue counts from 1 again, so with the same producer id
        // the shard would acknowledge new batches as retries without storing them.
        let random = &mut self.random;
        let new = || ShardQueue::new(shard.id, shard.range, ProducerId(random.random()), random.random(), now);
        self.shard_queues.entry(shard.id).or_insert_with(new).push(pending);
    }

    fn wait_for_route(&mut self, pending: Pending) {
        if let Some(refusal) = self.refusal.clone() {
            return pending.ticket.resolve(Err(ProduceError::Refused(refusal)));
        }
        self.wake_by(pending.ticket.deadline);
        self.unrouted.push_back(pending);
    }

    fn wake_by(&mut self, at: Instant) {
        self.wake = Some(self.wake.map_or(at, |wake| wake.min(at)));
    }

    /// Whether no node has sent the routing of the stream that is known to exist.
    pub(super) fn waits_for_later_stream(&self) -> bool {
        self.since.is_some() && self.image.is_none()
    }

    /// A new routing image.
    pub(super) fn image(&mut self, image: Arc<Image>, now: Instant) {
        if self.since.is_some_and(|since| image.stream_id() < since) {
            return self.effects.push(ProducerEffect::NoteStale);
        }
        if self.image.as_ref().is_some_and(|old| old.stream_id() != image.stream_id()) {
            self.abandon_shards(&self.not_found());
        }
        for shard_queue in self.shard_queues.values_mut() {
            let shard = image.shard(shard_queue.shard);
            if shard.is_none_or(|shard| !shard.is_open()) {
                shard_queue.retire();
                self.retired.insert(shard_queue.shard);
            }
            if shard.is_none() {
                shard_queue.give_up_doubtful();
            }
            let known_term = self.image.as_ref().map_or(0, |old| old.leader_term(shard_queue.shard));
            if shard_queue.oldest_sent().is_none() && image.leader_term(shard_queue.shard) > known_term {
                shard_queue.address = image.leader_address(shard_queue.shard).map(str::to_owned);
            }
        }
        self.image = Some(image);
        self.refusal = None;
        self.touched.extend(self.shard_queues.keys());
        for pending in std::mem::take(&mut self.unrouted) {
            self.place(pending, now);
        }
    }

    /// No node has sent the routing yet, for this reason.
    pub(super) fn not_routed(&mut self, why: Option<String>) {
        self.trouble = why;
    }

    /// The nodes refuse to send this client the routing. Records that wait for it fail.
    pub(super) fn refuse(&mut self, mut refusal: WireError) {
        if let Some(message) = refusal.metadata.remove(thalweg_proto::errors::META_FOR_WRITERS) {
            refusal.message = message;
        }
        self.refusal = Some(refusal.clone());
        for pending in std::mem::take(&mut self.unrouted) {
            pending.ticket.resolve(Err(ProduceError::Refused(refusal.clone())));
        }
    }

    /// The stream does not exist, or was deleted.
    pub(super) fn gone(&mut self) {
        self.gone = true;
        self.abandon(&self.not_found());
    }

    /// Fails all records. Those that may have been written get an unknown outcome instead of `error`.
    pub(super) fn abandon(&mut self, error: &ProduceError) {
        self.abandon_shards(error);
        for pending in std::mem::take(&mut self.unrouted) {
            pending.ticket.resolve(Err(error.clone()));
        }
    }

    fn abandon_shards(&mut self, error: &ProduceError) {
        self.retired.clear();
        std::mem::take(&mut self.shard_queues).into_values().for_each(|shard_queue| shard_queue.abandon(error));
    }

    /// A batch was answered.
    pub(super) fn answer(&mut self, answer: AppendStreamResponse, now: Instant) {
        let request = answer.request_id;
        let Some(asked) = self.requests.remove(&request) else { return };
        self.touched.insert(asked.shard);
        match answer.outcome {
            Some(Outcome::Appended(answer)) if !answer.repeated_records.is_empty() => {
                let Some(shard_queue) = self.shard_queues.get_mut(&asked.shard) else { return };
                let fresh = || ProducerId(self.random.random());
                shard_queue.repeated(request, &RepeatedRecord::all_of(&answer), &self.limits, fresh);
            }
            Some(Outcome::Appended(appended)) => self.appended(request, asked, &appended, now),
            Some(Outcome::Failed(failure)) => self.failed(request, asked.shard, failure, now),
            None => self.lost(request, asked.shard, true, "the response contains no outcome", now),
        }
    }

    fn appended(&mut self, request: u64, asked: SentRequest, answer: &AppendResponse, now: Instant) {
        let SentRequest { shard, address, known_term } = asked;
        let Ok(first) = sequence_number(&answer.first_sequence_number) else {
            return self.lost(request, shard, true, "the response contains no sequence number", now);
        };
        self.suspects.remove(&address);
        let Some(shard_queue) = self.shard_queues.get_mut(&shard) else { return };
        shard_queue.appended(request, first, answer, now, &self.limits);
        // The node may have led when the request was sent, and another one since.
        let news = |image: &Arc<Image>| {
            image.leader_term(shard) <= known_term && image.leader_address(shard) != Some(&address)
        };
        if self.image.as_ref().is_some_and(news) {
            self.effects.push(ProducerEffect::NoteLeader { shard, address: address.clone() });
        }
        shard_queue.address = Some(address);
    }

    fn failed(&mut self, request: u64, shard: ShardId, failure: AppendFailure, now: Instant) {
        let error = failure_kind::error(failure);
        let failure_kind = failure_kind::of(&error);
        match &failure_kind {
            AppendFailureKind::Elsewhere(Some(leader)) if !self.is_suspect(leader, now) => {
                self.effects.push(ProducerEffect::NoteLeader { shard, address: leader.clone() });
            }
            AppendFailureKind::Elsewhere(_) | AppendFailureKind::Closed => self.effects.push(ProducerEffect::NoteStale),
            _ => {}
        }
        let random = &mut self.random;
        let Some(shard_queue) = self.shard_queues.get_mut(&shard) else { return };
        shard_queue.failed(request, &failure_kind, ProduceError::Refused(error), now, &self.limits, || {
            ProducerId(random.random())
        });
    }

    fn lost(&mut self, request: u64, shard: ShardId, sent: bool, why: &str, now: Instant) {
        self.touched.insert(shard);
        if let Some(shard_queue) = self.shard_queues.get_mut(&shard) {
            shard_queue.lost(request, sent, why, now, &self.limits);
        }
    }

    /// The append stream to a node ended. `sent` says whether requests may have arrived there.
    pub(super) fn node_stream_lost(&mut self, address: &str, sent: bool, why: &str, now: Instant) {
        self.suspects.insert(address.to_owned(), now + SUSPECT_FOR);
        self.effects.push(ProducerEffect::NoteStale);
        let gone = self.requests.iter().filter(|(_, asked)| asked.address == address);
        let requests: Vec<_> = gone.map(|(id, asked)| (*id, asked.shard)).collect();
        for (request, shard) in requests {
            self.requests.remove(&request);
            self.lost(request, shard, sent, why, now);
        }
    }

    fn is_suspect(&self, address: &str, now: Instant) -> bool {
        self.suspects.get(address).is_some_and(|until| now < *until)
    }

    /// Does everything that is due: expires records, moves the records of closed shards, and sends batches.
    pub(super) fn advance(&mut self, now: Instant) {
        if self.wake.is_some_and(|wake| wake <= now) {
            self.wake = None;
            self.touched.extend(self.shard_queues.keys());
            self.expire_unrouted(now);
        }
        // Moving records touches the shards that take them.
        while let Some(shard) = self.touched.pop_first() {
            self.advance_shard(shard, now);
        }
    }

    fn advance_shard(&mut self, shard: ShardId, now: Instant) {
        self.leave_silent_leader(shard, now);
        let Some(shard_queue) = self.shard_queues.get_mut(&shard) else { return };
        shard_queue.expire(now, &self.limits);
        if shard_queue.is_settled() {
            let shard_queue = self.shard_queues.remove(&shard);
            self.retired.remove(&shard);
            return shard_queue
                .into_iter()
                .flat_map(ShardQueue::into_records)
                .for_each(|pending| self.place(pending, now));
        }
        self.send_due(shard, now);
        if let Some(at) = self.shard_queues.get(&shard).and_then(|shard_queue| shard_queue.wake_at(&self.limits)) {
            self.wake_by(at);
        }
    }

    fn expire_unrouted(&mut self, now: Instant) {
        while self.unrouted.front().is_some_and(|pending| pending.ticket.deadline <= now) {
            let why = self.trouble.as_ref().map_or_else(String::new, |why| format!(": {why}"));
            let last = format!("the stream's routing is not known{why}");
            let error = ProduceError::DeadlineExceeded { waited: self.limits.delivery_deadline, last };
            self.unrouted.pop_front().into_iter().for_each(|pending| pending.ticket.resolve(Err(error.clone())));
        }
        if let Some(deadline) = self.unrouted.front().map(|pending| pending.ticket.deadline) {
            self.wake_by(deadline);
        }
    }

    fn send_due(&mut self, shard: ShardId, now: Instant) {
        while let Some(address) = self.target(shard, now) {
            let Some(shard_queue) = self.shard_queues.get_mut(&shard) else { return };
            let accepts_compressed = self.image.as_ref().is_some_and(|image| image.accepts_compressed());
            let limits = ProducerLimits { compressed: self.limits.compressed && accepts_compressed, ..self.limits };
            let Some(at) = shard_queue.next_batch(now, &limits) else { return };
            let request = self.next_request;
            self.next_request += 1;
            let attempt = shard_queue.send(at, request, now, &self.limits);
            let known_term = self.image.as_ref().map_or(0, |image| image.leader_term(shard));
            self.requests.insert(request, SentRequest { shard, address: address.clone(), known_term });
            let compressed = attempt.compressed.clone();
            let request = self.request(request, shard, attempt);
            self.effects.push(ProducerEffect::Send { address, request, compressed });
        }
    }

    /// The node to send to: the known leader, or the next candidate. Avoids a node that has just failed.
    fn target(&self, shard: ShardId, now: Instant) -> Option<String> {
        let shard_queue = self.shard_queues.get(&shard).filter(|shard_queue| !shard_queue.is_empty())?;
        if let Some(address) = shard_queue.address.as_ref().filter(|address| !self.is_suspect(address, now)) {
            return Some(address.clone());
        }
        let all = self.image.as_ref()?.candidates(shard);
        let good: Vec<_> = all.iter().filter(|address| !self.is_suspect(address, now)).collect();
        if good.is_empty() {
            return all.get(shard_queue.turn % all.len().max(1)).cloned();
        }
        Some(good[shard_queue.turn % good.len()].clone())
    }

    fn request(&self, request_id: u64, shard: ShardId, attempt: BatchToSend) -> AppendStreamRequest {
        let stream = self.image.as_ref().expect("a shard_queue exists only after an image").stream_id();
        let append = AppendRequest {
            shard: Some(to_shard_ref(stream, shard)),
            batch: attempt.batch.bytes().clone(),
            producer: attempt.tag.map(|(producer, sequence)| to_producer_tag(producer, sequence)),
            timeout_ms: u32::try_from(self.limits.attempt_timeout.as_millis()).unwrap_or(u32::MAX),
            request_ids: attempt.request_ids,
            calls: attempt.calls.bytes().clone(),
        };
        AppendStreamRequest { request_id, append: Some(append) }
    }

    /// When to call [`ProducerState::advance`] if no event comes before.
    pub(super) fn wake_at(&self) -> Option<Instant> {
        self.wake
    }
}
