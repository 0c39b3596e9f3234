//! Finds the leader of the shard that has the lease tables. The first table of a cluster creates that shard.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::{DescribeStreamRequest, ShardRef, UpdateAccountRequest};
use thalweg_types::StreamName;
use tokio::time::Instant;

use crate::admin::streams::CreateStream;
use crate::client::Client;
use crate::transport::backoff::Backoff;
use crate::transport::call::ask_line_at;
use crate::transport::erased::Rpc;
use crate::transport::retry::{CallChannel, CallError, Idempotency, RetryDecision, may_be_outdated, retry_decision};
use crate::transport::stub;

/// How long one node may take to answer. A leader gives up sooner.
const ATTEMPT_MAX: Duration = Duration::from_secs(6);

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
    pub(super) async fn ask<T: Send + 'static, Fut: Rpc<T>>(
        &self,
        idempotency: Idempotency,
        began: Instant,
        call: impl Fn(ShardRef, CallChannel) -> Fut + Sync,
    ) -> Result<T, CallError> {
        let deadline = began + self.client.request_timeout();
        let mut backoff = Backoff::seeded(self.client.random().seed());
        loop {
            let error = match self.attempt(backoff.failures(), deadline, &call).await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let is_final =
                retry_decision(&error, idempotency) == RetryDecision::GiveUp && !may_be_outdated(error.reason);
            let delay = backoff.next_for_other_node();
            if is_final || Instant::now() + delay >= deadline {
                return Err(CallError::Refused(error));
            }
            tokio::time::sleep(delay).await;
        }
    }

    /// Asks one node, and the leader that it names.
    async fn attempt<T: Send + 'static, Fut: Rpc<T>>(
        &self,
        failures: u32,
        deadline: Instant,
        call: &(impl Fn(ShardRef, CallChannel) -> Fut + Sync),
    ) -> Result<T, WireError> {
        let routing = self.client.routing(&self.stream);
        let image = routing.known(deadline.saturating_duration_since(Instant::now())).await;
        let image = image.map_err(|error| WireError::new(Reason::Unavailable, error.to_string()))?;
        let opening = || WireError::new(Reason::Unavailable, "the shard that stores the lease tables is still opening");
        let shard = image.open_shards().next().ok_or_else(opening)?.id;
        let named = ShardRef { stream_id: image.stream_id().0, shard: shard.0 };
        let ask = async |address: &str| {
            let asking = |line| call(named, line);
            let attempt = ask_line_at(&self.client, address, "answer", Instant::now() + self.attempt_max, asking);
            routing.unless_replaced(shard, address, attempt).await
        };
        let error = match ask(&image.candidate(shard, failures)).await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        let RetryDecision::TryAt(leader) = retry_decision(&error, Idempotency::NotIdempotent) else {
            return Err(error);
        };
        routing.note_leader(shard, &leader);
        ask(&leader).await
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
