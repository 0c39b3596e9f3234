//! The model of Amazon Data Firehose as data: its operations with the shapes of their requests and answers.
//!
//! Parts that Thalweg refuses by name are in [`refused`], without their members.

mod http_endpoint;
mod iceberg;
mod redshift;
mod refused;
mod s3;
mod scalar;
mod search;
mod streams;
mod transformation;

use super::operations;

operations! {
    /// An operation of Amazon Data Firehose: what follows `Firehose_20150804.` in `X-Amz-Target`.
    FirehoseOperation;
    CreateDeliveryStream: streams::CREATE_DELIVERY_STREAM_INPUT => streams::CREATE_DELIVERY_STREAM_OUTPUT;
    DeleteDeliveryStream: streams::DELETE_DELIVERY_STREAM_INPUT => streams::DELETE_DELIVERY_STREAM_OUTPUT;
    DescribeDeliveryStream: streams::DESCRIBE_DELIVERY_STREAM_INPUT => streams::DESCRIBE_DELIVERY_STREAM_OUTPUT;
    ListDeliveryStreams: streams::LIST_DELIVERY_STREAMS_INPUT => streams::LIST_DELIVERY_STREAMS_OUTPUT;
    ListTagsForDeliveryStream: streams::LIST_TAGS_FOR_DELIVERY_STREAM_INPUT => streams::LIST_TAGS_FOR_DELIVERY_STREAM_OUTPUT;
    PutRecord: streams::PUT_RECORD_INPUT => streams::PUT_RECORD_OUTPUT;
    PutRecordBatch: streams::PUT_RECORD_BATCH_INPUT => streams::PUT_RECORD_BATCH_OUTPUT;
    StartDeliveryStreamEncryption: streams::START_DELIVERY_STREAM_ENCRYPTION_INPUT => streams::START_DELIVERY_STREAM_ENCRYPTION_OUTPUT;
    StopDeliveryStreamEncryption: streams::STOP_DELIVERY_STREAM_ENCRYPTION_INPUT => streams::STOP_DELIVERY_STREAM_ENCRYPTION_OUTPUT;
    TagDeliveryStream: streams::TAG_DELIVERY_STREAM_INPUT => streams::TAG_DELIVERY_STREAM_OUTPUT;
    UntagDeliveryStream: streams::UNTAG_DELIVERY_STREAM_INPUT => streams::UNTAG_DELIVERY_STREAM_OUTPUT;
    UpdateDestination: streams::UPDATE_DESTINATION_INPUT => streams::UPDATE_DESTINATION_OUTPUT;
}
