//! A stream as a table of DataFusion: plans which records a scan reads, and divides them among its partitions.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use async_stream::try_stream;
use async_trait::async_trait;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::TableProvider;
use datafusion::error::DataFusionError;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use thalweg_client::internal::UncompactedTail;
use thalweg_client::{ShardDescription, ShardId, UnixMillis, UserRecord};
use thalweg_formats::{Column, format_columns, key_text};
use thalweg_types::visible;

use crate::bounds::Bounds;
use crate::decode::Decoder;
use crate::history::{Archive, ArchivePlan, Reading, Slice};
use crate::log::{LOOKUPS_MAX, Log, Span, data_bytes, unpacked};
use crate::rare_fields::Sampled;
use crate::rows::{self, Converted, Projection, Rows};
use crate::sample::{self, Sample};
use crate::schedule::{Missed, untyped};
use crate::session::Context;
use crate::statement::Statement;
use crate::widening::{Needs, has_leaf, is_number, text_notice};
use crate::{SqlError, TableDefinition};

/// A scan that ends after so many rows reads little, however large the stream is.
const SMALL_LIMIT_ROWS: usize = 10_000;
const SKIPPED_SHARDS: &str = "the query read only the shards that the partition keys hash to: if producers set \
    explicit hash keys or choose Kafka partitions, add --no-pushdown to find all their records";

#[derive(Clone, Debug)]
pub(crate) struct StreamTable {
    context: Arc<Context>,
    pub(crate) log: Log,
    /// With nothing left open.
    pub(crate) definition: TableDefinition,
    columns: Vec<Column>,
    schema: SchemaRef,
    decoder: Arc<Decoder>,
    is_placed_by_key: bool,
    is_sample_complete: bool,
    /// The paths of the columns that have widened to texts.
    texts: Vec<String>,
    /// For a new schedule, the columns whose type no record shows.
    pub(crate) untyped: BTreeSet<String>,
    /// Where the older records are, if this is the history of the stream.
    archive: Option<Arc<Archive>>,
}

/// What the partitions of one scan share.
#[derive(Debug)]
struct Scan {
    table: StreamTable,
    statement: Arc<Statement>,
    projection: Arc<Projection>,
    bounds: Bounds,
    limit: Option<usize>,
    archive: Option<ArchivePlan>,
}

#[derive(Clone, Debug)]
struct Partition {
    scan: Arc<Scan>,
    slices: Vec<Slice>,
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
        definition.time_unit = definition.time_unit.or(context.options.time_unit);
        if let Some(archive) = archive.as_ref().filter(|_| given.columns.is_none()) {
            definition.columns = Some(archive.columns(&sample.records).await?);
        }
        let statement = context.statement();
        let is_inferred = given.columns.is_none() && matches!(decoder, Decoder::Json);
        if is_inferred && !archive.as_ref().is_some_and(Archive::has_fixed_columns) {
            let columns = definition.columns.get_or_insert_default();
            context.rare_fields.add_to(log.stream.id, columns);
            statement.sampled.lock().insert(log.stream.id, Sampled { log: log.clone(), columns: columns.clone() });
        }
        let mut columns = definition.visible_columns();
        columns
            .retain(|column| !(statement.attributes.calls_header && column.name.eq_ignore_ascii_case(rows::HEADERS)));
        let texts = context.learned.widen(log.stream.id, &mut columns);
        let is_inferred_for_good = context.window.is_some() && is_inferred;
        let untyped = if is_inferred_for_good { untyped::names(&columns, &sample.records) } else { BTreeSet::new() };
        let schema = rows::with_attributes(rows::schema(&columns), &statement.attributes.columns);
        let is_placed_by_key = sample.is_placed_by_key;
        let (decoder, archive) = (Arc::new(decoder), archive.map(Arc::new));
        Ok(StreamTable {
            context,
            log,
            definition,
            columns,
            schema,
            decoder,
            is_placed_by_key,
            is_sample_complete: sample.is_complete,
            texts,
            untyped,
            archive,
        })
    }

    fn widens(&self) -> bool {
        self.definition.widens == Some(true)
    }

    /// Notes what the columns need, and returns the error after which the statement is planned again.
    fn widen(&self, needs: Needs) -> SqlError {
        let stream = &self.log.stream;
        let column = needs.keys().next().map(|path| path.join(".")).unwrap_or_default();
        self.context.learned.note(stream.id, needs);
        let mut columns = self.columns.clone();
        self.context.learned.widen(stream.id, &mut columns);
        SqlError::Widened(format!(
            "the result is incomplete, because column `{}` has a number that does not fit its inferred type: run the \
             statement again in this session, or add --columns '{}={}'",
            visible(&column),
            stream.name,
            format_columns(&columns)
        ))
    }

    /// The tail to which a query on a compacted topic is limited. The worker of a schedule checks its windows itself.
    async fn uncompacted(&self) -> Result<Option<UncompactedTail>, SqlError> {
        if self.context.window.is_some() { Ok(None) } else { self.log.uncompacted().await }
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
        if let Some(archive) = &scan.archive {
            start = start.max(archive.border.first_index(shard.id));
        }
        self.log.span(shard, start..end).await
    }

    async fn plan(
        &self,
        state: &dyn datafusion::catalog::Session,
        schema: SchemaRef,
        bounds: Bounds,
        limit: Option<usize>,
    ) -> Result<Partition, SqlError> {
        let began = state.execution_props().query_execution_start_time;
        let now = UnixMillis(began.map_or(0, |time| time.timestamp_millis().cast_unsigned()));
        let uncompacted = self.uncompacted().await?;
        if let Some(tail) = uncompacted {
            tail.check_query(bounds.since, now).map_err(SqlError::Invalid)?;
        }
        let mut archive = match &self.archive {
            Some(archive) => Some(archive.plan(&self.log, &bounds, now, state.config().target_partitions()).await?),
            None => None,
        };
        let slices = archive.as_mut().map(|archive| std::mem::take(&mut archive.slices)).unwrap_or_default();
        let mut projection = Projection::new(schema, &self.columns, &self.decoder);
        projection.time_unit = self.archive.as_ref().and_then(|it| it.time_unit).or(self.definition.time_unit);
        let projection = Arc::new(projection);
        let scan =
            Scan { table: self.clone(), statement: self.context.statement(), projection, bounds, limit, archive };
        scan.announce();
        let mut shards = self.log.shards().await?;
        shards.retain(|shard| scan.bounds.has_shard(shard.id));
        let candidates = shards.len();
        shards.retain(|shard| !self.is_placed_by_key || scan.bounds.may_hash_into(&shard.range));
        if shards.len() < candidates && !self.is_sample_complete {
            scan.statement.figures.lock().caveats.extend([SKIPPED_SHARDS.to_owned()]);
        }
        let lookups: Vec<_> = shards.iter().map(|shard| self.span(shard, &scan)).collect();
        let spans: Vec<_> = stream::iter(lookups).buffered(LOOKUPS_MAX).try_collect().await?;
        Ok(Partition { scan: Arc::new(scan), slices, spans: spans.into_iter().flatten().collect() })
    }

    fn check_size(&self, whole: &Partition) -> Result<(), SqlError> {
        if whole.scan.limit.is_some_and(|limit| limit <= SMALL_LIMIT_ROWS) {
            return Ok(());
        }
        let sizes = whole.spans.iter().map(|span| span.bytes).chain(whole.slices.iter().map(Slice::bytes));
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
        let (mut bounds, limit) =
            if self.context.options.pushes_down { (Bounds::of(filters), limit) } else { Default::default() };
        if self.log.stream.settings.kafka.is_compacted() {
            // The start decides whether the query is allowed, so it is needed even without pushdown.
            bounds.since = Bounds::of(filters).since;
        }
        let whole = self.plan(state, schema.clone(), bounds, limit).await?;
        self.check_size(&whole)?;
        let count = (whole.spans.len() + whole.slices.len()).clamp(1, state.config().target_partitions());
        let partitions = (0..count).map(|nth| Arc::new(whole.part(nth, count)) as Arc<dyn PartitionStream>);
        Ok(Arc::new(StreamingTableExec::try_new(schema, partitions.collect(), None, [], false, limit)?))
    }
}

impl Partition {
    /// One of `count` parts, to which slices and spans are dealt in turn.
    fn part(&self, nth: usize, count: usize) -> Partition {
        let slices = self.slices.iter().skip(nth).step_by(count).cloned().collect();
        let spans = self.spans.iter().skip(count - 1 - nth).step_by(count).cloned().collect();
        Partition { scan: self.scan.clone(), slices, spans }
    }

    fn batches(self, memory: MemoryReservation) -> impl Stream<Item = Result<RecordBatch, SqlError>> {
        let Partition { scan, slices, spans } = self;
        try_stream! {
            if let Some(plan) = &scan.archive {
                let Scan { table, projection, bounds, statement, .. } = &*scan;
                let reading = Reading { plan, projection, bounds, statement, widens: table.widens(), memory };
                for slice in &slices {
                    for await converted in reading.rows(slice) {
                        yield scan.accept(converted?)?;
                    }
                }
            }
            let window = scan.table.context.window.as_ref();
            let mut missed = window.filter(|window| window.counts_within(&scan.bounds)).map(|_| Missed::default());
            // Batches do not end with pages, so that sums of floating-point numbers are the same each time.
            let mut rows = Rows::new(scan.projection.clone(), scan.limit);
            for span in spans {
                for await page in scan.table.log.read(&span) {
                    let page = page?;
                    scan.statement.note_read(page.len(), data_bytes(&page));
                    for record in unpacked(page, span.range).filter(|record| scan.needs(record)) {
                        rows.add(record)?;
                        if rows.is_full() {
                            yield scan.take(&mut rows, &mut missed)?;
                        }
                    }
                }
            }
            scan.check_not_overtaken().await?;
            yield scan.take(&mut rows, &mut missed)?;
            // A window has one partition, and all scans of a stream that come so far have the same count.
            scan.statement.figures.lock().missed.extend(missed.map(|missed| (scan.table.log.stream.name.clone(), missed)));
        }
    }
}

impl Scan {
    fn needs(&self, record: &UserRecord) -> bool {
        self.bounds.has_key(|| key_text(&record.partition_key, record.attributes.view()))
            && self.archive.as_ref().is_none_or(|archive| !archive.border.is_archived(record.sequence_number))
    }

    /// Fails if compaction may have removed records before the scan reached them.
    async fn check_not_overtaken(&self) -> Result<(), SqlError> {
        let Some(tail) = self.table.uncompacted().await? else { return Ok(()) };
        tail.check_still_contains(self.bounds.since.unwrap_or_default()).map_err(SqlError::Failed)
    }

    /// Tells the statement what it has to expect of this scan.
    fn announce(&self) {
        let has_numbers = self.projection.columns.iter().any(|column| has_leaf(&column.kind, is_number));
        self.statement.may_widen.fetch_or(has_numbers && self.table.widens(), Ordering::Relaxed);
        let mut figures = self.statement.figures.lock();
        figures.caveats.extend(self.table.texts.iter().map(|path| text_notice(path)));
        figures.caveats.extend(self.archive.iter().flat_map(|archive| archive.notices.clone()));
    }

    fn take(&self, rows: &mut Rows, missed: &mut Option<Missed>) -> Result<RecordBatch, SqlError> {
        let arrivals = rows.arrivals();
        // The rows of a history have the same values before and after their delivery.
        let is_fixed = self.table.archive.as_ref().is_some_and(|archive| archive.has_fixed_columns());
        let batch = self.accept(rows.take(self.table.widens() && !is_fixed))?;
        *missed =
            missed.and_then(|before| Some(before + self.table.context.window.as_ref()?.missed(&batch, &arrivals)?));
        Ok(batch)
    }

    fn accept(&self, Converted { batch, remarks }: Converted) -> Result<RecordBatch, SqlError> {
        if !remarks.needs.is_empty() {
            return Err(self.table.widen(remarks.needs));
        }
        self.statement.note_unfit(&remarks.reasons);
        self.statement.figures.lock().caveats.extend(remarks.caveats.into_notices());
        Ok(batch)
    }
}

impl PartitionStream for Partition {
    fn schema(&self) -> &SchemaRef {
        &self.scan.projection.schema
    }

    fn execute(&self, task: Arc<TaskContext>) -> SendableRecordBatchStream {
        let memory = MemoryConsumer::new("history deduplication").register(task.memory_pool());
        Box::pin(RecordBatchStreamAdapter::new(self.schema().clone(), self.clone().batches(memory).err_into()))
    }
}
