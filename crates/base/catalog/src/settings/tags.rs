//! The tags of streams and consumers, and the limits on their number, length and characters.

use std::collections::{BTreeMap, BTreeSet};

use crate::Refusal;

/// Most tags on one stream or consumer.
pub(crate) const TAGS_MAX: usize = 50;
/// Most characters of a tag's key; at least one.
pub(crate) const TAG_KEY_CHARS_MAX: usize = 128;
/// Most characters of a tag's value; it may be empty.
pub(crate) const TAG_VALUE_CHARS_MAX: usize = 256;

/// Prefix of keys that are reserved for the service.
const RESERVED: &str = "aws:";

/// Whether only the service may set this key.
pub fn is_reserved_tag(key: &str) -> bool {
    key.get(..RESERVED.len()).is_some_and(|start| start.eq_ignore_ascii_case(RESERVED))
}

/// Checks a requested change. Tags that exist can always be removed, because an earlier version with
/// fewer rules may have accepted them.
pub(crate) fn check_change(
    current: &BTreeMap<String, String>,
    set: &BTreeMap<String, String>,
    remove: &BTreeSet<String>,
) -> Result<(), Refusal> {
    check(set)?;
    let is_bad = |text: &str| text.chars().any(|c| c.is_control() || !is_allowed(c));
    let removed = remove.iter().filter(|key| !current.contains_key(*key));
    if let Some(key) = set.keys().chain(removed).find(|key| is_bad(key) || is_reserved_tag(key)) {
        return Err(Refusal::TagKey { key: shown(key) });
    }
    match set.iter().find(|(_, value)| is_bad(value)) {
        Some((key, value)) => Err(Refusal::TagValue { key: shown(key), value: shown(value) }),
        None => Ok(()),
    }
}

/// Checks a complete set of tags.
pub(crate) fn check(tags: &BTreeMap<String, String>) -> Result<(), Refusal> {
    for (key, value) in tags {
        if !(1..=TAG_KEY_CHARS_MAX).contains(&key.chars().count()) || !key.chars().all(is_allowed) {
            return Err(Refusal::TagKey { key: shown(key) });
        }
        if value.chars().count() > TAG_VALUE_CHARS_MAX || !value.chars().all(is_allowed) {
            return Err(Refusal::TagValue { key: shown(key), value: shown(value) });
        }
    }
    if tags.len() > TAGS_MAX { Err(Refusal::TooManyTags { given: tags.len() }) } else { Ok(()) }
}

/// Returns the tags after `remove` and then `set`, if they are valid.
pub(crate) fn changed(
    current: &BTreeMap<String, String>,
    set: &BTreeMap<String, String>,
    remove: &BTreeSet<String>,
) -> Result<BTreeMap<String, String>, Refusal> {
    let mut next = current.clone();
    next.retain(|key, _| !remove.contains(key));
    next.extend(set.iter().map(|(key, value)| (key.clone(), value.clone())));
    check(&next).map(|()| next)
}

/// Letters and digits of any script, white space, and `_ . / = + - % @ :`.
fn is_allowed(c: char) -> bool {
    c.is_alphanumeric() || c.is_whitespace() || "_./=+-%@:".contains(c)
}

/// Shortens a text of any length for an error message.
pub(crate) fn shown(given: &str) -> String {
    given.chars().take(TAG_VALUE_CHARS_MAX).collect()
}
