//! Named kinds of plans. A scenario only changes which features are likely, so that a search can concentrate on a subject.

use clap::ValueEnum;
use rand::Rng;
use rand::rngs::StdRng;

use super::one_of;
use crate::features::Feature;

/// A kind of plan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
    /// Each feature by chance. One seed in ten checks progress, and one in fifty has all features.
    #[default]
    Any,
    /// All features at once.
    Everything,
    /// The Rust client and random faults, without any further feature.
    Log,
    /// One or two faults at a time, with limits on how long a client may wait during them.
    Progress,
    /// Trims, snapshots and pipelined writes.
    Rebuilds,
    /// Writes through every API while shards are split and merged.
    Reshards,
    /// Kafka's clients and a compacted topic.
    Kafka,
    /// A consumer group, a queue, a trigger, a delivery and a lease table.
    Jobs,
    /// Tiering, backups and a standby.
    Recovery,
}

impl Scenario {
    /// Draws the features of a seed.
    pub(super) fn features(self, random: &mut StdRng) -> Vec<Feature> {
        let chance = match self {
            Scenario::Any if random.random_ratio(1, 50) => 1.0,
            Scenario::Any => one_of(random, &[0.1, 0.2, 0.3]),
            Scenario::Everything => 1.0,
            Scenario::Log => 0.0,
            _ => 0.1,
        };
        // These exercise the log itself and cost little.
        let cheap = [Feature::Reshards, Feature::Trims, Feature::Delays, Feature::LastingFault];
        let chance = |feature| if cheap.contains(&feature) { f64::min(1.0, 2.0 * chance) } else { chance };
        Feature::all()
            .filter(|feature| random.random_bool(chance(*feature)) || self.subject().contains(feature))
            .collect()
    }

    /// Draws whether a seed checks progress during its faults.
    pub(super) fn checks_progress(self, random: &mut StdRng) -> bool {
        self == Scenario::Progress || (self == Scenario::Any && random.random_ratio(1, 10))
    }

    /// The features that every seed has.
    fn subject(self) -> &'static [Feature] {
        use Feature::*;
        match self {
            Scenario::Any | Scenario::Everything | Scenario::Log | Scenario::Progress => &[],
            Scenario::Rebuilds => &[Trims, Pipelining, ZoneReads],
            Scenario::Reshards => &[Reshards, Delays, Pipelining, KinesisPuts],
            Scenario::Kafka => &[Kafka, Compaction, Reshards],
            Scenario::Jobs => &[Workers, Queue, Trigger, Delivery, Tables],
            Scenario::Recovery => &[Tiering, Backups, Standby],
        }
    }
}
