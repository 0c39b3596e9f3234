//! Functions: naming them, calling them, and being their runtime.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1;
use thalweg_proto::v1::function_service_client::FunctionServiceClient;
pub use thalweg_proto::v1::invoke_function_response::Outcome;
pub use thalweg_proto::v1::{
    DescribeFunctionResponse as FunctionDescription, FinishInvocationRequest as Finish, Function, Invocation,
};
use tokio::time::Instant;
use tonic::Response;

use crate::client::Client;
use crate::transport::attempts::after_unknown;
use crate::transport::call::ask_line_at;
use crate::transport::erased::Rpc;
use crate::transport::retry::{CallChannel, CallError, Idempotency};
use crate::transport::stub;

/// Longer than an invocation can wait and run.
const INVOKE_TIMEOUT: Duration = Duration::from_secs(17 * 60);
/// Longer than a node waits for an invocation, or needs to pass an answer on.
const RUNTIME_TIMEOUT: Duration = Duration::from_secs(20);

/// Names and calls functions. Made by [`Client::functions`].
#[derive(Clone, Debug)]
pub struct Functions {
    client: Client,
    /// The only node that is asked, which does not pass calls on.
    node: Option<String>,
}

/// An invocation in the hands of a runtime.
pub struct Taken {
    /// The invocation.
    pub invocation: Invocation,
    /// Resolves when the invocation is over. If this is dropped before, the invocation is lost.
    pub over: BoxFuture<'static, ()>,
}

impl Client {
    /// Lambda functions, which run outside the cluster.
    pub fn functions(&self) -> Functions {
        Functions { client: self.clone(), node: None }
    }
}

impl Functions {
    /// For nodes: passes calls on to the node at this address.
    #[must_use]
    pub fn forwarding_to(self, address: String) -> Functions {
        Functions { node: Some(address), ..self }
    }

    /// Creates a function, or replaces its settings. If `secret` is empty, it keeps the one that it has.
    pub async fn put(&self, function: Function, secret: &str) -> Result<Function, CallError> {
        self.put_if(function, secret, None).await
    }

    /// As [`Self::put`], but fails unless `expected_version` is the present `changed_ms`, or 0 for a new name.
    pub async fn put_if(
        &self,
        function: Function,
        secret: &str,
        expected_version: Option<u64>,
    ) -> Result<Function, CallError> {
        let request = &v1::PutFunctionRequest { function: Some(function), secret: secret.to_owned(), expected_version };
        let put = |line| async move { stub::functions(line).put_function(request.clone()).await };
        Ok(self.client.call(Idempotency::Idempotent, put).await?.function.unwrap_or_default())
    }

    /// All functions by name.
    pub async fn list(&self) -> Result<Vec<Function>, CallError> {
        let list = |line| async move { stub::functions(line).list_functions(v1::ListFunctionsRequest {}).await };
        Ok(self.client.call(Idempotency::Idempotent, list).await?.functions)
    }

    /// Deletes a function that no trigger and no delivery names. Repeating the call changes nothing.
    pub async fn delete(&self, name: &str) -> Result<(), CallError> {
        let request = &v1::DeleteFunctionRequest { name: name.to_owned() };
        let delete = |line| async move { stub::functions(line).delete_function(request.clone()).await };
        self.client.call(Idempotency::Idempotent, delete).await.map(drop)
    }

    /// A function with its runtimes.
    pub async fn describe(&self, name: &str) -> Result<FunctionDescription, WireError> {
        let request = &v1::DescribeFunctionRequest { name: name.to_owned(), forwarded: self.node.is_some() };
        let describe = |mut stub: Stub| async move { stub.describe_function(request.clone()).await };
        self.ask(Idempotency::Idempotent, self.client.request_timeout(), describe).await
    }

    /// Calls a function once. `timeout` counts if it is shorter than that of the function.
    pub async fn invoke(&self, name: &str, payload: Bytes, timeout: Option<Duration>) -> Result<Outcome, WireError> {
        let (timeout_ms, forwarded) = (timeout.map_or(0, |timeout| timeout.as_millis() as u64), self.node.is_some());
        let request = v1::InvokeFunctionRequest { name: name.to_owned(), payload, timeout_ms, forwarded };
        let request = parking_lot::Mutex::new(request);
        let invoke = |mut stub: Stub| {
            // A node asks only one other node, so it does not keep the event while the function runs.
            let request = if forwarded { std::mem::take(&mut *request.lock()) } else { request.lock().clone() };
            async move { stub.invoke_function(request).await }
        };
        let outcome = self.ask(Idempotency::NotIdempotent, INVOKE_TIMEOUT, invoke).await?.outcome;
        outcome.ok_or_else(|| WireError::new(Reason::Internal, "the node's response contains no outcome"))
    }

    /// For runtimes: waits some seconds for an invocation.
    pub async fn take(&self, name: &str) -> Result<Option<Taken>, WireError> {
        let request = &v1::TakeInvocationRequest { name: name.to_owned(), forwarded: self.node.is_some() };
        let take = |mut stub: Stub| async move {
            let mut stream = stub.take_invocation(request.clone()).await?.into_inner();
            let invocation = stream.message().await?;
            let over = Box::pin(async move { drop(stream.message().await) });
            Ok(Response::new(invocation.map(|invocation| Taken { invocation, over })))
        };
        self.ask(Idempotency::Idempotent, RUNTIME_TIMEOUT, take).await
    }

    /// For runtimes: answers an invocation.
    pub async fn finish(&self, finish: Finish) -> Result<(), WireError> {
        let request = &Finish { forwarded: self.node.is_some(), ..finish };
        let finish = |mut stub: Stub| async move { stub.finish_invocation(request.clone()).await };
        self.ask(Idempotency::Idempotent, RUNTIME_TIMEOUT, finish).await.map(drop)
    }

    /// Asks each node at most once. These calls wait by design, so the time of a call says nothing about its node.
    async fn ask<T: Send + 'static, Fut: Rpc<T>>(
        &self,
        repeat: Idempotency,
        limit: Duration,
        call: impl Fn(Stub) -> Fut + Sync,
    ) -> Result<T, WireError> {
        let (pool, mut last) = (self.client.pool(), WireError::new(Reason::Unavailable, "no node address is known"));
        let mut unknown = None;
        for address in self.node.clone().map_or_else(|| pool.addresses(), |node| vec![node]) {
            let call = |line| call(stub::functions(line));
            last = match ask_line_at(&self.client, &address, "answer", Instant::now() + limit, call).await {
                Ok(answer) if self.node.is_some() => return Ok(answer),
                Ok(answer) => {
                    pool.prefer(&address);
                    return Ok(answer);
                }
                Err(error) => error,
            };
            let may_repeat = repeat == Idempotency::Idempotent && last.perhaps_applied();
            if last.reason != Reason::Unavailable && !may_repeat {
                break;
            }
            if last.perhaps_applied() {
                unknown = Some(last.clone());
            }
        }
        Err(after_unknown(last, unknown))
    }
}

type Stub = FunctionServiceClient<CallChannel>;
