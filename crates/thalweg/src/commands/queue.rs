//! `thalweg queue`: creating, describing, changing, pausing, moving and deleting queues.
//!
//! [`dead_letters`] has the commands for those, and [`show`] prints results.

mod dead_letters;
mod show;

use std::time::Duration;

use clap::{Args, Subcommand};
use thalweg_cli::confirm;
use thalweg_client::queues::{
    CreateQueueRequest, QueueDescription, QueueSettings, QueueSummary, QueueTiming, UpdateQueueRequest,
};
use thalweg_client::readers::ReaderKind;
use thalweg_client::sizes::LossSubject;
use thalweg_client::{CallError, Client, GroupStart, StreamName, wire};
use thalweg_input::duration;

use super::group::group_start;
use super::job::{self, ConfirmedArgs, Job, LsArgs, NameArgs, SeekArgs, SourceArgs};
use crate::exit::Failure;
use crate::output::tell;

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
    /// Count a queue's visible, in-flight and dead-lettered records
    #[command(visible_alias = "show")]
    Describe(NameArgs),
    /// Change the settings of a queue; they apply to records received from then on
    #[command(visible_alias = "set", alias = "update")]
    Change(ChangeArgs),
    /// Pause a queue; workers receive no new records, but can finish the ones they have
    Pause(NameArgs),
    /// Resume a paused queue
    Resume(NameArgs),
    /// List the dead letters of a queue, with their reasons
    DeadLetters(dead_letters::ListArgs),
    /// Redrive all or selected dead letters by making them visible in the queue again
    #[command(visible_alias = "put-back", alias = "redrive")]
    Restore(dead_letters::ChosenArgs),
    /// Delete all or selected dead letters from the queue; the stream keeps their records
    DropDeadLetters(dead_letters::DropArgs),
    /// Reset a queue to another position; `--to latest` empties it
    Seek(SeekArgs),
    /// Empty a queue, as `seek --to latest` does; the stream keeps the records
    Purge(ConfirmedArgs),
    /// Delete a queue with its dead letters; the stream keeps the records
    #[command(visible_alias = "rm")]
    Delete(ConfirmedArgs),
}

/// The settings of a queue.
#[derive(Args, Debug)]
struct SettingsArgs {
    /// Visibility timeout: how long a received record is hidden from other workers unless extended, up to 12h [default:
    /// 30s]
    #[arg(long, value_name = "TIME", value_parser = hidden_time)]
    visibility: Option<Duration>,
    /// Number of unsuccessful receives after which a record is dead-lettered, up to 1000; 0 for no limit [default: 6]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(..=1_000))]
    max_receives: Option<u32>,
    /// How long to delay the first delivery of a record after it arrives, up to 12h [default: 0]
    #[arg(long, value_name = "TIME", value_parser = hidden_time)]
    delay: Option<Duration>,
    /// How long a handler may run before its job fails, up to 12h; 0 for no limit [default: 0]
    #[arg(long, value_name = "TIME", value_parser = hidden_time)]
    time_limit: Option<Duration>,
}

pub(super) fn hidden_time(given: &str) -> Result<Duration, String> {
    let time = if given == "0" { Duration::ZERO } else { duration::parse(given).map_err(|error| error.to_string())? };
    if time > Duration::from_secs(12 * 3_600) { Err("the duration must be at most 12h".to_owned()) } else { Ok(time) }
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

/// Arguments of `thalweg queue create`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  thalweg queue create crm --stream signups
  thalweg work signups --queue crm -- ./handler")]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    settings: SettingsArgs,
    #[command(flatten)]
    job: NameArgs,
}

/// Arguments of `thalweg queue change`.
#[derive(Args, Debug)]
pub(crate) struct ChangeArgs {
    #[command(flatten)]
    queue: NameArgs,
    #[command(flatten)]
    settings: SettingsArgs,
}

impl Job for QueueSummary {
    type Description = QueueDescription;

    const KIND: ReaderKind = ReaderKind::Queue;
    const NOUN: &str = "queue";
    const LOOK: &str = LOOK;
    const SEEK_EFFECT: &str = "all records after the new position will be delivered to workers again, and records \
        before it will be skipped; dead letters will be discarded";
    const DELETE_EFFECT: &str = "its acknowledgements and dead letters will be lost";
    const LOSS: fn(String) -> LossSubject = LossSubject::Queue;
    const PRINT_LIST: job::PrintList<Self> = show::queues;
    const PRINT_DESCRIPTION: job::PrintDescription<QueueDescription> = show::description;

    async fn list(client: Client, stream: Option<&StreamName>) -> Result<Vec<Self>, CallError> {
        client.queues().list(stream).await
    }

    async fn describe(client: Client, name: &str) -> Result<QueueDescription, CallError> {
        client.queues().describe(name).await
    }

    async fn pause(client: Client, name: &str, paused: bool) -> Result<Self, CallError> {
        client.queues().pause(name, paused).await
    }

    async fn seek(client: Client, name: &str, to: GroupStart) -> Result<Self, CallError> {
        client.queues().seek(name, to).await
    }

    async fn delete(client: Client, name: &str) -> Result<(), CallError> {
        client.queues().delete(name).await
    }
}

/// Runs the command.
pub(crate) async fn run(command: QueueCommand) -> anyhow::Result<()> {
    match command {
        QueueCommand::Create(args) => create(args).await,
        QueueCommand::Change(args) => change(args).await,
        QueueCommand::Ls(args) => job::list::<QueueSummary>(args).await,
        QueueCommand::Describe(args) => job::describe::<QueueSummary>(args).await,
        QueueCommand::Pause(args) => job::pause::<QueueSummary>(args, true).await,
        QueueCommand::Resume(args) => job::pause::<QueueSummary>(args, false).await,
        QueueCommand::Seek(args) => job::seek::<QueueSummary>(args).await,
        QueueCommand::DeadLetters(args) => dead_letters::list(args).await,
        QueueCommand::Restore(args) => dead_letters::restore(args).await,
        QueueCommand::DropDeadLetters(args) => dead_letters::discard(args).await,
        QueueCommand::Purge(ConfirmedArgs { job: args, yes }) => {
            let effect = "all pending records will be skipped, and dead letters will be discarded";
            confirm::by_typing("empty the queue", &args.name, effect, yes)?;
            job::move_to::<QueueSummary>(args, GroupStart::Latest).await
        }
        QueueCommand::Delete(args) => {
            let name = &args.job.name;
            tell(&format!(
                "warning: the next worker that starts will recreate `{name}` and rerun all finished jobs that are \
                 still in the stream. To empty the queue instead, use `thalweg queue purge {name}`, which is \
                 equivalent to `queue seek --to latest`"
            ));
            job::delete::<QueueSummary>(&args, async |_| Ok(())).await
        }
    }
}

async fn create(CreateArgs { source, settings, job: args }: CreateArgs) -> anyhow::Result<()> {
    let SourceArgs { stream, from } = source;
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

async fn change(ChangeArgs { queue: args, settings }: ChangeArgs) -> anyhow::Result<()> {
    let timing = Some(settings.timing()).filter(|timing| *timing != QueueTiming::default());
    let settings = Some(settings.settings()).filter(|settings| *settings != QueueSettings::default());
    if settings.is_none() && timing.is_none() {
        return Err(
            Failure::usage("specify what to change: --visibility, --max-receives, --delay or --time-limit").into()
        );
    }
    let (cluster, doing) = (args.connect.open()?, format!("changing `{}`", args.name));
    let request = UpdateQueueRequest { queue: args.name, settings, timing, ..UpdateQueueRequest::default() };
    let changed = cluster.change(doing, LOOK, cluster.client().queues().update(request)).await?;
    show::queues(&[changed], None, args.output.format())
}
