//! A network that changes bytes without TCP noticing it.

use std::time::Duration;

use thalweg_raft::GroupOptions;
use thalweg_types::{GroupId, NodeId};

use crate::full::in_time;
use crate::shaped::{Line, Network};
use crate::support::{Recorder, bodies, leader_of, put};

#[tokio::test(start_paused = true)]
async fn an_entry_that_is_changed_on_its_way_is_sent_again() {
    let network = Network::new(Line { bytes_per_s: 1e9, delay: Duration::from_millis(1) });
    let (nodes, mut replicas) = (network.start(3), Vec::new());
    for node in &nodes {
        let initial_members = [1, 2, 3].map(NodeId).to_vec();
        let options = GroupOptions { preferred_leader: Some(NodeId(1)), initial_members, sync: true };
        replicas.push(node.open(GroupId(1), options, Box::new(Recorder::default())).await.unwrap());
    }
    let leader = leader_of(&replicas).await;
    *network.to_corrupt.lock() = Some(b"marked record");
    let last = put(&leader, "marked record").await;
    for replica in &replicas {
        assert_eq!(in_time(bodies(replica, last)).await, ["marked record"]);
    }
    assert_eq!(*network.to_corrupt.lock(), None, "a bit was changed");
}
