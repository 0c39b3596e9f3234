//! `thalweg stream`: creating, describing, resharding and deleting streams.
//!
//! This file has the arguments and the dispatch. [`show`] prints results, [`confirm`] asks before
//! something is deleted, [`create`] waits for new shards, [`scale`] waits for many splits and merges,
//! [`set`] changes settings, [`check`] looks for missing replicas, [`hot`] for heavy keys, [`trim`] deletes old records,
//! [`retention`](mod@retention) warns before a lower retention does, and [`topic`] adds partitions.

mod check;
mod compaction;
mod create;
pub(crate) mod encryption;
mod hot;
pub(crate) mod retention;
mod scale;
mod set;
mod show;
mod topic;
mod trim;

use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use thalweg_cli::confirm;
use thalweg_client::sizes::StreamSize;
use thalweg_client::{Durability, HashKey, ListShards, ShardFilter, ShardId, StreamDescription, StreamName};
use thalweg_input::duration;
use thalweg_types::limits::{PARTITIONS_MAX, SHARDS_PER_STREAM_MAX};

pub(super) use self::show::{and_tiered, said_size};
use crate::cli::{ConnectArgs, Format, OutputArgs};
use crate::connection::Connection;
use crate::human::{parse_hours, parse_size_u32};
use crate::loss::Deletion;
use crate::names::{self, StreamArg};
use crate::output::tell;

/// What to do with streams.
#[derive(Debug, Subcommand)]
pub(crate) enum StreamCommand {
    /// Create a stream, and wait until it accepts records
    Create(CreateArgs),
    /// Delete a stream and its data
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
    /// List streams
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Show a stream and its settings
    #[command(visible_alias = "show")]
    Describe(NameArgs),
    /// List a stream's shards: ranges, parents, leaders
    Shards(ShardsArgs),
    /// Show the busiest shards, their heaviest partition keys, and how to reduce their load
    Hot(hot::HotArgs),
    /// Split an open shard in two without interrupting writers and readers
    Split(SplitArgs),
    /// Merge two open shards with adjacent hash key ranges
    Merge(MergeArgs),
    /// Split and merge shards until the stream has a given number of them, with ranges of about equal size
    Scale(ScaleArgs),
    /// The same as `change --retention`
    Retention(RetentionArgs),
    /// Delete the records that arrived before a given time; works even if the disk is full
    Trim(trim::TrimArgs),
    /// Change retention, partitions, mode, limits, tags and other settings
    #[command(aliases = ["update", "alter"])]
    Change(set::SetArgs),
    /// The same as `change`
    Set(set::SetArgs),
    /// List the enhanced fan-out consumers that are registered with a stream
    Consumers(NameArgs),
    /// Check whether it is safe to stop a node; fails while nodes or replicas are missing
    Check(check::CheckArgs),
}

/// Arguments of commands that only name a stream.
#[derive(Args, Debug)]
pub(crate) struct NameArgs {
    /// The stream
    stream: StreamArg,
    #[command(flatten)]
    common: Common,
}

/// Options of every stream command.
#[derive(Args, Clone, Debug)]
pub(crate) struct Common {
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg stream ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    #[command(flatten)]
    common: Common,
}

/// Arguments of `thalweg stream create`.
#[derive(Args, Debug)]
pub(crate) struct CreateArgs {
    /// Name of the stream: letters, digits, `_`, `-` and `.`
    stream: StreamArg,
    /// Number of shards, with hash key ranges of equal size
    #[arg(long, default_value_t = 1, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(SHARDS_PER_STREAM_MAX)))]
    shards: u32,
    /// Create a topic with N partitions, which Kafka clients can read. N is also the maximum number of shards;
    /// `thalweg stream change --partitions` raises it
    #[arg(long, value_name = "N", conflicts_with = "video")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(PARTITIONS_MAX)))]
    partitions: Option<u32>,
    /// Number of replicas per shard; if there are too few nodes, the missing replicas are added when more nodes join
    /// [default: 3]
    #[arg(long, visible_alias = "replicas", value_name = "N", value_parser = clap::value_parser!(u32).range(1..=7))]
    replication: Option<u32>,
    /// How long records stay readable: 24h to 365d; for a topic also longer, or unlimited. It is always unlimited with
    /// cleanup.policy=compact [default: 24h]
    #[arg(long, value_name = "DURATION", value_parser = parse_hours, allow_negative_numbers = true)]
    retention: Option<u32>,
    /// Where a write is stored before it is acknowledged
    #[arg(long, value_enum, default_value_t = DurabilityArg::Fsync)]
    durability: DurabilityArg,
    /// Maximum record size, including the partition key; at most 10MiB
    #[arg(long, value_name = "SIZE", default_value = "1MiB", value_parser = parse_size_u32)]
    max_record_size: u32,
    /// Create a video stream, for `thalweg video put` and Kinesis Video producers
    #[arg(long)]
    video: bool,
    #[command(flatten)]
    settings: set::SettingArgs,
    #[command(flatten)]
    common: Common,
}

/// What must have happened before a write is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum DurabilityArg {
    /// Stable storage of a majority of the replicas
    Fsync,
    /// The page cache of a majority; if they lose power together, the latest records may be lost
    Os,
}

impl From<DurabilityArg> for Durability {
    fn from(durability: DurabilityArg) -> Durability {
        match durability {
            DurabilityArg::Fsync => Durability::Fsync,
            DurabilityArg::Os => Durability::Os,
        }
    }
}

/// Arguments of `thalweg stream delete`.
#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    /// The stream
    stream: StreamArg,
    /// Also delete the stream's enhanced fan-out consumers
    #[arg(long)]
    with_consumers: bool,
    /// Do not wait for deliveries and triggers to catch up first
    #[arg(long)]
    now: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Arguments of `thalweg stream shards`.
#[derive(Args, Debug)]
pub(crate) struct ShardsArgs {
    /// The stream
    stream: StreamArg,
    /// Only open shards, which accept records
    #[arg(long)]
    open: bool,
    #[command(flatten)]
    common: Common,
}

/// Arguments of `thalweg stream split`.
#[derive(Args, Debug)]
pub(crate) struct SplitArgs {
    /// The stream
    stream: StreamArg,
    /// The shard
    #[arg(value_parser = names::shard)]
    shard: ShardId,
    /// First hash key of the upper child [default: the middle of the range]
    #[arg(long, value_name = "HASH_KEY", value_parser = names::hash_key)]
    at: Option<HashKey>,
    #[command(flatten)]
    common: Common,
}

/// Arguments of `thalweg stream merge`.
#[derive(Args, Debug)]
pub(crate) struct MergeArgs {
    /// The stream
    stream: StreamArg,
    /// One of the two shards
    #[arg(value_parser = names::shard)]
    shard: ShardId,
    /// The adjacent shard
    #[arg(value_parser = names::shard)]
    adjacent: ShardId,
    #[command(flatten)]
    common: Common,
}

/// Arguments of `thalweg stream scale`.
#[derive(Args, Debug)]
pub(crate) struct ScaleArgs {
    /// The stream
    stream: StreamArg,
    /// Target number of open shards
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(SHARDS_PER_STREAM_MAX)))]
    shards: u32,
    /// Return immediately instead of waiting until all splits and merges are done
    #[arg(long)]
    no_wait: bool,
    /// How long to wait for all splits and merges; falls back to --timeout if that is set [default: 10m]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    wait: Option<Duration>,
    #[command(flatten)]
    common: Common,
}

/// Arguments of `thalweg stream change --retention`.
#[derive(Args, Debug)]
pub(crate) struct RetentionArgs {
    /// The stream
    stream: StreamArg,
    /// How long records stay readable: 24h to 365d; for a topic also longer, or unlimited
    #[arg(value_name = "DURATION", value_parser = parse_hours, allow_negative_numbers = true)]
    retention: u32,
    /// Do not ask for confirmation if a lower retention deletes records
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    common: Common,
}

/// Runs the command.
pub(crate) async fn run(command: StreamCommand) -> anyhow::Result<()> {
    match command {
        StreamCommand::Create(args) => create::run(args).await,
        StreamCommand::Delete(args) => delete(args).await,
        StreamCommand::Ls(args) => {
            let cluster = args.common.connect.open()?;
            let streams = cluster.wait("listing the streams", cluster.streams().list()).await?;
            let sizes = cluster.wait("fetching the stream sizes", cluster.streams().sizes()).await.unwrap_or_default();
            show::streams(&streams, &sizes, args.common.output.format())
        }
        StreamCommand::Describe(args) => {
            let cluster = args.common.connect.open_for(&args.stream).await?;
            show_with_size(&cluster, &described(&cluster, &args.stream).await?, args.common.output.format()).await
        }
        StreamCommand::Shards(args) => shards(args).await,
        StreamCommand::Hot(args) => hot::run(args).await,
        StreamCommand::Split(args) => split(args).await,
        StreamCommand::Merge(args) => merge(args).await,
        StreamCommand::Scale(args) => scale::run(args).await,
        StreamCommand::Retention(args) => retention(args).await,
        StreamCommand::Trim(args) => trim::run(args).await,
        StreamCommand::Change(args) | StreamCommand::Set(args) => set::run(args).await,
        StreamCommand::Check(args) => check::run(args).await,
        StreamCommand::Consumers(args) => {
            let cluster = args.common.connect.open_for(&args.stream).await?;
            let doing = format!("listing the consumers of `{}`", args.stream);
            let consumers = cluster.wait(doing, cluster.streams().consumers(&args.stream)).await?;
            show::consumers(&consumers, args.common.output.format())
        }
    }
}

async fn described(cluster: &Connection, stream: &StreamName) -> anyhow::Result<StreamDescription> {
    Ok(cluster.wait(format!("describing `{stream}`"), cluster.streams().describe(stream)).await?)
}

/// Prints a stream. Its size is shown as unknown if the node or the access key does not give it.
async fn show_with_size(cluster: &Connection, stream: &StreamDescription, format: Format) -> anyhow::Result<()> {
    let size = cluster.wait(format!("fetching the size of `{}`", stream.name), whole_size(cluster, &stream.name)).await;
    let is_tiered = stream.settings.keep_local_secs.is_some() || size.as_ref().is_some_and(|it| it.tiered_bytes > 0);
    let mut stream = stream.clone();
    // Nodes of earlier releases tell the grace period only to administrators.
    if is_tiered && stream.trimmed_until.is_none() {
        let source = cluster
            .wait(format!("describing `{}`", stream.name), cluster.client().backups().source(&stream.name))
            .await;
        stream.retention_grace = source.ok().and_then(|source| source.definition.retention_grace);
    }
    show::stream(&stream, size.as_ref(), format)
}

/// The size of a stream. It waits a moment for shards that elect their leader, as after a start, whose bytes would be missing.
async fn whole_size(cluster: &Connection, stream: &StreamName) -> Option<StreamSize> {
    const PATIENCE: Duration = Duration::from_secs(5);
    const INTERVAL: Duration = Duration::from_millis(100);
    let deadline = tokio::time::Instant::now() + PATIENCE.min(cluster.client().request_timeout() / 2);
    let mut size = cluster.streams().size(stream).await.ok()?;
    while size.unknown_shards > 0 && tokio::time::Instant::now() < deadline {
        tokio::time::sleep(INTERVAL).await;
        size = cluster.streams().size(stream).await.unwrap_or(size);
    }
    Some(size)
}

/// The command that shows the outcome of a change, for error messages.
fn describe_command(stream: &StreamName) -> String {
    format!("thalweg stream describe {stream}")
}

fn shards_command(stream: &StreamName) -> String {
    format!("thalweg stream shards {stream}")
}

async fn delete(args: DeleteArgs) -> anyhow::Result<()> {
    let deletion = Deletion::of_records(&args.stream, None, &args.connect);
    deletion.warn_unless(args.yes).await;
    confirm::by_name("delete stream", args.stream.as_str(), args.yes)?;
    let cluster = args.connect.open_for(&args.stream).await?;
    if !args.now {
        deletion.let_jobs_catch_up(&cluster).await;
    }
    let loss = deletion.count(&cluster).await;
    let streams = cluster.streams();
    let deleting = async {
        match args.with_consumers {
            true => streams.delete_with_consumers(&args.stream).await,
            false => streams.delete(&args.stream).await,
        }
    };
    cluster.change(format!("deleting `{}`", args.stream), "thalweg stream ls", deleting).await?;
    tell(&format!("deleted the stream `{}`", args.stream));
    loss.tell();
    deletion.tell_dependents("lost", cluster.watcher()).await;
    Ok(())
}

async fn shards(args: ShardsArgs) -> anyhow::Result<()> {
    let filter = if args.open { ShardFilter::AtLatest } else { ShardFilter::FromTrimHorizon };
    let which = ListShards { filter, ..ListShards::default() };
    let cluster = args.common.connect.open_for(&args.stream).await?;
    let doing = format!("listing the shards of `{}`", args.stream);
    let shards = cluster.wait(doing, cluster.streams().list_shards(&args.stream, which)).await?;
    show::shards(&shards, args.common.output.format())
}

async fn split(args: SplitArgs) -> anyhow::Result<()> {
    let SplitArgs { stream, shard, at, common } = args;
    let cluster = common.connect.open_for(&stream).await?;
    let doing = format!("splitting {shard} of `{stream}`");
    let children = cluster.change(doing, &shards_command(&stream), cluster.streams().split(&stream, shard, at)).await?;
    show::shards(&children, common.output.format())
}

/// Merges two shards, given in either order.
async fn merge(args: MergeArgs) -> anyhow::Result<()> {
    let MergeArgs { stream, shard, adjacent, common } = args;
    let cluster = common.connect.open_for(&stream).await?;
    let doing = format!("merging {shard} and {adjacent} of `{stream}`");
    let shards = cluster.wait(&doing, cluster.streams().list_shards(&stream, ListShards::default())).await?;
    let start = |id: ShardId| shards.iter().find(|shard| shard.id == id).map(|shard| shard.range.start());
    let (lower, upper) = match (start(shard), start(adjacent)) {
        (Some(a), Some(b)) if a > b => (adjacent, shard),
        _ => (shard, adjacent),
    };
    let child = cluster.change(doing, &shards_command(&stream), cluster.streams().merge(&stream, lower, upper)).await?;
    show::shards(&[child], common.output.format())
}

async fn retention(args: RetentionArgs) -> anyhow::Result<()> {
    let RetentionArgs { stream, retention, yes, common } = args;
    retention::confirm(&common.connect, &stream, retention, yes).await?;
    let cluster = common.connect.open_for(&stream).await?;
    let doing = format!("changing the retention of `{stream}`");
    let changing = cluster.streams();
    let changed = cluster.change(doing, &describe_command(&stream), changing.set_retention(&stream, retention)).await?;
    show_with_size(&cluster, &changed, common.output.format()).await
}
