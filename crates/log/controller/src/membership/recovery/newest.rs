//! The newest catalog that a node can restore from its own data.
//!
//! The end of a voter's log may be committed without the voter knowing it, so it counts. But it may also have been replaced
//! by a later leader, whose commands then gave the same ids to other streams and groups.
//!
//! Holds: the result contains every change that the node knows to be committed.

use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_catalog::{Catalog, EventLog};
use thalweg_proto::peer::CatalogVersion;
use thalweg_types::GroupId;
use tokio::sync::watch;

use crate::machine::CatalogMachine;
use crate::node::Node;

/// The newest catalog of a node. Its revision is 0 if the node has none.
pub(crate) struct Newest {
    pub(crate) catalog: Arc<Catalog>,
    /// The events in the node's replica of group 0.
    pub(crate) events: EventLog,
    /// The catalogs from the newest committed one up to `catalog`.
    pub(crate) versions: Vec<CatalogVersion>,
    /// Why the node's replica of group 0 cannot be read.
    pub(crate) unreadable: Option<String>,
}

pub(crate) async fn newest(node: &Node) -> Newest {
    let committed = newest_in_memory(node);
    let versions = vec![version(&committed)];
    let known = Newest { catalog: committed, events: EventLog::default(), versions, unreadable: None };
    if !node.groups.holds(GroupId::CONTROLLER) {
        return known;
    }
    let (catalogs, events) = (watch::Sender::default(), watch::Sender::default());
    let replayed = Arc::new(Mutex::new(Vec::new()));
    let noted = replayed.clone();
    let machine = CatalogMachine::new(catalogs.clone(), events.clone());
    let machine = machine.calling(move |catalog| noted.lock().push(version(catalog)));
    if let Err(error) = node.groups.stored_log(GroupId::CONTROLLER).replay(Box::new(machine)).await {
        return Newest { unreadable: Some(format!("cannot read the controller's log: {error}")), ..known };
    }
    let events = EventLog::clone(&events.borrow());
    let versions = continuation(known.versions[0], &replayed.lock()).map(<[_]>::to_vec);
    match versions {
        Some(versions) => Newest { catalog: catalogs.borrow().clone(), events, versions, unreadable: None },
        None => Newest { events, ..known },
    }
}

/// The newest of the committed catalogs that this node has received, applied or saved.
pub(crate) fn newest_in_memory(node: &Node) -> Arc<Catalog> {
    let others = [node.replica.applied.borrow().clone(), node.saved_catalog.get()];
    let received = node.image.borrow().catalog.clone();
    others.into_iter().fold(received, |newest, other| if other.revision() > newest.revision() { other } else { newest })
}

fn version(catalog: &Catalog) -> CatalogVersion {
    CatalogVersion { revision: catalog.revision(), digest: catalog.digest() }
}

/// The catalogs of a log from the `committed` one on; `None` if the log does not continue it. The first catalog of a log
/// is that of its checkpoint, and so is committed too.
fn continuation(committed: CatalogVersion, replayed: &[CatalogVersion]) -> Option<&[CatalogVersion]> {
    match replayed.iter().position(|version| *version == committed) {
        Some(at) => Some(&replayed[at..]),
        None => (replayed.first()?.revision > committed.revision).then_some(replayed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_log_counts_only_if_it_continues_the_committed_catalog() {
        let version = |revision, digest| CatalogVersion { revision, digest };
        let log = [version(10, 0), version(11, 1), version(12, 2)];
        assert_eq!(continuation(version(11, 1), &log), Some(&log[1..]));
        assert_eq!(continuation(version(3, 7), &log), Some(&log[..]));
        assert_eq!(continuation(version(11, 9), &log), None, "a later leader has replaced the end");
        assert_eq!(continuation(version(13, 3), &log), None);
        assert_eq!(continuation(version(0, 0), &[]), None);
    }
}
