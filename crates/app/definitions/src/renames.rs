//! Warns of what a plan loses when it gives a delivery another name, which deletes it and creates a new one.

use futures::future::{join, join_all};
use thalweg_client::deliveries::{DeliveryDescription, DestinationKind};
use thalweg_client::{GroupStart, wire};
use thalweg_types::visible;

use crate::cluster::CALLS_MAX;
use crate::kinds::forms;
use crate::replacement::{backlog_before, has_same_route, makes_way};
use crate::values::Typed;
use crate::{Action, Cluster, Kind, Plan, Step, delivery_check};

impl Plan {
    /// Shows what each new delivery does not take over from the one that it replaces.
    pub async fn warn_of_renames(&self, cluster: &Cluster) {
        let steps = |action| self.steps.iter().filter(move |step| (step.kind, step.action) == (Kind::Delivery, action));
        let warn = async |new: &Step| {
            let warnings = match steps(Action::Delete).find(|old| makes_way(old, new) || has_same_route(old, new)) {
                Some(old) => warnings(cluster, old, new).await,
                None => Vec::from_iter(delivery_check::possible_gap(
                    &new.after["continue_from"].text(),
                    forms::start(cluster, new),
                )),
            };
            for warning in warnings {
                (cluster.warn)(&format!("delivery `{}`: {}", new.name, visible(&warning)));
            }
        };
        for batch in Vec::from_iter(steps(Action::Create)).chunks(CALLS_MAX) {
            join_all(batch.iter().map(|new| warn(new))).await;
        }
    }
}

async fn warnings(cluster: &Cluster, old: &Step, new: &Step) -> Vec<String> {
    let name = &old.name;
    let deliveries = cluster.client.deliveries();
    let (described, has_refused) =
        join(deliveries.describe(name), delivery_check::has_refused(&cluster.client, name)).await;
    let start = forms::start(cluster, new);
    let continues = makes_way(old, new);
    let mut warnings = match described {
        Ok(described) if continues => lost_state(&described, start),
        Ok(described) => Vec::from_iter(backlog_before(&described, start)),
        Err(_) => Vec::new(),
    };
    // The check of a table gives its own warning.
    if !DestinationKind::of(&new.after["to"].text()).is_table() && start != GroupStart::Latest {
        warnings.push(format!(
            "it has the stream and the destination of `{name}` but not its position, so it writes delivered records \
             again unless `from` is the time of the first undelivered record"
        ));
    }
    if has_refused && continues && old.before["errors"] == new.after["errors"] {
        warnings.push(format!(
            "it inherits the records that `{name}` refused: run `thalweg deliver retry {}` after the plan is applied",
            new.name
        ));
    } else if has_refused {
        warnings.push(format!(
            "it cannot retry the records that `{name}` refused: run `thalweg deliver retry {name}` before you apply the \
             plan"
        ));
    }
    if old.before["paused"] == true && new.after["paused"] != true {
        warnings.push(format!("it starts at once, although `{name}` is paused: set `paused: true` to prevent that"));
    }
    warnings
}

/// What the predecessor knows and its table does not. The successor begins at `start`.
fn lost_state(described: &DeliveryDescription, start: GroupStart) -> Vec<String> {
    let Some(old) = &described.delivery else { return Vec::new() };
    let name = &old.name;
    let mut warnings = Vec::new();
    // A seek counts as a change of a table delivery.
    if old.version > 1 && described.oldest_waiting_ms.is_some_and(|oldest| oldest <= old.changed_ms) {
        warnings.push(format!(
            "`{name}` has not caught up since its last change, and an unfinished seek is lost with it: let it catch up \
             first, or set `paused: true` and repeat the seek before you resume"
        ));
    }
    let starts_earlier = match (wire::group_start(old.start), start) {
        (GroupStart::At(old), GroupStart::At(new)) => new < old,
        (old, new) => old != GroupStart::TrimHorizon && new == GroupStart::TrimHorizon,
    };
    if starts_earlier && let Some(time) = delivery_check::start_of_successor(old) {
        warnings.push(format!("it may write records that `{name}` skipped: set `from` to {time}"));
    }
    if let Some(node) = described.nodes.iter().find(|node| !node.problem.is_empty()) {
        warnings.push(format!("`{name}` is failing, and a rename can hide that without fixing it: {}", node.problem));
    }
    warnings
}
