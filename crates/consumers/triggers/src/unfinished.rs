//! The records of a shard that a trigger has read and not finished.
//!
//! ```text
//!   page ──► the rest of the page ──► lanes: at most two batches each, or RECORDS_MIN
//!     └─ its room is free when its last record is finished, or when another page needs it
//! ```
//! Holds: [`Unfinished::give_room`] drops only data. The lanes keep each record's id, batch, failures and pause, so a
//! record whose data is read again goes on where it was.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_client::{Position, UserRecord};
use thalweg_lanes::{Incoming, Lanes};
use thalweg_memory::Reservation;
use thalweg_types::{HashKey, SequenceNumber};
use tokio::time::Instant;

use crate::event::body_bytes;
use crate::feed::{Page, RecordId};
use crate::work::Setup;

/// How many records the lanes take if their batches are small, so that they stay busy while the next page is read.
const RECORDS_MIN: usize = 256;
/// How long a shard that makes calls keeps a page while another page waits for room.
const KEEP_TIME: Duration = Duration::from_millis(500);
/// Likewise if its receiver has taken nothing for that long: enough to begin a call.
const KEEP_TIME_MIN: Duration = Duration::from_millis(20);
/// The memory of a call for each byte of its records, until the size of its body is known.
pub(crate) const CALL_BYTES_PER_BYTE: usize = 2;

/// A page with its room, until that is given to another page.
type Kept = Mutex<Option<(Page, Reservation)>>;

/// A record in a lane.
#[derive(Clone)]
pub(crate) struct Held {
    id: RecordId,
    pub(crate) bytes: usize,
    page: Arc<Kept>,
}

impl Held {
    /// Its id, and the record if it is still in memory.
    pub(crate) fn get(&self) -> (RecordId, Option<UserRecord>) {
        (self.id, self.page.lock().as_ref().and_then(|(page, _)| page.get(self.id).cloned()))
    }
}

pub(crate) struct Unfinished<'a> {
    setup: &'a Setup,
    pub(crate) lanes: Lanes<u32, (), Option<SequenceNumber>, Held>,
    /// The last record that went to the lanes, and where the next one is.
    read: Option<SequenceNumber>,
    pub(crate) next: Position,
    /// A page, and its first record that the lanes have not got.
    rest: Option<(Arc<Kept>, usize)>,
    /// The pages that may have room, oldest first, with the time at which they came.
    pages: VecDeque<(Instant, Weak<Kept>)>,
    is_all_read: bool,
    began: Instant,
    /// When the receiver has last taken a call.
    pub(crate) taken_at: Option<Instant>,
}

impl<'a> Unfinished<'a> {
    /// Without records. The shard is done up to `done`, and continues at `next`.
    pub(crate) fn new(setup: &'a Setup, done: Option<SequenceNumber>, next: Position) -> Unfinished<'a> {
        let mut rules = setup.definition.rules();
        rules.batch_bytes = rules.batch_bytes.min(setup.node.call_memory.loan_bytes_max() / CALL_BYTES_PER_BYTE);
        let (lanes, pages, began) = (Lanes::new(rules), VecDeque::new(), Instant::now());
        Unfinished { setup, lanes, read: done, next, rest: None, pages, is_all_read: false, began, taken_at: None }
    }

    /// The time of the lanes.
    pub(crate) fn now(&self) -> Duration {
        self.began.elapsed()
    }

    pub(crate) fn is_shard_finished(&self) -> bool {
        self.is_all_read && self.lanes.records() == 0
    }

    pub(crate) fn wants_page(&self) -> bool {
        let has_share = self.lanes.bytes() < self.setup.node.read_ahead.shard_bytes();
        !self.is_all_read && self.rest.is_none() && has_share && !self.has_full_lanes()
    }

    fn has_full_lanes(&self) -> bool {
        let definition = &self.setup.definition;
        self.lanes.records() >= RECORDS_MIN.max(2 * (definition.batch_size * definition.lanes) as usize)
    }

    /// Takes the page that was wanted.
    pub(crate) fn add(&mut self, page: Page, room: Reservation) {
        let page = Arc::new(Mutex::new(Some((page, room))));
        self.pages.retain(|(_, page)| page.strong_count() > 0);
        self.pages.push_back((Instant::now(), Arc::downgrade(&page)));
        self.rest = Some((page, 0));
    }

    /// Moves records of the last page into the lanes. Returns the new position if the filters dropped records at the front.
    pub(crate) fn fill_lanes(&mut self) -> Option<SequenceNumber> {
        let (kept, first) = self.rest.take()?;
        let (locked, mut done) = (kept.lock(), None);
        let (page, _) = locked.as_ref()?;
        for (index, (number, records)) in page.records.iter().enumerate().skip(first) {
            if self.has_full_lanes() {
                self.rest = Some((kept.clone(), index));
                return done;
            }
            self.add_records(&kept, *number, records);
            // The position reaches this number when all user records with it are finished.
            (self.read, self.next) = (Some(*number), Position::After(*number));
            done = self.lanes.pass(&(), Some(*number)).flatten().or(done);
        }
        (self.next, self.is_all_read) = (Position::Index(page.next_index), page.is_last);
        done
    }

    fn add_records(&mut self, page: &Arc<Kept>, number: SequenceNumber, records: &[UserRecord]) {
        let (setup, now, time) = (self.setup, self.now(), self.setup.node.clock.now());
        for (part, record) in records.iter().enumerate() {
            if !setup.filters.passes(record.view()) {
                setup.node.counts.count(&setup.name, |counts| counts.filtered += 1);
                continue;
            }
            let lane = (HashKey::of_partition_key(&record.partition_key).0 % u128::from(setup.definition.lanes)) as u32;
            let bytes = body_bytes(record, setup.definition.protocol, &setup.stream);
            let age = Duration::from_millis(time.0.saturating_sub(record.arrived.0));
            let record = Held { id: (number, part), bytes, page: page.clone() };
            self.lanes.add(Incoming { lane, source: (), position: self.read, bytes, age, record }, now);
        }
    }

    /// From when on the shard gives its room to a page that waits; `None` if it has no room. A shard without an open
    /// task waits for a retry or a window, and does so at once.
    pub(crate) fn gives_room_at(&self, has_open_task: bool) -> Option<Instant> {
        let (came, _) = self.pages.iter().find(|(_, page)| page.strong_count() > 0)?;
        let in_use_until = self.taken_at.map_or(*came, |at| at + KEEP_TIME);
        Some(if has_open_task { in_use_until.clamp(*came + KEEP_TIME_MIN, *came + KEEP_TIME) } else { *came })
    }

    /// Drops all pages.
    pub(crate) fn give_room(&mut self) {
        self.rest = None;
        for page in self.pages.drain(..).filter_map(|(_, page)| page.upgrade()) {
            *page.lock() = None;
        }
    }
}
