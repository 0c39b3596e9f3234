//! The whole name of an object.

use super::pattern::Pattern;
use super::{NameFacts, random};

/// The name of an object of records, as Amazon Data Firehose forms it: the prefix, then
/// `DELIVERY-VERSION-yyyy-MM-dd-HH-mm-ss-UUID`, and the extension. `version` is that of the delivery's settings, and
/// `prefix` is already [evaluated](super::Prefix::evaluate), perhaps with another time.
pub fn object_name(prefix: &str, delivery: &str, version: u64, facts: &NameFacts<'_>, extension: &str) -> String {
    let time = Pattern::parse("yyyy-MM-dd-HH-mm-ss").expect("the pattern is one").format(facts.local_time());
    format!("{prefix}{delivery}-{version}-{time}-{}{extension}", random::uuid(facts.random))
}

/// The name of an object of a channel of Kinesis: the evaluated prefix, a UUID, and the extension.
pub fn short_object_name(prefix: &str, facts: &NameFacts<'_>, extension: &str) -> String {
    let separator = if prefix.is_empty() || prefix.ends_with('/') { "" } else { "-" };
    format!("{prefix}{separator}{}{extension}", random::uuid(facts.random))
}
