//! Projects the size of a node's records from their write rates, retention periods and size limits. Pure.
//!
//! ```text
//!   size of a stream after t  =  records that have not expired by then  +  rate × min(t, lifetime)
//! ```
//! Holds: rates come from the arrival times of the stored records. A forecast therefore survives a restart, and is not
//! affected by a rebuild, by the steps in which storage allocates space, or by other programs on the disk.
//!
//! All times are in seconds.

pub(super) const HOUR: f64 = 3_600.0;
pub(super) const DAY: f64 = 24.0 * HOUR;

/// The period over which a rate is measured, and how far that rate is projected.
#[derive(Clone, Copy)]
struct Outlook {
    window: f64,
    horizon: f64,
}

const LONG_TERM: Outlook = Outlook { window: 2.0 * DAY, horizon: 365.0 * DAY };
/// Recent rates reveal a flood quickly. They are not projected far, because they may be a daily peak.
const OUTLOOKS: [Outlook; 3] =
    [Outlook { window: 120.0, horizon: 2.0 * HOUR }, Outlook { window: HOUR, horizon: 12.0 * HOUR }, LONG_TERM];
/// Records that cover less time have no rate yet.
const WINDOW_MIN: f64 = 60.0;
/// Each projected time is this much later than the previous one.
const STEP_FACTOR: f64 = 1.04;
/// A lifetime is not in effect if this share of the bytes has outlived it by [`OVERDUE`].
const OVERDUE_SHARE: f64 = 0.1;
const OVERDUE: f64 = 900.0;

/// Bytes that arrived evenly between two ages.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) oldest: f64,
    pub(super) newest: f64,
    pub(super) bytes: f64,
}

/// The records of a stream or a shard on this node.
#[derive(Clone, Debug)]
pub(super) struct Records {
    pub(super) spans: Vec<Span>,
    /// The ages at which records should leave the disk: by tiering, by retention, and at the end of a hold.
    pub(super) lifetimes: Vec<f64>,
    pub(super) bytes_max: f64,
}

impl Span {
    fn bytes_younger_than(&self, age: f64) -> f64 {
        self.bytes * ((age - self.newest) / (self.oldest - self.newest).max(1e-3)).clamp(0.0, 1.0)
    }
}

impl Records {
    pub(super) fn bytes(&self) -> f64 {
        self.spans.iter().map(|span| span.bytes).sum()
    }

    /// The size at which they stop growing at their long-term rate. Without a lifetime, it is that of a year.
    pub(super) fn level_bytes(&self) -> f64 {
        (self.rate(LONG_TERM.window) * self.lifetime().min(LONG_TERM.horizon)).min(self.bytes_max)
    }

    fn bytes_younger_than(&self, age: f64) -> f64 {
        self.spans.iter().map(|span| span.bytes_younger_than(age)).sum()
    }

    /// The shortest lifetime that is in effect. Records stay longer if tiering fails or a job holds them.
    fn lifetime(&self) -> f64 {
        let timely_bytes = self.bytes() * (1.0 - OVERDUE_SHARE);
        let is_in_effect = |lifetime: &f64| self.bytes_younger_than(lifetime + OVERDUE) >= timely_bytes;
        self.lifetimes.iter().copied().filter(is_in_effect).fold(f64::INFINITY, f64::min)
    }

    /// Bytes per second. A load that has ended in the first half of the window does not count, unless it has resumed.
    fn rate(&self, window: f64) -> f64 {
        let known = self.spans.iter().filter(|span| span.bytes > 0.0);
        let window = known.map(|span| span.oldest).fold(0.0, f64::max).min(window);
        let mean = |period: f64| self.bytes_younger_than(period) / period;
        if window < WINDOW_MIN { 0.0 } else { mean(window).min(mean(window / 2.0).max(mean(window / 16.0))) }
    }

    /// Adds by how many bytes the records will have grown at each of the rising `times`.
    fn add_growth(&self, window: f64, times: &[f64], growth: &mut [f64]) {
        let lifetime = self.lifetime();
        let mut expiring = vec![0.0; times.len() + 1];
        for span in &self.spans {
            let left = lifetime - span.oldest.midpoint(span.newest);
            expiring[times.partition_point(|time| *time < left)] += span.bytes;
        }
        let rate = self.rate(window);
        let growth_max = (self.bytes_max - self.bytes()).max(0.0);
        let mut expired = 0.0;
        for ((time, expiring), growth) in times.iter().zip(expiring).zip(growth) {
            expired += expiring;
            *growth += (rate * time.min(lifetime) - expired).min(growth_max);
        }
    }
}

/// The time until the streams have grown by more than `room_bytes`; `None` if they level off first, or need over a year.
pub(super) fn seconds_until_full(streams: &[Records], room_bytes: f64) -> Option<f64> {
    let until_full = |outlook: Outlook| {
        let steps = std::iter::successors(Some(WINDOW_MIN), |time| Some(time * STEP_FACTOR));
        let times = Vec::from_iter(steps.take_while(|time| *time <= outlook.horizon));
        let mut growth = vec![0.0; times.len()];
        streams.iter().for_each(|stream| stream.add_growth(outlook.window, &times, &mut growth));
        growth.iter().position(|bytes| *bytes > room_bytes).map(|step| times[step])
    };
    OUTLOOKS.into_iter().filter_map(until_full).reduce(f64::min)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A stream that has received one byte per second between two ages, and keeps its records for `lifetimes`.
    fn written(oldest: f64, newest: f64, lifetimes: &[f64]) -> Records {
        let bytes = (oldest - newest) / 30.0;
        let ends = (0..30).map(|number| newest + f64::from(number) * bytes);
        let spans = ends.map(|newest| Span { oldest: newest + bytes, newest, bytes }).collect();
        Records { spans, lifetimes: lifetimes.to_vec(), bytes_max: f64::INFINITY }
    }

    /// The forecast in days, for a disk with room for nine days of such a stream.
    fn days(streams: &[Records]) -> Option<f64> {
        seconds_until_full(streams, 9.0 * DAY).map(|seconds| (seconds / DAY).floor())
    }

    #[test]
    fn retention_tiering_and_a_size_limit_each_level_a_stream_off() {
        let growing = written(DAY, 0.0, &[30.0 * DAY]);
        assert_eq!(growing.level_bytes().round(), 30.0 * DAY);
        assert_eq!(days(&[Records { bytes_max: 5.0 * DAY, ..growing.clone() }]), None);
        assert_eq!(days(&[growing]), Some(9.0));
        assert_eq!(days(&[written(DAY, 0.0, &[7.0 * DAY])]), None);
        assert_eq!(days(&[written(DAY, 0.0, &[DAY, 30.0 * DAY])]), None);
    }

    #[test]
    fn records_that_are_not_tiered_in_time_count_until_they_expire() {
        assert_eq!(days(&[written(DAY, 0.0, &[HOUR, 30.0 * DAY])]), Some(9.0));
    }

    #[test]
    fn a_load_that_resumes_counts_with_its_earlier_records() {
        let mut records = written(320.0, 180.0, &[DAY]);
        assert_eq!(records.rate(HOUR), 0.0);
        records.spans.extend(written(20.0, 0.0, &[DAY]).spans);
        assert!((records.rate(HOUR) - 0.5).abs() < 0.01);
    }

    #[test]
    fn a_finished_load_is_not_projected_and_its_expiry_makes_room() {
        assert_eq!(days(&[written(30.0, 0.0, &[]), written(600.0, 400.0, &[])]), None);
        assert_eq!(days(&[written(DAY, 0.0, &[]), written(6.0 * DAY, 3.0 * DAY, &[7.0 * DAY])]), Some(12.0));
    }

    #[test]
    fn a_flood_is_noticed_within_minutes_and_a_daily_peak_is_not_mistaken_for_growth() {
        let with = |oldest, bytes| {
            let mut stream = written(7.0 * DAY, 0.0, &[7.0 * DAY]);
            stream.spans.push(Span { oldest, newest: 0.0, bytes });
            days(&[stream])
        };
        assert_eq!((with(120.0, DAY), with(HOUR, 4.0 * HOUR)), (Some(0.0), None));
    }

    proptest! {
        #[test]
        fn a_steady_stream_fills_the_disk_only_if_its_retention_needs_more(
            retention in DAY..300.0 * DAY, filled in 0.01..1.0, room in 0.05..2.0,
        ) {
            let stream = written(filled * retention, 0.0, &[retention]);
            match seconds_until_full(&[stream], room * retention) {
                Some(seconds) => prop_assert!(filled + room < 1.02 && seconds >= 0.99 * room * retention),
                None => prop_assert!(filled + room > 0.98),
            }
        }
    }
}
