//! The state that the controller's tasks and services on one node share.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use thalweg_catalog::{Catalog, FeatureLevel};
use thalweg_raft::RaftGroups;
use thalweg_types::{Clock, NodeId, UnixMillis};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::controller_replica::ControllerReplica;
use crate::dialer::Dialer;
use crate::identity::Keeper;
use crate::job_terms::Terms;
use crate::membership::place::Place;
use crate::membership::recovery::election::ElectionWatch;
use crate::membership::swap::Sightings;
use crate::random::Random;
use crate::saved_catalog::SavedCatalog;
use crate::{ClusterImage, KeyReports, Options, UsageReports};

/// One node, as the tasks and services of this crate use it.
pub(crate) struct Node {
    pub(crate) options: Options,
    pub(crate) groups: RaftGroups,
    pub(crate) keeper: Arc<Keeper>,
    /// The blocks for which this run, or the runs that restarted for a fence just before it, have fenced the replicas.
    pub(crate) fenced_blocks: Mutex<Vec<u64>>,
    /// This run has learned that its disk is old. Saving that fact can take long, or fail.
    pub(crate) is_disk_old: AtomicBool,
    pub(crate) saved_catalog: SavedCatalog,
    /// Where this node starts. At home once its cluster has accepted its address.
    pub(crate) place: Mutex<Place>,
    pub(crate) terms: Terms,
    pub(crate) key_reports: KeyReports,
    pub(crate) usage_reports: UsageReports,
    /// Where nodes answer whose addresses are swapped.
    pub(crate) sightings: watch::Sender<Sightings>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) random: Random,
    pub(crate) dialer: Dialer,
    /// The newest image from the controller's leader.
    pub(crate) image: watch::Sender<Arc<ClusterImage>>,
    /// The catalog of the newest image, for readers that need nothing else. Both share one copy.
    pub(crate) catalog: watch::Sender<Arc<Catalog>>,
    pub(crate) replica: ControllerReplica,
    pub(crate) election_watch: Mutex<ElectionWatch>,
    /// True once the node has to start again, to carry out a recovery.
    pub(crate) restart: watch::Sender<bool>,
    pub(crate) stop: CancellationToken,
}

impl Node {
    /// Whether this node reaches neither most of the controller's voters nor most nodes, so that its clients are better off
    /// at another node.
    pub(crate) fn is_in_minority(&self) -> bool {
        let catalog = self.image.borrow().catalog.clone();
        let up = self.groups.peers_up().borrow().clone();
        let reaches_most = |nodes: &[NodeId]| {
            2 * nodes.iter().filter(|node| **node == self.id() || up.contains(node)).count() > nodes.len()
        };
        let alive = Vec::from_iter(catalog.nodes().filter(|node| node.is_alive()).map(|node| node.id));
        !reaches_most(catalog.controller_voters()) && !reaches_most(&alive)
    }

    pub(crate) fn id(&self) -> NodeId {
        self.groups.node_id()
    }

    /// Sets the cluster under which this node names itself to others. Once all nodes do so, it refuses those
    /// that do not.
    pub(crate) fn name_cluster(&self) {
        let cluster = self.keeper.get().cluster.map(|belonging| belonging.cluster_id);
        let strict = self.image.borrow().catalog.feature_level() >= FeatureLevel::NAMED_PEERS;
        self.groups.set_cluster(cluster, strict);
    }

    /// Where this node runs, compared with where its cluster knows it.
    pub(crate) fn place(&self) -> Place {
        *self.place.lock()
    }

    /// Whether an address that this node has from its data may be called. See [`Place::Apart`].
    pub(crate) fn may_call(&self, address: &str) -> bool {
        self.place() != Place::Apart || self.options.seeds.iter().any(|seed| seed == address)
    }

    pub(crate) fn now(&self) -> UnixMillis {
        self.clock.now()
    }

    /// Publishes a catalog that is about to become part of the image. This comes first, so that a reader
    /// that has seen it in the image also finds it here.
    pub(crate) fn show_catalog(&self, newest: &Arc<Catalog>) {
        self.catalog.send_if_modified(|shown| {
            let newer = newest.revision() > shown.revision();
            if newer {
                *shown = newest.clone();
            }
            newer
        });
    }

    /// The nodes that this node has a connection to, and itself.
    pub(crate) fn reached(&self) -> BTreeSet<NodeId> {
        let up = self.groups.peers_up().borrow().clone();
        up.into_iter().chain([self.id()]).collect()
    }

    /// The address of a node's peer port, if any source on this node knows it.
    pub(crate) fn peer_address(&self, node: NodeId) -> Option<String> {
        if node == self.id() {
            // The cluster keeps an address that leads to this node if the advertised one does not.
            let in_image = self.image.borrow().catalog.node(node).map(|node| node.peer_address.clone());
            let advertised = || self.options.advertised.peer_address.clone();
            return Some(in_image.filter(|_| self.place() == Place::Home).unwrap_or_else(advertised));
        }
        let stored = self.stored_address(node)?;
        Some(self.swapped_address(node, &stored).unwrap_or(stored)).filter(|address| self.may_call(address))
    }

    /// Where a node answers, if another node has taken its stored address.
    pub(crate) fn swapped_address(&self, node: NodeId, stored: &str) -> Option<String> {
        self.sightings.borrow().elsewhere(node, stored).map(str::to_owned)
    }

    /// The address that the cluster has for a node. The newest source counts.
    pub(crate) fn stored_address(&self, node: NodeId) -> Option<String> {
        let known = |catalog: &Catalog| catalog.node(node).map(|node| node.peer_address.clone());
        let in_image = known(&self.image.borrow().catalog);
        let saved = || {
            let identity = self.keeper.get();
            identity.members().find(|member| member.node == node).map(|member| member.peer_address.clone())
        };
        // After a start, the replica replays addresses that the cluster has left, and that its original may use again.
        in_image.or_else(saved).or_else(|| known(&self.replica.applied.borrow()))
    }
}
