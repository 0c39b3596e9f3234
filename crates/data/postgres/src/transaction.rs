//! The steps of one transaction, from the locked table to the commit.
//!
//! Holds: rows, positions, receipts and the [`KeyLog`] commit together.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use thalweg_formats::Unmapped;
use thalweg_sink::{Batch, ErrorOutput, Pending, Record, Refusal, Retried, Retry, Settings, compute};
use thalweg_types::UnixMillis;

use crate::address::Address;
use crate::error::Error;
use crate::key_log::KeyLog;
use crate::layout::Layout;
use crate::load::{Loaded, Loader};
use crate::positions::Positions;
use crate::retry::Screening;
use crate::rows::{Converted, convert};
use crate::session::{Pool, Session};
use crate::waits::Waits;
use crate::write::Writer;

const REFUSED_BEFORE: &str =
    "an interrupted retry refused the record: run `thalweg deliver retry` again to see the reason";

/// A transaction with a table that lacks nothing.
pub(crate) struct Transaction<'t> {
    pub(crate) pool: &'t Pool,
    pub(crate) address: &'t Address,
    pub(crate) settings: &'t Settings,
    pub(crate) session: Session,
    pub(crate) layout: Arc<Layout>,
}

/// What a transaction has committed of a batch.
#[derive(Default)]
pub(crate) struct Written {
    pub(crate) unmapped: Unmapped,
    /// `None` if the batch is complete.
    pub(crate) waiting: Option<Waiting>,
}

/// Some records wait for another table.
pub(crate) struct Waiting {
    /// The server's error for one of them.
    pub(crate) violation: String,
    pub(crate) has_progressed: bool,
}

impl Transaction<'_> {
    /// `waited` is the time since [`Batch::now`], if an earlier transaction has left records waiting.
    pub(crate) async fn write(
        self,
        batch: &Batch,
        errors: &dyn ErrorOutput,
        waited: Option<Duration>,
    ) -> Result<Written, Error> {
        let now = UnixMillis(batch.now.0 + waited.unwrap_or_default().as_millis() as u64);
        let positions = self.positions(&batch.writer);
        positions.lock(batch.spans.keys().map(ToString::to_string).collect()).await?;
        let stored = positions.read(now).await?;
        let mut pending = batch.pending(&stored.positions)?;
        let Some(first_shard) = pending.shards.keys().next().copied() else {
            return self.pool.roll_back(self.session).await.map(|()| Written::default());
        };
        let (converted, mut refused) = self.convert(batch.records.clone(), Some(pending.clone())).await?;
        let waits = Waits::new(&positions, self.settings.foreign_key_wait_ms, batch.pass, now);
        // After a wait, the first record is likely to fail again.
        let first_size = if waited.is_some() { 1 } else { converted.len() };
        let progressed = || errors.progressed();
        let loaded = Loader::new(self.writer(&progressed), Some(waits)).load(&converted, first_size).await?;
        if !loaded.stops.is_empty() {
            pending = batch.pending_before(&stored.positions, &loaded.stops)?;
            refused.retain(|refusal| !loaded.is_waiting(batch.records[refusal.index].sequence_number));
        }
        let accepted = accepted(&converted, &loaded);
        let has_progressed = !pending.shards.is_empty();
        if has_progressed {
            self.log(&positions, &format!("{}/{first_shard}", batch.writer), &accepted).await?;
            let unlogged_until = pending.shards.keys().filter_map(|shard| stored.unlogged.get(shard)).max();
            if let Some(until) = unlogged_until.filter(|_| self.layout.may_delete) {
                KeyLog::of_deletes(&positions, &self.layout).add_gap(*until).await?;
            }
            refused.extend(loaded.refused);
            self.session.during(errors.keep(&pending, refused)).await??;
            positions.advance(batch, &pending, &stored).await?;
        }
        self.pool.commit(self.session).await?;
        let mut unmapped = Unmapped::default();
        accepted.iter().for_each(|record| unmapped.add_record(record.unmapped()));
        Ok(Written { unmapped, waiting: loaded.violation.map(|violation| Waiting { violation, has_progressed }) })
    }

    pub(crate) async fn retry(self, retry: &Retry) -> Result<Retried, Error> {
        let positions = self.positions(&retry.writer);
        let has_key = !self.layout.key.is_empty();
        if has_key {
            // No delivery may change a row between the screening and the write. A missing row cannot be locked.
            self.session.run(&format!("LOCK TABLE {} IN EXCLUSIVE MODE", positions.table)).await?;
        }
        let part = format!("retry-{:016x}", retry.id);
        // The first row lets one retry at a time number its receipt.
        positions.lock(vec!["retry".to_owned(), part.clone()]).await?;
        if let Some((number, refused)) = positions.receipt(&part).await? {
            self.pool.roll_back(self.session).await?;
            let refusal = |index| Refusal { index: index as usize, reason: REFUSED_BEFORE.to_owned() };
            return Ok(Retried {
                receipt: Some(number),
                refused: refused.into_iter().map(refusal).collect(),
                outdated: 0,
            });
        }
        let (mut converted, mut refused) = self.convert(retry.records.clone(), None).await?;
        if has_key {
            let unlogged = positions.read(retry.now).await?.unlogged;
            let unlogged_until = unlogged.into_values().max().filter(|_| self.layout.may_delete);
            let screening = Screening { positions: &positions, layout: &self.layout, unlogged_until };
            refused.extend(screening.screen(&mut converted).await?);
        }
        let loaded = Loader::new(self.writer(&|| ()), None).load(&converted, converted.len()).await?;
        self.log(&positions, "retry", &accepted(&converted, &loaded)).await?;
        refused.extend(loaded.refused);
        if refused.len() == retry.records.len() {
            self.pool.roll_back(self.session).await?;
            return Ok(Retried { receipt: None, refused, outdated: 0 });
        }
        let number = positions.receipts().await? + 1;
        positions.keep_receipt(&part, number, refused.iter().map(|refusal| refusal.index as i64).collect()).await?;
        self.pool.commit(self.session).await?;
        let outdated = converted.iter().filter(|record| record.rows().next().is_none()).count() as u64;
        Ok(Retried { receipt: Some(number), refused, outdated })
    }

    pub(crate) async fn attach(self, writer: &str) -> Result<(), Error> {
        self.positions(writer).attach().await?;
        self.pool.commit(self.session).await
    }

    fn writer<'w>(&'w self, progressed: &'w (dyn Fn() + Sync)) -> Writer<'w> {
        Writer { session: &self.session, layout: &self.layout, progressed, verifies: false }
    }

    fn positions<'p>(&'p self, writer: &'p str) -> Positions<'p> {
        Positions::new(&self.session, self.address, Some(self.layout.oid), writer)
    }

    /// Converts the `pending` records of a batch, or all records of a retry.
    async fn convert(
        &self,
        records: Arc<[Record]>,
        pending: Option<Pending>,
    ) -> Result<(Vec<Converted>, Vec<Refusal>), Error> {
        let layout = self.layout.clone();
        let converting = compute(move || {
            let is_pending =
                |record: &Record| pending.as_ref().is_none_or(|pending| pending.has(record.sequence_number));
            convert(&layout, records.iter().enumerate().filter(|(_, record)| is_pending(record)))
        });
        self.session.during(converting).await
    }

    async fn log(&self, positions: &Positions<'_>, owner: &str, accepted: &[&Converted]) -> Result<(), Error> {
        // Only change events update some columns of a row, and they delete rows too.
        if self.layout.may_delete {
            KeyLog::of_deletes(positions, &self.layout).append(owner, accepted).await?;
            KeyLog::of_updates(positions, &self.layout).append(owner, accepted).await?;
        }
        Ok(())
    }
}

fn accepted<'c>(converted: &'c [Converted], loaded: &Loaded) -> Vec<&'c Converted> {
    let refused: BTreeSet<usize> = loaded.refused.iter().map(|refusal| refusal.index).collect();
    converted
        .iter()
        .filter(|record| !refused.contains(&record.index) && !loaded.is_waiting(record.sequence_number))
        .collect()
}
