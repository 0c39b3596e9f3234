//! Whether the source of a stream is still sending.
//!
//! Holds: only a live source that has not finished its recording can be stopped.

use std::time::Duration;

use thalweg_client::Position;
use thalweg_types::UnixMillis;

use crate::cursor::ONE_BATCH;
use crate::log::Records;
use crate::record::{Ending, Entry};
use crate::{Fragment, Reader, VideoError};

/// A source has stopped after this time plus the duration of its last fragment. `video put` cuts at least every 20 s.
const SILENCE_MS: u64 = 25_000;
/// More records than the largest incomplete fragment has.
const TRAILING_RECORDS_MAX: usize = 64;
/// How many fragments are searched for video when only audio arrives. At two per second, they exceed [`SILENCE_MS`].
const SEARCHED_FRAGMENTS_MAX: usize = 64;
/// A camera that reconnects needs up to ten fragments to be recognized as live again.
const UNRECOGNIZED_FRAGMENTS_MAX: usize = 12;

/// The state of the source of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceState {
    /// Video is arriving in real time.
    Live,
    /// It was, and has ceased unexpectedly.
    Stopped,
    /// It was, and its upload has ended normally. Whether the camera has failed is unknown.
    Ended,
    /// No further video is expected: the newest came from a file, a finished recording or a backup.
    Recorded,
}

impl SourceState {
    /// Its name in output.
    pub fn name(self) -> &'static str {
        match self {
            SourceState::Live => "live",
            SourceState::Stopped => "stopped",
            SourceState::Ended => "ended",
            SourceState::Recorded => "recorded",
        }
    }
}

/// What a stream has stored about its source.
#[derive(Clone, Copy, Debug)]
pub struct Source {
    /// The newest fragment, not counting those that contain only the audio of a camera.
    pub newest: Fragment,
    /// Its state if no further video arrives.
    when_silent: SourceState,
}

impl Source {
    /// The time since the newest fragment arrived.
    pub fn age_ms(&self, now: UnixMillis) -> u64 {
        now.0.saturating_sub(self.newest.server_time.0)
    }

    /// Its state at this time.
    pub fn state(&self, now: UnixMillis) -> SourceState {
        let is_silent = self.age_ms(now) > SILENCE_MS + self.newest.duration_ms();
        if is_silent || self.when_silent == SourceState::Recorded { self.when_silent } else { SourceState::Live }
    }
}

impl Reader {
    /// `None` for a stream without video.
    pub async fn source(&self) -> Result<Option<Source>, VideoError> {
        let Some(newest) = self.newest(1).await?.pop() else { return Ok(None) };
        let when_silent = self.state_when_silent(newest).await?;
        if newest.facts.duration_ticks > 0 {
            return Ok(Some(Source { newest, when_silent }));
        }
        let recent = self.newest(SEARCHED_FRAGMENTS_MAX).await?;
        let with_video = recent.iter().rfind(|fragment| fragment.facts.duration_ticks > 0);
        Ok(Some(Source { newest: with_video.or(recent.first()).copied().unwrap_or(newest), when_silent }))
    }

    async fn state_when_silent(&self, newest: Fragment) -> Result<SourceState, VideoError> {
        let open_shard = self.log.shards().await?.pop();
        // The fragments of other shards were restored from a backup.
        let is_live =
            |one: &Fragment| one.marks.is_some_and(|marks| marks.is_live) && Some(one.number.shard()) == open_shard;
        let recent = if is_live(&newest) { vec![newest] } else { self.newest(UNRECOGNIZED_FRAGMENTS_MAX + 1).await? };
        let Some(last_live) = recent.iter().rposition(is_live) else { return Ok(SourceState::Recorded) };
        let uploads: Vec<&[Fragment]> =
            recent[last_live..].chunk_by(|one, next| one.id.wrapping_add(1) == next.id).collect();
        for upload in uploads.into_iter().rev() {
            let last = &upload[upload.len() - 1];
            match self.ending_after(last).await? {
                Some(Ending::OnPurpose) => return Ok(SourceState::Recorded),
                Some(Ending::Unexplained) => return Ok(SourceState::Ended),
                // An upload that has lost its pace was a file.
                None if is_live(&upload[0]) && !is_live(last) => return Ok(SourceState::Recorded),
                None => {}
            }
        }
        Ok(SourceState::Stopped)
    }

    /// The last ending that is recorded between a fragment and the next one.
    async fn ending_after(&self, fragment: &Fragment) -> Result<Option<Ending>, VideoError> {
        let mut records = Records::new(self.log.clone(), fragment.number.shard(), Position::After(fragment.number));
        let mut last = None;
        for _ in 0..TRAILING_RECORDS_MAX {
            let Some(record) = records.next(ONE_BATCH, Duration::ZERO).await? else { break };
            match Entry::decode(&record) {
                Some(Entry::Finish(ending)) => last = Some(ending),
                Some(Entry::End(_)) => break,
                _ => {}
            }
        }
        Ok(last)
    }
}
