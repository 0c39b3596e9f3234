//! Finds the leader of the shard that has the lease tables. The first table of a cluster creates that shard.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::{DescribeStreamRequest, ShardRef, UpdateAccountRequest};
use thalweg_types::StreamName;
use tokio::time::Instant;

use crate::admin::streams::CreateStream;
use crate::client::Client;
use crate::transport::attempts::{Attempt, RetryPolicy, repeat};
use crate::transport::erased::{AnyAnswer, AnyRpc, Rpc, erase, restore};
use crate::transport::leader_call::ShardLeader;
use crate::transport::retry::{CallChannel, CallError, Idempotency, may_be_outdated};
use crate::transport::stub;

/// How long one node may take to answer. A leader gives up sooner.
const ATTEMPT_MAX: Duration = Duration::from_secs(6);

/// Starts an attempt of a call to the given shard.
type StartRpc<'a> = dyn Fn(ShardRef, CallChannel) -> AnyRpc<'a> + Send + Sync + 'a;

#[derive(Debug)]
pub(super) struct Leader {
    client: Client,
    stream: StreamName,
    attempt_max: Duration,
    /// The stream is never deleted.
    is_known_to_exist: AtomicBool,
}

impl Leader {
    pub(super) fn new(client: Client) -> Leader {
        Leader {
            client,
            stream: StreamName::of_lease_tables(),
            attempt_max: ATTEMPT_MAX,
            is_known_to_exist: AtomicBool::new(false),
        }
    }

    /// For loading a table, which may take as long as the caller allows.
    pub(super) fn patient(&self) -> Leader {
        Leader { attempt_max: self.client.request_timeout(), ..Leader::new(self.client.clone()) }
    }

    /// Whether the cluster has the shard. A node that lacks it is believed only after the controller has confirmed its
    /// catalog.
    pub(super) async fn exists(&self) -> Result<bool, CallError> {
        if self.is_known_to_exist.load(Ordering::Relaxed) {
            return Ok(true);
        }
        let describe = |line: CallChannel| async move {
            let request = DescribeStreamRequest { name: self.stream.to_string() };
            if let Ok(found) = stub::streams(line.clone()).describe_stream(request.clone()).await {
                return Ok(found);
            }
            stub::cluster(line.clone()).update_account(UpdateAccountRequest::default()).await?;
            stub::streams(line).describe_stream(request).await
        };
        match self.client.call(Idempotency::Idempotent, describe).await {
            Ok(_) => self.is_known_to_exist.store(true, Ordering::Relaxed),
            Err(error) if error.reason() == Some(Reason::StreamNotFound) => return Ok(false),
            Err(error) => return Err(not_sent(error)),
        }
        Ok(true)
    }

    pub(super) async fn create(&self) -> Result<(), CallError> {
        match self.client.streams().create(&self.stream, CreateStream::default()).await {
            Err(error) if error.reason() != Some(Reason::AlreadyExists) => Err(not_sent(error)),
            _ => Ok(()),
        }
    }

    /// Has the leader answer a call. It is tried until the client's timeout has passed since `began`.
    pub(super) fn ask<'a, T: Send + 'static, Fut: Rpc<T> + 'a>(
        &'a self,
        idempotency: Idempotency,
        began: Instant,
        call: impl Fn(ShardRef, CallChannel) -> Fut + Send + Sync + 'a,
    ) -> BoxFuture<'a, Result<T, CallError>> {
        restore(self.ask_erased(idempotency, began, Box::new(move |shard, line| erase(call(shard, line)))))
    }

    fn ask_erased<'a>(
        &'a self,
        idempotency: Idempotency,
        began: Instant,
        call: Box<StartRpc<'a>>,
    ) -> BoxFuture<'a, Result<AnyAnswer, CallError>> {
        let timeout = self.client.request_timeout();
        let policy = RetryPolicy {
            may_be_outdated,
            outdated_max: timeout,
            redirects_at_once: true,
            ..RetryPolicy::new(idempotency, timeout)
        };
        Box::pin(async move {
            let call = &*call;
            let attempt =
                |attempt| async move { self.attempt(attempt, began + timeout, call).await.map_err(CallError::Refused) };
            repeat(&self.client, policy, began, attempt).await
        })
    }

    /// `deadline` limits only the wait for the routing: a write that it cut short would have an unknown outcome.
    async fn attempt(&self, attempt: Attempt, deadline: Instant, call: &StartRpc<'_>) -> Result<AnyAnswer, WireError> {
        let routing = &self.client.routing(&self.stream);
        let image = routing.known(deadline.saturating_duration_since(Instant::now())).await;
        let image = image.map_err(|error| WireError::new(Reason::Unavailable, error.to_string()))?;
        let opening = || WireError::new(Reason::Unavailable, "the shard that stores the lease tables is still opening");
        let shard = image.open_shards().next().ok_or_else(opening)?.id;
        let named = ShardRef { stream_id: image.stream_id().0, shard: shard.0 };
        let leader = ShardLeader { client: &self.client, routing, image, shard };
        leader.ask(&attempt, Instant::now() + self.attempt_max, |line| call(named, line)).await
    }
}

/// The error of a call that came before the operation, so that the operation itself had no effect.
fn not_sent(error: CallError) -> CallError {
    match error.perhaps_applied() {
        true => CallError::Refused(WireError::new(Reason::Unavailable, error.to_string())),
        false => error,
    }
}

pub(super) fn bad_answer(what: &str) -> CallError {
    CallError::BadAnswer(format!("the lease tables returned {what}"))
}
