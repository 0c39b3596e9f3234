//! The transactions of a delivery.
//!
//! Holds: the table is locked against `ALTER TABLE` and `DROP TABLE` before its columns are read.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use thalweg_egress::Outgoing;
use thalweg_sink::{
    Batch, ErrorOutput, Login, Pending, Record, Refusal, Retried, Retry, Settings, Sink, SinkError, WriterState,
    compute,
};
use thalweg_sql_filter::Filter;
use thalweg_types::{UnixMillis, visible};

use crate::address::{Address, NAME_BYTES_MAX, is_name};
use crate::advice::Advice;
use crate::error::Error;
use crate::layout::{Layout, named};
use crate::load::Loader;
use crate::positions::{self, Positions, Stored};
use crate::rows::convert;
use crate::session::{Pool, Session};
use crate::statement::{Origin, Statements};
use crate::table::Table;

/// Repetitions of a transaction after deadlocks, before the delivery hears of them.
const REPETITIONS_MAX: usize = 3;
/// The first half of the key of an advisory lock. The second is the table.
const LOCK_CLASS: i32 = i32::from_be_bytes(*b"thlw");
/// So much of a batch tells the types of missing columns.
const SAMPLE_BYTES_MAX: usize = 16 << 10;
const REFUSED_BEFORE: &str = "an interrupted retry has refused the record: the next one tells why";

/// Checks the settings and the login, without I/O.
pub fn open(
    address: Address,
    login: Option<Login>,
    settings: Settings,
    outgoing: &Outgoing,
) -> Result<Arc<dyn Sink>, SinkError> {
    if let Some(name) = named(&settings).find(|name| !is_name(name)) {
        return Err(SinkError::Failed(format!(
            "`{}` is no name of a column: it has 1 to {NAME_BYTES_MAX} bytes",
            visible(name)
        )));
    }
    let rows = &settings.rows;
    if rows.key.iter().chain([&rows.newer]).collect::<BTreeSet<_>>().len() <= rows.key.len() {
        return Err(SinkError::Failed("--key and --newer name a column twice: name each once".to_owned()));
    }
    let delete_where =
        Filter::optional(&rows.delete_where).map_err(|error| SinkError::Failed(format!("--delete-where: {error}")))?;
    let pool = Pool::new(&address, login, outgoing).map_err(SinkError::Failed)?;
    Ok(Arc::new(Postgres { address, settings, delete_where, pool, has_deadlocked: AtomicBool::new(false) }))
}

struct Postgres {
    address: Address,
    settings: Settings,
    delete_where: Option<Filter>,
    pool: Pool,
    /// Shards that share keys would deadlock again and again, so their transactions then run one at a time.
    has_deadlocked: AtomicBool,
}

/// A transaction with a table that lacks nothing.
struct Transaction {
    session: Session,
    table: Table,
    layout: Arc<Layout>,
}

#[async_trait]
impl Sink for Postgres {
    async fn write(&self, batch: &Batch, errors: &dyn ErrorOutput) -> Result<(), SinkError> {
        if batch.records.is_empty() && self.has(batch).await? {
            return Ok(());
        }
        Ok(self.repeating(|| self.write_once(batch, errors)).await?)
    }

    async fn retry(&self, retry: &Retry) -> Result<Retried, SinkError> {
        Ok(self.repeating(|| self.retry_once(retry)).await?)
    }

    async fn state(&self, writer: &str) -> Result<WriterState, SinkError> {
        let session = self.pool.begin().await?;
        let table = Table::read(&session, &self.address).await?;
        let mut state = WriterState::default();
        if table.may_keep_positions.is_some() && table.oid.is_some() {
            let positions = Positions::new(&session, &self.address, table.oid, writer);
            let coverage = positions.read(UnixMillis::default()).await?.coverage;
            state = WriterState { coverage, receipts: positions.receipts().await? };
        }
        self.pool.roll_back(session).await?;
        Ok(state)
    }

    async fn check(&self, sample: &[Record]) -> Result<Vec<String>, SinkError> {
        let session = self.pool.begin().await?;
        let table = Table::read(&session, &self.address).await?;
        let layout = if table.is_table && table.may_use == Some(true) {
            Some(self.layout(&session, &table).await?)
        } else {
            None
        };
        self.pool.roll_back(session).await?;
        let address = self.address.clone();
        let settings = self.settings.clone();
        let sample = sample.to_vec();
        let findings = compute(move || {
            let advice = Advice { address: &address, settings: &settings, sample: &sample };
            let mut findings = advice.table_faults(&table);
            if let Some(layout) = layout {
                findings.extend(advice.column_faults(&layout));
                findings.extend(advice.warnings(&table, &layout));
            }
            findings
        });
        Ok(findings.await)
    }
}

impl Postgres {
    async fn repeating<T, F: Future<Output = Result<T, Error>>>(
        &self,
        transaction: impl Fn() -> F,
    ) -> Result<T, Error> {
        for _ in 0..REPETITIONS_MAX {
            match transaction().await {
                Err(Error::Conflict(_)) => self.has_deadlocked.store(true, Ordering::Relaxed),
                Err(locked @ Error::Locked(_)) => {
                    let session = self.pool.begin().await?;
                    positions::end_stalled_writers(&session, &self.address).await?;
                    self.pool.roll_back(session).await?;
                    return Err(locked);
                }
                result => return result,
            }
        }
        transaction().await
    }

    /// Whether the table has the positions of a batch. Writes nothing, and waits for no writer.
    async fn has(&self, batch: &Batch) -> Result<bool, Error> {
        let session = self.pool.begin().await?;
        let advice = self.advice(&[]);
        let table = Table::read(&session, &self.address).await?;
        hold_for(advice.table_faults(&table))?;
        hold_for(advice.column_faults(&self.layout(&session, &table).await?))?;
        let stored = match table.may_keep_positions {
            Some(_) => Positions::new(&session, &self.address, table.oid, &batch.writer).read(batch.now).await?,
            None => Stored::default(),
        };
        self.pool.roll_back(session).await?;
        Ok(batch.pending(&stored.positions)?.shards.is_empty())
    }

    async fn write_once(&self, batch: &Batch, errors: &dyn ErrorOutput) -> Result<(), Error> {
        let transaction = self.begin(&batch.records).await?;
        let positions = Positions::new(&transaction.session, &self.address, transaction.table.oid, &batch.writer);
        positions.lock(batch.spans.keys().map(ToString::to_string).collect()).await?;
        let stored = positions.read(batch.now).await?;
        let pending = batch.pending(&stored.positions)?;
        if pending.shards.is_empty() {
            return self.pool.roll_back(transaction.session).await;
        }
        let refused = transaction.load(batch.records.clone(), Some(pending.clone())).await?;
        transaction.session.during(errors.keep(&pending, refused)).await??;
        positions.advance(batch, &pending, &stored).await?;
        self.pool.commit(transaction.session).await
    }

    async fn retry_once(&self, retry: &Retry) -> Result<Retried, Error> {
        let transaction = self.begin(&retry.records).await?;
        let positions = Positions::new(&transaction.session, &self.address, transaction.table.oid, &retry.writer);
        let part = format!("retry-{:016x}", retry.id);
        // The first row lets one retry at a time number its receipt.
        positions.lock(vec!["retry".to_owned(), part.clone()]).await?;
        if let Some((number, refused)) = positions.receipt(&part).await? {
            self.pool.roll_back(transaction.session).await?;
            let refusal = |index| Refusal { index: index as usize, reason: REFUSED_BEFORE.to_owned() };
            return Ok(Retried { receipt: Some(number), refused: refused.into_iter().map(refusal).collect() });
        }
        let refused = transaction.load(retry.records.clone(), None).await?;
        if refused.len() == retry.records.len() {
            self.pool.roll_back(transaction.session).await?;
            return Ok(Retried { receipt: None, refused });
        }
        let number = positions.receipts().await? + 1;
        positions.keep_receipt(&part, number, refused.iter().map(|refusal| refusal.index as i64).collect()).await?;
        self.pool.commit(transaction.session).await?;
        Ok(Retried { receipt: Some(number), refused })
    }

    async fn begin(&self, records: &[Record]) -> Result<Transaction, Error> {
        let session = self.pool.begin().await?;
        let advice = self.advice(records);
        let table = Table::read(&session, &self.address).await?;
        hold_for(advice.table_faults(&table))?;
        let alone =
            format!("SELECT pg_advisory_xact_lock({LOCK_CLASS}, {});", table.oid.unwrap_or_default().cast_signed());
        if table.may_keep_positions.is_none() {
            // `IF NOT EXISTS` alone fails if two sessions create the table at once.
            session.run(&format!("{alone} {} COMMIT", positions::create_statement(&self.address))).await?;
            session.begin().await?;
        }
        if self.has_deadlocked.load(Ordering::Relaxed) {
            session.run(&alone).await?;
        }
        session.run(&format!("LOCK TABLE ONLY {} IN ROW EXCLUSIVE MODE", self.address.qualified())).await?;
        let layout = self.layout(&session, &table).await?;
        hold_for(advice.column_faults(&layout))?;
        Ok(Transaction { session, table, layout: Arc::new(layout) })
    }

    async fn layout(&self, session: &Session, table: &Table) -> Result<Layout, Error> {
        let columns = table.columns(session, &self.address).await?;
        Ok(Layout::new(self.address.qualified(), columns, &self.settings, self.delete_where.clone()))
    }

    fn advice<'a>(&'a self, records: &'a [Record]) -> Advice<'a> {
        let mut bytes = 0;
        let sampled = records.iter().take_while(|record| {
            bytes += record.data.len();
            bytes <= SAMPLE_BYTES_MAX
        });
        Advice { address: &self.address, settings: &self.settings, sample: &records[..sampled.count()] }
    }
}

impl Transaction {
    /// Writes the `pending` records of a batch, or all of a retry.
    async fn load(&self, records: Arc<[Record]>, pending: Option<Pending>) -> Result<Vec<Refusal>, Error> {
        let origin = if pending.is_some() { Origin::Stream } else { Origin::ErrorOutput };
        let layout = self.layout.clone();
        let converting = compute(move || {
            let is_pending =
                |record: &Record| pending.as_ref().is_none_or(|pending| pending.has(record.sequence_number));
            convert(&layout, records.iter().enumerate().filter(|(_, record)| is_pending(record)))
        });
        let (converted, mut refused) = self.session.during(converting).await?;
        let loader = Loader { session: &self.session, statements: Statements::new(&self.layout, origin) };
        refused.extend(loader.load(&converted).await?);
        Ok(refused)
    }
}

fn hold_for(faults: Vec<String>) -> Result<(), Error> {
    faults.into_iter().next().map_or(Ok(()), |first| Err(Error::failed(first)))
}
