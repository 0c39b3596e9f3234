//! Code that the crates of this workspace share, and that is not part of the client's released API.
//!
//! [`ShardReader`] pages through one shard, from a [`PageSource`] such as [`ClusterSource`]. A [`HomePort`] takes the calls
//! of a node to itself. New calls that only nodes need, such as [`append_merged`], belong here too.
//! [`PartitionReader`] reads a partition of a topic by offset, through the shards of its [`PartitionChain`].
//!
//! Holds: any release may change this module. No signature outside it mentions its types, which `tests/released` checks.

pub mod agreement;
mod at_rest;
pub mod balancing;
pub mod calls;
mod calls_end;
mod cluster_source;
mod cluster_view;
mod commit_search;
mod home_port;
mod key_problem;
mod merged;
mod outages;
mod page;
mod partition_chain;
mod partition_reader;
mod read_ahead;
mod reader;
mod rows;
mod uncompacted;
mod video;

pub use at_rest::{
    BatchAtRest, EncryptionNotice, PageAtRest, ReservedRead, WrittenAtRest, encryption_notices, next_page_at_rest,
};
pub use calls_end::CallsEnd;
pub use cluster_source::ClusterSource;
pub use cluster_view::ClusterView;
pub use commit_search::{CommitSearch, PartitionStart, find_commits, position_of};
pub use home_port::HomePort;
pub(crate) use key_problem::KeySearch;
pub use key_problem::{KeyProblem, failing_without_key};
pub use merged::append_merged;
pub use outages::Outages;
pub use page::{Fetch, Page, PageSource, Until};
pub use partition_chain::{PartitionChain, PartitionRoute, Routed};
pub use partition_reader::{PartitionPage, PartitionReader};
pub use read_ahead::{ReadAhead, Reread};
pub use reader::{OnLag, ReadPlan, ShardReader, Step};
pub use rows::rows_json;
pub use thalweg_lease_tables::{Activity, Lease, LeasePage, LeaseTable, lease_attributes, split_key};
pub use thalweg_proto::permit::ADMINISTER;
pub use uncompacted::UncompactedTail;
pub use video::index_video;

pub use crate::admin::problems::successor_of;
pub use crate::queue::time_limit::exclude_startup;
pub use crate::routing::nearby::with_nearby_reads;
pub use crate::shard::tail::omitting_records;
pub use crate::shard::tail::paging::{limit_paging, while_delivering};
pub use crate::transport::outdated::on_outdated_view;
pub use crate::transport::read_trouble::{read_problem, read_troubles, summarize};

/// The key in the metadata of an error that only asks a client to reconnect. Clients report no problem for it.
pub const META_PLANNED: &str = "planned";

/// The problem that a producer reports while a shard leaves its writes unanswered.
pub fn unconfirmed_writes(shard: thalweg_types::ShardId) -> String {
    format!("{shard} is not confirming writes: it has no quorum, or is overloaded; see `thalweg status`")
}

/// The same lease tables, where each new table is charged to this access key.
pub fn charging_tables_to(tables: &crate::tables::Tables, key: Option<String>) -> crate::tables::Tables {
    let mut tables = tables.clone();
    tables.creator = key;
    tables
}
