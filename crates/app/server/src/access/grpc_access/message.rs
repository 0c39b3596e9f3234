//! Reads the only message of a call, so that it can be judged before the service sees it.
//!
//! Holds: a message is held once, and is no larger than the services accept.

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::Request;
use thalweg_proto::errors::{Reason, WireError};
use tonic::Status;

/// The largest message of a call that is not about records: the limit of the services.
const MESSAGE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// A flag for compression, and the length of the message.
const PREFIX_BYTES: usize = 5;

/// Returns the message, and the request as it was.
pub(super) async fn peek(request: Request) -> Result<(Bytes, Request), WireError> {
    let (message, request) = peek_if_readable(request).await?;
    Ok((message?, request))
}

/// As [`peek`], for a request that goes to its service whatever its message is.
pub(super) async fn peek_if_readable(request: Request) -> Result<(Result<Bytes, WireError>, Request), WireError> {
    let (parts, body) = request.into_parts();
    let whole = to_bytes(body, PREFIX_BYTES + MESSAGE_BYTES_MAX).await;
    let whole = whole.map_err(|error| {
        invalid(&format!("the request is incomplete or too large: {}", Status::from_error(error.into()).message()))
    })?;
    Ok((message_of(&whole), Request::from_parts(parts, Body::from(whole))))
}

fn message_of(body: &Bytes) -> Result<Bytes, WireError> {
    let (Some(compressed), Some(length)) = (body.first(), body.get(1..PREFIX_BYTES)) else {
        return Err(invalid("the request has no message"));
    };
    if *compressed != 0 {
        return Err(invalid("the message's compression is not supported: use gzip or none"));
    }
    let length = u32::from_be_bytes(length.try_into().expect("four bytes")) as usize;
    // A second message would not be judged.
    if body.len() != PREFIX_BYTES + length {
        return Err(invalid("the request must have exactly one message"));
    }
    Ok(body.slice(PREFIX_BYTES..))
}

fn invalid(text: &str) -> WireError {
    WireError::new(Reason::InvalidArgument, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_single_plain_message_is_read_and_the_request_stays_whole() {
        let whole: &[u8] = b"\0\0\0\0\x02ab";
        let (message, request) = peek(Request::new(Body::from(whole))).await.unwrap();
        assert_eq!((&*message, &*to_bytes(request.into_body(), 100).await.unwrap()), (&b"ab"[..], whole));
        for bad in [&b""[..], b"\0\0\0\0", b"\x01\0\0\0\x01a", b"\0\0\0\0\x05ab", b"\0\0\0\0\x01a\0\0\0\0\x01b"] {
            assert_eq!(peek(Request::new(Body::from(bad))).await.unwrap_err().reason, Reason::InvalidArgument);
        }
    }
}
