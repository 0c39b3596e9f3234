//! Turns records into the data files of one commit, one file per partition. Pure.
//!
//! Even a file with one row needs memory for each of its columns. A part with many partitions therefore produces its files
//! in groups, and the caller stores each group before it asks for the next.
//!
//! Holds: a record has all its rows in the files, or is refused. All refusals are known before the first file is returned.
//! The same records and layout give the same part, so a repeated attempt replaces its own object in the error output.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_formats::{ObjectRecord, Picked, TableFile, TableWriter, Unmapped};
use thalweg_sink::{Record, Refusal};
use thalweg_types::{SequenceNumber, ShardId};

use crate::layout::{Layout, Partition};
use crate::{Result, failed};

/// How many rows a writer collects before it is dropped, if it only validates them.
const VALIDATED_ROWS_MAX: usize = 1_000;

/// Some of the records of a call.
#[derive(Clone)]
pub(crate) struct Selection {
    pub(crate) records: Arc<[Record]>,
    /// In ascending order.
    pub(crate) indexes: Arc<[usize]>,
}

/// The first records of a selection.
pub(crate) struct Part {
    pub(crate) layout: Arc<Layout>,
    /// Complete when all files have been returned.
    pub(crate) unmapped: Unmapped,
    selection: Selection,
    /// How many records of the selection belong to the part.
    len: usize,
    /// The reason for each refused record, by index.
    refused: BTreeMap<usize, String>,
    /// The rows that are not encoded yet, each with the index of its record.
    rows: BTreeMap<Partition, Vec<(usize, Bytes)>>,
    files: Vec<(Partition, TableFile)>,
}

impl Selection {
    pub(crate) fn all(records: Arc<[Record]>) -> Selection {
        Selection { indexes: (0..records.len()).collect(), records }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Record> {
        self.indexes.iter().map(|index| &self.records[*index])
    }
}

impl Part {
    /// Takes records until they exceed `partitions_max` partitions. Records that share a sequence number stay together,
    /// because a position cannot point between them.
    pub(crate) fn new(layout: Arc<Layout>, selection: Selection, partitions_max: usize) -> Part {
        let mut part = Part::unvalidated(layout, selection, partitions_max);
        // Encoding validates too, so only the later groups need a pass of their own.
        part.encode_group();
        part.validate_remaining();
        part
    }

    /// The records that a table would refuse. Encodes no files.
    pub(crate) fn refusals(layout: Layout, records: Arc<[Record]>) -> Vec<Refusal> {
        let mut part = Part::unvalidated(Arc::new(layout), Selection::all(records), usize::MAX);
        part.validate_remaining();
        part.refused()
    }

    fn unvalidated(layout: Arc<Layout>, selection: Selection, partitions_max: usize) -> Part {
        let mut part = Part {
            layout,
            unmapped: Unmapped::default(),
            selection,
            len: 0,
            refused: BTreeMap::new(),
            rows: BTreeMap::new(),
            files: Vec::new(),
        };
        part.assign_partitions(partitions_max);
        part
    }

    pub(crate) fn refused(&self) -> Vec<Refusal> {
        self.refused.iter().map(|(index, reason)| Refusal { index: *index, reason: reason.clone() }).collect()
    }

    /// The first record of each shard that is left for a later part.
    pub(crate) fn stops(&self) -> BTreeMap<ShardId, SequenceNumber> {
        let mut stops = BTreeMap::new();
        for record in self.selection.iter().skip(self.len) {
            stops.entry(record.sequence_number.shard()).or_insert(record.sequence_number);
        }
        stops
    }

    pub(crate) fn has_files(&self) -> bool {
        !self.files.is_empty() || !self.rows.is_empty()
    }

    /// The next group of files.
    pub(crate) fn next_files(&mut self) -> Result<Vec<(Partition, TableFile)>> {
        let refused = self.refused.len();
        if self.files.is_empty() {
            self.encode_group();
        }
        if self.refused.len() > refused {
            return Err(failed("internal error: a record passed validation but cannot be encoded"));
        }
        Ok(std::mem::take(&mut self.files))
    }

    fn assign_partitions(&mut self, partitions_max: usize) {
        let mut checker = self.layout.writer();
        let mut fields = Picked::default();
        let mut previous = None;
        for (index, record) in self.selection.indexes.iter().zip(self.selection.iter()) {
            if self.rows.len() > partitions_max && previous != Some(record.sequence_number) {
                break;
            }
            previous = Some(record.sequence_number);
            self.len += 1;
            match self.layout.rows(record, &mut checker, &mut fields) {
                Ok(rows) => {
                    for (partition, data) in rows {
                        self.rows.entry(partition).or_default().push((*index, data));
                    }
                }
                Err(reason) => drop(self.refused.insert(*index, reason)),
            }
        }
    }

    /// Only one file is open at a time.
    fn encode_group(&mut self) {
        while self.files.len() < self.layout.group_files_max
            && let Some((partition, rows)) = self.rows.pop_first()
        {
            let mut writer = self.layout.writer();
            for (index, data) in rows {
                if let Err(reason) = add(&mut writer, &self.selection.records[index], &data) {
                    self.refused.insert(index, reason);
                }
            }
            self.unmapped.merge(writer.unmapped());
            self.files.extend(self.layout.finish(writer).map(|file| (partition, file)));
        }
    }

    fn validate_remaining(&mut self) {
        let mut rows = self.rows.values().flatten().peekable();
        while rows.peek().is_some() {
            let mut writer = self.layout.writer();
            for (index, data) in rows.by_ref().take(VALIDATED_ROWS_MAX) {
                if let Err(reason) = add(&mut writer, &self.selection.records[*index], data) {
                    self.refused.insert(*index, reason);
                }
            }
        }
        self.rows.retain(|_, rows| {
            rows.retain(|(index, _)| !self.refused.contains_key(index));
            !rows.is_empty()
        });
    }
}

fn add(writer: &mut TableWriter, record: &Record, data: &[u8]) -> std::result::Result<(), String> {
    let added = writer.add(&ObjectRecord {
        sequence_number: &record.sequence_number.to_string(),
        sub_sequence_number: record.sub_sequence_number,
        shard: record.sequence_number.shard(),
        arrived: record.arrived,
        partition_key: &record.partition_key,
        attributes: record.attributes.view(),
        data,
    });
    added.map_err(|unfit| unfit.to_string())
}

#[cfg(test)]
mod part_test;
