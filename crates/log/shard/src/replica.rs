//! One running replica of a shard: its group, its state, and what callers can do with them.
//!
//! [`spec`] has the rules that follow from the catalog, and [`machine`] applies what the group has committed. The
//! leader has more to do: it changes the voters to the catalog's [`placement`], trims what is past [`retention`],
//! measures the [`traffic`] and its [`heavy_keys`], and keeps readers and writers to the [`allowance`] of the shard. In a
//! compacted topic it also writes the results of [`compaction`].
//!
//! An idle replica takes a few hundred bytes, and has no timer and no buffer.

pub(crate) mod allowance;
pub(crate) mod commit;
pub(crate) mod compaction;
pub(crate) mod extract;
pub(crate) mod heavy_keys;
pub(crate) mod machine;
pub(crate) mod placement;
pub(crate) mod retention;
pub(crate) mod spec;
pub(crate) mod traffic;
pub(crate) mod withdrawn;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_catalog::{FeatureLevel, ReplicaSpec, Traffic, WriteRate};
use thalweg_raft::{Group, GroupStatus, OpenError, RaftGroups, StateMachine};
use thalweg_types::{NodeId, Run, UnixMillis};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::agreement::AgreementKeeper;
use crate::append::{AppendError, Appended, Appender, SubmittedAppend};
use crate::calls::CallCheck;
use crate::command::{EntryFacts, MergedBatches, ProducerTag, ShardCommand};
use crate::cursor::keeper::CursorKeeper;
use crate::node::NodeLimits;
use crate::queue::turns::QueueKeeper;
use crate::read::subscriptions::{Rules, Subscriptions};
use crate::read::{
    self, ColdMemo, CompressedPart, EndSignal, Page, ReadError, ReadPosition, StartPosition, Subscription, Tail,
};
use crate::state::{ApplyOutcome, TierChange};
use crate::topic::removed::TrimmedOffsetsCache;
use crate::topic::seek::Probes;
use allowance::{Allowance, Charge, Charged, Rates};
use heavy_keys::HeavyKey;
use machine::SharedState;
use placement::Placed;
use traffic::Meter;

/// One replica that is open on this node.
pub struct Replica {
    groups: RaftGroups,
    group: Group,
    applied: watch::Receiver<u64>,
    status: watch::Receiver<GroupStatus>,
    spec: watch::Sender<Arc<ReplicaSpec>>,
    state: Arc<SharedState>,
    appender: Appender,
    removed: watch::Sender<bool>,
    /// Makes the supervisor check its duties again; see [`Self::has_open_duties`].
    pub(crate) retry_duties: Notify,
    has_open_duties: AtomicBool,
    /// The oldest batch, and the horizon at which it was read.
    oldest: Mutex<Option<(u64, EntryFacts)>>,
    subscriptions: Mutex<Subscriptions<EndSignal>>,
    placed: Mutex<Option<Placed>>,
    meter: Mutex<Meter>,
    allowance: Mutex<Option<Box<Allowance>>>,
    /// One trim at a time, so that no record counts as expired twice.
    trims: tokio::sync::Mutex<()>,
    cursor_keeper: CursorKeeper,
    queue_keeper: QueueKeeper,
    pub(crate) agreement_keeper: AgreementKeeper,
    compressed_part: CompressedPart,
    pub(crate) cold_memo: ColdMemo,
    pub(crate) trimmed_offsets: TrimmedOffsetsCache,
    node: Arc<NodeLimits>,
}

impl Replica {
    pub(crate) fn new(
        groups: RaftGroups,
        group: Group,
        spec: Arc<ReplicaSpec>,
        state: Arc<SharedState>,
        node: Arc<NodeLimits>,
    ) -> Arc<Replica> {
        group.set_background(spec.closed);
        let spec = watch::Sender::new(spec);
        let appender = Appender::new(groups.node_id(), group.clone(), spec.subscribe(), state.clone(), node.clone());
        let (applied, status, removed) = (group.applied(), group.status(), watch::Sender::new(false));
        let (retry_duties, has_open_duties) = (Notify::new(), AtomicBool::new(false));
        let agreement_keeper = AgreementKeeper::new(&state, node.options.compare_interval);
        Arc::new(Replica {
            groups,
            group,
            applied,
            status,
            spec,
            state,
            appender,
            removed,
            retry_duties,
            has_open_duties,
            oldest: Mutex::default(),
            subscriptions: Mutex::new(Subscriptions::new(Rules::of(&node.options))),
            placed: Mutex::default(),
            meter: Mutex::default(),
            allowance: Mutex::default(),
            trims: tokio::sync::Mutex::default(),
            cursor_keeper: CursorKeeper::default(),
            queue_keeper: QueueKeeper::default(),
            agreement_keeper,
            compressed_part: CompressedPart::default(),
            cold_memo: ColdMemo::default(),
            trimmed_offsets: TrimmedOffsetsCache::default(),
            node,
        })
    }

    pub(crate) fn compressed_part(&self) -> &CompressedPart {
        &self.compressed_part
    }

    /// The catalog's current settings for this replica.
    pub fn spec(&self) -> Arc<ReplicaSpec> {
        self.spec.borrow().clone()
    }

    /// Whether this replica leads its shard.
    pub fn is_leading(&self) -> bool {
        self.status.borrow().leading
    }

    /// Bytes of the batches that are on their way to commit.
    pub fn in_flight_bytes(&self) -> u64 {
        self.appender.in_flight_bytes() as u64
    }

    /// The share of its time that this node has spent on new records lately, from 0 to 1.
    pub(crate) fn write_load(&self) -> f64 {
        self.groups.node_log().write_load()
    }

    /// Applies everything in the log to `machine`, also entries that may not be committed.
    pub(crate) async fn replay(&self, machine: Box<dyn StateMachine>) -> Result<(), OpenError> {
        self.groups.stored_log(self.spec().group).replay(machine).await
    }

    /// Appends one batch and waits until it is durable on a majority, at most `timeout`.
    pub async fn append(
        &self,
        batch: Bytes,
        tag: Option<ProducerTag>,
        timeout: Duration,
    ) -> Result<Appended, AppendError> {
        self.append_metered(batch, tag, &CallCheck::default(), &thalweg_quotas::Meter::default(), timeout).await
    }

    /// As [`Replica::append`], within the quotas of a caller.
    pub(crate) async fn append_metered(
        &self,
        batch: Bytes,
        tag: Option<ProducerTag>,
        check: &CallCheck,
        meter: &thalweg_quotas::Meter,
        timeout: Duration,
    ) -> Result<Appended, AppendError> {
        let deadline = Instant::now() + timeout;
        self.submit_metered(batch, tag, check, meter, timeout).await?.outcome(deadline - Instant::now()).await.map_err(
            |error| match error {
                AppendError::Timeout { .. } => AppendError::Timeout { waited: timeout },
                error => error,
            },
        )
    }

    /// Puts one batch into the shard's queue, behind those submitted before.
    pub async fn submit(
        &self,
        batch: Bytes,
        tag: Option<ProducerTag>,
        timeout: Duration,
    ) -> Result<SubmittedAppend, AppendError> {
        self.submit_metered(batch, tag, &CallCheck::default(), &thalweg_quotas::Meter::default(), timeout).await
    }

    /// As [`Replica::submit`], within the quotas of a caller.
    pub(crate) async fn submit_metered(
        &self,
        batch: Bytes,
        tag: Option<ProducerTag>,
        check: &CallCheck,
        meter: &thalweg_quotas::Meter,
        timeout: Duration,
    ) -> Result<SubmittedAppend, AppendError> {
        if self.is_removed() {
            return Err(AppendError::NotLeader { leader: None });
        }
        let submitted = tokio::time::timeout(timeout, self.appender.submit(batch, tag, check, meter)).await;
        submitted.unwrap_or(Err(AppendError::Timeout { waited: timeout }))
    }

    /// Appends the records of several producer batches as one entry, or none of them. Waits at most `timeout` until they
    /// are durable on a majority, and returns the offsets of each partition.
    pub async fn append_merged(
        &self,
        batch: Bytes,
        merged: MergedBatches,
        timeout: Duration,
    ) -> Result<Vec<Run>, AppendError> {
        if self.is_removed() {
            return Err(AppendError::NotLeader { leader: None });
        }
        let deadline = Instant::now() + timeout;
        let submitted = tokio::time::timeout_at(deadline, self.appender.submit_merged(batch, merged)).await;
        let (submitted, runs) = submitted.unwrap_or(Err(AppendError::Timeout { waited: timeout }))?;
        submitted.outcome(deadline - Instant::now()).await?;
        Ok(runs)
    }

    /// Finds the place of a position in the log.
    pub async fn resolve(&self, position: StartPosition) -> Result<ReadPosition, ReadError> {
        read::resolve(self, position).await
    }

    /// Reads one page, waiting at most `wait` for a first record.
    pub async fn read(
        self: &Arc<Self>,
        from: ReadPosition,
        max_bytes: usize,
        wait: Duration,
    ) -> Result<Page, ReadError> {
        self.tail(from, max_bytes).next_page(wait).await
    }

    pub(crate) fn tail(self: &Arc<Self>, from: ReadPosition, max_bytes: usize) -> Tail {
        Tail::new(self.clone(), from, max_bytes)
    }

    /// Takes the only place that a subscriber has at this shard, if this replica leads; see
    /// [`Tail::named`].
    pub(crate) async fn subscribe(self: &Arc<Self>, subscriber: String, id: u64) -> Result<Subscription, ReadError> {
        Subscription::open(self.clone(), subscriber, id).await
    }

    /// Seals the shard: the leader's part of a reshard. Does nothing if the shard is sealed already.
    pub async fn seal(&self, reshard: u64) -> Result<(), AppendError> {
        self.appender.seal(reshard).await
    }

    /// The oldest retained batch that is intact. Read once, then remembered until it is trimmed.
    pub(crate) async fn oldest(&self) -> Result<Option<EntryFacts>, ReadError> {
        let horizon = self.state.with(|state| state.horizon());
        let remembered = *self.oldest.lock();
        if let Some((_, oldest)) = remembered.filter(|(from, oldest)| (*from..=oldest.index).contains(&horizon)) {
            return Ok(Some(oldest));
        }
        let oldest = read::first_from(self, horizon).await?;
        *self.oldest.lock() = oldest.map(|oldest| (horizon, oldest));
        Ok(oldest)
    }

    /// Trims everything up to and including `last`.
    pub(crate) async fn trim(&self, last: EntryFacts) -> Result<(), thalweg_raft::ProposeError> {
        self.move_horizon(last, ShardCommand::Trim { last, at: self.node.clock.now() }).await
    }

    /// Hides the tiered records up to and including `last`.
    pub(crate) async fn hide(&self, last: EntryFacts) -> Result<(), thalweg_raft::ProposeError> {
        self.move_horizon(last, ShardCommand::Tier { change: TierChange::Hide { last }, at: self.node.clock.now() })
            .await
    }

    /// Proposes a command that moves the horizon behind `last`, and counts the records that readers lose.
    async fn move_horizon(&self, last: EntryFacts, command: ShardCommand) -> Result<(), thalweg_raft::ProposeError> {
        let _only_trim = self.trims.lock().await;
        self.vouch().await?;
        let is_readable = last.index >= self.extent().horizon();
        let unhandled = if is_readable { self.unhandled_until(last, |_| true).await } else { Vec::new() };
        let proposal = self.group.propose(command.to_payload(Bytes::new(), self.node.feature_level())?).await?;
        proposal.outcome().await?;
        self.count_expired(unhandled).await;
        Ok(())
    }

    /// Applies a change of the tiered records on all replicas, unless another one came first.
    pub(crate) async fn change_tiered(&self, change: TierChange) -> Result<(), thalweg_raft::ProposeError> {
        let command = ShardCommand::Tier { change, at: self.node.clock.now() };
        let proposal = self.group.propose(command.to_payload(Bytes::new(), self.node.feature_level())?).await?;
        proposal.outcome().await.map(drop)
    }

    /// Expires idle producers, if this replica leads and all nodes understand the command.
    pub(crate) async fn expire_producers(&self, now: UnixMillis) -> Result<(), thalweg_raft::ProposeError> {
        let level = self.node.feature_level();
        if self.is_leading()
            && level >= FeatureLevel::AGEING
            && let Some(through) = self.state.with(|state| state.producer_expiry_due(now))
        {
            let command = ShardCommand::ExpireProducers { through, at: now };
            self.group.propose(command.to_payload(Bytes::new(), level)?).await?.outcome().await?;
        }
        Ok(())
    }

    /// An index such that everything acknowledged before this call is at or below it, and applied here.
    pub(crate) async fn read_barrier(&self) -> Result<u64, ReadError> {
        self.group.read_barrier().await.map_err(|error| match self.status() {
            status if status.leading => ReadError::Unavailable { reason: error.to_string() },
            _ => self.not_leader(),
        })
    }

    /// The error that sends a caller to the leader, if one is known.
    pub(crate) fn not_leader(&self) -> ReadError {
        ReadError::NotLeader { leader: self.status().leader.filter(|leader| *leader != self.node_id()) }
    }

    /// Writes a placement into the group's log. No later leader follows an older one.
    pub(crate) async fn place(&self, placed: Placed) -> Result<ApplyOutcome, thalweg_raft::ProposeError> {
        let place = ShardCommand::Place { placement: placed.placement, at: self.node.clock.now() };
        let payload = place.to_payload(Bytes::new(), self.node.feature_level())?;
        let proposal = self.group.propose_in(placed.term, payload).await?;
        proposal.outcome().await.map(|applied| ApplyOutcome::decode(&applied.response))
    }

    /// The placement that this replica carried out last, as a leader.
    pub(crate) fn placed(&self) -> Option<Placed> {
        *self.placed.lock()
    }

    pub(crate) fn set_placed(&self, placed: Placed) {
        *self.placed.lock() = Some(placed);
    }

    pub(crate) fn set_spec(&self, spec: &Arc<ReplicaSpec>) {
        self.group.set_background(spec.closed);
        self.spec.send_if_modified(|current| {
            let changed = current != spec;
            if changed {
                *current = spec.clone();
            }
            changed
        });
    }

    pub(crate) fn spec_changes(&self) -> watch::Receiver<Arc<ReplicaSpec>> {
        self.spec.subscribe()
    }

    pub(crate) fn group(&self) -> &Group {
        &self.group
    }

    pub(crate) fn state(&self) -> &SharedState {
        &self.state
    }

    pub(crate) fn probes(&self) -> &Probes {
        &self.state.topic_readers().probes
    }

    /// The named tails of this shard, while this replica leads.
    pub(crate) fn subscriptions(&self) -> &Mutex<Subscriptions<EndSignal>> {
        &self.subscriptions
    }

    /// What this replica knows of consumer groups while it leads.
    pub(crate) fn cursor_keeper(&self) -> &CursorKeeper {
        &self.cursor_keeper
    }

    /// What this replica has for its queues while it leads.
    pub(crate) fn queue_keeper(&self) -> &QueueKeeper {
        &self.queue_keeper
    }

    pub(crate) fn applied_changes(&self) -> watch::Receiver<u64> {
        self.applied.clone()
    }

    pub(crate) fn status_changes(&self) -> watch::Receiver<GroupStatus> {
        self.status.clone()
    }

    pub(crate) fn node(&self) -> &NodeLimits {
        &self.node
    }

    /// The node it is on.
    pub fn node_id(&self) -> NodeId {
        self.groups.node_id()
    }

    pub(crate) fn applied(&self) -> u64 {
        *self.applied.borrow()
    }

    pub(crate) fn status(&self) -> GroupStatus {
        self.status.borrow().clone()
    }

    /// Whether this replica has applied every committed entry, as far as it can tell.
    pub(crate) fn has_newest_entry(&self) -> bool {
        self.group.entries_behind() == Some(0)
    }

    /// Whether a node is this one, or responds to it.
    pub(crate) fn is_up(&self, node: NodeId) -> bool {
        node == self.node_id() || self.groups.peers_up().borrow().contains(&node)
    }

    /// Tells the group whether this replica is fit to lead.
    pub(crate) fn check_fitness(&self) {
        self.appender.check_fitness();
    }

    /// Tells waiting readers that the replica is being removed from this node.
    pub(crate) fn mark_removed(&self) {
        self.removed.send_replace(true);
    }

    pub(crate) fn is_removed(&self) -> bool {
        *self.removed.borrow()
    }

    pub(crate) fn removed(&self) -> watch::Receiver<bool> {
        self.removed.subscribe()
    }

    /// Counts the use of the shard against its limits, if this replica leads.
    pub(crate) fn charge(&self, rates: &Rates, charge: &Charge) -> Result<Charged, ReadError> {
        if !self.status.borrow().leading {
            return Err(self.not_leader());
        }
        Ok(Allowance::charge(&mut self.allowance.lock(), rates, charge, Instant::now().into_std()))
    }

    /// Measures what was written within the last `took`. Returns whether the rate has changed.
    pub(crate) fn measure(&self, took: Duration) -> bool {
        let (leading, now) = (self.status.borrow().leading, Instant::now().into_std());
        self.appender.heavy_keys().lock().take_if(|keys| !leading || keys.is_idle(now));
        let mut meter = self.meter.lock();
        if !leading {
            *meter = Meter::default();
            return false;
        }
        meter.sample(self.appender.written().counts(), took, self.node.options.rate_window)
    }

    /// Bytes of the batches that were acknowledged while this replica led.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.appender.written().bytes()
    }

    /// How much is written in a second; `None` if this replica does not lead, or has not measured it yet.
    pub(crate) fn write_rate(&self) -> Option<WriteRate> {
        self.meter.lock().reported().filter(|_| self.status.borrow().leading)
    }

    /// What is admitted in a second, also if that is too little for [`Self::write_rate`]; `None` unless this replica
    /// leads an open shard.
    pub(crate) fn traffic(&self) -> Option<Traffic> {
        let is_led = self.status.borrow().leading && !self.spec.borrow().closed;
        let keys = self.appender.heavy_keys().lock();
        is_led.then(|| keys.as_ref().map(|keys| keys.traffic(Instant::now().into_std())).unwrap_or_default())
    }

    /// At most `limit` keys with the most traffic.
    pub(crate) fn heaviest_keys(&self, limit: usize) -> Vec<HeavyKey> {
        let keys = self.appender.heavy_keys().lock();
        keys.as_ref().map(|keys| keys.heaviest(limit, Instant::now().into_std())).unwrap_or_default()
    }

    /// Notes whether this replica has duties that are not done. If so, the node's next sweep wakes it.
    pub(crate) fn set_open_duties(&self, wanted: bool) {
        self.has_open_duties.store(wanted, Ordering::Relaxed);
    }

    pub(crate) fn has_open_duties(&self) -> bool {
        self.has_open_duties.load(Ordering::Relaxed)
    }

    /// The events that wake a waiting reader.
    pub(crate) fn reader_events(&self) -> ReaderEvents {
        ReaderEvents { applied: self.applied.clone(), spec: self.spec.subscribe(), removed: self.removed.subscribe() }
    }
}

/// Waits for anything that may let a reader continue.
pub(crate) struct ReaderEvents {
    applied: watch::Receiver<u64>,
    spec: watch::Receiver<Arc<ReplicaSpec>>,
    removed: watch::Receiver<bool>,
}

impl ReaderEvents {
    /// Ignores everything that has happened so far.
    pub(crate) fn ignore_past(&mut self) {
        self.applied.mark_unchanged();
        self.spec.mark_unchanged();
    }

    pub(crate) async fn next(&mut self) {
        // A closed channel means that the group has stopped. Then `removed` follows, or the caller's
        // deadline ends.
        let applied = async {
            if self.applied.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            () = applied => {}
            _ = self.spec.changed() => {}
            _ = self.removed.wait_for(|removed| *removed) => {}
        }
    }
}
