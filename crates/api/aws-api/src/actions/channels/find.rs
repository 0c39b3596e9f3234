//! Finds channels among the deliveries of a catalog.
//!
//! Holds: a channel has the name of its delivery. Any creator of a delivery may have written what is stored about it.

use std::sync::Arc;

use thalweg_access::NamedUse;
use thalweg_aws_protocol::Struct;
use thalweg_aws_protocol::channel::{self, Channel};
use thalweg_catalog::{Catalog, ConsumerGroup, JobKind, Stream};

use super::settings::{DELIVERY_PREFIX, delivery_name};
use crate::authorization::permit::uses_of;
use crate::call::{Call, RegionScope};
use crate::firehose::ChosenPlaces;

/// A delivery that is a channel.
pub(crate) struct Found {
    pub(crate) stream: Arc<Stream>,
    pub(crate) channel: Channel,
    pub(super) places: ChosenPlaces,
    /// The places that it uses now.
    pub(super) uses: Vec<NamedUse>,
    /// Not part of this API: operators set it.
    pub(super) hold_ms: u64,
    /// Rises with each change.
    pub(super) revision: u64,
}

/// The ARN of the channel that a request names.
pub(crate) fn arn_in(input: &Struct) -> Option<&str> {
    input.text("ChannelARN").or_else(|| input.text("ResourceARN").filter(|arn| channel::parse_arn(arn).is_some()))
}

/// The channel of an ARN. Those of other accounts are unknown here, and so are those of other regions if regions are
/// separate.
pub(crate) fn by_arn(catalog: &Catalog, call: &Call, arn: &str) -> Option<Found> {
    let (id, region, account) = channel::parse_arn(arn)?;
    let is_ours = account == &*call.account && (call.scope == RegionScope::All || region == call.region);
    // A later delivery may claim the same id.
    all(catalog, call).filter(|found| is_ours && found.channel.id == id).min_by_key(|found| found.channel.created_at)
}

/// The channels that a request can name.
pub(crate) fn all(catalog: &Catalog, call: &Call) -> impl Iterator<Item = Found> {
    catalog.streams().filter(|stream| call.scope.has(&stream.name)).flat_map(of_stream)
}

/// The channels of a stream.
pub(crate) fn of_stream(stream: &Arc<Stream>) -> impl Iterator<Item = Found> {
    stream.groups.values().filter_map(|group| found(stream, group))
}

fn found(stream: &Arc<Stream>, group: &ConsumerGroup) -> Option<Found> {
    let name = group.job_name().filter(|name| name.starts_with(DELIVERY_PREFIX))?;
    let job = group.job.as_ref().filter(|job| job.kind == JobKind::Deliver)?;
    let definition: serde_json::Value = serde_json::from_str(&job.definition).ok()?;
    Some(Found {
        stream: stream.clone(),
        channel: Channel::from_json(definition.get("aws")?, group.created_at)
            .filter(|channel| delivery_name(channel.name()) == name)?,
        uses: uses_of(&definition),
        places: ChosenPlaces::of(&definition),
        hold_ms: job.hold_ms,
        revision: job.version,
    })
}
