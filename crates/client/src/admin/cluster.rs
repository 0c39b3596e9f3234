//! Nodes, leaders, and the settings of the account. Any node answers.
//!
//! Access keys: [`super::access_keys`]. Events: [`super::events`].

use thalweg_catalog::{AccountPatch, AccountSettings, FeatureLevel};
use thalweg_proto::convert::{shard_id, stream_name};
use thalweg_proto::errors::WireError;
use thalweg_proto::v1;
use thalweg_proto::wire;
use thalweg_types::{NodeId, ShardId, StreamName};

use crate::admin::describe::{ClusterDescription, known_node};
use crate::client::Client;
use crate::transport::pool::Pool;
use crate::transport::retry::{CallError, Idempotency};
use crate::transport::{stub, version};

/// Which ARNs belong to a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArnScope {
    /// Their account, 12 digits. `None` from nodes of earlier versions.
    pub account: Option<String>,
    /// The region whose streams have plain names, if each region has streams of its own. A stream of another region is
    /// called `orders@eu-west-1`.
    pub separate_region: Option<String>,
}

/// How far a cluster is with replacing its shards after [`Cluster::confirm_rollback`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RollbackProgress {
    /// The number of shards that are not closed yet; 0 if the work is complete.
    pub shards_left: u32,
    /// Up to ten of those shards.
    pub waiting: Vec<(StreamName, ShardId)>,
}

/// Calls about the cluster. Made by [`Client::cluster`].
#[derive(Clone, Debug)]
pub struct Cluster {
    client: Client,
}

/// What a draining node still has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DrainProgress {
    /// Replicas that the node still holds.
    pub replicas_left: u32,
    /// Shards that the node still leads.
    pub leaders_left: u32,
}

/// What is left of a cluster that has lost a majority, and what a recovery gives up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// The nodes that continue: those that answer and belong together.
    pub survivors: Vec<NodeId>,
    /// Nodes that the operator gives up although they answer.
    pub left_out: Vec<NodeId>,
    /// The nodes that are given up. They cannot return with their data.
    pub lost_nodes: Vec<NodeId>,
    /// The survivor with the newest catalog, from which the cluster continues.
    pub founder: NodeId,
    /// The revision of that catalog. Later changes of streams, nodes and keys are lost.
    pub revision: u64,
    /// Shards without a surviving replica. Their records are lost.
    pub lost_shards: Vec<(StreamName, ShardId)>,
    /// Shards that lost most of their replicas. Their newest records may be lost.
    pub uncertain_shards: Vec<(StreamName, ShardId)>,
    /// What each node has. Empty from nodes of earlier versions.
    pub disks: Vec<RecoveryDisk>,
    /// What may be missing afterwards, in texts for people.
    pub doubts: Vec<String>,
    /// Whether the controller has a leader, so that only shards are recovered. `founder` is then that leader.
    pub controller_survives: bool,
    /// Shards that lost most of their replicas, and whose survivors prove that they have every acknowledged record.
    pub complete_shards: Vec<(StreamName, ShardId)>,
    /// Surviving replicas that no shard can use. They stay on their disks until [`Cluster::discard_set_aside`].
    pub set_aside: Vec<SetAsideReplica>,
}

/// A replica that a recovery keeps on its node's disk, although no stream has its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SetAsideReplica {
    /// Its node.
    pub node: NodeId,
    /// Its Raft group, by which `thalweg admin extract` finds it.
    pub group: u64,
}

impl From<v1::SetAsideReplica> for SetAsideReplica {
    fn from(replica: v1::SetAsideReplica) -> SetAsideReplica {
        SetAsideReplica { node: NodeId(replica.node_id), group: replica.group }
    }
}

/// What one node has of a cluster that is to be recovered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryDisk {
    /// The node.
    pub node: NodeId,
    /// `host:port` of its peer port.
    pub peer_address: String,
    /// Why the node does not continue; `None` if it does.
    pub left_out_because: Option<String>,
    /// What the node has; `None` if it does not answer.
    pub contents: Option<DiskContents>,
}

/// The logs of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskContents {
    /// The newest revision of the catalog that the node can restore.
    pub revision: u64,
    /// Term and index of the last entry of its log of the controller; `None` if it has none.
    pub controller_end: Option<(u64, u64)>,
    /// Why its replica of the controller may not vote; `None` if it may.
    pub fence: Option<String>,
    /// Number of its replicas of shards.
    pub shards: u32,
    /// How many of them may not vote.
    pub fenced_shards: u32,
    /// Number of shards of which no node that continues has entries as new. These entries would be lost.
    pub newer_shards: u32,
}

impl From<v1::RecoveryDisk> for RecoveryDisk {
    fn from(disk: v1::RecoveryDisk) -> RecoveryDisk {
        let given = |text: String| (!text.is_empty()).then_some(text);
        let contents = disk.answers.then(|| DiskContents {
            revision: disk.revision,
            controller_end: (disk.controller_index > 0).then_some((disk.controller_term, disk.controller_index)),
            fence: given(disk.fence),
            shards: disk.shards,
            fenced_shards: disk.fenced_shards,
            newer_shards: disk.newer_shards,
        });
        RecoveryDisk {
            node: NodeId(disk.node_id),
            peer_address: disk.peer_address,
            left_out_because: given(disk.left_out_because),
            contents,
        }
    }
}

impl Client {
    /// Nodes and leaders.
    pub fn cluster(&self) -> Cluster {
        Cluster::new(self.clone())
    }
}

fn shards(places: Vec<v1::ShardPlace>) -> Result<Vec<(StreamName, ShardId)>, WireError> {
    let place = |place: v1::ShardPlace| Ok((stream_name(&place.stream_name)?, shard_id(&place.shard_id)?));
    places.into_iter().map(place).collect()
}

impl Cluster {
    pub(crate) fn new(client: Client) -> Cluster {
        Cluster { client }
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) async fn describe_cluster(&self) -> Result<v1::DescribeClusterResponse, CallError> {
        let call = |line| async move { stub::cluster(line).describe_cluster(v1::DescribeClusterRequest {}).await };
        self.client.call(Idempotency::Idempotent, call).await
    }

    /// The account in the ARNs of this cluster, 12 digits. `None` from nodes of earlier versions.
    pub async fn kinesis_account(&self) -> Result<Option<String>, CallError> {
        Ok(self.arn_scope().await?.account)
    }

    /// Which ARNs belong to this cluster.
    pub async fn arn_scope(&self) -> Result<ArnScope, CallError> {
        let answer = self.describe_cluster().await?;
        let given = |text: String| (!text.is_empty()).then_some(text);
        Ok(ArnScope { account: given(answer.kinesis_account), separate_region: given(answer.separate_region) })
    }

    /// All nodes, and the leader of the controller.
    pub async fn describe(&self) -> Result<ClusterDescription, CallError> {
        Ok(Cluster::description(self.client.pool(), self.describe_cluster().await?))
    }

    pub(crate) fn description(pool: &Pool, answer: v1::DescribeClusterResponse) -> ClusterDescription {
        let is_member = |node: &&v1::Node| !node.is_excluded && node.state() != v1::NodeState::Removed;
        pool.learn(answer.nodes.iter().filter(is_member).map(|node| &node.public_address));
        let account = answer.account.unwrap_or_default();
        ClusterDescription {
            account: wire::account(&account),
            shards_max: account.shards_max,
            cluster_id: answer.cluster_id,
            nodes: answer.nodes.into_iter().map(Into::into).collect(),
            controller_leader: known_node(answer.controller_leader),
            revision: answer.revision,
            under_replicated_shards: answer.under_replicated_shards,
            last_loss_ms: answer.last_loss_ms,
            no_leader: answer.no_leader,
        }
    }

    /// What the nodes report although nothing fails, such as a client that keeps a shared pool full.
    pub async fn warnings(&self) -> Result<Vec<String>, CallError> {
        Ok(self.describe_cluster().await?.warnings)
    }

    /// Moves all leaders and replicas off a node. Call it again for the progress.
    pub async fn drain(&self, node: NodeId) -> Result<DrainProgress, CallError> {
        self.set_draining(node, false).await
    }

    /// Ends the draining of a node, so that it gets replicas and leaders again.
    pub async fn cancel_drain(&self, node: NodeId) -> Result<DrainProgress, CallError> {
        self.set_draining(node, true).await
    }

    async fn set_draining(&self, node: NodeId, cancel: bool) -> Result<DrainProgress, CallError> {
        let request = v1::DrainNodeRequest { node_id: node.0, cancel };
        let call = |line| async move { stub::cluster(line).drain_node(request).await };
        let answer = self.client.call(Idempotency::Idempotent, call).await?;
        Ok(DrainProgress { replicas_left: answer.replicas_left, leaders_left: answer.leaders_left })
    }

    /// Removes a lost node from the cluster. Its id cannot be used again.
    pub async fn remove(&self, node: NodeId) -> Result<(), CallError> {
        let request = v1::RemoveNodeRequest { node_id: node.0 };
        let call = |line| async move { stub::cluster(line).remove_node(request).await };
        self.client.call(Idempotency::IdempotentAndSlow, call).await.map(drop)
    }

    /// Says what a [recovery](Self::recover) would give up. Refused if the controller and all shards can elect a leader.
    pub async fn plan_recovery(&self) -> Result<Recovery, CallError> {
        self.plan_recovery_without(&[]).await
    }

    /// As [`plan_recovery`](Self::plan_recovery), and gives up nodes although they answer.
    pub async fn plan_recovery_without(&self, left_out: &[NodeId]) -> Result<Recovery, CallError> {
        let plan = self.recover_with(None, left_out).await?;
        // A node of an earlier version does not know that nodes can be left out.
        match plan.survivors.iter().find(|survivor| left_out.contains(survivor)) {
            Some(kept) => {
                Err(CallError::BadAnswer(format!("node {kept} cannot be excluded: not all nodes are upgraded")))
            }
            None => Ok(plan),
        }
    }

    /// Continues the cluster as `plan` says, and is refused if the plan has changed. Unless the controller survives, the survivors start again for it.
    pub async fn recover(&self, plan: &Recovery) -> Result<Recovery, CallError> {
        self.recover_with(Some(plan), &plan.left_out).await
    }

    async fn recover_with(&self, plan: Option<&Recovery>, left_out: &[NodeId]) -> Result<Recovery, CallError> {
        let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
        let survivors = plan.map_or(&[][..], |plan| &plan.survivors);
        let confirmed = plan.map(|plan| v1::RecoverySummary {
            lost_nodes: ids(&plan.lost_nodes),
            controller_survives: plan.controller_survives,
            lost_shards: plan.lost_shards.len() as u64,
            uncertain_shards: plan.uncertain_shards.len() as u64,
            set_aside: plan.set_aside.len() as u64,
        });
        let request = v1::RecoverClusterRequest { survivors: ids(survivors), left_out: ids(left_out), confirmed };
        let call = |line| {
            let request = request.clone();
            async move { stub::cluster(line).recover_cluster(request).await }
        };
        let idempotency =
            if survivors.is_empty() { Idempotency::IdempotentAndSlow } else { Idempotency::NotIdempotent };
        let answer = self.client.call(idempotency, call).await?;
        let nodes = |ids: Vec<u64>| ids.into_iter().map(NodeId).collect();
        Ok(Recovery {
            survivors: nodes(answer.survivors),
            left_out: left_out.to_vec(),
            lost_nodes: nodes(answer.lost_nodes),
            founder: NodeId(answer.founder),
            revision: answer.revision,
            lost_shards: shards(answer.lost_shards)?,
            uncertain_shards: shards(answer.uncertain_shards)?,
            disks: answer.disks.into_iter().map(Into::into).collect(),
            doubts: answer.doubts,
            controller_survives: answer.controller_survives,
            complete_shards: shards(answer.complete_shards)?,
            set_aside: answer.set_aside.into_iter().map(Into::into).collect(),
        })
    }

    /// Deletes the replicas that recoveries have set aside, with their records, and returns them.
    pub async fn discard_set_aside(&self) -> Result<Vec<SetAsideReplica>, CallError> {
        let call = |line| async move {
            let line = version::checked(line, Some((FeatureLevel::RECOVERY, "replicas that are set aside"))).await?;
            stub::cluster(line).discard_set_aside(v1::DiscardSetAsideRequest {}).await
        };
        let answer = self.client.call(Idempotency::IdempotentAndSlow, call).await?;
        Ok(answer.discarded.into_iter().map(Into::into).collect())
    }

    /// Confirms that a cluster which has started at other addresses is no copy, so that its deliveries and triggers go on.
    /// Returns whether they were held.
    pub async fn confirm_move(&self) -> Result<bool, CallError> {
        let call = |line| async move { stub::cluster(line).confirm_move(v1::ConfirmMoveRequest {}).await };
        Ok(self.client.call(Idempotency::IdempotentAndSlow, call).await?.jobs_were_held)
    }

    /// Confirms that the disks of all nodes were rolled back to a snapshot. The cluster then closes every open shard and
    /// gives it a child, so that no sequence number of a lost record is used again. It completes that work by itself;
    /// [`rollback_progress`](Self::rollback_progress) reports how far it is. Each call replaces all open shards again.
    ///
    /// `offset_gap` is the number of offsets that each partition of a topic leaves unused. With `None`, offsets jump to a
    /// value that was never used.
    pub async fn confirm_rollback(&self, offset_gap: Option<u64>) -> Result<(), CallError> {
        let request = v1::ConfirmRollbackRequest { request_id: self.client.random().seed().max(1), offset_gap };
        let call = |line| async move {
            let line = version::checked(line, Some((FeatureLevel::OWNERSHIP, "rollback confirmations"))).await?;
            stub::cluster(line).confirm_rollback(request).await
        };
        self.client.call(Idempotency::IdempotentAndSlow, call).await.map(drop)
    }

    /// The shards that still have to be replaced after [`confirm_rollback`](Self::confirm_rollback) or
    /// [`recover`](Self::recover).
    pub async fn rollback_progress(&self) -> Result<RollbackProgress, CallError> {
        let call = |line| async move { stub::cluster(line).describe_rollback(v1::DescribeRollbackRequest {}).await };
        let answer = self.client.call(Idempotency::Idempotent, call).await?;
        Ok(RollbackProgress { shards_left: answer.shards_left, waiting: shards(answer.waiting)? })
    }

    /// Changes settings of the account. Settings that the patch does not name stay as they are.
    pub async fn update_account(&self, patch: &AccountPatch) -> Result<AccountSettings, CallError> {
        let request = wire::to_account_patch(patch);
        let call = |line| async move { stub::cluster(line).update_account(request).await };
        let answer = self.client.call(Idempotency::Idempotent, call).await?;
        let account = answer
            .account
            .ok_or_else(|| CallError::BadAnswer("the account is missing from the response".to_owned()))?;
        Ok(wire::account(&account))
    }

    /// A revision of the catalog that contains every change committed before this call. It takes one round of the
    /// controller's group, because a leader may have been deposed without knowing it. Nothing is written.
    pub async fn confirmed_revision(&self) -> Result<u64, CallError> {
        let request = wire::to_account_patch(&AccountPatch::default());
        let call = |line| async move { stub::cluster(line).update_account(request).await };
        match self.client.call(Idempotency::Idempotent, call).await?.revision {
            // A node of an earlier version sends 0. A catalog with nodes has a higher revision.
            0 => Err(CallError::BadAnswer("the node did not report its catalog revision".to_owned())),
            revision => Ok(revision),
        }
    }

    /// Asks the leader of a shard to hand over to another replica.
    pub async fn transfer_leader(&self, stream: &StreamName, shard: ShardId, to: NodeId) -> Result<(), CallError> {
        let request = v1::TransferLeaderRequest {
            stream_name: stream.to_string(),
            shard_id: shard.to_string(),
            to_node_id: to.0,
        };
        let call = |line| {
            let request = request.clone();
            async move { stub::cluster(line).transfer_leader(request).await }
        };
        self.client.call(Idempotency::IdempotentAndSlow, call).await.map(drop)
    }
}
