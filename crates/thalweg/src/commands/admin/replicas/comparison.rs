//! Compares the replicas of all shards and of the catalog, as the last step of `thalweg stream check`.
//!
//! Holds: only a disagreement fails the command. What could not be compared is named, and is never said to agree.

use thalweg_client::ShardId;
use thalweg_client::internal::agreement::{self, Compared, ReplicaComparison};
use thalweg_server::describe_disagreement;
use tokio::time::Duration;

use crate::cli::ConnectArgs;
use crate::connection::Connection;
use crate::exit::{Exit, Failure};
use crate::output::tell;

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(120);
/// Further shards are only counted.
const NAMED_MAX: usize = 20;

pub(crate) async fn compare_all(connect: &ConnectArgs, connection: &Connection) -> anyhow::Result<()> {
    let comparing = agreement::compare(connection.watcher(), connect.patience(None, TIMEOUT_DEFAULT));
    let Outcome { disagreements, uncompared, summary } =
        Outcome::of(&connection.wait("comparing the replicas", comparing).await?);
    bounded(uncompared).iter().for_each(|text| tell(&format!("not compared: {text}")));
    if disagreements.is_empty() {
        tell(&summary);
        return Ok(());
    }
    let text = format!("{}. `thalweg status` shows the remedy", bounded(disagreements).join("; "));
    Err(Failure::new(Exit::Conflict, text).into())
}

fn bounded(mut texts: Vec<String>) -> Vec<String> {
    if texts.len() > NAMED_MAX {
        let more = texts.split_off(NAMED_MAX).len();
        texts.push(format!("and {more} more"));
    }
    texts
}

/// How a message names a shard.
pub(super) fn shard_name(stream: &str, shard: ShardId) -> String {
    format!("{shard} of `{stream}`")
}

/// A comparison in words.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) disagreements: Vec<String>,
    pub(super) uncompared: Vec<String>,
    summary: String,
}

impl Outcome {
    fn of(compared: &Compared) -> Outcome {
        let mut outcome = Outcome::default();
        let is_upgrading = compared.awaits_upgrade || !compared.unanswered.outdated.is_empty();
        if is_upgrading && compared.shards.is_empty() && compared.catalog.is_none() {
            outcome.summary =
                "the replicas were not compared, because the upgrade of all nodes is not final".to_owned();
            return outcome;
        }
        outcome.uncompared.extend(is_upgrading.then(|| "the shards of nodes whose upgrade is not final".to_owned()));
        let failed = compared.unanswered.failed.iter();
        outcome.uncompared.extend(failed.map(|(node, error)| format!("the shards that node {node} leads: {error}")));
        outcome.add("the catalog", compared.catalog.as_ref());
        let mut agreeing = 0;
        for ((_, id), shard) in &compared.shards {
            outcome.add(&shard_name(&shard.stream_name, *id), shard.comparison.as_ref());
            agreeing += usize::from(shard.comparison == Some(ReplicaComparison::default()));
        }
        let shards = format!("{agreeing} shard{}", if agreeing == 1 { "" } else { "s" });
        outcome.summary = match outcome.uncompared.is_empty() {
            true => format!("all replicas agree, in the catalog and in {shards}"),
            false => format!("the comparison is incomplete; it has confirmed only {shards}"),
        };
        outcome
    }

    /// Adds the comparison of a shard or of the catalog, which is `None` if no leader answered.
    pub(super) fn add(&mut self, name: &str, comparison: Option<&ReplicaComparison>) {
        let Some(ReplicaComparison { disagreement, uncompared_node_ids, error }) = comparison else {
            self.uncompared.push(format!("{name}: no leader answered"));
            return;
        };
        if let Some(disagreement) = disagreement {
            self.disagreements.push(format!("the replicas of {name} disagree {}", describe_disagreement(disagreement)));
        }
        if !error.is_empty() {
            self.uncompared.push(format!("{name}: {error}"));
        }
        self.uncompared.extend(uncompared_node_ids.iter().map(|node| format!("the replica of {name} on node {node}")));
    }
}

#[cfg(test)]
mod tests {
    use thalweg_client::internal::agreement::ComparedShard;
    use thalweg_client::{NodeId, StreamId};

    use super::*;

    fn compared(shards: impl IntoIterator<Item = Option<ReplicaComparison>>) -> Compared {
        let shard = |(number, comparison)| {
            ((StreamId(1), ShardId(number)), ComparedShard { stream_name: "orders".into(), comparison })
        };
        let catalog = Some(ReplicaComparison::default());
        Compared { shards: (0..).zip(shards).map(shard).collect(), catalog, ..Compared::default() }
    }

    #[test]
    fn what_was_not_compared_is_named_and_not_counted_as_agreeing() {
        let agreeing = Some(ReplicaComparison::default());
        assert_eq!(
            Outcome::of(&compared([agreeing.clone()])).summary,
            "all replicas agree, in the catalog and in 1 shard"
        );
        let partial = ReplicaComparison { uncompared_node_ids: vec![3], ..ReplicaComparison::default() };
        let failed = ReplicaComparison { error: "too slow".into(), ..ReplicaComparison::default() };
        let mut all = compared([agreeing, Some(partial), Some(failed), None]);
        all.unanswered.failed.insert(NodeId(2), "no answer".into());
        let outcome = Outcome::of(&all);
        assert_eq!(outcome.summary, "the comparison is incomplete; it has confirmed only 1 shard");
        let expected = [
            "the shards that node 2 leads: no answer",
            "the replica of shardId-000000000001 of `orders` on node 3",
            "shardId-000000000002 of `orders`: too slow",
            "shardId-000000000003 of `orders`: no leader answered",
        ];
        assert_eq!((outcome.uncompared, outcome.disagreements.len()), (expected.map(String::from).into(), 0));
    }

    #[test]
    fn a_node_of_an_earlier_version_fails_nothing() {
        let mut mixed = Compared::default();
        mixed.unanswered.outdated.push(NodeId(3));
        let outcome = Outcome::of(&mixed);
        assert!(outcome.disagreements.is_empty() && outcome.summary.contains("were not compared"), "{outcome:?}");
    }
}
