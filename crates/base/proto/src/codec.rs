//! The codec of all generated services: tonic's own for protobuf, except that it reserves the length of a message first.
//!
//! Otherwise the buffer doubles while a page of records is encoded, and most bytes are copied twice.

use std::marker::PhantomData;

use bytes::{Buf, Bytes};
use prost::Message;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::Extensions;

use crate::handover::Handover;

/// What tonic accepts unless a service sets a limit.
const MESSAGE_BYTES_DEFAULT: usize = 4 * 1024 * 1024;

/// A protobuf message, or its [stand-in](crate::unary::Outgoing) in a unary call.
pub(crate) trait Encode: Send + Sync + 'static {
    fn write(&self, buffer: &mut EncodeBuf<'_>);
}

impl<M: Message + 'static> Encode for M {
    fn write(&self, buffer: &mut EncodeBuf<'_>) {
        buffer.reserve(self.encoded_len());
        // `encode` would compute the length again.
        self.encode_raw(buffer);
    }
}

/// A protobuf message, or its [stand-in](crate::unary::Incoming) in a unary call.
pub(crate) trait Decode: Sized + Send + 'static {
    fn read(message: Bytes) -> Result<Self, Status>;
}

impl<M: Message + Default + 'static> Decode for M {
    fn read(message: Bytes) -> Result<M, Status> {
        M::decode(message).map_err(|error| Status::internal(error.to_string()))
    }
}

/// Encodes messages of `T`, and decodes those of `U`.
pub(crate) struct ReservingCodec<T, U> {
    handover: Option<Handover>,
    messages: PhantomData<(T, U)>,
}

impl<T, U> ReservingCodec<T, U> {
    /// The codec with which a server serves a request with these extensions.
    pub(crate) fn of_call(self, extensions: &Extensions, message_bytes_max: Option<usize>) -> Self {
        let attach = |handover: &Handover| handover.attach(message_bytes_max.unwrap_or(MESSAGE_BYTES_DEFAULT));
        ReservingCodec { handover: extensions.get().map(attach), ..self }
    }
}

// A derived implementation would require `T` and `U` to have defaults.
impl<T, U> Default for ReservingCodec<T, U> {
    fn default() -> Self {
        ReservingCodec { handover: None, messages: PhantomData }
    }
}

impl<T: Encode, U: Decode> Codec for ReservingCodec<T, U> {
    type Encode = T;
    type Decode = U;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self::default()
    }

    fn decoder(&mut self) -> Self {
        ReservingCodec { handover: self.handover.clone(), messages: PhantomData }
    }
}

impl<T: Encode, U> Encoder for ReservingCodec<T, U> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, message: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.write(buffer);
        Ok(())
    }
}

impl<T, U: Decode> Decoder for ReservingCodec<T, U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        let handed_over = self.handover.as_ref().and_then(Handover::take);
        U::read(handed_over.unwrap_or_else(|| buffer.copy_to_bytes(buffer.remaining()))).map(Some)
    }
}
