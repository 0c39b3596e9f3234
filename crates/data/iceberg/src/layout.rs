//! Describes how records become rows of a table: its columns, its partitioning and its file settings. Pure.

mod metrics;

use bytes::Bytes;
use thalweg_formats::{
    Column, Field, Json, ParquetCompression, ParquetOptions, Picked, Picker, RecordColumn, TableFile, TableWriter,
};
use thalweg_sink::{Record, Settings};

use crate::metadata::Metadata;
use crate::partition::{PartitionValue, Partitioner, Source, Spec};
use crate::schema::Schema;
use crate::{Result, failed};
use metrics::Metrics;

/// The maximum number of files that one batch has in memory.
const GROUP_FILES_MAX: usize = 1_000;
/// The maximum for those files times their columns. Each column chunk takes about 300 bytes, however few rows it has.
const GROUP_CHUNKS_MAX: usize = 50_000;

pub(crate) type Partition = Vec<PartitionValue>;
/// The JSON objects of one record.
type Rows = Vec<(Partition, Bytes)>;

/// A schema and a partition spec that can be written.
pub(crate) struct Layout {
    pub(crate) schema: Schema,
    pub(crate) spec: Spec,
    pub(crate) partitioners: Vec<Partitioner>,
    pub(crate) fields: Vec<Field>,
    pub(crate) group_files_max: usize,
    /// The `fields` as the mapping stage needs them.
    columns: Vec<Column>,
    options: ParquetOptions,
    metrics: Metrics,
    /// `None` if no partition depends on the content of a record.
    picker: Option<Picker>,
}

impl Layout {
    /// Only the properties of `table` are used.
    pub(crate) fn new(schema: Schema, spec: Spec, settings: &Settings, table: &Metadata) -> Result<Layout> {
        let fields = schema.writable()?;
        let all = flattened(&fields);
        let has_column = |name: &str| all.iter().any(|field| field.name.to_lowercase() == name.to_lowercase());
        let lacking = settings.matching.members.keys().find(|column| !has_column(column));
        if let Some(column) = lacking.filter(|_| !settings.rows.evolve) {
            return Err(failed(format!(
                "the delivery maps a field to the column `{column}`, which does not exist: add it"
            )));
        }
        let partitioners =
            spec.fields.iter().map(|field| Partitioner::new(field, &fields)).collect::<Result<Vec<_>>>()?;
        let needs_members = partitioners.iter().any(|field| matches!(field.source, Source::Member(_)));
        let filled = fields.iter().filter(|field| RecordColumn::named(&field.name).is_none());
        let picker =
            needs_members.then(|| Picker::of_flat_table(filled.map(|field| field.name.as_str()), &settings.matching));
        Ok(Layout {
            group_files_max: (GROUP_CHUNKS_MAX / all.len().max(1)).clamp(1, GROUP_FILES_MAX),
            columns: fields.iter().map(Field::column).collect(),
            options: options(&all, &spec, settings, table),
            metrics: Metrics::new(table, &fields),
            schema,
            spec,
            partitioners,
            fields,
            picker,
        })
    }

    /// The layout for new files of a table.
    pub(crate) fn current(table: &Metadata, settings: &Settings) -> Result<Layout> {
        Layout::new(table.schema(table.current_schema_id)?, table.spec(table.default_spec_id)?, settings, table)
    }

    pub(crate) fn writer(&self) -> TableWriter {
        TableWriter::new(&self.fields, &self.options)
    }

    /// `None` if the file has no rows.
    pub(crate) fn finish(&self, writer: TableWriter) -> Option<TableFile> {
        let mut file = writer.finish()?;
        file.columns = file.columns.into_iter().filter_map(|column| self.metrics.allowed(column)).collect();
        Some(file)
    }

    /// A record is only split into its objects after all of them are known to fit.
    pub(crate) fn rows(
        &self,
        record: &Record,
        checker: &mut TableWriter,
        fields: &mut Picked,
    ) -> std::result::Result<Rows, String> {
        record.facts.check_operation(self.columns.iter().map(|column| column.name.as_str()))?;
        let data = record.facts.conform(&record.data, &self.columns)?.unwrap_or_else(|| record.data.clone());
        let mut row = |object: Bytes| -> std::result::Result<_, String> {
            fields.clear();
            if let Some(picker) = &self.picker {
                picker.pick(&object, fields).map_err(|unfit| unfit.to_string())?;
            }
            let values = self.partitioners.iter().map(|field| field.value(record, fields, &self.options));
            Ok((values.collect::<std::result::Result<Partition, _>>()?, object))
        };
        let objects = || serde_json::Deserializer::from_slice(&data).into_iter::<Json<'_>>().map_while(|it| it.ok());
        if self.picker.is_none() || objects().nth(1).is_none() {
            // The writer explains a value that does not fit its column in more detail.
            let explain = |reason| checker.check(&data).err().map_or(reason, |unfit| unfit.to_string());
            return Ok(vec![row(data.clone()).map_err(explain)?]);
        }
        checker.check(&data).map_err(|unfit| unfit.to_string())?;
        objects().map(|object| row(data.slice_ref(object.as_written().as_bytes()))).collect()
    }
}

/// A value that does not fit an inferred column goes to `_rest`. A column whose type the user chose refuses it.
fn options(all: &[&Field], spec: &Spec, settings: &Settings, table: &Metadata) -> ParquetOptions {
    let is_all_inferred = table.is_all_inferred(settings);
    let inferred = table.inferred_columns();
    let declared = all.iter().map(|field| field.id).filter(|id| !is_all_inferred && !inferred.contains(id));
    ParquetOptions {
        compression: table.compression().unwrap_or(ParquetCompression::Zstd),
        matching: settings.matching.clone(),
        cut_times: settings.rows.cut_times,
        time_unit: settings.time_unit,
        refuse_unmapped: settings.refuse_unmapped,
        ignored_fields: settings.ignored_fields.clone(),
        hex_bytes: settings.is_mapped,
        is_inferred: is_all_inferred || settings.rows.evolve || !inferred.is_empty(),
        partition_sources: spec.fields.iter().map(|field| field.source_id).chain(declared).collect(),
        ..ParquetOptions::default()
    }
}

/// The fields at all levels.
fn flattened(fields: &[Field]) -> Vec<&Field> {
    fields.iter().flat_map(|field| flattened(field.inner()).into_iter().chain([field])).collect()
}
