//! What the leader decides about the records of a queue: what a receipt does, and how many may be handed out. Pure.

use std::time::Duration;

use thalweg_catalog::VISIBILITY_MS_MAX;
use thalweg_proto::receipt::Receipt;
use thalweg_types::{Backoff, UnixMillis};

use super::change::{Action, REASON_BYTES_MAX};
use super::state::{OpenRecord, QueueState, QueueTable};
use super::{Place, QueueSpec};

/// Most records of a queue that are in flight or wait for a retry, in all open shards together.
const LIVE_MAX: usize = 120_000;
/// With so many dead letters in all open shards together, a queue hands out no fresh records.
const DEAD_MAX: usize = 100_000;
/// What each of these bounds is in a shard at least, however many shards and queues there are.
const SHARE_MIN: usize = 1_000;
/// Most open records of all queues of a shard, beyond their least shares. A snapshot must fit into a message.
const SHARD_OPEN_MAX: usize = 500_000;
/// The pause after the first failure of a record, and the longest one to which it doubles.
const RETRY_PAUSES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// After so many unanswered deliveries in a row, a record is handed out alone. One is usual when a machine dies.
const UNANSWERED_BEFORE_ALONE: u8 = 2;
/// The time of a receipt that was made from the sequence number of a dead letter.
pub(crate) const ANY_DELIVERY: u64 = u64::MAX;

/// What a receiver says about a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Ack,
    Extend { hidden_ms: u64 },
    Failed { reason: String, hidden_ms: Option<u64> },
    GiveUp { reason: String },
    Unhandled { hidden_ms: u64 },
    Restore,
}

/// Why a receipt has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ReceiptError {
    #[error("the queue has not delivered this record")]
    NeverReceived,
    #[error("a record cannot be hidden for more than 12 hours after it was received")]
    HiddenTooLong,
    #[error("the receipt is no longer valid for this record; receive the record again")]
    NotInFlight,
    #[error("the queue has no dead letter with this sequence number")]
    NoDeadLetter,
}

/// The action for a receipt; `None` if there is nothing left to do.
pub(crate) fn settle(
    queue: &QueueState,
    spec: &QueueSpec,
    (receipt, verdict): (&Receipt, &Verdict),
    now: UnixMillis,
) -> Result<Option<Action>, ReceiptError> {
    let place = Place(receipt.place);
    if receipt.received_ms == ANY_DELIVERY {
        return match (verdict, queue.record(place).is_some_and(|record| record.is_dead)) {
            (Verdict::Ack, true) => Ok(Some(Action::Ack)),
            (Verdict::Restore, true) => Ok(Some(Action::Restore)),
            (_, true) => Err(ReceiptError::NotInFlight),
            (_, false) => Err(ReceiptError::NoDeadLetter),
        };
    }
    if place >= queue.next {
        return Err(ReceiptError::NeverReceived);
    }
    let record = queue.record(place);
    let is_restored = receipt.is_dead_letter && record.is_some_and(|record| !record.is_dead);
    let in_flight =
        record.filter(|record| (record.received, record.is_dead) == (receipt.received_ms, receipt.is_dead_letter));
    let action = match (verdict, in_flight) {
        // The work is done, even if that took longer than the visibility. But to delete a dead letter does no work.
        (Verdict::Ack, _) if !is_restored => return Ok(record.map(|_| Action::Ack)),
        (Verdict::Ack, _) | (_, None) => return Err(ReceiptError::NotInFlight),
        (Verdict::Extend { hidden_ms: 0 }, _) => Action::Retry { hidden_ms: 0 },
        (Verdict::Extend { hidden_ms }, Some(record)) => {
            if now.0.saturating_sub(record.received).saturating_add(*hidden_ms) > VISIBILITY_MS_MAX {
                return Err(ReceiptError::HiddenTooLong);
            }
            Action::Extend { hidden_ms: *hidden_ms }
        }
        (Verdict::Failed { reason, hidden_ms }, Some(record)) => match is_exhausted(&record, spec) {
            true => set_aside(reason),
            false => Action::Retry { hidden_ms: hidden_ms.unwrap_or_else(|| retry_ms(record.receives)) },
        },
        (Verdict::GiveUp { reason }, _) => set_aside(reason),
        (Verdict::Unhandled { hidden_ms }, _) => Action::Release { hidden_ms: *hidden_ms },
        (Verdict::Restore, _) => Action::Restore,
    };
    Ok(Some(action))
}

/// Whether a record becomes a dead letter in place of its next delivery.
pub(crate) fn is_exhausted(record: &OpenRecord, spec: &QueueSpec) -> bool {
    !record.is_dead && spec.max_receives > 0 && record.receives >= spec.max_receives
}

/// Whether the next delivery of a record is the only one of its receive. A batch may fail because of any of its records, so
/// each has to fail by itself before it becomes a dead letter.
pub(crate) fn is_received_singly(record: &OpenRecord, spec: &QueueSpec) -> bool {
    goes_alone(record, spec) || is_last_retry(record, spec)
}

/// Whether the worker also has to finish its other jobs first, because the record may have crashed a worker.
pub(crate) fn goes_alone(record: &OpenRecord, spec: &QueueSpec) -> bool {
    !record.is_dead && record.unanswered >= if is_last_retry(record, spec) { 1 } else { UNANSWERED_BEFORE_ALONE }
}

fn is_last_retry(record: &OpenRecord, spec: &QueueSpec) -> bool {
    !record.is_dead && record.receives > 0 && spec.max_receives.checked_sub(1) == Some(record.receives)
}

/// The records whose last receive has passed without an acknowledgement, and that are not set aside yet.
pub(crate) fn exhausted(queue: &QueueState, spec: &QueueSpec, now: UnixMillis) -> impl Iterator<Item = Place> {
    let visible = queue.open_records(false).visible(now);
    visible.filter(move |place| queue.record(*place).is_some_and(|record| is_exhausted(&record, spec)))
}

fn set_aside(reason: &str) -> Action {
    Action::SetAside { reason: reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].to_owned() }
}

fn retry_ms(receives: u32) -> u64 {
    RETRY_PAUSES.pause(receives.saturating_sub(1)).as_millis() as u64
}

/// How many fresh records a queue may hand out now. With 0 it is full: they wait in the log, where they cost no memory.
pub(crate) fn room(table: &QueueTable, queue: &QueueState, open_shards: u32) -> usize {
    let share = |all: usize| (all / open_shards.max(1) as usize).max(SHARE_MIN);
    let (live, dead) = (queue.open_records(false).len(), queue.open_records(true).len());
    if dead >= share(DEAD_MAX) {
        return 0;
    }
    let in_shard = SHARD_OPEN_MAX.saturating_sub(table.open_records()).max(SHARE_MIN.saturating_sub(live + dead));
    share(LIVE_MAX).saturating_sub(live).min(in_shard)
}
