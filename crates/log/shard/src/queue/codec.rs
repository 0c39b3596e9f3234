//! Queues as bytes: their changes in the head of a log entry, and their table in the saved state of a shard.
//!
//! All numbers are LEB128. A `step` is the difference to the number before it, with its sign in the lowest bit.
//!
//! ```text
//! change:  1 forget   revision │ count │ generation …
//!          2 open     generation │ revision │ start
//!          3 turn     generation │ version │ count │ [place step │ records │ action] …
//!          4 counted  generation │ since │ missing
//!          5 reopen   generation │ count │ [place step │ receives │ first received step │ is dead │ text] …
//! action:  1 deliver, 3 extend, 4 retry, 5 release, 8 deliver counted: hidden ms
//!          2 ack;  6 set aside: text;  7 restore;  9 set aside unanswered
//! table:   applied │ revision │ count │ queue …
//! queue:   generation │ version │ next │ fresh step │ uncounted or 0 │ flags │ count │ record … │ count │ [place │ text] …
//! record:  place step │ receives × 2 + is dead │ first received step │ received step │ hidden until step
//! flags:   1 has lost;  2 the second number of each record is multiplied by 4, plus its unanswered deliveries
//! text = length │ bytes
//! ```

use bytes::{Buf, BufMut, BytesMut};

use super::change::{Action, Counted, Opening, QueueChange, ReopenedRecord, Reopening, Run, Turn};
use super::state::{OpenRecord, QueueState, QueueTable, UNANSWERED_MAX};
use super::{KnownQueues, Place};

/// The most bytes of a run, without a reason.
pub(crate) const RUN_BYTES_MAX: usize = 10 + 3 + 1 + 10;
/// The most bytes of a reopened record, without the text of its reason.
pub(crate) const REOPENED_BYTES_MAX: usize = 10 + 5 + 10 + 1 + 2;

const HAS_LOST: u64 = 1;
const HAS_UNANSWERED: u64 = 2;

/// How many values the count of unanswered deliveries has in the records of a queue with these flags.
fn unanswered_values(flags: u64) -> u64 {
    if flags & HAS_UNANSWERED == 0 { 1 } else { u64::from(UNANSWERED_MAX) + 1 }
}

pub(crate) fn put_change(to: &mut BytesMut, change: &QueueChange) {
    match change {
        QueueChange::Forget(KnownQueues { generations, revision }) => {
            put_all(to, [1, *revision, generations.len() as u64]);
            put_all(to, generations.iter().copied());
        }
        QueueChange::Open(Opening { generation, revision, start }) => put_all(to, [2, *generation, *revision, start.0]),
        QueueChange::Turn(Turn { generation, version, runs }) => {
            put_all(to, [3, *generation, *version, runs.len() as u64]);
            let mut place = 0;
            for Run { first, records, action } in runs {
                put_all(to, [step(&mut place, first.0), u64::from(*records)]);
                put_action(to, action);
            }
        }
        QueueChange::Counted(Counted { generation, since, missing }) => put_all(to, [4, *generation, *since, *missing]),
        QueueChange::Reopen(Reopening { generation, records }) => {
            put_all(to, [5, *generation, records.len() as u64]);
            let mut before = [0; 2];
            for ReopenedRecord { place, receives, first_received, is_dead, reason } in records {
                put_all(to, [step(&mut before[0], place.0), u64::from(*receives)]);
                put_all(to, [step(&mut before[1], *first_received), u64::from(*is_dead)]);
                put_text(to, reason);
            }
        }
    }
}

/// `None` if the bytes are no change.
pub(crate) fn get_change(mut from: &[u8]) -> Option<QueueChange> {
    let from = &mut from;
    let change = match get(from)? {
        1 => QueueChange::Forget(KnownQueues { revision: get(from)?, generations: get_list(from, get)? }),
        2 => QueueChange::Open(Opening { generation: get(from)?, revision: get(from)?, start: Place(get(from)?) }),
        3 => {
            let (generation, version, mut place) = (get(from)?, get(from)?, 0);
            let runs = get_list(from, |from| {
                let (first, records) = (Place(get_step(from, &mut place)?), u16::try_from(get(from)?).ok()?);
                Some(Run { first, records, action: get_action(from)? })
            })?;
            QueueChange::Turn(Turn { generation, version, runs })
        }
        4 => QueueChange::Counted(Counted { generation: get(from)?, since: get(from)?, missing: get(from)? }),
        5 => QueueChange::Reopen(Reopening { generation: get(from)?, records: get_reopened(from)? }),
        _ => return None,
    };
    from.is_empty().then_some(change)
}

fn get_reopened(from: &mut &[u8]) -> Option<Vec<ReopenedRecord>> {
    let mut before = [0; 2];
    get_list(from, |from| {
        Some(ReopenedRecord {
            place: Place(get_step(from, &mut before[0])?),
            receives: u32::try_from(get(from)?).ok()?,
            first_received: get_step(from, &mut before[1])?,
            is_dead: get(from)? != 0,
            reason: get_text(from)?,
        })
    })
}

fn put_action(to: &mut BytesMut, action: &Action) {
    match action {
        Action::Deliver { hidden_ms } => put_all(to, [1, *hidden_ms]),
        Action::Ack => put(to, 2),
        Action::Extend { hidden_ms } => put_all(to, [3, *hidden_ms]),
        Action::Retry { hidden_ms } => put_all(to, [4, *hidden_ms]),
        Action::Release { hidden_ms } => put_all(to, [5, *hidden_ms]),
        Action::SetAside { reason } => {
            put(to, 6);
            put_text(to, reason);
        }
        Action::Restore => put(to, 7),
        Action::DeliverCounted { hidden_ms } => put_all(to, [8, *hidden_ms]),
        Action::SetAsideUnanswered => put(to, 9),
    }
}

fn get_action(from: &mut &[u8]) -> Option<Action> {
    Some(match get(from)? {
        1 => Action::Deliver { hidden_ms: get(from)? },
        2 => Action::Ack,
        3 => Action::Extend { hidden_ms: get(from)? },
        4 => Action::Retry { hidden_ms: get(from)? },
        5 => Action::Release { hidden_ms: get(from)? },
        6 => Action::SetAside { reason: get_text(from)? },
        7 => Action::Restore,
        8 => Action::DeliverCounted { hidden_ms: get(from)? },
        9 => Action::SetAsideUnanswered,
        _ => return None,
    })
}

pub(crate) fn put_table(to: &mut BytesMut, table: &QueueTable) {
    put_all(to, [table.applied, table.revision, table.queues.len() as u64]);
    for (generation, queue) in &table.queues {
        put_all(to, [*generation, queue.version, queue.next.0, step(&mut 0, queue.fresh as u64)]);
        let has_unanswered = queue.open.values().any(|record| record.unanswered > 0);
        let flags = u64::from(queue.has_lost) * HAS_LOST + u64::from(has_unanswered) * HAS_UNANSWERED;
        put_all(to, [queue.uncounted.unwrap_or(0), flags, queue.open.len() as u64]);
        let mut before = [0; 4];
        for (place, record) in &queue.open {
            let OpenRecord { receives, first_received, received, hidden_until, is_dead, unanswered } = *record;
            let counts =
                (u64::from(receives) << 1 | u64::from(is_dead)) * unanswered_values(flags) + u64::from(unanswered);
            put_all(to, [step(&mut before[0], place.0), counts]);
            let times = before[1..].iter_mut().zip([first_received, received, hidden_until]);
            put_all(to, times.map(|(before, time)| step(before, time)));
        }
        put(to, queue.reasons.len() as u64);
        for (place, reason) in &queue.reasons {
            put(to, place.0);
            put_text(to, reason);
        }
    }
}

/// `None` if the bytes do not begin with a table.
pub(crate) fn get_table(from: &mut &[u8]) -> Option<QueueTable> {
    let (applied, revision) = (get(from)?, get(from)?);
    let queues = get_list(from, |from| Some((get(from)?, get_queue(from)?)))?;
    Some(QueueTable { applied, revision, queues: queues.into_iter().collect() })
}

fn get_queue(from: &mut &[u8]) -> Option<QueueState> {
    let (version, next, fresh) = (get(from)?, Place(get(from)?), get_step(from, &mut 0)? as i64);
    let uncounted = Some(get(from)?).filter(|index| *index > 0);
    let flags = get(from)?;
    let has_lost = flags & HAS_LOST != 0;
    let values = unanswered_values(flags);
    let mut queue = QueueState { version, next, fresh, uncounted, has_lost, ..QueueState::default() };
    let mut before = [0; 4];
    get_list(from, |from| {
        let (place, counts) = (Place(get_step(from, &mut before[0])?), get(from)?);
        let record = OpenRecord {
            receives: u32::try_from((counts / values) >> 1).ok()?,
            first_received: get_step(from, &mut before[1])?,
            received: get_step(from, &mut before[2])?,
            hidden_until: get_step(from, &mut before[3])?,
            is_dead: (counts / values) & 1 != 0,
            unanswered: (counts % values) as u8,
        };
        queue.set(place, Some(record));
        Some(())
    })?;
    queue.reasons = get_list(from, |from| Some((Place(get(from)?), get_text(from)?)))?.into_iter().collect();
    Some(queue)
}

fn put(to: &mut BytesMut, mut number: u64) {
    while number >= 0x80 {
        to.put_u8(number as u8 | 0x80);
        number >>= 7;
    }
    to.put_u8(number as u8);
}

fn get(from: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = from.try_get_u8().ok()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

fn put_all(to: &mut BytesMut, numbers: impl IntoIterator<Item = u64>) {
    numbers.into_iter().for_each(|number| put(to, number));
}

/// A count, and so many items of at least one byte.
fn get_list<T>(from: &mut &[u8], mut item: impl FnMut(&mut &[u8]) -> Option<T>) -> Option<Vec<T>> {
    let count = get(from).filter(|count| *count <= from.len() as u64)?;
    (0..count).map(|_| item(from)).collect()
}

/// The step from `before` to `number`, which is the next `before`.
fn step(before: &mut u64, number: u64) -> u64 {
    let difference = number.wrapping_sub(std::mem::replace(before, number)) as i64;
    (difference << 1 ^ difference >> 63) as u64
}

fn get_step(from: &mut &[u8], before: &mut u64) -> Option<u64> {
    let step = get(from)?;
    *before = before.wrapping_add(step >> 1 ^ (step & 1).wrapping_neg());
    Some(*before)
}

fn put_text(to: &mut BytesMut, text: &str) {
    put(to, text.len() as u64);
    to.put_slice(text.as_bytes());
}

fn get_text(from: &mut &[u8]) -> Option<String> {
    let length = usize::try_from(get(from)?).ok()?;
    let (text, rest) = from.split_at_checked(length)?;
    *from = rest;
    String::from_utf8(text.to_vec()).ok()
}
