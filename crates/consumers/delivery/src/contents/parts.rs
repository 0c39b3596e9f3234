//! Turns records into their parts, if the settings say so. Pure.
//!
//! Holds: the parts of a record differ in their sub-sequence numbers, also from those that a retry makes later, because
//! functions and search clusters tell records apart by them.

use bytes::Bytes;
use thalweg_client::UserRecord;
use thalweg_formats::{Decompress, Unpack, UnpackError};
use thalweg_types::limits::RECORD_BYTES_MAX;

use super::RECORD_BYTES;
use crate::failed::{Cause, Failed};

/// The parts of a record that has a sub-sequence number itself get numbers from here on. No producer library packs so
/// many records into one.
const FIRST_NESTED: u32 = 10_000_000;
/// When parts have added so much memory, the following records are refused. They fit into a later retry.
const GROWTH_BYTES_MAX: usize = RECORD_BYTES_MAX;
const NO_MEMORY: &str = "the preceding records used up the memory for unpacking: run `thalweg deliver retry`";

/// What has become of some records.
#[derive(Default)]
pub(super) struct Parts {
    pub(super) records: Vec<UserRecord>,
    pub(super) failed: Vec<Failed>,
}

impl Parts {
    /// For the user records of one record, which cannot be divided among plans.
    pub(super) fn of(records: Vec<UserRecord>, unpack: &Unpack) -> Parts {
        Parts::of_each(records.into_iter().map(|record| (record, unpack)))
    }

    /// For records of the error output. One that has not failed at decompression may be past that step.
    pub(super) fn of_retried(records: Vec<(UserRecord, Option<Cause>)>, unpack: &Unpack) -> Parts {
        let lenient = &Unpack { decompress: unpack.decompress.and(Some(Decompress::Auto)), ..unpack.clone() };
        let steps = |cause| if cause == Some(Cause::Decompression) { unpack } else { lenient };
        Parts::of_each(records.into_iter().map(|(record, cause)| (record, steps(cause))))
    }

    fn of_each<'a>(records: impl Iterator<Item = (UserRecord, &'a Unpack)>) -> Parts {
        let mut all = Parts::default();
        let mut growth = 0;
        for (record, unpack) in records {
            let parts = match growth < GROWTH_BYTES_MAX {
                true => numbered(&record, unpack),
                false => Err((Cause::Split, NO_MEMORY.to_owned())),
            };
            match parts {
                Ok(parts) => {
                    growth += parts.iter().map(memory_bytes).sum::<usize>().saturating_sub(memory_bytes(&record));
                    all.records.extend(parts);
                }
                Err((cause, message)) => all.failed.push(Failed::new(record, cause, message)),
            }
        }
        all
    }
}

fn memory_bytes(record: &UserRecord) -> usize {
    RECORD_BYTES as usize + record.counted_bytes()
}

fn numbered(record: &UserRecord, unpack: &Unpack) -> Result<Vec<UserRecord>, (Cause, String)> {
    let parts = unpack.parts(&record.data, RECORD_BYTES_MAX).map_err(|error| (cause(&error), error.to_string()))?;
    let is_alone = parts.len() == 1;
    let part = |(index, data): (u32, Bytes)| {
        let mut part = record.clone();
        part.data = data;
        if !is_alone {
            part.sub_sequence_number = Some(number(record.sub_sequence_number, index)?);
        }
        Some(part)
    };
    let parts: Option<Vec<UserRecord>> = (0..).zip(parts).map(part).collect();
    parts.ok_or_else(|| (Cause::Split, "the record has already been split twice, and cannot be split again".to_owned()))
}

fn number(of_record: Option<u32>, index: u32) -> Option<u32> {
    of_record
        .map_or(Some(index), |outer| outer.checked_mul(Unpack::PARTS_MAX as u32)?.checked_add(FIRST_NESTED + index))
}

fn cause(error: &UnpackError) -> Cause {
    match error {
        UnpackError::Damaged(..) | UnpackError::TooLong(_) | UnpackError::NoEnvelope => Cause::Decompression,
        UnpackError::NoJson(_) | UnpackError::TooManyParts => Cause::Split,
    }
}

#[cfg(test)]
mod tests {
    use thalweg_formats::{Split, gzip};

    use super::*;
    use crate::testing::record;

    const UNPACK: Unpack = Unpack { decompress: Some(Decompress::Gzip), extract: None, split: Some(Split::Json) };

    fn packed(number: Option<u32>, text: &str) -> UserRecord {
        let mut record = record(1, 0, "");
        record.sub_sequence_number = number;
        record.data = gzip(text.as_bytes()).into();
        record
    }

    #[test]
    fn each_part_has_a_number_of_its_own_and_keeps_it_in_a_retry() {
        let records =
            vec![packed(Some(0), "{}{}"), packed(Some(1), "{}"), packed(Some(2), "{"), packed(Some(3), "1 2")];
        let parts = Parts::of(records.clone(), &UNPACK);
        let numbers: Vec<u32> = parts.records.iter().filter_map(|part| part.sub_sequence_number).collect();
        assert_eq!(numbers, [10_000_000, 10_000_001, 1, 10_030_000, 10_030_001]);
        assert_eq!(Vec::from_iter(parts.failed.iter().map(|failed| &failed.record)), [&records[2]]);
        let refused = parts.records.iter().map(|part| (part.clone(), Some(Cause::Refused))).collect();
        assert_eq!(Parts::of_retried(refused, &UNPACK).records, parts.records);
    }

    #[test]
    fn records_that_outgrow_the_memory_together_are_left_for_a_retry() {
        let many = "1 ".repeat(Unpack::PARTS_MAX);
        let parts = Parts::of((0..5).map(|number| packed(Some(number), &many)).collect(), &UNPACK);
        assert_eq!((parts.records.len(), parts.failed.len()), (3 * Unpack::PARTS_MAX, 2));
    }
}
