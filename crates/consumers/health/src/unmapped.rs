//! Decides which unmapped fields and unused mapping rules of a delivery need attention. Pure.
//!
//! A table may leave out fields on purpose, and deliveries of earlier releases had no way to say so. By default, the fields of
//! the first batch therefore never need attention.

use thalweg_catalog::{FieldSightings, Job};
use thalweg_proto::v1::UnmappedField;
use thalweg_types::{Tally, UnixMillis, visible};

/// If a delivery has left out fields from the start, a further one is probably deliberate too. It is reported for so long.
const PROJECTION_NOTICE_MS: u64 = 24 * 3_600_000;
/// How much later than its fields a batch may be counted as done.
const SAME_BATCH_MS: u64 = 60_000;

/// The unmapped fields that the operator has not accepted.
#[derive(Clone, Debug, Default)]
pub(crate) struct UnmappedFields {
    pub(crate) records: u64,
    pub(crate) fields: Vec<UnmappedField>,
    /// Those that need attention. Their names are removed for a caller that may not read the stream.
    pub(crate) alarming: Option<Vec<UnmappedField>>,
}

impl UnmappedFields {
    /// For a delivery that last wrote a record at `last_success`.
    pub(crate) fn of(job: &Job, last_success: UnixMillis, now: UnixMillis) -> UnmappedFields {
        let known = &job.findings.unmapped;
        if known.is_empty() {
            return UnmappedFields::default();
        }
        let mapping = &job.settings()["mapping"];
        let is_accepted = |name: &str| {
            let ignored = mapping["ignore_fields"].as_array().into_iter().flatten();
            let mut rests = ignored.filter_map(|path| name.strip_prefix(path.as_str()?));
            mapping["unmapped"] == "ignore" || rests.any(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        let open: Vec<_> = known.iter().filter(|(name, _)| !is_accepted(name)).collect();
        let is_projection = open.iter().any(|(_, field)| field.is_initial);
        // Without its operation, a delete looks like an insert.
        let is_change_log = ["change_events", "tombstones"]
            .iter()
            .any(|option| mapping[option].as_str().is_some_and(|word| !word.is_empty()));
        let is_alarming = |name: &str, field: &FieldSightings| {
            let is_current = Tally::new(field.records, field.last).is_recent(now)
                || last_success.minus_ms(SAME_BATCH_MS) <= field.last;
            let is_deliberate = field.is_initial || (is_projection && field.first < now.minus_ms(PROJECTION_NOTICE_MS));
            let is_strict = mapping["unmapped"] == "warn" || (is_change_log && name == "_op");
            is_current && field.last >= job.changed_at && (is_strict || !is_deliberate)
        };
        let alarming: Vec<_> = open.iter().filter(|(name, field)| is_alarming(name, field)).map(message).collect();
        UnmappedFields {
            records: job.findings.unmapped_records,
            fields: open.iter().map(message).collect(),
            alarming: Some(alarming).filter(|fields| !fields.is_empty()),
        }
    }

    pub(crate) fn without_names(self) -> UnmappedFields {
        UnmappedFields { records: self.records, fields: Vec::new(), alarming: self.alarming.map(|_| Vec::new()) }
    }
}

/// The current mapping rules that have never filled their columns.
pub(crate) fn unused_rules(job: &Job) -> Vec<String> {
    let known = &job.findings.rules;
    if known.values().all(|is_used| *is_used) {
        return Vec::new();
    }
    let settings = job.settings();
    let rules = settings["mapping"]["map"].as_array().into_iter().flatten().filter_map(|rule| rule.as_str());
    rules.filter(|rule| known.get(*rule) == Some(&false)).map(str::to_owned).collect()
}

fn message((name, field): &(&String, &FieldSightings)) -> UnmappedField {
    UnmappedField {
        name: visible(name).to_string(),
        records: field.records,
        first_seen_ms: field.first.0,
        last_seen_ms: field.last.0,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use thalweg_catalog::Finding;

    use super::*;

    fn at(hour: u64) -> UnixMillis {
        UnixMillis(hour * 3_600_000)
    }

    /// A delivery that saw these fields in these hours. Hour 0 is its first batch.
    fn job(mapping: Value, seen: &[(&str, u64)]) -> Job {
        let definition = json!({"mapping": mapping}).to_string();
        let job = json!({"kind": "deliver", "version": 1, "definition": definition, "changed_at": 0});
        let mut job: Job = serde_json::from_value(job).unwrap();
        for &(name, hour) in seen {
            let fields = [(name.to_owned(), 1)].into();
            let finding = Finding::Unmapped { records: 1, fields, age_ms: 0, is_initial: hour == 0 };
            job.findings = job.findings.with(&finding, at(hour));
        }
        job
    }

    fn alarming(job: &Job, last_success: u64, now: u64) -> Vec<String> {
        UnmappedFields::of(job, at(last_success), at(now))
            .alarming
            .into_iter()
            .flatten()
            .map(|field| field.name)
            .collect()
    }

    #[test]
    fn a_renamed_field_needs_attention_until_records_fit_again_or_the_settings_change() {
        let renamed = job(json!({}), &[("sum", 1), ("sum", 100)]);
        assert_eq!(alarming(&renamed, 100, 100), ["sum"]);
        assert_eq!(alarming(&renamed, 100, 500), ["sum"]);
        assert!(alarming(&renamed, 102, 102).is_empty());
        assert!(alarming(&Job { changed_at: at(101), ..renamed }, 100, 101).is_empty());
    }

    #[test]
    fn a_projection_does_not_need_attention_forever_unless_it_asks_for_warnings() {
        let seen = [("note", 0), ("rare", 1), ("note", 30), ("rare", 30), ("new", 30)];
        assert_eq!(alarming(&job(json!({}), &seen), 30, 30), ["new"]);
        assert_eq!(alarming(&job(json!({"unmapped": "warn"}), &seen), 30, 30), ["new", "note", "rare"]);
    }

    #[test]
    fn a_change_log_without_its_operation_needs_attention_from_the_start() {
        assert_eq!(alarming(&job(json!({"change_events": "dms"}), &[("_op", 0)]), 0, 0), ["_op"]);
    }

    #[test]
    fn accepting_a_field_also_accepts_the_fields_below_it() {
        let accepted = job(json!({"ignore_fields": ["a"]}), &[("a", 1), ("a.b", 1), ("ab", 1)]);
        assert_eq!(alarming(&accepted, 1, 1), ["ab"]);
    }
}
