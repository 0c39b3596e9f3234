//! For how long a leader has seen the times that are stored in a shard's base.
//!
//! A clock that was ahead leaves times in the future, and waiting for them would delay every round. An event has certainly
//! happened before its time was first seen, so the monotonic clock gives a second lower bound for its age.

use thalweg_types::{BaseClosing, UnixMillis};
use tokio::time::Instant;

/// The times of the last round, of the first round and of the tombstone mark, each with its first sighting.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sightings([Option<(UnixMillis, Instant)>; 3]);

impl Sightings {
    /// The sightings after a look at the current base.
    pub(crate) fn with(self, closing: &BaseClosing) -> Sightings {
        let times = [Some(closing.at), Some(closing.first_at), closing.mark.map(|mark| mark.set_at)];
        Sightings(times.map(|time| time.map(|time| (time, self.first_seen(time).unwrap_or_else(Instant::now)))))
    }

    /// Whether `time` was first seen at least `ms` ago.
    pub(crate) fn has_aged(&self, ms: u64, time: UnixMillis) -> bool {
        self.first_seen(time).is_some_and(|seen| seen.elapsed().as_millis() >= u128::from(ms))
    }

    fn first_seen(&self, time: UnixMillis) -> Option<Instant> {
        self.0.iter().flatten().find(|(seen, _)| *seen == time).map(|(_, at)| *at)
    }
}
