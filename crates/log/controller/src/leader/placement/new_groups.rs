//! Lets the planner choose the members of the groups that commands create. The catalog has chosen how many they are.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_catalog::placement::NodeLoads;
use thalweg_catalog::{Command, Shard, capacity};
use thalweg_types::{NodeId, ShardId, StreamName};

use super::Snapshot;
use crate::planner::{Layout, Load};

/// The new groups of one stream.
#[derive(Default)]
struct NewGroups<'c> {
    members: Vec<&'c mut Vec<NodeId>>,
    /// The shards that they replace.
    parents: BTreeSet<ShardId>,
}

/// By the stream that is resharded. Commands that create all open shards of a stream are under `None`.
type ByStream<'c> = BTreeMap<Option<StreamName>, NewGroups<'c>>;

fn collect<'c>(command: &'c mut Command, found: &mut ByStream<'c>) {
    match command {
        Command::PlanReshard { stream, kind, placement, .. } => {
            let groups = found.entry(Some(stream.clone())).or_default();
            groups.parents.extend(kind.parents());
            groups.members.extend(placement);
        }
        Command::CreateStream { placement, .. }
        | Command::RestoreStream { placement, .. }
        | Command::EndLoading { placement, .. }
        | Command::ChangeStandby { placement, .. } => found.entry(None).or_default().members.extend(placement),
        Command::OfIncarnation { command, .. } => collect(command, found),
        _ => {}
    }
}

/// Whether a command places the replicas of new shards.
pub(crate) fn creates_groups(command: &mut Command) -> bool {
    let mut found = ByStream::new();
    collect(command, &mut found);
    found.values().any(|groups| !groups.members.is_empty())
}

impl Snapshot<'_> {
    /// Replaces the members of the groups that `commands` create.
    pub(crate) fn place(&self, commands: &mut [Command], seed: u64) {
        let mut found = ByStream::new();
        commands.iter_mut().for_each(|command| collect(command, &mut found));
        let mut layout = Layout::of_loads(self.nodes.clone(), self.loads());
        for (name, NewGroups { members, mut parents }) in found {
            let mut staying = Vec::new();
            if let Some(stream) = name.and_then(|name| self.catalog.stream(&name)) {
                let mut shards: Vec<&Shard> = stream.shards.open().collect();
                for running in stream.reshards.iter().filter_map(|id| self.catalog.reshard(*id)) {
                    parents.extend(&running.parents);
                    shards.extend(running.children.iter().filter_map(|child| stream.shards.get(*child)));
                }
                shards.retain(|shard| !parents.contains(&shard.id));
                staying.extend(shards.iter().map(|shard| self.indexes(shard.replicas.iter().copied())));
            }
            let sizes = Vec::from_iter(members.iter().map(|members| members.len()));
            for (members, placed) in members.into_iter().zip(layout.place(&staying, &sizes, seed)) {
                *members = self.ids_of(&placed);
            }
        }
    }

    fn loads(&self) -> Vec<Load> {
        let counts = NodeLoads::of(self.catalog);
        let load = |&node: &NodeId| {
            let bytes = self.view.disk(node).map_or(0.0, |disk| disk.replica_bytes as f64);
            Load {
                replicas: counts.replicas(node) as i32,
                leaders: counts.leaders(node) as i32,
                memory: capacity::replicas_counted(self.catalog, node) as f64,
                bytes,
                weight: bytes,
                ..Load::default()
            }
        };
        self.ids.iter().map(load).collect()
    }
}
