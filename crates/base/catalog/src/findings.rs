//! What the nodes have noticed while they work on a delivery: fields that fit no column, the effect of its mapping, and
//! warnings about its table. Pure.
//!
//! The catalog stores this so that every node can report it, also after the node that noticed it has restarted.
//!
//! Holds: the findings of a job are bounded, whatever its records contain.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use thalweg_types::UnixMillis;

const FIELDS_MAX: usize = 64;
const FIELD_BYTES_MAX: usize = 256;
const WARNINGS_MAX: usize = 8;
const WARNING_BYTES_MAX: usize = 1024;

/// The findings of one job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Findings {
    /// Whether the first batch has been reported, with or without unmapped fields.
    pub has_baseline: bool,
    /// How many records had unmapped fields.
    pub unmapped_records: u64,
    /// The most recently seen unmapped fields, by dotted path.
    pub unmapped: BTreeMap<String, FieldSightings>,
    /// The current warnings about the table.
    pub warnings: Vec<String>,
    /// How many records made no row, and were not refused either.
    pub skipped_records: u64,
    /// Whether each mapping rule has ever filled its column, by the rule's text. The job's definition bounds their size.
    pub rules: BTreeMap<String, bool>,
}

/// How often and when a field has fitted no column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldSightings {
    /// How many records had the field.
    pub records: u64,
    /// When it was first reported.
    pub first: UnixMillis,
    /// When it was last seen.
    pub last: UnixMillis,
    /// Whether the first batch already had it, which suggests that it is left out on purpose.
    pub is_initial: bool,
}

/// One report of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Finding {
    /// Adds to the counts of unmapped fields.
    Unmapped {
        /// How many records had any.
        records: u64,
        /// How many records had each field.
        fields: BTreeMap<String, u64>,
        /// How long ago the node saw the last of them. Unlike a time, this does not depend on the node's clock.
        age_ms: u64,
        /// Whether they are from the first batch of the delivery.
        is_initial: bool,
    },
    /// Replaces the warnings.
    Warnings(Vec<String>),
    /// Adds to the count of skipped records.
    Skipped(u64),
    /// Replaces the list of rules. A rule that has filled its column before stays marked.
    Rules(BTreeMap<String, bool>),
}

impl Findings {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Findings::default()
    }

    /// Whether a further field would displace another one.
    pub fn is_full(&self) -> bool {
        self.unmapped.len() >= FIELDS_MAX
    }

    /// The findings after a report.
    pub fn with(mut self, finding: &Finding, now: UnixMillis) -> Findings {
        match finding {
            Finding::Skipped(records) => self.skipped_records = self.skipped_records.saturating_add(*records),
            Finding::Rules(rules) => {
                let was_used = |rule| self.rules.get(rule) == Some(&true);
                self.rules = rules.iter().map(|(rule, is_used)| (rule.clone(), *is_used || was_used(rule))).collect();
            }
            Finding::Warnings(texts) => {
                self.warnings = texts.iter().take(WARNINGS_MAX).map(|text| cut(text, WARNING_BYTES_MAX)).collect();
            }
            Finding::Unmapped { records, fields, age_ms, is_initial } => {
                let seen = now.minus_ms(*age_ms);
                self.has_baseline = true;
                self.unmapped_records = self.unmapped_records.saturating_add(*records);
                for (name, records) in fields.iter().take(FIELDS_MAX) {
                    let new = FieldSightings { records: 0, first: seen, last: seen, is_initial: *is_initial };
                    let field = self.unmapped.entry(cut(name, FIELD_BYTES_MAX)).or_insert(new);
                    field.records = field.records.saturating_add(*records);
                    field.last = field.last.max(seen);
                }
                let mut newest_first: Vec<_> = self.unmapped.into_iter().collect();
                newest_first.sort_by_key(|(_, field)| std::cmp::Reverse(field.last));
                self.unmapped = newest_first.into_iter().take(FIELDS_MAX).collect();
            }
        }
        self
    }
}

fn cut(text: &str, bytes_max: usize) -> String {
    text[..text.floor_char_boundary(bytes_max)].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_stays_used_until_it_is_removed() {
        let rules = |rules: [(&str, bool); 2]| BTreeMap::from(rules.map(|(rule, is_used)| (rule.to_owned(), is_used)));
        let before = Findings { rules: rules([("a=b", true), ("c=d", true)]), ..Findings::default() };
        let after = before.with(&Finding::Rules(rules([("a=b", false), ("c=e", false)])), UnixMillis(0));
        assert_eq!(after.rules, rules([("a=b", true), ("c=e", false)]));
    }

    #[test]
    fn ever_new_fields_displace_those_that_were_seen_longest_ago() {
        let findings = (0..1_000).fold(Findings::default(), |findings, time| {
            let fields = [(format!("field{time}"), 1), ("total".to_owned(), 2)].into();
            findings.with(&Finding::Unmapped { records: 2, fields, age_ms: 0, is_initial: time == 0 }, UnixMillis(time))
        });
        assert_eq!((findings.unmapped.len(), findings.unmapped_records), (FIELDS_MAX, 2_000));
        let total = FieldSightings { records: 2_000, first: UnixMillis(0), last: UnixMillis(999), is_initial: true };
        assert_eq!(findings.unmapped["total"], total);
        assert!(!findings.unmapped["field999"].is_initial);
    }
}
