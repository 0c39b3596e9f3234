//! Stored fragments as fragmented MP4: single segments for players, and whole clips.
//!
//! Holds: a clip has one fragment in memory at a time.

use std::time::Duration;

use bytes::Bytes;
use thalweg_media::{Header, Movie};

use crate::{Cursor, Fragment, Placed, Reader, Timeline, VideoError};

/// What a player needs before the segments of one configuration.
#[derive(Clone, Debug)]
pub struct Init {
    /// See [`Movie::codecs`].
    pub codecs: String,
    /// All tracks, also those that are not played.
    pub header: Header,
    /// See [`Movie::init`].
    pub bytes: Bytes,
}

impl Reader {
    /// The init for a fragment.
    pub async fn init(&self, fragment: &Fragment) -> Result<Init, VideoError> {
        let content = self.read_content(fragment).await?;
        let movie = Movie::new(&content.bytes)?;
        Ok(Init { codecs: movie.codecs(), header: movie.header().clone(), bytes: movie.init()?.into() })
    }

    /// A fragment as a segment. See [`Placed`] for its place.
    pub async fn segment(&self, fragment: &Fragment, sequence: u32, start_ticks: u64) -> Result<Bytes, VideoError> {
        let mut content = self.read_content(fragment).await?;
        let segment = Movie::new(&content.bytes)?.segment(&fragment.facts, sequence, start_ticks)?;
        content.bytes = segment;
        Ok(content.into())
    }
}

/// One file of MP4: its init, and then its segments. It ends early where the codecs change.
pub struct Clip {
    /// The beginning of the file.
    pub init: Init,
    /// The fragment with other codecs before which it has ended.
    pub changed_at: Option<Fragment>,
    cursor: Cursor,
    timeline: Timeline,
    first: Option<Placed>,
}

impl Clip {
    /// `None` if the cursor has no fragment that begins with a key frame.
    pub async fn open(mut cursor: Cursor) -> Result<Option<Clip>, VideoError> {
        let mut timeline = Timeline::default();
        let Some(first) = cursor.next_on(&mut timeline, Duration::ZERO).await? else { return Ok(None) };
        let init = cursor.reader.init(&first.fragment).await?;
        Ok(Some(Clip { init, changed_at: None, cursor, timeline, first: Some(first) }))
    }

    /// `None` at its end. Drop a segment before the next call, which may need its memory.
    pub async fn next_segment(&mut self) -> Result<Option<(Placed, Bytes)>, VideoError> {
        let mut next = self.first.take();
        if next.is_none() && self.changed_at.is_none() {
            next = self.cursor.next_on(&mut self.timeline, Duration::ZERO).await?;
            self.changed_at = next.take_if(|next| next.needs_init).map(|next| next.fragment);
        }
        let Some(next) = next else { return Ok(None) };
        Ok(Some((next, self.cursor.reader.segment(&next.fragment, next.sequence, next.start_ticks).await?)))
    }
}

impl Cursor {
    /// The [next](Self::next) fragment that a timeline takes.
    pub async fn next_on(&mut self, timeline: &mut Timeline, wait: Duration) -> Result<Option<Placed>, VideoError> {
        while let Some(fragment) = self.next(wait).await? {
            if let Some(placed) = timeline.place(fragment) {
                return Ok(Some(placed));
            }
        }
        Ok(None)
    }
}
