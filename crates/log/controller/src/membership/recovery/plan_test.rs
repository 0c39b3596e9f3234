//! The plan of a recovery for each state in which operators have left a cluster.

use thalweg_proto::peer::{CatalogVersion, SurveyPeer, SurveyRun, SurveyTerm};

use super::*;

/// The disk of a node whose log of the controller has entries of these terms. Each run of a node has its starts as token.
fn disk(node: u64, terms: &[u64], fence: SurveyFence) -> Disk {
    let last = terms.len() as u64;
    let first_of = |term: u64| terms.iter().position(|other| *other == term).map_or(0, |index| index as u64 + 1);
    let mut distinct: Vec<u64> = terms.to_vec();
    distinct.dedup();
    let survey = SurveyResponse {
        node_id: node,
        revision: last,
        logs: vec![end(0, terms.last().copied().unwrap_or(0), last, fence)],
        catalogs: (1..).zip(terms).map(|(revision, term)| CatalogVersion { revision, digest: *term }).collect(),
        run: Some(run(node, 5, 5)),
        terms: distinct.iter().rev().map(|term| SurveyTerm { term: *term, first_index: first_of(*term) }).collect(),
        committed: last.saturating_sub(1),
        ..SurveyResponse::default()
    };
    Disk { address: format!("node{node}:4568"), survey }
}

fn end(group: u64, term: u64, index: u64, fence: SurveyFence) -> LogEnd {
    LogEnd { group, term, index, fence: fence.into(), ..LogEnd::default() }
}

fn run(node_id: u64, starts: u64, token: u64) -> SurveyRun {
    SurveyRun { node_id, starts, token }
}

fn sound(node: u64, terms: &[u64]) -> Disk {
    disk(node, terms, SurveyFence::Unspecified)
}

fn unsure(node: u64, terms: &[u64]) -> Disk {
    disk(node, terms, SurveyFence::InDoubt)
}

fn gap(node: u64, terms: &[u64]) -> Disk {
    disk(node, terms, SurveyFence::Gap)
}

/// A node that does not vote for the controller, and has received this revision of the catalog.
fn follower(node: u64, revision: u64) -> Disk {
    let mut disk = Disk { address: format!("node{node}:4568"), ..Disk::default() };
    (disk.survey.node_id, disk.survey.revision) = (node, revision);
    disk.survey.catalogs = vec![CatalogVersion { revision, digest: 1 }];
    disk
}

/// The disk of a node that has worked with this run of another one.
fn knowing(mut disk: Disk, known: SurveyRun) -> Disk {
    disk.survey.known_runs.push(known);
    disk
}

/// The disk of a process that started from the same data, with as many starts.
fn copy(mut disk: Disk) -> Disk {
    disk.survey.run = Some(run(disk.survey.node_id, 5, 77));
    disk.address = format!("copy{}", disk.node());
    disk
}

fn unreadable(mut disk: Disk) -> Disk {
    disk.survey.unreadable = "damaged".to_owned();
    disk.survey.catalogs = vec![CatalogVersion::default()];
    disk
}

/// The disk of a node whose catalog says that another node was removed.
fn without(mut disk: Disk, node_id: u64) -> Disk {
    disk.survey.peers.push(SurveyPeer { node_id, is_gone: true, ..SurveyPeer::default() });
    disk
}

/// What is seen, the disks, the nodes that are left out, the founder and the members.
type Case = (&'static str, Vec<Disk>, &'static [u64], u64, &'static [u64]);

#[test]
fn the_largest_group_continues_from_its_most_complete_log() {
    let long = [1, 1, 1, 1, 1, 1, 1, 1];
    let cases: Vec<Case> = vec![
        ("the only survivor", vec![sound(3, &[1, 1])], &[], 3, &[3]),
        (
            "all answer and none is fenced",
            vec![sound(1, &[1, 1]), sound(2, &[1, 1]), sound(3, &[1, 1])],
            &[],
            1,
            &[1, 2, 3],
        ),
        (
            "two lost small files: the longest log leads, fenced or not",
            vec![sound(1, &[1, 1]), unsure(2, &[1, 1, 1]), unsure(3, &[1, 1])],
            &[],
            2,
            &[1, 2, 3],
        ),
        (
            "of equal logs the one that is sure leads",
            vec![gap(1, &[1, 1]), unsure(2, &[1, 1]), sound(3, &[1, 1])],
            &[],
            3,
            &[1, 2, 3],
        ),
        (
            "a later term counts more than a longer log",
            vec![sound(1, &[1, 1, 1, 1, 1]), sound(2, &[1, 1, 1, 2])],
            &[],
            2,
            &[1, 2],
        ),
        (
            "the longest log of all is from a copy",
            vec![sound(1, &[1, 1, 2, 2, 2]), sound(2, &[1, 1, 2, 2]), sound(3, &[1, 1, 9, 9, 9, 9, 9])],
            &[],
            1,
            &[1, 2],
        ),
        (
            "a copy that was elected in the same terms, and worked with another node 2",
            vec![sound(1, &long), sound(2, &long), knowing(sound(3, &long), run(2, 5, 77))],
            &[],
            1,
            &[1, 2],
        ),
        (
            "a copy answers beside its original",
            vec![sound(1, &long), sound(2, &long), copy(sound(2, &long))],
            &[],
            1,
            &[1, 2],
        ),
        (
            "an earlier run of a node proves nothing",
            vec![knowing(sound(1, &long), run(2, 4, 77)), sound(2, &long)],
            &[],
            1,
            &[1, 2],
        ),
        (
            "the operator leaves a node out",
            vec![sound(1, &[1, 1]), sound(2, &[1, 2]), sound(3, &[1, 1])],
            &[2],
            1,
            &[1, 3],
        ),
        ("a node without the controller's log knows more", vec![sound(1, &[1, 1]), follower(4, 9)], &[], 4, &[1, 4]),
        ("a node without the controller's log knows as much", vec![sound(1, &[1, 1]), follower(4, 2)], &[], 1, &[1, 4]),
        ("a log ends in entries that were replaced", vec![sound(1, &[1, 7, 7]), follower(4, 2)], &[], 4, &[1, 4]),
        ("a removed node still runs", vec![without(sound(1, &[1, 1]), 4), follower(4, 2)], &[], 1, &[1]),
        (
            "the most complete log cannot be read",
            vec![sound(1, &[1, 1]), unreadable(sound(2, &[1, 1, 1]))],
            &[],
            1,
            &[1, 2],
        ),
    ];
    for (case, disks, left_out, founder, members) in cases {
        let left_out = left_out.iter().copied().map(NodeId).collect();
        let plan = plan(&disks, &left_out).expect(case);
        let ids: Vec<u64> = plan.members.iter().map(|disk| disk.node().0).collect();
        assert_eq!((plan.founder.node().0, &*ids), (founder, members), "{case}");
        assert_eq!(plan.members.len() + plan.left_out.len(), disks.len(), "{case}: each disk is accounted for");
        assert!(plan.members.iter().chain([&plan.founder]).all(|disk| !disk.address.starts_with("copy")), "{case}");
    }
}

#[test]
fn without_a_readable_catalog_there_is_no_plan() {
    assert!(plan(&[], &BTreeSet::new()).is_none());
    assert!(plan(&[follower(4, 0)], &BTreeSet::new()).is_none());
    assert!(plan(&[unreadable(sound(1, &[1]))], &BTreeSet::new()).is_none());
    assert!(plan(&[sound(1, &[1])], &BTreeSet::from([NodeId(1)])).is_none());
}

#[test]
fn the_order_of_the_answers_does_not_matter() {
    let mut disks = vec![sound(1, &[1, 1, 2]), sound(2, &[1, 1, 2]), sound(3, &[1, 9, 9]), unsure(4, &[1, 9, 9])];
    let of = |disks: &[Disk]| {
        let plan = plan(disks, &BTreeSet::new()).unwrap();
        (plan.founder.node(), plan.members.iter().map(|disk| disk.node()).collect::<Vec<_>>())
    };
    let first = of(&disks);
    for _ in 0..disks.len() {
        disks.rotate_left(1);
        assert_eq!(of(&disks), first);
    }
}

#[test]
fn the_plan_says_what_may_be_missing() {
    let shard = |term, index, fence: SurveyFence| end(7, term, index, fence);
    let with = |mut disk: Disk, end| {
        disk.survey.logs.push(end);
        disk
    };
    let none = SurveyFence::Unspecified;
    let told = |disks: &[Disk], left_out: &[u64], silent: &[u64]| {
        let left_out = left_out.iter().copied().map(NodeId).collect();
        doubts(&plan(disks, &left_out).unwrap(), &silent.iter().copied().map(NodeId).collect::<Vec<_>>()).join("\n")
    };
    let all = [with(sound(1, &[1]), shard(1, 9, none)), with(sound(2, &[1]), shard(1, 12, none))];
    assert_eq!(told(&all, &[], &[]), "");
    assert!(told(&all, &[], &[3, 4]).contains("no response from nodes 3, 4"));
    assert!(told(&all, &[2], &[]).contains("node 2 has newer entries for 1 shards"));
    assert_eq!(told(&all, &[1], &[]), "", "node 2 has more");
    assert!(told(&[sound(1, &[1]), unsure(2, &[1])], &[], &[]).contains("node 2 cannot prove"));
    let fenced = [with(sound(1, &[1]), shard(1, 9, SurveyFence::Gap)), sound(2, &[1])];
    assert!(told(&fenced, &[], &[]).contains("node 1 lost acknowledged records"));
}
