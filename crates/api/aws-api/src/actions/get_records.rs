//! GetRecords: returns one page from the position of an iterator, and the iterator for the next page.
//!
//! Holds: the last page of a closed shard has the children and no iterator; every other page has an
//! iterator and no children. A page may end anywhere in a batch.

mod parts;
mod sizes;

use std::sync::Arc;

use thalweg_access::{Flow, Throttle};
use thalweg_aws_protocol::token::ShardIteratorToken;
use thalweg_aws_protocol::{ApiError, ErrorKind, Format, Struct, texts};
use thalweg_catalog::{Catalog, Shard, Stream};
use thalweg_types::UnixMillis;

use crate::call::Call;
use crate::conversions::present;
use crate::output::HandlerOutput;
use crate::resources::target;
use crate::{Gateway, limits};
use parts::{Page, PageReader};
pub(crate) use sizes::RecentSizes;

/// Maximum number of records on a page, unless the request asks for fewer.
const RECORDS_MAX: usize = 10_000;

pub(crate) async fn handle(
    gateway: &Gateway,
    call: &Call,
    format: Format,
    input: Struct,
) -> Result<HandlerOutput, ApiError> {
    let key = gateway.token_key()?;
    let token = ShardIteratorToken::open(&key, input.text("ShardIterator").unwrap_or(""));
    let token = token.map_err(|bad| bad.as_iterator())?;
    token.check_age(call.now)?;
    let catalog = gateway.catalog();
    let (stream, shard) = shard_of(&catalog, call, &token)?;
    check_arn(call, stream, &input)?;
    let meter = limits::meter(gateway, call).for_reader(shard.id);
    meter.check(Flow::Read, &stream.name).map_err(over_quota)?;
    limits::admit_read(gateway, call, stream, shard.id).await.inspect_err(|_| {
        gateway.counts().count(&stream.name, shard.id, |counts| counts.read_throttled += 1);
    })?;
    call.end_dry_run(input.flag("DryRun"))?;
    let limit = input.int("Limit").map_or(RECORDS_MAX, |limit| limit as usize);
    let page = PageReader { gateway, call, stream, shard, meter, limit }.read(token.position, format).await;
    let Page { writer, memory, end } = page.map_err(|error| refused(&gateway.catalog(), call, &token, error))?;
    limits::note_read(gateway, stream, shard.id, writer.bytes).await;
    gateway.counts().count(&stream.name, shard.id, |counts| {
        counts.outgoing_bytes += writer.bytes as u64;
        counts.outgoing_records += writer.records as u64;
        counts.iterator_age_ms = end.behind_ms;
    });
    let output = Struct::new().with("MillisBehindLatest", end.behind_ms as i64);
    let children = if end.ends_shard { present::children(stream, shard.id) } else { Vec::new() };
    let output = if children.is_empty() {
        // The new iterator must differ from the old one, even if the position and the time are the same.
        let issued = call.now.max(UnixMillis(token.issued.0 + 1));
        output.with("NextShardIterator", ShardIteratorToken { position: end.position, issued, ..token }.seal(&key))
    } else {
        output.with("ChildShards", children)
    };
    Ok(HandlerOutput::Encoded(writer.finish(&output), memory))
}

fn over_quota(throttle: Throttle) -> ApiError {
    limits::over_quota(ErrorKind::ProvisionedThroughputExceeded, &throttle)
}

fn shard_of<'c>(
    catalog: &'c Catalog,
    call: &Call,
    token: &ShardIteratorToken,
) -> Result<(&'c Arc<Stream>, &'c Shard), ApiError> {
    let stream = catalog.stream_by_id(token.stream).filter(|stream| stream.serves());
    let stream = stream.ok_or_else(|| gone(&call.account))?;
    let shard = stream.visible_shard(token.shard);
    let shard = shard.ok_or_else(|| texts::shard_not_found(token.shard, &stream.name, &call.account))?;
    Ok((stream, shard))
}

/// The error for a failed read. If the stream was deleted meanwhile, it is the one that the next call would get.
fn refused(catalog: &Catalog, call: &Call, token: &ShardIteratorToken, error: ApiError) -> ApiError {
    shard_of(catalog, call, token).err().unwrap_or(error)
}

/// The iterator determines the stream; an ARN next to it must name the same one.
fn check_arn(call: &Call, stream: &Stream, input: &Struct) -> Result<(), ApiError> {
    match input.text("StreamARN").map(|arn| target::name_in(call, arn)).transpose()? {
        Some(named) if named != stream.name => {
            let text = format!(
                "StreamARN refers to {}, but the ShardIterator belongs to {}; both must refer to the same stream",
                named.local(),
                stream.name.local()
            );
            Err(ApiError::new(ErrorKind::InvalidArgument, text))
        }
        _ => Ok(()),
    }
}

fn gone(account: &str) -> ApiError {
    let text = format!("The stream of this ShardIterator under account {account} does not exist");
    ApiError::new(ErrorKind::ResourceNotFound, text)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use thalweg_aws_protocol::Operation;
    use thalweg_aws_protocol::token::TokenPosition;
    use thalweg_client::{ReadError, RoutingError};
    use thalweg_types::{ShardId, StreamId};

    use super::*;
    use crate::{failure, testing};

    #[test]
    fn a_stream_that_is_made_again_during_a_read_is_not_the_one_of_the_iterator() {
        let mut catalog = serde_json::to_value(testing::catalog(None, None, json!("unlimited"))).unwrap();
        catalog["streams"]["orders"]["id"] = json!(8);
        let catalog: Catalog = serde_json::from_value(catalog).unwrap();
        let call = testing::call(Operation::GetRecords, "us-east-1");
        let (stream, shard, position) = (StreamId(7), ShardId(0), TokenPosition::TrimHorizon);
        let token = ShardIteratorToken { stream, shard, position, issued: call.now };
        let unrouted = RoutingError::StreamNotFound { stream: "orders".parse().unwrap() };
        let error = failure::of_read(&ReadError::Routing(unrouted));
        assert_eq!(refused(&catalog, &call, &token, error), gone(&call.account));
    }

    #[test]
    fn an_iterator_of_a_stream_that_is_being_deleted_is_told_that_it_is_gone() {
        let mut catalog = serde_json::to_value(testing::catalog(None, None, json!("unlimited"))).unwrap();
        catalog["streams"]["orders"]["status"] = json!("Deleting");
        let catalog: Catalog = serde_json::from_value(catalog).unwrap();
        let call = testing::call(Operation::GetRecords, "us-east-1");
        let (stream, shard, position) = (StreamId(7), ShardId(0), TokenPosition::TrimHorizon);
        let token = ShardIteratorToken { stream, shard, position, issued: call.now };
        assert_eq!(shard_of(&catalog, &call, &token).unwrap_err(), gone(&call.account));
    }
}
