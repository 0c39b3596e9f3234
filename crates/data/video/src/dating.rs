//! Gives the fragments of an upload their producer times, and decides where recordings start. Pure.
//!
//! A source is *live* while its video arrives about as fast as it plays.
//!
//! Holds: within a recording, producer times keep the distances of the timestamps. Unless the producer supplies the times,
//! those of a live source stay within [`DRIFT_MS_MAX`] of the wall clock, whatever its own clock does.

use std::collections::VecDeque;

use thalweg_types::UnixMillis;

/// A source is live if its playing time and the wall clock agree within a tenth, over at least this time.
const LIVE_SPAN_MS_MIN: i64 = 1_900;
/// How many deliveries are compared, and for how many a source stays live without such agreement.
const DELIVERIES_COMPARED: usize = 32;
const LIVE_DELIVERIES: u32 = 8;
/// Fragments that arrive closer together are one delivery, which a muxer or the network has held back.
const DELIVERY_MS: i64 = 100;
/// ffmpeg probes a camera for up to five seconds, and then writes that video at once.
const FIRST_DELIVERY_MS_MAX: u64 = 6_000;
const OBSERVED_MS_MIN: u64 = 900;
/// A live source whose delay grows by more than this at once has had an outage.
const JITTER_MS_MAX: i64 = 3_000;
const DRIFT_MS_MAX: i64 = 10_000;

/// How the timestamps of clusters become producer times.
#[derive(Clone, Copy, Debug)]
pub enum Timecodes {
    /// They count from this time, which is 0 for absolute ones.
    Since(UnixMillis),
    /// The first fragment begins at this time. A live source then follows the wall clock. In other input, time continues
    /// after the last fragment where the timestamps fall.
    FirstAt(UnixMillis),
}

/// Whether a source that has sent so much video in so much time can be live.
pub fn may_be_live(played_ms: u64, elapsed_ms: u64) -> bool {
    elapsed_ms >= OBSERVED_MS_MIN && played_ms <= elapsed_ms + FIRST_DELIVERY_MS_MAX
}

/// The times of a new fragment, in milliseconds. See [`NewFragment`](thalweg_media::NewFragment).
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Timing {
    pub(crate) timecode: i64,
    pub(crate) duration: i64,
    /// `None` for a file.
    pub(crate) arrived: Option<i64>,
    pub(crate) follows_jump: bool,
    pub(crate) precedes_jump: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Dated {
    pub(crate) producer_ms: i64,
    pub(crate) starts_recording: bool,
    pub(crate) is_live: bool,
}

pub(crate) struct Dating {
    timecodes: Timecodes,
    /// The previous fragment, and its producer time.
    last: Option<(Timing, i64)>,
    played_ms: i64,
    /// When the latest deliveries arrived, and `played_ms` then. The newest is first.
    deliveries: VecDeque<(i64, i64)>,
    live_deliveries: u32,
    /// How long after its producer time the last delivery arrived.
    delay_ms: i64,
}

impl Dating {
    pub(crate) fn new(timecodes: Timecodes) -> Dating {
        Dating { timecodes, last: None, played_ms: 0, deliveries: VecDeque::new(), live_deliveries: 0, delay_ms: 0 }
    }

    pub(crate) fn date(&mut self, new: Timing) -> Dated {
        self.played_ms += new.duration;
        let by_timestamps = self.by_timestamps(new);
        let mut producer_ms = by_timestamps;
        if let Some(arrived) = new.arrived {
            let before = self.last.and_then(|(last, _)| last.arrived);
            // A muxer holds the last frames before an outage back until the outage is over.
            let is_delivery = !new.precedes_jump && before.is_none_or(|before| (arrived - before).abs() >= DELIVERY_MS);
            // Audio without video has no playing time, and must not make a failing camera look like a file.
            if is_delivery && new.duration > 0 {
                self.note_delivery(arrived);
            }
            if matches!(self.timecodes, Timecodes::FirstAt(_)) && (is_delivery || new.follows_jump) {
                producer_ms = self.by_wall_clock(new, arrived, by_timestamps).unwrap_or(by_timestamps);
            }
            if is_delivery {
                self.delay_ms = arrived - new.duration - producer_ms;
            }
        }
        self.last = Some((new, producer_ms));
        Dated {
            producer_ms,
            starts_recording: new.follows_jump || producer_ms != by_timestamps,
            is_live: self.is_live(),
        }
    }

    pub(crate) fn is_live(&self) -> bool {
        self.live_deliveries > 0
    }

    fn by_timestamps(&self, new: Timing) -> i64 {
        match (self.timecodes, self.last) {
            (Timecodes::Since(start), _) => start.0.cast_signed().saturating_add(new.timecode),
            (Timecodes::FirstAt(start), None) => start.0.cast_signed(),
            (_, Some((last, time))) if new.timecode > last.timecode => time + new.timecode - last.timecode,
            (_, Some((last, time))) => time + last.duration,
        }
    }

    fn note_delivery(&mut self, arrived: i64) {
        let agrees = |&(then, played_ms): &(i64, i64)| {
            let elapsed = arrived - then;
            elapsed >= LIVE_SPAN_MS_MIN && (self.played_ms - played_ms - elapsed).abs() <= elapsed / 10
        };
        // A single interval may agree by chance.
        let is_paced = self.deliveries.iter().skip(1).any(agrees);
        self.live_deliveries = if is_paced { LIVE_DELIVERIES } else { self.live_deliveries.saturating_sub(1) };
        self.deliveries.truncate(DELIVERIES_COMPARED - 1);
        self.deliveries.push_front((arrived, self.played_ms));
    }

    /// The producer time of a fragment of a live source, if the wall clock contradicts its timestamps.
    fn by_wall_clock(&self, new: Timing, arrived: i64, by_timestamps: i64) -> Option<i64> {
        let (last, last_time) = self.last?;
        let &(then, played_ms) = self.deliveries.back()?;
        let is_plausible = may_be_live((self.played_ms - played_ms).unsigned_abs(), (arrived - then).unsigned_abs());
        if !(self.is_live() || (new.follows_jump && is_plausible)) {
            return None;
        }
        let began = arrived - new.duration;
        let expected = began - self.delay_ms;
        let late_ms = expected - by_timestamps;
        let is_wrong = late_ms > JITTER_MS_MAX || (new.follows_jump && late_ms < -JITTER_MS_MAX);
        let time = if is_wrong { expected.max(last_time + last.duration) } else { by_timestamps };
        Some(if (time - began).abs() > DRIFT_MS_MAX { began } else { time })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const START: i64 = 1_000_000_000;

    fn dating() -> Dating {
        Dating::new(Timecodes::FirstAt(UnixMillis(START as u64)))
    }

    fn second(timecode: i64, arrived: i64, follows_jump: bool) -> Timing {
        Timing { timecode, duration: 1_000, arrived: Some(arrived), follows_jump, ..Timing::default() }
    }

    proptest! {
        #[test]
        fn a_live_source_follows_the_wall_clock_through_clock_jumps_and_outages(
            faults in prop::collection::vec((prop::sample::select(vec![0_i64, 7_200_000, -7_200_000]), 0..3_i64), 1..6),
        ) {
            let mut dating = dating();
            let mut now = START;
            let mut timecode = 100_000_000;
            for (jump, outages) in [(0, 0)].into_iter().chain(faults) {
                now += outages * 8_000;
                timecode += jump;
                for nth in 0..5 {
                    let dated = dating.date(second(timecode, now + 1_000, nth == 0 && jump != 0));
                    prop_assert_eq!(dated.producer_ms, now);
                    prop_assert_eq!(dated.starts_recording, nth == 0 && (jump, outages) != (0, 0));
                    now += 1_000;
                    timecode += 1_000;
                }
                prop_assert!(dating.is_live());
            }
        }

        #[test]
        fn a_file_keeps_its_times_whether_it_arrives_quickly_or_slowly(interval in prop_oneof![0..850_i64, 1_200..9_000_i64]) {
            let mut dating = dating();
            for nth in 0..50 {
                let dated = dating.date(second(nth * 1_000, START + nth * interval, nth == 0));
                prop_assert_eq!(dated, Dated { producer_ms: START + nth * 1_000, starts_recording: nth == 0, is_live: false });
            }
        }
    }

    #[test]
    fn a_camera_that_sends_only_audio_is_still_expected_to_send_video() {
        let mut dating = dating();
        for nth in 0..50 {
            let duration = if nth < 5 { 1_000 } else { 0 };
            dating.date(Timing { duration, ..second(nth * 1_000, START + nth * 1_000, false) });
        }
        assert!(dating.is_live());
    }

    #[test]
    fn a_muxer_that_delivers_five_seconds_at_a_time_has_no_outages() {
        let mut dating = dating();
        assert!((0..50).all(|nth| !dating.date(second(nth * 1_000, START + nth / 5 * 5_000, false)).starts_recording));
        assert!(dating.is_live());
    }
}
