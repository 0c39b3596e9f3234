//! Reads the frames of a connection. While Produce requests are being written, it reads the following ones ahead.
//!
//! Holds: a read that is cancelled loses no bytes. Nothing is read beyond a request of another kind, because that request
//! may change the login. Memory is reserved as a frame arrives, so announcing a large one takes none. A frame is read
//! ahead only if its memory is free at once, and never from the second half of the share.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use futures::FutureExt;
use kafka_protocol::messages::ApiKey;
use thalweg_memory::{Reservation, Share};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::{Instant, timeout_at};

use crate::produce::ROUND_REQUESTS_MAX;
use crate::tenant::unless_stalled;

/// The largest record and some more. Its first byte is 0.
const FRAME_BYTES_MAX: usize = 12 * 1024 * 1024;
/// So much of a frame needs no reservation unless it is read ahead. Heartbeats and logins therefore never wait.
const FREE_BYTES: usize = 4 * 1024;
/// The most that is reserved beyond the bytes that have arrived.
const STEP_BYTES_MAX: usize = 256 * 1024;
/// A buffer grows in few steps, because each one copies it. The part that is not written yet is not resident.
const BUFFER_GROWTH: usize = 16;
/// The largest frame before a login.
const SMALL_FRAME_BYTES: usize = 64 * 1024;
/// Larger requests gain nothing from being written together.
const READ_AHEAD_BYTES_MAX: usize = 1024 * 1024;
pub(super) const FRAME_TIMEOUT: Duration = Duration::from_secs(30);

/// One request, without its length.
pub(super) struct Frame {
    pub(super) bytes: Bytes,
    pub(super) memory: Reservation,
}

impl Frame {
    pub(super) fn is_produce(&self) -> bool {
        self.bytes.starts_with(&(ApiKey::Produce as i16).to_be_bytes())
    }
}

/// A frame whose length is known.
struct PartialFrame {
    length: usize,
    bytes: Vec<u8>,
    memory: Reservation,
}

impl PartialFrame {
    fn new(length: usize, memory: Reservation) -> PartialFrame {
        PartialFrame { length, bytes: Vec::new(), memory }
    }

    /// How far the frame may be read with the memory that it has.
    fn covered(&self) -> usize {
        self.memory.bytes().max(FREE_BYTES).min(self.length)
    }

    /// Reserves the next part, once all that is covered has arrived.
    async fn cover_more(&mut self) {
        let arrived = self.bytes.len();
        if arrived == self.covered() {
            self.memory.grow((2 * arrived).clamp(SMALL_FRAME_BYTES, arrived + STEP_BYTES_MAX).min(self.length)).await;
        }
    }
}

/// What has been read from a connection and not been processed yet.
pub(super) struct Frames {
    pub(super) share: Share,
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
            self.partial = Some(PartialFrame::new(length, self.share.empty()));
        }
        let mut deadline = Instant::now() + FRAME_TIMEOUT;
        while let Some(partial) = &mut self.partial {
            // The client is not to blame for this time.
            let began = Instant::now();
            partial.cover_more().await;
            deadline += began.elapsed();
            let held = (partial.memory.bytes() > 0).then(|| self.share.clone());
            timeout_at(deadline, unless_stalled(held.as_ref(), self.read_partial(io)))
                .await
                .map_err(|_| "timed out waiting for the rest of a request")?
                .ok_or("the client stalled in the middle of a request while other requests needed its memory")?;
        }
        Ok(self.complete.pop_front())
    }

    /// A Produce request, and those directly behind it that have arrived completely. Does not wait.
    pub(super) fn round(&mut self, first: Frame, io: &mut (impl AsyncRead + Unpin)) -> Vec<Frame> {
        self.complete.push_front(first);
        let _ = self.read_ahead(io).now_or_never();
        let count = self.complete.iter().take_while(|frame| frame.is_produce()).count();
        self.complete.drain(..count).collect()
    }

    /// Waits for the next round. Returns `None` if the next request is of another kind, or cannot be read ahead.
    pub(super) async fn next_round(&mut self, io: &mut (impl AsyncRead + Unpin)) -> Option<Vec<Frame>> {
        self.read_up_to(1, io).await;
        self.complete.front().filter(|frame| frame.is_produce())?;
        self.complete.pop_front().map(|first| self.round(first, io))
    }

    /// Reads further requests until a limit is reached. Call it only while a Produce request is being processed.
    pub(super) async fn read_ahead(&mut self, io: &mut (impl AsyncRead + Unpin)) {
        self.read_up_to(ROUND_REQUESTS_MAX, io).await;
    }

    async fn read_up_to(&mut self, count: usize, io: &mut (impl AsyncRead + Unpin)) {
        while self.is_trusted && self.complete.len() < count && self.complete.iter().all(Frame::is_produce) {
            let Some(length) = self.read_length(io).await else { return };
            if self.partial.is_none() {
                let held: usize = self.complete.iter().map(|frame| frame.bytes.len()).sum();
                if length > READ_AHEAD_BYTES_MAX.saturating_sub(held) {
                    return;
                }
                let Some(memory) = self.reserve_ahead(length) else { return };
                self.partial = Some(PartialFrame::new(length, memory));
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

    /// Reads the partial frame as far as its memory allows, or drops it if the client disconnects.
    async fn read_partial(&mut self, io: &mut (impl AsyncRead + Unpin)) {
        let Some(partial) = &mut self.partial else { return };
        let covered = partial.covered();
        let arrived = partial.bytes.len();
        if partial.bytes.capacity() < covered {
            partial.bytes.reserve_exact((BUFFER_GROWTH * arrived).clamp(covered, partial.length) - arrived);
        }
        while !self.is_closed && partial.bytes.len() < covered {
            let missing = covered - partial.bytes.len();
            self.is_closed = io.read_buf(&mut (&mut partial.bytes).limit(missing)).await.unwrap_or(0) == 0;
        }
        if let Some(PartialFrame { bytes, memory, .. }) =
            self.partial.take_if(|partial| self.is_closed || covered == partial.length)
            && !self.is_closed
        {
            self.complete.push_back(Frame { bytes: bytes.into(), memory });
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

    #[tokio::test(start_paused = true)]
    async fn memory_follows_the_bytes_that_arrive_and_a_stalled_request_yields_it() {
        let share = Share::new(FRAME_BYTES_MAX);
        let (mut client, mut io) = duplex(FRAME_BYTES_MAX);
        let mut frames = Frames::new(share.for_tenant("a"));
        let reading = tokio::spawn(async move { frames.next(&mut io, true).await.err() });
        client.write_u32(FRAME_BYTES_MAX as u32).await.unwrap();
        for (more, reserved) in [(100, 0), (10_000, SMALL_FRAME_BYTES), (1_000_000, 1 << 20)] {
            client.write_all(&vec![0; more]).await.unwrap();
            tokio::time::sleep(Duration::from_secs(6)).await;
            assert_eq!(share.used_bytes(), reserved);
        }
        let _all = share.for_tenant("b").reserve(FRAME_BYTES_MAX).await;
        assert!(reading.await.unwrap().unwrap().contains("stalled"));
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
