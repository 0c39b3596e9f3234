//! `thalweg deliver flush`: waits until a delivery has processed the records that have arrived.

use std::time::Duration;

use clap::Args;
use thalweg_client::deliveries::{Delivery, GroupShardState};
use thalweg_client::readers::{ReaderHealth, ReaderKind, ReaderState};

use super::{LOOK, show, table};
use crate::commands::job::{self, NameArgs};
use crate::connection::Connection;
use crate::exit::{Exit, Failure};

/// How long a flush may take if the command has no time limit.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(300);
/// A flush reports a problem only after this time, because an earlier report may be outdated.
const FLUSH_SILENCE: Duration = Duration::from_secs(5);
/// How often a flush looks whether everything is delivered.
const FLUSH_INTERVAL: Duration = Duration::from_millis(200);
/// The time for the nodes to verify the table, and to report a new or a resolved problem.
const REPORT_DELAY: Duration = Duration::from_secs(3);

#[derive(Args, Debug)]
pub(crate) struct FlushArgs {
    /// Once no record is waiting, exit with code 1 if the delivery is failing, has lost records, or has records in its
    /// error output
    #[arg(long)]
    strict: bool,
    #[command(flatten)]
    job: NameArgs,
}

pub(super) async fn run(FlushArgs { strict, job }: FlushArgs) -> anyhow::Result<()> {
    let cluster = job.connect.open()?;
    let reported = wait(&cluster, &job.name, job.connect.timeout, "").await?;
    if strict {
        tokio::time::sleep(REPORT_DELAY).await;
    } else {
        table::tell_problems(reported.as_slice());
    }
    // The wait may have used up --timeout.
    let cluster = if strict { job.connect.open()? } else { cluster };
    let health = cluster.health_of(ReaderKind::Delivery, &job.name).await;
    if strict && let Some(reason) = shortfall(&cluster, &job.name, health.as_ref()).await? {
        return Err(Failure::new(Exit::Generic, format!("`{}` may be incomplete: {reason}", job.name)).into());
    }
    show::flushed(&job.name, health.as_ref(), strict, job.output.format())
}

/// Why the destination may lack records although none are waiting.
async fn shortfall(cluster: &Connection, name: &str, health: Option<&ReaderHealth>) -> anyhow::Result<Option<String>> {
    let Some(health) = health else { return Ok(Some("its state is unknown; see `thalweg status`".to_owned())) };
    let states = [ReaderState::Unknown, ReaderState::Failing, ReaderState::LostRecords];
    if let Some(condition) = health.conditions.iter().find(|condition| states.contains(&condition.state())) {
        return Ok(Some(condition.reason.clone()));
    }
    // A seek, a restore or the removal of a shard resets counts, so only the error output itself is reliable.
    let deliveries = cluster.client().deliveries();
    let refused = cluster.wait("reading the error output", deliveries.refused(name)).await?;
    if !refused.records.is_empty() || refused.has_more {
        return Ok(Some(format!(
            "its error output has records; fix the cause, and run `thalweg deliver retry {name}`"
        )));
    }
    Ok(refused.problems.into_iter().next())
}

/// Delivers what has arrived, and waits for it. Returns a warning if the delivery still reports a problem.
pub(super) async fn wait(
    cluster: &Connection,
    name: &str,
    timeout: Option<Duration>,
    hint: &str,
) -> anyhow::Result<Option<String>> {
    let deliveries = cluster.client().deliveries();
    let until = cluster.change(format!("flushing `{name}`"), LOOK, deliveries.flush(name)).await?;
    let began = tokio::time::Instant::now();
    let deadline = began + timeout.unwrap_or(FLUSH_TIMEOUT);
    let mut has_warned = false;
    let mut last_problem: Option<String> = None;
    loop {
        let described = match (job::description::<Delivery>(cluster, name).await, &last_problem) {
            // The command's deadline has cut the call short, which is not the reason why records are waiting.
            (Err(_), Some(problem)) if tokio::time::Instant::now() + FLUSH_SILENCE >= deadline => {
                return Err(unfinished(name, problem));
            }
            (described, _) => described?,
        };
        if described.delivery.as_ref().is_some_and(|delivery| delivery.paused) {
            return Err(Failure::usage(format!("`{name}` is paused: resume it first")).into());
        }
        // A shard whose leader does not answer may have records.
        let is_known = described.shards.iter().all(|shard| shard.state() != GroupShardState::Unknown);
        let problem = described.nodes.into_iter().map(|node| node.problem).find(|problem| !problem.is_empty());
        if is_known && described.oldest_waiting_ms.is_none_or(|oldest| oldest > until.0) {
            // A problem for which this flush has waited is over, even if its node has not reported that yet.
            let problem = problem.filter(|_| last_problem.is_none());
            return Ok(problem.map(|problem| format!("no records are waiting, but `{name}` reports: {problem}")));
        }
        if tokio::time::Instant::now() >= deadline {
            return Err(unfinished(name, problem.as_deref().unwrap_or("it is still working")));
        }
        last_problem.clone_from(&problem);
        if let Some(problem) = problem.filter(|_| !has_warned && began.elapsed() >= FLUSH_SILENCE) {
            table::tell_problems(&[format!("`{name}` is still retrying: {problem}{hint}")]);
            has_warned = true;
        }
        tokio::time::sleep(FLUSH_INTERVAL).await;
    }
}

fn unfinished(name: &str, problem: &str) -> anyhow::Error {
    Failure::new(Exit::Unavailable, format!("`{name}` has not delivered everything: {problem}")).into()
}
