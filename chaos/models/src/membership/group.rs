//! A group of replicas whose membership is in its log. An election or a delivery is one step.

use super::{BEFORE, Bug, LEAVES, Memberships, NODES, WANTED};

/// A membership: sets of nodes, one bit each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The voters.
    pub voters: u8,
    /// The new voters while the change is joint, otherwise 0.
    pub joint: u8,
    /// The learners.
    pub learners: u8,
}

impl Config {
    /// Whether `nodes` are a majority; while the change is joint, a majority of both halves.
    pub fn is_quorum(&self, model: &Memberships, nodes: u8) -> bool {
        let majority = |of: u8, having: u8| having.count_ones() * 2 > of.count_ones();
        // With this bug, a learner counts like a voter.
        let learners = if model.has(Bug::LearnerCounted) { self.learners } else { 0 };
        let joint = self.joint == 0 || majority(self.joint, self.joint & nodes);
        majority(self.voters, (self.voters | learners) & nodes) && joint
    }

    fn has_voter(&self, id: usize) -> bool {
        (self.voters | self.joint) & (1 << id) != 0
    }

    fn all(&self) -> u8 {
        self.voters | self.joint | self.learners
    }
}

/// Content of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EntryKind {
    /// The first entry of a leader.
    Blank,
    /// A record.
    Record,
    /// A membership. It is in force as soon as it is in a log.
    Members(Config),
    /// A placement of the catalog. The following memberships are proposed for it.
    Place(u8),
}

/// An entry of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    /// Term of its leader.
    pub term: u8,
    /// The content.
    pub kind: EntryKind,
}

/// A replica.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node {
    /// Its current term.
    pub term: u8,
    /// Its log; index `i + 1` is at `i`.
    pub log: Vec<Entry>,
    /// Whether it leads, or does not know yet that it was deposed.
    pub leads: bool,
    /// Number of entries that it has committed as a leader.
    pub committed: usize,
    /// On a leader, the number of entries that each node is known to have.
    pub matched: [u8; NODES],
    /// Whether it runs.
    pub up: bool,
    /// The placement in its image of the catalog.
    pub heard: u8,
}

impl Node {
    /// The newest membership in the log and its index.
    pub fn config(&self) -> (usize, Config) {
        self.config_within(self.log.len())
    }

    /// The newest membership among the first `entries` of the log, and its index.
    fn config_within(&self, entries: usize) -> (usize, Config) {
        let found = self.log[..entries].iter().enumerate().rev().find_map(|(at, entry)| match entry.kind {
            EntryKind::Members(config) => Some((at + 1, config)),
            _ => None,
        });
        found.unwrap_or((0, Config { voters: BEFORE, joint: 0, learners: 0 }))
    }

    /// Whether this node, whose id is `id`, votes in the newest membership of its log, or in the one before while it
    /// does not know that the newest is committed.
    fn may_campaign(&self, model: &Memberships, id: usize) -> bool {
        let (at, config) = self.config();
        let is_leaving = at > self.committed && self.config_within(at - 1).1.has_voter(id);
        config.has_voter(id) || (is_leaving && !model.has(Bug::RemovedVoterSilent))
    }

    /// The newest placement in the log.
    pub fn placement(&self) -> u8 {
        let placements = self.log.iter().filter_map(|entry| match entry.kind {
            EntryKind::Place(placement) => Some(placement),
            _ => None,
        });
        placements.max().unwrap_or(0)
    }

    /// Whether this node, as a leader, has committed an entry of its own term.
    pub fn has_committed_in_its_term(&self) -> bool {
        self.committed > 0 && self.log[self.committed - 1].term == self.term
    }

    fn has_settled(&self) -> bool {
        let (at, config) = self.config();
        let wanted = Config { voters: WANTED, joint: 0, learners: 0 };
        self.leads && config == wanted && at <= self.committed && self.heard == 1 && self.has_committed_in_its_term()
    }

    fn newest(&self) -> (u8, usize) {
        (self.log.last().map_or(0, |entry| entry.term), self.log.len())
    }

    fn empty() -> Node {
        Node { term: 0, log: Vec::new(), leads: false, committed: 0, matched: [0; NODES], up: true, heard: 0 }
    }
}

/// The group, and the acknowledged entries.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    /// All replicas, by node id.
    pub nodes: Vec<Node>,
    /// Committed entries, and the term of the leader that committed each.
    pub acked: Vec<(Entry, u8)>,
    /// Number of records written so far.
    pub written: u8,
    /// Whether the replaced node has lost its disk.
    pub lost: bool,
    /// Whether the replaced node's replica was removed.
    pub dropped: bool,
}

/// A step of the model.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// A node is elected.
    Elect {
        /// The new leader.
        node: usize,
        /// The nodes that voted for it.
        by: u8,
    },
    /// A leader's log reaches a node, and the answer reaches the leader.
    Deliver {
        /// The leader.
        leader: usize,
        /// The receiver.
        to: usize,
    },
    /// A leader accepts a record.
    Write(usize),
    /// A leader proposes the next step towards the placement that it knows.
    Change(usize),
    /// A node learns of the catalog's newest placement.
    Hear(usize),
    /// The replaced node loses its disk for good.
    Lose,
    /// The replaced node returns with an empty disk under its old id.
    Return,
    /// The replaced node's replica is removed with its data.
    Drop,
}

impl State {
    /// The initial state: node 0 leads term 1, and all voters have its first entry.
    pub(super) fn new() -> State {
        let blank = Entry { term: 1, kind: EntryKind::Blank };
        let mut nodes: Vec<Node> = (0..NODES).map(|_| Node::empty()).collect();
        for node in nodes.iter_mut().take(3) {
            (node.term, node.log) = (1, vec![blank]);
        }
        (nodes[0].leads, nodes[0].committed, nodes[0].matched) = (true, 1, [1, 1, 1, 0]);
        State { nodes, acked: vec![(blank, 1)], written: 0, lost: false, dropped: false }
    }

    pub(super) fn actions_of(&self, model: &Memberships, id: usize, actions: &mut Vec<Action>) {
        let node = &self.nodes[id];
        if !node.up {
            return;
        }
        if node.heard == 0 {
            actions.push(Action::Hear(id));
        }
        let (_, config) = node.config();
        if node.leads {
            if self.written < model.writes {
                actions.push(Action::Write(id));
            }
            if model.next_change(self, id).is_some() {
                actions.push(Action::Change(id));
            }
            let others = (0..NODES).filter(|to| *to != id && self.nodes[*to].up && config.all() & (1 << to) != 0);
            let serves_learners = node.has_committed_in_its_term() || model.has(Bug::LearnerAhead);
            let others = others.filter(|to| serves_learners || config.has_voter(*to));
            actions.extend(others.map(|to| Action::Deliver { leader: id, to }));
        } else if node.term < model.terms && node.may_campaign(model, id) {
            let asked = config.voters | config.joint | (1 << id);
            let sets = (0..1u8 << NODES).filter(|set| set & (1 << id) != 0 && config.is_quorum(model, *set));
            let sets = sets.filter(|set| self.would_vote(id, *set) && set & !asked == 0);
            actions.extend(sets.map(|by| Action::Elect { node: id, by }));
        }
    }

    /// Whether all nodes in `set` vote for `id` in its next term.
    fn would_vote(&self, id: usize, set: u8) -> bool {
        let candidate = &self.nodes[id];
        let votes = |voter: usize| {
            let asked = &self.nodes[voter];
            asked.up && asked.term <= candidate.term && asked.newest() <= candidate.newest()
        };
        (0..NODES).filter(|voter| *voter != id && set & (1 << voter) != 0).all(votes)
    }

    pub(super) fn actions_around(&self, model: &Memberships, actions: &mut Vec<Action>) {
        let leaver = &self.nodes[LEAVES];
        if leaver.up && !self.lost && !self.dropped {
            actions.push(Action::Lose);
        }
        let again = (self.lost && model.has(Bug::IdReused)) || (self.dropped && model.has(Bug::DroppedBeforeSettled));
        if again && !leaver.up {
            actions.push(Action::Return);
        }
        let may_drop = self.is_said_to_be_settled() || model.has(Bug::DroppedBeforeSettled);
        if leaver.up && !self.lost && !self.dropped && may_drop {
            actions.push(Action::Drop);
        }
    }

    pub(super) fn step(&mut self, model: &Memberships, action: &Action) {
        match *action {
            Action::Elect { node: id, by } => {
                let term = self.nodes[id].term + 1;
                for voter in (0..NODES).filter(|voter| by & (1 << voter) != 0) {
                    (self.nodes[voter].term, self.nodes[voter].leads) = (term, false);
                }
                let node = &mut self.nodes[id];
                (node.leads, node.committed, node.matched) = (true, 0, [0; NODES]);
                self.append(id, EntryKind::Blank);
            }
            Action::Write(id) => {
                self.written += 1;
                self.append(id, EntryKind::Record);
            }
            Action::Change(id) => {
                let change = model.next_change(self, id).expect("one is due");
                self.append(id, change);
                self.commit(model, id);
            }
            Action::Hear(id) => self.nodes[id].heard = 1,
            Action::Deliver { leader, to } => self.deliver(model, leader, to),
            Action::Lose | Action::Drop => {
                (self.lost, self.dropped) =
                    (*action == Action::Lose || self.lost, *action == Action::Drop || self.dropped);
                self.nodes[LEAVES] = Node { up: false, ..Node::empty() };
            }
            Action::Return => self.nodes[LEAVES] = Node::empty(),
        }
    }

    fn append(&mut self, id: usize, kind: EntryKind) {
        let node = &mut self.nodes[id];
        node.log.push(Entry { term: node.term, kind });
        node.matched[id] = node.log.len() as u8;
    }

    fn deliver(&mut self, model: &Memberships, leader: usize, to: usize) {
        let (from, follower) = (self.nodes[leader].clone(), &mut self.nodes[to]);
        if from.term < follower.term {
            (self.nodes[leader].leads, self.nodes[leader].term) = (false, self.nodes[to].term);
            return;
        }
        (follower.term, follower.leads, follower.committed) = (from.term, false, 0);
        follower.matched = [0; NODES];
        follower.log.clone_from(&from.log);
        self.nodes[leader].matched[to] = from.log.len() as u8;
        self.commit(model, leader);
    }

    /// Commits all entries that a quorum of the current membership has.
    fn commit(&mut self, model: &Memberships, id: usize) {
        let node = &mut self.nodes[id];
        let (_, config) = node.config();
        let holds = |index: usize| {
            let set =
                (0..NODES).filter(|other| usize::from(node.matched[*other]) >= index).fold(0, |set, n| set | (1 << n));
            node.log[index - 1].term == node.term && config.is_quorum(model, set)
        };
        let Some(committed) = (node.committed + 1..=node.log.len()).rev().find(|index| holds(*index)) else { return };
        node.committed = committed;
        let newly = node.log[self.acked.len().min(committed)..committed].to_vec();
        let term = node.term;
        self.acked.extend(newly.into_iter().map(|entry| (entry, term)));
    }
}

impl State {
    pub(super) fn leaders_are_complete(&self) -> bool {
        let complete = |leader: &Node| {
            let mut acked = self.acked.iter().enumerate();
            acked.all(|(at, (entry, term))| leader.term < *term || leader.log.get(at) == Some(entry))
        };
        self.nodes.iter().filter(|node| node.leads).all(complete)
    }

    pub(super) fn one_leader_a_term(&self) -> bool {
        let terms: Vec<u8> = self.nodes.iter().filter(|node| node.leads).map(|node| node.term).collect();
        terms.iter().enumerate().all(|(at, term)| !terms[..at].contains(term))
    }

    /// Whether the others can elect a leader if any one node is lost, and all leaders are deposed. Terms do not matter,
    /// because a candidate learns of a higher one and campaigns again.
    pub(super) fn survives_one_loss(&self, model: &Memberships) -> bool {
        let can_elect_without = |lost: usize| {
            let live = || (0..NODES).filter(move |id| *id != lost && self.nodes[*id].up);
            live().any(|id| {
                let candidate = &self.nodes[id];
                let votes = live().filter(|voter| self.nodes[*voter].newest() <= candidate.newest());
                let votes = votes.fold(0, |set, voter| set | (1 << voter));
                candidate.may_campaign(model, id) && candidate.config().1.is_quorum(model, votes)
            })
        };
        if self.lost { can_elect_without(LEAVES) } else { (0..NODES).all(can_elect_without) }
    }

    /// Whether all acknowledged entries are on two disks, or on one after another was lost.
    pub(super) fn acked_are_held_twice(&self) -> bool {
        let holds = |node: &Node| self.acked.iter().enumerate().all(|(at, (entry, _))| node.log.get(at) == Some(entry));
        let copies = self.nodes.iter().filter(|node| holds(node)).count();
        copies + usize::from(self.lost || self.dropped) >= 2 && copies >= 1
    }

    /// Whether any node that considers itself the leader has committed the wanted voters, under the
    /// placement that asks for them.
    fn is_said_to_be_settled(&self) -> bool {
        self.nodes.iter().any(Node::has_settled)
    }

    /// Whether the same holds for the leader of the newest term.
    fn is_settled(&self) -> bool {
        let newest = self.nodes.iter().map(|node| node.term).max();
        self.nodes.iter().any(|node| Some(node.term) == newest && node.has_settled())
    }

    /// Whether the removed replica is not a voter of the newest leader's membership.
    pub(super) fn released_votes_no_more(&self) -> bool {
        let newest = self.nodes.iter().map(|node| node.term).max();
        let votes = |node: &&Node| {
            let (_, config) = node.config();
            node.leads && Some(node.term) == newest && (config.voters | config.joint) & (1 << LEAVES) != 0
        };
        !self.dropped || !self.nodes.iter().any(|node| votes(&node))
    }

    pub(super) fn is_replaced(&self) -> bool {
        self.is_settled() && (self.dropped || self.lost)
    }
}
