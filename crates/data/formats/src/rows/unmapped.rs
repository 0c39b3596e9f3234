//! Counts the fields of records that fill no column.
//!
//! Holds: memory is bounded, whatever names the records have. The count of records is exact even if names are omitted.

use std::collections::BTreeMap;

/// The maximum number of distinct fields that are named.
const FIELDS_MAX: usize = 32;
/// Longer paths are truncated.
const PATH_BYTES_MAX: usize = 128;
/// The maximum number of paths noted for one record. The elements of an array repeat theirs.
const RECORD_PATHS_MAX: usize = 1_024;

/// The fields that filled no column. A field whose value is null does not count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unmapped {
    /// The number of records with such a field.
    pub records: u64,
    /// The number of records by the dotted path of the field, for the first 32 paths.
    pub fields: BTreeMap<String, u64>,
}

impl Unmapped {
    /// Counts one record, unless it has no such fields.
    pub fn add_record<'p>(&mut self, paths: impl IntoIterator<Item = &'p str>) {
        self.add_records(paths, 1);
    }

    /// Adds the counts of other records.
    pub fn merge(&mut self, other: &Unmapped) {
        self.records += other.records;
        other.fields.iter().for_each(|(path, records)| self.add_field(path, *records));
    }

    /// Whether every field filled a column.
    pub fn is_empty(&self) -> bool {
        self.records == 0
    }

    fn add_records<'p>(&mut self, paths: impl IntoIterator<Item = &'p str>, records: u64) {
        let mut paths: Vec<&str> = paths.into_iter().map(truncated).collect();
        paths.sort_unstable();
        paths.dedup();
        if !paths.is_empty() {
            self.records += records;
        }
        paths.into_iter().for_each(|path| self.add_field(path, records));
    }

    fn add_field(&mut self, path: &str, records: u64) {
        if let Some(count) = self.fields.get_mut(path) {
            *count += records;
        } else if self.fields.len() < FIELDS_MAX {
            self.fields.insert(path.to_owned(), records);
        }
    }
}

pub(super) fn truncated(path: &str) -> &str {
    &path[..path.floor_char_boundary(PATH_BYTES_MAX)]
}

/// The unmapped fields of one record, in a buffer that is reused.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Paths {
    text: String,
    ends: Vec<usize>,
}

impl Paths {
    pub(super) fn push(&mut self, prefix: &str, name: &str) {
        if self.ends.len() < RECORD_PATHS_MAX {
            self.text.push_str(truncated(prefix));
            self.text.push_str(truncated(name));
            self.ends.push(self.text.len());
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &str> {
        self.ends.iter().scan(0, |start, end| Some(&self.text[std::mem::replace(start, *end)..*end]))
    }

    pub(super) fn clear(&mut self) {
        self.text.clear();
        self.ends.clear();
    }
}

/// Counts runs of records with the same unmapped fields, so that the usual record costs one comparison.
#[derive(Debug, Default)]
pub(super) struct Tally {
    total: Unmapped,
    run: Paths,
    run_records: u64,
}

impl Tally {
    /// Counts a record. `paths` may be exchanged for another buffer.
    pub(super) fn add(&mut self, paths: &mut Paths) {
        if *paths != self.run {
            self.end_run();
            std::mem::swap(&mut self.run, paths);
        }
        self.run_records += 1;
    }

    pub(super) fn total(&mut self) -> &Unmapped {
        self.end_run();
        &self.total
    }

    fn end_run(&mut self) {
        self.total.add_records(self.run.iter(), std::mem::take(&mut self.run_records));
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn names_are_bounded_and_all_records_are_counted() {
        let mut unmapped = Unmapped::default();
        (0..1_000).for_each(|number| unmapped.add_record([format!("{number}{}", "é".repeat(500)).as_str()]));
        unmapped.merge(&unmapped.clone());
        assert_eq!((unmapped.records, unmapped.fields.len()), (2_000, FIELDS_MAX));
        assert!(unmapped.fields.keys().all(|path| path.len() <= PATH_BYTES_MAX));
    }

    proptest! {
        #[test]
        fn runs_count_the_same_as_single_records(records in vec(vec("[ab]?", 0..3), 0..30)) {
            let mut tally = Tally::default();
            let mut expected = Unmapped::default();
            for names in &records {
                let mut paths = Paths::default();
                names.iter().for_each(|name| paths.push("", name));
                tally.add(&mut paths);
                expected.add_record(names.iter().map(String::as_str));
            }
            prop_assert_eq!(tally.total(), &expected);
        }
    }
}
