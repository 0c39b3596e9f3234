//! The controller: the catalog, replicated by Raft group 0, and the services and loops that depend on it.
//!
//! It forms clusters and admits nodes, tracks which nodes are alive, places replicas, runs the workflows
//! of streams (create, split, merge, scale, retention, delete), and serves the requests of clients and
//! nodes about all of this. It never handles record data and takes no part in a put or get: while the
//! controller has no leader, nodes continue with the image they have.
//!
//! ```text
//!   every node                                the node that leads group 0
//!   ┌──────────────────────┐   reports up    ┌────────────────────────────────────┐
//!   │ shard host ─► agent ─┼────────────────►│ hub ──► round ──► commands ──┐      │
//!   │     ▲          │     │                 │  ▲                          ▼      │
//!   │   image ◄──────┘ ◄───┼─────────────────┤  └── applied catalog ◄── group 0   │
//!   │     ▲     images down│                 └────────────────────────▲───────────┘
//!   │  services ───────────┼── mutations (Execute) ───────────────────┘
//!   └──────────────────────┘
//! ```
//! Images flow down, observations flow up, and both are level-triggered. Only the catalog is durable.
//! The leaders of shards and the connected nodes are soft state, which nodes report again to each new
//! leader. Every loop compares the actual with the wanted state, so any leader can continue what another
//! one started.
//!
//! Read in this order: [`Identity`] and `membership` (becoming a member), `machine` and `controller_replica` (the
//! catalog in Raft), `agent` and `leader::hub` (what nodes and leader send each other), `leader::round`
//! (what is decided), `planner` (where replicas go), `services` (the API).

mod agent;
mod answer;
mod catalog_budget;
mod controller_replica;
mod dialer;
mod expected_answers;
mod identity;
mod image;
mod incidents;
mod job_terms;
mod key_reports;
mod leader;
mod leaderless;
mod machine;
mod membership;
mod node;
mod options;
mod peer_addresses;
mod planner;
mod problems;
mod profiles;
mod random;
mod replicas;
mod report;
mod saved_catalog;
mod services;
mod start;
#[cfg(test)]
mod testing;
mod usage;

pub use identity::{
    Belonging, Identity, IdentityStore, KnownPeer, Member, MemoryIdentity, PendingRecovery, SaveError,
    beside_other_tasks,
};
pub use image::{ClusterImage, Followers, Leader, NodeProblems};
pub use key_reports::KeyReports;
pub use leaderless::Leaderless;
pub use leaderless::diagnosis::{Diagnosis, Obstacle};
pub use membership::Membership;
pub use membership::moves::Moves;
pub use membership::past::OwnRun;
pub use options::{Advertised, Options};
pub use problems::{DetailedProblem, Problem, Problems, Severity, Topic};
pub use profiles::NodeProfile;
pub use replicas::{Dependents, Presence, ReplicaCounts};
pub use saved_catalog::{CatalogStore, MemoryCatalogStore, load_catalog};
pub use services::backup::{BackupApi, EarlierBackupCheck};
pub use services::cluster::ClusterApi;
pub use services::peer::PeerService;
pub use services::refusals::wire_error as refusal_error;
pub use services::stream::BeforeDeletion;
pub use services::stream::StreamApi;
pub use start::{Controller, ControllerHandle, Filling, Parts};
pub use usage::UsageReports;
