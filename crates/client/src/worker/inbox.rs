//! The batches that a worker has received and its application has not taken yet.
//!
//! Holds: only batches of the present call wait, because a new call delivers them again. So they take no more memory
//! than the records that the cluster may leave unacknowledged.

use std::collections::VecDeque;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{GroupBatch, WorkError};

#[derive(Debug, Default)]
pub(super) struct Inbox {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    batches: VecDeque<GroupBatch>,
    error: Option<WorkError>,
    has_ended: bool,
}

impl Inbox {
    /// Forgets the batches of earlier calls.
    pub(super) fn clear(&self) {
        self.state.lock().batches.clear();
    }

    pub(super) fn push(&self, batch: GroupBatch) {
        self.state.lock().batches.push_back(batch);
        self.changed.notify_one();
    }

    /// Nothing more comes. The application gets the error after the batches.
    pub(super) fn end(&self, error: Option<WorkError>) {
        let mut state = self.state.lock();
        state.has_ended = true;
        state.error = state.error.take().or(error);
        drop(state);
        self.changed.notify_one();
    }

    /// The next batch, or the error with which the worker ended; `None` behind it.
    pub(super) async fn next(&self) -> Option<Result<GroupBatch, WorkError>> {
        loop {
            {
                let mut state = self.state.lock();
                if let Some(batch) = state.batches.pop_front() {
                    return Some(Ok(batch));
                }
                if state.has_ended {
                    return state.error.take().map(Err);
                }
            }
            self.changed.notified().await;
        }
    }
}

/// Ends the inbox however the task of the worker ends.
pub(super) struct EndGuard<'i>(pub(super) &'i Inbox);

impl Drop for EndGuard<'_> {
    fn drop(&mut self) {
        self.0.end(None);
    }
}

#[cfg(test)]
mod tests {
    use thalweg_proto::errors::{Reason, WireError};
    use thalweg_types::ShardId;

    use super::super::LeaseId;
    use super::*;

    fn batch(call: u64) -> GroupBatch {
        let lease = LeaseId { call, lease: 1 };
        let (records, sub_sequence_numbers, attributes) = Default::default();
        GroupBatch {
            lease,
            shard: ShardId(0),
            token: 1,
            records,
            millis_behind_latest: 0,
            sub_sequence_numbers,
            attributes,
        }
    }

    #[tokio::test]
    async fn a_new_call_replaces_what_earlier_ones_delivered() {
        let inbox = Inbox::default();
        inbox.push(batch(1));
        inbox.clear();
        inbox.push(batch(2));
        inbox.end(Some(WorkError::Refused(WireError::new(Reason::GroupNotFound, "deleted"))));
        drop(EndGuard(&inbox));
        assert_eq!(inbox.next().await.unwrap().unwrap().lease.call, 2);
        assert!(inbox.next().await.unwrap().is_err());
        assert!(inbox.next().await.is_none());
    }
}
