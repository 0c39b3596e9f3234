//! Gives all replicas of a shard one state again, and restores the records that some of them have wrongly rejected.
//!
//! ```text
//!   fetch the states ─► audit the log ─► pause ─► fetch, audit the rest ─► Reconcile ─► copies
//! ```
//! Release 0.3.0 left replicas that reject pipelined batches, if they started from a
//! [snapshot without producers](crate::state). The bytes are still in the log. So each shard that was trimmed below feature
//! level 7 is repaired once, whether or not its replicas differ: all of them may be wrong in the same way. The log is read
//! only if a replica has rejected an entry. The same steps reconcile replicas after a recovery, and for an operator.
//!
//! Holds: the command carries results, so no replica has to audit anything in order to apply it. It takes effect only if it
//! directly follows the entry at which the states were fetched. Other commands wait for about as long as that takes.

mod audit;
pub(super) mod copies;
pub(super) mod own_audit;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use thalweg_catalog::{ConsumerGroup, FeatureLevel};
use thalweg_raft::{Page, Proposal, ProposeError, ReadError as LogError};
use thalweg_types::{BatchOffsets, NodeId, Partition, is_extended};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};

use super::{AgreementChange, AgreementError, Dispute, Gap, Span, Standing};
use crate::command::ShardCommand;
use crate::queue::Place;
use crate::replica::Replica;
use crate::replica::machine::decode_checkpoint;
use crate::state::{ApplyOutcome, ReplicatedState, Verdicts};
use crate::tables::decoding;
use crate::tables::state::TablesState;
use audit::{Audit, Served};
use copies::AppendCopy;

/// How long commands may wait: three times as long as the last fetch of the states took, within these limits.
const PAUSE_LIMITS: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(30));
/// The pause begins once the audit lacks no more entries than this, or after so many rounds.
const PAUSED_ENTRIES_MAX: u64 = 256;
const ROUNDS_MAX: usize = 8;
/// Logs that a node reads for audits at the same time.
const AUDITS_MAX: usize = 2;
const PAGE_BYTES: usize = 1024 * 1024;
/// A smaller state goes into the head of the entry, which a full disk takes. The holds of a dispute may be what fills it.
const HEAD_STATE_BYTES_MAX: usize = 60 * 1024;
/// A log entry can have more, whatever the size of a segment.
const STATE_BYTES_MAX: usize = 40 * 1024 * 1024;

/// What the repairs of a node share.
pub(crate) struct Repairs {
    audits: Semaphore,
    append_copy: OnceLock<AppendCopy>,
}

impl Default for Repairs {
    fn default() -> Repairs {
        Repairs { audits: Semaphore::new(AUDITS_MAX), append_copy: OnceLock::new() }
    }
}

/// The part of the state about which a repair begins a dispute, if it cannot continue without a loss.
const TIERING_PART: &str = "tiered records";

type States = BTreeMap<NodeId, (ReplicatedState, TablesState)>;

/// An audit that has read the log up to `next`.
struct Scan<'n> {
    audit: Audit,
    next: u64,
    _permit: SemaphorePermit<'n>,
}

fn failed(cause: impl ToString) -> AgreementError {
    AgreementError::Failed(cause.to_string())
}

/// The first index that all replicas have in their logs.
fn latest_start(states: &States) -> u64 {
    states.values().map(|(state, _)| state.extent().local_first()).max().unwrap_or(1)
}

/// The replicas that have tiered furthest, and those that may serve records which their objects lack, if there are any.
fn tiering_sides(states: &States) -> Option<Vec<Vec<NodeId>>> {
    let first_of = |state: &ReplicatedState| state.extent().local_first();
    let furthest = states.values().map(|(state, _)| state).max_by_key(|state| first_of(state))?;
    let nodes = |is_meant: &dyn Fn(&ReplicatedState) -> bool| {
        Vec::from_iter(states.iter().filter(|(_, (state, _))| is_meant(state)).map(|(node, _)| *node))
    };
    let losing = nodes(&|state| state.may_lose_records_to(furthest));
    (!losing.is_empty()).then(|| vec![nodes(&|state| first_of(state) == first_of(furthest)), losing])
}

fn tiering_conflict(sides: &[Vec<NodeId>]) -> AgreementError {
    let [ahead, behind] =
        [0, 1].map(|side| sides.get(side).and_then(|nodes| nodes.first()).copied().unwrap_or_default());
    failed(format!(
        "node {ahead} has tiered a part of the log that node {behind} still has, and its objects may lack records. Let \
         each of them lead with `thalweg admin transfer-leader`, and save what it serves with `thalweg tail`. If \
         one refuses to lead, stop the nodes of the other side meanwhile. Then reconcile with `--trust {ahead}`, and \
         write again what is missing"
    ))
}

/// What the pause has led to.
enum Paused {
    Proposed(Proposal),
    Disputed(Dispute),
}

impl Replica {
    /// Commits one state for all replicas. Unless an operator has `chosen` a replica, it trusts this one. The caller holds
    /// the turn.
    pub(super) async fn repair(&self, chosen: Option<NodeId>) -> Result<(), AgreementError> {
        let term = self.term_as_judge()?;
        let trusted = chosen.unwrap_or(self.node_id());
        if !self.members().contains(&trusted) {
            return Err(failed(format!("node {trusted} has no replica of the shard")));
        }
        if let Some(known) = self.findings().dispute.filter(|known| chosen.is_none() && known.parts == [TIERING_PART]) {
            return Err(tiering_conflict(&known.sides));
        }
        let mut scan = None;
        let mut fetch_time = Duration::ZERO;
        for _ in 0..ROUNDS_MAX {
            let (index, began) = (self.applied(), Instant::now());
            let states = self.fetch_states(index, trusted).await?;
            fetch_time = began.elapsed();
            self.advance(&mut scan, &states, trusted, index).await?;
            if scan.is_none() || self.applied() - index <= PAUSED_ENTRIES_MAX {
                break;
            }
        }
        let limit = (3 * fetch_time).clamp(PAUSE_LIMITS.0, PAUSE_LIMITS.1);
        let paused = timeout(limit, self.pause_and_propose(term, chosen, scan)).await;
        match paused.map_err(|_| failed("the replicas are too slow to be reconciled while writes wait"))?? {
            Paused::Proposed(proposal) => {
                match ApplyOutcome::decode(&self.wait_until_applied(async { Ok(proposal) }).await?) {
                    ApplyOutcome::Done => Ok(()),
                    _ => Err(failed("the shard's voters changed while it was being reconciled; try again")),
                }
            }
            Paused::Disputed(dispute) => {
                let conflict = tiering_conflict(&dispute.sides);
                self.record(AgreementChange::Dispute(dispute)).await.and(Err(conflict))
            }
        }
    }

    async fn pause_and_propose<'n>(
        &'n self,
        term: u64,
        chosen: Option<NodeId>,
        mut scan: Option<Scan<'n>>,
    ) -> Result<Paused, AgreementError> {
        let trusted = chosen.unwrap_or(self.node_id());
        let pause = self.group().pause().await;
        let after = pause.drain(term).await?;
        let states = self.fetch_states(after, trusted).await?;
        // The cuts that a rewound replica has inherited were made while all replicas agreed.
        let may_continue = |sides: &[Vec<NodeId>]| match chosen {
            Some(chosen) => sides[0].contains(&chosen),
            None => states[&trusted].0.agreement().standing != Standing::Unchecked,
        };
        if let Some(sides) = tiering_sides(&states).filter(|sides| !may_continue(sides)) {
            return Ok(Paused::Disputed(Dispute { index: after, parts: vec![TIERING_PART.to_owned()], sides }));
        }
        self.advance(&mut scan, &states, trusted, after).await?;
        let saved = self.reconciled_state(after + 1, &states, trusted, scan)?;
        let (state, body) =
            if saved.len() <= HEAD_STATE_BYTES_MAX { (saved, Bytes::new()) } else { (Bytes::new(), saved) };
        let command = ShardCommand::Reconcile { after, state, at: self.node().clock.now() };
        let payload = command.to_payload(body, self.node().feature_level()).map_err(failed)?;
        match pause.propose_in(term, payload).await {
            Err(ProposeError::DiskFull) => Err(failed("the disk is full; enlarge it, or trim or delete a stream")),
            proposal => Ok(Paused::Proposed(proposal?)),
        }
    }

    /// The saved state for the command at `index`.
    fn reconciled_state(
        &self,
        index: u64,
        states: &States,
        trusted: NodeId,
        scan: Option<Scan<'_>>,
    ) -> Result<Bytes, AgreementError> {
        let all = || states.values().map(|(state, _)| state);
        let (state, mut tables) = states[&trusted].clone();
        let verdicts = match scan {
            Some(scan) => Some(self.finish(scan, states, self.offsets_of_children(&state)?)),
            None => None,
        };
        let (restored, moved_records) = verdicts.as_ref().map_or((None, 0), |it| (it.restored, it.moved_records));
        let mut state = state.reconciled(index, all(), verdicts);
        let tiered = all().filter_map(|wrong| wrong.hidden_in_tiers_of(&state)).min_by_key(|span| span.first_index);
        if let Some(span) = tiered.into_iter().chain(restored).reduce(Span::joined) {
            let spec = self.spec();
            let readers = self.readers_beyond(span, states);
            let gap =
                Gap { span, moved_records, readers, repaired_at: self.node().clock.now(), is_acknowledged: false };
            tracing::warn!(stream = %spec.stream, shard = %spec.shard, ?gap, "restoring records that a replica has hidden");
            state.report(gap);
        }
        states.values().for_each(|(_, other)| tables.adopt_later_start(other));
        let saved = tables.save_with(state.encode_at(FeatureLevel::AGREEMENT));
        if saved.len() > STATE_BYTES_MAX {
            return Err(failed(format!("the shard's state exceeds {STATE_BYTES_MAX} bytes; delete unused readers")));
        }
        Ok(saved)
    }

    /// The states of the replicas that have applied `index`. Fails unless that includes every voter that may return.
    async fn fetch_states(&self, index: u64, trusted: NodeId) -> Result<States, AgreementError> {
        let mut states = States::new();
        for (node, saved) in self.group().states(&self.members(), index).await {
            let state = decoding(saved.checkpoint.len(), || decode_checkpoint(&saved.checkpoint)).map_err(failed)?;
            states.extend((!state.0.is_ahead()).then_some((node, state)));
        }
        let mut needed = self.lasting_voters().into_iter().chain([trusted, self.node_id()]);
        match needed.find(|node| !states.contains_key(node)) {
            Some(node) => Err(failed(format!(
                "the replica on node {node} is down or has not caught up; start the node, or give it up with `thalweg admin \
                 drain --no-wait {node}` if it is lost"
            ))),
            None => Ok(states),
        }
    }

    /// Audits the entries up to `through`, if any replica has rejected one.
    async fn advance<'n>(
        &'n self,
        scan: &mut Option<Scan<'n>>,
        states: &States,
        trusted: NodeId,
        through: u64,
    ) -> Result<(), AgreementError> {
        let all = || states.values().map(|(state, _)| state);
        let first = latest_start(states);
        // An audit that a trim has overtaken would take the trimmed predecessors for missing.
        scan.take_if(|scan| scan.next < first);
        if scan.is_none() && all().any(|state| state.last_rejected(through) >= Some(first)) {
            let _permit = self.node().repairs.audits.acquire().await.map_err(failed)?;
            let is_first_repair = states[&self.node_id()].0.agreement().standing == Standing::Unchecked;
            let audit = Audit::new(first, states[&trusted].0.producers().clone(), is_first_repair);
            *scan = Some(Scan { audit, next: first, _permit });
        }
        let Some(scan) = scan else { return Ok(()) };
        while scan.next <= through {
            let page = self.read_log(scan.next, PAGE_BYTES).await?;
            for entry in page.entries.iter().take_while(|entry| entry.index <= through) {
                let command = ShardCommand::decode(&entry.payload.head).map_err(failed)?;
                let has_offsets = command.appended().is_some() && is_extended(&entry.payload.body);
                let offsets = has_offsets.then(|| BatchOffsets::of(&entry.payload.body)).transpose().map_err(failed)?;
                let served = Served::by(all().map(|state| state.is_data(entry.index)));
                scan.audit.add(entry.index, &command, offsets.unwrap_or_default(), served);
            }
            scan.next = page.next_index.min(through + 1);
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    fn finish(&self, scan: Scan<'_>, states: &States, continued: BTreeMap<Partition, u64>) -> Verdicts {
        scan.audit.finish(latest_start(states), self.spec().dropped_until.unwrap_or_default(), continued)
    }

    /// The applied commands from an index on, whether the state accepts them or not.
    async fn read_log(&self, from: u64, max_bytes: usize) -> Result<Page, AgreementError> {
        loop {
            match self.group().read(from, max_bytes).await {
                Err(LogError::Corrupt { index }) => self.group().repair(index).await.map_err(failed)?,
                page => return page.map_err(failed),
            }
        }
    }

    /// The offsets at which the children of a sealed shard begin. A leader that hid records has reported them too low.
    fn offsets_of_children(&self, state: &ReplicatedState) -> Result<BTreeMap<Partition, u64>, AgreementError> {
        let spec = self.spec();
        let Some(own) = spec.topic.as_ref().filter(|_| state.sealed().is_some()) else { return Ok(BTreeMap::new()) };
        if !spec.closed {
            return Err(failed("the shard is being split or merged"));
        }
        let catalog = self.node().catalog();
        let Some(stream) = catalog.as_ref().and_then(|catalog| catalog.stream_by_id(spec.stream_id)) else {
            return Ok(BTreeMap::new());
        };
        let mut continued = BTreeMap::new();
        // The children of a restored or recovered shard learn their offsets later, or begin at a floor above all of them.
        let children = stream.children_of(spec.shard).into_iter().filter_map(|child| stream.topic_shard(child));
        for child in children.filter(|child| !child.offsets.inherited.is_empty()) {
            let first = |partition| child.inherited_offset(partition).max(child.offset_floor(partition));
            let shared = child.own.clone().filter(|partition| own.own.contains(partition));
            continued.extend(shared.map(|partition| (partition, first(partition))));
        }
        Ok(continued)
    }

    /// The readers of the stream, except those that cannot have reached these records on any replica.
    fn readers_beyond(&self, span: Span, states: &States) -> Vec<String> {
        let spec = self.spec();
        let may_have_passed = |group: &ConsumerGroup, state: &ReplicatedState| {
            if group.is_queue() {
                let queue = state.queues().get(group.generation);
                return queue.is_some_and(|queue| queue.next > Place::new(span.first_index, 0));
            }
            // A reader that is running may be ahead of its position, and Kafka's consumers show no sign of running.
            let cursor = state.cursors().get(&group.name);
            group.is_kafka
                || cursor.is_some_and(|it| {
                    !it.released || it.finished || it.done.is_some_and(|done| done.index >= span.first_index)
                })
        };
        let catalog = self.node().catalog();
        let stream = catalog.as_ref().and_then(|catalog| catalog.stream_by_id(spec.stream_id));
        let groups = stream.into_iter().flat_map(|stream| stream.groups.values());
        let passed = groups.filter(|group| states.values().any(|(state, _)| may_have_passed(group, state)));
        let name = |group: &ConsumerGroup| [if group.is_kafka { Gap::KAFKA_PREFIX } else { "" }, &group.name].concat();
        BTreeSet::from_iter(passed.map(name)).into_iter().collect()
    }
}
