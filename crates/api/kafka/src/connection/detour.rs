//! Notices that a producer writes through this node to shards that another node leads. It reads no clock.
//!
//! Any node accepts any partition, so no error would make the producer refresh its metadata after a leader has moved.
//!
//! Holds: a connection that has never reached a leader is not redirected, because a proxy may bring it here again.

use std::time::Duration;

use tokio::time::Instant;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
/// Leaders often move together, and other nodes need a moment to report them.
const DETOUR_MAX: Duration = Duration::from_secs(2);

/// Where the partitions of some requests are led.
#[derive(Clone, Copy, Default)]
pub(super) struct Leaders {
    pub(super) some_here: bool,
    pub(super) some_elsewhere: bool,
}

#[derive(Default)]
pub(super) struct Detour {
    sampled: Option<Instant>,
    was_direct: bool,
    since: Option<Instant>,
}

impl Detour {
    /// Whether the producer should refresh its metadata now. `leaders` is called only for a sample of the requests.
    pub(super) fn has_lasted(&mut self, now: Instant, leaders: impl FnOnce() -> Leaders) -> bool {
        if self.sampled.is_some_and(|sampled| now < sampled + SAMPLE_INTERVAL) {
            return false;
        }
        self.sampled = Some(now);
        let leaders = leaders();
        self.was_direct |= leaders.some_here;
        self.was_direct && leaders.some_elsewhere && now >= *self.since.get_or_insert(now) + DETOUR_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first second at which the connection is redirected, if its leader is here during the first ones.
    fn redirected_at(direct_secs: u64) -> Option<u64> {
        let start = Instant::now();
        let mut detour = Detour::default();
        (0..60).find(|secs| {
            let leaders = Leaders { some_here: *secs < direct_secs, some_elsewhere: *secs >= direct_secs };
            detour.has_lasted(start + Duration::from_secs(*secs), || leaders)
        })
    }

    #[test]
    fn a_producer_is_redirected_soon_after_its_leader_has_moved_but_not_behind_a_proxy() {
        assert_eq!([10, 60, 0].map(redirected_at), [Some(12), None, None]);
    }
}
