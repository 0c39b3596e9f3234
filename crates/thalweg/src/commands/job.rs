//! The arguments and the verbs that `thalweg deliver`, `trigger` and `queue` share. Each of them implements [`Job`].

use clap::Args;
use thalweg_cli::confirm;
use thalweg_client::readers::{ReaderHealth, ReaderKind, ReaderState};
use thalweg_client::sizes::LossSubject;
use thalweg_client::{CallError, Client, GroupStart, StreamName};

use super::group::group_start;
use crate::cli::{ConnectArgs, Format, OutputArgs};
use crate::connection::Connection;
use crate::loss::Deletion;
use crate::names::{self, StreamArg};
use crate::output::tell;
use crate::start::{Start, for_all_shards, position_help};

/// The words, the calls and the output of one kind of job. The type is what its list has for each job.
pub(super) trait Job: Sized {
    type Description;

    const KIND: ReaderKind;
    const NOUN: &str;
    /// The command that lists the jobs, for error messages.
    const LOOK: &str;
    /// What the user confirms before a `seek`.
    const SEEK_EFFECT: &str;
    /// What the user confirms before a `delete`.
    const DELETE_EFFECT: &str;
    const LOSS: fn(String) -> LossSubject;
    const PRINT_LIST: PrintList<Self>;
    const PRINT_DESCRIPTION: PrintDescription<Self::Description>;

    async fn list(client: Client, stream: Option<&StreamName>) -> Result<Vec<Self>, CallError>;
    async fn describe(client: Client, name: &str) -> Result<Self::Description, CallError>;
    async fn pause(client: Client, name: &str, paused: bool) -> Result<Self, CallError>;
    async fn seek(client: Client, name: &str, to: GroupStart) -> Result<Self, CallError>;
    async fn delete(client: Client, name: &str) -> Result<(), CallError>;
}

pub(super) type PrintList<J> = fn(&[J], Option<&[ReaderHealth]>, Format) -> anyhow::Result<()>;
pub(super) type PrintDescription<D> = fn(&D, Option<&ReaderHealth>, Format) -> anyhow::Result<()>;

/// Names a job.
#[derive(Args, Debug)]
pub(crate) struct NameArgs {
    /// The name, which is unique in the cluster (letters, digits, `_`, `-` and `.`)
    #[arg(value_parser = names::plain)]
    pub(super) name: String,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

/// What a new job reads.
#[derive(Args, Debug)]
pub(crate) struct SourceArgs {
    /// The stream to read from
    #[arg(long)]
    pub(super) stream: StreamArg,
    #[arg(long, value_name = "POSITION", default_value = "trim-horizon", allow_hyphen_values = true,
        value_parser = for_all_shards, help = position_help("Where to start reading"))]
    pub(super) from: Start,
}

/// Arguments of `ls`, also for consumer groups.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    /// Filter the list by stream
    #[arg(long)]
    stream: Option<StreamArg>,
    /// The same as --stream
    #[arg(value_name = "STREAM", conflicts_with = "stream")]
    stream_argument: Option<StreamArg>,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

impl LsArgs {
    pub(super) fn stream(&self) -> Option<&StreamArg> {
        self.stream.as_ref().or(self.stream_argument.as_ref())
    }
}

/// Names a job for a change that cannot be undone.
#[derive(Args, Debug)]
pub(crate) struct ConfirmedArgs {
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(super) job: NameArgs,
}

/// Arguments of `seek`.
#[derive(Args, Debug)]
pub(crate) struct SeekArgs {
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, value_parser = for_all_shards,
        help = position_help("Where to resume reading"))]
    pub(super) to: Start,
    #[command(flatten)]
    pub(super) confirmed: ConfirmedArgs,
}

pub(super) async fn list<J: Job>(args: LsArgs) -> anyhow::Result<()> {
    let cluster = args.connect.open_for_any(args.stream()).await?;
    let stream = args.stream().map(|stream| &**stream);
    let found = cluster.wait(format!("fetching the {} list", J::NOUN), J::list(cluster.client(), stream)).await?;
    let health = cluster.health(|all| all.of_kind(J::KIND).of_stream(stream)).await;
    J::PRINT_LIST(&found, Some(&health), args.output.format())
}

pub(super) async fn description<J: Job>(cluster: &Connection, name: &str) -> Result<J::Description, CallError> {
    cluster.wait(format!("describing the {} `{name}`", J::NOUN), J::describe(cluster.client(), name)).await
}

pub(super) async fn describe<J: Job>(NameArgs { name, connect, output }: NameArgs) -> anyhow::Result<()> {
    let cluster = connect.open()?;
    let described = description::<J>(&cluster, &name).await?;
    J::PRINT_DESCRIPTION(&described, cluster.health_of(J::KIND, &name).await.as_ref(), output.format())
}

pub(super) async fn pause<J: Job>(NameArgs { name, connect, output }: NameArgs, paused: bool) -> anyhow::Result<()> {
    let cluster = connect.open()?;
    let doing = format!("{} `{name}`", if paused { "pausing" } else { "resuming" });
    let changed = cluster.change(doing, J::LOOK, J::pause(cluster.client(), &name, paused)).await?;
    if !paused {
        let conditions = cluster.health_of(J::KIND, &name).await.map(|health| health.conditions).unwrap_or_default();
        for held in conditions.iter().filter(|condition| condition.state() == ReaderState::Held) {
            tell(&format!("`{name}` was resumed, but is still held: {}", held.reason));
        }
    }
    J::PRINT_LIST(&[changed], None, output.format())
}

pub(super) async fn seek<J: Job>(SeekArgs { to, confirmed }: SeekArgs) -> anyhow::Result<()> {
    // The user is to see how a time was understood before confirming it.
    let to = group_start(to);
    confirm::by_typing(&format!("move the {}", J::NOUN), &confirmed.job.name, J::SEEK_EFFECT, confirmed.yes)?;
    move_to::<J>(confirmed.job, to).await
}

/// As [`seek`], without asking.
pub(super) async fn move_to<J: Job>(
    NameArgs { name, connect, output }: NameArgs,
    to: GroupStart,
) -> anyhow::Result<()> {
    let cluster = connect.open()?;
    let moved = cluster.change(format!("moving `{name}`"), J::LOOK, J::seek(cluster.client(), &name, to)).await?;
    J::PRINT_LIST(&[moved], None, output.format())
}

/// Asks, lets the job `finish` its work, deletes it, and says which records it had not handled.
pub(super) async fn delete<J: Job>(
    args: &ConfirmedArgs,
    finish: impl AsyncFnOnce(&Connection) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let NameArgs { name, connect, .. } = &args.job;
    let deletion = Deletion::of_job(J::LOSS(name.clone()), connect);
    deletion.warn_unless(args.yes).await;
    confirm::by_typing(&format!("delete the {}", J::NOUN), name, J::DELETE_EFFECT, args.yes)?;
    let cluster = connect.open()?;
    finish(&cluster).await?;
    let loss = deletion.count(&cluster).await;
    cluster.change(format!("deleting `{name}`"), J::LOOK, J::delete(cluster.client(), name)).await?;
    tell(&format!("deleted the {} `{name}`", J::NOUN));
    loss.tell();
    Ok(())
}
