//! `thalweg standby`: a cluster that loads the backups of another site, and takes over when that is lost.

mod open;
mod remainder;

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use thalweg_cli::confirm;
use thalweg_cli::connection::Connection;
use thalweg_client::UnixMillis;
use thalweg_client::standby::{
    BackupFailure, BackupLocation, StaleStream, StaleStreams, StandbyDescription, StandbyState,
};
use thalweg_input::duration;
use thalweg_types::visible;

use crate::cli::{ConnectArgs, Format, OutputArgs};
use crate::commands::backup::keys;
use crate::exit::{Exit, Failure};
use crate::output::{print_facts, tell};
use crate::{human, names};

/// The command that shows the standby, for error messages.
const LOOK: &str = "thalweg standby status";
/// The most stale streams in a table.
const STALE_SHOWN: usize = 10;
pub(crate) const LOCATION_HELP: &str = "s3://BUCKET/PREFIX or az://CONTAINER/PREFIX, or file:///FOLDER within \
    `outgoing_dir` if all nodes share that directory";

/// What to do with a standby.
#[derive(Debug, Subcommand)]
pub(crate) enum StandbyCommand {
    /// Make this cluster a standby that continuously loads another cluster's backups
    Follow(FollowArgs),
    /// Show the standby's lag, and anything that blocks its progress
    #[command(alias = "describe", alias = "show")]
    Status(StatusArgs),
    /// Promote the standby: load the last backup and start accepting writes; run it again to resume after an
    /// interruption
    #[command(visible_alias = "promote")]
    Open(open::OpenArgs),
    /// List the source's records that never reached this cluster, and optionally append them to its streams
    Remainder(remainder::RemainderArgs),
    /// Stop following the source, and delete the loaded data
    Stop(StopArgs),
}

/// Arguments of `thalweg standby follow`.
#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  thalweg backup schedule create s3://backups/site-a --context site-a
  thalweg standby follow s3://backups/site-a --context site-b")]
pub(crate) struct FollowArgs {
    #[arg(help = LOCATION_HELP)]
    location: String,
    /// The connection that holds the storage's address and credentials; see `thalweg connection` [default: default]
    #[arg(long, value_name = "NAME", value_parser = names::plain)]
    connection: Option<String>,
    /// ID of the cluster to follow, as shown by its `thalweg status`. If the location has backups of several clusters
    /// and only one is still writing, that cluster is followed [default: the only one with backups there]
    #[arg(long, value_name = "ID", value_parser = names::plain)]
    source_cluster: Option<String>,
    /// Do nothing if the standby has been promoted; for scripts that run on every deployment
    #[arg(long)]
    unless_open: bool,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg standby status`.
#[derive(Args, Debug)]
pub(crate) struct StatusArgs {
    /// Exit with code 1 if the standby is failing or incomplete, or lacks an encryption key
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg standby stop`.
#[derive(Args, Debug)]
#[command(after_help = "\
A promoted standby keeps its streams. It is detached from its source, so `thalweg standby remainder` no longer works.")]
pub(crate) struct StopArgs {
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Runs the command.
pub(crate) async fn run(command: StandbyCommand) -> anyhow::Result<()> {
    match command {
        StandbyCommand::Follow(args) => follow(args).await,
        StandbyCommand::Status(args) => status(args).await,
        StandbyCommand::Open(args) => open::run(args).await,
        StandbyCommand::Remainder(args) => remainder::run(args).await,
        StandbyCommand::Stop(args) => stop(args).await,
    }
}

async fn existing(connection: &Connection) -> anyhow::Result<StandbyDescription> {
    let standby = connection.wait("fetching the standby's status", connection.client().standby().describe()).await?;
    let none = || {
        Failure::new(
            Exit::NotFound,
            "this cluster is not a standby: make it one with `thalweg standby follow LOCATION`",
        )
    };
    Ok(standby.ok_or_else(none)?)
}

async fn status(args: StatusArgs) -> anyhow::Result<()> {
    let connection = args.connect.open()?;
    let standby = existing(&connection).await?;
    print(&standby, args.output.format())?;
    let has_keys = keys::warn_of_missing(connection.watcher()).await;
    let is_current = standby.failure.is_none() && standby.stale.is_none_or(|stale| stale.count == 0);
    if args.check && !(has_keys && standby.complete && is_current) {
        return Err(Failure::new(Exit::Generic, "the standby is not ready to be promoted").into());
    }
    Ok(())
}

async fn follow(args: FollowArgs) -> anyhow::Result<()> {
    let connection = args.connect.open()?;
    let from = BackupLocation { url: args.location, connection: args.connection.unwrap_or_default() };
    let calls = connection.client().standby();
    if args.unless_open
        && let Some(standby) = connection.wait("fetching the standby's status", calls.describe()).await?
        && standby.state() != StandbyState::Following
    {
        return Ok(print(&standby, args.output.format())?);
    }
    let standby =
        connection.change("checking the backups", LOOK, calls.follow(from, args.source_cluster.as_deref())).await?;
    print(&standby, args.output.format())?;
    tell(match standby.source_cluster.is_empty() {
        true => "there is no backup of all streams at this location yet; the nodes are waiting for one",
        false => "the nodes are loading the source's backups; `thalweg standby status` shows their progress",
    });
    Ok(())
}

async fn stop(args: StopArgs) -> anyhow::Result<()> {
    let standby = existing(&args.connect.open()?).await?;
    let effect = match standby.state() {
        StandbyState::Open => {
            "detach this cluster from its source, so that `thalweg standby remainder` no longer works".to_owned()
        }
        _ => format!(
            "delete the {} streams and {} lease tables that the standby has loaded",
            standby.streams,
            standby.tables.len()
        ),
    };
    confirm::by_word("stop the standby", &format!("This will {effect}. Type `stop` to confirm: "), "stop", args.yes)?;
    let connection = args.connect.open()?;
    connection.change("stopping the standby", LOOK, connection.client().standby().stop()).await?;
    tell("this cluster is no longer a standby");
    Ok(())
}

fn state(standby: &StandbyDescription) -> &'static str {
    match standby.state() {
        StandbyState::Following => "following",
        StandbyState::Opening => "opening",
        StandbyState::Open => "open",
        StandbyState::Unspecified => "unknown",
    }
}

/// One line about its state.
pub(crate) fn summary(standby: &StandbyDescription) -> String {
    let behind = duration::about(Duration::from_millis(standby.behind_ms));
    let how = match standby.state() {
        _ if standby.loaded_backup.is_empty() => "no backup fully loaded".to_owned(),
        StandbyState::Open => format!("since {}", human::instant(UnixMillis(standby.opened_ms))),
        _ if standby.complete => format!("{behind} behind"),
        _ if standby.stale.as_ref().is_some_and(|stale| stale.count > 0) => format!("{behind} behind, incomplete"),
        _ => format!("{behind} behind, reloading the shards of a lost node"),
    };
    format!("{}, {how}", state(standby))
}

pub(crate) fn object(standby: &StandbyDescription) -> Value {
    let from = standby.location.clone().unwrap_or_default();
    let text = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    let time = |ms: u64| (ms > 0).then(|| human::instant(UnixMillis(ms)));
    json!({
        "state": state(standby),
        "location": from.url,
        "connection": text(&from.connection),
        "source_cluster": text(&standby.source_cluster),
        "loaded_backup": text(&standby.loaded_backup),
        "loaded_backup_created": time(standby.loaded_backup_ms),
        "behind_seconds": standby.behind_ms / 1000,
        "complete": standby.complete,
        "streams": standby.streams,
        "tables": standby.tables,
        "opened": time(standby.opened_ms),
        "position_warning": text(&standby.position_warning),
        "unread": text(&standby.unread),
        "stale_streams": stale_objects(standby.stale.as_ref()),
        "failure": standby.failure.as_ref().map(failure_object),
    })
}

fn print(standby: &StandbyDescription, format: Format) -> std::io::Result<()> {
    let mut facts = vec![("state", summary(standby))];
    facts.extend(location_facts(standby.location.as_ref()));
    facts.extend(
        (!standby.source_cluster.is_empty()).then(|| ("source cluster", visible(&standby.source_cluster).to_string())),
    );
    if !standby.loaded_backup.is_empty() {
        let begun = human::instant(UnixMillis(standby.loaded_backup_ms));
        facts.push(("loaded backup", format!("{}, with all records before {begun}", visible(&standby.loaded_backup))));
    }
    facts.extend([("streams", standby.streams.to_string()), ("lease tables", standby.tables.len().to_string())]);
    facts.extend(stale_facts(standby.stale.as_ref()));
    facts.extend(standby.failure.iter().flat_map(failure_facts));
    print_facts(format, &facts, &object(standby))
}

pub(crate) fn location_facts(location: Option<&BackupLocation>) -> Vec<(&'static str, String)> {
    let facts = location.into_iter().flat_map(|at| [("location", &at.url), ("connection", &at.connection)]);
    facts.filter(|(_, text)| !text.is_empty()).map(|(name, text)| (name, visible(text).to_string())).collect()
}

/// One line for each stream that is behind the others.
pub(crate) fn stale_facts(stale: Option<&StaleStreams>) -> Vec<(&'static str, String)> {
    let Some(stale) = stale else { return Vec::new() };
    let line = |stream: &StaleStream| {
        let name =
            if stream.name.is_empty() { "the lease tables".to_owned() } else { visible(&stream.name).to_string() };
        let behind = duration::about(Duration::from_millis(stream.behind_ms));
        let why = if stream.why.is_empty() { String::new() } else { format!(": {}", visible(&stream.why)) };
        format!("{name}, {behind} behind{why}")
    };
    let shown = Vec::from_iter(stale.oldest.iter().take(STALE_SHOWN).map(line));
    let more = (stale.count as usize).saturating_sub(shown.len());
    let more = (more > 0).then(|| format!("and {more} more; `-o json` lists up to 200"));
    shown.into_iter().chain(more).map(|line| ("stale stream", line)).collect()
}

pub(crate) fn stale_objects(stale: Option<&StaleStreams>) -> Value {
    let object = |stream: &StaleStream| {
        json!({
            "stream": Some(&stream.name).filter(|name| !name.is_empty()),
            "complete_until": human::instant(UnixMillis(stream.complete_until_ms)),
            "behind_seconds": stream.behind_ms / 1000,
            "why": Some(&stream.why).filter(|why| !why.is_empty()),
        })
    };
    stale.iter().flat_map(|stale| &stale.oldest).map(object).collect()
}

pub(crate) fn failure_facts(failure: &BackupFailure) -> [(&'static str, String); 2] {
    [("problem", visible(&failure.text).to_string()), ("next", failure.remedy.clone())]
}

pub(crate) fn failure_object(failure: &BackupFailure) -> Value {
    json!({ "cause": failure.cause, "text": failure.text, "remedy": failure.remedy })
}
