//! Starts readers at the key frame that precedes the video they ask for.
//!
//! Holds: a reader starts later than it asked only if that key frame has expired, or was never stored.

use std::time::Duration;

use crate::{Cursor, Fragment, Reader, Selection, TimeSource, VideoError};

/// How many fragments each step of a search for a key frame lists.
const SEARCH_STEPS: [usize; 4] = [2, 16, 128, 1_024];

impl Reader {
    /// The fragment with which a decoder has to begin to show this one. If there is none, the fragment itself.
    pub async fn key_fragment(&self, fragment: Fragment) -> Result<Fragment, VideoError> {
        if fragment.facts.starts_with_key_frame {
            return Ok(fragment);
        }
        let found = match fragment.marks.and_then(|marks| marks.key_frame) {
            Some(number) => self.fragment(number).await,
            None => self.search_key_fragment(fragment).await,
        };
        if matches!(found, Err(VideoError::NoFragment(_))) { Ok(fragment) } else { found }
    }

    /// For video without marks, and for an upload that began between two key frames.
    async fn search_key_fragment(&self, fragment: Fragment) -> Result<Fragment, VideoError> {
        let mut later = fragment;
        for count in SEARCH_STEPS {
            for earlier in self.newest_before(Some(later.number), count).await?.into_iter().rev() {
                if earlier.configuration != fragment.configuration || !later.continues(&earlier) {
                    return Ok(fragment);
                }
                if earlier.facts.starts_with_key_frame {
                    return Ok(earlier);
                }
                later = earlier;
            }
        }
        Ok(fragment)
    }

    /// The [key fragment](Self::key_fragment) of the newest fragment.
    pub async fn newest_key_fragment(&self) -> Result<Option<Fragment>, VideoError> {
        let Some(newest) = self.newest(1).await?.pop() else { return Ok(None) };
        self.key_fragment(newest).await.map(Some)
    }

    /// All fragments that a player needs to show a range of time. The cursor has the widened
    /// [selection](Cursor::selection).
    pub async fn select_playable(&self, selection: Selection) -> Result<Cursor, VideoError> {
        let selection = if selection.overlapping { selection } else { self.covering(selection).await? };
        let mut cursor = self.select(selection).await?;
        let Some(first) = cursor.next(Duration::ZERO).await? else { return Ok(cursor) };
        let key = self.key_fragment(first).await?;
        cursor.rewind(&key);
        let time = if selection.source == TimeSource::Server { key.server_time } else { key.producer_time };
        Ok(cursor.within(Selection { from: selection.from.min(time), ..selection }))
    }

    /// Widens a selection of timestamps to the fragment that is playing at its edge. An edge that equals the timestamp
    /// of a fragment stays, so that a caller can still select exact fragments.
    async fn covering(&self, mut selection: Selection) -> Result<Selection, VideoError> {
        let overlapping = Selection { overlapping: true, ..selection };
        match (selection.source, selection.until) {
            (TimeSource::Producer, _) => {
                let mut cursor = self.select(Selection { until: Some(overlapping.from), ..overlapping }).await?;
                while let Some(playing) = cursor.next(Duration::ZERO).await? {
                    selection.from = playing.producer_time;
                }
            }
            (TimeSource::Server, Some(until)) => {
                let playing = self.select(Selection { from: until, ..overlapping }).await?.next(Duration::ZERO).await?;
                selection.until = Some(playing.map_or(until, |playing| playing.server_time));
            }
            (TimeSource::Server, None) => {}
        }
        Ok(selection)
    }
}
