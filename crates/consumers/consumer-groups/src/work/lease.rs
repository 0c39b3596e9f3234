//! One shard in the hands of one member: claims it, [delivers](super::delivery) its records, and
//! [saves](super::checkpoint) the acknowledgements.
//!
//! Holds: nothing is delivered before the shard's log names the member as the owner, and nothing after a stop.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_client::Client;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::work_response::What;
use thalweg_proto::v1::{self, Ack, AdvanceCursorRequest, Leased};
use thalweg_quotas::Meter;
use thalweg_types::{SequenceNumber, ShardId};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::checkpoint::{Checkpointer, LeaseEnd, Saved};
use super::outbox::Outbox;
use super::progress::{Due, NotDelivered, Progress, Stop};
use crate::claim::claim;
use crate::context::{ConsumerGroupImage, Context};
use crate::save::SaveError;

/// The most ancestors that a `Leased` message names.
const ANCESTORS_MAX: usize = 64;

pub(super) struct Lease {
    pub(super) context: Arc<Context>,
    pub(super) reader: Client,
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
    /// Whether the client accepts records with large headers.
    pub(super) accepts_large_headers: bool,
    /// Whether the client wants `Flush` messages.
    pub(super) flushes: bool,
    pub(super) meter: Meter,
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
                return LeaseEnd::Unclaimed(error.to_string());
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
        self.outbox.send(What::Leased(Leased { lease: self.id, shard, token, position, ancestors: self.ancestors() }));
        let end = self.checkpointer().run(done, self.follow(done), |due| self.save(&claimed, due)).await;
        self.log_end(token, &end);
        self.outbox.room.give_back(self.progress.lock().end());
        end
    }

    /// Newest first. A client that has paused a shard also pauses its descendants.
    fn ancestors(&self) -> Vec<u32> {
        let mut unvisited = BTreeSet::from([self.shard]);
        let lineage = std::iter::from_fn(|| {
            let shard = unvisited.pop_last()?;
            unvisited.extend(self.image.stream.parents_of(shard).into_iter().map(|parent| parent.id));
            Some(shard.0)
        });
        lineage.skip(1).take(ANCESTORS_MAX).collect()
    }

    fn checkpointer(&self) -> Checkpointer<'_> {
        Checkpointer { lease: self.id, progress: &self.progress, changed: &self.changed, outbox: &self.outbox }
    }

    /// Logs what explains a redelivery. The conformance suite reads this line.
    fn log_end(&self, token: u64, end: &LeaseEnd) {
        let now = Instant::now();
        let progress = self.progress.lock();
        tracing::debug!(
            stream = %self.image.stream.name,
            group = self.image.group.name,
            member = self.member,
            shard = self.shard.0,
            token,
            acknowledged = progress.due(now).done.map(|done| done.to_string()),
            is_overdue = progress.deadline().is_some_and(|deadline| deadline <= now),
            call_ended = matches!(progress.stopped(), Some(Stop::Left | Stop::Disconnected)),
            is_refused = matches!(end, LeaseEnd::Lost(_)),
            ?end,
            "a lease ended"
        );
    }

    fn advance_request(&self, claimed: &v1::Cursor, due: &Due) -> AdvanceCursorRequest {
        let before = claimed.counts.as_ref().and_then(|counts| counts.done).unwrap_or_default().records;
        let total = v1::Tally { records: before + due.acknowledged, last_ms: self.context.parts.node.clock.now().0 };
        AdvanceCursorRequest {
            shard: Some(self.image.shard_ref(self.shard)),
            group: Some(self.image.group_ref_in(self.shard)),
            token: claimed.token,
            done: due.done.map(|done| done.to_string()).unwrap_or_default(),
            release: due.release,
            finish: due.finish,
            // The leader replicates a request with a note immediately, and an empty note changes nothing else.
            note: due.is_over.then(v1::CursorNote::default),
            counts: Some(v1::ReaderCounts { done: Some(total), ..Default::default() }),
        }
    }

    /// Sends the end of a lease immediately, and other positions together with those of other leases.
    async fn save(&self, claimed: &v1::Cursor, due: Due) -> Saved {
        let stream = &self.image.stream.name;
        let advance = self.advance_request(claimed, &due);
        if !due.is_ending()
            && let Some(cursor) = self.context.advance_with_others(stream, advance.clone()).await
        {
            return Ok(cursor.done.parse().ok());
        }
        let saved = self.context.save(stream, advance).await;
        if matches!(&saved, Err(SaveError::Permanent(error)) if error.reason() == Some(Reason::TakenOver)) {
            self.context.parts.counts.count(&self.image, |counts| counts.refused_acks += 1);
        }
        Ok(saved?.done.parse().ok())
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
        self.checkpointer().stop(stop);
        self.freed.notify_one();
    }
}
