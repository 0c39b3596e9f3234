//! Which records of a plan go into the next request to a service, and when one is given up. Pure: time is an argument.
//!
//! ```text
//!   ahead ──► request ──┬─ taken
//!     ▲ ▲               ├─ busy or down: the attempt ends, and the next one begins with this request
//!     │ └─── halves ────┼─ refused as a whole
//!     └────── behind ◄──┴─ refused alone ──► given up, if the evidence suffices
//! ```
//! A service in trouble refuses good records with the same status as bad ones. So a refusal alone gives nothing up: see
//! [`Blame`].
//!
//! Holds: a record that was taken is not sent again. A request that is repeated has the same records.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

/// How long a service may refuse records, and take none, before they are given up.
pub(crate) const GIVE_UP_AFTER: Duration = Duration::from_secs(300);
/// Refusals in a row that end the first attempt, the second, and so on. A service that refuses everything would otherwise
/// get two requests for each record.
const REFUSALS_MAX: [usize; 5] = [64, 128, 256, 512, 1024];
/// Reasons that stay in memory between attempts, when the plan has no share of the budget.
const KEPT_REASONS_MAX: usize = 100;

/// The most that one request has, unless a single record is larger.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestLimits {
    pub(crate) records: usize,
    pub(crate) bytes: usize,
}

/// When a refused record is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GiveUp {
    /// There is no error output.
    Never,
    /// As [`Blame`] says.
    ByEvidence,
    /// It comes from the error output, and stays there.
    AtOnce,
}

/// Whether the answer puts the fault on the record. A *neighbour* is another record of its plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Blame {
    /// It names a fault of the record. Given up if a neighbour is taken, or after [`GIVE_UP_AFTER`].
    Named,
    /// A status for a whole request. Given up if it is refused both before and after a neighbour is taken, or after
    /// [`GIVE_UP_AFTER`].
    Implied,
    /// An unknown error for one document. Given up if a neighbour is taken with it or later, or as for `Denied`.
    Unknown,
    /// It names a fault of the destination. Given up after [`GIVE_UP_AFTER`], and only if it has no neighbours.
    Denied,
}

/// What a service has done with a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Response {
    /// The same for all records. A refusal does not say which one it means.
    Whole(Fate),
    /// One for each record.
    Each(Vec<Fate>),
}

/// What a service has done with records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Taken,
    Refused(Blame, Arc<str>),
    /// The service is down or busy, and may have asked for a pause.
    Later(Arc<str>, Duration),
}

/// Why an attempt ends before the plan is finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Halt {
    /// See [`Fate::Later`].
    Later(Arc<str>, Duration),
    /// Records are refused, and cannot be given up yet.
    Refused(Arc<str>),
}

/// The records of one request, by their indexes in the plan.
#[derive(Debug, Default)]
struct Batch {
    records: Vec<usize>,
    /// [`Ledger::taken`] before they were first refused, alone or with others.
    taken_at_refusal: Option<usize>,
}

/// What has become of the records of one plan. It has none of their data.
#[derive(Debug)]
pub(crate) struct Ledger {
    give_up: GiveUp,
    has_neighbours: bool,
    /// What this pass has still to send.
    ahead: VecDeque<Batch>,
    /// What was refused in this pass, and the last reason.
    behind: Vec<Batch>,
    reason: Arc<str>,
    /// Whether this pass repeats what a complete pass has left behind.
    is_confirming: bool,
    taken: usize,
    given_up: Vec<(usize, Arc<str>)>,
    refusals_in_a_row: usize,
    refused_attempts: usize,
    /// The time of the last response, if that was a refusal.
    refused_at: Option<Instant>,
    /// The time that has followed refusals since a record was taken. An outage does not count.
    refused_for: Duration,
}

impl RequestLimits {
    /// Divides records of these sizes into requests, and returns the indexes in each.
    pub(crate) fn divide(self, sizes: impl Iterator<Item = usize>) -> Vec<Vec<usize>> {
        let mut requests: Vec<Vec<usize>> = Vec::new();
        let mut bytes = 0;
        for (index, size) in sizes.enumerate() {
            bytes += size;
            match requests.last_mut() {
                Some(last) if last.len() < self.records && bytes <= self.bytes => last.push(index),
                _ => {
                    requests.push(vec![index]);
                    bytes = size;
                }
            }
        }
        requests
    }
}

impl Ledger {
    /// None of these requests is sent yet.
    pub(crate) fn new(requests: Vec<Vec<usize>>, give_up: GiveUp) -> Ledger {
        Ledger {
            give_up,
            has_neighbours: requests.iter().map(Vec::len).sum::<usize>() > 1,
            ahead: requests.into_iter().map(|records| Batch { records, taken_at_refusal: None }).collect(),
            behind: Vec::new(),
            reason: Arc::default(),
            is_confirming: false,
            taken: 0,
            given_up: Vec::new(),
            refusals_in_a_row: 0,
            refused_attempts: 0,
            refused_at: None,
            refused_for: Duration::ZERO,
        }
    }

    /// The records of the next request; `None` if all are taken or given up.
    pub(crate) fn next_request(&self) -> Option<&[usize]> {
        self.ahead.front().map(|batch| batch.records.as_slice())
    }

    /// How many records are taken or given up.
    pub(crate) fn finished(&self) -> usize {
        self.taken + self.given_up.len()
    }

    /// The records that are given up, in their order, with the reasons.
    pub(crate) fn given_up(&self) -> Vec<(usize, Arc<str>)> {
        let mut given_up = self.given_up.clone();
        given_up.sort();
        given_up
    }

    /// Frees memory for the time between two attempts.
    pub(crate) fn shrink(&mut self) {
        let general: Arc<str> =
            "the service rejected the record; run `thalweg deliver retry` to record its reason here".into();
        self.given_up.iter_mut().skip(KEPT_REASONS_MAX).for_each(|(_, reason)| *reason = general.clone());
    }

    /// Enters the response to the [next request](Self::next_request).
    pub(crate) fn enter(&mut self, response: Response, now: Instant) -> Result<(), Halt> {
        let Some(batch) = self.ahead.pop_front() else { return Ok(()) };
        self.refused_for += self.refused_at.take().map_or(Duration::ZERO, |at| now - at);
        let finished = self.finished();
        let count = batch.records.len();
        match response {
            Response::Whole(Fate::Refused(_, reason)) if count > 1 => self.halve(batch, reason, now),
            Response::Whole(fate) => self.sort(batch, vec![fate; count], now)?,
            Response::Each(fates) => self.sort(batch, fates, now)?,
        }
        self.refusals_in_a_row = if self.finished() > finished { 0 } else { self.refusals_in_a_row + 1 };
        self.go_on()
    }

    fn halve(&mut self, mut batch: Batch, reason: Arc<str>, now: Instant) {
        batch.taken_at_refusal.get_or_insert(self.taken);
        let second = Batch { records: batch.records.split_off(batch.records.len() / 2), ..batch };
        batch.records.shrink_to_fit();
        self.ahead.push_front(second);
        self.ahead.push_front(batch);
        self.reason = reason;
        self.refused_at = Some(now);
    }

    /// Gives each record its own fate.
    fn sort(&mut self, batch: Batch, fates: Vec<Fate>, now: Instant) -> Result<(), Halt> {
        assert_eq!(batch.records.len(), fates.len(), "each record needs a fate");
        let taken_at_refusal = batch.taken_at_refusal.unwrap_or(self.taken);
        let taken = fates.iter().filter(|fate| **fate == Fate::Taken).count();
        if taken > 0 {
            self.taken += taken;
            self.refused_for = Duration::ZERO;
        }
        let mut refused = Batch::default();
        let mut later = Batch { records: Vec::new(), ..batch };
        let mut halt = None;
        for (record, fate) in batch.records.into_iter().zip(fates) {
            match fate {
                Fate::Taken => {}
                Fate::Refused(blame, reason) if self.gives_up(blame, taken_at_refusal) => {
                    self.given_up.push((record, reason));
                }
                Fate::Refused(blame, reason) => {
                    refused.records.push(record);
                    if blame != Blame::Denied {
                        refused.taken_at_refusal = Some(taken_at_refusal);
                    }
                    self.reason = reason;
                }
                Fate::Later(reason, pause) => {
                    later.records.push(record);
                    halt.get_or_insert(Halt::Later(reason, pause));
                }
            }
        }
        if !refused.records.is_empty() {
            self.behind.push(refused);
            self.refused_at = Some(now);
        }
        let Some(halt) = halt else { return Ok(()) };
        self.ahead.push_front(later);
        Err(halt)
    }

    fn gives_up(&self, blame: Blame, taken_at_refusal: usize) -> bool {
        let is_overdue = self.refused_for >= GIVE_UP_AFTER;
        let has_taken_since = self.taken > taken_at_refusal;
        match (self.give_up, blame) {
            (GiveUp::Never, _) => false,
            (GiveUp::AtOnce, _) => true,
            (GiveUp::ByEvidence, Blame::Named) => self.taken > 0 || is_overdue,
            (GiveUp::ByEvidence, Blame::Implied) => (self.is_confirming && has_taken_since) || is_overdue,
            (GiveUp::ByEvidence, Blame::Unknown) => has_taken_since || (is_overdue && !self.has_neighbours),
            (GiveUp::ByEvidence, Blame::Denied) => is_overdue && !self.has_neighbours,
        }
    }

    /// Continues the pass, begins the one that confirms refusals, or ends the attempt.
    fn go_on(&mut self) -> Result<(), Halt> {
        let is_at_end = self.ahead.is_empty();
        let refusals_max = REFUSALS_MAX[self.refused_attempts.min(REFUSALS_MAX.len() - 1)];
        if self.behind.is_empty() || (!is_at_end && self.refusals_in_a_row < refusals_max) {
            return Ok(());
        }
        let has_evidence = self.behind.iter().filter_map(|batch| batch.taken_at_refusal).any(|then| then < self.taken);
        self.is_confirming = is_at_end && has_evidence && !self.is_confirming && self.give_up != GiveUp::Never;
        self.refusals_in_a_row = 0;
        while let Some(batch) = self.behind.pop() {
            self.ahead.push_front(batch);
        }
        if self.is_confirming {
            return Ok(());
        }
        self.refused_attempts += 1;
        Err(Halt::Refused(self.reason.clone()))
    }
}

#[cfg(test)]
#[path = "ledger/ledger_test.rs"]
mod ledger_test;
