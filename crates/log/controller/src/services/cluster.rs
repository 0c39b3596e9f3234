//! ClusterService: the nodes, and the image from which clients route.
//!
//! Access keys are in [`super::account`], events in [`super::events`].

use std::sync::Arc;

use thalweg_catalog::{
    CatalogOperation, FORMER_SECRET_LIFE_MS, FeatureLevel, NodeState, OwnershipChange, Refusal, Secret,
};
use thalweg_proto::convert::{shard_id, stream_name};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::permit::{CallerPermit, Shown};
use thalweg_proto::v1::cluster_service_server::{ClusterService, ClusterServiceServer};
use thalweg_proto::v1::*;
use thalweg_proto::wire;
use thalweg_raft::Fitness;
use thalweg_types::{NodeId, StreamId};
use tokio::sync::watch;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::account::about_key;
use super::forward::{Forwarder, Mutator, execute, must_be_member};
use super::routing::Watchers;
use super::{present, recover, refusals, routing, wait};
use crate::node::Node;
use crate::{ClusterImage, Leaderless, Presence};

/// A new cluster starts at the first feature level, and raises it within this time.
const FORMING_MS: u64 = 60_000;
/// The most actions, and the longest one, that a caller can ask about.
const ACTIONS_MAX: usize = 8;
const ACTION_BYTES_MAX: usize = 64;

/// The public cluster API of one node.
#[derive(Clone)]
pub struct ClusterApi {
    pub(super) mutator: Mutator,
    watchers: Arc<Watchers>,
    /// Why the controller has no leader; `None` while it has one.
    leaderless: watch::Sender<Option<Arc<Leaderless>>>,
}

pub(crate) fn service(
    forwarder: Arc<Forwarder>,
    watchers: Arc<Watchers>,
    leaderless: watch::Sender<Option<Arc<Leaderless>>>,
) -> ClusterServiceServer<ClusterApi> {
    ClusterServiceServer::new(ClusterApi { mutator: Mutator::new(forwarder), watchers, leaderless })
}

impl ClusterApi {
    /// The same service, with the time limit that the client of this request has set.
    fn with_timeout_of<T>(&self, request: &Request<T>) -> ClusterApi {
        ClusterApi { mutator: self.mutator.with_timeout_of(request), ..self.clone() }
    }

    pub(super) fn node(&self) -> &Node {
        &self.mutator.node
    }

    /// Removes a node. If it is out of contact, its replicas are rebuilt elsewhere first.
    async fn remove(&self, node: NodeId) -> Result<(), WireError> {
        let deadline = self.mutator.deadline();
        loop {
            let answer = execute(&self.mutator.forwarder, &CatalogOperation::RemoveNode { node }, deadline).await?;
            wait::seen(&self.mutator.node.image, deadline, answer.revision).await?;
            let rebuilt_soon = matches!(answer.outcome, Err(Refusal::NodeInUse { .. })) && self.is_dead(node);
            if !rebuilt_soon {
                return refusals::applied(answer.outcome).map(drop);
            }
            let newer = |image: &ClusterImage| (image.catalog.revision() > answer.revision).then_some(());
            let late = |image: &ClusterImage| {
                if let Some(why) = image.lost_majorities(&self.node().reached()).remove(&node) {
                    return format!("node {node} is marked dead, but cannot be removed: {why}");
                }
                let (replicas, _) = present::load(image, node);
                if replicas == 0 {
                    return format!(
                        "node {node} is marked dead, but still votes in the controller, which keeps three voters: add a \
                         node, or start the nodes that are out of contact, and repeat the removal"
                    );
                }
                format!(
                    "node {node} is marked dead; repeat the removal when its {replicas} replicas have been rebuilt on \
                     other nodes"
                )
            };
            wait::until(&self.mutator.node.image, deadline, newer, late).await?;
        }
    }

    fn is_dead(&self, node: NodeId) -> bool {
        let image = self.mutator.node.image.borrow();
        image.catalog.node(node).is_some_and(|node| matches!(node.state, NodeState::Dead { .. }))
    }
}

fn upgrade_warning(level: FeatureLevel, cluster_age_ms: u64) -> Option<String> {
    (level < FeatureLevel::CURRENT && cluster_age_ms > FORMING_MS).then(|| {
        format!(
            "an upgrade is not final: the cluster stays at feature level {} until all nodes have run a version with \
             level {} for `rollback_window`; the metric `thalweg_build_info` shows each node's version",
            level.0,
            FeatureLevel::CURRENT.0
        )
    })
}

#[tonic::async_trait]
impl ClusterService for ClusterApi {
    type WatchRoutingStream = ReceiverStream<Result<WatchRoutingResponse, Status>>;

    async fn describe_cluster(
        &self,
        request: Request<DescribeClusterRequest>,
    ) -> Result<Response<DescribeClusterResponse>, Status> {
        let (image, reached) = (self.mutator.node.image.borrow().clone(), self.mutator.node.reached());
        let leaderless = self.leaderless.borrow().clone();
        let image = match &leaderless {
            Some(leaderless) => Arc::new(leaderless.image(&image)),
            None => must_be_member(&self.mutator.forwarder.membership).map(|()| image)?,
        };
        let presence = Presence::new(&image, &reached);
        let present_replicas = presence.by_node();
        let dependents = presence.dependents();
        let permit = CallerPermit::of(&request);
        let reported = crate::problems::present(&image.problems, &permit);
        let warnings = reported.iter().filter(|problem| problem.is_warning);
        let warnings = warnings.map(|warning| match warning.topic() {
            // The controller's leader reports these for the whole cluster.
            crate::Topic::Placement => warning.text.clone(),
            _ => format!("node {}: {}", warning.node_id, warning.text),
        });
        let age_ms = image.catalog.cluster().map_or(0, |it| self.mutator.node.now().0.saturating_sub(it.formed_at.0));
        let warnings = warnings.chain(upgrade_warning(image.catalog.feature_level(), age_ms));
        let warnings = warnings.chain(recover::paused_expiry_warning(&image.catalog, self.node().now()));
        let mut warnings = Vec::from_iter(warnings.chain(recover::set_aside_warning(&image.catalog)));
        let mut absences = image.lost_majorities(&reached);
        for (id, notice) in image.catalog.nodes().filter_map(|it| Some((it.id, recover::exclusion_notice(it)?))) {
            match present::load(&image, id) {
                (0, _) => warnings.push(format!("node {id}: {notice}")),
                _ => drop(absences.entry(id).or_insert(notice)),
            }
        }
        let node = |known: &thalweg_catalog::Node| {
            let (replica_count, leader_count) = present::load(&image, known.id);
            let present_replica_count = Some(present_replicas.get(&known.id).copied().unwrap_or(0));
            let shown = present::node(&image, known);
            let failing = reported.iter().filter(|problem| problem.node_id == known.id.0 && !problem.is_warning);
            let problems = failing.map(|problem| &problem.text).chain(absences.get(&known.id)).cloned().collect();
            // Without a leader the image keeps its last connections, until this node has asked the others itself.
            let connected = if leaderless.is_some() { shown.connected } else { presence.is_alive(known.id) };
            let dependent_shards = dependents.get(&known.id).map_or(0, |dependents| dependents.shards);
            thalweg_proto::v1::Node {
                connected,
                replica_count,
                leader_count,
                present_replica_count,
                problems,
                dependent_shards,
                ..shown
            }
        };
        Ok(Response::new(DescribeClusterResponse {
            cluster_id: image.catalog.cluster().map_or_else(String::new, |cluster| cluster.id.clone()),
            nodes: image.catalog.nodes().map(node).collect(),
            controller_leader: image.controller_leader.map_or(0, |leader| leader.0),
            revision: image.catalog.revision(),
            last_loss_ms: image.catalog.cluster().map_or(0, |cluster| cluster.last_loss_ms),
            account: Some(wire::to_account(&image.catalog)),
            under_replicated_shards: Some(presence.under_replicated()),
            kinesis_account: self.mutator.node.options.kinesis_account.clone(),
            separate_region: self.mutator.node.options.separate_region.clone(),
            no_leader: leaderless.map(|leaderless| leaderless.diagnosis.texts.clone()).unwrap_or_default(),
            node_feature_level: FeatureLevel::CURRENT.0,
            warnings,
            problems: reported,
            node_id: self.mutator.node.id().0,
        }))
    }

    async fn watch_routing(
        &self,
        request: Request<WatchRoutingRequest>,
    ) -> Result<Response<Self::WatchRoutingStream>, Status> {
        must_be_member(&self.mutator.forwarder.membership)?;
        let name = stream_name(&request.get_ref().stream_name)?;
        if self.mutator.node.image.borrow().catalog.stream(&name).is_none() {
            return Err(routing::not_found(&name).into());
        }
        let accepts_partial = request.get_ref().accepts_partial;
        let responses = routing::watch(self.mutator.node.clone(), self.watchers.clone(), name, accepts_partial);
        Ok(Response::new(ReceiverStream::new(responses)))
    }

    async fn drain_node(&self, request: Request<DrainNodeRequest>) -> Result<Response<DrainNodeResponse>, Status> {
        let this = self.with_timeout_of(&request);
        let DrainNodeRequest { node_id, cancel } = request.into_inner();
        let node = NodeId(node_id);
        this.mutator.mutate(CatalogOperation::DrainNode { node, cancel }, this.mutator.deadline()).await?;
        let (replicas_left, leaders_left) = present::load(&self.mutator.node.image.borrow(), node);
        Ok(Response::new(DrainNodeResponse { replicas_left, leaders_left }))
    }

    async fn describe_balancing(
        &self,
        _: Request<DescribeBalancingRequest>,
    ) -> Result<Response<DescribeBalancingResponse>, Status> {
        Ok(Response::new(self.balancing().await?))
    }

    async fn update_balancing(
        &self,
        request: Request<UpdateBalancingRequest>,
    ) -> Result<Response<UpdateBalancingResponse>, Status> {
        self.with_timeout_of(&request).change_balancing(request.into_inner()).await?;
        Ok(Response::new(UpdateBalancingResponse {}))
    }

    async fn remove_node(&self, request: Request<RemoveNodeRequest>) -> Result<Response<RemoveNodeResponse>, Status> {
        self.with_timeout_of(&request).remove(NodeId(request.get_ref().node_id)).await?;
        Ok(Response::new(RemoveNodeResponse {}))
    }

    async fn recover_cluster(
        &self,
        request: Request<RecoverClusterRequest>,
    ) -> Result<Response<RecoverClusterResponse>, Status> {
        let mutator = self.mutator.with_timeout_of(&request);
        Ok(Response::new(recover::recover(&mutator, request.into_inner()).await?))
    }

    async fn discard_set_aside(
        &self,
        request: Request<DiscardSetAsideRequest>,
    ) -> Result<Response<DiscardSetAsideResponse>, Status> {
        Ok(Response::new(recover::discard_set_aside(&self.mutator.with_timeout_of(&request)).await?))
    }

    async fn confirm_move(
        &self,
        request: Request<ConfirmMoveRequest>,
    ) -> Result<Response<ConfirmMoveResponse>, Status> {
        must_be_member(&self.mutator.forwarder.membership)?;
        let mutator = self.mutator.with_timeout_of(&request);
        let deadline = mutator.deadline();
        let had_moved = self.node().terms.confirm_move(deadline).await?;
        let is_disputed = self.node().image.borrow().catalog.ownership().holds_jobs();
        if is_disputed {
            mutator
                .mutate(CatalogOperation::ChangeOwnership { change: OwnershipChange::ReleaseJobs }, deadline)
                .await?;
        }
        Ok(Response::new(ConfirmMoveResponse { jobs_were_held: had_moved || is_disputed }))
    }

    async fn confirm_rollback(
        &self,
        request: Request<ConfirmRollbackRequest>,
    ) -> Result<Response<ConfirmRollbackResponse>, Status> {
        Ok(Response::new(self.with_timeout_of(&request).begin_rollback(request.into_inner()).await?))
    }

    async fn describe_rollback(
        &self,
        request: Request<DescribeRollbackRequest>,
    ) -> Result<Response<DescribeRollbackResponse>, Status> {
        Ok(Response::new(self.with_timeout_of(&request).rollback_progress().await?))
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        let this = self.with_timeout_of(&request);
        let request = request.into_inner();
        let (stream, shard) = (stream_name(&request.stream_name)?, shard_id(&request.shard_id)?);
        let (to, deadline) = (NodeId(request.to_node_id), this.mutator.deadline());
        this.mutator.mutate(CatalogOperation::TransferLeader { stream: stream.clone(), shard, to }, deadline).await?;
        let leads = |image: &ClusterImage| {
            let group = image.catalog.shard(&stream, shard)?.group;
            (image.leader(group) == Some(to)).then_some(())
        };
        let late = |image: &ClusterImage| {
            let groups = &self.mutator.node.groups;
            let why = match image.catalog.shard(&stream, shard).map(|shard| groups.fitness(to, shard.group)) {
                None | Some(Fitness::Fit) => "the transfer is still in progress".to_owned(),
                Some(unfit) => format!("it {unfit}, and will take over when it is fit to lead"),
            };
            format!("node {to} does not lead {shard} of `{stream}` yet; {why}")
        };
        wait::until(&self.mutator.node.image, deadline, leads, late).await?;
        Ok(Response::new(TransferLeaderResponse {}))
    }

    async fn create_access_key(
        &self,
        request: Request<CreateAccessKeyRequest>,
    ) -> Result<Response<CreateAccessKeyResponse>, Status> {
        let answer = self.with_timeout_of(&request).create_key(request.into_inner()).await?;
        Ok(about_key(answer.key.clone(), answer))
    }

    async fn list_access_keys(
        &self,
        _: Request<ListAccessKeysRequest>,
    ) -> Result<Response<ListAccessKeysResponse>, Status> {
        Ok(Response::new(self.list_keys()?))
    }

    async fn update_access_key(
        &self,
        request: Request<UpdateAccessKeyRequest>,
    ) -> Result<Response<UpdateAccessKeyResponse>, Status> {
        let answer = self.with_timeout_of(&request).update_key(request.into_inner()).await?;
        Ok(about_key(answer.key.clone(), answer))
    }

    async fn describe_caller(
        &self,
        request: Request<DescribeCallerRequest>,
    ) -> Result<Response<DescribeCallerResponse>, Status> {
        let DescribeCallerRequest { actions, stream_id } = request.get_ref();
        if actions.len() > ACTIONS_MAX || actions.iter().any(|action| action.len() > ACTION_BYTES_MAX) {
            let text = format!("ask about at most {ACTIONS_MAX} actions of at most {ACTION_BYTES_MAX} bytes each");
            return Err(WireError::new(Reason::InvalidArgument, text).into());
        }
        let permit = CallerPermit::of(&request);
        let would_deny = actions.iter().any(|action| !permit.covers(Shown::Action(action, stream_id.map(StreamId))));
        Ok(Response::new(self.caller_key(would_deny)?))
    }

    async fn delete_access_key(
        &self,
        request: Request<DeleteAccessKeyRequest>,
    ) -> Result<Response<DeleteAccessKeyResponse>, Status> {
        let this = self.with_timeout_of(&request);
        let id = request.into_inner().id;
        let key = this.describe_key(&id).ok();
        let operation = CatalogOperation::DeleteAccessKey { id: id.clone() };
        this.mutator.mutate(operation, this.mutator.deadline()).await?;
        Ok(about_key(key, DeleteAccessKeyResponse { jobs: this.jobs_of_key(&id) }))
    }

    async fn replace_secret(
        &self,
        request: Request<ReplaceSecretRequest>,
    ) -> Result<Response<ReplaceSecretResponse>, Status> {
        let this = self.with_timeout_of(&request);
        // The secret is drawn once, so that the request to the controller can be repeated.
        let secret = Secret::new(this.node().random.secret());
        this.mutator.mutate(CatalogOperation::ReplaceSecret { secret }, this.mutator.deadline()).await?;
        Ok(Response::new(ReplaceSecretResponse { former_valid_ms: FORMER_SECRET_LIFE_MS }))
    }

    async fn list_events(&self, request: Request<ListEventsRequest>) -> Result<Response<ListEventsResponse>, Status> {
        Ok(Response::new(self.events(request.into_inner()).await?))
    }

    async fn update_account(
        &self,
        request: Request<UpdateAccountRequest>,
    ) -> Result<Response<UpdateAccountResponse>, Status> {
        let operation = CatalogOperation::UpdateAccount { patch: wire::account_patch(request.get_ref()) };
        let this = self.with_timeout_of(&request);
        this.mutator.mutate(operation, this.mutator.deadline()).await?;
        let catalog = self.node().image.borrow().catalog.clone();
        let (account, revision) = (wire::to_account(&catalog), catalog.revision());
        Ok(Response::new(UpdateAccountResponse { account: Some(account), revision }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unfinished_upgrade_is_reported_but_a_new_cluster_is_not() {
        assert!(upgrade_warning(FeatureLevel::OWNERSHIP, 2 * FORMING_MS).unwrap().contains("feature level 5"));
        assert_eq!(upgrade_warning(FeatureLevel::CURRENT, 2 * FORMING_MS), None);
        assert_eq!(upgrade_warning(FeatureLevel::FIRST, 500), None);
    }
}
