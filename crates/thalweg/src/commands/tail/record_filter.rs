//! Applies `--from`, `--key`, `--partition`, `--limit` and `--aggregated` to the records that were read, and leaves out
//! deleted records.

use thalweg_client::{HashRange, PartitionOffset, UnixMillis, UserRecord, UserRecords};
use thalweg_sql_filter::Filter;

use super::args::TailArgs;
use super::deleted::DeletedRecords;
use crate::output::tell;
use crate::start::Start;

/// Selects the records to print, and counts how many more may be printed.
pub(super) struct RecordFilter {
    start: Start,
    future_start: Option<UnixMillis>,
    key: Option<String>,
    left: u64,
    /// Whether aggregated records are unpacked.
    unpacks: bool,
    misplaced: bool,
    selection: Option<Selection>,
    deleted: Option<DeletedRecords>,
}

/// The records of one partition.
struct Selection {
    first: PartitionOffset,
    before: Option<UnixMillis>,
    filter: Option<Filter>,
}

impl Selection {
    fn is_past(&self, record: &UserRecord) -> bool {
        self.before.is_some_and(|end| record.arrived >= end)
    }

    fn includes(&self, record: &UserRecord) -> bool {
        record.partition_offset.is_some_and(|at| at.partition == self.first.partition && at.offset >= self.first.offset)
            && !self.is_past(record)
            && self.filter.as_ref().is_none_or(|filter| filter.passes(record.view()))
    }
}

impl RecordFilter {
    pub(super) fn new(args: &TailArgs, now: UnixMillis) -> RecordFilter {
        let left = args.limit.unwrap_or(u64::MAX);

        RecordFilter {
            start: args.from,
            future_start: args.from.in_future(now),
            key: args.key.clone(),
            left,
            unpacks: !args.aggregated,
            misplaced: false,
            selection: None,
            deleted: None,
        }
    }

    /// Passes only the records of one partition from `first` on that match the filter, and ends at the time `before`.
    pub(super) fn select(&mut self, first: PartitionOffset, before: Option<UnixMillis>, filter: Option<Filter>) {
        self.selection = Some(Selection { first, before, filter });
    }

    /// Passes no record that a Kafka client has deleted.
    pub(super) fn skip(&mut self, deleted: DeletedRecords) {
        self.deleted = Some(deleted);
    }

    /// Returns the records of a page that are to be printed. `range` is the hash key range of their shard.
    pub(super) async fn pass(&mut self, page: Vec<UserRecord>, range: &HashRange) -> Vec<UserRecord> {
        let page = self.without_deleted(page).await;
        let mut passed = Vec::new();
        for record in page {
            match self.unpacks {
                true => {
                    let UserRecords { records, misplaced, .. } = record.unpack(range);
                    self.note_misplaced(misplaced);
                    passed.extend(self.take_matching(records));
                }
                false => passed.extend(self.take_matching(vec![record])),
            }
        }
        passed
    }

    /// As [`RecordFilter::pass`], for records that are unpacked already.
    pub(super) async fn wanted(&mut self, records: Vec<UserRecord>) -> Vec<UserRecord> {
        let records = self.without_deleted(records).await;
        self.take_matching(records)
    }

    async fn without_deleted(&mut self, mut records: Vec<UserRecord>) -> Vec<UserRecord> {
        if let Some(deleted) = &mut self.deleted {
            deleted.remove_from(&mut records).await;
        }
        records
    }

    fn take_matching(&mut self, records: Vec<UserRecord>) -> Vec<UserRecord> {
        let left = usize::try_from(self.left).unwrap_or(usize::MAX);
        let has_key = |record: &UserRecord| self.key.as_deref().is_none_or(|key| key == &*record.partition_key);
        let selection = self.selection.as_ref();
        let is_selected = |record: &UserRecord| {
            self.start.includes(record)
                && self.future_start.is_none_or(|start| record.arrived >= start)
                && selection.is_none_or(|selection| selection.includes(record))
        };
        let is_over = selection.zip(records.last()).is_some_and(|(selection, last)| selection.is_past(last));
        let wanted: Vec<_> = records.into_iter().filter(has_key).filter(is_selected).take(left).collect();
        self.left = if is_over { 0 } else { self.left - wanted.len() as u64 };
        wanted
    }

    pub(super) fn note_misplaced(&mut self, misplaced: usize) {
        if misplaced > 0 && !std::mem::replace(&mut self.misplaced, true) {
            tell(
                "aggregated records that belong to another shard are skipped, because their producer sends them again; \
                 --aggregated shows them",
            );
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.left == 0
    }
}
