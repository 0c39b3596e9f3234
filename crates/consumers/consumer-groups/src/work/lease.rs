//! One shard in the hands of one member: claims it, [delivers](super::delivery) its records, and passes acknowledgements on.
//!
//! Holds: nothing is delivered before the shard's log names the member as the owner, and nothing after a stop. The
//! newest acknowledgement is repeated to the shard's leader until it is replicated there.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_client::CallError;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::work_response::What;
use thalweg_proto::v1::{self, Ack, AdvanceCursorRequest, Committed, Leased, Revoking};
use thalweg_types::{SequenceNumber, ShardId};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::outbox::Outbox;
use super::progress::{Due, NotDelivered, Progress, Stop};
use crate::claim::claim;
use crate::context::{ConsumerGroupImage, Context};

/// How soon a lease asks whether its acknowledgements are replicated.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(3);
/// How often the leader confirms that the member still owns the shard while there is nothing to tell. The adviser
/// notices another owner much sooner, and the next acknowledgement does.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// The pause after the leader did not answer.
const RETRY_PAUSE: Duration = Duration::from_millis(300);

/// How a lease ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LeaseEnd {
    /// It never began. The shard may be claimed again.
    NotBegun,
    /// It never began, because the group has finished the shard.
    NotNeeded,
    /// All records of the closed shard are done.
    Finished,
    /// The member does not own the shard any more.
    Lost(String),
    /// The call has ended.
    Over,
}

pub(super) struct Lease {
    pub(super) context: Arc<Context>,
    pub(super) image: ConsumerGroupImage,
    pub(super) shard: ShardId,
    /// Names it in the call.
    pub(super) id: u64,
    pub(super) member: String,
    /// Whether the shard must not be taken from another member.
    pub(super) only_free: bool,
    /// Whether packed records are delivered as they lie in the shard.
    pub(super) whole_records: bool,
    /// Whether the client opens record batches itself.
    pub(super) opens_batches: bool,
    pub(super) outbox: Outbox,
    pub(super) progress: Mutex<Progress>,
    pub(super) changed: Notify,
    /// Notified when the client has acknowledged records, the lease is stopped, or the shares have changed.
    pub(super) freed: Notify,
}

impl Lease {
    pub(super) async fn run(self: Arc<Self>) -> LeaseEnd {
        let claimed = match claim(&self.context, &self.image, self.shard, &self.member, self.only_free).await {
            Ok(Some(cursor)) => cursor,
            Ok(None) => return LeaseEnd::NotBegun,
            Err(error) => {
                tracing::debug!(shard = %self.shard, group = self.image.group.name, %error, "cannot claim the shard");
                return LeaseEnd::NotBegun;
            }
        };
        if claimed.finished {
            return LeaseEnd::NotNeeded;
        }
        let done: Option<SequenceNumber> = claimed.done.parse().ok();
        {
            let mut progress = self.progress.lock();
            // The session may have stopped the lease meanwhile.
            let stop = progress.stopped().cloned();
            *progress = Progress::after(done);
            stop.into_iter().for_each(|stop| progress.stop(stop));
        }
        self.context.parts.counts.count(&self.image, |counts| counts.begun += 1);
        let (shard, token, position) = (self.shard.0, claimed.token, claimed.done.clone());
        self.outbox.send(What::Leased(Leased { lease: self.id, shard, token, position }));
        let end = tokio::select! {
            end = self.follow(done) => end,
            end = self.keep(&claimed) => end,
        };
        self.outbox.room.give_back(self.progress.lock().end());
        end
    }

    /// Passes acknowledgements on to the shard's leader, and notices another owner.
    async fn keep(&self, claimed: &v1::Cursor) -> LeaseEnd {
        let (mut told, mut committed) = (claimed.done.clone(), claimed.done.clone());
        let mut confirm_at = Instant::now() + IDLE_INTERVAL;
        loop {
            let (due, deadline) = {
                let progress = self.progress.lock();
                if matches!(progress.stopped(), Some(Stop::Void)) {
                    return LeaseEnd::Over;
                }
                (progress.due(Instant::now()), progress.deadline())
            };
            let done = due.done.map(|done| done.to_string()).unwrap_or_default();
            let is_news = done != told || due.is_ending();
            if !is_news && Instant::now() < confirm_at {
                let wake_at = deadline.map_or(confirm_at, |deadline| deadline.min(confirm_at));
                tokio::select! {
                    () = self.changed.notified() => {}
                    () = tokio::time::sleep_until(wake_at) => {}
                }
                continue;
            }
            let advance = self.advance_request(claimed, &done, &due);
            let advanced = tokio::select! {
                advanced = self.advance(advance, &due) => advanced,
                // What is done is told again with the end.
                () = self.until_ending(), if !due.is_ending() => continue,
            };
            match advanced {
                Ok(cursor) => {
                    if cursor.done != committed {
                        committed = cursor.done;
                        self.outbox.send(What::Committed(Committed { lease: self.id, up_to: committed.clone() }));
                    }
                    if let Some(end) = end_of(&due) {
                        return end;
                    }
                    let interval = if committed == done { IDLE_INTERVAL } else { CONFIRM_INTERVAL };
                    (told, confirm_at) = (done, Instant::now() + interval);
                }
                Err(error) if is_final(&error) => {
                    if error.reason() == Some(Reason::TakenOver) {
                        self.context.parts.counts.count(&self.image, |counts| counts.refused_acks += 1);
                    }
                    return LeaseEnd::Lost(error.to_string());
                }
                Err(_) if due.is_over => return LeaseEnd::Over,
                Err(error) => {
                    tracing::debug!(shard = %self.shard, %error, "cannot save an acknowledgement; retrying");
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    fn advance_request(&self, claimed: &v1::Cursor, done: &str, due: &Due) -> AdvanceCursorRequest {
        let before = claimed.counts.as_ref().and_then(|counts| counts.done).unwrap_or_default().records;
        let total = v1::Tally { records: before + due.acknowledged, last_ms: self.context.parts.node.clock.now().0 };
        AdvanceCursorRequest {
            shard: Some(self.image.shard_ref(self.shard)),
            group: Some(self.image.group_ref_in(self.shard)),
            token: claimed.token,
            done: done.to_owned(),
            release: due.release,
            finish: due.finish,
            note: None,
            counts: Some(v1::ReaderCounts { done: Some(total), ..Default::default() }),
        }
    }

    /// The end of a lease is told at once, everything else together with other leases.
    async fn advance(&self, advance: AdvanceCursorRequest, due: &Due) -> Result<v1::Cursor, CallError> {
        let stream = &self.image.stream.name;
        if !due.is_ending()
            && let Some(cursor) = self.context.advance_with_others(stream, advance.clone()).await
        {
            return Ok(cursor);
        }
        self.context.cursors(stream).advance(advance).await
    }

    /// Resolves when the lease has to end.
    async fn until_ending(&self) {
        while !self.progress.lock().due(Instant::now()).is_ending() {
            self.changed.notified().await;
        }
    }

    /// Notes what the client has handled.
    pub(super) fn acknowledge(&self, ack: &Ack) -> Result<(), WireError> {
        let Ack { lease, up_to, sub_sequence_number } = ack;
        let place = (thalweg_proto::convert::sequence_number(up_to)?, *sub_sequence_number);
        let borrowed = self.progress.lock().acknowledge(place).map_err(|NotDelivered| {
            let text = format!(
                "`{up_to}` was not delivered under lease {lease}: acknowledge only records received under that lease"
            );
            WireError::new(Reason::InvalidArgument, text)
        })?;
        self.outbox.room.give_back(borrowed);
        self.freed.notify_one();
        self.changed.notify_one();
        Ok(())
    }

    pub(super) fn stop(&self, stop: Stop) {
        let mut progress = self.progress.lock();
        if let Stop::Revoked { until } = stop {
            if progress.stopped().is_some() {
                return;
            }
            let deadline_ms = until.duration_since(Instant::now()).as_millis() as u64;
            self.outbox.send(What::Revoking(Revoking { lease: self.id, deadline_ms }));
        }
        progress.stop(stop);
        drop(progress);
        self.freed.notify_one();
        self.changed.notify_one();
    }
}

fn end_of(due: &Due) -> Option<LeaseEnd> {
    match due {
        Due { finish: true, .. } => Some(LeaseEnd::Finished),
        Due { release: true, .. } => Some(LeaseEnd::Lost("the shard was released".to_owned())),
        Due { is_over: true, .. } => Some(LeaseEnd::Over),
        _ => None,
    }
}

/// Whether another call cannot succeed.
fn is_final(error: &CallError) -> bool {
    matches!(
        error.reason(),
        Some(Reason::TakenOver | Reason::StreamNotFound | Reason::ShardNotFound | Reason::InvalidArgument)
    )
}
