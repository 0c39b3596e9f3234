//! PutRecord.

use thalweg_aws_protocol::{ApiError, ErrorKind, Struct, texts};
use thalweg_catalog::{Distribution, Shard, Stream};
use thalweg_types::SequenceNumber;

use crate::Gateway;
use crate::actions::{put, put_records};
use crate::call::Call;
use crate::output::HandlerOutput;
use crate::resources::{shard_ends, target};

pub(crate) async fn handle(gateway: &Gateway, call: &Call, mut input: Struct) -> Result<HandlerOutput, ApiError> {
    let stream = target::serving_stream(gateway, call, &input)?;
    if let Some(number) = input.text("SequenceNumberForOrdering") {
        check_ordering(gateway, call, &stream, number).await?;
    }
    let record = put::record(gateway, call, &stream, &mut input, put::RecordPlace::Only)?;
    call.end_dry_run(input.flag("DryRun"))?;
    let mut written = put_records::written(gateway, call, &stream, vec![record]).await?;
    let position = written.outcomes.pop().expect("each record has an outcome")?;
    if input.get("SequenceNumberForOrdering").is_some() {
        // This caller's next request will name this number.
        gateway.ends().note(stream.id, position.shard, position.sequence_number.raft_index() + 1);
    }
    Ok(put::written(position).with_some("EncryptionType", written.encryption_type()).into())
}

/// How far the clock of a shard's leader, which sets arrival times, may be ahead of this node's clock.
const CLOCK_SKEW_SECS: u64 = 300;

/// Sequence numbers of a shard increase in any case, so the number is only validated: it must have been
/// assigned already, or be `0`, which is before all others.
async fn check_ordering(gateway: &Gateway, call: &Call, stream: &Stream, text: &str) -> Result<(), ApiError> {
    if stream.settings.distribution == Distribution::Auto {
        let text = "SequenceNumberForOrdering cannot be used with the record distribution strategy AUTO.";
        return Err(ApiError::new(ErrorKind::InvalidArgument, text));
    }
    if text == "0" {
        return Ok(());
    }
    let is_given = match text.parse().map_or(Origin::Nowhere, |number| origin(call, stream, number)) {
        Origin::Nowhere => false,
        Origin::Past => true,
        Origin::Shard(shard, number) => shard_ends::has_given(gateway, stream, shard, number).await,
    };
    if is_given { Ok(()) } else { Err(texts::ordering_invalid(text, &stream.name, &call.account)) }
}

/// The possible origin of a sequence number.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Origin<'s> {
    /// No shard of the stream can have assigned it yet.
    Nowhere,
    /// A shard that has expired, or an earlier stream of this name.
    Past,
    /// This shard, if the number is before its end.
    Shard(&'s Shard, SequenceNumber),
}

fn origin<'s>(call: &Call, stream: &'s Stream, number: SequenceNumber) -> Origin<'s> {
    let created = number.created_secs();
    let of_shard = stream.visible_shard(number.shard()).filter(|shard| shard.created_at.secs() == created);
    let newest = stream.shards.iter().map(|shard| shard.created_at.secs()).max().unwrap_or(0);
    match of_shard {
        _ if number.record_secs() > call.now.secs() + CLOCK_SKEW_SECS => Origin::Nowhere,
        Some(shard) => Origin::Shard(shard, number),
        None if created > newest => Origin::Nowhere,
        None => Origin::Past,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use thalweg_aws_protocol::Operation;
    use thalweg_types::{ShardId, UnixMillis};

    use super::*;
    use crate::testing;

    #[test]
    fn a_number_comes_from_a_shard_of_its_time_and_never_from_the_future() {
        let catalog = testing::catalog(None, None, json!("unlimited"));
        let stream = catalog.streams().next().expect("one stream");
        let call = testing::call(Operation::PutRecord, "us-east-1");
        let number = |created: u64, ahead_ms: u64| {
            SequenceNumber::new(UnixMillis(created), ShardId(0), 9, 0, UnixMillis(call.now.0 + ahead_ms))
        };
        assert_eq!(origin(&call, stream, number(0, 2_000)), Origin::Past, "a leader's clock may be ahead");
        assert_eq!(origin(&call, stream, number(0, 3_600_000)), Origin::Nowhere);
        assert_eq!(origin(&call, stream, number(900_000, 0)), Origin::Nowhere, "no shard is so new");
    }

    #[tokio::test]
    async fn zero_is_a_number_before_any_other() {
        let catalog = testing::catalog(None, None, json!("unlimited"));
        let gateway = testing::gateway(catalog, thalweg_access::Auth::Off);
        let catalog = gateway.catalog();
        let stream = catalog.streams().next().expect("one stream");
        let call = testing::call(Operation::PutRecord, "us-east-1");
        assert_eq!(check_ordering(&gateway, &call, stream, "0").await, Ok(()));
        assert!(check_ordering(&gateway, &call, stream, "1").await.is_err());
    }
}
