//! The records of a queue: any worker gets any record, and acknowledges each one by itself.
//!
//! ```no_run
//! # async fn example(client: thalweg_client::Client) -> Result<(), Box<dyn std::error::Error>> {
//! use thalweg_client::{GroupStart, StreamName, Unhandled};
//!
//! let signups: StreamName = "signups".parse()?;
//! client.queues().create("crm", &signups, Default::default(), GroupStart::TrimHorizon).await?;
//!
//! let handle = |received: thalweg_client::QueueRecord| async move {
//!     println!("{:?}", received.record.data);
//!     Ok::<(), Unhandled<std::io::Error>>(())
//! };
//! client.queue("crm").run(16, std::future::pending(), handle).await?;
//! # Ok(())
//! # }
//! ```
//! Holds: a record comes again until it is acknowledged or becomes a dead letter, and never after that.

pub(crate) mod time_limit;
mod worker;

use std::time::Duration;

use thalweg_proto::v1;
pub use thalweg_proto::v1::{FailedReceipt, ReceiptFailure, ReceiveResponse as Received, ReceivedRecord};

pub use self::worker::QueueRecord;
use crate::admin::queues::call_queues;
use crate::client::Client;
use crate::transport::retry::{CallError, Idempotency};
use crate::transport::stub;
use crate::worker::Control;

/// Most records of a receive, and most receipts of any other call.
pub const RECORDS_MAX: usize = thalweg_proto::receipt::RECEIPTS_MAX;
/// How much longer than its wait a receive may take at one node.
const RECEIVE_SLACK: Duration = Duration::from_secs(5);

/// Receives and acknowledges the records of a queue, or its dead letters. Made by [`Client::queue`]; cheap to clone.
#[derive(Clone, Debug)]
pub struct Queue {
    client: Client,
    name: String,
    dead_letters: bool,
    whole_records: bool,
    visibility: Option<Duration>,
    time_limit: Option<Duration>,
    control: Control,
}

/// What becomes of records that were not done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The attempt has failed. They come again after a pause that grows, or become dead letters.
    Failed {
        /// For operators.
        reason: String,
    },
    /// No attempt can succeed. They become dead letters now.
    GiveUp {
        /// For operators.
        reason: String,
    },
    /// No attempt was made, and the receive does not count.
    Unhandled {
        /// When they come again.
        delay: Duration,
    },
}

impl Client {
    /// The records of a queue that exists: see [`Queues::create`](crate::queues::Queues::create).
    pub fn queue(&self, name: impl Into<String>) -> Queue {
        Queue {
            client: self.clone(),
            name: name.into(),
            dead_letters: false,
            whole_records: false,
            visibility: None,
            time_limit: None,
            control: Control::of_queue(),
        }
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl Queue {
    /// The dead letters in place of the other records.
    #[must_use]
    pub fn dead_letters(self) -> Queue {
        Queue { dead_letters: true, ..self }
    }

    /// Does not unpack records in which the Kinesis Producer Library has packed others.
    #[must_use]
    pub fn whole_records(self) -> Queue {
        Queue { whole_records: true, ..self }
    }

    /// How long received records are hidden, in place of the queue's setting.
    #[must_use]
    pub fn visibility(self, visibility: Duration) -> Queue {
        Queue { visibility: Some(visibility), ..self }
    }

    /// How long a handler of [`Queue::run`] may run, in place of the queue's setting; zero for no limit. After that its
    /// future is dropped, and the record has failed.
    #[must_use]
    pub fn time_limit(self, limit: Duration) -> Queue {
        Queue { time_limit: Some(limit), ..self }
    }

    /// A handle with which other tasks can watch, stop or entirely pause [`Queue::run`], also that of a clone.
    pub fn control(&self) -> Control {
        self.control.clone()
    }

    /// At most `limit` records, as soon as there are any; none after `wait`, which is from 1 to 20 s.
    pub async fn receive(&self, limit: usize, wait: Duration) -> Result<Received, CallError> {
        let request = v1::ReceiveRequest {
            queue: self.name.clone(),
            limit: u32::try_from(limit).unwrap_or(u32::MAX),
            wait_ms: millis(wait),
            visibility_ms: self.visibility.map(millis),
            dead_letters: self.dead_letters,
            whole_records: self.whole_records,
            accepts_large_headers: true,
        };
        let client = self.client.with_request_timeout(wait.saturating_add(RECEIVE_SLACK));
        call_queues!(client, Idempotency::IdempotentAndSlow, receive, request)
    }

    /// Notes that records are done. Like the next calls, it returns the receipts for which it has failed.
    pub async fn ack(&self, receipts: Vec<String>) -> Result<Vec<FailedReceipt>, CallError> {
        let request = v1::AckRequest { queue: self.name.clone(), receipts, dead_letters: self.dead_letters };
        Ok(call_queues!(self.client, Idempotency::Idempotent, ack, request)?.failed)
    }

    /// Hides records for `visibility` from now on.
    pub async fn extend(&self, receipts: Vec<String>, visibility: Duration) -> Result<Vec<FailedReceipt>, CallError> {
        let (queue, visibility_ms, dead_letters) = (self.name.clone(), millis(visibility), self.dead_letters);
        let request = v1::ExtendRequest { queue, receipts, visibility_ms, dead_letters };
        Ok(call_queues!(self.client, Idempotency::Idempotent, extend, request)?.failed)
    }

    /// Notes that records were not done. Not for dead letters.
    pub async fn reject(&self, receipts: Vec<String>, rejection: Rejection) -> Result<Vec<FailedReceipt>, CallError> {
        let request = v1::RejectRequest { queue: self.name.clone(), receipts, ..Default::default() };
        let request = match rejection {
            Rejection::Failed { reason } => v1::RejectRequest { reason, ..request },
            Rejection::GiveUp { reason } => v1::RejectRequest { reason, give_up: true, ..request },
            Rejection::Unhandled { delay } => {
                v1::RejectRequest { unhandled: true, delay_ms: Some(millis(delay)), ..request }
            }
        };
        Ok(call_queues!(self.client, Idempotency::Idempotent, reject, request)?.failed)
    }

    /// Makes dead letters visible in the queue again. Here and in [`Queue::ack`], the sequence number of a dead letter will
    /// do as its receipt.
    pub async fn restore(&self, receipts: Vec<String>) -> Result<Vec<FailedReceipt>, CallError> {
        let request = v1::RestoreRequest { queue: self.name.clone(), receipts };
        Ok(call_queues!(self.client, Idempotency::Idempotent, restore, request)?.failed)
    }
}
