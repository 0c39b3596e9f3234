//! Durations and decoding times, which MP4 needs and Matroska lacks.
//!
//! The duration of a fragment's last frame is an estimate. So the next fragment begins where that estimate ends, and not at
//! its own first frame.
//!
//! Holds: fragments that are laid end to end keep the distances of all frames, unless the input jumps by over a second.

/// The unit of durations.
pub const TICKS_PER_SECOND: u32 = 90_000;
pub(crate) const SECOND: i64 = TICKS_PER_SECOND as i64;
/// A longer wait for the next frame is a gap.
const FRAME_TICKS_MAX: i64 = 20 * SECOND;
const USUAL_FRAME_TICKS: i64 = SECOND / 30;
const AAC_FRAME_SAMPLES: i64 = 1_024;

/// Follows the lead track from fragment to fragment.
#[derive(Default)]
pub(crate) struct Pace {
    end: Option<i64>,
    last_frame: Option<i64>,
}

/// What is known of the times of a fragment, in ticks.
pub(crate) struct Times {
    pub(crate) cluster: i64,
    /// When its frames are shown.
    pub(crate) frames: Vec<i64>,
    /// The duration of a frame by the header.
    pub(crate) declared: Option<i64>,
    /// The key frame after it.
    pub(crate) next: Option<i64>,
}

impl Pace {
    /// The origin and the duration of the next fragment.
    pub(crate) fn measure(&mut self, Times { cluster, mut frames, declared, next }: Times) -> (i64, u32) {
        frames.sort_unstable();
        let first = frames.first().copied().unwrap_or(cluster);
        let origin = self.end.filter(|end| (first - end).abs() <= SECOND).unwrap_or(first);
        let Some(&last) = frames.last() else { return (origin, 0) };
        let shortest = frames.windows(2).map(|pair| pair[1] - pair[0]).min();
        let estimates = [next.map(|next| next - last), declared, shortest, self.last_frame.map(|before| last - before)];
        let frame = estimates.into_iter().flatten().find(|ticks| (1..=FRAME_TICKS_MAX).contains(ticks));
        let duration = (last + frame.unwrap_or(USUAL_FRAME_TICKS) - origin).clamp(frames.len() as i64, i32::MAX.into());
        *self = Pace { end: Some(origin + duration), last_frame: Some(last) };
        (origin, duration as u32)
    }
}

/// When pictures are decoded, from 0, and then `duration`. They get the sorted times at which they are shown.
pub(crate) fn picture_times(mut shown: Vec<i64>, duration: u32) -> Vec<i64> {
    shown.sort_unstable();
    let latest = i64::from(duration) - shown.len() as i64;
    let later = (0..).zip(shown).skip(1).map(|(nth, time)| time.min(latest + nth));
    rising([0].into_iter().chain(later).chain([duration.into()]))
}

/// When frames of AAC begin, in samples, and when the last one ends. Timestamps are rounded, so only a gap moves a frame.
pub(crate) fn sound_times(stamped: impl Iterator<Item = i64>) -> Vec<i64> {
    let mut times = Vec::new();
    let mut next = None;
    for stamp in stamped {
        let time = next.filter(|next| stamp - next < AAC_FRAME_SAMPLES / 2).unwrap_or(stamp);
        times.push(time);
        next = Some(time + AAC_FRAME_SAMPLES);
    }
    rising(times.into_iter().chain(next))
}

/// Players drop a frame whose time is negative or does not rise.
fn rising(times: impl Iterator<Item = i64>) -> Vec<i64> {
    let raise = |last: &mut i64, time: i64| {
        *last = time.max(*last + 1);
        Some(*last)
    };
    times.scan(-1, raise).collect()
}
