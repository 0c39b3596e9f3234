//! `thalweg stream trim`: deletes the oldest records of a stream.

use clap::Args;
use serde_json::json;
use thalweg_cli::{confirm, moment};
use thalweg_client::sizes::{Trimmed, UnhandledRecords};
use thalweg_client::{CallError, Reason, WireError};
use thalweg_input::time::{self, Moment};
use thalweg_types::{Clock, SystemClock};

use super::{Common, describe_command, show};
use crate::human;
use crate::loss::{Deletion, tell_lost};
use crate::names::StreamArg;
use crate::output::print_facts;

/// Arguments of `thalweg stream trim`.
#[derive(Args, Debug)]
pub(crate) struct TrimArgs {
    /// The stream
    stream: StreamArg,
    /// Delete the records that arrived before this time, such as 2026-12-20T06:00:00Z, -6h or now
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = time::parse)]
    before: Moment,
    /// Do not wait for deliveries and triggers to catch up first
    #[arg(long)]
    now: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    common: Common,
}

pub(super) async fn run(args: TrimArgs) -> anyhow::Result<()> {
    let stream = &args.stream;
    let before = moment::resolve("before", args.before, SystemClock.now());
    let instant = human::instant(before);
    let deletion = Deletion::of_records(stream, Some(before), &args.common.connect);
    deletion.warn_unless(args.yes).await;
    let effect = format!("its records from before {instant} will be deleted permanently");
    confirm::by_typing("trim stream", stream.as_str(), &effect, args.yes)?;
    let cluster = args.common.connect.open_for(stream).await?;
    if !args.now {
        deletion.let_jobs_catch_up(&cluster).await;
    }
    let doing = format!("trimming `{stream}`");
    let Trimmed { bytes, size, lost, pending_shards, .. } =
        cluster.change(doing, &describe_command(stream), cluster.streams().trim(stream, before)).await?;
    tell_lost(&lost);
    deletion.tell_dependents("lost", cluster.watcher()).await;
    if pending_shards > 0 {
        let text = format!(
            "the trim is committed, but {pending_shards} of the shards have not applied it yet; a shard applies it \
             once a majority of its replicas accept writes and it can read any tiered records from that time"
        );
        return Err(CallError::Refused(WireError::new(Reason::Unavailable, text)).into());
    }
    let reader = |it: &UnhandledRecords| json!({ "group": it.group, "records": it.records, "has_more": it.has_more });
    let object = json!({
        "stream": stream.as_str(),
        "before": instant,
        "trimmed_bytes": bytes,
        "bytes": size.bytes,
        "lost": lost.iter().map(reader).collect::<Vec<_>>(),
    });
    let facts = [
        ("stream", stream.to_string()),
        ("before", instant),
        ("trimmed", human::bytes(bytes)),
        ("size", show::said_size(Some(&size), None)),
    ];
    Ok(print_facts(args.common.output.format(), &facts, &object)?)
}
