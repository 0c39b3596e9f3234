//! The attempts of an AWS SDK's call store each record once, and another call is never taken for a retry.
//!
//! | here | in the code |
//! |---|---|
//! | `Admit` | `aws-api/src/actions/put.rs`: `charge` |
//! | `Arrive` | `shard/src/append/appender.rs`: `wait_for_other_attempts`, `submit_in_order` |
//! | `repeated` | `shard/src/calls.rs`: `repeated_records`; `calls/table.rs`: `find`; `calls/ancestors.rs` |
//! | `Answer` | `shard/src/calls.rs`: `confirm`; `client/src/producer/shard_queue/repeats.rs` |
//!
//! A call has two records. Its attempts pass through different nodes in any order, and a quota admits any subset of each.
//! Leaders change, answers are lost, and a child replaces the shard. A node's own retransmission of a stored batch is
//! recognized by its producer tag, which [`dedupe`](crate::dedupe) explores. All this happens within the window.

use stateright::{Model, Property};

use crate::explore::Protocol;

/// A bug that the model must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A first attempt is written without a check.
    FirstAttemptUnchecked,
    /// The leader does not wait for another attempt that is in flight.
    InFlightIgnored,
    /// The leader answers from an entry that may still be lost.
    InFlightTrusted,
    /// A child does not consult its parent's table.
    ParentIgnored,
    /// The shard remembers calls rather than their stored records.
    WholeCallRemembered,
    /// A node's retransmission counts as another request with the same number.
    NoNonce,
    /// An attempt number that was seen is taken for a retry.
    SeenNumberIgnored,
    /// Only the leader knows the attempts that stored nothing.
    AttemptsNotReplicated,
    /// A new leader has no table.
    TableNotReplicated,
}

impl Bug {
    /// All bugs.
    pub const ALL: [Bug; 9] = [
        Bug::FirstAttemptUnchecked,
        Bug::InFlightIgnored,
        Bug::InFlightTrusted,
        Bug::ParentIgnored,
        Bug::WholeCallRemembered,
        Bug::NoNonce,
        Bug::SeenNumberIgnored,
        Bug::AttemptsNotReplicated,
        Bug::TableNotReplicated,
    ];
}

/// The model and its bounds.
#[derive(Clone, Debug)]
pub struct Retries {
    /// Whether the third request is the first attempt of another call with the same id and body.
    pub reuses_id: bool,
    /// Number of failovers and lost answers.
    pub faults: u8,
    /// The planted bug.
    pub bug: Option<Bug>,
}

/// A set of the call's records, as bits.
type Records = u8;
const BOTH: Records = 0b11;

/// An append, or only an attempt if it has no records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Entry {
    request: usize,
    records: Records,
    in_child: bool,
    in_table: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Phase {
    #[default]
    Unsent,
    Queued,
    Proposed,
    Confirmed,
    Done,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Request {
    phase: Phase,
    unanswered: Records,
    /// Acknowledged without being written.
    repeated: Records,
}

/// The requests, and the logs of parent and child as one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    requests: [Request; 3],
    committed: Vec<Entry>,
    in_flight: Vec<Entry>,
    is_resharded: bool,
    faults: u8,
}

/// A step. Numbers are indexes of requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A node receives the request, and its quota admits these records.
    Admit(usize, Records),
    /// The leader receives the batch.
    Arrive(usize),
    /// The oldest entry in flight is applied.
    Commit,
    /// The node learns the repeated records.
    Answer(usize),
    /// That answer is lost, and the node sends the batch again.
    LoseAnswer(usize),
    /// The entries in flight are lost.
    Failover,
    /// The seal is applied, and the child opens.
    Reshard,
}

impl Retries {
    /// The bounds within which a bug shows.
    pub fn planted(bug: Bug) -> Retries {
        Retries {
            reuses_id: matches!(bug, Bug::SeenNumberIgnored | Bug::AttemptsNotReplicated),
            faults: 1,
            bug: Some(bug),
        }
    }

    fn has(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    fn number(&self, request: usize) -> usize {
        if self.reuses_id && request == 2 { 1 } else { request + 1 }
    }

    fn repeated(&self, state: &State, request: usize) -> Records {
        let trusted = state.in_flight.iter().filter(|_| self.has(Bug::InFlightTrusted));
        let is_visible =
            |entry: &&Entry| entry.in_table && (entry.in_child == state.is_resharded || !self.has(Bug::ParentIgnored));
        let table = Vec::from_iter(state.committed.iter().chain(trusted).filter(is_visible));
        let seen = || table.iter().map(|entry| entry.request).chain([request]);
        let collides = seen().any(|a| seen().any(|b| a != b && self.number(a) == self.number(b)));
        let is_resent =
            state.requests[request].phase == Phase::Queued && table.iter().any(|entry| entry.request == request);
        if (collides && !self.has(Bug::SeenNumberIgnored))
            || (is_resent && self.has(Bug::NoNonce))
            || (self.number(request) == 1 && self.has(Bug::FirstAttemptUnchecked))
        {
            return 0;
        }
        let others = table.iter().filter(|entry| self.number(entry.request) != self.number(request));
        let stored = others.fold(0, |stored, entry| stored | entry.records);
        state.requests[request].unanswered
            & if stored != 0 && self.has(Bug::WholeCallRemembered) { BOTH } else { stored }
    }

    fn arrive(&self, state: &mut State, request: usize) {
        let is_other = |entry: &Entry| entry.records != 0 && self.number(entry.request) != self.number(request);
        if state.in_flight.iter().any(is_other) && !self.has(Bug::InFlightIgnored) {
            if self.has(Bug::InFlightTrusted) {
                self.answer(state, request);
            }
            return;
        }
        let records = if self.repeated(state, request) == 0 { state.requests[request].unanswered } else { 0 };
        state.in_flight.push(Entry { request, records, in_child: state.is_resharded, in_table: true });
        state.requests[request].phase = Phase::Proposed;
    }

    fn answer(&self, state: &mut State, request: usize) {
        let repeated = self.repeated(state, request);
        let request = &mut state.requests[request];
        request.repeated |= repeated;
        request.unanswered &= !repeated;
        request.phase = if request.unanswered == 0 { Phase::Done } else { Phase::Queued };
    }
}

impl State {
    fn copies(&self, record: Records) -> usize {
        self.committed.iter().filter(|entry| entry.records & record != 0).count()
    }

    fn resend_unanswered(&mut self) {
        self.in_flight.clear();
        let sent =
            self.requests.iter_mut().filter(|request| matches!(request.phase, Phase::Proposed | Phase::Confirmed));
        sent.for_each(|request| request.phase = Phase::Queued);
    }
}

impl Model for Retries {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for (at, request) in state.requests.iter().enumerate() {
            match request.phase {
                Phase::Unsent => actions.extend((1..=BOTH).map(|records| Action::Admit(at, records))),
                Phase::Queued => actions.push(Action::Arrive(at)),
                Phase::Confirmed => actions.extend([Action::Answer(at), Action::LoseAnswer(at)]),
                Phase::Proposed | Phase::Done => {}
            }
        }
        actions.extend([Action::Failover, if state.in_flight.is_empty() { Action::Reshard } else { Action::Commit }]);
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        next.faults += u8::from(self.is_fault(&action));
        match action {
            Action::Admit(at, unanswered) => {
                next.requests[at] = Request { phase: Phase::Queued, unanswered, repeated: 0 }
            }
            Action::Arrive(at) => self.arrive(&mut next, at),
            Action::Commit => {
                let entry = next.in_flight.remove(0);
                next.committed.push(entry);
                next.requests[entry.request].phase = if entry.records == 0 { Phase::Confirmed } else { Phase::Done };
            }
            Action::Answer(at) => self.answer(&mut next, at),
            Action::LoseAnswer(at) => next.requests[at].phase = Phase::Queued,
            Action::Failover => {
                next.resend_unanswered();
                for entry in &mut next.committed {
                    let is_lost = self.has(Bug::TableNotReplicated)
                        || (entry.records == 0 && self.has(Bug::AttemptsNotReplicated));
                    entry.in_table &= !is_lost;
                }
            }
            Action::Reshard if state.is_resharded => return None,
            Action::Reshard => {
                next.is_resharded = true;
                next.resend_unanswered();
            }
        }
        (next.faults <= self.faults && next != *state).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("a call stores no record twice", |model: &Retries, state: &State| {
                model.reuses_id || [1, 2].into_iter().all(|record| state.copies(record) <= 1)
            }),
            Property::always("an acknowledged record is stored", |_, state: &State| {
                let repeated = state.requests.iter().fold(0, |all, request| all | request.repeated);
                [1, 2].into_iter().all(|record| repeated & record == 0 || state.copies(record) > 0)
            }),
            Property::always("a number that was seen is written", |model: &Retries, state: &State| {
                let earlier = state.committed.iter().find(|entry| model.number(entry.request) == 1);
                !model.reuses_id || earlier.is_none_or(|earlier| state.requests[2 - earlier.request].repeated == 0)
            }),
            Property::sometimes("a late first attempt is recognized in part", |_, state: &State| {
                state.requests[0].repeated != 0 && state.requests[0].unanswered != 0
            }),
        ]
    }
}

impl Protocol for Retries {
    fn is_finished(&self, state: &State) -> bool {
        state.requests.iter().all(|request| request.phase == Phase::Done)
    }

    fn is_fault(&self, action: &Action) -> bool {
        matches!(action, Action::Failover | Action::LoseAnswer(_))
    }
}
