//! Pages through one shard, and decides what an empty page means.
//!
//! Holds: the reader returns each retained record of its plan once and in order, whichever replicas answer. It never
//! takes the end of a lagging replica for the end of the plan, and it waits for such a replica only for a limited time.

use std::time::Duration;

use thalweg_proto::errors::{Reason, WireError};
use thalweg_types::ShardId;
use tokio::time::Instant;

use super::page::{Fetch, Page, PageSource, Until};
use crate::shard::read::{Position, ReadError};

/// The pause before a lagging source is queried again grows with the lag, between these limits.
const LAG_PAUSE_MIN: Duration = Duration::from_millis(20);
const LAG_PAUSE_MAX: Duration = Duration::from_millis(200);

/// Which records of a shard to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadPlan {
    /// Where reading begins. Expired records are skipped.
    pub from: Position,
    /// Where reading ends.
    pub until: Until,
    /// What happens if the source does not have the next records yet.
    pub on_lag: OnLag,
}

impl ReadPlan {
    /// The records with these log indexes.
    pub fn indexes(indexes: std::ops::Range<u64>, on_lag: OnLag) -> ReadPlan {
        ReadPlan { from: Position::Index(indexes.start), until: Until::Index(indexes.end), on_lag }
    }
}

/// How a reader treats a source that does not have the next records yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnLag {
    /// Retries, and fails with [`Reason::Unavailable`] after this long without progress.
    Wait(Duration),
    /// Returns [`Step::Lagging`].
    Report,
}

/// The result of [`ShardReader::next`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step<P> {
    /// The next records. Only the last page of a plan can be empty.
    Page(P),
    /// The plan is complete.
    Reached,
    /// The shard is closed and has no more records. These are its children.
    Closed(Vec<ShardId>),
    /// Retention has removed the shard.
    Expired,
    /// With [`OnLag::Report`]: the source returned this empty page before the end of the plan. The next call tries again.
    Lagging(P),
}

impl<P> Step<P> {
    /// The page of [`Step::Page`], for callers that treat all other steps as the end.
    pub fn page(self) -> Option<P> {
        if let Step::Page(page) = self { Some(page) } else { None }
    }
}

#[derive(Debug)]
enum State {
    Reading,
    Reached,
    Closed(Vec<ShardId>),
}

/// Reads the records of a [`ReadPlan`]. Prefetching and memory reservations are left to the caller.
#[derive(Debug)]
pub struct ShardReader<S> {
    source: S,
    shard: ShardId,
    /// The part that is still to be read.
    plan: ReadPlan,
    state: State,
    is_backlog: bool,
    lagging_since: Option<Instant>,
}

impl<S: PageSource> ShardReader<S> {
    /// Sends no request yet.
    pub fn new(source: S, shard: ShardId, plan: ReadPlan) -> ShardReader<S> {
        let is_empty = matches!(plan.from, Position::Index(from) if from >= plan.until.index());
        let state = if is_empty { State::Reached } else { State::Reading };
        ShardReader { source, shard, plan, state, is_backlog: false, lagging_since: None }
    }

    /// Where another reader would continue, while the plan is incomplete.
    pub fn position(&self) -> Position {
        self.plan.from
    }

    /// Reads up to `max_bytes`, or one larger batch. After a cancelled or failed call, the next one continues without a gap.
    pub async fn next(&mut self, max_bytes: u32) -> Result<Step<S::Page>, S::Error> {
        match &self.state {
            State::Reading => {}
            State::Reached => return Ok(Step::Reached),
            State::Closed(children) => return Ok(Step::Closed(children.clone())),
        }
        let mut step = self.next_untruncated(max_bytes).await?;
        if let Step::Page(page) = &mut step
            && self.is_last(page)
        {
            page.truncate(self.plan.until);
            self.state = page.children().map_or(State::Reached, |children| State::Closed(children.to_vec()));
        }
        Ok(step)
    }

    /// Fetches until a page has records or completes the plan. That page may extend beyond the plan.
    pub(crate) async fn next_untruncated(&mut self, max_bytes: u32) -> Result<Step<S::Page>, S::Error> {
        loop {
            let position = self.plan.from;
            let fetch = Fetch { shard: self.shard, position, max_bytes, is_backlog: self.is_backlog };
            let Some(page) = self.source.fetch(fetch).await? else { return Ok(Step::Expired) };
            let is_result = page.first_index().is_some() || self.is_last(&page);
            if is_result || is_past(position, page.next_index()) {
                self.plan.from = Position::Index(page.next_index());
                self.lagging_since = None;
                self.is_backlog = is_result;
                if is_result {
                    return Ok(Step::Page(page));
                }
                continue;
            }
            match self.plan.on_lag {
                OnLag::Report => return Ok(Step::Lagging(page)),
                OnLag::Wait(timeout) => self.pause(timeout).await?,
            }
        }
    }

    fn is_last(&self, page: &S::Page) -> bool {
        let is_reached = match self.plan.until {
            Until::Newest => page.is_newest(),
            until => page.next_index() >= until.index(),
        };
        is_reached || page.children().is_some()
    }

    async fn pause(&mut self, timeout: Duration) -> Result<(), ReadError> {
        let waited = self.lagging_since.get_or_insert_with(Instant::now).elapsed();
        if waited >= timeout {
            let text = format!(
                "no reachable replica has all records: the newest records were still missing after {timeout:?}; check \
                 that a majority of the shard's replicas are running"
            );
            return Err(ReadError::Refused { shard: self.shard, error: WireError::new(Reason::Unavailable, text) });
        }
        tokio::time::sleep(waited.clamp(LAG_PAUSE_MIN, LAG_PAUSE_MAX).min(timeout - waited)).await;
        Ok(())
    }
}

/// Whether the `next_index` of an empty page can replace the position at which the page was requested.
fn is_past(position: Position, next_index: u64) -> bool {
    match position {
        Position::TrimHorizon | Position::Latest => true,
        Position::Index(index) => next_index > index,
        Position::At(number) | Position::After(number) => next_index > number.raft_index(),
        // The records that a lagging replica lacks may have arrived before this time.
        Position::AtTime(_) => false,
    }
}

#[cfg(test)]
mod reader_test;
