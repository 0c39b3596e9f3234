//! Places new shards on connected nodes as far as there are enough of them.
//!
//! The catalog marks a node dead only after a long absence. A new group whose members are out of
//! contact, even for a minute, starts late or not at all. So new groups are planned as if disconnected
//! nodes were dead. If this leaves too few nodes for the catalog's rules, disconnected nodes take part
//! as well, but connected nodes come first, and form the majority where there are enough of them.
//!
//! A node with a full or stalled disk counts as disconnected here.

use std::collections::BTreeSet;

use thalweg_catalog::{Catalog, Command, NodeChange, Refusal};
use thalweg_raft::RaftGroups;
use thalweg_types::{GroupId, NodeId, UnixMillis};

/// The `connected` nodes whose disks can take new replicas. If most cannot, avoiding them would only fill the rest.
pub(crate) fn with_usable_disks(groups: &RaftGroups, connected: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let mut usable = connected.clone();
    usable.retain(|node| !groups.fitness(*node, GroupId::CONTROLLER).has_unusable_disk());
    if 2 * usable.len() > connected.len() { usable } else { connected.clone() }
}

/// Returns the commands of `plan`, placed on `connected` nodes where the catalog's rules allow it.
pub(crate) fn place(
    catalog: &Catalog,
    connected: &BTreeSet<NodeId>,
    plan: impl Fn(&Catalog) -> Vec<Command>,
) -> Vec<Command> {
    let away: Vec<NodeId> = catalog.active_nodes().map(|node| node.id).filter(|id| !connected.contains(id)).collect();
    if away.is_empty() {
        return plan(catalog);
    }
    let commands = plan(&without(catalog, &away));
    let too_few = |command: &Command| matches!(catalog.clone().apply(command), Err(Refusal::Nodes { .. }));
    let mut commands = if commands.iter().any(too_few) { plan(catalog) } else { commands };
    let mut spares: Vec<NodeId> = catalog.active_nodes().map(|node| node.id).filter(|id| !away.contains(id)).collect();
    for members in commands.iter_mut().flat_map(new_groups) {
        place_majority_on_connected(members, connected, &mut spares);
        // The first node of a new group becomes its leader, so it has to be connected.
        members.sort_by_key(|member| !connected.contains(member));
    }
    commands
}

fn without(catalog: &Catalog, away: &[NodeId]) -> Catalog {
    let mut rest = catalog.clone();
    for &node in away {
        // Only the plan sees this catalog; it is dropped afterwards.
        let change = Command::ChangeNode { node, change: NodeChange::MarkDead, now: UnixMillis(0) };
        let _ = rest.apply(&change);
    }
    rest
}

/// Whether a command places the replicas of new shards.
pub(crate) fn creates_groups(command: &mut Command) -> bool {
    !new_groups(command).is_empty()
}

/// The members of each group that a command creates.
fn new_groups(command: &mut Command) -> &mut [Vec<NodeId>] {
    match command {
        Command::CreateStream { placement, .. }
        | Command::PlanReshard { placement, .. }
        | Command::EndLoading { placement, .. }
        | Command::ChangeStandby { placement, .. } => placement,
        Command::OfIncarnation { command, .. } => new_groups(command),
        _ => &mut [],
    }
}

/// Replaces disconnected members by connected `spares` until a majority is connected. A group cannot
/// start without a majority, and its members cannot be replaced before it has started. A spare that was
/// used goes to the end of the list, so that all spares get equal shares.
fn place_majority_on_connected(members: &mut [NodeId], connected: &BTreeSet<NodeId>, spares: &mut Vec<NodeId>) {
    while members.iter().filter(|member| connected.contains(member)).count() <= members.len() / 2 {
        let away = members.iter().position(|member| !connected.contains(member));
        let spare = spares.iter().position(|spare| !members.contains(spare));
        let (Some(away), Some(spare)) = (away, spare) else { return };
        let node = spares.remove(spare);
        members[away] = node;
        spares.push(node);
    }
}

#[cfg(test)]
mod tests {
    use thalweg_catalog::{CatalogOperation, NewStream, NodeRegistration};
    use thalweg_types::Incarnation;

    use super::*;

    fn catalog(nodes: u64) -> Catalog {
        let mut catalog = Catalog::new();
        for id in 1..=nodes {
            let node = NodeRegistration::new(NodeId(id), Incarnation(id));
            catalog.apply(&Command::RegisterNode { node, now: UnixMillis(1) }).unwrap();
        }
        catalog
    }

    fn placement(catalog: &Catalog, connected: &[u64]) -> Vec<Vec<u64>> {
        let wanted = NewStream::named("orders".parse().unwrap(), 8);
        let operation = CatalogOperation::CreateStream(wanted);
        let connected = connected.iter().copied().map(NodeId).collect();
        let plan = |catalog: &Catalog| vec![operation.command(catalog, UnixMillis(5), 7).unwrap()];
        let commands = place(catalog, &connected, plan);
        assert!(catalog.clone().apply(&commands[0]).is_ok());
        let Command::CreateStream { placement, .. } = &commands[0] else { unreachable!() };
        placement.iter().map(|members| members.iter().map(|node| node.0).collect()).collect()
    }

    #[test]
    fn new_shards_go_to_nodes_that_answer_when_there_are_enough() {
        for members in placement(&catalog(4), &[1, 2, 4]) {
            assert!(!members.contains(&3), "{members:?}");
        }
    }

    #[test]
    fn a_new_group_has_a_majority_that_answers_though_half_of_the_nodes_are_away() {
        for members in placement(&catalog(4), &[1, 2]) {
            assert_eq!(members.len(), 3);
            assert!(members[..2].iter().all(|node| *node <= 2), "{members:?}");
        }
    }

    #[test]
    fn nodes_that_take_the_place_of_others_get_equal_shares() {
        let connected: BTreeSet<NodeId> = (1..=4).map(NodeId).collect();
        let (mut spares, mut taken): (Vec<NodeId>, Vec<NodeId>) = (connected.iter().copied().collect(), Vec::new());
        for _ in 0..4 {
            let mut members: Vec<NodeId> = (5..=9).map(NodeId).collect();
            place_majority_on_connected(&mut members, &connected, &mut spares);
            taken.extend(members.into_iter().filter(|node| connected.contains(node)));
        }
        taken.sort();
        assert_eq!(taken, [1, 1, 1, 2, 2, 2, 3, 3, 3, 4, 4, 4].map(NodeId));
    }

    #[test]
    fn with_too_few_of_them_the_others_take_part_but_do_not_lead() {
        for members in placement(&catalog(3), &[2, 3]) {
            assert_eq!(members.len(), 3);
            assert_eq!(members.last(), Some(&1));
        }
    }
}
