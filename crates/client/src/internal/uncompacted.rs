//! The part of a compacted topic that native readers and SQL may ask for.
//!
//! Holds: a start before the compaction window is refused even if no round has removed those records yet. A request
//! therefore does not work on a small topic in a test, and then fail on a busy one.

use thalweg_input::{duration, time};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_types::{StreamName, UnixMillis};

use crate::{CallError, Client};

/// The newest records of a compacted topic, from which nothing has been removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UncompactedTail {
    topic: StreamName,
    /// Records younger than this are never compacted.
    pub window_ms: u64,
    /// The tail contains every record that arrived at this time or later.
    pub start: UnixMillis,
}

impl UncompactedTail {
    /// Queries the leaders of all shards of a compacted topic.
    pub async fn of(client: &Client, topic: &StreamName) -> Result<UncompactedTail, CallError> {
        let state = client.streams().size(topic).await?.compaction.filter(|state| state.unknown_shards == 0);
        let Some(state) = state else {
            let text =
                format!("cannot determine how far `{topic}` is compacted, because a shard has no leader: try again");
            return Err(CallError::Refused(WireError::new(Reason::Unavailable, text)));
        };
        Ok(UncompactedTail { topic: topic.clone(), window_ms: state.window_ms, start: UnixMillis(state.tail_start_ms) })
    }

    /// Checks that a new schedule can read a stream, which need not be compacted, from the time `since` on.
    pub async fn check_schedule(
        client: &Client,
        stream: &StreamName,
        since: UnixMillis,
        now: UnixMillis,
    ) -> Result<(), CallError> {
        if !client.streams().describe(stream).await?.settings.kafka.is_compacted() {
            return Ok(());
        }
        let checked = UncompactedTail::of(client, stream).await?.check(since, now, "SQL", "start the schedule later");
        checked.map_err(|text| CallError::Refused(WireError::new(Reason::InvalidArgument, text)))
    }

    /// Checks the start time of a consumer group, a queue or a job.
    pub fn check_start(&self, since: UnixMillis, now: UnixMillis) -> Result<(), String> {
        self.check(since, now, "native readers", "start at `latest` or at a later position")
    }

    /// Checks the earliest arrival time that a query reads; `None` if the query sets no such bound.
    pub fn check_query(&self, since: Option<UnixMillis>, now: UnixMillis) -> Result<(), String> {
        let seconds = now.0.saturating_sub(self.earliest(now).0) / 1_000;
        let remedy = format!("add the condition _time >= now() - interval '{seconds} seconds'");
        self.check(since.unwrap_or_default(), now, "SQL", &remedy)
    }

    /// Checks, after the records from `since` on have been read, that compaction has removed none of them meanwhile.
    pub fn check_still_contains(&self, since: UnixMillis) -> Result<(), String> {
        if since >= self.start {
            return Ok(());
        }
        Err(format!(
            "the result may be incomplete, because `{}` was compacted up to {} while it was read: try again with a \
             later start, or raise the topic's `min.compaction.lag.ms`",
            self.topic,
            time::format(self.start)
        ))
    }

    /// The tail is shorter than the window for a while after the window has been raised.
    fn earliest(&self, now: UnixMillis) -> UnixMillis {
        now.minus_ms(self.window_ms).max(self.start)
    }

    fn check(&self, since: UnixMillis, now: UnixMillis, readers: &str, remedy: &str) -> Result<(), String> {
        let topic = &self.topic;
        if since >= self.earliest(now) {
            return Ok(());
        }
        Err(format!(
            "topic `{topic}` is compacted, so {readers} can read only its records since {} (the compaction window is \
             {}): {remedy}, or read all keys with a Kafka consumer or `thalweg tail {topic} --from oldest`",
            time::format(self.earliest(now)),
            duration::format_millis(self.window_ms)
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: UnixMillis = UnixMillis(100_000);

    fn tail(start: u64) -> UncompactedTail {
        UncompactedTail { topic: "t".parse().unwrap(), window_ms: 60_000, start: UnixMillis(start) }
    }

    #[test]
    fn a_start_must_be_within_both_the_window_and_the_tail() {
        for (start, earliest) in [(0, 40_000), (30_000, 40_000), (70_000, 70_000)] {
            assert_eq!(tail(start).check_start(UnixMillis(earliest), NOW), Ok(()));
            assert!(tail(start).check_start(UnixMillis(earliest - 1), NOW).is_err());
        }
    }

    #[test]
    fn the_condition_that_a_refusal_suggests_is_accepted() {
        assert!(tail(70_500).check_query(None, NOW).unwrap_err().contains("interval '29 seconds'"));
        assert_eq!(tail(70_500).check_query(Some(NOW.minus_ms(29_000)), NOW), Ok(()));
    }

    #[test]
    fn a_read_fails_if_compaction_has_passed_its_start() {
        assert_eq!([49, 50].map(|since| tail(50).check_still_contains(UnixMillis(since)).is_ok()), [false, true]);
    }
}
