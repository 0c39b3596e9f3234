//! Merges an update from the controller into the image.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;
use thalweg_catalog::{Catalog, Changes, ChangesError, DecodeError, Node, NodeState, changed};
use thalweg_proto::peer::{CatalogUpdate, LeaderUpdate};
use thalweg_types::{GroupId, NodeId};

use crate::profiles::{self, Profiles};
use crate::{ClusterImage, Followers, Leader, NodeProblems, problems};

/// A decoded update.
pub(super) struct DecodedUpdate {
    catalog: Option<Arc<Catalog>>,
    leaders: Vec<(GroupId, Option<Leader>)>,
    /// `None` from a controller of a version that does not report followers.
    followers: Option<Followers>,
    connected: BTreeSet<NodeId>,
    problems: NodeProblems,
    profiles: Profiles,
}

impl DecodedUpdate {
    /// The catalog of the update, if it has one.
    pub(super) fn catalog(&self) -> Option<&Arc<Catalog>> {
        self.catalog.as_ref()
    }
}

/// The catalog of an update cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unread {
    /// A later version wrote it, or it is damaged.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// The changes do not apply to the catalog that this node has.
    #[error(transparent)]
    Changes(#[from] ChangesError),
}

/// Decodes an update. `last_sent` is the catalog that the same leader sent last. The rest of the update is
/// valid even if its catalog is not.
pub(super) fn read(update: &CatalogUpdate, last_sent: &Arc<Catalog>) -> (DecodedUpdate, Result<(), Unread>) {
    let (catalog, outcome) = match catalog(update, last_sent) {
        Ok(catalog) => (catalog, Ok(())),
        Err(error) => (None, Err(error)),
    };
    let leader =
        |line: &LeaderUpdate| (line.leader != 0).then_some(Leader { term: line.term, node: NodeId(line.leader) });
    let leaders = update.leaders.iter().map(|line| (GroupId(line.group), leader(line))).collect();
    let followers = update.followers.iter();
    let followers =
        followers.map(|line| (GroupId(line.group), line.nodes.iter().copied().map(NodeId).collect::<Arc<[NodeId]>>()));
    let followers = update.tells_followers.then(|| followers.collect());
    let connected = update.connected_nodes.iter().copied().map(NodeId).collect();
    let problems = update
        .problems
        .iter()
        .map(|line| {
            (NodeId(line.node), problems::from_wire(&line.typed_problems, &line.problems, &line.tenant_problems))
        })
        .collect();
    (DecodedUpdate { catalog, leaders, followers, connected, problems, profiles: profiles::from_wire(update) }, outcome)
}

fn catalog(update: &CatalogUpdate, last_sent: &Arc<Catalog>) -> Result<Option<Arc<Catalog>>, Unread> {
    if !update.changes.is_empty() {
        let changes = Changes::decode(&update.changes)?;
        return Ok(Some(Arc::new(last_sent.with(changes)?)));
    }
    if update.catalog.is_empty() {
        return Ok(None);
    }
    let whole = Catalog::decode(&update.catalog)?;
    // Apply the whole catalog as changes to the known one. So both share all unchanged parts, and a
    // comparison of the two only visits the rest.
    let shared = last_sent.with(whole.changes_since(last_sent)).unwrap_or(whole);
    Ok(Some(Arc::new(shared)))
}

/// Returns the image after `update` from the leader at `leader_address`.
///
/// Leaders that the update does not name stay, because a new controller learns them one by one. A
/// catalog or a leader that is older than the known one is ignored.
pub(super) fn merge(image: &ClusterImage, update: DecodedUpdate, leader_address: &str) -> ClusterImage {
    let mut next = image.clone();
    for (group, leader) in update.leaders {
        match leader {
            Some(leader) if next.is_news(group, leader) => drop(next.leaders.insert(group, leader)),
            Some(_) => {}
            None => drop(next.leaders.remove(&group)),
        }
    }
    match update.followers {
        None => next.followers = None,
        Some(changes) => {
            let known = Arc::make_mut(next.followers.get_or_insert_default());
            for (group, nodes) in changes {
                match nodes.is_empty() {
                    true => drop(known.remove(&group)),
                    false => drop(known.insert(group, nodes)),
                }
            }
        }
    }
    if let Some(catalog) = update.catalog.filter(|catalog| catalog.revision() >= image.catalog.revision()) {
        forget_leaders(&mut next.leaders, &image.catalog, &catalog);
        next.catalog = catalog;
    }
    next.connected = update.connected;
    next.problems = update.problems;
    next.profiles.retain(|node, _| !next.connected.contains(node));
    next.profiles.extend(update.profiles);
    // A node that was removed keeps its address, which its successor may have.
    let leads = |node: &&Node| node.state != NodeState::Removed && node.peer_address == leader_address;
    let leads = next.catalog.nodes().find(leads);
    next.controller_leader = leads.map(|node| node.id);
    next
}

/// Removes the leaders of groups that no longer exist.
fn forget_leaders(leaders: &mut OrdMap<GroupId, Leader>, before: &Catalog, now: &Catalog) {
    for (group, _, _) in changed(before.groups(), now.groups()).filter(|(_, _, shard)| shard.is_none()) {
        leaders.remove(group);
    }
    // There may also be leaders of groups that were never in an image of this node.
    if leaders.len() > now.groups().len() {
        let known = leaders.iter().filter(|(group, _)| now.groups().contains_key(*group));
        *leaders = known.map(|(group, leader)| (*group, *leader)).collect();
    }
}

#[cfg(test)]
mod tests {
    use thalweg_catalog::Command;
    use thalweg_types::UnixMillis;

    use super::*;

    fn formed() -> Catalog {
        let mut catalog = Catalog::new();
        let (cluster_id, token_secret) = ("c".to_owned(), "s".to_owned());
        let voters = vec![NodeId(1)];
        catalog.apply(&Command::FormCluster { cluster_id, token_secret, voters, now: UnixMillis(1) }).unwrap();
        catalog
    }

    /// Leaders as triples of group, term and node.
    fn update(catalog: Option<&Catalog>, leaders: &[(u64, u64, u64)]) -> CatalogUpdate {
        CatalogUpdate {
            revision: catalog.map_or(0, Catalog::revision),
            catalog: catalog.map(|catalog| catalog.encode().into()).unwrap_or_default(),
            leaders: leaders.iter().map(|&(group, term, leader)| LeaderUpdate { group, leader, term }).collect(),
            connected_nodes: vec![1],
            ..CatalogUpdate::default()
        }
    }

    fn merged(image: &ClusterImage, update: &CatalogUpdate) -> ClusterImage {
        let (update, outcome) = read(update, &image.catalog);
        outcome.unwrap();
        merge(image, update, "nowhere:1")
    }

    #[test]
    fn an_update_without_a_catalog_changes_leaders_only() {
        let before = merged(&ClusterImage::default(), &update(Some(&formed()), &[]));
        let after = merged(&before, &update(None, &[(7, 3, 1), (8, 3, 2)]));
        assert!(Arc::ptr_eq(&before.catalog, &after.catalog));
        assert_eq!([7, 8].map(|group| after.leader(GroupId(group))), [Some(NodeId(1)), Some(NodeId(2))]);
        let later = merged(&after, &update(None, &[(7, 0, 0), (8, 2, 1)]));
        assert_eq!([7, 8].map(|group| later.leader(GroupId(group))), [None, Some(NodeId(2))], "of term 3, not of 2");
    }

    #[test]
    fn the_catalog_never_falls_back() {
        let newest = merged(&ClusterImage::default(), &update(Some(&formed()), &[]));
        let after = merged(&newest, &update(Some(&Catalog::new()), &[]));
        assert_eq!(after.catalog.revision(), 1);
    }

    #[test]
    fn leaders_of_groups_that_are_gone_are_forgotten() {
        let led = merged(&ClusterImage::default(), &update(None, &[(7, 1, 1)]));
        assert!(merged(&led, &update(Some(&formed()), &[])).leaders.is_empty());
    }
}
