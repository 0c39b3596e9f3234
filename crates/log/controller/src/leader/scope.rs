//! The streams that a round checks: those that have changed since the last round, or all streams in a sweep.
//!
//! Sweeps are needed for what comes with time and not with a change, such as expired shards, for commands that
//! failed, and for placement, which compares all shards. The pause after a sweep grows with its length, so that
//! sweeps take a small part of a core, however many shards there are.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::{Catalog, Command, Observed, changed};
use thalweg_types::{GroupId, StreamName};
use tokio::time::Instant;

use super::hub::ClusterView;
use super::round::COMMANDS_MAX;

/// Least time between two sweeps while no replicas move.
const SWEEP_INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a sweep, as a multiple of the time that the sweep took.
pub(super) const SWEEP_REST: u32 = 20;

/// What a round checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// All streams and the placement of their replicas: a sweep.
    Everything,
    /// These streams.
    Streams(BTreeSet<StreamName>),
}

/// The inputs of the last round, and the time of the next sweep.
#[derive(Default)]
pub(super) struct Rounds {
    seen: Option<(Arc<Catalog>, ClusterView)>,
    sweep_at: Option<Instant>,
}

impl Rounds {
    /// What the next round checks. A change of the nodes or their connections may affect any stream.
    pub(super) fn next(&mut self, catalog: &Arc<Catalog>, view: &ClusterView) -> Scope {
        let rests = self.sweep_at.is_some_and(|at| Instant::now() < at);
        let scope = match self.seen.take().filter(|_| rests) {
            Some((before, seen)) if seen.connected == view.connected && before.nodes().eq(catalog.nodes()) => {
                Scope::Streams(affected((&before, &seen), (catalog, view)))
            }
            _ => Scope::Everything,
        };
        self.seen = Some((catalog.clone(), view.clone()));
        scope
    }

    /// Sets the time of the next sweep, after a round that began at `began` and returned `commands`. While
    /// replicas move, others may wait for their turn, so the next sweep comes sooner.
    pub(super) fn end(&mut self, scope: &Scope, began: Instant, catalog: &Catalog, commands: &[Command]) {
        if commands.len() >= COMMANDS_MAX {
            // The round was cut off, so there may be more commands.
            self.sweep_at = None;
        } else if *scope == Scope::Everything {
            let moves = |command: &Command| matches!(command, Command::SetReplicas { .. });
            let moving = catalog.unsettled_shards().next().is_some() || commands.iter().any(moves);
            let rest = began.elapsed() * SWEEP_REST;
            self.sweep_at = Some(Instant::now() + if moving { rest } else { rest.max(SWEEP_INTERVAL) });
        }
    }

    /// When the next sweep is due.
    pub(super) fn sweep_at(&self) -> Instant {
        self.sweep_at.unwrap_or_else(Instant::now)
    }
}

/// Streams that differ between two rounds, in the catalog or in the observations.
fn affected(before: (&Catalog, &ClusterView), now: (&Catalog, &ClusterView)) -> BTreeSet<StreamName> {
    let ((old_catalog, old), (catalog, view)) = (before, now);
    let observed = changed(&old.observed, &view.observed).filter(|(_, old, new)| !same_but_rates(*old, *new));
    let observed = observed.map(|(group, _, _)| *group);
    let holders = changed(&old.holders, &view.holders).map(|(group, _, _)| *group);
    let stream = |group: GroupId| Some(catalog.groups().get(&group)?.0.clone());
    let changed = catalog.streams_changed_since(old_catalog);
    changed.into_iter().chain(observed.chain(holders).filter_map(stream)).collect()
}

/// Whether only the write rate changed. No step depends on it.
fn same_but_rates(old: Option<&Observed>, new: Option<&Observed>) -> bool {
    old.zip(new).is_some_and(|(old, new)| Observed { write: old.write, ..new.clone() } == *old)
}

#[cfg(test)]
mod scope_test;
