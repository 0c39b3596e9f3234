//! One call to any node: tried at one node after another until one answers or the timeout has passed.
//!
//! Which failures are retried, and where, is decided in [`super::attempts`].

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use thalweg_proto::errors::{META_LEADER_ADDRESS, Reason, WireError};
use thalweg_proto::v1::record_service_client::RecordServiceClient;
use thalweg_tls::rotation::has_alternatives;
use tokio::time::Instant;
use tokio::time::error::Elapsed;
use tonic::{Response, Status};

use crate::client::Client;
use crate::transport::attempts::{Attempt, RetryPolicy, repeat};
use crate::transport::erased::{AnyAnswer, AnyRpc, Rpc, erase, restore};
use crate::transport::pool::Connection;
pub use crate::transport::retry::CallError;
use crate::transport::retry::{CallChannel, Idempotency, is_broken_connection};
use crate::transport::{outdated, stub};

/// Turns the outcome of a call into an answer or an error, and drops the connection if that is what failed.
/// `late` is the text for a call that got no answer in time.
pub(crate) fn settle<T>(
    client: &Client,
    connection: &Connection,
    outcome: Result<Result<Response<T>, Status>, Elapsed>,
    late: impl FnOnce() -> String,
) -> Result<T, WireError> {
    match outcome {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(status)) => {
            if is_broken_connection(&status) {
                client.pool().forget(connection);
            }
            Err(WireError::from_status(&status))
        }
        Err(_) => Err(WireError::new(Reason::Timeout, late())),
    }
}

/// Asks one node about records, once. `deadline` includes connecting; `what` names the missing answer in the error.
pub(crate) fn ask_at<'a, T: Send + 'static, Fut: Rpc<T> + 'a>(
    client: &'a Client,
    address: &'a str,
    what: &'a str,
    deadline: Instant,
    call: impl FnOnce(RecordServiceClient<CallChannel>) -> Fut + Send + 'a,
) -> BoxFuture<'a, Result<T, WireError>> {
    ask_line_at(client, address, what, deadline, |line| call(stub::records(line)))
}

/// As [`ask_at`], for any service.
pub(crate) fn ask_line_at<'a, T: Send + 'static, Fut: Rpc<T> + 'a>(
    client: &'a Client,
    address: &'a str,
    what: &'a str,
    deadline: Instant,
    call: impl FnOnce(CallChannel) -> Fut + Send + 'a,
) -> BoxFuture<'a, Result<T, WireError>> {
    restore(ask_erased(client, address, what, deadline, Box::new(|line| erase(call(line)))))
}

pub(super) fn ask_erased<'a>(
    client: &'a Client,
    address: &'a str,
    what: &'a str,
    deadline: Instant,
    call: Box<dyn FnOnce(CallChannel) -> AnyRpc<'a> + Send + 'a>,
) -> BoxFuture<'a, Result<AnyAnswer, WireError>> {
    Box::pin(async move {
        let connection = client.pool().connection_by(address, deadline).await?;
        let asking = call(client.pool().call_channel(&connection, None));
        let outcome = tokio::time::timeout_at(deadline, asking).await;
        settle(client, &connection, outcome, || format!("{address} sent no {what} in time"))
    })
}

/// Starts an attempt of a call on the given channel.
type StartRpc<'a> = dyn Fn(CallChannel) -> AnyRpc<'a> + Send + Sync + 'a;

/// After this time without an answer, an idempotent call is tried at another node.
const IDEMPOTENT_ATTEMPT_MAX: Duration = Duration::from_secs(3);
/// A call that is not idempotent is retried only while this much time remains.
const LAST_ATTEMPT_MIN: Duration = Duration::from_millis(250);

impl Client {
    /// Runs `call` at one node after another until one answers or `request_timeout` has passed.
    pub(crate) fn call<'a, T: Send + 'static, Fut: Rpc<T> + 'a>(
        &'a self,
        idempotency: Idempotency,
        call: impl Fn(CallChannel) -> Fut + Send + Sync + 'a,
    ) -> BoxFuture<'a, Result<T, CallError>> {
        restore(self.call_erased(idempotency, Box::new(move |line| erase(call(line)))))
    }

    fn call_erased<'a>(
        &'a self,
        idempotency: Idempotency,
        call: Box<StartRpc<'a>>,
    ) -> BoxFuture<'a, Result<AnyAnswer, CallError>> {
        Box::pin(async move {
            let timeout = self.request_timeout();
            // An attempt that the deadline cuts short would turn a certain refusal into an unknown outcome.
            let attempt_min = match idempotency {
                Idempotency::NotIdempotent => (timeout / 10).min(LAST_ATTEMPT_MIN),
                Idempotency::Idempotent | Idempotency::IdempotentAndSlow => Duration::ZERO,
            };
            let policy = RetryPolicy { attempt_min, ..RetryPolicy::new(idempotency, timeout) };
            let started = Instant::now();
            let target = &AnyNode { client: self, policy, started, misconfigured: AtomicUsize::new(0) };
            let call = &*call;
            repeat(self, policy, started, |attempt| async move {
                let connection = target.connect(&attempt).await?;
                target.ask(&attempt, &connection, call).await.map_err(CallError::Refused)
            })
            .await
        })
    }
}

/// The target of a call that any node answers.
struct AnyNode<'a> {
    client: &'a Client,
    policy: RetryPolicy,
    started: Instant,
    /// Attempts to connect that failed for good.
    misconfigured: AtomicUsize,
}

impl AnyNode<'_> {
    fn remaining(&self) -> Duration {
        self.policy.timeout.saturating_sub(self.started.elapsed())
    }

    async fn connect(&self, attempt: &Attempt) -> Result<Connection, CallError> {
        let client = self.client;
        let address = attempt.hint.clone().unwrap_or_else(|| {
            let addresses = client.pool().addresses();
            // A name for several nodes has two attempts, because the next address may be that of the node that has failed.
            let repeats = usize::from(has_alternatives(&addresses[0]));
            addresses[attempt.failures_without_hint.saturating_sub(repeats) % addresses.len()].clone()
        });
        let waited = self.started.elapsed();
        let connected = client.pool().connection_by(&address, self.started + self.policy.timeout).await;
        connected.map_err(|error| {
            self.misconfigured.fetch_add(usize::from(error.permanent), Ordering::Relaxed);
            match self.misconfigured.load(Ordering::Relaxed) >= client.pool().addresses().len() {
                true => CallError::Refused(error.into()),
                false => CallError::Unreachable { waited, last: error.to_string() },
            }
        })
    }

    async fn ask(
        &self,
        attempt: &Attempt,
        connection: &Connection,
        call: &StartRpc<'_>,
    ) -> Result<AnyAnswer, WireError> {
        let client = self.client;
        let RetryPolicy { idempotency, timeout, .. } = self.policy;
        let limit = match idempotency {
            Idempotency::Idempotent => self.remaining().min(IDEMPOTENT_ATTEMPT_MAX),
            Idempotency::IdempotentAndSlow | Idempotency::NotIdempotent => self.remaining(),
        };
        let outcome = tokio::time::timeout(limit, call(client.pool().call_channel(connection, Some(limit)))).await;
        let late = || {
            let late = format!("{} did not respond within {limit:.1?}", connection.address);
            let is_cut_short = limit < timeout / 10 && limit < IDEMPOTENT_ATTEMPT_MAX;
            match &attempt.last_error {
                // The deadline left the node too little time, so its silence is not the cause.
                Some(last) if is_cut_short && !matches!(idempotency, Idempotency::NotIdempotent) => last.clone(),
                Some(last) => format!("{late}; previous error: {last}"),
                None => late,
            }
        };
        let is_outdated = outcome.as_ref().is_ok_and(outdated::is_marked);
        let answer = settle(client, connection, outcome, late);
        if is_outdated
            && !answer.as_ref().is_err_and(WireError::perhaps_applied)
            && let Some(current) = outdated::find_current(client.pool(), &connection.address, self.remaining()).await
        {
            let text = format!("{} is cut off from the other nodes", connection.address);
            return Err(WireError::new(Reason::NotLeader, text).with(META_LEADER_ADDRESS, current));
        }
        if answer.as_ref().is_err_and(|error| error.reason == Reason::Unavailable) {
            client.pool().leave(connection);
        }
        let answer = answer?;
        client.pool().prefer(&connection.address);
        Ok(answer)
    }
}
