//! Reads the frames of a connection. While Produce requests are being written, it reads the following ones ahead.
//!
//! Holds: a read that is cancelled loses no bytes. Nothing is read beyond a request of another kind, because that request
//! may change the login. A frame is read ahead only if its memory is free at once, so a connection never waits for memory
//! while it holds some. Reading ahead never takes the second half of the share, which is left to requests that need it.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::buf::Limit;
use bytes::{BufMut, Bytes};
use futures::FutureExt;
use kafka_protocol::messages::ApiKey;
use thalweg_memory::{Reservation, Share};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::timeout;

use crate::produce::ROUND_REQUESTS_MAX;

/// The largest record and some more. Its first byte is 0.
const FRAME_BYTES_MAX: usize = 12 * 1024 * 1024;
/// A frame of this size needs no reservation unless it is read ahead, and is the largest before a login.
const SMALL_FRAME_BYTES: usize = 64 * 1024;
/// Larger requests gain nothing from being written together.
const READ_AHEAD_BYTES_MAX: usize = 1024 * 1024;
pub(super) const FRAME_TIMEOUT: Duration = Duration::from_secs(30);

/// One request, without its length.
pub(super) struct Frame {
    pub(super) bytes: Bytes,
    _memory: Option<Reservation>,
}

impl Frame {
    pub(super) fn is_produce(&self) -> bool {
        self.bytes.starts_with(&(ApiKey::Produce as i16).to_be_bytes())
    }
}

/// A frame whose length is known and whose memory is reserved.
struct PartialFrame {
    bytes: Limit<Vec<u8>>,
    memory: Option<Reservation>,
}

impl PartialFrame {
    fn new(length: usize, memory: Option<Reservation>) -> PartialFrame {
        PartialFrame { bytes: Vec::with_capacity(length).limit(length), memory }
    }
}

/// What has been read from a connection and not been processed yet.
pub(super) struct Frames {
    share: Share,
    /// Whether the client has logged in, or needs no login.
    is_trusted: bool,
    complete: VecDeque<Frame>,
    /// The length of the frame after these, and how many of its bytes have arrived.
    length: [u8; 4],
    length_bytes: usize,
    partial: Option<PartialFrame>,
    is_closed: bool,
}

impl Frames {
    pub(super) fn new(share: Share) -> Frames {
        Frames {
            share,
            is_trusted: false,
            complete: VecDeque::new(),
            length: [0; 4],
            length_bytes: 0,
            partial: None,
            is_closed: false,
        }
    }

    /// Waits until a request has begun to arrive. Returns false if the client has disconnected instead.
    pub(super) async fn wait(&mut self, io: &mut (impl AsyncRead + Unpin)) -> bool {
        !self.complete.is_empty() || self.read_length(io).await.is_some()
    }

    /// The next request, or `None` if the client has disconnected. The error says why the connection has to end.
    pub(super) async fn next(
        &mut self,
        io: &mut (impl AsyncRead + Unpin),
        is_trusted: bool,
    ) -> Result<Option<Frame>, String> {
        self.is_trusted = is_trusted;
        if let Some(frame) = self.complete.pop_front() {
            return Ok(Some(frame));
        }
        let Some(length) = self.read_length(io).await else { return Ok(None) };
        if self.partial.is_none() {
            let limit = if is_trusted { FRAME_BYTES_MAX } else { SMALL_FRAME_BYTES };
            if length > limit {
                return Err(format!(
                    "request size {length} exceeds the maximum of {limit} bytes: lower `max.request.size`"
                ));
            }
            let memory = if length > SMALL_FRAME_BYTES { Some(self.share.reserve(length).await) } else { None };
            self.partial = Some(PartialFrame::new(length, memory));
        }
        let reading = timeout(FRAME_TIMEOUT, self.read_partial(io));
        reading.await.map_err(|_| "timed out waiting for the rest of a request")?;
        Ok(self.complete.pop_front())
    }

    /// A Produce request, and those directly behind it that have arrived completely. Does not wait.
    pub(super) fn round(&mut self, first: Frame, io: &mut (impl AsyncRead + Unpin)) -> Vec<Frame> {
        self.complete.push_front(first);
        let _ = self.read_ahead(io).now_or_never();
        let count = self.complete.iter().take_while(|frame| frame.is_produce()).count();
        self.complete.drain(..count).collect()
    }

    /// Reads further requests until a limit is reached. Call it only while a Produce request is being processed.
    pub(super) async fn read_ahead(&mut self, io: &mut (impl AsyncRead + Unpin)) {
        while self.is_trusted && self.complete.len() < ROUND_REQUESTS_MAX && self.complete.iter().all(Frame::is_produce)
        {
            let Some(length) = self.read_length(io).await else { return };
            if self.partial.is_none() {
                let held: usize = self.complete.iter().map(|frame| frame.bytes.len()).sum();
                if length > READ_AHEAD_BYTES_MAX.saturating_sub(held) {
                    return;
                }
                let Some(memory) = self.reserve_ahead(length) else { return };
                self.partial = Some(PartialFrame::new(length, Some(memory)));
            }
            self.read_partial(io).await;
        }
    }

    /// Frames that are read ahead keep their memory while a slow shard delays the current round. Without this limit, many
    /// such connections would exhaust the share, and the AWS APIs would refuse requests for unrelated streams.
    fn reserve_ahead(&self, length: usize) -> Option<Reservation> {
        let has_room = self.share.used_bytes() + length <= self.share.limit_bytes() / 2;
        if has_room { self.share.try_reserve(length) } else { None }
    }

    /// The length of the first frame that is not complete, or `None` if the client has disconnected.
    async fn read_length(&mut self, io: &mut (impl AsyncRead + Unpin)) -> Option<usize> {
        while !self.is_closed && self.length_bytes < self.length.len() {
            let bytes = io.read(&mut self.length[self.length_bytes..]).await.unwrap_or(0);
            self.length_bytes += bytes;
            self.is_closed = bytes == 0;
        }
        (!self.is_closed).then_some(u32::from_be_bytes(self.length) as usize)
    }

    /// Completes the partial frame, or drops it if the client disconnects.
    async fn read_partial(&mut self, io: &mut (impl AsyncRead + Unpin)) {
        let Some(partial) = &mut self.partial else { return };
        while !self.is_closed && partial.bytes.has_remaining_mut() {
            self.is_closed = io.read_buf(&mut partial.bytes).await.unwrap_or(0) == 0;
        }
        if let Some(PartialFrame { bytes, memory }) = self.partial.take()
            && !self.is_closed
        {
            self.complete.push_back(Frame { bytes: bytes.into_inner().into(), _memory: memory });
            self.length_bytes = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncWriteExt, duplex};

    use super::*;

    const PRODUCE: u8 = 0;
    const SASL_HANDSHAKE: u8 = 17;

    /// A request of three bytes, of which the last is its number.
    fn request(key: u8, number: u8) -> [u8; 7] {
        [0, 0, 0, 3, 0, key, number]
    }

    async fn next_round(frames: &mut Frames, io: &mut (impl AsyncRead + Unpin), is_trusted: bool) -> Vec<u8> {
        let first = frames.next(io, is_trusted).await.unwrap().unwrap();
        let round = if first.is_produce() { frames.round(first, io) } else { vec![first] };
        round.iter().map(|frame| frame.bytes[2]).collect()
    }

    #[tokio::test]
    async fn a_round_is_bounded_and_ends_before_a_request_of_another_kind() {
        let keys = [&[PRODUCE; 10][..], &[SASL_HANDSHAKE, PRODUCE]].concat();
        let sent = Vec::from_iter((0..).zip(keys).flat_map(|(number, key)| request(key, number)));
        let mut io = &sent[..];
        let mut frames = Frames::new(Share::new(1_000));
        assert_eq!(next_round(&mut frames, &mut io, true).await, [0, 1, 2, 3, 4, 5, 6, 7]);
        assert_eq!(next_round(&mut frames, &mut io, true).await, [8, 9]);
        frames.read_ahead(&mut io).await;
        assert_eq!(io, request(PRODUCE, 11), "it follows the handshake, so it is still unread");
        assert_eq!(next_round(&mut frames, &mut io, true).await, [10]);
        assert_eq!(next_round(&mut frames, &mut io, true).await, [11]);
        assert!(!frames.wait(&mut io).await);
    }

    #[tokio::test]
    async fn a_round_does_not_wait_for_an_incomplete_request_and_loses_none_of_it() {
        for arrived in 0..7 {
            let (mut client, mut io) = duplex(64);
            let mut frames = Frames::new(Share::new(1_000));
            let second = request(PRODUCE, 1);
            client.write_all(&request(PRODUCE, 0)).await.unwrap();
            client.write_all(&second[..arrived]).await.unwrap();
            assert_eq!(next_round(&mut frames, &mut io, true).await, [0]);
            client.write_all(&second[arrived..]).await.unwrap();
            assert_eq!(next_round(&mut frames, &mut io, true).await, [1]);
            // A new scheduling budget, without which reads of the pipe would not be ready.
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn reading_ahead_needs_free_memory_and_a_login() {
        let sent = Vec::from_iter((0..5).flat_map(|number| request(PRODUCE, number)));
        let mut io = &sent[..];
        let share = Share::new(8);
        let mut frames = Frames::new(share.clone());
        assert_eq!(next_round(&mut frames, &mut io, false).await, [0]);
        assert_eq!(next_round(&mut frames, &mut io, true).await, [1, 2]);
        assert_eq!(next_round(&mut frames, &mut io, true).await, [3, 4]);
        assert_eq!(share.used_bytes(), 0);
    }

    #[tokio::test]
    async fn connections_that_read_ahead_leave_half_of_the_share_to_other_requests() {
        let sent = Vec::from_iter((0..4).flat_map(|number| request(PRODUCE, number)));
        let share = Share::new(24);
        let mut rounds = Vec::new();
        for _ in 0..3 {
            let mut io = &sent[..];
            let mut frames = Frames::new(share.clone());
            let first = frames.next(&mut io, true).await.unwrap().unwrap();
            rounds.push(frames.round(first, &mut io));
        }
        assert_eq!(Vec::from_iter(rounds.iter().map(Vec::len)), [4, 2, 1]);
        assert_eq!(share.free_bytes(), 12);
    }
}
