//! How a call reaches a node, and what happens if it fails.
//!
//! [`call`] is a call that any node answers, [`leader_call`] one to the leader of a shard. Both use the loop in
//! [`attempts`], which repeats the failures that [`retry`] selects, with the pauses of [`backoff`].
//! The [`pool`] has a connection to each node: [`endpoint`] reads its address,
//! [`connect`] opens it, and [`inner_domain`] has other names for it. A [`link`] is such a connection, or leads to the node
//! in this process. A [`stub`] sends the messages of one service, with the [`credentials`] of the client.
//! A client with a token file signs with a [`session`].
//! [`version`] keeps new fields from nodes that would ignore them. [`erased`] lets all methods share one copy of this code.
//! [`outdated`] leaves a node that is cut off from its cluster, and [`liveness`] one that is silent.

pub(crate) mod attempts;
pub(crate) mod backoff;
pub mod call;
pub mod connect;
pub mod credentials;
pub(crate) mod endpoint;
pub(crate) mod erased;
pub(crate) mod inner_domain;
pub(crate) mod leader_call;
pub(crate) mod link;
pub(crate) mod liveness;
pub(crate) mod outdated;
pub(crate) mod pool;
pub(crate) mod read_trouble;
pub(crate) mod retry;
pub(crate) mod session;
pub(crate) mod stub;
pub(crate) mod version;
