//! One PutStream call: accepts requests in their order, writes them concurrently, and answers each when it is done.
//!
//! Holds: when the connection breaks, nothing that was not sent to a shard is sent any more. So a client that continues
//! at another node is not overtaken by its own earlier requests.

use std::sync::Arc;

use futures::StreamExt;
use thalweg_memory::Share;
use thalweg_node_handles::CallerZone;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::origin::Origin;
use thalweg_proto::permit::CallerPermit;
use thalweg_proto::v1::{Heartbeat, PutRequest, PutResponse};
use thalweg_quotas::Meter;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::{Code, Request, Status, Streaming};

use crate::heartbeats::{self, Waits};
use crate::request::{bytes_of, failure};
use crate::service::{NotAccepted, Shared};
use crate::size::{Pace, is_reduced};
use crate::turns::Turns;

/// Most requests of a call that are being written. Further ones wait.
const REQUESTS_MAX: usize = 16;
/// The same limit including the requests that wait for unavailable shards. Each such shard can stall a few requests.
const UNFINISHED_MAX: usize = 1_024;
/// Released clients would mistake a partial response for the last one, so a client opts in with this metadata.
const PARTIAL_RESPONSES_HEADER: &str = "thalweg-partial-responses";

/// What the requests of one call share.
#[derive(Default)]
pub(crate) struct Call {
    pub(crate) turns: Turns,
    pub(crate) waits: Waits,
    pub(crate) accepts_partial: bool,
}

/// Serves a call in a task of its own, and returns its responses.
pub(crate) fn serve(
    shared: Arc<Shared>,
    permit: CallerPermit,
    meter: Meter,
    memory: Share,
    call: Request<Streaming<PutRequest>>,
) -> mpsc::Receiver<Result<PutResponse, Status>> {
    let (responses, receiver) = mpsc::channel(REQUESTS_MAX);
    let has_heartbeats = heartbeats::are_wanted(&call);
    let zone = CallerZone::of(&call);
    tokio::spawn(Origin::current().run(async move {
        let waits = Waits::default();
        let heartbeat = || PutResponse {
            heartbeat: Some(Heartbeat {
                problem: shared.node.problem_or_isolation(waits.problem()),
                ..Heartbeat::default()
            }),
            ..PutResponse::default()
        };
        let ended = tokio::select! {
            ended = run(&shared, &permit, &meter, &memory, &waits, call, &responses) => ended,
            never = heartbeats::send(&responses, heartbeat), if has_heartbeats => match never {},
            () = responses.closed() => Ok(()),
            error = shared.node.calls_ended() => Err(error),
            error = zone.failback() => Err(error),
        };
        if let Err(error) = ended {
            let _ = responses.send(Err(error.into())).await;
        }
    }));
    receiver
}

async fn run(
    shared: &Arc<Shared>,
    permit: &CallerPermit,
    meter: &Meter,
    memory: &Share,
    waits: &Waits,
    call: Request<Streaming<PutRequest>>,
    responses: &mpsc::Sender<Result<PutResponse, Status>>,
) -> Result<(), WireError> {
    let accepts_partial = call.metadata().contains_key(PARTIAL_RESPONSES_HEADER);
    let mut requests = call.into_inner();
    let slots = Arc::new(Semaphore::new(REQUESTS_MAX));
    let (mut pace, mut last_arrival) = (Pace::default(), Instant::now());
    let mut writes = JoinSet::new();
    // Declared last, so that it is dropped before the writes are cancelled.
    let call = Call { turns: Turns::default(), waits: waits.clone(), accepts_partial };
    let ended = loop {
        let mut slot = slots.clone().acquire_owned().await.ok();
        while writes.try_join_next().is_some() {}
        while writes.len() >= UNFINISHED_MAX {
            writes.join_next().await;
        }
        let request = match requests.message().await {
            Ok(Some(request)) => request,
            Ok(None) => break Ok(()),
            // The earlier requests are answered first, so the client can tell which one was refused.
            Err(status) if matches!(status.code(), Code::InvalidArgument | Code::OutOfRange) => {
                break Err(WireError::new(Reason::InvalidArgument, status.message()));
            }
            // The connection broke.
            Err(_) => return Ok(()),
        };
        let (number, now) = (request.number, Instant::now());
        let is_fast = pace.is_fast_with(request.records.iter().map(bytes_of).sum(), now - last_arrival);
        last_arrival = now;
        match shared.accept(permit, meter, memory, request, &call).await {
            Ok(mut write) => {
                let (responses, origin) = (responses.clone(), Origin::current());
                writes.spawn(origin.run(async move {
                    while let Some(mut response) = write.next().await {
                        response.advised = response.advised.filter(|size| is_fast || is_reduced(size));
                        let _ = responses.send(Ok(response)).await;
                        drop(slot.take());
                    }
                }));
            }
            // Clients repeat the requests of a call that has ended, but may treat a refusal as final. Earlier requests may
            // have been written without an answer.
            Err(NotAccepted::Call(error)) => return Err(WireError::new(Reason::OutcomeUnknown, error.message)),
            Err(NotAccepted::Request(error)) => {
                let refused = Some(failure(&error, error.perhaps_applied()));
                let _ = responses
                    .send(Ok(PutResponse {
                        number,
                        refused,
                        keeps_headers: true,
                        keeps_kafka_fields: true,
                        ..PutResponse::default()
                    }))
                    .await;
            }
        }
    };
    while writes.join_next().await.is_some() {}
    ended
}
