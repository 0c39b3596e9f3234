//! Warns of shards that have lost their majority. The records of the other shards keep coming, so the output alone would
//! look complete.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use thalweg_client::{Client, ListShards, Reason, ShardDescription, ShardId};

use super::args::TailArgs;
use crate::output::tell;

/// A shard must be unavailable in two checks in a row, so that an election causes no warning.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Prints a line whenever the set of unavailable shards changes.
pub(super) async fn report(client: &Client, args: &TailArgs) -> Infallible {
    let (mut previous, mut reported) = (BTreeSet::new(), Vec::new());
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let shards = match client.streams().list_shards(&args.stream, ListShards::default()).await {
            Ok(shards) => shards,
            // Each further attempt would add a denial to the audit log.
            Err(error) if error.reason() == Some(Reason::PermissionDenied) => std::future::pending().await,
            // The reader itself reports a cluster that does not respond.
            Err(_) => continue,
        };
        let is_read = |shard: &ShardId| args.shard.is_none_or(|wanted| wanted == *shard);
        let current: BTreeSet<_> =
            shards.into_iter().filter(lacks_majority).map(|shard| shard.id).filter(is_read).collect();
        let lasting: Vec<_> = current.intersection(&previous).copied().collect();
        // Without a majority, the nodes describe the shards from an outdated catalog, so the reader has to agree.
        let is_in_doubt = lasting.is_empty() && (!current.is_empty() || client.read_trouble().is_some());
        if lasting != reported && !is_in_doubt {
            tell(&message(&lasting));
            reported = lasting;
        }
        previous = current;
    }
}

/// Nodes of earlier releases say at most which replicas are present.
fn lacks_majority(shard: &ShardDescription) -> bool {
    let counted = || shard.wanted_replicas.is_some() && 2 * shard.present_replicas.len() <= shard.replicas.len();
    shard.lacks_quorum.unwrap_or_else(counted)
}

fn message(unavailable: &[ShardId]) -> String {
    let shards = match unavailable {
        [] => return "all shards are available again".to_owned(),
        [shard] => shard.to_string(),
        [first, others @ ..] => format!("{first} and {} more", others.len()),
    };
    format!(
        "no majority of the replicas is reachable for {shards}: the output may lack records until the nodes return; see \
         `thalweg status`"
    )
}
