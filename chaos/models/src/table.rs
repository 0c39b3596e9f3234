//! A table gets each record once, although nodes crash or return late, the table is restored or altered, the delivery is
//! moved, other programs commit, and the cluster is restored from a backup or rolled back to a snapshot of its disks.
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
//!
//! A restore or a rollback of the cluster replaces the newest records with new ones at the same offsets. Every restore gives
//! the child the same id, and no operator reports a rollback. So only the times in a position tell the histories apart.

use stateright::{Model, Property};
use thalweg_sink::positions::{Decision, Last, LogPosition, Offset, Position, Span, decide};

use crate::explore::Protocol;

const PARENT_END: u8 = 2;
const UNFIT: u8 = 2;
const LAST: u8 = 3;

const PARENT: u8 = 0;
const SPLIT_CHILD: u8 = 1;
const RESTORED_CHILD: u8 = 2;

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
    /// A position is only an offset, and the cluster is restored twice. It is never rolled back.
    OffsetsOnly,
    /// A position lacks the arrival time, so it tells two shards apart, but not two histories of one shard.
    ArrivalIgnored,
}

impl Bug {
    /// All of them.
    pub const ALL: [Bug; 8] = [
        Bug::Unconditional,
        Bug::ErrorsLast,
        Bug::GapIgnored,
        Bug::ParentIgnored,
        Bug::PositionsExpire,
        Bug::FileReused,
        Bug::OffsetsOnly,
        Bug::ArrivalIgnored,
    ];
}

/// The bounds of the model.
#[derive(Clone, Copy, Debug)]
pub struct Tables {
    /// Seeks, restores, rollbacks, alterations and foreign commits together.
    pub events: u8,
    /// The planted bug.
    pub bug: Option<Bug>,
}

/// A record. Time counts the restores and rollbacks of the cluster, so the derived order is the order of arrival.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Record {
    arrived: u8,
    /// From 1 to [`LAST`]. It is also the offset.
    number: u8,
    shard: u8,
    shard_created: u8,
}

/// The records of the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Log([Record; LAST as usize]);

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Table {
    /// Each with its epoch, in the order of their commits.
    rows: Vec<(u8, Record)>,
    /// The epoch and the last record of each shard.
    positions: [Option<(u8, Record)>; 3],
    foreign_commits: u8,
}

/// What a node does next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Stage {
    #[default]
    Load,
    Prepare,
    Commit,
    Save,
}

/// One node's work on one plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Attempt {
    stage: Stage,
    /// Whether the delivery was moved since it began.
    is_void: bool,
    epoch: u8,
    after: u8,
    last: Record,
    rows: Vec<Record>,
    refused: Option<Record>,
    /// Whether the table differs from what was loaded. Only a restore can undo that, if the table was empty.
    is_stale: bool,
    was_empty: bool,
    foreign_commits: u8,
}

/// The cluster, the table and the error output.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    /// Sorted, because the nodes are interchangeable.
    nodes: [Option<Attempt>; 2],
    log: Log,
    cursor: u8,
    epoch: u8,
    table: Table,
    /// Whether the error output contains the unfit record of the present log.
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
    Begin(usize, u8),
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
    /// The cluster is restored from a backup of the parent shard, or fails over to a standby.
    RestoreCluster {
        /// The delivery's cursor in the backup.
        cursor: u8,
    },
    /// All disks are rolled back to a snapshot.
    RollBack {
        /// The number of records in the snapshot.
        kept: u8,
        /// The delivery's cursor in the snapshot.
        cursor: u8,
    },
}

impl Default for Log {
    fn default() -> Log {
        let shard = |number| if number > PARENT_END { SPLIT_CHILD } else { PARENT };
        Log([1, 2, 3].map(|number| Record { number, shard: shard(number), ..Record::default() }))
    }
}

impl Log {
    fn get(&self, number: u8) -> Record {
        self.0[usize::from(number) - 1]
    }

    /// Replaces the records after `kept` with new ones. The child is created again unless `child` is `None`.
    fn rewrite(&mut self, kept: u8, child: Option<u8>) {
        let now = self.get(LAST).arrived + 1;
        self.0[usize::from(kept)..].iter_mut().for_each(|record| record.arrived = now);
        if let Some(shard) = child {
            self.0[usize::from(PARENT_END)] = Record { shard, shard_created: now, ..self.get(LAST) };
        }
    }
}

impl State {
    fn has_all(&self, epoch: u8, last: u8) -> bool {
        (1..=last).all(|number| {
            self.table.rows.contains(&(epoch, self.log.get(number))) || number == UNFIT && self.has_error_object
        })
    }

    fn rewind(&mut self) {
        self.cursor = 0;
        self.is_restored = false;
        self.is_reported = false;
        self.nodes.iter_mut().flatten().for_each(|attempt| attempt.is_void = true);
    }

    /// The nodes of the abandoned history stop, but a commit that they have prepared may still arrive.
    fn abandon_history(&mut self, kept: u8, child: Option<u8>, cursor: u8) {
        self.log.rewrite(kept, child);
        self.cursor = cursor;
        self.has_error_object &= kept >= UNFIT;
        for node in &mut self.nodes {
            let prepared = node.take().filter(|attempt| attempt.stage == Stage::Commit);
            *node = prepared.map(|attempt| Attempt { is_void: true, ..attempt });
        }
    }

    fn keep_error(&mut self, attempt: &mut Attempt) {
        self.has_error_object |= attempt.refused.take() == Some(self.log.get(UNFIT));
    }

    fn note_table_change(&mut self) {
        let is_empty = self.table == Table::default();
        for attempt in self.nodes.iter_mut().flatten() {
            if matches!(attempt.stage, Stage::Prepare | Stage::Commit) {
                attempt.is_stale = !(is_empty && attempt.was_empty);
            }
        }
    }
}

impl Tables {
    /// The smallest bounds in which a bug shows.
    pub fn planted(bug: Bug) -> Tables {
        Tables { events: if bug == Bug::OffsetsOnly { 2 } else { 1 }, bug: Some(bug) }
    }

    fn position(&self, Record { arrived, number, shard_created, .. }: Record) -> LogPosition {
        let (created, arrived) = match self.bug {
            Some(Bug::OffsetsOnly) => (0, 0),
            Some(Bug::ArrivalIgnored) => (shard_created, 0),
            _ => (shard_created, arrived),
        };
        LogPosition { created_secs: created.into(), arrived_secs: arrived.into(), offset: Offset(number.into()) }
    }

    fn decision(&self, state: &State, attempt: &Attempt) -> Decision {
        let is_known = attempt.after > 0 && self.bug != Some(Bug::GapIgnored);
        let known = is_known.then(|| self.position(state.log.get(attempt.after)));
        let of = |last: Record, after| {
            let stored = state.table.positions[usize::from(last.shard)]
                .map(|(epoch, last)| Position { epoch: epoch.into(), last: Last::Exact(self.position(last)) });
            decide(stored, attempt.epoch.into(), Span { after, last: self.position(last) })
        };
        match of(state.log.get(attempt.last.number.min(PARENT_END)), known) {
            of_parent if attempt.last.shard == PARENT => of_parent,
            refusal @ (Decision::Behind | Decision::Superseded) if self.bug != Some(Bug::ParentIgnored) => refusal,
            _ => of(attempt.last, None),
        }
    }

    /// The attempt after it has read the table's positions; `None` if it has ended.
    fn load(&self, state: &mut State, attempt: Attempt) -> Option<Attempt> {
        let stored = match self.decision(state, &attempt) {
            Decision::TakeAfter(stored) => stored,
            Decision::Skip => return saving(attempt),
            Decision::Behind | Decision::Superseded => {
                state.is_reported |= !attempt.is_void;
                return None;
            }
        };
        let mut rows: Vec<Record> = (attempt.after + 1..=attempt.last.number).map(|at| state.log.get(at)).collect();
        rows.retain(|record| stored.is_none_or(|stored| !stored.covers(self.position(*record))));
        let refused = rows.extract_if(.., |record| record.number == UNFIT && !state.is_altered).last();
        Some(Attempt {
            stage: Stage::Prepare,
            after: 0,
            rows,
            refused,
            was_empty: state.table == Table::default(),
            foreign_commits: if self.bug == Some(Bug::Unconditional) { state.table.foreign_commits } else { 0 },
            ..attempt
        })
    }

    /// The attempt after its next step; `None` if it has ended.
    fn step(&self, state: &mut State, mut attempt: Attempt) -> Option<Attempt> {
        let position = Some((attempt.epoch, attempt.last));
        let shard = usize::from(attempt.last.shard);
        match attempt.stage {
            Stage::Load => self.load(state, attempt),
            Stage::Prepare => {
                if self.bug != Some(Bug::ErrorsLast) {
                    state.keep_error(&mut attempt);
                }
                // Another attempt of this plan has committed, with other rows.
                state.has_replaced_file |= self.bug == Some(Bug::FileReused)
                    && state.table.positions[shard] == position
                    && attempt.rows.iter().any(|row| !state.table.rows.contains(&(attempt.epoch, *row)));
                Some(Attempt { stage: Stage::Commit, ..attempt })
            }
            Stage::Commit if attempt.is_stale && self.bug != Some(Bug::Unconditional) => None,
            Stage::Commit => {
                if self.bug == Some(Bug::Unconditional) {
                    state.table.foreign_commits = attempt.foreign_commits;
                }
                state.table.rows.extend(attempt.rows.iter().map(|row| (attempt.epoch, *row)));
                state.table.positions[shard] = position;
                state.note_table_change();
                saving(attempt)
            }
            Stage::Save => {
                state.keep_error(&mut attempt);
                state.cursor = state.cursor.max(attempt.last.number);
                None
            }
        }
    }

    /// Takes the steps that no other node can observe, and forgets what no later step reads. This merges equivalent states.
    fn simplify(&self, state: &mut State) {
        let has_events = state.events < self.events;
        for node in &mut state.nodes {
            let Some(attempt) = node else { continue };
            if attempt.stage == Stage::Prepare && attempt.refused.is_none() && self.bug != Some(Bug::FileReused) {
                attempt.stage = Stage::Commit;
            }
            attempt.was_empty &= has_events;
            let must_fail = attempt.is_stale && !attempt.was_empty && self.bug != Some(Bug::Unconditional);
            if (attempt.stage == Stage::Commit && must_fail) || (attempt.stage == Stage::Save && attempt.is_void) {
                *node = None;
            }
        }
        if !has_events && self.bug.is_none() {
            state.foreign_commits = 0;
            state.table.foreign_commits = 0;
        }
        state.nodes.sort();
    }

    /// The restores and rollbacks of the cluster. A copy may be older than the cursor, but its cursor is within its records.
    fn accidents(&self, state: &State, actions: &mut Vec<Action>) {
        let cursors = |kept: u8| {
            let newest = state.cursor.min(kept);
            [Some(newest), (newest > 0).then_some(0)].into_iter().flatten()
        };
        actions.extend(cursors(PARENT_END).map(|cursor| Action::RestoreCluster { cursor }));
        if self.bug != Some(Bug::OffsetsOnly) {
            // A restore has closed the parent.
            let oldest = if state.log.get(LAST).shard == RESTORED_CHILD { PARENT_END } else { 1 };
            for kept in oldest..=PARENT_END {
                actions.extend(cursors(kept).map(|cursor| Action::RollBack { kept, cursor }));
            }
        }
    }
}

/// The attempt whose records are in the table. A void one cannot save its cursor, and ends.
fn saving(Attempt { is_void, last, refused, .. }: Attempt) -> Option<Attempt> {
    let last = Record { number: last.number, ..Record::default() };
    (!is_void).then(|| Attempt { stage: Stage::Save, last, refused, ..Attempt::default() })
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
                None if node == 0 => actions.extend((state.cursor + 1..=end).map(|last| Action::Begin(node, last))),
                None => {}
            }
        }
        actions.extend(state.is_reported.then_some(Action::SeekMissing));
        if state.events < self.events {
            actions.extend([Action::Seek, Action::Restore, Action::Alter, Action::Foreign]);
            self.accidents(state, actions);
        }
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let mut state = before.clone();
        state.events += u8::from(self.is_fault(&action) && !matches!(action, Action::Crash(_)));
        match action {
            Action::Begin(node, last) => {
                let last = state.log.get(last);
                state.nodes[node] =
                    Some(Attempt { epoch: state.epoch, after: state.cursor, last, ..Attempt::default() });
            }
            Action::Step(node) => {
                let attempt = state.nodes[node].take()?;
                state.nodes[node] = self.step(&mut state, attempt);
            }
            Action::Crash(node) => state.nodes[node] = None,
            Action::Seek => {
                state.epoch += 1;
                state.rewind();
            }
            Action::SeekMissing => state.rewind(),
            Action::Restore => {
                state = State { table: Table::default(), foreign_commits: 0, is_restored: true, ..state };
                state.note_table_change();
            }
            Action::Alter if state.is_altered => return None,
            Action::Alter => state.is_altered = true,
            Action::Foreign => {
                state.foreign_commits += 1;
                state.table.foreign_commits += 1;
                if self.bug == Some(Bug::PositionsExpire) {
                    state.table.positions = [None; 3];
                }
                state.note_table_change();
            }
            Action::RestoreCluster { cursor } => state.abandon_history(PARENT_END, Some(RESTORED_CHILD), cursor),
            Action::RollBack { kept, cursor } => {
                state.abandon_history(kept, (kept < PARENT_END).then_some(SPLIT_CHILD), cursor);
            }
        }
        self.simplify(&mut state);
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(
                "rows come once an epoch and in order, so a key has its last record",
                |_, state: &State| state.table.rows.is_sorted_by(|one, next| one < next),
            ),
            Property::always("each record up to a position is a row or an error", |_, state: &State| {
                let mut positions = state.table.positions.iter().flatten();
                positions.all(|(epoch, last)| !state.log.0.contains(last) || state.has_all(*epoch, last.number))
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
