//! The plan of a recovery as operators see it. Pure.

use std::collections::BTreeSet;

use thalweg_catalog::recovery::EXPIRY_PAUSE_HOURS;
use thalweg_catalog::{Catalog, RecoveryPlan, SetAsideReplica, ShardLoss, StreamStatus};
use thalweg_proto::v1::{self, RecoverClusterResponse, RecoveryDisk, ShardPlace};
use thalweg_raft::Fence;
use thalweg_types::{GroupId, NodeId};

use super::plan::{Disk, Plan, doubts, fence, newer_shards};

/// The part of the response that follows from the catalog before the recovery.
pub(crate) fn of_plan(catalog: &Catalog, plan: &RecoveryPlan) -> RecoverClusterResponse {
    let shards = |loss| {
        let shards = plan.groups_with(loss).filter_map(|group| catalog.groups().get(&group));
        shards.map(|(stream, id)| ShardPlace { stream_name: stream.to_string(), shard_id: id.to_string() }).collect()
    };
    RecoverClusterResponse {
        revision: catalog.revision(),
        lost_nodes: plan.lost_nodes.iter().map(|node| node.0).collect(),
        lost_shards: shards(ShardLoss::All),
        uncertain_shards: shards(ShardLoss::Recent),
        complete_shards: shards(ShardLoss::None),
        set_aside: plan.set_aside.iter().copied().map(set_aside).collect(),
        doubts: compacted_topics(catalog, plan).into_iter().chain(interrupted_restores(catalog, plan)).collect(),
        ..RecoverClusterResponse::default()
    }
}

pub(crate) fn set_aside(replica: SetAsideReplica) -> v1::SetAsideReplica {
    v1::SetAsideReplica { node_id: replica.node.0, group: replica.group.0 }
}

pub(crate) fn summary(plan: &RecoverClusterResponse) -> v1::RecoverySummary {
    v1::RecoverySummary {
        lost_nodes: plan.lost_nodes.clone(),
        controller_survives: plan.controller_survives,
        lost_shards: plan.lost_shards.len() as u64,
        uncertain_shards: plan.uncertain_shards.len() as u64,
        set_aside: plan.set_aside.len() as u64,
    }
}

/// A lagging replica of a compacted topic can lack old records too.
fn compacted_topics(catalog: &Catalog, plan: &RecoveryPlan) -> Option<String> {
    let streams = plan.groups_with(ShardLoss::Recent).filter_map(|group| Some(catalog.shard_of_group(group)?.0));
    let compacted = streams.filter(|stream| stream.settings.compaction().is_some());
    let names = Vec::from_iter(BTreeSet::from_iter(compacted.map(|stream| format!("`{}`", stream.name))));
    (!names.is_empty()).then(|| {
        format!(
            "the compacted topics {} may lack keys of any age: after the recovery, compare them with a backup or with the \
             source of their data",
            names.join(", ")
        )
    })
}

fn interrupted_restores(catalog: &Catalog, plan: &RecoveryPlan) -> impl Iterator<Item = String> {
    let loading =
        catalog.streams().filter(|stream| stream.loading.is_some() && stream.status != StreamStatus::Deleting);
    loading
        .filter(|stream| stream.shards.iter().flat_map(|it| it.hosts()).any(|host| plan.lost_nodes.contains(&host)))
        .map(|stream| {
            format!(
                "stream `{}` was being loaded from a backup onto a lost node, so it has to be loaded again",
                stream.name
            )
        })
}

/// Adds what the disks show to the result of [`of_plan`].
pub(crate) fn with_disks(of_plan: RecoverClusterResponse, plan: &Plan<'_>) -> RecoverClusterResponse {
    let members = plan.members.iter().map(|disk| (*disk, ""));
    let answering = members.chain(plan.left_out.iter().map(|(disk, why)| (*disk, &**why)));
    let mut disks: Vec<RecoveryDisk> = answering.map(|(disk, why)| shown(disk, why, plan)).collect();
    let is_silent = |node: &&u64| disks.iter().all(|disk| disk.node_id != **node);
    let silent = Vec::from_iter(of_plan.lost_nodes.iter().filter(is_silent).copied().map(NodeId));
    disks.extend(silent.iter().map(|node| {
        let peer = plan.founder.survey.peers.iter().find(|peer| peer.node_id == node.0);
        RecoveryDisk {
            node_id: node.0,
            peer_address: peer.map(|peer| peer.peer_address.clone()).unwrap_or_default(),
            left_out_because: "it does not answer".to_owned(),
            ..RecoveryDisk::default()
        }
    }));
    disks.sort_by_key(|disk| disk.node_id);
    let may_lose_records = !(of_plan.lost_shards.is_empty() && of_plan.uncertain_shards.is_empty());
    let mut all_doubts = Vec::new();
    if !of_plan.controller_survives {
        all_doubts.push(format!(
            "the survivors cannot prove that revision {} is the newest catalog: streams, splits, merges and settings \
             after it are lost, with the records of such shards that no survivor has. If a retention or a size limit was \
             raised since, raise it again within {EXPIRY_PAUSE_HOURS} hours, during which no record expires",
            of_plan.revision
        ));
    }
    if !of_plan.controller_survives || may_lose_records {
        all_doubts.extend(doubts(plan, &silent));
    }
    RecoverClusterResponse {
        survivors: plan.members.iter().map(|disk| disk.node().0).collect(),
        disks,
        doubts: [all_doubts, of_plan.doubts.clone()].concat(),
        ..of_plan
    }
}

fn shown(disk: &Disk, why: &str, plan: &Plan<'_>) -> RecoveryDisk {
    let end = disk.controller();
    RecoveryDisk {
        node_id: disk.survey.node_id,
        peer_address: disk.address.clone(),
        continues: why.is_empty(),
        left_out_because: why.to_owned(),
        answers: true,
        revision: disk.survey.revision,
        controller_term: end.map_or(0, |end| end.term),
        controller_index: end.map_or(0, |end| end.index),
        fence: end.map_or("", |end| fence_text(fence(end))).to_owned(),
        shards: disk.survey.logs.iter().filter(|end| end.group != GroupId::CONTROLLER.0).count() as u32,
        fenced_shards: disk.survey.fenced_shards,
        newer_shards: if why.is_empty() { 0 } else { newer_shards(disk, &plan.members) as u32 },
    }
}

/// Why a replica may not vote, for operators; empty if it may.
fn fence_text(fence: Fence) -> &'static str {
    match fence {
        Fence::None => "",
        Fence::InDoubt => "cannot prove that its log is complete",
        Fence::Gap => "lost acknowledged entries",
    }
}
