//! gRPC's gzip encoding for all services of the public port.
//!
//! tonic's own support would compress every response for any client that advertises gzip, which most runtimes do by
//! default. Here the client has to ask with [`COMPRESSION_HEADER`], and only messages that shrink are compressed.
//!
//! Holds: services and access control see only plain messages. A request is decompressed when its service reads it, to at
//! most [`MESSAGE_BYTES_MAX`], and its connection is charged for that memory first.

use std::io::Read;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, BodyDataStream, Bytes, HttpBody};
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use bytes::{Buf, BytesMut};
use flate2::bufread::GzDecoder;
use futures::{TryStreamExt, stream};
use http::HeaderValue;
use http_body_util::{BodyStream, StreamBody};
use hyper::body::Frame;
use parking_lot::Mutex;
use thalweg_node_handles::compression;
use thalweg_proto::errors::{Reason, WireError};
use tonic::Status;

use super::connection_memory::bodies::{PREFIX_BYTES, holding};
use super::connection_memory::{Charge, Connection};
use super::public::is_grpc;
use super::zones::zone_of;

/// `gzip` requests compressed responses. `auto` does so unless the client is in the node's zone.
const COMPRESSION_HEADER: &str = "thalweg-compression";
const ENCODING_HEADER: &str = "grpc-encoding";
const COMPRESSED_FLAG: u8 = 1;
/// The largest message that a service accepts.
const MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Work on more bytes would delay the other tasks of a runtime thread.
const INLINE_BYTES_MAX: usize = 64 * 1024;

/// Adds the encoding to the gRPC calls of a node in `zone`.
pub(crate) fn supported(router: Router, zone: &str) -> Router {
    let zone: Arc<str> = zone.into();
    router.layer(from_fn(move |request: Request, next: Next| serve(request, next, zone.clone())))
}

async fn serve(mut request: Request, next: Next, zone: Arc<str>) -> Response {
    if !is_grpc(&request) {
        return next.run(request).await;
    }
    let wanted = request.headers().get(COMPRESSION_HEADER);
    let compresses = wanted.is_some_and(|mode| mode == "gzip" || (mode == "auto" && zone_of(&request) != Some(&zone)));
    let mut charge = None;
    if request.headers().get(ENCODING_HEADER).is_some_and(|encoding| encoding == "gzip") {
        request.headers_mut().remove(ENCODING_HEADER);
        let connection = request.extensions().get::<Arc<Connection>>();
        charge = connection.map(|connection| Arc::new(Mutex::new(connection.charge(0))));
        request = request.map(|body| decompressed(body, charge.clone()));
    }
    let mut response = next.run(request).await;
    // The handler of a unary call keeps its message until it responds.
    drop(charge);
    if !compresses || response.body().is_end_stream() {
        return response;
    }
    response.headers_mut().insert(ENCODING_HEADER, HeaderValue::from_static("gzip"));
    response.map(compressed)
}

/// Each frame of a response contains whole messages.
fn compressed(body: Body) -> Body {
    Body::new(StreamBody::new(BodyStream::new(body).and_then(|frame| async move {
        match frame.into_data() {
            Ok(data) => run_sized(data.len(), move || Frame::data(compress_frame(data))).await,
            Err(trailers) => Ok(trailers),
        }
    })))
}

fn compress_frame(frame: Bytes) -> Bytes {
    let mut rest = frame.clone();
    let mut parts = Vec::new();
    while let Some(length) = framed_len(&rest) {
        let message = rest.split_to(length);
        parts.push(compress(&message[PREFIX_BYTES..]).unwrap_or(message));
    }
    if parts.iter().all(|part| part[0] != COMPRESSED_FLAG) {
        return frame;
    }
    // The plain frame owns the reservation that counts the response until it is sent.
    holding(parts.concat().into(), frame)
}

/// The compressed message with its prefix, if compression is worthwhile.
fn compress(plain: &[u8]) -> Option<Bytes> {
    let gzip = compression::if_worthwhile(plain, compression::gzip)?;
    Some(with_prefix([&[0; PREFIX_BYTES][..], &gzip].concat(), COMPRESSED_FLAG))
}

fn decompressed(body: Body, charge: Option<Arc<Mutex<Charge>>>) -> Body {
    let requests = Requests { frames: body.into_data_stream(), buffer: BytesMut::new(), charge };
    Body::from_stream(stream::try_unfold(requests, |mut requests| async move {
        requests.next().await.map(|message| message.map(|message| (message, requests)))
    }))
}

struct Requests {
    frames: BodyDataStream,
    buffer: BytesMut,
    /// For the last decompressed message.
    charge: Option<Arc<Mutex<Charge>>>,
}

impl Requests {
    /// The next message with its prefix.
    async fn next(&mut self) -> Result<Option<Bytes>, axum::Error> {
        let message = loop {
            if let Some(length) = framed_len(&self.buffer) {
                check_size(length - PREFIX_BYTES)?;
                if length <= self.buffer.len() {
                    break self.buffer.split_to(length).freeze();
                }
            }
            if self.buffer.is_empty() {
                // An idle call must not keep the allocation of its largest message.
                self.buffer = BytesMut::new();
            }
            match self.frames.try_next().await? {
                Some(frame) => self.buffer.extend_from_slice(&frame),
                None if self.buffer.is_empty() => return Ok(None),
                None => return Err(invalid("the request ends inside a message".to_owned())),
            }
        };
        if message[0] != COMPRESSED_FLAG {
            return Ok(Some(message));
        }
        // A gzip stream ends with the length of its content.
        let plain_bytes = (&message[message.len() - 4..]).get_u32_le() as usize;
        check_size(plain_bytes)?;
        if let Some(charge) = &self.charge {
            charge.lock().set(plain_bytes);
        }
        let plain =
            run_sized(plain_bytes.max(message.len()), move || decompress(&message[PREFIX_BYTES..], plain_bytes));
        plain
            .await?
            .map(Some)
            .ok_or_else(|| invalid("a compressed message is not a single valid gzip stream".to_owned()))
    }
}

fn decompress(gzip: &[u8], plain_bytes: usize) -> Option<Bytes> {
    let mut message = vec![0; PREFIX_BYTES + plain_bytes];
    let mut decoder = GzDecoder::new(gzip);
    decoder.read_exact(&mut message[PREFIX_BYTES..]).ok()?;
    // Reading the end verifies the checksum.
    let is_complete = decoder.read(&mut [0]).ok()? == 0 && decoder.get_ref().is_empty();
    is_complete.then(|| with_prefix(message, 0))
}

/// The length of the first message with its prefix, once the prefix is complete.
fn framed_len(bytes: &[u8]) -> Option<usize> {
    Some(PREFIX_BYTES + bytes.get(1..PREFIX_BYTES)?.get_u32() as usize)
}

/// Fills in the prefix for which `message` has left space.
fn with_prefix(mut message: Vec<u8>, flag: u8) -> Bytes {
    let length = (message.len() - PREFIX_BYTES) as u32;
    message[0] = flag;
    message[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    message.into()
}

async fn run_sized<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, axum::Error> {
    if bytes <= INLINE_BYTES_MAX {
        Ok(work())
    } else {
        tokio::task::spawn_blocking(work).await.map_err(axum::Error::new)
    }
}

fn check_size(bytes: usize) -> Result<(), axum::Error> {
    if bytes <= MESSAGE_BYTES_MAX {
        return Ok(());
    }
    Err(invalid(format!(
        "a message of {bytes} bytes exceeds the maximum of {MESSAGE_BYTES_MAX}: send smaller requests"
    )))
}

fn invalid(text: String) -> axum::Error {
    axum::Error::new(Status::from(WireError::new(Reason::InvalidArgument, text)))
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;
    use rand::rngs::SmallRng;
    use rand::{Rng, SeedableRng};
    use tower::ServiceExt;

    use super::*;

    fn message(content: impl IntoIterator<Item = u8>) -> Bytes {
        with_prefix([0; PREFIX_BYTES].into_iter().chain(content).collect(), 0)
    }

    async fn received(wire: &[u8], piece_bytes: usize) -> Result<Bytes, axum::Error> {
        let pieces = Vec::from_iter(wire.chunks(piece_bytes).map(|piece| Ok::<_, Status>(piece.to_vec())));
        to_bytes(decompressed(Body::from_stream(stream::iter(pieces)), None), usize::MAX).await
    }

    #[tokio::test]
    async fn any_mix_of_messages_survives_any_framing_and_noise_is_not_copied() {
        let noise = message(SmallRng::seed_from_u64(1).random_iter().take(9_000));
        assert_eq!(compress_frame(noise.clone()).as_ptr(), noise.as_ptr());
        let plain = [message([]), message(vec![7; 100_000]), noise, message([1]), message([2; 600])].concat();
        let wire = compress_frame(plain.clone().into());
        assert!(wire.len() < 10_000);
        for piece_bytes in [1, 4, 5, 6, 999, wire.len()] {
            assert_eq!(received(&wire, piece_bytes).await.unwrap(), plain);
        }
    }

    #[tokio::test]
    async fn a_message_that_is_too_large_misstates_its_size_or_is_cut_is_refused() {
        let good = compress(&[7; 1_000]).unwrap();
        let stating = |bytes: u32| [&good[..good.len() - 4], &bytes.to_le_bytes()].concat();
        let twice = with_prefix([&good[..], &good[PREFIX_BYTES..]].concat(), COMPRESSED_FLAG).to_vec();
        for bad in [stating(999), stating(1_001), stating(u32::MAX), good[..9].to_vec(), twice, vec![1, 0, 0, 0, 0]] {
            let status = Status::from_error(received(&bad, 100).await.unwrap_err().into());
            assert_eq!(WireError::from_status(&status).reason, Reason::InvalidArgument);
        }
    }

    #[tokio::test]
    async fn advertising_gzip_does_not_compress_responses_and_auto_spares_the_own_zone() {
        let router = supported(Router::new().fallback(async || message([7; 1_000])), "a");
        for (mode, zone, flag) in [("", "b", 0), ("auto", "a", 0), ("auto", "b", 1), ("auto", "", 1), ("gzip", "a", 1)]
        {
            let request = Request::post("/").header("content-type", "application/grpc").header("thalweg-zone", zone);
            let request = request.header("grpc-accept-encoding", "gzip").header(COMPRESSION_HEADER, mode);
            let response = router.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
            assert_eq!(to_bytes(response.into_body(), usize::MAX).await.unwrap()[0], flag, "{mode} from {zone}");
        }
    }
}
