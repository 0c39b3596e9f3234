//! Reads the objects of an archive. Only the columns and row groups that a scan needs are fetched.

use std::ops::Range;
use std::sync::Arc;

use async_stream::try_stream;
use bytes::Bytes;
use datafusion::arrow::array::{AsArray, BooleanArray, RecordBatch};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::datatypes::{DataType, FieldRef, SchemaRef, TimestampMicrosecondType};
use datafusion::common::hash_utils::{RandomState, create_hashes};
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::parquet::arrow::arrow_reader::ArrowReaderOptions;
use datafusion::parquet::arrow::async_reader::{AsyncFileReader, ParquetRecordBatchStream};
use datafusion::parquet::arrow::{ParquetRecordBatchStreamBuilder, ProjectionMask};
use datafusion::parquet::errors::ParquetError;
use datafusion::parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};
use futures::future::BoxFuture;
use futures::{FutureExt, Stream};
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt};
use thalweg_client::SequenceNumber;
use thalweg_formats::REST;
use thalweg_types::visible;

use super::copies::{Claims, Identity, Slice};
use super::survey::{Object, arrivals};
use super::{ArchivePlan, conform};
use crate::SqlError;
use crate::arrays::millis;
use crate::bounds::Bounds;
use crate::rows::{BATCH_ROWS, Converted, ERROR, KEY, Projection, SEQ, TIME};
use crate::statement::Statement;

/// The end of an object that is fetched at once, in the hope that it has the whole footer.
const FOOTER_BYTES: usize = 16 * 1024;

/// How one partition of a scan reads objects.
pub(crate) struct Reading<'s> {
    pub(crate) plan: &'s ArchivePlan,
    pub(crate) projection: &'s Projection,
    pub(crate) bounds: &'s Bounds,
    pub(crate) statement: &'s Arc<Statement>,
    /// Whether numbers that do not fit widen their column.
    pub(crate) widens: bool,
    /// For the claims on records.
    pub(crate) memory: MemoryReservation,
}

impl Reading<'_> {
    /// The rows of a slice that are before the border and no copies.
    pub(crate) fn rows<'r>(&'r self, slice: &'r Slice) -> impl Stream<Item = Result<Converted, SqlError>> + 'r {
        try_stream! {
            let mut claims = slice.claims();
            let identifying = if claims.is_some() { self.identifying_columns(slice) } else { Vec::new() };
            for (place, source) in slice.sources.iter().enumerate() {
                let meta = &source.object.meta;
                if let Some(claims) = &mut claims {
                    claims.advance(place);
                }
                let batches = self.open(&source.object, &identifying).await;
                for await batch in batches.map_err(|error| unreadable(meta, error))? {
                    let batch = batch.map_err(|error| unreadable(meta, error))?;
                    self.statement.note_read(batch.num_rows(), 0);
                    let damaged = || unreadable(meta, "its _seq or _time column does not have the format that \
                         deliveries write");
                    let numbers = numbers(&batch).ok_or_else(damaged)?;
                    let is_archived = |number| source.is_of_former_stream || self.plan.border.is_archived(number);
                    let counts: Vec<_> = match &mut claims {
                        Some(claims) => {
                            let records = identities(&batch, numbers, &identifying).ok_or_else(damaged)?;
                            records.map(|record| is_archived(record.number) && claims.claim(record, place)).collect()
                        }
                        None => numbers.into_iter().map(is_archived).collect(),
                    };
                    self.memory.try_resize(claims.as_ref().map_or(0, Claims::bytes))?;
                    let rows = filter_record_batch(&batch, &BooleanArray::from(counts));
                    let rows = rows.and_then(|rows| conform::batch(&rows, self.projection, self.widens));
                    yield rows.map_err(|error| unreadable(meta, error))?;
                }
            }
            self.memory.free();
        }
    }

    /// The columns beside `_seq` in which copies are equal. The parts of a packed record share their sequence number, so
    /// after a retry only their values tell them apart.
    fn identifying_columns(&self, slice: &Slice) -> Vec<String> {
        let is_shared = |field: &&FieldRef| {
            *field.data_type() != DataType::Null
                && slice.sources.iter().all(|source| source.object.fields.iter().any(|other| other == *field))
        };
        match slice.sources.first().filter(|_| self.plan.has_retried) {
            Some(first) => first.object.fields.iter().filter(is_shared).map(|field| field.name().clone()).collect(),
            None => vec![TIME.to_owned(), KEY.to_owned()],
        }
    }

    async fn open(
        &self,
        object: &Object,
        also: &[String],
    ) -> Result<ParquetRecordBatchStream<ObjectFile>, ParquetError> {
        let store = self.plan.archive.store.clone();
        let file = ObjectFile { store, object: object.meta.clone(), statement: self.statement.clone() };
        let opened = match &object.footer {
            Some(footer) => ParquetRecordBatchStreamBuilder::new_with_metadata(file, footer.clone()),
            None => ParquetRecordBatchStreamBuilder::new(file).await?,
        };
        let columns = (0..).zip(opened.schema().fields());
        let columns = columns
            .filter(|(_, field)| is_needed(field.name(), &self.projection.schema) || also.contains(field.name()));
        let mask = ProjectionMask::roots(opened.parquet_schema(), columns.map(|(place, _)| place).collect::<Vec<_>>());
        let groups = (0..).zip(opened.metadata().row_groups());
        let groups = groups.filter(|(_, group)| {
            arrivals(group).is_none_or(|times| self.bounds.overlaps(*times.start(), *times.end()))
        });
        let groups = groups.map(|(place, _)| place).collect();
        opened.with_projection(mask).with_row_groups(groups).with_batch_size(BATCH_ROWS).build()
    }
}

fn is_needed(name: &str, schema: &SchemaRef) -> bool {
    [SEQ, REST].contains(&name)
        || [&name.to_lowercase(), ERROR].iter().any(|name| schema.column_with_name(name).is_some())
}

fn numbers(batch: &RecordBatch) -> Option<Vec<SequenceNumber>> {
    batch.column_by_name(SEQ)?.as_string_opt::<i32>()?.iter().map(|number| number?.parse().ok()).collect()
}

fn identities(
    batch: &RecordBatch,
    numbers: Vec<SequenceNumber>,
    columns: &[String],
) -> Option<impl Iterator<Item = Identity>> {
    let times = batch.column_by_name(TIME)?.as_primitive_opt::<TimestampMicrosecondType>()?.values();
    let mut parts = vec![0; batch.num_rows()];
    create_hashes(columns.iter().filter_map(|name| batch.column_by_name(name)), &RandomState::default(), &mut parts)
        .ok()?;
    let rows = times.iter().zip(numbers).zip(parts);
    Some(rows.map(|((micros, number), part)| Identity { arrived: millis(*micros), number, part }))
}

pub(super) fn unreadable(object: &ObjectMeta, why: impl std::fmt::Display) -> SqlError {
    SqlError::Failed(format!("cannot read the object `{}`: {why}", visible(object.location.as_ref())))
}

/// An object, as Parquet's reader asks for it.
pub(super) struct ObjectFile {
    pub(super) store: Arc<dyn ObjectStore>,
    pub(super) object: ObjectMeta,
    pub(super) statement: Arc<Statement>,
}

impl AsyncFileReader for ObjectFile {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes, ParquetError>> {
        self.statement.note_read(0, (range.end - range.start) as usize);
        async {
            self.store
                .get_range(&self.object.location, range)
                .await
                .map_err(|error| ParquetError::External(error.into()))
        }
        .boxed()
    }

    fn get_metadata<'a>(
        &'a mut self,
        _: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, Result<Arc<ParquetMetaData>, ParquetError>> {
        let (reader, size) = (ParquetMetaDataReader::new().with_prefetch_hint(Some(FOOTER_BYTES)), self.object.size);
        async move { reader.load_and_finish(self, size).await.map(Arc::new) }.boxed()
    }
}
