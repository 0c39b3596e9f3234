//! Consumer groups: workers that share the shards of a stream. The cluster divides the shards among them, follows
//! splits and merges, and keeps their positions.
//!
//! ```text
//!   worker ══ Work ══► session ──┬─ advise: which shards? ──► adviser (one node a stream, in memory)
//!                     (any node) │                              └─ assign (pure)
//!                                └─ lease (one a shard) ──┬─ claim, advance ──► cursor, in the shard's log
//!                                                         └─ tail ◄── records
//! ```
//! The cursors decide, and the adviser only advises. If it is wrong, late or doubled, a shard may change its owner
//! without need, and records are delivered again, but none is lost.
//!
//! [`kcl`] finds and moves applications of the Kinesis Client Library, which operators see beside the groups. [`kafka`]
//! describes the groups of Kafka's clients, which have neither an adviser nor cursors.
//!
//! Holds: a lease begins only when all records of the shard's parents are done. Together with the order within a shard,
//! this keeps the first deliveries of each key in order.
//!
//! Read in this order: [`assign`], [`members`], [`work`], [`service`].

mod acknowledger;
mod adviser;
mod assign;
mod claim;
mod context;
mod counts;
mod describe;
mod kafka;
mod kcl;
mod lag_events;
mod members;
mod monitor;
mod node_member;
mod save;
mod service;
mod starts;
mod work;
mod worker_calls;

pub use adviser::AdviserApi;
pub use context::{CheckLeader, MeasureWaiting, Parts, ReadBarrier};
pub use counts::{ConsumerGroupCounts, LeaseCounts};
pub use kafka::KafkaCoordinator;
pub use kcl::{
    KclApi, KclCheckpoints, KclLeases, KclProgress, KclReader, KclReports, KclSubject, KclSurvey, MayRead, kcl_group,
    kcl_service,
};
pub use monitor::{ConsumerGroupMonitor, ConsumerGroupName, ConsumerLag, MemberSummary};
pub use node_member::{HeldShard, MemberError, NodeMember, Progress, WaitingRecords};
pub use service::{ConsumerGroupApi, group_service};
pub use worker_calls::WorkerCalls;
