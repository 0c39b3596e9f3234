//! Reads both sides again and compares them, and finishes an import.
//!
//! A comparison takes as long as the copy did, so its position is saved. The final one, for which producers are stopped,
//! then covers only the newest records.
//!
//! Holds: an import is finished only if every copied record was compared or has expired on one side, and the source had no
//! further record [`QUIET`] after the last one was copied. No copy appends a record afterwards.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use thalweg_types::ShardId;
use tokio::time::Instant;

use crate::copy::{CopyEnd, CopyUntil};
use crate::reader::SourceReader;
use crate::rules::comparison::{Compared, Consumed, Copied};
use crate::rules::layout::Shards;
use crate::rules::lineage::{ShardState, States};
use crate::rules::position::is_expiring;
use crate::rules::record::{SourceRecord, Stamp};
use crate::target::{index_after, index_of, next_records};
use crate::{Import, ImportError};

/// For how long the source must receive no record before an import is finished.
const QUIET: Duration = Duration::from_secs(5);

impl Import {
    /// Whether producers may write to the target.
    pub async fn is_finished(&self) -> Result<bool, ImportError> {
        self.state.is_finished().await
    }

    /// Compares the records that have been copied since the last comparison. After the import is finished, it also fails if
    /// the source has received more records.
    pub async fn compare(&self) -> Result<(), ImportError> {
        self.parts.progress.begin("comparing");
        let is_finished = self.state.is_finished().await?;
        let (source, states) = match is_finished {
            true => (self.parts.source.list().await?.shards, self.state.shards(&self.header).await?),
            false => self.intact().await?,
        };
        let examined = |state: &ShardState| state.compared.last.as_ref().map_or(0, |last| last.ordinal);
        self.parts.progress.expect(states.values().map(|it| it.records().saturating_sub(examined(it))).sum());
        let comparisons =
            states.values().map(|state| self.compare_shard(state, source.contains_key(&state.pair.source)));
        futures::future::try_join_all(comparisons).await?;
        if is_finished && let Some(shard) = self.first_with_more(&source, &states).await? {
            return Err(ImportError::conflict(
                format!("the source's {shard} has received records since the import was finished"),
                format!(
                    "move the producer that still writes to the source. Its records are not in `{}`: let the \
                     applications read them from the source, or import the source into another stream",
                    self.parts.stream
                ),
            ));
        }
        Ok(())
    }

    /// Copies and compares the remaining records, and ends all copies. The source's producers must have stopped.
    pub async fn finish(self: &Arc<Self>) -> Result<(), ImportError> {
        if self.state.is_finished().await? || self.copy(CopyUntil::CaughtUp).await? == CopyEnd::Finished {
            return self.compare().await;
        }
        let copied = Instant::now();
        let before = self.state.shards(&self.header).await?;
        self.compare().await?;
        self.warn_of_dropped(&before).await?;
        self.parts.progress.begin("checking that the source receives no more records");
        tokio::time::sleep_until(copied + QUIET).await;
        // A running copy may have moved the saved positions, so the source is checked against the earlier ones.
        // That check finds the records of every append that was announced before it. A later announcement repeats it.
        loop {
            let appends = self.state.appends().await?;
            let (source, _) = self.intact().await?;
            if let Some(shard) = self.first_with_more(&source, &before).await? {
                return Err(ImportError::conflict(
                    format!("the source's {shard} is still receiving records, so the import is not finished"),
                    "stop all producers of the source, let them flush their buffers, and repeat the command",
                ));
            }
            if self.state.finish(appends).await? {
                return Ok(());
            }
        }
    }

    /// Warns if the target has lost copied records, which a comparison tolerates.
    async fn warn_of_dropped(&self, states: &States) -> Result<(), ImportError> {
        let target = self.target();
        let counts = futures::stream::iter(states.values()).map(|state| target.dropped(state));
        let counts: Vec<u64> = counts.buffer_unordered(self.parts.options.parallel).try_collect().await?;
        if let dropped @ 1.. = counts.iter().sum::<u64>() {
            self.parts.progress.warn(&format!(
                "`{}` no longer contains {dropped} of the {} copied records, because they were trimmed or have \
                 expired. If you need them, import into another stream before you move the producers",
                self.parts.stream,
                states.values().map(ShardState::records).sum::<u64>()
            ));
        }
        Ok(())
    }

    /// Both sides, after a check for foreign reshards and foreign writes.
    async fn intact(&self) -> Result<(Shards, States), ImportError> {
        let survey = self.survey().await?;
        let checks = futures::stream::iter(survey.states.values()).map(|state| self.check_rest(state));
        checks.buffer_unordered(self.parts.options.parallel).try_collect::<()>().await?;
        Ok((survey.source.shards, survey.states))
    }

    /// A source shard with a record after its position.
    pub(crate) async fn first_with_more(
        &self,
        source: &Shards,
        states: &States,
    ) -> Result<Option<ShardId>, ImportError> {
        let unfinished = source.keys().filter(|shard| !states.get(shard).is_some_and(|state| state.is_done));
        let reads = unfinished.map(|shard| async move {
            let last = states.get(shard).and_then(|state| state.position.last.as_ref());
            let next = SourceReader::new(self, *shard, last.map(|last| last.source.clone())).first().await?;
            Ok::<_, ImportError>(next.map(|_| *shard))
        });
        Ok(futures::future::try_join_all(reads).await?.into_iter().flatten().next())
    }

    async fn compare_shard(&self, state: &ShardState, is_listed: bool) -> Result<(), ImportError> {
        let ShardState { pair, position, compared, .. } = state;
        let is_new = |last: &&Stamp| compared.last.as_ref().is_none_or(|compared| compared.ordinal < last.ordinal);
        let Some(until) = position.last.as_ref().filter(is_new).filter(|_| is_listed) else { return Ok(()) };
        let mut comparison =
            ShardComparison { import: self, state, until, compared: compared.clone(), has_matched: false };
        let mut reader = SourceReader::new(self, pair.source, compared.last.as_ref().map(|last| last.source.clone()));
        loop {
            let mut page = reader.next().await?;
            let is_last =
                page.is_end || page.records.last().map_or(page.has_caught_up, |last| last.number >= until.source);
            page.records.retain(|record| record.fits() && record.number <= until.source);
            self.parts.progress.count(page.records.len(), page.records.iter().map(SourceRecord::counted_bytes).sum());
            comparison.page(&page.records, is_last).await?;
            drop(page);
            self.state.save_compared(&self.header, pair.source, &comparison.compared).await?;
            if is_last {
                return Ok(());
            }
        }
    }
}

struct ShardComparison<'i> {
    import: &'i Import,
    state: &'i ShardState,
    /// The last record to compare.
    until: &'i Stamp,
    compared: Compared,
    /// Whether the source has had a record of this run, and so also has all later ones.
    has_matched: bool,
}

impl ShardComparison<'_> {
    /// Compares one page of the source. The target is read anew for each page, so that waiting shards hold no memory.
    async fn page(&mut self, mut source: &[SourceRecord], is_last: bool) -> Result<(), ImportError> {
        let Import { parts, .. } = self.import;
        let pair = &self.state.pair;
        let differs =
            |cause: String| ImportError::diverged(&parts.stream, format!("in the source's {}, {cause}", pair.source));
        let target = self.import.target();
        let examined = self.compared.last.as_ref().map(|last| last.target);
        let mut reader = target.read(pair.target, examined.map_or(0, index_of)..index_after(Some(self.until)));
        let mut copies = VecDeque::new();
        while is_last || !source.is_empty() {
            let Some(copy) = copies.front() else {
                let Some(records) = next_records(&mut reader).await? else { break };
                for record in records.into_iter().filter(|record| Some(record.sequence_number) > examined) {
                    let stamp = target.stamp(&record)?;
                    let Stamp { source: number, arrived, .. } = stamp.clone();
                    let record =
                        SourceRecord { number, arrived, partition_key: record.partition_key, data: record.data };
                    copies.push_back(Copied { stamp, record });
                }
                continue;
            };
            let may_lack =
                !self.has_matched || is_expiring(copy.stamp.arrived, parts.clock.now(), parts.source.retention_hours());
            let consumed = self.compared.step(source.first(), copy, may_lack).map_err(differs)?;
            self.has_matched |= consumed == Consumed::Both;
            if consumed != Consumed::Target {
                source = &source[1..];
            }
            if consumed != Consumed::Source {
                copies.pop_front();
            }
        }
        Ok(())
    }
}
