//! The methods of the gRPC API: what each does, and which permission a call needs: the Kinesis operations that it equals,
//! or the right to administer the cluster.
//!
//! Holds: a method that is not in the table is refused. A test compares the table with the descriptors of the services.

mod by_message;

use std::collections::HashMap;
use std::sync::LazyLock;

use thalweg_access::{ADMINISTER, INVOKE_FUNCTION, LIST_FUNCTIONS, OneOf, READ_RECORDS, RUN_FUNCTION};
use thalweg_proto::decode;
use thalweg_proto::errors::WireError;
use thalweg_proto::v1::*;

use self::by_message::{
    account_change, consumer_change, creation, findings, history, key_change, loss_preview, or_describe, place_change,
    refused_records, retention_change, settings_change, sizes, tag_change,
};
use super::required::RequiredPermission;
use crate::ports::grpc_requests::Content;

/// What a method does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Changes nothing.
    Question,
    /// Writes or reads records, or notes up to where they are handled.
    Records,
    /// Changes the cluster. Such calls are in the audit log, and their credentials are valid once.
    Change,
}

/// Which callers may call a method.
enum Rule {
    /// Any access key.
    AnyKey,
    /// The service asks the permit of the call for each message, because each names a shard or a stream of its own.
    Permit,
    /// Keys that may administer the cluster. The messages may be as large as those with records.
    Administrators,
    /// Keys with this action for the cluster. The messages may be as large as those with records.
    Action(OneOf),
    /// Decided by the message.
    Message(fn(&[u8]) -> Result<RequiredPermission, WireError>),
}

struct Method {
    name: &'static str,
    kind: Kind,
    rule: Rule,
}

const fn question(name: &'static str, rule: Rule) -> Method {
    Method { name, kind: Kind::Question, rule }
}

const fn records(name: &'static str, rule: Rule) -> Method {
    Method { name, kind: Kind::Records, rule }
}

const fn change(name: &'static str, rule: Rule) -> Method {
    Method { name, kind: Kind::Change, rule }
}

/// A rule for requests that name their stream in this field.
macro_rules! of_stream {
    ($request:ty, $name:ident, $actions:expr) => {
        Rule::Message(|message| {
            Ok(RequiredPermission::of_stream(vec![$actions as OneOf], decode::<$request>(message)?.$name))
        })
    };
}

/// A rule for requests that name a stream, and a consumer group or a new queue in this field.
macro_rules! of_group {
    ($request:ty, $name:ident, $action:expr) => {
        Rule::Message(|message| {
            let request = decode::<$request>(message)?;
            Ok(RequiredPermission::of_group(&[$action], request.stream_name, request.$name))
        })
    };
}

/// A rule for requests that name a delivery.
macro_rules! of_delivery {
    ($request:ty, $action:expr) => {
        Rule::Message(|message| {
            Ok(RequiredPermission::of_delivery(vec![&[$action] as OneOf], decode::<$request>(message)?.name))
        })
    };
}

/// A rule for requests that name a trigger.
macro_rules! of_trigger {
    ($request:ty, $action:expr) => {
        Rule::Message(|message| Ok(RequiredPermission::of_trigger(&[$action], decode::<$request>(message)?.name)))
    };
}

/// A rule for requests that name a queue. Some need another action if they are about dead letters.
macro_rules! of_queue {
    ($request:ty, $action:expr) => {
        Rule::Message(|message| Ok(RequiredPermission::of_queue(&[$action], decode::<$request>(message)?.queue)))
    };
    ($request:ty, $action:expr, $for_dead_letters:expr) => {
        Rule::Message(|message| {
            let request = decode::<$request>(message)?;
            let action: OneOf = if request.dead_letters { &[$for_dead_letters] } else { &[$action] };
            Ok(RequiredPermission::of_queue(action, request.queue))
        })
    };
}

/// A rule for requests that list the jobs of a stream, or those of all streams.
macro_rules! of_list {
    ($request:ty, $action:expr) => {
        Rule::Message(|message| {
            let stream = Some(decode::<$request>(message)?.stream_name).filter(|name| !name.is_empty());
            Ok(RequiredPermission { stream, ..RequiredPermission::of_cluster(&[$action]) })
        })
    };
}

/// A rule for requests that name a function or a place.
macro_rules! of_named {
    ($request:ty, $action:expr) => {
        Rule::Message(|message| Ok(RequiredPermission::of_named(&[$action], &decode::<$request>(message)?.name)))
    };
}

const ADMINISTRATION: OneOf = &[ADMINISTER];
/// Administration whose messages are small.
const ADMINISTERS: Rule = Rule::Message(|_| Ok(RequiredPermission::of_cluster(ADMINISTRATION)));
const LISTS_STREAMS: Rule = Rule::Message(|_| Ok(RequiredPermission::of_cluster(&["ListStreams"])));
/// A client needs the routing of a stream for whatever it may do with its records.
pub(super) const ROUTING: OneOf = &[
    "GetRecords",
    "PutRecord",
    "PutRecords",
    "GetShardIterator",
    "SubscribeToShard",
    "ListShards",
    "DescribeStream",
    "DescribeStreamSummary",
];
const DESCRIBE: OneOf = &["DescribeStreamSummary", "DescribeStream"];
/// To let the nodes write somewhere with the credentials of the cluster. It needs the right to read too.
const USE_PLACE: OneOf = &[thalweg_access::USE_PLACE];
const PUT_POLICY: OneOf = &["PutResourcePolicy"];
const DELETE_POLICY: OneOf = &["DeleteResourcePolicy"];

/// All methods of the public port.
const METHODS: &[Method] = &[
    change("thalweg.v1.StreamService/CreateStream", Rule::Message(creation)),
    change("thalweg.v1.StreamService/DeleteStream", of_stream!(DeleteStreamRequest, name, &["DeleteStream"])),
    question("thalweg.v1.StreamService/DescribeStream", of_stream!(DescribeStreamRequest, name, DESCRIBE)),
    question("thalweg.v1.StreamService/ListStreams", LISTS_STREAMS),
    question("thalweg.v1.StreamService/ListShards", of_stream!(ListShardsRequest, name, &["ListShards"])),
    change("thalweg.v1.StreamService/SplitShard", of_stream!(SplitShardRequest, name, &["SplitShard"])),
    change("thalweg.v1.StreamService/MergeShards", of_stream!(MergeShardsRequest, name, &["MergeShards"])),
    change("thalweg.v1.StreamService/SetPartitions", of_stream!(SetPartitionsRequest, name, &["UpdateShardCount"])),
    change(
        "thalweg.v1.StreamService/UpdateShardCount",
        of_stream!(UpdateShardCountRequest, name, &["UpdateShardCount"]),
    ),
    change(
        "thalweg.v1.StreamService/UpdateRetention",
        Rule::Message(|message| {
            let request: UpdateRetentionRequest = decode(message)?;
            Ok(RequiredPermission::of_stream(retention_change(request.change()), request.name))
        }),
    ),
    change(
        "thalweg.v1.StreamService/UpdateStream",
        Rule::Message(|message| {
            let request: UpdateStreamRequest = decode(message)?;
            Ok(RequiredPermission::of_stream(settings_change(&request.patch.unwrap_or_default()), request.name))
        }),
    ),
    change(
        "thalweg.v1.StreamService/TagStream",
        Rule::Message(|message| {
            let request: TagStreamRequest = decode(message)?;
            let actions = tag_change(!request.set.is_empty(), !request.remove.is_empty());
            Ok(RequiredPermission::of_stream(or_describe(actions, DESCRIBE), request.name))
        }),
    ),
    change(
        "thalweg.v1.StreamService/RegisterConsumer",
        of_stream!(RegisterConsumerRequest, stream_name, &["RegisterStreamConsumer"]),
    ),
    change(
        "thalweg.v1.StreamService/DeregisterConsumer",
        Rule::Message(|message| {
            let DeregisterConsumerRequest { stream_name, consumer_name, .. } = decode(message)?;
            Ok(RequiredPermission::of_consumer(vec![&["DeregisterStreamConsumer"]], stream_name, consumer_name))
        }),
    ),
    question(
        "thalweg.v1.StreamService/ListConsumers",
        of_stream!(ListConsumersRequest, stream_name, &["ListStreamConsumers"]),
    ),
    change("thalweg.v1.StreamService/UpdateConsumer", Rule::Message(consumer_change)),
    question(
        "thalweg.v1.TrafficService/GetShardTraffic",
        Rule::Message(|message| {
            let GetShardTrafficRequest { stream_name, shards_with_keys, shard_with_keys } = decode(message)?;
            let for_keys = if shards_with_keys > 0 || shard_with_keys.is_some() { READ_RECORDS } else { &[] };
            Ok(RequiredPermission::of_stream([&[&["ListShards"] as OneOf], for_keys].concat(), stream_name))
        }),
    ),
    question("thalweg.v1.TrafficService/ListStreamTraffic", LISTS_STREAMS),
    question("thalweg.v1.SizeService/DescribeSizes", Rule::Message(sizes)),
    change("thalweg.v1.SizeService/TrimStream", of_stream!(TrimStreamRequest, stream_name, &["TrimStream"])),
    question("thalweg.v1.SizeService/PreviewLoss", Rule::Message(loss_preview)),
    question("thalweg.v1.SizeService/MeasureShards", Rule::Administrators),
    question("thalweg.v1.AgreementService/ListFindings", Rule::Message(findings)),
    question("thalweg.v1.AgreementService/CompareReplicas", LISTS_STREAMS),
    change("thalweg.v1.AgreementService/ReconcileReplicas", ADMINISTERS),
    change("thalweg.v1.AgreementService/AcknowledgeGap", ADMINISTERS),
    change("thalweg.v1.EncryptionService/SetEncryptionMode", ADMINISTERS),
    change("thalweg.v1.EncryptionService/AddKmsKey", ADMINISTERS),
    change("thalweg.v1.EncryptionService/UseEncryptionKey", ADMINISTERS),
    change("thalweg.v1.EncryptionService/RemoveEncryptionKey", ADMINISTERS),
    question("thalweg.v1.EncryptionService/DescribeEncryption", Rule::Permit),
    change("thalweg.v1.QuotaService/PutQuota", ADMINISTERS),
    change("thalweg.v1.QuotaService/DeleteQuota", ADMINISTERS),
    question("thalweg.v1.QuotaService/ListQuotas", Rule::Permit),
    records("thalweg.v1.QuotaService/ReportQuotas", Rule::Administrators),
    change("thalweg.v1.TieringService/SetTiering", ADMINISTERS),
    question("thalweg.v1.TieringService/DescribeTiering", ADMINISTERS),
    change("thalweg.v1.TieringService/RemoveTiering", ADMINISTERS),
    change("thalweg.v1.TieringService/ClaimTiering", ADMINISTERS),
    change("thalweg.v1.TieringService/AbandonTieredObject", ADMINISTERS),
    question("thalweg.v1.TieringService/InspectTieredObject", ADMINISTERS),
    question("thalweg.v1.TieringService/ProbeTiering", ADMINISTERS),
    question("thalweg.v1.TieringService/ListTieredShards", ADMINISTERS),
    // Every client asks for the nodes and the account.
    question("thalweg.v1.ClusterService/DescribeCluster", Rule::Message(|_| Ok(RequiredPermission::default()))),
    question("thalweg.v1.ClusterService/WatchRouting", of_stream!(WatchRoutingRequest, stream_name, ROUTING)),
    change("thalweg.v1.ClusterService/DrainNode", ADMINISTERS),
    question("thalweg.v1.ClusterService/DescribeBalancing", ADMINISTERS),
    change("thalweg.v1.ClusterService/UpdateBalancing", ADMINISTERS),
    change("thalweg.v1.ClusterService/RemoveNode", ADMINISTERS),
    change("thalweg.v1.ClusterService/RecoverCluster", ADMINISTERS),
    change("thalweg.v1.ClusterService/TransferLeader", ADMINISTERS),
    change("thalweg.v1.ClusterService/CreateAccessKey", ADMINISTERS),
    question("thalweg.v1.ClusterService/ListAccessKeys", ADMINISTERS),
    change("thalweg.v1.ClusterService/UpdateAccessKey", Rule::Message(key_change)),
    question("thalweg.v1.ClusterService/DescribeCaller", Rule::Message(|_| Ok(RequiredPermission::default()))),
    change("thalweg.v1.ClusterService/DeleteAccessKey", ADMINISTERS),
    change("thalweg.v1.ClusterService/ConfirmMove", ADMINISTERS),
    change("thalweg.v1.ClusterService/ConfirmRollback", ADMINISTERS),
    change("thalweg.v1.ClusterService/DiscardSetAside", ADMINISTERS),
    question("thalweg.v1.ClusterService/DescribeRollback", ADMINISTERS),
    change("thalweg.v1.ClusterService/ReplaceSecret", ADMINISTERS),
    change("thalweg.v1.ClusterService/UpdateAccount", Rule::Message(account_change)),
    question("thalweg.v1.ClusterService/ListEvents", ADMINISTERS),
    question("thalweg.v1.BackupService/GetStreamDefinition", Rule::Administrators),
    change("thalweg.v1.BackupService/BeginRestore", Rule::Administrators),
    change("thalweg.v1.BackupService/EndRestore", Rule::Administrators),
    question("thalweg.v1.BackupService/GetJobDefinitions", Rule::Administrators),
    change("thalweg.v1.BackupService/RestoreJobResources", Rule::Administrators),
    question("thalweg.v1.OwnershipService/DescribeOwnership", ADMINISTERS),
    change("thalweg.v1.OwnershipService/TakeOver", ADMINISTERS),
    change("thalweg.v1.StandbyService/SetBackupSchedule", ADMINISTERS),
    change("thalweg.v1.StandbyService/DeleteBackupSchedule", ADMINISTERS),
    question("thalweg.v1.StandbyService/DescribeBackupSchedule", ADMINISTERS),
    change("thalweg.v1.StandbyService/FollowBackups", ADMINISTERS),
    change("thalweg.v1.StandbyService/StopStandby", ADMINISTERS),
    change("thalweg.v1.StandbyService/OpenStandby", ADMINISTERS),
    question("thalweg.v1.StandbyService/DescribeStandby", ADMINISTERS),
    records("thalweg.v1.StandbyService/NoteRemainder", ADMINISTERS),
    question("thalweg.v1.LoadService/GetJobPositions", Rule::Administrators),
    records("thalweg.v1.LoadService/LoadBatches", Rule::Administrators),
    question("thalweg.v1.LoadService/ListPositions", Rule::Administrators),
    records("thalweg.v1.LoadService/ReadUnconfirmed", Rule::Administrators),
    question("thalweg.v1.TableService/ReadTables", Rule::Administrators),
    records("thalweg.v1.TableService/WriteTables", Rule::Administrators),
    change("thalweg.v1.TableService/ChangeTables", Rule::Administrators),
    records("thalweg.v1.CursorService/ClaimCursor", Rule::Administrators),
    records("thalweg.v1.CursorService/AdvanceCursor", Rule::Administrators),
    records("thalweg.v1.CursorService/AdvanceCursors", Rule::Administrators),
    question("thalweg.v1.CursorService/DescribeCursor", Rule::Administrators),
    records("thalweg.v1.CursorService/AddCounts", Rule::Administrators),
    records("thalweg.v1.PartitionService/ReadPartitions", Rule::Permit),
    records("thalweg.v1.PartitionService/FindOffsets", Rule::Administrators),
    records("thalweg.v1.PartitionService/FindTime", Rule::Administrators),
    records("thalweg.v1.PartitionService/FindHighestTime", Rule::Administrators),
    change("thalweg.v1.PartitionService/DeleteRecords", Rule::Administrators),
    records("thalweg.v1.PartitionService/ListStartOffsets", Rule::Administrators),
    records("thalweg.v1.PartitionService/CommitOffsets", Rule::Administrators),
    records("thalweg.v1.PartitionService/ListCommits", Rule::Administrators),
    records("thalweg.v1.PartitionService/DescribeProducer", Rule::Administrators),
    records("thalweg.v1.PartitionService/AppendMerged", Rule::Administrators),
    records("thalweg.v1.PartitionService/ListCalls", Rule::Administrators),
    question("thalweg.v1.ReaderService/ListReaders", Rule::Permit),
    question("thalweg.v1.ReaderService/ListEncryptionNotices", Rule::Permit),
    question("thalweg.v1.ReaderService/MeasureReaders", Rule::Administrators),
    question("thalweg.v1.HistoryService/GetHistory", Rule::Message(history)),
    question("thalweg.v1.HistoryService/SampleNode", ADMINISTERS),
    records("thalweg.v1.AdviserService/Advise", Rule::Administrators),
    question("thalweg.v1.AdviserService/ListMembers", Rule::Administrators),
    question("thalweg.v1.AdviserService/ListKafkaMembers", Rule::Administrators),
    question("thalweg.v1.AdviserService/ListRefusedCommits", Rule::Administrators),
    records("thalweg.v1.RecordService/Append", Rule::Permit),
    records("thalweg.v1.RecordService/AppendStream", Rule::Permit),
    records("thalweg.v1.RecordService/Read", Rule::Permit),
    records("thalweg.v1.RecordService/Tail", Rule::Permit),
    records("thalweg.v1.RecordService/Charge", Rule::Permit),
    records("thalweg.v1.PlainRecordService/Put", Rule::Permit),
    records("thalweg.v1.PlainRecordService/PutStream", Rule::Permit),
    records("thalweg.v1.PlainRecordService/Follow", Rule::Permit),
    question("thalweg.v1.PlainRecordService/SeekPartition", Rule::Permit),
    records(
        "thalweg.v1.VideoService/IndexVideo",
        of_stream!(IndexVideoRequest, stream_name, &["PutRecords", "PutRecord"]),
    ),
    // Kinesis has no operations for consumer groups.
    change("thalweg.v1.GroupService/CreateGroup", of_group!(CreateGroupRequest, group, "CreateGroup")),
    question(
        "thalweg.v1.GroupService/DescribeGroup",
        of_stream!(DescribeGroupRequest, stream_name, &["DescribeGroup"]),
    ),
    question("thalweg.v1.GroupService/ListGroups", of_stream!(ListGroupsRequest, stream_name, &["ListGroups"])),
    question(
        "thalweg.v1.KclService/ListKclApplications",
        of_stream!(ListKclApplicationsRequest, stream_name, &["ListGroups"]),
    ),
    change("thalweg.v1.KclService/SeekKclApplication", of_group!(SeekKclApplicationRequest, application, "SeekGroup")),
    records("thalweg.v1.KclService/ShareKclReports", Rule::Administrators),
    change("thalweg.v1.GroupService/SeekGroup", of_group!(SeekGroupRequest, group, "SeekGroup")),
    change("thalweg.v1.GroupService/DeleteGroup", of_group!(DeleteGroupRequest, group, "DeleteGroup")),
    change(
        "thalweg.v1.DeliveryService/CreateDelivery",
        Rule::Message(|message| {
            let actions: Vec<OneOf> = vec![&["CreateDelivery"], USE_PLACE];
            let CreateDeliveryRequest { stream_name, settings, .. } = decode(message)?;
            Ok(RequiredPermission::of_stream(actions, stream_name).delivering(settings))
        }),
    ),
    change(
        "thalweg.v1.DeliveryService/UpdateDelivery",
        Rule::Message(|message| {
            let request: UpdateDeliveryRequest = decode(message)?;
            let update: OneOf = &["UpdateDelivery"];
            let actions = [update].into_iter().chain(request.settings.is_some().then_some(USE_PLACE)).collect();
            Ok(RequiredPermission::of_delivery(actions, request.name).delivering(request.settings))
        }),
    ),
    question("thalweg.v1.DeliveryService/DescribeDelivery", of_delivery!(DescribeDeliveryRequest, "DescribeDelivery")),
    question("thalweg.v1.DeliveryService/ListDeliveries", of_list!(ListDeliveriesRequest, "ListDeliveries")),
    change("thalweg.v1.DeliveryService/FlushDelivery", of_delivery!(FlushDeliveryRequest, "UpdateDelivery")),
    change("thalweg.v1.DeliveryService/SeekDelivery", of_delivery!(SeekDeliveryRequest, "UpdateDelivery")),
    change("thalweg.v1.DeliveryService/RetryDelivery", of_delivery!(RetryDeliveryRequest, "UpdateDelivery")),
    question(
        "thalweg.v1.DeliveryService/PreviewDelivery",
        Rule::Message(|message| {
            let PreviewDeliveryRequest { stream_name, settings, .. } = decode(message)?;
            // A table is checked, and schemas are fetched, with the credentials of their connections.
            let connecting = settings.filter(|settings| {
                thalweg_catalog::DestinationKind::of(&settings.to).is_table()
                    || settings.mapping.as_ref().is_some_and(|mapping| !mapping.registry.is_empty())
            });
            // The names of objects and the problems show values from the records.
            let actions = [&["CreateDelivery"] as OneOf]
                .iter()
                .chain(READ_RECORDS)
                .copied()
                .chain(connecting.as_ref().map(|_| USE_PLACE))
                .collect();
            Ok(RequiredPermission::of_stream(actions, stream_name).delivering(connecting))
        }),
    ),
    question("thalweg.v1.DeliveryService/ListRefusedRecords", Rule::Message(refused_records)),
    change("thalweg.v1.DeliveryService/DeleteDelivery", of_delivery!(DeleteDeliveryRequest, "DeleteDelivery")),
    change("thalweg.v1.DeliveryService/PutPlace", Rule::Message(place_change)),
    question("thalweg.v1.DeliveryService/ListPlaces", ADMINISTERS),
    change("thalweg.v1.DeliveryService/DeletePlace", of_named!(DeletePlaceRequest, ADMINISTER)),
    change("thalweg.v1.DeliveryService/PutSchema", ADMINISTERS),
    question("thalweg.v1.DeliveryService/ListSchemas", ADMINISTERS),
    change("thalweg.v1.DeliveryService/DeleteSchema", ADMINISTERS),
    // For settings, the service asks the permit whether the caller may read the stream and write the dead letters.
    change(
        "thalweg.v1.TriggerService/CreateTrigger",
        Rule::Message(|message| {
            let CreateTriggerRequest { stream_name, settings, .. } = decode(message)?;
            let function = settings.unwrap_or_default().function;
            Ok(RequiredPermission::of_stream(vec![&["CreateTrigger"]], stream_name).calling(&function))
        }),
    ),
    change(
        "thalweg.v1.TriggerService/UpdateTrigger",
        Rule::Message(|message| {
            let UpdateTriggerRequest { name, settings, .. } = decode(message)?;
            Ok(RequiredPermission::of_trigger(&["UpdateTrigger"], name).calling(&settings.unwrap_or_default().function))
        }),
    ),
    question("thalweg.v1.TriggerService/DescribeTrigger", of_trigger!(DescribeTriggerRequest, "DescribeTrigger")),
    question("thalweg.v1.TriggerService/ListTriggers", of_list!(ListTriggersRequest, "ListTriggers")),
    change("thalweg.v1.TriggerService/SeekTrigger", of_trigger!(SeekTriggerRequest, "UpdateTrigger")),
    // The service asks the permit whether the caller may write the stream.
    change("thalweg.v1.TriggerService/CallTrigger", of_trigger!(CallTriggerRequest, "UpdateTrigger")),
    change("thalweg.v1.TriggerService/DeleteTrigger", of_trigger!(DeleteTriggerRequest, "DeleteTrigger")),
    // The service asks the permit whether the caller may read the stream.
    change("thalweg.v1.QueueService/CreateQueue", of_group!(CreateQueueRequest, queue, "CreateQueue")),
    change("thalweg.v1.QueueService/UpdateQueue", of_queue!(UpdateQueueRequest, "UpdateQueue")),
    question("thalweg.v1.QueueService/DescribeQueue", of_queue!(DescribeQueueRequest, "DescribeQueue")),
    question("thalweg.v1.QueueService/ListQueues", of_list!(ListQueuesRequest, "ListQueues")),
    change("thalweg.v1.QueueService/PauseQueue", of_queue!(PauseQueueRequest, "UpdateQueue")),
    change("thalweg.v1.QueueService/SeekQueue", of_queue!(SeekQueueRequest, "UpdateQueue")),
    change("thalweg.v1.QueueService/DeleteQueue", of_queue!(DeleteQueueRequest, "DeleteQueue")),
    records(
        "thalweg.v1.QueueService/Receive",
        of_queue!(ReceiveRequest, "ReceiveQueueRecords", "ReceiveDeadLetterQueueRecords"),
    ),
    records(
        "thalweg.v1.QueueService/Ack",
        of_queue!(AckRequest, "AcknowledgeQueueRecords", "AcknowledgeDeadLetterQueueRecords"),
    ),
    records(
        "thalweg.v1.QueueService/Extend",
        of_queue!(ExtendRequest, "UpdateQueueRecordsVisibility", "UpdateDeadLetterQueueRecordsVisibility"),
    ),
    records("thalweg.v1.QueueService/Reject", of_queue!(RejectRequest, "UpdateQueueRecordsVisibility")),
    records("thalweg.v1.QueueService/Restore", of_queue!(RestoreRequest, "RestoreDeadLetterQueueRecords")),
    question(
        "thalweg.v1.QueueService/PeekDeadLetters",
        of_queue!(PeekDeadLettersRequest, "ReceiveDeadLetterQueueRecords"),
    ),
    question("thalweg.v1.QueueShardService/Peek", Rule::Administrators),
    records("thalweg.v1.QueueShardService/Take", Rule::Administrators),
    records("thalweg.v1.QueueShardService/Settle", Rule::Administrators),
    records("thalweg.v1.QueueShardService/Count", Rule::Administrators),
    records("thalweg.v1.QueueShardService/Forget", Rule::Administrators),
    question("thalweg.v1.QueueShardService/Watch", Rule::Administrators),
    change("thalweg.v1.FunctionService/PutFunction", ADMINISTERS),
    change("thalweg.v1.FunctionService/DeleteFunction", ADMINISTERS),
    question("thalweg.v1.FunctionService/ListFunctions", Rule::Action(&[LIST_FUNCTIONS])),
    question("thalweg.v1.FunctionService/DescribeFunction", of_named!(DescribeFunctionRequest, LIST_FUNCTIONS)),
    records("thalweg.v1.FunctionService/TakeInvocation", of_named!(TakeInvocationRequest, RUN_FUNCTION)),
    // The service asks the permit about the function.
    records("thalweg.v1.FunctionService/InvokeFunction", Rule::Action(&[INVOKE_FUNCTION])),
    records("thalweg.v1.FunctionService/FinishInvocation", Rule::Action(&[RUN_FUNCTION])),
    // A worker of a consumer group names its stream in its first message.
    records("thalweg.v1.GroupService/Work", Rule::Permit),
    question("thalweg.v1.SessionService/AssumeRole", Rule::AnyKey),
    // These describe the services and not the cluster.
    question("grpc.reflection.v1.ServerReflection/ServerReflectionInfo", Rule::AnyKey),
    question("grpc.health.v1.Health/Check", Rule::AnyKey),
    question("grpc.health.v1.Health/Watch", Rule::AnyKey),
    question("grpc.health.v1.Health/List", Rule::AnyKey),
];

/// The method of this path; `None` for an unknown one.
fn find(path: &str) -> Option<&'static Method> {
    static BY_NAME: LazyLock<HashMap<&'static str, &'static Method>> =
        LazyLock::new(|| METHODS.iter().map(|method| (method.name, method)).collect());
    BY_NAME.get(path.strip_prefix('/')?).copied()
}

/// What the method of this path does. An unknown one does nothing.
pub(super) fn kind(path: &str) -> Kind {
    find(path).map_or(Kind::Question, |method| method.kind)
}

/// Whether the service asks the permit of a call of this method itself.
pub(super) fn is_about_records(path: &str) -> bool {
    find(path).is_some_and(|method| matches!(method.rule, Rule::Permit))
}

/// Whether any access key may call the method, whatever its message.
pub(super) fn needs_no_action(path: &str) -> bool {
    find(path).is_some_and(|method| matches!(method.rule, Rule::AnyKey))
}

/// Whether a node that has not joined its cluster refuses the call itself, and with the reason. Other services would
/// wait, and then serve a caller that has shown no access key.
pub(super) fn is_refused_by_outsiders(path: &str) -> bool {
    let services = ["/thalweg.v1.ClusterService/", "/thalweg.v1.StreamService/"];
    needs_no_action(path) || services.iter().any(|service| path.starts_with(service))
}

/// Whether only keys that may administer the cluster can call the method.
pub(super) fn administers(path: &str) -> bool {
    matches!(required_permission(path, &[]), Ok(Some(required)) if required.actions.contains(&ADMINISTRATION))
}

/// A message by which a call is judged has only names and settings.
pub(super) fn content(path: &str) -> Content {
    match find(path).map(|method| &method.rule) {
        Some(Rule::Message(_)) => Content::Settings,
        _ => Content::Data,
    }
}

/// Whether all calls of this method need the same permission, whatever their messages.
pub(super) fn has_fixed_permission(path: &str) -> bool {
    find(path).is_some_and(|method| matches!(method.rule, Rule::Administrators | Rule::Action(_)))
}

/// The permission that a call with this message needs; `None` for an unknown method, and for one whose service asks the
/// permit of the call.
pub(super) fn required_permission(path: &str, message: &[u8]) -> Result<Option<RequiredPermission>, WireError> {
    match find(path).map(|method| &method.rule) {
        None | Some(Rule::Permit) => Ok(None),
        Some(Rule::AnyKey) => Ok(Some(RequiredPermission::default())),
        Some(Rule::Administrators) => Ok(Some(RequiredPermission::of_cluster(ADMINISTRATION))),
        Some(Rule::Action(action)) => Ok(Some(RequiredPermission::of_cluster(action))),
        Some(Rule::Message(decide)) => decide(message).map(Some),
    }
}

#[cfg(test)]
#[path = "methods_test.rs"]
mod methods_test;
