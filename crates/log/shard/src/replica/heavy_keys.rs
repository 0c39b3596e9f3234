//! The traffic of a shard, and the partition keys that cause most of it. Pure.
//!
//! ```text
//!   batch ──► a sample of its records ──► counters of the heaviest keys (space-saving) ──► fade with age
//! ```
//! A key that has no counter takes over the lightest one, and inherits its rank but not its traffic. Holds: a key with more
//! than one part in [`COUNTERS`] of the sampled traffic has a counter, and no key is credited with the traffic of another.
//! A batch of a busy shard costs at most [`SAMPLE_RECORDS`] searches of the counters.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, Instant};

use thalweg_catalog::Traffic;
use thalweg_proto::aggregated;
use thalweg_types::{HashKey, Record, RecordBatch};

/// Keys that are counted at a time.
const COUNTERS: usize = 32;
/// Most records of a batch that are looked at, in a busy shard and in a quiet one, which has few batches to learn from.
const SAMPLE_RECORDS: usize = 8;
const QUIET_SAMPLE_RECORDS: usize = 256;
/// A shard is quiet below this many records within the window.
const QUIET_RECORDS: f64 = 4_096.0;
/// One in this many sampled records of the Kinesis Producer Library is unpacked, because that costs its MD5.
const UNPACKED_ONE_IN: u32 = 32;
/// Rates cover this time. For the shares of keys, a record of this age counts 1/e as much as a new one.
const WINDOW: Duration = Duration::from_secs(60);
const RATE_STEP: Duration = Duration::from_secs(1);
/// The counters fade in steps of at least this time.
const FADE_STEP: Duration = Duration::from_millis(250);
/// A first burst is spread over at least this time.
const MEASURED_MIN: Duration = Duration::from_secs(2);
/// After this time without a batch, traffic has faded below a hundredth.
const IDLE_AFTER: Duration = Duration::from_secs(300);

/// A partition key and its traffic.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct HeavyKey {
    pub(crate) partition_key: String,
    pub(crate) explicit_hash_key: Option<HashKey>,
    pub(crate) traffic: Traffic,
}

/// What a search of the counters reads.
#[derive(Clone, Copy, Debug)]
struct Rank {
    fingerprint: u64,
    /// The weight of the key's traffic, and of the keys that had the counter before.
    weight: f64,
}

/// The measurements of one leader.
#[derive(Debug)]
pub(crate) struct HeavyKeys {
    ranks: Vec<Rank>,
    /// In the order of `ranks`.
    keys: Vec<HeavyKey>,
    /// When each key was last sampled, in the same order.
    seen: Vec<Instant>,
    total: Traffic,
    /// The traffic of each step of the window, with its beginning. It does not fade.
    steps: VecDeque<(Instant, Traffic)>,
    /// The traffic of the packed records since one was unpacked, and their number.
    packed: (Traffic, u32),
    began: Instant,
    faded: Instant,
    last_batch: Instant,
    /// Seeds the choice of a sample. Keys often come in a fixed rotation, with which a fixed stride would resonate.
    batches: u64,
}

impl HeavyKeys {
    pub(crate) fn new(now: Instant) -> HeavyKeys {
        let (ranks, keys, seen, total, steps, packed) = Default::default();
        HeavyKeys { ranks, keys, seen, total, steps, packed, began: now, faded: now, last_batch: now, batches: 0 }
    }

    pub(crate) fn note(&mut self, batch: &RecordBatch, now: Instant) {
        self.fade(now);
        self.last_batch = now;
        let count = batch.record_count();
        let sample = self.sample(count);
        let written = Traffic { bytes: batch.counted_bytes() as f64, records: count as f64 };
        self.total = self.total + written;
        match self.steps.back_mut() {
            Some((began, sum)) if now < *began + RATE_STEP => *sum = *sum + written,
            _ => {
                self.steps.retain(|(began, _)| is_in_window(*began, now));
                self.steps.push_back((now, written));
            }
        }
        let (mut records, mut next) = (batch.records(), 0);
        for (place, stands_for) in sample {
            let Some(record) = records.nth(place - next) else { break };
            next = place + 1;
            let traffic = Traffic { bytes: record.counted_bytes() as f64, records: 1.0 } * stands_for as f64;
            match thalweg_types::looks_packed(&record.data) {
                true => self.note_packed(&record, traffic),
                false => self.count(&record.partition_key, record.explicit_hash_key, traffic),
            }
        }
    }

    /// The key of a packed record says nothing, so its traffic goes to the keys inside.
    fn note_packed(&mut self, record: &Record, traffic: Traffic) {
        let (waiting, seen) = self.packed;
        self.packed = (waiting + traffic, seen.wrapping_add(1));
        if seen % UNPACKED_ONE_IN != 0 {
            return;
        }
        let traffic = std::mem::take(&mut self.packed.0);
        let Some(inside) = aggregated::unpack(&record.data).filter(|inside| !inside.is_empty()) else {
            return self.count(&record.partition_key, record.explicit_hash_key, traffic);
        };
        let bytes = |place: usize| (inside[place].data.len() + inside[place].partition_key.len()).max(1);
        let all: usize = (0..inside.len()).map(bytes).sum();
        for (place, record) in inside.iter().enumerate() {
            self.count(&record.partition_key, record.explicit_hash_key, traffic * (bytes(place) as f64 / all as f64));
        }
    }

    /// Cuts `count` records into equal stretches. Returns a random place in each, with the length of its stretch.
    fn sample(&mut self, count: usize) -> impl Iterator<Item = (usize, usize)> + use<> {
        let stretches =
            count.min(if self.total.records < QUIET_RECORDS { QUIET_SAMPLE_RECORDS } else { SAMPLE_RECORDS });
        self.batches += 1;
        let mut random = self.batches.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (0..stretches).map(move |stretch| {
            let (start, end) = (stretch * count / stretches, (stretch + 1) * count / stretches);
            random = (random ^ (random >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9).wrapping_add(1);
            (start + (random >> 32) as usize % (end - start), end - start)
        })
    }

    fn count(&mut self, partition_key: &str, explicit_hash_key: Option<HashKey>, traffic: Traffic) {
        let mut hasher = DefaultHasher::new();
        partition_key.hash(&mut hasher);
        let fingerprint = hasher.finish();
        let known = self.ranks.iter().position(|rank| rank.fingerprint == fingerprint);
        let counter = known.unwrap_or_else(|| {
            let counter = self.free_counter();
            let key = &mut self.keys[counter];
            key.partition_key.clear();
            key.partition_key.push_str(partition_key);
            key.traffic = Traffic::default();
            counter
        });
        self.seen[counter] = self.last_batch;
        self.ranks[counter] = Rank { fingerprint, weight: self.ranks[counter].weight + traffic.weight() };
        let key = &mut self.keys[counter];
        (key.explicit_hash_key, key.traffic) = (explicit_hash_key, key.traffic + traffic);
    }

    /// A new counter, or else the lightest.
    fn free_counter(&mut self) -> usize {
        if self.ranks.len() < COUNTERS {
            self.ranks.push(Rank { fingerprint: 0, weight: 0.0 });
            self.seen.push(self.last_batch);
            self.keys.push(HeavyKey {
                partition_key: String::new(),
                explicit_hash_key: None,
                traffic: Traffic::default(),
            });
            return self.ranks.len() - 1;
        }
        (0..COUNTERS).min_by(|a, b| self.ranks[*a].weight.total_cmp(&self.ranks[*b].weight)).unwrap_or(0)
    }

    fn fade(&mut self, now: Instant) {
        if now.saturating_duration_since(self.faded) < FADE_STEP {
            return;
        }
        let left = left_after(now - std::mem::replace(&mut self.faded, now));
        self.ranks.iter_mut().for_each(|rank| rank.weight *= left);
        self.keys.iter_mut().for_each(|key| key.traffic = key.traffic * left);
        (self.total, self.packed.0) = (self.total * left, self.packed.0 * left);
    }

    /// What the shard has received per second, within the window.
    pub(crate) fn traffic(&self, now: Instant) -> Traffic {
        let measured = now.saturating_duration_since(self.began).clamp(MEASURED_MIN, WINDOW);
        let recent = self.steps.iter().filter(|(began, _)| is_in_window(*began, now));
        recent.map(|(_, traffic)| *traffic).sum::<Traffic>() * measured.as_secs_f64().recip()
    }

    /// At most `limit` keys of the window with their shares of that rate, the heaviest first.
    pub(crate) fn heaviest(&self, limit: usize, now: Instant) -> Vec<HeavyKey> {
        let select = |is_recent: bool| {
            let selected = self.keys.iter().zip(&self.seen).filter(move |(_, at)| is_in_window(**at, now) == is_recent);
            selected.map(|(key, _)| key)
        };
        let weight = |is_recent| select(is_recent).map(|key| key.traffic).sum::<Traffic>().weight();
        let factor = self.traffic(now).weight() / (self.total.weight() - weight(false)).max(weight(true));
        let mut keys = Vec::from_iter(select(true));
        keys.sort_by(|a, b| b.traffic.weight().total_cmp(&a.traffic.weight()));
        keys.into_iter().take(limit).map(|key| HeavyKey { traffic: key.traffic * factor, ..key.clone() }).collect()
    }

    pub(crate) fn is_idle(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.last_batch) > IDLE_AFTER
    }
}

fn is_in_window(time: Instant, now: Instant) -> bool {
    now.saturating_duration_since(time) <= WINDOW
}

/// The part of a count that is left after this time.
fn left_after(time: Duration) -> f64 {
    (-time.as_secs_f64() / WINDOW.as_secs_f64()).exp()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_proto::aggregated::PackedRecord;
    use thalweg_types::BatchBuilder;

    use super::*;

    const TICK: Duration = Duration::from_millis(100);

    fn batch(records: impl IntoIterator<Item = Record>) -> RecordBatch {
        let mut builder = BatchBuilder::with_capacity(0);
        records.into_iter().for_each(|record| builder.push(&record).unwrap());
        builder.finish().unwrap()
    }

    /// Writes ten batches a second, and returns the time afterwards.
    fn write(keys: &mut HeavyKeys, mut now: Instant, batches: impl Iterator<Item = RecordBatch>) -> Instant {
        for batch in batches {
            keys.note(&batch, now);
            now += TICK;
        }
        now
    }

    fn fresh() -> (HeavyKeys, Instant) {
        let now = tokio::time::Instant::now().into_std();
        (HeavyKeys::new(now), now)
    }

    fn top(keys: &HeavyKeys, now: Instant) -> (String, f64) {
        let first = keys.heaviest(1, now).remove(0);
        (first.partition_key, first.traffic.part_of(keys.traffic(now)))
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn a_key_in_a_fixed_rotation_among_unique_ones_gets_its_share(period in 1_usize..8, size in 1_usize..130) {
            let key = |number: usize| if number.is_multiple_of(period) { "hot-key".to_owned() } else { format!("{number:07}") };
            let batches = (0..600).map(|batch_number| {
                batch((batch_number * size..(batch_number + 1) * size).map(|number| Record::new(key(number), "data")))
            });
            let (mut keys, began) = fresh();
            let now = write(&mut keys, began, batches);
            let (key, share) = top(&keys, now);
            prop_assert_eq!(key, "hot-key");
            prop_assert!((share - 1.0 / period as f64).abs() < 0.05, "{share}");
            prop_assert!((keys.traffic(now).records / (10.0 * size as f64) - 1.0).abs() < 0.02);
            prop_assert!((keys.traffic(now).bytes / keys.traffic(now).records - 11.0).abs() < 0.01);
            prop_assert!(keys.keys.len() <= COUNTERS);
        }
    }

    #[test]
    fn no_key_stands_out_among_unique_ones() {
        let (mut keys, began) = fresh();
        let now = write(&mut keys, began, (0..600).map(|number| batch([Record::new(number.to_string(), "data")])));
        assert!(top(&keys, now).1 < 0.01);
    }

    #[test]
    fn a_key_that_was_hot_minutes_ago_gives_way() {
        let (mut keys, began) = fresh();
        let of = |key: &'static str, count| (0..count).map(move |_| batch([Record::new(key, "data")]));
        let now = write(&mut keys, began, of("old", 6_000).chain(of("new", 1_800)));
        let (key, share) = top(&keys, now);
        assert!(key == "new" && share > 0.9, "{key} {share}");
        assert!(!keys.is_idle(now) && keys.is_idle(now + IDLE_AFTER));
        assert!(keys.traffic(now + IDLE_AFTER).records < 0.1);
    }

    #[test]
    fn a_burst_leaves_the_rates_after_a_minute() {
        let (mut keys, began) = fresh();
        keys.note(&batch((0..6_000).map(|_| Record::new("burst", "data"))), began);
        let now = write(&mut keys, began, (0..620).map(|_| batch([Record::new("steady", "data")])));
        assert!((keys.traffic(now).records - 10.0).abs() < 0.2, "{:?}", keys.traffic(now));
        let (key, share) = top(&keys, now);
        assert!(key == "steady" && share > 0.99, "{key} {share}");
        assert_eq!(keys.traffic(now + WINDOW), Traffic::default());
        assert_eq!(keys.heaviest(1, now + WINDOW), []);
    }

    #[test]
    fn the_load_of_packed_records_goes_to_the_keys_inside() {
        let inside =
            |key: &str| PackedRecord { partition_key: key.into(), explicit_hash_key: None, data: "data".into() };
        let packed = aggregated::pack(&["hot", "hot", "hot", "two"].map(inside));
        let (mut keys, began) = fresh();
        let now = write(&mut keys, began, (0..641).map(|_| batch([Record::new("a", packed.clone())])));
        let (key, share) = top(&keys, now);
        assert!(key == "hot" && (share - 0.75).abs() < 0.01, "{key} {share}");
    }

    /// `cargo test --release -p thalweg-shard heavy_keys -- --ignored --nocapture`
    #[test]
    #[ignore = "prints a figure"]
    fn cost_of_a_batch() {
        for size in [1, 64, 640] {
            let unique =
                |number: usize| batch((0..size).map(|at| Record::new(format!("key-{number}-{at}"), vec![0; 100])));
            let (batches, (mut keys, began)): (Vec<_>, _) = ((0..100).map(unique).collect(), fresh());
            batches.iter().cycle().take(100_000).for_each(|batch| keys.note(batch, began));
            println!("{size} records: {:?}", (tokio::time::Instant::now().into_std() - began) / 100_000);
        }
    }
}
