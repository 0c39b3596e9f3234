//! Reads the requests on one stream from a peer, passes them to their groups, and yields the replies.
//!
//! All of this happens in the task that sends the replies. So an append is not handed from task to task
//! on its way to the core of its group, and replies that are ready at the same time are sent together.
//!
//! Holds: the appends of one group reach it in the order in which they were sent, and groups do not wait
//! for each other. Heartbeats, which are appends without entries, keep that order too. If one overtook
//! the entries to which it refers, the follower would report them as missing, and the leader would search
//! for the end of the follower's log again. Replies leave as soon as they are ready. The number of
//! unanswered requests is bounded. No request is read before its caller is verified, see
//! [`Identities::verify`](crate::transport::Identities::verify).

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, Stream, StreamExt};
use thalweg_types::NodeId;
use tonic::body::Body;

use super::Registry;
use crate::Group;
use crate::recovery::entry_source;
use crate::transport::{Frame, FrameReader, PeerIdentity, Reply, Request};

/// Unanswered requests of one stream; at this number the stream is not read.
const ANSWERING_MAX: usize = 4096;

/// How long a candidate's request waits for its group to open here; shorter than the election timeout.
const OPENING_WAIT: Duration = Duration::from_secs(3);

/// One stream from one peer; yields the replies.
pub(super) struct RequestStream {
    registry: Arc<Registry>,
    from: NodeId,
    /// Whether the caller is verified; `None` once that is known.
    verification: Option<BoxFuture<'static, bool>>,
    requests: FrameReader<Body>,
    ended: bool,
    answers: FuturesUnordered<BoxFuture<'static, Frame>>,
}

impl RequestStream {
    pub(super) fn new(registry: Arc<Registry>, caller: PeerIdentity, requests: FrameReader<Body>) -> RequestStream {
        let (from, peers) = (caller.node, registry.node.peers.clone());
        let verification = async move { peers.identities().verify(&caller).await.is_ok() }.boxed();
        let answers = FuturesUnordered::new();
        RequestStream { registry, from, verification: Some(verification), requests, ended: false, answers }
    }

    /// Starts to answer the requests that have arrived.
    fn take_requests(&mut self, context: &mut Context<'_>) {
        while !self.ended && self.answers.len() < ANSWERING_MAX {
            match self.requests.poll_next(context) {
                Poll::Pending => return,
                Poll::Ready(None) => self.ended = true,
                Poll::Ready(Some(frame)) => match Request::decode(frame) {
                    Ok((number, request)) => self.begin(number, request),
                    Err(error) => {
                        tracing::warn!(%error, "a peer sent a frame that cannot be read; closing its stream");
                        self.ended = true;
                    }
                },
            }
        }
    }

    fn begin(&self, number: u64, request: Request) {
        let answer = answer(self.registry.clone(), self.from, request).map(move |reply| reply.encode(number));
        // Without a budget of tokio's: futures that exhaust it are woken in another order, which would
        // reorder the appends of a group.
        self.answers.push(tokio::task::unconstrained(answer).boxed());
    }
}

impl Stream for RequestStream {
    type Item = Frame;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Frame>> {
        if let Some(verification) = &mut self.verification {
            let Poll::Ready(is_verified) = verification.poll_unpin(context) else { return Poll::Pending };
            (self.verification, self.ended) = (None, !is_verified);
        }
        self.take_requests(context);
        match self.answers.poll_next_unpin(context) {
            Poll::Ready(Some(answer)) => Poll::Ready(Some(answer)),
            // Every request is answered, and no further one will come.
            Poll::Ready(None) if self.ended => Poll::Ready(None),
            Poll::Ready(None) | Poll::Pending => Poll::Pending,
        }
    }
}

/// Answers one request. Before its first await, this only hands an append to the core of its group. The other
/// answers are boxed, because each append would copy their state.
async fn answer(registry: Arc<Registry>, from: NodeId, request: Request) -> Reply {
    match request {
        Request::Ping | Request::Checkup { .. } => {
            let node = &registry.node;
            node.peers.note_ping(from);
            match request {
                Request::Checkup { .. } => Reply::Checkup(node.fitness.condition.borrow().clone(), node.ping_answer()),
                _ => node.ping_answer().map_or(Reply::Yes, Reply::Alive),
            }
        }
        Request::Fetch(group, index, term, or_snapshot) => {
            entry_source::answer_fetch(&registry, group, index, term, or_snapshot).boxed().await
        }
        Request::Append(group, append) => match registry.get(group) {
            Some(group) => group.replica().follower.handle_append(append).await,
            None => not_open(),
        },
        other => answer_in_task(&registry, from, other).boxed().await,
    }
}

/// The task completes even if the peer disconnects meanwhile.
async fn answer_in_task(registry: &Registry, from: NodeId, request: Request) -> Reply {
    let Some(group) = asked_group(registry, &request).await else { return not_open() };
    let answering = tokio::spawn(async move { group.replica().handle_request(from, request).await });
    answering.await.unwrap_or_else(|error| Reply::Refused(error.to_string()))
}

/// The group for which a request is meant. If it is not open yet, a candidate's request waits for it,
/// because a refused candidate would have to campaign again.
async fn asked_group(registry: &Registry, request: &Request) -> Option<Group> {
    match request {
        Request::Vote(group, vote, _) | Request::PreVote(group, vote, _) if vote.last_log_id.is_some() => {
            registry.wait_for(*group, OPENING_WAIT).await
        }
        other => registry.get(other.group()),
    }
}

fn not_open() -> Reply {
    Reply::Refused("the group is not open on this node".to_owned())
}
