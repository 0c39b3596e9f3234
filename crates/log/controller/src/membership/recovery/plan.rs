//! Decides with which nodes a cluster without a leader continues, and from which log. Pure: a function of what the
//! nodes say about their disks.
//!
//! An operator may have started a copy of the data, or put an old disk back. Then not all disks that answer have the
//! same history, and the longest log of all may belong to a copy. So the nodes are divided first: two nodes are
//! [`apart`] if their logs contradict each other, or if one of them has worked with another process under the name of
//! the other. The largest group that belongs together continues, from the newest catalog in it.
//!
//! Holds: if all disks are from one history, the group contains all of them, and the founder's catalog has every change
//! that any of them knows to be committed.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use thalweg_proto::peer::{LogEnd, SurveyFence, SurveyResponse};
use thalweg_raft::Fence;
use thalweg_types::{GroupId, NodeId};

/// What a node says about its disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    /// The peer address at which it answered.
    pub(crate) address: String,
    pub(crate) survey: SurveyResponse,
}

impl Disk {
    pub(crate) fn node(&self) -> NodeId {
        NodeId(self.survey.node_id)
    }

    /// Where its log of the controller ends.
    pub(crate) fn controller(&self) -> Option<&LogEnd> {
        end_of(&self.survey, GroupId::CONTROLLER.0)
    }
}

/// With which nodes the cluster continues.
#[derive(Clone, Debug)]
pub(crate) struct Plan<'a> {
    /// The node from whose catalog the cluster continues.
    pub(crate) founder: &'a Disk,
    /// All nodes that continue, lowest id first.
    pub(crate) members: Vec<&'a Disk>,
    /// The others that answer, and why each of them is given up.
    pub(crate) left_out: Vec<(&'a Disk, String)>,
}

/// Divides the nodes that answer. `left_out` are those that the operator gives up. `None` if no node is left from which
/// the cluster could continue.
pub(crate) fn plan<'a>(disks: &'a [Disk], left_out: &BTreeSet<NodeId>) -> Option<Plan<'a>> {
    let (named, others): (Vec<&Disk>, Vec<&Disk>) = disks.iter().partition(|disk| left_out.contains(&disk.node()));
    let peers = others.iter().flat_map(|disk| &disk.survey.peers);
    let gone: BTreeSet<u64> = peers.filter(|peer| peer.is_gone).map(|peer| peer.node_id).collect();
    let (gone, mut candidates): (Vec<&Disk>, Vec<&Disk>) =
        others.into_iter().partition(|disk| gone.contains(&disk.survey.node_id));
    candidates.sort_by_key(|disk| (Reverse(order(disk.controller())), disk.node()));
    let groups = candidates.iter().map(|first| together(first, &candidates));
    // Of equal groups the one with the most complete log counts, which comes first.
    let mut members = groups.rev().max_by_key(Vec::len)?;
    let founder = founder(&members)?;
    let mut others: Vec<_> = named.into_iter().map(|disk| (disk, "left out by the operator".to_owned())).collect();
    others.extend(gone.into_iter().map(|disk| (disk, "it has been removed or excluded before".to_owned())));
    let is_member = |disk: &Disk| members.iter().any(|member| std::ptr::eq(*member, disk));
    for disk in candidates.iter().filter(|disk| !is_member(disk)) {
        others.extend(members.iter().find_map(|member| apart(member, disk)).map(|why| (*disk, why)));
    }
    members.sort_by_key(|disk| disk.node());
    others.sort_by_key(|(disk, _)| disk.node());
    Some(Plan { founder, members, left_out: others })
}

/// The greater value is that of the more complete log, by Raft's rule. Of equal ends, the one that is not fenced counts.
pub(crate) fn order(end: Option<&LogEnd>) -> (u64, u64, Reverse<Fence>) {
    end.map_or((0, 0, Reverse(Fence::Gap)), |end| (end.term, end.index, Reverse(fence(end))))
}

pub(crate) fn fence(end: &LogEnd) -> Fence {
    match end.fence() {
        SurveyFence::Unspecified => Fence::None,
        SurveyFence::InDoubt => Fence::InDoubt,
        SurveyFence::Gap => Fence::Gap,
    }
}

fn end_of(survey: &SurveyResponse, group: u64) -> Option<&LogEnd> {
    survey.logs.iter().find(|end| end.group == group)
}

/// `first`, and those of the others that belong to it and to each other.
fn together<'a>(first: &'a Disk, candidates: &[&'a Disk]) -> Vec<&'a Disk> {
    let mut members = vec![first];
    for other in candidates.iter().filter(|other| !std::ptr::eq(**other, first)) {
        if members.iter().all(|member| apart(member, other).is_none()) {
            members.push(other);
        }
    }
    members
}

/// Of the nodes whose catalog contains the newest committed one, the node with the most complete log of the controller.
/// `None` if no node has a catalog.
fn founder<'a>(members: &[&'a Disk]) -> Option<&'a Disk> {
    let committed = members.iter().filter_map(|disk| disk.survey.catalogs.first());
    let newest = committed.filter(|version| version.revision > 0).max_by_key(|version| version.revision)?;
    members.iter().copied().filter(|disk| disk.survey.catalogs.contains(newest)).max_by_key(|disk| {
        let log = disk.controller().filter(|_| disk.survey.unreadable.is_empty());
        (order(log), disk.survey.revision, Reverse(disk.node()))
    })
}

/// Why two nodes cannot continue together; `None` if nothing speaks against it.
pub(crate) fn apart(one: &Disk, other: &Disk) -> Option<String> {
    let (node, with) = (other.node(), one.node());
    if node == with {
        return Some(format!("{} and {} both claim to be node {node}", one.address, other.address));
    }
    if knows_another(&one.survey, &other.survey) || knows_another(&other.survey, &one.survey) {
        return Some(format!(
            "nodes {with} and {node} disagree about each other's history: one is a copy of a node's data directory"
        ));
    }
    let index = one.survey.committed.min(other.survey.committed);
    let terms = [one, other].map(|disk| term_at(&disk.survey, index));
    match terms {
        [Some(a), Some(b)] if a != b => Some(format!(
            "the logs of nodes {with} and {node} differ at the committed entry {index}: one is from a copy"
        )),
        _ => None,
    }
}

/// Whether `one` has worked with a process that started from the data of `other`, and is not `other`. Copies count the
/// same starts as their originals.
fn knows_another(one: &SurveyResponse, other: &SurveyResponse) -> bool {
    let Some(run) = &other.run else { return false };
    one.known_runs
        .iter()
        .any(|known| known.node_id == other.node_id && known.starts == run.starts && known.token != run.token)
}

/// The term of an entry of the controller's log, if the survey tells it.
fn term_at(survey: &SurveyResponse, index: u64) -> Option<u64> {
    let last = end_of(survey, GroupId::CONTROLLER.0)?.index;
    let term = survey.terms.iter().find(|term| term.first_index <= index)?.term;
    (index > 0 && index <= last).then_some(term)
}

/// The number of shards of which `disk` has entries that none of the `members` has.
pub(crate) fn newer_shards(disk: &Disk, members: &[&Disk]) -> usize {
    let end = |end: &LogEnd| (end.term, end.index);
    let shards = disk.survey.logs.iter().filter(|log| log.group != GroupId::CONTROLLER.0);
    let is_newer = |log: &&LogEnd| {
        let theirs = members.iter().filter_map(|member| end_of(&member.survey, log.group));
        theirs.map(end).max().is_none_or(|best| best < end(log))
    };
    shards.filter(is_newer).count()
}

/// What may be missing when the plan is carried out. `silent` are the nodes of the catalog that do not answer.
pub(crate) fn doubts(plan: &Plan<'_>, silent: &[NodeId]) -> Vec<String> {
    let mut doubts = Vec::new();
    if !silent.is_empty() {
        let silent = list(silent.iter().copied());
        doubts.push(format!(
            "no response from {silent}: data that exists only there will be lost, so first restart what you can"
        ));
    }
    for (disk, _) in &plan.left_out {
        let newer = newer_shards(disk, &plan.members);
        if newer > 0 {
            doubts.push(format!(
                "node {} has newer entries for {newer} shards, which the cluster will lack; `thalweg admin extract` prints \
                 their records",
                disk.node()
            ));
        }
    }
    let has = |wanted: Fence| {
        let fenced = move |disk: &&&Disk| disk.survey.logs.iter().any(|log| fence(log) == wanted);
        plan.members.iter().filter(fenced).map(|disk| disk.node()).collect::<Vec<_>>()
    };
    let (gaps, unclear) = (has(Fence::Gap), has(Fence::InDoubt));
    if !gaps.is_empty() {
        doubts.push(format!(
            "{} lost acknowledged records: any of these records that are not on another node will be \
             missing",
            list(gaps)
        ));
    }
    if !unclear.is_empty() {
        doubts.push(format!(
            "{} cannot prove to have complete logs: records that no other node had may be missing",
            list(unclear)
        ));
    }
    if let Some(unreadable) = plan.members.iter().find(|disk| !disk.survey.unreadable.is_empty()) {
        doubts.push(format!("node {}: {}", unreadable.node(), unreadable.survey.unreadable));
    }
    doubts
}

/// "nodes 1, 2", in order and each once.
fn list(nodes: impl IntoIterator<Item = NodeId>) -> String {
    let nodes: BTreeSet<NodeId> = nodes.into_iter().collect();
    let noun = if nodes.len() == 1 { "node" } else { "nodes" };
    format!("{noun} {}", nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
#[path = "plan_test.rs"]
mod tests;
