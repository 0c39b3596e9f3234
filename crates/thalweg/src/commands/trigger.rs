//! `thalweg trigger`: creating, describing, changing, moving and deleting triggers.
//!
//! [`settings`] has the options of a trigger, and [`show`] prints results.

mod settings;
mod show;

use clap::{Args, Subcommand};
use thalweg_cli::confirm;
use thalweg_cli::unread;
use thalweg_client::readers::ReaderKind;
use thalweg_client::sizes::LossSubject;
use thalweg_client::triggers::{CreateTriggerRequest, Trigger, TriggerSettings, UpdateTriggerRequest};
use thalweg_client::{CallError, Reason, StreamName, wire};

use self::settings::{SettingsArgs, new_secret};
use super::dead_letters;
use super::group::group_start;
use crate::cli::{ConnectArgs, OutputArgs};
use crate::connection::Connection;
use crate::exit::Failure;
use crate::loss::Deletion;
use crate::names::{self, StreamArg};
use crate::output::tell;
use crate::start::{Start, for_all_shards};

/// The command that lists the triggers, for error messages.
const LOOK: &str = "thalweg trigger ls";

/// The remedy for input that was not read.
const SECRET_FROM_INPUT: &str = "if it is the secret, give it with `--secret-file -`";

/// What to do with triggers.
#[derive(Debug, Subcommand)]
pub(crate) enum TriggerCommand {
    /// Let the cluster call a webhook or a Lambda function with the records of a stream
    Create(Box<CreateArgs>),
    /// List the triggers of all streams, or of one
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Show a trigger: what it waits for, and how far it is behind
    Describe(NameArgs),
    /// Change the settings or the secret of a trigger; it keeps its position
    Change(Box<ChangeArgs>),
    /// Stop a trigger until it is resumed; it keeps its position
    Pause(NameArgs),
    /// Let a paused trigger go on
    Resume(NameArgs),
    /// Move a trigger to another position; the receiver gets the records after it again
    Seek(SeekArgs),
    /// Delete a trigger and its position; its dead letters stay
    Delete(DeleteArgs),
}

/// Arguments of `thalweg trigger create`.
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("receiver").required(true).args(["url", "function"]), after_help = "\
Without --dead-letters no record is given up: a failing call is repeated until it succeeds. `thalweg dead-letters` shows \
the records that were given up, and puts them back.

Examples:
  thalweg trigger create chat --stream orders --url https://chat.example.com/hook --dead-letters chat.dead
  thalweg trigger create mail --stream orders --function mail --filter '{\"data\":{\"type\":[\"paid\"]}}'")]
pub(crate) struct CreateArgs {
    /// Its name: letters, digits, `_`, `-` and `.`; unique in the cluster
    #[arg(value_parser = names::plain)]
    name: String,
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
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg trigger change`.
#[derive(Args, Debug)]
pub(crate) struct ChangeArgs {
    #[command(flatten)]
    trigger: NameArgs,
    #[command(flatten)]
    settings: SettingsArgs,
    /// Sign the calls with a new secret, which is printed
    #[arg(long, conflicts_with = "secret_file")]
    new_secret: bool,
    /// With --new-secret or --secret-file: the old secret signs too, until --drop-old-secret
    #[arg(long)]
    keep_old_secret: bool,
    /// Sign only with the newer of two secrets
    #[arg(long, conflicts_with = "keep_old_secret")]
    drop_old_secret: bool,
    /// Do not send this header any more
    #[arg(long, value_name = "NAME", value_parser = names::plain)]
    remove_header: Vec<String>,
    /// Forget all settings but the address, so that those that are not given have their defaults
    #[arg(long)]
    reset: bool,
}

/// Arguments of `thalweg trigger ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    /// Only those of this stream
    stream: Option<StreamArg>,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Names a trigger.
#[derive(Args, Debug)]
pub(crate) struct NameArgs {
    /// The trigger
    #[arg(value_parser = names::plain)]
    name: String,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg trigger seek`.
#[derive(Args, Debug)]
pub(crate) struct SeekArgs {
    #[command(flatten)]
    trigger: NameArgs,
    /// Where it continues: trim-horizon (the oldest record), latest, -1h (an hour ago), or a time such as
    /// 2026-12-20T06:36:38+01:00 (without an offset: UTC)
    #[arg(long, value_name = "PLACE", allow_hyphen_values = true, value_parser = for_all_shards)]
    to: Start,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

/// Arguments of `thalweg trigger delete`.
#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    /// The trigger
    #[arg(value_parser = names::plain)]
    name: String,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Runs the command.
pub(crate) async fn run(command: TriggerCommand) -> anyhow::Result<()> {
    match command {
        TriggerCommand::Create(args) => create(*args).await.inspect(|()| unread::warn(SECRET_FROM_INPUT)),
        TriggerCommand::Ls(args) => {
            let cluster = match &args.stream {
                Some(stream) => args.connect.open_for(stream).await?,
                None => args.connect.open()?,
            };
            let triggers = cluster.client().triggers();
            let found = cluster.wait("listing the triggers", triggers.list(args.stream.as_deref())).await?;
            let health = cluster.health(|all| all.of_kind(ReaderKind::Trigger).of_stream(args.stream.as_deref())).await;
            show::triggers(&found, Some(&health), args.output.format())
        }
        TriggerCommand::Describe(args) => {
            let cluster = args.connect.open()?;
            let described =
                cluster.wait(describing(&args.name), cluster.client().triggers().describe(&args.name)).await?;
            let health = cluster.health_of(ReaderKind::Trigger, &args.name).await;
            show::description(&described, health.as_ref(), args.output.format())
        }
        TriggerCommand::Change(args) => change(*args).await.inspect(|()| unread::warn(SECRET_FROM_INPUT)),
        TriggerCommand::Pause(args) => pause(args, true).await,
        TriggerCommand::Resume(args) => pause(args, false).await,
        TriggerCommand::Seek(SeekArgs { trigger: args, to, yes }) => {
            let effect = "the receiver gets the records after the new position again, and none of those before it";
            confirm::by_typing("move the trigger", &args.name, effect, yes)?;
            let cluster = args.connect.open()?;
            let triggers = cluster.client().triggers();
            let seeking = triggers.seek(&args.name, group_start(to));
            let moved = cluster.change(format!("moving `{}`", args.name), LOOK, seeking).await?;
            show::triggers(&[moved], None, args.output.format())
        }
        TriggerCommand::Delete(args) => {
            let deletion = Deletion::of_job(LossSubject::Trigger(args.name.clone()), &args.connect);
            deletion.warn_unless(args.yes).await;
            confirm::by_typing("delete the trigger", &args.name, "its position and its secret are lost", args.yes)?;
            let cluster = args.connect.open()?;
            let loss = deletion.count(&cluster).await;
            let triggers = cluster.client().triggers();
            cluster.change(format!("deleting `{}`", args.name), LOOK, triggers.delete(&args.name)).await?;
            tell(&format!("the trigger `{}` is deleted", args.name));
            loss.tell();
            Ok(())
        }
    }
}

fn describing(name: &str) -> String {
    format!("describing the trigger `{name}`")
}

async fn create(args: CreateArgs) -> anyhow::Result<()> {
    let CreateArgs { name, stream, from, settings: given, connect, output } = args;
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
        return Err(Failure::usage("say what to change, such as --url or --batch-size").into());
    }
    let (cluster, doing) = (connect.open()?, format!("changing `{name}`"));
    let triggers = cluster.client().triggers();
    let trigger = cluster.wait(describing(&name), triggers.describe(&name)).await?.trigger.unwrap_or_default();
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

async fn pause(args: NameArgs, paused: bool) -> anyhow::Result<()> {
    let cluster = args.connect.open()?;
    let triggers = cluster.client().triggers();
    let doing = format!("{} `{}`", if paused { "pausing" } else { "resuming" }, args.name);
    let changed = cluster.change(doing, LOOK, triggers.pause(&args.name, paused)).await?;
    show::triggers(&[changed], None, args.output.format())
}
