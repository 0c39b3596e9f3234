//! Pages through one source shard, within the rate and the memory of the import.
//!
//! Holds: each record is returned once and in order, through throttling and expired iterators. Every new iterator begins
//! at the last returned record, whose presence proves that no later record has expired.

use std::time::Duration;

use thalweg_types::ShardId;
use tokio::sync::SemaphorePermit;
use tokio::time::Instant;

use crate::retries::{OUTAGE_MAX, Retries};
use crate::rules::pace::Pace;
use crate::rules::record::{SourceNumber, SourceRecord};
use crate::{Import, ImportError};

/// Whether a page directly follows the records before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Continuity {
    Proven,
    /// A new iterator has returned only empty pages so far, which is normal on AWS.
    Pending,
    /// The source does not have the previous record, or there is none.
    Unproven,
}

pub(crate) struct Page<'i> {
    pub(crate) records: Vec<SourceRecord>,
    pub(crate) continuity: Continuity,
    pub(crate) behind: Duration,
    /// Whether the shard is closed, and this is its last page.
    pub(crate) is_end: bool,
    /// Whether all records have been returned that the shard had when the reader was created.
    pub(crate) has_caught_up: bool,
    /// Released when the page is dropped.
    _memory: SemaphorePermit<'i>,
}

pub(crate) struct SourceReader<'i> {
    import: &'i Import,
    shard: ShardId,
    last: Option<SourceNumber>,
    iterator: Option<String>,
    /// Whether the iterator has yet to show if `last` exists.
    is_new: bool,
    has_read: bool,
    pace: Pace,
    began: Instant,
}

impl<'i> SourceReader<'i> {
    /// Reads the records after `last`, or else all records.
    pub(crate) fn new(import: &'i Import, shard: ShardId, last: Option<SourceNumber>) -> SourceReader<'i> {
        let pace = Pace::new(import.parts.options.shard_rate);
        SourceReader { import, shard, last, iterator: None, is_new: true, has_read: false, pace, began: Instant::now() }
    }

    /// Continues after this record with a new iterator.
    pub(crate) fn seek(&mut self, last: Option<SourceNumber>) {
        self.last = last;
        self.iterator = None;
    }

    pub(crate) async fn next(&mut self) -> Result<Page<'i>, ImportError> {
        let mut retries = Retries::new(&self.import.parts.progress, OUTAGE_MAX);
        loop {
            tokio::time::sleep_until(self.began + self.pace.due()).await;
            match self.attempt().await {
                Err(error @ ImportError::SourceUnavailable(_)) => retries.pause(error).await?,
                Err(error) if error.is_exception("ExpiredIteratorException") => {
                    self.iterator = None;
                    retries.pause(error).await?;
                }
                outcome => return outcome,
            }
        }
    }

    /// The next record that a copy can store, unless the shard currently ends before it.
    pub(crate) async fn first(mut self) -> Result<Option<SourceRecord>, ImportError> {
        loop {
            let page = self.next().await?;
            let first = page.records.into_iter().find(SourceRecord::fits);
            if first.is_some() || page.is_end || page.has_caught_up {
                return Ok(first);
            }
        }
    }

    async fn attempt(&mut self) -> Result<Page<'i>, ImportError> {
        let source = &self.import.parts.source;
        let memory = self.import.pages.acquire().await.expect("the semaphore is never closed");
        let iterator = match &self.iterator {
            Some(iterator) => iterator,
            None => {
                let iterator = source.iterator(self.shard, self.last.as_ref()).await?;
                // Without a sequence number, the name alone may have led to a recreated stream.
                if self.has_read && self.last.is_none() {
                    self.import.check_source().await?;
                }
                self.is_new = true;
                self.iterator.insert(iterator)
            }
        };
        let asked = self.began.elapsed();
        let limit = self.pace.limit(asked).max(1 + usize::from(self.is_new));
        let ending = source.ending(self.shard);
        let fetched = source.records(iterator, limit).await?;
        let mut records = fetched.records;
        let behind = Duration::from_millis(fetched.millis_behind_latest);
        // Some emulators always report no lag, and AWS may report a small one on an idle shard.
        let is_short = records.len() < limit;
        let has_caught_up = is_short && behind <= asked;
        let mut is_end = fetched.next_shard_iterator.is_none();
        // moto returns an iterator even at the end of a closed shard.
        if let Some(ending) = ending.filter(|_| !is_end && has_caught_up && records.is_empty()) {
            is_end = ending.ends_at(self.last.as_ref());
            if !is_end {
                let text =
                    format!("the source lists {} as closed, but GetRecords has not reported its end", self.shard);
                self.import.parts.progress.note_trouble(&text);
            }
        }
        let bytes = records.iter().map(SourceRecord::counted_bytes).sum();
        self.pace.charge(asked, records.len(), bytes, is_short && behind.is_zero());
        let continuity = match &self.last {
            _ if !self.is_new => Continuity::Proven,
            Some(last) if records.first().is_some_and(|first| first.number <= *last) => Continuity::Proven,
            Some(_) if records.is_empty() && !has_caught_up && !is_end => Continuity::Pending,
            _ => Continuity::Unproven,
        };
        records.retain(|record| Some(&record.number) > self.last.as_ref());
        self.last = records.last().map(|last| last.number.clone()).or(self.last.take());
        self.iterator = fetched.next_shard_iterator;
        self.is_new = continuity == Continuity::Pending;
        self.has_read = true;
        Ok(Page { records, continuity, behind, is_end, has_caught_up, _memory: memory })
    }
}
