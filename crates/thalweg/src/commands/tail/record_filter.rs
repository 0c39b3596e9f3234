//! Applies `--from`, `--key`, `--limit` and `--aggregated` to the records that were read.

use thalweg_client::{HashRange, UserRecord, UserRecords};

use super::args::TailArgs;
use crate::output::tell;
use crate::start::Start;

/// Selects the records to print, and counts how many more may be printed.
pub(super) struct RecordFilter {
    start: Start,
    key: Option<String>,
    left: u64,
    /// Whether aggregated records are unpacked.
    unpacks: bool,
    misplaced: bool,
}

impl RecordFilter {
    pub(super) fn new(args: &TailArgs) -> RecordFilter {
        let left = args.limit.unwrap_or(u64::MAX);

        RecordFilter { start: args.from, key: args.key.clone(), left, unpacks: !args.aggregated, misplaced: false }
    }

    /// Returns the records of a page that are to be printed. `range` is the hash key range of their shard.
    pub(super) fn pass(&mut self, page: Vec<UserRecord>, range: &HashRange) -> Vec<UserRecord> {
        let mut passed = Vec::new();
        for record in page {
            match self.unpacks {
                true => {
                    let UserRecords { records, misplaced, .. } = record.unpack(range);
                    self.note_misplaced(misplaced);
                    passed.extend(self.wanted(records));
                }
                false => passed.extend(self.wanted(vec![record])),
            }
        }
        passed
    }

    pub(super) fn wanted(&mut self, records: Vec<UserRecord>) -> Vec<UserRecord> {
        let left = usize::try_from(self.left).unwrap_or(usize::MAX);
        let has_key = |record: &UserRecord| self.key.as_deref().is_none_or(|key| key == &*record.partition_key);
        let wanted: Vec<_> =
            records.into_iter().filter(has_key).filter(|record| self.start.includes(record)).take(left).collect();
        self.left -= wanted.len() as u64;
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
