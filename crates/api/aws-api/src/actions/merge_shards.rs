//! MergeShards.

use thalweg_aws_protocol::{ApiError, Struct};

use super::started;
use crate::call::Call;
use crate::output::HandlerOutput;
use crate::resources::target;
use crate::{Gateway, failure};

pub(crate) async fn handle(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let stream = target::stream(gateway, call, input)?;
    let shard = target::shard_to_change(call, &stream, input.text("ShardToMerge").unwrap_or(""))?;
    let adjacent = target::shard_to_change(call, &stream, input.text("AdjacentShardToMerge").unwrap_or(""))?;
    let streams = gateway.client().streams().incarnation(stream.id).kinesis_rules();
    let merge = streams.merge(&stream.name, shard.id, adjacent.id);
    let merge = started::settled(merge, || started::is_resharding(gateway, &stream, shard.id)).await;
    merge.map(|()| HandlerOutput::Empty).map_err(|error| failure::of_reshard(call, &stream, &error))
}
