//! Who may use this node, and for what.
//!
//! [`client_demands`] decides what clients have to show, and [`grpc_access`] which calls they may then make.
//! [`operator_key`] and [`given_key`] are the access keys with which a cluster begins. [`exposure`] warns about what is
//! open to others. [`issuers`] sign the tokens that stand in for access keys, and [`issuer_client`] reaches them.
//! [`rejected_clients`] notices that this node is stricter than its peers.

pub(crate) mod client_demands;
pub(crate) mod exposure;
pub(crate) mod given_key;
pub(crate) mod grpc_access;
mod issuer_client;
pub(crate) mod issuers;
pub(crate) mod operator_key;
pub(crate) mod rejected_clients;
