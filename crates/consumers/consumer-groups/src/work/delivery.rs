//! Sends the records of a lease to its client: one by one, or in their record batches if the client opens those.
//!
//! Holds: what is sent and not acknowledged fits into the client's [room](super::credit), in either form. A page
//! that [cannot wait in memory](ReadAhead) is read again, and none of its records is sent or charged twice.

use std::collections::VecDeque;
use std::pin::pin;
use std::time::Duration;

use futures::future::maybe_done;
use thalweg_client::internal::{ReadAhead, Reread, limit_paging, while_delivering};
use thalweg_client::{HashRange, Position, ReadPage, TailError, TailOptions, UnopenedBatch, UserRecord};
use thalweg_proto::attributes;
use thalweg_proto::v1::work_response::What;
use thalweg_proto::v1::{Batch, Flush, WorkRecord};
use thalweg_quotas::Flow;
use thalweg_sql_filter::Filter;
use thalweg_types::{BatchError, BatchSummary, SequenceNumber};
use tokio::sync::SemaphorePermit;
use tokio::time::Instant;

use super::lease::Lease;
use super::progress::{Delivery, Form, Place};

/// Bytes of the records in one message. Most gRPC clients accept 4 MiB. A larger record comes alone.
const BATCH_BYTES: u32 = 1024 * 1024;
/// The leases of a member divide this among them. Each holds one page of a backlog until the client has room for it.
const READ_AHEAD_BYTES: u32 = 8 * 1024 * 1024;
/// Until damaged records are asked for again.
const DAMAGE_PAUSE: Duration = Duration::from_secs(5);
/// A client whose credit stays exhausted for this long may be waiting for a batch that cannot fill.
const FLUSH_AFTER: Duration = Duration::from_millis(10);

/// A record and what the client gets of it.
type Prepared = (Delivery, Option<WorkRecord>);

/// What a lease remembers of a page that it has dropped.
#[derive(Default)]
struct Dropped<'l> {
    /// The credit that was borrowed for the page, and the turn to read it.
    reread: Reread<(Option<SemaphorePermit<'l>>, SemaphorePermit<'l>)>,
    /// The last of its records that was delivered.
    delivered: Option<Place>,
    /// What the quota has already counted.
    paid_bytes: usize,
}

/// One attempt to deliver the records of a page.
#[derive(Default)]
struct Attempt<'l> {
    /// Records up to this one are skipped.
    delivered: Option<Place>,
    /// Credit for the first message.
    borrowed: Option<SemaphorePermit<'l>>,
    /// The size of the record that waits for credit, if it is known.
    awaited_bytes: u32,
}

/// What waits for room at the client.
trait Waiting {
    fn bytes(&self) -> u32;
}

impl Waiting for Prepared {
    fn bytes(&self) -> u32 {
        self.0.bytes
    }
}

impl Waiting for UnopenedBatch {
    fn bytes(&self) -> u32 {
        opened_bytes(&self.summary)
    }
}

impl Lease {
    /// Delivers records. Ends only if the shard cannot be read, and returns the reason.
    pub(super) async fn follow(&self, done: Option<SequenceNumber>) -> String {
        let filter = match Filter::optional(self.image.group.filter.as_deref().unwrap_or_default()) {
            Ok(filter) => filter,
            Err(error) => return error.to_string(),
        };
        let mut position = self.image.position_after(done);
        let stream = &self.image.stream;
        let options = TailOptions { incarnation: Some(stream.id), ..TailOptions::default() };
        let page_bytes = || READ_AHEAD_BYTES / self.outbox.room.shards();
        let tail_from = |position| {
            let mut tail = self.reader.tail(&stream.name, self.shard, position, options.clone());
            limit_paging(&mut tail, page_bytes());
            tail.beginning_at_home()
        };
        let mut tail = tail_from(position);
        let passes_on = self.opens_batches && filter.is_none();
        let may_stay = |summary: &BatchSummary| {
            // Members open only the batches of the first releases, without attributes.
            passes_on
                && !summary.is_extended
                && (self.whole_records || !summary.may_have_packed)
                && opened_bytes(summary) <= self.message_bytes_max()
        };
        let mut dropped = Dropped::default();
        loop {
            let is_reread = dropped.reread.has_space() || dropped.delivered.is_some();
            let read = tail.next_unopened_with_headers(|summary: &BatchSummary| !is_reread && may_stay(summary));
            let Some(page) = dropped.reread.during(read).await else { break };
            let (page, unopened) = match page {
                Ok(page) => page,
                // A new lease would deliver the records before the damage again, and meet it too.
                Err(error @ TailError::Damaged { .. }) => {
                    tracing::warn!(group = self.image.group.name, %error, "damaged data blocks a consumer group");
                    drop(dropped.reread.take());
                    tokio::time::sleep(DAMAGE_PAUSE).await;
                    tail = tail_from(position);
                    continue;
                }
                // A shard that is not found was removed by retention, or is new to the node that answered. It does not
                // count as finished: the catalog shows which is the case.
                Err(error) => return error.to_string(),
            };
            let next = Position::Index(page.next_index);
            limit_paging(&mut tail, page_bytes());
            match while_delivering(&mut tail, self.deliver_page(page, unopened, filter.as_ref(), &mut dropped)).await {
                Ok(true) => position = next,
                Ok(false) => tail = tail_from(position),
                Err(error) => return error.to_string(),
            }
            if self.progress.lock().stopped().is_some() {
                break;
            }
        }
        std::future::pending().await
    }

    /// Returns when the next page may be read, or `false` when this one has to be read again.
    async fn deliver_page<'l>(
        &'l self,
        page: ReadPage<UserRecord>,
        unopened: Vec<UnopenedBatch>,
        filter: Option<&Filter>,
        dropped: &mut Dropped<'l>,
    ) -> Result<bool, BatchError> {
        let ReadPage { records, millis_behind_latest, end, .. } = page;
        self.progress.lock().page_lag_ms = millis_behind_latest;
        if records.is_empty() && unopened.is_empty() && end.is_none() {
            return Ok(true);
        }
        let counted = counted_bytes(&records, &unopened);
        let unpaid = counted.saturating_sub(dropped.paid_bytes);
        let mut paying = pin!(maybe_done(self.meter.pay(Flow::Read, &self.image.stream.name, unpaid)));
        let bytes = memory_bytes(&records, &unopened);
        let last = records.last().map(|record| record.sequence_number);
        let newest_before = self.progress.lock().newest;
        // Otherwise every lease could add a page to the outbox of a stalled connection.
        let awaits_outbox = bytes > ReadAhead::FREE_BYTES && !dropped.reread.has_space();
        let borrowed = dropped.reread.take().and_then(|(borrowed, _)| borrowed);
        let mut attempt = Attempt { delivered: dropped.delivered, borrowed, awaited_bytes: 0 };
        let delivery = async {
            paying.as_mut().await;
            if awaits_outbox {
                self.outbox.drained().await;
            }
            self.deliver(records, filter, millis_behind_latest, &mut attempt).await;
            self.deliver_unopened(unopened.into(), millis_behind_latest).await
        };
        let outcome = self.outbox.read_ahead.unless_full(bytes, delivery).await;
        drop(attempt.borrowed);
        if outcome.transpose()?.is_none() {
            paying.await;
            dropped.paid_bytes += unpaid;
            let newest = self.progress.lock().newest;
            dropped.delivered = newest.filter(|_| newest != newest_before).or(dropped.delivered);
            let borrowed = self.credit_to_reread(attempt.awaited_bytes, bytes).await;
            dropped.reread.keep((borrowed, self.outbox.turn_to_reread().await));
            return Ok(false);
        }
        // A page that is read again may be shorter than it was.
        dropped.paid_bytes = dropped.paid_bytes.saturating_sub(counted);
        dropped.delivered.take_if(|(number, _)| Some(*number) <= last);
        if self.progress.lock().stopped().is_some() {
            return Ok(true);
        }
        if end.is_some() {
            self.flush(true);
            self.progress.lock().end_of_shard();
            self.changed.notify_one();
        }
        self.outbox.drained().await;
        Ok(true)
    }

    /// Waits for enough credit to be worth a read: that for a whole message or, if the common credit is stalled, half of the
    /// shard's own. Returns what was borrowed.
    async fn credit_to_reread(&self, first_bytes: u32, page_bytes: usize) -> Option<SemaphorePermit<'_>> {
        let room = &self.outbox.room;
        let wanted = first_bytes.max(page_bytes.min(self.message_bytes_max() as usize) as u32);
        let least = || first_bytes.max(wanted.min(room.share_bytes() as u32 / 2)).max(1);
        match room.unless_stalled(least(), room.borrow(wanted)).await {
            Some(borrowed) => borrowed.ok(),
            None => self.room_for(least, wanted).await?.0,
        }
    }

    /// Sends records as soon as the client has room for them.
    async fn deliver<'l>(
        &'l self,
        records: Vec<UserRecord>,
        filter: Option<&Filter>,
        millis_behind_latest: u64,
        attempt: &mut Attempt<'l>,
    ) {
        let range = self.image.stream.visible_shard(self.shard).map_or(HashRange::FULL, |shard| shard.range);
        let newest = records.last().map_or(0, |record| record.arrived.0);
        let mut prepared = Vec::with_capacity(records.len());
        records.into_iter().for_each(|record| self.prepare(record, &range, filter, &mut prepared));
        let mut waiting = VecDeque::from(prepared);
        while waiting.pop_front_if(|(delivery, _)| Some(delivery.place) <= attempt.delivered).is_some() {}
        while let Some(first) = waiting.front() {
            attempt.awaited_bytes = first.bytes();
            let kept = attempt.borrowed.take().and_then(|mut borrowed| {
                let bytes = bytes_within(&waiting, self.message_bytes_max().min(borrowed.num_permits() as u32));
                Some((Some(borrowed.split(bytes.min(self.outbox.room.common_bytes()) as usize)?), bytes))
            });
            let room = if kept.is_some() { kept } else { self.next_room(&waiting).await };
            let Some((borrowed, bytes)) = room else { return };
            let count = count_within(&waiting, bytes);
            let (deliveries, records): (Vec<_>, Vec<_>) = waiting.drain(..count).unzip();
            let begins_unsent = records.first().is_some_and(Option::is_none);
            let records: Vec<WorkRecord> = records.into_iter().flatten().collect();
            let behind = |last: &WorkRecord| millis_behind_latest + millis_until(newest, last.arrived_ms, &waiting);
            let batch = records.last().map(behind).map(|millis_behind_latest| Batch {
                lease: self.id,
                records,
                millis_behind_latest,
                unopened: Vec::new(),
            });
            if !self.send(deliveries.into_iter(), borrowed, batch) {
                return;
            }
            // Records that are not sent may be done at once.
            if begins_unsent {
                self.changed.notify_one();
            }
        }
    }

    /// As [`Self::deliver`], for batches that the client opens.
    async fn deliver_unopened(
        &self,
        mut waiting: VecDeque<UnopenedBatch>,
        millis_behind_latest: u64,
    ) -> Result<(), BatchError> {
        let newest = waiting.back().map_or(0, |batch| batch.arrived.0);
        while let Some(first) = waiting.front() {
            let Some(room) = self.outbox.room.unless_stalled(first.bytes(), self.next_room(&waiting)).await else {
                // Single records fit into the share of their shard even if another shard keeps all common room.
                while let Some(batch) = waiting.pop_front() {
                    let behind = millis_behind_latest + millis_until(newest, batch.arrived.0, &waiting);
                    self.deliver(batch.open_with_headers()?, None, behind, &mut Attempt::default()).await;
                }
                break;
            };
            let Some((borrowed, bytes)) = room else { break };
            let batches: Vec<_> = waiting.drain(..count_within(&waiting, bytes)).collect();
            let last = batches.last().map_or(newest, |batch| batch.arrived.0);
            let batch = Batch {
                lease: self.id,
                records: Vec::new(),
                millis_behind_latest: millis_behind_latest + millis_until(newest, last, &waiting),
                unopened: batches.iter().cloned().map(Into::into).collect(),
            };
            if !self.send(batches.iter().map(delivery_of), borrowed, Some(batch)) {
                break;
            }
        }
        Ok(())
    }

    /// Notes that records take their room, and sends the message with those that the client gets. Returns `false` if the
    /// lease was stopped.
    fn send(
        &self,
        deliveries: impl Iterator<Item = Delivery>,
        borrowed: Option<SemaphorePermit<'_>>,
        batch: Option<Batch>,
    ) -> bool {
        let mut progress = self.progress.lock();
        if !progress.deliver(deliveries, borrowed.as_ref().map_or(0, SemaphorePermit::num_permits), Instant::now()) {
            return false;
        }
        borrowed.into_iter().for_each(SemaphorePermit::forget);
        // Sent under the lock, so that no batch comes after a message that revokes the lease.
        batch.into_iter().for_each(|batch| self.outbox.send(What::Batch(batch)));
        true
    }

    fn flush(&self, is_shard_end: bool) {
        if self.flushes {
            self.outbox.send(What::Flush(Flush { lease: self.id, is_shard_end }));
        }
    }

    fn message_bytes_max(&self) -> u32 {
        BATCH_BYTES.min(self.outbox.room.common_bytes())
    }

    /// Waits until the client has room for the next batch. Returns what was borrowed for it, and the bytes that it may
    /// have; `None` if the lease was stopped.
    async fn next_room(&self, waiting: &VecDeque<impl Waiting>) -> Option<(Option<SemaphorePermit<'_>>, u32)> {
        let first = waiting.front().map_or(0, Waiting::bytes);
        self.room_for(|| first, bytes_within(waiting, self.message_bytes_max())).await
    }

    /// The same for `wanted` bytes of the common room, or at `least` so many of the shard's own.
    async fn room_for(&self, least: impl Fn() -> u32, wanted: u32) -> Option<(Option<SemaphorePermit<'_>>, u32)> {
        let room = &self.outbox.room;
        let mut flushing = pin!(async {
            tokio::time::sleep(FLUSH_AFTER).await;
            self.flush(false);
            std::future::pending::<()>().await;
        });
        loop {
            if let Some(borrowed) = room.try_borrow(wanted) {
                return Some((Some(borrowed), wanted));
            }
            {
                let progress = self.progress.lock();
                if progress.stopped().is_some() {
                    return None;
                }
                let left = room.share_bytes().saturating_sub(progress.own_bytes());
                // A record that is larger than the share needs common room.
                let least = least();
                if left >= least as usize {
                    return Some((None, u32::try_from(left).unwrap_or(u32::MAX).min(BATCH_BYTES).max(least)));
                }
            }
            tokio::select! {
                borrowed = room.borrow(wanted) => return Some((borrowed.ok(), wanted)),
                () = self.freed.notified() => {}
                () = &mut flushing, if self.flushes => {}
            }
        }
    }

    /// Appends a record as the client gets it, or those that are packed in it, if they pass the filter.
    fn prepare(&self, record: UserRecord, range: &HashRange, filter: Option<&Filter>, prepared: &mut Vec<Prepared>) {
        let (number, before) = (record.sequence_number, prepared.len());
        let mut add = |record: UserRecord| {
            if filter.is_none_or(|filter| filter.passes(record.view())) {
                prepared.push(self.sized(record));
            }
        };
        match if self.whole_records { None } else { record.parts(range) } {
            None => add(record),
            Some(packed) => packed.records.into_iter().for_each(add),
        }
        match prepared[before..].last_mut() {
            Some((last, _)) => last.form = Form::Record,
            None => prepared.push((Delivery { place: (number, 0), form: Form::Unsent, bytes: 0, arrived_ms: 0 }, None)),
        }
    }

    fn sized(&self, record: UserRecord) -> Prepared {
        let bytes = record.message_bytes();
        let delivery = Delivery {
            place: (record.sequence_number, record.sub_sequence_number.unwrap_or_default()),
            form: Form::Part,
            arrived_ms: record.arrived.0,
            bytes: u32::try_from(bytes).unwrap_or(u32::MAX).min(self.outbox.room.bytes()),
        };
        let mut record = WorkRecord::from(record);
        if !self.accepts_large_headers {
            attributes::downgrade(&mut record);
        }
        (delivery, Some(record))
    }
}

/// How much later than the last record of a message the newest one of its page has arrived; at least 1 if more are waiting.
fn millis_until(newest_ms: u64, last_ms: u64, waiting: &VecDeque<impl Waiting>) -> u64 {
    newest_ms.saturating_sub(last_ms).max(u64::from(!waiting.is_empty()))
}

/// The bytes that count towards a quota.
fn counted_bytes(records: &[UserRecord], unopened: &[UnopenedBatch]) -> usize {
    let unopened = unopened.iter().map(UnopenedBatch::counted_bytes);
    records.iter().map(UserRecord::counted_bytes).chain(unopened).sum()
}

/// The memory of a page, whose batches may have to be opened while it waits.
fn memory_bytes(records: &[UserRecord], unopened: &[UnopenedBatch]) -> usize {
    let count = records.len() + unopened.iter().map(|batch| batch.summary.record_count as usize).sum::<usize>();
    counted_bytes(records, unopened) + count * size_of::<Prepared>()
}

/// The room that the records of a batch take.
fn opened_bytes(summary: &BatchSummary) -> u32 {
    let bytes = summary.uncompressed_len + summary.record_count as usize * UserRecord::OVERHEAD_BYTES;
    u32::try_from(bytes).unwrap_or(u32::MAX)
}

fn delivery_of(batch: &UnopenedBatch) -> Delivery {
    let last = batch.first.later_in_batch(batch.summary.record_count - 1);
    Delivery { place: (last, 0), form: Form::Batch, bytes: batch.bytes(), arrived_ms: batch.arrived.0 }
}

/// How many of the first ones have at most so many bytes; at least one.
fn count_within(waiting: &VecDeque<impl Waiting>, bytes_max: u32) -> usize {
    let mut bytes = 0_u32;
    let fits = waiting.iter().take_while(|next| {
        bytes = bytes.saturating_add(next.bytes());
        bytes <= bytes_max
    });
    fits.count().max(1)
}

/// The bytes of those.
fn bytes_within(waiting: &VecDeque<impl Waiting>, bytes_max: u32) -> u32 {
    waiting.iter().take(count_within(waiting, bytes_max)).map(Waiting::bytes).sum()
}
