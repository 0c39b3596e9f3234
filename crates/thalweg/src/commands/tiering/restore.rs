//! `thalweg tiering restore`: lists the streams that have tiered objects at a location, or restores one of them.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use thalweg_backup::keys::{self, NeededKey};
use thalweg_backup::tiered::{FoundStream, TieredRestore, find_streams, restore_stream};
use thalweg_backup::{BackupError, LeftOut, Location, Progress, RestoreOptions, Restored};
use thalweg_cli::s3::s3_access;
use thalweg_client::{Client, Reason, StreamName};
use thalweg_types::{Clock, SystemClock};

use crate::cli::{ConnectArgs, Format, OutputArgs};
use crate::commands::backup::keys::check_before_restore;
use crate::commands::backup::watched;
use crate::commands::offset_gap::OffsetGapArgs;
use crate::exit::{Exit, Failure};
use crate::human;
use crate::names::StreamArg;
use crate::output::{Listing, print_facts, tell};

/// The time limit of each call if `--timeout` is not given: opening thousands of shards takes longer than other calls.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Arguments of `thalweg tiering restore`.
#[derive(Args, Debug)]
#[command(after_help = "\
Only records that were tiered are restored. If you have a backup, `thalweg backup restore` also brings back the newer
records, the consumer groups and the jobs. This command never changes the location.

Example:
  thalweg tiering restore s3://thalweg/site-a
  thalweg tiering restore s3://thalweg/site-a --stream orders")]
pub(crate) struct RestoreArgs {
    /// The location that the lost cluster tiered to: a folder, s3://BUCKET/PREFIX or az://CONTAINER/PREFIX. Credentials come
    /// from the environment, as for `thalweg backup restore`
    location: Location,
    /// The stream to restore
    #[arg(long, value_name = "NAME")]
    stream: Option<StreamArg>,
    /// ID of the stream's cluster, if several clusters have a stream with this name
    #[arg(long, value_name = "ID")]
    cluster: Option<String>,
    /// ID of the stream, if it was deleted and created again
    #[arg(long, value_name = "ID", requires = "stream")]
    stream_id: Option<u64>,
    /// Give the restored stream another name
    #[arg(long = "as", value_name = "NAME", requires = "stream")]
    name: Option<StreamArg>,
    /// Override the stream's retention, such as 365d; needed if the records are older than the original retention
    #[arg(long, value_name = "DURATION", value_parser = human::parse_hours, requires = "stream")]
    retention: Option<u32>,
    /// Skip damaged or missing records, and list them
    #[arg(long, requires = "stream")]
    skip_damaged: bool,
    /// Restore an encrypted stream even if this cluster lacks its keys; its records are unreadable until you add the keys
    #[arg(long, requires = "stream")]
    force: bool,
    #[command(flatten)]
    offsets: OffsetGapArgs,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) async fn run(args: RestoreArgs) -> anyhow::Result<()> {
    let store = args.location.open(&s3_access(args.connect.timeout)?).map_err(BackupError::from)?;
    let done = Progress::default();
    let mut found = watched(None, "listing the objects", &done, find_streams(&store)).await?;
    if found.is_empty() {
        let text = "there are no tiered objects here; specify the location that was passed to `thalweg tiering \
            create`, which contains the folder `tiered`";
        return Err(Failure::new(Exit::NotFound, text).into());
    }
    found.retain(|stream| args.cluster.as_ref().is_none_or(|cluster| stream.cluster == *cluster));
    let Some(original) = args.stream.as_deref() else { return list(&found, args.output.format()) };
    found.retain(|stream| name_of(stream) == Some(original) && args.stream_id.is_none_or(|id| stream.id.0 == id));
    let client = args.connect.client()?.with_request_timeout(args.connect.timeout.unwrap_or(CALL_TIMEOUT));
    let stream = &choose(&client, found, original).await?;
    let name = args.name.as_deref().unwrap_or(original).clone();
    let needed = stream.definition.as_ref().map(NeededKey::all_of).unwrap_or_default();
    check_before_restore(&client, &keys::uses([(original, &needed)]), &[], args.force).await?;
    let wanted = TieredRestore {
        stream,
        name: name.clone(),
        retention_hours: args.retention,
        skip_damaged: args.skip_damaged,
        now: SystemClock.now(),
    };
    let options = RestoreOptions { jobs: &[], offset_gap: args.offsets.offset_gap };
    let work = restore_stream(&client, &store, wanted, options, &done);
    let take_back = format!("or remove the unfinished stream with `thalweg stream delete {name}`");
    match watched(Some(&client), &format!("restoring {name}"), &done, work).await {
        Ok(restored) => {
            args.offsets.warn_of_jumps(&client, &name).await;
            show(stream, &restored, args.output.format())
        }
        Err(BackupError::Call(error)) if error.reason() == Some(Reason::AlreadyExists) => Err(error.into()),
        Err(error @ BackupError::Damaged { .. }) => {
            let text =
                format!("{error}; repeat the command with --skip-damaged to restore the other records, {take_back}");
            Err(Failure::new(Exit::Generic, text).into())
        }
        Err(error) => {
            tell(&format!("the restore of `{name}` has not finished: repeat the command to continue it, {take_back}"));
            Err(error.into())
        }
    }
}

fn name_of(stream: &FoundStream) -> Option<&StreamName> {
    stream.definition.as_ref().ok().map(|definition| &definition.name)
}

/// The one stream that is meant. The cluster tiers a stream while it is restored, and that copy is never the first choice.
async fn choose(client: &Client, mut found: Vec<FoundStream>, name: &StreamName) -> Result<FoundStream, Failure> {
    if found.len() > 1
        && let Ok(own) = client.tiering().describe().await
    {
        let is_own = |stream: &FoundStream| own.folder.strip_prefix("tiered/") == Some(&stream.cluster);
        if !found.iter().all(is_own) {
            found.retain(|stream| !is_own(stream));
        }
    }
    if found.len() > 1 {
        let choice = |stream: &FoundStream| {
            format!(
                "--cluster {} --stream-id {} (newest record {})",
                stream.cluster,
                stream.id.0,
                human::instant(stream.newest)
            )
        };
        let choices: Vec<String> = found.iter().map(choice).collect();
        return Err(Failure::usage(format!("several streams here are named `{name}`; add {}", choices.join(" or "))));
    }
    let unknown =
        || format!("no stream `{name}` has tiered objects here; run the command without --stream to list the streams");
    found.pop().ok_or_else(|| Failure::new(Exit::NotFound, unknown()))
}

fn list(found: &[FoundStream], format: Format) -> anyhow::Result<()> {
    let mut listing = Listing::new(&["STREAM", "CLUSTER", "STREAM ID", "RECORDS", "SIZE", "NEWEST RECORD"]);
    for stream in found {
        let (name, newest) = (name_of(stream).map(StreamName::as_str), human::instant(stream.newest));
        let object = json!({
            "stream": name,
            "cluster": stream.cluster,
            "stream_id": stream.id.0,
            "records": stream.records,
            "bytes": stream.bytes,
            "newest": newest,
        });
        let cells = vec![
            name.unwrap_or("-").to_owned(),
            stream.cluster.clone(),
            stream.id.0.to_string(),
            stream.records.to_string(),
            human::bytes(stream.bytes),
            newest,
        ];
        listing.push(cells, object);
    }
    listing.print(format)?;
    for FoundStream { cluster, id, definition, .. } in found {
        if let Err(why) = definition {
            tell(&format!("the stream with id {} of cluster {cluster} cannot be restored: {why}", id.0));
        }
    }
    tell("nothing was restored; choose a stream with --stream NAME");
    Ok(())
}

fn show(found: &FoundStream, restored: &Restored, format: Format) -> anyhow::Result<()> {
    let Restored { name, records, expired_records, retention_hours, left_out, warnings } = restored;
    for warning in warnings {
        tell(&format!("warning: {warning}"));
    }
    let newest = human::instant(found.newest);
    tell(&format!("the newest tiered record arrived at {newest}; records that had not been tiered are not restored"));
    if *expired_records > 0 {
        tell(&format!(
            "{expired_records} of {records} records were trimmed or are older than the retention of {}; to read the older \
             ones, delete the stream and restore it with a longer --retention",
            human::hours(*retention_hours)
        ));
    }
    let lost = found.definition.iter().flat_map(|definition| &definition.lost_objects);
    for gap in lost.filter(|lost| lost.is_abandoned) {
        tell(&format!("abandoned before the restore: {gap}"));
    }
    for LeftOut { object, what, records } in left_out {
        tell(&format!("{records} records were skipped: {object}: {what}"));
    }
    let facts = [
        ("stream", name.to_string()),
        ("from cluster", found.cluster.clone()),
        ("records", records.to_string()),
        ("expired", expired_records.to_string()),
        ("damaged", restored.damaged_records().to_string()),
    ];
    let object = json!({
        "stream": name.as_str(),
        "result": "restored",
        "cluster": found.cluster,
        "records": records,
        "expired_records": expired_records,
        "damaged_records": restored.damaged_records(),
        "newest": newest,
    });
    Ok(print_facts(format, &facts, &object)?)
}
