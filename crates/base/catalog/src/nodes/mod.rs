//! Nodes, and which of them get the replicas of shards.
//!
//! [`node`] is a node as the catalog holds it. [`placement`] picks nodes from the catalog alone. The controller
//! also uses what the nodes report ([`replica_report`], [`observed`]), and the operator's [`movement`] settings.
//! [`feature_level`] keeps nodes of different versions working together.
//! [`job_terms`] says which nodes may work on jobs.

pub(crate) mod demands;
pub(crate) mod feature_level;
pub(crate) mod job_terms;
pub(crate) mod movement;
pub(crate) mod node;
pub(crate) mod observed;
pub mod placement;
pub(crate) mod replica_report;
