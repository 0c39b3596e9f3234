//! One append stream to one node: sends requests, returns answers, and reports the end of the stream.

use std::sync::Arc;

use thalweg_proto::v1::{AppendStreamRequest, AppendStreamResponse};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

use crate::transport::pool::{Connection, Pool};
use crate::transport::retry::is_broken_connection;
use crate::transport::stub;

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
    pub(super) requests: mpsc::UnboundedSender<AppendStreamRequest>,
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
}

/// Runs until the stream ends. Returns whether a request may have been sent, and why the stream ended.
async fn run(
    address: &str,
    pool: &Pool,
    queue: mpsc::UnboundedReceiver<AppendStreamRequest>,
    events: &mpsc::UnboundedSender<NodeStreamEvent>,
) -> (bool, String) {
    let connection = match pool.connection(address).await {
        Ok(connection) => connection,
        Err(unreachable) => return (false, unreachable.to_string()),
    };
    let outbound = UnboundedReceiverStream::new(queue);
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
        if events.send(NodeStreamEvent::Answer(answer)).is_err() {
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
