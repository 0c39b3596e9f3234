//! Durations and decoding times, which MP4 needs and Matroska lacks.
//!
//! The duration of a fragment's last frame is an estimate. So the next fragment begins where that estimate ends, and not at
//! its own first frame.
//!
//! Holds: fragments that are laid end to end keep the distances of all frames, unless the input jumps.

/// The unit of durations.
pub const TICKS_PER_SECOND: u32 = 90_000;
pub(crate) const SECOND: i64 = TICKS_PER_SECOND as i64;
/// A longer wait for the next frame is a gap.
const FRAME_TICKS_MAX: i64 = 20 * SECOND;
const USUAL_FRAME_TICKS: i64 = SECOND / 30;
pub(crate) const AAC_FRAME_SAMPLES: i64 = 1_024;
/// A step in the timestamps is a jump if it exceeds both this time and so many usual steps. B-frames cause up to five.
const JUMP_TICKS_MIN: i64 = 2 * SECOND;
const JUMP_STEPS_MIN: i64 = 6;
/// Most B-frames in a row.
const B_FRAMES_MAX: i64 = 16;

/// Follows the timestamps of one input.
#[derive(Default)]
pub(crate) struct Pace {
    /// Where the previous fragment ends.
    end: Option<i64>,
    /// The latest time in any video or audio track.
    latest_of_any: Option<i64>,
    /// The latest time in the lead track.
    latest: Option<i64>,
    /// By how much the frame with that time advanced the track.
    step: Option<i64>,
    /// The same, but also across a jump, so that a lower frame rate causes only one jump.
    usual_step: Option<i64>,
    /// The frames that have arrived after that frame, and are shown before it.
    b_frames: i64,
    has_b_frames: bool,
    frames: i64,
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

/// Where a fragment lies.
pub(crate) struct Extent {
    pub(crate) origin: i64,
    pub(crate) duration: u32,
    /// Whether it begins elsewhere than at the end of the previous fragment.
    pub(crate) follows_jump: bool,
}

impl Pace {
    fn jump_ticks(&self, declared: Option<i64>) -> i64 {
        let limit = |step: i64| step.saturating_mul(JUMP_STEPS_MIN).clamp(JUMP_TICKS_MIN, FRAME_TICKS_MAX);
        declared.max(self.usual_step).map_or(FRAME_TICKS_MAX, limit)
    }

    /// The time of the last frame, if all tracks pause between it and a frame at `ticks`.
    pub(crate) fn paused_since(&self, ticks: i64, declared: Option<i64>) -> Option<i64> {
        self.latest_of_any.filter(|latest| ticks - latest > self.jump_ticks(declared))
    }

    /// Whether the lead track jumps back to `ticks`. The key frame that begins a file cannot be a reordered frame.
    pub(crate) fn falls_to(&self, ticks: i64, declared: Option<i64>, begins_file: bool) -> bool {
        self.latest.is_some_and(|latest| latest - ticks >= if begins_file { 0 } else { self.jump_ticks(declared) })
    }

    /// Starts again after a jump to `ticks`.
    pub(crate) fn restart(&mut self, ticks: i64) {
        *self = Pace { usual_step: self.latest.map(|latest| (ticks - latest).abs()), ..Pace::default() };
    }

    /// Notes a frame of video or audio.
    pub(crate) fn observe(&mut self, ticks: i64, is_lead: bool) {
        self.latest_of_any = self.latest_of_any.max(Some(ticks));
        if !is_lead {
            return;
        }
        self.frames += 1;
        if Some(ticks) > self.latest {
            self.step = self.latest.replace(ticks).map(|before| ticks - before);
            self.usual_step = self.step.or(self.usual_step);
            self.b_frames = 0;
        } else {
            self.b_frames += 1;
            self.has_b_frames = true;
        }
    }

    /// How many frames are still to come that are shown before the latest one. They are decoded in the next fragment, so
    /// their time belongs to it.
    fn pending_b_frames(&self, frame: i64) -> i64 {
        let pending = self.step.map_or(0, |step| (step + frame / 2) / frame - 1 - self.b_frames);
        let may_have_b_frames = self.has_b_frames || self.frames <= B_FRAMES_MAX;
        if may_have_b_frames && pending <= B_FRAMES_MAX { pending.max(0) } else { 0 }
    }

    /// Measures the fragment whose frames were observed last.
    pub(crate) fn measure(&mut self, times: Times, starts_with_key_frame: bool) -> Extent {
        let Times { cluster, mut frames, declared, next } = times;
        frames.sort_unstable();
        let first = frames.first().copied().unwrap_or(cluster);
        let continued = self.end.filter(|end| !starts_with_key_frame || (first - end).abs() <= SECOND);
        let origin = continued.unwrap_or(first);
        let follows_jump = continued.is_none();
        let Some(last) = self.latest.filter(|_| !frames.is_empty()) else {
            return Extent { origin, duration: 0, follows_jump };
        };
        let shortest = frames.windows(2).map(|pair| pair[1] - pair[0]).min();
        // In an open group of pictures, B-frames follow the key frame and are shown before it.
        let until_next = next.map(|next| next - last).filter(|ticks| !self.has_b_frames || *ticks > SECOND);
        let estimates = [until_next, declared, shortest, self.step];
        let frame = estimates.into_iter().flatten().find(|ticks| (1..=FRAME_TICKS_MAX).contains(ticks));
        let frame = frame.unwrap_or(USUAL_FRAME_TICKS);
        let pending = if next.is_some() { 0 } else { (self.pending_b_frames(frame) * frame).min(SECOND / 2) };
        let duration = (last + frame - pending - origin).clamp(frames.len() as i64, i32::MAX.into());
        self.end = Some(origin + duration);
        Extent { origin, duration: duration as u32, follows_jump }
    }
}

/// When pictures are decoded, from 0, and then `duration`. They get the sorted times at which they are shown. If the
/// fragment was cut between reordered frames, some of those times belong to its neighbours, and the steps are even instead.
pub(crate) fn picture_times(mut shown: Vec<i64>, duration: u32) -> Vec<i64> {
    shown.sort_unstable();
    let duration = i64::from(duration);
    let count = shown.len() as i64;
    let margin = duration / count.max(1) / 2;
    let is_cut = shown.iter().any(|time| !(-margin..duration).contains(time));
    let decoded =
        |(nth, time): (i64, i64)| if is_cut { duration * nth / count } else { time.min(duration - count + nth) };
    rising([0].into_iter().chain((0..).zip(shown).skip(1).map(decoded)).chain([duration]))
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
pub(crate) fn rising(times: impl Iterator<Item = i64>) -> Vec<i64> {
    let raise = |last: &mut i64, time: i64| {
        *last = time.max(*last + 1);
        Some(*last)
    };
    times.scan(-1, raise).collect()
}
