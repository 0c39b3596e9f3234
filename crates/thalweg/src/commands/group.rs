//! `thalweg group`: creating, describing, moving and deleting consumer groups.
//!
//! [`show`] prints results.

mod show;

use clap::{Args, Subcommand};
use thalweg_cli::confirm;
use thalweg_client::readers::ReaderKind;
use thalweg_client::{CallError, GroupStart, MoveEffect, Reason, SequenceNumber, ShardId, ShardStart, StartPosition};
use thalweg_types::{Clock, SystemClock};

use crate::cli::{ConnectArgs, Format, OutputArgs};
use crate::exit::Failure;
use crate::names::{self, StreamArg};
use crate::output::tell;
use crate::start::{Start, for_all_shards, for_one_shard};
use thalweg_sql_filter::Filter;

/// What to do with consumer groups.
#[derive(Debug, Subcommand)]
pub(crate) enum GroupCommand {
    /// Create a consumer group; `thalweg work` does it too
    Create(CreateArgs),
    /// List the consumer groups of a stream
    ///
    /// The table also shows its KCL applications.
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Show a group: its members, its position in each shard, and how far it is behind
    Describe(NameArgs),
    /// Move a group to another position, in all shards or in one
    Seek(SeekArgs),
    /// Delete a group and its positions; the records stay
    Delete(DeleteArgs),
}

const FROM_HELP: &str = "Where it starts: trim-horizon (the oldest record), latest, -1h (an hour ago), or a time such as \
     2026-12-20T06:36:38+01:00 (without an offset: UTC)";

/// Arguments of `thalweg group create`.
#[derive(Args, Debug)]
pub(crate) struct CreateArgs {
    /// The stream
    stream: StreamArg,
    /// Its name: letters, digits, `_`, `-` and `.`
    #[arg(value_parser = names::plain)]
    group: String,
    #[arg(long, value_name = "PLACE", default_value = "trim-horizon", allow_hyphen_values = true,
        value_parser = for_all_shards, help = FROM_HELP)]
    from: Start,
    /// Only records that meet this condition of SQL, such as "status = 'failed' AND _key LIKE 'eu-%'"
    #[arg(long = "where", value_name = "CONDITION")]
    filter: Option<Filter>,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg group ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    /// The stream
    stream: StreamArg,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg group describe`.
#[derive(Args, Debug)]
pub(crate) struct NameArgs {
    /// The stream
    stream: StreamArg,
    /// The group
    #[arg(value_parser = names::plain)]
    group: String,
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
  thalweg group seek orders billing --to -1h              the last hour again
  thalweg group seek orders billing --to latest --shard 3
  thalweg group seek orders billing --after 4960…         go on after a record that cannot be handled")]
pub(crate) struct SeekArgs {
    /// The stream
    stream: StreamArg,
    /// The group
    #[arg(value_parser = names::plain)]
    group: String,
    /// Where it continues: trim-horizon (the oldest record), latest, -1h (an hour ago), a time such as
    /// 2026-12-20T06:36:38+01:00 (without an offset: UTC), or the sequence number of a record
    #[arg(long, value_name = "PLACE", allow_hyphen_values = true, value_parser = for_one_shard,
        required_unless_present = "after")]
    to: Option<Start>,
    /// Continue after the record with this sequence number, as if it were handled
    #[arg(long, value_name = "SEQUENCE_NUMBER", conflicts_with = "to")]
    after: Option<SequenceNumber>,
    /// Move the group in this shard only
    #[arg(long, value_parser = names::shard)]
    shard: Option<ShardId>,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg group delete`.
#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    /// The stream
    stream: StreamArg,
    /// The group
    #[arg(value_parser = names::plain)]
    group: String,
    /// Do not ask for confirmation
    #[arg(long)]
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
            let CreateArgs { stream, group, from, filter, connect, output } = args;
            let cluster = connect.open_for(&stream).await?;
            let (groups, look) = (cluster.client().groups(), format!("thalweg group ls {stream}"));
            let creating =
                groups.create_filtered(&stream, &group, group_start(from), filter.as_ref().map_or("", Filter::text));
            let created = cluster.change(format!("creating the consumer group `{group}`"), &look, creating).await?;
            show::groups(&[created], None, output.format())
        }
        GroupCommand::Ls(args) => {
            let cluster = args.connect.open_for(&args.stream).await?;
            let doing = format!("listing the consumer groups of `{}`", args.stream);
            let stream = &*args.stream;
            let groups = cluster.wait(doing, cluster.client().groups().list(stream)).await?;
            let health = |kind| cluster.health(move |all| all.of_kind(kind).of_stream(Some(stream)));
            show::groups(&groups, Some(&health(ReaderKind::Group).await), args.output.format())?;
            // Scripts read a group from each line of JSON.
            if args.output.format() == Format::Json {
                return Ok(());
            }
            match cluster.client().kcl_applications(&args.stream).await {
                Ok(applications) if applications.is_empty() => {}
                Ok(applications) => show::kcl_applications(&applications, &health(ReaderKind::Kcl).await)?,
                // A node of an earlier version does not know the call.
                Err(CallError::Refused(error))
                    if matches!(error.reason, Reason::InvalidArgument | Reason::PermissionDenied) => {}
                Err(error) => tell(&format!("applications of the KCL are not shown: {error}")),
            }
            Ok(())
        }
        GroupCommand::Describe(args) => {
            let cluster = args.connect.open_for(&args.stream).await?;
            let doing = format!("describing the consumer group `{}`", args.group);
            let described = cluster.wait(doing, cluster.client().groups().describe(&args.stream, &args.group)).await?;
            let health = cluster
                .health(|all| all.of_kind(ReaderKind::Group).of_stream(Some(&args.stream)).named(&args.group))
                .await;
            show::group(&described, health.first(), args.output.format())
        }
        GroupCommand::Seek(args) => seek(args).await,
        GroupCommand::Delete(args) => {
            tell(
                "warning: a worker that starts creates the group anew, and handles all records again that the stream still \
                 has. To pass over those that wait, use `thalweg group seek --to latest`",
            );
            confirm::by_typing("delete the consumer group", &args.group, "its positions are lost", args.yes)?;
            let cluster = args.connect.open_for(&args.stream).await?;
            let (groups, look) = (cluster.client().groups(), format!("thalweg group ls {}", args.stream));
            let deleting = groups.delete(&args.stream, &args.group);
            cluster.change(format!("deleting the consumer group `{}`", args.group), &look, deleting).await?;
            tell(&format!("the consumer group `{}` is deleted", args.group));
            Ok(())
        }
    }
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
            (None, None) => return Err(Failure::usage("--to or --after says where the group continues")),
        };
        match args.shard {
            Some(shard) if shard != number.shard() => {
                Err(Failure::usage(format!("the record is in {}, not in {shard}: leave out --shard", number.shard())))
            }
            _ => Ok(Move::In(number.shard(), start(number))),
        }
    }
}

/// Shows what the move would deliver again or pass over, asks, and moves the group.
async fn seek(args: SeekArgs) -> anyhow::Result<()> {
    let to = Move::of(&args)?;
    let SeekArgs { stream, group, yes, connect, output, .. } = args;
    let cluster = connect.open_for(&stream).await?;
    let groups = cluster.client().groups();
    if !yes {
        // One after the other: the second answer relies on what the leaders have measured for the first.
        let present = cluster.wait(format!("describing `{group}`"), groups.describe(&stream, &group)).await?;
        let previewing = format!("previewing the move of `{group}`");
        let moved = match to {
            Move::InAll(start) => cluster.wait(previewing, groups.preview_seek(&stream, &group, start)).await?,
            Move::In(shard, start) => {
                cluster.wait(previewing, groups.preview_seek_shard(&stream, &group, shard, start)).await?
            }
        };
        let effect = MoveEffect::of(&present.shards, &moved.shards);
        let effect = format!("{}; from {} on, {effect}", show::summary(&present), shown(to));
        confirm::by_typing("move the consumer group", &group, &effect, yes)?;
    }
    let (doing, look) = (format!("moving `{group}`"), format!("thalweg group describe {stream} {group}"));
    let moved = match to {
        Move::InAll(start) => cluster.change(doing, &look, groups.seek(&stream, &group, start)).await?,
        Move::In(shard, start) => {
            cluster.change(doing, &look, groups.seek_shard(&stream, &group, shard, start)).await?
        }
    };
    show::groups(&[moved], None, output.format())
}

fn shown(to: Move) -> String {
    match to {
        Move::InAll(start) => show::start(start),
        Move::In(shard, ShardStart::Common(start)) => format!("{} in {shard}", show::start(start)),
        Move::In(shard, ShardStart::At(_)) => format!("the record in {shard}"),
        Move::In(shard, ShardStart::After(_)) => format!("the record after it in {shard}"),
    }
}
