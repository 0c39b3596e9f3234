//! `thalweg trigger`: creating, describing, changing, moving and deleting triggers.
//!
//! [`settings`] has the options of a trigger, and [`show`] prints results.

mod settings;
mod show;

use clap::{Args, Subcommand};
use thalweg_cli::unread;
use thalweg_client::readers::ReaderKind;
use thalweg_client::sizes::LossSubject;
use thalweg_client::triggers::{
    CreateTriggerRequest, Trigger, TriggerDescription, TriggerSettings, UpdateTriggerRequest,
};
use thalweg_client::{CallError, Client, GroupStart, Reason, StreamName, wire};

use self::settings::{SettingsArgs, new_secret};
use super::dead_letters;
use super::group::group_start;
use super::job::{self, ConfirmedArgs, Job, LsArgs, NameArgs, SeekArgs, SourceArgs};
use crate::connection::Connection;
use crate::exit::Failure;
use crate::names;
use crate::output::tell;

/// The command that lists the triggers, for error messages.
const LOOK: &str = "thalweg trigger ls";

/// The remedy for input that was not read.
const SECRET_FROM_INPUT: &str = "to read the secret from standard input, use `--secret-file -`";

/// What to do with triggers.
#[derive(Debug, Subcommand)]
pub(crate) enum TriggerCommand {
    /// Create a trigger that sends a stream's records to a webhook or a Lambda function
    Create(Box<CreateArgs>),
    /// List the triggers of all streams, or of one
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Show a trigger, its lag and what it is waiting for
    #[command(visible_alias = "show")]
    Describe(NameArgs),
    /// Change the settings or the secret of a trigger; it keeps its position
    #[command(visible_alias = "set", alias = "update")]
    Change(Box<ChangeArgs>),
    /// Stop a trigger until it is resumed; it keeps its position
    Pause(NameArgs),
    /// Resume a paused trigger
    Resume(NameArgs),
    /// Move a trigger to another position; records after that position are sent again
    Seek(SeekArgs),
    /// Delete a trigger and its position; its dead letters are kept
    #[command(visible_alias = "rm")]
    Delete(ConfirmedArgs),
}

/// Arguments of `thalweg trigger create`.
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("receiver").required(true).args(["url", "function"]), after_help = "\
Without --dead-letters, a failing call is retried until it succeeds. Use `thalweg dead-letters` to list and redrive \
dead-lettered records.

Examples:
  thalweg trigger create chat --stream orders --url https://chat.example.com/hook --dead-letters chat.dead
  thalweg trigger create mail --stream orders --function mail --filter '{\"data\":{\"type\":[\"paid\"]}}'")]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    settings: SettingsArgs,
    #[command(flatten)]
    job: NameArgs,
}

/// Arguments of `thalweg trigger change`.
#[derive(Args, Debug)]
pub(crate) struct ChangeArgs {
    #[command(flatten)]
    trigger: NameArgs,
    #[command(flatten)]
    settings: SettingsArgs,
    /// Generate and print a new secret for signing the calls
    #[arg(long, conflicts_with = "secret_file")]
    new_secret: bool,
    /// With --new-secret or --secret-file: also sign with the old secret, until you use --drop-old-secret
    #[arg(long)]
    keep_old_secret: bool,
    /// Sign only with the newer of two secrets
    #[arg(long, conflicts_with = "keep_old_secret")]
    drop_old_secret: bool,
    /// Stop sending this header
    #[arg(long, value_name = "NAME", value_parser = names::plain)]
    remove_header: Vec<String>,
    /// Reset all unspecified settings to their defaults, except for the URL or function
    #[arg(long)]
    reset: bool,
}

impl Job for Trigger {
    type Description = TriggerDescription;

    const KIND: ReaderKind = ReaderKind::Trigger;
    const NOUN: &str = "trigger";
    const LOOK: &str = LOOK;
    const SEEK_EFFECT: &str = "all records after the new position will be sent again, and records before it will be \
        skipped";
    const DELETE_EFFECT: &str = "its position and its secret will be lost";
    const LOSS: fn(String) -> LossSubject = LossSubject::Trigger;
    const PRINT_LIST: job::PrintList<Self> = show::triggers;
    const PRINT_DESCRIPTION: job::PrintDescription<TriggerDescription> = show::description;

    async fn list(client: Client, stream: Option<&StreamName>) -> Result<Vec<Self>, CallError> {
        client.triggers().list(stream).await
    }

    async fn describe(client: Client, name: &str) -> Result<TriggerDescription, CallError> {
        client.triggers().describe(name).await
    }

    async fn pause(client: Client, name: &str, paused: bool) -> Result<Self, CallError> {
        client.triggers().pause(name, paused).await
    }

    async fn seek(client: Client, name: &str, to: GroupStart) -> Result<Self, CallError> {
        client.triggers().seek(name, to).await
    }

    async fn delete(client: Client, name: &str) -> Result<(), CallError> {
        client.triggers().delete(name).await
    }
}

/// Runs the command.
pub(crate) async fn run(command: TriggerCommand) -> anyhow::Result<()> {
    match command {
        TriggerCommand::Create(args) => create(*args).await.inspect(|()| unread::warn(SECRET_FROM_INPUT)),
        TriggerCommand::Change(args) => change(*args).await.inspect(|()| unread::warn(SECRET_FROM_INPUT)),
        TriggerCommand::Ls(args) => job::list::<Trigger>(args).await,
        TriggerCommand::Describe(args) => job::describe::<Trigger>(args).await,
        TriggerCommand::Pause(args) => job::pause::<Trigger>(args, true).await,
        TriggerCommand::Resume(args) => job::pause::<Trigger>(args, false).await,
        TriggerCommand::Seek(args) => job::seek::<Trigger>(args).await,
        TriggerCommand::Delete(args) => job::delete::<Trigger>(&args, async |_| Ok(())).await,
    }
}

async fn create(args: CreateArgs) -> anyhow::Result<()> {
    let CreateArgs { source: SourceArgs { stream, from }, settings: given, job } = args;
    let NameArgs { name, connect, output } = job;
    let (settings, secret) = (given.applied_to(TriggerSettings::default()), given.secret()?);
    let made = (secret.is_none() && !settings.url.is_empty()).then(new_secret);
    let request = CreateTriggerRequest {
        name: name.clone(),
        stream_name: stream.to_string(),
        settings: Some(settings.clone()),
        start: Some(wire::to_group_start(group_start(from))),
        secret: secret.or_else(|| made.clone()).unwrap_or_default(),
        headers: given.headers()?,
        paused: false,
    };
    let cluster = connect.open_for(&stream).await?;
    let creating = async || cluster.client().triggers().create_as(request.clone()).await;
    let doing = format!("creating the trigger `{name}`");
    let created = with_dead_letters(&cluster, doing, (&stream, &settings), creating).await?;
    show::changed(&created, made.as_deref(), output.format())
}

/// Makes a change. If only the stream for dead letters is missing, creates it and repeats the change. So a mistake in
/// the settings leaves no stream.
async fn with_dead_letters(
    cluster: &Connection,
    doing: String,
    (stream, settings): (&StreamName, &TriggerSettings),
    change: impl AsyncFn() -> Result<Trigger, CallError>,
) -> anyhow::Result<Trigger> {
    let first = cluster.wait(&doing, change()).await;
    if first.is_ok()
        && let Ok(letters) = settings.dead_letters.parse::<StreamName>()
    {
        dead_letters::warn_if_unencrypted(cluster, &letters, stream).await;
    }
    let is_missing = first.as_ref().is_err_and(|error| error.reason() == Some(Reason::StreamNotFound));
    if !is_missing || settings.dead_letters.is_empty() {
        return cluster.change(doing, LOOK, std::future::ready(first)).await;
    }
    dead_letters::prepare(cluster, &settings.dead_letters.parse()?, stream).await?;
    cluster.change(doing, LOOK, change()).await
}

async fn change(args: ChangeArgs) -> anyhow::Result<()> {
    let ChangeArgs { trigger: NameArgs { name, connect, output }, settings: given, reset, .. } = args;
    let made = args.new_secret.then(new_secret);
    let removed = args.remove_header.iter().map(|name| (name.to_ascii_lowercase(), String::new()));
    let mut request = UpdateTriggerRequest {
        secret: given.secret()?.or_else(|| made.clone()).unwrap_or_default(),
        headers: removed.chain(given.headers()?).collect(),
        keep_old_secret: args.keep_old_secret,
        drop_old_secret: args.drop_old_secret,
        ..Default::default()
    };
    let changes_settings = reset || given.has_settings();
    if !changes_settings && request == UpdateTriggerRequest::default() {
        return Err(Failure::usage("specify what to change, such as --url or --batch-size").into());
    }
    let (cluster, doing) = (connect.open()?, format!("changing `{name}`"));
    let triggers = cluster.client().triggers();
    let trigger = job::description::<Trigger>(&cluster, &name).await?.trigger.unwrap_or_default();
    if let Some(unknown) =
        args.remove_header.iter().find(|name| !trigger.header_names.contains(&name.to_ascii_lowercase()))
    {
        tell(&format!("warning: `{name}` has no header `{unknown}`"));
    }
    let stream = trigger.stream_name.parse()?;
    let present = trigger.settings.unwrap_or_default();
    let (url, function) = (present.url.clone(), present.function.clone());
    let settings =
        given.applied_to(if reset { TriggerSettings { url, function, ..Default::default() } } else { present });
    request = UpdateTriggerRequest {
        name,
        settings: changes_settings.then(|| settings.clone()),
        version: trigger.version,
        ..request
    };
    let updating = async || triggers.update_as(request.clone()).await;
    let trigger = with_dead_letters(&cluster, doing, (&stream, &settings), updating).await?;
    show::changed(&trigger, made.as_deref(), output.format())
}
