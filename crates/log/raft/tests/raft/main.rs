//! Raft groups of real nodes in one process.

mod cramped;
mod crowd;
mod fence;
mod full;
mod gated;
mod group;
mod recover;
mod repair;
mod support;
