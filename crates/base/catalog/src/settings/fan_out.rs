//! Fan-out consumers: named readers that are registered with a stream and receive its records by push.
//!
//! Holds: the pair of name and creation second identifies one registration for ever. If a name is
//! registered again within the second of its last registration, the new one gets a later second, even if
//! the stream was deleted and created again in between; see [`Retired`].

use std::collections::{BTreeMap, BTreeSet};

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use thalweg_types::{StreamName, UnixMillis};

use crate::{Edit, Refusal, tags};

/// Most consumers of one stream.
pub(crate) const CONSUMERS_MAX: usize = 20;
/// Most consumers of an on-demand stream while the account's commitment is enabled.
pub(crate) const CONSUMERS_COMMITTED_MAX: usize = 50;
/// Most characters of a consumer's name; at least one.
pub(crate) const CONSUMER_NAME_CHARS_MAX: usize = 128;
/// Removed consumers whose creation second is older than this, in milliseconds, need not be remembered:
/// the clocks of successive controller leaders are unlikely to differ by more.
const RETIRED_MS: u64 = 3_600_000;
/// Most removed consumers that are remembered.
const RETIRED_MAX: usize = 10_000;

/// A registered consumer of a stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FanOutConsumer {
    /// 1 to 128 characters of `[a-zA-Z0-9_.-]`, unique in the stream.
    pub name: String,
    /// When it was registered. No other registration of this name and stream has the same second.
    pub created_at: UnixMillis,
    /// The user's tags; at most 50.
    #[serde(default)]
    pub tags: BTreeMap<String, String>,
    /// Resource policy, exactly as it was written.
    #[serde(default)]
    pub policy: Option<String>,
}

/// Refers to a consumer by name, and to one registration of that name if it is known.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ConsumerRef {
    /// Its name.
    pub name: String,
    /// The second since the epoch in which it was registered; `None` means any registration.
    #[serde(default)]
    pub created_second: Option<u64>,
}

impl From<&str> for ConsumerRef {
    fn from(name: &str) -> ConsumerRef {
        ConsumerRef { name: name.to_owned(), created_second: None }
    }
}

impl From<&FanOutConsumer> for ConsumerRef {
    /// Refers to exactly this registration.
    fn from(consumer: &FanOutConsumer) -> ConsumerRef {
        ConsumerRef { name: consumer.name.clone(), created_second: Some(consumer.created_at.secs()) }
    }
}

impl ConsumerRef {
    /// Whether this refers to `consumer`.
    pub fn names(&self, consumer: &FanOutConsumer) -> bool {
        let second = self.created_second.is_none_or(|second| second == consumer.created_at.secs());
        second && self.name == consumer.name
    }
}

/// A requested change of a consumer. Absent fields stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ConsumerPatch {
    /// Tags to set. They are set after the others are removed.
    pub set_tags: BTreeMap<String, String>,
    /// Keys of tags to remove; unknown ones are ignored.
    pub remove_tags: BTreeSet<String>,
    /// The new resource policy, or none.
    pub policy: Edit<String>,
}

/// Checks that `name` is valid for a consumer.
pub(crate) fn check_name(name: &str) -> Result<(), Refusal> {
    let allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.' | b'-');
    let good = (1..=CONSUMER_NAME_CHARS_MAX).contains(&name.len()) && name.bytes().all(allowed);
    if good { Ok(()) } else { Err(Refusal::ConsumerName { name: tags::shown(name) }) }
}

/// The creation seconds of removed consumers, kept while a new registration could get the same second.
/// At most [`RETIRED_MAX`] are kept. Beyond that the oldest are dropped, and new registrations get a
/// second after all dropped ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Retired {
    /// The last second of each consumer, by stream and name.
    pub(crate) last: OrdMap<StreamName, BTreeMap<String, u64>>,
    /// The latest second that was dropped.
    pub(crate) forgotten: u64,
}

impl Retired {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Retired::default()
    }

    /// Remembers a consumer that is removed.
    pub(crate) fn note(&mut self, stream: &StreamName, consumer: &FanOutConsumer) {
        let seconds = self.last.entry(stream.clone()).or_default();
        let last = seconds.entry(consumer.name.clone()).or_default();
        *last = (*last).max(consumer.created_at.secs());
        if self.last.values().map(BTreeMap::len).sum::<usize>() > RETIRED_MAX
            && let Some(oldest) = self.last.values().flat_map(BTreeMap::values).min().copied()
        {
            self.forget(|second| second <= oldest);
        }
    }

    /// The creation time of a consumer that is registered at `now`: `now` itself, or the next second
    /// that this name has certainly never had.
    pub(crate) fn created_at(&self, stream: &StreamName, name: &str, now: UnixMillis) -> UnixMillis {
        let known = self.last.get(stream).and_then(|seconds| seconds.get(name)).copied();
        let taken = known.unwrap_or(0).max(self.forgotten);
        if now.secs() > taken { now } else { UnixMillis(taken.saturating_add(1).saturating_mul(1000)) }
    }

    /// Drops seconds that no clock is likely to return again. If one does, the new registration gets a
    /// second after all dropped ones.
    pub(crate) fn forget_before(&mut self, now: UnixMillis) {
        let horizon = now.minus_ms(RETIRED_MS).secs();
        self.forget(|second| second < horizon);
    }

    fn forget(&mut self, goes: impl Fn(u64) -> bool) {
        let stale = self.last.iter().filter(|(_, seconds)| seconds.values().any(|second| goes(*second)));
        let stale: Vec<StreamName> = stale.map(|(stream, _)| stream.clone()).collect();
        for stream in stale {
            let mut seconds = self.last.remove(&stream).unwrap_or_default();
            seconds.retain(|_, second| {
                let kept = !goes(*second);
                self.forgotten = if kept { self.forgotten } else { self.forgotten.max(*second) };
                kept
            });
            if !seconds.is_empty() {
                self.last.insert(stream, seconds);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn consumer(name: String, second: u64) -> FanOutConsumer {
        FanOutConsumer { name, created_at: UnixMillis(second * 1000), tags: BTreeMap::new(), policy: None }
    }

    #[test]
    fn consumers_that_are_gone_are_remembered_up_to_a_bound_and_no_second_is_given_twice() {
        let (mut retired, stream) = (Retired::default(), "orders".parse::<StreamName>().unwrap());
        let of = |number: u64| consumer(format!("c{number}"), 1_000 + number / 100);
        let count = RETIRED_MAX as u64 + 5_000;
        (0..count).for_each(|number| retired.note(&stream, &of(number)));
        assert!(retired.last.values().map(BTreeMap::len).sum::<usize>() <= RETIRED_MAX);
        for number in [0, 4_999, 5_000, count - 1] {
            let gone = of(number);
            let again = retired.created_at(&stream, &gone.name, gone.created_at);
            assert!(again.secs() > gone.created_at.secs(), "{}", gone.name);
        }
        let later = UnixMillis(2_000_000);
        assert_eq!(retired.created_at(&stream, "c0", later), later, "later registrations are not affected");
    }
}
