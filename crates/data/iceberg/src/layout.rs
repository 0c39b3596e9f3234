//! Makes the data files of records, one for each partition. Pure.
//!
//! Holds: a record has all its rows in the files, or is refused. The same records and layout give the same refusals.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_formats::{
    Field, Json, ObjectRecord, ParquetCompression, ParquetOptions, Picked, Picker, RecordColumn, TableFile, TableWriter,
};
use thalweg_sink::{Record, Refusal, Settings};

use crate::metadata::Metadata;
use crate::partition::{PartitionValue, Partitioner, Source, Spec};
use crate::schema::Schema;
use crate::{Result, failed};

/// Most files of one batch.
const PARTITIONS_MAX: usize = 1_000;
/// Most files times columns of one batch. Each takes about 300 bytes, however few rows it has.
const CHUNKS_MAX: usize = 50_000;
/// Columns with bounds in the manifest, besides the record columns. It is Iceberg's default.
const DESCRIBED_COLUMNS: usize = 100;

pub(crate) type Partition = Vec<PartitionValue>;
/// Objects of one record.
type Rows<'r> = Vec<(Partition, &'r [u8])>;

/// A schema and a partition spec that can be written.
pub(crate) struct Layout {
    pub(crate) schema: Schema,
    pub(crate) spec: Spec,
    pub(crate) partitioners: Vec<Partitioner>,
    pub(crate) fields: Vec<Field>,
    options: ParquetOptions,
    /// `None` if no partition depends on a member.
    picker: Option<Picker>,
    partitions_max: usize,
}

#[derive(Default)]
pub(crate) struct Encoded {
    pub(crate) files: Vec<(Partition, TableFile)>,
    pub(crate) refused: Vec<Refusal>,
}

impl Layout {
    pub(crate) fn new(
        schema: Schema,
        spec: Spec,
        settings: &Settings,
        compression: ParquetCompression,
    ) -> Result<Layout> {
        let fields = schema.writable()?;
        let names = names(&fields);
        let lacking = settings.matching.members.keys().find(|column| !names.contains(&column.to_lowercase()));
        if let Some(column) = lacking.filter(|_| !settings.rows.evolve) {
            return Err(failed(format!(
                "the settings name a member for the column `{column}`, which the table lacks: add it"
            )));
        }
        let partitioners =
            spec.fields.iter().map(|field| Partitioner::new(field, &fields)).collect::<Result<Vec<_>>>()?;
        let needs_members = partitioners.iter().any(|field| matches!(field.source, Source::Member(_)));
        let filled = fields.iter().filter(|field| RecordColumn::named(&field.name).is_none());
        let picker =
            needs_members.then(|| Picker::of_flat_table(filled.map(|field| field.name.as_str()), &settings.matching));
        let options = ParquetOptions {
            compression,
            matching: settings.matching.clone(),
            cut_times: settings.rows.cut_times,
            ..ParquetOptions::default()
        };
        let partitions_max = (CHUNKS_MAX / names.len().max(1)).clamp(1, PARTITIONS_MAX);
        Ok(Layout { schema, spec, partitioners, fields, options, picker, partitions_max })
    }

    /// The layout for new files of a table.
    pub(crate) fn current(table: &Metadata, settings: &Settings) -> Result<Layout> {
        let compression = match table.setting::<String>("write.parquet.compression-codec").as_deref() {
            Some("snappy") => ParquetCompression::Snappy,
            Some("uncompressed") => ParquetCompression::None,
            _ => ParquetCompression::Zstd,
        };
        Layout::new(table.schema(table.current_schema_id)?, table.spec(table.default_spec_id)?, settings, compression)
    }

    /// Makes the files of the records at these indexes. Only one file is open at a time.
    pub(crate) fn encode(&self, records: &[Record], indexes: impl IntoIterator<Item = usize>) -> Encoded {
        let mut encoded = Encoded::default();
        let mut partitions: BTreeMap<Partition, Vec<(usize, &[u8])>> = BTreeMap::new();
        let mut checker = TableWriter::new(&self.fields, &self.options);
        let mut members = Picked::default();
        for index in indexes {
            match self.rows(&records[index], &mut checker, &mut members).and_then(|rows| self.admit(rows, &partitions))
            {
                Ok(rows) => rows
                    .into_iter()
                    .for_each(|(partition, row)| partitions.entry(partition).or_default().push((index, row))),
                Err(reason) => encoded.refused.push(Refusal { index, reason }),
            }
        }
        for (partition, rows) in partitions {
            let mut writer = TableWriter::new(&self.fields, &self.options);
            for (index, data) in rows {
                let record = &records[index];
                let added = writer.add(&ObjectRecord {
                    sequence_number: &record.sequence_number.to_string(),
                    sub_sequence_number: record.sub_sequence_number,
                    shard: record.sequence_number.shard(),
                    arrived: record.arrived,
                    partition_key: &record.partition_key,
                    attributes: record.attributes.view(),
                    data,
                });
                encoded.refused.extend(added.err().map(|unfit| Refusal { index, reason: unfit.to_string() }));
            }
            encoded.files.extend(writer.finish().map(|file| (partition, with_fewer_facts(file))));
        }
        encoded
    }

    /// A record is only split into its objects after all of them are known to fit.
    fn rows<'r>(
        &self,
        record: &'r Record,
        checker: &mut TableWriter,
        members: &mut Picked,
    ) -> std::result::Result<Rows<'r>, String> {
        let pick = |data: &[u8], members: &mut Picked| {
            members.clear();
            self.picker.as_ref().map_or(Ok(1), |picker| picker.pick(data, members)).map_err(|unfit| unfit.to_string())
        };
        let partition = |members: &Picked| -> std::result::Result<Partition, String> {
            self.partitioners.iter().map(|field| field.value(record, members)).collect()
        };
        let objects = || {
            serde_json::Deserializer::from_slice(&record.data).into_iter::<Json<'r>>().map_while(|object| object.ok())
        };
        if self.picker.is_none() || objects().nth(1).is_none() {
            pick(&record.data, members)?;
            return Ok(vec![(partition(members)?, &record.data[..])]);
        }
        checker.check(&record.data).map_err(|unfit| unfit.to_string())?;
        let mut rows = Vec::new();
        for object in objects() {
            let data = object.as_written().as_bytes();
            pick(data, members)?;
            rows.push((partition(members)?, data));
        }
        Ok(rows)
    }

    fn admit<'r, T>(&self, rows: Rows<'r>, known: &BTreeMap<Partition, T>) -> std::result::Result<Rows<'r>, String> {
        let new = rows.iter().map(|(partition, _)| partition).filter(|partition| !known.contains_key(*partition));
        if known.len() + new.collect::<BTreeSet<_>>().len() > self.partitions_max {
            return Err(format!(
                "its batch has more than {} partitions: partition the table more coarsely, or retry the record",
                self.partitions_max
            ));
        }
        Ok(rows)
    }
}

/// The names at all levels, in lower case.
fn names(fields: &[Field]) -> Vec<String> {
    fields.iter().flat_map(|field| names(field.inner()).into_iter().chain([field.name.to_lowercase()])).collect()
}

fn with_fewer_facts(mut file: TableFile) -> TableFile {
    let end = file.columns.len().saturating_sub(RecordColumn::ALL.len());
    file.columns.drain(DESCRIBED_COLUMNS.min(end)..end);
    file
}
