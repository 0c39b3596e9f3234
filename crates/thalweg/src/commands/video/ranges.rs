//! Joins fragments to ranges without a gap. Pure.

use thalweg_types::UnixMillis;
use thalweg_video::Fragment;

use super::period::VideoClock;

/// A longer delay ends a range although no picture is missing, because a clip of that time would be empty.
const DELAY_MS_MAX: u64 = 30_000;

/// Video without a gap and without a change of the codecs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Range {
    pub(super) from: UnixMillis,
    pub(super) until: UnixMillis,
    /// How long it plays.
    pub(super) duration_ms: u64,
    pub(super) fragments: u64,
    pub(super) bytes: u64,
}

impl Range {
    fn joined(self, next: Range) -> Range {
        Range {
            from: self.from,
            until: next.until,
            duration_ms: self.duration_ms + next.duration_ms,
            fragments: self.fragments + next.fragments,
            bytes: self.bytes + next.bytes,
        }
    }
}

/// The ranges of a series of fragments.
#[derive(Default)]
pub(super) struct Ranges {
    pub(super) all: Vec<Range>,
    last: Option<Fragment>,
    /// How much later than usual the last fragment arrived.
    late_ms: u64,
}

impl Ranges {
    pub(super) fn add(&mut self, fragment: Fragment, clock: VideoClock) {
        let from = clock.start(&fragment);
        let until = clock.end(&fragment);
        let duration_ms = fragment.duration_ms();
        let mut range = Range { from, until, duration_ms, fragments: 1, bytes: fragment.bytes.into() };
        let mut after_pause = None;
        if let Some(pause) = fragment.marks.map(|marks| marks.pause).filter(|pause| pause.length_ms > 0) {
            range.duration_ms = pause.offset_ms.into();
            range.until = UnixMillis(from.0 + range.duration_ms);
            let duration_ms = duration_ms.saturating_sub(range.duration_ms + u64::from(pause.length_ms));
            after_pause = Some(Range { from: until.minus_ms(duration_ms), until, duration_ms, ..Range::default() });
        }
        let last = self.last.replace(fragment);
        let continues = last.is_some_and(|last| {
            last.configuration == fragment.configuration
                && fragment.continues(&last)
                && from.minus_ms(DELAY_MS_MAX) <= clock.end(&last)
        });
        match (last, self.all.last_mut()) {
            (Some(last), _) if continues => self.late_ms = (self.late_ms + from.0).saturating_sub(clock.end(&last).0),
            (Some(last), Some(before)) => {
                // ffmpeg delivers the last frames before an outage only after it, which would hide the gap.
                let missing_ms = fragment.producer_time.0.saturating_sub(VideoClock::Producer.end(&last).0);
                let earliest = before.until.minus_ms(std::mem::take(&mut self.late_ms));
                before.until = from.minus_ms(missing_ms).clamp(earliest, before.until);
            }
            _ => {}
        }
        let continued = self.all.pop_if(|_| continues);
        self.all.push(continued.map_or(range, |continued| continued.joined(range)));
        self.all.extend(after_pause);
    }

    /// All of them together.
    pub(super) fn total(&self) -> Option<Range> {
        self.all.iter().copied().reduce(Range::joined)
    }
}
