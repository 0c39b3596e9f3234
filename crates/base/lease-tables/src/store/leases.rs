//! The checkpoints of all KCL applications, in the compact form from which the nodes derive their health.

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use thalweg_types::{HashRange, ShardId};

use super::Tables;
use super::table::Stored;
use crate::limits::PAGE_BYTES_MAX;
use crate::{Activity, RecentActivity};

/// The key attribute of the KCL's lease tables.
pub(super) const LEASE_KEY: &str = "leaseKey";

/// The response to `ListLeases`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeasePage {
    /// Tables with all their leases, in the order of their names.
    pub tables: Vec<(LeaseTable, Vec<Lease>)>,
    /// The table after which the next page begins.
    pub next: Option<String>,
}

/// A table that contains leases.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseTable {
    /// Its name.
    pub name: String,
    /// When it was created or loaded, in milliseconds since the epoch.
    pub created_ms: u64,
    /// The value of [`LeaseTable::STREAM_TAG`].
    pub stream: Option<String>,
    /// The value of [`LeaseTable::APPLICATION_TAG`].
    pub application: Option<String>,
    /// Whether it has a resource policy.
    pub has_policy: bool,
    /// `None` if it has not been used since the cluster began to note that.
    pub activity: Option<Activity>,
}

impl LeaseTable {
    /// The tag that names the application's stream.
    pub const STREAM_TAG: &str = "thalweg:stream";
    /// The tag that names the application, and so the namespace of its metrics.
    pub const APPLICATION_TAG: &str = "thalweg:application";
}

/// The lease of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// What precedes the shard in its key: `ACCOUNT:STREAM:EPOCH:` if the application reads several streams.
    pub prefix: String,
    /// The number of its shard.
    pub shard: u32,
    /// A sequence number, or a word such as `TRIM_HORIZON`.
    pub checkpoint: String,
    /// Rises with each write by a worker.
    pub counter: Option<String>,
    /// The shard's highest hash key.
    pub range_end: Option<String>,
    /// The identifier of the worker that holds it.
    pub owner: Option<String>,
}

impl Tables {
    pub(super) fn leases(&self, after: &str, only: Option<&str>, recent: &RecentActivity) -> LeasePage {
        let mut page = LeasePage::default();
        let mut examined_bytes = 0;
        for (name, table) in &self.tables {
            if name.as_str() <= after || only.is_some_and(|only| only != name) || table.definition().key != LEASE_KEY {
                continue;
            }
            if examined_bytes > 0 && examined_bytes + table.bytes() > PAGE_BYTES_MAX {
                return page;
            }
            examined_bytes += table.bytes();
            page.next = Some(name.clone());
            let described = LeaseTable {
                name: name.clone(),
                created_ms: table.created_at.0,
                stream: table.recorded.tags.get(LeaseTable::STREAM_TAG).cloned(),
                application: table.recorded.tags.get(LeaseTable::APPLICATION_TAG).cloned(),
                has_policy: table.policy.is_some(),
                activity: recent.of(name, self),
            };
            page.tables.push((described, table.items().iter().filter_map(|(key, item)| lease(key, item)).collect()));
        }
        LeasePage { next: None, ..page }
    }
}

/// The prefix and the shard in the key of a lease; `None` for other items, such as the lock of the KCL's leader.
pub fn split_key(key: &str) -> Option<(&str, ShardId)> {
    let (prefix, shard) = key.split_at(key.rfind(':').map_or(0, |colon| colon + 1));
    Some((prefix, shard.strip_prefix("shardId-").filter(|digits| digits.len() == 12)?.parse().ok()?))
}

/// All that the KCL needs in a new lease, except its key and its counter.
pub fn lease_attributes(
    prefix: &str,
    shard: ShardId,
    range: HashRange,
    parents: &[ShardId],
    checkpoint: &str,
) -> Vec<(&'static str, Json)> {
    let mut attributes = vec![
        ("checkpoint", json!({ "S": checkpoint })),
        ("checkpointSubSequenceNumber", json!({ "N": "0" })),
        ("ownerSwitchesSinceCheckpoint", json!({ "N": "0" })),
        ("startingHashKey", json!({ "S": range.start().to_string() })),
        ("endingHashKey", json!({ "S": range.end().to_string() })),
    ];
    if !parents.is_empty() {
        attributes.push(("parentShardId", json!({ "SS": parents })));
    }
    if let Some(stream) = prefix.strip_suffix(':') {
        attributes.extend([("streamName", json!({ "S": stream })), ("shardId", json!({ "S": shard }))]);
    }
    attributes
}

fn lease(key: &str, stored: &Stored) -> Option<Lease> {
    #[derive(Deserialize)]
    struct Scalar {
        #[serde(rename = "S", alias = "N")]
        text: String,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Attributes {
        checkpoint: Scalar,
        lease_counter: Option<Scalar>,
        ending_hash_key: Option<Scalar>,
        /// Not a `Scalar`, so that a lease with a null owner is still a lease.
        lease_owner: Option<serde_json::Value>,
    }
    let (prefix, shard) = split_key(key)?;
    let attributes: Attributes = serde_json::from_str(&stored.json).ok()?;
    Some(Lease {
        prefix: prefix.to_owned(),
        shard: shard.0,
        checkpoint: attributes.checkpoint.text,
        counter: attributes.lease_counter.map(|counter| counter.text),
        range_end: attributes.ending_hash_key.map(|key| key.text),
        owner: attributes.lease_owner.and_then(|owner| Some(owner["S"].as_str()?.to_owned())),
    })
}
