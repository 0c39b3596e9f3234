//! Erases the types of a call and of its answer, so that the code for connecting, timeouts and retries is compiled once
//! rather than for each method in each crate that calls it.

use std::any::Any;

use futures::future::BoxFuture;
use tonic::{Response, Status};

/// The future of a generated stub's method that returns a `T`.
pub(crate) trait Rpc<T>: Future<Output = Result<Response<T>, Status>> + Send {}

impl<T, F: Future<Output = Result<Response<T>, Status>> + Send> Rpc<T> for F {}

/// The answer of any method.
pub(crate) struct AnyAnswer(Box<dyn Any + Send>);

/// One attempt to call any method.
pub(crate) type AnyRpc<'a> = BoxFuture<'a, Result<Response<AnyAnswer>, Status>>;

pub(crate) fn erase<'a, T: Send + 'static>(rpc: impl Rpc<T> + 'a) -> AnyRpc<'a> {
    Box::pin(async move { Ok(rpc.await?.map(|answer| AnyAnswer(Box::new(answer)))) })
}

/// Restores the type of the answer. `T` must be the type that was passed to [`erase`].
pub(crate) fn restore<'a, T: 'static, E: 'a>(call: BoxFuture<'a, Result<AnyAnswer, E>>) -> BoxFuture<'a, Result<T, E>> {
    Box::pin(async move { Ok(*call.await?.0.downcast().expect("the caller erased an answer of this type")) })
}
