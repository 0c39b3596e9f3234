//! Charges a connection for its requests: their heads, the gRPC messages that are arriving, and unsent responses.
//!
//! Holds: only bytes that have arrived count, whatever length a message declares.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::response::Response;
use hyper::body::{Frame, SizeHint};
use parking_lot::Mutex;
use thalweg_access::TenantConnection;

use super::{Charge, Connection};
use crate::ports::public::is_grpc;

/// The task and the state of an open request.
const REQUEST_BYTES: usize = 8 * 1024;
/// A gRPC message begins with a flag for compression, and its length.
pub(crate) const PREFIX_BYTES: usize = 5;

type Polled = Poll<Option<Result<Frame<Bytes>, axum::Error>>>;

/// The charges of a request whose response has not begun.
pub(crate) struct CountedRequest {
    head: Charge,
    /// The last message of a gRPC call. The handler of a unary call keeps it until it responds.
    message: Option<Arc<Mutex<Charge>>>,
}

impl CountedRequest {
    pub(crate) fn begin(connection: &Arc<Connection>, mut request: Request) -> (CountedRequest, Request) {
        let headers: usize = request.headers().iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
        let head = connection.charge(REQUEST_BYTES + headers);
        let message = is_grpc(&request).then(|| Arc::new(Mutex::new(connection.charge(0))));
        connection.change(|state| {
            state.used_at = connection.node.tick();
            state.lagging_bodies += 1;
        });
        request.extensions_mut().insert(connection.clone());
        request.extensions_mut().insert::<Arc<dyn TenantConnection>>(connection.clone());
        let messages = message.clone().map(|charge| (Framing::default(), charge));
        let arriving = |body| Body::new(Arriving { body, connection: connection.clone(), is_lagging: true, messages });
        (CountedRequest { head, message }, request.map(arriving))
    }

    /// Keeps the request counted until its response has ended. [`super::grpc_answers`] counts the frames of gRPC.
    pub(crate) fn respond(self, response: Response) -> Response {
        let is_grpc = self.message.is_some();
        let head = self.head;
        hold_until_sent(response, move |bytes| {
            head.connection.change(super::State::forget_overhead);
            (!is_grpc).then(|| head.connection.charge(bytes))
        })
    }
}

/// Calls `hold` with the size of each frame of a response, and keeps the result until the frame has left the node.
pub(super) fn hold_until_sent<G: Send + 'static>(
    response: Response,
    hold: impl FnMut(usize) -> Option<G> + Send + Unpin + 'static,
) -> Response {
    response.map(|body| Body::new(Leaving { body, hold }))
}

struct Leaving<F> {
    body: Body,
    hold: F,
}

/// The same bytes, which keep `guard` until they are dropped.
pub(crate) fn holding<G: Send + 'static>(data: Bytes, guard: G) -> Bytes {
    Bytes::from_owner(HeldFrame { data, _guard: guard })
}

struct HeldFrame<G> {
    data: Bytes,
    _guard: G,
}

impl<G> AsRef<[u8]> for HeldFrame<G> {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl<G: Send + 'static, F: FnMut(usize) -> Option<G> + Unpin> HttpBody for Leaving<F> {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Polled {
        let Leaving { body, hold } = self.get_mut();
        Pin::new(body).poll_frame(context).map_ok(|frame| {
            frame.map_data(|data| match hold(data.len()) {
                Some(guard) => holding(data, guard),
                None => data,
            })
        })
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

struct Arriving {
    body: Body,
    connection: Arc<Connection>,
    is_lagging: bool,
    /// Only for gRPC. The other fronts reserve memory for what they read.
    messages: Option<(Framing, Arc<Mutex<Charge>>)>,
}

impl Arriving {
    /// Notes that the handler has read so many bytes, or with `None` that nothing is left for it.
    fn note_read(&mut self, bytes: Option<usize>) {
        let was_lagging = std::mem::replace(&mut self.is_lagging, bytes.is_some());
        self.connection.change(|state| {
            state.lagging_bodies = state.lagging_bodies + usize::from(bytes.is_some()) - usize::from(was_lagging);
            state.unread_bytes = state.unread_bytes.saturating_sub(bytes.unwrap_or(0));
            state.forget_overhead();
        });
    }
}

impl HttpBody for Arriving {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Polled {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        let data = if let Poll::Ready(Some(Ok(frame))) = &polled { frame.data_ref() } else { None };
        self.note_read(data.map(Bytes::len));
        if let Some((framing, charge)) = &mut self.messages {
            let data = data.map_or(&[][..], |data| &data[..]);
            if polled.is_pending() || !data.is_empty() {
                charge.lock().set(framing.incomplete_bytes + data.len());
                framing.advance(data);
            }
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for Arriving {
    fn drop(&mut self) {
        self.note_read(None);
    }
}

/// Follows the borders of the messages in a gRPC body.
#[derive(Default)]
struct Framing {
    /// What has arrived of the current message, with its prefix.
    incomplete_bytes: usize,
    /// The last four bytes of the prefix so far.
    length: u32,
}

impl Framing {
    fn advance(&mut self, mut data: &[u8]) {
        while let Some(first) = data.first() {
            let taken = if self.incomplete_bytes < PREFIX_BYTES {
                self.length = (self.length << 8) | u32::from(*first);
                1
            } else {
                data.len().min(PREFIX_BYTES + self.length as usize - self.incomplete_bytes)
            };
            data = &data[taken..];
            self.incomplete_bytes += taken;
            if self.incomplete_bytes == PREFIX_BYTES + self.length as usize {
                *self = Framing::default();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn only_the_arrived_part_of_the_last_message_is_incomplete(
            lengths in prop::collection::vec(0_u32..600, 0..6),
            arrived in 0_usize..300,
            piece in 1_usize..700,
        ) {
            let message = |length: u32| [&[1][..], &length.to_be_bytes(), &vec![7; length as usize]].concat();
            let mut body: Vec<u8> = lengths.into_iter().flat_map(message).collect();
            body.extend(&message(70_000)[..arrived]);
            let mut framing = Framing::default();
            body.chunks(piece).for_each(|data| framing.advance(data));
            prop_assert_eq!(framing.incomplete_bytes, arrived);
        }
    }
}
