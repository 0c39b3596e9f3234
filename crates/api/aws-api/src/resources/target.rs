//! Resolves the streams and shards that a request names.

use std::sync::Arc;

use thalweg_aws_protocol::arn::{ArnError, StreamArn};
use thalweg_aws_protocol::{ApiError, ErrorKind, Struct, texts};
use thalweg_catalog::{Shard, Stream};
use thalweg_types::{ShardId, StreamName};

use crate::Gateway;
use crate::authorization::permit::check_granted;
use crate::call::{Call, RegionScope};

/// The name of the stream that `StreamName` or `StreamARN` names.
pub(crate) fn stream_name(call: &Call, input: &Struct) -> Result<StreamName, ApiError> {
    let by_arn = input.text("StreamARN").map(|arn| name_in(call, arn)).transpose()?;
    let by_name = input.text("StreamName").map(|name| parsed(call, name)).transpose()?;
    let name = match (by_name, by_arn) {
        (Some(name), Some(other)) if name != other => {
            let text = format!(
                "StreamName {} does not match StreamARN, which refers to {}; specify only one of them",
                name.local(),
                other.local()
            );
            return Err(ApiError::new(ErrorKind::InvalidArgument, text));
        }
        (Some(name), _) | (None, Some(name)) => name,
        (None, None) => {
            return Err(ApiError::new(ErrorKind::InvalidArgument, "Either StreamName or StreamARN must be provided."));
        }
    };
    Ok(name)
}

fn parsed(call: &Call, name: &str) -> Result<StreamName, ApiError> {
    call.scope.name(name).map_err(|error| ApiError::new(ErrorKind::InvalidArgument, format!("{error}")))
}

/// The stream that an ARN of this account names.
pub(crate) fn name_in(call: &Call, arn: &str) -> Result<StreamName, ApiError> {
    let arn: StreamArn = arn.parse().map_err(bad_arn)?;
    owned(call, &arn)
}

/// The error for a text that is not an ARN of the expected kind.
pub(crate) fn bad_arn(error: ArnError) -> ApiError {
    ApiError::new(ErrorKind::Validation, error.to_string())
}

/// The catalog's name for the stream of an ARN. Streams of other accounts are unknown here, and so are
/// those of other regions if regions are separate.
pub(crate) fn owned(call: &Call, arn: &StreamArn) -> Result<StreamName, ApiError> {
    let is_ours = arn.account == *call.account && (call.scope == RegionScope::All || arn.region == call.region);
    let name = is_ours.then(|| call.scope.name(arn.stream.local()).ok()).flatten();
    name.ok_or_else(|| texts::stream_not_found(&arn.stream, &arn.account))
}

/// A stream by name, whatever its status. It must have been authorized.
pub(crate) fn stream_named(gateway: &Gateway, call: &Call, name: &StreamName) -> Result<Arc<Stream>, ApiError> {
    check_granted(name)?;
    let found = gateway.catalog().stream(name).cloned();
    found.ok_or_else(|| texts::stream_not_found(name, &call.account))
}

/// A `StreamCreationTimestamp` next to the name selects one incarnation of the stream.
pub(crate) fn check_created(call: &Call, stream: &Stream, input: &Struct) -> Result<(), ApiError> {
    match input.time("StreamCreationTimestamp") {
        Some(created) if created.secs() != stream.created_at.secs() => {
            Err(texts::stream_not_found(&stream.name, &call.account))
        }
        _ => Ok(()),
    }
}

/// Tells whether the `StreamFilter` of a listing wants a stream. Without a filter, all are wanted.
pub(crate) fn stream_filter(call: &Call, input: &Struct) -> Result<impl Fn(&Stream) -> bool, ApiError> {
    let filter = |filter| Ok((stream_name(call, filter)?, filter));
    let filters = input.structures("StreamFilter").map(filter).collect::<Result<Vec<_>, ApiError>>()?;
    Ok(move |stream: &Stream| {
        let mut named = filters.iter().filter(|(name, _)| *name == stream.name);
        filters.is_empty() || named.any(|(_, filter)| check_created(call, stream, filter).is_ok())
    })
}

/// The stream that a request names, whatever its status.
pub(crate) fn stream(gateway: &Gateway, call: &Call, input: &Struct) -> Result<Arc<Stream>, ApiError> {
    stream_named(gateway, call, &stream_name(call, input)?)
}

/// As [`stream`], but only for a stream that can be written to and read from.
pub(crate) fn serving_stream(gateway: &Gateway, call: &Call, input: &Struct) -> Result<Arc<Stream>, ApiError> {
    let stream = stream(gateway, call, input)?;
    match stream.serves() {
        true => Ok(stream),
        false => Err(texts::stream_not_found(&stream.name, &call.account)),
    }
}

/// As [`serving_stream`], for a request that also names a shard: without the stream, the error is that
/// the shard does not exist, and an invalid shard id is reported first.
pub(crate) fn stream_of_shard(
    gateway: &Gateway,
    call: &Call,
    input: &Struct,
) -> Result<(Arc<Stream>, ShardId), ApiError> {
    let name = stream_name(call, input)?;
    let text = input.text("ShardId").unwrap_or("");
    let id = shard_id(text).ok_or_else(|| texts::shard_not_named(text, &name, &call.account))?;
    check_granted(&name)?;
    let found = gateway.catalog().stream(&name).filter(|stream| stream.serves()).cloned();
    Ok((found.ok_or_else(|| texts::shard_not_found(id, &name, &call.account))?, id))
}

/// A shard of a stream that is visible to clients.
pub(crate) fn shard<'s>(call: &Call, stream: &'s Stream, text: &str) -> Result<&'s Shard, ApiError> {
    let id = shard_id(text).ok_or_else(|| texts::shard_not_named(text, &stream.name, &call.account))?;
    shard_of(call, stream, id)
}

/// As [`shard`], by its id.
pub(crate) fn shard_of<'s>(call: &Call, stream: &'s Stream, id: ShardId) -> Result<&'s Shard, ApiError> {
    stream.visible_shard(id).ok_or_else(|| texts::shard_not_found(id, &stream.name, &call.account))
}

/// As [`shard`], with the error texts of splits and merges.
pub(crate) fn shard_to_change<'s>(call: &Call, stream: &'s Stream, text: &str) -> Result<&'s Shard, ApiError> {
    let found = shard_id(text).and_then(|id| stream.visible_shard(id));
    found.ok_or_else(|| texts::shard_not_named(text, &stream.name, &call.account))
}

/// The shard after which a listing begins. It need not exist, because it may have expired.
pub(crate) fn start_shard(text: &str) -> Result<ShardId, ApiError> {
    let wrong = || {
        ApiError::new(ErrorKind::InvalidArgument, format!("{text} is not a shard id: expected shardId-000000000000"))
    };
    shard_id(text).ok_or_else(wrong)
}

/// Parses a shard id: `shardId-000000000003`, or one of the short forms that the service accepts too.
pub(crate) fn shard_id(text: &str) -> Option<ShardId> {
    let number = text.rsplit_once('-').map_or(text, |(_, number)| number);
    let digits = !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit());
    digits.then(|| number.parse().ok().map(ShardId)).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shard_ids_have_short_forms() {
        for text in ["shardId-000000000003", "shardId-3", "3", "x-000003"] {
            assert_eq!(shard_id(text), Some(ShardId(3)), "{text}");
        }
        for text in ["", "shardId-", "shard", "shardId-99999999999", "shardId-+3"] {
            assert_eq!(shard_id(text), None, "{text}");
        }
    }
}
