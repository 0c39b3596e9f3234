//! `thalweg backup restore`: restores streams of a backup, and continues restores that were interrupted.

use std::collections::BTreeSet;

use clap::Args;
use serde_json::json;
use thalweg_backup::location::Store;
use thalweg_backup::{
    Backup, BackupError, LeftOut, Location, ManifestError, Progress, Restore, RestoreOptions, Restored, StreamInBackup,
    keys, manifest,
};
use thalweg_client::{Client, Reason, StreamName, StreamStatus, UnixMillis};
use thalweg_types::{Clock, SystemClock};

use super::keys::check_before_restore;
use super::restore_jobs::Jobs;
use super::{
    PLACE_HELP, client, restore_quotas, restore_tables, s3_access, warn_of_limits, warn_of_local_state, watched,
};
use crate::cli::{ConnectArgs, OutputArgs};
use crate::commands::admin::encryption::some_of;
use crate::commands::offset_gap::OffsetGapArgs;
use crate::exit::{Exit, Failure};
use crate::human;
use crate::names::StreamArg;
use crate::output::{Listing, tell};

/// Arguments of `thalweg backup restore`.
#[derive(Args, Debug)]
pub(crate) struct RestoreArgs {
    #[arg(value_name = "PLACE", help = PLACE_HELP)]
    place: Location,
    /// The backup ID [default: the newest backup of all streams; with --stream, the newest backup that contains
    /// those streams]
    backup: Option<String>,
    /// Restore only this stream; can be repeated
    #[arg(long, value_name = "NAME")]
    stream: Vec<StreamArg>,
    /// Restore only this lease table
    #[arg(long, value_name = "NAME", value_parser = crate::commands::table::name)]
    #[arg(conflicts_with_all = ["stream", "name", "retention", "skip_damaged", "with_jobs", "offset_gap", "force"])]
    table: Option<String>,
    /// Give the restored stream another name
    #[arg(long = "as", value_name = "NAME", requires = "stream", value_parser = new_name)]
    name: Option<StreamName>,
    /// Override the stream's retention, such as 7d; needed if the records are older than the original retention
    #[arg(long, value_name = "HOURS", value_parser = human::parse_hours)]
    retention: Option<u32>,
    /// Skip damaged or missing records, and list them
    #[arg(long)]
    skip_damaged: bool,
    /// Also restore deliveries, triggers and queues, with their functions, connections and schemas. Jobs are restored
    /// paused and without secrets
    #[arg(long)]
    with_jobs: bool,
    /// Restore encrypted streams even if this cluster lacks their keys; their records are unreadable until you add the keys
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    offsets: OffsetGapArgs,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// The name of a new stream, which may be given like that of an existing one.
fn new_name(given: &str) -> Result<StreamName, String> {
    given.parse().map(|stream: StreamArg| (*stream).clone())
}

pub(super) async fn run(args: RestoreArgs) -> anyhow::Result<()> {
    let only = Vec::from_iter(BTreeSet::from_iter(args.stream.iter().map(|stream| StreamName::clone(stream))));
    if args.name.is_some() && only.len() > 1 {
        return Err(Failure::usage("--as renames one stream: specify --stream only once").into());
    }
    let client = client(&args.connect)?;
    let store = args.place.open(&s3_access(args.connect.timeout)?).map_err(BackupError::from)?;
    if let Some(table) = &args.table {
        return restore_tables::one(&client, &store, args.backup.as_deref(), table, args.output.format()).await;
    }
    let (backup, begun) = match &args.backup {
        Some(id) => (manifest::find(&store, Some(id)).await?, Vec::new()),
        None => newest(&client, &store, &only, args.name.as_ref()).await?,
    };
    let wanted = wanted(&backup, &begun, &only)?;
    warn_of_limits(&backup, |name| only.is_empty() || only.contains(name));
    let needed = keys::uses(wanted.iter().map(|(_, stream)| (&stream.name, &stream.encryption_keys)));
    check_before_restore(&client, &needed, &backup.resources, args.force).await?;
    let mut jobs = Jobs::read(&store, &backup, &wanted, args.name.as_ref()).await?;
    if !only.is_empty() {
        jobs.drop_unused_resources();
    }
    match args.with_jobs {
        true => jobs.restore_resources(&client).await?,
        false => jobs.tell_left_out(&client).await,
    }
    let mut restored_now = Vec::new();
    let mut listing = Listing::new(&["STREAM", "RESULT", "RECORDS", "EXPIRED", "DAMAGED"]);
    let (mut existing, mut damaged) = (0, 0);
    for (backup, stream) in wanted {
        let name = args.name.clone().unwrap_or_else(|| stream.name.clone());
        let done = Progress::default();
        let (retention_hours, skip_damaged, now) = (args.retention, args.skip_damaged, SystemClock.now());
        let restore = Restore { backup, stream, name: name.clone(), retention_hours, skip_damaged, now };
        let its_jobs = if args.with_jobs { jobs.of(&name) } else { &[] };
        let options = RestoreOptions { jobs: its_jobs, offset_gap: args.offsets.offset_gap };
        let work = thalweg_backup::restore_with_options(&client, &store, restore, options, &done);
        let result = match watched(Some(&client), &format!("restoring {name}"), &done, work).await {
            Ok(restored) => {
                tell_missing(&restored);
                args.offsets.warn_of_jumps(&client, &name).await;
                listing.push(cells(&restored), described_restore(&restored));
                restored_now.push(name);
                continue;
            }
            Err(BackupError::Call(error)) if error.reason() == Some(Reason::AlreadyExists) => {
                if client.streams().describe(&name).await.is_ok_and(|known| known.status == StreamStatus::Creating) {
                    tell(&format!(
                        "{name} is being created, but not from backup {}: to resume its restore, specify the backup \
                         that it started from, if that still exists; to cancel it, run `thalweg stream delete \
                         {name}`",
                        backup.id
                    ));
                }
                if only.len() == 1 {
                    return Err(error.into());
                }
                existing += 1;
                ("already exists", "exists")
            }
            Err(error @ (BackupError::Damaged { .. } | BackupError::Manifest(_))) => {
                damaged += 1;
                jobs.postpone(&name);
                tell(&format!("stream {name}: {error}"));
                ("damaged", "damaged")
            }
            Err(error) => {
                tell(&format!("the restore of {name} did not finish: {}", how_to_go_on(&name)));
                return Err(error.into());
            }
        };
        // The other streams are still restored, so that the command can be repeated after an interruption.
        let no_number = || "-".to_owned();
        let cells = vec![name.to_string(), result.0.to_owned(), no_number(), no_number(), no_number()];
        listing.push(cells, json!({ "stream": name.as_str(), "result": result.1 }));
    }
    listing.print(args.output.format())?;
    warn_of_local_state(&client, Some(restored_now.as_slice())).await;
    tell_if_replicating(&client).await;
    let tables = if only.is_empty() { &backup.tables[..] } else { &[] };
    let tables = restore_tables::all(&client, &store, tables, args.with_jobs, args.output.format()).await;
    let jobs = if args.with_jobs { jobs.report(&client, &restored_now, args.output.format()).await } else { Ok(()) };
    if damaged > 0 {
        let remedy = match args.skip_damaged {
            true => "restore them from another backup; `thalweg backup ls` lists them",
            false => {
                "run the command again with --skip-damaged to restore the intact records, or cancel the restore with \
                 `thalweg stream delete NAME`"
            }
        };
        let text = format!("{damaged} streams are damaged in backup {}: {remedy}", backup.id);
        return Err(Failure::new(Exit::Generic, text).into());
    }
    if only.is_empty() {
        restore_quotas::all(&client, &backup.quotas).await?;
    }
    tables?;
    match existing {
        0 => jobs,
        1 => Err(Failure::new(Exit::Conflict, "1 stream already exists and was not changed".to_owned()).into()),
        count => {
            Err(Failure::new(Exit::Conflict, format!("{count} streams already exist and were not changed")).into())
        }
    }
}

/// The newest backup, and the restores that were interrupted, each with the backup from which it began.
async fn newest(
    client: &Client,
    store: &Store,
    only: &[StreamName],
    name: Option<&StreamName>,
) -> Result<(Backup, Vec<Begun>), BackupError> {
    let mut listed = manifest::list(store).await?;
    let single = only.first().filter(|_| only.len() == 1);
    let looking = thalweg_backup::begun(client, store, &listed.backups, single, name);
    let doing = "looking for restores that were interrupted";
    let mut begun = watched(Some(client), doing, &Progress::default(), looking).await?;
    begun.retain(|(_, stream)| only.is_empty() || only.contains(&stream.name));
    let told = |backup: &Backup| {
        let made = human::instant(UnixMillis(backup.created_ms));
        format!("{} (created {made} by cluster {})", backup.id, backup.cluster)
    };
    for (backup, stream) in &begun {
        tell(&format!("continuing the restore of {} from backup {}", stream.name, told(backup)));
    }
    if let Some((first, _)) = begun.first() {
        if !only.is_empty() && first.has_streams(only) {
            return Ok((first.clone(), begun));
        }
        // The new cluster may have made backups since. They lack the streams that are still to be restored.
        listed.backups.retain(|backup| backup.cluster == first.cluster);
    }
    let partial = listed.backups.iter().rfind(|backup| backup.is_partial()).cloned();
    let backup = listed.to_restore(only)?;
    if let Some(newer) = partial.filter(|partial| partial.order() > backup.order()) {
        tell(&format!("backup {} is newer, but partial: it can only be restored by its ID", newer.id));
    }
    let which = match only {
        [_, ..] => format!(" that contains {}", some_of(only)),
        [] if backup.all_streams => " of all streams".to_owned(),
        [] => String::new(),
    };
    tell(&format!("restoring the newest backup{which}, {}", told(&backup)));
    Ok((backup, begun))
}

/// A restore that has not ended: the backup, and what it has of the stream.
type Begun = (Backup, StreamInBackup);

fn how_to_go_on(name: &StreamName) -> String {
    format!("run the command again to resume it, or cancel it with `thalweg stream delete {name}`")
}

/// A restore loads one replica of each shard, from which the others catch up.
async fn tell_if_replicating(client: &Client) {
    let Ok(cluster) = client.cluster().describe().await else { return };
    if cluster.nodes.len() > 1 && cluster.under_replicated_shards.is_some_and(|shards| shards > 0) {
        tell("not all replicas have their records yet: stop no node until `thalweg stream check` succeeds");
    }
}

/// Names the records of the backup that cannot be read now.
fn tell_missing(restored: &Restored) {
    let Restored { name, records, expired_records, retention_hours, left_out, warnings } = restored;
    for warning in warnings {
        tell(&format!("warning: {warning}"));
    }
    if *expired_records > 0 {
        tell(&format!(
            "{expired_records} of {records} records of {name} are older than its retention of {}, or had expired before \
             the backup was made, and are not readable. To keep them, delete the stream, and restore it with a longer \
             --retention or from an earlier backup",
            human::hours(*retention_hours)
        ));
    }
    for LeftOut { object, what, records } in left_out {
        tell(&format!("{records} records of {name} were skipped: {object}: {what}"));
    }
}

fn cells(restored: &Restored) -> Vec<String> {
    let numbers = [restored.records, restored.expired_records, restored.damaged_records()];
    let texts = [restored.name.to_string(), "restored".to_owned()];
    texts.into_iter().chain(numbers.map(|number| number.to_string())).collect()
}

fn described_restore(restored: &Restored) -> serde_json::Value {
    let left_out = restored.left_out.iter().map(|left_out| {
        let LeftOut { object, what, records } = left_out;
        json!({ "object": object, "what": what, "records": records })
    });
    json!({
        "stream": restored.name.as_str(), "result": "restored",
        "records": restored.records, "expired_records": restored.expired_records,
        "damaged_records": restored.damaged_records(), "left_out": left_out.collect::<Vec<_>>(),
    })
}

/// The streams to restore with their backups, those with lower ids first: a cluster gives ids in rising order, so all of
/// them can keep theirs.
fn wanted<'b>(
    backup: &'b Backup,
    begun: &'b [Begun],
    only: &[StreamName],
) -> Result<Vec<(&'b Backup, &'b StreamInBackup)>, BackupError> {
    let is_new = |stream: &&StreamInBackup| begun.iter().all(|(_, begun)| begun.name != stream.name);
    let new = backup.streams.iter().filter(is_new).map(|stream| (backup, stream));
    let begun = begun.iter().map(|(backup, stream)| (backup, stream));
    let mut wanted: Vec<_> =
        begun.chain(new).filter(|(_, stream)| only.is_empty() || only.contains(&stream.name)).collect();
    wanted.sort_by_key(|(_, stream)| stream.stream_id);
    match only.iter().find(|name| wanted.iter().all(|(_, stream)| stream.name != **name)) {
        Some(name) => Err(ManifestError::NoStream { id: backup.id.clone(), stream: name.clone() }.into()),
        None => Ok(wanted),
    }
}
