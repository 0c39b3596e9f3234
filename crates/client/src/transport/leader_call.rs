//! One call to the leader of a shard, repeated through failovers until it answers or the time is over.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::ShardRef;
use thalweg_types::{ShardId, StreamId, StreamName};
use tokio::time::Instant;

use crate::client::Client;
use crate::routing::{Image, Routing};
use crate::transport::attempts::{Attempt, RetryPolicy, repeat};
use crate::transport::call::ask_erased;
use crate::transport::erased::{AnyAnswer, AnyRpc, Rpc, erase, restore};
use crate::transport::retry::{CallChannel, CallError, Idempotency, RetryDecision, retry_decision};

/// After this time without an answer, the call is sent again: another node may lead.
const ATTEMPT_MAX: Duration = Duration::from_secs(3);

/// Sends a request to the leader of a shard, with the client, the stream and the timeout of `$self`. The request names
/// the shard itself.
macro_rules! at_leader {
    ($self:ident, $shard:expr, $stub:ident.$method:ident, $request:expr) => {{
        let (shard, request) = ($shard, $request);
        $crate::transport::leader_call::ask_leader(&$self.client, &$self.stream, shard, $self.timeout, |_, line| {
            let request = request.clone();
            async move { $crate::transport::stub::$stub(line).$method(request).await }
        })
        .await
    }};
}
pub(crate) use at_leader;

/// The shard that a request names.
pub(crate) fn shard_of(shard: Option<ShardRef>) -> ShardId {
    ShardId(shard.map_or(0, |shard| shard.shard))
}

/// Has the leader of `shard` answer an idempotent call. `call` gets the incarnation of the stream.
pub(crate) fn ask_leader<'a, T: Send + 'static, Fut: Rpc<T> + 'a>(
    client: &'a Client,
    stream: &'a StreamName,
    shard: ShardId,
    timeout: Duration,
    call: impl Fn(StreamId, CallChannel) -> Fut + Send + Sync + 'a,
) -> BoxFuture<'a, Result<T, CallError>> {
    restore(ask_leader_erased(client, stream, shard, timeout, Box::new(move |id, _, line| erase(call(id, line)))))
}

/// Starts an attempt. It gets the incarnation of the stream, and what is known of the earlier attempts.
type StartRpc<'a> = dyn Fn(StreamId, &Attempt, CallChannel) -> AnyRpc<'a> + Send + Sync + 'a;

/// As [`ask_leader`], for a call whose answer depends on its earlier attempts.
pub(crate) fn ask_leader_erased<'a>(
    client: &'a Client,
    stream: &'a StreamName,
    shard: ShardId,
    timeout: Duration,
    call: Box<StartRpc<'a>>,
) -> BoxFuture<'a, Result<AnyAnswer, CallError>> {
    Box::pin(async move {
        let (routing, began) = (&client.routing(stream), Instant::now());
        let first = &routing.known(timeout).await.map_err(|error| error.into_call_error(began.elapsed()))?;
        let call = &call;
        repeat(client, RetryPolicy::new(Idempotency::Idempotent, timeout), began, |attempt| async move {
            let image = routing.image().unwrap_or_else(|| first.clone());
            let deadline = (began + timeout).min(Instant::now() + ATTEMPT_MAX);
            let leader = ShardLeader { client, routing, image, shard };
            leader
                .ask(&attempt, deadline, |line| call(first.stream_id(), &attempt, line))
                .await
                .map_err(CallError::Refused)
        })
        .await
    })
}

/// The target of an attempt that the leader of a shard must answer.
pub(crate) struct ShardLeader<'a> {
    pub(crate) client: &'a Client,
    pub(crate) routing: &'a Routing,
    /// The newest image when the attempt begins.
    pub(crate) image: Arc<Image>,
    pub(crate) shard: ShardId,
}

impl ShardLeader<'_> {
    /// Calls one node, until `deadline` or until another node is elected. Records what that shows about the leader.
    pub(crate) async fn ask<'a>(
        self,
        attempt: &Attempt,
        deadline: Instant,
        call: impl FnOnce(CallChannel) -> AnyRpc<'a> + Send,
    ) -> Result<AnyAnswer, WireError> {
        let ShardLeader { client, routing, image, shard } = self;
        let address = attempt.hint.clone().unwrap_or_else(|| image.candidate(shard, attempt.failures));
        let is_sent = AtomicBool::new(false);
        let asking = ask_erased(
            client,
            &address,
            "answer",
            deadline,
            Box::new(|line| {
                is_sent.store(true, Ordering::Relaxed);
                call(line)
            }),
        );
        match routing.unless_replaced(shard, &address, asking).await {
            Ok(answer) => {
                // A hint may name a silent former leader, for which every later call would wait first.
                let is_same_term = |now: Arc<Image>| now.leader_term(shard) == image.leader_term(shard);
                if attempt.failures > 0 && routing.image().is_some_and(is_same_term) {
                    routing.note_leader(shard, &address);
                }
                Ok(answer)
            }
            Err(mut error) => {
                // The node was replaced while the client was still connecting to it.
                if error.perhaps_applied() && !is_sent.load(Ordering::Relaxed) {
                    error.reason = Reason::NotLeader;
                }
                if let RetryDecision::TryAt(leader) = retry_decision(&error, Idempotency::Idempotent) {
                    routing.note_leader(shard, &leader);
                }
                Err(error)
            }
        }
    }
}
