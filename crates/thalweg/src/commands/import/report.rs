//! What `thalweg import` prints.

use serde_json::json;
use thalweg_client::StreamName;
use thalweg_import::{Moved, ShardState, Status, TimeLeft};
use thalweg_input::duration::about;
use thalweg_types::visible;

use crate::cli::Format;
use crate::human;
use crate::output::{Listing, tell};

pub(super) fn progress(status: &Status) -> String {
    let Status { step, records, expected_records, bytes, bytes_per_second, shards, lag, time_left, trouble } = status;
    if let Some(trouble) = trouble {
        return format!("{step}: {trouble}; still trying");
    }
    if *records == 0 && *shards == 0 {
        return (*step).to_owned();
    }
    match (expected_records, time_left) {
        (Some(all), TimeLeft::About(left)) => {
            return format!("{step}: {records} of {all} records, about {} left", about(*left));
        }
        (Some(all), _) => return format!("{step}: {records} of {all} records"),
        (None, _) => {}
    }
    let done = format!("{step}: {records} records, {}", human::bytes(*bytes));
    let Some(lag) = lag else { return done };
    let behind = format!("{}/s from {shards} shards, {} behind", human::bytes(*bytes_per_second), about(*lag));
    match time_left {
        TimeLeft::CaughtUp => format!("{done}; caught up"),
        TimeLeft::Unknown => format!("{done}; {behind}"),
        TimeLeft::About(left) => format!("{done}; {behind}, about {} left", about(*left)),
        TimeLeft::NotGaining => {
            format!("{done}; {behind}; no estimate, because these were written faster than they are read")
        }
    }
}

pub(super) fn shards(shards: &[ShardState], format: Format) -> std::io::Result<()> {
    let mut listing = Listing::new(&["SOURCE SHARD", "SHARD", "STATE", "COPIED", "COMPARED", "GAP"]);
    for shard in shards {
        let pair = &shard.pair;
        let state = if shard.is_done { "closed" } else { "open" };
        let cells = vec![
            pair.source.to_string(),
            pair.target.to_string(),
            state.to_owned(),
            shard.records().to_string(),
            shard.equal_records().to_string(),
            if shard.has_gap { "yes" } else { "no" }.to_owned(),
        ];
        let object = json!({
            "source_shard": pair.source,
            "shard": pair.target,
            "state": state,
            "copied_records": shard.records(),
            "compared_records": shard.equal_records(),
            "has_gap": shard.has_gap,
        });
        listing.push(cells, object);
    }
    listing.print(format)
}

pub(super) fn warn_of_gaps(shards: &[ShardState]) {
    if let count @ 1.. = shards.iter().filter(|shard| shard.has_gap).count() {
        tell(&format!("warning: in {count} of the shards, records may be missing because of --accept-loss"));
    }
}

/// The result of a comparison, and what is safe to do next.
pub(super) fn comparison(stream: &StreamName, shards: &[ShardState], is_finished: bool) {
    let copied: u64 = shards.iter().map(ShardState::records).sum();
    let equal: u64 = shards.iter().map(ShardState::equal_records).sum();
    warn_of_gaps(shards);
    let newer = if is_finished { "" } else { ", or were copied during the comparison" };
    tell(&match copied.saturating_sub(equal) {
        0 => format!("all {equal} copied records are equal on both sides"),
        rest => format!("{equal} records are equal on both sides; {rest} more have expired on one side{newer}"),
    });
    tell(&match is_finished {
        true => format!(
            "the import is finished, and the source has no further records\n next: producers may write to `{stream}` now, \
             and you may reshard it or let it scale automatically. Keep the source and its lease tables for as long as \
             you might roll back"
        ),
        false => format!(
            " next: readers may move to `{stream}`, but producers must stay on the source. To move them, stop them and \
             run `thalweg import finish {stream}`"
        ),
    });
}

pub(super) fn leases(moved: &[Moved], format: Format) -> std::io::Result<()> {
    let mut listing = Listing::new(&["SOURCE SHARD", "SHARD", "CHECKPOINT"]);
    for Moved { source, source_checkpoint, target, checkpoint, .. } in moved {
        let cells =
            vec![source.map_or("-".to_owned(), |shard| shard.to_string()), target.to_string(), checkpoint.clone()];
        let object = json!({
            "source_shard": source,
            "source_checkpoint": source_checkpoint,
            "shard": target,
            "checkpoint": checkpoint,
        });
        listing.push(cells, object);
    }
    listing.print(format)
}

pub(super) fn moved(application: &str, unmoved_streams: &[String]) {
    let next = match unmoved_streams {
        [] => "start its workers with this cluster as the endpoint of Kinesis, DynamoDB and CloudWatch. With the source's \
               DynamoDB, they would overwrite the checkpoints there"
            .to_owned(),
        streams => format!(
            "it also reads {}, so keep its workers stopped, and repeat the command for each remaining stream",
            visible(&streams.join(", "))
        ),
    };
    tell(&format!("moved `{application}`; its table at the source is unchanged\n next: {next}"));
}

pub(super) fn warn_of_account(source_arn: &str, cluster_account: Option<&str>) {
    if let Some((source, cluster)) =
        source_arn.split(':').nth(4).zip(cluster_account).filter(|(one, other)| one != other)
    {
        let source = visible(source);
        tell(&format!(
            "warning: this cluster is account {cluster}, so programs that use ARNs of account {source} will not find \
             their streams: set `account` to {source} on all nodes"
        ));
    }
}
