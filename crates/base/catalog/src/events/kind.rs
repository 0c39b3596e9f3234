//! The kinds of events, and their texts: what happened, and why.

use serde::{Deserialize, Serialize};
use thalweg_types::{NodeId, ShardId, StreamName, UnixMillis};

use super::stream_note::{StreamNote, at_limit};
use crate::utc::Utc;
use crate::{Demand, FeatureLevel, GroupTrouble, Incident, ReshardCause, ReshardKind, SiteEvent, StreamMode};

/// The kinds of events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "the fields are what the text says")]
pub enum EventKind {
    /// A node registered for the first time.
    NodeJoined { node: NodeId },
    /// A node started to drain.
    NodeDraining { node: NodeId },
    /// The drain of a node was cancelled.
    NodeInService { node: NodeId },
    /// A node was out of contact for too long, so its replicas are rebuilt elsewhere.
    NodeDead { node: NodeId, replicas: u32 },
    /// A dead node returned.
    NodeReturned { node: NodeId },
    /// The last replica of a dead or draining node has moved to other nodes.
    NodeEmptied { node: NodeId, dead: bool },
    /// A node was removed for good.
    NodeRemoved { node: NodeId },
    /// The cluster continues without a majority of its nodes, because an operator gave them up.
    ClusterRecovered { founder: NodeId, lost_nodes: Vec<NodeId>, shards_lost: u32, shards_uncertain: u32 },
    /// Shards continue without the majority of their replicas, because an operator gave up these nodes.
    ShardsRecovered { lost_nodes: Vec<NodeId>, shards: u32, shards_lost: u32, shards_uncertain: u32 },
    /// An open shard was sealed by a reshard that a recovery has lost, so it is being replaced.
    SealedShardFound { stream: StreamName, shard: ShardId },
    /// An operator has discarded the replicas that recoveries had set aside.
    SetAsideDiscarded { replicas: u32 },
    /// An operator has confirmed that all disks were rolled back to a snapshot, so these shards are being replaced.
    RolledBack { shards: u32, offset_gap: Option<u64> },
    /// All of those shards are closed, and their children are open.
    RollbackCompleted,
    /// All nodes run a version with these features, and older versions cannot join any more.
    FeatureLevelRaised { to: FeatureLevel },
    /// The cluster demands something else of its clients, because the settings of its nodes changed.
    DemandsChanged { demands: Vec<Demand> },
    /// Shards lack a replica: the one on this node, or one for which there is no node. The replicas are counted for the
    /// shard that has the fewest.
    ReplicasMissing {
        node: Option<NodeId>,
        shards: u32,
        silent: bool,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        wanted: Option<u32>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        present: Option<u32>,
    },
    /// Those replicas are complete again.
    ReplicasBack { node: Option<NodeId> },
    /// The voters of the controller changed.
    VotersChanged { voters: Vec<NodeId> },
    /// A stream was created.
    StreamCreated { stream: StreamName, shards: u32, mode: StreamMode },
    /// The deletion of a stream and its data started.
    StreamDeleted { stream: StreamName },
    /// Settings of a stream changed.
    StreamChanged { stream: StreamName, settings: Vec<String> },
    /// The retention of a stream changed.
    RetentionChanged { stream: StreamName, from_hours: u32, to_hours: u32 },
    /// The oldest records of a stream were deleted: by a user, or because of this limit.
    StreamTrimmed { stream: StreamName, before: UnixMillis, limit_bytes: Option<u64> },
    /// A node noticed something about the records of a stream.
    StreamNoted { stream: StreamName, note: StreamNote },
    /// A shard was split, or two were merged.
    Resharded { stream: StreamName, kind: ReshardKind, cause: ReshardCause, children: Vec<ShardId> },
    /// A split or merge was aborted because a shard, old or new, lost its majority.
    ReshardGivenUp { stream: StreamName, kind: ReshardKind, cause: ReshardCause },
    /// A change of the number of shards started.
    ScalingStarted { stream: StreamName, from: u32, target: u32 },
    /// A change of the number of shards is complete or was stopped.
    ScalingEnded { stream: StreamName, target: u32, open: u32 },
    /// A fan-out consumer was registered.
    ConsumerRegistered { stream: StreamName, consumer: String },
    /// A fan-out consumer was deregistered.
    ConsumerDeregistered { stream: StreamName, consumer: String },
    /// A consumer group does not keep up with its stream.
    GroupInTrouble { stream: StreamName, group: String, trouble: GroupTrouble },
    /// An access key was created.
    AccessKeyCreated { id: String },
    /// The rights, the secret or another setting of an access key changed.
    AccessKeyChanged { id: String },
    /// An access key was deleted.
    AccessKeyDeleted { id: String },
    /// The secret of the cluster was replaced. The former one is still valid.
    SecretReplaced,
    /// The former secret of the cluster is not valid any more.
    SecretRetired,
    /// Settings of all streams together changed.
    AccountChanged,
    /// An operator changed the settings for data movement.
    BalancingChanged { movement: crate::Movement },
    /// A quota was created or changed.
    QuotaSet { name: String },
    /// A quota was deleted.
    QuotaDeleted { name: String },
    /// The mode of encryption at rest, or one of its keys, was changed.
    EncryptionChanged { what: String },
    /// A node noticed something that operators should know.
    Incident { incident: Incident },
    /// Something happened to the scheduled backups, or to the standby that this cluster is.
    Site { event: SiteEvent },
}

/// What an event is about that may happen again and again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Trouble<'e> {
    Group(&'e str),
    LimitBytes(u64),
}

impl EventKind {
    pub(super) fn trouble(&self) -> Option<Trouble<'_>> {
        match self {
            EventKind::GroupInTrouble { group, .. } => Some(Trouble::Group(group)),
            EventKind::StreamTrimmed { limit_bytes, .. } => limit_bytes.map(Trouble::LimitBytes),
            EventKind::StreamNoted { note: StreamNote::Full { limit_bytes }, .. } => {
                Some(Trouble::LimitBytes(*limit_bytes))
            }
            _ => None,
        }
    }

    /// The kind as one word, for programs.
    pub fn name(&self) -> &'static str {
        match self {
            EventKind::NodeJoined { .. } => "node_joined",
            EventKind::NodeDraining { .. } => "node_draining",
            EventKind::NodeInService { .. } => "node_in_service",
            EventKind::NodeDead { .. } => "node_dead",
            EventKind::NodeReturned { .. } => "node_returned",
            EventKind::NodeEmptied { .. } => "node_emptied",
            EventKind::NodeRemoved { .. } => "node_removed",
            EventKind::ClusterRecovered { .. } => "cluster_recovered",
            EventKind::ShardsRecovered { .. } => "shards_recovered",
            EventKind::SealedShardFound { .. } => "sealed_shard_found",
            EventKind::SetAsideDiscarded { .. } => "set_aside_discarded",
            EventKind::RolledBack { .. } => "rolled_back",
            EventKind::RollbackCompleted => "rollback_completed",
            EventKind::FeatureLevelRaised { .. } => "feature_level_raised",
            EventKind::DemandsChanged { .. } => "demands_changed",
            EventKind::ReplicasMissing { .. } => "replicas_missing",
            EventKind::ReplicasBack { .. } => "replicas_back",
            EventKind::VotersChanged { .. } => "voters_changed",
            EventKind::StreamCreated { .. } => "stream_created",
            EventKind::StreamDeleted { .. } => "stream_deleted",
            EventKind::StreamChanged { .. } => "stream_changed",
            EventKind::RetentionChanged { .. } => "retention_changed",
            EventKind::StreamTrimmed { limit_bytes: None, .. } => "stream_trimmed",
            EventKind::StreamTrimmed { .. } => "oldest_records_dropped",
            EventKind::StreamNoted { note, .. } => note.name(),
            EventKind::Resharded { kind: ReshardKind::Split { .. }, .. } => "shard_split",
            EventKind::Resharded { kind: ReshardKind::Merge { .. }, .. } => "shards_merged",
            EventKind::Resharded { kind: ReshardKind::Replace { .. }, .. } => "shard_replaced",
            EventKind::ReshardGivenUp { .. } => "reshard_given_up",
            EventKind::ScalingStarted { .. } => "scaling_started",
            EventKind::ScalingEnded { .. } => "scaling_ended",
            EventKind::ConsumerRegistered { .. } => "consumer_registered",
            EventKind::ConsumerDeregistered { .. } => "consumer_deregistered",
            EventKind::GroupInTrouble { trouble, .. } => trouble.name(),
            EventKind::AccessKeyCreated { .. } => "access_key_created",
            EventKind::AccessKeyChanged { .. } => "access_key_changed",
            EventKind::AccessKeyDeleted { .. } => "access_key_deleted",
            EventKind::SecretReplaced => "secret_replaced",
            EventKind::SecretRetired => "secret_retired",
            EventKind::AccountChanged => "account_changed",
            EventKind::BalancingChanged { .. } => "balancing_changed",
            EventKind::QuotaSet { .. } => "quota_set",
            EventKind::QuotaDeleted { .. } => "quota_deleted",
            EventKind::EncryptionChanged { .. } => "encryption_changed",
            EventKind::Incident { incident } => incident.kind.name(),
            EventKind::Site { event } => event.name(),
        }
    }

    /// The stream of the event.
    pub fn stream(&self) -> Option<&StreamName> {
        match self {
            EventKind::StreamCreated { stream, .. }
            | EventKind::StreamDeleted { stream }
            | EventKind::StreamChanged { stream, .. }
            | EventKind::RetentionChanged { stream, .. }
            | EventKind::StreamTrimmed { stream, .. }
            | EventKind::StreamNoted { stream, .. }
            | EventKind::Resharded { stream, .. }
            | EventKind::ReshardGivenUp { stream, .. }
            | EventKind::SealedShardFound { stream, .. }
            | EventKind::ScalingStarted { stream, .. }
            | EventKind::ScalingEnded { stream, .. }
            | EventKind::ConsumerRegistered { stream, .. }
            | EventKind::ConsumerDeregistered { stream, .. }
            | EventKind::GroupInTrouble { stream, .. } => Some(stream),
            _ => None,
        }
    }

    /// The node of the event.
    pub fn node(&self) -> Option<NodeId> {
        match self {
            EventKind::NodeJoined { node }
            | EventKind::NodeDraining { node }
            | EventKind::NodeInService { node }
            | EventKind::NodeDead { node, .. }
            | EventKind::NodeReturned { node }
            | EventKind::NodeEmptied { node, .. }
            | EventKind::NodeRemoved { node } => Some(*node),
            EventKind::ReplicasMissing { node, .. } | EventKind::ReplicasBack { node } => *node,
            EventKind::Incident { incident } => Some(incident.node),
            _ => None,
        }
    }

    /// The shards that the event closed, and those that it opened.
    pub fn shards(&self) -> (Vec<ShardId>, Vec<ShardId>) {
        match self {
            EventKind::Resharded { kind, children, .. } => (kind.parents(), children.clone()),
            EventKind::ReshardGivenUp { kind, .. } => (kind.parents(), Vec::new()),
            _ => Default::default(),
        }
    }

    /// The replicas that are wanted and present, of the affected shard with the fewest present ones.
    pub fn replicas(&self) -> Option<(u32, u32)> {
        match self {
            EventKind::ReplicasMissing { wanted, present, .. } => wanted.zip(*present),
            _ => None,
        }
    }

    /// What happened, as a short sentence without the stream's name.
    pub fn what(&self) -> String {
        match self {
            EventKind::NodeJoined { node } => format!("node {node} joined"),
            EventKind::NodeDraining { node } => format!("node {node} is being drained"),
            EventKind::NodeInService { node } => format!("node {node} is back in service"),
            EventKind::NodeDead { node, replicas } => {
                format!(
                    "node {node} is dead; its {replicas} replicas are being rebuilt on other nodes if their shards \
                     still have a majority"
                )
            }
            EventKind::NodeReturned { node } => format!("node {node} was dead and has returned"),
            EventKind::NodeEmptied { node, dead: true } => format!("no shard needs dead node {node} any more"),
            EventKind::NodeEmptied { node, dead: false } => format!("node {node} is drained: it has no replicas left"),
            EventKind::NodeRemoved { node } => format!("node {node} was permanently removed"),
            EventKind::ClusterRecovered { founder, lost_nodes, shards_lost, shards_uncertain } => format!(
                "recovered from node {founder}{}: {} lost, {} possibly missing the newest records",
                if lost_nodes.is_empty() { String::new() } else { format!(" without nodes {}", listed(lost_nodes)) },
                counted(*shards_lost),
                counted(*shards_uncertain)
            ),
            EventKind::ShardsRecovered { lost_nodes, shards, shards_lost, shards_uncertain } => format!(
                "recovered {}{}: {shards_lost} lost, {shards_uncertain} possibly missing the newest records",
                counted(*shards),
                if lost_nodes.is_empty() { String::new() } else { format!(" without nodes {}", listed(lost_nodes)) },
            ),
            EventKind::SealedShardFound { shard, .. } => format!("replacing {shard}, whose log is already sealed"),
            EventKind::SetAsideDiscarded { replicas } => {
                format!("discarded {replicas} replicas that a recovery had set aside")
            }
            EventKind::RolledBack { shards, offset_gap } => {
                let gap = offset_gap.map(|gap| format!(", with a gap of {gap} offsets in topics")).unwrap_or_default();
                format!("replacing {}{gap}", counted(*shards))
            }
            EventKind::RollbackCompleted => {
                "all shards from the disk snapshot have been closed and replaced by new child shards".to_owned()
            }
            EventKind::FeatureLevelRaised { to } => {
                format!("the cluster now uses feature level {to}; older versions can no longer join")
            }
            EventKind::DemandsChanged { demands } if demands.is_empty() => {
                "clients no longer need credentials".to_owned()
            }
            EventKind::DemandsChanged { demands } => format!("clients need {}", listed(demands)),
            EventKind::ReplicasMissing { node, shards, .. } => {
                let lacking = match node {
                    Some(node) => format!("without the replica on node {node}"),
                    None => "with fewer replicas than configured".to_owned(),
                };
                let least =
                    self.replicas().map(|(wanted, present)| format!(", at least {present} of {wanted} present"));
                format!("under-replicated: {} {lacking}{}", counted(*shards), least.unwrap_or_default())
            }
            EventKind::ReplicasBack { node: Some(node) } => format!("the replicas on node {node} are complete again"),
            EventKind::ReplicasBack { node: None } => "all shards are fully replicated".to_owned(),
            EventKind::VotersChanged { voters } => format!("the controller's voters are now nodes {}", listed(voters)),
            EventKind::StreamCreated { shards, mode, .. } => {
                let mode = if *mode == StreamMode::OnDemand { ", on demand" } else { "" };
                format!("created with {}{mode}", counted(*shards))
            }
            EventKind::StreamDeleted { .. } => "deleted".to_owned(),
            EventKind::StreamTrimmed { limit_bytes: None, before, .. } => {
                format!("trimmed: the records before {} were deleted", Utc(*before))
            }
            EventKind::StreamTrimmed { .. } => "dropping its oldest records".to_owned(),
            EventKind::StreamNoted { note, .. } => note.what(),
            EventKind::StreamChanged { settings, .. } => format!("changed: {}", settings.join(", ")),
            EventKind::RetentionChanged { from_hours, to_hours, .. } => {
                let [from, to] = [*from_hours, *to_hours].map(|hours| match hours {
                    thalweg_types::limits::RETENTION_HOURS_UNLIMITED => "unlimited".to_owned(),
                    hours => format!("{hours} h"),
                });
                format!("retention changed from {from} to {to}")
            }
            EventKind::Resharded { kind, children, .. } => format!("{} into {}", done(kind), listed(children)),
            EventKind::ReshardGivenUp { kind, .. } => format!("aborted: {}", begun(kind)),
            EventKind::ScalingStarted { from, target, .. } => format!("scaling from {from} to {}", counted(*target)),
            EventKind::ScalingEnded { target, open, .. } if target == open => format!("scaled to {}", counted(*open)),
            EventKind::ScalingEnded { target, open, .. } => {
                format!("scaling to {target} stopped at {}", counted(*open))
            }
            EventKind::ConsumerRegistered { consumer, .. } => format!("consumer {consumer} registered"),
            EventKind::ConsumerDeregistered { consumer, .. } => format!("consumer {consumer} deregistered"),
            EventKind::GroupInTrouble { group, trouble, .. } => in_trouble(group, trouble),
            EventKind::AccessKeyCreated { id } => format!("access key {id} created"),
            EventKind::AccessKeyChanged { id } => format!("access key {id} changed"),
            EventKind::AccessKeyDeleted { id } => format!("access key {id} deleted"),
            EventKind::SecretReplaced => {
                "the cluster secret was replaced; the previous secret remains valid for 10 minutes".to_owned()
            }
            EventKind::SecretRetired => "the previous cluster secret is no longer valid".to_owned(),
            EventKind::AccountChanged => "account settings changed".to_owned(),
            EventKind::BalancingChanged { movement } => {
                let state = if movement.balancing_paused { "paused" } else { "on" };
                let rate = match movement.catch_up_bytes_per_s {
                    None => "unlimited".to_owned(),
                    Some(rate) => format!("{rate} bytes per second"),
                };
                let repairs =
                    movement.repairs_paused_until.map(|until| format!("; repairs are paused until {}", Utc(until)));
                format!("balancing is {state}, and the catch-up rate is {rate}{}", repairs.unwrap_or_default())
            }
            EventKind::QuotaSet { name } => format!("quota {name} set"),
            EventKind::QuotaDeleted { name } => format!("quota {name} deleted"),
            EventKind::EncryptionChanged { what } => what.clone(),
            EventKind::Incident { incident } => incident.what.clone(),
            EventKind::Site { event } => event.what(),
        }
    }

    /// Why it happened, if it was not requested by a user; otherwise empty.
    pub fn why(&self) -> String {
        match self {
            EventKind::Resharded { cause: ReshardCause::OnDemand(why), .. } => why.to_string(),
            EventKind::ReshardGivenUp { .. } => "a parent or child shard lost a majority of its replicas".to_owned(),
            EventKind::ReplicasMissing { node: None, .. } => "there are too few nodes".to_owned(),
            EventKind::ReplicasMissing { silent: true, .. } => "the node is not responding".to_owned(),
            EventKind::ReplicasMissing { .. } => {
                "the replicas lag behind their leaders; `thalweg status` shows whether the node has a problem"
                    .to_owned()
            }
            EventKind::GroupInTrouble { trouble: GroupTrouble::Stalled { member, .. }, .. } => match member {
                Some(member) => format!("worker {member} was the last to read the shard"),
                None => "no worker is reading the shard".to_owned(),
            },
            EventKind::RolledBack { .. } => {
                "an operator confirmed that all disks were rolled back to a snapshot".to_owned()
            }
            EventKind::ShardsRecovered { .. } => "they had lost the majority of their replicas".to_owned(),
            EventKind::SealedShardFound { .. } => {
                "a recovery has lost the split or merge that closed it, and the shards that followed it".to_owned()
            }
            EventKind::DemandsChanged { .. } => "the settings of the nodes changed".to_owned(),
            EventKind::ClusterRecovered { lost_nodes, .. } if lost_nodes.is_empty() => {
                "the nodes could not elect a leader, and an operator forced a recovery".to_owned()
            }
            EventKind::ClusterRecovered { .. } => {
                "a majority of the nodes was lost, and an operator recovered the cluster without them".to_owned()
            }
            EventKind::StreamTrimmed { limit_bytes: Some(limit_bytes), .. } => at_limit(*limit_bytes),
            EventKind::StreamNoted { note, .. } => note.why(),
            EventKind::Incident { incident } => incident.why.clone(),
            EventKind::Site { event } => event.why(),
            EventKind::NodeDead { .. } => "unreachable for too long, or removed while unreachable".to_owned(),
            _ => String::new(),
        }
    }
}

fn done(kind: &ReshardKind) -> String {
    match kind {
        ReshardKind::Split { shard, .. } => format!("split {shard}"),
        ReshardKind::Merge { shard, adjacent } => format!("merged {shard} and {adjacent}"),
        ReshardKind::Replace { shard } => format!("replaced {shard}"),
    }
}

fn begun(kind: &ReshardKind) -> String {
    match kind {
        ReshardKind::Split { shard, .. } => format!("splitting {shard}"),
        ReshardKind::Merge { shard, adjacent } => format!("merging {shard} and {adjacent}"),
        ReshardKind::Replace { shard } => format!("replacing {shard}"),
    }
}

fn in_trouble(group: &str, trouble: &GroupTrouble) -> String {
    match trouble {
        GroupTrouble::Stalled { shard, .. } => {
            format!(
                "consumer group {group} has made no progress in {shard} for several minutes, although records are \
                 waiting"
            )
        }
        GroupTrouble::LosesRecords { shard } => {
            format!("records in {shard} that consumer group {group} has not processed will expire within an hour")
        }
        GroupTrouble::LostRecords { shard } => {
            format!("records in {shard} expired before consumer group {group} processed them")
        }
    }
}

fn listed<T: ToString>(items: &[T]) -> String {
    let texts: Vec<String> = items.iter().map(T::to_string).collect();
    match texts.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("{} and {last}", rest.join(", ")),
        _ => texts.concat(),
    }
}

fn counted(shards: u32) -> String {
    if shards == 1 { "1 shard".to_owned() } else { format!("{shards} shards") }
}
