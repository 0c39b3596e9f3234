//! Finds and reads the objects of an archive. Only the columns and row groups that a scan needs are fetched.

use std::ops::Range;
use std::sync::Arc;

use async_stream::try_stream;
use bytes::Bytes;
use datafusion::arrow::array::{AsArray, BooleanArray, RecordBatch};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::parquet::arrow::arrow_reader::ArrowReaderOptions;
use datafusion::parquet::arrow::async_reader::AsyncFileReader;
use datafusion::parquet::arrow::{ParquetRecordBatchStreamBuilder, ProjectionMask};
use datafusion::parquet::errors::ParquetError;
use datafusion::parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader, RowGroupMetaData};
use datafusion::parquet::file::statistics::Statistics;
use futures::future::{BoxFuture, ready};
use futures::{FutureExt, Stream, TryStreamExt};
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt};
use thalweg_client::UnixMillis;
use thalweg_formats::Column;
use thalweg_types::visible;

use super::{Archive, Border, conform};
use crate::bounds::Bounds;
use crate::rows::{ERROR, SEQ, TIME};
use crate::statement::Statement;
use crate::{SqlError, arrays};

/// How far the clock of the storage may be behind those of the nodes.
const CLOCKS_DIFFER_MS: u64 = 3_600_000;
/// The end of an object that is fetched at once, in the hope that it has the whole footer.
const FOOTER_BYTES: usize = 16 * 1024;
/// What follows the name of the delivery and its version in the name of an object. `x` stands for any character.
const TIME_AND_ID: &str = "xxxx-xx-xx-xx-xx-xx-xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";

impl Archive {
    /// The objects that may have records within the bounds, the oldest first.
    pub(crate) async fn objects(&self, bounds: &Bounds) -> Result<Vec<ObjectMeta>, SqlError> {
        // An object is written after its records have arrived.
        let is_needed = |object: &ObjectMeta| {
            let written = u64::try_from(object.last_modified.timestamp_millis()).unwrap_or(0);
            bounds.overlaps(UnixMillis(0), UnixMillis(written + CLOCKS_DIFFER_MS))
                && is_of(&self.delivery, object.location.as_ref())
        };
        let listed = self.store.list(Some(&self.folder)).try_filter(|object| ready(is_needed(object)));
        let mut objects: Vec<_> = listed.try_collect().await.map_err(|error| {
            SqlError::Failed(format!("cannot list the objects of delivery `{}`: {error}", self.delivery))
        })?;
        objects.sort_by_key(|object| object.last_modified);
        Ok(objects)
    }

    /// The columns of the history: those of the delivery, or else those of the log and of the oldest and the newest object.
    pub(crate) async fn columns(&self, mut columns: Vec<Column>) -> Result<Vec<Column>, SqlError> {
        if let Some(fixed) = &self.columns {
            return Ok(fixed.clone());
        }
        let objects = self.objects(&Bounds::default()).await?;
        for object in objects.first().into_iter().chain(objects.last()) {
            let file = ObjectFile { store: self.store.clone(), object: object.clone(), statement: Arc::default() };
            let opened = ParquetRecordBatchStreamBuilder::new(file).await.map_err(|error| unreadable(object, error))?;
            opened.schema().fields().iter().for_each(|field| conform::widen(&mut columns, arrays::column(field)));
        }
        Ok(columns)
    }

    /// The rows of an object that are before the border, with the columns of `schema`.
    pub(crate) fn read<'s>(
        &'s self,
        object: ObjectMeta,
        (schema, bounds, border): (&'s SchemaRef, &'s Bounds, &'s Border),
        statement: &'s Arc<Statement>,
    ) -> impl Stream<Item = Result<RecordBatch, SqlError>> + 's {
        try_stream! {
            let file = ObjectFile { store: self.store.clone(), object: object.clone(), statement: statement.clone() };
            let opened = ParquetRecordBatchStreamBuilder::new(file).await.map_err(|error| unreadable(&object, error))?;
            let is_needed = |name: &str| name == SEQ || [&name.to_lowercase(), ERROR].iter().any(|name| schema.index_of(name).is_ok());
            let columns = (0..).zip(opened.schema().fields()).filter(|(_, field)| is_needed(field.name()));
            let mask = ProjectionMask::roots(opened.parquet_schema(), columns.map(|(place, _)| place).collect::<Vec<_>>());
            let groups = (0..).zip(opened.metadata().row_groups()).filter(|(_, group)| may_be_within(group, bounds));
            let groups = groups.map(|(place, _)| place).collect();
            let batches = opened.with_projection(mask).with_row_groups(groups).with_batch_size(8_192).build();
            for await batch in batches.map_err(|error| unreadable(&object, error))? {
                let batch = batch.map_err(|error| unreadable(&object, error))?;
                statement.note_read(batch.num_rows(), 0);
                let archived = before(border, &batch).ok_or_else(|| unreadable(&object, "it has no column _seq"))?;
                let (batch, reasons) = conform::batch(&archived, schema).map_err(|error| unreadable(&object, error))?;
                statement.note_unfit(&reasons);
                yield batch;
            }
        }
    }
}

fn unreadable(object: &ObjectMeta, why: impl std::fmt::Display) -> SqlError {
    SqlError::Failed(format!("cannot read the object `{}`: {why}", visible(object.location.as_ref())))
}

/// Whether an object has the name `…DELIVERY-VERSION-TIME-ID.parquet`. Deliveries may share a folder, also with error outputs.
fn is_of(delivery: &str, object: &str) -> bool {
    let name = || {
        let stem = object.strip_suffix(".parquet")?;
        let (head, tail) = stem.split_at_checked(stem.len().checked_sub(TIME_AND_ID.len())?)?;
        let fits = tail.bytes().zip(TIME_AND_ID.bytes()).all(|(found, wanted)| (found == b'-') == (wanted == b'-'));
        let (name, version) = head.strip_suffix('-')?.rsplit_once('-')?;
        (fits && version.parse::<u64>().is_ok()).then_some(name)
    };
    name().is_some_and(|name| name.rsplit('/').next() == Some(delivery))
}

fn may_be_within(group: &RowGroupMetaData, bounds: &Bounds) -> bool {
    let time = group.columns().iter().find(|column| column.column_path().parts() == [TIME]);
    let Some(Statistics::Int64(micros)) = time.and_then(|time| time.statistics()) else { return true };
    let millis = |micros: &i64| UnixMillis(u64::try_from(*micros).unwrap_or(0) / 1_000);
    micros.min_opt().zip(micros.max_opt()).is_none_or(|(first, last)| bounds.overlaps(millis(first), millis(last)))
}

fn before(border: &Border, batch: &RecordBatch) -> Option<RecordBatch> {
    let is_archived = |number: Option<&str>| number?.parse().ok().map(|number| border.is_archived(number));
    let archived: BooleanArray = batch.column_by_name(SEQ)?.as_string_opt::<i32>()?.iter().map(is_archived).collect();
    filter_record_batch(batch, &archived).ok()
}

/// An object, as Parquet's reader asks for it.
struct ObjectFile {
    store: Arc<dyn ObjectStore>,
    object: ObjectMeta,
    statement: Arc<Statement>,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_of_other_deliveries_and_error_outputs_are_left_out() {
        let object = |name: &str, end: &str| {
            format!("orders/2027/{name}-2027-01-15-08-00-00-3f9a1c2b-0000-4000-8000-0123456789ab{end}")
        };
        assert!(is_of("archive", &object("archive-12", ".parquet")));
        assert!(is_of("archive-2", &object("archive-2-1", ".parquet")));
        for other in
            [object("archive-2-1", ".parquet"), object("old-archive-1", ".parquet"), object("archive-1", ".failed")]
        {
            assert!(!is_of("archive", &other), "{other}");
        }
        assert!(!is_of("archive", "ä.parquet"));
    }
}
