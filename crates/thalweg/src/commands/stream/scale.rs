//! `thalweg stream scale`: changes the number of shards and shows the progress.

use std::cell::Cell;

use thalweg_client::{ScaleProgress, StreamDescription, StreamStatus};
use thalweg_input::duration;
use tokio::time::{Duration, sleep, timeout};

use super::{ScaleArgs, describe_command, described, show_with_size};
use crate::connection::Connection;
use crate::exit::{Exit, Failure};

/// Interval between two checks of the progress.
const POLL: Duration = Duration::from_millis(250);
/// How long to wait if neither `--wait` nor `--timeout` is given.
const WAIT_DEFAULT: Duration = Duration::from_secs(600);

/// Starts the change and waits until the stream has the wanted number of shards.
pub(super) async fn run(args: ScaleArgs) -> anyhow::Result<()> {
    let cluster = args.common.connect.open_for(&args.stream).await?;
    let (doing, look) =
        (format!("scaling `{}` to {} shards", args.stream, args.shards), describe_command(&args.stream));
    let begun = cluster.change(doing, &look, cluster.streams().scale(&args.stream, args.shards)).await?;
    let stream = match args.no_wait {
        true => described(&cluster, &args.stream).await?,
        false => wait(&cluster, &args, begun).await?,
    };
    show_with_size(&cluster, &stream, args.common.output.format()).await
}

async fn wait(cluster: &Connection, args: &ScaleArgs, begun: ScaleProgress) -> anyhow::Result<StreamDescription> {
    let ScaleProgress { current, target } = begun;
    let open = Cell::new(current);
    let scaled = async {
        loop {
            let stream = cluster.watcher().streams().describe(&args.stream).await?;
            open.set(stream.open_shard_count);
            if stream.open_shard_count == target && stream.status == StreamStatus::Active {
                return anyhow::Ok(stream);
            }
            sleep(POLL).await;
        }
    };
    let doing = || format!("scaling `{}`: {} shards, target {target}", args.stream, open.get());
    let patience = args.common.connect.patience(args.wait, WAIT_DEFAULT);
    match timeout(patience, cluster.watch(doing, scaled)).await {
        Ok(scaled) => scaled,
        Err(_) => {
            let (waited, look) = (duration::format(patience), describe_command(&args.stream));
            let now = format!("`{}` has {} of {target} shards after {waited}", args.stream, open.get());
            Err(Failure::new(Exit::Unavailable, format!("{now}; the change continues, `{look}` shows its progress"))
                .into())
        }
    }
}
