//! Each record that is delivered is in exactly one object, although nodes crash, lose shards without noticing, and complete
//! what others have begun.
//!
//! | here | in the code |
//! |---|---|
//! | `Claim`, [`Cursor`] | `shard/src/cursor/keeper.rs`: `claim_cursor`, `advance_cursor`, which refuses an old token |
//! | `Begin`, `Step` | `delivery/src/commit.rs`: `write`, `move_past` |
//! | `Complete` | `delivery/src/commit.rs`: `complete`; both decide with [`completion`] |
//!
//! Two nodes deliver two shards. The adviser may be wrong at any time, so each node may claim each shard at any time. A node
//! that has lost a shard goes on until a save fails, and its upload may come late.

use stateright::{Model, Property};
use thalweg_delivery::completion::{self, Completion, Noted, PartFacts};

use crate::explore::Protocol;

const SHARDS: usize = 2;
const NODES: usize = 2;

/// A bug that the model must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// The object is written before its plan stands in a log.
    WrittenBeforeThePlan,
    /// The plan is written although the other shard does not know of it.
    PartNotNoted,
    /// Who finds a part looks at the home shard, but does not take it.
    HomeNotTaken,
    /// The home shard moves before the other one.
    HomeMovesFirst,
    /// Who completes an object relies on what it knew of the other shard before.
    OldPart,
    /// A position moves when the plan stands, before the object is written.
    MovedBeforeWritten,
}

impl Bug {
    /// All bugs.
    pub const ALL: [Bug; 6] = [
        Bug::WrittenBeforeThePlan,
        Bug::PartNotNoted,
        Bug::HomeNotTaken,
        Bug::HomeMovesFirst,
        Bug::OldPart,
        Bug::MovedBeforeWritten,
    ];
}

/// The model and its bounds.
#[derive(Clone, Debug)]
pub struct Deliveries {
    /// Records in each shard.
    pub records: u8,
    /// How often each shard changes its owner.
    pub claims: u8,
    /// Objects that are begun.
    pub objects: usize,
    /// The planted bug.
    pub bug: Option<Bug>,
}

/// What the log of a shard says.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Cursor {
    token: u8,
    done: u8,
    note: Option<Note>,
}

/// The note of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "the names say it")]
pub enum Note {
    /// An object is written.
    Plan(Plan),
    /// Its records are to be in an object, if the home shard has the plan.
    Part { object: u8, home: u8 },
}

/// An object: the last record of each shard in it, and its home shard. 0 if a shard has none in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Plan {
    object: u8,
    home: u8,
    last: [u8; SHARDS],
}

/// The next step of a node that writes an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Next {
    /// Tells the other shard.
    NotePart,
    /// Tells the home shard.
    NotePlan,
    /// Writes the object.
    Put,
    /// Moves the other shard.
    MoveOther,
    /// Moves the home shard.
    MoveHome,
}

/// A node with what it knows of the shards that it holds, as it believes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Node {
    held: [Option<Cursor>; SHARDS],
    writes: Option<Write>,
}

/// An object that a node is writing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Write {
    plan: Plan,
    next: Next,
    /// The shards as they were when it began. Each save is for these owners.
    began: [Option<Cursor>; SHARDS],
}

/// The records of each shard in an object: after the first number, up to the second.
type Content = [(u8, u8); SHARDS];

/// The cluster and the storage.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    cursors: [Cursor; SHARDS],
    nodes: [Node; NODES],
    /// By their number.
    objects: Vec<Option<Content>>,
    /// An object was written again with other records.
    has_changed: bool,
    /// An object was completed by another node.
    was_completed: bool,
}

/// A step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names say it")]
pub enum Action {
    /// A node becomes the owner of a shard.
    Claim { node: usize, shard: usize },
    /// A node begins an object with records of these shards.
    Begin { node: usize, home: usize, both: bool, last: u8 },
    /// A node does the next step of its object.
    Step { node: usize },
    /// A node completes what the note of a shard tells.
    Complete { node: usize, shard: usize },
    /// A node starts again and knows nothing.
    Crash { node: usize },
}

impl Deliveries {
    /// The bounds that CI explores.
    pub fn short() -> Deliveries {
        Deliveries { records: 2, claims: 2, objects: 2, bug: None }
    }

    /// The bounds that `make models` explores.
    pub fn long() -> Deliveries {
        Deliveries { records: 2, claims: 3, objects: 4, bug: None }
    }

    fn has(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    fn first(&self, plan: &Plan) -> Next {
        match plan.is_shared() {
            true if !self.has(Bug::PartNotNoted) => Next::NotePart,
            _ if self.has(Bug::WrittenBeforeThePlan) => Next::Put,
            _ => Next::NotePlan,
        }
    }

    fn after(&self, next: Next, plan: &Plan) -> Option<Next> {
        let is_shared = plan.is_shared();
        let moves = match (is_shared, self.has(Bug::HomeMovesFirst)) {
            (true, false) => Next::MoveOther,
            _ => Next::MoveHome,
        };
        match next {
            Next::NotePart if self.has(Bug::WrittenBeforeThePlan) => Some(Next::Put),
            Next::NotePart => Some(Next::NotePlan),
            Next::NotePlan if self.has(Bug::WrittenBeforeThePlan) => Some(moves),
            Next::NotePlan if self.has(Bug::MovedBeforeWritten) => Some(moves),
            Next::NotePlan => Some(Next::Put),
            Next::Put if self.has(Bug::WrittenBeforeThePlan) => Some(Next::NotePlan),
            Next::Put if self.has(Bug::MovedBeforeWritten) => None,
            Next::Put => Some(moves),
            Next::MoveOther if self.has(Bug::HomeMovesFirst) => None,
            Next::MoveOther => Some(Next::MoveHome),
            Next::MoveHome if self.has(Bug::HomeMovesFirst) && is_shared => Some(Next::MoveOther),
            Next::MoveHome if self.has(Bug::MovedBeforeWritten) => Some(Next::Put),
            Next::MoveHome => None,
        }
    }
}

impl Plan {
    fn other(&self) -> usize {
        1 - usize::from(self.home)
    }

    fn is_shared(&self) -> bool {
        self.last[self.other()] > 0
    }
}

fn noted(note: Option<Note>) -> Noted<Plan> {
    match note {
        Some(Note::Plan(plan)) => Noted::Plan(plan.object.into(), plan),
        Some(Note::Part { object, .. }) => Noted::Part(object.into()),
        None => Noted::Nothing,
    }
}

impl State {
    fn claim(&mut self, node: usize, shard: usize) {
        self.cursors[shard].token += 1;
        self.nodes[node].held[shard] = Some(self.cursors[shard]);
    }

    /// Saves what a node has done with a shard. If it has lost the shard, it gives the object up.
    fn save(&mut self, node: usize, shard: usize, done: u8, note: Option<Note>) -> bool {
        let owner = self.nodes[node].writes.map_or(self.nodes[node].held, |write| write.began)[shard];
        let is_owner = owner.is_some_and(|owner| owner.token == self.cursors[shard].token);
        if is_owner {
            self.cursors[shard] = Cursor { token: self.cursors[shard].token, done, note };
            self.nodes[node].held[shard] = Some(self.cursors[shard]);
        } else {
            self.nodes[node].held[shard] = None;
            self.nodes[node].writes = None;
        }
        is_owner
    }

    fn step(&mut self, model: &Deliveries, node: usize) {
        let Some(Write { plan, next, began }) = self.nodes[node].writes else { return };
        let (home, other) = (usize::from(plan.home), plan.other());
        let done = |shard: usize| began[shard].map_or(0, |cursor| cursor.done);
        let is_saved = match next {
            Next::NotePart => {
                let part = Note::Part { object: plan.object, home: plan.home };
                self.save(node, other, done(other), Some(part))
            }
            Next::NotePlan => self.save(node, home, done(home), Some(Note::Plan(plan))),
            Next::MoveOther if done(other) >= plan.last[other] => true,
            Next::MoveOther => self.save(node, other, plan.last[other], None),
            Next::MoveHome => self.save(node, home, plan.last[home], None),
            Next::Put => {
                let part = |shard: usize| (done(shard).min(plan.last[shard]), plan.last[shard]);
                let content = [part(0), part(1)];
                let before = self.objects[usize::from(plan.object)].replace(content);
                self.has_changed |= before.is_some_and(|before| before != content);
                true
            }
        };
        if is_saved {
            self.nodes[node].writes = model.after(next, &plan).map(|next| Write { plan, next, began });
        }
    }

    fn complete(&mut self, model: &Deliveries, node: usize, shard: usize) {
        let Some(held) = self.nodes[node].held[shard] else { return };
        let plan = match held.note {
            None => return,
            Some(Note::Plan(plan)) => plan,
            Some(Note::Part { object, home }) => {
                let home = usize::from(home);
                let found = match model.has(Bug::HomeNotTaken) {
                    true => self.cursors[home].note,
                    false => {
                        self.claim(node, home);
                        self.cursors[home].note
                    }
                };
                let Some(plan) = completion::plan_of(object.into(), noted(found)) else {
                    self.save(node, shard, held.done, None);
                    return;
                };
                plan
            }
        };
        let other = plan.other();
        let facts = plan.is_shared().then(|| {
            let known = self.nodes[node].held[other];
            let must_claim = completion::must_claim(plan.object.into(), &noted(known.and_then(|held| held.note)));
            if must_claim && !(model.has(Bug::OldPart) && known.is_some()) {
                self.claim(node, other);
            }
            let done = self.nodes[node].held[other].map(|held| held.done);
            PartFacts { last: Some(plan.last[other]), done, is_refused: false, still_exists: true }
        });
        let next = match completion::decide(facts.as_slice()) {
            Completion::Write => Next::Put,
            Completion::Move => Next::MoveHome,
        };
        self.was_completed = true;
        let began = self.nodes[node].held;
        self.nodes[node].writes = Some(Write { plan, next, began });
    }

    /// How many objects have a record.
    fn copies(&self, shard: usize, record: u8) -> usize {
        let has = |content: &&Content| (content[shard].0 + 1..=content[shard].1).contains(&record);
        self.objects.iter().flatten().filter(has).count()
    }
}

impl Model for Deliveries {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let (cursors, nodes, objects) = Default::default();
        vec![State { cursors, nodes, objects, has_changed: false, was_completed: false }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for node in 0..NODES {
            let Node { held, writes } = state.nodes[node];
            for shard in 0..SHARDS {
                // Completing takes shards too.
                if state.cursors[shard].token < self.claims {
                    actions.push(Action::Claim { node, shard });
                }
                if writes.is_none() && held[shard].is_some_and(|held| held.note.is_some()) {
                    actions.push(Action::Complete { node, shard });
                }
                let is_free =
                    |shard: usize| held[shard].is_some_and(|held| held.note.is_none() && held.done < self.records);
                if writes.is_none() && is_free(shard) {
                    let done = held[shard].map_or(0, |held| held.done);
                    actions.extend((done + 1..=self.records).map(|last| Action::Begin {
                        node,
                        home: shard,
                        both: false,
                        last,
                    }));
                    if is_free(1 - shard) {
                        actions.push(Action::Begin { node, home: shard, both: true, last: self.records });
                    }
                }
            }
            if writes.is_some() {
                actions.push(Action::Step { node });
            }
            if state.nodes[node] != Node::default() {
                actions.push(Action::Crash { node });
            }
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        match action {
            Action::Claim { node, shard } => next.claim(node, shard),
            Action::Begin { node, home, both, last } => {
                let mut lasts = [0; SHARDS];
                lasts[home] = last;
                if both {
                    lasts[1 - home] = self.records;
                }
                let plan = Plan { object: next.objects.len() as u8, home: home as u8, last: lasts };
                next.objects.push(None);
                let began = next.nodes[node].held;
                next.nodes[node].writes = Some(Write { plan, next: self.first(&plan), began });
            }
            Action::Step { node } => next.step(self, node),
            Action::Complete { node, shard } => next.complete(self, node, shard),
            Action::Crash { node } => next.nodes[node] = Node::default(),
        }
        let is_bounded =
            next.objects.len() <= self.objects && next.cursors.iter().all(|cursor| cursor.token <= self.claims + 3);
        (is_bounded && next != *state).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("no record is in two objects", |model: &Deliveries, state: &State| {
                (0..SHARDS).all(|shard| (1..=model.records).all(|record| state.copies(shard, record) <= 1))
            }),
            Property::always("a position moves past delivered records only", |_, state: &State| {
                (0..SHARDS).all(|shard| (1..=state.cursors[shard].done).all(|record| state.copies(shard, record) == 1))
            }),
            Property::always("an object never changes", |_, state: &State| !state.has_changed),
            Property::sometimes("another node completes an object", |_, state: &State| state.was_completed),
        ]
    }
}

impl Protocol for Deliveries {
    fn is_finished(&self, state: &State) -> bool {
        // Nothing more can happen at the bounds of the model.
        let is_at_bound =
            state.objects.len() == self.objects || state.cursors.iter().any(|cursor| cursor.token >= self.claims);
        is_at_bound || state.cursors.iter().all(|cursor| cursor.done == self.records)
    }

    fn is_fault(&self, action: &Action) -> bool {
        matches!(action, Action::Crash { .. })
    }
}
