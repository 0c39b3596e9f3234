//! Decides whether a proxy's errors are caused by an outage or by one record.
//!
//! The record alternates with rounds of probes. Each round has one more probe than the last, so a handler that fails at
//! regular intervals, such as a load balancer with a dead backend, cannot produce the pattern.
//!
//! Holds: a record is blamed only if it has failed alone before and after every round, and no probe has failed meanwhile.

use std::time::Duration;

/// A batch is only repeated until it has failed this often, because most such errors end with a restart of the handler.
const FAILURES_MIN: u32 = 5;
const FAILURES_PER_ROUND: u32 = 2;
const ROUNDS: u32 = 4;
/// A call that has taken this long may have failed because of an outage that is over now.
const SLOW_CALL: Duration = Duration::from_millis(100);
/// A probe after a slow call would then overtake good records, so it is made only in an outage that has lasted this long.
const SLOW_PROBES_AFTER: Duration = Duration::from_secs(300);

/// Whether a probe may follow a failed call that `took` so long.
pub fn may_probe(took: Duration, failing_for: Duration) -> bool {
    took < SLOW_CALL || failing_for >= SLOW_PROBES_AFTER
}

/// What a lane does after a proxy's error.
pub(crate) enum Step {
    Wait,
    Halve,
    Probe,
    /// Probe after the longest pause, in which a handler that the record has crashed can restart.
    ProbeLater,
    Blame,
}

/// The evidence on one failing batch.
#[derive(Debug, Default)]
pub(crate) struct Diagnosis {
    /// The number of the batch's last record.
    last: u64,
    began: Duration,
    failures: u32,
    has_seen_success: bool,
    awaits_restarts: bool,
    /// The complete rounds for the first record, and its failures and the successful probes since the last one.
    rounds: u32,
    failures_alone: u32,
    probes: u32,
}

impl Diagnosis {
    pub(crate) fn new(last: u64, now: Duration) -> Diagnosis {
        Diagnosis { last, began: now, ..Diagnosis::default() }
    }

    /// Notes that a call with the first `count` records has failed.
    pub(crate) fn after_failure(&mut self, count: usize, took: Duration, now: Duration) -> Step {
        self.failures = self.failures.saturating_add(1);
        self.failures_alone = self.failures_alone.saturating_add(u32::from(count == 1));
        let failing_for = now.saturating_sub(self.began);
        // A late probe overtakes a good record if an outage ends during the pause, so it is tried ever more rarely.
        self.awaits_restarts |= self.rounds == 0 && failing_for >= SLOW_PROBES_AFTER && self.failures.is_power_of_two();
        if self.failures < FAILURES_MIN {
            Step::Wait
        } else if count > 1 {
            Step::Halve
        } else if self.failures_alone < FAILURES_PER_ROUND {
            Step::Wait
        } else if self.rounds == ROUNDS {
            Step::Blame
        } else if self.awaits_restarts {
            Step::ProbeLater
        } else if self.has_seen_success || may_probe(took, failing_for) {
            Step::Probe
        } else {
            Step::Wait
        }
    }

    /// Notes the result of a probe, and returns whether the round needs another one.
    pub(crate) fn after_probe(&mut self, is_done: bool) -> bool {
        self.has_seen_success = is_done;
        if !is_done {
            self.awaits_restarts = false;
            self.rounds = 0;
            self.probes = 0;
        } else if self.probes < self.rounds {
            self.probes += 1;
        } else {
            self.rounds += 1;
            self.probes = 0;
            self.failures_alone = 0;
        }
        self.probes > 0
    }

    /// The evidence that still applies when the records up to `number` are finished.
    pub(crate) fn after_finished(self, number: u64, by_handler: bool) -> Option<Diagnosis> {
        let has_seen_success = self.has_seen_success || by_handler;
        (number < self.last).then_some(Diagnosis { has_seen_success, rounds: 0, failures_alone: 0, probes: 0, ..self })
    }
}
