//! Estimates when the disk of a node has no room for records any more, from how fast its room has shrunk.
//!
//! Room is the free space beyond `reserve_bytes`: with less, records are refused. The log and the record store take
//! and release space in large steps, so the rate is that of a line through all samples of the last hour.
//! Holds: at most `WINDOW / SAMPLE_INTERVAL` samples are kept.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_storage::NodeLog;
use tokio::time::Instant;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(30);
const WINDOW: Duration = Duration::from_secs(3_600);
/// A rate over a shorter time would mostly show single steps.
const SPAN_MIN: Duration = Duration::from_secs(300);

/// The forecast of a node. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct DiskForecast(Arc<Mutex<Samples>>);

#[derive(Default)]
struct Samples(VecDeque<(Instant, u64)>);

impl DiskForecast {
    /// Measures the room while the node runs.
    pub(crate) async fn watch(self, log: NodeLog) {
        loop {
            let stats = log.stats();
            self.0.lock().note(Instant::now(), stats.free_bytes.saturating_sub(stats.reserve_bytes));
            tokio::time::sleep(SAMPLE_INTERVAL).await;
        }
    }

    /// Seconds until there is no room; infinite while the room does not shrink.
    pub(crate) fn seconds_left(&self) -> f64 {
        self.0.lock().seconds_left()
    }
}

impl Samples {
    fn note(&mut self, now: Instant, room_bytes: u64) {
        while self.0.front().is_some_and(|(at, _)| now.duration_since(*at) >= WINDOW) {
            self.0.pop_front();
        }
        self.0.push_back((now, room_bytes));
    }

    fn seconds_left(&self) -> f64 {
        let (Some((first, _)), Some((last, room))) = (self.0.front(), self.0.back()) else { return f64::INFINITY };
        if *room == 0 {
            return 0.0;
        }
        if last.duration_since(*first) < SPAN_MIN {
            return f64::INFINITY;
        }
        let points = self.0.iter().map(|(at, room)| (at.duration_since(*first).as_secs_f64(), *room as f64));
        let rate = slope(points);
        if rate < 0.0 { *room as f64 / -rate } else { f64::INFINITY }
    }
}

/// The slope of the line with the least squares.
fn slope(points: impl ExactSizeIterator<Item = (f64, f64)> + Clone) -> f64 {
    let count = points.len() as f64;
    let (sum_x, sum_y) = points.clone().fold((0.0, 0.0), |(x, y), point| (x + point.0, y + point.1));
    let (mean_x, mean_y) = (sum_x / count, sum_y / count);
    let covariance: f64 = points.clone().map(|(x, y)| (x - mean_x) * (y - mean_y)).sum();
    let variance: f64 = points.map(|(x, _)| (x - mean_x).powi(2)).sum();
    covariance / variance
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: f64 = (1u64 << 30) as f64;

    /// Samples of `hours`, whose room in GiB is that function of the hour.
    fn after(hours: f64, room: impl Fn(f64) -> f64) -> f64 {
        let (begun, mut samples) = (Instant::now(), Samples::default());
        for step in 0..=(hours * 120.0) as u64 {
            let hour = step as f64 / 120.0;
            samples.note(begun + Duration::from_secs(step * 30), (room(hour).max(0.0) * GIB) as u64);
        }
        samples.seconds_left() / 3_600.0
    }

    #[test]
    fn a_disk_that_fills_evenly_is_full_when_its_room_is_used_up() {
        assert!((after(2.0, |hour| 100.0 - 10.0 * hour) - 8.0).abs() < 0.01);
        let in_steps = after(2.0, |hour| 100.0 - 10.0 * (hour * 20.0).floor() / 20.0);
        assert!((in_steps - 8.0).abs() < 0.5, "{in_steps}");
    }

    #[test]
    fn only_the_last_hour_counts() {
        assert_eq!(after(3.0, |hour| if hour < 1.9 { 100.0 - 40.0 * hour } else { 24.0 }), f64::INFINITY);
    }

    #[test]
    fn a_disk_that_does_not_fill_is_never_full_and_a_full_one_is_full_now() {
        assert_eq!(after(1.0, |_| 5.0), f64::INFINITY);
        assert_eq!(after(1.0, |hour| 5.0 + hour), f64::INFINITY);
        assert_eq!(after(0.05, |hour| 5.0 - hour), f64::INFINITY, "three minutes say nothing yet");
        assert_eq!(after(1.0, |_| 0.0), 0.0);
        assert_eq!(Samples::default().seconds_left(), f64::INFINITY);
    }
}
