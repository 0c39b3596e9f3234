//! Draws a [`Plan`] from a seed.
//!
//! This is swarm testing: each seed enables some features and some kinds of faults, and determines how often the faults
//! occur and how long they last. So rare combinations occur, and no kind hides the others.
//!
//! Holds: the topology, the load, the faults and each feature have separate random streams, so none of them selects
//! another. The generator may change freely, because [recorded](crate::recorded) plans do not depend on it.

mod additions;
mod scenario;
mod schedule;

use std::collections::BTreeSet;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
pub use scenario::Scenario;
use schedule::Schedule;

use crate::faults::FaultKind;
use crate::features::{Feature, Features};
use crate::plan::{Load, Plan, Tuning};
use crate::progress;
use crate::store::StorePlan;

/// Small clusters are more frequent, because they are cheaper and one fault costs them more.
const NODES: [u64; 14] = [3, 3, 3, 3, 3, 3, 4, 4, 5, 5, 6, 7, 8, 9];
/// A replacement by readiness needs two, and an added node one more.
const SPARES: u64 = 3;

/// What to draw.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct Request {
    /// The kind of plan.
    #[arg(long, value_enum, default_value_t)]
    pub scenario: Scenario,
    /// Features to add to those that the seed draws, separated by commas.
    #[arg(long, value_enum, value_delimiter = ',')]
    pub with: Vec<Feature>,
    /// Features to leave out.
    #[arg(long, value_enum, value_delimiter = ',', hide_possible_values = true)]
    pub without: Vec<Feature>,
    /// Draws the random faults only from these kinds. The features still add their own events.
    #[arg(long, value_enum, value_delimiter = ',')]
    pub faults: Vec<FaultKind>,
    /// Simulated seconds of load and faults; by default the seed determines them.
    #[arg(long, value_parser = clap::value_parser!(u64).range(10..))]
    pub seconds: Option<u64>,
}

impl Request {
    /// The plan of a seed.
    pub fn plan(&self, seed: u64) -> Plan {
        let mut plan = cluster(seed, self.seconds);
        let checks_progress = self.scenario.checks_progress(&mut stream(seed, "progress"));
        let mut schedule = Schedule::new(&plan);
        schedule.add_swarm(&mut stream(seed, "faults"), &self.faults);
        for feature in self.features(seed, checks_progress) {
            additions::add(feature, &mut plan, &mut schedule, &mut stream(seed, &feature.to_string()));
        }
        plan.events = schedule.into_events();
        if checks_progress {
            progress::replace_schedule(&mut plan, &mut stream(seed, "probes"), self);
        }
        plan
    }

    /// Whether the seeds can draw every feature and every kind of fault.
    pub(crate) fn is_unrestricted(&self) -> bool {
        self.scenario == Scenario::Any && self.without.is_empty() && self.faults.is_empty()
    }

    /// The features of a seed, in the order in which they are added.
    fn features(&self, seed: u64, checks_progress: bool) -> BTreeSet<Feature> {
        let drawn = self.scenario.features(&mut stream(seed, "features"));
        let wanted = drawn.into_iter().chain(self.with.iter().copied()).filter(|it| !self.without.contains(it));
        wanted.filter(|feature| !checks_progress || progress::allows(*feature)).collect()
    }
}

/// The random stream of one part of a plan.
fn stream(seed: u64, part: &str) -> StdRng {
    StdRng::seed_from_u64(seed ^ (u64::from(thalweg_types::crc32c(part.as_bytes())) << 32))
}

/// One of the values, each with the same chance.
pub(crate) fn one_of<T: Copy>(random: &mut StdRng, values: &[T]) -> T {
    *values.choose(random).expect("there is a value")
}

/// A plan without features and events.
fn cluster(seed: u64, seconds: Option<u64>) -> Plan {
    let random = &mut stream(seed, "cluster");
    let nodes = one_of(random, &NODES);
    let drawn_seconds =
        if random.random_ratio(1, 10) { random.random_range(90..=180) } else { random.random_range(30..=60) };
    let skew_ms_max = one_of(random, &[0, 0, 3_000]);
    Plan {
        seed,
        nodes,
        spares: SPARES,
        zones: nodes.div_ceil(random.random_range(1..=3)),
        load_ms: seconds.unwrap_or(drawn_seconds) * 1_000,
        shards: random.random_range(1..=4),
        tuning: tuning(&mut stream(seed, "tuning")),
        load: load(&mut stream(seed, "load")),
        features: Features {
            probes_latest: random.random_bool(0.6),
            misdirects: random.random_bool(0.4),
            ..Features::default()
        },
        latency_ms_max: random.random_range(1..=8),
        tick_ms: one_of(random, &[5, 10, 20]),
        victim: random.random_range(1..=nodes),
        skew_ms: (0..nodes + SPARES).map(|_| random.random_range(-skew_ms_max..=skew_ms_max)).collect(),
        store: StorePlan::draw(&mut stream(seed, "store")),
        delays: Vec::new(),
        lasting_fault: None,
        events: Vec::new(),
    }
}

fn tuning(random: &mut StdRng) -> Tuning {
    const KIB: u64 = 1024;
    let segment_bytes = one_of(random, &[512, 768, 1024]) * KIB;
    let cache_bytes = one_of(random, &[8, 64, 1024]) * KIB;
    let move_bytes = one_of(random, &[16, 64, 256]) * KIB;
    let has_extremes = random.random_bool(0.5);
    let mut size = |usual: u64| if has_extremes { one_of(random, &[usual, usual, 0, u64::MAX]) } else { usual };
    Tuning {
        segment_bytes,
        cache_bytes: size(cache_bytes),
        move_bytes: size(move_bytes),
        hot_tail_bytes: size(4 * move_bytes),
        wal_bytes_max: size(2048 * KIB * KIB),
        queue_bytes_max: size(512 * KIB * KIB),
        batch_bytes_max: size(segment_bytes / 8),
        // The usual reserve is the smallest that a log accepts, so zero must have the same effect.
        reserve_bytes: 4 * segment_bytes * one_of(random, &[1, 0, 4, 64]),
        node_dead_after: Duration::from_secs(random.random_range(15..60)),
        retention_interval: Duration::from_secs(random.random_range(2..20)),
        compare_interval: random.random_bool(0.4).then_some(Duration::from_secs(3)),
    }
}

fn load(random: &mut StdRng) -> Load {
    Load {
        producers: random.random_range(1..=3),
        records_per_second: one_of(random, &[2, 5, 10, 20]),
        keys: one_of(random, &[1, 8, 32]),
        hot_percent: one_of(random, &[0, 0, 90]),
        record_bytes_max: one_of(random, &[40, 200, 2_000]),
        batch_records_max: one_of(random, &[None, None, Some(1), Some(4)]),
        delivery_deadline: Duration::from_secs(one_of(random, &[2, 10, 60])),
        tails: random.random_range(1..=2),
        catch_ups: random.random_range(0..=1),
        slow_reader_ms: one_of(random, &[0, 0, 500]),
    }
}
