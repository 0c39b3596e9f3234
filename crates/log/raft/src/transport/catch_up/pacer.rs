//! Passes the body of a stream to its connection in small pieces, at an even rate.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body, Frame};
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep};

/// A piece has the bytes of this time, which is the resolution of tokio's timers.
const PIECE_TIME: Duration = Duration::from_millis(1);
const PIECE_BYTES_MIN: usize = 1_400;
/// How much of a timer's lateness is made up for.
const LATE_MAX: Duration = Duration::from_millis(20);

/// The rate of one stream.
pub(crate) struct Pacer {
    bytes_per_s: AtomicU64,
    busy_time: Mutex<Duration>,
}

impl Pacer {
    pub(super) fn new(bytes_per_s: u64) -> Arc<Pacer> {
        Arc::new(Pacer { bytes_per_s: AtomicU64::new(bytes_per_s), busy_time: Mutex::default() })
    }

    pub(super) fn set_rate(&self, bytes_per_s: u64) {
        self.bytes_per_s.store(bytes_per_s, Relaxed);
    }

    pub(super) fn bytes_in(&self, time: Duration) -> usize {
        (self.bytes_per_s.load(Relaxed) as f64 * time.as_secs_f64()) as usize
    }

    /// For how long the rate has been the limiting factor since the last call, including the time that late timers lost.
    pub(super) fn take_busy_time(&self) -> Duration {
        std::mem::take(&mut self.busy_time.lock())
    }

    pub(crate) fn pace<B>(self: Arc<Self>, body: B) -> PacedBody<B> {
        PacedBody {
            body,
            pacer: self,
            rest: Bytes::new(),
            was_idle: true,
            has_slept: false,
            due: Box::pin(sleep(Duration::ZERO)),
        }
    }
}

pub(crate) struct PacedBody<B> {
    body: B,
    pacer: Arc<Pacer>,
    rest: Bytes,
    was_idle: bool,
    has_slept: bool,
    /// When the next piece may leave.
    due: Pin<Box<Sleep>>,
}

impl<B: Body<Data = Bytes, Error = Infallible> + Unpin> Body for PacedBody<B> {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let this = self.get_mut();
        while this.rest.is_empty() {
            let next = Pin::new(&mut this.body).poll_frame(context);
            this.was_idle |= next.is_pending();
            let Some(Ok(frame)) = ready!(next) else { return Poll::Ready(None) };
            this.rest = frame.into_data().unwrap_or_default();
        }
        if this.due.deadline() > Instant::now() {
            this.has_slept = true;
            ready!(this.due.as_mut().poll(context));
        }
        let piece_bytes = this.pacer.bytes_in(PIECE_TIME).max(PIECE_BYTES_MIN).min(this.rest.len());
        let takes = Duration::from_secs_f64(piece_bytes as f64 / this.pacer.bytes_per_s.load(Relaxed) as f64);
        let made_up = if std::mem::take(&mut this.was_idle) { Duration::ZERO } else { LATE_MAX };
        let due = this.due.deadline();
        let lost = due.elapsed().saturating_sub(made_up);
        *this.pacer.busy_time.lock() += if std::mem::take(&mut this.has_slept) { lost + takes } else { takes };
        this.due.as_mut().reset(due + lost + takes);
        Poll::Ready(Some(Ok(Frame::data(this.rest.split_to(piece_bytes)))))
    }
}
