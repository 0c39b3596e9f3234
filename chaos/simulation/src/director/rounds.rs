//! Aims faults at the steps of compaction rounds. A step takes milliseconds, so a fault at a random time rarely hits it.

use thalweg_catalog::Shard;

use super::Director;
use crate::extras::AIMED_EVENTS;
use crate::faults::Event;
use crate::machine::View;
use crate::workload::kafka::compacted;

/// A moment in a round, as the shard's leader sees it.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// A new shard has no base yet, so it still depends on its parents.
    BeforeFirstBase,
    /// Exactly one batch of the new base is applied.
    FirstBatch,
    /// Several batches are applied.
    LaterBatch,
    /// The closing batch is the last applied entry.
    Closed,
}

impl Step {
    const ALL: [Step; 4] = [Step::BeforeFirstBase, Step::FirstBatch, Step::LaterBatch, Step::Closed];

    fn is_reached(self, node: &View, shard: &Shard) -> bool {
        let Some(leader) = node.host.replica_of(shard.group).filter(|replica| replica.is_leading()) else {
            return false;
        };
        let bases = leader.bases();
        let batches = bases.growing.as_ref().map_or(0, |base| base.indexes.len());
        let applied = node.groups.get(shard.group).map(|group| *group.applied().borrow());
        match self {
            Step::BeforeFirstBase => bases.current.is_none() && !shard.parents.is_empty(),
            Step::FirstBatch => batches == 1,
            Step::LaterBatch => batches > 1,
            Step::Closed => bases.current.as_ref().is_some_and(|base| Some(base.closing_index) == applied),
        }
    }
}

impl Director {
    /// Directs an aimed event at a leader that has reached the event's step. Returns `None` while there is no such leader.
    pub(super) fn aim(&self, event: Event) -> Option<Event> {
        if !AIMED_EVENTS.contains(&event.id) {
            return Some(event);
        }
        let step = Step::ALL[event.id as usize % Step::ALL.len()];
        let image = self.world.newest_image()?;
        let topic = image.catalog.stream(&compacted::stream())?;
        let is_at_step = |view: View| topic.open_shards().any(|shard| step.is_reached(&view, shard));
        let machine = self.world.machines.iter().find(|machine| machine.view().is_some_and(is_at_step))?;
        self.world.cover(format!("compaction: fault at {step:?}"));
        Some(Event { node: machine.id.0, ..event })
    }
}
