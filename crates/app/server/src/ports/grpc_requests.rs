//! Keeps gRPC requests from expanding beyond the memory budget.
//!
//! ```text
//!   whole message ──► wait for memory, decompress ──► wait for memory for its lists ──► access control, service
//! ```
//! A connection is charged for the bytes that arrive. It is also charged for what a message adds to them when it is
//! decompressed and decoded, as long as the pool for connections has room. Otherwise the message waits for the share that
//! the other APIs use for their requests.
//!
//! Holds: services and access control see only plain messages. Nothing is read before they ask for it, so a call that is
//! refused by its method costs nothing.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, BodyDataStream, Bytes};
use axum::extract::Request;
use bytes::BytesMut;
use futures::{TryStreamExt, stream};
use parking_lot::Mutex;
use thalweg_memory::{Reservation, Share};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::expansion::RequestShape;
use thalweg_proto::handover::Handover;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use super::connection_memory::bodies::PREFIX_BYTES;
use super::connection_memory::{Charge, Connection};
use super::gzip::{self, COMPRESSED_FLAG, ENCODING_HEADER, framed_len};

const MIB: usize = 1024 * 1024;
/// The largest message that any service accepts, and the largest that may be sent compressed.
const MESSAGE_BYTES_MAX: usize = 32 * MIB;
const DECOMPRESSED_BYTES_MAX: usize = 16 * MIB;
/// What decoding a message may take on the smallest node. A large node allows half of its share for requests.
const DECODED_BYTES_MIN: usize = 32 * MIB;
/// A message that expands by less never waits. This covers the 2,000 records of a library's usual request.
const SMALL_BYTES: usize = 512 * 1024;
/// The memory that was measured for each byte of a request with settings.
const SETTINGS_COPIES: usize = 32;
/// How long a call may hold memory before it has to yield to another tenant.
const GRACE: Duration = Duration::from_secs(3);

/// The memory of a call's message. The caller keeps it until the response begins, as a unary handler keeps its message.
#[derive(Clone, Default)]
pub(crate) struct MessageMemory(Arc<Mutex<Option<Held>>>);

struct Held {
    charge: Charge,
    reserved: Option<Reservation>,
    _watch: Option<AbortOnDropHandle<()>>,
}

/// What the messages of a method contain.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    /// Records or other bulk data, which share the memory of their message.
    Data,
    /// Names and settings, which access control, the service and their errors copy and escape.
    Settings,
}

/// Makes the messages of a call plain, and counts them for `tenant`. Calls of nodes have no tenant.
pub(crate) fn admit(mut request: Request, tenant: Option<&str>, content: Content) -> (Request, MessageMemory) {
    let is_gzip = request.headers().get(ENCODING_HEADER).is_some_and(|encoding| encoding == "gzip");
    if is_gzip {
        request.headers_mut().remove(ENCODING_HEADER);
    }
    let payer = tenant.zip(request.extensions().get::<Arc<Connection>>());
    let payer = payer.map(|(tenant, it)| Payer { share: it.requests().for_tenant(tenant), connection: it.clone() });
    let memory = MessageMemory::default();
    if payer.is_none() && !is_gzip {
        return (request, memory);
    }
    let shape = RequestShape::of(request.uri().path());
    let handover = Handover::default();
    if shape.is_some_and(|shape| shape.is_streaming) {
        request.extensions_mut().insert(handover.clone());
    }
    let (parts, body) = request.into_parts();
    let frames = Frames { body: body.into_data_stream(), unread: Bytes::new() };
    let messages = Messages { frames, is_gzip, shape, content, payer, memory: memory.clone(), is_first: true };
    let messages = stream::try_unfold(messages, |mut messages| async move {
        messages.next().await.map(|message| message.map(|message| (message, messages)))
    });
    let body = Body::from_stream(messages.map_ok(move |message| handover.pass(message)));
    (Request::from_parts(parts, body), memory)
}

struct Payer {
    connection: Arc<Connection>,
    share: Share,
}

impl Payer {
    fn nothing(&self) -> Held {
        Held { charge: self.connection.charge(0), reserved: None, _watch: None }
    }

    /// Until the memory is free, the call reads no further request.
    async fn grow(&self, held: &mut Held, bytes: usize) {
        let more = bytes - held.charge.bytes();
        if held.reserved.is_none() && (more <= SMALL_BYTES || self.connection.has_room_for(more)) {
            held.charge.set(bytes);
        } else {
            held.reserved.get_or_insert_with(|| self.share.empty()).grow(more).await;
        }
    }

    /// A handler may wait for a quota or for a shard, and cannot give its message back.
    fn watched(&self, held: Held) -> Held {
        let watch = held.reserved.as_ref().map(|_| {
            let (share, connection) = (self.share.clone(), self.connection.clone());
            AbortOnDropHandle::new(tokio::spawn(async move {
                share.crowding_out_after(GRACE).await;
                connection.evict();
            }))
        });
        Held { _watch: watch, ..held }
    }
}

struct Messages {
    frames: Frames,
    is_gzip: bool,
    /// `None` for the standard services for health and reflection, whose requests have no lists.
    shape: Option<RequestShape>,
    content: Content,
    payer: Option<Payer>,
    memory: MessageMemory,
    is_first: bool,
}

impl Messages {
    /// The next plain message with its prefix.
    async fn next(&mut self) -> Result<Option<Bytes>, axum::Error> {
        let is_streaming = self.shape.is_none_or(|shape| shape.is_streaming);
        if is_streaming {
            // The service asks for the next message once it has counted the previous one itself.
            self.memory.0.lock().take();
        }
        let Some(mut message) = self.frames.next_message().await? else { return Ok(None) };
        if !std::mem::take(&mut self.is_first) && !is_streaming {
            return Err(invalid("the request must have exactly one message".to_owned()));
        }
        let (mut paying, mut bytes) = (self.payer.as_ref().map(|payer| (payer, payer.nothing())), 0);
        if self.is_gzip && message[0] == COMPRESSED_FLAG {
            bytes = gzip::plain_bytes(&message);
            if bytes > DECOMPRESSED_BYTES_MAX {
                return Err(invalid(too_large(bytes, DECOMPRESSED_BYTES_MAX)));
            }
            if let Some((payer, held)) = &mut paying {
                payer.grow(held, bytes).await;
            }
            let damaged = || invalid("a compressed message is not a single valid gzip stream".to_owned());
            message = gzip::decompressed(message).await?.ok_or_else(damaged)?;
        }
        let Some((payer, mut held)) = paying else { return Ok(Some(message)) };
        // The service refuses a message with any other flag.
        if let Some(shape) = self.shape.filter(|_| message[0] == 0) {
            bytes += decoded_bytes(shape, self.content, &message[PREFIX_BYTES..], &payer.share)?;
        }
        payer.grow(&mut held, bytes).await;
        *self.memory.0.lock() = Some(payer.watched(held));
        Ok(Some(message))
    }
}

fn decoded_bytes(shape: RequestShape, content: Content, message: &[u8], share: &Share) -> Result<usize, axum::Error> {
    let bytes_max = DECODED_BYTES_MIN.max(share.limit_bytes() / 2);
    let (copies, copied_bytes) = if content == Content::Settings { (SETTINGS_COPIES, message.len()) } else { (1, 0) };
    let lists_bytes = shape.expansion(message, bytes_max).map_err(|error| axum::Error::new(Status::from(error)))?;
    match copies * (copied_bytes + lists_bytes) {
        bytes if bytes <= bytes_max => Ok(bytes),
        _ => Err(invalid(format!(
            "the request has so many records, elements or characters that it would need more than {} MiB of memory: \
             send smaller requests",
            bytes_max / MIB
        ))),
    }
}

/// Cuts a body into its messages.
struct Frames {
    body: BodyDataStream,
    /// The rest of the last frame.
    unread: Bytes,
}

impl Frames {
    /// The next message with its prefix. It is copied only if it spans frames.
    async fn next_message(&mut self) -> Result<Option<Bytes>, axum::Error> {
        let mut message = BytesMut::new();
        loop {
            if self.unread.is_empty() {
                // An idle call must not keep the allocation of its last frame.
                self.unread = Bytes::new();
                match self.body.try_next().await? {
                    Some(frame) => self.unread = frame,
                    None if message.is_empty() => return Ok(None),
                    None => return Err(invalid("the request ends inside a message".to_owned())),
                }
            }
            let whole = framed_len(&self.unread).filter(|length| message.is_empty() && *length <= self.unread.len());
            if let Some(length) = whole {
                return Ok(Some(self.unread.split_to(length)));
            }
            let missing = framed_len(&message).unwrap_or(PREFIX_BYTES) - message.len();
            // Pages that are never written cost no memory.
            message.reserve(missing);
            message.extend_from_slice(&self.unread.split_to(missing.min(self.unread.len())));
            match framed_len(&message) {
                Some(length) if length == message.len() => return Ok(Some(message.freeze())),
                Some(length) if length > PREFIX_BYTES + MESSAGE_BYTES_MAX => {
                    let text = too_large(length - PREFIX_BYTES, MESSAGE_BYTES_MAX);
                    return Err(axum::Error::new(Status::out_of_range(text)));
                }
                _ => {}
            }
        }
    }
}

fn too_large(bytes: usize, bytes_max: usize) -> String {
    format!("a message of {bytes} bytes is too large for the maximum of {bytes_max}: send smaller requests")
}

fn invalid(text: String) -> axum::Error {
    axum::Error::new(Status::from(WireError::new(Reason::InvalidArgument, text)))
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;
    use futures::FutureExt;
    use thalweg_memory::{Budget, MEMORY_BYTES_MIN, Purpose};
    use thalweg_proto::encode;
    use thalweg_proto::v1::{PutRecord, PutRequest};

    use super::*;
    use crate::ports::connection_memory::ConnectionMemory;
    use crate::ports::gzip::{compress, compress_frame, with_prefix};

    const PUT: &str = "/thalweg.v1.PlainRecordService/Put";
    const PUT_STREAM: &str = "/thalweg.v1.PlainRecordService/PutStream";

    fn put(records: usize, data_bytes: usize) -> Bytes {
        let record = PutRecord { data: vec![7; data_bytes].into(), ..PutRecord::default() };
        let request = PutRequest { records: vec![record; records], ..PutRequest::default() };
        with_prefix([&[0; PREFIX_BYTES][..], &encode(&request)].concat(), 0)
    }

    struct Node {
        requests: Share,
        connection: Arc<Connection>,
    }

    impl Node {
        fn smallest() -> Node {
            let budget = Budget::new(MEMORY_BYTES_MIN, 0);
            let connection = ConnectionMemory::new(&budget).admit([127, 0, 0, 1].into());
            Node { requests: budget.share(Purpose::Requests).clone(), connection }
        }

        fn call(&self, method: &str, wire: &[u8], piece_bytes: usize) -> (Body, MessageMemory) {
            let pieces = Vec::from_iter(wire.chunks(piece_bytes).map(|piece| Ok::<_, Status>(piece.to_vec())));
            let request = Request::post(method).header(ENCODING_HEADER, "gzip").extension(self.connection.clone());
            let (request, memory) =
                admit(request.body(Body::from_stream(stream::iter(pieces))).unwrap(), Some("a"), Content::Data);
            (request.into_body(), memory)
        }

        async fn refusal(&self, method: &str, wire: &[u8]) -> Status {
            Status::from_error(to_bytes(self.call(method, wire, 1_000).0, usize::MAX).await.unwrap_err().into())
        }
    }

    #[tokio::test]
    async fn any_mix_of_messages_survives_any_framing() {
        let plain = [put(0, 0), put(1, 100_000), put(1, 1), put(3, 600), put(0, 0)].concat();
        let wire = compress_frame(plain.clone().into());
        assert!(wire.len() < 1_000);
        for (wire, piece_bytes) in
            [&wire[..], &plain].into_iter().flat_map(|it| [1, 4, 5, 6, 999, MIB].map(|n| (it, n)))
        {
            let (body, _) = Node::smallest().call(PUT_STREAM, wire, piece_bytes);
            assert_eq!(to_bytes(body, usize::MAX).await.unwrap(), plain);
        }
    }

    #[tokio::test]
    async fn a_message_that_is_too_large_misstates_its_size_or_is_cut_is_refused() {
        let good = compress(&[7; 1_000]).unwrap();
        let stating = |bytes: u32| [&good[..good.len() - 4], &bytes.to_le_bytes()].concat();
        let twice = with_prefix([&good[..], &good[PREFIX_BYTES..]].concat(), COMPRESSED_FLAG).to_vec();
        for bad in [stating(999), stating(1_001), stating(u32::MAX), good[..9].to_vec(), twice, vec![1, 0, 0, 0, 0]] {
            let status = Node::smallest().refusal("/other", &bad).await;
            assert_eq!(WireError::from_status(&status).reason, Reason::InvalidArgument);
        }
        assert_eq!(Node::smallest().refusal(PUT, &[0, 9, 0, 0, 0]).await.code(), tonic::Code::OutOfRange);
        let status = Node::smallest().refusal(PUT, &[put(1, 1), put(1, 1)].concat()).await;
        assert!(status.message().contains("exactly one message"), "{status}");
    }

    #[tokio::test]
    async fn a_message_with_too_many_elements_is_refused_before_it_is_decoded() {
        let empty_records = with_prefix([&[0; PREFIX_BYTES][..], &[0x12, 0].repeat(400_000)].concat(), 0);
        let status = Node::smallest().refusal(PUT, &compress_frame(empty_records)).await;
        assert!(status.message().contains("send smaller requests"), "{status}");
    }

    #[tokio::test]
    async fn a_large_message_waits_for_memory_and_keeps_it_until_it_is_handled() {
        let node = Node::smallest();
        let (body, memory) = node.call(PUT, &compress_frame(put(4, MIB)), MIB);
        to_bytes(body, usize::MAX).await.unwrap();
        assert_eq!(node.requests.used_bytes(), 0, "the pool for connections has room");
        drop(memory);
        let _others = node.connection.charge(30 * MIB);
        for (method, is_kept) in [(PUT, true), (PUT_STREAM, false)] {
            let taken = node.requests.reserve(node.requests.limit_bytes()).await;
            assert!(to_bytes(node.call(method, &put(100, 100), MIB).0, usize::MAX).await.is_ok());
            let (body, memory) = node.call(method, &compress_frame(put(4, MIB)), MIB);
            let mut reading = Box::pin(to_bytes(body, usize::MAX));
            assert!((&mut reading).now_or_never().is_none() && node.requests.waiting() == 1);
            drop(taken);
            reading.await.unwrap();
            assert_eq!(node.requests.used_bytes() > 4 * MIB, is_kept, "{method}");
            drop(memory);
            assert_eq!(node.requests.used_bytes(), 0);
        }
    }
}
