//! Collects the records of a plan in memory, sorted into the objects that they will make.
//!
//! ```text
//!   record ──► period: the prefix at its arrival time ──► values: what `partition_by` finds ──► the object of this folder
//! ```
//! Holds: the same records and settings make the same objects under the same names. Each record is in the folder that the
//! prefix gives for its own time and values, however long it has waited.

mod decoding;
mod parts;
mod suspicions;
mod table;
mod ticks;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_catalog::DestinationKind;
use thalweg_client::{HashRange, SequenceNumber, UserRecord};
use thalweg_formats::{
    Column, FolderRules, Format, ObjectRecord, ObjectWriter, ParquetOptions, ParquetWriter, Selector, Unmapped,
};
use thalweg_mapping::RowFacts;
use thalweg_memory::Loan;
use thalweg_types::UnixMillis;

use crate::definition::{Definition, Names, Parsed};
use crate::failed::{Cause, Failed};
use crate::layout::{self, TableColumns};
use crate::naming::{Naming, Values};
use crate::record_id::record_id;
use crate::storage::Object;
use crate::verdict::{Verdict, Verdicts};
use decoding::Decoding;
use parts::Parts;

/// A plan ends when it has so many objects. The next plan takes the following records.
const OBJECTS_MAX: usize = 5_000;
/// So many objects of a plan are compressed as their records come. The others keep their records until the end, because a
/// compressor takes more memory than the records of a small folder.
const COMPRESSORS_MAX: usize = 4;
/// The memory of a compressor.
pub(crate) const COMPRESSOR_BYTES: u64 = 1024 * 1024;
/// The memory of a record that is kept, or of its line in the error output, besides its key and data.
const RECORD_BYTES: u64 = 512;

/// The records of one plan.
pub(crate) struct Contents {
    definition: Arc<Definition>,
    /// `None` if the records go to a service.
    folders: Option<Folders>,
    columns: TableColumns,
    parquet: ParquetOptions,
    makes_rows: bool,
    /// `None` if the records need no mapping.
    decoding: Option<Decoding>,
    /// The column types that the schemas of the records declare.
    declared: Vec<Arc<[Column]>>,
    /// With a mapping, one for each record in `unsorted`.
    facts: Vec<RowFacts>,
    /// Only a preview looks for these.
    tick_fields: Option<ticks::TickFields>,
    /// The records for a service or a table.
    unsorted: Vec<UserRecord>,
    failed: Vec<Failed>,
    /// What the function has made of the records, if there is one.
    verdicts: Verdicts,
    /// The data of the records that the function or the mapping has changed, by their ids.
    originals: BTreeMap<String, Bytes>,
    bytes: u64,
    records: u64,
    /// Those of the records that the function or the mapping has dropped.
    dropped: u64,
    oldest: Option<UnixMillis>,
    memory_bytes: u64,
    loan: Loan,
}

/// The objects that are being filled.
struct Folders {
    names: Arc<Names>,
    /// Finds the values by which records are divided.
    selector: Option<Selector>,
    /// The second in which the last record arrived, and its period.
    period: (Option<u64>, String),
    objects: BTreeMap<String, BTreeMap<Values, Filling>>,
    count: usize,
}

/// One object.
struct Filling {
    oldest: UnixMillis,
    writer: Option<ObjectWriter>,
    /// Its records, if it has no writer yet.
    kept: Vec<UserRecord>,
}

impl Contents {
    /// No records yet.
    pub(crate) fn new(parsed: &Parsed) -> Contents {
        let folders = (!parsed.destination.is_service()).then(|| Folders {
            names: parsed.names.clone(),
            selector: parsed.selector.clone(),
            period: (None, String::new()),
            objects: BTreeMap::new(),
            count: 0,
        });
        let makes_rows = DestinationKind::of(&parsed.definition.to).is_table();
        // A table may have other columns than those that were declared for its creation.
        let declared = if makes_rows { Vec::new() } else { parsed.declared_columns() };
        let columns = TableColumns::given(declared, &parsed.definition.table);
        let parquet = parsed.parquet_options();
        Contents { folders, columns, parquet, makes_rows, ..Contents::without_objects(parsed.definition.clone()) }
    }

    fn without_objects(definition: Arc<Definition>) -> Contents {
        Contents {
            definition,
            folders: None,
            makes_rows: false,
            columns: TableColumns::Own,
            parquet: ParquetOptions::default(),
            decoding: None,
            declared: Vec::new(),
            facts: Vec::new(),
            tick_fields: None,
            unsorted: Vec::new(),
            failed: Vec::new(),
            verdicts: Verdicts::new(),
            originals: BTreeMap::new(),
            bytes: 0,
            records: 0,
            dropped: 0,
            oldest: None,
            memory_bytes: 0,
            loan: Loan::default(),
        }
    }

    /// Empty contents that keep records as they are, for [`Contents::take_for_function`].
    pub(crate) fn for_function(&self) -> Contents {
        Contents::without_objects(self.definition.clone())
    }

    /// The contents are full when they outgrow this memory and no more is free.
    pub(crate) fn within(self, loan: Loan) -> Contents {
        Contents { loan, ..self }
    }

    /// The memory, for a caller that waits for a destination.
    pub(crate) fn loan(&self) -> Loan {
        self.loan.clone()
    }

    /// Bytes of records, before compression.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn records(&self) -> u64 {
        self.records
    }

    /// The records that were not dropped.
    pub(crate) fn kept(&self) -> u64 {
        self.records - self.dropped
    }

    /// When the oldest record arrived.
    pub(crate) fn oldest(&self) -> Option<UnixMillis> {
        self.oldest
    }

    /// An upper estimate of the memory that the records need until they are written.
    pub(crate) fn memory_bytes(&self) -> u64 {
        self.memory_bytes
    }

    /// Whether the next record belongs to the next plan. The first one always fits.
    pub(crate) fn is_full(&mut self, bytes_max: u64) -> bool {
        let has_room = self.loan.try_grow(self.needed_bytes());
        let objects = self.folders.as_ref().map_or(0, |folders| folders.count);
        let is_at_limit = objects >= OBJECTS_MAX || self.decoding.as_ref().is_some_and(Decoding::is_full);
        self.oldest.is_some() && (self.bytes >= bytes_max || is_at_limit || !has_room)
    }

    /// Adds records of the shard that has, or had, this range, and returns the last one that it has added. With `bytes_max`,
    /// it stops when the contents are [full](Self::is_full). It also stops after a record that
    /// [awaits decoding](Self::awaits_decoding). Records that are packed in others are taken apart.
    pub(crate) fn add(
        &mut self,
        records: impl IntoIterator<Item = UserRecord>,
        range: &HashRange,
        bytes_max: Option<u64>,
    ) -> Option<SequenceNumber> {
        let mut last = None;
        for record in records {
            if bytes_max.is_some_and(|bytes_max| self.is_full(bytes_max)) {
                break;
            }
            last = Some(record.sequence_number);
            self.oldest = Some(self.oldest.map_or(record.arrived, |oldest| oldest.min(record.arrived)));
            match record.parts(range) {
                packed if !self.definition.unpack.is_none() => {
                    let records = packed.map_or_else(|| vec![record], |packed| packed.records);
                    let parts = Parts::of(records, &self.definition.unpack);
                    self.add_failed(parts.failed);
                    parts.records.into_iter().for_each(|record| self.add_one(record));
                }
                Some(packed) => packed.records.into_iter().for_each(|record| self.add_one(record)),
                None => self.add_one(record),
            }
            if self.awaits_decoding() {
                break;
            }
        }
        last
    }

    /// Unpacks records of the error output, and returns the parts. The contents keep the records that fail.
    pub(crate) fn unpack_retried(&mut self, records: Vec<UserRecord>, causes: Vec<Option<Cause>>) -> Vec<UserRecord> {
        if self.definition.unpack.is_none() {
            return records;
        }
        let parts = Parts::of_retried(records.into_iter().zip(causes).collect(), &self.definition.unpack);
        self.add_failed(parts.failed);
        parts.records
    }

    /// Returns the records that were `read` [for the function](Self::for_function). The contents keep those that could not
    /// be unpacked.
    pub(crate) fn take_for_function(&mut self, read: Contents) -> Vec<UserRecord> {
        self.oldest = self.oldest.into_iter().chain(read.oldest).min();
        self.add_failed(read.failed);
        read.unsorted
    }

    /// Leaves the later records that could not be unpacked to the next plan.
    pub(crate) fn forget_failed_after(&mut self, last: SequenceNumber) {
        self.failed.retain(|failed| failed.record.sequence_number <= last);
    }

    fn add_failed(&mut self, failed: Vec<Failed>) {
        for Failed { record, .. } in &failed {
            self.bytes += record.data.len() as u64;
            self.records += 1;
            self.memory_bytes += kept_bytes(record);
        }
        self.failed.extend(failed);
    }

    /// Adds a record as it is.
    pub(crate) fn add_one(&mut self, record: UserRecord) {
        self.bytes += record.data.len() as u64;
        self.records += 1;
        self.map_in(record, &Values::new());
    }

    /// Adds records as the function has them. Each of them has a verdict.
    pub(crate) fn with_judged(mut self, records: Vec<UserRecord>, verdicts: &Verdicts) -> Contents {
        for mut record in records {
            let id = record_id(&record);
            let verdict = verdicts.get(&id).expect("the function was asked about each record").clone();
            let (mut bytes, mut verdict_bytes) = (record.data.len(), 0);
            self.oldest = Some(self.oldest.map_or(record.arrived, |oldest| oldest.min(record.arrived)));
            self.memory_bytes += RECORD_BYTES + 2 * bytes as u64;
            match &verdict {
                Verdict::Ok { data, keys } => {
                    bytes = bytes.max(data.len());
                    verdict_bytes =
                        data.len() + keys.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
                    self.originals.insert(id.clone(), std::mem::replace(&mut record.data, data.clone()));
                    self.map_in(record, keys);
                }
                Verdict::Dropped => self.dropped += 1,
                Verdict::Failed { cause, message, attempts } => {
                    verdict_bytes = message.len();
                    self.failed.push(Failed { attempts: *attempts, ..Failed::new(record, *cause, message.clone()) });
                }
            }
            // A verdict is in memory as it is, and as a text on its way to the storage.
            self.memory_bytes += 3 * verdict_bytes as u64;
            self.bytes += bytes as u64;
            self.records += 1;
            self.verdicts.insert(id, verdict);
        }
        self
    }

    /// The verdicts of the records that a function has seen.
    pub(crate) fn take_verdicts(&mut self) -> Verdicts {
        std::mem::take(&mut self.verdicts)
    }

    /// What the records were before the function or the mapping changed them.
    pub(crate) fn take_originals(&mut self) -> BTreeMap<String, Bytes> {
        std::mem::take(&mut self.originals)
    }

    /// The records that have failed before they came to a service.
    pub(crate) fn into_failed(self) -> Vec<Failed> {
        self.failed
    }

    /// Puts a record into its object. `keys` are the partition keys that a function has given.
    fn sort_in(&mut self, record: UserRecord, keys: &Values) {
        let kept_bytes = kept_bytes(&record);
        if let Some(fields) = &mut self.tick_fields {
            fields.add(&record.data);
        }
        let Some(folders) = &mut self.folders else {
            let of_row = if self.makes_rows { ParquetWriter::overhead_bytes(&record.data) } else { 0 };
            self.memory_bytes += kept_bytes + of_row as u64;
            return self.unsorted.push(record);
        };
        if let Err(message) = self.definition.accepts.check(&record.data) {
            self.memory_bytes += kept_bytes;
            return self.failed.push(Failed::new(record, Cause::Format, message));
        }
        let format = self.definition.format.format();
        let may_compress = folders.count < COMPRESSORS_MAX;
        let filling = match folders.object_of(&record, keys, self.definition.folders) {
            Ok(filling) => filling,
            Err(message) => {
                self.memory_bytes += kept_bytes;
                return self.failed.push(Failed::new(record, Cause::PartitionKey, message));
            }
        };
        if let Some(format) = format.filter(|_| may_compress && filling.writer.is_none() && filling.kept.is_empty()) {
            filling.writer = Some(ObjectWriter::new(format, self.definition.compression));
            self.memory_bytes += COMPRESSOR_BYTES;
        }
        filling.oldest = filling.oldest.min(record.arrived);
        match (&mut filling.writer, format) {
            (Some(writer), Some(format)) => self.memory_bytes += write(writer, format, &record),
            _ => {
                let of_table = if format.is_none() { ParquetWriter::overhead_bytes(&record.data) } else { 0 };
                self.memory_bytes += kept_bytes + of_table as u64;
                filling.kept.push(record);
            }
        }
    }

    /// The records, if they are for a service.
    pub(crate) fn take_records(&mut self) -> Option<Vec<UserRecord>> {
        assert!(!self.awaits_decoding(), "all records are decoded before they are written");
        self.folders.is_none().then(|| std::mem::take(&mut self.unsorted))
    }

    /// The finished objects, the records that belong into none, and the fields that have no column.
    pub(crate) fn into_objects(self, naming: &Naming) -> (Vec<Object>, Vec<Failed>, Unmapped) {
        assert!(!self.awaits_decoding(), "all records are decoded before they are written");
        let mut unmapped = Unmapped::default();
        let (definition, mut objects, mut failed) = (self.definition, Vec::new(), self.failed);
        for (period, fillings) in self.folders.map(|folders| folders.objects).unwrap_or_default() {
            for (values, Filling { oldest, writer, kept }) in fillings {
                let content = match definition.format.format() {
                    Some(format) => {
                        let mut writer = writer.unwrap_or_else(|| ObjectWriter::new(format, definition.compression));
                        for record in kept {
                            write(&mut writer, format, &record);
                        }
                        writer.finish()
                    }
                    None => {
                        let (content, unfit, fields) =
                            layout::table(kept, &self.columns, &definition.table, self.parquet.clone());
                        unmapped.merge(&fields);
                        failed.extend(unfit);
                        if content.is_empty() {
                            continue;
                        }
                        content
                    }
                };
                // Parquet compresses inside the file.
                let encoding = definition.format.format().and(definition.compression.content_encoding());
                objects.push(Object { name: naming.object(&period, &values, oldest), content, encoding });
            }
        }
        (objects, failed, unmapped)
    }
}

impl Folders {
    /// The object to which a record belongs, or why it belongs to none.
    fn object_of(&mut self, record: &UserRecord, keys: &Values, rules: FolderRules) -> Result<&mut Filling, String> {
        let selected = self.selector.as_ref().map(|selector| selector.select(&record.data, &self.names.records, rules));
        let mut values = selected.transpose().map_err(|error| error.to_string())?.unwrap_or_default();
        values.retain(|name, _| self.names.records.partition_keys().any(|used| used == name));
        for name in self.names.records.partition_keys() {
            if !values.contains_key(name) {
                let lacking = || format!("the function returned no usable `{name}` in `metadata.partitionKeys`");
                let value = keys.get(name).ok_or_else(lacking)?.clone();
                values.insert(name.to_owned(), rules.in_prefix(&self.names.records, name, value));
            }
        }
        let second = Some(record.arrived.0 / 1_000);
        if self.period.0 != second {
            self.period = (second, self.names.period(record.arrived));
            self.objects.entry(self.period.1.clone()).or_default();
        }
        let objects = self.objects.get_mut(&self.period.1).expect("it was added with its period");
        if !objects.contains_key(&values) {
            if !values.is_empty() && !self.names.fits(&values, record.arrived) {
                return Err(
                    "its partition values make the object name too long: the maximum is 1024 bytes in total, and 255 \
                     bytes per path segment"
                        .to_owned(),
                );
            }
            self.count += 1;
        }
        Ok(objects.entry(values).or_insert_with(|| Filling { oldest: record.arrived, writer: None, kept: Vec::new() }))
    }
}

/// The memory of a record, and of what is made of it: a row, a request or a line of the error output. Attributes
/// grow most in JSON.
fn kept_bytes(record: &UserRecord) -> u64 {
    RECORD_BYTES + 2 * (record.counted_bytes() + 3 * record.attributes.counted_bytes()) as u64
}

/// Returns by how many bytes the object has grown, before compression.
fn write(writer: &mut ObjectWriter, format: Format, record: &UserRecord) -> u64 {
    let before = writer.raw_bytes();
    // Only this format contains it, and to write it out costs more than to copy a small record.
    let number = if format == Format::JsonLines { record.sequence_number.to_string() } else { String::new() };
    writer.add(&ObjectRecord {
        sequence_number: &number,
        sub_sequence_number: record.sub_sequence_number,
        shard: record.shard,
        arrived: record.arrived,
        partition_key: &record.partition_key,
        attributes: record.attributes.view(),
        data: &record.data,
    });
    (writer.raw_bytes() - before) as u64
}

#[cfg(test)]
#[path = "contents/contents_test.rs"]
mod contents_test;
