//! What a coordinator knows of a member of either protocol, and the memory that this takes.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use thalweg_types::{StreamName, UnixMillis};

use super::owners::Owner;

/// What a member takes beside its texts.
const MEMBER_BYTES: usize = 1024;

/// A member as it has joined.
#[derive(Default)]
pub(in crate::groups) struct Member {
    /// The login from which it was last heard.
    pub(in crate::groups) owner: Owner,
    /// The name of a static member, which it keeps when it restarts.
    pub(in crate::groups) instance: Option<String>,
    pub(in crate::groups) client_id: String,
    pub(in crate::groups) host: String,
    pub(in crate::groups) joined: UnixMillis,
    pub(in crate::groups) session: Duration,
    pub(in crate::groups) rebalance: Duration,
    /// [`CONSUMER`](super::CONSUMER), `connect` or any other name. Empty for an adopted member, like its protocols.
    pub(in crate::groups) protocol_type: String,
    /// The ways to assign partitions that it knows, best first, each with its subscription.
    pub(in crate::groups) protocols: Vec<(String, Bytes)>,
    pub(in crate::groups) topics: BTreeSet<StreamName>,
    pub(in crate::groups) assignment: Bytes,
}

impl Member {
    pub(super) fn bytes(&self) -> usize {
        self.bytes_with(self.topics.len())
    }

    /// Its size with so many topics.
    pub(in crate::groups) fn bytes_with(&self, topics: usize) -> usize {
        // The subscriptions are in memory as bytes, and as names here and in the group.
        let protocols: usize = self.protocols.iter().map(|(name, subscription)| name.len() + subscription.len()).sum();
        MEMBER_BYTES
            + self.protocol_type.len()
            + protocols
            + 128 * topics
            + self.instance.as_ref().map_or(0, String::len)
    }

    pub(in crate::groups) fn subscription(&self, protocol: &str) -> Option<&Bytes> {
        self.protocols.iter().find(|(name, _)| name == protocol).map(|(_, subscription)| subscription)
    }
}
