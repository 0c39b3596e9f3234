//! Recognises the objects of a delivery by their names, `PREFIX` + `DELIVERY-VERSION-TIME-ID` + `EXTENSION`. Pure.
//!
//! Deliveries may share a folder, also with error outputs, and a prefix need not end with a slash.

use std::collections::{BTreeMap, BTreeSet};

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use thalweg_client::UnixMillis;
use thalweg_egress::bucket;
use thalweg_formats::{Compression, NameFacts, Prefix, PrefixKind};

use crate::SqlError;

/// What follows the version. `x` stands for any character but `-`.
const TIME: &str = "-xxxx-xx-xx-xx-xx-xx";
const ID: &str = "-xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";
const ERRORS_EXTENSION: &str = ".failed";
const RANDOM: &str = "!{firehose:random-string}";
/// Stands for a partition value or a random text in an evaluated prefix.
const ANY: &str = "\u{fffc}";
/// Steps of this length through a year meet every name of a month, a weekday and a half of the day.
const STEP_MS: u64 = 13 * 3_600_000;
const YEAR_MS: u64 = 366 * 86_400_000;

/// The names that one delivery gives.
#[derive(Debug)]
pub(super) struct Names {
    delivery: String,
    /// The other deliveries of the cluster.
    others: Vec<String>,
    zone: TimeZone,
    /// The [`shape`]s of what the prefix has after its last slash.
    heads: BTreeSet<String>,
    /// For each part of the prefix between slashes, whether it has a random text.
    is_random: Vec<bool>,
}

/// What the name of an object says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Name {
    /// The prefix, without its random parts.
    pub(super) folder: String,
    /// The version of the delivery's settings.
    pub(super) version: u64,
    /// The second in which the oldest record of its plan arrived.
    pub(super) planned: UnixMillis,
    /// Whether it has the extension of records that follow each other, compressed or not.
    pub(super) is_lines: bool,
}

impl Names {
    /// `all` has the names of the cluster's deliveries.
    pub(super) fn new(delivery: &str, prefix: &str, zone: &str, mut all: Vec<String>) -> Result<Names, SqlError> {
        let zone = thalweg_formats::time_zone(zone).map_err(SqlError::invalid)?;
        let template = prefix.replace(RANDOM, &format!("{RANDOM}{ANY}"));
        let template = Prefix::parse(&template, PrefixKind::Records).map_err(SqlError::invalid)?;
        let keys: BTreeMap<_, _> = template.partition_keys().map(|key| (key.to_owned(), ANY.to_owned())).collect();
        let evaluate = |time, random| {
            let facts =
                NameFacts { time: UnixMillis(time), zone: &zone, random, partition_keys: &keys, error_type: "" };
            bucket::as_typed(&(template.evaluate(&facts) + delivery)).to_string()
        };
        let head = |step: u64| shape(last_part(evaluate(step * STEP_MS, 0).strip_suffix(delivery).unwrap_or_default()));
        let heads = (0..YEAR_MS / STEP_MS).map(head).take_while(|head| !head.is_empty()).collect();
        let is_random =
            evaluate(0, 0).split('/').zip(evaluate(0, 1).split('/')).map(|(one, other)| one != other).collect();
        all.retain(|other| other != delivery);
        Ok(Names { delivery: delivery.to_owned(), others: all, zone, heads, is_random })
    }

    /// `None` if the object is not one with records of this delivery.
    pub(super) fn parse(&self, object: &str) -> Option<Name> {
        let (stem, rest) = split_at_time(object)?;
        let (named, version) = stem.rsplit_once('-')?;
        let prefix = named.strip_suffix(&self.delivery)?;
        let extension = rest.get(TIME.len() + ID.len()..)?;
        if extension == ERRORS_EXTENSION || !self.may_end_prefix(last_part(prefix), named) {
            return None;
        }
        let planned = DateTime::strptime("-%Y-%m-%d-%H-%M-%S", &rest[..TIME.len()]).ok()?;
        let fixed = prefix.split('/').enumerate().filter(|(nth, _)| self.is_random.get(*nth) != Some(&true));
        Some(Name {
            folder: fixed.map(|(_, part)| part).collect::<Vec<_>>().join("/"),
            version: version.parse().ok()?,
            planned: UnixMillis(self.zone.to_timestamp(planned).ok()?.as_millisecond().try_into().unwrap_or(0)),
            is_lines: Compression::ALL.iter().any(|compression| compression.extension() == extension),
        })
    }

    /// Whether an object that is not of this delivery has the records of one that no longer exists.
    pub(super) fn is_orphan(&self, object: &str) -> bool {
        let named = split_at_time(object).and_then(|(stem, _)| stem.rsplit_once('-'));
        !object.ends_with(ERRORS_EXTENSION)
            && named.is_some_and(|(named, _)| !self.others.iter().any(|other| named.ends_with(other)))
    }

    fn may_end_prefix(&self, head: &str, named: &str) -> bool {
        let head = shape(head);
        let is_longer_match = |other: &String| other.len() > self.delivery.len() && named.ends_with(other);
        let fits = |wanted: &String| match wanted.rsplit_once(ANY) {
            Some((_, end)) => head.ends_with(end) && !self.others.iter().any(is_longer_match),
            None => head == *wanted,
        };
        head.is_empty() || self.heads.iter().any(fits)
    }
}

fn split_at_time(object: &str) -> Option<(&str, &str)> {
    Some(object.split_at(object.rmatch_indices('-').find(|(at, _)| is_time_and_id(&object[*at..]))?.0))
}

fn is_time_and_id(text: &str) -> bool {
    let mut pairs = text.bytes().zip(TIME.bytes().chain(ID.bytes()));
    text.len() >= TIME.len() + ID.len() && pairs.all(|(found, wanted)| (found == b'-') == (wanted == b'-'))
}

fn last_part(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

/// The text with a `0` for each run of digits.
fn shape(text: &str) -> String {
    let mut letters: Vec<_> = text.chars().map(|letter| if letter.is_ascii_digit() { '0' } else { letter }).collect();
    letters.dedup_by(|one, other| *one == '0' && *other == '0');
    letters.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(prefix: &str, stem: &str, extension: &str) -> Option<Name> {
        let names = Names::new("archive", prefix, "Europe/Berlin", vec!["old-archive".to_owned()]).unwrap();
        names.parse(&format!("{stem}-2027-01-15-09-00-00-3f9a1c2b-0000-4000-8000-0123456789ab{extension}"))
    }

    #[test]
    fn objects_of_other_deliveries_and_error_outputs_are_left_out() {
        let name = Name { folder: "a/".into(), version: 12, planned: UnixMillis(1_800_000_000_000), is_lines: false };
        assert_eq!(parsed("a/", "a/archive-12", ".parquet"), Some(name));
        for (stem, extension) in
            [("archive-2-1", ".parquet"), ("my-archive-1", ""), ("archive-1", ".failed"), ("ä", "")]
        {
            assert_eq!(parsed("a/", stem, extension), None, "{stem}");
        }
    }

    #[test]
    fn a_prefix_need_not_end_with_a_slash() {
        for (prefix, evaluated) in [
            ("orders", "orders2027/01/15/09/"),
            ("day=!{timestamp:yyyy-M-d}", "day=2027-1-15"),
            ("!{timestamp:yyyy/MMM}_", "2027/Dec_"),
            ("!{timestamp:yyyy}/part-", "2027/part-"),
            ("c=!{partitionKeyFromQuery:c}", "c=ada"),
            ("a/!{firehose:random-string}", "a/3f9a1c2b3f9"),
        ] {
            assert!(parsed(prefix, &format!("{evaluated}archive-1"), ".pq").is_some(), "{prefix}");
            assert!(parsed(prefix, &format!("{evaluated}old-archive-1"), ".pq").is_none(), "{prefix}");
        }
    }

    #[test]
    fn random_folders_count_as_one() {
        assert_eq!(parsed("a/!{firehose:random-string}/b/", "a/3f9a1c2b3f9/b/archive-1", "").unwrap().folder, "a/b/");
    }
}
