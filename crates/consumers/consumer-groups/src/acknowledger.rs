//! Passes the acknowledgements of a node's members on to the leaders of their shards, with few calls.
//!
//! ```text
//!   lease ──┐
//!   lease ──┼─► waiting ── 1 s ──► one call for each leader ──► the answers to the leases
//!   lease ──┘
//! ```
//! Holds: while no member acknowledges anything, there is no task and no call.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_proto::v1::{AdvanceCursorRequest, Cursor};
use thalweg_types::StreamName;
use tokio::sync::oneshot;

use crate::context::Context;

/// How long acknowledgements are collected. If this node dies, the records of that time are delivered again.
const COLLECT: Duration = Duration::from_secs(1);

type Answer = oneshot::Sender<Option<Cursor>>;

/// The acknowledgements of one stream, each with the lease that waits for its answer.
#[derive(Default)]
struct Waiting {
    advances: Vec<AdvanceCursorRequest>,
    answers: Vec<Answer>,
}

/// The acknowledgements that wait for the next calls.
#[derive(Default)]
pub(crate) struct Acknowledger(Mutex<BTreeMap<StreamName, Waiting>>);

impl Context {
    /// Notes at the leader of a shard what is done, together with what other members have done. `None` if that did not
    /// work: then it has to be noted alone.
    pub(crate) async fn advance_with_others(
        self: &Arc<Self>,
        stream: &StreamName,
        advance: AdvanceCursorRequest,
    ) -> Option<Cursor> {
        let (answer, answered) = oneshot::channel();
        let is_first = {
            let mut waiting = self.acknowledger.0.lock();
            let is_first = waiting.is_empty();
            let of_stream = waiting.entry(stream.clone()).or_default();
            of_stream.advances.push(advance);
            of_stream.answers.push(answer);
            is_first
        };
        if is_first {
            tokio::spawn(pass_on(self.clone()));
        }
        answered.await.ok().flatten()
    }
}

async fn pass_on(context: Arc<Context>) {
    tokio::time::sleep(COLLECT).await;
    let waiting = std::mem::take(&mut *context.acknowledger.0.lock());
    let calls = waiting.into_iter().map(|(stream, Waiting { advances, answers })| {
        let cursors = context.cursors(&stream);
        async move {
            let advanced = cursors.advance_all(&advances).await;
            // A lease that has ended does not wait any more.
            answers.into_iter().zip(advanced).for_each(|(answer, cursor)| drop(answer.send(cursor)));
        }
    });
    futures::future::join_all(calls).await;
}
