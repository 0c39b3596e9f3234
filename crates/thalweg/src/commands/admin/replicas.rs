//! `thalweg admin replicas`: what the comparisons of replicas have found, and the two remedies.

mod comparison;

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use thalweg_client::internal::agreement::{self, Findings, HiddenRecords, ShardFindings};
use thalweg_client::{NodeId, ShardId, UnixMillis};
use thalweg_input::time;
use thalweg_server::{describe_disagreement, describe_readers};

use crate::cli::{ConnectArgs, OutputArgs};
use crate::connection::Connection;
use crate::exit::{Exit, Failure};
use crate::names::{self, StreamArg};
use crate::output::{Listing, tell};
pub(crate) use comparison::compare_all;
use comparison::{Outcome, shard_name};

const LIST_COMMAND: &str = "thalweg admin replicas ls";
/// A reconciliation may read the whole log of its shard.
const RECONCILE_TIMEOUT_DEFAULT: Duration = Duration::from_secs(600);

/// What to do with replicas that disagree.
#[derive(Debug, Subcommand)]
pub(crate) enum ReplicasCommand {
    /// List the shards whose replicas disagree or hide records, and the gaps that repairs have closed
    #[command(visible_alias = "list")]
    Ls(ListArgs),
    /// Make the replicas of a shard agree again, and keep every record that any of them serves
    Reconcile(ReconcileArgs),
    /// End the report of a stream's repaired gaps, after you have moved its readers back and taken a new backup
    Acknowledge(AcknowledgeArgs),
}

/// Arguments of `thalweg admin replicas ls`.
#[derive(Args, Debug)]
#[command(after_help = "This command compares nothing. To compare all replicas now, run `thalweg stream check`.")]
pub(crate) struct ListArgs {
    /// Filter the list by stream
    #[arg(long)]
    stream: Option<StreamArg>,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg admin replicas reconcile`.
#[derive(Args, Debug)]
#[command(after_help = "\
All replicas of the shard must be running, except on nodes that are removed, or dead and drained. Writes to the shard \
wait for up to three seconds, or up to 30 if its state is large. The command waits for ten minutes, or for --timeout, and can be repeated.")]
pub(crate) struct ReconcileArgs {
    /// The stream
    stream: StreamArg,
    /// The shard
    #[arg(value_parser = names::shard)]
    shard: ShardId,
    /// ID of the node whose reader positions, queues and lease tables replace those of the other replicas
    #[arg(long, value_name = "NODE", value_parser = names::node)]
    trust: u64,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Arguments of `thalweg admin replicas acknowledge`.
#[derive(Args, Debug)]
pub(crate) struct AcknowledgeArgs {
    /// The stream
    stream: StreamArg,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Runs the command.
pub(super) async fn run(command: ReplicasCommand) -> anyhow::Result<()> {
    match command {
        ReplicasCommand::Ls(args) => list(args).await,
        ReplicasCommand::Reconcile(args) => reconcile(args).await,
        ReplicasCommand::Acknowledge(args) => acknowledge(args).await,
    }
}

/// Also names the nodes whose findings are missing.
async fn findings(connection: &Connection, stream: Option<&StreamArg>) -> anyhow::Result<Findings> {
    let client = connection.client();
    let reading = async {
        if let Some(stream) = stream {
            client.streams().describe(stream).await?;
        }
        agreement::findings(&client, stream.map(|stream| &**stream)).await
    };
    let findings = connection.wait("querying the nodes", reading).await?;
    for node in &findings.unanswered.outdated {
        tell(&format!("the findings of node {node} are missing: it runs an earlier version"));
    }
    for (node, error) in &findings.unanswered.failed {
        tell(&format!("the findings of node {node} are missing: {error}"));
    }
    Ok(findings)
}

async fn list(args: ListArgs) -> anyhow::Result<()> {
    let connection = args.connect.open_for_any(args.stream.as_ref()).await?;
    let mut listing = Listing::new(&["STREAM", "SHARD", "FINDINGS"]);
    for ((_, shard), found) in &findings(&connection, args.stream.as_ref()).await?.shards {
        listing.push(vec![found.stream_name.clone(), shard.to_string(), summary(found)], object(*shard, found));
    }
    Ok(listing.print(args.output.format())?)
}

fn summary(found: &ShardFindings) -> String {
    let disagreement = found.disagreement.iter().map(|it| format!("replicas disagree {}", describe_disagreement(it)));
    let hidden = found.hidden.iter().map(|(node, hidden)| format!("node {node} hides {}", records_text(hidden)));
    let error = found.repair_error.iter().map(|error| format!("the repair fails: {error}"));
    let gap = found.gap.iter().map(|gap| {
        let state = match &*gap.readers {
            _ if gap.is_acknowledged => "acknowledged".to_owned(),
            [] => "not acknowledged".to_owned(),
            readers => format!("not acknowledged, perhaps missed by {}", describe_readers(readers)),
        };
        format!("restored {}, {state}", records_text(&gap.restored.unwrap_or_default()))
    });
    Vec::from_iter(disagreement.chain(hidden).chain(error).chain(gap)).join("; ")
}

fn records_text(records: &HiddenRecords) -> String {
    let plural = if records.records == 1 { "" } else { "s" };
    format!("{} record{plural} from {}", records.records, time::format(UnixMillis(records.first_arrived_ms)))
}

fn object(shard: ShardId, found: &ShardFindings) -> Value {
    let time = |ms| time::format(UnixMillis(ms));
    let disagreement = found
        .disagreement
        .as_ref()
        .map(|it| json!({ "parts": it.parts, "sides": Vec::from_iter(it.sides.iter().map(|side| &side.node_ids)) }));
    let hidden = found.hidden.iter().map(|(node, it)| {
        let [from, until] = [it.first_arrived_ms, it.last_arrived_ms].map(time);
        json!({ "node": node.0, "records": it.records, "from": from, "until": until })
    });
    let gap = found.gap.as_ref().map(|gap| {
        let restored = gap.restored.unwrap_or_default();
        json!({
            "records": restored.records,
            "from": time(restored.first_arrived_ms),
            "until": time(restored.last_arrived_ms),
            "moved_records": gap.moved_records,
            "readers": gap.readers,
            "repaired": time(gap.repaired_ms),
            "acknowledged": gap.is_acknowledged,
        })
    });
    json!({
        "stream": found.stream_name,
        "shard": shard.to_string(),
        "disagreement": disagreement,
        "hidden": Vec::from_iter(hidden),
        "gap": gap,
        "pending_copies": found.pending_copies,
        "repair_error": found.repair_error,
    })
}

async fn reconcile(args: ReconcileArgs) -> anyhow::Result<()> {
    let ReconcileArgs { stream, shard, trust, connect } = args;
    let connection = connect.open_for(&stream).await?;
    // An unreachable cluster fails here, within the usual time.
    connection.wait("looking up the stream", connection.streams().describe(&stream)).await?;
    let client = connection.watcher().with_request_timeout(connect.patience(None, RECONCILE_TIMEOUT_DEFAULT));
    let name = shard_name(stream.as_str(), shard);
    let reconciling = agreement::reconcile(&client, stream.as_str(), shard, NodeId(trust));
    let comparison =
        connection.change(format!("reconciling the replicas of {name}"), LIST_COMMAND, reconciling).await?;
    let mut outcome = Outcome::default();
    outcome.add(&name, Some(&comparison));
    outcome.uncompared.iter().for_each(|text| tell(&format!("not compared afterwards: {text}")));
    if let Some(disagreement) = outcome.disagreements.first() {
        let text =
            format!("after the reconciliation, {disagreement}. Start or remove the nodes that are down, and repeat it");
        return Err(Failure::new(Exit::Conflict, text).into());
    }
    tell(&format!("reconciled the replicas of {name}; if that has restored records, `thalweg status` reports the gap"));
    Ok(())
}

async fn acknowledge(args: AcknowledgeArgs) -> anyhow::Result<()> {
    let AcknowledgeArgs { stream, connect } = args;
    let connection = connect.open_for(&stream).await?;
    let mut shards = findings(&connection, Some(&stream)).await?.shards;
    shards.retain(|_, found| found.gap.as_ref().is_some_and(|gap| !gap.is_acknowledged));
    if shards.is_empty() {
        tell(&format!("found no gap to acknowledge in `{stream}`"));
    }
    for ((_, shard), found) in shards {
        let name = shard_name(stream.as_str(), shard);
        let acknowledging = agreement::acknowledge_gap(connection.watcher(), stream.as_str(), shard);
        connection.change(format!("acknowledging the gap in {name}"), LIST_COMMAND, acknowledging).await?;
        let restored = found.gap.and_then(|gap| gap.restored).unwrap_or_default();
        tell(&format!("acknowledged the gap in {name}: {}", records_text(&restored)));
    }
    Ok(())
}
