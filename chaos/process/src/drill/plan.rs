//! What a seed does: its episodes and the layout of its storage. Pure.
//!
//! Holds: the episodes that need three nodes come first, because every later cluster has one node.

use std::fmt;
use std::ops::RangeInclusive;

use clap::ValueEnum;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

/// An accident or an action of the operator, with the steps that the manual gives for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(super) enum Episode {
    /// Production is lost, and a backup is restored into a new cluster
    Restore,
    /// The restored cluster is lost too, and the same backup is restored again
    RestoreTwice,
    /// All disks are rolled back to a snapshot
    Rollback,
    /// Production is lost, and a snapshot of its disks replaces it at other addresses
    CopyReplaces,
    /// A copy runs beside production, deletes a stream and confirms its move
    Copy,
    /// A copy of three nodes keeps one peer address
    CopyKeepsAddress,
    /// The standby is opened as a rehearsal while production continues
    Rehearsal,
    /// Production is lost, and the standby takes over
    Failover,
    /// After a failover the first site returns, and its remainder is put
    ReturningSite,
    /// After a failover the first site is installed again and takes over
    Failback,
    /// A tiered object is lost before a backup has copied it
    LostObject,
    /// The tiering storage is down, and the nodes restart meanwhile
    TieringOutage,
    /// All buckets are down
    BucketOutage,
    /// A shard with one replica loses its node
    LeaderlessShard,
    /// All disks are full
    FullDisk,
}

impl Episode {
    fn needs_three_nodes(self) -> bool {
        matches!(self, Episode::CopyKeepsAddress | Episode::LeaderlessShard)
    }
}

impl fmt::Display for Episode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no episode is hidden").get_name())
    }
}

/// What a seed does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) seed: u64,
    pub(super) episodes: Vec<Episode>,
}

impl Plan {
    pub(super) fn new(seed: u64, mut episodes: Vec<Episode>) -> Plan {
        episodes.sort_by_key(|episode| !episode.needs_three_nodes());
        Plan { seed, episodes }
    }

    /// Number of nodes of the first production cluster.
    pub(super) fn production_nodes(&self) -> u64 {
        if self.episodes.iter().any(|episode| episode.needs_three_nodes()) { 3 } else { 1 }
    }

    /// Whether tiering uses the location of the backups, so that they name cold records instead of copying them.
    /// An outage of the tiering storage alone needs a bucket for tiering alone.
    pub(super) fn shares_location(&self) -> bool {
        self.seed.is_multiple_of(2) && !self.episodes.contains(&Episode::TieringOutage)
    }

    /// The episodes as `--episodes` accepts them.
    pub(super) fn episode_names(&self) -> String {
        self.episodes.iter().map(Episode::to_string).collect::<Vec<_>>().join(",")
    }
}

/// Consecutive odd seeds are dealt from one shuffled deck and even seeds from another, so that a few seeds play every
/// episode with both layouts.
pub(super) fn draw(seed: u64, count: usize) -> Vec<Episode> {
    let mut deck = Episode::value_variants().to_vec();
    let hands = deck.len().div_ceil(count) as u64;
    let number = seed.wrapping_sub(1) / 2;
    deck.shuffle(&mut StdRng::seed_from_u64(number / hands * 2 + seed % 2));
    let first = (number % hands) as usize * count;
    deck.into_iter().cycle().skip(first).take(count).collect()
}

/// Parses `7` or `1-30`.
pub(super) fn parse_seeds(given: &str) -> Result<RangeInclusive<u64>, String> {
    let (first, last) = given.split_once('-').unwrap_or((given, given));
    match (first.parse(), last.parse()) {
        (Ok(first), Ok(last)) if first <= last => Ok(first..=last),
        _ => Err(format!("`{given}` is not a seed or an ascending range of seeds; write 7 or 1-30")),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn thirty_seeds_play_every_episode_with_each_layout_that_it_allows() {
        let plans = (1..=30).map(|seed| Plan::new(seed, draw(seed, 3)));
        let played: BTreeSet<(Episode, bool)> = plans
            .flat_map(|plan| plan.episodes.iter().map(|it| (*it, plan.shares_location())).collect::<Vec<_>>())
            .collect();
        assert_eq!(played.len(), 2 * Episode::value_variants().len() - 1);
        assert!(!played.contains(&(Episode::TieringOutage, true)));
    }

    #[test]
    fn episodes_of_three_nodes_come_first_and_the_others_keep_their_order() {
        let plan = Plan::new(1, vec![Episode::Rollback, Episode::LeaderlessShard, Episode::Restore]);
        assert_eq!(plan.episode_names(), "leaderless-shard,rollback,restore");
        assert_eq!(plan.production_nodes(), 3);
        assert_eq!(Plan::new(1, vec![Episode::Rollback]).production_nodes(), 1);
    }

    #[test]
    fn seeds_are_one_number_or_an_ascending_range() {
        assert_eq!(parse_seeds("7"), Ok(7..=7));
        assert_eq!(parse_seeds("1-30"), Ok(1..=30));
        assert!(parse_seeds("3-1").is_err() && parse_seeds("many").is_err());
    }
}
