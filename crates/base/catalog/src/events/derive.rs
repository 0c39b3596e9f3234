//! The events of commands that depend on the catalogs before and after them.

use thalweg_types::{NodeId, StreamName};

use super::EventKind;
use crate::{Catalog, NodeChange, NodeState, Reshard, ReshardCause, ReshardId, Stream};

pub(crate) fn node_changed(before: &Catalog, node: NodeId, change: NodeChange) -> EventKind {
    match change {
        NodeChange::Drain => EventKind::NodeDraining { node },
        NodeChange::Undrain => EventKind::NodeInService { node },
        NodeChange::MarkDead => EventKind::NodeDead { node, replicas: before.replicas_on(node) },
        NodeChange::MarkAlive => EventKind::NodeReturned { node },
    }
}

/// The event of a completed split or merge. The steps of a scaling or a rollback may be thousands, so only
/// its end is an event.
pub(crate) fn flipped(before: &Catalog, after: &Catalog, id: ReshardId) -> Option<EventKind> {
    let Reshard { stream, kind, cause, children, .. } = before.reshard(id)?.clone();
    match cause {
        ReshardCause::Scaling => scaling_ended(before, after, &stream),
        ReshardCause::Rollback => None,
        ReshardCause::Requested | ReshardCause::OnDemand(_) => {
            Some(EventKind::Resharded { stream, kind, cause, children })
        }
    }
}

pub(crate) fn given_up(before: &Catalog, id: ReshardId) -> Option<EventKind> {
    let Reshard { stream, kind, cause, .. } = before.reshard(id)?.clone();
    Some(EventKind::ReshardGivenUp { stream, kind, cause })
}

pub(crate) fn scaling_ended(before: &Catalog, after: &Catalog, name: &StreamName) -> Option<EventKind> {
    let scaling = before.stream(name)?.scaling?;
    let ended = |stream: &&std::sync::Arc<Stream>| stream.scaling.is_none();
    let stream = after.stream(name).filter(ended)?;
    let open = stream.shards.open_count() as u32;
    Some(EventKind::ScalingEnded { stream: name.clone(), target: scaling.target, open })
}

pub(crate) fn open_shards(catalog: &Catalog, name: &StreamName) -> u32 {
    catalog.stream(name).map_or(0, |stream| stream.shards.open_count() as u32)
}

/// The event of a dead or draining node that has just lost its last replica.
pub(crate) fn emptied(before: &Catalog, after: &Catalog, node: NodeId) -> Option<EventKind> {
    let state = after.node(node)?.state;
    let leaving = matches!(state, NodeState::Dead { .. } | NodeState::Draining);
    let last = || before.replicas_on(node) > 0 && after.replicas_on(node) == 0;
    let dead = matches!(state, NodeState::Dead { .. });
    (leaving && last()).then_some(EventKind::NodeEmptied { node, dead })
}
