//! The permissions of the methods for which the content of the message decides. Pure.

use thalweg_access::{OneOf, READ_RECORDS};
use thalweg_proto::errors::WireError;
use thalweg_proto::v1::*;
use thalweg_proto::{access_keys, decode};

use super::{ADMINISTRATION, DELETE_POLICY, DESCRIBE, PUT_POLICY, RequiredPermission};

pub(super) fn key_change(message: &[u8]) -> Result<RequiredPermission, WireError> {
    let request: UpdateAccessKeyRequest = decode(message)?;
    let key_patch = Some(Box::new((request.id.clone(), access_keys::patch(request))));
    Ok(RequiredPermission { key_patch, ..RequiredPermission::of_cluster(ADMINISTRATION) })
}

pub(super) fn creation(message: &[u8]) -> Result<RequiredPermission, WireError> {
    let request: CreateStreamRequest = decode(message)?;
    let has_policy = request.settings.is_some_and(|settings| !settings.policy.is_empty());
    let create: OneOf = &["CreateStream"];
    let actions = [create].into_iter().chain(has_policy.then_some(PUT_POLICY)).collect();
    Ok(RequiredPermission::of_stream(actions, request.name))
}

pub(super) fn place_change(message: &[u8]) -> Result<RequiredPermission, WireError> {
    let place = decode::<PutPlaceRequest>(message)?.place.unwrap_or_default();
    Ok(RequiredPermission::of_named(ADMINISTRATION, &place.name))
}

pub(super) fn sizes(message: &[u8]) -> Result<RequiredPermission, WireError> {
    Ok(one_stream_or_all(decode::<DescribeSizesRequest>(message)?.stream_name))
}

pub(super) fn findings(message: &[u8]) -> Result<RequiredPermission, WireError> {
    Ok(one_stream_or_all(decode::<ListFindingsRequest>(message)?.stream_name))
}

fn one_stream_or_all(name: String) -> RequiredPermission {
    match name.is_empty() {
        true => RequiredPermission::of_cluster(&["ListStreams"]),
        false => RequiredPermission::of_stream(vec![DESCRIBE], name),
    }
}

pub(super) fn history(message: &[u8]) -> Result<RequiredPermission, WireError> {
    let request: GetHistoryRequest = decode(message)?;
    Ok(match (request.node_id, request.reader_kind()) {
        (1.., _) | (_, ReaderKind::Schedule) => RequiredPermission::of_cluster(ADMINISTRATION),
        (_, ReaderKind::Unspecified) => RequiredPermission::of_stream(vec![&["ListShards"]], request.stream_name),
        (_, kind) => RequiredPermission::of_stream(vec![thalweg_health::actions_to_see(kind)], request.stream_name),
    })
}

pub(super) fn refused_records(message: &[u8]) -> Result<RequiredPermission, WireError> {
    let actions = [&[&["DescribeDelivery"] as OneOf], READ_RECORDS].concat();
    Ok(RequiredPermission::of_delivery(actions, decode::<ListRefusedRecordsRequest>(message)?.name))
}

pub(super) fn loss_preview(message: &[u8]) -> Result<RequiredPermission, WireError> {
    use preview_loss_request::Subject;
    Ok(match decode::<PreviewLossRequest>(message)?.subject.unwrap_or(Subject::StreamName(String::new())) {
        Subject::StreamName(name) => RequiredPermission::of_stream(vec![&["DeleteStream", "TrimStream"]], name),
        Subject::Delivery(name) => RequiredPermission::of_delivery(vec![&["DeleteDelivery"]], name),
        Subject::Trigger(name) => RequiredPermission::of_trigger(&["DeleteTrigger"], name),
        Subject::Queue(name) => RequiredPermission::of_queue(&["DeleteQueue"], name),
    })
}

pub(super) fn consumer_change(message: &[u8]) -> Result<RequiredPermission, WireError> {
    let request: UpdateConsumerRequest = decode(message)?;
    let mut actions = tag_change(!request.set_tags.is_empty(), !request.remove_tags.is_empty());
    actions.extend(policy_change(request.policy.as_deref()));
    let actions = or_describe(actions, &["DescribeStreamConsumer"]);
    Ok(RequiredPermission::of_consumer(actions, request.stream_name, request.consumer_name))
}

pub(super) fn account_change(message: &[u8]) -> Result<RequiredPermission, WireError> {
    let UpdateAccountRequest { commitment, on_demand_streams_max, shards_max } = decode(message)?;
    let has_limits = on_demand_streams_max.is_some() || shards_max.is_some();
    let is_of_kinesis = commitment.is_some() && !has_limits;
    let required =
        RequiredPermission::of_cluster(if is_of_kinesis { &["UpdateAccountSettings"] } else { ADMINISTRATION });
    Ok(RequiredPermission { is_barrier: commitment.is_none() && !has_limits, ..required })
}

pub(super) fn retention_change(change: RetentionChange) -> Vec<OneOf> {
    const INCREASE: OneOf = &["IncreaseStreamRetentionPeriod"];
    const DECREASE: OneOf = &["DecreaseStreamRetentionPeriod"];
    match change {
        RetentionChange::Increase => vec![INCREASE],
        RetentionChange::Decrease => vec![DECREASE],
        RetentionChange::Unspecified => vec![INCREASE, DECREASE],
    }
}

pub(super) fn settings_change(patch: &StreamPatch) -> Vec<OneOf> {
    // This names every field, so that a new setting cannot be changed without an action of its own.
    let StreamPatch {
        mode: _,
        encryption_key,
        enable_metrics,
        disable_metrics,
        warm_mibps,
        distribution: _,
        policy,
        limits,
        record_bytes_max,
        replication,
        size_limit,
        video,
        keep_local_seconds,
        remove_kafka,
        set_kafka,
    } = patch;
    let changes: [(bool, OneOf); 13] = [
        (!remove_kafka.is_empty() || set_kafka.is_some(), &["UpdateStream"]),
        (video.as_ref().is_some_and(|to| to.device_name.is_some() || to.media_type.is_some()), &["UpdateStream"]),
        (patch.mode() != StreamMode::Unspecified, &["UpdateStreamMode"]),
        (encryption_key.as_ref().is_some_and(|key| !key.is_empty()), &["StartStreamEncryption"]),
        (encryption_key.as_ref().is_some_and(String::is_empty), &["StopStreamEncryption"]),
        (!enable_metrics.is_empty(), &["EnableEnhancedMonitoring"]),
        (!disable_metrics.is_empty(), &["DisableEnhancedMonitoring"]),
        (warm_mibps.is_some(), &["UpdateStreamWarmThroughput"]),
        (patch.distribution() != Distribution::Unspecified, &["UpdateStreamRecordDistributionStrategy"]),
        // Kinesis has no operations for these.
        (limits.is_some() || size_limit.is_some() || keep_local_seconds.is_some(), &["UpdateStreamLimits"]),
        (size_limit.is_some_and(|limit| limit.when_full() == WhenFull::DropOldest), &["TrimStream"]),
        (replication.is_some(), ADMINISTRATION),
        (record_bytes_max.is_some(), &["UpdateMaxRecordSize"]),
    ];
    let changed = changes.into_iter().filter(|(changes, _)| *changes).map(|(_, action)| action);
    // The cleanup policy decides whether records expire, and a deferred retention decides when.
    let is_of_retention = |name: &str| name == thalweg_catalog::CLEANUP_POLICY || name == thalweg_catalog::RETENTION_MS;
    let kafka_names = set_kafka.iter().flat_map(|set| set.values.keys()).chain(remove_kafka);
    let changes_retention = kafka_names.into_iter().any(|name| is_of_retention(name))
        || video.as_ref().is_some_and(|video| video.retention_hours.is_some());
    let retention = if changes_retention { retention_change(RetentionChange::Unspecified) } else { Vec::new() };
    or_describe(changed.chain(retention).chain(policy_change(policy.as_deref())).collect(), DESCRIBE)
}

fn policy_change(policy: Option<&str>) -> Option<OneOf> {
    policy.map(|policy| if policy.is_empty() { DELETE_POLICY } else { PUT_POLICY })
}

pub(super) fn tag_change(sets: bool, removes: bool) -> Vec<OneOf> {
    let set = sets.then_some(&["AddTagsToStream", "TagResource"] as OneOf);
    let remove = removes.then_some(&["RemoveTagsFromStream", "UntagResource"] as OneOf);
    set.into_iter().chain(remove).collect()
}

/// The answer to a change of nothing describes the resource.
pub(super) fn or_describe(actions: Vec<OneOf>, describe: OneOf) -> Vec<OneOf> {
    if actions.is_empty() { vec![describe] } else { actions }
}
