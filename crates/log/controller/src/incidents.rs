//! Records in the event log what the replicas of this node had to do after data was lost.
//!
//! The log of a node tells it at once. The event log has it as soon as there is a leader, for operators who do not read
//! the logs of nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::{CatalogOperation, Incident, IncidentKind};
use thalweg_types::{GroupId, NodeId};
use tokio::time::{Instant, sleep};
use tracing::debug;

use crate::services::forward::{Forwarder, execute};

/// Time between two looks.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// How long an event may take to be recorded before the next attempt.
const RECORD_TIMEOUT: Duration = Duration::from_secs(5);

/// Looks while the node runs. Files from an earlier run were recorded then.
pub(crate) async fn run(forwarder: Arc<Forwarder>) {
    let node = &forwarder.node;
    let mut recorded: BTreeSet<PathBuf> = node.groups.withdrawn().await.into_iter().collect();
    let mut doubts: BTreeMap<GroupId, BTreeSet<NodeId>> = BTreeMap::new();
    loop {
        sleep(LOOK_INTERVAL).await;
        doubts.extend(node.groups.take_doubts());
        if !doubts.is_empty() && record(&forwarder, logs_in_doubt(node.id(), &doubts)).await {
            doubts.clear();
        }
        let files: BTreeSet<PathBuf> = node.groups.withdrawn().await.into_iter().collect();
        let new: Vec<String> = files.difference(&recorded).map(|file| file.display().to_string()).collect();
        if new.is_empty() || record(&forwarder, entries_withdrawn(node.id(), &new)).await {
            recorded = files;
        }
    }
}

fn logs_in_doubt(me: NodeId, doubts: &BTreeMap<GroupId, BTreeSet<NodeId>>) -> Incident {
    let nodes: BTreeSet<NodeId> = doubts.values().flatten().copied().collect();
    let nodes = nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ");
    let what = format!("{} Raft groups continue from the most complete log, which is on node {me}", doubts.len());
    let why = format!("these nodes cannot prove that their logs are complete: {nodes}");
    Incident::new(IncidentKind::LogsInDoubt, me, &what, &why)
}

fn entries_withdrawn(me: NodeId, files: &[String]) -> Incident {
    let what = format!("node {me} had to withdraw committed entries; their records are in {}", files.join(", "));
    Incident::new(IncidentKind::EntriesWithdrawn, me, &what, "the newly elected leader did not have them")
}

/// Returns false if there is no leader, or a node of an earlier version, which knows no such events.
pub(crate) async fn record(forwarder: &Forwarder, incident: Incident) -> bool {
    let deadline = Instant::now() + RECORD_TIMEOUT;
    let recorded = execute(forwarder, &CatalogOperation::NoteIncident { incident }, deadline).await;
    recorded.inspect_err(|error| debug!(error.message, "cannot record an incident yet")).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incident_names_the_nodes_and_the_files() {
        let doubts = BTreeMap::from([
            (GroupId(0), BTreeSet::from([NodeId(1), NodeId(2)])),
            (GroupId(7), BTreeSet::from([NodeId(2)])),
        ]);
        let doubt = logs_in_doubt(NodeId(3), &doubts);
        assert!(doubt.what.starts_with("2 Raft groups") && doubt.why.ends_with("complete: 1, 2"), "{doubt:?}");
        let withdrawn = entries_withdrawn(NodeId(3), &["/data/withdrawn/7".to_owned()]);
        assert!(withdrawn.what.contains("/data/withdrawn/7"), "{withdrawn:?}");
    }
}
