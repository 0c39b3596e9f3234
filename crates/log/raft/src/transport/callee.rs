//! The callee's end of a stream, for tests: they read the requests and decide when to answer.

use std::sync::Arc;

use tokio::sync::mpsc;

use super::peer_stream::{OpenStream, PeerStream};
use super::{Frame, Reply, Request};

/// The callee's end of one stream.
pub(crate) struct Callee {
    requests: mpsc::Receiver<Frame>,
    stream: Arc<OpenStream>,
}

impl Callee {
    /// Connects a stream, on which `frames` may wait to be read.
    pub(super) fn connect(peer_stream: &Arc<PeerStream>, frames: usize) -> Callee {
        let (queue, requests) = mpsc::channel(frames);
        let stream = peer_stream.begin(queue);
        let (caller, open) = (peer_stream.clone(), stream.clone());
        tokio::spawn(async move { caller.send_due_commits(&open).await });
        Callee { requests, stream }
    }

    /// The next request and its number. It waits for ever once the caller has gone.
    pub(crate) async fn next(&mut self) -> Option<(u64, Request)> {
        self.requests.recv().await.map(|frame| Request::decode(frame).expect("a request"))
    }

    /// How many requests have arrived and are not read yet.
    pub(crate) fn waiting(&self) -> usize {
        self.requests.len()
    }

    /// A function that answers requests by their numbers.
    pub(crate) fn answers(&self) -> impl Fn(u64, Reply) + Clone + Send + Sync + 'static {
        let stream = self.stream.clone();
        move |number, reply| stream.answer(number, reply)
    }
}
