//! Lists fragments without reading their video.
//!
//! At a `begin` with n parts, the cursor reads n + 1 entries further. If the `end` of the same fragment is exactly there, only
//! its parts lie between, and the cursor jumps. Otherwise it goes on entry by entry.
//!
//! Holds: it finds the same fragments as a full scan.

use std::time::Duration;

use thalweg_client::Position;
use thalweg_types::{SequenceNumber, ShardId};

use crate::index::Index;
use crate::log::Records;
use crate::record::{Entry, Fragment, Marks, PART_BYTES, Span};
use crate::seek::{MARGIN_FRAGMENTS, Selection, TimeSource};
use crate::{Reader, VideoError};

/// Small fragments and foreign records are read many at a time, which costs less than two reads for each.
const SMALL_FRAGMENT_BYTES: u32 = 8 * 1024;
const PAGE_BYTES: u32 = 64 * 1024;
/// With more, the store would load the next entry to learn its size.
pub(crate) const ONE_BATCH: u32 = 1;
/// How long a cursor that follows the stream waits for the end of a fragment, before it reads the parts.
const END_WAIT: Duration = Duration::from_millis(500);

/// The fragments of a stream in the order of their numbers. After an error or a cancelled call, begin a new one.
pub struct Cursor {
    pub(crate) reader: Reader,
    records: Records,
    page_bytes: u32,
    /// The last `begin` that it has read.
    begun: Option<(u128, SequenceNumber)>,
    marks: Option<Marks>,
    selection: Option<Selection>,
    /// Fragments in a row that were after the selection.
    later: u32,
    /// A later log index at which the selection may continue.
    second_start: Option<(ShardId, u64)>,
    /// Loaded when a selection by producer time first needs it.
    index: Option<Box<Index>>,
    /// The last fragment of the span that it is scanning.
    span_end: Option<SequenceNumber>,
    /// The last index record that it has passed.
    pub(crate) index_record: Option<(SequenceNumber, Vec<Span>)>,
}

impl Cursor {
    pub(crate) fn new(reader: Reader, records: Records) -> Cursor {
        Cursor {
            reader,
            records,
            page_bytes: ONE_BATCH,
            begun: None,
            marks: None,
            selection: None,
            later: 0,
            second_start: None,
            index: None,
            span_end: None,
            index_record: None,
        }
    }

    pub(crate) fn with_index(self, index: Index) -> Cursor {
        Cursor { index: Some(Box::new(index)), ..self }
    }

    /// Continues at this log index if the selection ends before it.
    pub(crate) fn then_at(self, shard: ShardId, index: u64) -> Cursor {
        Cursor { second_start: Some((shard, index)), ..self }
    }

    /// Leaves out the fragments that are not selected.
    #[must_use]
    pub fn within(self, selection: Selection) -> Cursor {
        Cursor { selection: Some(selection), ..self }
    }

    /// The selection within which it lists.
    pub fn selection(&self) -> Option<Selection> {
        self.selection
    }

    /// Goes back, so that this fragment is the next one.
    pub(crate) fn rewind(&mut self, fragment: &Fragment) {
        self.move_to(fragment.number.shard(), Position::At(fragment.number));
    }

    fn move_to(&mut self, shard: ShardId, position: Position) {
        self.records = Records::new(self.reader.log.clone(), shard, position);
        self.later = 0;
    }

    /// Only server times always rise.
    fn has_ended(&self) -> bool {
        self.later > 0 && self.selection.is_some_and(|selection| selection.source == TimeSource::Server)
    }

    /// `None` after a selection of server times, or if no further record has come within `wait`, which is at most 30 s.
    pub async fn next(&mut self, wait: Duration) -> Result<Option<Fragment>, VideoError> {
        while !self.has_ended() {
            let Some(fragment) = self.next_stored(wait).await? else { break };
            let Some(selection) = self.selection else { return Ok(Some(fragment)) };
            self.later = if selection.is_before(&fragment) { self.later + 1 } else { 0 };
            if selection.has(&fragment) {
                return Ok(Some(fragment));
            }
            if selection.source == TimeSource::Producer && self.span_end <= Some(fragment.number) {
                Box::pin(self.skip_after(&fragment, selection)).await?;
            }
        }
        Ok(None)
    }

    /// Moves forward to where a selection of producer times may continue.
    async fn skip_after(&mut self, fragment: &Fragment, selection: Selection) -> Result<(), VideoError> {
        let index = match &mut self.index {
            Some(index) => index,
            missing => missing.insert(Box::new(self.reader.index().await?)),
        };
        let Some((first, last)) = index.bounds().filter(|(_, last)| fragment.number < *last) else { return Ok(()) };
        if fragment.number < first {
            if self.later > MARGIN_FRAGMENTS {
                match self.second_start.filter(|(shard, start)| fragment.is_before(*shard, *start)) {
                    Some((shard, start)) => self.move_to(shard, Position::Index(start)),
                    None => self.move_to(first.shard(), Position::At(first)),
                }
            }
            return Ok(());
        }
        let span = index.next_span(&self.reader, selection, fragment.number).await?;
        self.span_end = span.map(|span| span.last);
        match span {
            Some(span) if span.first <= fragment.number => {}
            Some(span) => self.move_to(span.first.shard(), Position::At(span.first)),
            None => self.move_to(last.shard(), Position::After(last)),
        }
        Ok(())
    }

    pub(crate) async fn next_stored(&mut self, wait: Duration) -> Result<Option<Fragment>, VideoError> {
        while let Some(record) = self.records.next(self.page_bytes, wait).await? {
            match Entry::decode(&record) {
                Some(Entry::Begin { id, bytes, marks }) => {
                    self.marks = marks;
                    self.begun = Some((id, record.sequence_number));
                    self.page_bytes = if bytes <= SMALL_FRAGMENT_BYTES { PAGE_BYTES } else { ONE_BATCH };
                    if bytes > SMALL_FRAGMENT_BYTES && self.records.buffered.is_empty() {
                        self.jump(record.sequence_number, bytes, wait.min(END_WAIT)).await?;
                    }
                }
                Some(Entry::End(fragment)) => {
                    if self.begun == Some((fragment.id, fragment.begin)) {
                        return Ok(Some(Fragment { marks: self.marks, ..fragment }));
                    }
                    if let Some(fragment) = self.reader.with_begin(fragment).await? {
                        return Ok(Some(fragment));
                    }
                }
                Some(Entry::Index(spans)) => self.index_record = Some((record.sequence_number, spans)),
                Some(Entry::Part { .. } | Entry::Finish(_)) => {}
                None => self.page_bytes = PAGE_BYTES,
            }
        }
        Ok(None)
    }

    async fn jump(&mut self, begin: SequenceNumber, bytes: u32, wait: Duration) -> Result<(), VideoError> {
        let index = begin.raft_index() + u64::from(bytes).div_ceil(PART_BYTES as u64) + 1;
        let page = self.records.log.page(begin.shard(), Position::Index(index), ONE_BATCH, wait).await?;
        if let Some(Entry::End(end)) = page.records.first().and_then(Entry::decode)
            && end.begin == begin
            && end.number.raft_index() == index
        {
            self.records.take(page);
        }
        Ok(())
    }
}
