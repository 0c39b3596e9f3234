//! `thalweg tiering`: the storage to which streams move their older records.

mod abandon;
mod restore;

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::json;
use thalweg_cli::confirm;
use thalweg_cli::connection::Connection;
use thalweg_client::tiering::{TieringDescription, TieringStorage};

use crate::cli::{ConnectArgs, Format, OutputArgs, UnaskedArgs};
use crate::exit::{Exit, Failure};
use crate::human::{self, parse_seconds};
use crate::output::{print_facts, tell};

/// The command that shows the storage, for error messages.
const LOOK: &str = "thalweg tiering describe";
const MOVE_POLL: Duration = Duration::from_millis(250);
/// Twice the time for which `change` waits for the cluster to copy the newest objects, unless `--timeout` is given.
const MOVE_PATIENCE: Duration = Duration::from_secs(1_200);

/// What to do with the storage for tiered records.
#[derive(Debug, Subcommand)]
pub(crate) enum TieringCommand {
    /// Configure the storage for tiered records
    Create(CreateArgs),
    /// Show the tiered storage, its size and any problems
    #[command(visible_alias = "show", alias = "status")]
    Describe(DescribeArgs),
    /// Change the settings, or move to a location that has a copy of the objects
    #[command(visible_alias = "set", alias = "update")]
    Change(ChangeArgs),
    /// Make this cluster the owner of the tiered objects, after a copy of the cluster has used them or its disks were
    /// rolled back
    Claim(ClaimArgs),
    /// Make the cluster check an object that `thalweg backup verify` has found damaged
    Inspect(InspectArgs),
    /// Abandon the records of a missing or damaged object, so that readers can continue after it
    Abandon(abandon::AbandonArgs),
    /// Restore a stream from the tiered objects of a lost cluster; without --stream, list the available streams
    Restore(Box<restore::RestoreArgs>),
    /// Remove the tiering configuration, if no stream has used it
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

/// What `create` and `change` have in common.
#[derive(Args, Debug)]
struct Settings {
    /// The connection that holds the storage's address and credentials [default: default]
    #[arg(long, value_name = "NAME")]
    connection: Option<String>,
    /// How long objects are kept after their records have expired or their stream was deleted [default: 24h]
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
    delete_after: Option<u64>,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg tiering create`.
#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  thalweg connection create default --url http://minio:9000 --key-id thalweg < secret.txt
  thalweg tiering create s3://thalweg/site-a
  thalweg stream change orders --retention 365d --keep-local 24h")]
pub(crate) struct CreateArgs {
    /// s3://BUCKET/PREFIX or az://CONTAINER/PREFIX, or file:///FOLDER within `outgoing_dir` if all nodes share that
    /// directory
    location: String,
    #[command(flatten)]
    settings: Settings,
}

/// Arguments of `thalweg tiering change`.
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true)
    .args(["location", "connection", "delete_after"]))]
pub(crate) struct ChangeArgs {
    /// A new location, to which you have already copied the `tiered` folder. The cluster copies any objects written
    /// since then
    location: Option<String>,
    #[command(flatten)]
    settings: Settings,
}

/// Arguments of `thalweg tiering describe`.
#[derive(Args, Debug)]
pub(crate) struct DescribeArgs {
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg tiering inspect`.
#[derive(Args, Debug)]
pub(crate) struct InspectArgs {
    /// The object's address
    object: String,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Arguments of `thalweg tiering claim`.
#[derive(Args, Debug)]
pub(crate) struct ClaimArgs {
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Arguments of `thalweg tiering delete`.
#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    #[command(flatten)]
    _unasked: UnaskedArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Runs the command.
pub(super) async fn run(command: TieringCommand) -> anyhow::Result<()> {
    match command {
        TieringCommand::Create(CreateArgs { location, settings }) => {
            let cluster = settings.connect.open()?;
            if let Some(existing) = storage(&cluster).await? {
                let text = format!(
                    "tiering is already configured with {}; change it with `thalweg tiering change`",
                    existing.url
                );
                return Err(Failure::new(Exit::Conflict, text).into());
            }
            set(&cluster, TieringStorage { url: location, ..TieringStorage::default() }, settings).await
        }
        TieringCommand::Inspect(InspectArgs { object, connect }) => {
            let cluster = connect.open()?;
            cluster.wait("requesting the check", cluster.client().tiering().inspect(&object)).await?;
            tell(&format!("the cluster is checking the object; `{LOOK}` will show any damage"));
            Ok(())
        }
        TieringCommand::Change(ChangeArgs { location, settings }) => {
            let cluster = settings.connect.open()?;
            let wanted = match (storage(&cluster).await?, location) {
                (current, Some(url)) => TieringStorage { url, ..current.unwrap_or_default() },
                (current, None) => current.ok_or_else(no_storage)?,
            };
            set(&cluster, wanted, settings).await
        }
        TieringCommand::Describe(args) => describe(&args.connect.open()?, args.output.format()).await,
        TieringCommand::Abandon(args) => abandon::run(args).await,
        TieringCommand::Restore(args) => restore::run(*args).await,
        TieringCommand::Claim(args) => claim(args).await,
        TieringCommand::Delete(args) => {
            let cluster = args.connect.open()?;
            let storage = storage(&cluster).await?.ok_or_else(no_storage)?;
            cluster.change("removing the tiering configuration", LOOK, cluster.client().tiering().remove()).await?;
            tell(&format!("removed the tiering configuration for {}", storage.url));
            Ok(())
        }
    }
}

fn no_storage() -> Failure {
    let text =
        "the cluster has no storage for tiered records: configure it with `thalweg tiering create s3://BUCKET/PREFIX`";
    Failure::new(Exit::NotFound, text)
}

async fn storage(cluster: &Connection) -> anyhow::Result<Option<TieringStorage>> {
    Ok(cluster.wait("fetching the tiering configuration", cluster.client().tiering().storage()).await?)
}

async fn set(cluster: &Connection, base: TieringStorage, settings: Settings) -> anyhow::Result<()> {
    let wanted = TieringStorage {
        url: base.url,
        connection: settings.connection.unwrap_or(base.connection),
        delete_after_seconds: settings.delete_after.unwrap_or(base.delete_after_seconds),
    };
    cluster.change("testing the storage", LOOK, cluster.client().tiering().set(&wanted)).await?;
    await_move(cluster, settings.connect.patience(None, MOVE_PATIENCE)).await;
    describe(cluster, settings.output.format()).await
}

/// Waits until the cluster no longer needs its previous location. The change itself is complete, so this only warns.
async fn await_move(cluster: &Connection, patience: Duration) {
    let tiering = cluster.watcher().tiering();
    let moved = async {
        while !tiering.moving_from().await.is_ok_and(|previous| previous.is_none()) {
            tokio::time::sleep(MOVE_POLL).await;
        }
    };
    // The description that follows needs a part of `--timeout`.
    if cluster.wait("copying the newest objects", tokio::time::timeout(patience / 2, moved)).await.is_err() {
        tell(&format!(
            "warning: the cluster is still copying objects; keep the previous location while `{LOOK}` shows it"
        ));
    }
}

async fn describe(cluster: &Connection, format: Format) -> anyhow::Result<()> {
    let described = cluster.wait("querying the nodes", cluster.client().tiering().describe()).await?;
    let TieringDescription { storage, folder, tiered_bytes, behind_seconds, problems, gaps, moving_from, .. } =
        described;
    let TieringStorage { url, connection, delete_after_seconds } = storage.ok_or_else(no_storage)?;
    let connection = if connection.is_empty() { "default".to_owned() } else { connection };
    let object = json!({
        "location": url,
        "connection": connection,
        "folder": folder,
        "delete_after_seconds": delete_after_seconds,
        "tiered_bytes": tiered_bytes,
        "behind_seconds": behind_seconds,
        "problems": problems,
        "gaps": gaps.iter().map(abandon::gap_object).collect::<Vec<_>>(),
        "moving_from": Some(&moving_from).filter(|url| !url.is_empty()),
    });
    let mut facts = vec![
        ("location", url),
        ("connection", connection),
        ("folder", folder),
        ("delete after", human::seconds(delete_after_seconds)),
        ("tiered", human::bytes(tiered_bytes)),
        ("behind", human::seconds(behind_seconds)),
    ];
    facts.extend((!moving_from.is_empty()).then_some(("moving from", moving_from)));
    facts.extend(gaps.iter().map(|gap| ("gap", format!("stream `{}`: {}", gap.stream_name, gap.summary))));
    facts.extend(problems.into_iter().map(|problem| ("problem", problem)));
    Ok(print_facts(format, &facts, &object)?)
}

async fn claim(args: ClaimArgs) -> anyhow::Result<()> {
    let cluster = args.connect.open()?;
    let storage = storage(&cluster).await?.ok_or_else(no_storage)?;
    let question = format!(
        "Any other cluster that uses {} will lose the records that it has tiered since the cluster was copied. Type \
         `claim` to confirm: ",
        storage.url
    );
    confirm::by_word("claim the objects", &question, "claim", args.yes)?;
    match cluster.change("claiming the objects", LOOK, cluster.client().tiering().claim()).await? {
        true => tell(
            "this cluster now owns the objects; objects tiered by another cluster are moved to the `disowned` folder",
        ),
        false => tell("this cluster already owns the objects"),
    }
    Ok(())
}
