//! Reports replicas that have lost entries which no other node can send again, so that their shards need a recovery.

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_controller::{Problems, Severity, Topic};
use thalweg_raft::RaftGroups;
use thalweg_shard::ShardHost;
use thalweg_types::GroupId;

/// A replica is reported when two checks in a row have found it. An election after a start takes less time.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);

/// Keeps the problem up to date while the node runs.
pub(crate) async fn watch(host: ShardHost, groups: RaftGroups, problems: Problems) {
    let mut before = BTreeSet::new();
    let mut reported = BTreeSet::new();
    loop {
        // A problem that a recovery has solved should end soon.
        tokio::time::sleep(if reported.is_empty() { CHECK_INTERVAL } else { CHECK_INTERVAL / 15 }).await;
        let now = without_leader(&host, &groups);
        reported = &now & &before;
        problems.set_with_severity(Topic::FencedReplicas, (!reported.is_empty()).then(|| problem(reported.len())));
        before = now;
    }
}

/// The fenced replicas whose shards have no leader although all their nodes respond.
fn without_leader(host: &ShardHost, groups: &RaftGroups) -> BTreeSet<GroupId> {
    let up = groups.peers_up().borrow().clone();
    let specs = host.replicas().into_iter().map(|replica| replica.spec());
    let complete = specs.filter(|spec| spec.replicas.iter().all(|node| *node == host.node_id() || up.contains(node)));
    let is_stuck = |group: &GroupId| {
        let status = groups.get(*group).map(|group| group.status());
        status.is_some_and(|status| {
            let status = status.borrow();
            status.fenced && status.leader.is_none()
        })
    };
    complete.map(|spec| spec.group).filter(is_stuck).collect()
}

fn problem(replicas: usize) -> (Severity, String) {
    let text = format!(
        "{replicas} of its replicas may have lost entries, and their shards cannot elect a leader although all their nodes \
         are running: run `thalweg admin recover`"
    );
    (Severity::Error, text)
}
