//! SplitShard.

use thalweg_aws_protocol::{ApiError, Struct, texts};
use thalweg_types::HashKey;

use super::started;
use crate::call::Call;
use crate::output::HandlerOutput;
use crate::resources::target;
use crate::{Gateway, failure};

pub(crate) async fn handle(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let stream = target::stream(gateway, call, input)?;
    let shard = target::shard_to_change(call, &stream, input.text("ShardToSplit").unwrap_or(""))?;
    let key = input.text("NewStartingHashKey").unwrap_or("");
    let outside = || texts::split_key_outside(shard.id, &stream.name, &call.account, key, shard.range);
    let at: HashKey = key.parse().map_err(|_| outside())?;
    let streams = gateway.client().streams().incarnation(stream.id).kinesis_rules();
    let split = streams.split(&stream.name, shard.id, Some(at));
    let split = started::settled(split, || started::is_resharding(gateway, &stream, shard.id)).await;
    split.map(|()| HandlerOutput::Empty).map_err(|error| failure::of_reshard(call, &stream, &error))
}
