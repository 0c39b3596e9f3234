//! GetShardIterator: returns a position in a shard as a token that every node can read.
//!
//! LATEST is resolved in this call, so that records written between it and the first GetRecords are read.

use thalweg_aws_protocol::token::{ShardIteratorToken, TokenPosition};
use thalweg_aws_protocol::{ApiError, Struct, texts};
use thalweg_catalog::{Shard, Stream};
use thalweg_types::{SequenceNumber, UnixMillis};

use crate::call::Call;
use crate::output::HandlerOutput;
use crate::resources::{shard_ends, target};
use crate::{Gateway, failure};

/// How far the clock of a shard's leader, which sets arrival times, may be ahead of this node's clock. A
/// time that the cluster has returned must not be refused as a time in the future.
const CLOCK_SKEW_MS: u64 = 10_000;

pub(crate) async fn handle(gateway: &Gateway, call: &Call, input: Struct) -> Result<HandlerOutput, ApiError> {
    let (stream, shard) = target::stream_of_shard(gateway, call, &input)?;
    let shard = target::shard_of(call, &stream, shard)?;
    let start = RequestedStart {
        kind: input.text("ShardIteratorType").unwrap_or(""),
        number: input.text("StartingSequenceNumber"),
        time: input.time("Timestamp"),
    };
    let position = start.position(gateway, call, &stream, shard).await?;
    call.end_dry_run(input.flag("DryRun"))?;
    let position = match position {
        Some(position) => position,
        None => latest(gateway, &stream, shard).await?,
    };
    let token = ShardIteratorToken { stream: stream.id, shard: shard.id, position, issued: call.now };
    Ok(Struct::new().with("ShardIterator", token.seal(&gateway.token_key()?)).into())
}

/// The position after the newest record.
async fn latest(gateway: &Gateway, stream: &Stream, shard: &Shard) -> Result<TokenPosition, ApiError> {
    let index = shard_ends::next_index(gateway, stream, shard.id).await.map_err(|error| failure::of_read(&error))?;
    Ok(TokenPosition::AtCounter { index, record: 0 })
}

/// A starting position as a request gives it.
pub(crate) struct RequestedStart<'i> {
    /// One of the five types.
    pub(crate) kind: &'i str,
    /// The sequence number, for the two types that need one.
    pub(crate) number: Option<&'i str>,
    /// The time, for AT_TIMESTAMP.
    pub(crate) time: Option<UnixMillis>,
}

impl RequestedStart<'_> {
    /// The position in the shard; `None` for LATEST, which only the shard's leader knows.
    pub(crate) async fn position(
        &self,
        gateway: &Gateway,
        call: &Call,
        stream: &Stream,
        shard: &Shard,
    ) -> Result<Option<TokenPosition>, ApiError> {
        match (self.kind, self.number) {
            ("TRIM_HORIZON", None) => Ok(Some(TokenPosition::TrimHorizon)),
            ("LATEST", None) => Ok(None),
            ("AT_TIMESTAMP", _) => self.at_time(call, stream).map(Some),
            ("AT_SEQUENCE_NUMBER", Some(number)) => at(gateway, call, (stream, shard), number, 0).await.map(Some),
            ("AFTER_SEQUENCE_NUMBER", Some(number)) => at(gateway, call, (stream, shard), number, 1).await.map(Some),
            (kind, Some(_)) => Err(texts::starting_number_unwanted(kind)),
            (kind, None) => Err(texts::starting_number_missing(kind)),
        }
    }

    fn at_time(&self, call: &Call, stream: &Stream) -> Result<TokenPosition, ApiError> {
        let time = self.time.ok_or_else(texts::timestamp_missing)?;
        if time.0 > call.now.0 + CLOCK_SKEW_MS {
            return Err(texts::timestamp_in_future(time, call.now));
        }
        let beyond_horizon = time <= stream.trim_horizon(call.now);
        Ok(if beyond_horizon { TokenPosition::TrimHorizon } else { TokenPosition::AtTime(time) })
    }
}

/// The position of a sequence number of this shard, plus `past` records.
async fn at(
    gateway: &Gateway,
    call: &Call,
    (stream, shard): (&Stream, &Shard),
    text: &str,
    past: u32,
) -> Result<TokenPosition, ApiError> {
    if text == "0" {
        return Ok(TokenPosition::TrimHorizon);
    }
    let invalid = || texts::starting_number_invalid(text, shard.id, &stream.name, &call.account);
    let number: SequenceNumber = text.parse().map_err(|_| invalid())?;
    if number.shard() != shard.id {
        return Err(texts::starting_number_of_other_shard(number.shard(), shard.id));
    }
    if number.created_secs() != shard.created_at.secs() {
        return Err(texts::starting_number_foreign(text, shard.id, &stream.name, &call.account));
    }
    if !shard_ends::has_given(gateway, stream, shard, number).await {
        return Err(invalid());
    }
    Ok(TokenPosition::AtCounter { index: number.raft_index(), record: number.record().saturating_add(past) })
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use thalweg_aws_protocol::Operation;

    use super::*;
    use crate::testing;

    #[test]
    fn a_time_of_a_leader_whose_clock_is_ahead_is_not_from_the_future() {
        let catalog = testing::catalog(None, None, json!("unlimited"));
        let stream = catalog.streams().next().expect("one stream");
        let call = testing::call(Operation::GetShardIterator, "us-east-1");
        let ahead = |ms| {
            let time = Some(UnixMillis(call.now.0 + ms));
            RequestedStart { kind: "AT_TIMESTAMP", number: None, time }.at_time(&call, stream)
        };
        assert!(matches!(ahead(200), Ok(TokenPosition::AtTime(_))));
        assert!(ahead(60_000).is_err());
    }
}
