//! Sends the body of a request so that the caller decides how long it is in memory.
//!
//! The HTTP client keeps a body until the answer comes. If the service reads nothing, the connection keeps it even after
//! the call was cancelled. Holds: the client gets only copies of small pieces.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use reqwest::header::CONTENT_LENGTH;
use reqwest::{Body, RequestBuilder, Response};
use tokio::sync::mpsc;

/// A connection buffers up to 16 pieces.
const PIECE_BYTES: usize = 16 * 1024;
/// How long a service that has answered with a success may take for the rest of the body.
const REST_TIMEOUT: Duration = Duration::from_secs(30);

/// Sends a request. It drops `body` when the connection has the last piece, or when the call is cancelled.
pub async fn upload(request: RequestBuilder, body: Bytes) -> reqwest::Result<Response> {
    if body.len() <= PIECE_BYTES {
        let copy = body.to_vec();
        drop(body);
        return request.body(copy).send().await;
    }
    let (pieces, mut taken) = mpsc::channel::<io::Result<Bytes>>(4);
    let stream = futures::stream::poll_fn(move |context| taken.poll_recv(context));
    // With its length, a service cannot take a body that was cut off for a whole one.
    let answer = request.header(CONTENT_LENGTH, body.len()).body(Body::wrap_stream(stream)).send();
    let mut feed = Box::pin(async move {
        for piece in body.chunks(PIECE_BYTES) {
            if pieces.send(Ok(Bytes::copy_from_slice(piece))).await.is_err() {
                break;
            }
        }
    });
    let mut answer = std::pin::pin!(answer);
    let early = tokio::select! {
        biased;
        () = &mut feed => return answer.await,
        early = &mut answer => early?,
    };
    // A service may answer first and read then.
    if early.status().is_success() {
        let _ = tokio::time::timeout(REST_TIMEOUT, feed).await;
    }
    Ok(early)
}
