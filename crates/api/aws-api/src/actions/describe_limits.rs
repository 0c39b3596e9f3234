//! DescribeLimits. If regions are separate, it counts the streams of the caller's region. The limits themselves hold
//! for the whole cluster.

use thalweg_aws_protocol::{ApiError, Struct};
use thalweg_catalog::StreamStatus;
use thalweg_client::StreamMode;

use super::channels;
use crate::Gateway;
use crate::call::{Call, RegionScope};
use crate::output::HandlerOutput;

/// The greatest count that the API can tell.
const CHANNELS_MAX: u32 = 1_000_000;

pub(crate) fn handle(gateway: &Gateway, call: &Call) -> Result<HandlerOutput, ApiError> {
    let catalog = gateway.catalog();
    let streams = || catalog.streams().filter(|stream| call.scope.has(&stream.name));
    let on_demand = streams().filter(|stream| stream.settings.mode == StreamMode::OnDemand).count();
    let open_shards = match call.scope {
        RegionScope::All => catalog.open_shard_count(),
        _ => {
            let kept = streams().filter(|stream| stream.status != StreamStatus::Deleting);
            kept.map(|stream| stream.shards.open_count() as u32).sum()
        }
    };
    let output = Struct::new()
        .with("ShardLimit", catalog.shard_limit())
        .with("OpenShardCount", open_shards)
        .with("OnDemandStreamCount", on_demand as i64)
        .with("OnDemandStreamCountLimit", catalog.account().on_demand_streams_max)
        .with("ChannelCount", channels::find::all(&catalog, call).count() as i64)
        // Each on-demand stream may have one.
        .with("ChannelCountLimit", catalog.account().on_demand_streams_max.min(CHANNELS_MAX));
    Ok(output.into())
}
