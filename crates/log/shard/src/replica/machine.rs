//! Applies the committed entries of a shard's group to the state that the replica and its readers share.

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use serde_json::json;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use thalweg_catalog::FeatureLevel;
use thalweg_lease_tables::Tables;
use thalweg_lease_tables::limits::REQUEST_BYTES_MAX;
use thalweg_raft::{Digest, EntryId, Payload, RestoreError, StateMachine, UnknownCommand, hash_of_part};
use thalweg_types::{
    BaseSummary, BatchError, BatchFormat, BatchOffsets, GroupId, UnixMillis, is_encrypted, is_extended,
};
use tokio::sync::watch;

use super::withdrawn;
use crate::agreement::{OwnAudit, Standing};
use crate::calls::SharedTable;
use crate::calls::table::{CallEntry, CallTable, Stored};
use crate::command::{CommandError, EntryFacts, ShardCommand};
use crate::host::scan::ActiveReplicas;
use crate::size::ledger::Ledger;
use crate::state::{ApplyOutcome, ReplicatedState};
use crate::tables::decoding;
use crate::tables::state::TablesState;
use crate::topic::readers::TopicReaders;

/// The memory of an unacknowledged record of a queue: in two trees, and in a checkpoint.
const OPEN_RECORD_BYTES: usize = 160;
/// The memory of a commit of Kafka without its metadata: in a tree, and in a checkpoint.
const COMMIT_BYTES: usize = 96;
/// How often lease tables and the metadata of commits are in memory: as they are, in a checkpoint, and on its way to the disk.
const SAVED_COPIES: usize = 3;

/// The state of a shard, and a signal for the rare events in it.
#[derive(Debug)]
pub(crate) struct SharedState {
    state: Mutex<ReplicatedState>,
    tables: Mutex<TablesState>,
    /// Locked after `state`.
    ledger: Mutex<Ledger>,
    calls: SharedTable,
    /// The feature level of the cluster, which decides what a checkpoint may contain.
    feature_level: Arc<AtomicU32>,
    state_changes: watch::Sender<u64>,
    topic_readers: TopicReaders,
    applied: Mutex<EntryId>,
    replacements: AtomicU64,
    pub(crate) own_audit: Mutex<OwnAudit>,
    /// Where a running replica announces the entries that it applies.
    pub(crate) activity: OnceLock<(GroupId, Arc<ActiveReplicas>)>,
}

impl SharedState {
    pub(crate) fn new() -> Arc<SharedState> {
        SharedState::at_level(Arc::default())
    }

    pub(crate) fn at_level(feature_level: Arc<AtomicU32>) -> Arc<SharedState> {
        Arc::new(SharedState {
            state: Mutex::default(),
            tables: Mutex::default(),
            ledger: Mutex::default(),
            calls: SharedTable::default(),
            feature_level,
            state_changes: watch::Sender::new(0),
            topic_readers: TopicReaders::default(),
            applied: Mutex::default(),
            replacements: AtomicU64::new(0),
            own_audit: Mutex::default(),
            activity: OnceLock::new(),
        })
    }

    /// Reads the state. `look` must be quick, because applying waits for it.
    pub(crate) fn with<T>(&self, look: impl FnOnce(&ReplicatedState) -> T) -> T {
        look(&self.state.lock())
    }

    /// Changes when the shard was sealed, trimmed or placed, or the state was replaced.
    pub(crate) fn state_changes(&self) -> watch::Receiver<u64> {
        self.state_changes.subscribe()
    }

    /// The last applied entry. While an entry is being applied, the state may already include it.
    pub(crate) fn applied(&self) -> EntryId {
        *self.applied.lock()
    }

    /// How often the state was replaced. What was read from the log before may not be valid afterwards.
    pub(crate) fn replacements(&self) -> u64 {
        self.replacements.load(Ordering::Acquire)
    }

    /// Whether replicas may have started from snapshots in ways that nobody has checked since.
    pub(crate) fn awaits_repair(&self) -> bool {
        self.with(|state| state.agreement().standing != Standing::Sound) && self.is_trimmed()
    }

    /// Whether a new replica would start from a snapshot.
    pub(crate) fn is_trimmed(&self) -> bool {
        self.with(|state| trim_point(state, &self.tables.lock()).is_some())
    }

    /// What the readers of partitions share.
    pub(crate) fn topic_readers(&self) -> &TopicReaders {
        &self.topic_readers
    }

    /// The sizes of the retained batches.
    pub(crate) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock()
    }

    /// The recent calls of AWS SDKs.
    pub(crate) fn calls(&self) -> &SharedTable {
        &self.calls
    }

    /// A copy of the lease tables, which shares their memory.
    pub(crate) fn tables(&self) -> Tables {
        self.tables.lock().tables().clone()
    }

    /// A whole table is applied to a copy, so that no reader waits for the lock meanwhile.
    fn apply_to_tables(&self, index: u64, at: UnixMillis, body: &[u8]) -> Result<Bytes, String> {
        if body.len() <= REQUEST_BYTES_MAX {
            return self.tables.lock().apply(index, at, body);
        }
        let mut tables = self.tables.lock().clone();
        let answers = decoding(body.len(), || tables.apply(index, at, body));
        *self.tables.lock() = tables;
        answers
    }

    fn apply_base(&self, index: u64, at: UnixMillis, body: &[u8]) -> Result<ApplyOutcome, BatchError> {
        let summary = BaseSummary::of(body)?;
        let facts = EntryFacts { index, arrived: at, record_count: summary.record_count };
        let is_closing = summary.closing.is_some();
        let mut state = self.state.lock();
        let outcome = state.apply_base(index, summary, body.len() as u64);
        if outcome != ApplyOutcome::Done {
            return Ok(outcome);
        }
        self.ledger().append(facts, body.len() as u64);
        if let Some(cut) = state.extent().trim.filter(|_| is_closing) {
            self.ledger().trim(cut);
            drop(state);
            self.topic_readers.summaries.clear();
            self.state_changes.send_modify(|count| *count += 1);
        }
        Ok(outcome)
    }

    fn apply_reconcile(&self, index: u64, after: u64, saved: &[u8]) -> Result<ApplyOutcome, RestoreError> {
        if after.checked_add(1) != Some(index) || self.with(ReplicatedState::is_ahead) {
            return Ok(ApplyOutcome::Superseded);
        }
        let (reconciled, mut tables) = decoding(saved.len(), || decode(saved))?;
        tables.adopt_later_start(&self.tables.lock());
        let mut state = self.with(ReplicatedState::clone);
        let shows_other_entries = state.adopt(index, reconciled);
        let ledger = (!shows_other_entries).then(|| self.ledger_for(&state));
        self.replace((state, tables), ledger);
        Ok(ApplyOutcome::Done)
    }

    /// The ledger without the batches that this state has trimmed.
    fn ledger_for(&self, state: &ReplicatedState) -> Ledger {
        let mut ledger = self.ledger().clone();
        if let Some(trimmed) = state.extent().before_local() {
            ledger.trim(trimmed);
        }
        ledger
    }

    /// An estimate of the memory of its producers, queues, commits, bases and lease tables.
    pub(crate) fn memory_bytes(&self) -> usize {
        let open_records = self.with(|state| state.queues().open_records());
        let commits = self.with(|state| state.cursors().commits_size(|_| true));
        let bases_bytes = self.with(|state| state.bases().memory_bytes());
        let copied_bytes = self.tables.lock().tables().bytes() + commits.metadata_bytes + bases_bytes;
        let producers_bytes = self.with(ReplicatedState::producers_memory_bytes);
        producers_bytes + open_records * OPEN_RECORD_BYTES + commits.count * COMMIT_BYTES + copied_bytes * SAVED_COPIES
    }

    fn feature_level(&self) -> FeatureLevel {
        FeatureLevel(self.feature_level.load(Ordering::Acquire))
    }

    /// The saved state of the shard together with its lease tables, if it has any.
    fn with_tables(&self, saved: Bytes) -> Bytes {
        let tables = self.tables.lock().clone();
        tables.save_with(saved)
    }

    fn replace(&self, (state, tables): (ReplicatedState, TablesState), ledger: Option<Ledger>) {
        let last = state.last_stored_index();
        *self.ledger() = ledger.unwrap_or_else(|| Ledger::unread(state.extent().local_first() - 1, last));
        *self.state.lock() = state;
        *self.tables.lock() = tables;
        self.replacements.fetch_add(1, Ordering::AcqRel);
        self.topic_readers.clear_caches();
        self.state_changes.send_modify(|count| *count += 1);
    }
}

fn decode(saved: &[u8]) -> Result<(ReplicatedState, TablesState), RestoreError> {
    let (tables, state) = TablesState::split(saved).map_err(RestoreError)?;
    Ok((ReplicatedState::decode(state).map_err(|error| RestoreError(error.to_string()))?, tables))
}

/// The replicated part of another replica's checkpoint.
pub(crate) fn decode_checkpoint(checkpoint: &[u8]) -> Result<(ReplicatedState, TablesState), RestoreError> {
    let (_, checkpoint) = CallTable::split(checkpoint).map_err(RestoreError)?;
    decode(Ledger::split(checkpoint).map_err(RestoreError)?.1)
}

fn decode_snapshot(index: u64, snapshot: &[u8]) -> Result<(ReplicatedState, TablesState), RestoreError> {
    let (state, tables) = decode(snapshot)?;
    if trim_point(&state, &tables) != Some(index) {
        return Err(RestoreError(format!("the snapshot at index {index} has a different trim point")));
    }
    Ok((state, tables))
}

/// A shard has records or lease tables, never both.
fn trim_point(state: &ReplicatedState, tables: &TablesState) -> Option<u64> {
    state.extent().before_local().map(|before| before.index).or(tables.trimmed())
}

/// Applies a group's committed commands to the shared state.
pub(crate) struct ShardMachine(pub(crate) Arc<SharedState>);

impl StateMachine for ShardMachine {
    fn apply(&mut self, index: u64, payload: &Payload) -> Result<Bytes, UnknownCommand> {
        let unknown = |error: CommandError| UnknownCommand { index, reason: error.to_string() };
        let command = ShardCommand::decode(&payload.head).map_err(unknown)?;
        if let ShardCommand::Reconcile { after, state, .. } = &command {
            let outcome = self.0.apply_reconcile(index, *after, if state.is_empty() { &payload.body } else { state });
            return outcome.map(|it| it.encode()).map_err(|error| UnknownCommand { index, reason: error.to_string() });
        }
        if let ShardCommand::Tables { at } = command
            && !self.0.with(ReplicatedState::is_ahead)
        {
            let answers = self.0.apply_to_tables(index, at, &payload.body);
            return answers.map_err(|reason| UnknownCommand { index, reason });
        }
        if let ShardCommand::Base { at } = command {
            let outcome = self.0.apply_base(index, at, &payload.body);
            return outcome.map(|it| it.encode()).map_err(|error| UnknownCommand { index, reason: error.to_string() });
        }
        let is_append = command.appended().is_some();
        let is_extended = is_append && is_extended(&payload.body);
        let offsets = match is_extended {
            true => {
                BatchOffsets::of(&payload.body).map_err(|error| UnknownCommand { index, reason: error.to_string() })?
            }
            false => BatchOffsets::default(),
        };
        let mut state = self.0.state.lock();
        if matches!(command, ShardCommand::Seal { .. }) && state.awaits_base() {
            tracing::error!(
                index,
                "a recovery closed a shard before this replica had received its compacted records, so keys of any \
                 age are lost: restore the topic from a backup"
            );
        }
        let after_previous_batch = state.last().map_or(1, |last| last.index + 1);
        let outcome = state.apply_counted(index, &command, offsets);
        if is_extended {
            state.note_extended(index, BatchFormat::of(&payload.body));
        }
        let accepted = state.last().filter(|last| is_append && last.index == index);
        if let Some(batch) = accepted {
            self.0.ledger().append(batch, payload.body.len() as u64);
        } else if let Some(trimmed) = state.extent().before_local() {
            self.0.ledger().trim(trimmed);
        }
        drop(state);
        if accepted.is_some() {
            self.0.topic_readers.on_append(after_previous_batch, index, offsets);
        }
        if !is_append
            && !matches!(
                command,
                ShardCommand::Cursors { .. } | ShardCommand::Queues { .. } | ShardCommand::Attempts { .. }
            )
        {
            self.0.state_changes.send_modify(|count| *count += 1);
        }
        match command {
            ShardCommand::AppendCalls { arrived, calls, .. } if accepted.is_some() => {
                let stored = if is_encrypted(&payload.body) { Stored::Encrypted } else { Stored::Plain };
                self.0.calls.lock().add(CallEntry { index, at: arrived, stored, calls });
            }
            ShardCommand::Attempts { calls, at } => {
                self.0.calls.lock().add(CallEntry { index, at, stored: Stored::No, calls })
            }
            _ => {}
        }
        Ok(outcome.encode())
    }

    fn passed(&mut self, entry: EntryId) {
        *self.0.applied.lock() = entry;
        if let Some((group, active)) = self.0.activity.get() {
            active.note(*group);
        }
        if self.0.state.lock().pass(entry) {
            self.0.tables.lock().rewind(entry.index);
            self.0.state_changes.send_modify(|count| *count += 1);
        }
    }

    fn digest(&self) -> Option<Digest> {
        let mut digest = self.0.with(ReplicatedState::digest)?;
        digest.insert("lease tables".to_owned(), hash_of_part(&self.0.with_tables(Bytes::new())));
        Some(digest)
    }

    fn checkpoint(&self) -> Bytes {
        let level = self.0.feature_level();
        let saved = self.0.with_tables(self.0.with(|state| state.encode_at(level)));
        // Below this level an earlier version may be installed again, which could not read the ledger.
        let saved = if level >= FeatureLevel::MANAGED_JOBS { self.0.ledger().save_with(saved) } else { saved };
        self.0.calls.lock().save_with(u64::MAX, saved)
    }

    fn restore(&mut self, checkpoint: &[u8]) -> Result<(), RestoreError> {
        let (calls, checkpoint) = CallTable::split(checkpoint).map_err(RestoreError)?;
        *self.0.calls.lock() = calls;
        let (ledger, rest) = Ledger::split(checkpoint).map_err(RestoreError)?;
        decode(rest).map(|saved| self.0.replace(saved, ledger))
    }

    fn snapshot_index(&self) -> Option<u64> {
        self.0.with(|state| trim_point(state, &self.0.tables.lock()))
    }

    fn snapshot(&self) -> Bytes {
        let level = self.0.feature_level();
        let state = self.0.with(|state| match level >= FeatureLevel::AGREEMENT || state.needs_whole_snapshots() {
            true => state.snapshot(self.0.applied()),
            false => state.as_of_trim(),
        });
        let saved = self.0.with_tables(state.encode_at(level));
        // A replica must not know a call before it has received the entry with the records.
        let through = self.snapshot_index().unwrap_or(0);
        self.0.calls.lock().save_with(through, saved)
    }

    fn install(&mut self, index: u64, snapshot: &[u8]) -> Result<(), RestoreError> {
        let (calls, snapshot) = CallTable::split(snapshot).map_err(RestoreError)?;
        let saved = decode_snapshot(index, snapshot)?;
        *self.0.calls.lock() = calls;
        self.0.replace(saved, None);
        Ok(())
    }

    fn trim_early(&mut self, index: u64, snapshot: &[u8]) -> Result<(), RestoreError> {
        // This replica has applied the entries of those calls itself.
        let (_, snapshot) = CallTable::split(snapshot).map_err(RestoreError)?;
        let (snapshot, tables) = decode_snapshot(index, snapshot)?;
        // Adopting an older state would undo entries. The replicas differ then, which their comparison reports.
        if snapshot.inherited_through().is_some_and(|through| through <= self.0.applied().index) {
            return Ok(());
        }
        let mut state = self.0.with(ReplicatedState::clone);
        state.trim_early(snapshot);
        let ledger = self.0.ledger_for(&state);
        self.0.replace((state, tables), Some(ledger));
        Ok(())
    }

    fn describe(&self, index: u64, payload: &Payload) -> String {
        let Some((arrived, record_count)) =
            ShardCommand::decode(&payload.head).ok().and_then(|command| command.appended())
        else {
            return format!("{}\n", json!({ "index": index }));
        };
        let objects = withdrawn::describe(EntryFacts { index, arrived, record_count }, &payload.body);
        objects.iter().map(|object| format!("{object}\n")).collect()
    }
}

#[cfg(test)]
mod tests {
    use base64_simd::STANDARD as BASE64;
    use serde_json::Value;
    use thalweg_encryption::{Key, Keyring};
    use thalweg_types::{BatchBuilder, HashRange, Record};

    use super::*;

    #[test]
    fn a_checkpoint_has_the_size_only_when_no_earlier_version_can_return() {
        let restored_size = |level: FeatureLevel| {
            let mut machine = ShardMachine(SharedState::at_level(Arc::new(level.0.into())));
            let append = ShardCommand::Append { arrived: UnixMillis(7), record_count: 1, tag: None };
            machine.apply(3, &append.to_payload(vec![0; 500].into(), level).unwrap()).unwrap();
            let saved = machine.checkpoint();
            machine.restore(&saved).unwrap();
            let size = machine.0.ledger().size();
            (size.bytes, size.is_partial, ReplicatedState::decode(&saved).is_ok())
        };
        assert_eq!(restored_size(FeatureLevel::JOBS), (0, true, true));
        assert_eq!(restored_size(FeatureLevel::MANAGED_JOBS), (500, false, false));
    }

    #[test]
    fn a_withdrawn_batch_stays_encrypted() {
        let mut batch = BatchBuilder::with_capacity(64);
        batch.push(&Record::new("orders", "four")).unwrap();
        let key = Key::from_file(Default::default(), &[1; 32]);
        let body = Keyring::default().encrypt(&key, batch.finish().unwrap().bytes(), HashRange::FULL).unwrap();
        let append = ShardCommand::Append { arrived: UnixMillis(7), record_count: 1, tag: None };
        assert!(append.to_payload(body.clone(), FeatureLevel::MANAGED_JOBS).is_err());
        let payload = append.to_payload(body.clone(), FeatureLevel::OWNERSHIP).unwrap();
        let line: Value = serde_json::from_str(&ShardMachine(SharedState::new()).describe(5, &payload)).unwrap();
        let stored = BASE64.encode_to_string(&body);
        assert_eq!(line, json!({ "index": 5, "arrived_ms": 7, "record_count": 1, "batch_base64": stored }));
    }

    #[test]
    fn the_records_of_a_withdrawn_append_can_be_read() {
        let mut batch = BatchBuilder::with_capacity(64);
        batch.push(&Record::new("orders", "four")).unwrap();
        batch.push(&Record::new("k", vec![0xff, 0])).unwrap();
        let body = batch.finish().expect("it has records").into_compressed().bytes().clone();
        let append = ShardCommand::Append { arrived: UnixMillis(7), record_count: 2, tag: None };
        let payload = append.to_payload(body, thalweg_catalog::FeatureLevel::CURRENT).unwrap();
        let text = ShardMachine(SharedState::new()).describe(5, &payload);
        let records: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(
            records,
            [
                json!({ "index": 5, "place": 0, "arrived_ms": 7, "partition_key": "orders", "data": "four" }),
                json!({ "index": 5, "place": 1, "arrived_ms": 7, "partition_key": "k", "data_base64": "/wA=" }),
            ]
        );
    }
}
