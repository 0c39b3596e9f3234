//! `thalweg admin recover`: continues a cluster whose controller cannot elect a leader any more.

use clap::Args;
use serde_json::json;
use thalweg_cli::confirm;
use thalweg_client::{DiskContents, NodeId, Recovery, RecoveryDisk, ShardId, StreamName};
use tokio::time::{Duration, sleep, timeout};

use super::NODES_COMMAND;
use crate::cli::{ConnectArgs, OutputArgs};
use crate::connection::Connection;
use crate::exit::{Exit, Failure};
use crate::names;
use crate::output::{print_facts, tell};

/// What has to be typed on a terminal.
const CONFIRMATION: &str = "recover";
/// How long the survivors have to elect a leader if --timeout is not given.
const WAIT_DEFAULT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(500);
/// How long a cluster without a leader has to list its streams.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);
/// Most shards whose names are shown; the JSON output has all.
const NAMES_MAX: usize = 10;

/// Arguments of `thalweg admin recover`.
#[derive(Args, Debug)]
#[command(after_help = "\
Use this command when the controller cannot elect a leader, because a majority of the nodes are permanently lost or \
cannot prove that their logs are complete. `thalweg admin nodes` shows which case applies.

The command first shows what each node stores and what would be lost. After you confirm, the reachable nodes that \
share the same history continue with their combined data. If you can bring lost nodes back with their disks, do that \
first. Point --endpoint at a node that still has its data.")]
pub(crate) struct RecoverArgs {
    /// Exclude these nodes even though they are reachable, for example because they run on a copy of the data
    #[arg(long, value_name = "NODE,...", value_delimiter = ',', value_parser = names::node)]
    leave_out: Vec<u64>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Runs the command.
pub(super) async fn run(args: RecoverArgs) -> anyhow::Result<()> {
    let connection = args.connect.open()?;
    let (cluster, left_out) = (connection.cluster(), args.leave_out.iter().copied().map(NodeId).collect::<Vec<_>>());
    let plan = connection.wait("checking what each node stores", cluster.plan_recovery_without(&left_out)).await?;
    show(&plan, &args)?;
    if !plan.uncertain_shards.is_empty() {
        let compacted = compacted_topics(&connection).await;
        if let Some(warning) = compaction_warning(&plan.uncertain_shards, compacted) {
            tell(&warning);
        }
    }
    confirmed(&plan, args.yes)?;
    let recovering = connection.cluster();
    connection.change("recovering the cluster", NODES_COMMAND, recovering.recover(&plan)).await?;
    let patience = args.connect.patience(None, WAIT_DEFAULT);
    let led = connection.wait("waiting for the surviving nodes to restart", timeout(patience, led(&connection, &plan)));
    if led.await.is_err() {
        let text = format!(
            "the surviving nodes have no leader yet; the recovery continues, check its progress with `{NODES_COMMAND}`"
        );
        return Err(Failure::new(Exit::Unavailable, text).into());
    }
    let missing =
        if plan.lost_nodes.is_empty() { "" } else { "; add nodes so that the missing replicas can be rebuilt" };
    tell(&format!("recovered from node {}{missing}", plan.founder));
    Ok(())
}

/// `None` if the cluster cannot list its streams.
async fn compacted_topics(connection: &Connection) -> Option<Vec<StreamName>> {
    let streams = timeout(LIST_TIMEOUT, connection.watcher().streams().list()).await.ok()?.ok()?;
    Some(streams.into_iter().filter(|stream| stream.settings.kafka.is_compacted()).map(|stream| stream.name).collect())
}

/// A lagging replica of a compacted topic can lack old records too.
fn compaction_warning(uncertain: &[(StreamName, ShardId)], compacted: Option<Vec<StreamName>>) -> Option<String> {
    let mut affected = uncertain.to_vec();
    affected.retain(|(stream, _)| compacted.as_ref().is_none_or(|topics| topics.contains(stream)));
    let condition = if compacted.is_some() { "because" } else { "if" };
    (!affected.is_empty()).then(|| {
        format!(
            "warning: {condition} they belong to compacted topics, these shards may lack keys of any age ({}); after \
             the recovery, compare such topics with a backup or with the source of their data",
            shards(&affected)
        )
    })
}

fn show(plan: &Recovery, args: &RecoverArgs) -> anyhow::Result<()> {
    let disks: Vec<(String, String)> =
        plan.disks.iter().map(|disk| (format!("node {}", disk.node), describe(disk, plan))).collect();
    let doubts = if plan.doubts.is_empty() { "no known losses".to_owned() } else { plan.doubts.join("\n") };
    let mut facts: Vec<(&str, String)> = disks.iter().map(|(name, text)| (&**name, text.clone())).collect();
    facts.extend([
        ("surviving nodes", nodes(&plan.survivors)),
        ("excluded nodes", nodes(&plan.lost_nodes)),
        ("catalog", format!("revision {} on node {}; later changes are lost", plan.revision, plan.founder)),
        ("shards lost", shards(&plan.lost_shards)),
        ("shards that may lack recent records", shards(&plan.uncertain_shards)),
        ("may be missing", doubts),
    ]);
    let names = |shards: &[(StreamName, ShardId)]| {
        let name = |(stream, shard): &(StreamName, ShardId)| json!({ "stream": stream, "shard": shard.to_string() });
        shards.iter().map(name).collect::<Vec<_>>()
    };
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
    let whole = json!({
        "survivors": ids(&plan.survivors),
        "lost_nodes": ids(&plan.lost_nodes),
        "founder": plan.founder.0,
        "revision": plan.revision,
        "lost_shards": names(&plan.lost_shards),
        "uncertain_shards": names(&plan.uncertain_shards),
        "left_out": ids(&plan.left_out),
        "disks": plan.disks.iter().map(object).collect::<Vec<_>>(),
        "doubts": plan.doubts,
    });
    Ok(print_facts(args.output.format(), &facts, &whole)?)
}

/// What a node has, and whether it continues.
fn describe(disk: &RecoveryDisk, plan: &Recovery) -> String {
    let role = match &disk.left_out_because {
        Some(why) => format!("excluded: {why}"),
        None if disk.node == plan.founder => "continues, and the other nodes adopt its catalog".to_owned(),
        None => "continues".to_owned(),
    };
    let Some(contents) = &disk.contents else { return role };
    let DiskContents { revision, controller_end, fence, shards, fenced_shards, newer_shards } = contents;
    let mut parts = vec![role, format!("catalog at revision {revision}")];
    parts.extend(
        controller_end.map(|(term, index)| format!("the controller's log ends at entry {index} of term {term}")),
    );
    parts.extend(fence.as_ref().map(|why| format!("it {why}")));
    parts.push(format!(
        "{shards} shard replicas, {fenced_shards} of them in doubt (they may lack entries, so they cannot vote)"
    ));
    if *newer_shards > 0 {
        parts.push(format!("the newest entries of {newer_shards} shards exist only on this node, and would be lost"));
    }
    parts.join("; ")
}

fn object(disk: &RecoveryDisk) -> serde_json::Value {
    let contents = disk.contents.as_ref();
    json!({
        "node": disk.node.0,
        "peer_address": disk.peer_address,
        "left_out_because": disk.left_out_because,
        "answers": contents.is_some(),
        "revision": contents.map(|contents| contents.revision),
        "controller_term": contents.and_then(|contents| contents.controller_end).map(|(term, _)| term),
        "controller_index": contents.and_then(|contents| contents.controller_end).map(|(_, index)| index),
        "fence": contents.and_then(|contents| contents.fence.as_ref()),
        "shards": contents.map(|contents| contents.shards),
        "fenced_shards": contents.map(|contents| contents.fenced_shards),
        "newer_shards": contents.map(|contents| contents.newer_shards),
    })
}

fn nodes(nodes: &[NodeId]) -> String {
    match nodes {
        [] => "none".to_owned(),
        nodes => nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
    }
}

fn shards(shards: &[(StreamName, ShardId)]) -> String {
    let names: Vec<String> = shards.iter().take(NAMES_MAX).map(|(stream, shard)| format!("{stream}/{shard}")).collect();
    match shards.len() {
        0 => "none".to_owned(),
        count if count > NAMES_MAX => format!("{count}: {} …", names.join(", ")),
        count => format!("{count}: {}", names.join(", ")),
    }
}

fn confirmed(plan: &Recovery, yes: bool) -> anyhow::Result<()> {
    let question = match &*plan.lost_nodes {
        [] => format!(
            "The cluster will continue with the data that its nodes still have. Type `{CONFIRMATION}` to begin: "
        ),
        lost => format!(
            "Nodes {} will never be able to rejoin with their data. Type `{CONFIRMATION}` to continue without them: ",
            nodes(lost)
        ),
    };
    confirm::by_word("recover the cluster", &question, CONFIRMATION, yes)
}

/// Waits until a node that answers knows the new leader of the controller.
async fn led(connection: &Connection, plan: &Recovery) {
    loop {
        if let Ok(cluster) = connection.watcher().cluster().describe().await
            && cluster.revision > plan.revision
            && cluster.controller_leader.is_some()
        {
            return;
        }
        sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plan_warns_of_compacted_topics_that_may_lack_old_keys() {
        let name = |name: &str| name.parse::<StreamName>().unwrap();
        let uncertain = [(name("orders"), ShardId(0)), (name("prices"), ShardId(0))];
        let warning = compaction_warning(&uncertain, Some(vec![name("prices")])).unwrap();
        assert!(warning.contains("prices/") && !warning.contains("orders/"), "{warning}");
        assert_eq!(compaction_warning(&uncertain, Some(vec![name("other")])), None);
        assert!(compaction_warning(&uncertain, None).unwrap().contains("if they belong"));
    }
}
