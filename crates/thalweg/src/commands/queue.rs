//! `thalweg queue`: creating, describing, changing, pausing, moving and deleting queues.
//!
//! [`dead_letters`] has the commands for those, and [`show`] prints results.

mod dead_letters;
mod show;

use std::time::Duration;

use clap::{Args, Subcommand};
use thalweg_cli::confirm;
use thalweg_client::queues::{CreateQueueRequest, QueueSettings, QueueTiming, UpdateQueueRequest};
use thalweg_client::readers::ReaderKind;
use thalweg_client::sizes::LossSubject;
use thalweg_client::{GroupStart, wire};
use thalweg_input::duration;

use super::group::group_start;
use crate::cli::{ConnectArgs, OutputArgs};
use crate::exit::Failure;
use crate::loss::Deletion;
use crate::names::{self, StreamArg};
use crate::output::tell;
use crate::start::{Start, for_all_shards};

/// The command that lists the queues, for error messages.
const LOOK: &str = "thalweg queue ls";

/// What to do with queues.
#[derive(Debug, Subcommand)]
pub(crate) enum QueueCommand {
    /// Create a queue, in which each record of a stream goes to one of many workers
    Create(CreateArgs),
    /// List the queues of all streams, or of one
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Show a queue: how many records are visible, in flight and dead
    Describe(NameArgs),
    /// Change the settings of a queue; they count for later receives
    Change(ChangeArgs),
    /// Hand out no more records; workers wait, and may finish those that they have
    Pause(NameArgs),
    /// Let a paused queue go on
    Resume(NameArgs),
    /// List the dead letters of a queue, with their reasons
    DeadLetters(dead_letters::ListArgs),
    /// Make dead letters visible in the queue again: all, or those that are named
    Restore(dead_letters::ChosenArgs),
    /// Delete dead letters from the queue: all, or those that are named; the stream keeps their records
    DropDeadLetters(dead_letters::DropArgs),
    /// Start a queue anew at another position; `--to latest` empties it
    Seek(SeekArgs),
    /// Empty a queue, as `seek --to latest` does; the stream keeps the records
    Purge(ConfirmedArgs),
    /// Delete a queue with its dead letters; the stream keeps the records
    Delete(DeleteArgs),
}

/// The settings of a queue.
#[derive(Args, Debug)]
struct SettingsArgs {
    /// How long a received record is hidden unless its worker extends that, up to 12h [default: 30s]
    #[arg(long, value_name = "TIME", value_parser = hidden_time)]
    visibility: Option<Duration>,
    /// A record that was received this often without success becomes a dead letter, up to 1000; 0 for never [default: 6]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(..=1_000))]
    max_receives: Option<u32>,
    /// How long after its arrival a record is first handed out, up to 12h [default: 0]
    #[arg(long, value_name = "TIME", value_parser = hidden_time)]
    delay: Option<Duration>,
    /// A job has failed when its handler has run this long, up to 12h; 0 for no limit [default: 0]
    #[arg(long, value_name = "TIME", value_parser = hidden_time)]
    time_limit: Option<Duration>,
}

pub(super) fn hidden_time(given: &str) -> Result<Duration, String> {
    let time = if given == "0" { Duration::ZERO } else { duration::parse(given).map_err(|error| error.to_string())? };
    if time > Duration::from_secs(12 * 3_600) { Err("a record is hidden for at most 12h".to_owned()) } else { Ok(time) }
}

impl SettingsArgs {
    fn timing(&self) -> QueueTiming {
        let millis = |time: Duration| time.as_millis() as u64;
        QueueTiming { delay_ms: self.delay.map(millis), time_limit_ms: self.time_limit.map(millis) }
    }

    fn settings(&self) -> QueueSettings {
        let visibility_ms = self.visibility.map(|time| time.as_millis() as u64);
        QueueSettings { visibility_ms, max_receives: self.max_receives }
    }
}

/// Names a queue.
#[derive(Args, Debug)]
pub(crate) struct NameArgs {
    /// The queue: letters, digits, `_`, `-` and `.`; unique in the cluster
    #[arg(value_parser = names::plain)]
    name: String,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg queue create`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  thalweg queue create crm --stream signups
  thalweg work signups --queue crm -- ./handler")]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    queue: NameArgs,
    /// The stream
    #[arg(long)]
    stream: StreamArg,
    /// Where it starts: trim-horizon (the oldest record), latest, -1h (an hour ago), or a time such as
    /// 2026-12-20T06:36:38+01:00 (without an offset: UTC)
    #[arg(long, value_name = "PLACE", default_value = "trim-horizon", allow_hyphen_values = true,
        value_parser = for_all_shards)]
    from: Start,
    #[command(flatten)]
    settings: SettingsArgs,
}

/// Arguments of `thalweg queue change`.
#[derive(Args, Debug)]
pub(crate) struct ChangeArgs {
    #[command(flatten)]
    queue: NameArgs,
    #[command(flatten)]
    settings: SettingsArgs,
}

/// Arguments of `thalweg queue ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    /// Only those of this stream
    stream: Option<StreamArg>,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Names a queue for a change that cannot be undone.
#[derive(Args, Debug)]
pub(crate) struct ConfirmedArgs {
    #[command(flatten)]
    queue: NameArgs,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

/// Arguments of `thalweg queue seek`.
#[derive(Args, Debug)]
pub(crate) struct SeekArgs {
    #[command(flatten)]
    confirmed: ConfirmedArgs,
    /// Where it continues: trim-horizon (the oldest record), latest, -1h (an hour ago), or a time such as
    /// 2026-12-20T06:36:38+01:00 (without an offset: UTC)
    #[arg(long, value_name = "PLACE", allow_hyphen_values = true, value_parser = for_all_shards)]
    to: Start,
}

/// Arguments of `thalweg queue delete`.
#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    /// The queue
    #[arg(value_parser = names::plain)]
    name: String,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Runs the command.
pub(crate) async fn run(command: QueueCommand) -> anyhow::Result<()> {
    match command {
        QueueCommand::Create(args) => create(args).await,
        QueueCommand::Ls(LsArgs { stream, connect, output }) => {
            let cluster = match &stream {
                Some(stream) => connect.open_for(stream).await?,
                None => connect.open()?,
            };
            let found = cluster.wait("listing the queues", cluster.client().queues().list(stream.as_deref())).await?;
            let health = cluster.health(|all| all.of_kind(ReaderKind::Queue).of_stream(stream.as_deref())).await;
            show::queues(&found, Some(&health), output.format())
        }
        QueueCommand::Describe(NameArgs { name, connect, output }) => {
            let (cluster, doing) = (connect.open()?, format!("counting the records of `{name}`"));
            let described = cluster.wait(doing, cluster.client().queues().describe(&name)).await?;
            show::description(&described, cluster.health_of(ReaderKind::Queue, &name).await.as_ref(), output.format())
        }
        QueueCommand::Change(args) => change(args).await,
        QueueCommand::Pause(args) => pause(args, true).await,
        QueueCommand::Resume(args) => pause(args, false).await,
        QueueCommand::DeadLetters(args) => dead_letters::list(args).await,
        QueueCommand::Restore(args) => dead_letters::restore(args).await,
        QueueCommand::DropDeadLetters(args) => dead_letters::discard(args).await,
        QueueCommand::Seek(SeekArgs { confirmed: ConfirmedArgs { queue: args, yes }, to }) => {
            let effect = "workers get all records after the new position again, and none of those before it; dead \
                          letters are forgotten";
            confirm::by_typing("move the queue", &args.name, effect, yes)?;
            seek(args, group_start(to)).await
        }
        QueueCommand::Purge(ConfirmedArgs { queue: args, yes }) => {
            let effect = "workers get none of the records that wait now, and dead letters are forgotten";
            confirm::by_typing("empty the queue", &args.name, effect, yes)?;
            seek(args, GroupStart::Latest).await
        }
        QueueCommand::Delete(DeleteArgs { name, yes, connect }) => {
            let deletion = Deletion::of_job(LossSubject::Queue(name.clone()), &connect);
            deletion.warn_unless(yes).await;
            tell(&format!(
                "warning: a worker that starts creates `{name}` anew, and runs all finished jobs again that the stream \
                 still has. To empty a queue, use `thalweg queue purge {name}`, which is `queue seek --to latest`"
            ));
            confirm::by_typing("delete the queue", &name, "it is forgotten which records are done or dead", yes)?;
            let cluster = connect.open()?;
            let loss = deletion.count(&cluster).await;
            cluster.change(format!("deleting `{name}`"), LOOK, cluster.client().queues().delete(&name)).await?;
            tell(&format!("the queue `{name}` is deleted"));
            loss.tell();
            Ok(())
        }
    }
}

async fn create(CreateArgs { queue: args, stream, from, settings }: CreateArgs) -> anyhow::Result<()> {
    let (cluster, doing) = (args.connect.open_for(&stream).await?, format!("creating the queue `{}`", args.name));
    let request = CreateQueueRequest {
        queue: args.name,
        stream_name: stream.to_string(),
        settings: Some(settings.settings()),
        timing: Some(settings.timing()),
        start: Some(wire::to_group_start(group_start(from))),
        ..CreateQueueRequest::default()
    };
    let (created, _) = cluster.change(doing, LOOK, cluster.client().queues().create_with(request)).await?;
    show::queues(&[created], None, args.output.format())
}

async fn seek(NameArgs { name, connect, output }: NameArgs, to: GroupStart) -> anyhow::Result<()> {
    let cluster = connect.open()?;
    let moved = cluster.change(format!("moving `{name}`"), LOOK, cluster.client().queues().seek(&name, to)).await?;
    show::queues(&[moved], None, output.format())
}

async fn pause(NameArgs { name, connect, output }: NameArgs, paused: bool) -> anyhow::Result<()> {
    let cluster = connect.open()?;
    let doing = format!("{} `{name}`", if paused { "pausing" } else { "resuming" });
    let changed = cluster.change(doing, LOOK, cluster.client().queues().pause(&name, paused)).await?;
    show::queues(&[changed], None, output.format())
}

async fn change(ChangeArgs { queue: args, settings }: ChangeArgs) -> anyhow::Result<()> {
    let timing = Some(settings.timing()).filter(|timing| *timing != QueueTiming::default());
    let settings = Some(settings.settings()).filter(|settings| *settings != QueueSettings::default());
    if settings.is_none() && timing.is_none() {
        return Err(Failure::usage("say what to change: --visibility, --max-receives, --delay or --time-limit").into());
    }
    let (cluster, doing) = (args.connect.open()?, format!("changing `{}`", args.name));
    let request = UpdateQueueRequest { queue: args.name, settings, timing, ..UpdateQueueRequest::default() };
    let changed = cluster.change(doing, LOOK, cluster.client().queues().update(request)).await?;
    show::queues(&[changed], None, args.output.format())
}
