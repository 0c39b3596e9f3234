//! Rounds over a log in memory, with a key map of four entries, compared with a plain map.

use std::cell::{Cell, RefCell};

use proptest::collection::vec;
use proptest::prelude::*;
use thalweg_types::{
    Attributes, BaseCut, BasePositions, BaseSummary, Marks, OriginalKey, Record, RecordRef, TombstoneMark, UnixMillis,
};

use super::*;

const PAGE_RECORDS: usize = 5;
const TOMBSTONE_RETENTION_MS: u64 = 100;
const FOUR_KEYS: Allowance =
    Allowance { keys: 4, superseded_bytes: 1_200, batch_bytes: 150, time: Duration::from_secs(3_600), salt: 1 };

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Row {
    partition: Partition,
    offset: u64,
    key: Option<u8>,
    is_tombstone: bool,
    arrived_ms: u64,
}

fn encode(rows: &[Row]) -> TopicBatch {
    let mut builder = BaseBuilder::new(BaseCut::default(), 0, BasePositions::new());
    let plain = Record::new("k", "");
    for &Row { partition, offset, key, is_tombstone, arrived_ms } in rows {
        let key = if key.is_some() { OriginalKey::Binary(key.as_slice()) } else { OriginalKey::Null };
        let attributes = Attributes::new(Marks { key, is_tombstone, producer_time_ms: None }, []).unwrap();
        let record = RecordRef::of(&plain, attributes.view());
        builder.push(TopicRecord { partition, offset, arrived: UnixMillis(arrived_ms), record }).unwrap();
    }
    TopicBatch::parse(builder.take().unwrap(), UnixMillis(0)).unwrap()
}

fn decode(TopicRecord { partition, offset, arrived, record }: TopicRecord<'_>) -> Row {
    let Marks { key, is_tombstone, .. } = record.attributes.marks();
    let key = if let OriginalKey::Binary(key) = key { Some(key[0]) } else { None };
    Row { partition, offset, key, is_tombstone, arrived_ms: arrived.0 }
}

#[derive(Default)]
struct MemoryLog {
    /// The base, and then the uncompacted records.
    rows: Vec<Row>,
    base_rows: usize,
    ends: Offsets,
    mark: Option<TombstoneMark>,
    expired_until: UnixMillis,
    has_topic_parent: bool,
    growing: RefCell<Vec<Bytes>>,
    /// For the next appends: 0 fails before the batch is stored, 1 fails afterwards, and other values succeed.
    faults: RefCell<Vec<u8>>,
    reads_at_cut: Cell<usize>,
}

impl RoundLog for MemoryLog {
    type Cursor = usize;

    fn after_base(&self, cursor: &usize) -> Option<usize> {
        (*cursor < self.base_rows).then_some(self.base_rows)
    }

    async fn read(&self, cursor: &mut usize) -> Result<Option<Page>, CompactionError> {
        let end = self.after_base(cursor).unwrap_or(self.rows.len()).min(*cursor + PAGE_RECORDS);
        let rows = &self.rows[std::mem::replace(cursor, end)..end];
        self.reads_at_cut.set(self.reads_at_cut.get() + usize::from(rows.is_empty()));
        Ok((!rows.is_empty()).then(|| Page { batches: vec![encode(rows)], only: None }))
    }

    async fn append(&self, batch: Bytes) -> Result<(), CompactionError> {
        let fault = self.faults.borrow_mut().pop();
        self.growing.borrow_mut().extend((fault != Some(0)).then_some(batch));
        if matches!(fault, Some(0 | 1)) { Err(CompactionError::Timeout) } else { Ok(()) }
    }
}

impl MemoryLog {
    fn write(&mut self, partition: Partition, key: Option<u8>, is_tombstone: bool, arrived_ms: u64) -> Row {
        let row = Row { partition, offset: self.ends.get(partition), key, is_tombstone, arrived_ms };
        self.ends.raise(partition, row.offset + 1);
        self.rows.push(row);
        row
    }

    /// Runs a round to its end, and returns the start offsets. After a failure it resumes as a new leader would.
    fn compact(&mut self, now_ms: u64, allowance: Allowance) -> Offsets {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let survival = Survival {
            ends: self.ends.clone(),
            expired_until: self.expired_until,
            mark: self.mark,
            is_mark_due: self.mark.is_some_and(|mark| mark.set_at.0 + TOMBSTONE_RETENTION_MS <= now_ms),
            has_topic_parent: self.has_topic_parent,
            ..Survival::default()
        };
        let mut paused = None;
        let round = loop {
            let growing = self.growing.borrow().clone();
            let mut positions = BasePositions::new();
            positions.extend(growing.iter().flat_map(|batch| BaseSummary::of(batch).unwrap().positions));
            let ends = Offsets(positions.iter().map(|(partition, position)| (*partition, position.end)).collect());
            let mut round = paused.take().unwrap_or_else(|| Round::new(survival.clone(), 0, growing.len(), ends));
            let builder = BaseBuilder::new(BaseCut::default(), growing.len() as u32, positions);
            match runtime.block_on(round.advance(&*self, builder, allowance)) {
                Ok(true) => break round,
                Ok(false) => paused = Some(round),
                Err(error) => assert!(matches!(error, CompactionError::Timeout), "{error}"),
            }
        };
        self.rows.clear();
        for batch in self.growing.take() {
            self.rows.extend(TopicBatch::parse(batch, UnixMillis(0)).unwrap().records().map(decode));
        }
        self.base_rows = self.rows.len();
        self.mark = round.survival.next_mark(UnixMillis(now_ms));
        round.survival.starts
    }

    fn offsets(&self) -> Vec<u64> {
        self.rows.iter().map(|row| row.offset).collect()
    }
}

proptest! {
    #[test]
    fn rounds_keep_the_newest_record_of_each_key_and_remove_tombstones_late_but_surely(
        rounds in vec((vec((0_u16..3, 0_u8..9, any::<bool>()), 0..40), vec(0_u8..6, 0..8), 1_u64..150), 1..6),
        pauses in any::<bool>(),
        is_arrival_stuck in any::<bool>(),
    ) {
        let allowance = if pauses { Allowance { time: Duration::ZERO, ..FOUR_KEYS } } else { FOUR_KEYS };
        let mut log = MemoryLog::default();
        // The newest record of each key, and when it entered a base. A record without a key is a key of its own.
        let mut newest = BTreeMap::new();
        let mut now_ms = 1_000;
        let is_removable = |row: &Row, log: &MemoryLog| {
            row.is_tombstone && row.key.is_some() && row.offset + 1 < log.ends.get(row.partition)
        };
        for (writes, faults, elapsed_ms) in rounds {
            let arrived_ms = if is_arrival_stuck { 1_000 } else { now_ms };
            now_ms += elapsed_ms;
            for (partition, key, is_tombstone) in writes {
                let row = log.write(partition, (key > 0).then_some(key), is_tombstone, arrived_ms);
                newest.insert((partition, row.key.ok_or(row.offset)), (row, now_ms));
            }
            log.faults.replace(faults);
            log.compact(now_ms, allowance);
            newest.retain(|_, (row, since_ms)| {
                log.rows.contains(row) || !is_removable(row, &log) || now_ms < *since_ms + TOMBSTONE_RETENTION_MS
            });
            let mut expected = Vec::from_iter(newest.values().map(|(row, _)| *row));
            expected.sort_by_key(|row| (row.partition, row.offset));
            let mut found = log.rows.clone();
            found.sort_by_key(|row| row.partition);
            prop_assert_eq!(found, expected);
        }
        log.faults.take();
        for _ in 0..2 {
            now_ms += TOMBSTONE_RETENTION_MS;
            if log.mark.is_some() {
                log.compact(now_ms, allowance);
            }
        }
        prop_assert!(log.mark.is_none() && !log.rows.iter().any(|row| is_removable(row, &log)));
    }
}

#[test]
fn the_number_of_passes_depends_on_the_uncompacted_keys_and_not_on_the_records() {
    let mut log = MemoryLog::default();
    for key in (0..12).cycle().take(1_200) {
        log.write(0, Some(key), false, 1);
    }
    log.compact(1_000, FOUR_KEYS);
    assert_eq!(log.offsets(), Vec::from_iter(1_188..1_200));
    assert_eq!(log.reads_at_cut.take(), 2 * 12 / 4 + 1);
    log.write(0, Some(0), false, 2);
    log.compact(2_000, FOUR_KEYS);
    assert_eq!(log.offsets(), Vec::from_iter(1_189..1_201));
    assert_eq!(log.reads_at_cut.take(), 2);
}

#[test]
fn expiry_removes_even_the_last_record_and_raises_the_start() {
    let mut log = MemoryLog { expired_until: UnixMillis(20), ..MemoryLog::default() };
    for (partition, key, arrived_ms) in [(0, 1, 10), (1, 1, 19), (0, 2, 20), (0, 2, 30)] {
        log.write(partition, Some(key), false, arrived_ms);
    }
    assert_eq!(log.compact(1_000, FOUR_KEYS).0, [(0, 1), (1, 1)].into());
    assert_eq!(log.offsets(), [2]);
}

#[test]
fn tombstones_begin_to_age_when_the_ancestors_are_gone() {
    let mut log = MemoryLog { has_topic_parent: true, ..MemoryLog::default() };
    log.write(0, Some(1), true, 1);
    log.write(0, Some(2), false, 1);
    log.compact(1_000, FOUR_KEYS);
    log.has_topic_parent = false;
    for (now_ms, offsets) in [(5_000, &[0, 1][..]), (5_099, &[0, 1][..]), (5_100, &[1][..])] {
        log.compact(now_ms, FOUR_KEYS);
        assert_eq!(log.offsets(), offsets);
    }
}
