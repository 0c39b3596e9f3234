//! `thalweg tiering abandon`: gives up the records of a missing or damaged object.

use clap::Args;
use serde_json::{Value, json};
use thalweg_cli::confirm;
use thalweg_client::tiering::{Abandonment, TieredGap};
use thalweg_client::{ShardId, UnixMillis};

use super::LOOK;
use crate::cli::{ConnectArgs, OutputArgs};
use crate::human;
use crate::output::{print_facts, tell};

/// Arguments of `thalweg tiering abandon`.
#[derive(Args, Debug)]
#[command(after_help = "\
This cannot be undone. If the bucket has a version or a replica of the object, copy that back instead.

Example:
  thalweg tiering abandon 's3://thalweg/site-a/tiered/5f0c9a1e/records/7/0000000000/00000000000412-*'")]
pub(crate) struct AbandonArgs {
    /// The object's URL, as shown by `status`, `tiering describe` or a reader's error message
    object: String,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) async fn run(args: AbandonArgs) -> anyhow::Result<()> {
    let cluster = args.connect.open()?;
    let preview = cluster.wait("checking the object", cluster.client().tiering().preview_abandon(&args.object)).await?;
    let Abandonment { gap, was_abandoned } = preview;
    let mut gap = gap.unwrap_or_default();
    if was_abandoned {
        tell("the object is already abandoned");
    } else {
        if !args.yes {
            tell(&format!(
                "the object {}; stream `{}` would permanently lose {}",
                gap.problem, gap.stream_name, gap.summary
            ));
        }
        confirm::by_word("abandon the object", "Type `abandon` to confirm: ", "abandon", args.yes)?;
        // The answer may have taken longer than `--timeout`.
        let cluster = args.connect.open()?;
        let done = cluster.change("abandoning the object", LOOK, cluster.client().tiering().abandon(&gap)).await?;
        gap = done.gap.unwrap_or(gap);
    }
    let facts = [("stream", gap.stream_name.clone()), ("object", gap.object.clone()), ("lost", gap.summary.clone())];
    Ok(print_facts(args.output.format(), &facts, &gap_object(&gap))?)
}

pub(super) fn gap_object(gap: &TieredGap) -> Value {
    json!({
        "stream": gap.stream_name,
        "shard": ShardId(gap.shard).to_string(),
        "object": gap.object,
        "records": gap.records,
        "is_exact": gap.is_exact,
        "after": (gap.after_ms > 0).then(|| human::instant(UnixMillis(gap.after_ms))),
        "until": human::instant(UnixMillis(gap.until_ms)),
    })
}
