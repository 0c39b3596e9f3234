//! The gRPC services for clients and for other nodes.
//!
//! Any node answers any request. Reads come from the local image. Mutations are carried out by the
//! controller's leader ([`forward`]), and are answered only when this node's own image contains them
//! ([`wait`]), so that the client's next request to the same node sees their effect.

mod account;
pub(crate) mod attach;
pub(crate) mod backup;
mod balancing;
pub(crate) mod cluster;
mod consumers;
mod events;
pub(crate) mod forward;
pub(crate) mod peer;
pub(crate) mod present;
mod recover;
pub(crate) mod refusals;
mod rollback;
pub(crate) mod routing;
mod settings;
pub(crate) mod stream;
pub(crate) mod wait;
