//! Copies one shard, with one batch in flight.
//!
//! Holds: after any outcome but a fresh success, the page is discarded and the position is read from the target again.
//! Every log entry of the target is either a batch of this task or is read, so no foreign record goes unnoticed.
//! A page is announced between reading and appending it, so that no record is appended after the import is finished.

use std::time::Duration;

use thalweg_types::limits::RECORD_BYTES_MAX;
use tokio::time::Instant;

use crate::reader::{Continuity, Page, SourceReader};
use crate::retries::{OUTAGE_MAX, Retries};
use crate::rules::lineage::{Pair, ShardState};
use crate::rules::position::{Position, Retention, is_expiring};
use crate::rules::record::{STAMP_BYTES_MAX, SourceRecord, Stamp, pack};
use crate::state::Flag;
use crate::target::{Target, index_after, index_of};
use crate::{Import, ImportError};

/// How often the target is checked while nothing is appended. A task that was suspended for longer checks before it
/// appends, because the shard may have forgotten the producer meanwhile.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How often the position of a quiet shard is saved.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) struct ShardCopy<'i> {
    import: &'i Import,
    target: Target<'i>,
    reader: SourceReader<'i>,
    pair: Pair,
    position: Position,
    is_done: bool,
    /// The target's log entries before this index have been examined.
    next_index: u64,
    /// `None` while the position is in doubt.
    checked: Option<Instant>,
    saved: Instant,
}

impl<'i> ShardCopy<'i> {
    pub(crate) fn new(import: &'i Import, state: ShardState) -> ShardCopy<'i> {
        let ShardState { pair, position, is_done, .. } = state;
        let reader = SourceReader::new(import, pair.source, None);
        let target = import.target();
        ShardCopy {
            import,
            target,
            reader,
            pair,
            position,
            is_done,
            next_index: 0,
            checked: None,
            saved: Instant::now(),
        }
    }

    /// Returns at the end of a closed shard. Unless it `follows`, it also returns when it has caught up.
    pub(crate) async fn run(mut self, follows: bool) -> Result<(), ImportError> {
        let progress = &self.import.parts.progress;
        let mut retries = Retries::new(progress, OUTAGE_MAX);
        progress.note_lag(self.pair.source, None);
        loop {
            let before = self.position.records();
            match self.step(follows).await {
                Ok(true) => break,
                Ok(false) => retries.reset(),
                Err(error) => {
                    // Losing every race against another copy is not an outage.
                    if self.position.records() > before {
                        retries.reset();
                    }
                    self.checked = None;
                    retries.pause_if_transient(error).await?;
                }
            }
        }
        progress.note_end(self.pair.source);
        Ok(())
    }

    /// Copies one page. Returns whether the task is complete.
    async fn step(&mut self, follows: bool) -> Result<bool, ImportError> {
        let Import { state, header, parts, pages, .. } = self.import;
        if self.checked.is_none() {
            let _memory = pages.acquire().await;
            self.check().await?;
            self.seek();
        }
        if self.is_done {
            return Ok(true);
        }
        let mut page = self.reader.next().await?;
        if self.checked.is_some_and(|checked| checked.elapsed() > CHECK_INTERVAL) && self.check().await? {
            self.seek();
            return Ok(false);
        }
        if !page.records.is_empty() && !state.announce_append().await? {
            return Err(ImportError::finished(&parts.stream));
        }
        let has_accepted_loss = self.check_loss(&mut page).await?;
        let has_records = !page.records.is_empty();
        self.append(&page.records).await?;
        let Page { continuity, behind, is_end, has_caught_up, .. } = page;
        drop(page);
        if continuity == Continuity::Pending {
            return Ok(false);
        }
        let now = parts.clock.now();
        if !has_records {
            self.position.read_until = self.position.read_until.max(now.minus_ms(behind.as_millis() as u64));
        }
        self.position.retention_hours = parts.source.retention_hours();
        let age = Duration::from_millis(now.0.saturating_sub(self.position.read_until.0));
        parts.progress.note_lag(self.pair.source, Some(if has_caught_up || !has_records { behind } else { age }));
        let is_complete = is_end || has_caught_up && !follows;
        if has_records || has_accepted_loss || is_complete || self.saved.elapsed() > SAVE_INTERVAL {
            state.save(header, self.pair.source, &self.position).await?;
            self.saved = Instant::now();
        }
        if is_end {
            state.mark(header, self.pair.source, Flag::Done).await?;
        }
        // An iterator would silently skip what expires in front of it.
        if has_records && is_expiring(self.position.read_until, now, self.position.retention_hours) {
            self.seek();
        }
        Ok(is_complete)
    }

    fn seek(&mut self) {
        self.reader.seek(self.position.last.as_ref().map(|last| last.source.clone()));
    }

    /// Examines the target's new log entries. Returns whether another attempt or copy has moved the position.
    async fn check(&mut self) -> Result<bool, ImportError> {
        let before = self.position.records();
        let end = self.target.end(self.pair.target).await?;
        if end != self.next_index || self.checked.is_none() {
            // The saved position covers records that have expired in the target.
            let saved = self.import.state.shard(&self.import.header, self.pair.source).await?;
            self.is_done = saved.is_done;
            if saved.position.records() > before {
                self.position = saved.position;
            }
            let last = self.position.last.clone();
            let from = self.next_index.max(index_after(last.as_ref()));
            let found = self.target.scan(self.pair.target, from..end, last).await?;
            if let Some(found) = found.filter(|found| found.ordinal > self.position.records()) {
                self.position.advance(found);
            }
            self.next_index = end.max(from);
        }
        self.checked = Some(Instant::now());
        Ok(self.position.records() != before)
    }

    /// Fails if records are missing before the page or cannot be stored, unless the user accepts that. Returns whether the
    /// position has to remember a newly accepted loss.
    async fn check_loss(&mut self, page: &mut Page<'_>) -> Result<bool, ImportError> {
        let Import { parts, header, .. } = self.import;
        let shard = self.pair.source;
        let retention =
            Retention { current_hours: parts.source.retention_hours(), first_hours: header.retention_hours };
        let mut has_accepted = false;
        if page.continuity == Continuity::Unproven && self.position.may_have_lost(parts.clock.now(), retention) {
            self.import.lose(shard, ImportError::expired(shard)).await?;
            self.position.is_in_gap = true;
            has_accepted = true;
        }
        let skipped = self.position.skipped.clone();
        for record in page.records.iter().filter(|record| !record.fits() && Some(&record.number) > skipped.as_ref()) {
            let cause = format!(
                "record {} of the source's {shard} has {} bytes, but at most {} fit beside the import's headers",
                record.number,
                record.counted_bytes(),
                RECORD_BYTES_MAX - STAMP_BYTES_MAX
            );
            let remedy = "save the record with `aws kinesis get-records`, and add --accept-loss to skip it".to_owned();
            self.import.lose(shard, ImportError::Loss { cause, remedy }).await?;
            self.position.skipped = Some(record.number.clone());
            has_accepted = true;
        }
        page.records.retain(SourceRecord::fits);
        Ok(has_accepted)
    }

    async fn append(&mut self, mut records: &[SourceRecord]) -> Result<(), ImportError> {
        let Pair { source, target: shard, range, .. } = self.pair;
        while !records.is_empty() {
            let copied = self.position.records();
            let batch = pack(records, copied, range).map_err(|error| {
                let cause = format!("the source's {source} has returned an invalid record: {error}");
                ImportError::conflict(cause, "check that the source implements the Kinesis API")
            })?;
            let Some(first) = self.target.append(shard, &batch, copied).await? else {
                return Err(ImportError::Busy(format!("another copy is also writing to {shard}")));
            };
            // A record that slipped in before the batch must be found before the position is saved beyond it.
            self.target.scan(shard, self.next_index..index_of(first), self.position.last.clone()).await?;
            let (stored, rest) = records.split_at(batch.record_count());
            let last = stored.last().expect("a batch has records");
            self.position.advance(Stamp {
                ordinal: copied + stored.len() as u64,
                source: last.number.clone(),
                arrived: last.arrived,
                target: first.later_in_batch(stored.len() as u32 - 1),
            });
            self.next_index = index_after(self.position.last.as_ref());
            self.checked = Some(Instant::now());
            self.import.parts.progress.count(stored.len(), stored.iter().map(SourceRecord::counted_bytes).sum());
            records = rest;
        }
        Ok(())
    }
}
