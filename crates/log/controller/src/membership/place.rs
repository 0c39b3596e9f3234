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

fn is_of_other(identity: &Identity, address: &str) -> bool {
    identity.members().any(|member| member.node != identity.node && member.peer_address == address)
}

#[cfg(test)]
mod tests {
    use thalweg_types::{Incarnation, NodeId};

    use super::*;
    use crate::identity::{Belonging, Member};

    fn identity(home: Option<&str>, controllers: &[(u64, &str)]) -> Identity {
        let member = |&(node, address): &(u64, &str)| Member { node: NodeId(node), peer_address: address.to_owned() };
        let controllers = controllers.iter().map(member).collect();
        let cluster = Belonging { cluster_id: "c".to_owned(), founders: Vec::new(), formed: true, controllers };
        let fresh = Identity::fresh(NodeId(3), Incarnation(1));
        Identity { cluster: Some(cluster), home: home.map(str::to_owned), ..fresh }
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
