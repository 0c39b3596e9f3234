//! Says why the controller has no leader, and what helps. Pure: a function of what the voters answer.
//!
//! `/readyz`, the log, the metrics and `thalweg admin nodes` all show this result.

use std::collections::BTreeMap;

use thalweg_raft::Fence;
use thalweg_types::NodeId;

use crate::membership::recovery::plan::{Disk, apart, fence};

/// What a node has learned of the controller's voters.
#[derive(Clone, Debug, Default)]
pub(crate) struct Facts {
    /// The voters as last known, with their peer addresses.
    pub(crate) voters: BTreeMap<NodeId, String>,
    /// This node.
    pub(crate) own: Disk,
    /// The cluster of this node.
    pub(crate) cluster_id: String,
    /// What was heard at the address of each other voter, and at this node's if it advertises another one.
    pub(crate) heard: BTreeMap<NodeId, Heard>,
}

/// The answer at the address of a voter.
#[derive(Clone, Debug)]
pub(crate) enum Heard {
    /// A node answered.
    Node(Box<Disk>),
    /// The two sides do not accept each other's certificates.
    WrongCertificate(String),
    /// Nothing answered, or something that is no node.
    Nothing(String),
}

/// Why a voter does not help to elect a leader. The names are values of a metric's label.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// Its replica is fenced.
    Fenced,
    /// It is another node than the one that the cluster had at this address, or a copy.
    Foreign,
    /// It and this node do not accept each other's certificates.
    Certificate,
    /// It does not answer at its address.
    Silent,
}

impl Obstacle {
    /// All of them.
    pub const ALL: [Obstacle; 4] = [Obstacle::Fenced, Obstacle::Foreign, Obstacle::Certificate, Obstacle::Silent];

    /// The name in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Obstacle::Fenced => "fenced",
            Obstacle::Foreign => "foreign",
            Obstacle::Certificate => "certificate",
            Obstacle::Silent => "silent",
        }
    }
}

/// Why the controller has no leader, as one node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diagnosis {
    /// The voters that do not help to elect a leader.
    pub obstacles: BTreeMap<NodeId, Obstacle>,
    /// The causes, and last what helps, in texts for operators.
    pub texts: Vec<String>,
}

/// Finds out why there is no leader.
pub(crate) fn diagnose(facts: &Facts) -> Diagnosis {
    let mut obstacles = BTreeMap::new();
    let mut texts = Vec::new();
    let mut fenced: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
    for (voter, address) in &facts.voters {
        let is_elsewhere = |heard: &Heard| !matches!(heard, Heard::Node(disk) if disk.node() == *voter);
        let disk = match facts.heard.get(voter) {
            Some(heard) if *voter == facts.own.node() && is_elsewhere(heard) => {
                obstacles.insert(*voter, Obstacle::Foreign);
                texts.push(format!(
                    "this node runs at {}, but the other voters call it at {address}, and only a leader can accept a new \
                     address: start it at {address}, after you have stopped any other node there",
                    facts.own.address
                ));
                continue;
            }
            _ if *voter == facts.own.node() => &facts.own,
            Some(Heard::Node(disk)) => disk,
            Some(Heard::WrongCertificate(why)) => {
                obstacles.insert(*voter, Obstacle::Certificate);
                texts
                    .push(format!("this node cannot establish a TLS connection with node {voter} at {address}: {why}"));
                continue;
            }
            other => {
                let why = if let Some(Heard::Nothing(why)) = other { why } else { "it was not queried" };
                obstacles.insert(*voter, Obstacle::Silent);
                texts.push(format!("node {voter} is not responding at {address} ({why})"));
                continue;
            }
        };
        if let Some(why) = foreign(facts, *voter, address, disk) {
            obstacles.insert(*voter, Obstacle::Foreign);
            texts.push(why);
        } else if let Some(why) = disk.controller().and_then(|end| fence_text(fence(end))) {
            obstacles.insert(*voter, Obstacle::Fenced);
            fenced.entry(why).or_default().push(*voter);
        }
    }
    texts.extend(fenced.into_iter().map(|(why, nodes)| {
        let nodes = nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        format!("fenced: {nodes} cannot vote, because {why}")
    }));
    texts.push(remedy(facts, &obstacles));
    Diagnosis { obstacles, texts }
}

/// Why the node that answers at the address of `voter` is not that voter.
fn foreign(facts: &Facts, voter: NodeId, address: &str, disk: &Disk) -> Option<String> {
    if disk.node() == facts.own.node() && voter == disk.node() {
        return None;
    }
    let theirs = &disk.survey.cluster_id;
    if *theirs != facts.cluster_id {
        let theirs = if theirs.is_empty() { "no cluster" } else { theirs };
        return Some(format!(
            "node {} of {theirs} responds at {address}, which is the address of node {voter}",
            disk.node()
        ));
    }
    if disk.node() != voter {
        return Some(format!("node {} responds at {address}, which is the address of node {voter}", disk.node()));
    }
    apart(&facts.own, disk)
}

/// Why a fenced replica may not vote.
pub(crate) fn fence_text(fence: Fence) -> Option<&'static str> {
    match fence {
        Fence::None => None,
        Fence::InDoubt => Some("they cannot prove that their logs are complete"),
        Fence::Gap => Some("acknowledged entries are missing from their logs"),
    }
}

/// What the operator should do next. Whatever can be undone comes before a recovery.
fn remedy(facts: &Facts, obstacles: &BTreeMap<NodeId, Obstacle>) -> String {
    let count = |wanted: Obstacle| obstacles.values().filter(|obstacle| **obstacle == wanted).count();
    let (all, able) = (facts.voters.len(), facts.voters.len() - obstacles.len());
    let is_majority = |count: usize| 2 * count > all;
    if all == 0 {
        return "this node does not know the voters of the controller yet: check `seeds`".to_owned();
    }
    let leads = |heard: &&Heard| matches!(heard, Heard::Node(disk) if disk.survey.leads_controller);
    if let Some(Heard::Node(leader)) = facts.heard.values().find(leads) {
        return format!(
            "node {} leads the controller, but this node cannot follow it: check the log output of both nodes",
            leader.node()
        );
    }
    if is_majority(able) {
        return format!("{able} of the controller's {all} voters can vote, so a leader should be elected soon");
    }
    if is_majority(able + count(Obstacle::Certificate)) {
        return "correct `tls.certificate`, `tls.key` and `tls.authority`; `thalweg server --check` tests them"
            .to_owned();
    }
    if is_majority(able + count(Obstacle::Certificate) + count(Obstacle::Foreign) + count(Obstacle::Silent)) {
        return "start the missing nodes with their disks, and correct any addresses that point to the wrong node; run \
                `thalweg admin recover` only if their disks are permanently lost"
            .to_owned();
    }
    "run `thalweg admin recover`: it shows what each disk contains and what would be lost, and asks for confirmation \
     before it changes anything"
        .to_owned()
}

#[cfg(test)]
mod tests {
    use thalweg_proto::peer::{LogEnd, SurveyFence, SurveyResponse, SurveyRun};

    use super::*;

    fn disk(node: u64, fence: SurveyFence) -> Disk {
        let logs = vec![LogEnd { group: 0, term: 1, index: 9, fence: fence.into(), ..LogEnd::default() }];
        let run = Some(SurveyRun { node_id: node, starts: 5, token: 5 });
        let survey =
            SurveyResponse { node_id: node, cluster_id: "c".to_owned(), logs, run, ..SurveyResponse::default() };
        Disk { address: format!("node{node}:4568"), survey }
    }

    fn sound(node: u64) -> Heard {
        Heard::Node(disk(node, SurveyFence::Unspecified).into())
    }

    fn fenced(node: u64, fence: SurveyFence) -> Heard {
        Heard::Node(disk(node, fence).into())
    }

    fn of_cluster(cluster: &str, mut disk: Disk) -> Heard {
        disk.survey.cluster_id = cluster.to_owned();
        Heard::Node(disk.into())
    }

    /// Node 1 of three voters, and what it hears of the others.
    fn heard(two: Heard, three: Heard) -> Facts {
        Facts {
            voters: (1..=3).map(|node| (NodeId(node), format!("node{node}:4568"))).collect(),
            own: disk(1, SurveyFence::Unspecified),
            cluster_id: "c".to_owned(),
            heard: BTreeMap::from([(NodeId(2), two), (NodeId(3), three)]),
        }
    }

    #[test]
    fn each_cause_is_named_with_the_command_that_helps() {
        let silent = || Heard::Nothing("connection refused".to_owned());
        let certificate = || Heard::WrongCertificate("the certificate has expired".to_owned());
        let mut copy = disk(3, SurveyFence::Unspecified);
        copy.survey.known_runs.push(SurveyRun { node_id: 1, starts: 5, token: 77 });
        let mut leader = disk(3, SurveyFence::Unspecified);
        leader.survey.leads_controller = true;
        let cases = [
            ("an election", heard(sound(2), sound(3)), "", "3 of the controller's 3 voters can vote"),
            (
                "only this node has no leader",
                heard(sound(2), Heard::Node(leader.into())),
                "",
                "node 3 leads the controller",
            ),
            ("lost nodes", heard(silent(), silent()), "silent silent", "start the missing nodes with their disks"),
            ("wrong certificates", heard(certificate(), certificate()), "certificate certificate", "tls.certificate"),
            (
                "two fence files are gone",
                heard(fenced(2, SurveyFence::InDoubt), fenced(3, SurveyFence::InDoubt)),
                "fenced fenced",
                "run `thalweg admin recover`",
            ),
            (
                "one is fenced, one is down",
                heard(fenced(2, SurveyFence::Gap), silent()),
                "fenced silent",
                "start the missing nodes",
            ),
            (
                "another cluster has the addresses",
                heard(of_cluster("d", disk(2, SurveyFence::Unspecified)), silent()),
                "foreign silent",
                "correct any addresses",
            ),
            ("another node has the address", heard(sound(3), silent()), "foreign silent", "correct any addresses"),
            ("a copy", heard(silent(), Heard::Node(copy.into())), "silent foreign", "correct any addresses"),
        ];
        for (case, facts, obstacles, remedy) in cases {
            let found = diagnose(&facts);
            let names: Vec<&str> = found.obstacles.values().map(|obstacle| obstacle.name()).collect();
            assert_eq!(names.join(" "), obstacles, "{case}: {found:?}");
            assert!(found.texts.last().unwrap().contains(remedy), "{case}: {found:?}");
            assert!(found.texts.len() > usize::from(!found.obstacles.is_empty()), "{case}: {found:?}");
        }
    }

    #[test]
    fn fenced_nodes_are_named_with_the_reason() {
        let facts = heard(fenced(2, SurveyFence::Gap), fenced(3, SurveyFence::Gap));
        let told = diagnose(&facts).texts.join("\n");
        assert!(told.contains("fenced: 2, 3 cannot vote, because acknowledged entries are missing"), "{told}");
        let own = Facts { own: disk(1, SurveyFence::InDoubt), ..heard(sound(2), sound(3)) };
        assert_eq!(diagnose(&own).obstacles, BTreeMap::from([(NodeId(1), Obstacle::Fenced)]), "this node counts, too");
    }

    #[test]
    fn a_voter_at_a_new_address_promises_no_election() {
        let mut facts = heard(sound(2), Heard::Nothing("connection refused".to_owned()));
        facts.own.address = "new:4568".to_owned();
        facts.heard.insert(NodeId(1), sound(4));
        let told = diagnose(&facts).texts.join("\n");
        assert!(told.contains("start it at node1:4568") && !told.contains("elected soon"), "{told}");
        facts.heard.insert(NodeId(1), sound(1));
        assert!(diagnose(&facts).texts.join("\n").contains("elected soon"), "both names lead to this node");
    }

    #[test]
    fn a_node_that_knows_no_voters_is_told_to_look_at_its_seeds() {
        assert!(diagnose(&Facts::default()).texts[0].contains("`seeds`"));
    }
}
