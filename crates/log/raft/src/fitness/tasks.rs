//! The two tasks of a node: one publishes its condition, and one hands over the groups that it is unfit to lead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::StreamExt;
use thalweg_types::NodeId;
use tokio::time::{Instant, sleep};

use super::condition::{Condition, Fitness};
use super::monitor::{Monitor, SAMPLE_INTERVAL, Sample};
use super::results::ReadFault;
use super::sampler::Sampler;
use crate::Group;
use crate::election::failover;
use crate::groups::Registry;

/// A group is handed over if that is due in two rounds that are this far apart. In between, the peers report whether they
/// have the same fault, and a disk that a compaction has filled for a moment has space again.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// The handovers that run at the same time. Each takes about four round trips.
const HANDOVERS_MAX: usize = 128;

pub(crate) async fn publish_condition(registry: Weak<Registry>) {
    let Some(mut monitor) = registry.upgrade().map(|registry| Monitor::new(registry.node.id)) else { return };
    let (mut sampler, mut partly_suspended) = (Sampler::default(), BTreeMap::new());
    loop {
        sleep(SAMPLE_INTERVAL).await;
        let Some(registry) = registry.upgrade() else { return };
        let own = &registry.node.fitness;
        let mut sample = sampler.sample(&registry);
        let needed_by = if monitor.may_stall() { groups_in_need(&registry) } else { Vec::new() };
        own.condition.send_modify(|published| {
            // Read under this lock, so that the announcement of a stop is not overwritten.
            sample.declared = own.declared.lock().clone();
            let mut condition = monitor.assess(&sample, Instant::now());
            tracing::trace!(commit_delay = ?sample.commit_delay, findings = ?monitor.findings, ?condition, "sampled");
            if condition.fitness != published.fitness {
                tracing::info!("this node {}", condition.fitness());
            }
            if monitor.findings.is_disk_stalled {
                condition.needed_by.clone_from(&needed_by);
            }
            *published = Arc::new(condition);
        });
        let found = &monitor.findings;
        let before = std::mem::replace(&mut *own.findings.lock(), found.clone());
        let stall = found.is_disk_stalled.then_some(needed_by);
        if *own.stall.borrow() != stall {
            // The peers elect other leaders meanwhile, so a leader that resumes has to be confirmed.
            for group in registry.all() {
                group.replica().majority.note_loss();
                group.replica().activity.wake();
            }
            own.stall.send_replace(stall);
        }
        let reads_hang = found.read_fault == Some(ReadFault::Hanging);
        own.reads_hang.send_if_modified(|known| std::mem::replace(known, reads_hang) != reads_hang);
        for peer in found.one_way_peers.difference(&before.one_way_peers) {
            registry.all().iter().for_each(|group| failover::on_peer_down(group, *peer));
        }
        partly_suspended = follow_suspensions(&registry, &sample, &partly_suspended);
    }
}

fn groups_in_need(registry: &Registry) -> Vec<u64> {
    let needs_this_node = |group: &&Group| group.replica().core.is_needed();
    registry.all().iter().filter(needs_this_node).map(|group| group.id().0).collect()
}

/// A stalled peer that some groups need stays up, so the other groups learn here that its replicas are down. Returns the
/// groups that need each such peer.
fn follow_suspensions(
    registry: &Registry,
    sample: &Sample,
    before: &BTreeMap<NodeId, Vec<u64>>,
) -> BTreeMap<NodeId, Vec<u64>> {
    let needed = Vec::from_iter(sample.conditions().filter(|(_, peer)| !peer.needed_by.is_empty()));
    for (node, peer) in needed.iter().filter(|(node, peer)| before.get(node) != Some(&peer.needed_by)) {
        let groups = registry.all();
        groups.iter().filter(|group| peer.suspends(group.id())).for_each(|group| failover::on_peer_down(group, *node));
    }
    needed.into_iter().map(|(node, peer)| (node, peer.needed_by.clone())).collect()
}

pub(crate) async fn hand_over_while_unfit(registry: Weak<Registry>) {
    let Some(mut condition) = registry.upgrade().map(|registry| registry.node.fitness.condition.subscribe()) else {
        return;
    };
    let is_due = |group: &Group| group.replica().core.leads() && !group.successors().is_empty();
    while condition.wait_for(|condition| may_have_to_hand_over(condition)).await.is_ok() {
        let Some(groups) = registry.upgrade().map(|registry| registry.all()) else { return };
        // Ordered by id, so the controller comes first.
        let due = BTreeSet::from_iter(groups.into_iter().filter(is_due).map(|group| group.id()));
        sleep(ROUND_INTERVAL).await;
        let Some(registry) = registry.upgrade() else { return };
        let mut groups = Vec::from_iter(due.into_iter().filter_map(|id| registry.get(id)));
        groups.sort_by_cached_key(Group::is_background);
        futures::stream::iter(groups).for_each_concurrent(HANDOVERS_MAX, hand_over).await;
    }
}

/// A node that stops hands over in the order of its shutdown.
fn may_have_to_hand_over(condition: &Condition) -> bool {
    let has_fault =
        condition.fitness() > Fitness::Recovering || condition.is_unsteady || !condition.unfit_replicas.is_empty();
    has_fault && condition.fitness() < Fitness::Stopping
}

async fn hand_over(group: Group) {
    let fitness = group.replica().core.own_voter().fitness();
    if let Some(to) = group.hand_over().await {
        tracing::info!(group = %group.id(), %to, "handed over leadership, because this node {fitness}");
    }
}
