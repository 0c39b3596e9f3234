//! Opens the transactions of a delivery, and repeats them after deadlocks and while records wait for another table.
//!
//! Holds: the table is locked against `ALTER TABLE` and `DROP TABLE` before its columns are read.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use thalweg_egress::Outgoing;
use thalweg_formats::Unmapped;
use thalweg_sink::{
    Batch, ErrorOutput, Login, Record, Report, Retried, Retry, Settings, Sink, SinkError, Survey, WriterState, compute,
};
use thalweg_sql_filter::Filter;
use thalweg_types::{UnixMillis, visible};
use tokio::time::{Instant, sleep};

use crate::address::{Address, NAME_BYTES_MAX, is_name};
use crate::advice::{Advice, hazards};
use crate::error::Error;
use crate::layout::{Layout, commands, named};
use crate::positions::{self, Positions, Stored};
use crate::properties::Properties;
use crate::session::{Pool, Session};
use crate::table::Table;
use crate::transaction::{Transaction, Waiting};

/// Repetitions of a transaction after deadlocks, before the delivery hears of them.
const REPETITIONS_MAX: usize = 3;
/// The first half of the key of an advisory lock. The second is the table.
const LOCK_CLASS: i32 = i32::from_be_bytes(*b"thlw");
/// So much of a batch tells the types of missing columns.
const SAMPLE_BYTES_MAX: usize = 16 << 10;
/// How long one call waits for another table. The delivery then releases the batch's memory, and calls again.
const WAIT_PER_CALL: Duration = Duration::from_secs(10);
const WAIT_PAUSE_MIN: Duration = Duration::from_millis(50);
const WAIT_PAUSE_MAX: Duration = Duration::from_secs(1);

/// Checks the settings and the login, without I/O.
pub fn open(
    address: Address,
    login: Option<Login>,
    settings: Settings,
    outgoing: &Outgoing,
) -> Result<Arc<dyn Sink>, SinkError> {
    if let Some(name) = named(&settings).find(|name| !is_name(name)) {
        return Err(SinkError::Failed(format!(
            "`{}` is not a valid column name: use 1 to {NAME_BYTES_MAX} bytes",
            visible(name)
        )));
    }
    let rows = &settings.rows;
    if rows.key.iter().chain([&rows.newer]).collect::<BTreeSet<_>>().len() <= rows.key.len() {
        return Err(SinkError::Failed(
            "a column appears twice in --key and --newer: list each column only once".to_owned(),
        ));
    }
    let delete_where =
        Filter::optional(&rows.delete_where).map_err(|error| SinkError::Failed(format!("--delete-where: {error}")))?;
    let delete_where =
        delete_where.map(|filter| filter.with_time_unit(settings.time_unit).untyped(settings.has_untyped_deletes));
    let pool = Pool::new(&address, login, outgoing).map_err(SinkError::Failed)?;
    Ok(Arc::new(Postgres {
        address,
        settings,
        delete_where,
        pool,
        has_deadlocked: AtomicBool::new(false),
        unreported: Mutex::default(),
    }))
}

struct Postgres {
    address: Address,
    settings: Settings,
    delete_where: Option<Filter>,
    pool: Pool,
    /// Shards that share keys would deadlock again and again, so their transactions then run one at a time.
    has_deadlocked: AtomicBool,
    /// The unmapped fields of committed records. A call that commits part of its batch and then fails returns no report.
    unreported: Mutex<Unmapped>,
}

#[async_trait]
impl Sink for Postgres {
    async fn write(&self, batch: &Batch, errors: &dyn ErrorOutput) -> Result<Report, SinkError> {
        let mut report = Report::default();
        if batch.records.is_empty() {
            let (layout, stored) = self.inspect(batch).await?;
            report.warnings.extend(hazards::foreign_partition(&layout));
            if batch.pending(&stored.positions)?.shards.is_empty() {
                return Ok(report);
            }
        }
        self.write_waiting(batch, errors).await?;
        Ok(Report { unmapped: std::mem::take(&mut self.unreported.lock()), ..report })
    }

    async fn retry(&self, retry: &Retry) -> Result<Retried, SinkError> {
        Ok(self.repeating(|| async { self.begin(&retry.records).await?.retry(retry).await }).await?)
    }

    async fn survey(&self) -> Result<Survey, SinkError> {
        let session = self.pool.begin().await?;
        let table = Table::read(&session, &self.address).await?;
        let mut survey = Survey::default();
        if table.is_table && table.may_use == Some(true) {
            survey.has_rows = table.has_rows(&session, &self.address).await?;
            if table.may_keep_positions == Some(true) {
                survey.writers = Positions::new(&session, &self.address, table.oid, "").writers().await?;
            }
        }
        self.pool.roll_back(session).await?;
        Ok(survey)
    }

    async fn attach(&self, writer: &str) -> Result<(), SinkError> {
        Ok(self.begin(&[]).await?.attach(writer).await?)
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

    /// Reads the table's layout and positions. Writes nothing, and waits for no writer.
    async fn inspect(&self, batch: &Batch) -> Result<(Layout, Stored), Error> {
        let session = self.pool.begin().await?;
        let advice = self.advice(&[]);
        let table = Table::read(&session, &self.address).await?;
        hold_for(advice.table_faults(&table))?;
        let layout = self.layout(&session, &table).await?;
        hold_for(advice.column_faults(&layout))?;
        let stored = match table.may_keep_positions {
            Some(_) => Positions::new(&session, &self.address, table.oid, &batch.writer).read(batch.now).await?,
            None => Stored::default(),
        };
        self.pool.roll_back(session).await?;
        Ok((layout, stored))
    }

    /// Each transaction commits the records before those that wait, because the other table may be waiting for them.
    async fn write_waiting(&self, batch: &Batch, errors: &dyn ErrorOutput) -> Result<(), SinkError> {
        let began = Instant::now();
        let mut waited = None;
        let mut pause = WAIT_PAUSE_MIN;
        loop {
            let transaction = || async move { self.begin(&batch.records).await?.write(batch, errors, waited).await };
            let written = self.repeating(transaction).await?;
            self.unreported.lock().merge(&written.unmapped);
            let Some(Waiting { violation, has_progressed }) = written.waiting else { return Ok(()) };
            if began.elapsed() >= WAIT_PER_CALL {
                return Err(SinkError::Waiting(format!(
                    "a record is waiting for a change in a related table: {violation}"
                )));
            }
            pause = if has_progressed { WAIT_PAUSE_MIN } else { (pause * 2).min(WAIT_PAUSE_MAX) };
            sleep(pause).await;
            waited = Some(began.elapsed());
        }
    }

    async fn begin(&self, records: &[Record]) -> Result<Transaction<'_>, Error> {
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
        Ok(Transaction {
            pool: &self.pool,
            address: &self.address,
            settings: &self.settings,
            session,
            layout: Arc::new(layout),
        })
    }

    async fn layout(&self, session: &Session, table: &Table) -> Result<Layout, Error> {
        let columns = table.columns(session, &self.address).await?;
        let properties = Properties::read(session, table.oid, &commands(&self.settings)).await?;
        let oid = table.oid.unwrap_or_default();
        Ok(Layout::new(self.address.qualified(), oid, properties, columns, &self.settings, self.delete_where.clone()))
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

fn hold_for(faults: Vec<String>) -> Result<(), Error> {
    faults.into_iter().next().map_or(Ok(()), |first| Err(Error::failed(first)))
}
