//! Whether the source of a stream is still sending.
//!
//! Holds: only a live source that has not finished its recording can be stopped.

use std::time::Duration;

use thalweg_client::Position;
use thalweg_types::UnixMillis;

use crate::cursor::ONE_BATCH;
use crate::log::Records;
use crate::record::Entry;
use crate::{Fragment, Reader, VideoError};

/// A source has stopped after this time plus the duration of its last fragment. `video put` cuts at least every 20 s.
const SILENCE_MS: u64 = 25_000;
/// More records than the largest incomplete fragment has.
const TRAILING_RECORDS_MAX: usize = 64;
/// How many fragments are searched for video when only audio arrives. At two per second, they exceed [`SILENCE_MS`].
const SEARCHED_FRAGMENTS_MAX: usize = 64;

/// The state of the source of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceState {
    /// Video is arriving in real time.
    Live,
    /// It was, and has ceased unexpectedly.
    Stopped,
    /// No further video is expected: the newest came from a file, a finished recording or a backup.
    Recorded,
}

impl SourceState {
    /// Its name in output.
    pub fn name(self) -> &'static str {
        match self {
            SourceState::Live => "live",
            SourceState::Stopped => "stopped",
            SourceState::Recorded => "recorded",
        }
    }
}

/// What a stream has stored about its source.
#[derive(Clone, Copy, Debug)]
pub struct Source {
    /// The newest fragment, not counting those that contain only the audio of a camera.
    pub newest: Fragment,
    expects_more: bool,
}

impl Source {
    /// The time since the newest fragment arrived.
    pub fn age_ms(&self, now: UnixMillis) -> u64 {
        now.0.saturating_sub(self.newest.server_time.0)
    }

    /// Its state at this time.
    pub fn state(&self, now: UnixMillis) -> SourceState {
        match self.expects_more {
            false => SourceState::Recorded,
            true if self.age_ms(now) > SILENCE_MS + self.newest.duration_ms() => SourceState::Stopped,
            true => SourceState::Live,
        }
    }
}

impl Reader {
    /// `None` for a stream without video.
    pub async fn source(&self) -> Result<Option<Source>, VideoError> {
        let Some(newest) = self.newest(1).await?.pop() else { return Ok(None) };
        let is_restored = self.log.shards().await?.last() != Some(&newest.number.shard());
        let is_live = newest.marks.is_some_and(|marks| marks.is_live);
        let expects_more = is_live && !is_restored && !self.is_finished(&newest).await?;
        if newest.facts.duration_ticks > 0 {
            return Ok(Some(Source { newest, expects_more }));
        }
        let recent = self.newest(SEARCHED_FRAGMENTS_MAX).await?;
        let with_video = recent.iter().rfind(|fragment| fragment.facts.duration_ticks > 0);
        Ok(Some(Source { newest: with_video.or(recent.first()).copied().unwrap_or(newest), expects_more }))
    }

    async fn is_finished(&self, newest: &Fragment) -> Result<bool, VideoError> {
        let mut records = Records::new(self.log.clone(), newest.number.shard(), Position::After(newest.number));
        for _ in 0..TRAILING_RECORDS_MAX {
            let Some(record) = records.next(ONE_BATCH, Duration::ZERO).await? else { break };
            if Entry::decode(&record) == Some(Entry::Finish) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
