//! Decides whether a node without a cluster forms one, joins one or waits. Pure: a function of the
//! seeds' answers.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{Incarnation, NodeId};

use super::Refused;
use crate::identity::Member;

/// One seed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Seed {
    pub(crate) address: String,
    /// `None` if no node answered there.
    pub(crate) answer: Option<SeedAnswer>,
    /// Whether something else than the peer port of a node answered.
    pub(crate) is_other_port: bool,
    /// Why the two sides do not accept each other's certificates, if that is what failed.
    pub(crate) certificate_fault: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SeedAnswer {
    pub(crate) node: NodeId,
    pub(crate) incarnation: Incarnation,
    pub(crate) cluster_id: Option<String>,
    /// The address at which the node says that others reach it.
    pub(crate) peer_address: String,
    /// Whether that address is among the node's own seeds.
    pub(crate) is_seed: bool,
}

impl Seed {
    /// The seed by the name that its node gives, if it gives one.
    pub(crate) fn at_its_own_address(self) -> Seed {
        let own = self.answer.as_ref().map(|answer| answer.peer_address.clone()).filter(|own| !own.is_empty());
        Seed { address: own.unwrap_or(self.address), ..self }
    }
}

/// The identity of the node that decides.
#[derive(Clone, Debug)]
pub(crate) struct LocalNode {
    pub(crate) node: NodeId,
    pub(crate) incarnation: Incarnation,
    pub(crate) peer_address: String,
    /// Whether that address is among its own seeds.
    pub(crate) is_seed: bool,
}

/// The next step of a fresh node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Join this cluster.
    Join { cluster_id: String },
    /// Form a cluster of these nodes, lowest id first.
    Form { founders: Vec<Member> },
    /// Ask the seeds again after a pause.
    Wait { reason: String },
}

/// Decides by one round of answers.
pub(crate) fn decide(me: &LocalNode, seeds: &[Seed]) -> Result<Decision, Refused> {
    let others = others(me, seeds)?;
    if let Some(cluster_id) = only_cluster(&others)? {
        return Ok(Decision::Join { cluster_id });
    }
    if let Some(reason) = unanswered(seeds) {
        return Ok(Decision::Wait { reason });
    }
    let candidates = candidates(me, &others);
    match candidates.first() {
        Some((_, first)) if first.node != me.node => {
            Ok(Decision::Wait { reason: format!("waiting for node {} to form the cluster", first.node) })
        }
        _ => Ok(Decision::Form { founders: founders(candidates) }),
    }
}

/// Why not every seed has answered; `None` if all have.
fn unanswered(seeds: &[Seed]) -> Option<String> {
    let fault =
        |seed: &Seed| Some(format!("cannot establish TLS with {}: {}", seed.address, seed.certificate_fault.as_ref()?));
    if let Some(fault) = seeds.iter().find_map(fault) {
        return Some(fault);
    }
    let without = |is_other_port: bool| {
        let seeds = seeds.iter().filter(move |seed| seed.answer.is_none() && seed.is_other_port == is_other_port);
        seeds.map(|seed| &*seed.address).collect::<Vec<&str>>().join(", ")
    };
    let (other_ports, silent) = (without(true), without(false));
    match (other_ports.is_empty(), silent.is_empty()) {
        (false, _) => Some(format!(
            "{other_ports} is not the peer port of a node: `seeds` must list the `peer_address` of each node, not its \
             `public_address`"
        )),
        (true, false) => Some(format!("no response from {silent}: the cluster forms once all seeds have started")),
        (true, true) => None,
    }
}

/// The nodes that may found the cluster, in the order in which they form it: those that are seeds themselves come first,
/// then the lowest id. The seeds do not know a node that only has them as its seeds, so it must not form a cluster beside
/// theirs.
fn candidates(me: &LocalNode, others: &BTreeMap<NodeId, (&str, &SeedAnswer)>) -> BTreeSet<(bool, Member)> {
    let other = |(id, (address, answer)): (&NodeId, &(&str, &SeedAnswer))| {
        (!answer.is_seed, Member { node: *id, peer_address: (*address).to_owned() })
    };
    let mut all: BTreeSet<(bool, Member)> = others.iter().map(other).collect();
    all.insert((!me.is_seed, Member { node: me.node, peer_address: me.peer_address.clone() }));
    all
}

/// The seeds that answered and are not this node itself.
fn others<'a>(me: &LocalNode, seeds: &'a [Seed]) -> Result<BTreeMap<NodeId, (&'a str, &'a SeedAnswer)>, Refused> {
    let mut others: BTreeMap<NodeId, (&str, &SeedAnswer)> = BTreeMap::new();
    for seed in seeds {
        let Some(answer) = &seed.answer else { continue };
        let id = answer.node;
        if (id, answer.incarnation) == (me.node, me.incarnation) {
            continue;
        }
        if id == me.node {
            return Err(duplicate_node_id(id, &seed.address, &me.peer_address));
        }
        if let Some((address, known)) = others.insert(id, (&seed.address, answer))
            && known.incarnation != answer.incarnation
        {
            return Err(duplicate_node_id(id, &seed.address, address));
        }
    }
    Ok(others)
}

fn duplicate_node_id(node: NodeId, one: &str, other: &str) -> Refused {
    Refused(format!("{one} and {other} both claim to be node {node}: give each node its own --node-id"))
}

fn only_cluster(others: &BTreeMap<NodeId, (&str, &SeedAnswer)>) -> Result<Option<String>, Refused> {
    let clusters: BTreeSet<&String> = others.values().filter_map(|(_, answer)| answer.cluster_id.as_ref()).collect();
    match clusters.len() {
        0 | 1 => Ok(clusters.first().map(|id| (*id).clone())),
        _ => Err(Refused(format!(
            "the seeds belong to different clusters ({clusters:?}): list the seeds of only one cluster"
        ))),
    }
}

/// Returns five founders if there are as many nodes, and otherwise at most three.
fn founders(candidates: BTreeSet<(bool, Member)>) -> Vec<Member> {
    let count = if candidates.len() >= 5 { 5 } else { 3 };
    let mut founders: Vec<Member> = candidates.into_iter().take(count).map(|(_, member)| member).collect();
    founders.sort();
    founders
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn me(node: u64) -> LocalNode {
        let (incarnation, peer_address) = (Incarnation(node * 100), address(node));
        LocalNode { node: NodeId(node), incarnation, peer_address, is_seed: true }
    }

    fn address(node: u64) -> String {
        format!("node{node}:4568")
    }

    fn seed(node: u64, cluster: Option<&str>) -> Seed {
        let (node_id, incarnation) = (NodeId(node), Incarnation(node * 100));
        let (cluster_id, peer_address) = (cluster.map(str::to_owned), address(node));
        let answer = SeedAnswer { node: node_id, incarnation, cluster_id, peer_address, is_seed: true };
        Seed { address: address(node), answer: Some(answer), is_other_port: false, certificate_fault: None }
    }

    fn silent(node: u64) -> Seed {
        Seed { address: address(node), answer: None, is_other_port: false, certificate_fault: None }
    }

    #[test]
    fn a_node_without_seeds_forms_alone() {
        let founders = vec![Member { node: NodeId(4), peer_address: address(4) }];
        assert_eq!(decide(&me(4), &[]), Ok(Decision::Form { founders }));
    }

    #[test]
    fn a_silent_seed_holds_forming_back_but_not_joining() {
        let waits = decide(&me(1), &[seed(1, None), silent(2)]).unwrap();
        assert!(matches!(waits, Decision::Wait { reason } if reason.contains("node2:4568")));
        let joins = decide(&me(3), &[silent(1), seed(2, Some("c"))]).unwrap();
        assert_eq!(joins, Decision::Join { cluster_id: "c".to_owned() });
    }

    #[test]
    fn a_seed_that_names_the_port_for_clients_is_told_as_such() {
        let public = Seed { address: "node2:4567".to_owned(), is_other_port: true, ..silent(2) };
        let waits = decide(&me(1), &[seed(1, None), public.clone(), silent(3)]).unwrap();
        let Decision::Wait { reason } = waits else { panic!("{waits:?}") };
        assert!(reason.starts_with("node2:4567 is not the peer port") && reason.contains("`peer_address`"), "{reason}");
        let joins = decide(&me(1), &[public, seed(3, Some("c"))]).unwrap();
        assert_eq!(joins, Decision::Join { cluster_id: "c".to_owned() });
    }

    #[test]
    fn a_wrong_certificate_is_told_and_not_that_others_have_not_started() {
        let fault = Some("the certificate of node2:4568 has expired".to_owned());
        let waits = decide(&me(1), &[silent(3), Seed { certificate_fault: fault, ..silent(2) }]).unwrap();
        let Decision::Wait { reason } = waits else { panic!("{waits:?}") };
        assert!(reason.contains("has expired") && !reason.contains("have started"), "{reason}");
    }

    #[test]
    fn two_disks_of_one_id_and_two_clusters_are_refused_with_what_to_do() {
        let mut other_disk = seed(2, None);
        other_disk.answer.as_mut().unwrap().incarnation = Incarnation(7);
        let refused = decide(&me(2), &[other_disk]).unwrap_err();
        assert!(refused.0.contains("give each node its own --node-id"), "{refused}");
        let refused = decide(&me(1), &[seed(2, Some("a")), seed(3, Some("b"))]).unwrap_err();
        assert!(refused.0.contains("seeds of only one cluster"), "{refused}");
    }

    #[test]
    fn a_node_that_its_seeds_do_not_know_leaves_the_forming_to_them() {
        let seeds = [seed(5, None), seed(6, None), seed(7, None)];
        let outsider = LocalNode { is_seed: false, ..me(1) };
        let waits = decide(&outsider, &seeds).unwrap();
        assert_eq!(waits, Decision::Wait { reason: "waiting for node 5 to form the cluster".to_owned() });
        assert!(matches!(decide(&me(5), &seeds).unwrap(), Decision::Form { founders } if founders.len() == 3));
    }

    proptest! {
        /// Some operators leave a node out of its own seeds.
        #[test]
        fn of_nodes_that_know_all_others_exactly_one_forms(
            listed in proptest::collection::btree_map(1u64..50, proptest::bool::ANY, 1..8),
        ) {
            let as_seed = |(id, is_seed): (&u64, &bool)| {
                let mut seed = seed(*id, None);
                seed.answer.as_mut().unwrap().is_seed = *is_seed;
                seed
            };
            let mut forming = Vec::new();
            for (id, is_seed) in &listed {
                let seeds: Vec<Seed> = listed.iter().filter(|(other, _)| *other != id || *is_seed).map(as_seed).collect();
                if let Decision::Form { founders } = decide(&LocalNode { is_seed: *is_seed, ..me(*id) }, &seeds).unwrap() {
                    prop_assert!(founders.iter().any(|founder| founder.node.0 == *id));
                    forming.push(id);
                }
            }
            prop_assert_eq!(forming.len(), 1);
        }

        #[test]
        fn of_fresh_nodes_with_the_same_seeds_exactly_the_lowest_forms(
            ids in proptest::collection::btree_set(1u64..50, 1..8),
        ) {
            let seeds: Vec<Seed> = ids.iter().map(|id| seed(*id, None)).collect();
            let decisions = ids.iter().map(|id| (*id, decide(&me(*id), &seeds).unwrap()));
            let forming: Vec<(u64, Decision)> =
                decisions.filter(|(_, decision)| matches!(decision, Decision::Form { .. })).collect();
            prop_assert_eq!(forming.len(), 1);
            let (id, Decision::Form { founders }) = &forming[0] else { unreachable!() };
            prop_assert_eq!(Some(id), ids.first());
            prop_assert_eq!(founders.len(), ids.len().min(if ids.len() >= 5 { 5 } else { 3 }));
            prop_assert_eq!(Some(founders[0].node.0), ids.first().copied());
        }

        #[test]
        fn nobody_forms_while_a_seed_is_silent_or_has_a_cluster(
            ids in proptest::collection::btree_set(1u64..50, 2..8), odd in 0usize..8, joins: bool,
        ) {
            let odd = *ids.iter().nth(odd % ids.len()).unwrap();
            let as_seed = |id: &u64| match *id == odd {
                true if joins => seed(*id, Some("c")),
                true => silent(*id),
                false => seed(*id, None),
            };
            let seeds: Vec<Seed> = ids.iter().map(as_seed).collect();
            for id in ids.iter().filter(|id| **id != odd) {
                let decision = decide(&me(*id), &seeds).unwrap();
                prop_assert_eq!(matches!(decision, Decision::Join { .. }), joins);
                let forms = matches!(decision, Decision::Form { .. });
                prop_assert!(!forms);
            }
        }
    }
}
