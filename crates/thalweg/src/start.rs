//! Where a reader begins: `oldest`, `latest`, a time, or a record's sequence number.

use thalweg_client::{Position, SequenceNumber, ShardId, StartPosition, UnixMillis, UserRecord};
use thalweg_input::time::{self, Moment};
use thalweg_types::{Clock, SystemClock};

/// The help of an option that takes a position; `purpose` begins it.
pub(crate) fn position_help(purpose: &str) -> String {
    format!(
        "{purpose}: oldest (or trim-horizon), latest, -1h (an hour ago), 12:00, \"yesterday 3pm\", or a time such as \
         2026-12-20T06:36:38+01:00 (UTC if it has no offset)"
    )
}

/// A position in a stream, as written on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// The oldest record that is still there.
    TrimHorizon,
    /// Records written from now on.
    Latest,
    /// At a time, absolute or before the start of the command.
    Time(Moment),
    /// At this record in its own shard; in the other shards at the second in which it arrived.
    Sequence(SequenceNumber),
}

/// Every sequence number has at least this number of digits, and no time has as many.
const SEQUENCE_DIGITS_MIN: usize = 20;

/// A position at which a consumer group can start: one for all shards.
pub(crate) fn for_all_shards(given: &str) -> Result<Start, String> {
    match for_one_shard(given)? {
        Start::Sequence(_) => {
            Err("a sequence number is a position in one shard: use a time, oldest or latest".to_owned())
        }
        start => Ok(start),
    }
}

/// A position to which a consumer group can be moved in one shard.
pub(crate) fn for_one_shard(given: &str) -> Result<Start, String> {
    match given.parse::<Start>()? {
        start if start.in_future(SystemClock.now()).is_some() => {
            Err("this time is in the future: use `latest` to start with the next record".to_owned())
        }
        start => Ok(start),
    }
}

impl std::str::FromStr for Start {
    type Err = String;

    fn from_str(given: &str) -> Result<Start, String> {
        let given = given.trim();
        if given.len() >= SEQUENCE_DIGITS_MIN && given.bytes().all(|byte| byte.is_ascii_digit()) {
            return given
                .parse()
                .map(Start::Sequence)
                .map_err(|error: thalweg_types::SequenceNumberError| error.to_string());
        }
        let others = "trim-horizon and a record's sequence number are accepted too";
        Ok(match time::parse(given).map_err(|error| format!("{error}; {others}"))? {
            Moment::Oldest => Start::TrimHorizon,
            Moment::Newest => Start::Latest,
            moment => Start::Time(moment),
        })
    }
}

impl Start {
    /// Says how a time without an offset was understood.
    pub(crate) fn tell_if_utc(self) {
        if let Start::Time(time) = self {
            thalweg_cli::moment::resolve("from", time, SystemClock.now());
        }
    }

    /// Where a consumer of the whole stream begins. It may return records from before the start, which
    /// [`Start::includes`] excludes.
    pub(crate) fn of_stream(self, now: UnixMillis) -> StartPosition {
        match self {
            Start::TrimHorizon => StartPosition::TrimHorizon,
            Start::Latest => StartPosition::Latest,
            Start::Time(moment) => StartPosition::At(moment.seen_from(now)),
            Start::Sequence(number) => StartPosition::At(arrival_second(number)),
        }
    }

    /// Where a reader of one shard begins.
    pub(crate) fn of_shard(self, shard: ShardId, now: UnixMillis) -> Position {
        match self {
            Start::TrimHorizon => Position::TrimHorizon,
            Start::Latest => Position::Latest,
            Start::Time(moment) => Position::AtTime(moment.seen_from(now)),
            Start::Sequence(number) if number.shard() == shard => Position::At(number),
            Start::Sequence(number) => Position::AtTime(arrival_second(number)),
        }
    }

    /// The start time, if it is after `now`. The cluster begins such a read at the next record.
    pub(crate) fn in_future(self, now: UnixMillis) -> Option<UnixMillis> {
        match self {
            Start::Time(moment) => Some(moment.seen_from(now)).filter(|time| *time > now),
            _ => None,
        }
    }

    /// Whether a record is at or after the start.
    pub(crate) fn includes(self, record: &UserRecord) -> bool {
        match self {
            Start::Sequence(number) if number.shard() == record.shard => record.sequence_number >= number,
            _ => true,
        }
    }
}

fn arrival_second(number: SequenceNumber) -> UnixMillis {
    UnixMillis(number.record_secs() * 1_000)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// It would start at the beginning of the record's second.
    #[test]
    fn a_consumer_group_does_not_start_at_a_record_of_one_shard() {
        let number = SequenceNumber::new(UnixMillis(5_000), ShardId(3), 7, 0, UnixMillis(9_000));
        assert!(for_all_shards(&number.to_string()).unwrap_err().contains("use a time"));
        assert_eq!(for_all_shards("latest"), Ok(Start::Latest));
    }

    /// Records that arrive before that time would never be delivered.
    #[test]
    fn a_consumer_group_does_not_start_in_the_future() {
        assert!(for_all_shards("2999-01-01T00:00:00Z").unwrap_err().contains("in the future"));
        assert!(for_all_shards("-1h").is_ok() && for_all_shards("2020-01-01T00:00:00Z").is_ok());
    }

    #[test]
    fn every_documented_form_is_understood() {
        let number = SequenceNumber::new(UnixMillis(5_000), ShardId(3), 7, 0, UnixMillis(9_000));
        for given in ["trim-horizon", "TRIM_HORIZON", "Trim_Horizon"] {
            assert_eq!(given.parse(), Ok(Start::TrimHorizon), "{given}");
        }
        for given in ["latest", "LATEST", "now"] {
            assert_eq!(given.parse(), Ok(Start::Latest), "{given}");
        }
        assert_eq!("-1h".parse(), Ok(Start::Time(Moment::Ago(Duration::from_secs(3_600)))));
        assert_eq!(number.to_string().parse(), Ok(Start::Sequence(number)));
        let time = |given: &str| given.parse::<Start>().unwrap().of_stream(UnixMillis(0));
        assert_eq!(time("1970-01-01T01:00:05.123+01:00"), StartPosition::At(UnixMillis(5_123)));
        assert_eq!(time("1970-01-01T00:00:05"), StartPosition::At(UnixMillis(5_000)));
        assert!("recently".parse::<Start>().unwrap_err().contains("trim-horizon"));
    }

    #[test]
    fn a_sequence_number_is_exact_in_its_own_shard_and_a_time_in_the_others() {
        let number = SequenceNumber::new(UnixMillis(5_000), ShardId(3), 7, 0, UnixMillis(9_999));
        let start = Start::Sequence(number);
        assert_eq!(start.of_shard(ShardId(3), UnixMillis(0)), Position::At(number));
        let others = start.of_shard(ShardId(4), UnixMillis(0));
        assert!(matches!(others, Position::AtTime(time) if time.0 <= 9_999), "{others:?}");
    }
}
