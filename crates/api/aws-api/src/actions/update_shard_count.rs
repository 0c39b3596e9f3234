//! UpdateShardCount.

use thalweg_aws_protocol::{ApiError, Struct};

use crate::call::Call;
use crate::conversions::present;
use crate::output::HandlerOutput;
use crate::resources::target;
use crate::{Gateway, failure};

pub(crate) async fn handle(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let stream = target::stream(gateway, call, input)?;
    let wanted = input.int("TargetShardCount").map_or(1, |count| u32::try_from(count).unwrap_or(u32::MAX));
    let streams = gateway.client().streams().incarnation(stream.id).kinesis_rules();
    let progress = streams.scale(&stream.name, wanted).await.map_err(|error| failure::of_call(call, &error))?;
    let output = Struct::new()
        .with("StreamName", stream.name.local())
        .with("CurrentShardCount", progress.current)
        .with("TargetShardCount", progress.target)
        .with("StreamARN", present::stream_arn(call, &stream).to_string());
    Ok(output.into())
}
