//! Finds the call tables of the shards that a shard has replaced within the window.
//!
//! A sealed shard stores no more calls. A node therefore uses its own replica if that has applied the seal, and otherwise
//! fetches one copy for all descendants.
//!
//! Holds: an ancestor that cannot be reached delays writes once, by [`FETCH_WAIT_MAX`]. They then continue without it.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use thalweg_catalog::{ReplicaSpec, Shard, ShardState};
use thalweg_marks::Branch;
use thalweg_types::calls::BatchCalls;
use thalweg_types::{GroupId, ShardId, UnixMillis};
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use super::table::{CallTable, WINDOW_MS};
use super::{CallCheck, ShardCalls, SharedTable};
use crate::host::ShardHost;
use crate::node::NodeLimits;
use crate::replica::Replica;

/// Enough to skip a node that does not answer, and half of the time that a put may take.
const FETCH_WAIT_MAX: Duration = Duration::from_secs(4);
const FETCH_PAUSE: Duration = Duration::from_secs(1);
const FETCHES_MAX: usize = 4;

/// Fetches the encoded table of a sealed shard, in the stream of the given replica, from any node that has it.
pub type FetchCalls = Box<dyn Fn(Arc<ReplicaSpec>, ShardId) -> BoxFuture<'static, Result<Bytes, String>> + Send + Sync>;

#[derive(Clone)]
struct TableCopy {
    requested: Instant,
    table: watch::Receiver<Option<SharedTable>>,
}

/// The tables that a node has copied from other nodes.
pub(crate) struct Ancestors {
    fetch: OnceLock<FetchCalls>,
    fetches: Semaphore,
    copies: Mutex<BTreeMap<GroupId, TableCopy>>,
}

impl Ancestors {
    pub(crate) fn new() -> Ancestors {
        Ancestors { fetch: OnceLock::new(), fetches: Semaphore::new(FETCHES_MAX), copies: Mutex::default() }
    }

    /// Drops the copies that are older than the window, and returns the others.
    pub(super) fn sweep(&self) -> Vec<SharedTable> {
        let mut copies = self.copies.lock();
        copies.retain(|_, copy| copy.requested.elapsed() < Duration::from_millis(WINDOW_MS));
        copies.values().filter_map(|copy| copy.table.borrow().clone()).collect()
    }
}

impl ShardHost {
    /// Lets the replicas of this node learn the calls of ancestors on other nodes. Only the first call counts.
    pub fn fetch_calls_with(&self, fetch: FetchCalls) {
        let _ = self.host().node.ancestors.fetch.set(fetch);
    }

    /// Collects the tables against which the calls of a batch for this replica are checked.
    pub(crate) async fn call_check(&self, replica: &Replica, calls: BatchCalls) -> CallCheck {
        if calls.is_empty() {
            return CallCheck::default();
        }
        let node = &self.host().node;
        let spec = replica.spec();
        let table = replica.state().calls().clone();
        let mut tables = vec![ShardCalls { shard: spec.shard, created_at: spec.created_at, table }];
        let catalog = node.catalog();
        let stream = catalog.as_ref().and_then(|catalog| catalog.stream_by_id(spec.stream_id));
        let ancestors = recent_ancestors(|id| stream?.shards.get(id), spec.shard, node.clock.now());
        let mut copies = Vec::new();
        for shard in ancestors {
            match self.replica_of(shard.group).and_then(|replica| replica.sealed_calls()) {
                Some(table) => tables.push(ShardCalls { shard: shard.id, created_at: shard.created_at, table }),
                None => copies.push((shard, request_copy(node, &spec, shard))),
            }
        }
        for (shard, mut copy) in copies {
            let until = copy.requested + FETCH_WAIT_MAX;
            if Instant::now() < until {
                let _ = tokio::time::timeout_at(until, copy.table.wait_for(Option::is_some)).await.is_ok();
            }
            let table = copy.table.borrow().clone();
            if table.is_none() {
                Branch::ParentCallsUnknown.mark();
            }
            tables.extend(table.map(|table| ShardCalls { shard: shard.id, created_at: shard.created_at, table }));
        }
        CallCheck { calls, tables }
    }
}

impl Replica {
    /// The table, once it is complete.
    pub(crate) fn sealed_calls(&self) -> Option<SharedTable> {
        self.state().with(|state| state.sealed()).map(|_| self.state().calls().clone())
    }
}

/// An ancestor that is not closed yet is included, because the sender of a batch may have a newer catalog.
fn recent_ancestors<'c>(find: impl Fn(ShardId) -> Option<&'c Shard>, of: ShardId, now: UnixMillis) -> Vec<&'c Shard> {
    let mut recent = BTreeMap::new();
    let mut unvisited = Vec::from_iter(find(of));
    while let Some(child) = unvisited.pop() {
        for parent in child.parents.iter().filter_map(|id| find(*id)) {
            let is_old = matches!(parent.state, ShardState::Closed { at, .. } if at < now.minus_ms(WINDOW_MS));
            if !is_old && recent.insert(parent.id, parent).is_none() {
                unvisited.push(parent);
            }
        }
    }
    recent.into_values().collect()
}

fn request_copy(node: &Arc<NodeLimits>, child: &Arc<ReplicaSpec>, ancestor: &Shard) -> TableCopy {
    let start = || {
        let (sender, table) = watch::channel(None);
        tokio::spawn(fetch_copy(node.clone(), child.clone(), ancestor.id, sender));
        TableCopy { requested: Instant::now(), table }
    };
    node.ancestors.copies.lock().entry(ancestor.group).or_insert_with(start).clone()
}

async fn fetch_copy(
    node: Arc<NodeLimits>,
    child: Arc<ReplicaSpec>,
    shard: ShardId,
    copy: watch::Sender<Option<SharedTable>>,
) {
    let Some(fetch) = node.ancestors.fetch.get() else { return };
    let until = Instant::now() + Duration::from_millis(WINDOW_MS);
    let mut has_warned = false;
    while Instant::now() < until {
        let permit = node.ancestors.fetches.acquire().await;
        let fetched = fetch(child.clone(), shard).await.and_then(|saved| Ok(CallTable::split(&saved)?.0));
        drop(permit);
        match fetched {
            Ok(table) => return drop(copy.send_replace(Some(Arc::new(Mutex::new(table))))),
            Err(_) if has_warned => {}
            Err(error) => tracing::warn!(
                stream = %child.stream, %shard, %error,
                "cannot read the calls of a closed shard; until a replica answers, SDK retries may be stored twice"
            ),
        }
        has_warned = true;
        tokio::time::sleep(FETCH_PAUSE).await;
    }
}
