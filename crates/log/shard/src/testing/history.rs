//! Generates logs with every command, as leaders with current or outdated knowledge would write them.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::json;
use thalweg_catalog::FeatureLevel;
use thalweg_lease_tables::{Operation, Request, Write};
use thalweg_raft::{EntryId, Payload, StateMachine};
use thalweg_types::calls::{BatchCalls, BatchCallsBuilder, CallAttempt};
use thalweg_types::{
    BaseBounds, BaseBuilder, BaseClosing, BaseCut, BatchBuilder, NodeId, ProducerId, Record, Run, TopicBatch,
    UnixMillis,
};

use crate::agreement::{AgreementChange, Dispute, Gap, Span};
use crate::command::{EntryFacts, MergedBatch, MergedBatches, Numbering, ProducerTag, ShardCommand};
use crate::cursor::CursorChange;
use crate::cursor::cursor_test::any_change;
use crate::queue::change::{Action, Counted, Opening, ReopenedRecord, Reopening, Turn};
use crate::queue::{KnownQueues, Place, QueueChange};
use crate::replica::machine::{ShardMachine, SharedState};
use crate::state::{ReplicatedState, TierChange, Verdicts};
use crate::tables::state::TablesState;

/// The random part of one entry.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    choice: u32,
    dice: u64,
    cursor: CursorChange,
}

/// Each log leaves out some commands, because a seal, a cut or a base rules out much of what could follow.
pub(crate) fn any_steps(count_max: usize) -> impl Strategy<Value = (u64, Vec<Step>)> {
    let step = (any::<u32>(), any::<u64>(), any_change());
    (any::<u64>(), vec(step.prop_map(|(choice, dice, cursor)| Step { choice, dice, cursor }), 0..count_max))
}

pub(crate) fn machine() -> ShardMachine {
    ShardMachine(SharedState::at_level(std::sync::Arc::new(FeatureLevel::CURRENT.0.into())))
}

/// One record at this offset of partition 0, or none in a batch without offsets.
pub(crate) fn batch(data: &str, offset: Option<u64>) -> Bytes {
    let mut batch = BatchBuilder::with_capacity(0);
    batch.push(&Record::new("k", data.to_owned())).unwrap();
    let batch = batch.finish().unwrap();
    match offset {
        Some(first) => batch.with_offsets(&[Run { partition: 0, records: 1, first, latest_ms: 0 }], &[]).unwrap(),
        None => batch.bytes().clone(),
    }
}

/// A write to the lease tables that counts, so that applying it twice or not at all shows.
pub(crate) fn table_write(is_first: bool) -> Bytes {
    let key = json!({ "leaseKey": { "S": "a" } });
    let add = json!({ "n": { "Action": "ADD", "Value": { "N": "1" } } });
    let (operation, request) = match is_first {
        true => (Operation::LoadTable, json!({ "TableName": "app", "Items": [key] })),
        false => (Operation::UpdateItem, json!({ "TableName": "app", "Key": key, "AttributeUpdates": add })),
    };
    let Ok(Request::Write(write)) = Request::parse(operation, request.to_string().as_bytes()) else { panic!() };
    Write::encode_all(&[write]).into()
}

/// An entry; one without a payload is Raft's own.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) id: EntryId,
    pub(crate) payload: Option<Payload>,
}

impl Entry {
    pub(crate) fn apply(&self, machine: &mut ShardMachine) {
        if let Some(payload) = &self.payload {
            machine.apply(self.id.index, payload).unwrap();
        }
        machine.passed(self.id);
    }
}

/// A log, and a replica that has applied all of it.
pub(crate) struct History {
    pub(crate) leader: ShardMachine,
    pub(crate) entries: Vec<Entry>,
}

/// What one command is drawn from.
struct Draw {
    state: ReplicatedState,
    tables: TablesState,
    /// The batches that were accepted, trimmed or not.
    batches: Vec<EntryFacts>,
    index: u64,
    at: UnixMillis,
    step: Step,
    body: Bytes,
}

/// Lists the commands with their weights. The patterns must be exhaustive, so a new command, numbering or change does not
/// compile until it has a row here, and each row must produce what its pattern names.
macro_rules! generators {
    ($draw:ident; $($weight:literal, $pattern:pat => $command:expr,)*) => {
        const WEIGHTS: &[u32] = &[$($weight),*];

        fn row_of(command: &ShardCommand) -> usize {
            match command { $($pattern)|* => {} }
            [$(matches!(command, $pattern)),*].iter().position(|is_match| *is_match).unwrap()
        }

        fn generate(row: usize, draw: &mut Draw) -> Option<ShardCommand> {
            let rows: &[fn(&mut Draw) -> Option<ShardCommand>] = &[$(|$draw| Some($command)),*];
            rows[row](draw).inspect(|command| assert_eq!(row_of(command), row))
        }
    };
}

generators! { draw;
    4, ShardCommand::Append { tag: None, .. } => draw.append(None),
    8, ShardCommand::Append { tag: Some(ProducerTag { numbering: Numbering::Consecutive, .. }), .. } => {
        draw.append(Some(|_| Numbering::Consecutive))
    },
    12, ShardCommand::Append { tag: Some(ProducerTag { numbering: Numbering::Rising { .. }, .. }), .. } => {
        draw.append(Some(|last| Numbering::Rising { is_retry: last % 3 == 0 }))
    },
    20, ShardCommand::Append { tag: Some(ProducerTag { numbering: Numbering::After { .. }, .. }), .. } => {
        draw.append(Some(|previous| Numbering::After { previous }))
    },
    8, ShardCommand::AppendMerged { .. } => {
        let batches = Vec::from_iter((0..=draw.below(3)).map(|_| draw.merged_batch()));
        ShardCommand::AppendMerged { batches: MergedBatches::new(batches)?, arrived: draw.arrival() }
    },
    4, ShardCommand::AppendCalls { .. } => {
        let (producer, _, sequence) = draw.producer();
        ShardCommand::AppendCalls { arrived: draw.arrival(), record_count: 1, producer, sequence, calls: draw.calls() }
    },
    1, ShardCommand::Attempts { .. } => ShardCommand::Attempts { calls: draw.calls(), at: draw.at },
    10, ShardCommand::Base { .. } => draw.base(),
    2, ShardCommand::Tables { .. } => {
        draw.body = table_write(draw.below(3) == 0);
        ShardCommand::Tables { at: draw.at }
    },
    1, ShardCommand::Seal { .. } => ShardCommand::Seal { reshard: draw.below(3), at: draw.at },
    8, ShardCommand::Trim { .. } => ShardCommand::Trim { last: draw.any_batch()?, at: draw.at },
    2, ShardCommand::DeleteRecords { .. } => {
        ShardCommand::DeleteRecords { starts: [(0, draw.below(20))].into_iter().collect(), at: draw.at }
    },
    5, ShardCommand::Tier { change: TierChange::Cut { .. }, .. } => {
        let from = draw.state.extent().local_first() - draw.below(5) / 4;
        let change = TierChange::Cut { from, last: draw.any_batch()?, records: 1, bytes: 9, generation: draw.below(2) as u32 };
        ShardCommand::Tier { change, at: draw.at }
    },
    1, ShardCommand::Tier { change: TierChange::Relocate { .. }, .. } => {
        ShardCommand::Tier { change: TierChange::Relocate { generation: draw.below(2) as u32 }, at: draw.at }
    },
    3, ShardCommand::Tier { change: TierChange::Hide { .. }, .. } => {
        ShardCommand::Tier { change: TierChange::Hide { last: draw.any_batch()? }, at: draw.at }
    },
    2, ShardCommand::Tier { change: TierChange::Recall { .. }, .. } => {
        ShardCommand::Tier { change: TierChange::Recall { last: draw.any_batch().filter(|_| draw.below(3) > 0) }, at: draw.at }
    },
    1, ShardCommand::Tier { change: TierChange::Expire { .. }, .. } => {
        ShardCommand::Tier { change: TierChange::Expire { bytes: 9 * draw.below(3) }, at: draw.at }
    },
    1, ShardCommand::Place { .. } => ShardCommand::Place { placement: draw.below(9), at: draw.at },
    2, ShardCommand::KeyFence { .. } => ShardCommand::KeyFence { epoch: draw.below(9), at: draw.at },
    2, ShardCommand::ExpireProducers { .. } => {
        ShardCommand::ExpireProducers { through: draw.index.saturating_sub(draw.below(9)), at: draw.at }
    },
    6, ShardCommand::Cursors { .. } => ShardCommand::Cursors { changes: vec![draw.step.cursor.clone()], at: draw.at },
    1, ShardCommand::Queues { change: QueueChange::Forget(_), .. } => {
        let known = KnownQueues { generations: vec![draw.below(2)], revision: draw.below(2) };
        ShardCommand::Queues { change: QueueChange::Forget(known), at: draw.at }
    },
    4, ShardCommand::Queues { change: QueueChange::Open(_), .. } => {
        let opening = Opening { generation: draw.below(2), revision: 1, start: Place::new(draw.below(9), 0) };
        ShardCommand::Queues { change: QueueChange::Open(opening), at: draw.at }
    },
    8, ShardCommand::Queues { change: QueueChange::Turn(_), .. } => {
        ShardCommand::Queues { change: QueueChange::Turn(draw.turn()?), at: draw.at }
    },
    2, ShardCommand::Queues { change: QueueChange::Counted(_), .. } => {
        let generation = draw.below(2);
        let counted = Counted { generation, since: draw.state.queues().get(generation)?.uncounted?, missing: 2 };
        ShardCommand::Queues { change: QueueChange::Counted(counted), at: draw.at }
    },
    1, ShardCommand::Queues { change: QueueChange::Reopen(_), .. } => {
        let place = Place::new(draw.any_batch()?.index, 0);
        let record = ReopenedRecord { place, receives: 1, first_received: 1, is_dead: true, reason: "why".to_owned() };
        let reopening = Reopening { generation: draw.below(2), records: vec![record] };
        ShardCommand::Queues { change: QueueChange::Reopen(reopening), at: draw.at }
    },
    2, ShardCommand::Agreement { change: AgreementChange::Vouch, .. } => draw.agreement(AgreementChange::Vouch),
    1, ShardCommand::Agreement { change: AgreementChange::Dispute(_), .. } => {
        let dispute = Dispute { index: draw.index, parts: vec!["queues".to_owned()], sides: vec![vec![NodeId(1)]] };
        draw.agreement(AgreementChange::Dispute(dispute))
    },
    1, ShardCommand::Agreement { change: AgreementChange::Settle, .. } => draw.agreement(AgreementChange::Settle),
    1, ShardCommand::Agreement { change: AgreementChange::Copied(_), .. } => {
        draw.agreement(AgreementChange::Copied(*draw.state.agreement().copies.first()?))
    },
    1, ShardCommand::Agreement { change: AgreementChange::Acknowledge, .. } => draw.agreement(AgreementChange::Acknowledge),
    2, ShardCommand::Reconcile { .. } => {
        let saved = draw.reconciled();
        let state = if draw.below(2) == 0 { saved } else { std::mem::replace(&mut draw.body, saved) };
        ShardCommand::Reconcile { after: draw.index.saturating_sub(1 + draw.below(4) / 3), state, at: draw.at }
    },
}

impl Draw {
    fn below(&mut self, limit: u64) -> u64 {
        self.step.dice = self.step.dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.step.dice >> 33) % limit
    }

    fn any_batch(&mut self) -> Option<EntryFacts> {
        let place = self.below(self.batches.len().max(1) as u64);
        self.batches.get(place as usize).copied()
    }

    /// A producer, a sequence that it has probably reached, and one that probably follows.
    fn producer(&mut self) -> (ProducerId, u64, u64) {
        let producer = ProducerId(self.below(3).into());
        let last = self.state.producers().last_sequence(producer).unwrap_or(0);
        (producer, last + self.below(8) / 7, (last + 1 + self.below(8) / 7).saturating_sub(self.below(8) / 7 * 2))
    }

    /// Also draws the batch. Now and then its time or its offsets are those of a replaced leader.
    fn arrival(&mut self) -> UnixMillis {
        let offset = (self.below(2) == 0).then(|| self.index.saturating_sub(self.below(8) / 7 * 9));
        self.body = batch("v", offset);
        self.at.minus_ms(self.below(16) / 15 * 9)
    }

    fn append(&mut self, numbering: Option<fn(u64) -> Numbering>) -> ShardCommand {
        let (producer, reached, sequence) = self.producer();
        let tag = numbering.map(|numbering| ProducerTag { producer, sequence, numbering: numbering(reached) });
        ShardCommand::Append { arrived: self.arrival(), record_count: 1, tag }
    }

    fn merged_batch(&mut self) -> MergedBatch {
        let (producer, reached, sequence) = self.producer();
        MergedBatch { producer, sequence, record_count: 1, follows: (self.below(2) == 0).then_some(reached) }
    }

    fn calls(&mut self) -> BatchCalls {
        let mut calls = BatchCallsBuilder::default();
        calls.push(0, CallAttempt { call_id: self.below(3).into(), number: 1, nonce: 7 }, 0);
        calls.finish()
    }

    fn base(&mut self) -> ShardCommand {
        let growing = self.state.bases().growing.clone().filter(|_| self.below(6) > 0);
        let index = self.index.saturating_sub(1 + self.below(4));
        let last = self.batches.iter().rfind(|batch| batch.index <= index);
        let (batch_index, arrived) = last.map_or((0, UnixMillis(0)), |last| (last.index, last.arrived));
        let new = BaseCut { index, batch_index, batch_records: 1, arrived };
        let (cut, number) = growing.map_or((new, 0), |base| (base.cut, base.indexes.len() as u32));
        let number = number + self.below(8) as u32 / 7;
        self.body = if self.below(2) == 0 {
            let bounds = [(0, BaseBounds { start: cut.index / 8, end: cut.index, latest_ms: 0 })].into();
            BaseClosing { bounds, ..BaseClosing::default() }.to_batch(cut, number)
        } else {
            let survivors = TopicBatch::parse(batch("v", Some(number.into())), cut.arrived).unwrap();
            let mut base = BaseBuilder::new(cut, number, Default::default());
            survivors.records().for_each(|record| base.push(record).unwrap());
            base.take().unwrap()
        };
        ShardCommand::Base { at: self.at }
    }

    fn turn(&mut self) -> Option<Turn> {
        let generation = self.below(2);
        let version = self.state.queues().get(generation)?.version + self.below(8) / 7;
        let actions = [Action::DeliverCounted { hidden_ms: 9 }, Action::Ack, Action::SetAside { reason: "why".into() }];
        let mut turn = Turn { generation, version, runs: Vec::new() };
        turn.push(Place::new(self.any_batch()?.index, 0), actions[self.below(5) as usize % 3].clone());
        Some(turn)
    }

    /// The state after a repair that may move a batch, and report it.
    fn reconciled(&mut self) -> Bytes {
        let verdicts = self.any_batch().filter(|_| self.below(2) == 0).map(|moved| Verdicts {
            rejected: (1..self.index).filter(|index| *index == moved.index || !self.state.is_data(*index)).collect(),
            copies: vec![moved.index],
            restored: Some(Span::of(moved)),
            last: self.batches.iter().rfind(|batch| **batch != moved).copied(),
            ..Verdicts::default()
        });
        let restored = verdicts.as_ref().and_then(|verdicts| verdicts.restored);
        let mut state = self.state.clone().reconciled(self.index, [].into_iter(), verdicts);
        if let Some(span) = restored {
            state.report(Gap {
                span,
                moved_records: 1,
                readers: Vec::new(),
                repaired_at: self.at,
                is_acknowledged: false,
            });
        }
        self.tables.save_with(state.encode())
    }

    fn agreement(&self, change: AgreementChange) -> ShardCommand {
        ShardCommand::Agreement { change, at: self.at }
    }
}

impl History {
    pub(crate) fn new() -> History {
        History { leader: machine(), entries: Vec::new() }
    }

    pub(crate) fn state(&self) -> ReplicatedState {
        self.leader.0.with(ReplicatedState::clone)
    }

    /// Adds an entry. One without a command begins a term.
    pub(crate) fn push(&mut self, command: Option<(ShardCommand, Bytes)>) {
        let EntryId { term, index } = self.leader.0.applied();
        let id = EntryId { term: term + u64::from(command.is_none()), index: index + 1 };
        let payload = command.map(|(command, body)| command.to_payload(body, FeatureLevel::CURRENT).unwrap());
        let entry = Entry { id, payload };
        entry.apply(&mut self.leader);
        self.entries.push(entry);
    }

    /// Adds a drawn entry. Of the rows, it uses about three quarters, which depend on `mask`.
    pub(crate) fn draw(&mut self, mask: u64, step: Step) {
        let is_used = |row: &usize| (mask | mask.rotate_left(17)) >> row & 1 == 1;
        let rows = Vec::from_iter((0..WEIGHTS.len()).filter(is_used).flat_map(|row| vec![row; WEIGHTS[row] as usize]));
        let row = rows.get(step.choice as usize % (rows.len() + 5)).copied();
        let (state, tables) = crate::replica::machine::decode_checkpoint(&self.leader.checkpoint()).unwrap();
        let facts = |entry: &Entry| {
            let (arrived, record_count) = ShardCommand::decode(&entry.payload.as_ref()?.head).ok()?.appended()?;
            Some(EntryFacts { index: entry.id.index, arrived, record_count })
        };
        let batches = self.entries.iter().filter_map(facts).filter(|batch| state.is_data(batch.index)).collect();
        let index = self.leader.0.applied().index + 1;
        let mut draw = Draw { state, tables, batches, index, at: UnixMillis(1_000 + index), step, body: Bytes::new() };
        let command = row.and_then(|row| generate(row, &mut draw));
        self.push(command.map(|command| (command, draw.body)));
    }
}
