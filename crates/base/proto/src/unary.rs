//! Hides the message types of unary methods from tonic, so that all methods share one copy of its generic code.
//!
//! Otherwise tonic's framing and body adapters are compiled for each method, in every crate that calls or serves it.
//! The build script routes the generated clients through [`request`] and [`response`], and the generated servers through
//! [`Handler`]. This costs a few small allocations per call, and copies no payload. Streaming methods are not affected.
//!
//! A caller in the server's own process can receive a response as a value: see [`SkipResponseEncoding`].

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use tonic::codec::EncodeBuf;
use tonic::codegen::BoxFuture;
use tonic::server::UnaryService;
use tonic::{Request, Response, Status};

use crate::codec::{Decode, Encode};

/// A message of any type that is about to be encoded.
pub(crate) struct Outgoing(Box<dyn Encode>);

impl Outgoing {
    fn new(message: impl Message + 'static) -> Outgoing {
        Outgoing(Box::new(message))
    }
}

impl Encode for Outgoing {
    fn write(&self, buffer: &mut EncodeBuf<'_>) {
        self.0.write(buffer);
    }
}

/// A received message that has not been decoded yet.
pub(crate) struct Incoming(Bytes);

impl Incoming {
    fn decode<M: Message + Default>(self) -> Result<M, Status> {
        M::decode(self.0).map_err(malformed)
    }
}

impl Decode for Incoming {
    fn read(message: Bytes) -> Result<Incoming, Status> {
        Ok(Incoming(message))
    }
}

/// An extension of a unary request. If the server is in the same process, it returns the response message as a value, so
/// payloads are not copied and the size limits for messages do not apply. Extensions are not sent over a connection, so a
/// remote caller can neither use nor forge this.
#[derive(Clone, Copy, Debug)]
pub struct SkipResponseEncoding;

/// The message of a response whose body contains only an empty one.
#[derive(Clone)]
struct Attached(Arc<dyn Any + Send + Sync>);

impl Attached {
    fn into_message<M: Message + 'static>(self) -> Result<M, Status> {
        let message = self.0.downcast::<M>().ok().and_then(Arc::into_inner);
        message.ok_or_else(|| Status::internal("the attached response is shared or has another type"))
    }
}

/// Moves the message of a response into its extensions.
fn attach(response: Response<Attached>) -> Response<Outgoing> {
    let (metadata, message, mut extensions) = response.into_parts();
    extensions.insert(message);
    Response::from_parts(metadata, Outgoing::new(()), extensions)
}

/// gRPC specifies the code `INTERNAL` for a message that cannot be parsed.
fn malformed(error: prost::DecodeError) -> Status {
    Status::internal(error.to_string())
}

/// Erases the type of a client's request.
pub(crate) fn request(request: Request<impl Message + 'static>) -> Request<Outgoing> {
    request.map(Outgoing::new)
}

/// Decodes the response that a client has received.
pub(crate) fn response<M: Message + Default + 'static>(response: Response<Incoming>) -> Result<Response<M>, Status> {
    let (metadata, message, mut extensions) = response.into_parts();
    let message = match extensions.remove::<Attached>() {
        Some(attached) => attached.into_message::<M>()?,
        None => message.decode::<M>()?,
    };
    Ok(Response::from_parts(metadata, message, extensions))
}

type Reply = BoxFuture<Response<Outgoing>, Status>;

/// The server's implementation of any unary method.
pub(crate) struct Handler(Box<dyn FnMut(Request<Incoming>) -> Result<Reply, Status> + Send>);

impl Handler {
    pub(crate) fn new<M, S>(mut method: S) -> Handler
    where
        M: Message + Default,
        S: UnaryService<M, Response: Message + 'static, Future: Send + 'static> + Send + 'static,
    {
        Handler(Box::new(move |request| {
            let (metadata, extensions, message) = request.into_parts();
            let skips_encoding = extensions.get::<SkipResponseEncoding>().is_some();
            let reply = method.call(Request::from_parts(metadata, extensions, message.decode()?));
            Ok(Box::pin(async move {
                let response = reply.await?;
                Ok(match skips_encoding {
                    true => attach(response.map(|message| Attached(Arc::new(message)))),
                    false => response.map(Outgoing::new),
                })
            }))
        }))
    }
}

impl UnaryService<Incoming> for Handler {
    type Response = Outgoing;
    type Future = Reply;

    fn call(&mut self, request: Request<Incoming>) -> Reply {
        (self.0)(request).unwrap_or_else(|status| Box::pin(std::future::ready(Err(status))))
    }
}

#[cfg(test)]
mod tests {
    use std::future::{Ready, ready};

    use tonic::Code;

    use super::*;
    use crate::v1::TableCall;

    struct NeverCalled;

    impl UnaryService<TableCall> for NeverCalled {
        type Response = TableCall;
        type Future = Ready<Result<Response<TableCall>, Status>>;

        fn call(&mut self, _: Request<TableCall>) -> Self::Future {
            ready(Err(Status::aborted("the method was called")))
        }
    }

    struct Echo;

    impl UnaryService<TableCall> for Echo {
        type Response = TableCall;
        type Future = Ready<Result<Response<TableCall>, Status>>;

        fn call(&mut self, request: Request<TableCall>) -> Self::Future {
            ready(Ok(Response::new(request.into_inner())))
        }
    }

    fn encoded() -> Bytes {
        TableCall { operation: "Scan".to_owned(), request: Bytes::from_static(b"{}") }.encode_to_vec().into()
    }

    #[tokio::test]
    async fn a_malformed_request_does_not_reach_the_method() {
        let truncated = Request::new(Incoming(encoded().slice(..3)));
        let reply = Handler::new(NeverCalled).call(truncated).await;
        assert_eq!(reply.err().map(|status| status.code()), Some(Code::Internal));
    }

    #[tokio::test]
    async fn a_response_is_attached_without_a_copy_only_if_the_request_asks_for_it() {
        let received = encoded();
        let reply = Handler::new(Echo).call(Request::new(Incoming(received.clone()))).await.unwrap();
        assert!(reply.extensions().get::<Attached>().is_none());

        let mut asking = Request::new(Incoming(received.clone()));
        asking.extensions_mut().insert(SkipResponseEncoding);
        let reply = Handler::new(Echo).call(asking).await.unwrap();
        let echoed = response::<TableCall>(reply.map(|_| Incoming(Bytes::new()))).unwrap().into_inner();
        assert_eq!(echoed.operation, "Scan");
        assert!(received.as_ptr_range().contains(&echoed.request.as_ptr()));
    }

    #[test]
    fn a_payload_is_decoded_without_a_copy() {
        let received = encoded();
        let decoded: TableCall = Incoming(received.clone()).decode().unwrap();
        assert!(received.as_ptr_range().contains(&decoded.request.as_ptr()));
    }
}
