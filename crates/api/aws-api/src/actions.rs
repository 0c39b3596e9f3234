//! The operations. Each has a file with its handler; opposite operations, such as start and stop, share one.

mod account_settings;
mod change_retention;
pub(crate) mod channels;
mod consumers;
pub(crate) mod create_stream;
pub(crate) mod delete_stream;
mod describe_limits;
mod describe_stream;
pub(crate) mod encryption;
mod enhanced_monitoring;
pub(crate) mod get_records;
mod get_shard_iterator;
mod list_shards;
mod list_streams;
mod merge_shards;
pub(crate) mod put;
mod put_record;
pub(crate) mod put_records;
pub(crate) mod queues;
mod resource_policy;
mod split_shard;
pub(crate) mod started;
mod subscribe_to_shard;
mod tags;
mod update_shard_count;
mod update_stream;

use thalweg_aws_protocol::{ApiError, Format, Operation, Struct};
use thalweg_client::RetentionChange;

use crate::Gateway;
use crate::call::Call;
use crate::output::HandlerOutput;

/// Performs a request whose form has been checked.
pub(crate) async fn perform(
    gateway: &Gateway,
    call: &Call,
    format: Format,
    operation: Operation,
    input: Struct,
) -> Result<HandlerOutput, ApiError> {
    gateway.limits().admit_call(call, &input)?;
    // The match names every operation, so that the compiler reports one that has no handler yet.
    match operation {
        Operation::PutRecord => put_record::handle(gateway, call, input).await,
        Operation::PutRecords => put_records::handle(gateway, call, input).await,
        Operation::GetShardIterator => get_shard_iterator::handle(gateway, call, input).await,
        Operation::GetRecords => get_records::handle(gateway, call, format, input).await,
        Operation::SubscribeToShard => subscribe_to_shard::handle(gateway, call, input).await,

        Operation::CreateStream => create_stream::handle(gateway, call, &input).await,
        Operation::DeleteStream => delete_stream::handle(gateway, call, &input).await,
        Operation::DescribeStream => describe_stream::handle(gateway, call, &input),
        Operation::DescribeStreamSummary => describe_stream::summary(gateway, call, &input),
        Operation::ListStreams => list_streams::handle(gateway, call, &input),
        Operation::ListShards => list_shards::handle(gateway, call, &input),
        Operation::UpdateShardCount => update_shard_count::handle(gateway, call, &input).await,
        Operation::SplitShard => split_shard::handle(gateway, call, &input).await,
        Operation::MergeShards => merge_shards::handle(gateway, call, &input).await,

        Operation::IncreaseStreamRetentionPeriod => {
            change_retention::handle(gateway, call, &input, RetentionChange::Increase).await
        }
        Operation::DecreaseStreamRetentionPeriod => {
            change_retention::handle(gateway, call, &input, RetentionChange::Decrease).await
        }
        Operation::UpdateStreamMode => update_stream::mode(gateway, call, &input).await,
        Operation::UpdateMaxRecordSize => update_stream::max_record_size(gateway, call, &input).await,
        Operation::UpdateStreamWarmThroughput => update_stream::warm_throughput(gateway, call, &input).await,
        Operation::UpdateStreamRecordDistributionStrategy => update_stream::distribution(gateway, call, &input).await,
        Operation::StartStreamEncryption => encryption::start(gateway, call, &input).await,
        Operation::StopStreamEncryption => encryption::stop(gateway, call, &input).await,
        Operation::EnableEnhancedMonitoring => enhanced_monitoring::enable(gateway, call, &input).await,
        Operation::DisableEnhancedMonitoring => enhanced_monitoring::disable(gateway, call, &input).await,

        Operation::DescribeLimits => describe_limits::handle(gateway, call),
        Operation::DescribeAccountSettings => account_settings::describe(gateway, call),
        Operation::UpdateAccountSettings => account_settings::update(gateway, call, &input).await,

        Operation::AddTagsToStream | Operation::TagResource => tags::add(gateway, call, &input).await,
        Operation::RemoveTagsFromStream | Operation::UntagResource => tags::remove(gateway, call, &input).await,
        Operation::ListTagsForStream => tags::of_stream(gateway, call, &input),
        Operation::ListTagsForResource => tags::of_resource(gateway, call, &input),
        Operation::GetResourcePolicy => resource_policy::get(gateway, call, &input),
        Operation::PutResourcePolicy => resource_policy::put(gateway, call, &input).await,
        Operation::DeleteResourcePolicy => resource_policy::delete(gateway, call, &input).await,
        Operation::RegisterStreamConsumer => consumers::register(gateway, call, &input).await,
        Operation::DeregisterStreamConsumer => consumers::deregister(gateway, call, &input).await,
        Operation::DescribeStreamConsumer => consumers::describe(gateway, call, &input),
        Operation::ListStreamConsumers => consumers::list(gateway, call, &input),

        Operation::CreateChannel => channels::create(gateway, call, input).await,
        Operation::DescribeChannel => channels::describe(gateway, call, &input),
        Operation::ListChannels => channels::list(gateway, call, &input),
        Operation::UpdateChannel => channels::update(gateway, call, &input).await,
        Operation::DeleteChannel => channels::delete(gateway, call, &input).await,

        Operation::CreateQueue => queues::create(gateway, call, &input).await,
        Operation::DescribeQueue => queues::describe(gateway, call, &input),
        Operation::ListQueues => queues::list(gateway, call, &input),
        Operation::UpdateQueue => queues::update(gateway, call, &input).await,
        Operation::DeleteQueue => queues::delete(gateway, call, &input).await,
        Operation::ReceiveQueueRecords | Operation::ReceiveDeadLetterQueueRecords => {
            queues::receive::handle(gateway, call, &input).await
        }
        Operation::AcknowledgeQueueRecords | Operation::AcknowledgeDeadLetterQueueRecords => {
            queues::receipts::acknowledge(gateway, call, &input).await
        }
        Operation::UpdateQueueRecordsVisibility | Operation::UpdateDeadLetterQueueRecordsVisibility => {
            queues::receipts::hide(gateway, call, &input).await
        }
        Operation::RestoreDeadLetterQueueRecords => queues::receipts::restore(gateway, call, &input).await,
    }
}
