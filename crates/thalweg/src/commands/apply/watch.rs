//! `thalweg apply --dry-run --watch`: keeps comparing a cluster with a file, and changes nothing.

use std::time::Duration;

use thalweg_types::{Clock, SystemClock};

use super::{Args, SetUp, read_cluster, show};
use crate::human;
use crate::output::{print_text, tell};

const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Prints the differences whenever they change, until the process is stopped.
pub(super) async fn run(args: &Args, set_up: &SetUp, interval: Duration) -> anyhow::Result<()> {
    let mut last = None;
    loop {
        let found = differences(args, set_up).await.map_err(|error| format!("{error:#}"));
        if last.as_ref() != Some(&found) {
            let now = human::instant(SystemClock.now());
            match &found {
                Ok(text) if text.is_empty() => tell(&format!("{now}: the cluster matches the file")),
                Ok(text) => {
                    tell(&format!("{now}: the cluster has drifted from the file"));
                    print_text(text)?;
                }
                Err(error) => tell(&format!("{now}: cannot compare the cluster with the file: {error}")),
            }
        }
        last = Some(found);
        tokio::time::sleep(interval.max(INTERVAL_MIN)).await;
    }
}

async fn differences(args: &Args, set_up: &SetUp) -> anyhow::Result<String> {
    // A new connection reads the credentials again, which may have been rotated.
    let connection = args.connect.open()?;
    let present = read_cluster(&connection.client()).await?;
    let (plan, drift) = set_up.plan_without_loss(&present, args.prune)?;
    Ok(show::differences(&plan, &drift, args.output.format()))
}
