//! The Rust client of Thalweg: for applications, the command line, the gateway and benchmarks.
//!
//! ```text
//!   Client ──┬─ streams()   create, describe, split, merge, set, consumers …   any node answers
//!            ├─ cluster()   nodes, draining, leaders, access keys, events      any node answers
//!            ├─ traffic()   what is written to each shard, and its heaviest keys
//!            ├─ routing()   image of one stream, kept fresh by a watch
//!            ├─ Producer    records → batches → the leader of each shard
//!            ├─ append()    the simple form of it
//!            ├─ raw_appender() packed batches to chosen shards
//!            ├─ Consumer    all shards of a stream, parents before children
//!            ├─ Worker      some of them: a member of a consumer group
//!            ├─ dead_letters() records that workers have given up
//!            ├─ groups()    consumer groups                            any node answers
//!            ├─ deliveries() to storage outside the cluster            any node answers
//!            ├─ triggers()  calls of webhooks and functions            any node answers
//!            ├─ functions() Lambda functions and their runtimes        any node answers
//!            ├─ backups()   batches as they are stored, and restoring streams
//!            ├─ follow()    a node reads and filters
//!            ├─ tail()      one shard, followed page by page
//!            └─ read_page() one page of one shard
//! ```
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use thalweg_client::{Client, Options, Record, StartPosition, StreamName};
//!
//! let client = Client::connect(Options::new(["localhost:4567"]))?;
//! let orders: StreamName = "orders".parse()?;
//! client.streams().create(&orders, Default::default()).await?;
//!
//! let producer = client.producer(&orders).build();
//! let delivery = producer.send(Record::new("customer-7", "{}")).await?; // waits for room
//! println!("{}", delivery.await?.sequence_number); // waits until it is durable
//!
//! let mut consumer = client.consumer(&orders).from(StartPosition::TrimHorizon).start().await?;
//! while let Some(batch) = consumer.next().await {
//!     println!("{:?}", batch?.records);
//! }
//! # Ok(())
//! # }
//! ```
//! Holds: an error says whether its write is not applied or perhaps applied. Pure code decides what is retried,
//! and where: [`producer`] for records, `transport/retry.rs` for all other calls.
//!
//! | folder | contains |
//! |---|---|
//! | [`producer`], [`consumer`], [`worker`] | writing and reading whole streams |
//! | [`queue`] | receiving and acknowledging the records of a queue |
//! | [`dead_letters`] | the format of dead letters; writing, reading and putting them back |
//! | [`shard`] | writing and reading single shards |
//! | [`admin`] | creating, describing and changing streams, consumer groups and the cluster |
//! | [`fronts`] | what nodes need to call the cluster for other clients |
//! | `internal` | the shard reader, and other code that is not part of the released API |
//! | [`routing`] | where the records of a stream go |
//! | [`transport`] | connections, and how a call is made and repeated |

mod admin;
pub mod client;
pub mod consumer;
pub mod dead_letters;
pub mod environment;
mod fronts;
#[doc(hidden)]
pub mod internal;
pub mod options;
pub mod plain;
pub mod producer;
pub mod queue;
mod random;
pub mod routing;
mod shard;
mod stats;
pub mod tables;
#[cfg(test)]
mod testing;
mod time_slice;
mod transport;
pub mod user_record;
pub mod worker;

// Applications name these modules without their folders.
pub use admin::{
    access_keys, backup, cluster, deliveries, describe, events, fan_out, functions, groups, history, ownership, queues,
    quotas, readers, sizes, standby, streams, tiering, traffic, triggers,
};
#[doc(hidden)]
pub use fronts::{cursors, numbered, partitions, producers};
pub use shard::{raw, read, tail};
pub use transport::{call, connect, credentials};

pub use admin::access_keys::{AccessKeyDescription, CallerDescription, KeyOptions, NewAccessKey};
pub use admin::backup::Backups;
pub use admin::cluster::{
    ArnScope, Cluster, DiskContents, DrainProgress, Recovery, RecoveryDisk, RollbackProgress, SetAsideReplica,
};
pub use admin::describe::{ClusterDescription, NodeDescription, ReplicaCounts, ShardDescription, StreamDescription};
pub use admin::events::{ClusterEvent, EventPage, ListEvents};
pub use admin::groups::{
    GroupDescription, GroupMember, GroupPartition, GroupShard, Groups, KafkaClient, KafkaGroup, Lag, MoveEffect,
    ShardStart,
};
pub use admin::streams::{CreateStream, ListShards, ScaleProgress, Streams};
pub use client::{Client, ConnectError};
pub use consumer::{
    BatchStart, Checkpoint, ConsumeError, ConsumedBatch, ConsumedRecord, Consumer, ConsumerBuilder, EndPosition,
    ShardProgress, StartPosition, UserRecordBatch, UserRecordConsumer,
};
pub use dead_letters::{DeadLetter, DeadLetters};
pub use environment::EnvironmentError;
#[doc(hidden)]
pub use fronts::charge::{Charge, Charged};
#[doc(hidden)]
pub use fronts::cursors::Cursors;
#[doc(hidden)]
pub use fronts::numbered::NumberedAppendError;
#[doc(hidden)]
pub use fronts::producers::Producers;
#[doc(hidden)]
pub use fronts::queue_shards::QueueShards;
#[doc(hidden)]
pub use fronts::unopened::UnopenedBatch;
pub use options::Options;
pub use producer::append::AppendError;
pub use producer::{CloseReport, Deliveries, Delivery, ProduceError, Producer, ProducerBuilder, RecordPosition};
pub use queue::{Queue, QueueRecord, Rejection};
pub use routing::{Image, Routing, RoutingError, ShardRoute};
pub use shard::raw::{Appended, RawAppender};
pub use shard::read::{Position, ReadError, ReadOptions, ReadPage};
pub use shard::tail::{Subscriber, Tail, TailError, TailOptions};
pub use stats::Stats;
pub use transport::call::CallError;
pub use transport::connect::{Connector, TcpConnector};
pub use transport::credentials::Credentials;
pub use transport::inner_domain::in_domain;
pub use transport::liveness::Liveness;
pub use user_record::{PartitionOffset, UserRecord, UserRecords};
pub use worker::{
    Control, GroupBatch, GroupRecord, LeaseId, RecordPlace, Retries, RunError, ShardChange, ShardEvent, Unhandled,
    WorkError, WorkItem, Worker, WorkerBuilder,
};

pub use thalweg_catalog::{
    AccessKey, AccountPatch, AccountSettings, Commitment, CommitmentStatus, ConsumerGroup, ConsumerPatch, ConsumerRef,
    Distribution, Edit, EncryptionMode, EncryptionState, EncryptionStatus, EncryptionSummary, FanOutConsumer,
    GroupStart, KafkaPatch, KafkaSettings, KeyPatch, KeyStatus, KmsKey, LimitsProfile, OFFSET_GAP_MAX, Refusal,
    RetentionChange, Secret, ShardLimits, ShardMetric, StreamDefinition, StreamMode, StreamPatch, StreamSettings,
    TrustRule, VideoPatch, VideoSettings,
};
pub use thalweg_proto::errors::{Reason, WireError};
pub use thalweg_proto::v1::{
    Durability, GroupShardState, KclApplication, MemberState, NodeState, ShardFilter, StreamStatus,
};
pub use thalweg_proto::wire;
pub use thalweg_tls::TlsFiles;
pub use thalweg_types::{
    AttributeError, AttributeView, Attributes, BatchFormat, HashKey, HashRange, Header, KeyFingerprint, KeyName,
    KeyVersion, Marks, NodeId, OMITTED_HEADERS, OriginalKey, Partitions, Record, SequenceNumber, ShardId, StreamId,
    StreamName, TRACEPARENT, UnixMillis,
};
