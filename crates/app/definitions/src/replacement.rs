//! Replaces a table delivery with one that continues from it.
//!
//! Holds: the old delivery is deleted only after the table has confirmed the new one's `continue_from`.

use thalweg_client::deliveries::{DeliveryDescription, DeliveryPreview};
use thalweg_client::{CallError, GroupStart};
use thalweg_delivery::{META_PREDECESSOR, PREDECESSOR_IN_USE};
use thalweg_input::time;
use thalweg_types::{UnixMillis, visible};

use crate::kinds::{delivery, forms};
use crate::values::Typed;
use crate::{Action, ApplyError, Cluster, Kind, Step, dry_run};

pub(crate) const UNREADABLE: &str = "`continue_from` needs the positions in the table, which cannot be read: check the \
                                     destination and its connection";

fn is_successor(step: &Step) -> bool {
    (step.kind, step.action) == (Kind::Delivery, Action::Create) && !step.after["continue_from"].is_null()
}

/// Whether the step deletes a delivery whose table a new delivery continues.
pub(crate) fn makes_way(step: &Step, successor: &Step) -> bool {
    let named = &successor.after["continue_from"];
    (step.kind, step.action) == (Kind::Delivery, Action::Delete)
        && is_successor(successor)
        && (*named == step.name || *named == step.before[delivery::POSITIONS_NAME] || has_same_route(step, successor))
}

/// Whether a new delivery has the stream and the destination of a deleted one.
pub(crate) fn has_same_route(deletion: &Step, creation: &Step) -> bool {
    ["stream", "to"].iter().all(|setting| deletion.before[setting] == creation.after[setting])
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
                _ => "its counts, and the means to retry any refused records, because its successor has other `errors`",
            });
            steps[successor..=later].rotate_right(1);
        }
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

/// The reason for a refusal if the successor names a predecessor whose positions are in another table. A table that is
/// merely spelled differently reports the predecessor as in use, and gives no preview.
pub(crate) fn other_table(deletion: &Step, successor: &Step, preview: &DeliveryPreview) -> Option<String> {
    (preview.existing_rows.is_empty() && !has_same_route(deletion, successor)).then(|| {
        format!(
            "the table has no positions of `{}`, which has another `to` or `stream`: correct those, or remove \
             `continue_from` to write all records",
            deletion.name
        )
    })
}

/// The reason for a refusal if the successor would start after records that its predecessor has not written.
pub(crate) async fn skipped_backlog(cluster: &Cluster, deletion: &Step, successor: &Step) -> Option<String> {
    let described = cluster.client.deliveries().describe(&deletion.name).await.ok()?;
    backlog_before(&described, forms::start(cluster, successor))
}

/// What to tell the user if a delivery has unwritten records before `start`.
pub(crate) fn backlog_before(described: &DeliveryDescription, start: GroupStart) -> Option<String> {
    let name = &described.delivery.as_ref()?.name;
    let oldest = UnixMillis(described.oldest_waiting_ms?);
    let is_skipped = match start {
        GroupStart::TrimHorizon => false,
        GroupStart::At(since) => oldest < since,
        GroupStart::Latest => true,
    };
    is_skipped.then(|| {
        format!(
            "`from` would skip records that `{name}` has not written: let that delivery catch up first, or set `from` to \
             a time before {}",
            time::format(oldest)
        )
    })
}

/// Fails if the successor would skip records, or could not be created even without its predecessor.
pub(crate) async fn check(cluster: &Cluster, deletion: &Step, successor: &Step) -> Result<(), ApplyError> {
    if let Some(why) = skipped_backlog(cluster, deletion, successor).await {
        return Err(ApplyError::Invalid(why));
    }
    let stream = forms::stream(&successor.after["stream"].text())?;
    if let Some(why) = dry_run::start_refusal(cluster, successor, &stream).await {
        return Err(ApplyError::Invalid(why));
    }
    match delivery::preview(cluster, successor, &stream).await {
        Err(error) if is_in_use(&error) => Ok(()),
        Err(error) => Err(error.into()),
        Ok(preview) if is_unreadable(successor, &preview) => Err(ApplyError::Conflict(unreadable(&preview))),
        Ok(preview) if preview.existing_rows.is_empty() => {
            other_table(deletion, successor, &preview).map_or(Ok(()), |why| Err(ApplyError::Invalid(why)))
        }
        // A node of an earlier release ignores `continue_from` in a preview, and only warns of the rows.
        Ok(preview) => Err(ApplyError::Conflict(format!(
            "`continue_from` is not confirmed, so the predecessor stays until you delete it: {}",
            preview.existing_rows
        ))),
    }
}
