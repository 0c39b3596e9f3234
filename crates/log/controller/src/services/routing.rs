//! WatchRouting: sends the part of the image that concerns one stream, at once and after every change.
//!
//! One task follows the image, and wakes only the watchers of streams that a change affects. An old stream has thousands of
//! closed shards, so a caller may ask for the changed shards only, in pages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use parking_lot::Mutex;
use thalweg_catalog::{FeatureLevel, Shard, Shards, Stream, changed};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::WatchRoutingResponse;
use thalweg_types::{GroupId, ShardId, StreamName};
use tokio::sync::{mpsc, watch};
use tonic::Status;

use super::forward::MINORITY_WAIT;
use super::present;
use crate::node::Node;
use crate::{ClusterImage, Leader};

/// The shards in a partial response. A call keeps a buffer of the size of its largest response.
const PAGE_SHARDS: usize = 256;

type Sender = mpsc::Sender<Result<WatchRoutingResponse, Status>>;

/// Wakes the watchers of streams, by name.
#[derive(Default)]
pub(crate) struct Watchers(Mutex<BTreeMap<StreamName, watch::Sender<()>>>);

/// One watcher. It is woken after every change of its stream since it was made.
struct Watcher<'w> {
    watchers: &'w Watchers,
    stream: StreamName,
    changes: watch::Receiver<()>,
}

impl Watchers {
    fn join(&self, stream: &StreamName) -> Watcher<'_> {
        let changes = self.0.lock().entry(stream.clone()).or_default().subscribe();
        Watcher { watchers: self, stream: stream.clone(), changes }
    }

    /// Wakes the watchers of these streams, or all watchers if `streams` is `None`.
    fn wake(&self, streams: Option<&BTreeSet<StreamName>>) {
        let watchers = self.0.lock();
        match streams {
            Some(streams) => {
                streams.iter().filter_map(|stream| watchers.get(stream)).for_each(|changes| changes.send_replace(()));
            }
            None => watchers.values().for_each(|changes| changes.send_replace(())),
        }
    }
}

impl Drop for Watcher<'_> {
    fn drop(&mut self) {
        let mut watchers = self.watchers.0.lock();
        // This watcher still counts as a receiver.
        if watchers.get(&self.stream).is_some_and(|changes| changes.receiver_count() <= 1) {
            watchers.remove(&self.stream);
        }
    }
}

/// Wakes watchers for as long as the node runs.
pub(crate) async fn run(mut image: watch::Receiver<Arc<ClusterImage>>, watchers: Arc<Watchers>) {
    let mut before = image.borrow_and_update().clone();
    while image.changed().await.is_ok() {
        let now = image.borrow_and_update().clone();
        watchers.wake(affected(&before, &now).as_ref());
        before = now;
    }
}

/// The streams whose routing may differ between two images; `None` if it may differ for all streams.
fn affected(before: &ClusterImage, now: &ClusterImage) -> Option<BTreeSet<StreamName>> {
    let (old, new) = (&before.catalog, &now.catalog);
    let same_nodes = before.connected == now.connected
        && old.controller_voters() == new.controller_voters()
        && old.feature_level() == new.feature_level()
        && old.nodes().eq(new.nodes());
    let led = changed(&before.leaders, &now.leaders).filter_map(|(group, _, _)| new.groups().get(group));
    let streams = || new.streams_changed_since(old).into_iter().chain(led.map(|(stream, _)| stream.clone()));
    same_nodes.then(|| streams().collect())
}

/// Sends the routing of `name` until the caller disconnects, the stream is deleted, or the node stops or is cut off.
pub(crate) fn watch(
    node: Arc<Node>,
    watchers: Arc<Watchers>,
    name: StreamName,
    accepts_partial: bool,
) -> mpsc::Receiver<Result<WatchRoutingResponse, Status>> {
    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        tokio::select! {
            () = tell(&node.image, &watchers, &name, accepts_partial, &sender) => {}
            () = sender.closed() => {}
            () = node.stop.cancelled() => {}
            () = cut_off(&node) => {}
        }
    });
    receiver
}

/// Returns when this node has reached no majority for a while. It would not learn of the leaders that the majority
/// elects, so the client has to watch another node.
async fn cut_off(node: &Node) {
    let mut up = node.groups.peers_up();
    loop {
        tokio::select! {
            () = tokio::time::sleep(MINORITY_WAIT), if node.is_in_minority() => return,
            changed = up.changed() => if changed.is_err() { return },
        }
    }
}

async fn tell(
    image: &watch::Sender<Arc<ClusterImage>>,
    watchers: &Watchers,
    name: &StreamName,
    accepts_partial: bool,
    sender: &Sender,
) {
    let mut watcher = watchers.join(name);
    let mut sent = Sent::default();
    loop {
        watcher.changes.mark_unchanged();
        let now = image.borrow().clone();
        let Some(stream) = now.catalog.stream(name) else {
            let _ = sender.send(Err(not_found(name).into())).await;
            return;
        };
        let mut pages = sent.advance(&now, stream, accepts_partial).into_iter();
        while let Some(page) = pages.next() {
            let mut response = WatchRoutingResponse {
                revision: now.catalog.revision(),
                is_partial: accepts_partial,
                has_more: pages.len() > 0,
                ..sent.common.clone()
            };
            for id in page {
                match stream.visible_shard(id) {
                    Some(shard) => response.shards.push(present::shard(&now, shard)),
                    None => response.removed_shards.push(id.0),
                }
            }
            if sender.send(Ok(response)).await.is_err() {
                return;
            }
        }
        drop(now);
        if watcher.changes.changed().await.is_err() {
            return;
        }
    }
}

/// What a watcher has received. The maps share their memory with the node's image.
#[derive(Default)]
struct Sent {
    /// A response without its revision and its shards.
    common: WatchRoutingResponse,
    shards: Shards,
    leaders: OrdMap<GroupId, Leader>,
}

impl Sent {
    /// Moves on to `image`, and returns the shards of each response that is due. A new revision alone needs no response.
    fn advance(&mut self, image: &ClusterImage, stream: &Stream, accepts_partial: bool) -> Vec<Vec<ShardId>> {
        let common = WatchRoutingResponse {
            stream: Some(present::summary(stream)),
            nodes: image.catalog.nodes().map(|node| present::routed_node(image, node)).collect(),
            accepts_compressed: image.catalog.feature_level() >= FeatureLevel::NAMED_PEERS,
            ..WatchRoutingResponse::default()
        };
        let before =
            std::mem::replace(self, Sent { common, shards: stream.shards.clone(), leaders: image.leaders.clone() });
        let mut ids = BTreeSet::from_iter(self.shards.changed_since(&before.shards));
        if !before.shards.is_empty() {
            let led =
                changed(&before.leaders, &self.leaders).filter_map(|(group, _, _)| image.catalog.groups().get(group));
            ids.extend(led.filter(|(name, _)| *name == stream.name).map(|(_, id)| *id));
        }
        ids.retain(|id| before.shards.get(*id).into_iter().chain(self.shards.get(*id)).any(Shard::is_visible));
        if ids.is_empty() && before.common == self.common {
            Vec::new()
        } else if !accepts_partial {
            vec![stream.visible_shards().map(|shard| shard.id).collect()]
        } else if ids.is_empty() {
            vec![Vec::new()]
        } else {
            Vec::from_iter(ids).chunks(PAGE_SHARDS).map(<[ShardId]>::to_vec).collect()
        }
    }
}

pub(crate) fn not_found(name: &StreamName) -> WireError {
    WireError::new(Reason::StreamNotFound, format!("stream `{name}` does not exist"))
}

#[cfg(test)]
mod tests {
    use thalweg_catalog::{Catalog, Command};
    use thalweg_types::NodeId;

    use super::*;
    use crate::testing::{create, register};

    fn after(image: &ClusterImage, change: impl FnOnce(&mut Catalog)) -> ClusterImage {
        let mut catalog = Catalog::clone(&image.catalog);
        change(&mut catalog);
        ClusterImage { catalog: Arc::new(catalog), ..image.clone() }
    }

    #[test]
    fn a_watcher_receives_all_shards_in_pages_and_then_only_those_that_change() {
        let mut image = after(&ClusterImage::default(), |catalog| {
            register(catalog, 1);
            create(catalog, "a", 300);
            let stream = catalog.streams().next().unwrap();
            let opened = Command::ShardsOpened { stream: stream.name.clone(), id: stream.id };
            catalog.apply(&opened).unwrap();
        });
        let stream = image.catalog.stream(&"a".parse().unwrap()).unwrap().clone();
        let group = stream.shards.get(ShardId(7)).unwrap().group;
        for (accepts_partial, first, second) in [(true, vec![256, 44], 1), (false, vec![300], 300)] {
            let mut sent = Sent::default();
            let mut sizes = |image: &ClusterImage| {
                Vec::from_iter(sent.advance(image, &stream, accepts_partial).iter().map(Vec::len))
            };
            assert_eq!(sizes(&image), first);
            assert!(sizes(&image).is_empty());
            image.leaders.insert(group, Leader { term: second as u64, node: NodeId(1) });
            assert_eq!(sizes(&image), [second]);
        }
    }

    #[test]
    fn a_change_wakes_the_watchers_of_the_streams_that_it_is_about() {
        let before = after(&ClusterImage::default(), |catalog| {
            register(catalog, 1);
            ["a", "b"].into_iter().for_each(|stream| create(catalog, stream, 1));
        });
        let names = |names: &[&str]| Some(names.iter().map(|name| name.parse().unwrap()).collect());
        assert_eq!(affected(&before, &before), names(&[]));
        assert_eq!(affected(&before, &after(&before, |catalog| create(catalog, "c", 1))), names(&["c"]));
        let group = before.catalog.stream(&"b".parse().unwrap()).unwrap().shards.iter().next().unwrap().group;
        let mut led = before.clone();
        led.leaders.insert(group, Leader { term: 1, node: NodeId(1) });
        assert_eq!(affected(&before, &led), names(&["b"]));
        assert_eq!(affected(&before, &after(&before, |catalog| register(catalog, 2))), None, "all get the nodes");
        let raise = Command::RaiseFeatureLevel { to: FeatureLevel::NAMED_PEERS };
        let raised = after(&before, |catalog| drop(catalog.apply(&raise).unwrap()));
        assert_eq!(affected(&before, &raised), None, "all learn that batches may be compressed");

        let watchers = Watchers::default();
        let [a, b] = ["a", "b"].map(|name| watchers.join(&name.parse().unwrap()));
        watchers.wake(affected(&before, &led).as_ref());
        assert_eq!([&a, &b].map(|watcher| watcher.changes.has_changed().unwrap()), [false, true]);
        drop((a, b));
        assert!(watchers.0.lock().is_empty());
    }
}
