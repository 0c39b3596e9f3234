//! Stored fragments as MP4: single segments for players, and whole clips.
//!
//! Holds: a clip has one fragment in memory at a time.

use std::time::Duration;

use bytes::Bytes;
use thalweg_media::{Header, Movie, RegularMp4};
use thalweg_memory::Reservation;

use crate::reader::Counted;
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
    fn movie<'a>(&self, content: &'a [u8]) -> Result<Movie<'a>, VideoError> {
        let movie = Movie::new(content)?;
        Ok(match self.hls_audio {
            Some(audio) => movie.for_hls(audio),
            None => movie,
        })
    }

    /// The init for a fragment.
    pub async fn init(&self, fragment: &Fragment) -> Result<Init, VideoError> {
        let content = self.read_content(fragment).await?;
        let movie = self.movie(&content.bytes)?;
        Ok(Init { codecs: movie.codecs(), header: movie.header().clone(), bytes: movie.init()?.into() })
    }

    /// A fragment as a segment. See [`Placed`] for its place.
    pub async fn segment(&self, fragment: &Fragment, sequence: u32, start_ticks: u64) -> Result<Bytes, VideoError> {
        self.segment_part(fragment, sequence, start_ticks, 0, 1).await
    }

    /// A [part](Movie::part) of a fragment as a segment. `start_ticks` is the start of the whole fragment.
    pub async fn segment_part(
        &self,
        fragment: &Fragment,
        sequence: u32,
        start_ticks: u64,
        nth: u16,
        count: u16,
    ) -> Result<Bytes, VideoError> {
        let mut content = self.read_content(fragment).await?;
        let movie = self.movie(&content.bytes)?.part(&fragment.facts, nth, count);
        let segment = movie.segment(&fragment.facts, sequence, start_ticks)?;
        content.bytes = segment;
        Ok(content.into())
    }
}

/// A fragmented MP4 file: its init, and then its segments. It ends early where the codecs change.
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
        let Some(next) = self.next_placed().await? else { return Ok(None) };
        Ok(Some((next, self.cursor.reader.segment(&next.fragment, next.sequence, next.start_ticks).await?)))
    }

    /// Like [`next_segment`](Self::next_segment), but without reading the video.
    pub async fn next_placed(&mut self) -> Result<Option<Placed>, VideoError> {
        let mut next = self.first.take();
        if next.is_none() && self.changed_at.is_none() {
            next = self.cursor.next_on(&mut self.timeline, Duration::ZERO).await?;
            self.changed_at = next.take_if(|next| next.needs_init).map(|next| next.fragment);
        }
        Ok(next)
    }
}

/// Turns a clip into a [regular MP4 file](RegularMp4).
pub struct RegularClip {
    file: RegularMp4,
    index_memory: Reservation,
}

impl RegularClip {
    /// For a clip that has not been read yet.
    pub fn new(clip: &Clip) -> RegularClip {
        RegularClip { file: RegularMp4::default(), index_memory: clip.cursor.reader.memory.empty() }
    }

    /// The frames of the clip's next fragment. After an error or a cancelled call, the index covers the earlier ones.
    pub async fn next_frames(&mut self, clip: &mut Clip) -> Result<Option<(Placed, Bytes)>, VideoError> {
        let Some(next) = clip.next_placed().await? else { return Ok(None) };
        // The rest of the share is for the fragments, and for other readers.
        if self.file.memory_bytes() > self.index_memory.share().limit_bytes() / 2 {
            return Err(VideoError::TooLong);
        }
        let mut content = clip.cursor.reader.read_content(&next.fragment).await?;
        let frames = self.file.append(&Movie::new(&content.bytes)?, &next.fragment.facts)?;
        content.bytes = frames;
        self.index_memory.resize(self.file.memory_bytes());
        Ok(Some((next, content.into())))
    }

    /// The bytes of the frames so far.
    pub fn data_bytes(&self) -> u64 {
        self.file.data_bytes()
    }

    /// The end of the file.
    pub fn index(self) -> Result<Bytes, VideoError> {
        Ok(Counted { bytes: self.file.index()?, memory: self.index_memory }.into())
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
