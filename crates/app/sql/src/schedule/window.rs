//! The query of a schedule over the records of one window.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{AsArray, RecordBatch};
use datafusion::arrow::datatypes::TimestampMicrosecondType;
use datafusion::arrow::temporal_conversions::timestamp_ms_to_datetime;
use datafusion::catalog::TableProvider;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::{ViewTable, provider_as_source};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder, ident, lit};
use thalweg_client::{Client, ShardId, StreamId, StreamName, UnixMillis};
use thalweg_formats::ColumnType;
use thalweg_input::time;
use thalweg_schedules::{Counts, Cuts};
use thalweg_types::visible;

use super::computing::WindowRequest;
use super::results::{Results, WINDOW_COLUMNS};
use super::{Missed, Schedule, Timing};
use crate::arrays::{UTC, millis};
use crate::bounds::Bounds;
use crate::log::Log;
use crate::rows::PRODUCER_TIME;
use crate::table::StreamTable;
use crate::{Engine, Figures, Session, SqlError, TableDefinition, widening};

/// Two cuts of so many shards fit into an item of a lease table, beside the schedule.
const SHARDS_MAX: usize = 1_200;

/// The records that the tables of a session have.
#[derive(Debug, Default)]
pub(crate) struct WindowScope {
    starts: Cuts,
    ends: Cuts,
    by: Option<EventTime>,
}

/// A window to which rows belong by a time of their own.
#[derive(Debug)]
struct EventTime {
    column: String,
    times: Range<UnixMillis>,
    timing: Timing,
    /// Earlier windows have counted the missed rows that arrived before.
    counts_since: UnixMillis,
}

impl WindowScope {
    /// A shard that a cut lacks was created after it.
    pub(crate) fn indexes(&self, stream: StreamId, shard: ShardId) -> Range<u64> {
        let index = |cuts: &Cuts| cuts.get(&stream.0).and_then(|cut| cut.get(&shard.0)).copied().unwrap_or(0);
        index(&self.starts)..index(&self.ends)
    }

    /// Whether rows belong to the window by the time that their producer gave.
    pub(crate) fn needs_producer_time(&self) -> bool {
        self.by.as_ref().is_some_and(|by| by.column == PRODUCER_TIME)
    }

    /// The table, with only the rows whose own time is within the window.
    pub(crate) fn view(&self, table: Arc<StreamTable>) -> Result<Arc<dyn TableProvider>, DataFusionError> {
        let Some(EventTime { column, times, .. }) = &self.by else { return Ok(table) };
        let time = |time: UnixMillis| {
            lit(ScalarValue::TimestampMicrosecond(Some(time.0.cast_signed() * 1_000), Some(UTC.into())))
        };
        let within = ident(column).gt_eq(time(times.start)).and(ident(column).lt(time(times.end)));
        let plan = LogicalPlanBuilder::scan("records", provider_as_source(table), None)?.filter(within)?.build()?;
        Ok(Arc::new(ViewTable::new(plan, None)))
    }

    /// Whether a scan within these bounds meets all rows that this window may count as missed.
    pub(crate) fn counts_within(&self, bounds: &Bounds) -> bool {
        let has_only_start = *bounds == Bounds { since: bounds.since, ..Bounds::default() };
        has_only_start && self.by.as_ref().is_some_and(|by| bounds.since <= Some(by.counts_since))
    }

    /// The rows of a batch that this window counts as missed; `None` if the batch has no event times.
    pub(crate) fn missed(&self, batch: &RecordBatch, arrivals: &[UnixMillis]) -> Option<Missed> {
        let by = self.by.as_ref()?;
        let times = batch.column_by_name(&by.column)?.as_primitive_opt::<TimestampMicrosecondType>()?;
        let mut missed = Missed::default();
        for (arrived, time) in arrivals.iter().zip(times).filter(|(arrived, _)| **arrived >= by.counts_since) {
            missed.count(&by.timing, *arrived, time.map(millis));
        }
        Some(missed)
    }
}

/// The streams that the query of a new schedule reads, with their columns.
pub(super) async fn tables(
    schedule: &Schedule,
    engine: &Engine,
    client: &Client,
) -> Result<BTreeMap<StreamName, TableDefinition>, SqlError> {
    let session = engine.session_in(client.clone(), Some(WindowScope::default()))?;
    let planned = plan(schedule, &session).await;
    let mut tables = BTreeMap::new();
    for table in session.streams.opened() {
        let (name, mut definition) = (table.log.stream.name.clone(), table.definition.clone());
        let columns = definition.columns.get_or_insert_default();
        if let Some(error) = planned.as_ref().err().filter(|_| columns.is_empty()) {
            return Err(SqlError::Invalid(format!(
                "{error}\nCannot infer the columns of `{name}` from its records: declare them with --columns"
            )));
        }
        if let Some(by) = &schedule.timing.by {
            let missing = || SqlError::Invalid(format!("--by: stream `{name}` has no column `{}`", visible(by)));
            let column = columns.iter_mut().find(|column| column.name.to_lowercase() == by.to_lowercase());
            match column {
                Some(column) => column.kind = ColumnType::Timestamp,
                None if by.eq_ignore_ascii_case(PRODUCER_TIME) => {}
                None => return Err(missing()),
            }
        }
        tables.insert(name, definition);
    }
    if tables.is_empty() || planned.is_ok() {
        let names = session.streams.opened().into_iter().flat_map(|table| table.untyped.clone());
        let by = schedule.timing.by.as_ref().map(|by| by.to_lowercase());
        super::untyped::check(planned?, names.filter(|name| Some(name) != by.as_ref()).collect())?;
    }
    let logs: Vec<_> = session.streams.opened().iter().map(|table| table.log.clone()).collect();
    check_streams(&schedule.timing, &logs).await?;
    // The query must fit the columns as the workers will have them, and an empty window shows that it runs.
    let schedule = Schedule { tables, ..schedule.clone() };
    let request = WindowRequest { end: schedule.created, schedule, cuts: Default::default(), is_first: true };
    compute(&request, engine, client).await?;
    Ok(request.schedule.tables)
}

/// Refuses streams whose windows cannot be computed or noted.
pub(super) async fn check_streams(timing: &Timing, logs: &[Log]) -> Result<(), SqlError> {
    let mut shards = 0;
    for log in logs {
        shards += log.shards().await?.len();
        if log.uncompacted().await?.is_some_and(|tail| !timing.fits(tail.window_ms)) {
            return Err(SqlError::Invalid(format!(
                "records of `{}` could be compacted before their window is computed: use shorter windows, or raise \
                 the topic's `min.compaction.lag.ms`",
                log.stream.name
            )));
        }
        if !timing.fits(log.retention_ms()) {
            return Err(SqlError::Invalid(format!(
                "records of `{}` would expire before their window is computed: increase the retention with `thalweg \
                 stream change --retention`",
                log.stream.name
            )));
        }
    }
    if shards > SHARDS_MAX {
        let why = format!(
            "the schedule's streams have {shards} shards including closed ones, which exceeds the maximum of \
             {SHARDS_MAX}"
        );
        return Err(SqlError::Invalid(why));
    }
    Ok(())
}

async fn plan(schedule: &Schedule, session: &Session) -> Result<LogicalPlan, SqlError> {
    let Ok([statement]) = <[_; 1]>::try_from(Session::parse(&schedule.query)?) else {
        return Err(SqlError::invalid("a schedule must have exactly one query"));
    };
    let plan = session.plan(statement).await?;
    if let Some(name) = WINDOW_COLUMNS.iter().find(|name| plan.schema().has_column_with_unqualified_name(name)) {
        return Err(SqlError::Invalid(format!("`{name}` is added to every row automatically: rename the column")));
    }
    let mut is_volatile = false;
    plan.apply_with_subqueries(|step| {
        is_volatile |= step.expressions().iter().any(|expression| expression.is_volatile());
        Ok(TreeNodeRecursion::Continue)
    })?;
    if is_volatile {
        return Err(SqlError::invalid(
            "a scheduled query must be deterministic, so random() and uuid() are not allowed",
        ));
    }
    Ok(plan)
}

/// The rows of a window, and its counts.
pub(super) async fn compute(
    request: &WindowRequest,
    engine: &Engine,
    client: &Client,
) -> Result<(Vec<String>, Counts), SqlError> {
    let WindowRequest { schedule, end, cuts, is_first } = request;
    let timing = &schedule.timing;
    let times = timing.window(*end);
    let counts_since = if *is_first { times.start } else { timing.arrivals(*end).end.minus_ms(timing.every_ms) };
    let by = timing.by.as_ref().map(|by| EventTime {
        column: by.to_lowercase(),
        times,
        timing: timing.clone(),
        counts_since,
    });
    let (starts, ends) = cuts.clone();
    let tables = schedule.tables.iter().map(|(stream, table)| (stream.clone(), table.clone().of_schedule()));
    let session =
        engine.with_tables(tables.collect()).session_in(client.clone(), Some(WindowScope { starts, ends, by }))?;
    let (rows, figures) = widening::replanned(|| rows(schedule, &session, *end)).await?;
    let mut missed = Missed::default();
    for stream in schedule.tables.keys() {
        let counted = match figures.missed.get(stream) {
            None if timing.by.is_some() => count_missed(&session, stream, counts_since).await?,
            counted => counted.copied().unwrap_or_default(),
        };
        missed = missed + counted;
    }
    let notices = figures.caveats.into_notices().collect();
    let counts = Counts { rows: rows.len() as u64, unfit_rows: figures.unfit_rows, missed, notices };
    Ok((rows, counts))
}

async fn rows(schedule: &Schedule, session: &Session, end: UnixMillis) -> Result<(Vec<String>, Figures), SqlError> {
    let plan = plan(schedule, session).await?;
    let mut state = session.datafusion.state();
    // `now()` is the end of the window, also if that is computed late.
    state.execution_props_mut().query_execution_start_time =
        timestamp_ms_to_datetime(end.0.cast_signed()).map(|end| end.and_utc());
    let mut query = session.start(&plan, state).await?;
    let mut results = Results::new(&schedule.timing.window(end));
    while let Some(batch) = query.next().await? {
        results.add(&batch)?;
    }
    Ok((results.finish(is_sorted(&plan)), query.figures()()))
}

/// Scans a stream that the query of the schedule has not read to its end.
async fn count_missed(session: &Session, stream: &StreamName, since: UnixMillis) -> Result<Missed, SqlError> {
    let text = format!("SELECT count(*) FROM \"{stream}\" WHERE _time >= '{}'", time::format(since));
    let mut query = session.run(Session::parse(&text)?.remove(0)).await?;
    while query.next().await?.is_some() {}
    Ok(query.figures()().missed.remove(stream).unwrap_or_default())
}

/// Whether the query ends with `ORDER BY`.
fn is_sorted(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Limit(limit) => is_sorted(&limit.input),
        LogicalPlan::Projection(projection) => is_sorted(&projection.input),
        other => matches!(other, LogicalPlan::Sort(_)),
    }
}
