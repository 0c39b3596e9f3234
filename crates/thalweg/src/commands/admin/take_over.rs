//! `thalweg admin take-over` and `confirm-move`: the two decisions of an operator about the ownership of a cluster.

use std::io::IsTerminal;
use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use thalweg_cli::confirm;
use thalweg_cli::connection::Connection;
use thalweg_client::ownership::{OwnershipDescription, OwnershipState};
use thalweg_client::readers::ReaderState;
use thalweg_types::visible;

use crate::cli::ConnectArgs;
use crate::output::tell;

/// How long a question may take that only improves a message.
const QUESTION_TIMEOUT: Duration = Duration::from_secs(5);

/// Arguments of `thalweg admin take-over`.
#[derive(Args, Debug)]
#[command(after_help = "\
Among a cluster and its copies, only the owner runs deliveries and triggers and writes to the backup and tiering \
locations. This command makes this cluster the owner, even if another cluster is still running, so stop that one \
first. Use it after all disks were rolled back, or on a copy that replaces the original. On a promoted standby, it \
also makes the source hold its jobs if it returns. Never run it on a test copy: `thalweg status` shows which cluster \
you are connected to.")]
pub(crate) struct TakeOverArgs {
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(super) async fn run(TakeOverArgs { yes, connect }: TakeOverArgs) -> anyhow::Result<()> {
    let question = "This cluster will run the jobs and write to the backup and tiering locations. Any other cluster that \
        does so now will stop. Type `take-over` to confirm: ";
    confirm::by_word("take over the jobs and the storage locations", question, "take-over", yes)?;
    take_over(&connect.open()?).await
}

/// Takes over, and says what has changed and what still needs attention.
pub(crate) async fn take_over(connection: &Connection) -> anyhow::Result<()> {
    let taken = connection.change("taking over", "thalweg status", connection.client().ownership().take_over()).await?;
    if taken.changes.is_empty() {
        tell("this cluster is already the owner; nothing has changed");
    }
    let remaining = taken.ownership.unwrap_or_default().reasons;
    taken.changes.iter().chain(&remaining).for_each(|line| tell(&visible(line).to_string()));
    Ok(())
}

/// The ownership, if the nodes know it and the access key may ask.
pub(crate) async fn describe(connection: &Connection) -> Option<OwnershipDescription> {
    tokio::time::timeout(QUESTION_TIMEOUT, connection.client().ownership().describe()).await.ok()?.ok()?
}

/// Warns before jobs are released although another cluster has taken this one's place, and asks on a terminal. A script
/// only gets the warning, because the released command never asked.
pub(super) async fn confirm_release(connection: &Connection, yes: bool) -> anyhow::Result<()> {
    if !describe(connection).await.is_some_and(|it| it.jobs_held && it.state() == OwnershipState::Displaced) {
        return Ok(());
    }
    let report = tokio::time::timeout(QUESTION_TIMEOUT, connection.client().readers().health()).await;
    let mut held = report.ok().and_then(Result::ok).unwrap_or_default().readers;
    held.retain(|reader| reader.state() == ReaderState::Held);
    let names = Vec::from_iter(held.iter().map(|job| format!("{} `{}`", job.kind().name(), visible(&job.name))));
    let jobs = if names.is_empty() { "its deliveries and triggers".to_owned() } else { names.join(", ") };
    tell(&format!(
        "warning: another cluster has displaced this one, and may be running the same jobs. This cluster will also \
         write to the destinations of {jobs}, unless you have changed them"
    ));
    let is_script = !std::io::stdin().is_terminal() || !std::io::stderr().is_terminal();
    confirm::by_word("release the jobs", "Type `release` to confirm: ", "release", yes || is_script)
}

fn state(ownership: &OwnershipDescription) -> &'static str {
    match ownership.state() {
        OwnershipState::Owner => "owner",
        OwnershipState::Verifying => "verifying",
        OwnershipState::Contested => "contested",
        OwnershipState::Held => "held",
        OwnershipState::Displaced => "displaced",
        OwnershipState::Unspecified => "unknown",
    }
}

/// One line for `thalweg status`, which lists the reasons among its problems.
pub(crate) fn summary(ownership: &OwnershipDescription) -> String {
    match (ownership.state(), ownership.reasons.first()) {
        (OwnershipState::Verifying, Some(reason)) => format!("verifying: {}", visible(reason)),
        _ if ownership.jobs_held => format!("{}, jobs are held", state(ownership)),
        _ => state(ownership).to_owned(),
    }
}

pub(crate) fn object(ownership: &OwnershipDescription) -> Value {
    json!({ "state": state(ownership), "jobs_held": ownership.jobs_held, "reasons": ownership.reasons })
}
