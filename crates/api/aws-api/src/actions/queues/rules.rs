//! Converts requests about queues to the values of the native API, and queues to their descriptions.

use thalweg_aws_protocol::{ApiError, ErrorKind, Struct, Value};
use thalweg_catalog::{GroupStart, QueueDefinition};
use thalweg_client::queues::QueueSettings;
use thalweg_types::UnixMillis;

use super::find::Found;
use crate::call::Call;
use crate::conversions::present;

/// The state that an answer names. A change is complete when its call returns, but clients expect the answer to say that
/// it has begun, and then wait until the queue is active.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Creating,
    Updating,
    Active,
}

fn invalid(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorKind::Validation, text)
}

/// The only entry of the `StreamConfigurationList`.
pub(super) fn source(input: &Struct) -> Result<&Struct, ApiError> {
    let mut sources = input.structures("StreamConfigurationList");
    match (sources.next(), sources.next()) {
        (Some(source), None) => Ok(source),
        _ => Err(invalid("StreamConfigurationList must have exactly one stream. Create a queue for each stream.")),
    }
}

/// Where a queue starts in this source.
pub(super) fn start(source: &Struct) -> Result<GroupStart, ApiError> {
    let Some(position) = source.structure("StartingPosition") else { return Ok(GroupStart::Latest) };
    match (position.text("Type").unwrap_or_default(), position.time("Timestamp")) {
        ("AT_TIMESTAMP", Some(time)) => Ok(GroupStart::At(time)),
        ("AT_TIMESTAMP", None) => Err(invalid("A StartingPosition with Type AT_TIMESTAMP requires a Timestamp.")),
        (kind, Some(_)) => {
            Err(invalid(format!("A StartingPosition with Type {kind} does not accept a Timestamp. Use AT_TIMESTAMP.")))
        }
        ("TRIM_HORIZON", None) => Ok(GroupStart::TrimHorizon),
        (_, None) => Ok(GroupStart::Latest),
    }
}

/// The `VisibilityTimeoutSeconds` of a structure, in milliseconds.
pub(super) fn visibility_ms(of: &Struct) -> Option<u64> {
    of.int("VisibilityTimeoutSeconds").map(|seconds| seconds as u64 * 1_000)
}

/// The settings that the `QueueAttributes` name.
pub(super) fn attributes(input: &Struct) -> Result<QueueSettings, ApiError> {
    let Some(attributes) = input.structure("QueueAttributes") else { return Ok(QueueSettings::default()) };
    let max_receives = attributes.structure("DeadLetterConfiguration").map(max_receives).transpose()?;
    Ok(QueueSettings { visibility_ms: visibility_ms(attributes), max_receives })
}

fn max_receives(dead_letters: &Struct) -> Result<u32, ApiError> {
    match (dead_letters.text("TargetType"), dead_letters.int("MaxReceiveCount")) {
        (Some("NONE"), _) => Ok(0),
        (_, Some(count)) => Ok(count as u32),
        (_, None) => Err(invalid("A DeadLetterConfiguration with TargetType BUILT_IN requires a MaxReceiveCount.")),
    }
}

/// The definition of a queue that the native API has returned, without its tags.
pub(super) fn definition(id: String, settings: QueueSettings) -> QueueDefinition {
    let (visibility_ms, max_receives) = (settings.visibility_ms(), settings.max_receives());
    QueueDefinition { id, visibility_ms, max_receives, ..QueueDefinition::new(0) }
}

fn shown_attributes(definition: &QueueDefinition) -> Struct {
    let dead_letters = match definition.max_receives {
        0 => Struct::new().with("TargetType", "NONE"),
        count => Struct::new().with("TargetType", "BUILT_IN").with("MaxReceiveCount", count),
    };
    Struct::new()
        .with("VisibilityTimeoutSeconds", definition.visibility_ms.div_ceil(1_000) as i64)
        .with("DeadLetterConfiguration", dead_letters)
}

fn shown_start(queue: &Found, status: Status) -> Struct {
    let resolved = |time: UnixMillis| (status != Status::Creating).then_some(time);
    let (kind, time) = match queue.start {
        GroupStart::At(time) => ("AT_TIMESTAMP", Some(time)),
        GroupStart::TrimHorizon => ("TRIM_HORIZON", resolved(queue.stream.created_at)),
        // `since` is earlier than the creation by what clocks may differ, and later after a seek.
        GroupStart::Latest => ("LATEST", resolved(queue.created_at.max(queue.since.unwrap_or(queue.created_at)))),
    };
    Struct::new().with("Type", kind).with_some("Timestamp", time)
}

fn common(call: &Call, queue: &Found, status: Status) -> Struct {
    let status = match status {
        Status::Creating => "CREATING",
        Status::Updating => "UPDATING",
        Status::Active => "ACTIVE",
    };
    Struct::new()
        .with("QueueName", queue.name.as_str())
        .with("QueueARN", queue.arn(call))
        .with("QueueStatus", status)
        .with("QueueCreationTimestamp", queue.created_at)
}

fn stream(call: &Call, queue: &Found) -> Struct {
    Struct::new().with("StreamARN", present::stream_arn(call, &queue.stream).to_string())
}

/// A `QueueDescription`.
pub(super) fn description(call: &Call, queue: &Found, status: Status) -> Struct {
    let source = stream(call, queue).with("StartingPosition", shown_start(queue, status));
    common(call, queue, status)
        .with("StreamConfigurationList", Value::from_iter([source]))
        .with("QueueAttributes", shown_attributes(&queue.definition))
}

/// A `QueueSummary`.
pub(super) fn summary(call: &Call, queue: &Found) -> Struct {
    let stream = stream(call, queue).with("StreamCreationTimestamp", queue.stream.created_at);
    common(call, queue, Status::Active).with("Streams", Value::from_iter([stream]))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn shown_attributes_can_be_sent_again_and_shorten_no_visibility(
            visibility_ms in 0..=43_200_000u64,
            max_receives in prop_oneof![Just(0), 1..=1_000u32],
        ) {
            let queue = QueueDefinition { visibility_ms, max_receives, ..QueueDefinition::new(1) };
            let sent = attributes(&Struct::new().with("QueueAttributes", shown_attributes(&queue))).unwrap();
            prop_assert_eq!(sent.max_receives, Some(max_receives));
            prop_assert_eq!(sent.visibility_ms, Some(visibility_ms.next_multiple_of(1_000)));
        }
    }
}
