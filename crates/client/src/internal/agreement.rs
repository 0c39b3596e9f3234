//! Whether replicas agree: what the nodes have found, comparing now, and the operator's two remedies.
//!
//! Holds: each node answers for its own replicas, in pages, and all nodes are asked until one deadline. A node or a shard
//! without an answer is named in the result, so that no caller takes silence for agreement.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use thalweg_proto::convert::{from_shard_ref, to_shard_ref};
use thalweg_proto::errors::{Reason, WireError, is_unknown_method};
use thalweg_proto::v1::{
    AcknowledgeGapRequest, CompareReplicasRequest, CompareReplicasResponse, ListFindingsRequest, ListFindingsResponse,
    ReconcileReplicasRequest, ReplicaFindings, ShardRef,
};
pub use thalweg_proto::v1::{Disagreement, HiddenRecords, RepairedGap, ReplicaComparison};
use thalweg_types::{NodeId, ShardId, StreamId, StreamName};
use tokio::time::Instant;
use tonic::Response;

use crate::transport::call::ask_line_at;
use crate::transport::erased::Rpc;
use crate::transport::retry::{CallChannel, Idempotency};
use crate::transport::{stub, version};
use crate::{CallError, Client, NodeDescription};

/// How long the nodes have to list their findings.
const FINDINGS_TIMEOUT: Duration = Duration::from_secs(5);
/// How long one page may take. A node that is silent for longer is not asked again.
const PAGE_TIMEOUT: Duration = Duration::from_secs(30);
/// How many shards are asked for a second time, because their leaders changed during the comparison.
const REPEATED_SHARDS_MAX: usize = 1_000;
/// The time for an election, before the second request.
const REPEAT_PAUSE: Duration = Duration::from_secs(1);

/// What is known about one shard, from all replicas that answered.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ShardFindings {
    /// The name of the stream.
    pub stream_name: String,
    /// Set while the replicas disagree.
    pub disagreement: Option<Disagreement>,
    /// What the repair has restored, also after the acknowledgement.
    pub gap: Option<RepairedGap>,
    /// Batches that the repair has yet to append at new positions.
    pub pending_copies: u64,
    /// The replicas that hide records until the repair has run.
    pub hidden: BTreeMap<NodeId, HiddenRecords>,
    /// Why the repair keeps failing.
    pub repair_error: Option<String>,
}

impl ShardFindings {
    /// Adds what one replica knows. A lagging replica has older findings, so the newest ones are kept.
    fn add(&mut self, node: NodeId, replica: ReplicaFindings) {
        let disagreements = self.disagreement.take().into_iter().chain(replica.disagreement);
        let gaps = self.gap.take().into_iter().chain(replica.gap);
        self.stream_name = replica.stream_name;
        self.disagreement = disagreements.max_by_key(|disagreement| disagreement.log_index);
        self.gap = gaps.max_by_key(|gap| (gap.repaired_ms, gap.is_acknowledged));
        self.pending_copies = self.pending_copies.max(replica.pending_copies);
        self.hidden.extend(replica.hidden.map(|hidden| (node, hidden)));
        if !replica.repair_error.is_empty() {
            self.repair_error = Some(replica.repair_error);
        }
    }
}

/// The nodes whose answers are missing or incomplete.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unanswered {
    /// Nodes of a version that does not compare replicas.
    pub outdated: Vec<NodeId>,
    /// Nodes that failed or did not finish in time, each with the error.
    pub failed: BTreeMap<NodeId, String>,
}

/// What the nodes have found so far.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Findings {
    /// Only the shards with findings.
    pub shards: BTreeMap<(StreamId, ShardId), ShardFindings>,
    /// Whether the cluster is below feature level 7, so that only a replica itself knows whether it hides records.
    pub awaits_upgrade: bool,
    /// The nodes that may know more.
    pub unanswered: Unanswered,
}

/// The comparison of one shard.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ComparedShard {
    /// The name of the stream.
    pub stream_name: String,
    /// `None` if no leader answered.
    pub comparison: Option<ReplicaComparison>,
}

/// The outcome of [`compare`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Compared {
    /// Every shard that a node has listed.
    pub shards: BTreeMap<(StreamId, ShardId), ComparedShard>,
    /// `None` if the controller's leader did not answer.
    pub catalog: Option<ReplicaComparison>,
    /// Whether a node compared nothing because the cluster is below feature level 7.
    pub awaits_upgrade: bool,
    /// The nodes that may have further shards.
    pub unanswered: Unanswered,
}

impl Compared {
    fn add(&mut self, page: CompareReplicasResponse) {
        self.awaits_upgrade |= page.awaits_upgrade;
        keep_decisive(&mut self.catalog, page.catalog);
        for shard in page.shards {
            let known = self.shards.entry(from_shard_ref(shard.shard.unwrap_or_default())).or_default();
            known.stream_name = shard.stream_name;
            keep_decisive(&mut known.comparison, shard.comparison);
        }
    }

    fn shards_without_leader(&self) -> Vec<ShardRef> {
        let leaderless = self.shards.iter().filter(|(_, shard)| shard.comparison.is_none());
        let shards = leaderless.map(|((stream, shard), _)| to_shard_ref(*stream, *shard));
        shards.take(REPEATED_SHARDS_MAX).collect()
    }
}

/// Around an election, two leaders may answer. A disagreement counts most, and then the more complete comparison.
fn keep_decisive(known: &mut Option<ReplicaComparison>, new: Option<ReplicaComparison>) {
    *known = known.take().into_iter().chain(new).min_by_key(|comparison| {
        (comparison.disagreement.is_none(), !comparison.error.is_empty(), comparison.uncompared_node_ids.len())
    });
}

/// The findings for the shards of one stream, or of all. It compares nothing. Fails only if no node describes the cluster,
/// or if a node refuses the caller and none answers.
pub async fn findings(client: &Client, stream: Option<&StreamName>) -> Result<Findings, CallError> {
    let nodes = client.cluster().describe().await?.nodes;
    let stream_name = stream.map(ToString::to_string).unwrap_or_default();
    let ask = |line, after| {
        let request = ListFindingsRequest { stream_name: stream_name.clone(), after };
        async move { stub::agreement(line).list_findings(request).await }
    };
    let deadline = Instant::now() + FINDINGS_TIMEOUT;
    let next = |page: &ListFindingsResponse| page.next_after;
    let (pages, unanswered) = ask_all(client, &nodes, deadline, ask, next).await?;
    let awaits_upgrade = !unanswered.outdated.is_empty() || pages.iter().any(|(_, page)| page.awaits_upgrade);
    let mut shards = BTreeMap::<_, ShardFindings>::new();
    for (node, page) in pages {
        for replica in page.replicas {
            shards.entry(from_shard_ref(replica.shard.unwrap_or_default())).or_default().add(node, replica);
        }
    }
    Ok(Findings { shards, awaits_upgrade, unanswered })
}

/// Compares the replicas of the catalog and of all shards that the caller may list, for at most `timeout`. Fails like
/// [`findings`].
pub async fn compare(client: &Client, timeout: Duration) -> Result<Compared, CallError> {
    let mut nodes = client.cluster().describe().await?.nodes;
    let deadline = Instant::now() + timeout;
    let (pages, unanswered) = compare_at(client, &nodes, deadline, &[]).await?;
    nodes.retain(|node| !unanswered.failed.contains_key(&node.id));
    let mut compared = Compared { unanswered, ..Compared::default() };
    pages.into_iter().for_each(|(_, page)| compared.add(page));
    let repeated = compared.shards_without_leader();
    if !repeated.is_empty() && Instant::now() + REPEAT_PAUSE < deadline {
        tokio::time::sleep(REPEAT_PAUSE).await;
        let (pages, _) = compare_at(client, &nodes, deadline, &repeated).await?;
        pages.into_iter().for_each(|(_, page)| compared.add(page));
    }
    Ok(compared)
}

async fn compare_at(
    client: &Client,
    nodes: &[NodeDescription],
    deadline: Instant,
    shards: &[ShardRef],
) -> Result<(Vec<(NodeId, CompareReplicasResponse)>, Unanswered), CallError> {
    let ask = |line, after| {
        let request = CompareReplicasRequest { after, shards: shards.to_vec() };
        async move { stub::agreement(line).compare_replicas(request).await }
    };
    ask_all(client, nodes, deadline, ask, |page: &CompareReplicasResponse| page.next_after).await
}

/// Why a node's pages end early.
enum Incomplete {
    Outdated,
    Disconnected,
    Failed(WireError),
}

/// Reads the pages of all nodes that may have replicas.
async fn ask_all<T: Send + 'static, Fut: Rpc<T>>(
    client: &Client,
    nodes: &[NodeDescription],
    deadline: Instant,
    ask: impl Fn(CallChannel, Option<ShardRef>) -> Fut + Sync,
    next: fn(&T) -> Option<ShardRef>,
) -> Result<(Vec<(NodeId, T)>, Unanswered), CallError> {
    let may_have_replicas = |node: &&NodeDescription| node.connected || node.replica_count > 0;
    let calls: Vec<_> =
        nodes.iter().filter(may_have_replicas).map(|node| ask_node(client, node, deadline, &ask, next)).collect();
    let mut all = Vec::new();
    let mut unanswered = Unanswered::default();
    let mut refusal = None;
    for (node, pages, incomplete) in join_all(calls).await {
        all.extend(pages.into_iter().map(|page| (node, page)));
        match incomplete {
            None => {}
            Some(Incomplete::Outdated) => unanswered.outdated.push(node),
            Some(Incomplete::Disconnected) => drop(unanswered.failed.insert(node, "it is out of contact".to_owned())),
            Some(Incomplete::Failed(error)) => {
                unanswered.failed.insert(node, error.to_string());
                if matches!(error.reason, Reason::PermissionDenied | Reason::Unauthenticated) {
                    refusal = Some(error);
                }
            }
        }
    }
    // During a rolling restart that changes the `auth` setting, only some nodes require an access key.
    match refusal {
        Some(error) if all.is_empty() && unanswered.outdated.is_empty() => Err(CallError::Refused(error)),
        _ => Ok((all, unanswered)),
    }
}

async fn ask_node<T: Send + 'static, Fut: Rpc<T>>(
    client: &Client,
    node: &NodeDescription,
    deadline: Instant,
    ask: &(impl Fn(CallChannel, Option<ShardRef>) -> Fut + Sync),
    next: fn(&T) -> Option<ShardRef>,
) -> (NodeId, Vec<T>, Option<Incomplete>) {
    let mut pages = Vec::new();
    if !node.connected {
        return (node.id, pages, Some(Incomplete::Disconnected));
    }
    let mut after = None;
    loop {
        let call = move |line| async move {
            match ask(line, after).await {
                Err(status) if is_unknown_method(&status) => Ok(Response::new(None)),
                answer => answer.map(|answer| answer.map(Some)),
            }
        };
        let deadline = deadline.min(Instant::now() + PAGE_TIMEOUT);
        let page = match ask_line_at(client, &node.public_address, "answer", deadline, call).await {
            Ok(Some(page)) => page,
            Ok(None) => return (node.id, pages, Some(Incomplete::Outdated)),
            Err(error) => return (node.id, pages, Some(Incomplete::Failed(error))),
        };
        after = next(&page);
        pages.push(page);
        if after.is_none() {
            return (node.id, pages, None);
        }
    }
}

/// Makes the replicas of a shard adopt one state, and returns the comparison that follows. For administrators.
pub async fn reconcile(
    client: &Client,
    stream: &str,
    shard: ShardId,
    trusted: NodeId,
) -> Result<ReplicaComparison, CallError> {
    let call = |line| async move {
        let request =
            ReconcileReplicasRequest { stream_name: stream.to_owned(), shard: shard.0, trusted_node_id: trusted.0 };
        version::or_not_upgraded(stub::agreement(line).reconcile_replicas(request).await, "reconciliations of replicas")
    };
    let comparison = client.call(Idempotency::IdempotentAndSlow, call).await?.comparison;
    comparison.ok_or_else(|| CallError::BadAnswer("the comparison is missing from the response".to_owned()))
}

/// Ends the report of a shard's gap. For administrators.
pub async fn acknowledge_gap(client: &Client, stream: &str, shard: ShardId) -> Result<(), CallError> {
    let call = |line| async move {
        let request = AcknowledgeGapRequest { stream_name: stream.to_owned(), shard: shard.0 };
        version::or_not_upgraded(stub::agreement(line).acknowledge_gap(request).await, "acknowledgements of gaps")
    };
    client.call(Idempotency::Idempotent, call).await.map(drop)
}
