//! The answers of handlers.

use bytes::Bytes;
use futures::stream::BoxStream;
use thalweg_aws_protocol::Struct;

use crate::http::ReservedMemory;

/// The answer to a successful request.
pub(crate) enum HandlerOutput {
    /// The operation has no output: status 200 and no body.
    Empty,
    /// The output's members.
    Output(Struct),
    /// The output's members, with the memory reserved for them, because they may be large.
    Page(Struct, ReservedMemory),
    /// The pieces of a body that is encoded already, with the memory reserved for them.
    Encoded(Vec<Bytes>, ReservedMemory),
    /// Frames of an event stream. The answer ends with the stream.
    Events(BoxStream<'static, Bytes>),
}

impl From<Struct> for HandlerOutput {
    fn from(output: Struct) -> HandlerOutput {
        HandlerOutput::Output(output)
    }
}
