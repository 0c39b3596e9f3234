//! How busy the writer is, for work that should wait for it.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The share is computed anew after this time at the earliest.
const WINDOW: Duration = Duration::from_millis(500);

/// The time that the writer has spent on jobs, or had to wait with them.
#[derive(Debug, Default)]
pub(crate) struct WriteLoad(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// Until `since`, if the writer is busy now.
    busy: Duration,
    since: Option<Instant>,
    share: f64,
    /// When the share was computed, and how long the writer had been busy until then.
    computed: Option<(Instant, Duration)>,
}

impl Inner {
    fn busy_until(&self, now: Instant) -> Duration {
        self.busy + self.since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }
}

impl WriteLoad {
    pub(crate) fn begin(&self, now: Instant) {
        self.0.lock().since.get_or_insert(now);
    }

    pub(crate) fn end(&self, now: Instant) {
        let mut inner = self.0.lock();
        inner.busy = inner.busy_until(now);
        inner.since = None;
    }

    /// The share of the time since an earlier call that the writer was busy. 0 in the first call.
    pub(crate) fn share(&self, now: Instant) -> f64 {
        let mut inner = self.0.lock();
        let busy = inner.busy_until(now);
        let Some((at, busy_before)) = inner.computed else {
            inner.computed = Some((now, busy));
            return 0.0;
        };
        let elapsed = now.saturating_duration_since(at);
        if elapsed >= WINDOW {
            inner.share = busy.saturating_sub(busy_before).div_duration_f64(elapsed).min(1.0);
            inner.computed = Some((now, busy));
        }
        inner.share
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_share_is_that_of_the_time_since_it_was_last_computed() {
        let (load, start) = (WriteLoad::default(), Instant::now());
        let at = |millis| start + Duration::from_millis(millis);
        load.begin(at(0));
        assert_eq!(load.share(at(500)), 0.0, "nothing is known yet");
        load.end(at(700));
        assert_eq!([600, 1300, 1700].map(|millis| load.share(at(millis))), [0.0, 0.25, 0.25]);
        load.begin(at(2050));
        assert_eq!(load.share(at(2300)), 0.25, "a write that has not ended counts");
        assert_eq!(load.share(at(3300)), 1.0);
    }
}
