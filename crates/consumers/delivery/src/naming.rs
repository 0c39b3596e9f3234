//! The names of the objects of one plan. Pure.
//!
//! Holds: two objects of a plan never have the same name, even if their prefixes are the same to the storage. An object
//! that is made again has the same name, also if some of its records have expired. The name of an object in the error output
//! tells to which delivery it belongs.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_catalog::JOB_NAME_CHARS_MAX;
use thalweg_formats::{NameFacts, object_name, short_object_name};
use thalweg_types::{HashKey, UnixMillis};

use crate::definition::Names;
use crate::failed::{Cause, Failed};
use crate::storage::{self, Object};

/// The ending of the objects in the error output.
const ERRORS_EXTENSION: &str = ".failed";
/// What follows the version in the name of an object: a time, and a UUID.
const TIME_AND_ID: &str = "-yyyy-MM-dd-HH-mm-ss-xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";

/// The values of a record that the prefix uses, by name.
pub(crate) type Values = BTreeMap<String, String>;

/// From what the names of the objects of one plan are made.
#[derive(Clone)]
pub(crate) struct Naming {
    pub(crate) names: Arc<Names>,
    pub(crate) delivery: String,
    pub(crate) version: u64,
    /// Makes the names unique.
    pub(crate) number: u64,
    /// When the oldest record arrived.
    pub(crate) time: UnixMillis,
}

impl Names {
    fn facts<'a>(&'a self, values: &'a Values, time: UnixMillis, random: u64) -> NameFacts<'a> {
        NameFacts { time, zone: &self.zone, random, partition_keys: values, error_type: "" }
    }

    /// A text that is the same for all times that lead to the same folder.
    pub(crate) fn period(&self, time: UnixMillis) -> String {
        self.records.evaluate(&self.facts(&Values::new(), time, 0))
    }

    /// The index of a search cluster for a record of this time. Without an expression, its name is the text itself.
    pub(crate) fn index(&self, time: UnixMillis) -> String {
        if self.records.has_expressions() { self.period(time) } else { self.plain.clone() }
    }

    /// Whether storage takes the name of an object with these values, whatever the delivery is called.
    pub(crate) fn fits(&self, values: &Values, time: UnixMillis) -> bool {
        let (delivery, version) = ("x".repeat(JOB_NAME_CHARS_MAX), u64::from(u32::MAX));
        storage::is_short_enough(&self.object(&delivery, version, &self.facts(values, time, 0), time))
    }

    /// The time of `facts` chooses the folder, and `planned` follows the version.
    fn object(&self, delivery: &str, version: u64, facts: &NameFacts<'_>, planned: UnixMillis) -> String {
        let (prefix, facts) = (self.records.evaluate(facts), &NameFacts { time: planned, ..*facts });
        match self.is_short {
            true => short_object_name(&prefix, facts, &self.extension),
            false => object_name(&prefix, delivery, version, facts, &self.extension),
        }
    }
}

impl Naming {
    /// The name of the object with the records of this period and these values. `oldest` is the time of the first one.
    pub(crate) fn object(&self, period: &str, values: &Values, oldest: UnixMillis) -> String {
        // No value contains a line break.
        let folder = values.values().fold(period.to_owned(), |folder, value| folder + "\n" + value);
        let number = self.number ^ HashKey::of_partition_key(&folder).0 as u64;
        self.names.object(&self.delivery, self.version, &self.names.facts(values, oldest, number), self.time)
    }

    /// The objects with records that cannot be delivered, one for each cause.
    pub(crate) fn errors(&self, failed: Vec<Failed>, pass: Option<u64>) -> Vec<Object> {
        let mut by_cause: BTreeMap<Cause, String> = BTreeMap::new();
        for failed in failed {
            by_cause.entry(failed.cause).or_default().push_str(&failed.line(pass));
        }
        let none = Values::new();
        let object = |(cause, lines): (Cause, String)| {
            // The prefix may be the same for all causes.
            let number = self.number.wrapping_add(cause as u64);
            let facts = NameFacts { error_type: cause.error_type(), ..self.names.facts(&none, self.time, number) };
            let mut prefix = self.names.errors.evaluate(&facts);
            if !prefix.ends_with('/') {
                prefix.push('/');
            }
            let name = object_name(&prefix, &self.delivery, self.version, &facts, ERRORS_EXTENSION);
            Object::plain(name, lines)
        };
        by_cause.into_iter().map(object).collect()
    }
}

/// Whether an object belongs to the error output of this delivery. Records, and other deliveries, may share its folder.
pub(crate) fn is_error_of(delivery: &str, name: &str) -> bool {
    let version = || {
        let rest =
            name.rsplit('/').next()?.strip_suffix(ERRORS_EXTENSION)?.strip_prefix(delivery)?.strip_prefix('-')?;
        rest.get(..rest.len().checked_sub(TIME_AND_ID.len())?)?.parse::<u64>().ok()
    };
    version().is_some()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::definition::Definition;
    use crate::testing::{naming, record};

    fn errors(prefix: &str, delivery: &str) -> Vec<String> {
        let definition = Definition { to: "s3://lake/".into(), errors: prefix.into(), ..Definition::default() };
        let failed = |cause| Failed::new(record(0, 0, ""), cause, String::new());
        let naming = Naming { delivery: delivery.to_owned(), ..naming(&definition) };
        naming.errors(Cause::ALL.map(failed).into(), None).into_iter().map(|object| object.name).collect()
    }

    /// Otherwise the records that are left would be in two objects.
    #[test]
    fn an_object_keeps_its_name_when_its_oldest_records_have_expired() {
        let naming = naming(&Definition { to: "s3://lake/".into(), ..Definition::default() });
        let name = |oldest| naming.object(&naming.names.period(oldest), &Values::new(), oldest);
        assert_eq!(name(UnixMillis(1_000)), name(UnixMillis(9_000)));
    }

    #[test]
    fn errors_of_different_causes_do_not_replace_each_other_in_one_folder() {
        let names: BTreeSet<String> = errors("failed/!{timestamp:yyyy}/", "a").into_iter().collect();
        assert_eq!(names.len(), Cause::ALL.len(), "{names:?}");
    }

    #[test]
    fn a_delivery_takes_only_its_own_errors_for_its_own() {
        let deliveries = ["a", "b-a", "a-1", "a.failed"];
        for (writer, reader) in deliveries.iter().flat_map(|writer| deliveries.map(|reader| (*writer, reader))) {
            for name in ["", "failed/", "b-!{firehose:error-output-type}"].iter().flat_map(|to| errors(to, writer)) {
                assert_eq!(is_error_of(reader, &name), writer == reader, "{reader}: {name}");
                assert!(!is_error_of(reader, name.trim_end_matches(ERRORS_EXTENSION)), "an object with records");
            }
        }
    }
}
