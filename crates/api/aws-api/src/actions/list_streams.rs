//! ListStreams.

use thalweg_aws_protocol::token::Listing;
use thalweg_aws_protocol::{ApiError, Struct, Value};
use thalweg_catalog::Stream;
use thalweg_types::StreamName;

use crate::Gateway;
use crate::authorization::permit::is_listed;
use crate::call::Call;
use crate::conversions::{page_tokens, present};
use crate::output::HandlerOutput;

/// Default and maximum number of streams on a page.
const STREAMS_MAX: usize = 100;

pub(crate) fn handle(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let limit = input.int("Limit").map_or(STREAMS_MAX, |limit| (limit as usize).min(STREAMS_MAX));
    let after: Option<StreamName> = match input.text("NextToken") {
        Some(token) => page_tokens::opened(gateway, call, Listing::Streams, token)?.after.parse().ok(),
        None => input.text("ExclusiveStartStreamName").and_then(|name| call.scope.name(name).ok()),
    };
    let catalog = gateway.catalog();
    let streams: Box<dyn Iterator<Item = &Stream>> = match &after {
        Some(name) => Box::new(catalog.streams_after(name).map(AsRef::as_ref)),
        None => Box::new(catalog.streams().map(AsRef::as_ref)),
    };
    // Programs that read all streams would not expect video, which AWS lists in its own service.
    let streams = streams.filter(|stream| stream.settings.video.is_none());
    let mut streams = streams.filter(|stream| is_listed(gateway, call, &call.operation, &stream.name));
    let page: Vec<&Stream> = streams.by_ref().take(limit).collect();
    let more = streams.next().is_some();
    let names: Value = page.iter().map(|stream| stream.name.local()).collect();
    let summaries: Value = page.iter().map(|stream| summary(call, stream)).collect();
    let output = Struct::new().with("StreamNames", names).with("HasMoreStreams", more);
    let last = page.last().filter(|_| more).map(|last| last.name.to_string());
    let next = page_tokens::next(gateway, call, (Listing::Streams, None), last, Vec::new())?;
    Ok(output.with_some("NextToken", next).with("StreamSummaries", summaries).into())
}

fn summary(call: &Call, stream: &Stream) -> Struct {
    Struct::new()
        .with("StreamName", stream.name.local())
        .with("StreamARN", present::stream_arn(call, stream).to_string())
        .with("StreamStatus", stream.status.as_str())
        .with("StreamModeDetails", present::mode(stream))
        .with("StreamCreationTimestamp", stream.created_at)
}
