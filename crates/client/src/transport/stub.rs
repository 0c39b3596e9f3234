//! The stub of each service, with the message limits of this client.

use thalweg_proto::v1::adviser_service_client::AdviserServiceClient;
use thalweg_proto::v1::agreement_service_client::AgreementServiceClient;
use thalweg_proto::v1::backup_service_client::BackupServiceClient;
use thalweg_proto::v1::cluster_service_client::ClusterServiceClient;
use thalweg_proto::v1::cursor_service_client::CursorServiceClient;
use thalweg_proto::v1::delivery_service_client::DeliveryServiceClient;
use thalweg_proto::v1::encryption_service_client::EncryptionServiceClient;
use thalweg_proto::v1::function_service_client::FunctionServiceClient;
use thalweg_proto::v1::group_service_client::GroupServiceClient;
use thalweg_proto::v1::history_service_client::HistoryServiceClient;
use thalweg_proto::v1::load_service_client::LoadServiceClient;
use thalweg_proto::v1::ownership_service_client::OwnershipServiceClient;
use thalweg_proto::v1::partition_service_client::PartitionServiceClient;
use thalweg_proto::v1::plain_record_service_client::PlainRecordServiceClient;
use thalweg_proto::v1::queue_service_client::QueueServiceClient;
use thalweg_proto::v1::queue_shard_service_client::QueueShardServiceClient;
use thalweg_proto::v1::quota_service_client::QuotaServiceClient;
use thalweg_proto::v1::reader_service_client::ReaderServiceClient;
use thalweg_proto::v1::record_service_client::RecordServiceClient;
use thalweg_proto::v1::size_service_client::SizeServiceClient;
use thalweg_proto::v1::standby_service_client::StandbyServiceClient;
use thalweg_proto::v1::stream_service_client::StreamServiceClient;
use thalweg_proto::v1::table_service_client::TableServiceClient;
use thalweg_proto::v1::tiering_service_client::TieringServiceClient;
use thalweg_proto::v1::traffic_service_client::TrafficServiceClient;
use thalweg_proto::v1::trigger_service_client::TriggerServiceClient;
use thalweg_proto::v1::video_service_client::VideoServiceClient;

use crate::transport::connect::MESSAGE_BYTES_MAX;
use crate::transport::retry::CallChannel;

pub(crate) fn streams(channel: CallChannel) -> StreamServiceClient<CallChannel> {
    StreamServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn cluster(channel: CallChannel) -> ClusterServiceClient<CallChannel> {
    ClusterServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

/// Definitions of streams may be as large as a catalog.
const DEFINITION_BYTES_MAX: usize = 2 * MESSAGE_BYTES_MAX;

pub(crate) fn backups(channel: CallChannel) -> BackupServiceClient<CallChannel> {
    BackupServiceClient::new(channel)
        .max_decoding_message_size(DEFINITION_BYTES_MAX)
        .max_encoding_message_size(DEFINITION_BYTES_MAX)
}

pub(crate) fn ownership(channel: CallChannel) -> OwnershipServiceClient<CallChannel> {
    OwnershipServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn standby(channel: CallChannel) -> StandbyServiceClient<CallChannel> {
    StandbyServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn video(channel: CallChannel) -> VideoServiceClient<CallChannel> {
    VideoServiceClient::new(channel)
}

pub(crate) fn loads(channel: CallChannel) -> LoadServiceClient<CallChannel> {
    LoadServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn plain(channel: CallChannel) -> PlainRecordServiceClient<CallChannel> {
    PlainRecordServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn cursors(channel: CallChannel) -> CursorServiceClient<CallChannel> {
    CursorServiceClient::new(channel)
}

pub(crate) fn partitions(channel: CallChannel) -> PartitionServiceClient<CallChannel> {
    // A read may end with the largest batch.
    PartitionServiceClient::new(channel).max_decoding_message_size(2 * MESSAGE_BYTES_MAX)
}

pub(crate) fn tables(channel: CallChannel) -> TableServiceClient<CallChannel> {
    TableServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn advisers(channel: CallChannel) -> AdviserServiceClient<CallChannel> {
    AdviserServiceClient::new(channel)
}

pub(crate) fn groups(channel: CallChannel) -> GroupServiceClient<CallChannel> {
    GroupServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn queues(channel: CallChannel) -> QueueServiceClient<CallChannel> {
    QueueServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn queue_shards(channel: CallChannel) -> QueueShardServiceClient<CallChannel> {
    QueueShardServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn deliveries(channel: CallChannel) -> DeliveryServiceClient<CallChannel> {
    DeliveryServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn triggers(channel: CallChannel) -> TriggerServiceClient<CallChannel> {
    TriggerServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn functions(channel: CallChannel) -> FunctionServiceClient<CallChannel> {
    FunctionServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn readers(channel: CallChannel) -> ReaderServiceClient<CallChannel> {
    ReaderServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn history(channel: CallChannel) -> HistoryServiceClient<CallChannel> {
    HistoryServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn sizes(channel: CallChannel) -> SizeServiceClient<CallChannel> {
    SizeServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn agreement(channel: CallChannel) -> AgreementServiceClient<CallChannel> {
    AgreementServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn tiering(channel: CallChannel) -> TieringServiceClient<CallChannel> {
    TieringServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn traffic(channel: CallChannel) -> TrafficServiceClient<CallChannel> {
    TrafficServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn records(channel: CallChannel) -> RecordServiceClient<CallChannel> {
    RecordServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn quotas(channel: CallChannel) -> QuotaServiceClient<CallChannel> {
    QuotaServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn encryption(channel: CallChannel) -> EncryptionServiceClient<CallChannel> {
    EncryptionServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}
