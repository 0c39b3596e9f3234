//! What operators learn about requests: [`metrics`] of each shard, and which requests are [`changes`] for the audit log.

pub(crate) mod changes;
pub(crate) mod metrics;
