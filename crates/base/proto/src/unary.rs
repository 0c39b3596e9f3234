//! Hides the message types of unary methods from tonic, so that all methods share one copy of its generic code.
//!
//! Otherwise tonic's framing and body adapters are compiled for each method, in every crate that calls or serves it.
//! The build script routes the generated clients through [`request`] and [`response`], and the generated servers through
//! [`Handler`]. This costs a few small allocations per call, and copies no payload. Streaming methods are not affected.

use bytes::{Buf, Bytes};
use prost::Message;
use tonic::codec::{DecodeBuf, EncodeBuf};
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
    fn read(buffer: &mut DecodeBuf<'_>) -> Result<Option<Incoming>, Status> {
        Ok(Some(Incoming(buffer.copy_to_bytes(buffer.remaining()))))
    }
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
pub(crate) fn response<M: Message + Default>(response: Response<Incoming>) -> Result<Response<M>, Status> {
    let (metadata, message, extensions) = response.into_parts();
    Ok(Response::from_parts(metadata, message.decode()?, extensions))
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
            let reply = method.call(Request::from_parts(metadata, extensions, message.decode()?));
            Ok(Box::pin(async move { Ok(reply.await?.map(Outgoing::new)) }))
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

    fn encoded() -> Bytes {
        TableCall { operation: "Scan".to_owned(), request: Bytes::from_static(b"{}") }.encode_to_vec().into()
    }

    #[tokio::test]
    async fn a_malformed_request_does_not_reach_the_method() {
        let truncated = Request::new(Incoming(encoded().slice(..3)));
        let reply = Handler::new(NeverCalled).call(truncated).await;
        assert_eq!(reply.err().map(|status| status.code()), Some(Code::Internal));
    }

    #[test]
    fn a_payload_is_decoded_without_a_copy() {
        let received = encoded();
        let decoded: TableCall = Incoming(received.clone()).decode().unwrap();
        assert!(received.as_ptr_range().contains(&decoded.request.as_ptr()));
    }
}
