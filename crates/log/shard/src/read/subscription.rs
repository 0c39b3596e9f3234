//! The only place that a subscriber has at a shard, held by a tail on the leader.
//!
//! Holds: the place is taken only after a majority has confirmed that this replica leads. It is lost with
//! the leadership or the term, so that the next leader may give it to another tail. Dropping this value
//! frees the place, unless another tail has taken it over.

use std::sync::Arc;

use thalweg_raft::GroupStatus;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use super::ReadError;
use crate::read::subscriptions::{Opened, SubscriptionError, TailId};
use crate::replica::Replica;

/// Ends a tail when another one has taken its place; dropped when its term is over.
pub(crate) type EndSignal = oneshot::Sender<()>;

/// A place, while it is held.
pub(crate) struct Subscription {
    replica: Arc<Replica>,
    subscriber: String,
    tail_id: TailId,
    term: u64,
    status: watch::Receiver<GroupStatus>,
    ended: oneshot::Receiver<()>,
}

impl Subscription {
    pub(crate) async fn open(replica: Arc<Replica>, subscriber: String, id: u64) -> Result<Subscription, ReadError> {
        let before = replica.status();
        if !before.leading {
            return Err(replica.not_leader());
        }
        replica.read_barrier().await?;
        let (end_signal, ended) = oneshot::channel();
        let Opened { tail_id, taken_over } = {
            let mut subscriptions = replica.subscriptions().lock();
            let now = replica.status();
            if !now.leading || now.term != before.term {
                return Err(replica.not_leader());
            }
            subscriptions.open(now.term, &subscriber, id, end_signal, Instant::now())?
        };
        if let Some(other) = taken_over {
            // It may have ended by itself.
            let _ = other.send(());
        }
        replica.node().metrics.subscription_opened();
        let status = replica.status_changes();
        Ok(Subscription { replica, subscriber, tail_id, term: before.term, status, ended })
    }

    /// Waits until the place is lost, and returns the reason.
    pub(crate) async fn lost(&mut self) -> ReadError {
        let term = self.term;
        // `wait_for` returns a borrow of the status, which must end before `not_leader` reads the status again. If the
        // channel is closed, the replica has left this node.
        let deposed = async { drop(self.status.wait_for(|status| !status.leading || status.term != term).await) };
        tokio::select! {
            biased;
            ended = &mut self.ended => match ended {
                Ok(()) => SubscriptionError::TakenOver.into(),
                Err(_) => self.replica.not_leader(),
            },
            () = deposed => self.replica.not_leader(),
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.replica.subscriptions().lock().close(&self.subscriber, self.tail_id);
        self.replica.node().metrics.subscription_closed();
    }
}
