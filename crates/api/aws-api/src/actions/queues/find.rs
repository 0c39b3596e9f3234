//! Finds queues in a catalog by their ARNs.

use std::sync::Arc;

use thalweg_aws_protocol::{ApiError, ErrorKind, Struct};
use thalweg_catalog::{Catalog, ConsumerGroup, GroupStart, QueueDefinition, Stream};
use thalweg_types::UnixMillis;

use crate::Gateway;
use crate::call::{Call, RegionScope};
use crate::conversions::present;

/// A queue with its stream.
pub(crate) struct Found {
    pub(crate) stream: Arc<Stream>,
    pub(crate) definition: QueueDefinition,
    pub(crate) name: String,
    pub(super) created_at: UnixMillis,
    pub(super) start: GroupStart,
    /// The arrival time of its first records; `None` for the oldest.
    pub(super) since: Option<UnixMillis>,
}

impl Found {
    fn of(stream: &Arc<Stream>, group: &ConsumerGroup) -> Option<Found> {
        Some(Found {
            stream: stream.clone(),
            definition: group.queue()?,
            name: group.job_name()?.to_owned(),
            created_at: group.created_at,
            start: group.start,
            since: group.since,
        })
    }

    /// Its ARN, in the region of the request.
    pub(super) fn arn(&self, call: &Call) -> String {
        format!("arn:aws:kinesis:{}:{}:queue/{}", call.region, call.account, self.definition.id)
    }

    /// Whether the catalog has this queue, and not only a later one of the same name.
    pub(super) fn is_in(&self, catalog: &Catalog) -> bool {
        let queues = catalog.stream_by_id(self.stream.id).into_iter().flat_map(|stream| stream.queues());
        let mut named = queues.filter(|queue| queue.job_name() == Some(&self.name));
        named.any(|queue| queue.queue().is_some_and(|queue| queue.id == self.definition.id))
    }
}

/// The id, the region and the account in the ARN of a queue.
fn parse_arn(arn: &str) -> Option<(&str, &str, &str)> {
    let mut parts = arn.splitn(6, ':').skip(3);
    let (region, account) = (parts.next()?, parts.next()?);
    Some((parts.next()?.strip_prefix("queue/")?, region, account))
}

/// The ARN of the queue that a request names.
pub(crate) fn arn_in(input: &Struct) -> Option<&str> {
    input.text("QueueARN").or_else(|| input.text("ResourceARN").filter(|arn| parse_arn(arn).is_some()))
}

/// The queue of an ARN. Those of other accounts are unknown here, and so are those of other regions if regions are
/// separate.
pub(crate) fn by_arn(catalog: &Catalog, call: &Call, arn: &str) -> Option<Found> {
    let (id, region, account) = parse_arn(arn)?;
    let is_ours = account == &*call.account && (call.scope == RegionScope::All || region == call.region);
    let (stream, group) = catalog.find_queue_by_id(id).filter(|(stream, _)| is_ours && call.scope.has(&stream.name))?;
    Found::of(stream, group)
}

/// The queue that a request names.
pub(crate) fn named(gateway: &Gateway, call: &Call, input: &Struct) -> Result<Found, ApiError> {
    let arn = arn_in(input).unwrap_or_default();
    by_arn(&gateway.catalog(), call, arn).ok_or_else(|| unknown(call, arn))
}

/// The queues of a stream.
pub(super) fn of_stream(stream: &Arc<Stream>) -> impl Iterator<Item = Found> {
    stream.queues().filter_map(|group| Found::of(stream, group))
}

/// The error for a queue that does not exist.
pub(super) fn unknown(call: &Call, arn: &str) -> ApiError {
    let text =
        format!("Queue {arn} under account {} not found. ListQueues returns the ARNs of all queues.", call.account);
    ApiError::new(ErrorKind::ResourceNotFound, text)
}

/// Refuses a request about the policy of a queue.
pub(crate) fn check_not_named(gateway: &Gateway, call: &Call, input: &Struct) -> Result<(), ApiError> {
    if arn_in(input).is_none() {
        return Ok(());
    }
    let stream = present::stream_arn(call, &named(gateway, call, input)?.stream);
    let text = format!(
        "Queues do not have their own resource policies. Use the policy of stream {stream}: statements with the \
         stream as their Resource also apply to operations on its queues."
    );
    Err(ApiError::new(ErrorKind::InvalidArgument, text))
}
