//! The codec of all generated services: tonic's own for protobuf, except that it reserves the length of a message first.
//!
//! Otherwise the buffer doubles while a page of records is encoded, and most bytes are copied twice.

use std::marker::PhantomData;

use prost::Message;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic_prost::ProstDecoder;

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
    fn read(buffer: &mut DecodeBuf<'_>) -> Result<Option<Self>, Status>;
}

impl<M: Message + Default + 'static> Decode for M {
    fn read(buffer: &mut DecodeBuf<'_>) -> Result<Option<M>, Status> {
        ProstDecoder::<M>::default().decode(buffer)
    }
}

/// Encodes messages of `T`, and decodes those of `U`.
pub(crate) struct ReservingCodec<T, U>(PhantomData<(T, U)>);

// A derived implementation would require `T` and `U` to have defaults.
impl<T, U> Default for ReservingCodec<T, U> {
    fn default() -> Self {
        ReservingCodec(PhantomData)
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
        Self::default()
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
        U::read(buffer)
    }
}
