//! UpdateStreamMode, UpdateMaxRecordSize, UpdateStreamWarmThroughput and
//! UpdateStreamRecordDistributionStrategy: each changes one setting.

use std::sync::Arc;

use thalweg_aws_protocol::{ApiError, ErrorKind, Struct};
use thalweg_catalog::{Refusal, Stream};
use thalweg_client::{Edit, StreamPatch};

use crate::call::Call;
use crate::conversions::{present, settings};
use crate::output::HandlerOutput;
use crate::resources::target;
use crate::{Gateway, failure};

pub(crate) async fn mode(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let mode = input.structure("StreamModeDetails").map(settings::mode).transpose()?;
    let warm = input.int("WarmThroughputMiBps").map_or(Edit::Keep, |mibps| Edit::Set(mibps as u32));
    change(gateway, call, input, StreamPatch { mode, warm_mibps: warm, ..StreamPatch::default() }).await?;
    Ok(HandlerOutput::Empty)
}

pub(crate) async fn max_record_size(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let record_bytes_max = input.int("MaxRecordSizeInKiB").map(|kib| kib as u32 * 1024);
    change(gateway, call, input, StreamPatch { record_bytes_max, ..StreamPatch::default() }).await?;
    Ok(HandlerOutput::Empty)
}

pub(crate) async fn warm_throughput(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let mibps = input.int("WarmThroughputMiBps").unwrap_or(0) as u32;
    let patch = StreamPatch { warm_mibps: Edit::Set(mibps), ..StreamPatch::default() };
    let stream = change(gateway, call, input, patch).await?;
    let output = Struct::new()
        .with("StreamARN", present::stream_arn(call, &stream).to_string())
        .with("StreamName", stream.name.local())
        .with("WarmThroughput", Struct::new().with("TargetMiBps", mibps).with("CurrentMiBps", mibps));
    Ok(output.into())
}

pub(crate) async fn distribution(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let distribution = input.text("RecordDistributionStrategy").map(settings::distribution);
    change(gateway, call, input, StreamPatch { distribution, ..StreamPatch::default() }).await?;
    Ok(HandlerOutput::Empty)
}

/// Changes the stream that a request names. Returns the stream as it was before.
pub(crate) async fn change(
    gateway: &Gateway,
    call: &Call,
    input: &Struct,
    patch: StreamPatch,
) -> Result<Arc<Stream>, ApiError> {
    let stream = target::stream(gateway, call, input)?;
    let streams = gateway.client().streams().incarnation(stream.id).kinesis_rules();
    streams.update(&stream.name, &patch).await.map_err(|error| match error.refusal() {
        // The stream is on-demand with distribution AUTO, which the new mode does not support.
        Some(Refusal::DistributionMode) if patch.distribution.is_none() => placed_by_service(call, &stream),
        _ => failure::of_settings(call, &stream.name, &error),
    })?;
    Ok(stream)
}

fn placed_by_service(call: &Call, stream: &Stream) -> ApiError {
    let text = format!(
        "Request is invalid. Stream {} under account {} has the record distribution strategy AUTO, which needs On-Demand \
         mode. Set USER_PARTITION_KEY with UpdateStreamRecordDistributionStrategy first.",
        stream.name.local(),
        call.account
    );
    ApiError::new(ErrorKind::Validation, text)
}
