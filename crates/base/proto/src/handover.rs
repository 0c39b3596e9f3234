//! Passes the large requests of a call to its decoder, past tonic's buffer.
//!
//! That buffer costs a copy. It also never shrinks, so an idle streaming call would keep the memory of its largest request.
//! Instead, the body of the call yields an empty message, for which the decoder takes the real one from here.
//!
//! Holds: at most one message waits here, because tonic decodes all that it has before it reads more of the body. A service
//! whose decoder has not called `Handover::attach` receives its messages in the ordinary way.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

/// A flag for compression, and the length of the message.
const EMPTY_MESSAGE: [u8; 5] = [0; 5];
/// Smaller messages are copied, so that they do not keep the read buffer of their connection in memory.
const MESSAGE_BYTES_MIN: usize = 32 * 1024;

/// An extension of a request, which its body and its decoder share.
#[derive(Clone, Debug, Default)]
pub struct Handover(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The limit of the service, which tonic enforces for the messages that it sees.
    message_bytes_max: usize,
    message: Option<Bytes>,
}

impl Handover {
    /// What the body yields for whole messages with their prefixes. Only a single message is handed over.
    pub fn pass(&self, framed: Bytes) -> Bytes {
        let mut state = self.0.lock();
        let bytes = framed.len().saturating_sub(EMPTY_MESSAGE.len());
        let is_one_plain_message = || framed[0] == 0 && framed[1..EMPTY_MESSAGE.len()] == (bytes as u32).to_be_bytes();
        if !(MESSAGE_BYTES_MIN..=state.message_bytes_max).contains(&bytes) || !is_one_plain_message() {
            return framed;
        }
        assert!(state.message.is_none(), "the previous message has not been decoded");
        state.message = Some(framed.slice(EMPTY_MESSAGE.len()..));
        Bytes::from_static(&EMPTY_MESSAGE)
    }

    pub(crate) fn attach(&self, message_bytes_max: usize) -> Handover {
        self.0.lock().message_bytes_max = message_bytes_max;
        self.clone()
    }

    pub(crate) fn take(&self) -> Option<Bytes> {
        self.0.lock().message.take()
    }
}

#[cfg(test)]
mod tests {
    use futures::{StreamExt, stream};
    use http_body_util::StreamBody;
    use hyper::body::Frame;
    use tonic::codec::Codec;
    use tonic::{Code, Status, Streaming};

    use super::*;
    use crate::codec::ReservingCodec;
    use crate::encode;
    use crate::v1::PutRequest;

    #[tokio::test]
    async fn messages_arrive_in_order_and_within_the_limit_of_the_service() {
        let sent = [10, 40_000, 50_000, 0, 70_000, 200_000]
            .map(|bytes| PutRequest { producer_id: vec![7; bytes].into(), ..PutRequest::default() });
        let framed = sent.each_ref().map(encode).map(|it| [&[0][..], &(it.len() as u32).to_be_bytes(), &it].concat());
        let (handover, framed) = (Handover::default(), framed.map(Bytes::from));
        let mut extensions = tonic::codegen::http::Extensions::new();
        extensions.insert(handover.clone());
        let mut codec = ReservingCodec::<PutRequest, PutRequest>::default().of_call(&extensions, Some(100_000));
        let frames = stream::iter(framed.clone()).map(move |it| Ok::<_, Status>(Frame::data(handover.pass(it))));
        let mut requests = Streaming::new_request(codec.decoder(), StreamBody::new(frames), None, Some(100_000));
        for (sent, framed) in sent.iter().zip(&framed).take(5) {
            let received = requests.message().await.unwrap().unwrap();
            assert_eq!(&received, sent);
            assert_eq!(framed.as_ptr_range().contains(&received.producer_id.as_ptr()), framed.len() > 32 * 1024);
        }
        assert_eq!(requests.message().await.unwrap_err().code(), Code::OutOfRange);
    }

    #[test]
    fn several_messages_in_one_frame_take_the_ordinary_way() {
        let handover = Handover::default().attach(usize::MAX);
        let message = [&[0][..], &40_000_u32.to_be_bytes(), &vec![7; 40_000]].concat();
        let both = Bytes::from(message.repeat(2));
        assert_eq!((handover.pass(both.clone()), handover.take()), (both, None));
    }
}
