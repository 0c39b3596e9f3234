//! `thalweg stream scale`: changes the number of shards and shows the progress.

use std::cell::Cell;

use thalweg_client::{ScaleProgress, StreamDescription, StreamName, StreamStatus};
use thalweg_input::duration;
use tokio::time::{Duration, sleep, timeout};

use super::{ScaleArgs, describe_command, described, show_with_size};
use crate::connection::Connection;
use crate::exit::{Exit, Failure};

/// Interval between two checks of the progress.
const POLL: Duration = Duration::from_millis(250);
/// How long to wait if neither `--wait` nor `--timeout` is given.
pub(super) const WAIT_DEFAULT: Duration = Duration::from_secs(600);

/// Starts the change and waits until the stream has the wanted number of shards.
pub(super) async fn run(args: ScaleArgs) -> anyhow::Result<()> {
    let cluster = args.common.connect.open_for(&args.stream).await?;
    let (doing, look) =
        (format!("scaling `{}` to {} shards", args.stream, args.shards), describe_command(&args.stream));
    let begun = cluster.change(doing, &look, cluster.streams().scale(&args.stream, args.shards)).await?;
    let ScaleProgress { current, target } = begun;
    let is_done =
        |stream: &StreamDescription| stream.open_shard_count == target && stream.status == StreamStatus::Active;
    let progress =
        |open: Option<u32>| format!("scaling `{}`: {} shards, target {target}", args.stream, open.unwrap_or(current));
    let stream = match args.no_wait {
        true => described(&cluster, &args.stream).await?,
        false => {
            wait(&cluster, &args.stream, args.common.connect.patience(args.wait, WAIT_DEFAULT), is_done, progress)
                .await?
        }
    };
    show_with_size(&cluster, &stream, args.common.output.format()).await
}

/// Waits for a change that splits and merges shards. `progress` describes it, given the latest number of open shards.
pub(super) async fn wait(
    cluster: &Connection,
    name: &StreamName,
    patience: Duration,
    is_done: impl Fn(&StreamDescription) -> bool,
    progress: impl Fn(Option<u32>) -> String,
) -> anyhow::Result<StreamDescription> {
    let open = Cell::new(None);
    let changed = async {
        loop {
            let stream = cluster.watcher().streams().describe(name).await?;
            open.set(Some(stream.open_shard_count));
            if is_done(&stream) {
                return anyhow::Ok(stream);
            }
            sleep(POLL).await;
        }
    };
    let doing = || progress(open.get());
    timeout(patience, cluster.watch(&doing, changed)).await.unwrap_or_else(|_| {
        let (waited, look) = (duration::format(patience), describe_command(name));
        let text =
            format!("{}; not finished after {waited}; the change continues, `{look}` shows its progress", doing());
        Err(Failure::new(Exit::Unavailable, text).into())
    })
}
