//! Raft groups: openraft over gRPC and the node's log.
//!
//! This crate owns consensus: the openraft type configuration, the log store over [`thalweg_storage`],
//! the transport between nodes, the registry of groups, snapshots, membership, failure detection and
//! hibernation. It does not know what a command means: for Raft, commands are opaque bytes, and the
//! [`StateMachine`] with which a [`Group`] is opened interprets them.
//!
//! ```text
//! Group::propose ─► openraft core ─► log store ─► storage (one sync a node)
//!                        │   ▲
//!       network ◄────────┘   └──────── groups/peer_service ◄── peers
//!                        │
//!                        └─► applier ─► StateMachine::apply ─► applied watch ─► readers
//! ```
//!
//! Read in this order: `state_machine` and `options` are what the owner of a group provides. `group`
//! is one group on this node, `groups` are all of them. `adapter` connects openraft with the log, the
//! state machine and the `transport`, and lists what works around openraft. `election` decides when a
//! replica campaigns, `recovery` what it may do after it has lost data, `read` what a fresh read waits
//! for. `fitness` decides which replicas can do a leader's work. `clock` compares
//! this node's clock with those of the others, and `compare` the states of a group's replicas.
//!
//! Holds: no other crate uses openraft's types. A write is acknowledged only when a majority has synced
//! it. A replica is fenced if its log lost acknowledged entries, or if it had left the group: it does not
//! vote, campaign or lead until a leader of a later term has sent it everything that was committed
//! (`recovery/fence.rs` lists the exceptions). If the bytes of an entry are damaged, the replica fetches
//! the entry from another node before it uses it.

mod adapter;
mod clock;
mod compare;
mod election;
mod fitness;
mod group;
mod groups;
mod log_io;
mod open_error;
mod options;
mod read;
mod recovery;
mod single_flight;
mod state_machine;
mod stored_log;
#[cfg(test)]
mod testing;
mod timing;
mod transport;

pub use clock::{AgreedClock, CLOCK_TOLERANCE, SteadyClock, TimeUncertain};
pub use compare::{Comparison, Digest, SavedState, hash_of_part};
pub use fitness::condition::Fitness;
pub use fitness::monitor::Findings;
pub use fitness::results::ReadFault;
pub use group::Group;
pub use group::membership::MembershipError;
pub use group::propose::{AppliedEntry, Proposal, ProposeError};
pub use group::proposer::Pause;
pub use group::status::GroupStatus;
pub use groups::load::{LoadError, LogLoader};
pub use groups::recover::{LogEnd, LogHistory};
pub use groups::{RaftGroups, Server};
pub use open_error::{DamagedEntry, OpenError};
pub use options::{GroupOptions, Options, ReportedClock, Timing};
pub use read::{CommittedEntry, Page, ReadBarrierError, ReadError};
pub use recovery::repair::RepairCounts;
pub use state_machine::{EntryId, Payload, RestoreError, StateMachine, UnknownCommand};
pub use stored_log::StoredLog;
pub use thalweg_storage::Fence;
pub use transport::{CatchUpCounts, Connector, PeerRecord, Run, RunKeeper, TcpConnector, look_up, named_sender};
