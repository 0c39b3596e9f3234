//! ControllerPeerService: the requests of other nodes.

use std::sync::Arc;

use thalweg_catalog::CatalogOperation;
use thalweg_proto::origin::{self, Origin};
use thalweg_proto::peer::controller_peer_service_server::{ControllerPeerService, ControllerPeerServiceServer};
use thalweg_proto::peer::{
    AdoptRequest, AdoptResponse, CatalogUpdate, ExecuteRequest, ExecuteResponse, FormRequest, FormResponse,
    IdentifyRequest, IdentifyResponse, IntroduceRequest, IntroduceResponse, JoinRequest, JoinResponse,
    ReadBalancingRequest, ReadBalancingResponse, ReadEventsRequest, ReadEventsResponse, RefoundRequest,
    RefoundResponse, Report, SurveyRequest, SurveyResponse, execute_response,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use tracing::{Instrument, Span};

use super::attach::{self, Encoded};
use super::forward::Forwarder;
use super::{balancing, events};
use crate::dialer::MESSAGE_BYTES_MAX;
use crate::leader::propose::{Unanswered, execute};
use crate::membership::introduction::Introducing;
use crate::membership::{bootstrap, introduction, join, newcomers, recovery};
use crate::node::Node;

/// The service of one node on its peer port.
pub struct PeerService {
    node: Arc<Node>,
    forwarder: Arc<Forwarder>,
    introducing: Introducing,
    encoded: Arc<Encoded>,
}

pub(crate) fn service(forwarder: Arc<Forwarder>) -> ControllerPeerServiceServer<PeerService> {
    let service = PeerService {
        node: forwarder.node.clone(),
        forwarder,
        introducing: Introducing::default(),
        encoded: Arc::default(),
    };
    ControllerPeerServiceServer::new(service)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

#[tonic::async_trait]
impl ControllerPeerService for PeerService {
    type AttachStream = ReceiverStream<Result<CatalogUpdate, Status>>;

    async fn identify(&self, _: Request<IdentifyRequest>) -> Result<Response<IdentifyResponse>, Status> {
        let identity = self.node.keeper.get();
        let leader = self.node.replica.elected().or_else(|| self.node.image.borrow().controller_leader);
        let address = leader.and_then(|leader| self.node.peer_address(leader));
        Ok(Response::new(IdentifyResponse {
            node_id: identity.node.0,
            cluster_id: identity.cluster.map(|belonging| belonging.cluster_id).unwrap_or_default(),
            incarnation: identity.incarnation.0,
            controller_leader: leader.map_or(0, |leader| leader.0),
            controller_leader_address: address.unwrap_or_default(),
            peer_address: self.node.options.advertised.peer_address.clone(),
            is_seed: bootstrap::is_seed(&self.node),
            token: self.node.groups.run().nonce,
        }))
    }

    async fn form(&self, request: Request<FormRequest>) -> Result<Response<FormResponse>, Status> {
        Ok(Response::new(bootstrap::answer_form(&self.node, request.into_inner())))
    }

    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        join::answer(&self.forwarder.proposer, request.into_inner()).await.map(Response::new)
    }

    async fn introduce(&self, request: Request<IntroduceRequest>) -> Result<Response<IntroduceResponse>, Status> {
        Ok(Response::new(introduction::answer(&self.forwarder, &self.introducing, request.into_inner()).await))
    }

    async fn attach(&self, request: Request<Streaming<Report>>) -> Result<Response<Self::AttachStream>, Status> {
        self.node.groups.verify_caller(request.metadata()).await?;
        let updates =
            attach::begin(self.forwarder.proposer.clone(), self.encoded.clone(), request.into_inner()).await?;
        Ok(Response::new(ReceiverStream::new(updates)))
    }

    async fn execute(&self, request: Request<ExecuteRequest>) -> Result<Response<ExecuteResponse>, Status> {
        self.node.groups.verify_caller(request.metadata()).await?;
        let origin = Origin::read(request.metadata());
        let operation = CatalogOperation::decode(&request.into_inner().operation)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let span = origin.request_id.as_ref().map_or_else(Span::none, origin::span);
        let outcome = match origin.run(execute(&self.forwarder.proposer, &operation)).instrument(span).await {
            Ok(answer) => execute_response::Outcome::Result(answer.encode()),
            Err(Unanswered::NotLeader { leader }) => {
                let leader = leader.filter(|leader| *leader != self.node.id());
                let address = leader.and_then(|leader| self.node.peer_address(leader));
                execute_response::Outcome::Redirect(address.unwrap_or_default())
            }
            Err(error) => return Err(thalweg_proto::errors::WireError::from(error).into()),
        };
        Ok(Response::new(ExecuteResponse { outcome: Some(outcome) }))
    }

    async fn read_events(&self, request: Request<ReadEventsRequest>) -> Result<Response<ReadEventsResponse>, Status> {
        self.node.groups.verify_caller(request.metadata()).await?;
        Ok(Response::new(events::answer(&self.node, request.into_inner()).await?))
    }

    async fn read_balancing(
        &self,
        request: Request<ReadBalancingRequest>,
    ) -> Result<Response<ReadBalancingResponse>, Status> {
        self.node.groups.verify_caller(request.metadata()).await?;
        let description = balancing::describe_as_leader(&self.forwarder.proposer);
        let description = description.ok_or_else(|| attach::not_leader(&self.node))?;
        Ok(Response::new(ReadBalancingResponse { description: thalweg_proto::encode(&description).into() }))
    }

    // A recovery has to reach each disk, also if this node and the caller have refused each other as copies.
    async fn survey(&self, request: Request<SurveyRequest>) -> Result<Response<SurveyResponse>, Status> {
        Ok(Response::new(recovery::survey(&self.node, request.into_inner()).await))
    }

    async fn refound(&self, request: Request<RefoundRequest>) -> Result<Response<RefoundResponse>, Status> {
        Ok(Response::new(recovery::form_recovered_cluster(&self.node, request.into_inner()).await))
    }

    async fn adopt(&self, request: Request<AdoptRequest>) -> Result<Response<AdoptResponse>, Status> {
        let request = request.into_inner();
        let answer = recovery::answer(&self.node, &request);
        // This makes a request to the caller, which the response need not wait for.
        tokio::spawn(newcomers::meet(self.node.clone(), request));
        Ok(Response::new(answer))
    }
}
