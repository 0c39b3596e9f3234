//! `thalweg admin take-over`: makes this cluster the owner of its jobs and of its backup and tiering locations.

use clap::Args;
use serde_json::{Value, json};
use thalweg_cli::confirm;
use thalweg_cli::connection::Connection;
use thalweg_client::ownership::{OwnershipDescription, OwnershipState};
use thalweg_types::visible;

use crate::cli::ConnectArgs;
use crate::output::tell;

/// Arguments of `thalweg admin take-over`.
#[derive(Args, Debug)]
#[command(after_help = "\
Of a cluster and its copies, only the owner runs deliveries and triggers and writes to the backup and tiering locations.
This command makes this cluster the owner, even if another cluster is still running, so stop that one first. Use it
after all disks were rolled back, or on a copy that replaces the original. On an open standby, it also makes the source
hold its jobs if it returns. Never run it on a test copy: `thalweg status` shows which cluster you are connected to.")]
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
        tell("this cluster already is the owner; nothing has changed");
    }
    let remaining = taken.ownership.unwrap_or_default().reasons;
    taken.changes.iter().chain(&remaining).for_each(|line| tell(&visible(line).to_string()));
    Ok(())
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
