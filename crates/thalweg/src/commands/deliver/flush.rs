//! `thalweg deliver flush`: waits until a delivery has processed the records that have arrived.

use std::time::Duration;

use clap::Args;
use thalweg_client::StreamName;
use thalweg_client::deliveries::{Delivery, DeliveryPreview, GroupShardState};
use thalweg_client::readers::{ReaderHealth, ReaderKind, ReaderState};
use thalweg_definitions::delivery_check;
use thalweg_types::visible;

use super::{LOOK, retry, show, table};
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

const MISPLACED: &str = "it has refused records that are not in its error output; if --errors was changed, move the \
                         objects to the new error output, and run `thalweg deliver retry`";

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
        return verify(&job).await;
    }
    table::tell_problems(reported.as_slice());
    let health = cluster.health_of(ReaderKind::Delivery, &job.name).await;
    let deliveries = cluster.advisory_client().deliveries();
    let has_empty_errors = health.as_ref().is_some_and(|health| health.partial_counts)
        && deliveries.refused(&job.name).await.is_ok_and(|refused| refused == Default::default());
    show::flushed(&job.name, health.as_ref(), has_empty_errors, job.output.format())
}

/// Fails unless the destination has all records. Each step has its own --timeout, because the wait may have used it up.
async fn verify(NameArgs { name, connect, output }: &NameArgs) -> anyhow::Result<()> {
    let incomplete = |reason: &str| Failure::new(Exit::Generic, format!("`{name}` may be incomplete: {reason}"));
    // The nodes report nothing while they wait for a table, so their silence counts only after it has responded.
    let previewed = preview(&connect.open()?, name).await?;
    table::tell_problems(&previewed.warnings);
    if previewed.existing_rows == DeliveryPreview::ROWS_UNKNOWN {
        table::tell_problems(&previewed.problems);
        return Err(incomplete("its table cannot be read").into());
    }
    tokio::time::sleep(REPORT_DELAY).await;
    let cluster = connect.open()?;
    let health = cluster.health_of(ReaderKind::Delivery, name).await;
    match shortfall(&cluster, name, health.as_ref()).await? {
        Some(reason) => Err(incomplete(&reason).into()),
        None => show::flushed(name, health.as_ref(), true, output.format()),
    }
}

/// Checks the table and the newest records of a delivery that converts them.
async fn preview(cluster: &Connection, name: &str) -> anyhow::Result<DeliveryPreview> {
    let delivery = job::description::<Delivery>(cluster, name).await?.delivery.unwrap_or_default();
    let Some(settings) = delivery.settings.filter(delivery_check::is_needed) else {
        return Ok(DeliveryPreview::default());
    };
    let stream: StreamName = delivery.stream_name.parse()?;
    let deliveries = cluster.client().deliveries();
    Ok(cluster.wait("checking the destination", deliveries.preview(name, &stream, settings)).await?)
}

/// Why the destination may lack records although none are waiting.
async fn shortfall(cluster: &Connection, name: &str, health: Option<&ReaderHealth>) -> anyhow::Result<Option<String>> {
    let Some(health) = health else { return Ok(Some("its state is unknown; see `thalweg status`".to_owned())) };
    let states = [ReaderState::Unknown, ReaderState::Failing, ReaderState::LostRecords];
    if let Some(condition) = health.conditions.iter().find(|condition| states.contains(&condition.state())) {
        return Ok(Some(condition.reason.clone()));
    }
    // A seek or a restore resets the counts, so the error output itself is read too.
    let deliveries = cluster.client().deliveries();
    let refused = cluster.wait("reading the error output", deliveries.refused(name)).await?;
    if !refused.records.is_empty() || refused.has_more {
        if health.partial_counts {
            retry::warn_of_duplicates(cluster, name).await;
        }
        let cause =
            refused.records.first().map(|newest| format!(" ({})", visible(&newest.error_message))).unwrap_or_default();
        return Ok(Some(format!(
            "its error output has records{cause}; fix the cause, and run `thalweg deliver retry {name}`"
        )));
    }
    let is_refusing = health.conditions.iter().any(|condition| condition.state() == ReaderState::Refusing);
    Ok(refused.problems.into_iter().next().or_else(|| is_refusing.then(|| MISPLACED.to_owned())))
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
