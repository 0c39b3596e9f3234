//! The caller's end of an Exchange stream to one node.
//!
//! Holds: requests leave in the order of [`PeerStream::call`]. When the stream breaks, every pending call fails
//! at once, with an unknown outcome. The bytes of unanswered requests are bounded, and a call that is
//! cancelled before it was sent returns its share of them.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use thalweg_types::{GroupId, NodeId};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::transport::Channel;

use super::catch_up::Pacer;
use super::commit_news::CommitNews;
use super::frame_reader::FrameReader;
use super::frame_writer::FrameWriter;
use super::{Frame, Identities, Reply, Request, checksum};
use crate::adapter::codec::TypeConfig;

/// Frames that may wait for the socket.
const QUEUE_FRAMES: usize = 256;
/// Between attempts to connect to a node that refuses or is gone.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(50);
/// Between attempts to connect to a node that refuses this one, or is not the one that was meant.
const REFUSED_INTERVAL: Duration = Duration::from_secs(1);

/// The path of the one method of the peer service.
pub(crate) const EXCHANGE: &str = "/thalweg.raft.v1.RaftTransport/Exchange";

struct PendingCall {
    reply: oneshot::Sender<Reply>,
    queued_at: Instant,
    _bytes: OwnedSemaphorePermit,
}

/// A stream while it is open.
pub(super) struct OpenStream {
    queue: mpsc::Sender<Frame>,
    /// Calls without a reply; `None` once the stream has ended.
    pending: Mutex<Option<HashMap<u64, PendingCall>>>,
    /// When the callee last sent a reply.
    last_reply_at: Mutex<Option<Instant>>,
    commits: CommitNews,
}

impl OpenStream {
    async fn take_replies(&self, mut replies: FrameReader<Body>) {
        while let Some(frame) = replies.next().await {
            let Ok((number, reply)) = Reply::decode(frame.into_bytes()) else { return };
            *self.last_reply_at.lock() = Some(Instant::now());
            self.answer(number, reply);
        }
    }

    pub(super) fn answer(&self, number: u64, reply: Reply) {
        let waiting = self.pending.lock().as_mut().and_then(|pending| pending.remove(&number));
        if let Some(waiting) = waiting {
            let _ = waiting.reply.send(reply);
        }
    }
}

/// The caller's end of a stream, which is opened again when it breaks.
pub(crate) struct PeerStream {
    next_number: AtomicU64,
    stream: Mutex<Option<Arc<OpenStream>>>,
    budget: Arc<Semaphore>,
    budget_bytes: usize,
    closed: Notify,
    pacer: Option<Arc<Pacer>>,
}

/// A change of the stream, reported to the code that watches the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StreamEvent {
    Up,
    /// A stream broke, or could not be opened.
    Down,
}

impl PeerStream {
    pub(super) fn new(budget_bytes: usize) -> Arc<PeerStream> {
        PeerStream::with_pacer(budget_bytes, None)
    }

    pub(super) fn with_pacer(budget_bytes: usize, pacer: Option<Arc<Pacer>>) -> Arc<PeerStream> {
        Arc::new(PeerStream {
            next_number: AtomicU64::new(1),
            stream: Mutex::new(None),
            budget: Arc::new(Semaphore::new(budget_bytes)),
            budget_bytes,
            closed: Notify::new(),
            pacer,
        })
    }

    /// Sends a request. The receiver yields the reply, or an error when the stream breaks. Returns `None`
    /// if the stream is down.
    pub(crate) async fn call(&self, request: Request) -> Option<oneshot::Receiver<Reply>> {
        let stream = self.stream.lock().clone()?;
        if let Request::Append(group, _) = &request {
            stream.commits.remove(*group);
        }
        self.call_on(&stream, request).await
    }

    /// Sends an append without entries [a little later](super::commit_news), unless the stream is down by then.
    pub(super) fn send_commit(&self, group: GroupId, append: AppendEntriesRequest<TypeConfig>) {
        if let Some(stream) = &*self.stream.lock() {
            stream.commits.add(group, append);
        }
    }

    /// Never ends.
    pub(super) async fn send_due_commits(&self, stream: &OpenStream) {
        loop {
            for (group, append) in stream.commits.due().await {
                drop(self.call_on(stream, Request::Append(group, append)).await);
            }
        }
    }

    async fn call_on(&self, stream: &OpenStream, request: Request) -> Option<oneshot::Receiver<Reply>> {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let frame = request.encode(number);
        let cost = frame.byte_count().min(self.budget_bytes) as u32;
        let permit = self.budget.clone().acquire_many_owned(cost).await.ok()?;
        let slot = stream.queue.reserve().await.ok()?;
        // Nothing below awaits. A caller that is cancelled before this point leaves nothing behind. If it
        // is cancelled later, the reply removes its entry.
        let (sender, receiver) = oneshot::channel();
        stream
            .pending
            .lock()
            .as_mut()?
            .insert(number, PendingCall { reply: sender, queued_at: Instant::now(), _bytes: permit });
        slot.send(frame);
        Some(receiver)
    }

    /// Whether a reply has arrived on the current stream after `since`.
    pub(super) fn has_reply_since(&self, since: Instant) -> bool {
        let stream = self.stream.lock().clone();
        stream.is_some_and(|stream| stream.last_reply_at.lock().is_some_and(|at| at > since))
    }

    /// Whether calls are waiting, and no reply has arrived after `since`.
    pub(super) fn is_unanswered_since(&self, since: Instant) -> bool {
        self.budget.available_permits() < self.budget_bytes && !self.has_reply_since(since)
    }

    /// How long the oldest call has been waiting for its reply.
    pub(super) fn longest_wait(&self) -> Duration {
        let stream = self.stream.lock().clone();
        let oldest =
            stream.and_then(|stream| stream.pending.lock().as_ref()?.values().map(|call| call.queued_at).min());
        oldest.map_or(Duration::ZERO, |at| at.elapsed())
    }

    /// Closes the stream for good.
    pub(super) fn close(&self) {
        self.closed.notify_one();
        self.disconnect();
    }

    /// Starts a stream: further calls go into `queue`.
    pub(super) fn begin(&self, queue: mpsc::Sender<Frame>) -> Arc<OpenStream> {
        let (last_reply_at, commits) = Default::default();
        let stream = Arc::new(OpenStream { queue, pending: Mutex::new(Some(HashMap::new())), last_reply_at, commits });
        *self.stream.lock() = Some(stream.clone());
        stream
    }

    fn disconnect(&self) {
        let ended = self.stream.lock().take();
        drop(ended.and_then(|stream| stream.pending.lock().take()));
    }

    /// Keeps a stream to the node `to` open until it is closed for good, and reports every change to `events`.
    pub(super) async fn run(
        self: Arc<Self>,
        identities: Arc<Identities>,
        to: NodeId,
        channel: Channel,
        events: impl Fn(StreamEvent),
    ) {
        let mut renamed = identities.renamed();
        loop {
            renamed.mark_unchanged();
            let ended = tokio::select! {
                () = self.closed.notified() => return,
                ended = self.exchange(&identities, to, channel.clone(), &events) => ended,
            };
            self.disconnect();
            events(StreamEvent::Down);
            let pause = if ended == StreamEnd::Refused { REFUSED_INTERVAL } else { RECONNECT_INTERVAL };
            tokio::select! {
                () = self.closed.notified() => return,
                () = tokio::time::sleep(pause) => {}
                // When a cluster is formed, its first node refuses the others until they know of it too.
                _ = renamed.changed(), if ended == StreamEnd::Refused => {}
            }
        }
    }

    async fn exchange(
        &self,
        identities: &Identities,
        to: NodeId,
        mut channel: Channel,
        events: &impl Fn(StreamEvent),
    ) -> StreamEnd {
        let (sender, receiver) = mpsc::channel(QUEUE_FRAMES);
        // No frame is queued before the response has decided this.
        let adds_checksums = Arc::new(AtomicBool::new(false));
        let frames = FrameWriter::new(futures::StreamExt::map(ReceiverStream::new(receiver), {
            let adds_checksums = adds_checksums.clone();
            move |frame| if adds_checksums.load(Ordering::Acquire) { checksum::add(frame) } else { frame }
        }));
        let body = match self.pacer.clone() {
            Some(pacer) => Body::new(pacer.pace(frames)),
            None => Body::new(frames),
        };
        let mut request = http::Request::post(EXCHANGE)
            .version(http::Version::HTTP_2)
            .header(http::header::TE, "trailers")
            .header(http::header::CONTENT_TYPE, tonic::metadata::GRPC_CONTENT_TYPE)
            .body(body)
            .expect("path and headers are well formed");
        checksum::announce(request.headers_mut());
        let named_cluster = identities.write_request(request.headers_mut(), Some(to));
        if std::future::poll_fn(|context| channel.poll_ready(context)).await.is_err() {
            return StreamEnd::Broken;
        }
        let Ok(response) = channel.call(request).await else { return StreamEnd::Broken };
        // A refusal has no body: its status is among the headers.
        if let Some(refusal) = tonic::Status::from_header_map(response.headers()) {
            if refusal.code() == tonic::Code::Unavailable {
                return StreamEnd::Broken;
            }
            identities.on_refused(to, named_cluster, refusal.message());
            return StreamEnd::Refused;
        }
        if response.status() != http::StatusCode::OK || identities.confirm(response.headers(), to).is_err() {
            return StreamEnd::Refused;
        }
        let has_checksums = checksum::is_announced(response.headers());
        adds_checksums.store(has_checksums, Ordering::Release);
        let stream = self.begin(sender);
        events(StreamEvent::Up);
        tokio::select! {
            () = stream.take_replies(FrameReader::new(response.into_body(), has_checksums)) => {}
            () = self.send_due_commits(&stream) => {}
        }
        identities.on_disconnect(to);
        StreamEnd::Broken
    }
}

/// How a stream ended, or why it did not begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StreamEnd {
    Broken,
    Refused,
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, poll};

    use super::super::Callee;
    use super::*;

    const BUDGET_BYTES: usize = 1_000;

    #[tokio::test]
    async fn a_call_that_is_given_up_before_it_is_sent_keeps_no_share_of_the_budget() {
        let peer_stream = PeerStream::new(BUDGET_BYTES);
        let mut callee = Callee::connect(&peer_stream, 1);
        let first = peer_stream.call(Request::Ping).await.expect("it is sent");
        let one_on_its_way = peer_stream.budget.available_permits();
        {
            let mut second = Box::pin(peer_stream.call(Request::Ping));
            assert!(poll!(&mut second).is_pending(), "there is no room in the queue");
        }
        assert_eq!(peer_stream.budget.available_permits(), one_on_its_way);
        let (number, _) = callee.next().await.expect("the first");
        callee.answers()(number, Reply::Yes);
        assert!(matches!(first.await, Ok(Reply::Yes)));
        assert_eq!((peer_stream.budget.available_permits(), callee.waiting()), (BUDGET_BYTES, 0));
    }

    #[tokio::test]
    async fn a_call_that_waits_while_its_stream_breaks_fails_and_keeps_no_share_of_the_budget() {
        let peer_stream = PeerStream::new(BUDGET_BYTES);
        let mut callee = Callee::connect(&peer_stream, 1);
        let first = peer_stream.call(Request::Ping).await.expect("it is sent");
        let mut second = Box::pin(peer_stream.call(Request::Ping));
        assert!(poll!(&mut second).is_pending(), "there is no room in the queue");
        peer_stream.disconnect();
        assert!(first.await.is_err());
        assert!(callee.next().await.is_some(), "the old queue is still read");
        assert!(second.now_or_never().expect("there is room now").is_none(), "its stream has ended");
        assert_eq!(peer_stream.budget.available_permits(), BUDGET_BYTES);
    }
}
