//! Scalings between all pairs of up to 200 shards: the number of shards they create, and the width of these.

use thalweg_types::{HashKey, HashRange, ShardId};

use super::*;

/// The narrowest range that a step may create: far more than the two keys that consumers require.
const KEYS_MIN: u128 = 1 << 64;

/// A stream's open shards, and the number of shards it has had.
struct Shards {
    open: Vec<(ShardId, HashRange)>,
    created: u32,
}

impl Shards {
    fn new(count: u32) -> Shards {
        Shards { open: (0..).map(ShardId).zip(HashRange::tile(count)).collect(), created: count }
    }

    fn borders(&self) -> Vec<HashKey> {
        self.open.iter().skip(1).map(|(_, range)| range.start()).collect()
    }

    fn create(&mut self, range: HashRange) -> (ShardId, HashRange) {
        assert!(range.width_minus_one() >= KEYS_MIN, "{range} is too narrow");
        self.created += 1;
        (ShardId(self.created - 1), range)
    }

    /// Runs all due steps at once, and repeats this until none is due.
    fn scale(&mut self, target: u32) {
        let from = self.open.len() as u32;
        loop {
            let wanted = layout::wanted(&self.borders(), from, target);
            let steps = steps(&self.open, &wanted, |_| true);
            if steps.is_empty() {
                assert_eq!(wanted, self.borders());
                return;
            }
            self.take(&steps);
        }
    }

    fn take(&mut self, steps: &[ReshardKind]) {
        let mut steps = steps.iter().peekable();
        let mut rest = std::mem::take(&mut self.open).into_iter();
        while let Some((id, range)) = rest.next() {
            let children = match steps.next_if(|step| step.parents()[0] == id) {
                Some(ReshardKind::Replace { .. }) => unreachable!("a scaling replaces no shard"),
                None => vec![(id, range)],
                Some(ReshardKind::Merge { .. }) => {
                    let (_, above) = rest.next().unwrap();
                    vec![self.create(range.merged_with(&above).unwrap())]
                }
                Some(ReshardKind::Split { at, .. }) => {
                    let (low, high) = range.split_at(at.unwrap()).unwrap();
                    vec![self.create(low), self.create(high)]
                }
            };
            self.open.extend(children);
        }
    }

    /// The width of the widest range divided by that of the narrowest.
    fn unevenness(&self) -> f64 {
        let widths = || self.open.iter().map(|(_, range)| range.width_minus_one());
        widths().max().unwrap() as f64 / widths().min().unwrap() as f64
    }
}

/// The number of shards, open and closed, after a new stream was scaled.
fn shards_after(from: u32, target: u32) -> u32 {
    let mut shards = Shards::new(from);
    shards.scale(target);
    shards.created
}

#[test]
fn a_scaling_creates_as_many_shards_as_the_service_does() {
    let service = [(2, 4, 6), (4, 5, 15), (10, 13, 37), (4, 2, 6), (5, 3, 7), (4, 3, 11)];
    for (from, target, total) in service {
        assert_eq!(shards_after(from, target), total, "{from} to {target}");
    }
}

#[test]
fn doubling_splits_each_shard_once_and_halving_merges_each_pair_once() {
    for shards in 1..=50 {
        assert_eq!(shards_after(shards, 2 * shards), 3 * shards);
        assert_eq!(shards_after(2 * shards, shards), 3 * shards);
    }
}

/// Consumers refuse a shard that owns a single hash key, and never read its children. Whatever the order
/// of the steps, a child reaches from one existing or wanted border to another.
#[test]
fn no_scaling_of_up_to_200_shards_makes_a_narrow_shard_or_more_than_even_ranges_take() {
    let tiles: Vec<Vec<HashKey>> = (0..=200).map(|count| Shards::new(count).borders()).collect();
    for from in 1..=200 {
        for target in 1..=200 {
            let open = &tiles[from as usize];
            let wanted = layout::wanted(open, from, target);
            let mut borders = [&[HashKey::MIN], &open[..], &wanted[..], &[HashKey::MAX]].concat();
            // Two rising runs, which a stable sort merges.
            borders.sort();
            borders.dedup();
            let narrowest = borders.windows(2).map(|pair| pair[1].0 - pair[0].0).min().unwrap();
            assert!(narrowest > KEYS_MIN, "{from} to {target}: {narrowest} keys");
            assert_eq!(wanted.len(), target as usize - 1);
            let steps = 2 * (borders.len() - 2) - open.len() - wanted.len();
            let shared = (1..from).filter(|border| border * target % from == 0).count();
            let even = open.len() + target as usize - 1 - 2 * shared;
            assert!(steps <= even, "{from} to {target}: {steps} steps, {even} to equal ranges");
        }
    }
}

#[test]
fn a_scaling_ends_with_the_shards_that_are_wanted_and_no_range_twice_as_wide_as_another() {
    for from in 1..=24 {
        for target in service_bounds(from) {
            let mut shards = Shards::new(from);
            shards.scale(target);
            assert_eq!(shards.open.len(), target as usize);
            assert!(shards.unevenness() < 2.001, "{from} to {target}: {}", shards.unevenness());
            assert!(layout::is_final(&shards.borders()), "{from} to {target}");
        }
    }
}

#[test]
fn multiples_of_a_quarter_end_in_equal_ranges() {
    for (from, target) in [(4, 5), (4, 3), (8, 10), (8, 14), (40, 70), (100, 75), (6, 9), (9, 12)] {
        let mut shards = Shards::new(from);
        shards.scale(target);
        assert!(shards.unevenness() < 1.001, "{from} to {target}: {}", shards.unevenness());
    }
}

#[test]
fn borders_that_a_user_computed_roughly_count_as_the_wanted_ones() {
    for middle in [u128::MAX / 2, (1 << 127) + 9, 170_141_183_459_999_999_999_999_999_999_999_999_999] {
        let mut shards = Shards::new(1);
        shards.take(&[ReshardKind::Split { shard: ShardId(0), at: Some(HashKey(middle)) }]);
        shards.scale(2);
        assert_eq!(shards.created, 3, "split at {middle}");
        shards.scale(4);
        assert_eq!(shards.created, 7, "split at {middle}");
    }
}
