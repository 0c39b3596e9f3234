//! Brings the records of the error output into a table once, also after a seek and after a restore of the table.
//!
//! A retry takes records out of the error output, and a restore may then take them out of the table. So a copy is kept under
//! the number of the table's receipt, and [returns](Table::put_back) to the error output if the table has lost that receipt.
//!
//! Holds: the copy is durable before the error output loses the records.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_formats::FailedRecord;
use thalweg_sink::positions::Offset;
use thalweg_sink::{Refusal, Retried, Retry, WriterState, compute};
use thalweg_types::{SequenceNumber, ShardId, UnixMillis};

use super::{Attempt, Rows, Table};
use crate::compacted::complete_loads;
use crate::contents::Contents;
use crate::error::TargetError;
use crate::error_object::{failed_records, number_of, record};
use crate::failed::{Cause, Failed};
use crate::naming::Naming;
use crate::record_id::hash_of_ids;
use crate::storage::{Existing, Object};

/// Copies of one delivery.
const COPIES_MAX: u64 = 1_000;
const LOST: &str = "a retry wrote the record, but it is now missing from the table";

/// How far the delivery and its table are when a retry begins.
pub(crate) struct Standing {
    pub(crate) table: WriterState,
    pub(crate) pass: u64,
    pub(crate) first_counted_pass: u64,
    /// Whether records still wait that arrived before the pass began.
    pub(crate) is_replaying: bool,
    /// When the shards of the stream were created. The table knows neither expired ones nor those of a former stream.
    pub(crate) shards: BTreeMap<ShardId, UnixMillis>,
    /// Records that arrived by this time may have expired or been trimmed.
    pub(crate) expired_until: UnixMillis,
    /// When the stream was created, if it is a compacted topic that keeps the last record of each key forever.
    pub(crate) compacted_since: Option<UnixMillis>,
    /// Whether the present pass has skipped what the table had.
    pub(crate) only_missing: bool,
}

/// What a retry does with a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Write,
    /// A later pass has taken the record, or has put it into the error output again.
    Superseded,
    /// The delivery may yet bring the record to the table by itself.
    Wait,
}

impl Standing {
    /// `None` unless the record is from a shard that the stream still has.
    fn number_in_stream(&self, failed: &FailedRecord) -> Option<SequenceNumber> {
        number_of(failed)
            .filter(|number| self.shards.get(&number.shard()).map(|at| at.secs()) == Some(number.created_secs()))
    }

    /// Whether the error output may have another entry for this record that the coverage does not supersede.
    pub(crate) fn may_have_twin(&self, failed: &FailedRecord) -> bool {
        failed.pass != Some(self.pass) || self.number_in_stream(failed).is_none()
    }

    /// Whether a later pass has loaded the state of the record's key. If the key was deleted, no trace of that may be left.
    fn is_reloaded(&self, failed: &FailedRecord) -> bool {
        let (Some(since), Some(number), Some(pass)) = (self.compacted_since, number_of(failed), failed.pass) else {
            return false;
        };
        if self.number_in_stream(failed).is_some() {
            let mut loads = self.table.coverage.get(&number.shard()).into_iter().flat_map(complete_loads);
            return loads.any(|(loaded_in, start)| loaded_in > pass && Offset::from(number) < start);
        }
        // Any shard may have absorbed the record's shard, so the present pass must have read them all.
        let is_absorbed = !self.shards.contains_key(&number.shard()) && number.created_secs() >= since.secs();
        let has_loaded =
            self.table.coverage.values().flat_map(complete_loads).any(|(loaded_in, _)| loaded_in == self.pass);
        let has_read_all = pass < self.pass && has_loaded && !self.only_missing && !self.is_replaying;
        is_absorbed && (has_read_all || self.has_loaded_descendants(number.shard(), pass))
    }

    /// Whether passes after `pass` have loaded every shard that can descend from this one. There is no such shard if a
    /// restore has undone its creation.
    fn has_loaded_descendants(&self, ancestor: ShardId, pass: u64) -> bool {
        let is_loaded = |shard| {
            self.table.coverage.get(shard).into_iter().flat_map(complete_loads).any(|(loaded_in, _)| loaded_in > pass)
        };
        let mut newer = self.shards.keys().filter(|shard| **shard > ancestor).peekable();
        newer.peek().is_some() && newer.all(is_loaded)
    }

    pub(crate) fn fate(&self, failed: &FailedRecord) -> Fate {
        if self.is_reloaded(failed) {
            return Fate::Superseded;
        }
        let Some((number, pass)) = self.number_in_stream(failed).zip(failed.pass) else { return Fate::Write };
        let committed = self.table.coverage.get(&number.shard()).and_then(|ranges| ranges.pass_of(number.into()));
        if committed > Some(pass) {
            Fate::Superseded
        } else if (pass == self.pass && committed < Some(pass)) || (pass < self.pass && self.is_replaying) {
            Fate::Wait
        } else {
            Fate::Write
        }
    }
}

impl Table<'_> {
    pub(crate) async fn state(&self) -> Result<WriterState, TargetError> {
        self.silence.watch(self.sink.state(&self.attempt.writer)).await.map_err(|error| self.with_remedy(error))
    }

    /// The state of the table. Fails if it has lost some of so many receipts.
    pub(crate) async fn state_with(&self, receipts: u64) -> Result<WriterState, TargetError> {
        let state = self.state().await?;
        if state.receipts < receipts {
            return Err(TargetError::Service(format!(
                "the table is missing rows that `retry` wrote, for example after a database restore: return their records \
                 to the error output with `thalweg deliver seek {} --to oldest --only-missing`",
                self.attempt.delivery
            )));
        }
        Ok(state)
    }

    /// Writes the contents of an error object. Returns the records that are refused again, and the number of outdated ones.
    pub(crate) async fn retry(
        &self,
        id: u64,
        pass: Option<u64>,
        contents: Contents,
    ) -> Result<(Vec<Failed>, u64), TargetError> {
        let loan = contents.loan();
        let rows = Rows::of(contents);
        let Attempt { writer, now, random, .. } = self.attempt.clone();
        let retry = Retry { writer, id, records: rows.records.clone(), now, random: random ^ id };
        let Retried { receipt, refused, outdated } =
            loan.during(self.sink.retry(&retry)).await?.map_err(|error| self.with_remedy(error))?;
        let (taken, failed) = compute(move || {
            let indexes: BTreeSet<usize> = refused.iter().map(|refusal| refusal.index).collect();
            let taken = (0..rows.records.len()).filter(|index| !indexes.contains(index));
            let taken = rows.refused(taken.map(|index| Refusal { index, reason: LOST.to_owned() }).collect());
            let mut failed = rows.refused(refused);
            failed.extend(rows.failed);
            (taken.iter().map(|taken| taken.line(pass)).collect::<String>(), failed)
        })
        .await;
        if let Some((receipt, errors)) = receipt.zip(self.errors) {
            errors.put(Object::plain(self.copy_name(receipt), taken), Existing::Replace).await?;
            if receipt > COPIES_MAX {
                errors.delete(&self.copy_name(receipt - COPIES_MAX)).await?;
            }
        }
        Ok((failed, outdated))
    }

    /// Returns the records of a lost receipt to the error output, if their copy exists. A repeated call replaces its object.
    pub(crate) async fn put_back(&self, receipt: u64, naming: &Naming) -> Result<bool, TargetError> {
        let name = self.copy_name(receipt);
        let Some(errors) = self.errors else { return Ok(false) };
        let Some(lines) = errors.get(&name).await? else { return Ok(false) };
        let mut naming = naming.clone();
        let objects = compute(move || {
            let lines = failed_records(&name, &lines)?;
            let pass = lines.first().and_then(|first| first.pass);
            let records: Vec<_> = lines.into_iter().map(record).collect();
            naming.number = hash_of_ids(&records) ^ receipt;
            naming.time = records.first().map(|first| first.arrived).unwrap_or_default();
            let failed = records.into_iter().map(|record| Failed::new(record, Cause::Refused, LOST.to_owned()));
            Ok::<_, TargetError>(naming.errors(failed.collect(), pass))
        });
        for object in self.attempt.name_marker().into_iter().chain(objects.await?) {
            errors.put(object, Existing::Replace).await?;
        }
        Ok(true)
    }

    fn copy_name(&self, receipt: u64) -> String {
        format!("{}/{receipt}", self.retried_folder())
    }

    /// Where the error output's storage keeps what retries have written.
    pub(crate) fn retried_folder(&self) -> String {
        retried_folder(&self.attempt.writer)
    }
}

/// The folder of a writer in the error output's storage.
pub(crate) fn retried_folder(writer: &str) -> String {
    format!("_thalweg/retried/{writer}")
}
