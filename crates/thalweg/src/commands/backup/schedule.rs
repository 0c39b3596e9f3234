//! `thalweg backup schedule`: the backups that the cluster makes by itself.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use thalweg_cli::connection::Connection;
use thalweg_client::UnixMillis;
use thalweg_client::standby::{BackupLocation, BackupScheduleDescription, ScheduleSettings};
use thalweg_input::duration;

use crate::cli::{ConnectArgs, Format, OutputArgs, UnaskedArgs};
use crate::commands::apply::consent::{self, Consent};
use crate::commands::standby::{LOCATION_HELP, failure_facts, failure_object, location_facts};
use crate::exit::{Exit, Failure};
use crate::output::{print_facts, tell};
use crate::{human, names};

/// The command that shows the schedule, for error messages.
const LOOK: &str = "thalweg backup schedule describe";

/// What to do with the schedule.
#[derive(Debug, Subcommand)]
pub(crate) enum ScheduleCommand {
    /// Schedule periodic backups of all streams, jobs and lease tables
    Create(PutArgs),
    /// Create the schedule, or replace all its settings
    Put(PutArgs),
    /// Show the schedule, its last backup and any failure
    #[command(visible_alias = "show", alias = "status")]
    Describe(DescribeArgs),
    /// Change the specified settings; if you specify a location, a missing schedule is created
    #[command(visible_alias = "set", alias = "update")]
    Change(ChangeArgs),
    /// Delete the schedule; existing backups are kept
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

#[derive(Args, Debug)]
struct Settings {
    /// The interval between backups, from 1s to 24h [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = whole_seconds)]
    every: Option<Duration>,
    /// How long to keep backups. All backups from the last hour are kept, then one per hour, and after two days one per
    /// day [default: 24h]
    #[arg(long, value_name = "DURATION", value_parser = whole_seconds)]
    keep: Option<Duration>,
    /// The connection that holds the storage's address and credentials; see `thalweg connection` [default: default]
    #[arg(long, value_name = "NAME", value_parser = names::plain)]
    connection: Option<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg backup schedule create` and `put`.
#[derive(Args, Debug)]
pub(crate) struct PutArgs {
    #[arg(help = LOCATION_HELP)]
    location: String,
    #[command(flatten)]
    settings: Settings,
}

/// Arguments of `thalweg backup schedule change`.
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true).args(["location", "every", "keep", "connection"]))]
pub(crate) struct ChangeArgs {
    #[arg(help = LOCATION_HELP)]
    location: Option<String>,
    #[command(flatten)]
    settings: Settings,
}

/// Arguments of `thalweg backup schedule describe`.
#[derive(Args, Debug)]
pub(crate) struct DescribeArgs {
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg backup schedule delete`.
#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    #[command(flatten)]
    unasked: UnaskedArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// A count such as `--keep 14` would be taken for seconds, and delete nearly all backups.
fn whole_seconds(given: &str) -> Result<Duration, String> {
    if given.trim().bytes().all(|byte| byte.is_ascii_digit()) {
        return Err("the duration needs a unit, such as 30s, 12h or 7d".to_owned());
    }
    match duration::parse(given).map_err(|error| error.to_string())? {
        time if time.is_zero() || time.subsec_nanos() > 0 => {
            Err("the duration must be a whole number of seconds, and at least 1s".to_owned())
        }
        time => Ok(time),
    }
}

pub(super) async fn run(command: ScheduleCommand) -> anyhow::Result<()> {
    match command {
        ScheduleCommand::Create(PutArgs { location, settings }) => {
            let connection = settings.connect.open()?;
            if existing(&connection).await?.is_some() {
                let text = "the cluster already has a backup schedule: change it with `thalweg backup schedule change`";
                return Err(Failure::new(Exit::Conflict, text).into());
            }
            put(&connection, location, settings).await
        }
        ScheduleCommand::Put(PutArgs { location, mut settings }) => {
            let connection = settings.connect.open()?;
            if let Some(known) = existing(&connection).await? {
                confirm_keep(&connection, &known, &mut settings).await?;
            }
            put(&connection, location, settings).await
        }
        ScheduleCommand::Describe(args) => {
            let schedule = existing(&args.connect.open()?).await?.ok_or_else(no_schedule)?;
            Ok(print(&schedule, args.output.format())?)
        }
        ScheduleCommand::Change(args) => change(args).await,
        ScheduleCommand::Delete(args) => {
            let connection = args.connect.open()?;
            existing(&connection).await?.ok_or_else(no_schedule)?;
            connection.change("deleting the schedule", LOOK, connection.client().standby().delete_schedule()).await?;
            tell("deleted the backup schedule; existing backups are kept until you run `thalweg backup delete`");
            Ok(())
        }
    }
}

fn no_schedule() -> Failure {
    Failure::new(
        Exit::NotFound,
        "the cluster has no backup schedule: create one with `thalweg backup schedule create LOCATION`",
    )
}

async fn existing(connection: &Connection) -> anyhow::Result<Option<BackupScheduleDescription>> {
    Ok(connection.wait("fetching the schedule", connection.client().standby().schedule()).await?)
}

async fn change(ChangeArgs { location, mut settings }: ChangeArgs) -> anyhow::Result<()> {
    let connection = settings.connect.open()?;
    let Some(known) = existing(&connection).await? else {
        return put(&connection, location.ok_or_else(no_schedule)?, settings).await;
    };
    settings.every.get_or_insert(Duration::from_secs(known.every_secs.into()));
    settings.keep.get_or_insert(Duration::from_secs(known.keep_secs.into()));
    confirm_keep(&connection, &known, &mut settings).await?;
    let to = known.location.unwrap_or_default();
    settings.connection.get_or_insert(to.connection);
    put(&connection, location.unwrap_or(to.url), settings).await
}

/// The cluster deletes what is beyond a shorter `keep` with its next backup.
async fn confirm_keep(
    connection: &Connection,
    known: &BackupScheduleDescription,
    settings: &mut Settings,
) -> anyhow::Result<()> {
    let keep_secs = settings.keep.map_or(ScheduleSettings::KEEP_SECS_DEFAULT.into(), |keep| keep.as_secs());
    if keep_secs >= known.keep_secs.into() {
        return Ok(());
    }
    let keep = human::seconds(keep_secs);
    let before = human::seconds(u64::from(known.keep_secs));
    if settings.consent.no_loss {
        tell(&format!("drift: `keep` stays {before}, because {keep} would delete backups"));
        settings.keep = Some(Duration::from_secs(known.keep_secs.into()));
        return Ok(());
    }
    let id = consent::plan_id(&connection.client(), &format!("backups: {} -> {keep_secs}", known.keep_secs)).await?;
    let question = format!("Scheduled backups older than {keep} will be deleted. Type `yes` to confirm: ");
    settings.consent.require(&id, &format!("delete the scheduled backups that are older than {keep}"), &question)
}

async fn put(connection: &Connection, url: String, settings: Settings) -> anyhow::Result<()> {
    let to = BackupLocation { url, connection: settings.connection.unwrap_or_default() };
    let standby = connection.client().standby();
    let setting = async {
        match settings.consent.no_loss {
            // Another cluster may have begun to use the location to which a rollback returns.
            true => standby.set_schedule_unless_in_use(to, settings.every, settings.keep).await,
            false => standby.set_schedule(to, settings.every, settings.keep).await,
        }
    };
    let set = connection.change("setting the schedule", LOOK, setting).await?;
    Ok(print(&set, settings.output.format())?)
}

/// One line about the last backup.
pub(crate) fn summary(schedule: &BackupScheduleDescription) -> String {
    let age = duration::about(Duration::from_millis(schedule.age_ms));
    if schedule.suspended.is_empty() && schedule.stale.is_some() {
        return format!("{}, in which some streams are up to {age} behind", schedule.last_backup);
    }
    match (schedule.suspended.as_str(), schedule.last_backup.as_str()) {
        ("", "") => "none yet".to_owned(),
        ("", id) => format!("{id}, started {age} ago"),
        (why, _) => format!("suspended: {why}"),
    }
}

pub(crate) fn object(schedule: &BackupScheduleDescription) -> Value {
    let to = schedule.location.clone().unwrap_or_default();
    let has_backup = !schedule.last_backup.is_empty();
    json!({
        "location": to.url,
        "connection": Some(to.connection).filter(|name| !name.is_empty()),
        "every_seconds": schedule.every_secs,
        "keep_seconds": schedule.keep_secs,
        "last_backup": has_backup.then_some(&schedule.last_backup),
        "last_backup_created": has_backup.then(|| human::instant(UnixMillis(schedule.last_backup_ms))),
        "age_seconds": schedule.age_ms / 1000,
        "suspended": Some(&schedule.suspended).filter(|why| !why.is_empty()),
        "stale_streams": crate::commands::standby::stale_objects(schedule.stale.as_ref()),
        "failure": schedule.failure.as_ref().map(failure_object),
    })
}

fn print(schedule: &BackupScheduleDescription, format: Format) -> std::io::Result<()> {
    let time = |secs: u32| duration::format(Duration::from_secs(secs.into()));
    let mut facts = location_facts(schedule.location.as_ref());
    facts.extend([
        ("every", time(schedule.every_secs)),
        ("keep", time(schedule.keep_secs)),
        ("last backup", summary(schedule)),
    ]);
    facts.extend(schedule.failure.iter().flat_map(failure_facts));
    facts.extend(crate::commands::standby::stale_facts(schedule.stale.as_ref()));
    print_facts(format, &facts, &object(schedule))
}
