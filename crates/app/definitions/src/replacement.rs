//! Replaces a table delivery with one that continues from it.
//!
//! Holds: the old delivery is deleted only after the table has confirmed the new one's `continue_from`.

use std::time::Duration;

use thalweg_client::CallError;
use thalweg_client::deliveries::DeliveryPreview;
use thalweg_delivery::{META_PREDECESSOR, PREDECESSOR_IN_USE};
use thalweg_types::visible;

use crate::kinds::{delivery, forms};
use crate::values::Typed;
use crate::{Action, ApplyError, Cluster, Kind, Step, dry_run};

pub(crate) const UNREADABLE: &str = "`continue_from` needs the positions in the table, which cannot be read: check the \
                                     destination and its connection";

const LISTING_TIMEOUT: Duration = Duration::from_secs(5);

fn is_successor(step: &Step) -> bool {
    (step.kind, step.action) == (Kind::Delivery, Action::Create) && !step.after["continue_from"].is_null()
}

/// Whether the step deletes a delivery whose table a new delivery continues.
pub(crate) fn makes_way(step: &Step, successor: &Step) -> bool {
    (step.kind, step.action) == (Kind::Delivery, Action::Delete)
        && is_successor(successor)
        && (successor.after["continue_from"] == step.name
            || ["stream", "to"].iter().all(|setting| step.before[setting] == successor.after[setting]))
}

/// Moves each such deletion before the creation that needs it.
pub(crate) fn order(steps: &mut [Step]) {
    for later in 0..steps.len() {
        if steps[later].action == Action::Delete
            && let Some(successor) = steps[..later].iter().position(|step| makes_way(&steps[later], step))
        {
            steps[later].loss = Some(match &steps[later].before["errors"] {
                errors if errors.is_null() || *errors == steps[successor].after["errors"] => {
                    "its counts; its successor takes over the positions"
                }
                _ => "its counts, and the means to retry its refused records, because its successor has other `errors`",
            });
            steps[successor..=later].rotate_right(1);
        }
    }
}

/// Warns if the delivery that makes way has refused records, which its successor skips.
pub(crate) async fn warn_of_refused(cluster: &Cluster, deletion: &Step, successor: &Step) {
    let client = cluster.client.with_request_timeout(LISTING_TIMEOUT.min(cluster.client.request_timeout()));
    if client.deliveries().refused(&deletion.name).await.is_ok_and(|refused| !refused.records.is_empty()) {
        (cluster.warn)(&format!(
            "delivery `{}` skips the records that `{old}` refused: `thalweg deliver retry {old}` writes them",
            successor.name,
            old = deletion.name
        ));
    }
}

/// Whether a successor was refused only because its predecessor still exists.
pub(crate) fn is_in_use(error: &CallError) -> bool {
    let CallError::Refused(error) = error else { return false };
    error.metadata.get(META_PREDECESSOR).is_some_and(|why| why == PREDECESSOR_IN_USE)
}

/// Whether the step creates a successor whose table cannot be read.
pub(crate) fn is_unreadable(step: &Step, preview: &DeliveryPreview) -> bool {
    is_successor(step) && preview.existing_rows == DeliveryPreview::ROWS_UNKNOWN
}

/// The error message for that case.
pub(crate) fn unreadable(preview: &DeliveryPreview) -> String {
    preview.problems.last().map_or_else(|| UNREADABLE.to_owned(), |cause| format!("{UNREADABLE} ({})", visible(cause)))
}

/// Fails if the successor could not be created even without its predecessor.
pub(crate) async fn check(cluster: &Cluster, successor: &Step) -> Result<(), ApplyError> {
    let stream = forms::stream(&successor.after["stream"].text())?;
    if let Some(why) = dry_run::start_refusal(cluster, successor, &stream).await {
        return Err(ApplyError::Invalid(why));
    }
    match delivery::preview(cluster, successor, &stream).await {
        Err(error) if is_in_use(&error) => Ok(()),
        Err(error) => Err(error.into()),
        Ok(preview) if is_unreadable(successor, &preview) => Err(ApplyError::Conflict(unreadable(&preview))),
        Ok(preview) if preview.existing_rows.is_empty() => Ok(()),
        // A node of an earlier release ignores `continue_from` in a preview, and only warns of the rows.
        Ok(preview) => Err(ApplyError::Conflict(format!(
            "`continue_from` is not confirmed, so the predecessor stays until you delete it: {}",
            preview.existing_rows
        ))),
    }
}
