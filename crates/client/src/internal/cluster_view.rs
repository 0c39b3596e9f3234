//! The nodes and their problems for `status` and the console, as a majority sees them if possible.
//!
//! Holds: a node that reaches no majority cannot tell whether its peers are down, so its view never says that they are.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use thalweg_proto::v1::{self, NodeProblem, ProblemTopic};
use thalweg_types::NodeId;

use crate::admin::describe::known_node;
use crate::transport::pool::Pool;
use crate::transport::stub;
use crate::{CallError, Client, Cluster, ClusterDescription};

/// How long the other nodes have to provide a better view.
const OTHERS_TIMEOUT: Duration = Duration::from_secs(2);

/// One node's view of the cluster.
#[derive(Clone, Debug)]
pub struct ClusterView {
    /// The cluster and its nodes.
    pub cluster: ClusterDescription,
    /// What the nodes report although nothing fails.
    pub warnings: Vec<String>,
    reported: Vec<NodeProblem>,
    /// The node whose view this is; `None` if it has an earlier version.
    source: Option<NodeId>,
    /// Why this is not the view of the node that answered first.
    detour: Option<String>,
}

impl ClusterView {
    /// Asks any node, and the others too if that node is out of contact with some. The client's later calls go to the
    /// node whose view is returned.
    pub async fn read(client: &Client) -> Result<ClusterView, CallError> {
        let first = ClusterView::new(client.pool(), client.cluster().describe_cluster().await?);
        if !first.cluster.is_leaderless() && first.connected() == first.cluster.members().count() {
            return Ok(first);
        }
        let limit = ClusterView::search_time(client.request_timeout());
        let better = tokio::time::timeout(limit, first.find_better(client.pool())).await;
        Ok(better.ok().flatten().map_or(first, |(_, better)| better))
    }

    /// How long a call with this much time left may look for a better view.
    pub(crate) fn search_time(remaining: Duration) -> Duration {
        OTHERS_TIMEOUT.min(remaining / 3)
    }

    /// The address of a node that has contact with the controller's leader: `address`, or another one in its cluster.
    pub(crate) async fn current_node(pool: &Pool, address: &str) -> Option<String> {
        let (address, answer) = ask(pool, address.to_owned()).await?;
        let first = ClusterView::new(pool, answer);
        if first.cluster.is_leaderless() { Some(first.find_better(pool).await?.0) } else { Some(address) }
    }

    fn new(pool: &Pool, mut answer: v1::DescribeClusterResponse) -> ClusterView {
        ClusterView {
            warnings: std::mem::take(&mut answer.warnings),
            reported: std::mem::take(&mut answer.problems),
            source: known_node(answer.node_id),
            detour: None,
            cluster: Cluster::description(pool, answer),
        }
    }

    async fn find_better(&self, pool: &Pool) -> Option<(String, ClusterView)> {
        let mut addresses = pool.addresses();
        if !self.cluster.is_leaderless() {
            addresses
                .retain(|address| self.cluster.members().any(|node| node.connected && node.public_address == *address));
        }
        let mut answers = FuturesUnordered::from_iter(addresses.into_iter().map(|address| ask(pool, address)));
        while let Some(answer) = answers.next().await {
            // A loopback address of the cluster may lead to another cluster on the client's machine.
            let answer = answer.filter(|(_, answer)| answer.cluster_id == self.cluster.cluster_id);
            let Some((address, answer)) = answer else { continue };
            if let Some(better) = self.replaced_by(ClusterView::new(pool, answer)) {
                pool.prefer(&address);
                return Some((address, better));
            }
        }
        None
    }

    /// Returns `other` if it is the better view. Without a faulty link, a view with more nodes is merely older.
    fn replaced_by(&self, other: ClusterView) -> Option<ClusterView> {
        let sees_more = other.has_link_problem() && other.connected() > self.connected();
        let is_better = !other.cluster.is_leaderless() && (self.cluster.is_leaderless() || sees_more);
        let detour = self.cluster.lacks_majority().then(|| {
            format!(
                "{} is cut off from the majority of the nodes, so this is another node's view. Check its network and \
                 its peer port",
                self.source_name()
            )
        });
        is_better.then_some(ClusterView { detour, ..other })
    }

    fn source_name(&self) -> String {
        self.source.map_or_else(|| "the queried node".to_owned(), |node| format!("node {node}"))
    }

    fn connected(&self) -> usize {
        self.cluster.members().filter(|node| node.connected).count()
    }

    fn has_link_problem(&self) -> bool {
        self.reported.iter().any(|problem| problem.topic() == ProblemTopic::Link)
    }

    /// Whether a disk or a link is faulty, even if nothing fails because of it.
    pub fn is_degraded(&self) -> bool {
        self.reported.iter().any(|problem| matches!(problem.topic(), ProblemTopic::Disk | ProblemTopic::Link))
    }

    /// How many nodes are connected, unless that alone would mislead.
    pub fn headline(&self) -> String {
        let all = self.cluster.members().count();
        if self.cluster.lacks_majority() {
            return format!("unknown: {} is cut off from the majority of the {all} nodes", self.source_name());
        }
        let is_impaired = self.has_link_problem() || self.detour.is_some();
        let links = if is_impaired { ", but a link between nodes is broken or slow" } else { "" };
        format!("{} of {all} connected{links}", self.connected())
    }

    /// All that is wrong, each with its remedy.
    pub fn problems(&self) -> Vec<String> {
        if !self.cluster.lacks_majority() {
            let do_links_work = !self.has_link_problem() && self.detour.is_none();
            return self.detour.iter().cloned().chain(self.cluster.problems_with_links(do_links_work)).collect();
        }
        let source = self.source_name();
        let first = format!(
            "{source} is cut off from the majority of the nodes, and no node with a better view responds. Check its \
             network, and then whether the other nodes are running"
        );
        let effect = format!(
            "the controller has no leader that {source} can use, so nothing can be created or changed, and the \
             reports of the nodes may be out of date"
        );
        let causes = self.cluster.no_leader.iter().map(|text| format!("as seen by {source}: {text}"));
        [first, effect].into_iter().chain(causes).chain(self.errors(|_, _| true)).collect()
    }

    /// The errors of the nodes that concern broken links.
    pub fn link_problems(&self) -> Vec<String> {
        self.errors(|topic, _| topic == ProblemTopic::Link)
    }

    /// The errors of the nodes that would lose an encryption key if they restarted.
    pub fn keys_in_memory(&self) -> Vec<String> {
        self.errors(|topic, _| topic == ProblemTopic::EncryptionKeysInMemory)
    }

    /// The errors of the nodes that concern encryption keys.
    pub fn key_problems(&self) -> Vec<String> {
        use ProblemTopic::{EncryptionKeyFile, EncryptionKeys, EncryptionKeysInMemory, Unspecified};
        /// Release 0.2.0 neither sends nor forwards topics.
        const EARLIER_WORDS: [&str; 3] = ["encryption key", "encryption_key_file", "failed authentication"];
        self.errors(|topic, text| match topic {
            Unspecified => EARLIER_WORDS.iter().any(|words| text.contains(words)),
            topic => matches!(topic, EncryptionKeyFile | EncryptionKeys | EncryptionKeysInMemory),
        })
    }

    fn errors(&self, is_wanted: impl Fn(ProblemTopic, &str) -> bool) -> Vec<String> {
        let mut errors = Vec::new();
        for node in &self.cluster.nodes {
            // Both lists have the same order.
            let mut typed = self.reported.iter().filter(|problem| problem.node_id == node.id.0 && !problem.is_warning);
            let wanted = node
                .problems
                .iter()
                .filter(|text| is_wanted(typed.next().map(NodeProblem::topic).unwrap_or_default(), text));
            errors.extend(wanted.map(|text| format!("node {}: {text}", node.id)));
        }
        errors
    }
}

async fn ask(pool: &Pool, address: String) -> Option<(String, v1::DescribeClusterResponse)> {
    let connection = pool.connection(&address).await.ok()?;
    let mut service = stub::cluster(pool.call_channel(&connection, Some(OTHERS_TIMEOUT)));
    let answer = service.describe_cluster(v1::DescribeClusterRequest {}).await.ok()?;
    Some((address, answer.into_inner()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Options;

    /// The view of `source`, in which node 1 reports the problems.
    fn view(source: u64, connected: &[u64], problems: &[(ProblemTopic, &str)]) -> ClusterView {
        let node = |node_id| v1::Node {
            node_id,
            peer_address: format!("node-{node_id}:4568"),
            connected: connected.contains(&node_id),
            controller_voter: true,
            problems: problems.iter().filter(|_| node_id == 1).map(|(_, text)| text.to_string()).collect(),
            ..Default::default()
        };
        let typed = |&(topic, text): &(ProblemTopic, &str)| NodeProblem {
            node_id: 1,
            topic: topic.into(),
            is_warning: false,
            text: text.to_owned(),
        };
        let answer = v1::DescribeClusterResponse {
            node_id: source,
            nodes: [1, 2, 3].map(node).into(),
            controller_leader: 2,
            under_replicated_shards: Some(1),
            problems: problems.iter().map(typed).collect(),
            ..Default::default()
        };
        ClusterView::new(&Pool::new(Options::new(["unused:1"])), answer)
    }

    #[test]
    fn a_node_that_is_cut_off_yields_to_a_majority_and_never_blames_it() {
        let alone = view(1, &[1], &[]);
        assert!(alone.replaced_by(view(2, &[2], &[])).is_none());
        for view in [alone.replaced_by(view(2, &[2, 3], &[])).unwrap(), alone] {
            let text = view.problems().join("\n");
            assert!(
                text.starts_with("node 1 is cut off") && !text.contains("node 2") && !text.contains("node 3"),
                "{text}"
            );
        }
    }

    #[test]
    fn a_broken_link_is_in_the_headline_and_is_not_taken_for_a_stopped_node() {
        let link = [(ProblemTopic::Link, "no link to node 3")];
        let whole = view(1, &[1, 2], &link).replaced_by(view(2, &[1, 2, 3], &link)).unwrap();
        assert_eq!(whole.headline(), "3 of 3 connected, but a link between nodes is broken or slow");
        assert!(whole.is_degraded() && !whole.problems().concat().contains("automatically"));
        assert!(view(1, &[1, 2], &[]).replaced_by(view(2, &[1, 2, 3], &[])).is_none());
    }

    #[test]
    fn the_topic_decides_which_problems_concern_keys() {
        let problems = [
            (ProblemTopic::Writes, "lacks an encryption key"),
            (ProblemTopic::EncryptionKeys, "reworded"),
            (ProblemTopic::Unspecified, "encryption key of 0.2.0"),
        ];
        assert_eq!(
            view(1, &[1, 2, 3], &problems).key_problems(),
            ["node 1: reworded", "node 1: encryption key of 0.2.0"]
        );
    }
}
