//! The codec of all generated services: tonic's own for protobuf, except that it reserves the length of a message first.
//!
//! Otherwise the buffer doubles while a page of records is encoded, and most bytes are copied twice.

use std::marker::PhantomData;

use prost::Message;
use tonic::Status;
use tonic::codec::{Codec, EncodeBuf, Encoder};
use tonic_prost::ProstDecoder;

/// Encodes messages of `T`, and decodes those of `U`.
#[derive(Default)]
pub(crate) struct ReservingCodec<T, U>(PhantomData<(T, U)>);

pub(crate) struct ReservingEncoder<T>(PhantomData<T>);

impl<T: Message + 'static, U: Message + Default + 'static> Codec for ReservingCodec<T, U> {
    type Encode = T;
    type Decode = U;
    type Encoder = ReservingEncoder<T>;
    type Decoder = ProstDecoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        ReservingEncoder(PhantomData)
    }

    fn decoder(&mut self) -> Self::Decoder {
        ProstDecoder::default()
    }
}

impl<T: Message> Encoder for ReservingEncoder<T> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, message: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(message.encoded_len());
        // `encode` would compute the length again.
        message.encode_raw(buffer);
        Ok(())
    }
}
