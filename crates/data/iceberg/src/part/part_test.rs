//! Splitting a batch changes neither its rows nor its refusals.

use proptest::collection::vec;
use proptest::prelude::*;
use thalweg_formats::{Inference, parse_columns};
use thalweg_sink::positions::{LogPosition, Span};
use thalweg_sink::{Batch, Settings};
use thalweg_types::UnixMillis;

use super::*;
use crate::creation::new_layout;
use crate::partition::PartitionValue;
use crate::progress::{Progress, Step};

const GROUP_FILES: usize = 2;

fn layout() -> Arc<Layout> {
    let mut settings =
        Settings { columns: parse_columns("p int, n int").unwrap(), only_columns: true, ..Settings::default() };
    settings.rows.partitions = vec!["p".to_owned()];
    let mut layout = new_layout(&settings, &Inference::default()).unwrap();
    layout.group_files_max = GROUP_FILES;
    Arc::new(layout)
}

/// Has one row per partition. The last row of an invalid record does not fit.
fn record(shard: u32, log_index: u64, partitions: &[i64], is_valid: bool) -> Record {
    let row = |(nth, partition): (usize, &i64)| {
        let number = if is_valid || nth + 1 < partitions.len() { "1" } else { "true" };
        format!(r#"{{"p":{partition},"n":{number}}}"#)
    };
    Record {
        sequence_number: SequenceNumber::new(UnixMillis(0), ShardId(shard), log_index, 0, UnixMillis(0)),
        sub_sequence_number: None,
        arrived: UnixMillis(0),
        partition_key: String::new(),
        attributes: Default::default(),
        data: partitions.iter().enumerate().map(row).collect::<String>().into(),
        facts: Default::default(),
    }
}

fn batch(records: Arc<[Record]>) -> Batch {
    let span = |number: SequenceNumber| (number.shard(), Span { after: None, last: LogPosition::of_record(number) });
    let spans: BTreeMap<_, _> = records.iter().map(|record| span(record.sequence_number)).collect();
    Batch {
        writer: "w".to_owned(),
        epoch: 0,
        only_missing: false,
        pass: 0,
        shards: Arc::new(spans.keys().copied().collect()),
        spans,
        expired_until: UnixMillis(0),
        records,
        failed: Arc::default(),
        now: UnixMillis(0),
        random: 0,
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Each entry is a shard, and the records that are packed under one sequence number.
    #[test]
    fn the_parts_of_a_batch_contain_each_record_once(
        entries in vec((0..3_u32, vec((vec(0..9_i64, 1..4), prop::bool::weighted(0.8)), 1..3)), 1..12),
        partitions_max in 0..9_usize,
    ) {
        let mut records = Vec::new();
        let mut valid = Vec::new();
        let mut invalid = Vec::new();
        for (log_index, (shard, packed)) in (1..).zip(entries) {
            for (partitions, is_valid) in packed {
                if is_valid {
                    valid.extend(partitions.iter().map(|value| vec![PartitionValue::Integer(*value)]));
                } else {
                    invalid.push(records.len());
                }
                records.push(record(shard, log_index, &partitions, is_valid));
            }
        }
        let batch = batch(records.into());
        let mut progress = Progress::default();
        let mut written = Vec::new();
        let mut refused = Vec::new();
        while let Some(pending) = Some(progress.pending(&batch).unwrap()).filter(|it| !it.shards.is_empty()) {
            let indexes = (0..batch.records.len()).filter(|at| pending.has(batch.records[*at].sequence_number));
            let selection = Selection { records: batch.records.clone(), indexes: indexes.collect() };
            let mut part = Part::new(layout(), selection, partitions_max);
            refused.extend(part.refused().iter().map(|refusal| refusal.index));
            while part.has_files() {
                let files = part.next_files().unwrap();
                prop_assert!(files.len() <= GROUP_FILES);
                written.extend(files.into_iter().flat_map(|(partition, file)| vec![partition; file.rows as usize]));
            }
            let (prefix, pending) = progress.write_before(&batch, &part.stops()).unwrap();
            prop_assert_eq!(batch.records.iter().filter(|record| pending.has(record.sequence_number)).count(), part.len);
            prop_assert!(progress.advance(&Step::Write(prefix, pending)));
        }
        written.sort();
        valid.sort();
        prop_assert_eq!((written, refused), (valid, invalid));
    }
}
