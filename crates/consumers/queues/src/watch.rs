//! Keeps the supply of a queue up to date while receives come, with few calls: one for all idle shards of a leader.
//!
//! A shard that becomes idle gets a call of its own, so that the others need not be named again. Each round joins the
//! calls anew, and follows the catalog and the leaders. A queue without receives has no task.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use thalweg_client::QueueShards;
use thalweg_client::internal::{Outages, summarize};
use thalweg_node_handles::NodeHandles;
use thalweg_proto::v1::{ShardSupply, WatchQueueRequest};
use thalweg_types::ShardId;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::image::QueueImage;
use crate::supply::Supply;

const ROUND: Duration = Duration::from_secs(2);
/// With more calls than this beyond those that it began with, a round ends early.
const LATE_CALLS_MAX: usize = 32;
/// The pause before shards are looked for that their supposed leader has not answered for.
const SEARCH_PAUSE: Duration = Duration::from_millis(100);
/// Most shards whose leaders one call looks for at a time.
const SEARCHES_AT_ONCE: usize = 16;
/// A search that takes longer counts as a failure. The round ends before the search itself would fail.
const SEARCH_USUAL: Duration = Duration::from_millis(500);

/// A generation of a queue, and whether its dead letters are meant.
type Key = (u64, bool);

/// The supplies of the queues from which this node serves receives.
#[derive(Clone, Default)]
pub(crate) struct Watches(Arc<Mutex<BTreeMap<Key, Arc<Watch>>>>);

/// The supply of one queue.
pub(crate) struct Watch {
    outages: Mutex<Outages<ShardId>>,
    supply: Mutex<Supply>,
    /// Wakes one receive.
    pub(crate) stocked: Notify,
    /// Wakes the task.
    idle: Notify,
}

impl Watch {
    fn new() -> Watch {
        let outages = Mutex::new(Outages::over_after(3 * ROUND).reported_after(ROUND));
        Watch { outages, supply: Mutex::default(), stocked: Notify::new(), idle: Notify::new() }
    }

    /// Names the shards that deliver no records because they have no leader; empty if there are none.
    pub(crate) fn problem(&self) -> String {
        summarize(self.outages.lock().lasting(Instant::now()))
    }

    /// Changes the supply, and wakes what can go on.
    pub(crate) fn with<T>(&self, change: impl FnOnce(&mut Supply) -> T) -> T {
        let mut supply = self.supply.lock();
        let result = change(&mut supply);
        if supply.is_stocked() {
            self.stocked.notify_one();
        }
        if supply.has_idle() {
            self.idle.notify_one();
        }
        result
    }
}

impl Watches {
    /// The supply of a queue. It is kept up to date while a caller has it.
    pub(crate) fn of(&self, node: &NodeHandles, image: &QueueImage, dead_letters: bool) -> Arc<Watch> {
        let key = (image.group.generation, dead_letters);
        let start = || {
            let watch = Arc::new(Watch::new());
            tokio::spawn(self.clone().run(node.clone(), (key, image.clone()), watch.clone()));
            watch
        };
        self.0.lock().entry(key).or_insert_with(start).clone()
    }

    async fn run(self, node: NodeHandles, (key, mut image): (Key, QueueImage), watch: Arc<Watch>) {
        let shards = node.client.queue_shards(&image.stream.name, 2 * ROUND);
        let mut catalog = node.catalog.clone();
        loop {
            let (stream, name) = (image.stream.clone(), image.name().to_owned());
            let is_changed = |catalog: &Arc<thalweg_catalog::Catalog>| {
                catalog.stream(&stream.name).is_some_and(|newest| !Arc::ptr_eq(newest, &stream))
            };
            tokio::select! {
                () = round(&shards, (&image, key.1), &watch) => {}
                true = async { catalog.wait_for(is_changed).await.is_ok() } => {}
            }
            let newest =
                QueueImage::of(&catalog.borrow(), &name).ok().filter(|newest| newest.group.generation == key.0);
            let mut watches = self.0.lock();
            // The list and this task have it, and no receive.
            match newest.filter(|_| Arc::strong_count(&watch) > 2) {
                Some(newest) => image = newest,
                None => return drop(watches.remove(&key)),
            }
        }
    }
}

async fn round(shards: &QueueShards, (image, dead_letters): (&QueueImage, bool), watch: &Watch) {
    let (end, mut calls, mut calls_max) = (Instant::now() + ROUND, FuturesUnordered::new(), None);
    watch.with(|supply| supply.begin_round(image.shards().collect()));
    loop {
        let (idle, full) =
            watch.with(|supply| (supply.take_idle(), supply.full().iter().map(|shard| shard.0).collect()));
        let request = WatchQueueRequest {
            queue: Some(image.reference.clone()),
            shards: Vec::new(),
            dead_letters,
            // The round ends first, and the call with it.
            wait_ms: (ROUND + SEARCH_PAUSE).as_millis() as u64,
            full_shards: full,
        };
        for (leader, led) in shards.by_leader(idle) {
            calls.push(call(shards, (image, request.clone()), (leader, led), watch));
        }
        if calls.len() > *calls_max.get_or_insert(calls.len() + LATE_CALLS_MAX) {
            return;
        }
        tokio::select! {
            Some(()) = calls.next() => {}
            () = watch.idle.notified() => {}
            () = tokio::time::sleep_until(end) => return,
        }
    }
}

/// Waits for news of the shards that one node leads, and looks for the leaders of those that it does not.
async fn call(
    shards: &QueueShards,
    (image, request): (&QueueImage, WatchQueueRequest),
    (leader, mut unanswered): (Option<String>, Vec<ShardId>),
    watch: &Watch,
) {
    let note = |supplies: Vec<ShardSupply>| watch.with(|all| supplies.into_iter().for_each(|supply| all.note(supply)));
    if let Some(leader) = leader {
        let named = unanswered.iter().map(|shard| image.in_shard(*shard)).collect();
        let supplies = shards.watch_at(&leader, WatchQueueRequest { shards: named, ..request.clone() }).await;
        let supplies = supplies.unwrap_or_default();
        // Both are in the order of the shards.
        unanswered.retain(|shard| supplies.binary_search_by_key(&shard.0, |supply| supply.shard).is_err());
        note(supplies);
    }
    if unanswered.is_empty() {
        return;
    }
    tokio::time::sleep(SEARCH_PAUSE).await;
    let search = |shard: ShardId| {
        let request = WatchQueueRequest { shards: vec![image.in_shard(shard)], wait_ms: 0, ..request.clone() };
        async move {
            let mut search = pin!(shards.watch(shard, request));
            let supplies = match tokio::time::timeout(SEARCH_USUAL, &mut search).await {
                Ok(supplies) => supplies,
                Err(_) => {
                    let problem = format!("{shard} has no reachable leader: check its quorum with `thalweg status`");
                    watch.outages.lock().note(shard, problem, Instant::now());
                    search.await
                }
            };
            note(supplies.unwrap_or_default());
        }
    };
    futures::stream::iter(unanswered).for_each_concurrent(SEARCHES_AT_ONCE, search).await;
}
