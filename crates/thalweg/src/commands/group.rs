//! `thalweg group`: creating, describing, moving and deleting consumer groups.
//!
//! [`list`] finds the groups of all streams, and [`show`] prints results. [`kcl`] handles KCL applications.

mod kcl;
mod list;
mod show;

use clap::{Args, Subcommand};
use thalweg_cli::confirm;
use thalweg_client::readers::{ReaderKind, ReaderState};
use thalweg_client::{
    CallError, GroupStart, MoveEffect, Reason, SequenceNumber, ShardId, ShardStart, StartPosition, StreamName,
};
use thalweg_types::{Clock, SystemClock, trim_invisible, visible};

use super::job::LsArgs;
use crate::cli::{ConnectArgs, OutputArgs};
use crate::connection::Connection;
use crate::exit::Failure;
use crate::names::{self, StreamArg};
use crate::output::tell;
use crate::start::{Start, for_all_shards, for_one_shard, position_help};
use thalweg_sql_filter::Filter;

/// What to do with consumer groups.
#[derive(Debug, Subcommand)]
pub(crate) enum GroupCommand {
    /// Create a consumer group; `thalweg work` also creates one if needed
    #[command(override_usage = usage("create"))]
    Create(CreateArgs),
    /// List the consumer groups of all streams, or of one
    ///
    /// The table also shows KCL applications.
    #[command(visible_alias = "list")]
    Ls(ListArgs),
    /// Show a group's members, and its position and lag in each shard or partition
    #[command(visible_alias = "show")]
    #[command(override_usage = usage("describe"))]
    Describe(NameArgs),
    /// Move a group or a stopped KCL application to another position, in all shards or in one
    #[command(override_usage = usage("seek"))]
    Seek(SeekArgs),
    /// Delete a group and its positions; the records are kept
    #[command(visible_alias = "rm")]
    #[command(override_usage = usage("delete"))]
    Delete(DeleteArgs),
}

fn usage(verb: &str) -> String {
    format!(
        "thalweg group {verb} [OPTIONS] <STREAM> <GROUP>\n       thalweg group {verb} [OPTIONS] <GROUP> --stream <STREAM>"
    )
}

/// Names a group, as `NAME --stream STREAM`, `STREAM NAME` or `STREAM/NAME`.
#[derive(Args, Debug)]
struct GroupArgs {
    /// Name of the group, which is unique within its stream (letters, digits, `_`, `-` and `.`; Kafka clients may use others)
    #[arg(value_name = "GROUP", value_parser = untrimmed)]
    first: String,
    #[arg(value_name = "GROUP", value_parser = untrimmed, hide = true, conflicts_with = "stream")]
    second: Option<String>,
    /// The group's stream. You can also put it before the name: STREAM NAME, or STREAM/NAME
    #[arg(long)]
    stream: Option<StreamArg>,
}

impl GroupArgs {
    fn stream_and_name(&self) -> Result<(StreamArg, String), Failure> {
        let (stream, name) = match (&self.stream, &self.second) {
            (Some(stream), _) => return Ok((stream.clone(), self.first.clone())),
            (None, Some(name)) => (self.first.as_str(), name.as_str()),
            (None, None) => split_stream(&self.first).ok_or_else(|| {
                Failure::usage(
                    "the group's stream is missing: add --stream STREAM; `thalweg group ls` lists all groups",
                )
            })?,
        };
        Ok((stream.parse::<StreamArg>().map_err(Failure::usage)?, name.to_owned()))
    }
}

/// Accepts a name that is not blank, exactly as it was typed.
fn untrimmed(given: &str) -> Result<String, String> {
    names::plain(given).map(|_| given.to_owned())
}

/// The existing group that a typed name means. Blanks around it are ignored, unless a Kafka group has exactly this name.
async fn resolve(cluster: &Connection, stream: &StreamName, typed: &str) -> anyhow::Result<String> {
    let trimmed = trim_invisible(typed);
    if trimmed == typed {
        return Ok(typed.to_owned());
    }
    let groups = cluster.client().groups();
    let all = cluster.wait("listing the consumer groups", groups.list(stream)).await?;
    let is_exact = all.iter().any(|group| group.name == typed);
    Ok(String::from(if is_exact { typed } else { trimmed }))
}

/// Splits `STREAM/NAME`. The ARN of a stream contains one slash, and the name of a Kafka group any number.
fn split_stream(both: &str) -> Option<(&str, &str)> {
    let (slash, _) = both.match_indices('/').nth(usize::from(trim_invisible(both).starts_with("arn:")))?;
    Some((&both[..slash], &both[slash + 1..]))
}

/// Arguments of `thalweg group create`.
#[derive(Args, Debug)]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    group: GroupArgs,
    #[arg(long, value_name = "POSITION", default_value = "trim-horizon", allow_hyphen_values = true,
        value_parser = for_all_shards, help = position_help("Where to start reading"))]
    from: Start,
    /// Only records that match this SQL condition, such as "status = 'failed' AND _key LIKE 'eu-%'"
    #[arg(long = "where", value_name = "CONDITION")]
    filter: Option<Filter>,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg group ls`.
#[derive(Args, Debug)]
pub(crate) struct ListArgs {
    /// List only KCL applications, which JSON output otherwise omits
    #[arg(long)]
    kcl: bool,
    #[command(flatten)]
    common: LsArgs,
}

/// Arguments of `thalweg group describe`.
#[derive(Args, Debug)]
pub(crate) struct NameArgs {
    #[command(flatten)]
    group: GroupArgs,
    /// The name is that of a KCL application; this is the default if no group has the name
    #[arg(long)]
    kcl: bool,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg group seek`.
#[derive(Args, Debug)]
#[command(after_help = "\
A sequence number moves the group in its own shard only.
Examples:
  thalweg group seek billing --stream orders --to -1h              replay the last hour
  thalweg group seek billing --stream orders --to latest --shard 3
  thalweg group seek billing --stream orders --after 4960…         resume after this record")]
pub(crate) struct SeekArgs {
    #[command(flatten)]
    group: GroupArgs,
    /// The name is that of a KCL application; this is the default if no group has the name
    #[arg(long)]
    kcl: bool,
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, value_parser = for_one_shard,
        required_unless_present = "after",
        help = position_help("Where to resume reading") + ", or the sequence number of a record")]
    to: Option<Start>,
    /// Resume after the record with this sequence number, as if it had been processed
    #[arg(long, value_name = "SEQUENCE_NUMBER", conflicts_with = "to")]
    after: Option<SequenceNumber>,
    /// Move the group in this shard only
    #[arg(long, value_parser = names::shard)]
    shard: Option<ShardId>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg group delete`.
#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    #[command(flatten)]
    group: GroupArgs,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// The start of a group that the command line names.
pub(super) fn group_start(start: Start) -> GroupStart {
    start.tell_if_utc();
    match start.of_stream(SystemClock.now()) {
        StartPosition::At(time) => GroupStart::At(time),
        StartPosition::Latest => GroupStart::Latest,
        StartPosition::TrimHorizon | StartPosition::Resume(_) => GroupStart::TrimHorizon,
    }
}

/// Runs the command.
pub(crate) async fn run(command: GroupCommand) -> anyhow::Result<()> {
    match command {
        GroupCommand::Create(args) => {
            let CreateArgs { group, from, filter, connect, output } = args;
            crate::condition::note_data_prefix(filter.as_ref().map_or("", Filter::text));
            let (stream, group) = group.stream_and_name()?;
            let group = trim_invisible(&group).to_owned();
            let cluster = connect.open_for(&stream).await?;
            let (groups, look) = (cluster.client().groups(), format!("thalweg group ls --stream {stream}"));
            let creating =
                groups.create_filtered(&stream, &group, group_start(from), filter.as_ref().map_or("", Filter::text));
            let created = cluster.change(format!("creating the consumer group `{group}`"), &look, creating).await?;
            show::groups(&[(StreamName::clone(&stream), created)], None, output.format())
        }
        GroupCommand::Ls(args) => list::run(args).await,
        GroupCommand::Describe(args) => describe(args).await,
        GroupCommand::Seek(args) => seek(args).await,
        GroupCommand::Delete(args) => {
            let (stream, group) = args.group.stream_and_name()?;
            tell(
                "warning: the next worker that starts will recreate the group and reprocess all records in the \
                 stream. To skip the backlog instead, use `thalweg group seek --to latest`. Kafka clients start at \
                 the position set by `auto.offset.reset`",
            );
            confirm::by_typing(
                "delete the consumer group",
                trim_invisible(&group),
                "its positions will be lost",
                args.yes,
            )?;
            let cluster = args.connect.open_for(&stream).await?;
            let group = resolve(&cluster, &stream, &group).await?;
            let (groups, look) = (cluster.client().groups(), format!("thalweg group ls --stream {stream}"));
            let deleting = groups.delete(&stream, &group);
            cluster.change(format!("deleting the consumer group `{group}`"), &look, deleting).await?;
            tell(&format!("deleted the consumer group `{group}`"));
            Ok(())
        }
    }
}

async fn describe(args: NameArgs) -> anyhow::Result<()> {
    let (stream, group) = args.group.stream_and_name()?;
    let cluster = args.connect.open_for(&stream).await?;
    let group = resolve(&cluster, &stream, &group).await?;
    let doing = format!("describing the consumer group `{group}`");
    let groups = cluster.client().groups();
    let health = || cluster.health(|all| all.of_kind(ReaderKind::Group).of_stream(Some(&stream)).named(&group));
    let described = cluster.wait(doing, groups.describe_with_partitions(&stream, &group)).await;
    let is_missing = described.as_ref().is_err_and(|error| error.reason() == Some(Reason::GroupNotFound));
    if args.kcl || is_missing && kcl::exists(&cluster, &stream, &group).await {
        return kcl::describe(&cluster, &stream, &group, args.output.format()).await;
    }
    if is_missing && let Some(refused) = health().await.iter().find(|health| health.state() == ReaderState::Failing) {
        tell(&format!("Kafka clients use this group, but {}", visible(refused.reason())));
    }
    let (described, kafka) = described?;
    show::group(&described, &kafka, health().await.first(), args.output.format())
}

/// Where a group is moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Move {
    InAll(GroupStart),
    In(ShardId, ShardStart),
}

impl Move {
    fn of(args: &SeekArgs) -> Result<Move, Failure> {
        let (number, start): (SequenceNumber, fn(SequenceNumber) -> ShardStart) = match (args.to, args.after) {
            (Some(Start::Sequence(number)), _) => (number, ShardStart::At),
            (Some(to), _) => {
                let start = group_start(to);
                return Ok(args.shard.map_or(Move::InAll(start), |shard| Move::In(shard, ShardStart::Common(start))));
            }
            (None, Some(number)) => (number, ShardStart::After),
            (None, None) => return Err(Failure::usage("specify the new position with --to or --after")),
        };
        match args.shard {
            Some(shard) if shard != number.shard() => {
                Err(Failure::usage(format!("the record is in {}, not in {shard}: omit --shard", number.shard())))
            }
            _ => Ok(Move::In(number.shard(), start(number))),
        }
    }
}

async fn seek(args: SeekArgs) -> anyhow::Result<()> {
    let to = Move::of(&args)?;
    let (stream, group) = args.group.stream_and_name()?;
    let cluster = args.connect.open_for(&stream).await?;
    let group = resolve(&cluster, &stream, &group).await?;
    if !args.kcl {
        let moved = seek_group(&cluster, &stream, &group, to, &args).await;
        let reason = moved.as_ref().err().and_then(|error| error.downcast_ref::<CallError>()?.reason());
        if reason != Some(Reason::GroupNotFound) || !kcl::exists(&cluster, &stream, &group).await {
            return moved;
        }
    }
    kcl::seek(&cluster, &stream, &group, to, &args).await
}

/// Shows what the move would deliver again or skip, asks, and moves the group.
async fn seek_group(
    cluster: &Connection,
    stream: &StreamName,
    group: &str,
    to: Move,
    args: &SeekArgs,
) -> anyhow::Result<()> {
    let SeekArgs { yes, ref output, .. } = *args;
    let groups = cluster.client().groups();
    if !yes {
        // One after the other: the second answer relies on what the leaders have measured for the first.
        let present = cluster.wait(format!("describing `{group}`"), groups.describe(stream, group)).await?;
        let previewing = format!("previewing the move of `{group}`");
        let moved = match to {
            Move::InAll(start) => cluster.wait(previewing, groups.preview_seek(stream, group, start)).await?,
            Move::In(shard, start) => {
                cluster.wait(previewing, groups.preview_seek_shard(stream, group, shard, start)).await?
            }
        };
        let effect = MoveEffect::of(&present.shards, &moved.shards);
        let effect = format!("{}; starting from {}, {effect}", show::summary(&present), shown(to));
        confirm::by_typing("move the consumer group", trim_invisible(group), &effect, yes)?;
    }
    let doing = format!("moving `{group}`");
    // The name of a Kafka group may contain characters that a shell interprets.
    let is_plain = group.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.:".contains(&byte));
    let look = match is_plain && !group.starts_with('-') {
        true => format!("thalweg group describe {group} --stream {stream}"),
        false => format!("thalweg group ls --stream {stream}"),
    };
    let moved = match to {
        Move::InAll(start) => cluster.change(doing, &look, groups.seek(stream, group, start)).await?,
        Move::In(shard, start) => cluster.change(doing, &look, groups.seek_shard(stream, group, shard, start)).await?,
    };
    show::groups(&[(stream.clone(), moved)], None, output.format())
}

fn shown(to: Move) -> String {
    match to {
        Move::InAll(start) => show::start(start),
        Move::In(shard, ShardStart::Common(start)) => format!("{} in {shard}", show::start(start)),
        Move::In(shard, ShardStart::At(_)) => format!("the specified record in {shard}"),
        Move::In(shard, ShardStart::After(_)) => format!("the record after the specified one in {shard}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_group_may_contain_slashes_after_its_stream() {
        assert_eq!(split_stream("orders/eu/billing"), Some(("orders", "eu/billing")));
        let arn = "arn:aws:kinesis:eu-west-1:123456789012:stream/orders";
        assert_eq!(split_stream(&format!("{arn}/eu/billing")), Some((arn, "eu/billing")));
        assert_eq!([split_stream("billing"), split_stream(arn)], [None, None]);
    }
}
