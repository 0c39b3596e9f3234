//! The node's timers: they let failed duties be tried again, trim records that are past retention or dropped, and count
//! the bytes of batches and the memory of replicated state. They also shrink the partition indexes, and check for
//! missing encryption keys.
//!
//! Holds: nothing is trimmed by an outdated retention, even if this node has not learnt yet that it was
//! raised. The controller confirms the retention before each sweep, and nothing is trimmed without that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use thalweg_catalog::ReplicaSpec;
use thalweg_catalog::capacity::{CLOSED_REPLICA_BYTES, DELETED_REPLICA_BYTES};
use thalweg_memory::Purpose;
use thalweg_types::{GroupId, UnixMillis};
use tokio::time::{Instant, MissedTickBehavior};

use super::Host;
use super::scan::Scan;
use crate::calls;
use crate::load::loading_log::LoadingLog;
use crate::replica::{Replica, retention};
use crate::topic::index;

/// Shards that are checked for expired records at the same time; each check may read a few entries from
/// disk.
const SWEEPS_MAX: usize = 4;
/// The same for dropped records, for which a user may be waiting.
const DROPS_MAX: usize = 16;

/// How long a sweep waits for the controller to confirm the retention. After that it is skipped.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a group without a majority may delay the trims of the node's other groups.
const TRIM_TIMEOUT: Duration = Duration::from_secs(10);

/// A closed shard drops its cached search results after so many sweeps. They can exceed the rest of its memory.
const CLOSED_CACHE_SWEEPS: u64 = 600;

/// After it has counted bytes, the node rests this many times as long, so that clients keep most of the disk.
const COUNT_REST: u32 = 4;

/// What a replica added to the node's memory when it was last visited.
struct Footprint {
    state_bytes: usize,
    is_closed: bool,
}

pub(super) async fn run(host: Arc<Host>) {
    let mut ticks = tokio::time::interval(host.node.options.sweep_interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut replicated = host.node.options.memory.count(0);
    let mut scan = Scan::default();
    let mut footprints = BTreeMap::<GroupId, Footprint>::new();
    for number in 1..=u64::MAX {
        ticks.tick().await;
        host.node.steady_clock.start_comparison();
        // A stuck follower applies nothing, so it would otherwise look idle.
        host.groups.lagging().into_iter().for_each(|group| host.node.active.note(group));
        let replicas = scan.pass(&host);
        host.node.active.count_sweep();
        for replica in &replicas {
            let footprint = Footprint { state_bytes: replica.state().memory_bytes(), is_closed: replica.spec().closed };
            footprints.insert(replica.group().id(), footprint);
            replica.state().topic_readers().index.lock().sweep(number, replica.extent().local_first());
            replica.check_fitness();
            if replica.has_open_duties() {
                replica.retry_duties.notify_one();
            }
            if changes_unannounced(replica) {
                scan.repeat(replica.group().id());
            }
        }
        {
            let running = host.running.read();
            footprints.retain(|group, _| running.by_group.contains_key(group));
        }
        let state_bytes: usize = footprints.values().map(|it| it.state_bytes).sum();
        replicated.set(state_bytes + calls::sweep(&host.node, &replicas));
        let closed = footprints.values().filter(|it| it.is_closed).count();
        // One group is the controller's.
        let deleted = host.groups.node_log().known_group_count().saturating_sub(footprints.len() + 1);
        let idle_bytes = closed as u64 * CLOSED_REPLICA_BYTES + deleted as u64 * DELETED_REPLICA_BYTES;
        host.node.options.memory.set_closed_replica_bytes(idle_bytes);
        if number.is_multiple_of(CLOSED_CACHE_SWEEPS) {
            let closed = host.replicas().into_iter().filter(|replica| replica.spec().closed);
            closed.for_each(|replica| replica.state().topic_readers().clear_searches());
        }
        evict_indexes(&host);
        host.node.batches.sweep(Instant::now());
    }
}

/// Whether the replica needs the next sweep even if it stays idle. Calls expire, and encryption keys come and go.
fn changes_unannounced(replica: &Replica) -> bool {
    replica.has_open_duties() || replica.spec().key_epoch > 0 || replica.state().calls().lock().memory_bytes() > 0
}

/// Frees the least recently used parts of the partition indexes if memory is short.
fn evict_indexes(host: &Host) {
    let memory = host.node.options.memory.share(Purpose::PartitionIndex);
    if index::is_crowded(memory) {
        let replicas = host.replicas();
        index::evict(&Vec::from_iter(replicas.iter().map(|replica| &replica.state().topic_readers().index)), memory);
    }
}

/// Trims what the catalog has dropped. A new leader finds it at the next interval.
pub(super) async fn trim_dropped(host: Arc<Host>) {
    let mut scan = Scan::default();
    loop {
        let _ = tokio::time::timeout(host.node.options.sweep_interval, host.drop_due.notified()).await.is_ok();
        let due = scan.pass_where(&host, |replica| replica.is_leading() && replica.spec().dropped_until.is_some());
        let trims = futures::stream::iter(due).for_each_concurrent(DROPS_MAX, |replica| async move {
            let group = replica.spec().group;
            match tokio::time::timeout(TRIM_TIMEOUT, retention::trim_dropped(&replica)).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::warn!(%group, %error, "cannot trim dropped records; trying again"),
                Err(_) => tracing::warn!(%group, "the trim is not committed yet; trying again"),
            }
        });
        trims.await;
    }
}

/// Lets leaders read the batches whose sizes they lack, in turns.
pub(super) async fn count_bytes(host: Arc<Host>) {
    let mut scan = Scan::default();
    loop {
        let mut has_more = false;
        let due = scan
            .pass_where(&host, |replica| replica.is_leading() && replica.state().ledger().next_to_count().is_some());
        for replica in due {
            let began = Instant::now();
            match replica.count_bytes().await {
                Ok(is_left) => has_more |= is_left,
                Err(error) => tracing::debug!(group = %replica.spec().group, %error, "cannot count bytes yet"),
            }
            drop(replica);
            tokio::time::sleep(began.elapsed() * COUNT_REST).await;
        }
        if !has_more {
            tokio::time::sleep(host.node.options.sweep_interval).await;
        }
    }
}

/// Trims what is past retention. `confirm` returns the specs that are valid now.
pub(super) async fn trim<F: Future<Output = Vec<ReplicaSpec>>>(host: Arc<Host>, confirm: impl Fn() -> F) {
    loop {
        let changed = host.retention_due.notified();
        let _ = tokio::time::timeout(host.node.options.retention_interval, changed).await.is_ok();
        if !host.desired.borrow().is_empty() {
            sweep_retention(&host, confirm()).await;
        }
    }
}

async fn sweep_retention(host: &Arc<Host>, confirmed: impl Future<Output = Vec<ReplicaSpec>>) {
    // Read the clock first: what was past retention by then was so before any change that is made later.
    let now = match host.node.steady_clock.now() {
        Ok(now) => now,
        Err(why) => return tracing::warn!(%why, "cannot trim expired records yet"),
    };
    let Ok(specs) = tokio::time::timeout(CONFIRM_TIMEOUT, confirmed).await else {
        return tracing::warn!(
            why = "the controller has not confirmed the retention",
            "cannot trim expired records yet"
        );
    };
    let sweeps = futures::stream::iter(specs).for_each_concurrent(SWEEPS_MAX, |spec| async move {
        if spec.loading {
            return expire_loading(host, Arc::new(spec), now).await;
        }
        let Some(replica) = host.running.read().by_group.get(&spec.group).cloned() else { return };
        let sweep = async {
            let trimmed = retention::sweep(&replica, &spec, now).await;
            replica.expire_producers(now).await?;
            calls::release_checkpoint(&replica).await;
            trimmed
        };
        match tokio::time::timeout(TRIM_TIMEOUT, sweep).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => tracing::warn!(group = %spec.group, %error, "retention sweep failed; trying again"),
            Err(_) => tracing::warn!(group = %spec.group, "the trim is not committed yet; trying again"),
        }
        // A sealed shard expires by time alone, and no event would wake its supervisor.
        if replica.state().with(|state| state.sealed().is_some()) {
            replica.retry_duties.notify_one();
        }
    });
    sweeps.await;
}

async fn expire_loading(host: &Arc<Host>, spec: Arc<ReplicaSpec>, now: UnixMillis) {
    let Ok(log) = LoadingLog::open(host.clone(), spec.clone()).await else { return };
    if let Err(error) = log.expire(&spec, now).await {
        tracing::warn!(group = %spec.group, %error, "retention sweep failed; trying again");
    }
}
