//! Tries a change of a delivery on recent records before it is stored.
//!
//! Refusing is optional, because a change may be meant for records or a table that do not exist yet.

use clap::Args;
use thalweg_client::StreamName;
use thalweg_client::deliveries::{Delivery, DeliverySettings};
use thalweg_types::visible;

use super::table::tell_problems;
use crate::connection::Connection;
use crate::exit::{Exit, Failure};

/// What happens to a change that fails its trial.
#[derive(Args, Debug)]
pub(crate) struct TrialArgs {
    /// Refuse the change, instead of warning, if a preview with recent records finds a new problem in a delivery
    #[arg(long)]
    pub(super) check: bool,
}

impl TrialArgs {
    /// Warns of the problems that only the `changed` settings have, or fails because of them.
    pub(super) async fn try_settings(
        &self,
        cluster: &Connection,
        delivery: &Delivery,
        changed: DeliverySettings,
    ) -> anyhow::Result<()> {
        let found = cluster.wait("trying the change", new_problems(cluster, delivery, changed)).await;
        // If the settings are invalid, the change itself reports that.
        let found = if self.check { found? } else { found.unwrap_or_default() };
        if found.is_empty() {
            return Ok(());
        }
        let text = format!(
            "with this change, the delivery `{}` has new problems with recent records: {}",
            delivery.name,
            found.join("; ")
        );
        if self.check {
            let text = format!("{}. Nothing was changed; correct the change, or omit --check", visible(&text));
            return Err(Failure::new(Exit::Conflict, text).into());
        }
        tell_problems(&[text]);
        Ok(())
    }

    /// Tries new columns on each delivery that uses the schema.
    pub(crate) async fn try_schema(&self, cluster: &Connection, schema: &str, columns: &str) -> anyhow::Result<()> {
        let listed = cluster.wait("listing the deliveries", cluster.advisory_client().deliveries().list(None)).await;
        let listed = if self.check { listed? } else { listed.unwrap_or_default() };
        for delivery in &listed {
            let Some(settings) = delivery.settings.clone().filter(|settings| settings.schema == schema) else {
                continue;
            };
            self.try_settings(cluster, delivery, DeliverySettings { columns: columns.to_owned(), ..settings }).await?;
        }
        Ok(())
    }
}

async fn new_problems(
    cluster: &Connection,
    delivery: &Delivery,
    changed: DeliverySettings,
) -> anyhow::Result<Vec<String>> {
    let stream: StreamName = delivery.stream_name.parse()?;
    let deliveries = cluster.advisory_client().deliveries();
    let moves = delivery.settings.as_ref().is_some_and(|present| present.to != changed.to);
    let previewed = deliveries.preview(&delivery.name, &stream, changed).await?;
    let mut found = previewed.problems;
    if !found.is_empty() {
        let present =
            deliveries.preview(&delivery.name, &stream, delivery.settings.clone().unwrap_or_default()).await?;
        // The counts in the texts differ from sample to sample.
        let wording = |text: &str| text.replace(char::is_numeric, "");
        found.retain(|problem| present.problems.iter().all(|known| wording(known) != wording(problem)));
    }
    found.extend(Some(previewed.existing_rows).filter(|warning| moves && !warning.is_empty()));
    Ok(found)
}
