//! The FunctionService: keeps functions, calls them, and serves relays and other nodes.
//!
//! Holds: no answer contains a secret.

use std::ops::RangeInclusive;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::BoxStream;
use reqwest::Url;
use thalweg_catalog::{Catalog, CatalogOperation, Secret};
use thalweg_client::functions::Taken;
use thalweg_client::internal::CallsEnd;
use thalweg_jobs::JobAdmin;
use thalweg_node_handles::{ChangeCatalog, NodeHandles};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::permit::{CallerPermit, Shown};
use thalweg_proto::v1::function_service_server::{FunctionService, FunctionServiceServer};
use thalweg_proto::v1::*;
use thalweg_types::UnixMillis;
use thalweg_types::secrets::{masked_address, unmasked_address};
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use crate::dispatcher::Dispatcher;

/// Most bytes of a message: an event and its envelope.
const MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;
const TIMEOUT_MS_DEFAULT: u64 = 300_000;
const TIMEOUT_MS: RangeInclusive<u64> = 100..=900_000;
const CONCURRENCY: RangeInclusive<u32> = 1..=256;
const SECRET_CHARS: RangeInclusive<usize> = 32..=128;

/// Answers clients.
#[derive(Clone)]
pub struct FunctionApi {
    dispatcher: Dispatcher,
    /// Only for what all that came with jobs has in common.
    jobs: JobAdmin,
    change: ChangeCatalog,
    calls_end: watch::Receiver<Option<CallsEnd>>,
}

/// The public service for functions.
pub fn function_service(
    dispatcher: Dispatcher,
    node: &NodeHandles,
    jobs: JobAdmin,
) -> FunctionServiceServer<FunctionApi> {
    let (change, calls_end) = (node.change.clone(), node.calls_end.clone());
    let api = FunctionApi { dispatcher, jobs, change, calls_end };
    FunctionServiceServer::new(api).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

fn invalid(text: impl Into<String>) -> WireError {
    WireError::new(Reason::InvalidArgument, text.into())
}

/// Checks the settings of a function as a node does, as far as that needs no cluster.
pub fn check_settings(given: Function, secret: String) -> Result<(), String> {
    define(given, secret).map(drop).map_err(|error| error.message)
}

/// The settings as they are kept.
fn define(given: Function, secret: String) -> Result<thalweg_catalog::Function, WireError> {
    let (concurrency, timeout_ms) = (given.concurrency.unwrap_or(1), given.timeout_ms.unwrap_or(TIMEOUT_MS_DEFAULT));
    let has_user = Url::parse(&given.url).is_ok_and(|url| !url.username().is_empty() || url.password().is_some());
    let is_secret = SECRET_CHARS.contains(&secret.len()) && secret.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let mistakes = [
        (!TIMEOUT_MS.contains(&timeout_ms), "the function timeout must be between 100ms and 15min"),
        (!CONCURRENCY.contains(&concurrency), "the function concurrency must be between 1 and 256"),
        (
            given.url.is_empty() && concurrency != 1,
            "concurrency applies only to a function with a URL: start more runtimes instead",
        ),
        (has_user, "the URL contains a user name or password, which `describe` would reveal: remove them"),
        (!secret.is_empty() && !is_secret, "the secret must consist of 32 to 128 letters and digits"),
        (
            !secret.is_empty() && !given.url.is_empty(),
            "a function with a URL cannot have a secret, because only runtimes use it",
        ),
    ];
    if let Some((_, text)) = mistakes.into_iter().find(|(is_made, _)| *is_made) {
        return Err(invalid(text));
    }
    let (url, secret) =
        (Some(given.url).filter(|url| !url.is_empty()), (!secret.is_empty()).then(|| Secret::new(secret)));
    Ok(thalweg_catalog::Function {
        name: given.name,
        url,
        concurrency,
        timeout_ms,
        secret,
        lacks_secret: false,
        changed_at: UnixMillis(0),
    })
}

/// The function and the group of each job that names one and that the permit covers. Triggers and deliveries have it in
/// the same member.
fn uses(catalog: &Catalog, permit: &CallerPermit) -> Vec<(String, String)> {
    let function = |definition: &str| {
        Some(serde_json::from_str::<serde_json::Value>(definition).ok()?["function"].as_str()?.to_owned())
    };
    let covered = catalog.jobs().filter(|(stream, _, _)| permit.covers(Shown::Stream(stream.id)));
    covered.filter_map(|(_, group, job)| Some((function(&job.definition)?, group.name.clone()))).collect()
}

fn used_by(name: &str, uses: &[(String, String)]) -> Vec<String> {
    uses.iter().filter(|(function, _)| function == name).map(|(_, job)| job.clone()).collect()
}

fn to_message(function: &thalweg_catalog::Function, uses: &[(String, String)]) -> Function {
    Function {
        name: function.name.clone(),
        url: function.url.as_deref().map(masked_address).unwrap_or_default(),
        concurrency: function.url.as_ref().map(|_| function.concurrency),
        timeout_ms: Some(function.timeout_ms),
        has_secret: function.secret.is_some(),
        changed_ms: function.changed_at.0,
        used_by: used_by(&function.name, uses),
    }
}

impl FunctionApi {
    fn catalog(&self) -> std::sync::Arc<Catalog> {
        self.dispatcher.parts().catalog.borrow().clone()
    }

    async fn message_of(&self, name: &str, permit: &CallerPermit) -> Result<Option<Function>, WireError> {
        let function = self.dispatcher.find(name).await?;
        Ok(Some(to_message(&function, &uses(&self.catalog(), permit))))
    }
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl FunctionService for FunctionApi {
    type TakeInvocationStream = BoxStream<'static, Result<Invocation, Status>>;

    async fn put_function(&self, request: Request<PutFunctionRequest>) -> Answer<PutFunctionResponse> {
        let permit = CallerPermit::of(&request);
        let PutFunctionRequest { function, secret, expected_version } = request.into_inner();
        let mut function = function.unwrap_or_default();
        let stored = self.catalog().function(&function.name).and_then(|stored| stored.url.clone()).unwrap_or_default();
        function.url = unmasked_address(function.url, &stored).map_err(|error| invalid(error.to_string()))?;
        let function = define(function, secret)?;
        if let Some(url) = &function.url {
            self.dispatcher.parts().outgoing.check(url).map_err(|refused| invalid(refused.to_string()))?;
        }
        self.jobs.must_be_upgraded().await?;
        let name = function.name.clone();
        let put = CatalogOperation::PutFunction { function: Box::new(function) };
        (self.change)(put.expecting(expected_version, self.catalog().feature_level())).await?;
        Ok(Response::new(PutFunctionResponse { function: self.message_of(&name, &permit).await? }))
    }

    async fn list_functions(&self, request: Request<ListFunctionsRequest>) -> Answer<ListFunctionsResponse> {
        let catalog = self.catalog();
        let permit = CallerPermit::of(&request);
        let uses = uses(&catalog, &permit);
        let covered = catalog.functions().filter(|function| permit.covers(Shown::Function(&function.name)));
        let functions = covered.map(|function| to_message(function, &uses)).collect();
        Ok(Response::new(ListFunctionsResponse { functions }))
    }

    async fn describe_function(&self, request: Request<DescribeFunctionRequest>) -> Answer<DescribeFunctionResponse> {
        let permit = CallerPermit::of(&request);
        let DescribeFunctionRequest { name, forwarded } = request.into_inner();
        let inbox = self.dispatcher.describe(&name, forwarded).await?;
        Ok(Response::new(DescribeFunctionResponse { function: self.message_of(&name, &permit).await?, ..inbox }))
    }

    async fn delete_function(&self, request: Request<DeleteFunctionRequest>) -> Answer<DeleteFunctionResponse> {
        let name = request.into_inner().name;
        self.jobs.must_be_upgraded().await?;
        let all = CallerPermit::everything();
        // A job may have been deleted at another node a moment ago.
        let catalog = self.jobs.catalog_soon(|catalog| used_by(&name, &uses(catalog, &all)).is_empty()).await;
        if let Some(job) = used_by(&name, &uses(&catalog, &all)).first() {
            let text = format!("`{job}` calls the function `{name}`: change or delete that job first");
            return Err(WireError::new(Reason::InUse, text).into());
        }
        (self.change)(CatalogOperation::DeleteFunction { name }).await?;
        Ok(Response::new(DeleteFunctionResponse {}))
    }

    async fn invoke_function(&self, request: Request<InvokeFunctionRequest>) -> Answer<InvokeFunctionResponse> {
        CallerPermit::of(&request).check_function(&request.get_ref().name)?;
        let InvokeFunctionRequest { name, payload, timeout_ms, forwarded } = request.into_inner();
        let timeout = (timeout_ms > 0).then(|| Duration::from_millis(timeout_ms));
        let outcome = self.dispatcher.invoke_for(&name, payload, timeout, forwarded).await?;
        Ok(Response::new(InvokeFunctionResponse { outcome: Some(outcome) }))
    }

    async fn take_invocation(&self, request: Request<TakeInvocationRequest>) -> Answer<Self::TakeInvocationStream> {
        let (TakeInvocationRequest { name, forwarded }, mut calls_end) = (request.into_inner(), self.calls_end.clone());
        // A node that is cut off would take itself for the one with the inbox.
        let sent_away = async { calls_end.wait_for(Option::is_some).await.map_or(None, |why| *why) };
        let taken = tokio::select! {
            taken = self.dispatcher.take(&name, forwarded) => taken?,
            Some(why) = sent_away => return Err(WireError::from(why).into()),
        };
        let Some(Taken { invocation, over }) = taken else {
            return Ok(Response::new(futures::stream::empty().boxed()));
        };
        let end = futures::stream::once(over).filter_map(|()| std::future::ready(None));
        Ok(Response::new(futures::stream::iter([Ok(invocation)]).chain(end).boxed()))
    }

    async fn finish_invocation(&self, request: Request<FinishInvocationRequest>) -> Answer<FinishInvocationResponse> {
        // Otherwise the id of the invocation, which cannot be guessed, is the right to answer it.
        if !request.get_ref().not_started.is_empty() {
            CallerPermit::of(&request).check_function(&request.get_ref().not_started)?;
        }
        self.dispatcher.finish(request.into_inner()).await?;
        Ok(Response::new(FinishInvocationResponse {}))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_cannot_work_are_refused() {
        let pulled = Function { name: "mail".to_owned(), ..Function::default() };
        let called = Function { url: "http://mail:8080".to_owned(), ..pulled.clone() };
        for (given, secret, said) in [
            (Function { timeout_ms: Some(0), ..pulled.clone() }, "", "100ms and 15min"),
            (Function { concurrency: Some(2), ..pulled.clone() }, "", "start more runtimes"),
            (Function { concurrency: Some(0), ..called.clone() }, "", "1 and 256"),
            (Function { url: "http://a:b@mail".to_owned(), ..called.clone() }, "", "password"),
            (pulled, "short", "32 to 128"),
            (called, &"a".repeat(32), "only runtimes use it"),
        ] {
            let error = define(given, secret.to_owned()).unwrap_err().message;
            assert!(error.contains(said), "{error}");
        }
    }
}
