//! A table gets each record once, although nodes crash or return late, the table is restored or altered, the delivery is
//! moved, and other programs commit.
//!
//! | here | in the code |
//! |---|---|
//! | `Begin`, [`Stage::Save`] | `delivery/src/commit.rs` |
//! | [`Stage::Load`] | `Sink::write`; both decide with [`decide`] |
//! | [`Stage::Prepare`] | `ErrorOutput::keep`, and the data files of Iceberg |
//! | [`Stage::Commit`] | a conditional commit of Iceberg. The locks of PostgreSQL allow only those that succeed here |
//!
//! One key has the records 1 and 2 in a shard, and 3 in its child. The table refuses 2 until it is altered. No claim fences
//! the nodes, and they need not agree on plans: the table alone has to keep duplicates out.

use stateright::{Model, Property};
use thalweg_sink::positions::{Decision, Offset, Position, Span, decide};

use crate::explore::Protocol;

const PARENT_END: u64 = 2;
const UNFIT: u64 = 2;
const LAST: u64 = 3;

/// A bug that the model must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A commit does not require the state that was loaded.
    Unconditional,
    /// Refused records are kept after the commit.
    ErrorsLast,
    /// A plan does not say which record comes before it.
    GapIgnored,
    /// The first plan of a child does not ask for the position of its parent.
    ParentIgnored,
    /// The positions are in a snapshot, which another program expires.
    PositionsExpire,
    /// Two attempts of a plan give their files one name.
    FileReused,
}

impl Bug {
    /// All of them.
    pub const ALL: [Bug; 6] = [
        Bug::Unconditional,
        Bug::ErrorsLast,
        Bug::GapIgnored,
        Bug::ParentIgnored,
        Bug::PositionsExpire,
        Bug::FileReused,
    ];
}

/// The bounds of the model.
#[derive(Clone, Copy, Debug)]
pub struct Tables {
    /// Seeks, restores, alterations and foreign commits together.
    pub events: u8,
    /// The planted bug.
    pub bug: Option<Bug>,
}

/// The rows of one commit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct File {
    epoch: u64,
    last: u64,
    rows: Vec<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Table {
    files: Vec<File>,
    positions: [Option<Position>; 2],
    foreign_commits: u8,
}

/// What a node does next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Stage {
    #[default]
    Load,
    Prepare,
    Commit,
    Save,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Attempt {
    stage: Stage,
    /// Whether the delivery was moved since it began.
    is_void: bool,
    after: u64,
    file: File,
    refuses: bool,
    loaded: Table,
}

/// The cluster, the table and the error output.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    nodes: [Option<Attempt>; 2],
    cursor: u64,
    epoch: u64,
    table: Table,
    has_error_object: bool,
    is_altered: bool,
    /// Whether the table has lost commits since the last seek, and whether a node has said so.
    is_restored: bool,
    is_reported: bool,
    foreign_commits: u8,
    events: u8,
    has_replaced_file: bool,
}

/// One step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A node plans the records up to this one.
    Begin(usize, u64),
    /// A node takes its next step.
    Step(usize),
    /// A node dies, or gets no answer.
    Crash(usize),
    /// The delivery is moved to the oldest record.
    Seek,
    /// The same in the present epoch, after a report.
    SeekMissing,
    /// The table loses all commits.
    Restore,
    /// The table takes the unfit record from now on.
    Alter,
    /// Another program commits, and expires snapshots.
    Foreign,
}

fn shard_of(record: u64) -> usize {
    usize::from(record > PARENT_END)
}

impl State {
    fn rows(&self) -> impl Iterator<Item = (u64, u64)> {
        self.table.files.iter().flat_map(|file| file.rows.iter().map(|row| (file.epoch, *row)))
    }

    fn has_all(&self, epoch: u64, last: u64) -> bool {
        (1..=last)
            .all(|record| self.rows().any(|row| row == (epoch, record)) || record == UNFIT && self.has_error_object)
    }

    fn rewind(&mut self) {
        self.cursor = 0;
        self.is_restored = false;
        self.is_reported = false;
        self.nodes.iter_mut().flatten().for_each(|attempt| attempt.is_void = true);
    }
}

impl Tables {
    fn decision(&self, table: &Table, Attempt { after, file, .. }: &Attempt) -> Decision {
        let known = Some(Offset(*after)).filter(|_| *after > 0 && self.bug != Some(Bug::GapIgnored));
        let of = |last, after| decide(table.positions[shard_of(last)], file.epoch, Span { after, last: Offset(last) });
        match of(file.last.min(PARENT_END), known) {
            of_parent if file.last <= PARENT_END => of_parent,
            refusal @ (Decision::Behind | Decision::Superseded) if self.bug != Some(Bug::ParentIgnored) => refusal,
            _ => of(file.last, None),
        }
    }

    /// The attempt after its next step; `None` if it has ended.
    fn step(&self, state: &mut State, mut attempt: Attempt) -> Option<Attempt> {
        let File { epoch, last, .. } = attempt.file;
        attempt.stage = match attempt.stage {
            Stage::Load => match self.decision(&state.table, &attempt) {
                Decision::TakeAfter(has) => {
                    let pending = has.map_or(0, |has| has.0).max(attempt.after) + 1..=last;
                    attempt.refuses = pending.contains(&UNFIT) && !state.is_altered;
                    attempt.file.rows = pending.filter(|record| *record != UNFIT || state.is_altered).collect();
                    attempt.loaded = state.table.clone();
                    Stage::Prepare
                }
                Decision::Skip => Stage::Save,
                Decision::Behind | Decision::Superseded => {
                    state.is_reported |= !attempt.is_void;
                    return None;
                }
            },
            Stage::Prepare => {
                state.has_error_object |= attempt.refuses && self.bug != Some(Bug::ErrorsLast);
                let is_replaced = |file: &File| (file.epoch, file.last) == (epoch, last) && *file != attempt.file;
                state.has_replaced_file |=
                    self.bug == Some(Bug::FileReused) && state.table.files.iter().any(is_replaced);
                Stage::Commit
            }
            Stage::Commit if state.table != attempt.loaded && self.bug != Some(Bug::Unconditional) => return None,
            Stage::Commit => {
                state.table = std::mem::take(&mut attempt.loaded);
                state.table.files.push(attempt.file.clone());
                state.table.positions[shard_of(last)] = Some(Position { epoch, last: Offset(last) });
                Stage::Save
            }
            Stage::Save => {
                state.has_error_object |= attempt.refuses;
                state.cursor = state.cursor.max(if attempt.is_void { 0 } else { last });
                return None;
            }
        };
        Some(attempt)
    }
}

impl Model for Tables {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let end = if state.cursor < PARENT_END { PARENT_END } else { LAST };
        for (node, attempt) in state.nodes.iter().enumerate() {
            match attempt {
                Some(_) => actions.extend([Action::Step(node), Action::Crash(node)]),
                None => actions.extend((state.cursor + 1..=end).map(|last| Action::Begin(node, last))),
            }
        }
        actions.extend(state.is_reported.then_some(Action::SeekMissing));
        if state.events < self.events {
            actions.extend([Action::Seek, Action::Restore, Action::Alter, Action::Foreign]);
        }
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let mut state = before.clone();
        state.events += u8::from(matches!(action, Action::Seek | Action::Restore | Action::Alter | Action::Foreign));
        match action {
            Action::Begin(node, last) => {
                let file = File { epoch: state.epoch, last, rows: Vec::new() };
                state.nodes[node] = Some(Attempt { after: state.cursor, file, ..Attempt::default() });
            }
            Action::Step(node) => state.nodes[node] = self.step(&mut state, before.nodes[node].clone()?),
            Action::Crash(node) => state.nodes[node] = None,
            Action::Seek => {
                state.epoch += 1;
                state.rewind();
            }
            Action::SeekMissing => state.rewind(),
            Action::Restore => {
                state = State { table: Table::default(), foreign_commits: 0, is_restored: true, ..state }
            }
            Action::Alter => state.is_altered = true,
            Action::Foreign => {
                state.foreign_commits += 1;
                state.table.foreign_commits += 1;
                if self.bug == Some(Bug::PositionsExpire) {
                    state.table.positions = [None; 2];
                }
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(
                "rows come once an epoch and in order, so a key has its last record",
                |_, state: &State| state.rows().is_sorted_by(|one, next| one < next),
            ),
            Property::always("each record up to a position is a row or an error", |_, state: &State| {
                state.table.positions.iter().flatten().all(|position| state.has_all(position.epoch, position.last.0))
            }),
            Property::always("only a restore leaves the table behind the cursor", |_, state: &State| {
                state.is_restored || !state.is_reported && state.has_all(state.epoch, state.cursor)
            }),
            Property::always("files never change, and foreign commits survive", |_, state: &State| {
                !state.has_replaced_file && state.table.foreign_commits == state.foreign_commits
            }),
            Property::sometimes("a restore is reported", |_, state: &State| state.is_reported),
        ]
    }
}

impl Protocol for Tables {
    fn is_finished(&self, state: &State) -> bool {
        state.cursor == LAST
    }

    fn is_fault(&self, action: &Action) -> bool {
        !matches!(action, Action::Begin(..) | Action::Step(_) | Action::SeekMissing)
    }
}
