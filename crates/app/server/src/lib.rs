//! One node: reads its configuration, builds and connects its parts, serves its ports, and shuts down in order.
//!
//! ```text
//!             public port              peer port                 admin port
//! Kinesis  record stream cluster   raft shard-peer controller   livez readyz metrics
//!    │        │       │               │        │                    │
//!  Gateway    │       │               │        │                    │
//!          ShardHost ◄── wiring ──► Controller │                 (reads all)
//!             │                       │        │
//!             └────► RaftGroups ◄─────┘◄───────┘
//!                        │
//!                     NodeLog ──► wal + RocksDB
//! ```
//! Most rules are in the crates below; this crate connects them. Read in this order: [`Config`],
//! [`core`] (building and ending a node), [`Node`] (running it on sockets), [`wiring`] (images down, observations up),
//! [`dev`] (a whole cluster in one process). The folders:
//!
//! | folder | contains |
//! |---|---|
//! | [`fronts`] | the ways in and out: each API and each kind of job |
//! | [`ports`] | the ports for clients, other nodes and monitoring |
//! | [`access`] | what clients have to show, the first keys, and what each gRPC method needs |
//! | [`tls`] | TLS on the ports and on connections to other nodes |
//! | [`data`] | the data directory: identity, log, and how its secrets are kept |
//! | [`encryption`] | the keys that encrypt records, and the problems when one is missing |
//! | [`kms`] | the data keys from AWS KMS: their cache, and when KMS is called |
//! | [`health`] | when the node can serve clients, and what it warns about |
//! | [`agreement`] | what operators see of the comparisons of replicas, and the comparison of the catalog |
//! | [`sizes`] | the sizes of streams, their limits, and what readers lose by a deletion |
//! | [`metrics`] | metrics for Prometheus |
//! | [`config`] | the settings, and where they come from |

mod access;
mod agreement;
mod config;
pub mod core;
mod data;
mod descriptors;
pub mod dev;
mod encryption;
mod fronts;
mod health;
mod kms;
mod machine_clock;
mod memory;
mod metrics;
mod node;
mod node_calls;
mod ports;
mod quotas;
mod reread;
mod sizes;
mod stores;
mod tls;
mod wiring;

pub use agreement::{describe_disagreement, describe_readers};
pub use config::{Config, ConfigError, Setting};
pub use data::Data;
pub use data::catalog_file::CatalogFile;
pub use data::node_id::{NodeIdError, NodeIdSetting};
pub use data::private_files::create_files_privately;
pub use data::sealing::{Sealed, SealingError, check_sealing};
pub use data::stopped::{StoppedNode, StoredReplica, StoredShard};
pub use fronts::{Calling, PublicServices};
pub use machine_clock::MachineClock;
pub use memory::available_memory_bytes;
pub use metrics::ShardMetrics;
pub use node::{Listeners, Node, StartError, start_again};
pub use ports::grpc::{serve, without_access_control};
pub use ports::in_process::InProcessPort;
pub use thalweg_access::{Auth, is_key_in_use};
pub use thalweg_aws_api::{AccountLimits, Regions};
pub use thalweg_compaction::Options as CompactionOptions;
pub use thalweg_console::ConsoleMode;
pub use thalweg_encryption::read_key_file;
pub use thalweg_memory::{Budget, MEMORY_BYTES_MIN};
pub use thalweg_raft::StoredLog;
pub use thalweg_sealing::OPERATOR_FILE;
pub use thalweg_shard::{WithdrawnError, WithdrawnReader, extract_records};
pub use tls::{ClientTls, NodeTls, TlsSettings};
