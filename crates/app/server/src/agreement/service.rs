//! The AgreementService.
//!
//! Holds: a response is bounded in size and time, however many replicas the node has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesOrdered;
use thalweg_access::ADMINISTER;
use thalweg_catalog::FeatureLevel;
use thalweg_proto::convert::{from_shard_ref, stream_name, to_shard_ref};
use thalweg_proto::errors::{META_LEADER_ADDRESS, Reason, WireError, not_upgraded};
use thalweg_proto::permit::{CallerPermit, Shown};
use thalweg_proto::v1::agreement_service_server::AgreementService;
use thalweg_proto::v1::{
    AcknowledgeGapRequest, AcknowledgeGapResponse, CompareReplicasRequest, CompareReplicasResponse,
    ListFindingsRequest, ListFindingsResponse, ReconcileReplicasRequest, ReconcileReplicasResponse, ReplicaComparison,
    ShardComparison,
};
use thalweg_shard::Replica;
use thalweg_shard::agreement::AgreementError;
use thalweg_types::{NodeId, ShardId, StreamId};
use tokio::time::{Instant, timeout};
use tonic::{Request, Response, Status};

use super::{Agreement, COMPARISONS_MAX, shard_key, stream_id, to_disagreement};

const FINDINGS_PER_PAGE: usize = 200;
const SHARDS_PER_PAGE: usize = 1_000;
/// For how long a page starts further comparisons, and how long each may take.
const PAGE_TIME: Duration = Duration::from_secs(2);
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(15);

type Answer<T> = Result<Response<T>, Status>;

impl Agreement {
    fn is_upgraded(&self) -> bool {
        self.lookup.catalog.borrow().feature_level() >= FeatureLevel::AGREEMENT
    }

    /// The replicas that a request asks for and that its caller may list, in the order of the pages.
    fn selected(&self, request: &CompareReplicasRequest, permit: &CallerPermit) -> Vec<Arc<Replica>> {
        let catalog = self.lookup.catalog.borrow().clone();
        let named = BTreeSet::from_iter(request.shards.iter().copied().map(from_shard_ref));
        let mut replicas = BTreeMap::from_iter(self.host.replicas().into_iter().map(|it| (shard_key(&it), it)));
        replicas.retain(|key, _| {
            Some(*key) > request.after.map(from_shard_ref)
                && (named.is_empty() || named.contains(key))
                && catalog.stream_by_id(key.0).is_some_and(|stream| stream.serves())
                && permit.covers(Shown::Stream(key.0))
        });
        replicas.into_values().collect()
    }

    async fn compare_if_led(&self, replica: Arc<Replica>) -> ShardComparison {
        let spec = replica.spec();
        ShardComparison {
            shard: Some(to_shard_ref(spec.stream_id, spec.shard)),
            stream_name: spec.stream.to_string(),
            comparison: if replica.is_leading() { self.compare(&replica).await } else { None },
        }
    }

    /// `None` if the replica does not lead. A known disagreement is returned even if the comparison fails.
    async fn compare(&self, replica: &Replica) -> Option<ReplicaComparison> {
        let comparing = async {
            let _permit = self.comparisons.acquire().await;
            replica.compare().await
        };
        let late = || Err(AgreementError::Failed(format!("its leader did not finish within {COMPARISON_TIMEOUT:?}")));
        let (unanswered, error) = match timeout(COMPARISON_TIMEOUT, comparing).await.unwrap_or_else(|_| late()) {
            Ok(compared) => (compared.unanswered, String::new()),
            Err(AgreementError::NotLeader) => return None,
            Err(error) => (BTreeSet::new(), error.to_string()),
        };
        Some(ReplicaComparison {
            disagreement: replica.findings().dispute.map(to_disagreement),
            uncompared_node_ids: unanswered.iter().map(|node| node.0).collect(),
            error,
        })
    }

    /// The replica of a shard, if it leads. Otherwise the error directs the caller to the leader.
    async fn leader(&self, stream: &str, shard: ShardId) -> Result<Arc<Replica>, WireError> {
        let stream = self.lookup.stream(&stream_name(stream)?).await?;
        let unknown = || WireError::new(Reason::ShardNotFound, format!("stream `{}` has no {shard}", stream.name));
        let group = stream.shards.get(shard).ok_or_else(|| self.lookup.missing(unknown()))?.group;
        self.host.replica(stream.id, shard).filter(|replica| replica.is_leading()).ok_or_else(|| {
            let error = refusal(AgreementError::NotLeader);
            let image = self.image.borrow();
            let leader = image.leader(group).filter(|leader| *leader != self.host.node_id());
            match leader.and_then(|leader| image.public_address(leader)) {
                Some(address) => error.with(META_LEADER_ADDRESS, address),
                None => error,
            }
        })
    }
}

fn refusal(error: AgreementError) -> WireError {
    match error {
        AgreementError::NotUpgraded => not_upgraded(Reason::InUse, "comparisons and repairs of replicas"),
        AgreementError::NotLeader => WireError::new(Reason::NotLeader, error.to_string()),
        AgreementError::Failed(cause) => WireError::new(Reason::InUse, cause),
    }
}

#[tonic::async_trait]
impl AgreementService for Agreement {
    async fn list_findings(&self, request: Request<ListFindingsRequest>) -> Answer<ListFindingsResponse> {
        let permit = CallerPermit::of(&request);
        let request = request.into_inner();
        let only = match request.stream_name.as_str() {
            "" => None,
            name => Some(self.lookup.stream(&stream_name(name)?).await?.id),
        };
        let is_shown = |stream: StreamId| only.map_or_else(|| permit.covers(Shown::Stream(stream)), |id| id == stream);
        let mut replicas = self.findings(&mut thalweg_shard::Scan::default());
        replicas
            .retain(|it| it.shard.map(from_shard_ref) > request.after.map(from_shard_ref) && is_shown(stream_id(it)));
        let has_more = replicas.len() > FINDINGS_PER_PAGE;
        replicas.truncate(FINDINGS_PER_PAGE);
        if permit.covers(Shown::Action(ADMINISTER, None)) {
            replicas.iter_mut().for_each(|replica| self.add_applications(replica));
        } else {
            replicas.iter_mut().filter_map(|replica| replica.gap.as_mut()).for_each(|gap| gap.readers.clear());
        }
        let next_after = replicas.last().filter(|_| has_more).and_then(|last| last.shard);
        Ok(Response::new(ListFindingsResponse { replicas, next_after, awaits_upgrade: !self.is_upgraded() }))
    }

    async fn compare_replicas(&self, request: Request<CompareReplicasRequest>) -> Answer<CompareReplicasResponse> {
        if !self.is_upgraded() {
            return Ok(Response::new(CompareReplicasResponse { awaits_upgrade: true, ..Default::default() }));
        }
        let permit = CallerPermit::of(&request);
        let request = request.into_inner();
        let is_first_of_all = request.after.is_none() && request.shards.is_empty();
        let catalog = if is_first_of_all { self.catalog.compare().await } else { None };
        let replicas = self.selected(&request, &permit);
        let selected_count = replicas.len();
        let comparisons = Vec::from_iter(replicas.into_iter().take(SHARDS_PER_PAGE).map(|it| self.compare_if_led(it)));
        let shards = run_for(PAGE_TIME, comparisons).await;
        let next_after = shards.last().filter(|_| shards.len() < selected_count).and_then(|last| last.shard);
        Ok(Response::new(CompareReplicasResponse { shards, next_after, catalog, awaits_upgrade: false }))
    }

    async fn reconcile_replicas(
        &self,
        request: Request<ReconcileReplicasRequest>,
    ) -> Answer<ReconcileReplicasResponse> {
        let ReconcileReplicasRequest { stream_name, shard, trusted_node_id } = request.into_inner();
        let replica = self.leader(&stream_name, ShardId(shard)).await?;
        replica.reconcile(NodeId(trusted_node_id)).await.map_err(refusal)?;
        let deposed = || ReplicaComparison { error: "its leader has changed".to_owned(), ..Default::default() };
        let comparison = Some(self.compare(&replica).await.unwrap_or_else(deposed));
        Ok(Response::new(ReconcileReplicasResponse { comparison }))
    }

    async fn acknowledge_gap(&self, request: Request<AcknowledgeGapRequest>) -> Answer<AcknowledgeGapResponse> {
        let AcknowledgeGapRequest { stream_name, shard } = request.into_inner();
        self.leader(&stream_name, ShardId(shard)).await?.acknowledge_gap().await.map_err(refusal)?;
        Ok(Response::new(AcknowledgeGapResponse {}))
    }
}

/// The results of the first comparisons, in order. After `time`, no further one starts.
async fn run_for<T>(time: Duration, comparisons: Vec<impl Future<Output = T>>) -> Vec<T> {
    let end = Instant::now() + time;
    let mut waiting = comparisons.into_iter();
    let mut running = FuturesOrdered::from_iter(waiting.by_ref().take(COMPARISONS_MAX));
    let mut results = Vec::new();
    while let Some(result) = running.next().await {
        results.push(result);
        if Instant::now() < end {
            running.extend(waiting.next());
        }
    }
    results
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_page_of_slow_comparisons_ends_in_time_and_skips_no_shard() {
        let slow = (0..SHARDS_PER_PAGE).map(|number| async move {
            tokio::time::sleep(COMPARISON_TIMEOUT).await;
            number
        });
        let began = Instant::now();
        assert_eq!(run_for(PAGE_TIME, slow.collect()).await, Vec::from_iter(0..COMPARISONS_MAX));
        assert!(began.elapsed() <= PAGE_TIME + COMPARISON_TIMEOUT);
        let quick = (0..SHARDS_PER_PAGE).map(std::future::ready);
        assert_eq!(run_for(PAGE_TIME, quick.collect()).await, Vec::from_iter(0..SHARDS_PER_PAGE));
    }
}
