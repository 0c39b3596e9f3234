//! The Kinesis front, which also speaks the Firehose API.

use super::{Front, FrontParts, HttpParts};
use crate::metrics::calls::CallMetrics;
use crate::metrics::kinesis::KinesisMetrics;

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let Some(HttpParts { config, gateway }) = parts.http else { return Front::default() };
    let shards = KinesisMetrics { gateway: gateway.clone(), image: parts.core.image(), shown: config.shard_metrics };
    Front::default()
        .http(gateway.router())
        .metrics(None, CallMetrics::of_kinesis(gateway.calls()))
        .metrics(Some("kinesis"), shards)
}
