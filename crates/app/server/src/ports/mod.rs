//! The ports of a node, and what arrives on them.
//!
//! [`public`] is the port for clients and [`admin`] the one for monitoring. [`grpc`] has the services of the public port
//! and of the peer port. [`protocol_timeout`] closes connections that send nothing, and [`open_requests`] counts what a
//! node that stops has to wait for. [`wrong_port`] answers clients that call another port than theirs.
//! [`gathered_writes`] saves system calls in long answers. [`in_process`] takes the calls of the node itself.
//! [`connection_memory`] bounds what the connections of clients hold. [`outdated_view`] marks the answers of a cut-off node.
//! [`gzip`] compresses gRPC messages, and [`zones`] keeps clients in their zone.

pub(crate) mod admin;
pub(crate) mod connection_memory;
mod gathered_writes;
pub(crate) mod grpc;
pub(crate) mod grpc_requests;
pub(crate) mod gzip;
pub(crate) mod in_process;
pub(crate) mod open_requests;
pub(crate) mod outdated_view;
pub(crate) mod protocol_timeout;
pub(crate) mod public;
pub(crate) mod wrong_port;
pub(crate) mod zones;
