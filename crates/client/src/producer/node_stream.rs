//! One append stream to one node: sends requests, returns answers, and reports the end of the stream.

use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt};
use thalweg_proto::heartbeat::HEARTBEATS_HEADER;
use thalweg_proto::v1::{AppendStreamRequest, AppendStreamResponse};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Status, Streaming};

use super::compression::LazyCompressed;
use crate::transport::pool::{Connection, Pool};
use crate::transport::retry::is_broken_connection;
use crate::transport::stub;

/// Compressing a smaller batch takes about as long as handing it to another thread.
const PARALLEL_BYTES_MIN: usize = 16 * 1024;

/// A request whose batch may still be being compressed.
type Outgoing = BoxFuture<'static, AppendStreamRequest>;

/// What an append stream reports to the worker.
pub(super) enum NodeStreamEvent {
    /// A batch was answered.
    Answer(AppendStreamResponse),
    /// The stream ended. Its unanswered requests are lost.
    Lost {
        /// The node.
        address: String,
        /// The id of the stream.
        node_stream: u64,
        /// Whether a request may have reached the node.
        sent: bool,
        /// Why it ended.
        why: String,
    },
}

/// A running append stream. The producer's buffer limits its queue.
pub(super) struct NodeStream {
    pub(super) id: u64,
    requests: mpsc::UnboundedSender<Outgoing>,
}

impl NodeStream {
    pub(super) fn open(
        id: u64,
        address: String,
        pool: Arc<Pool>,
        events: mpsc::UnboundedSender<NodeStreamEvent>,
    ) -> NodeStream {
        let (requests, queue) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            let (sent, why) = run(&address, &pool, queue, &events).await;
            // The worker may have ended before.
            let _ = events.send(NodeStreamEvent::Lost { address, node_stream: id, sent, why });
        });
        NodeStream { id, requests }
    }

    /// Sends a request after all earlier ones.
    pub(super) fn send(&self, request: AppendStreamRequest, compressed: Option<Arc<LazyCompressed>>) {
        // If the stream has ended, its end is reported later, and this request counts as lost with it.
        let _ = self.requests.send(outgoing(request, compressed));
    }
}

/// Starts to compress a large batch in a task of its own.
fn outgoing(mut request: AppendStreamRequest, compressed: Option<Arc<LazyCompressed>>) -> Outgoing {
    let is_large = request.append.as_ref().is_some_and(|append| append.batch.len() >= PARALLEL_BYTES_MIN);
    let task = compressed.clone().filter(|_| is_large).map(|batch| tokio::spawn(async move { batch.bytes() }));
    async move {
        if let Some(task) = task {
            // The batch keeps the result.
            let _ = task.await;
        }
        if let Some((append, compressed)) = request.append.as_mut().zip(compressed) {
            append.batch = compressed.bytes();
        }
        request
    }
    .boxed()
}

fn in_order(queue: mpsc::UnboundedReceiver<Outgoing>) -> impl Stream<Item = AppendStreamRequest> + Send {
    UnboundedReceiverStream::new(queue).then(|request| request)
}

/// Runs until the stream ends. Returns whether a request may have been sent, and why the stream ended.
async fn run(
    address: &str,
    pool: &Pool,
    queue: mpsc::UnboundedReceiver<Outgoing>,
    events: &mpsc::UnboundedSender<NodeStreamEvent>,
) -> (bool, String) {
    let connection = match pool.connection(address).await {
        Ok(connection) => connection,
        Err(unreachable) => return (false, unreachable.to_string()),
    };
    let mut outbound = Request::new(in_order(queue));
    // A node has a producer for each of thousands of streams, and a fast network.
    if !pool.belongs_to_front() {
        outbound.metadata_mut().insert(HEARTBEATS_HEADER, 1.into());
    }
    let ended = match stub::records(pool.call_channel(&connection, None)).append_stream(outbound).await {
        Ok(answers) => forward(answers.into_inner(), events).await,
        Err(status) => Err(status),
    };
    (true, describe(ended, &connection, pool))
}

async fn forward(
    mut answers: Streaming<AppendStreamResponse>,
    events: &mpsc::UnboundedSender<NodeStreamEvent>,
) -> Result<(), Status> {
    while let Some(answer) = answers.message().await? {
        let is_heartbeat = answer == AppendStreamResponse::default();
        if !is_heartbeat && events.send(NodeStreamEvent::Answer(answer)).is_err() {
            break;
        }
    }
    Ok(())
}

fn describe(ended: Result<(), Status>, connection: &Connection, pool: &Pool) -> String {
    match ended {
        Ok(()) => format!("{} closed the append stream", connection.address),
        Err(status) => {
            if is_broken_connection(&status) {
                pool.forget(connection);
            }
            format!("the connection to {} was lost: {}", connection.address, status.message())
        }
    }
}
