//! For how long all running peers have responded to this node. Pure.
//!
//! Holds: a node concludes that no peer can help it only after all of them have responded for a while. A peer that is
//! paused or restarting delays that conclusion until it is back, or declared dead.

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_controller::ClusterImage;
use thalweg_types::NodeId;
use tokio::time::Instant;

/// Whether a peer that is not declared dead is out of contact with the node `me`, which reaches the nodes `up`, or with the
/// controller.
pub(crate) fn has_silent_peer(image: &ClusterImage, me: NodeId, up: &BTreeSet<NodeId>) -> bool {
    let mut peers = image.catalog.nodes().filter(|node| node.id != me && node.is_alive());
    peers.any(|peer| !up.contains(&peer.id) || !image.connected.contains(&peer.id))
}

/// Since when no peer has been silent.
#[derive(Debug, Default)]
pub(crate) struct RollCall(Option<Instant>);

impl RollCall {
    /// Records a check, and returns for how long all peers have responded.
    pub(crate) fn check(&mut self, has_silent_peer: bool, now: Instant) -> Duration {
        self.0 = (!has_silent_peer).then(|| self.0.unwrap_or(now));
        self.0.map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use thalweg_catalog::{Command, NodeChange, NodeRegistration};
    use thalweg_types::{Incarnation, UnixMillis};

    use super::*;

    #[test]
    fn a_peer_is_awaited_until_it_responds_or_is_declared_dead() {
        let now = UnixMillis(1);
        let [me, peer] = [1, 2].map(NodeId);
        let mut image = ClusterImage::default();
        for id in [me, peer] {
            let node = NodeRegistration::new(id, Incarnation(id.0));
            Arc::make_mut(&mut image.catalog).apply(&Command::RegisterNode { node, now }).unwrap();
        }
        assert!(has_silent_peer(&image, me, &[peer].into()), "it has not reported to the controller");
        image.connected.insert(peer);
        assert!(!has_silent_peer(&image, me, &[peer].into()));
        assert!(has_silent_peer(&image, me, &BTreeSet::new()));
        let dead = Command::ChangeNode { node: peer, change: NodeChange::MarkDead, now };
        Arc::make_mut(&mut image.catalog).apply(&dead).unwrap();
        assert!(!has_silent_peer(&image, me, &BTreeSet::new()));
    }

    #[test]
    fn every_silence_restarts_the_time() {
        let start = Instant::now();
        let mut call = RollCall::default();
        let steps = [(0, false), (4, false), (5, true), (60, true), (61, false), (70, false)];
        let times = steps.map(|(second, is_silent)| call.check(is_silent, start + Duration::from_secs(second)));
        assert_eq!(times.map(|time| time.as_secs()), [0, 4, 0, 0, 0, 9]);
    }
}
