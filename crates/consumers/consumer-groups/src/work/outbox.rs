//! The messages on their way to a client.

use std::sync::Arc;
use std::task::{Context, Poll};

use thalweg_client::internal::ReadAhead;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::work_response::What;
use thalweg_proto::v1::{Heartbeat, WorkResponse};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Notify, Semaphore, SemaphorePermit, mpsc};
use tonic::Status;

use super::credit::Credit;

/// Messages that may wait for the client. The bytes of records have a bound of their own.
const MESSAGES_MAX: usize = 16 * 1024;
/// While so many messages wait, no further page is read. The client chooses its credit, so that does not protect the node.
const BACKLOG_MAX: usize = 8;
/// Higher, so that a client on a slow network also learns its lag and problems.
const HEARTBEAT_BACKLOG_MAX: usize = 256;
/// Dropped pages that are read again at the same time.
const REREADS_MAX: usize = 4;

/// The end of an outbox from which the connection takes the messages.
pub(crate) struct Responses {
    receiver: mpsc::Receiver<Result<WorkResponse, Status>>,
    drained: Arc<Notify>,
}

impl Responses {
    pub(crate) fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<WorkResponse, Status>>> {
        let polled = self.receiver.poll_recv(context);
        if self.receiver.len() < BACKLOG_MAX {
            self.drained.notify_waiters();
        }
        polled
    }
}

/// Sends to one client without waiting for it.
#[derive(Clone)]
pub(crate) struct Outbox {
    sender: mpsc::Sender<Result<WorkResponse, Status>>,
    overflow: Arc<Notify>,
    drained: Arc<Notify>,
    /// For records that may be delivered before the client acknowledges others.
    pub(super) room: Credit,
    /// For the pages that wait for credit or for the connection.
    pub(super) read_ahead: ReadAhead,
    rereads: Arc<Semaphore>,
}

impl Outbox {
    /// Without room for records, see [`Self::set_room`].
    pub(super) fn new() -> (Outbox, Responses) {
        let (sender, receiver) = mpsc::channel(MESSAGES_MAX);
        let responses = Responses { receiver, drained: Arc::default() };
        (
            Outbox {
                sender,
                overflow: Arc::default(),
                drained: responses.drained.clone(),
                room: Credit::new(0),
                read_ahead: ReadAhead::default(),
                rereads: Arc::new(Semaphore::new(REREADS_MAX)),
            },
            responses,
        )
    }

    /// Waits until the connection has taken most of the messages.
    pub(super) async fn drained(&self) {
        loop {
            let drained = self.drained.notified();
            if MESSAGES_MAX - self.sender.capacity() < BACKLOG_MAX {
                return;
            }
            drained.await;
        }
    }

    /// As [`Self::drained`], but admits only a few leases at a time.
    pub(super) async fn turn_to_reread(&self) -> SemaphorePermit<'_> {
        let turn = self.rereads.acquire().await.expect("the semaphore is never closed");
        self.drained().await;
        turn
    }

    /// Sets how many bytes of records may be unacknowledged. Earlier clones of the outbox are not affected.
    pub(super) fn set_room(&mut self, bytes: u64) {
        self.room = Credit::new(bytes);
    }

    pub(super) fn send(&self, what: What) {
        if let Err(TrySendError::Full(_)) = self.sender.try_send(Ok(WorkResponse { what: Some(what) })) {
            self.overflow.notify_one();
        }
    }

    /// Only if few messages wait, so that heartbeats do not fill the outbox of a client that is busy.
    pub(super) fn send_heartbeat(&self, heartbeat: Heartbeat) {
        if MESSAGES_MAX - self.sender.capacity() < HEARTBEAT_BACKLOG_MAX {
            self.send(What::Heartbeat(heartbeat));
        }
    }

    /// Ends the call with an error.
    pub(super) async fn fail(&self, error: WireError) {
        let _ = self.sender.send(Err(error.into())).await;
    }

    /// Resolves with the reason when nothing can be sent any more.
    pub(super) async fn broken(&self) -> Option<WireError> {
        tokio::select! {
            () = self.sender.closed() => None,
            () = self.overflow.notified() => {
                let text = format!("the client has not read the last {MESSAGES_MAX} messages");
                Some(WireError::new(Reason::Throttled, text))
            }
        }
    }
}
