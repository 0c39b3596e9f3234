//! `thalweg deliver delete`: delivers the pending records, says what a successor needs, and deletes the delivery.

use clap::Args;
use thalweg_client::deliveries::{Delivery, DestinationKind};
use thalweg_definitions::delivery_check;

use super::{flush, table};
use crate::commands::admin::take_over;
use crate::commands::job::{self, ConfirmedArgs, NameArgs};
use crate::connection::Connection;
use crate::exit::{Exit, Failure};

/// Arguments of `thalweg deliver delete`.
#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    /// Do not deliver the pending records first
    #[arg(long)]
    now: bool,
    #[command(flatten)]
    confirmed: ConfirmedArgs,
}

pub(super) async fn run(DeleteArgs { now, confirmed }: DeleteArgs) -> anyhow::Result<()> {
    let finish = async |cluster: &Connection| {
        if !now {
            deliver_rest(cluster, &confirmed.job).await?;
            table::tell_problems(&leftovers(cluster, &confirmed.job.name).await);
        }
        Ok(())
    };
    job::delete::<Delivery>(&confirmed, finish).await
}

async fn deliver_rest(cluster: &Connection, NameArgs { name, connect, .. }: &NameArgs) -> anyhow::Result<()> {
    // The refusal of the flush would advise releasing the jobs, and a copy would then write to production.
    if take_over::describe(cluster).await.is_some_and(|ownership| ownership.jobs_held) {
        let text = "jobs are held, so the remaining records cannot be delivered first: add --now to delete the delivery \
                    without them";
        return Err(Failure::new(Exit::Conflict, text).into());
    }
    let hint = "; --now deletes it without the remaining records";
    table::tell_problems(flush::wait(cluster, name, connect.timeout, hint).await?.as_slice());
    Ok(())
}

/// Warnings about the settings that a successor must repeat, because nothing remembers them after the deletion.
async fn leftovers(cluster: &Connection, name: &str) -> Vec<String> {
    let client = cluster.advisory_client();
    let delivery =
        client.deliveries().describe(name).await.ok().and_then(|described| described.delivery).unwrap_or_default();
    let Some(settings) = &delivery.settings else { return Vec::new() };
    let mut warnings = Vec::new();
    if delivery_check::has_refused(&client, name).await {
        let errors = if settings.errors.is_empty() { &settings.to } else { &settings.errors };
        warnings.push(format!(
            "its error output has records; a new delivery can retry them only if it also uses `{errors}`, and has either \
             the same name or --continue-from"
        ));
    }
    if DestinationKind::of(&settings.to).is_table()
        && let Some(time) = delivery_check::start_of_successor(&delivery)
    {
        warnings.push(format!("a successor may write the records that it skipped, unless --from is {time}"));
    }
    warnings
}
