//! Replaces a table delivery with one that continues from it.
//!
//! Holds: the old delivery is deleted only after the table has confirmed the new one's `continue_from`.

use thalweg_client::CallError;
use thalweg_client::deliveries::DeliveryPreview;
use thalweg_delivery::{META_PREDECESSOR, PREDECESSOR_IN_USE};

use crate::kinds::{delivery, forms};
use crate::values::Typed;
use crate::{Action, ApplyError, Cluster, Kind, Step};

pub(crate) const UNREADABLE: &str = "`continue_from` needs the positions in the table, which cannot be read: check the \
                                     destination and its connection";

/// Whether the step deletes a delivery whose table a new delivery continues.
pub(crate) fn makes_way(step: &Step, successor: &Step) -> bool {
    (step.kind, step.action) == (Kind::Delivery, Action::Delete)
        && (successor.kind, successor.action) == (Kind::Delivery, Action::Create)
        && !successor.after["continue_from"].is_null()
        && (successor.after["continue_from"] == step.name
            || ["stream", "to"].iter().all(|setting| step.before[setting] == successor.after[setting]))
}

/// Moves each such deletion before the creation that needs it.
pub(crate) fn order(steps: &mut [Step]) {
    for later in 0..steps.len() {
        if steps[later].action == Action::Delete
            && let Some(successor) = steps[..later].iter().position(|step| makes_way(&steps[later], step))
        {
            steps[later].loss = Some("its counts; its successor takes over the positions");
            steps[successor..=later].rotate_right(1);
        }
    }
}

/// Fails if the successor could not be created even without its predecessor.
pub(crate) async fn check(cluster: &Cluster, successor: &Step) -> Result<(), ApplyError> {
    match delivery::preview(cluster, successor, &forms::stream(&successor.after["stream"].text())?).await {
        Err(CallError::Refused(error))
            if error.metadata.get(META_PREDECESSOR).is_some_and(|why| why == PREDECESSOR_IN_USE) =>
        {
            Ok(())
        }
        Err(error) => Err(error.into()),
        Ok(preview) if preview.existing_rows == DeliveryPreview::ROWS_UNKNOWN => {
            Err(ApplyError::Conflict(UNREADABLE.to_owned()))
        }
        Ok(_) => Ok(()),
    }
}
