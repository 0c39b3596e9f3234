//! `thalweg backup`: backs up streams to a folder or to S3-compatible storage, and restores them.

mod delete;
pub(crate) mod keys;
mod local_state;
mod restore;
mod restore_jobs;
mod restore_quotas;
mod restore_tables;
pub(crate) mod schedule;

use std::time::Duration;

use anyhow::Context;
use clap::{Args, Subcommand};
use serde_json::json;
use thalweg_backup::{Backup, BackupError, Damage, Location, Progress, Stale, StreamInBackup, manifest};
use thalweg_cli::s3::s3_access;
use thalweg_client::{Client, StreamName, UnixMillis};
use thalweg_input::duration;
use thalweg_types::{Clock, SystemClock};

use crate::cli::{ConnectArgs, OutputArgs};
use crate::exit::{Exit, Failure};
use crate::names::StreamArg;
use crate::output::{Listing, print_facts, tell};
use crate::{human, progress};
pub(crate) use local_state::warn_of_local_state;
pub(crate) use restore_jobs::tell_what_jobs_need;

/// The time limit of each call if `--timeout` is not given: opening thousands of shards takes longer than other calls.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

const PLACE_HELP: &str = "The backup location: a folder, s3://BUCKET/PREFIX or az://CONTAINER/PREFIX. For S3, set \
    AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, plus AWS_REGION and AWS_ENDPOINT_URL for storage other than AWS \
    in us-east-1. For Azure, set AZURE_STORAGE_ACCOUNT and AZURE_STORAGE_KEY";

/// What to do with backups.
#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Back up streams and their jobs without stopping writes; later backups to the same location are incremental
    Create(CreateArgs),
    /// List the backups at a location
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Check a whole backup for damaged or missing data, which the next backup then writes again
    Verify(VerifyArgs),
    /// Restore streams with their shard IDs and sequence numbers; run it again to resume after an interruption
    Restore(restore::RestoreArgs),
    /// Delete backups, and free the space that no other backup needs
    #[command(visible_alias = "rm")]
    Delete(delete::DeleteArgs),
    /// Schedule automatic backups, for example for a standby
    #[command(subcommand)]
    Schedule(schedule::ScheduleCommand),
}

/// Arguments of `thalweg backup create`.
#[derive(Args, Debug)]
pub(crate) struct CreateArgs {
    #[arg(value_name = "PLACE", help = PLACE_HELP)]
    place: Location,
    /// Streams to back up; a backup of all streams also includes the lease tables [default: all]
    #[arg(value_name = "STREAM")]
    streams: Vec<StreamArg>,
    /// Back up the data on the reachable nodes of a cluster that has lost its majority. Acknowledged records may be
    /// missing, and the backup is marked accordingly
    #[arg(long)]
    without_majority: bool,
    /// After the backup, delete all but the newest N backups of this cluster and these streams
    #[arg(long, value_name = "N", value_parser = delete::keep_last(), conflicts_with = "without_majority")]
    keep_last: Option<u32>,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// How to reach the location, for commands that need no cluster.
#[derive(Args, Debug)]
pub(crate) struct StorageArgs {
    /// Timeout for each request to S3-compatible storage, including retries [default: 3m]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    timeout: Option<Duration>,
}

/// Arguments of `thalweg backup ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    #[arg(value_name = "PLACE", help = PLACE_HELP)]
    place: Location,
    #[command(flatten)]
    storage: StorageArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg backup verify`.
#[derive(Args, Debug)]
pub(crate) struct VerifyArgs {
    #[arg(value_name = "PLACE", help = PLACE_HELP)]
    place: Location,
    /// The backup ID [default: the newest]
    backup: Option<String>,
    #[command(flatten)]
    storage: StorageArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Runs the command.
pub(crate) async fn run(command: BackupCommand) -> anyhow::Result<()> {
    match command {
        BackupCommand::Create(args) => create(args).await,
        BackupCommand::Ls(args) => ls(args).await,
        BackupCommand::Verify(args) => verify(args).await,
        BackupCommand::Restore(args) => restore::run(args).await,
        BackupCommand::Delete(args) => delete::run(args).await,
        BackupCommand::Schedule(command) => schedule::run(command).await,
    }
}

fn client(connect: &ConnectArgs) -> Result<Client, Failure> {
    Ok(connect.client()?.with_request_timeout(connect.timeout.unwrap_or(CALL_TIMEOUT)))
}

/// Shows how far the work is while the command waits for it, or why it does not get on.
pub(crate) async fn watched<T>(
    client: Option<&Client>,
    doing: &str,
    done: &Progress,
    work: impl Future<Output = T>,
) -> T {
    let text = || match client.and_then(|client| thalweg_cli::connection::trouble(client, doing)) {
        Some(trouble) => trouble,
        None => format!("{doing}: {} records, {}", done.records(), human::bytes(done.bytes())),
    };
    progress::with_progress(|| Some(text()), work).await
}

async fn create(args: CreateArgs) -> anyhow::Result<()> {
    let (client, access) = (client(&args.connect)?, s3_access(args.connect.timeout)?);
    let store = args.place.create(&access).map_err(BackupError::from)?;
    let streams: Vec<StreamName> = args.streams.iter().map(|stream| (**stream).clone()).collect();
    // A wrong folder, or one whose disk is not mounted, looks like this.
    if !manifest::exist(&store).await? {
        tell("there is no earlier backup at this location, so all records will be copied");
    }
    let (done, now) = (Progress::default(), SystemClock.now());
    let work = async {
        match args.without_majority {
            true => thalweg_backup::create_without_majority(&client, &store, &streams, now, &done).await,
            false => thalweg_backup::create(&client, &store, &streams, now, &done).await,
        }
    };
    let created = watched(Some(&client), "backing up", &done, work).await;
    let created = created.map_err(|error| match error.lacks_majority() {
        true => how_to_save_the_rest(&error.to_string(), args.without_majority),
        false => error.into(),
    })?;
    for stream in &created.left_out {
        tell(&format!("stream {stream} is not open, so it is not included in the backup"));
    }
    let backup = &created.backup;
    warn_of_limits(backup, |_| true);
    let deleted = match args.keep_last.filter(|_| !backup.is_partial()) {
        Some(keep) => Some(delete::keep_newest(&store, backup, keep).await),
        None => None,
    };
    let mut facts = vec![
        ("Backup", backup.id.clone()),
        ("Streams", backup.streams.len().to_string()),
        ("Records", records(backup).to_string()),
        ("Size", human::bytes(bytes(backup))),
        ("Copied now", human::bytes(created.new_bytes)),
    ];
    facts.extend((!backup.tables.is_empty()).then(|| ("Lease tables", backup.tables.len().to_string())));
    facts.extend((!backup.jobs.is_empty()).then(|| ("Jobs", backup.jobs.len().to_string())));
    facts.extend(keys::fact(backup));
    let mut object = described(backup);
    object["new_bytes"] = created.new_bytes.into();
    if let Some(Ok(deleted)) = &deleted {
        facts.push(("Deleted", delete::told(&deleted.backups)));
        object["deleted"] = deleted.backups.clone().into();
    }
    print_facts(args.output.format(), &facts, &object)?;
    if let Some(cause) = created.outage.filter(|_| backup.is_partial()) {
        let text = format!(
            "backup {} is partial, so it can only be restored by its ID and does not count towards --keep-last: \
             {cause}",
            backup.id
        );
        return Err(match created.lacks_majority {
            true => how_to_save_the_rest(&text, args.without_majority),
            false => Failure::new(Exit::Unavailable, text).into(),
        });
    }
    let not_deleted = || format!("backup {} is complete, but older ones cannot be deleted", backup.id);
    deleted.transpose().with_context(not_deleted)?;
    Ok(())
}

fn how_to_save_the_rest(error: &str, without_majority: bool) -> anyhow::Error {
    let next = match without_majority {
        true => {
            "a node that was restarted after the majority was lost cannot serve records: stop it, and copy its data \
             directory"
        }
        false => {
            "`thalweg admin nodes` shows the state of the nodes. If a majority is permanently lost, \
             --without-majority backs up the data on the remaining nodes"
        }
    };
    Failure::new(Exit::Unavailable, format!("{error}\n next: {next}")).into()
}

/// Says what a backup lacks or may lack.
fn warn_of_limits(backup: &Backup, is_selected: impl Fn(&StreamName) -> bool) {
    let id = &backup.id;
    if backup.without_majority {
        tell(&format!(
            "backup {id} was made without a majority: it contains only the data of the reachable nodes, so the \
             newest records may be missing; it contains no lease tables"
        ));
    }
    for stream in backup.streams.iter().filter(|stream| is_selected(&stream.name)) {
        let name = &stream.name;
        let shards = Vec::from_iter(stream.missing_shards.iter().map(ToString::to_string)).join(", ");
        match &stream.stale {
            Some(stale) => tell(&format!("stream {name} is stale in backup {id}: {}", told_stale(backup, stale))),
            None if !shards.is_empty() => {
                tell(&format!("backup {id} lacks shards of stream {name}, which did not respond: {shards}"))
            }
            None => {}
        }
        for (warning, shards) in &stream.replica_warnings {
            let shards = Vec::from_iter(shards.iter().map(ToString::to_string)).join(", ");
            tell(&format!(
                "warning: backup {id} may lack records of stream {name} ({shards}), because {}. Then make a new backup",
                warning.explained()
            ));
        }
        if stream.abandoned_records > 0 {
            tell(&format!(
                "stream {name} has a gap in backup {id}: up to {} records of lost tiered objects were abandoned",
                stream.abandoned_records
            ));
        }
    }
    for stream in backup.missing_streams.iter().filter(|name| is_selected(name)) {
        tell(&format!("backup {id} lacks stream {stream}, which could not be read"));
    }
    match &backup.tables_stale {
        Some(stale) => tell(&format!("the lease tables are stale in backup {id}: {}", told_stale(backup, stale))),
        None if backup.missing_tables => tell(&format!("backup {id} lacks the lease tables, which did not respond")),
        None => {}
    }
    if let Some(warning) = backup.position_warning() {
        tell(&format!("warning: backup {id}: {warning}"));
    }
    if !backup.has_all_jobs {
        tell(&format!(
            "backup {id} may lack deliveries, triggers, queues, functions, connections and schemas: earlier versions of the \
             nodes and of this program do not save them"
        ));
    }
}

fn told_stale(backup: &Backup, stale: &Stale) -> String {
    let lag = Duration::from_secs(backup.created_ms.saturating_sub(stale.complete_until_ms) / 1000);
    let until = human::instant(UnixMillis(stale.complete_until_ms));
    format!("the copy is complete only up to {until}, {} before the backup; cause: {}", duration::about(lag), stale.why)
}

/// Adds the stale parts, the warnings, the gaps and the encryption keys of a backup to a JSON object.
fn with_limits(backup: &Backup, mut object: serde_json::Value) -> serde_json::Value {
    let described = |stale: &Stale| json!({ "complete_until": human::instant(UnixMillis(stale.complete_until_ms)), "why": stale.why });
    let stale_stream = |(name, stale): (&StreamName, &Stale)| {
        let mut object = described(stale);
        object["stream"] = name.as_str().into();
        object
    };
    object["stale_streams"] = backup.stale_streams().map(stale_stream).collect();
    object["stale_tables"] = backup.tables_stale.as_ref().map(described).into();
    object["position_warning"] = backup.position_warning().into();
    object["replica_warnings"] = backup.streams.iter().flat_map(replica_warnings).collect();
    object["abandoned_records"] = backup.streams.iter().map(|stream| stream.abandoned_records).sum::<u64>().into();
    object["encryption_keys"] = keys::described(backup);
    object
}

fn replica_warnings(stream: &StreamInBackup) -> impl Iterator<Item = serde_json::Value> {
    stream.replica_warnings.iter().map(|(cause, shards)| {
        let shards = Vec::from_iter(shards.iter().map(ToString::to_string));
        json!({ "stream": stream.name.as_str(), "shards": shards, "cause": cause, "why": cause.explained() })
    })
}

fn records(backup: &Backup) -> u64 {
    backup.streams.iter().map(|stream| stream.records).sum()
}

fn bytes(backup: &Backup) -> u64 {
    backup.streams.iter().map(|stream| stream.bytes).sum()
}

fn described(backup: &Backup) -> serde_json::Value {
    let streams: Vec<&str> = backup.streams.iter().map(|stream| stream.name.as_str()).collect();
    let holed = backup.streams.iter().filter(|stream| !stream.missing_shards.is_empty()).map(|stream| &stream.name);
    let missing: Vec<&str> = backup.missing_streams.iter().chain(holed).map(StreamName::as_str).collect();
    let object = json!({
        "id": backup.id,
        "created": human::instant(UnixMillis(backup.created_ms)),
        "cluster": backup.cluster,
        "records": records(backup),
        "bytes": bytes(backup),
        "streams": streams,
        "tables": backup.tables.iter().map(|table| table.name.as_str()).collect::<Vec<_>>(),
        "without_majority": backup.without_majority,
        "scheduled": backup.schedule_secs.is_some(),
        "jobs": backup.jobs,
        "partial": backup.is_partial(),
        "missing_streams": missing,
        "missing_tables": backup.missing_tables,
    });
    with_limits(backup, object)
}

async fn ls(args: LsArgs) -> anyhow::Result<()> {
    let store = args.place.open(&s3_access(args.storage.timeout)?).map_err(BackupError::from)?;
    let listed = manifest::list(&store).await?;
    let mut listing = Listing::new(&["BACKUP", "CREATED", "RECORDS", "SIZE", "MADE", "STREAMS"]);
    for (at, backup) in listed.backups.iter().enumerate() {
        let marked = |stream: &StreamInBackup| match &stream.stale {
            Some(_) => format!("{} (stale)", stream.name),
            None if !stream.replica_warnings.is_empty() => format!("{} (may lack records)", stream.name),
            None => stream.name.to_string(),
        };
        let names: Vec<String> = backup.streams.iter().map(marked).collect();
        let created = human::instant(UnixMillis(backup.created_ms));
        let (records, bytes) = (records(backup).to_string(), human::bytes(bytes(backup)));
        let made = match (backup.is_partial(), backup.without_majority) {
            (true, _) => "partial",
            (false, true) => "without majority",
            (false, false) if backup.schedule_secs.is_some() => "scheduled",
            (false, false) => "complete",
        };
        let is_before_loss = thalweg_backup::is_last_before_loss(&listed.backups, at);
        let made = if is_before_loss { format!("{made}, last before a loss") } else { made.to_owned() };
        let mut object = described(backup);
        object["last_before_loss"] = is_before_loss.into();
        listing.push(vec![backup.id.clone(), created, records, bytes, made, names.join(", ")], object);
    }
    listing.print(args.output.format())?;
    listed.unreadable.iter().for_each(|(_, error)| tell(&format!("not listed: {error}")));
    Ok(())
}

async fn verify(args: VerifyArgs) -> anyhow::Result<()> {
    let store = args.place.open(&s3_access(args.storage.timeout)?).map_err(BackupError::from)?;
    let backup = manifest::find(&store, args.backup.as_deref()).await?;
    warn_of_limits(&backup, |_| true);
    let done = Progress::default();
    let verified = watched(None, "checking", &done, thalweg_backup::verify(&store, &backup, &done)).await?;
    let told = |damage: &Damage| json!({ "stream": damage.stream, "object": damage.object, "what": damage.what });
    let damage: Vec<_> = verified.damage.iter().map(told).collect();
    let mut facts = vec![
        ("Backup", backup.id.clone()),
        ("Records", verified.records.to_string()),
        ("Size", human::bytes(verified.bytes)),
        ("Damaged", verified.damage.len().to_string()),
    ];
    facts.extend(keys::fact(&backup));
    let object = json!({
        "id": backup.id, "records": verified.records, "bytes": verified.bytes, "damage": damage,
    });
    print_facts(args.output.format(), &facts, &with_limits(&backup, object))?;
    for Damage { stream, object, what } in &verified.damage {
        let whole =
            stream.strip_prefix("table/").map_or_else(|| format!("stream {stream}"), |name| format!("table {name}"));
        tell(&format!("{whole}: {object}: {what}"));
    }
    let remedy = match &verified.not_marked {
        _ if verified.damage.iter().any(|damage| damage.object.starts_with("tiered/")) => {
            "to repair this backup, copy the tiered objects back; otherwise restore it with --skip-damaged, or use \
             another backup. If the cluster can still read their records, a new backup contains them. To make the \
             cluster report the damage, run `thalweg tiering inspect OBJECT`"
                .to_owned()
        }
        Some(why) => format!("the next backup will not repair them, because they cannot be marked as damaged: {why}"),
        None => "the next backup will rewrite the affected records if the cluster still has them".to_owned(),
    };
    match verified.damage.len() {
        0 => Ok(()),
        count => {
            let text = format!("{count} parts of backup {} are damaged or missing; {remedy}", backup.id);
            Err(Failure::new(Exit::Generic, text).into())
        }
    }
}
