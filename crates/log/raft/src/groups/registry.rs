//! The groups that are open on this node, by their ids.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use thalweg_types::GroupId;
use tokio::sync::Notify;

use super::node::NodeContext;
use crate::Group;

/// The open groups of a node.
pub(crate) struct Registry {
    pub(crate) node: Arc<NodeContext>,
    groups: RwLock<BTreeMap<GroupId, Group>>,
    /// Groups that are no longer open, but may still change their logs.
    closing: Mutex<BTreeMap<GroupId, Group>>,
    /// Groups that other nodes have asked for before they were open here.
    pub(super) awaited: Mutex<BTreeMap<GroupId, Arc<Notify>>>,
    /// Whether groups may still be entered. It is held while one is, so that none is entered twice.
    pub(super) may_open: tokio::sync::Mutex<bool>,
}

impl Registry {
    pub(super) fn new(node: Arc<NodeContext>) -> Registry {
        Registry {
            node,
            groups: RwLock::default(),
            closing: Mutex::default(),
            awaited: Mutex::default(),
            may_open: tokio::sync::Mutex::new(true),
        }
    }

    pub(crate) fn get(&self, id: GroupId) -> Option<Group> {
        self.groups.read().get(&id).cloned()
    }

    pub(crate) fn all(&self) -> Vec<Group> {
        self.groups.read().values().cloned().collect()
    }

    /// Enters a group, and wakes the requests that wait for it.
    pub(super) fn insert(&self, group: &Group) {
        self.groups.write().insert(group.id(), group.clone());
        let awaited = self.awaited.lock().remove(&group.id());
        if let Some(awaited) = awaited {
            awaited.notify_waiters();
        }
    }

    pub(super) fn open_or_closing(&self) -> Vec<GroupId> {
        let open = self.groups.read();
        open.keys().chain(self.closing.lock().keys()).copied().collect()
    }

    /// Returns the group if it was open.
    pub(super) fn begin_closing(&self, id: GroupId) -> Option<Group> {
        let mut open = self.groups.write();
        let group = open.remove(&id)?;
        self.closing.lock().insert(id, group.clone());
        Some(group)
    }

    /// Stops the group if it is closing. Several callers may do that at once, and any of them may be cancelled.
    pub(super) async fn finish_closing(&self, id: GroupId) {
        let Some(group) = self.closing.lock().get(&id).cloned() else { return };
        group.replica().shut_down().await;
        let mut closing = self.closing.lock();
        if closing.get(&id).is_some_and(|entered| Arc::ptr_eq(entered.replica(), group.replica())) {
            closing.remove(&id);
        }
    }

    /// An open group. Waits up to `timeout` for it, because nodes open the replicas of a new group at
    /// different times.
    pub(crate) async fn wait_for(&self, id: GroupId, timeout: Duration) -> Option<Group> {
        if let Some(open) = self.get(id) {
            return Some(open);
        }
        let awaited = self.awaited.lock().entry(id).or_default().clone();
        let in_time = {
            let mut opened = std::pin::pin!(awaited.notified());
            opened.as_mut().enable();
            self.get(id).is_some() || tokio::time::timeout(timeout, opened).await.is_ok()
        };
        if !in_time {
            // The last caller removes the entry; until then the others are to be notified.
            let mut all = self.awaited.lock();
            drop(awaited);
            if all.get(&id).is_some_and(|rest| Arc::strong_count(rest) == 1) {
                all.remove(&id);
            }
        }
        self.get(id)
    }
}
