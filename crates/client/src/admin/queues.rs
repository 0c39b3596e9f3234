//! Queues: creating, changing, describing, moving and deleting them. Any node answers.
//!
//! [`Client::queue`] works on the records of one.

use thalweg_catalog::FeatureLevel;
use thalweg_proto::v1;
pub use thalweg_proto::v1::{
    CreateQueueRequest, DescribeQueueResponse as QueueDescription, PeekedDeadLetter, Queue as QueueSummary,
    QueueCounts, QueueSettings, QueueTiming, UpdateQueueRequest,
};
use thalweg_proto::wire;
use thalweg_types::StreamName;

use crate::GroupStart;
use crate::client::Client;
use crate::transport::retry::{CallError, Idempotency};
use crate::transport::stub;
use crate::transport::version::Needs;

/// Calls about queues. Made by [`Client::queues`].
#[derive(Clone, Debug)]
pub struct Queues(Client);

impl Client {
    /// Queues, in which each record of a stream goes to one of many workers.
    pub fn queues(&self) -> Queues {
        Queues(self.clone())
    }
}

/// Calls one method of the queue service. The request is cloned for each attempt.
macro_rules! call_queues {
    ($client:expr, $repeat:expr, $method:ident, $request:expr) => {
        call_queues!($client, $repeat, $method, $request, None)
    };
    ($client:expr, $repeat:expr, $method:ident, $request:expr, $needs:expr) => {{
        let needs = $needs;
        let request = $request;
        let call = |line: crate::transport::retry::CallChannel| {
            let request = request.clone();
            async move { stub::queues(crate::transport::version::checked(line, needs).await?).$method(request).await }
        };
        $client.call($repeat, call).await
    }};
}
pub(crate) use call_queues;

fn needs_of(timing: Option<QueueTiming>) -> Needs {
    (timing.unwrap_or_default() != QueueTiming::default())
        .then_some((FeatureLevel::MANAGED_JOBS, "queue delays and time limits"))
}

fn known(queue: Option<QueueSummary>) -> Result<QueueSummary, CallError> {
    queue.ok_or_else(|| CallError::BadAnswer("the queue is missing from the response".to_owned()))
}

impl Queues {
    /// Creates a queue. If the stream has it already, it stays as it is: so each worker may call this when it starts.
    pub async fn create(
        &self,
        name: &str,
        stream: &StreamName,
        settings: QueueSettings,
        start: GroupStart,
    ) -> Result<QueueSummary, CallError> {
        let request = CreateQueueRequest {
            queue: name.to_owned(),
            stream_name: stream.to_string(),
            settings: Some(settings),
            start: Some(wire::to_group_start(start)),
            if_missing: true,
            ..Default::default()
        };
        self.create_with(request).await.map(|(queue, _)| queue)
    }

    /// Creates a queue with any options. Also returns whether it existed before.
    pub async fn create_with(&self, request: CreateQueueRequest) -> Result<(QueueSummary, bool), CallError> {
        let answer =
            call_queues!(self.0, Idempotency::IdempotentAndSlow, create_queue, request, needs_of(request.timing))?;
        Ok((known(answer.queue)?, answer.existed))
    }

    /// Changes the settings or the tags of a queue.
    pub async fn update(&self, request: UpdateQueueRequest) -> Result<QueueSummary, CallError> {
        known(call_queues!(self.0, Idempotency::Idempotent, update_queue, request, needs_of(request.timing))?.queue)
    }

    /// Pauses a queue, or resumes it. A paused queue hands out no records but its dead letters, and takes all receipts.
    pub async fn pause(&self, name: &str, paused: bool) -> Result<QueueSummary, CallError> {
        let request = v1::PauseQueueRequest { queue: name.to_owned(), paused };
        known(call_queues!(self.0, Idempotency::IdempotentAndSlow, pause_queue, request)?.queue)
    }

    /// The settings of a queue. No shard is asked.
    pub async fn find(&self, name: &str) -> Result<QueueSummary, CallError> {
        let request = v1::DescribeQueueRequest { queue: name.to_owned(), without_counts: true };
        known(call_queues!(self.0, Idempotency::Idempotent, describe_queue, request)?.queue)
    }

    /// A queue with the counts of its records.
    pub async fn describe(&self, name: &str) -> Result<QueueDescription, CallError> {
        let request = v1::DescribeQueueRequest { queue: name.to_owned(), without_counts: false };
        call_queues!(self.0, Idempotency::IdempotentAndSlow, describe_queue, request)
    }

    /// At most `limit` dead letters, from 1 to 100. They are not received, so other callers still get them.
    pub async fn peek_dead_letters(&self, name: &str, limit: u32) -> Result<Vec<PeekedDeadLetter>, CallError> {
        let request = v1::PeekDeadLettersRequest { queue: name.to_owned(), limit };
        Ok(call_queues!(self.0, Idempotency::IdempotentAndSlow, peek_dead_letters, request)?.letters)
    }

    /// The queues of a stream, or all.
    pub async fn list(&self, stream: Option<&StreamName>) -> Result<Vec<QueueSummary>, CallError> {
        let stream_name = stream.map(ToString::to_string).unwrap_or_default();
        Ok(call_queues!(self.0, Idempotency::Idempotent, list_queues, v1::ListQueuesRequest { stream_name })?.queues)
    }

    /// Starts a queue anew at another position. It forgets its dead letters and what is in flight.
    pub async fn seek(&self, name: &str, start: GroupStart) -> Result<QueueSummary, CallError> {
        let request = v1::SeekQueueRequest { queue: name.to_owned(), start: Some(wire::to_group_start(start)) };
        known(call_queues!(self.0, Idempotency::NotIdempotent, seek_queue, request)?.queue)
    }

    /// Empties a queue: it goes on with the records that arrive from now on.
    pub async fn purge(&self, name: &str) -> Result<QueueSummary, CallError> {
        self.seek(name, GroupStart::Latest).await
    }

    /// Deletes a queue with its dead letters. The stream keeps the records.
    pub async fn delete(&self, name: &str) -> Result<(), CallError> {
        let request = v1::DeleteQueueRequest { queue: name.to_owned() };
        call_queues!(self.0, Idempotency::NotIdempotent, delete_queue, request).map(drop)
    }
}
