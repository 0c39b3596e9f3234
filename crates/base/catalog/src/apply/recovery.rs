//! Applies the steps of a [recovery](crate::recovery), and derives the catalog of a recovered controller.
//!
//! Holds: the recovery of the controller is no command, because there is no group that could agree on one. It skips the ids
//! that the lost nodes may have given out, and assumes that they have completed every running reshard.

use std::collections::BTreeSet;

use thalweg_types::{GroupId, NodeId, ShardId, StreamId, StreamName, UnixMillis};

use crate::history_ids::first_shard_id;
use crate::recovery::{EXPIRY_PAUSE_HOURS, IDS_SKIPPED};
use crate::revisions::summary::Summary;
use crate::streams::stream::HOUR_MS;
use crate::{
    Applied, Catalog, FeatureLevel, FormerCluster, NodeChange, NodeState, Outcome, RecoveryChange, RecoveryPlan,
    Refusal, ReshardId, Shard, ShardLoss, ShardRecovery, Survivors,
};

/// The controller with which the survivors continue.
#[derive(Clone, Debug)]
pub struct NewController {
    /// The id that the survivors have now. It differs from the catalog's if they have not saved a catalog since an earlier
    /// recovery.
    pub former_id: String,
    /// The id under which the cluster continues, so that a lost node that returns is recognised.
    pub cluster_id: String,
    /// The node that becomes the only voter.
    pub founder: NodeId,
    /// The founder's clock.
    pub now: UnixMillis,
}

impl Catalog {
    /// The catalog with which the survivors continue, and the plan that it carries out.
    pub fn recovered(&self, new: &NewController, survivors: &Survivors) -> Result<(Catalog, RecoveryPlan), Refusal> {
        let survivors = &survivors.without_set_aside(self);
        let plan = self.plan_cluster_recovery(survivors);
        let mut next = self.clone();
        next.rename_cluster(new, &plan.lost_nodes);
        next.skip_ids(new.now)?;
        next.pause_expiry(new.now)?;
        next.feature_level = next.feature_level.max(FeatureLevel::RECOVERY);
        next.controller_voters = vec![new.founder];
        for node in &survivors.nodes {
            next.change_node(*node, NodeChange::MarkAlive, new.now)?;
        }
        next.recover(&plan, new.now)?;
        for reshard in self.reshards() {
            next.seal_parents(reshard.id)?;
        }
        let continued = BTreeSet::from_iter(plan.shards.iter().map(|shard| shard.group));
        for (_, shard) in self.recoverable_shards().filter(|(_, shard)| !continued.contains(&shard.group)) {
            next.adopt_voters(shard.group, survivors)?;
        }
        next.revision += 1;
        next.summary = Summary::of(&next);
        Ok((next, plan))
    }

    pub(super) fn change_recovery(&mut self, change: &RecoveryChange, now: UnixMillis) -> Outcome {
        match change {
            RecoveryChange::Recover(plan) => self.recover(plan, now),
            RecoveryChange::NoteSealed(group) => match self.shard_of_group(*group) {
                Some((stream, shard)) if self.expects_no_seal(stream, shard) => self.seal_for_good(*group),
                _ => Ok(Applied::Unchanged),
            },
            RecoveryChange::DiscardSetAside if self.set_aside.is_empty() => Ok(Applied::Unchanged),
            RecoveryChange::DiscardSetAside => {
                self.set_aside = Default::default();
                Ok(Applied::Changed)
            }
        }
    }

    fn recover(&mut self, plan: &RecoveryPlan, now: UnixMillis) -> Outcome {
        let is_usable = |host: &NodeId| self.node(*host).is_some_and(|node| !node.is_gone());
        let is_unchanged = |planned: &ShardRecovery| {
            let shard = self.shard_of_group(planned.group).map(|(_, shard)| (shard.state, shard.placement));
            shard == Some((planned.state, planned.placement))
                && !planned.hosts.is_empty()
                && planned.hosts.iter().all(is_usable)
        };
        if !plan.shards.iter().all(is_unchanged) {
            return Err(Refusal::RecoveryOutdated);
        }
        for lost in &plan.lost_nodes {
            if let Some(node) = self.nodes.get_mut(lost).filter(|node| node.state != NodeState::Removed) {
                // A dead node that is drained is given up even by a shard whose replicas disagree.
                node.state = NodeState::Dead { since: now, draining: true };
                node.is_excluded = true;
            }
        }
        if let Some(cluster) = self.cluster.as_mut().filter(|_| plan.may_lose_records()) {
            cluster.last_loss_ms = now.0.max(cluster.last_loss_ms + 1);
        }
        self.set_aside.extend(plan.set_aside.iter().copied());
        for shard in &plan.shards {
            self.continue_shard(shard, plan.term)?;
        }
        Ok(Applied::Changed)
    }

    fn continue_shard(&mut self, planned: &ShardRecovery, term: u64) -> Outcome {
        let Some((stream, _)) = self.shard_of_group(planned.group) else { return Ok(Applied::Unchanged) };
        // Lease tables have no sequence numbers, so their shard stays open.
        let must_end = planned.loss != ShardLoss::None && !stream.name.is_internal();
        let (replicas, previous) = planned.hosts.split_at(planned.hosts.len().min(stream.replication as usize));
        let placement = self.revision + 1;
        self.change_shard(planned.group, |shard| {
            shard.replicas = replicas.to_vec();
            shard.previous = previous.to_vec();
            shard.settled = false;
            shard.placement = placement;
            shard.recovered_on = replicas.first().copied();
            shard.recovery_term = term;
        })?;
        if must_end { self.seal_for_good(planned.group) } else { Ok(Applied::Changed) }
    }

    /// Lets a shard accept no more records. The children of its running reshard would continue its offsets, so they are
    /// sealed too, and the reshard can no longer be aborted in favour of the parent.
    fn seal_for_good(&mut self, group: GroupId) -> Outcome {
        let Some((stream, shard)) = self.shard_of_group(group) else { return Ok(Applied::Unchanged) };
        let running = self.reshard_of(stream, shard.id).and_then(|id| self.reshard(id));
        let reshard = running.filter(|reshard| reshard.parents.contains(&shard.id));
        let children = reshard.iter().flat_map(|it| &it.children).filter_map(|id| stream.shards.get(*id));
        let groups = Vec::from_iter(children.map(|child| child.group).chain([group]));
        if let Some(reshard) = reshard.map(|reshard| reshard.id) {
            self.seal_parents(reshard)?;
        }
        for group in groups {
            self.change_shard(group, |shard| shard.is_sealed_by_recovery = true)?;
        }
        Ok(Applied::Changed)
    }

    /// Lets a shard that can elect a leader keep the voters of its log, which may be newer than those of the catalog. Its
    /// log may also contain a newer placement, which no leader would go back from.
    fn adopt_voters(&mut self, group: GroupId, survivors: &Survivors) -> Outcome {
        let surviving = survivors.of(group);
        let is_known = |node: &&NodeId| self.node(**node).is_some_and(|node| node.state != NodeState::Removed);
        let voters = Vec::from_iter(surviving.voters().last().into_iter().flatten().filter(is_known).copied());
        let placement = self.revision + 1;
        self.change_shard(group, |shard| {
            let is_listed = |node: &NodeId| shard.hosts().any(|host| host == *node);
            if !(voters.iter().all(is_listed) && surviving.nodes().all(|node| is_listed(&node))) {
                shard.previous = surviving.nodes().filter(|node| !voters.contains(node)).collect();
                shard.replicas = voters;
                shard.settled = false;
            }
            shard.placement = placement;
        })
    }

    /// Changes a shard, apart from its state and its range.
    fn change_shard(&mut self, group: GroupId, change: impl FnOnce(&mut Shard)) -> Outcome {
        let place: Option<(StreamName, ShardId)> = self.groups().get(&group).cloned();
        let Some((name, id)) = place else { return Ok(Applied::Unchanged) };
        self.stream_mut(&name)?.shards.replace_hosts(id, change);
        Ok(Applied::Changed)
    }

    fn rename_cluster(&mut self, new: &NewController, lost_nodes: &[NodeId]) {
        let first_unknown_stream = Some(self.next_stream);
        let Some(cluster) = &mut self.cluster else { return };
        let mut ids = vec![std::mem::replace(&mut cluster.id, new.cluster_id.clone()), new.former_id.clone()];
        ids.dedup();
        let former = |id| FormerCluster { id, lost_nodes: lost_nodes.to_vec(), first_unknown_stream };
        cluster.former.extend(ids.into_iter().map(former));
    }

    fn pause_expiry(&mut self, now: UnixMillis) -> Result<(), Refusal> {
        let names: Vec<StreamName> = self.streams.by_name().keys().cloned().collect();
        for name in &names {
            self.stream_mut(name)?.expiry_resumes_at = Some(UnixMillis(now.0 + EXPIRY_PAUSE_HOURS * HOUR_MS));
        }
        Ok(())
    }

    fn skip_ids(&mut self, now: UnixMillis) -> Result<(), Refusal> {
        self.revision += IDS_SKIPPED;
        self.next_stream = StreamId(self.next_stream.0 + IDS_SKIPPED);
        self.next_group = GroupId(self.next_group.0 + IDS_SKIPPED);
        self.next_reshard = ReshardId(self.next_reshard.0 + IDS_SKIPPED);
        let names: Vec<StreamName> = self.streams.by_name().keys().cloned().collect();
        for name in &names {
            let stream = self.stream_mut(name)?;
            stream.next_shard = first_shard_id(stream.next_shard, now);
        }
        Ok(())
    }
}
