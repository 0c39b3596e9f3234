//! gRPC's gzip encoding for all services of the public port.
//!
//! tonic's own support would compress every response for any client that advertises gzip, which most runtimes do by
//! default. Here the client has to ask with [`COMPRESSION_HEADER`], and only messages that shrink are compressed.
//! [`super::grpc_requests`] decides when a request is decompressed.

use std::io::Read;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use bytes::Buf;
use flate2::bufread::GzDecoder;
use futures::TryStreamExt;
use http::HeaderValue;
use http_body_util::{BodyStream, StreamBody};
use hyper::body::Frame;
use thalweg_node_handles::compression;

use super::connection_memory::bodies::{PREFIX_BYTES, holding};
use super::public::is_grpc;
use super::zones::zone_of;

/// `gzip` requests compressed responses. `auto` does so unless the client is in the node's zone.
const COMPRESSION_HEADER: &str = "thalweg-compression";
pub(super) const ENCODING_HEADER: &str = "grpc-encoding";
pub(super) const COMPRESSED_FLAG: u8 = 1;
/// Work on more bytes would delay the other tasks of a runtime thread.
const INLINE_BYTES_MAX: usize = 64 * 1024;

/// Adds the encoding to the gRPC calls of a node in `zone`.
pub(crate) fn supported(router: Router, zone: &str) -> Router {
    let zone: Arc<str> = zone.into();
    router.layer(from_fn(move |request: Request, next: Next| serve(request, next, zone.clone())))
}

async fn serve(request: Request, next: Next, zone: Arc<str>) -> Response {
    if !is_grpc(&request) {
        return next.run(request).await;
    }
    let wanted = request.headers().get(COMPRESSION_HEADER);
    let compresses = wanted.is_some_and(|mode| mode == "gzip" || (mode == "auto" && zone_of(&request) != Some(&zone)));
    let mut response = next.run(request).await;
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

pub(super) fn compress_frame(frame: Bytes) -> Bytes {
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
pub(super) fn compress(plain: &[u8]) -> Option<Bytes> {
    let gzip = compression::if_worthwhile(plain, compression::gzip)?;
    Some(with_prefix([&[0; PREFIX_BYTES][..], &gzip].concat(), COMPRESSED_FLAG))
}

/// The size of a compressed message's content, which the end of a gzip stream states. `message` has its prefix.
pub(super) fn plain_bytes(message: &[u8]) -> usize {
    (&message[message.len() - 4..]).get_u32_le() as usize
}

/// The plain form of a compressed message, both with their prefixes. `None` unless it is a single valid gzip stream.
pub(super) async fn decompressed(message: Bytes) -> Result<Option<Bytes>, axum::Error> {
    let bytes = plain_bytes(&message);
    run_sized(bytes.max(message.len()), move || decompress(&message[PREFIX_BYTES..], bytes)).await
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
pub(super) fn framed_len(bytes: &[u8]) -> Option<usize> {
    Some(PREFIX_BYTES + bytes.get(1..PREFIX_BYTES)?.get_u32() as usize)
}

/// Fills in the prefix for which `message` has left space.
pub(super) fn with_prefix(mut message: Vec<u8>, flag: u8) -> Bytes {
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

    #[test]
    fn noise_is_not_copied() {
        let noise = message(SmallRng::seed_from_u64(1).random_iter().take(9_000));
        assert_eq!(compress_frame(noise.clone()).as_ptr(), noise.as_ptr());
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
