//! Metrics about replicas, other nodes and the cluster, as this node sees them.

use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Unit;
use thalweg_catalog::{NodeState, ReplicaReport, StreamStatus};
use thalweg_controller::{ClusterImage, Membership, Obstacle, Presence};
use thalweg_types::GroupId;

use super::Sources;
use super::encode::{Encoded, counter, gauge, gauges};
use crate::tls::Tls;

impl Sources {
    pub(super) fn encode_cluster(&self, to: &mut DescriptorEncoder<'_>) -> Encoded {
        self.encode_replicas(to)?;
        self.encode_peers(to)?;
        self.encode_repairs(to)?;
        self.encode_health(to)?;
        self.encode_balancing(to)?;
        let joined = i64::from(*self.membership.borrow() == Membership::Joined);
        gauge(to, "joined", "1 once this node has joined its cluster", None, joined)?;
        let revision = self.image.borrow().catalog.revision() as i64;
        gauge(to, "catalog_revision", "Revision of the catalog on this node", None, revision)
    }

    fn encode_balancing(&self, to: &mut DescriptorEncoder<'_>) -> Encoded {
        let catalog = self.image.borrow().catalog.clone();
        let paused = i64::from(catalog.movement().balancing_paused);
        gauge(to, "balancing_paused", "1 while an operator has paused balancing", None, paused)?;
        let moving = catalog.unsettled_shards().count() as i64;
        gauge(to, "shards_moving", "Shards in the cluster whose replicas are being moved or rebuilt", None, moving)
    }

    fn encode_replicas(&self, to: &mut DescriptorEncoder<'_>) -> Encoded {
        let observed = self.host.observe().borrow().clone();
        let count =
            |which: fn(&ReplicaReport) -> bool| observed.values().filter(|replica| which(replica)).count() as i64;
        gauge(to, "replicas", "Shard replicas on this node", None, observed.len() as i64)?;
        gauge(
            to,
            "replicas_leading",
            "Shard replicas on this node that are leaders",
            None,
            count(ReplicaReport::is_leading),
        )?;
        gauge(
            to,
            "replicas_leaderless",
            "Shard replicas on this node with no known leader",
            None,
            count(|r| r.leader.is_none()),
        )?;
        let is_fenced = |group: &&GroupId| self.groups.get(**group).is_some_and(|group| group.status().borrow().fenced);
        let fenced = observed.keys().chain([&GroupId::CONTROLLER]).filter(is_fenced).count();
        let help = "Shard and controller replicas on this node that cannot vote, because they may lack acknowledged \
                    entries";
        gauge(to, "replicas_fenced", help, None, fenced as i64)?;
        let behind = self.reports.borrow().values().filter(|report| report.behind).count();
        let help = "Shard replicas on this node that lag behind their leaders";
        gauge(to, "replicas_behind", help, None, behind as i64)?;
        let behind = observed.keys().filter_map(|group| self.groups.get(*group)?.entries_behind()).max();
        let help = "Committed entries not yet applied by the replica that is furthest behind";
        gauge(to, "replica_entries_behind", help, None, behind.unwrap_or(0) as i64)?;
        gauge(
            to,
            "groups_awake",
            "Raft groups on this node that are awake, that is, not hibernating",
            None,
            self.groups.awake_count() as i64,
        )
    }

    fn encode_peers(&self, to: &mut DescriptorEncoder<'_>) -> Encoded {
        let catalog = self.image.borrow().catalog.clone();
        let others = catalog.nodes().filter(|node| node.id != self.node && node.state != NodeState::Removed);
        let up = self.groups.peers_up().borrow().clone();
        let others = others.filter(|node| up.contains(&node.id) || !catalog.is_drained(node));
        gauge(to, "peers_expected", "Other nodes in the cluster", None, others.count() as i64)?;
        gauge(
            to,
            "peers_up",
            "Other nodes that respond to this node",
            None,
            self.groups.peers_up().borrow().len() as i64,
        )?;
        let help = "Peer connections rejected because of an unexpected cluster or node identity";
        counter(to, "peer_refusals", help, None, self.groups.peer_refusals())?;
        let catch_up = self.groups.catch_up_counts();
        let help = "Lagging replicas on other nodes to which this node sends a paced backlog";
        gauge(to, "catch_up_replicas", help, None, catch_up.replicas as i64)?;
        let help = "Paced backlog that this node has sent to lagging replicas";
        counter(to, "catch_up_sent", help, Some(&Unit::Bytes), catch_up.sent_bytes)?;
        let help = "How far the clock of this node is ahead of the median of all nodes' clocks";
        gauge(to, "clock_offset", help, Some(&Unit::Seconds), self.agreed_clock.offset_ms() as f64 / 1e3)
    }

    fn encode_repairs(&self, to: &mut DescriptorEncoder<'_>) -> Encoded {
        let repairs = self.groups.repair_counts();
        counter(to, "scrubbed", "Stored bytes scanned for corruption", Some(&Unit::Bytes), repairs.scrubbed_bytes)?;
        counter(to, "repairs", "Damaged entries replaced by an intact copy", None, repairs.repaired)?;
        let help = "Repair attempts that failed because no node had an intact copy of the entry";
        counter(to, "repairs_failed", help, None, repairs.failed)?;
        let help = "Raft groups on this node that are waiting for an intact copy of a damaged entry";
        gauge(to, "groups_damaged", help, None, repairs.waiting as i64)
    }

    fn encode_health(&self, to: &mut DescriptorEncoder<'_>) -> Encoded {
        let ready = i64::from(self.checks.ready().is_ok());
        gauge(to, "ready", "1 while this node can serve clients, as reported by /readyz", None, ready)?;
        self.encode_obstacles(to)?;
        let image = self.image.borrow().clone();
        let reached = self.groups.peers_up().borrow().iter().copied().chain([self.node]).collect();
        let presence = Presence::new(&image, &reached);
        let lacking = presence.under_replicated();
        let help = "Shards in the cluster with fewer live, caught-up replicas than configured; every node reports the \
                    same value";
        gauge(to, "shards_under_replicated", help, None, i64::from(lacking))?;
        let (wanted, present) = replicas_wanted_and_present(&image, presence);
        let help = "Configured number of replicas across all shards; every node reports the same value";
        gauge(to, "shard_replicas_wanted", help, None, i64::from(wanted))?;
        let help = "Configured replicas that are live and caught up; every node reports the same value";
        gauge(to, "shard_replicas_present", help, None, i64::from(present))?;
        let help = "Open shards in the cluster that have no leader reachable from this node";
        gauge(to, "shards_without_leader", help, None, self.checks.shards_without_leader() as i64)?;
        let help = "1 on the controller's leader while it has a quorum";
        gauge(to, "controller_leader", help, None, i64::from(self.checks.leads_controller()))
    }

    /// The voters that do not help to elect a leader of the controller. All values are 0 while it has one.
    fn encode_obstacles(&self, to: &mut DescriptorEncoder<'_>) -> Encoded {
        let leaderless = self.checks.leaderless();
        let is_led = i64::from(leaderless.is_none());
        gauge(to, "controller_led", "0 while the controller has had no leader for 10 seconds or more", None, is_led)?;
        let count = |obstacle: Obstacle| {
            let found = leaderless.iter().flat_map(|found| found.diagnosis.obstacles.values());
            found.filter(|other| **other == obstacle).count() as i64
        };
        let counts = Obstacle::ALL.map(|obstacle| ([("why", obstacle.name())], count(obstacle)));
        let help = "Controller voters that cannot take part in an election, while the controller has no leader";
        gauges(to, "controller_voters_blocked", help, None, counts)
    }

    pub(super) fn encode_certificates(&self, to: &mut DescriptorEncoder<'_>) -> Encoded {
        let certificates = self.tls.iter().flat_map(Tls::certificates);
        let ends = certificates
            .map(|(file, facts)| ([("file", file.to_owned()), ("subject", facts.subject)], facts.ends.secs() as i64));
        let help = "Expiry time of a TLS certificate, in Unix time";
        gauges(to, "certificate_expiry_timestamp", help, Some(&Unit::Seconds), ends)
    }
}

/// Replicas that all shards together should have, and how many of those are there. A replica too many, as while a
/// shard moves, does not make up for one that another shard lacks.
fn replicas_wanted_and_present(image: &ClusterImage, presence: Presence<'_>) -> (u32, u32) {
    let kept = image.catalog.streams().filter(|stream| stream.status != StreamStatus::Deleting);
    let shards = kept.flat_map(|stream| stream.shards.iter().map(|shard| (stream.replication, shard)));
    let shards = shards.filter(|(_, shard)| shard.is_visible());
    shards.fold((0, 0), |(wanted, present), (replication, shard)| {
        (wanted + replication, present + replication.min(presence.nodes(shard).count() as u32))
    })
}
