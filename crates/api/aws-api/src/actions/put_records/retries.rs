//! Avoids reporting a stored record as a failed entry. The application would send it again in a new call, which the
//! cluster cannot recognize.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_aws_protocol::{ApiError, ErrorKind};
use thalweg_catalog::Stream;
use thalweg_client::internal::calls::{CallShard, DELIVERY_DEADLINE};
use thalweg_client::{ProduceError, RecordPosition};
use thalweg_types::calls::{BatchCallsBuilder, CallAttempt};
use thalweg_types::{HashKey, Record, ShardId};

use crate::Gateway;
use crate::call::Call;
use crate::invocation::Invocation;

/// After this time, a throttled record is reported as throttled.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// A node that overruns its own deadline by this much has been stalled.
const STALL_MIN: Duration = Duration::from_millis(500);

/// An attempt that may not be the first.
pub(super) struct Retry {
    attempt: CallAttempt,
    hash_keys: Vec<HashKey>,
}

impl Retry {
    pub(super) fn of(call: &Call, records: &[Record]) -> Option<Retry> {
        let attempt = call.invocation?.attempt;
        attempt.may_be_retry().then(|| Retry { attempt, hash_keys: records.iter().map(Record::hash_key).collect() })
    }

    /// Gives their positions to the throttled records that an earlier attempt has stored. Returns how many of them are
    /// encrypted.
    pub(super) async fn find_throttled(
        &self,
        gateway: &Gateway,
        stream: &Stream,
        outcomes: &mut [Result<RecordPosition, ApiError>],
    ) -> usize {
        let mut by_shard: BTreeMap<ShardId, Vec<usize>> = BTreeMap::new();
        for (place, outcome) in outcomes.iter().enumerate() {
            if outcome.as_ref().is_err_and(|error| error.kind == ErrorKind::ProvisionedThroughputExceeded)
                && let Some(shard) = stream.shard_for(self.hash_keys[place])
            {
                by_shard.entry(shard.id).or_default().push(place);
            }
        }
        let lookups = by_shard.into_iter().map(|(shard, places)| async move {
            let mut calls = BatchCallsBuilder::default();
            places.iter().enumerate().for_each(|(record, place)| calls.push(record, self.attempt, *place as u16));
            let shard = CallShard {
                client: gateway.client(),
                stream: &stream.name,
                stream_id: stream.id,
                shard,
                timeout: LOOKUP_TIMEOUT,
            };
            let found = shard.find(&calls.finish()).await.unwrap_or_default();
            Vec::from_iter(found.into_iter().filter_map(|repeated| Some((*places.get(repeated.record)?, repeated))))
        });
        let mut encrypted_records = 0;
        for (place, repeated) in futures::future::join_all(lookups).await.into_iter().flatten() {
            outcomes[place] = Ok(repeated.position);
            encrypted_records += usize::from(repeated.is_encrypted);
        }
        encrypted_records
    }
}

/// An unknown outcome that a stall of this node has caused. It fails the whole request, so that the SDK's retry settles
/// it. If a shard is down instead, the retries would fail too, and the application would send all records again.
pub(super) fn left_to_sdk(
    invocation: Option<Invocation>,
    delivered: &[Result<RecordPosition, ProduceError>],
    waited: Duration,
) -> Option<&ProduceError> {
    invocation.filter(|invocation| !invocation.is_last)?;
    let unknown =
        delivered.iter().filter_map(|outcome| outcome.as_ref().err()).find(|error| error.perhaps_applied())?;
    (waited > DELIVERY_DEADLINE + STALL_MIN).then_some(unknown)
}

#[cfg(test)]
mod tests {
    use thalweg_types::{SequenceNumber, UnixMillis};

    use super::*;

    #[test]
    fn the_sdk_retries_an_unknown_outcome_only_after_a_stall() {
        let attempt = CallAttempt { call_id: 1, number: 1, nonce: 1 };
        let [first, last] = [false, true].map(|is_last| Some(Invocation { attempt, is_last }));
        let sequence_number = SequenceNumber::shard_start(UnixMillis(0), ShardId(0));
        let mixed = [
            Err(ProduceError::OutcomeUnknown { last: String::new() }),
            Ok(RecordPosition { shard: ShardId(0), sequence_number }),
        ];
        let frozen = Duration::from_secs(75);
        assert!(left_to_sdk(first, &mixed, frozen).is_some());
        assert!(left_to_sdk(first, &mixed, DELIVERY_DEADLINE).is_none());
        assert!(left_to_sdk(first, &[Err(ProduceError::Closed)], frozen).is_none());
        assert!(left_to_sdk(last, &mixed, frozen).or(left_to_sdk(None, &mixed, frozen)).is_none());
    }
}
