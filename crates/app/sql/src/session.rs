//! Sessions, in which one statement after the other is planned and run.
//!
//! Holds: a statement only reads, and only streams and their archives: no file of this machine, and no setting.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{CatalogProvider, MemoryCatalogProvider};
use datafusion::common::config::Dialect;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::execution::context::{SQLOptions, SessionConfig, SessionContext, SessionState};
use datafusion::execution::memory_pool::{FairSpillPool, MemoryConsumer, MemoryReservation};
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::execute_stream;
use datafusion::sql::parser::{DFParser, Statement as Parsed};
use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use futures::TryStreamExt;
use parking_lot::Mutex;
use thalweg_client::{Client, StreamName};
use thalweg_formats::{AttributeColumn, TimeUnit};

use crate::arrays::UTC;
use crate::catalog::{Histories, Streams};
use crate::dialect::{self, SessionZone};
use crate::limits::planning;
use crate::rare_fields::{self, RareFields, SEARCHES_MAX};
use crate::schedule::WindowScope;
use crate::statement::{Figures, Statement};
use crate::widening::{self, Learned};
use crate::{ArchiveAccess, SqlError, TableDefinition, limits, result};

/// The name of the database, as Postgres' clients see it.
pub(crate) const DATABASE: &str = "thalweg";
/// Each partition has a batch and two pages in memory.
pub(crate) const PARTITIONS_MAX: usize = 8;
/// With less memory, a partition cannot merge the files that it has sorted.
const PARTITION_BYTES_MIN: u64 = 32 * 1024 * 1024;
/// Takes the place of `SHOW TABLES`, which would list DataFusion's own tables too.
const LIST_STREAMS: &str = "SELECT table_name FROM information_schema.tables WHERE table_schema = 'public' ORDER BY 1";

/// How queries are computed.
#[derive(Clone, Debug)]
pub struct Options {
    /// The streams whose records are not JSON, or whose columns are given.
    pub tables: BTreeMap<StreamName, TableDefinition>,
    /// How the schema `history` reaches its objects.
    pub archives: ArchiveAccess,
    /// A statement that would read more is refused.
    pub read_bytes_max: u64,
    /// What all statements together may keep for sorting, grouping and joining. Beyond it they use temporary files.
    pub memory_bytes: u64,
    /// Whether conditions on time, key and shard, and limits, spare reading.
    pub pushes_down: bool,
    /// The unit of numbers in date and timestamp columns. Without one, it is inferred for each number.
    pub time_unit: Option<TimeUnit>,
}

/// What the sessions of a process share.
#[derive(Clone, Debug)]
pub struct Engine {
    options: Arc<Options>,
    runtime: Arc<RuntimeEnv>,
}

/// What the tables of a session share.
#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) client: Client,
    pub(crate) options: Arc<Options>,
    /// The records that a scheduled query sees.
    pub(crate) window: Option<WindowScope>,
    pub(crate) learned: Learned,
    pub(crate) rare_fields: RareFields,
    read_bytes_max: AtomicU64,
    statement: Mutex<Arc<Statement>>,
}

/// Runs statements with the rights of one client.
pub struct Session {
    pub(crate) datafusion: SessionContext,
    pub(crate) streams: Arc<Streams>,
    pub(crate) zone: SessionZone,
    context: Arc<Context>,
}

/// A statement that is running.
pub struct Query {
    batches: SendableRecordBatchStream,
    statement: Arc<Statement>,
}

impl Engine {
    /// An engine with these options.
    pub fn new(options: Options) -> Result<Engine, SqlError> {
        let memory = FairSpillPool::new(usize::try_from(options.memory_bytes).unwrap_or(usize::MAX));
        let runtime = RuntimeEnvBuilder::new().with_memory_pool(Arc::new(memory)).build_arc()?;
        runtime.deregister_object_store(ObjectStoreUrl::local_filesystem().as_ref())?;
        Ok(Engine { options: Arc::new(options), runtime })
    }

    /// A session that reads with this client.
    pub fn session(&self, client: Client) -> Result<Session, SqlError> {
        self.session_in(client, None)
    }

    /// An empty part of the memory pool. What it grows to is not available to statements.
    pub(crate) fn reservation(&self, name: &str) -> MemoryReservation {
        MemoryConsumer::new(name).register(&self.runtime.memory_pool)
    }

    /// The same engine with other definitions of tables.
    pub(crate) fn with_tables(&self, tables: BTreeMap<StreamName, TableDefinition>) -> Engine {
        Engine { options: Arc::new(Options { tables, ..Options::clone(&self.options) }), runtime: self.runtime.clone() }
    }

    pub(crate) fn session_in(&self, client: Client, window: Option<WindowScope>) -> Result<Session, SqlError> {
        let mut config =
            SessionConfig::new().with_default_catalog_and_schema(DATABASE, "public").with_information_schema(true);
        let fitting = (self.options.memory_bytes / PARTITION_BYTES_MIN).clamp(1, PARTITIONS_MAX as u64) as usize;
        // A window must have the same rows each time, and the order in which partitions finish is chance.
        let partitions = if window.is_some() { 1 } else { config.target_partitions().min(fitting) };
        let settings = config.options_mut();
        settings.execution.target_partitions = partitions;
        settings.execution.time_zone = Some(UTC.to_owned());
        settings.sql_parser.dialect = Dialect::PostgreSQL;
        settings.sql_parser.map_string_types_to_utf8view = false;
        let mut datafusion = SessionContext::new_with_config_rt(config, self.runtime.clone());
        let zone = SessionZone::default();
        datafusion_functions_json::register_all(&mut datafusion)?;
        dialect::install(&mut datafusion, &zone)?;
        limits::functions::bound(&datafusion, self.options.memory_bytes)?;
        let (options, read_bytes_max) = (self.options.clone(), self.options.read_bytes_max.into());
        let context = Arc::new(Context {
            client,
            options,
            window,
            learned: Learned::default(),
            rare_fields: RareFields::default(),
            read_bytes_max,
            statement: Mutex::default(),
        });
        let (catalog, streams) = (MemoryCatalogProvider::new(), Arc::new(Streams::new(context.clone())));
        catalog.register_schema("public", streams.clone())?;
        if context.window.is_none() {
            catalog.register_schema("history", Arc::new(Histories::new(context.clone())))?;
        }
        datafusion.register_catalog(DATABASE, Arc::new(catalog));
        Ok(Session { datafusion, streams, zone, context })
    }
}

impl Context {
    /// The statement that is planned now.
    pub(crate) fn statement(&self) -> Arc<Statement> {
        self.statement.lock().clone()
    }

    pub(crate) fn read_bytes_max(&self) -> u64 {
        self.read_bytes_max.load(Ordering::Relaxed)
    }
}

impl Session {
    /// The statements of a text, in which semicolons separate them.
    pub fn parse(text: &str) -> Result<Vec<Parsed>, SqlError> {
        limits::check_length(text)?;
        let text = thalweg_sql_filter::with_plain_spaces(text);
        limits::check_text(&text)?;
        let _step = planning::Step::begin();
        Ok(DFParser::parse_sql_with_dialect(&text, &PostgreSqlDialect {})?.into())
    }

    /// Starts a statement. If a column may still widen, the beginning of the result is computed before it returns.
    pub async fn run(&self, statement: Parsed) -> Result<Query, SqlError> {
        let attempt = || async { self.start(&self.plan(statement.clone()).await?, self.datafusion.state()).await };
        SqlError::catching(widening::replanned(attempt)).await?
    }

    /// What the latest statement has read so far.
    pub fn figures(&self) -> Figures {
        self.context.statement().figures.lock().clone()
    }

    /// As [`Session::run`], however much the statement reads.
    pub async fn run_unlimited(&self, statement: Parsed) -> Result<Query, SqlError> {
        let usual = self.context.read_bytes_max.swap(u64::MAX, Ordering::Relaxed);
        let started = self.run(statement).await;
        self.context.read_bytes_max.store(usual, Ordering::Relaxed);
        started
    }

    pub(crate) async fn start(&self, plan: &LogicalPlan, state: SessionState) -> Result<Query, SqlError> {
        let batches = execute_stream(planning::watched(state.create_physical_plan(plan)).await?, state.task_ctx())?;
        let statement = self.context.statement();
        Ok(Query { batches: widening::held_back(batches, &statement).await?, statement })
    }

    pub(crate) async fn plan(&self, statement: Parsed) -> Result<LogicalPlan, SqlError> {
        planning::watched(self.plan_reading(statement)).await
    }

    /// The plan with the types that its rows will have. If these depend on the values of parameters, it stays as it is.
    pub(crate) fn coerced(&self, plan: LogicalPlan) -> LogicalPlan {
        let _step = planning::Step::begin();
        let state = self.datafusion.state();
        state.analyzer().execute_and_check(plan.clone(), state.config_options(), |_, _| ()).unwrap_or(plan)
    }

    async fn plan_reading(&self, statement: Parsed) -> Result<LogicalPlan, SqlError> {
        let only_reads = || {
            SqlError::invalid(
                "only SELECT, EXPLAIN, SHOW and DESCRIBE are supported: use `thalweg put` to write records",
            )
        };
        if !may_only_read(&statement) {
            return Err(only_reads());
        }
        limits::tables::check(&statement)?;
        let is_show_tables =
            matches!(&statement, Parsed::Statement(it) if matches!(**it, ast::Statement::ShowTables { .. }));
        let mut statement = if is_show_tables { Session::parse(LIST_STREAMS)?.remove(0) } else { statement };
        let state = self.datafusion.state();
        let tables = state.resolve_table_references(&statement)?;
        let is_listing = tables.iter().any(|table| matches!(table.schema(), Some("information_schema" | "pg_catalog")));
        if is_listing {
            self.streams.list().await?;
        }
        let mut searches = 0;
        let plan = loop {
            self.begin(is_listing, dialect::attribute_use(&mut statement));
            let planned = dialect::plan(&state, statement.clone(), &self.zone.get()).await;
            let missing = planned.as_ref().err().and_then(rare_fields::missing_name);
            match missing {
                Some(name) if !is_listing && searches < SEARCHES_MAX && self.find_field(&name).await? => searches += 1,
                _ => break planned?,
            }
        };
        let nothing_else = SQLOptions::new().with_allow_ddl(false).with_allow_dml(false).with_allow_statements(false);
        nothing_else.verify_plan(&plan).map_err(|_| only_reads())?;
        Ok(result::for_people(plan, &tables)?)
    }

    /// Searches the tables of the current statement. Returns whether one of them has gained a column.
    async fn find_field(&self, name: &str) -> Result<bool, SqlError> {
        let tables = std::mem::take(&mut *self.context.statement().sampled.lock());
        let mut is_found = false;
        for table in tables.values() {
            is_found |= self.context.rare_fields.search(table, name, self.context.read_bytes_max()).await?;
        }
        let without_sample =
            tables.values().find(|table| table.columns.is_empty() && table.log.stream.settings.kafka.is_compacted());
        match without_sample.filter(|_| !is_found) {
            Some(table) => Err(SqlError::Invalid(format!(
                "column `{}` is unknown: topic `{}` is compacted, and SQL reads only its recent records, which show \
                 no columns; declare them with --columns, or read all keys with `thalweg tail --from oldest`",
                thalweg_types::visible(name),
                table.log.stream.name
            ))),
            None => Ok(is_found),
        }
    }

    /// Lets the scans that follow look for the ends of the shards anew.
    pub(crate) fn begin(&self, is_listing: bool, mut attributes: dialect::AttributeUse) {
        let is_by_producer_time = self.context.window.as_ref().is_some_and(WindowScope::needs_producer_time);
        if is_by_producer_time && !attributes.columns.contains(&AttributeColumn::ProducerTime) {
            attributes.columns.push(AttributeColumn::ProducerTime);
        }
        *self.context.statement.lock() = Arc::new(Statement { is_listing, attributes, ..Statement::default() });
    }
}

fn may_only_read(statement: &Parsed) -> bool {
    use ast::Statement::{Explain, ExplainTable, Query, ShowColumns, ShowFunctions, ShowTables};
    match statement {
        Parsed::Explain(explain) => may_only_read(&explain.statement),
        Parsed::Statement(statement) => match &**statement {
            Explain { statement, .. } => matches!(**statement, Query(_)),
            other => matches!(
                other,
                Query(_) | ExplainTable { .. } | ShowTables { .. } | ShowColumns { .. } | ShowFunctions { .. }
            ),
        },
        _ => false,
    }
}

impl Query {
    /// The columns of its rows.
    pub fn schema(&self) -> SchemaRef {
        self.batches.schema()
    }

    /// The next rows; `None` after the last ones.
    pub async fn next(&mut self) -> Result<Option<RecordBatch>, SqlError> {
        Ok(SqlError::catching(self.batches.try_next()).await??)
    }

    /// A function that says what has been read by the time it is called.
    pub fn figures(&self) -> impl Fn() -> Figures + use<> {
        let statement = self.statement.clone();
        move || statement.figures.lock().clone()
    }
}
