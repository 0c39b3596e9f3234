//! What is written in a second, and when that makes a shard hot. Pure.

use std::fmt;
use std::iter::Sum;
use std::ops::{Add, Mul, Sub};

use crate::ShardLimits;

/// A record weighs as much as this many bytes: the ratio of the two write limits of a Kinesis shard.
const BYTES_OF_A_RECORD: f64 = 1_024.0;
/// A shard with limits is hot above this part of them.
const HOT_PART_OF_LIMITS: f64 = 0.5;
/// A shard without limits is hot above this multiple of the mean of the other shards.
const HOT_TIMES_OTHERS: f64 = 3.0;
/// Below five records a second, differences between shards are chance.
const HOT_WEIGHT_MIN: f64 = 5.0 * BYTES_OF_A_RECORD;

/// Bytes and records, usually of one second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Traffic {
    /// Data and partition keys, before compression.
    pub bytes: f64,
    /// Records; a packed one counts once.
    pub records: f64,
}

/// Why a shard is hot.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Heat {
    /// It takes this part of what its limits allow, which is more than half.
    PartOfLimits(f64),
    /// It has no limits, and takes this multiple of the mean of the other shards, which is more than three. Infinite if
    /// they take nothing.
    TimesOthers(f64),
}

impl Traffic {
    /// One number by which traffic is compared.
    pub fn weight(self) -> f64 {
        self.bytes + self.records * BYTES_OF_A_RECORD
    }

    /// Its part of `whole`, from 0 to 1.
    pub fn part_of(self, whole: Traffic) -> f64 {
        if whole.weight() > 0.0 { (self.weight() / whole.weight()).min(1.0) } else { 0.0 }
    }

    /// Its part of the write limit that it comes closest to; `None` without write limits.
    pub fn part_of_limits(self, limits: &ShardLimits) -> Option<f64> {
        let of_bytes = limits.write_bytes_per_second.map(|limit| self.bytes / limit as f64);
        let of_records = limits.write_records_per_second.map(|limit| self.records / f64::from(limit));
        of_bytes.into_iter().chain(of_records).reduce(f64::max)
    }

    /// Whether a shard with this traffic is hot, in a stream whose `open_shards` take `whole` together.
    pub fn heat(self, whole: Traffic, open_shards: u32, limits: &ShardLimits) -> Option<Heat> {
        if let Some(part) = self.part_of_limits(limits) {
            return (part > HOT_PART_OF_LIMITS).then_some(Heat::PartOfLimits(part));
        }
        let others = open_shards.checked_sub(1).filter(|others| *others > 0)?;
        let times = self.weight() / ((whole - self).weight() / f64::from(others));
        (self.weight() >= HOT_WEIGHT_MIN && times > HOT_TIMES_OTHERS).then_some(Heat::TimesOthers(times))
    }
}

impl fmt::Display for Heat {
    /// What follows "it takes".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Heat::PartOfLimits(part) => write!(f, "{:.0} % of its throughput limit", part * 100.0),
            Heat::TimesOthers(times) if *times >= 100.0 => f.write_str("nearly all of the stream's write traffic"),
            Heat::TimesOthers(times) => write!(f, "{times:.0} times the mean of the other shards"),
        }
    }
}

impl Add for Traffic {
    type Output = Traffic;

    fn add(self, other: Traffic) -> Traffic {
        Traffic { bytes: self.bytes + other.bytes, records: self.records + other.records }
    }
}

impl Sub for Traffic {
    type Output = Traffic;

    /// Never below zero, because traffic is estimated.
    fn sub(self, other: Traffic) -> Traffic {
        Traffic { bytes: (self.bytes - other.bytes).max(0.0), records: (self.records - other.records).max(0.0) }
    }
}

impl Mul<f64> for Traffic {
    type Output = Traffic;

    fn mul(self, factor: f64) -> Traffic {
        Traffic { bytes: self.bytes * factor, records: self.records * factor }
    }
}

impl Sum for Traffic {
    fn sum<I: Iterator<Item = Traffic>>(parts: I) -> Traffic {
        parts.fold(Traffic::default(), Add::add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn records(records: f64) -> Traffic {
        Traffic { bytes: 0.0, records }
    }

    #[test]
    fn with_limits_a_shard_is_hot_above_half_of_either() {
        let heat = |traffic: Traffic| traffic.heat(traffic, 1, &ShardLimits::KINESIS);
        assert_eq!(heat(records(500.0)), None);
        assert_eq!(heat(records(750.0)), Some(Heat::PartOfLimits(0.75)));
        assert_eq!(heat(Traffic { bytes: 1_048_576.0, records: 1.0 }), Some(Heat::PartOfLimits(1.0)));
    }

    #[test]
    fn without_limits_a_shard_is_hot_beside_the_others() {
        let heat = |own, whole, shards| records(own).heat(records(whole), shards, &ShardLimits::NONE);
        assert_eq!(heat(80.0, 100.0, 2), Some(Heat::TimesOthers(4.0)));
        assert_eq!(heat(70.0, 100.0, 2), None);
        assert_eq!(heat(100.0, 100.0, 4), Some(Heat::TimesOthers(f64::INFINITY)));
        assert_eq!(heat(100.0, 100.0, 1), None, "there are no others");
        assert_eq!(heat(2.0, 2.0, 4), None, "a trickle is not hot");
    }
}
