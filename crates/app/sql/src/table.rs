//! A stream as a table of DataFusion: plans which records a scan reads, and divides them among its partitions.

use std::ops::Range;
use std::sync::Arc;

use async_stream::try_stream;
use async_trait::async_trait;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::TableProvider;
use datafusion::error::DataFusionError;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use object_store::ObjectMeta;
use thalweg_client::{ShardDescription, ShardId, UserRecord};
use thalweg_formats::Column;

use crate::bounds::Bounds;
use crate::decode::Decoder;
use crate::history::{Archive, Border};
use crate::log::{LOOKUPS_MAX, Log, Span, data_bytes, unpacked};
use crate::rows::{self, Projection, Rows};
use crate::sample::{self, Sample};
use crate::session::Context;
use crate::statement::Statement;
use crate::{SqlError, TableDefinition};

/// A scan that ends after so many rows reads little, however large the stream is.
const SMALL_LIMIT_ROWS: usize = 10_000;

#[derive(Debug)]
pub(crate) struct StreamTable {
    context: Arc<Context>,
    pub(crate) log: Log,
    /// With nothing left open.
    pub(crate) definition: TableDefinition,
    columns: Vec<Column>,
    schema: SchemaRef,
    decoder: Arc<Decoder>,
    is_placed_by_key: bool,
    /// Where the older records are, if this is the history of the stream.
    archive: Option<Arc<Archive>>,
}

/// What the partitions of one scan share.
#[derive(Debug)]
struct Scan {
    log: Log,
    statement: Arc<Statement>,
    projection: Arc<Projection>,
    bounds: Bounds,
    limit: Option<usize>,
    archive: Option<(Arc<Archive>, Border)>,
}

#[derive(Clone, Debug)]
struct Partition {
    scan: Arc<Scan>,
    objects: Vec<ObjectMeta>,
    spans: Vec<Span>,
}

impl StreamTable {
    pub(crate) async fn open(
        context: Arc<Context>,
        log: Log,
        archive: Option<Archive>,
    ) -> Result<StreamTable, SqlError> {
        let given = context.options.tables.get(&log.stream.name).cloned().unwrap_or_default();
        // A window has its columns, and what it reads must not depend on a sample.
        let is_fixed = context.window.is_some() && given.columns.is_some() && !given.format.needs_sample();
        let sample = if is_fixed { Sample::default() } else { sample::take(&log).await? };
        let (mut definition, decoder) = given.complete(&sample.records)?;
        if let Some(archive) = archive.as_ref().filter(|_| given.columns.is_none()) {
            definition.columns = Some(archive.columns(definition.visible_columns()).await?);
        }
        let columns = definition.visible_columns();
        let (schema, is_placed_by_key) = (rows::schema(&columns), sample.is_placed_by_key);
        let (decoder, archive) = (Arc::new(decoder), archive.map(Arc::new));
        Ok(StreamTable { context, log, definition, columns, schema, decoder, is_placed_by_key, archive })
    }

    /// The indexes that a shard has for this statement: those of its window, or else all up to now.
    async fn indexes(&self, shard: ShardId, statement: &Statement) -> Result<Range<u64>, SqlError> {
        let stream = self.log.stream.id;
        if let Some(window) = &self.context.window {
            return Ok(window.indexes(stream, shard));
        }
        let known = statement.ends.lock().get(&(stream, shard)).copied();
        let end = if let Some(end) = known { end } else { self.log.end(shard).await? };
        Ok(0..*statement.ends.lock().entry((stream, shard)).or_insert(end))
    }

    async fn span(&self, shard: &ShardDescription, scan: &Scan) -> Result<Option<Span>, SqlError> {
        let Range { mut start, mut end } = self.indexes(shard.id, &scan.statement).await?;
        if let Some(until) = scan.bounds.until {
            end = self.log.index_at(shard.id, until, end).await?;
        }
        if let Some(since) = scan.bounds.since {
            start = start.max(self.log.index_at(shard.id, since, end).await?);
        }
        if let Some((_, border)) = &scan.archive {
            start = start.max(border.first_index(shard.id));
        }
        self.log.span(shard, start..end).await
    }

    async fn plan(&self, schema: SchemaRef, bounds: Bounds, limit: Option<usize>) -> Result<Partition, SqlError> {
        let (archive, objects) = match &self.archive {
            // An object is written before the position passes its records, so the border must be older than the list.
            Some(archive) => {
                (Some((archive.clone(), archive.border(&self.log).await?)), archive.objects(&bounds).await?)
            }
            None => (None, Vec::new()),
        };
        let projection = Arc::new(Projection::new(schema, &self.columns, &self.decoder));
        let scan =
            Scan { log: self.log.clone(), statement: self.context.statement(), projection, bounds, limit, archive };
        let mut shards = self.log.shards().await?;
        shards.retain(|shard| scan.bounds.may_be_in(shard.id, &shard.range, self.is_placed_by_key));
        let lookups: Vec<_> = shards.iter().map(|shard| self.span(shard, &scan)).collect();
        let spans: Vec<_> = stream::iter(lookups).buffered(LOOKUPS_MAX).try_collect().await?;
        Ok(Partition { scan: Arc::new(scan), objects, spans: spans.into_iter().flatten().collect() })
    }

    fn check_size(&self, whole: &Partition) -> Result<(), SqlError> {
        if whole.scan.limit.is_some_and(|limit| limit <= SMALL_LIMIT_ROWS) {
            return Ok(());
        }
        let sizes = whole.spans.iter().map(|span| span.bytes).chain(whole.objects.iter().map(|object| object.size));
        let mut figures = whole.scan.statement.figures.lock();
        figures.planned_bytes += sizes.sum::<u64>();
        let (bytes, bytes_max) = (figures.planned_bytes, self.context.read_bytes_max());
        if bytes > bytes_max { Err(SqlError::TooLarge { bytes, bytes_max }) } else { Ok(()) }
    }
}

#[async_trait]
impl TableProvider for StreamTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>, DataFusionError> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    async fn scan(
        &self,
        state: &dyn datafusion::catalog::Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>, DataFusionError> {
        let schema = match projection {
            Some(places) => Arc::new(self.schema.project(places)?),
            None => self.schema.clone(),
        };
        let (bounds, limit) =
            if self.context.options.pushes_down { (Bounds::of(filters), limit) } else { Default::default() };
        let whole = self.plan(schema.clone(), bounds, limit).await?;
        self.check_size(&whole)?;
        let count = (whole.spans.len() + whole.objects.len()).clamp(1, state.config().target_partitions());
        let partitions = (0..count).map(|nth| Arc::new(whole.part(nth, count)) as Arc<dyn PartitionStream>);
        Ok(Arc::new(StreamingTableExec::try_new(schema, partitions.collect(), None, [], false, limit)?))
    }
}

impl Partition {
    /// One of `count` parts, to which objects and spans are dealt in turn.
    fn part(&self, nth: usize, count: usize) -> Partition {
        let objects = self.objects.iter().skip(nth).step_by(count).cloned().collect();
        let spans = self.spans.iter().skip(count - 1 - nth).step_by(count).cloned().collect();
        Partition { scan: self.scan.clone(), objects, spans }
    }

    fn batches(self) -> impl Stream<Item = Result<RecordBatch, SqlError>> {
        let Partition { scan, objects, spans } = self;
        try_stream! {
            if let Some((archive, border)) = &scan.archive {
                for object in objects {
                    let batches = archive.read(object, (&scan.projection.schema, &scan.bounds, border), &scan.statement);
                    for await batch in batches {
                        yield batch?;
                    }
                }
            }
            // Batches do not end with pages, so that sums of floating-point numbers are the same each time.
            let mut rows = Rows::new(scan.projection.clone(), scan.limit);
            for span in spans {
                for await page in scan.log.read(&span) {
                    let page = page?;
                    scan.statement.note_read(page.len(), data_bytes(&page));
                    for record in unpacked(page, span.range).filter(|record| scan.needs(record)) {
                        rows.add(record);
                        if rows.is_full() {
                            yield scan.take(&mut rows);
                        }
                    }
                }
            }
            yield scan.take(&mut rows);
        }
    }
}

impl Scan {
    fn needs(&self, record: &UserRecord) -> bool {
        self.bounds.has_key(&record.partition_key)
            && self.archive.as_ref().is_none_or(|(_, border)| !border.is_archived(record.sequence_number))
    }

    fn take(&self, rows: &mut Rows) -> RecordBatch {
        let (batch, reasons) = rows.take();
        self.statement.note_unfit(&reasons);
        batch
    }
}

impl PartitionStream for Partition {
    fn schema(&self) -> &SchemaRef {
        &self.scan.projection.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        Box::pin(RecordBatchStreamAdapter::new(self.schema().clone(), self.clone().batches().err_into()))
    }
}
