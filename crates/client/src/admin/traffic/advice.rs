//! The traffic of one shard and its heaviest keys, and what would relieve the shard. Pure.
//!
//! Holds: an advised split leaves hash keys on both sides. The keys that are not among the heaviest are taken to be spread
//! evenly over the shard's range, as MD5 spreads them.

use std::fmt;

use thalweg_catalog::{Distribution, Heat, StreamSettings, Traffic};
use thalweg_types::{HashKey, HashRange, ShardId};

/// No split helps if one key has more than this part of the limits of a shard, or of a shard without limits.
const ONE_KEY_PART: f64 = 0.5;

/// What is written to a shard in a second.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ShardTraffic {
    /// The shard.
    pub shard: ShardId,
    /// Its hash keys.
    pub range: HashRange,
    /// All its records.
    pub traffic: Traffic,
    /// Why it is hot, if it is.
    pub heat: Option<Heat>,
    /// Its heaviest keys, if they were asked for: at most ten, each with at least a hundredth of the shard.
    pub keys: Vec<KeyTraffic>,
    /// What would relieve it, if its keys were asked for and it is written to.
    pub advice: Option<Advice>,
}

/// What is written under a partition key in a second, estimated from a sample.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct KeyTraffic {
    /// The key.
    pub partition_key: String,
    /// Its MD5, or the explicit hash key of its latest record.
    pub hash_key: HashKey,
    /// Its records.
    pub traffic: Traffic,
}

/// What would relieve a shard.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub enum Advice {
    /// A split divides its traffic best at this hash key, the first of the upper child.
    Split {
        /// Where to split.
        at: HashKey,
        /// The part of the traffic that the lower child would get.
        lower_part: f64,
    },
    /// Its heaviest key alone would make any shard hot.
    SpreadKey {
        /// The key's part of the shard's limits, if there are any.
        part_of_limits: Option<f64>,
    },
}

impl Advice {
    pub(super) fn of(shard: &ShardTraffic, settings: &StreamSettings) -> Option<Advice> {
        if shard.traffic.weight() <= 0.0 {
            return None;
        }
        let keys = if settings.distribution == Distribution::Auto { &[][..] } else { &shard.keys };
        if let Some(heaviest) = keys.first() {
            let part_of_limits = heaviest.traffic.part_of_limits(&settings.limits.shard_limits());
            if part_of_limits.unwrap_or(heaviest.traffic.part_of(shard.traffic)) > ONE_KEY_PART {
                return Some(Advice::SpreadKey { part_of_limits });
            }
        }
        let points = keys.iter().map(|key| (key.hash_key, key.traffic.part_of(shard.traffic)));
        best_split(shard.range, points.collect()).map(|(at, lower_part)| Advice::Split { at, lower_part })
    }
}

/// The split that comes closest to halves, with the part below it. `points` are hash keys with their parts of the shard.
fn best_split(range: HashRange, mut points: Vec<(HashKey, f64)>) -> Option<(HashKey, f64)> {
    points.retain(|(key, _)| range.contains(*key));
    points.sort_by_key(|(key, _)| *key);
    let spread = (1.0 - points.iter().map(|(_, part)| part).sum::<f64>()).max(0.0);
    let (start, width) = (range.start().0, range.width_minus_one() as f64);
    let (mut after, mut below, mut candidates) = (start, 0.0, Vec::new());
    // A split after one point and up to the next has the same points below it.
    for (HashKey(until), part) in points.into_iter().chain([(range.end(), 0.0)]) {
        if until > after {
            let ideal = match spread > 0.0 {
                true => start.saturating_add(((0.5 - below) / spread * width) as u128),
                false => after.midpoint(until),
            };
            let at = ideal.clamp(after + 1, until);
            candidates.push((HashKey(at), (below + spread * (at - start) as f64 / width).min(1.0)));
        }
        (after, below) = (until, below + part);
    }
    candidates.into_iter().min_by(|(_, a), (_, b)| (a - 0.5).abs().total_cmp(&(b - 0.5).abs()))
}

impl fmt::Display for Advice {
    /// Sentences that name no key, so that each caller shows users' text in its own way.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Advice::Split { lower_part, .. } => {
                let lower = (lower_part * 100.0).round();
                write!(
                    f,
                    "A split would help: the two new shards would receive about {lower} % and {} % of the traffic.",
                    100.0 - lower
                )
            }
            Advice::SpreadKey { part_of_limits } => {
                match part_of_limits {
                    Some(part) => write!(
                        f,
                        "This partition key alone uses {:.0} % of a shard's throughput limit. ",
                        part * 100.0
                    )?,
                    None => f.write_str("This partition key alone accounts for most of the shard's traffic. ")?,
                }
                f.write_str(
                    "A split would not help, because a partition key always maps to one shard. Change the producers to \
                     spread these records over several partition keys",
                )?;
                f.write_str(if part_of_limits.is_some() { ", or raise the stream's limits." } else { "." })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_catalog::LimitsProfile;

    use super::*;

    /// The advice for a shard of the hash keys up to 1,000 that takes 900 records a second.
    fn advice(keys: &[(u128, f64)], settings: &StreamSettings) -> Option<Advice> {
        let records = |records| Traffic { bytes: 0.0, records };
        let key = |(at, count): &(u128, f64)| KeyTraffic {
            partition_key: at.to_string(),
            hash_key: HashKey(*at),
            traffic: records(*count),
        };
        let (range, keys) = (HashRange::new(HashKey(0), HashKey(1_000)).unwrap(), keys.iter().map(key).collect());
        let shard = ShardTraffic { shard: ShardId(0), range, traffic: records(900.0), heat: None, keys, advice: None };
        Advice::of(&shard, settings)
    }

    #[test]
    fn a_split_goes_between_two_heavy_keys_and_otherwise_through_the_middle() {
        let unlimited = StreamSettings::default();
        assert_eq!(advice(&[], &unlimited), Some(Advice::Split { at: HashKey(500), lower_part: 0.5 }));
        let two = advice(&[(10, 450.0), (20, 450.0)], &unlimited);
        assert_eq!(two, Some(Advice::Split { at: HashKey(15), lower_part: 0.5 }));
    }

    #[test]
    fn no_split_is_advised_for_a_key_that_would_make_any_shard_hot() {
        let (unlimited, one) = (StreamSettings::default(), [(10, 800.0)]);
        assert_eq!(advice(&one, &unlimited), Some(Advice::SpreadKey { part_of_limits: None }));
        let limited = StreamSettings { limits: LimitsProfile::Kinesis, ..unlimited.clone() };
        assert_eq!(advice(&one, &limited), Some(Advice::SpreadKey { part_of_limits: Some(0.8) }));
        assert!(matches!(advice(&[(10, 480.0)], &limited), Some(Advice::Split { .. })));
        let by_chance = StreamSettings { distribution: Distribution::Auto, ..unlimited };
        assert!(matches!(advice(&one, &by_chance), Some(Advice::Split { .. })));
    }

    proptest! {
        #[test]
        fn an_advised_split_is_possible_and_no_worse_than_the_heaviest_key_demands(
            ends: (u128, u128), points in proptest::collection::vec((any::<u128>(), 0.0..0.1_f64), 0..10),
        ) {
            let range = HashRange::new(HashKey(ends.0.min(ends.1)), HashKey(ends.0.max(ends.1))).unwrap();
            let within = |at: u128| HashKey(range.start().0 + at % range.width_minus_one().max(1));
            let (at, lower) = best_split(range, points.iter().map(|(at, part)| (within(*at), *part)).collect()).unwrap();
            prop_assert!(range.split_at(at).is_some());
            prop_assert!((lower - 0.5).abs() <= 0.051, "{lower}");
        }
    }
}
