//! `thalweg admin recover`: continues a controller or shards that cannot elect a leader any more.

use clap::Args;
use serde_json::json;
use thalweg_cli::confirm;
use thalweg_client::{CallError, DiskContents, NodeId, Recovery, RecoveryDisk, SetAsideReplica, ShardId, StreamName};
use tokio::time::{Duration, sleep, timeout};

use super::NODES_COMMAND;
use crate::cli::{ConnectArgs, OutputArgs};
use crate::connection::Connection;
use crate::exit::{Exit, Failure};
use crate::names;
use crate::output::{print_facts, tell};

/// What has to be typed on a terminal.
const CONFIRMATION: &str = "recover";
/// How long the plan, and then the recovery, may take if --timeout is not given.
const WAIT_DEFAULT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(500);
/// Most shards or replicas whose names are shown; the JSON output has all.
const NAMES_MAX: usize = 10;

/// Arguments of `thalweg admin recover`.
#[derive(Args, Debug)]
#[command(after_help = "\
Use this command when the controller or some shards cannot elect a leader, because a majority of their nodes are \
permanently lost or cannot prove that their logs are complete. `thalweg status` shows which case applies.

The command first shows what each node stores and what would be lost. After you confirm, the reachable nodes that \
share the same history continue with their combined data. No record on their disks is deleted. If you can bring lost \
nodes back with their disks, do that first. Point --endpoint at a node that still has its data.")]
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

/// Arguments of `thalweg admin discard-set-aside`.
#[derive(Args, Debug)]
#[command(after_help = "\
A recovery sets a surviving replica aside if no shard can use it. `thalweg status` names the nodes that have such \
replicas. Save their records with `thalweg admin extract` before you run this command.")]
pub(crate) struct DiscardArgs {
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Runs the command.
pub(super) async fn run(args: RecoverArgs) -> anyhow::Result<()> {
    let connection = args.connect.open()?;
    let patience = args.connect.patience(None, WAIT_DEFAULT);
    // A wrong endpoint should not take as long as a plan may. A node without a controller may refuse this call.
    if args.connect.timeout.is_none() {
        let reached = connection.wait("connecting", connection.client().cluster().describe()).await;
        if let Err(error @ CallError::Unreachable { .. }) = reached {
            return Err(error.into());
        }
    }
    // Each lost node may take seconds to be recognised, and each survivor reads the ends of its logs.
    let cluster = connection.client().with_request_timeout(patience).cluster();
    let left_out = Vec::from_iter(args.leave_out.iter().copied().map(NodeId));
    let plan = connection.wait("checking what each node stores", cluster.plan_recovery_without(&left_out)).await?;
    show(&plan, &args)?;
    confirmed(&plan, args.yes)?;
    tell("starting the recovery; if this command is interrupted, run it again");
    connection.change("recovering the cluster", NODES_COMMAND, cluster.recover(&plan)).await?;
    let finished = connection.wait("waiting for the recovery", timeout(patience, finished(&connection, &plan)));
    if finished.await.is_err() {
        let text =
            "the recovery has begun, but is not complete yet; it continues, and `thalweg status` shows its progress";
        return Err(Failure::new(Exit::Unavailable, text).into());
    }
    tell(&conclusion(&plan));
    Ok(())
}

/// What was done, and what is left for the operator.
fn conclusion(plan: &Recovery) -> String {
    let mut text = match plan.controller_survives {
        true => "recovered the shards".to_owned(),
        false => format!("recovered from node {}", plan.founder),
    };
    if !plan.lost_nodes.is_empty() {
        let commands = Vec::from_iter(plan.lost_nodes.iter().map(|node| format!("`thalweg admin remove {node}`")));
        text += "; add nodes if too few are left for the missing replicas, and then run ";
        text += &commands.join(" and ");
    }
    if may_lack_records(plan) {
        text += ". If you have backups, the last one from before the loss may have missing records: `thalweg backup ls` \
                 lists it";
    }
    if !plan.set_aside.is_empty() {
        text += ". `thalweg admin extract` prints the records of the replicas that are set aside";
    }
    text
}

pub(super) async fn discard_set_aside(args: DiscardArgs) -> anyhow::Result<()> {
    let question =
        "This deletes the records of the replicas that are set aside permanently. Type `discard` to confirm: ";
    confirm::by_word("discard the replicas that are set aside", question, "discard", args.yes)?;
    let connection = args.connect.open()?;
    let cluster = connection.cluster();
    match &*connection.change("discarding the replicas", "thalweg status", cluster.discard_set_aside()).await? {
        [] => tell("no replica is set aside"),
        discarded => tell(&format!("discarded {}", replicas(discarded))),
    }
    Ok(())
}

fn show(plan: &Recovery, args: &RecoverArgs) -> anyhow::Result<()> {
    let disks: Vec<(String, String)> =
        plan.disks.iter().map(|disk| (format!("node {}", disk.node), describe(disk, plan))).collect();
    let catalog = match plan.controller_survives {
        true => format!("revision {}, which is complete, because the controller has a leader", plan.revision),
        false => format!("revision {} on node {}; later changes are lost", plan.revision, plan.founder),
    };
    let mut facts: Vec<(&str, String)> = disks.iter().map(|(name, text)| (&**name, text.clone())).collect();
    facts.extend([
        ("surviving nodes", nodes(&plan.survivors)),
        ("excluded nodes", nodes(&plan.lost_nodes)),
        ("catalog", catalog),
        ("shards lost", shards(&plan.lost_shards)),
        ("shards that may lack recent records", shards(&plan.uncertain_shards)),
        ("shards that continue without loss", shards(&plan.complete_shards)),
        ("replicas set aside", replicas(&plan.set_aside)),
        ("may be missing", missing(plan)),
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
        "controller_survives": plan.controller_survives,
        "complete_shards": names(&plan.complete_shards),
        "set_aside": Vec::from_iter(plan.set_aside.iter().map(|it| json!({ "node": it.node.0, "group": it.group }))),
    });
    Ok(print_facts(args.output.format(), &facts, &whole)?)
}

fn may_lack_records(plan: &Recovery) -> bool {
    !(plan.lost_shards.is_empty() && plan.uncertain_shards.is_empty())
}

fn missing(plan: &Recovery) -> String {
    let mut lines = plan.doubts.clone();
    if may_lack_records(plan) {
        let text = "records of the shards that are listed above as lost or as lacking records, and the checkpoints, \
                    committed offsets and acknowledgements that were stored in those shards";
        lines.insert(0, text.to_owned());
    }
    match (lines.is_empty(), plan.controller_survives) {
        (false, _) => lines.join("\n"),
        (true, true) => "nothing: the surviving replicas have every acknowledged record".to_owned(),
        // Only a node of an earlier version reports no doubt about the catalog.
        (true, false) => "unknown".to_owned(),
    }
}

fn replicas(replicas: &[SetAsideReplica]) -> String {
    let names = replicas.iter().map(|replica| format!("group {} on node {}", replica.group, replica.node));
    abridged(names)
}

/// What a node has, and whether it continues.
fn describe(disk: &RecoveryDisk, plan: &Recovery) -> String {
    let role = match &disk.left_out_because {
        Some(why) => format!("excluded: {why}"),
        None if disk.node == plan.founder && !plan.controller_survives => {
            "continues, and has the newest catalog".to_owned()
        }
        None => "continues".to_owned(),
    };
    let Some(contents) = &disk.contents else { return role };
    let DiskContents { revision, controller_end, fence, shards, fenced_shards, newer_shards } = contents;
    let catalog = match revision {
        0 => "no readable catalog".to_owned(),
        revision => format!("catalog at revision {revision}"),
    };
    let mut parts = vec![role, catalog];
    parts.extend(
        controller_end.map(|(term, index)| format!("the controller's log ends at entry {index} of term {term}")),
    );
    parts.extend(fence.as_ref().map(|why| format!("it {why}")));
    parts.push(format!("{shards} shard replicas"));
    if *fenced_shards > 0 {
        parts.push(format!("{fenced_shards} replicas may have lost entries, so they cannot vote"));
    }
    if *newer_shards > 0 {
        parts
            .push(format!("the newest entries of {newer_shards} shards exist only on this node, and stay on its disk"));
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
    abridged(shards.iter().map(|(stream, shard)| format!("{stream}/{shard}")))
}

fn abridged(names: impl ExactSizeIterator<Item = String>) -> String {
    let count = names.len();
    let names = Vec::from_iter(names.take(NAMES_MAX));
    match count {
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
            "The excluded nodes ({}) can never rejoin with their data. Type `{CONFIRMATION}` to continue without them: ",
            nodes(lost)
        ),
    };
    confirm::by_word("recover the cluster", &question, CONFIRMATION, yes)
}

/// Waits until all survivors follow the controller's leader, and the shards that may lack records are replaced.
async fn finished(connection: &Connection, plan: &Recovery) {
    let cluster = connection.watcher().cluster();
    let is_finished = async || {
        let described = cluster.describe().await.ok()?;
        let is_connected = |id: &NodeId| described.nodes.iter().any(|node| node.id == *id && node.connected);
        let is_led = described.revision > plan.revision && described.controller_leader.is_some();
        let has_joined = is_led && plan.survivors.iter().all(is_connected);
        Some(has_joined && cluster.rollback_progress().await.ok()?.shards_left == 0)
    };
    while is_finished().await != Some(true) {
        sleep(POLL).await;
    }
}
