//! Producers that behave like the client libraries: they keep several requests in flight on one PutStream call, and after
//! a failure send the unanswered ones again, in order, to any node. The checker verifies the order of each key.
//! In some plans they also ask for partial responses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::mpsc;
use rand::Rng;
use thalweg_proto::v1::error::Reason;
use thalweg_proto::v1::{PutRequest, PutResult};
use thalweg_types::UnixMillis;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::metadata::MetadataValue;

use super::plain::{ATTEMPT_TIMEOUT, Requests, connect, is_given_up, note_results};
use super::recorder::Sent;
use crate::world::{Phase, World};

const IN_FLIGHT_MAX: u64 = 8;
/// Calls also break without a fault, so that many retries meet requests that are still being written.
const BREAK_CHANCE: f64 = 0.03;

struct Pending {
    request: PutRequest,
    sent: Vec<Sent>,
    since: UnixMillis,
    results: Vec<PutResult>,
}

impl Pending {
    /// Records the outcomes in a partial response. From then on, the request consists of only the other records.
    fn keep_unsettled(&mut self, world: &World, results: Vec<PutResult>) {
        assert_eq!(results.len(), self.sent.len(), "a response has one result for each pending record");
        let records = std::mem::take(&mut self.request.records);
        self.results.clear();
        for ((record, sent), result) in records.into_iter().zip(std::mem::take(&mut self.sent)).zip(results) {
            if result.failure.is_none() && result.sequence_number.is_empty() {
                self.request.records.push(record);
                self.sent.push(sent);
            } else {
                world.cover("record settled by a partial response");
                note_results(world, vec![sent], &[result]);
            }
        }
    }
}

type InFlight = BTreeMap<u64, Pending>;

/// Runs a producer until the load ends and every record has an outcome.
pub(super) async fn produce(world: Arc<World>, number: u32) {
    let mut requests = Requests::new(&world, number);
    let mut in_flight = InFlight::new();
    while let Err(error) = call(&world, &mut requests, &mut in_flight).await.map_err(|error| error.to_string()) {
        world.trace(format_args!("pipelined {number}: {error}"));
        while let Some(oldest) = in_flight.first_entry().filter(|oldest| is_given_up(&world, oldest.get().since)) {
            let Pending { sent, results, .. } = oldest.remove();
            note_results(&world, sent, &results);
        }
        sleep(Duration::from_millis(requests.random.random_range(0..200))).await;
    }
}

async fn call(world: &World, requests: &mut Requests, in_flight: &mut InFlight) -> turmoil::Result {
    let (sender, outgoing) = mpsc::unbounded();
    for pending in in_flight.values() {
        world.cover("pipelined request sent again");
        sender.unbounded_send(PutRequest { is_retry: true, ..pending.request.clone() })?;
    }
    let node = requests.random.random_range(1..=world.plan.nodes);
    let mut service = timeout(ATTEMPT_TIMEOUT, connect(world, node)).await??;
    let mut outgoing = tonic::Request::new(outgoing);
    if world.plan.features.asks_partial_responses {
        outgoing.metadata_mut().insert("thalweg-partial-responses", MetadataValue::from_static("1"));
    }
    let mut responses = timeout(ATTEMPT_TIMEOUT, service.put_stream(outgoing)).await??.into_inner();
    let mut send_at = Instant::now();
    loop {
        let is_loaded = *world.phase.borrow() == Phase::Load;
        let is_full = in_flight.keys().next().is_some_and(|oldest| requests.last_number + 1 - oldest >= IN_FLIGHT_MAX);
        let response = tokio::select! {
            biased;
            () = sleep_until(send_at), if is_loaded && !is_full => {
                let (request, sent) = requests.draw();
                let since = world.time.calendar();
                let pending = Pending { request: request.clone(), sent, since, results: Vec::new() };
                in_flight.insert(request.number, pending);
                sender.unbounded_send(request)?;
                if in_flight.len() as u64 == IN_FLIGHT_MAX {
                    world.cover("eight requests in flight");
                }
                // Bursts fill the window without a high average load.
                let pause_ms_max = if requests.random.random_bool(0.1) { 1_000 } else { world.plan.burst_gap_ms_max(2) };
                send_at = Instant::now() + Duration::from_millis(requests.random.random_range(0..pause_ms_max));
                continue;
            }
            response = timeout(2 * ATTEMPT_TIMEOUT, responses.message()), if !in_flight.is_empty() => response,
            else => return Ok(()),
        };
        let response = response??.ok_or("the node has ended the call")?;
        if response.refused.is_some() || requests.random.random_bool(BREAK_CHANCE) {
            return Err(format!("leaving node {node}; refusal: {:?}", response.refused).into());
        }
        let mut pending = in_flight.remove(&response.number).expect("no response follows the last one of a request");
        if !response.stalled.is_empty() {
            world.cover("partial response");
            pending.keep_unsettled(world, response.results);
            in_flight.insert(response.number, pending);
            continue;
        }
        pending.results = response.results;
        // A record that a later request has overtaken can never be written.
        let mut failures = pending.results.iter().filter_map(|result| result.failure.as_ref());
        if let Some(failure) = failures.find(|failure| failure.reason() != Reason::OutOfOrder).cloned() {
            in_flight.insert(response.number, pending);
            return Err(failure.message.into());
        }
        note_results(world, pending.sent, &pending.results);
    }
}
