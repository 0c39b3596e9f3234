//! One call to the leader of a shard, repeated through failovers until it answers or the time is over.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use thalweg_proto::errors::WireError;
use thalweg_proto::v1::ShardRef;
use thalweg_types::{ShardId, StreamId, StreamName};
use tokio::time::Instant;

use crate::client::Client;
use crate::routing::Image;
use crate::transport::backoff::Backoff;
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
    restore(ask_leader_erased(client, stream, shard, timeout, Box::new(move |id, line| erase(call(id, line)))))
}

fn ask_leader_erased<'a>(
    client: &'a Client,
    stream: &'a StreamName,
    shard: ShardId,
    timeout: Duration,
    call: Box<dyn Fn(StreamId, CallChannel) -> AnyRpc<'a> + Send + Sync + 'a>,
) -> BoxFuture<'a, Result<AnyAnswer, CallError>> {
    Box::pin(async move {
        let (routing, began) = (client.routing(stream), Instant::now());
        let image = routing.known(timeout).await.map_err(|error| error.into_call_error(began.elapsed()))?;
        let mut backoff = Backoff::seeded(client.random().seed());
        let mut hint = None;
        loop {
            let newest = routing.image().unwrap_or_else(|| image.clone());
            let address = hint.take().unwrap_or_else(|| newest.candidate(shard, backoff.failures()));
            let asking = |line| call(image.stream_id(), line);
            let attempt_end = (began + timeout).min(Instant::now() + ATTEMPT_MAX);
            let attempt = ask_erased(client, &address, "answer", attempt_end, Box::new(asking));
            let error: WireError = match routing.unless_replaced(shard, &address, attempt).await {
                Ok(answer) => {
                    // A hint may name a silent former leader, for which every later call would wait first.
                    let is_same_term = |now: Arc<Image>| now.leader_term(shard) == newest.leader_term(shard);
                    if backoff.failures() > 0 && routing.image().is_some_and(is_same_term) {
                        routing.note_leader(shard, &address);
                    }
                    return Ok(answer);
                }
                Err(error) => error,
            };
            match retry_decision(&error, Idempotency::Idempotent) {
                RetryDecision::GiveUp => return Err(CallError::Refused(error)),
                RetryDecision::TryAt(leader) => {
                    routing.note_leader(shard, &leader);
                    hint = Some(leader);
                }
                RetryDecision::TryElsewhere => {}
            }
            let delay = backoff.next_for_other_node();
            if began.elapsed() + delay >= timeout {
                return Err(CallError::Refused(error));
            }
            tokio::time::sleep(delay).await;
        }
    })
}
