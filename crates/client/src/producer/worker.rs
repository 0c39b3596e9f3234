//! The task of a producer: passes events to [`ProducerState`], and carries out its effects.
//!
//! Holds: there is at most one append stream to a node. When it is lost, exactly its requests are lost.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::v1::append_stream_response::Outcome;
use thalweg_types::{StreamId, StreamName};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, sleep_until};

use super::Offer;
use super::admission::Gauge;
use super::limits::ProducerLimits;
use super::node_stream::{NodeStream, NodeStreamEvent};
use super::state::{ProducerEffect, ProducerState};
use super::ticket::Counters;
use crate::Client;
use crate::routing::{Routing, RoutingState};
use crate::transport::pool::Pool;

/// Most offers or events that are taken before the state advances.
const TAKE_MAX: usize = 1024;
/// Shortest sleep, so that a timer in the past does not cause a busy loop.
const SLEEP_MIN: Duration = Duration::from_millis(1);
/// Longest sleep when nothing is due.
const SLEEP_MAX: Duration = Duration::from_secs(3600);
/// For this long after a failure, a success in another shard does not clear the problem.
const PROBLEM_LINGER: Duration = Duration::from_secs(5);

struct ProducerTask {
    state: ProducerState,
    /// To look once more for a stream that is known to exist, although nodes report that an earlier one was deleted.
    client: Option<Client>,
    pool: Arc<Pool>,
    routing: Routing,
    node_streams: HashMap<String, NodeStream>,
    next_node_stream: u64,
    counters: Arc<Counters>,
    gauge: Gauge,
    /// When an attempt last failed.
    failed_at: Instant,
    events: mpsc::UnboundedSender<NodeStreamEvent>,
}

/// Starts the task. It ends when the producer is dropped and every record has its outcome, or when the stream is
/// deleted. It closes `room` at its end.
pub(super) fn start(
    client: &Client,
    (stream, since): (&StreamName, Option<StreamId>),
    limits: ProducerLimits,
    queue: mpsc::UnboundedReceiver<Offer>,
    room: Arc<Semaphore>,
    counters: Arc<Counters>,
) {
    let (events, incoming) = mpsc::unbounded_channel();
    let worker = ProducerTask {
        counters,
        gauge: Gauge::new(limits.delivery_deadline),
        failed_at: Instant::now(),
        state: ProducerState::new((stream.clone(), since), limits, client.random().generator()),
        client: Some(client.clone()),
        pool: client.pool().clone(),
        routing: client.routing(stream),
        node_streams: HashMap::new(),
        next_node_stream: 0,
        events,
    };
    tokio::spawn(async move {
        worker.run(queue, incoming).await;
        room.close();
    });
}

impl ProducerTask {
    async fn run(
        mut self,
        mut queue: mpsc::UnboundedReceiver<Offer>,
        mut incoming: mpsc::UnboundedReceiver<NodeStreamEvent>,
    ) {
        let mut routing = self.routing.watch();
        routing.mark_changed();
        let mut taken = Vec::with_capacity(TAKE_MAX);
        let mut heard = Vec::new();
        let mut closed = false;
        while !(closed && self.state.is_empty()) {
            let wake = self.wake_at();
            tokio::select! {
                count = queue.recv_many(&mut taken, TAKE_MAX), if !closed => closed = count == 0,
                _ = incoming.recv_many(&mut heard, TAKE_MAX) => {}
                changed = routing.changed() => {
                    let state = routing.borrow_and_update().clone();
                    if changed.is_err() || !self.route(state) {
                        if !self.state.waits_for_later_stream() || !self.look_again() {
                            return self.end(queue);
                        }
                        routing = self.routing.watch();
                        routing.mark_changed();
                    }
                }
                () = sleep_until(wake) => {}
            }
            let now = Instant::now();
            heard.drain(..).for_each(|event| self.on_event(event, now));
            taken.drain(..).for_each(|offer| self.offer(offer, now));
            self.state.advance(now);
            self.perform();
            *self.counters.oldest_request.lock() = self.state.oldest_request();
            // A healthy producer does not scan its shards.
            let has_failed = now < self.failed_at + PROBLEM_LINGER;
            self.counters.admission.set_exempt(if has_failed { self.state.stalled_bytes() } else { 0 });
            self.gauge.advance(&self.counters.admission, now);
        }
    }

    fn wake_at(&self) -> Instant {
        let now = Instant::now();
        self.state.wake_at().unwrap_or(now + SLEEP_MAX).clamp(now + SLEEP_MIN, now + SLEEP_MAX)
    }

    /// Passes on a routing state. Returns false if the stream is deleted.
    fn route(&mut self, state: RoutingState) -> bool {
        match state {
            RoutingState::Unknown(why) => {
                why.iter().for_each(|why| self.note_failure(why, Instant::now()));
                self.state.not_routed(why);
                self.routing.refusal().into_iter().for_each(|refusal| self.state.refuse(refusal));
                true
            }
            RoutingState::Known(image) => {
                self.state.image(image, Instant::now());
                true
            }
            RoutingState::Gone => false,
        }
    }

    /// Asks anew for the routing. Returns false if that was done before.
    fn look_again(&mut self) -> bool {
        let Some(client) = self.client.take() else { return false };
        self.routing = client.routing(&self.routing.stream().clone());
        true
    }

    fn end(mut self, mut queue: mpsc::UnboundedReceiver<Offer>) {
        self.state.gone();
        queue.close();
        while let Ok(offer) = queue.try_recv() {
            self.offer(offer, Instant::now());
        }
        self.gauge.advance(&self.counters.admission, Instant::now());
    }

    fn offer(&mut self, offer: Offer, now: Instant) {
        match offer {
            Offer::Abandon(error) => self.state.abandon(&error),
            Offer::One(pending) => self.state.offer(pending, now),
            Offer::Many(all) => all.into_iter().for_each(|pending| self.state.offer(pending, now)),
        }
    }

    fn on_event(&mut self, event: NodeStreamEvent, now: Instant) {
        match event {
            NodeStreamEvent::Answer(answer) => {
                if let Some(Outcome::Failed(failure)) = &answer.outcome {
                    self.note_failure(&failure.message, now);
                }
                self.state.answer(answer, now);
                let is_drained = self.failed_at < now && self.counters.admission.buffered_bytes() == 0;
                if is_drained || now >= self.failed_at + PROBLEM_LINGER {
                    self.counters.attempts.lock().problem = None;
                }
            }
            NodeStreamEvent::Lost { address, node_stream, sent, why } => {
                if self.node_streams.get(&address).is_some_and(|running| running.id == node_stream) {
                    tracing::debug!(address, why, "lost the append stream to a node");
                    self.node_streams.remove(&address);
                    self.counters.attempts.lock().nodes.retain(|node| *node != address);
                    if !self.state.is_empty() {
                        self.note_failure(&why, now);
                    }
                    self.state.node_stream_lost(&address, sent, &why, now);
                }
            }
        }
    }

    fn note_failure(&mut self, why: &str, now: Instant) {
        self.failed_at = now;
        let mut attempts = self.counters.attempts.lock();
        attempts.retries += 1;
        attempts.problem = Some(why.to_owned());
    }

    fn perform(&mut self) {
        for effect in self.state.take_effects() {
            match effect {
                ProducerEffect::Send { address, request, compressed } => {
                    self.node_stream(address).send(request, compressed)
                }
                ProducerEffect::NoteLeader { shard, address } => self.routing.note_leader(shard, &address),
                ProducerEffect::NoteStale => self.routing.note_stale(),
            }
        }
    }

    fn node_stream(&mut self, address: String) -> &NodeStream {
        self.node_streams.entry(address).or_insert_with_key(|address| {
            self.next_node_stream += 1;
            self.counters.attempts.lock().nodes.push(address.clone());
            NodeStream::open(self.next_node_stream, address.clone(), self.pool.clone(), self.events.clone())
        })
    }
}
