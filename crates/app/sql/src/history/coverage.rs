//! Whether an archive has all records that its delivery has passed, and what follows if it does not. Pure.
//!
//! Holds: if the archive may lack a record that the log still has, the log is read. Records that neither has are an error
//! if the user can bring them back or ask around them, and otherwise a notice.

use thalweg_client::deliveries::Delivery;
use thalweg_client::readers::ReaderHealth;
use thalweg_client::{GroupStart, UnixMillis, wire};
use thalweg_input::time;
use thalweg_types::visible;

use super::survey::{Survey, Unusable, written};
use crate::SqlError;
use crate::bounds::Bounds;

pub(super) struct Facts<'f> {
    pub(super) delivery: &'f Delivery,
    /// Taken before the survey, so the objects have at least the records that are counted as done.
    pub(super) counts: Option<&'f ReaderHealth>,
    pub(super) oldest_undelivered: Option<UnixMillis>,
    pub(super) survey: &'f Survey,
    pub(super) stream_created: UnixMillis,
    /// The log may lack the records that arrived before.
    pub(super) dropped_until: UnixMillis,
    pub(super) oldest_in_log: Option<UnixMillis>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Coverage {
    /// Whether the log is read also where the delivery has passed.
    pub(super) prefers_log: bool,
    pub(super) notices: Vec<String>,
}

impl Facts<'_> {
    pub(super) fn coverage(&self, bounds: &Bounds) -> Result<Coverage, SqlError> {
        self.check_unusable(bounds)?;
        self.check_destination(bounds)?;
        let prefers_log = self.oldest_in_log.is_some_and(|oldest| self.may_lack_records_since(oldest));
        Ok(Coverage { prefers_log, notices: self.notices(bounds) })
    }

    /// Whether the objects have exactly as many rows as the delivery has written, so that none is a copy.
    pub(super) fn adds_up(&self) -> bool {
        self.survey.unusable.is_empty() && self.rows_since(UnixMillis(0)) == self.written()
    }

    fn count(&self, of: impl Fn(&ReaderHealth) -> u64) -> u64 {
        self.counts.map_or(0, of)
    }

    fn has_partial_counts(&self) -> bool {
        self.counts.is_none_or(|counts| counts.partial_counts)
    }

    fn written(&self) -> u64 {
        self.count(|counts| counts.records_done + counts.records_retried)
    }

    fn refused(&self) -> u64 {
        self.count(|counts| counts.records_refused.saturating_sub(counts.records_retried))
    }

    fn rows_since(&self, time: UnixMillis) -> u64 {
        self.survey.objects.iter().filter(|object| object.last() >= time).map(|object| object.rows).sum()
    }

    /// The least number of records that were written and are in no object.
    fn missing(&self) -> u64 {
        if self.survey.unusable.is_empty() {
            self.written().saturating_sub(self.rows_since(self.stream_created))
        } else {
            0
        }
    }

    fn oldest_archived(&self) -> Option<UnixMillis> {
        self.survey.objects.iter().find(|object| object.last() >= self.stream_created).map(|object| object.first())
    }

    fn has_dropped(&self) -> bool {
        self.dropped_until > self.stream_created
    }

    fn may_lack_records_since(&self, oldest: UnixMillis) -> bool {
        let has_passed_over = match wire::group_start(self.delivery.start) {
            GroupStart::TrimHorizon => false,
            GroupStart::At(start) => start > oldest,
            // Older objects show that it was moved or made again, at a time that is not known.
            GroupStart::Latest => !self.adds_up(),
        };
        has_passed_over
            || self.counts.is_none()
            // If more records are counted than have arrived since, the counts began before.
            || (self.has_partial_counts() && self.written() <= self.rows_since(oldest))
            || self.oldest_archived().is_none_or(|archived| archived > oldest)
            || (self.delivery.version > 1 && self.delivery.changed_ms >= oldest.0)
            || (self.refused() > 0 && self.count(|counts| counts.last_error_ms) >= oldest.0)
            || (self.missing() > 0 && !self.has_dropped())
            || self.survey.unusable.iter().any(|object| *object.times.end() >= oldest)
    }

    /// The time from which on the log has all records of an object; `None` if it has them all.
    fn lost_until(&self, object: &Unusable) -> Option<UnixMillis> {
        let first = *object.times.start();
        let end = UnixMillis(object.times.end().0 + 1);
        match self.oldest_in_log {
            Some(oldest) if oldest.secs() <= first.secs() && self.dropped_until <= first => None,
            Some(oldest) => Some(end.min(oldest.max(self.dropped_until))),
            None => Some(end),
        }
    }

    fn check_unusable(&self, bounds: &Bounds) -> Result<(), SqlError> {
        let lost = self.survey.unusable.iter().filter_map(|object| Some((object, self.lost_until(object)?)));
        let needed = lost.filter(|(object, until)| bounds.overlaps(*object.times.start(), until.minus_ms(1)));
        let Some((object, until)) = needed.max_by_key(|(_, until)| *until) else { return Ok(()) };
        let why = format!("the object `{}` {}", visible(&object.path), object.why);
        Err(self.incomplete(
            &why,
            until,
            "move such objects out of the destination to run the query without their records",
        ))
    }

    /// A lifecycle rule deletes old objects too, so only an empty or a changed destination is an error.
    fn check_destination(&self, bounds: &Bounds) -> Result<(), SqlError> {
        let lacks_first_version = self.survey.objects.iter().all(|object| object.name.version > 1);
        let until = self.oldest_archived().map_or(self.dropped_until, |oldest| oldest.min(self.dropped_until));
        let is_needed = self.has_dropped() && bounds.overlaps(self.stream_created, until.minus_ms(1));
        if self.missing() == 0 || !lacks_first_version || !is_needed {
            return Ok(());
        }
        let why = format!("{} delivered records are not in any object at the destination", self.missing());
        Err(self.incomplete(
            &why,
            until,
            "copy the objects from the delivery's earlier destination to the current one, or check --archive-dir",
        ))
    }

    fn incomplete(&self, why: &str, until: UnixMillis, remedy: &str) -> SqlError {
        SqlError::Failed(format!(
            "records are missing from the history of delivery `{}`: {why}, and the stream no longer has them all. \
             Add the condition _time >= '{}', or {remedy}",
            self.delivery.name,
            time::format(until)
        ))
    }

    fn notices(&self, bounds: &Bounds) -> Vec<String> {
        let name = &self.delivery.name;
        let needs_dropped = self.has_dropped() && bounds.overlaps(UnixMillis(0), self.dropped_until.minus_ms(1));
        let mut lacks = Vec::new();
        if self.missing() > 0 {
            lacks.push(format!("{} delivered records, whose objects were deleted or moved", self.missing()));
        }
        if needs_dropped && self.refused() > 0 {
            lacks.push(format!("{} records in the error output (`thalweg deliver retry {name}`)", self.refused()));
        }
        if let expired @ 1.. = self.count(|counts| counts.records_expired) {
            lacks.push(format!("{expired} records that were dropped before they were delivered"));
        }
        if needs_dropped && self.oldest_undelivered.is_some_and(|oldest| oldest < self.dropped_until) {
            lacks.push(format!("records that are about to expire (`thalweg deliver flush {name}`)"));
        }
        let notice =
            |what| format!("the archive of `{name}` lacks {what}; they may also be missing from the history table");
        let mut notices: Vec<_> = lacks.into_iter().map(notice).collect();
        if needs_dropped && self.has_partial_counts() {
            notices.push(format!(
                "the history may lack records from before {}: the counters of `{name}` were reset by a seek, a \
                 restore or an upgrade; check its error output and earlier destinations",
                time::format(self.dropped_until)
            ));
        }
        if let Some(orphan) =
            self.survey.orphan.as_ref().filter(|it| needs_dropped || written(it) < self.stream_created)
        {
            notices.push(format!(
                "objects of a deleted delivery were skipped, such as `{}`: to include them, rename the objects so \
                 that they contain `{name}` instead of the deleted delivery's name",
                visible(orphan.location.as_ref())
            ));
        }
        notices
    }
}

#[cfg(test)]
mod tests {
    use super::super::survey::Object;
    use super::*;

    /// The delivery has written the records of the milliseconds 1,000 to 2,999.
    fn coverage(survey: &Survey, dropped_until: u64, since: u64) -> Result<Coverage, String> {
        let facts = Facts {
            delivery: &Delivery { version: 1, ..Delivery::default() },
            counts: Some(&ReaderHealth { records_done: 2_000, ..ReaderHealth::default() }),
            oldest_undelivered: None,
            survey,
            stream_created: UnixMillis(500),
            dropped_until: UnixMillis(dropped_until),
            oldest_in_log: Some(UnixMillis(dropped_until.max(1_000))),
        };
        facts
            .coverage(&Bounds { since: Some(UnixMillis(since)), ..Bounds::default() })
            .map_err(|error| error.to_string())
    }

    fn since(first: u64, version: u64) -> Survey {
        Survey { objects: vec![Object::example(first..=2_999, version, "")], ..Survey::default() }
    }

    #[test]
    fn a_whole_archive_spares_the_log() {
        assert_eq!(coverage(&since(1_000, 1), 0, 0), Ok(Coverage::default()));
    }

    #[test]
    fn records_that_the_archive_lacks_come_from_the_log_or_are_an_error_with_a_remedy_that_works() {
        let lines = Unusable { path: "a".into(), times: UnixMillis(1_000)..=UnixMillis(1_999), why: String::new() };
        for survey in [Survey { unusable: vec![lines], ..since(2_000, 2) }, since(2_000, 2), Survey::default()] {
            assert!(coverage(&survey, 0, 0).unwrap().prefers_log);
            assert!(coverage(&survey, 1_500, 0).unwrap_err().contains("_time >= '1970-01-01T00:00:01.500Z'"));
            assert!(coverage(&survey, 1_500, 1_500).unwrap().prefers_log);
        }
    }

    #[test]
    fn the_log_is_read_while_it_has_records_from_before_the_counts() {
        let mut survey = since(2_000, 1);
        survey.objects.insert(0, Object::example(1_000..=1_999, 1, ""));
        let prefers_log = |oldest| {
            let facts = Facts {
                delivery: &Delivery::default(),
                counts: Some(&ReaderHealth { records_done: 1_500, partial_counts: true, ..ReaderHealth::default() }),
                oldest_undelivered: None,
                survey: &survey,
                stream_created: UnixMillis(500),
                dropped_until: UnixMillis(oldest),
                oldest_in_log: Some(UnixMillis(oldest)),
            };
            facts.coverage(&Bounds::default()).unwrap().prefers_log
        };
        assert_eq!([1_000, 2_000].map(prefers_log), [true, false]);
    }

    #[test]
    fn objects_that_a_lifecycle_rule_has_deleted_are_only_mentioned() {
        let Coverage { prefers_log, notices } = coverage(&since(2_000, 1), 2_500, 0).unwrap();
        assert!(!prefers_log && notices[0].contains("lacks 1000 delivered records"));
    }
}
