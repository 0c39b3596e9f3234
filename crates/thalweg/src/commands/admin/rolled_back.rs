//! `thalweg admin rolled-back`: replaces all open shards after the disks of all nodes were rolled back to a snapshot.

use clap::Args;
use serde_json::json;
use thalweg_cli::confirm;
use thalweg_client::RollbackProgress;
use thalweg_input::duration;
use tokio::time::{Duration, Instant, sleep};

use super::EVENTS_COMMAND;
use crate::cli::{ConnectArgs, OutputArgs};
use crate::commands::offset_gap::OffsetGapArgs;
use crate::connection::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{print_facts, tell};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// What the operator types to confirm.
const CONFIRMATION: &str = "rolled-back";

/// Arguments of `thalweg admin rolled-back`.
#[derive(Args, Debug)]
#[command(after_help = "\
After a rollback, shards would reuse the sequence numbers and Kafka offsets of the lost records, and a consumer \
that keeps its position outside the cluster would skip the new records. The cluster cannot detect a rollback by \
itself. Run this command when the nodes have started, before producers reconnect. It closes every open shard and \
replaces it with a child shard that has the same hash key range. No record is deleted, and the streams keep serving.

The cluster completes the work even if the command is interrupted. Running it again is safe, and replaces all open \
shards once more. It does not take over any backup or tiering location: `thalweg status` shows if that is needed.")]
pub(crate) struct RolledBackArgs {
    #[command(flatten)]
    offsets: OffsetGapArgs,
    /// How long to wait until all shards are replaced
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration::parse)]
    wait: Duration,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Runs the command.
pub(super) async fn run(args: RolledBackArgs) -> anyhow::Result<()> {
    let offsets = match args.offsets.offset_gap {
        Some(gap) => format!("skip {gap} offsets"),
        None => "jump to offsets above 10^15".to_owned(),
    };
    let question = format!(
        "This will close every open shard of the cluster and replace it with a child shard. Topics will {offsets}, \
         which cannot be undone. Type `{CONFIRMATION}` to confirm: "
    );
    confirm::by_word("replace all open shards", &question, CONFIRMATION, args.yes)?;
    let connection = args.connect.open()?;
    let cluster = connection.cluster();
    connection
        .change("confirming the rollback", EVENTS_COMMAND, cluster.confirm_rollback(args.offsets.offset_gap))
        .await?;
    wait_until_replaced(&connection, args.wait).await?;
    let facts = [("state", "all shards are replaced".to_owned()), ("topics", offsets)];
    print_facts(args.output.format(), &facts, &json!({ "state": "replaced", "offset_gap": args.offsets.offset_gap }))?;
    tell(
        "clients can now reconnect. This command did not take over any backup or tiering location: `thalweg status` \
         shows whether `thalweg admin take-over` is needed",
    );
    Ok(())
}

async fn wait_until_replaced(connection: &Connection, wait: Duration) -> anyhow::Result<()> {
    let began = Instant::now();
    loop {
        let progress = connection.wait("replacing the shards", connection.cluster().rollback_progress()).await?;
        if progress.shards_left == 0 {
            return Ok(());
        }
        if began.elapsed() >= wait {
            return Err(Failure::new(Exit::Unavailable, unfinished(&progress, wait)).into());
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn unfinished(progress: &RollbackProgress, waited: Duration) -> String {
    let named: Vec<String> = progress.waiting.iter().map(|(stream, shard)| format!("{shard} of `{stream}`")).collect();
    format!(
        "{} shards have not been replaced after {}, including {}. Replacing a shard requires a majority of its \
         replicas: check `thalweg status`. The cluster continues in the background; keep producers stopped until \
         `{EVENTS_COMMAND}` shows `rollback_completed`",
        progress.shards_left,
        duration::format(waited),
        named.join(", ")
    )
}
