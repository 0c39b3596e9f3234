//! Raft groups of real nodes in one process.

mod catch_up;
mod corruption;
mod cramped;
mod crowd;
mod fence;
mod fitness;
mod full;
mod gated;
mod group;
#[allow(dead_code, unreachable_pub, reason = "shared with other test programs")]
#[path = "../../../../../chaos/sandbox/src/notice.rs"]
mod notice;
mod recover;
mod repair;
mod shaped;
mod support;
