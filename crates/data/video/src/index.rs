//! The index of producer times, which need not rise from fragment to fragment.
//!
//! The index is a tree of [`Span`]s, stored as records of the stream itself. Each index record covers all indexed
//! fragments: the newest with short spans, and older ones with spans that refer to an earlier index record for details.
//!
//! Holds: no fragment lies between two consecutive spans. An index record follows the fragments that it describes, so it
//! outlives them.

use std::time::Duration;

use thalweg_client::Position;
use thalweg_types::{SequenceNumber, ShardId};

use crate::record::{Entry, Fragment, Span};
use crate::{Reader, Selection, VideoError};

/// An upload requests an update after this many log entries, which are at most 50 fragments.
pub(crate) const UPDATE_ENTRIES: u64 = 150;
/// An update with fewer new fragments is not stored.
const NEW_FRAGMENTS_MIN: usize = 8;
/// How many of the newest log entries are searched first for an index record, and how that number then grows.
const SEARCHED_ENTRIES: u64 = 192;
const SEARCH_GROWTH: u64 = 4;
/// If this many fragments in a row have no index record, a new index starts with them.
const UNINDEXED_FRAGMENTS_MAX: usize = 128;
/// Bounds a search that follows a fast upload, and thereby the size of an index record.
const SEARCHED_FRAGMENTS_MAX: usize = 2_048;
/// This many spans of one level are replaced by one span of the next level.
const FAN_OUT: usize = 8;
/// A larger jump of the producer time starts a new span, so that one outlier does not widen a span of many fragments.
const JUMP_MS_MAX: u64 = 120_000;

/// The newest index record, and the fragments that it lacks.
#[derive(Default)]
pub(crate) struct Index {
    stored: Option<(SequenceNumber, Vec<Span>)>,
    newer: Vec<Fragment>,
}

impl Index {
    /// The first and the last fragment that it covers.
    pub(crate) fn bounds(&self) -> Option<(SequenceNumber, SequenceNumber)> {
        Some((self.spans().next()?.first, self.spans().next_back()?.last))
    }

    fn spans(&self) -> impl DoubleEndedIterator<Item = Span> {
        self.stored.iter().flat_map(|(_, spans)| spans).copied().chain(self.newer_spans())
    }

    fn newer_spans(&self) -> impl DoubleEndedIterator<Item = Span> {
        let runs = self.newer.chunk_by(|one, next| one.producer_time.0.abs_diff(next.producer_time.0) <= JUMP_MS_MAX);
        runs.filter_map(|run| run.iter().map(Span::of).reduce(Span::followed_by))
    }

    /// The next index record, if one is due.
    pub(crate) fn update(&self) -> Option<Entry> {
        let mut spans = Vec::new();
        if let Some((number, stored)) = &self.stored {
            for peers in stored.chunk_by(|one, next| one.level == next.level) {
                match peers.iter().copied().reduce(Span::followed_by).filter(|_| peers.len() >= FAN_OUT) {
                    Some(all) => spans.push(Span { level: all.level.saturating_add(1), details: Some(*number), ..all }),
                    None => spans.extend(peers),
                }
            }
        }
        spans.extend(self.newer_spans());
        (self.newer.len() >= NEW_FRAGMENTS_MIN).then_some(Entry::Index(spans))
    }

    /// The first span without further details that may contain a selected fragment after `after`.
    pub(crate) async fn next_span(
        &self,
        reader: &Reader,
        selection: Selection,
        after: SequenceNumber,
    ) -> Result<Option<Span>, VideoError> {
        let mut pending = Vec::from_iter(self.spans().rev());
        while let Some(span) = pending.pop() {
            if span.last <= after || span.until < selection.from || selection.until.is_some_and(|end| end < span.from) {
                continue;
            }
            let Some(details) = span.details else { return Ok(Some(span)) };
            // A restore may have skipped the record as damaged.
            let Some(Entry::Index(parts)) = reader.entry(details).await? else { return Ok(Some(span)) };
            pending.extend(parts.into_iter().rev().filter(|part| span.first <= part.first && part.last <= span.last));
        }
        Ok(None)
    }
}

impl Reader {
    /// Searches ever longer ends of the stream for an index record.
    pub(crate) async fn index(&self) -> Result<Index, VideoError> {
        let mut index = Index::default();
        for shard in self.log.shards().await?.into_iter().rev() {
            let end = self.end_index(shard).await?;
            let mut entries = SEARCHED_ENTRIES;
            loop {
                index = self.index_from(shard, end.saturating_sub(entries)).await?;
                if index.stored.is_some() || index.newer.len() >= UNINDEXED_FRAGMENTS_MAX {
                    return Ok(index);
                }
                if entries >= end {
                    break;
                }
                entries *= SEARCH_GROWTH;
            }
        }
        Ok(index)
    }

    /// An index record is used only if the scan has seen its last fragment, and therefore all later ones.
    async fn index_from(&self, shard: ShardId, start: u64) -> Result<Index, VideoError> {
        let mut cursor = self.at(shard, Position::Index(start));
        let mut index = Index::default();
        for _ in 0..SEARCHED_FRAGMENTS_MAX {
            let next = cursor.next_stored(Duration::ZERO).await?;
            if let Some((number, spans)) = cursor.index_record.take()
                && let Some(span) = spans.last()
                && let Some(last) = index.newer.iter().position(|fragment| fragment.number == span.last)
            {
                index.newer.drain(..=last);
                index.stored = Some((number, spans));
            }
            let Some(fragment) = next else { break };
            index.newer.push(fragment);
        }
        Ok(index)
    }
}
