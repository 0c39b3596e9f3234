//! The tables of a session: each stream under its name, and its history in the schema `history`.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use datafusion::catalog::{SchemaProvider, TableProvider};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::TableType;
use parking_lot::Mutex;
use thalweg_client::{Reason, StreamName};
use thalweg_types::visible;
use tokio::time::Instant;

use crate::SqlError;
use crate::history::{Archive, Surveyed};
use crate::log::Log;
use crate::session::Context;
use crate::statement::Statement;
use crate::table::StreamTable;

/// How long the columns of a table count for statements that describe all tables. Other statements take a new sample.
const LISTED_FOR: Duration = Duration::from_secs(300);
/// The archives of which a session remembers the objects.
const SURVEYS_MAX: usize = 4;
/// DataFusion also asks for the functions after `FROM` as if they were tables.
const TABLE_FUNCTIONS: [&str; 3] = ["generate_series", "range", "pg_get_keywords"];

#[derive(Debug)]
pub(crate) struct Streams {
    context: Arc<Context>,
    /// The names at the last listing.
    names: Mutex<Vec<String>>,
    tables: Mutex<BTreeMap<String, Opened>>,
}

#[derive(Debug)]
struct Opened {
    table: Arc<StreamTable>,
    statement: Weak<Statement>,
    at: Instant,
}

impl Streams {
    pub(crate) fn new(context: Arc<Context>) -> Streams {
        Streams { context, names: Mutex::default(), tables: Mutex::default() }
    }

    /// Asks the cluster for the names. A key that may not list streams sees those that it has used.
    pub(crate) async fn list(&self) -> Result<Vec<String>, SqlError> {
        let names: Vec<_> = match self.context.client.streams().list().await {
            Ok(streams) => streams.iter().map(|stream| stream.name.to_string()).collect(),
            Err(error) if error.reason() == Some(Reason::PermissionDenied) => {
                self.tables.lock().keys().cloned().collect()
            }
            Err(error) => return Err(error.into()),
        };
        self.names.lock().clone_from(&names);
        Ok(names)
    }

    /// The tables that have been used.
    pub(crate) fn opened(&self) -> Vec<Arc<StreamTable>> {
        self.tables.lock().values().map(|opened| opened.table.clone()).collect()
    }

    async fn open(&self, name: &str, statement: &Arc<Statement>) -> Result<Arc<StreamTable>, SqlError> {
        self.tables.lock().retain(|_, opened| opened.at.elapsed() < LISTED_FOR || opened.statement.strong_count() > 0);
        let this = Arc::downgrade(statement);
        let is_fresh = |opened: &&Opened| statement.is_listing || opened.statement.ptr_eq(&this);
        let known = self.tables.lock().get(name).filter(is_fresh).map(|opened| opened.table.clone());
        if let Some(table) = known {
            return Ok(table);
        }
        let table = Arc::new(StreamTable::open(self.context.clone(), self.log(name).await?, None).await?);
        self.tables
            .lock()
            .insert(name.to_owned(), Opened { table: table.clone(), statement: this, at: Instant::now() });
        Ok(table)
    }

    /// SQL turns a name without quotes into lower case, so another case counts if no stream has this one.
    async fn log(&self, name: &str) -> Result<Log, SqlError> {
        let missing =
            || SqlError::NotFound(format!("stream `{}` does not exist; SHOW TABLES lists the streams", visible(name)));
        let parse = |name: &str| name.parse::<StreamName>().map_err(|_| missing());
        match Log::open(&self.context.client, &parse(name)?).await {
            Err(SqlError::Call(error)) if error.reason() == Some(Reason::StreamNotFound) => {
                let names = self.list().await?;
                match names.iter().filter(|other| other.to_lowercase() == name).collect::<Vec<_>>()[..] {
                    [other] if other != name => Log::open(&self.context.client, &parse(other)?).await,
                    _ => Err(missing()),
                }
            }
            opened => opened,
        }
    }
}

#[async_trait]
impl SchemaProvider for Streams {
    fn table_names(&self) -> Vec<String> {
        self.names.lock().clone()
    }

    fn table_exist(&self, name: &str) -> bool {
        self.names.lock().iter().any(|known| known == name)
    }

    async fn table_type(&self, _: &str) -> Result<Option<TableType>, DataFusionError> {
        Ok(Some(TableType::Base))
    }

    async fn table(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>, DataFusionError> {
        let statement = self.context.statement();
        if TABLE_FUNCTIONS.contains(&name) {
            return Ok(None);
        }
        match (self.open(name, &statement).await, &self.context.window) {
            (Ok(table), Some(window)) => Ok(Some(window.view(table)?)),
            (Ok(table), None) => Ok(Some(table)),
            (Err(_), _) if statement.is_listing => Ok(None),
            (Err(error), _) => Err(error.into()),
        }
    }
}

/// The schema `history`. It lists nothing, because a table needs storage that this process may not reach.
#[derive(Debug)]
pub(crate) struct Histories {
    context: Arc<Context>,
    /// By the name of the delivery.
    surveyed: Mutex<BTreeMap<String, Arc<Surveyed>>>,
}

impl Histories {
    pub(crate) fn new(context: Arc<Context>) -> Histories {
        Histories { context, surveyed: Mutex::default() }
    }

    fn surveyed(&self, delivery: &str) -> Arc<Surveyed> {
        let mut all = self.surveyed.lock();
        if all.len() >= SURVEYS_MAX && !all.contains_key(delivery) {
            all.pop_first();
        }
        all.entry(delivery.to_owned()).or_default().clone()
    }
}

#[async_trait]
impl SchemaProvider for Histories {
    fn table_names(&self) -> Vec<String> {
        Vec::new()
    }

    fn table_exist(&self, _: &str) -> bool {
        false
    }

    async fn table(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>, DataFusionError> {
        let Context { client, options, .. } = &*self.context;
        let delivery = Archive::find(client, name).await?;
        let log = Log::open(client, &delivery.stream_name.parse().map_err(SqlError::failed)?).await?;
        let archive = Archive::open(client, &delivery, &options.archives, self.surveyed(&delivery.name)).await?;
        Ok(Some(Arc::new(StreamTable::open(self.context.clone(), log, Some(archive)).await?)))
    }
}
