//! Reads the bodies of requests, with bounds on each body and on all of them together.
//!
//! Holds: a body larger than any legal request is refused, before it is read if its declared length is
//! too large, or else as soon as it exceeds the limit. The memory for all bodies is bounded, and only
//! bytes that have arrived count: a request that declares a large body and sends nothing takes no memory
//! from others. A body that stalls, or is not complete within [`ARRIVING_MAX`], is given up. So is a slow one
//! whose tenant keeps another tenant waiting.

use std::time::Duration;

use ::http::HeaderMap;
use ::http::header::CONTENT_LENGTH;
use axum::body::Body;
use bytes::Bytes;
use http_body_util::BodyExt;
use thalweg_aws_protocol::{ApiError, ErrorKind};
use thalweg_memory::{Reservation, Share};
use tokio::time::timeout;

use super::CROWDING_MAX;

/// The largest legal request is 10 MiB of records in base64 and 500 keys of 256 characters.
const BODY_BYTES_MAX: usize = 16 * 1024 * 1024;
/// A body of this size never waits. The port has counted as much for each open request.
const SMALL_BODY_BYTES: usize = 4 * 1024;
/// How long a body may wait for memory.
const ROOM_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the next piece of a body may take.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// How long a whole body may take: the largest one, at 280 KB/s.
const ARRIVING_MAX: Duration = Duration::from_secs(60);

/// The memory budget for the bodies of requests. Cheap to clone.
#[derive(Clone)]
pub(crate) struct BodyMemory(Share);

/// A body in memory. Its reservation is released when this is dropped.
#[derive(Default)]
pub(crate) struct ReceivedBody {
    /// The bytes.
    pub(crate) bytes: Bytes,
    _room: Option<Reservation>,
}

impl BodyMemory {
    pub(crate) fn new(share: Share) -> BodyMemory {
        BodyMemory(share)
    }

    /// Reads the body of a request with these headers.
    pub(crate) async fn read(&self, body: Body, headers: &HeaderMap) -> Result<ReceivedBody, ApiError> {
        let declared_bytes = declared_length(headers).unwrap_or(0);
        if declared_bytes > BODY_BYTES_MAX {
            return Err(too_large());
        }
        let late =
            |_| too_slow(format!("the request body was still incomplete after {} seconds", ARRIVING_MAX.as_secs()));
        tokio::select! {
            biased;
            read = timeout(ARRIVING_MAX, self.read_pieces(body, declared_bytes)) => read.map_err(late)?,
            () = self.0.crowding_out_after(CROWDING_MAX) => Err(busy()),
        }
    }

    async fn read_pieces(&self, mut body: Body, declared_bytes: usize) -> Result<ReceivedBody, ApiError> {
        let mut pieces = Pieces { declared_bytes, ..Pieces::default() };
        let mut room = self.0.empty();
        loop {
            let Some(piece) = next_piece(&mut body).await? else { break };
            if pieces.bytes() + piece.len() > BODY_BYTES_MAX {
                return Err(too_large());
            }
            let arrived = pieces.bytes() + piece.len();
            if arrived > SMALL_BODY_BYTES {
                timeout(ROOM_TIMEOUT, room.grow(arrived)).await.map_err(|_| busy())?;
            }
            pieces.push(piece);
        }
        Ok(ReceivedBody { bytes: pieces.joined(), _room: Some(room) })
    }
}

fn busy() -> ApiError {
    ApiError::new(ErrorKind::ServiceUnavailable, "this node has too many requests in flight; try again")
}

/// The part of a body that has arrived. A body in one piece is not copied, and one in many small pieces
/// takes no more memory than its bytes.
#[derive(Default)]
struct Pieces {
    first: Bytes,
    joined: Vec<u8>,
    /// 0 if the request declares no length.
    declared_bytes: usize,
}

impl Pieces {
    fn bytes(&self) -> usize {
        self.first.len() + self.joined.len()
    }

    fn push(&mut self, piece: Bytes) {
        if self.bytes() == 0 {
            self.first = piece;
            return;
        }
        let arrived = self.bytes() + piece.len();
        // A buffer that grows is copied each time. It also has up to twice the bytes that the budget counts.
        if (arrived..=2 * arrived).contains(&self.declared_bytes) {
            self.joined.reserve_exact(self.declared_bytes - self.joined.len());
        }
        if self.joined.is_empty() {
            self.joined.extend_from_slice(&std::mem::take(&mut self.first));
        }
        self.joined.extend_from_slice(&piece);
    }

    fn joined(self) -> Bytes {
        if self.joined.is_empty() { self.first } else { self.joined.into() }
    }
}

fn declared_length(headers: &HeaderMap) -> Option<usize> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

async fn next_piece(body: &mut Body) -> Result<Option<Bytes>, ApiError> {
    match timeout(IDLE_MAX, body.frame()).await {
        Ok(None) => Ok(None),
        Ok(Some(Ok(frame))) => Ok(Some(frame.into_data().unwrap_or_default())),
        Ok(Some(Err(error))) => {
            Err(ApiError::new(ErrorKind::Serialization, format!("the request body is incomplete: {error}")))
        }
        Err(_) => Err(too_slow(format!("no request body data arrived for {} seconds", IDLE_MAX.as_secs()))),
    }
}

fn too_slow(what: String) -> ApiError {
    ApiError::new(ErrorKind::RequestTimeout, format!("{what}; send the request again"))
}

fn too_large() -> ApiError {
    let text =
        format!("the request body is larger than {BODY_BYTES_MAX} bytes; put fewer or smaller records in a request");
    ApiError::new(ErrorKind::RequestEntityTooLarge, text)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures::{StreamExt, stream};
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_body_that_never_ends_does_not_hold_its_room_for_ever() {
        let (room, begun) = (BodyMemory::new(Share::new(BODY_BYTES_MAX)), Instant::now());
        let first = stream::iter([Bytes::from(vec![0; BODY_BYTES_MAX / 2])]);
        let rest = stream::repeat(Bytes::from_static(b"0")).then(|byte| async {
            sleep(IDLE_MAX - Duration::from_secs(1)).await;
            byte
        });
        let trickle = Body::from_stream(first.chain(rest).map(Ok::<_, Infallible>));
        let reading = timeout(2 * ARRIVING_MAX, room.read(trickle, &HeaderMap::new())).await;
        let refused = reading.expect("it is given up").map(|body| body.bytes.len()).unwrap_err();
        assert_eq!((refused.kind, begun.elapsed()), (ErrorKind::RequestTimeout, ARRIVING_MAX));
        assert_eq!(room.0.free_bytes(), BODY_BYTES_MAX);
    }

    #[test]
    fn a_declared_length_is_allocated_only_when_half_of_it_has_arrived() {
        let mut pieces = Pieces { declared_bytes: 8_000, ..Pieces::default() };
        let capacities = [10, 10, 980, 3_000, 4_000].map(|bytes| {
            pieces.push(vec![7; bytes].into());
            pieces.joined.capacity()
        });
        assert_eq!(capacities, [0, 20, 1_000, 8_000, 8_000]);
        assert_eq!(pieces.joined(), vec![7; 8_000]);
    }
}
