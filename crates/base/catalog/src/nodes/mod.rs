//! Nodes, and which of them get the replicas of shards.
//!
//! [`node`] is a node as the catalog holds it. [`placement`] picks nodes for new shards, [`repair`] moves
//! replicas off nodes that are dead or draining and balances the load. Both go by what the nodes report
//! ([`replica_report`], [`observed`]). [`feature_level`] keeps nodes of different versions working together.
//! [`job_terms`] says which nodes may work on jobs.

pub(crate) mod demands;
pub(crate) mod feature_level;
pub(crate) mod job_terms;
pub(crate) mod node;
pub(crate) mod observed;
pub mod placement;
pub mod repair;
pub(crate) mod replica_report;
