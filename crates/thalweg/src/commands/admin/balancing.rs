//! `thalweg admin balancing`: shows and controls the copying of replicas between nodes.

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use thalweg_client::internal::balancing::{self, ReplicaMove, UpdateBalancingRequest};
use thalweg_input::size;

use crate::cli::{ConnectArgs, OutputArgs};
use crate::output::{print_facts, tell};

/// What to do with balancing.
#[derive(Debug, Subcommand)]
pub(crate) enum BalancingCommand {
    /// Show whether balancing runs, the progress of each move, and what blocks repairs and drains
    #[command(visible_alias = "show", alias = "status")]
    Describe(DescribeArgs),
    /// Start no more moves to balance the load; running moves finish, and repairs and drains continue
    Pause(ConnectArgs),
    /// Resume balancing
    Resume(ConnectArgs),
    /// Limit the rate at which replicas are moved, rebuilt or brought up to date
    #[command(visible_alias = "set")]
    Change(ChangeArgs),
}

/// Arguments of `thalweg admin balancing describe`.
#[derive(Args, Debug)]
pub(crate) struct DescribeArgs {
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg admin balancing change`.
#[derive(Args, Debug)]
pub(crate) struct ChangeArgs {
    /// The most that each node sends per second to replicas that catch up, such as 50MB, or `unlimited`
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    catch_up_rate: u64,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Bytes per second; 0 stands for no limit.
fn rate(given: &str) -> Result<u64, String> {
    let amount = given.trim_end_matches("/s");
    match size::parse(amount) {
        _ if ["Kb", "Mb", "Gb", "bit", "bps"].iter().any(|unit| amount.ends_with(unit)) => {
            Err("the rate is in bytes, not bits: write 400 Mbit/s as 50MB".to_owned())
        }
        _ if matches!(given, "unlimited" | "default" | "none") => Ok(0),
        Ok(0) => {
            Err("use `unlimited` to remove the limit, or `thalweg admin balancing pause` to stop balancing".to_owned())
        }
        parsed => parsed.map_err(|error| error.to_string()),
    }
}

fn rate_text(bytes_per_s: u64) -> String {
    match bytes_per_s {
        0 => "unlimited, but live traffic comes first".to_owned(),
        _ => format!("at most {}/s from each node", size::format(bytes_per_s)),
    }
}

/// Runs the command.
pub(super) async fn run(command: BalancingCommand) -> anyhow::Result<()> {
    let pausing = |paused| UpdateBalancingRequest { paused: Some(paused), ..Default::default() };
    match command {
        BalancingCommand::Describe(args) => describe(args).await,
        BalancingCommand::Pause(connect) => {
            update(connect, pausing(true), "paused balancing; running moves finish, and repairs and drains continue")
                .await
        }
        BalancingCommand::Resume(connect) => update(connect, pausing(false), "resumed balancing").await,
        BalancingCommand::Change(ChangeArgs { catch_up_rate, connect }) => {
            let request = UpdateBalancingRequest { catch_up_bytes_per_s: Some(catch_up_rate), ..Default::default() };
            update(connect, request, &format!("the catch-up rate is now {}", rate_text(catch_up_rate))).await
        }
    }
}

async fn update(connect: ConnectArgs, request: UpdateBalancingRequest, done: &str) -> anyhow::Result<()> {
    let connection = connect.open()?;
    let client = connection.client();
    connection
        .change("changing the balancing", "thalweg admin balancing describe", balancing::update(&client, request))
        .await?;
    tell(done);
    Ok(())
}

async fn describe(args: DescribeArgs) -> anyhow::Result<()> {
    let connection = args.connect.open()?;
    let described = connection.wait("querying the controller", balancing::describe(&connection.client())).await?;
    let waiting_for = Some(&described.waiting_for).filter(|what| !what.is_empty());
    let state = match waiting_for {
        _ if described.paused => "paused".to_owned(),
        Some(what) => format!("waiting for {what}"),
        None => "on".to_owned(),
    };
    let resume_at = super::repairs::resume_at(&described);
    let mut facts = vec![
        ("balancing", state),
        ("repairs", resume_at.as_ref().map_or("on".to_owned(), |until| format!("paused until {until}"))),
        ("catch-up rate", rate_text(described.catch_up_bytes_per_s)),
        ("moves", described.moves.len().to_string()),
    ];
    facts.extend(described.moves.iter().map(|moving| ("moving", move_text(moving))));
    facts.extend(described.obstacles.iter().map(|obstacle| ("blocked", obstacle.text.clone())));
    let obstacles =
        described.obstacles.iter().map(|obstacle| json!({ "node": obstacle.node_id, "text": obstacle.text }));
    let object = json!({
        "paused": described.paused,
        "repairs_paused_until": resume_at,
        "waiting_for": waiting_for,
        "catch_up_bytes_per_s": (described.catch_up_bytes_per_s > 0).then_some(described.catch_up_bytes_per_s),
        "moves": Vec::from_iter(described.moves.iter().map(move_object)),
        "obstacles": Vec::from_iter(obstacles),
    });
    Ok(print_facts(args.output.format(), &facts, &object)?)
}

pub(super) fn move_text(moving: &ReplicaMove) -> String {
    let ReplicaMove { stream_name, shard_id, to_node_id, reason, .. } = moving;
    let from = moving.from_node_id.map(|node| format!(" from node {node}")).unwrap_or_default();
    let [copied, total] = [moving.copied_bytes, moving.total_bytes].map(size::format);
    format!("{shard_id} of `{stream_name}`{from} to node {to_node_id} ({reason}): {copied} of {total} copied")
}

pub(super) fn move_object(moving: &ReplicaMove) -> Value {
    json!({
        "stream": moving.stream_name,
        "shard": moving.shard_id,
        "from": moving.from_node_id,
        "to": moving.to_node_id,
        "reason": moving.reason,
        "copied_bytes": moving.copied_bytes,
        "total_bytes": moving.total_bytes,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_in_bits_is_refused() {
        assert_eq!(rate("50MB/s"), Ok(50_000_000));
        for given in ["50Mb", "160Mbit/s", "1 Gbps"] {
            assert!(rate(given).unwrap_err().contains("not bits"), "{given}");
        }
    }
}
