//! Encryption at rest: the named keys of a cluster, and which streams write with which of them.
//!
//! | file | contains |
//! |---|---|
//! | [`keys`] | the named keys, the cluster's mode, and the commands that change them |
//! | [`binding`] | how the key of a stream follows from its setting and the mode |
//! | [`stream_keys`] | the keys that a stream needs, and how its shards confirm a change |
//! | [`node_keys`] | the key files of the nodes, and when one of their lines becomes current |
//! | [`status`] | what operators see |
//!
//! Holds: the catalog contains only names and fingerprints. Only a request that clears the key of a stream makes an
//! encrypted stream write plain records again.

pub(crate) mod binding;
pub(crate) mod keys;
pub(crate) mod node_keys;
pub(crate) mod status;
pub(crate) mod stream_keys;

use std::fmt::Display;

use crate::Refusal;

/// The most streams or nodes that a message names.
const LISTED_MAX: usize = 5;

pub(crate) fn refused(problem: impl Into<String>) -> Refusal {
    Refusal::Encryption { problem: problem.into() }
}

/// For example, `node 1` or `nodes 1, 2, 3, 4, 5 and 2 more`.
pub(crate) fn listed(noun: &str, items: &[impl Display]) -> String {
    let named = Vec::from_iter(items.iter().take(LISTED_MAX).map(ToString::to_string)).join(", ");
    match items.len() {
        1 => format!("{noun} {named}"),
        count if count > LISTED_MAX => format!("{noun}s {named} and {} more", count - LISTED_MAX),
        _ => format!("{noun}s {named}"),
    }
}
