//! The service's own rate limits of control operations, for an account that has them enabled.
//!
//! Each node counts the requests that it answers. Holds: the number of remembered rates is bounded.

use std::collections::HashMap;

use parking_lot::Mutex;
use thalweg_aws_protocol::{ApiError, ErrorKind, Operation, Struct};
use thalweg_types::Bucket;
use tokio::time::Instant;

use crate::call::Call;

/// Maximum number of remembered rates. Beyond it idle ones are dropped, or all if none is idle, because
/// a caller can name any number of streams, whether they exist or not.
const REMEMBERED_MAX: usize = 10_000;

/// The key by which a rate is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CountedBy {
    Account,
    Stream,
    Shard,
}

/// The calls a second that the service's quotas allow for an operation, and what they are counted by.
/// `None` if the service has no rate of its own for the operation.
fn rate(operation: Operation) -> Option<(f64, CountedBy)> {
    use Operation::*;
    Some(match operation {
        DescribeLimits => (1.0, CountedBy::Account),
        DescribeStream | UpdateShardCount => (10.0, CountedBy::Account),
        DescribeStreamSummary | DescribeStreamConsumer => (20.0, CountedBy::Account),
        CreateStream | DeleteStream | SplitShard | MergeShards | ListStreams => (5.0, CountedBy::Account),
        IncreaseStreamRetentionPeriod | DecreaseStreamRetentionPeriod => (5.0, CountedBy::Account),
        AddTagsToStream | RemoveTagsFromStream | ListTagsForStream => (5.0, CountedBy::Account),
        EnableEnhancedMonitoring | DisableEnhancedMonitoring | UpdateStreamWarmThroughput => (5.0, CountedBy::Account),
        DescribeAccountSettings | UpdateAccountSettings => (5.0, CountedBy::Account),
        RegisterStreamConsumer | DeregisterStreamConsumer | ListStreamConsumers => (5.0, CountedBy::Stream),
        ListShards => (1_000.0, CountedBy::Stream),
        GetShardIterator => (5.0, CountedBy::Shard),
        // Limited by the shard's throughput.
        PutRecord | PutRecords | GetRecords | SubscribeToShard => return None,
        UpdateStreamMode | UpdateMaxRecordSize | UpdateStreamRecordDistributionStrategy => return None,
        StartStreamEncryption | StopStreamEncryption => return None,
        TagResource | UntagResource | ListTagsForResource => return None,
        GetResourcePolicy | PutResourcePolicy | DeleteResourcePolicy => return None,
        CreateChannel | DeleteChannel | DescribeChannel | ListChannels | UpdateChannel => return None,
        CreateQueue | DeleteQueue | ListQueues | UpdateQueue => (5.0, CountedBy::Account),
        DescribeQueue => (20.0, CountedBy::Account),
        ReceiveQueueRecords | AcknowledgeQueueRecords | UpdateQueueRecordsVisibility => return None,
        ReceiveDeadLetterQueueRecords | AcknowledgeDeadLetterQueueRecords => return None,
        UpdateDeadLetterQueueRecordsVisibility | RestoreDeadLetterQueueRecords => return None,
    })
}

/// The recent calls of all operations.
#[derive(Default)]
pub(super) struct ControlRates {
    recent: Mutex<HashMap<(Operation, String), Bucket>>,
}

impl ControlRates {
    /// Refuses the call if it exceeds the rate.
    pub(super) fn check_rate(&self, call: &Call, input: &Struct, now: Instant) -> Result<(), ApiError> {
        let Some(operation) = Operation::by_name(&call.operation) else { return Ok(()) };
        let Some((rate, by)) = rate(operation) else { return Ok(()) };
        let counted = scope(by, input);
        let mut recent = self.recent.lock();
        if recent.len() >= REMEMBERED_MAX {
            super::make_room(&mut recent, |bucket| bucket.is_rested(now.into_std()));
        }
        let bucket = recent.entry((operation, counted)).or_insert_with(|| Bucket::full(rate, now.into_std()));
        if bucket.has(1.0, rate, now.into_std()) {
            bucket.take(1.0);
            return Ok(());
        }
        Err(exceeded(call, by, input))
    }
}

fn scope(by: CountedBy, input: &Struct) -> String {
    let stream = || {
        let arn = input.text("StreamARN").or(input.text("ConsumerARN"));
        let of_arn = arn.and_then(|arn| arn.split_once(":stream/")).map(|(_, name)| name);
        of_arn.or(input.text("StreamName")).unwrap_or("").to_owned()
    };
    match by {
        CountedBy::Account => String::new(),
        CountedBy::Stream => stream(),
        CountedBy::Shard => format!("{}/{}", stream(), input.text("ShardId").unwrap_or("")),
    }
}

fn exceeded(call: &Call, by: CountedBy, input: &Struct) -> ApiError {
    match by {
        CountedBy::Shard => {
            let text = format!("Rate exceeded for Shard - {}/{}", call.account, scope(by, input));
            ApiError::new(ErrorKind::ProvisionedThroughputExceeded, text)
        }
        _ => {
            let text = format!("Rate exceeded for {} under account {}.", call.operation, call.account);
            ApiError::new(ErrorKind::LimitExceeded, text)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use thalweg_types::UnixMillis;

    use super::*;

    fn call(operation: Operation) -> Call {
        let (account, region) = ("000000000000".into(), "us-east-1".to_owned());
        Call {
            operation: operation.name().into(),
            subject: Default::default(),
            invocation: None,
            about: Default::default(),
            account,
            region,
            scope: crate::call::RegionScope::All,
            principal: None,
            peer: None,
            now: UnixMillis(0),
        }
    }

    #[test]
    fn calls_beyond_the_rate_are_refused_until_time_has_passed() {
        let (rates, start) = (ControlRates::default(), Instant::now());
        let check = |after_ms| {
            rates.check_rate(&call(Operation::CreateStream), &Struct::new(), start + Duration::from_millis(after_ms))
        };
        assert!((0..5).all(|_| check(0).is_ok()));
        assert_eq!(check(0).unwrap_err().kind, ErrorKind::LimitExceeded);
        assert!(check(250).is_ok());
    }

    #[test]
    fn iterators_are_counted_by_shard_whichever_way_the_stream_is_named() {
        let (rates, now) = (ControlRates::default(), Instant::now());
        let by_name = Struct::new().with("StreamName", "orders").with("ShardId", "shardId-000000000000");
        let arn = "arn:aws:kinesis:us-east-1:000000000000:stream/orders";
        let by_arn = Struct::new().with("StreamARN", arn).with("ShardId", "shardId-000000000000");
        assert!((0..5).all(|_| rates.check_rate(&call(Operation::GetShardIterator), &by_name, now).is_ok()));
        let refused = rates.check_rate(&call(Operation::GetShardIterator), &by_arn, now).unwrap_err();
        assert_eq!(refused.kind, ErrorKind::ProvisionedThroughputExceeded);
        let other = by_name.clone().with("Timestamp", UnixMillis(1));
        assert!(rates.check_rate(&call(Operation::PutRecord), &other, now).is_ok());
    }
}
