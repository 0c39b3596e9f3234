//! The messages on their way to a client.

use std::sync::Arc;

use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::work_response::What;
use thalweg_proto::v1::{Heartbeat, WorkResponse};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Notify, mpsc};
use tonic::Status;

use super::credit::Credit;

/// Messages that may wait for the client. The bytes of records have a bound of their own.
const MESSAGES_MAX: usize = 16 * 1024;

/// Sends to one client without waiting for it.
#[derive(Clone)]
pub(crate) struct Outbox {
    sender: mpsc::Sender<Result<WorkResponse, Status>>,
    overflow: Arc<Notify>,
    /// For records that may be delivered before the client acknowledges others.
    pub(super) room: Credit,
}

impl Outbox {
    /// Without room for records, see [`Self::set_room`].
    pub(super) fn new() -> (Outbox, mpsc::Receiver<Result<WorkResponse, Status>>) {
        let (sender, receiver) = mpsc::channel(MESSAGES_MAX);
        (Outbox { sender, overflow: Arc::default(), room: Credit::new(0) }, receiver)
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

    /// Only if no message waits, so that heartbeats do not fill the outbox of a client that is busy.
    pub(super) fn send_heartbeat(&self) {
        if self.sender.capacity() == MESSAGES_MAX {
            self.send(What::Heartbeat(Heartbeat {}));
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
