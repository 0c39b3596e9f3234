//! Replacing a replica: learner, joint membership, removal; and node ids that are never reused.
//!
//! | here | in the code |
//! |---|---|
//! | [`Memberships::next_config`] | `raft/src/group/membership.rs`: `change_voters`, which every new leader starts again |
//! | `Lose`, `Return` | `catalog/src/apply/nodes.rs`: `register_node` refuses another disk under an old id |
//! | `Hear` | the catalog's image reaches the nodes one by one, and each leader uses its own |
//! | `EntryKind::Place` | `shard/src/replica/placement.rs`: the placement is in the log before the voters change |
//! | `Drop` | `catalog/src/apply/replicas.rs`: `replicas_settled`, on the report of any node that considers itself the leader; only then `shard/src/host/reconcile.rs` removes the replica |
//! | `Elect`, `Deliver` | openraft: a quorum of the newest membership in the log, of both halves while it is joint |
//! | `Node::may_campaign` | `raft/src/group/status.rs`: a removed voter campaigns until it knows that its removal is committed |
//! | `Deliver` to a learner | `raft/src/adapter/learner_gate.rs`: only after the leader has committed an entry of its term |
//!
//! The voters are 0, 1 and 2. Node 3 replaces node 2, which is being drained or dies. The catalog
//! contains this placement from the beginning; each node uses the previous one until it learns of it.

use stateright::{Model, Property};

use crate::explore::Protocol;

mod group;

pub use group::{Action, Config, Entry, EntryKind, Node, State};

/// Number of nodes.
pub const NODES: usize = 4;
/// The initial voters, one bit each.
pub const BEFORE: u8 = 0b0111;
/// The wanted voters.
pub const WANTED: u8 = 0b1011;
/// The node that is replaced.
pub const LEAVES: usize = 2;

/// A bug that the model must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A node that lost its disk returns under its old id and takes part.
    IdReused,
    /// An entry on a learner counts like one on a voter.
    LearnerCounted,
    /// The new voters replace the old ones in one step.
    NoJointPhase,
    /// The joint phase ends before it is committed.
    JointLeftEarly,
    /// The old replica is removed when the move begins. If the move is reverted, it starts empty.
    DroppedBeforeSettled,
    /// A leader follows its image of the catalog, however old that is.
    OldPlacementFollowed,
    /// A voter stops campaigning as soon as its log has the entry that removes it.
    RemovedVoterSilent,
    /// A learner gets the entries of a leader that has not committed any.
    LearnerAhead,
}

impl Bug {
    /// All bugs.
    pub const ALL: [Bug; 8] = [
        Bug::IdReused,
        Bug::LearnerCounted,
        Bug::NoJointPhase,
        Bug::JointLeftEarly,
        Bug::DroppedBeforeSettled,
        Bug::OldPlacementFollowed,
        Bug::RemovedVoterSilent,
        Bug::LearnerAhead,
    ];

    /// Whether the bug endangers data, and not only elections.
    fn is_unsafe(self) -> bool {
        !matches!(self, Bug::RemovedVoterSilent | Bug::LearnerAhead)
    }
}

/// The model and its bounds.
#[derive(Clone, Debug)]
pub struct Memberships {
    /// The highest term.
    pub terms: u8,
    /// Number of records written.
    pub writes: u8,
    /// The planted bug.
    pub bug: Option<Bug>,
}

impl Memberships {
    /// The bounds that CI explores.
    pub fn short() -> Memberships {
        Memberships { terms: 2, writes: 1, bug: None }
    }

    /// The bounds that `make models` explores.
    pub fn long() -> Memberships {
        Memberships { terms: 3, writes: 1, bug: None }
    }

    fn has(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    /// The next proposal with which a leader moves towards the placement that it knows, if any.
    fn next_change(&self, state: &State, leader: usize) -> Option<EntryKind> {
        let node = &state.nodes[leader];
        // The leader relies on its log only once the log contains everything from before its term.
        if !node.has_committed_in_its_term() {
            return None;
        }
        let newest = node.placement();
        if node.heard < newest && !self.has(Bug::OldPlacementFollowed) {
            return None;
        }
        let config = self.next_config(state, leader)?;
        Some(if node.heard > newest { EntryKind::Place(node.heard) } else { EntryKind::Members(config) })
    }

    /// The next membership towards the wanted one, if the last one is committed.
    fn next_config(&self, state: &State, leader: usize) -> Option<Config> {
        let node = &state.nodes[leader];
        let (at, config) = node.config();
        let wanted = if node.heard == 0 { BEFORE } else { WANTED };
        if at > node.committed && !self.has(Bug::JointLeftEarly) {
            return None;
        }
        if config.joint != 0 {
            return Some(Config { voters: config.joint, joint: 0, learners: 0 });
        }
        if config.voters == wanted {
            return None;
        }
        let new = wanted & !config.voters;
        if config.learners & new != new {
            return Some(Config { learners: new, ..config });
        }
        let newcomer = new.trailing_zeros() as usize;
        let caught_up = state.nodes[newcomer].log.len() + 1 >= node.log.len();
        // This is for availability only; no property below needs it.
        if !caught_up {
            return None;
        }
        let joint = Config { joint: wanted, learners: 0, ..config };
        Some(if self.has(Bug::NoJointPhase) { Config { voters: wanted, joint: 0, learners: 0 } } else { joint })
    }
}

impl Model for Memberships {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::new()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        (0..NODES).for_each(|node| state.actions_of(self, node, actions));
        state.actions_around(self, actions);
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        next.step(self, &action);
        (next != *state).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::always("no acknowledged entry is lost", |_, state: &State| state.leaders_are_complete()),
            Property::always("one leader a term", |_, state: &State| state.one_leader_a_term()),
            Property::always("an acknowledged entry is never on one disk only", |_, state: &State| {
                state.acked_are_held_twice()
            }),
            Property::always("a released replica does not vote", |_, state: &State| state.released_votes_no_more()),
            Property::sometimes("the replica is replaced", |_, state: &State| state.dropped),
        ];
        // A bug that endangers data must be found by the properties above.
        if !self.bug.is_some_and(Bug::is_unsafe) {
            let name = "a leader can be elected without any one node";
            properties.push(Property::always(name, |model, state: &State| state.survives_one_loss(model)));
        }
        properties
    }
}

impl Protocol for Memberships {
    fn is_finished(&self, state: &State) -> bool {
        state.is_replaced() || state.nodes.iter().any(|node| node.term >= self.terms)
    }

    fn is_fault(&self, action: &Action) -> bool {
        matches!(action, Action::Lose | Action::Return)
    }
}
