//! In which states a node is ready.

use std::sync::Arc;

use thalweg_catalog::{Catalog, CatalogOperation, Command, NewStream, NodeRegistration, Shard};
use thalweg_controller::Leader;
use thalweg_types::{Incarnation, UnixMillis};

use super::*;

/// A node of a cluster with eight open shards that serves.
fn serving() -> Facts {
    Facts {
        stopping: false,
        log: Health::Ok,
        membership: Membership::Joined,
        lacks_key: false,
        missing_key: None,
        restoring: None,
        refill: None,
        reach: HEALTHY,
        cut_off_for: Duration::ZERO,
    }
}

const HEALTHY: Reach = Reach { shards: 8, led: 8, lost: 0, controller: true, nodes: 5, nodes_up: 5 };
const NO_CONTROLLER: Reach = Reach { controller: false, ..HEALTHY };
const MOST_LOST: Reach = Reach { led: 1, nodes_up: 2, ..NO_CONTROLLER };

/// A node that had this reach for so long after the `contact` that it had before.
fn reaching(contact: Contact, reach: Reach, time: Duration) -> Facts {
    let begun = Instant::now();
    Facts { reach, cut_off_for: contact.after(reach, begun).lost_for(begun + time), ..serving() }
}

fn restoring(restoring: Restoring) -> Facts {
    Facts { restoring: Some(Restoring { replicas: 5, ..restoring }), ..serving() }
}

fn said(facts: Facts) -> String {
    judge(facts).map_or_else(|why| why.to_string(), |()| "ready".to_owned())
}

#[test]
fn a_node_is_ready_in_exactly_the_states_in_which_it_can_serve() {
    let text = |text: &str| text.to_owned();
    let waiting = Membership::Waiting { reason: text("no seed answers") };
    let removed = Membership::Refused { reason: text("node 4 was removed") };
    let full = Health::DiskFull { free_bytes: 1, need_bytes: 2 };
    let none = Restoring::default;
    let (long, short) = (CUT_OFF_AFTER, CUT_OFF_AFTER / 2);
    let states = [
        ("serving", serving(), "ready"),
        ("starting, joining", Facts { membership: waiting, ..serving() }, "not a member yet: no seed answers"),
        (
            "started again: replicas are opened",
            restoring(Restoring { closed: 2, ..none() }),
            "2 of 5 replicas are not open yet",
        ),
        (
            "started again: replicas catch up",
            restoring(Restoring { behind: 3, ..none() }),
            "3 replicas have not caught up with their leaders yet",
        ),
        (
            "started again: fenced",
            restoring(Restoring { fenced: 1, ..none() }),
            "1 replicas are fenced: they lost acknowledged data and are waiting to recover it from their peers",
        ),
        ("started again: all replicas follow", restoring(none()), "ready"),
        (
            "started, and no leader is elected yet",
            reaching(Contact::NotYet, Reach { led: 0, ..HEALTHY }, Duration::ZERO),
            "cut off: only 0 of 8",
        ),
        (
            "started, while the shards that are not lost are led",
            reaching(Contact::NotYet, Reach { led: 2, lost: 6, ..HEALTHY }, Duration::ZERO),
            "ready",
        ),
        ("no leader is elected anywhere", reaching(Contact::Made, Reach { led: 0, ..HEALTHY }, long), "ready"),
        ("neither is one of the controller", reaching(Contact::Made, Reach { led: 0, ..NO_CONTROLLER }, long), "ready"),
        ("the controller does not answer", reaching(Contact::Made, NO_CONTROLLER, long), "ready"),
        ("cut off for a moment", reaching(Contact::Made, MOST_LOST, short), "ready"),
        ("most nodes lost", reaching(Contact::Made, MOST_LOST, long), "cut off: only 1 of 8 open shards"),
        (
            "most nodes lost, no stream",
            reaching(Contact::Made, Reach { shards: 0, led: 0, ..MOST_LOST }, long),
            "cut off: the controller's leader is not responding",
        ),
        (
            "only the controller answers, which reaches all others",
            reaching(Contact::Made, Reach { led: 3, nodes_up: 2, ..HEALTHY }, long),
            "cut off: only 3 of 8",
        ),
        (
            "a new disk in place of a lost one",
            Facts { refill: Some(Refill { shards: 8, lacking: 3, stalled: 0, controller: true }), ..serving() },
            "3 of 8 shards lack a replica; wait before you stop another node",
        ),
        (
            "the same, and only the controller lacks a voter",
            Facts { refill: Some(Refill { shards: 8, lacking: 0, stalled: 0, controller: true }), ..serving() },
            "the controller lacks a voter",
        ),
        ("a new disk that is complete", Facts { refill: Some(Refill::default()), ..serving() }, "ready"),
        ("disk full", Facts { log: full, ..serving() }, "ready"),
        ("log failed", Facts { log: Health::Failed(text("sync")), ..serving() }, "storage failed: sync"),
        ("removed", Facts { membership: removed, ..serving() }, "refused by the cluster: node 4 was removed"),
        ("formed, first key", Facts { lacks_key: true, ..serving() }, "the access key from `access_key_file` has not"),
        ("stopping", Facts { stopping: true, ..serving() }, "stopping"),
    ];
    for (state, facts, expected) in states {
        let said = said(facts);
        assert!(said.starts_with(expected), "{state}: {said}");
    }
}

#[test]
fn only_a_node_that_was_in_contact_is_given_time_to_find_it_again() {
    let begun = Instant::now();
    let at = |seconds| begun + Duration::from_secs(seconds);
    let started = Contact::default().after(MOST_LOST, at(1));
    assert_eq!(started.lost_for(at(1)), Duration::MAX);
    let lost = started.after(HEALTHY, at(2)).after(MOST_LOST, at(3)).after(MOST_LOST, at(7));
    assert_eq!(lost.lost_for(at(9)), Duration::from_secs(6));
    assert_eq!(lost.after(HEALTHY, at(9)).lost_for(at(9)), Duration::ZERO);
}

/// If a network cut divides the nodes, a side with most nodes or most shards stays ready.
#[test]
fn a_cut_never_leaves_every_node_unready() {
    for (led_here, nodes_here) in (0..=8).flat_map(|led| (1..5).map(move |nodes| (led, nodes))) {
        let side = |led, nodes_up| Reach { led, nodes_up, ..NO_CONTROLLER };
        let sides = [side(led_here, nodes_here), side(8 - led_here, 5 - nodes_here)];
        let sides = sides.map(|reach| judge(reaching(Contact::Made, reach, CUT_OFF_AFTER)));
        assert!(sides.iter().any(Result::is_ok), "{led_here}, {nodes_here}: {sides:?}");
    }
}

/// Three nodes and a stream of eight shards with one replica each, all led by their only nodes.
fn with_single_replicas() -> ClusterImage {
    let now = UnixMillis(1);
    let mut catalog = Catalog::new();
    let voters = (1..=3).map(NodeId).collect();
    let (cluster_id, token_secret) = ("c".to_owned(), "s".to_owned());
    catalog.apply(&Command::FormCluster { cluster_id, token_secret, voters, now }).unwrap();
    for node in 1..=3 {
        let node = NodeRegistration::new(NodeId(node), Incarnation(node));
        catalog.apply(&Command::RegisterNode { node, now }).unwrap();
    }
    let wanted = NewStream { replication: 1, ..NewStream::named("orders".parse().unwrap(), 8) };
    catalog.apply(&CatalogOperation::CreateStream(wanted).command(&catalog, now, 1).unwrap()).unwrap();
    let stream = catalog.streams().next().unwrap().clone();
    catalog.apply(&Command::ShardsOpened { stream: stream.name.clone(), id: stream.id }).unwrap();
    let leader = |shard: &Shard| Leader { term: 1, node: shard.replicas[0] };
    ClusterImage {
        leaders: catalog.shards().map(|(_, shard)| (shard.group, leader(shard))).collect(),
        connected: (1..=3).map(NodeId).collect(),
        controller_leader: Some(NodeId(1)),
        catalog: Arc::new(catalog),
        ..ClusterImage::default()
    }
}

#[test]
fn shards_that_no_node_can_serve_do_not_count_against_this_one() {
    let mut image = with_single_replicas();
    let on = |image: &ClusterImage, node| image.leaders.values().filter(|leader| leader.node == NodeId(node)).count();
    let (here, lost) = (on(&image, 1), on(&image, 3));
    let up = BTreeSet::from([NodeId(2)]);
    let reach = |image: &ClusterImage| Reach::of(image, NodeId(1), &up, |_| true);
    let cut = reach(&image);
    assert_eq!((cut.shards, cut.led, cut.lost, cut.nodes, cut.nodes_up), (8, 8 - lost, 0, 3, 2));

    // The controller does not reach the node either.
    image.connected.remove(&NodeId(3));
    let dead = reach(&image);
    assert_eq!((dead.shards, dead.led, dead.lost, dead.nodes, dead.nodes_up), (8, 8 - lost, lost, 2, 2));

    // Without a majority, the controller's leader knows no more than this node.
    image.connected.remove(&NodeId(2));
    let alone = Reach::of(&image, NodeId(1), &BTreeSet::new(), |_| true);
    assert_eq!((alone.led, alone.lost, alone.nodes, alone.nodes_up), (here, 0, 3, 1));
}
