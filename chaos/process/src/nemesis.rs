//! Decides which fault happens when, and records all faults.
//!
//! Several injectors draw from one deck. The deck contains every kind of the scenario as often as its weight
//! says, shuffled by the seed. When it is empty, a new one is shuffled. So every kind occurs in each
//! round, each time beside different other faults.
//!
//! Holds: after [`Nemesis::finish`] no fault is active and all links are healed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::faults::{self, Arena, FaultKind, FaultOutcome};
use crate::scenario::Scenario;

/// Pause before another fault is tried, if one could not happen.
const RETRY: Duration = Duration::from_millis(200);
/// Maximum time to begin and heal a fault. If it takes longer, the run has failed.
const FAULT_TIMEOUT: Duration = Duration::from_secs(300);

/// A fault that has begun.
#[derive(Clone, Debug)]
pub(crate) struct Fault {
    /// The kind.
    pub(crate) kind: FaultKind,
    /// What it affected, or why it failed.
    pub(crate) target: String,
    /// When it began, in nanoseconds of the run.
    pub(crate) began: u64,
    /// When it was healed; `None` while it is active.
    pub(crate) ended: Option<u64>,
    /// Whether it failed: a node did not come back, or an operation did not end.
    pub(crate) failed: bool,
}

/// All faults so far, shared by all injectors.
#[derive(Debug, Default)]
pub(crate) struct FaultLog {
    faults: Mutex<Vec<Option<Fault>>>,
}

impl FaultLog {
    /// All faults, in the order in which they began.
    pub(crate) fn faults(&self) -> Vec<Fault> {
        self.faults.lock().iter().flatten().cloned().collect()
    }

    fn begin(&self, fault: Fault) -> usize {
        let mut faults = self.faults.lock();
        faults.push(Some(fault));
        faults.len() - 1
    }

    fn end(&self, at: usize, change: impl FnOnce(Fault) -> Option<Fault>) {
        let mut faults = self.faults.lock();
        faults[at] = faults[at].take().and_then(change);
    }
}

/// The faults that are still to come.
struct Deck {
    scenario: Scenario,
    random: StdRng,
    cards: Vec<usize>,
    left: Option<Vec<usize>>,
}

impl Deck {
    fn new(scenario: &Scenario, seed: u64) -> Deck {
        let times = scenario.faults.iter().map(|fault| fault.times.unwrap_or(0));
        let left = scenario.is_counted().then(|| times.collect());
        Deck { scenario: scenario.clone(), random: StdRng::seed_from_u64(seed), cards: Vec::new(), left }
    }

    /// Draws the next fault and its duration. Returns `None` if all have happened often enough.
    fn draw(&mut self) -> Option<(usize, FaultKind, Duration, u64)> {
        if self.cards.is_empty() {
            let open = |at: &usize| self.left.as_ref().is_none_or(|left| left[*at] > 0);
            let plans = self.scenario.faults.iter().enumerate().filter(|(at, _)| open(at));
            self.cards = plans.flat_map(|(at, plan)| std::iter::repeat_n(at, plan.weight.max(1))).collect();
            self.cards.shuffle(&mut self.random);
        }
        let at = self.cards.pop()?;
        let plan = &self.scenario.faults[at];
        Some((at, plan.kind, plan.lasts.draw(&mut self.random), self.random.random()))
    }

    /// Puts a fault that could not happen back into the deck.
    fn put_back(&mut self, at: usize) {
        self.cards.insert(0, at);
    }

    fn count(&mut self, at: usize) {
        if let Some(left) = &mut self.left {
            left[at] = left[at].saturating_sub(1);
        }
    }
}

/// Runs faults until its time is over.
pub(crate) struct Nemesis {
    injectors: JoinSet<()>,
    hurry: Arc<AtomicBool>,
    arena: Arc<Arena>,
    fault_log: Arc<FaultLog>,
}

impl Nemesis {
    /// Starts the injectors. No fault begins after `until`. If all faults are counted, the injectors end when
    /// all have happened.
    pub(crate) fn start(scenario: &Scenario, arena: Arc<Arena>, seed: u64, until: Instant) -> Nemesis {
        let deck = Arc::new(Mutex::new(Deck::new(scenario, seed)));
        let fault_log = Arc::new(FaultLog::default());
        let (mut injectors, hurry) = (JoinSet::new(), Arc::new(AtomicBool::new(false)));
        for injector in 0..scenario.at_once {
            let random = StdRng::seed_from_u64(seed.wrapping_add(1 + injector as u64));
            let (deck, arena, fault_log) = (deck.clone(), arena.clone(), fault_log.clone());
            let (pause, hurry) = (scenario.pause, hurry.clone());
            injectors.spawn(async move {
                let mut injector = Injector { deck, arena, fault_log, random };
                while Instant::now() < until && !hurry.load(Ordering::Relaxed) {
                    match injector.next().await {
                        Some(true) => tokio::time::sleep(pause.draw(&mut injector.random)).await,
                        Some(false) => tokio::time::sleep(RETRY).await,
                        None => break,
                    }
                }
            });
        }
        Nemesis { injectors, hurry, arena, fault_log }
    }

    /// The active and past faults.
    pub(crate) fn fault_log(&self) -> &Arc<FaultLog> {
        &self.fault_log
    }

    /// Prevents further faults.
    pub(crate) fn hurry(&self) {
        self.hurry.store(true, Ordering::Relaxed);
    }

    /// Waits until the last fault is healed. This future may be dropped and called again.
    pub(crate) async fn finish(&mut self) -> anyhow::Result<()> {
        while let Some(ended) = self.injectors.join_next().await {
            ended?;
        }
        self.arena.cluster.network().switch().heal();
        Ok(())
    }
}

struct Injector {
    deck: Arc<Mutex<Deck>>,
    arena: Arc<Arena>,
    fault_log: Arc<FaultLog>,
    random: StdRng,
}

impl Injector {
    /// Runs one fault. Returns whether it happened, or `None` if there is none left.
    async fn next(&mut self) -> Option<bool> {
        let (card, kind, lasts, seed) = self.deck.lock().draw()?;
        let (began, target) = (self.arena.recorder.now(), String::new());
        let at = self.fault_log.begin(Fault { kind, target, began, ended: None, failed: false });
        let mut random = StdRng::seed_from_u64(seed);
        let happening = faults::happen(kind, &self.arena, lasts, &mut random);
        let happened = tokio::time::timeout(lasts + FAULT_TIMEOUT, happening).await;
        let happened = happened.unwrap_or_else(|_| Err(anyhow::anyhow!("it did not end within {FAULT_TIMEOUT:?}")));
        let ended = Some(self.arena.recorder.now());
        match happened {
            Ok(FaultOutcome::Happened(target)) => {
                self.deck.lock().count(card);
                self.fault_log.end(at, |fault| Some(Fault { target, ended, ..fault }));
                Some(true)
            }
            Ok(FaultOutcome::NotNow(_)) => {
                self.deck.lock().put_back(card);
                self.fault_log.end(at, |_| None);
                Some(false)
            }
            Err(error) => {
                let target = format!("{error:#}");
                self.arena.recorder.violation(format!("{}: {target}", kind.name()));
                self.deck.lock().count(card);
                self.fault_log.end(at, |fault| Some(Fault { target, ended, failed: true, ..fault }));
                Some(true)
            }
        }
    }
}
