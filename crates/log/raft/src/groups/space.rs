//! Publishes the free space of this node, and trims the logs of its followers while the disk is full.
//!
//! ```text
//!   leader     ░░░░░░░░│a a a a a a a a trim
//!   follower   a a a a a a a a│full
//! ```
//! A full follower refuses records, so it never receives the trim that follows them. It therefore asks its leader for the
//! snapshot at the trim point, and [trims early](crate::StateMachine::trim_early). If the trim point lies beyond the
//! follower's log, the leader sends that snapshot by itself.
//!
//! Holds: a follower removes only entries that it has applied and that a committed command has trimmed. The end of its log
//! does not move, so it keeps every retained entry that it has acknowledged.

use std::sync::Weak;
use std::time::Duration;

use futures::StreamExt;
use thalweg_types::{GroupId, NodeId};

use super::Registry;
use crate::Group;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Snapshots that are requested at the same time.
const FETCHES_MAX: usize = 8;

pub(super) async fn run(registry: Weak<Registry>) {
    loop {
        let Some(registry) = registry.upgrade() else { return };
        registry.node.fitness.set_room(registry.node.room_bytes());
        let mut lagging = if registry.node.is_full() { registry.all() } else { Vec::new() };
        drop(registry);
        lagging.retain(|group| group.id() != GroupId::CONTROLLER && group.entries_behind() != Some(0));
        futures::stream::iter(lagging).for_each_concurrent(FETCHES_MAX, trim_early).await;
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

async fn trim_early(group: Group) {
    let replica = group.replica();
    let leader = replica.core.status.borrow().leader;
    let Some(leader) = leader.filter(|leader| replica.core.node.peers.is_up(*leader)) else { return };
    let Some(snapshot) = replica.repairer.fetch_later_snapshot(leader).await else { return };
    if let Err(error) = replica.applier.trim_early(&snapshot) {
        tracing::warn!(group = %group.id(), %error, "cannot trim the log of a follower whose disk is full");
    }
}

impl Group {
    /// The member whose disk the next records would fill first, and its free bytes above the reserve. Followers that are
    /// already full, are down, or run an earlier release are left out.
    pub fn least_room(&self) -> Option<(NodeId, u64)> {
        let node = &self.replica().core.node;
        let room_of = |member: NodeId| match member == node.id {
            true => node.room_bytes(),
            false if node.peers.is_full(member) || !node.peers.is_up(member) => None,
            false => node.peers.condition(member)?.room_bytes,
        };
        let members = self.replica().applier.members().into_iter();
        members.filter_map(|member| Some((member, room_of(member)?))).min_by_key(|(_, room)| *room)
    }
}
