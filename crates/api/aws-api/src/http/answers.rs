//! Bounds the memory for answers with records.
//!
//! A page of records is in memory twice while it is encoded as JSON or CBOR, and then until its reader
//! has taken it. Memory is reserved before the page is read, and released when the last byte is sent.
//!
//! ```text
//!   room? ──► read what fits in it ──► encode ──► keep the room for the rest ──► sent
//!    │ half is taken: a small page │                │ no progress for 20 s: cut
//!    └ all is taken for 5 s:       └ a single batch is larger: release the room,
//!      throttled                     reserve room for the largest batch, read again
//! ```
//! Holds: the memory for all pages together is bounded. While half of it is free, pages have their full
//! size, after that they are small, so that slow reads delay few others. If a reader takes nothing for
//! [`STALL_MAX`], or not all within [`SENDING_MAX`], its answer is cut. A tenant that keeps another one waiting has
//! only [`CROWDING_MAX`].

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_aws_protocol::{ApiError, ErrorKind};
use thalweg_memory::{Reservation, Share};
use thalweg_types::limits::BATCH_BYTES_MAX;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

use crate::call::Call;

/// How long a body or an answer may hold memory for which another tenant waits. It is shorter than that wait.
pub(crate) const CROWDING_MAX: Duration = Duration::from_secs(3);
/// How long a reader may take no bytes of its answer.
pub(crate) const STALL_MAX: Duration = Duration::from_secs(20);
/// How long a reader may take for the whole answer.
const SENDING_MAX: Duration = Duration::from_secs(300);
/// How long a read may wait for memory.
const ROOM_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a read may take while other reads need its memory. Without this limit, reads of unreachable
/// shards would hold their memory until the client's timeout.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval of the checks of free memory.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Bytes that are passed to a connection at once.
pub(crate) const PIECE_BYTES: usize = 64 * 1024;
/// Maximum memory for a record besides its data and key: a reference to it, and the encoded text of its other members.
const RECORD_BYTES: usize = 300;

/// Limits of a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PageSize {
    /// Bytes of batches at most.
    pub(crate) bytes: u32,
    /// Records at most.
    pub(crate) records: usize,
}

/// The memory budget for answers. Cheap to clone.
#[derive(Clone)]
pub(crate) struct AnswerMemory {
    share: Share,
    stall_max: Duration,
}

/// The memory reserved for one answer; released when this is dropped.
pub(crate) struct ReservedMemory {
    taken: Reservation,
    stall_max: Duration,
}

impl PageSize {
    /// The memory that such a page needs in all, including its base64 text.
    fn weight(self) -> usize {
        self.bytes as usize * 5 / 2 + self.records * RECORD_BYTES
    }

    fn at_most(self, other: PageSize) -> PageSize {
        PageSize { bytes: self.bytes.min(other.bytes), records: self.records.min(other.records) }
    }
}

impl AnswerMemory {
    pub(crate) fn new(share: Share, stall_max: Duration) -> AnswerMemory {
        AnswerMemory { share, stall_max }
    }

    /// The same memory, as the caller of a request may use it.
    pub(crate) fn of(&self, call: &Call) -> AnswerMemory {
        AnswerMemory::new(call.share_of(&self.share), self.stall_max)
    }

    /// Reserves memory and reads a page: of size `wanted`, or at most `least` while many answers are in memory. If
    /// a single batch is larger than that size, the page is read again with more memory.
    pub(crate) async fn page<P, F>(
        &self,
        wanted: PageSize,
        least: PageSize,
        read: impl Fn(PageSize) -> F,
    ) -> Result<(ReservedMemory, PageSize, P), ApiError>
    where
        F: Future<Output = Result<Option<P>, ApiError>>,
    {
        let least = least.at_most(wanted);
        let first = self.first_size(wanted, least);
        let larger = [first.bytes * 4, least.bytes].into_iter().filter(|_| first.bytes < least.bytes);
        let mut bytes = Vec::from_iter(larger.map(|bytes| bytes.min(least.bytes)).chain([BATCH_BYTES_MAX as u32]));
        bytes.dedup();
        let retries = bytes.into_iter().map(|bytes| PageSize { bytes, records: least.records.min(first.records) });
        let sizes: Vec<PageSize> = std::iter::once(first).chain(retries).collect();
        // Each attempt releases its memory first: two requests that hold some while they wait could block each other.
        for size in sizes {
            let room = self.room(size).await?;
            if let Some(page) = self.while_there_is_room(read(size)).await? {
                return Ok((room, size, page));
            }
        }
        Err(ApiError::new(ErrorKind::InternalFailure, "a stored batch exceeds the maximum batch size"))
    }

    /// Whether half of the memory would still be free beside a page of this size.
    pub(crate) fn is_plentiful(&self, wanted: PageSize) -> bool {
        self.share.waiting() == 0 && self.share.used_bytes() + wanted.weight() <= self.share.limit_bytes() / 2
    }

    /// The wanted size while memory is plentiful, and otherwise one that the caller can have without waiting.
    fn first_size(&self, wanted: PageSize, least: PageSize) -> PageSize {
        if self.share.used_bytes() == 0 || self.is_plentiful(wanted) {
            return wanted;
        }
        let free = self.share.free_bytes();
        let part =
            |divisor: u32| PageSize { bytes: least.bytes / divisor, records: least.records.div_ceil(divisor as usize) };
        let parts = [1, 2, 4, 8, 16].map(part);
        parts.into_iter().find(|size| size.bytes > 0 && size.weight() <= free).unwrap_or(least)
    }

    /// Returns the result of a read, unless it takes long while less than half of the memory is free. The reads of a
    /// tenant that holds little are not the cause of that, and continue.
    async fn while_there_is_room<P>(&self, read: impl Future<Output = Result<P, ApiError>>) -> Result<P, ApiError> {
        let given_up = async {
            sleep(READ_TIMEOUT).await;
            while self.share.free_bytes() >= self.share.limit_bytes() / 2 || !self.share.has_fair_share() {
                sleep(CHECK_INTERVAL).await;
            }
            // Otherwise the slow shard is the only fault, and `status` must not blame this tenant.
            if self.share.waiting() > 0 {
                self.share.note_held_back();
            }
        };
        tokio::select! {
            biased;
            page = read => page,
            () = given_up => Err(throttled()),
        }
    }

    /// Reserves memory for records that were read already, if it is free now.
    pub(crate) fn room_now(&self, size: PageSize) -> Option<ReservedMemory> {
        let taken = self.share.try_reserve(size.weight().min(self.share.limit_bytes()))?;
        Some(ReservedMemory { taken, stall_max: self.stall_max })
    }

    pub(crate) async fn room(&self, size: PageSize) -> Result<ReservedMemory, ApiError> {
        Ok(ReservedMemory { taken: self.take(size.weight()).await?, stall_max: self.stall_max })
    }

    async fn take(&self, bytes: usize) -> Result<Reservation, ApiError> {
        timeout(ROOM_TIMEOUT, self.share.reserve(bytes.min(self.share.limit_bytes()))).await.map_err(|_| throttled())
    }
}

fn throttled() -> ApiError {
    let text = "this node has too many responses in flight; try again in a moment";
    ApiError::new(ErrorKind::ProvisionedThroughputExceeded, text)
}

impl ReservedMemory {
    pub(crate) fn bytes(&self) -> usize {
        self.taken.bytes()
    }

    /// Releases all but this number of bytes.
    pub(crate) fn keep(&mut self, bytes: usize) {
        self.taken.resize(bytes.min(self.taken.bytes()));
    }

    /// Counts what an answer really takes, which exceeds the estimate if its keys need escapes.
    pub(crate) fn settle(&mut self, bytes: usize) {
        self.taken.resize(bytes);
    }

    /// Adds the memory of another part of the same answer.
    pub(crate) fn merge(&mut self, other: ReservedMemory) {
        self.taken.merge(other.taken);
    }

    /// The answer as a body that holds the reserved memory.
    pub(crate) fn body(self, answer: Bytes) -> Body {
        self.body_of_pieces(vec![answer])
    }

    /// As [`Self::body`], for an answer in several pieces.
    pub(crate) fn body_of_pieces(mut self, answer: Vec<Bytes>) -> Body {
        let bytes = answer.iter().map(Bytes::len).sum();
        if bytes <= PIECE_BYTES {
            return if let [whole] = &answer[..] { whole.clone().into() } else { answer.concat().into() };
        }
        self.keep(bytes);
        let answer = answer.into_iter().map(Piece::new).collect();
        let stall_max = self.stall_max;
        let share = self.taken.share().clone();
        let sending = Arc::new(Mutex::new(Sending { rest: answer, room: Some(self), cut: false }));
        let watch = tokio::spawn(watch(sending.clone(), share, stall_max)).abort_handle();
        Body::from_stream(futures::stream::unfold(Pieces { sending, watch }, |pieces| async move {
            let piece = pieces.sending.lock().next()?;
            Some((piece, pieces))
        }))
    }
}

/// The part of an answer that was not passed to the connection yet.
struct Sending {
    rest: VecDeque<Piece>,
    room: Option<ReservedMemory>,
    cut: bool,
}

struct Piece {
    rest: Bytes,
    /// A large piece is sent in copies, so that the connection does not keep all of it in memory.
    is_large: bool,
}

impl Piece {
    fn new(bytes: Bytes) -> Piece {
        Piece { is_large: bytes.len() > PIECE_BYTES, rest: bytes }
    }
}

impl Sending {
    fn give_up(&mut self) {
        (self.rest, self.room) = (VecDeque::new(), None);
    }

    fn left_bytes(&self) -> usize {
        self.rest.iter().map(|piece| piece.rest.len()).sum()
    }

    fn next(&mut self) -> Option<io::Result<Bytes>> {
        if std::mem::take(&mut self.cut) {
            return Some(Err(io::Error::new(io::ErrorKind::TimedOut, "the client did not read the response in time")));
        }
        let Piece { rest, is_large } = self.rest.front_mut()?;
        let next = rest.split_to(rest.len().min(PIECE_BYTES));
        let next = if *is_large { Bytes::copy_from_slice(&next) } else { next };
        if rest.is_empty() {
            self.rest.pop_front();
        }
        if self.rest.is_empty() {
            self.give_up();
        }
        Some(Ok(next))
    }
}

/// The pieces of a body; dropping them ends the watch task.
struct Pieces {
    sending: Arc<Mutex<Sending>>,
    watch: AbortHandle,
}

impl Drop for Pieces {
    fn drop(&mut self) {
        self.watch.abort();
        self.sending.lock().give_up();
    }
}

/// Cuts an answer that is not taken in time.
async fn watch(sending: Arc<Mutex<Sending>>, share: Share, stall_max: Duration) {
    let left = || sending.lock().left_bytes();
    let stalled = async {
        loop {
            let before = left();
            sleep(stall_max).await;
            if left() == before {
                return;
            }
        }
    };
    tokio::select! {
        _ = timeout(SENDING_MAX, stalled) => {}
        () = share.crowding_out_after(CROWDING_MAX) => {}
    }
    let mut sending = sending.lock();
    sending.cut = !sending.rest.is_empty();
    sending.give_up();
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

    use futures::StreamExt;
    use tokio::time::Instant;

    use super::*;

    const KIB: usize = 1024;

    fn room(kib: usize) -> AnswerMemory {
        AnswerMemory::new(Share::new(kib * KIB), STALL_MAX)
    }

    fn free(room: &AnswerMemory) -> usize {
        room.share.free_bytes() / KIB
    }

    fn size(kib: usize) -> PageSize {
        PageSize { bytes: (kib * KIB) as u32, records: 0 }
    }

    /// Reserves memory for a page of this size.
    async fn page(room: &AnswerMemory, kib: usize) -> ReservedMemory {
        room.page(size(kib), size(kib), |_| std::future::ready(Ok(Some(())))).await.unwrap().0
    }

    #[tokio::test(start_paused = true)]
    async fn pages_get_smaller_before_reads_have_to_wait_and_are_then_throttled() {
        let room = room(1_000);
        let mut held = Vec::new();
        let mut sizes = Vec::new();
        let error = loop {
            match room.page(size(100), size(10), |_| std::future::ready(Ok(Some(())))).await {
                Ok((page, size, ())) => {
                    sizes.push(size.bytes as usize / KIB);
                    held.push(page);
                }
                Err(error) => break error,
            }
        };
        assert_eq!(error.kind, ErrorKind::ProvisionedThroughputExceeded);
        assert_eq!(sizes, [vec![100, 100], vec![10; 20]].concat(), "half in large pages, half in small ones");
        held.truncate(1);
        assert_eq!(free(&room), 750);
    }

    #[tokio::test(start_paused = true)]
    async fn reads_that_never_end_leave_room_for_others() {
        let room = room(1_000);
        let never = |room: AnswerMemory| async move {
            room.page(size(100), size(100), |_| std::future::pending::<Result<Option<()>, ApiError>>()).await.map(drop)
        };
        let stuck: Vec<_> = (0..4).map(|_| tokio::spawn(never(room.clone()))).collect();
        sleep(Duration::from_millis(10)).await;
        assert_eq!(free(&room), 0);
        drop(page(&room, 100).await);
        sleep(10 * READ_TIMEOUT).await;
        let given_up = stuck.iter().filter(|read| read.is_finished()).count();
        assert!((1..4).contains(&given_up), "{given_up}: the others continue once there is enough room");
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_keeps_what_it_needs() {
        let room = room(1_000);
        let body = page(&room, 100).await.body(Bytes::from(vec![0; 120 * KIB]));
        assert_eq!(free(&room), 880, "only the answer is left");
        drop(body);
        assert_eq!(free(&room), 1_000);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_tenant_delays_no_small_page_of_another_and_yields_to_a_large_one() {
        let share = Share::new(1_000 * KIB);
        let [a, b] = ["a", "b"].map(|name| AnswerMemory::new(share.for_tenant(name), STALL_MAX));
        let mut stalled = page(&a, 400).await.body(Bytes::from(vec![0; 900 * KIB])).into_data_stream();
        let begun = Instant::now();
        drop(page(&b, 400).await);
        assert_eq!(begun.elapsed(), Duration::ZERO);
        drop(b.room(size(400)).await.unwrap());
        assert!(stalled.next().await.unwrap().is_err());
    }

    /// The memory that readers use, counted to compare it with the bound.
    struct Memory {
        held: AtomicUsize,
        most: AtomicUsize,
    }

    struct Held(Arc<Memory>, usize);

    impl Memory {
        fn hold(self: &Arc<Self>, bytes: usize) -> Held {
            self.most.fetch_max(self.held.fetch_add(bytes, SeqCst) + bytes, SeqCst);
            Held(self.clone(), bytes)
        }
    }

    impl Drop for Held {
        fn drop(&mut self) {
            self.0.held.fetch_sub(self.1, SeqCst);
        }
    }

    /// A reader of a shard whose next batches have this size. It receives only batches that fit.
    async fn reader(room: AnswerMemory, memory: Arc<Memory>, batch_bytes: usize) -> Result<usize, ApiError> {
        let mib = |mib: u32| PageSize { bytes: mib << 20, records: 100 };
        let held = &memory;
        let read = |size: PageSize| async move {
            sleep(Duration::from_millis(5)).await;
            if batch_bytes > size.bytes as usize {
                return Ok(None);
            }
            let arrived = held.hold(size.bytes as usize / batch_bytes * batch_bytes);
            sleep(Duration::from_millis(20)).await;
            Ok(Some(arrived))
        };
        let (room, _, arrived) = room.page(mib(10), mib(1), read).await?;
        let encoded = memory.hold(arrived.1 * 4 / 3);
        let answer = Bytes::from(vec![0; encoded.1]);
        drop(arrived);
        let mut taken = room.body(answer).into_data_stream();
        let mut bytes = 0;
        while let Some(piece) = taken.next().await {
            bytes += piece.map_or(0, |piece| piece.len());
        }
        Ok(bytes)
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_in_memory_for_pages_stays_below_the_bound_however_large_batches_are() {
        const BOUND: usize = 96 << 20;
        let room = AnswerMemory::new(Share::new(BOUND), STALL_MAX);
        let memory = Arc::new(Memory { held: AtomicUsize::new(0), most: AtomicUsize::new(0) });
        let mut readers = tokio::task::JoinSet::new();
        let batches = [BATCH_BYTES_MAX, 9 << 20, 2 << 20, 3 << 10];
        for at in 0..400 {
            readers.spawn(reader(room.clone(), memory.clone(), batches[at % batches.len()]));
        }
        let answered = readers.join_all().await;
        assert!(answered.iter().filter(|answer| answer.is_ok()).count() > 350, "they come one after another");
        assert!(answered.iter().flatten().all(|bytes| *bytes > 1 << 20));
        let most = memory.most.load(SeqCst);
        assert!((BOUND / 4..=BOUND).contains(&most), "{} MiB at once", most >> 20);
        assert_eq!(free(&room), BOUND / KIB);
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_arrives_whole_and_leaves_no_trace() {
        let room = room(1_000);
        let answer: Vec<u8> = (0..300 * KIB).map(|at| (at % 251) as u8).collect();
        for bytes in [0, 1, PIECE_BYTES, PIECE_BYTES + 1, answer.len()] {
            let body = page(&room, 400).await.body(Bytes::copy_from_slice(&answer[..bytes]));
            let mut pieces = body.into_data_stream();
            let mut arrived = Vec::new();
            while let Some(piece) = pieces.next().await {
                arrived.extend_from_slice(&piece.unwrap());
                sleep(STALL_MAX / 2).await;
            }
            assert!(arrived == answer[..bytes], "{bytes} bytes");
            assert_eq!(free(&room), 1_000);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_that_takes_nothing_gives_its_room_back_and_its_answer_breaks_off() {
        let room = room(1_000);
        let mut pieces = page(&room, 100).await.body(Bytes::from(vec![0; 200 * KIB])).into_data_stream();
        pieces.next().await.unwrap().unwrap();
        assert_eq!(free(&room), 800);
        sleep(2 * STALL_MAX + Duration::from_secs(1)).await;
        assert_eq!(free(&room), 1_000);
        assert!(pieces.next().await.unwrap().is_err(), "it must not look like the end");
        assert!(pieces.next().await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_that_is_too_slow_is_cut_as_well() {
        let room = room(100_000);
        let mut pieces = page(&room, 10_000).await.body(Bytes::from(vec![0; 10_000 * KIB])).into_data_stream();
        let begun = Instant::now();
        while let Some(Ok(_)) = pieces.next().await {
            sleep(STALL_MAX - Duration::from_secs(1)).await;
        }
        assert!(begun.elapsed() < SENDING_MAX + 3 * STALL_MAX, "cut after {:?}", begun.elapsed());
        assert_eq!(free(&room), 100_000);
    }
}
