//! The control loops. They run only on the node that leads the controller.
//!
//! ```text
//!   nodes ──Attach──► hub (reports, connections) ──┐
//!                                                  ├─► round::plan ──► commands ──► Raft ──► catalog
//!   group 0 ──────────► applied catalog ───────────┘       ▲                                   │
//!                                                          └───────────────────────────────────┘
//! ```
//! The loops are level-triggered: each round compares the catalog with what is observed, and proposes the
//! commands that are missing. Any change of either starts the next round, which looks at the changed
//! streams only. Sweeps over all streams run from time to time ([`scope`]). A new leader needs no
//! handover: unfinished work is in the catalog, and the nodes report their observations to it again.
//!
//! Order of reading: [`hub`], [`scope`], [`round`], [`drive`], [`propose`], [`placement`], [`missing_replicas`],
//! [`upgrade`], [`former_secret`], [`client_demands`], [`key_rotation`].

pub(crate) mod client_demands;
pub(crate) mod drive;
pub(crate) mod former_secret;
mod founders;
pub(crate) mod hub;
mod key_rotation;
pub(crate) mod missing_replicas;
pub(crate) mod placement;
pub(crate) mod propose;
pub(crate) mod round;
pub(crate) mod scope;
pub(crate) mod upgrade;
mod zones;
