//! Whether this node is well.
//!
//! [`checks`] collects the facts, and [`readiness`] judges by them whether the node can serve clients. [`reachability`]
//! and [`disk`] notice problems before clients do, and [`outages`] reports why records are refused.
//! [`crowding`] reports too many replicas, and clients that fill a shared pool. [`fitness`] reports slow disks and broken
//! links, and [`isolation`] decides when clients are sent to other nodes. [`withdrawn`] reports lost records,
//! and [`fenced`] the shards that need a recovery although their nodes run. [`stopping`] holds up a rollout.

pub(crate) mod checks;
pub(crate) mod crowding;
pub(crate) mod disk;
mod disk_forecast;
pub(crate) mod fenced;
pub(crate) mod fitness;
pub(crate) mod isolation;
pub(crate) mod outages;
pub(crate) mod reachability;
pub(crate) mod readiness;
mod refill;
mod roll_call;
mod start_keys;
pub(crate) mod stopping;
pub(crate) mod withdrawn;
