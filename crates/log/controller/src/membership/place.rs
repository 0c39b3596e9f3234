//! Where a node starts, compared with where its cluster knows it. Pure.
//!
//! Nothing in copied data tells the copy from its original. An address can: a node is the process that answers at the
//! address that its cluster has for it. So a data directory keeps its **home**, the address at which its cluster accepted
//! it last. A process that starts elsewhere is a node that has moved, or a copy:
//!
//! ```text
//!   seeds name nodes of its cluster where they were ──► it asks that cluster, whose leader decides (`relocation`)
//!   seeds are all new ─────────────────────────────────► it calls only its seeds. If a node answers at an address
//!                                                        that only the data names, this is a copy, and ends
//! ```

use thalweg_types::NodeId;

use crate::identity::Identity;

/// Where a node starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Place {
    /// At the address that its cluster has for it, as far as its data tells.
    #[default]
    Home,
    /// Elsewhere, with seeds that name at least one node of its cluster as it was.
    Moved,
    /// Elsewhere, and so are all seeds. The whole cluster has moved, or this is a copy of it.
    Apart,
}

impl Place {
    /// The place of the node with this identity, which starts at `here`.
    pub(crate) fn of(identity: &Identity, here: &str, seeds: &[String]) -> Place {
        match home(identity) {
            None => Place::Home,
            Some(home) if home == here => Place::Home,
            Some(home) if seeds.iter().any(|seed| seed == home || is_of_other(identity, seed)) => Place::Moved,
            Some(_) => Place::Apart,
        }
    }

    /// Whether the whole cluster is elsewhere. A single node is, whatever its seeds name.
    pub(crate) fn is_move_of_cluster(self, identity: &Identity) -> bool {
        self == Place::Apart || self == Place::Moved && !identity.has_peers()
    }
}

/// The address at which the cluster accepted this node last. Versions that did not save it knew their own address if the
/// node was a voter of the controller.
pub(crate) fn home(identity: &Identity) -> Option<&str> {
    let voter = || identity.members().find(|member| member.node == identity.node);
    identity.home.as_deref().or_else(|| voter().map(|member| &*member.peer_address))
}

/// The addresses of this cluster that only the data names.
pub(crate) fn former_addresses<'a>(identity: &'a Identity, seeds: &'a [String]) -> impl Iterator<Item = &'a str> {
    let known = home(identity).into_iter().chain(identity.members().map(|member| &*member.peer_address));
    known.filter(|known| !seeds.iter().any(|seed| seed == known))
}

/// Whether the cluster is starting at other addresses although some of its nodes have kept theirs. The last
/// argument is another node that is waiting for a leader, with the address that it advertises.
///
/// Seeds alone prove nothing, because they may spell the addresses differently or name only some nodes. So a voter must
/// answer at an address that is new to the cluster, and the seeds must have dropped a majority of the voters.
pub(crate) fn has_majority_moved(identity: &Identity, seeds: &[String], (node, answering): (NodeId, &str)) -> bool {
    let voters = Vec::from_iter(identity.members().map(|member| &member.peer_address));
    let kept = voters.iter().filter(|address| seeds.contains(address)).count();
    let has_kept_some = (1..=voters.len() / 2).contains(&kept);
    has_kept_some
        && identity.members().any(|member| member.node == node)
        && voters.iter().all(|address| *address != answering)
}

fn is_of_other(identity: &Identity, address: &str) -> bool {
    identity.members().any(|member| member.node != identity.node && member.peer_address == address)
}

#[cfg(test)]
mod tests {
    use thalweg_types::Incarnation;

    use super::*;
    use crate::identity::{Belonging, Member};

    fn identity(home: Option<&str>, controllers: &[(u64, &str)]) -> Identity {
        let member = |&(node, address): &(u64, &str)| Member { node: NodeId(node), peer_address: address.to_owned() };
        let controllers = controllers.iter().map(member).collect();
        let cluster = Belonging { cluster_id: "c".to_owned(), founders: Vec::new(), formed: true, controllers };
        let fresh = Identity::fresh(NodeId(3), Incarnation(1));
        Identity { cluster: Some(cluster), home: home.map(str::to_owned), ..fresh }
    }

    #[test]
    fn a_cluster_has_moved_if_a_voter_answers_at_a_new_address_and_only_a_minority_has_kept_theirs() {
        let identity = identity(Some("a3"), &[(1, "a1"), (2, "a2"), (3, "a3")]);
        let has_moved = |seeds: &[&str], node, answering| {
            has_majority_moved(
                &identity,
                &Vec::from_iter(seeds.iter().map(|&seed| seed.into())),
                (NodeId(node), answering),
            )
        };
        assert!(has_moved(&["b1", "b2", "a3"], 1, "b1"));
        assert!(!has_moved(&["b1", "a2", "a3"], 1, "b1"), "one node has moved");
        assert!(!has_moved(&["a1"], 1, "a1"), "a single seed");
        assert!(!has_moved(&["a1"], 2, "a1"), "two volumes are swapped");
        assert!(!has_moved(&["a1", "b4"], 4, "b4"), "a node that is not a voter");
        assert!(!has_moved(&["b1", "b2", "b3"], 1, "b1"), "`Place::Apart` has counted that move");
    }

    /// The home, the voters, the address of the start, the seeds, and what follows.
    type Case = (Option<&'static str>, &'static [(u64, &'static str)], &'static str, &'static [&'static str], Place);

    #[test]
    fn a_node_that_starts_elsewhere_has_moved_if_its_seeds_name_its_cluster_and_is_apart_if_not() {
        const VOTERS: [(u64, &str); 3] = [(1, "a1"), (2, "a2"), (3, "a3")];
        let cases: [Case; 9] = [
            (Some("a3"), &VOTERS, "a3", &["a1", "a2", "a3"], Place::Home),
            (Some("a3"), &VOTERS, "b3", &["a1", "a2", "b3"], Place::Moved),
            (Some("a3"), &VOTERS, "b3", &["a3"], Place::Moved),
            (Some("a3"), &VOTERS, "b3", &["b1", "b2", "b3"], Place::Apart),
            (Some("a3"), &VOTERS, "b3", &[], Place::Apart),
            (None, &VOTERS, "a3", &["a1"], Place::Home),
            (None, &VOTERS, "b3", &["b1"], Place::Apart),
            (None, &[(1, "a1"), (2, "a2")], "b3", &["b1"], Place::Home),
            (Some("b3"), &VOTERS, "a3", &["a1"], Place::Moved),
        ];
        for (home, voters, here, seeds, expected) in cases {
            let seeds: Vec<String> = seeds.iter().map(|&seed| seed.to_owned()).collect();
            assert_eq!(Place::of(&identity(home, voters), here, &seeds), expected, "{home:?} {here} {seeds:?}");
        }
    }
}
