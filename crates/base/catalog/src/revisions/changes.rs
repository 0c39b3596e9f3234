//! The difference between two revisions of a catalog, as it is sent to nodes that have the older one.
//!
//! ```text
//!   leader: newer.changes_since(&older) ──► bytes ──► node: older.with(changes) == newer
//!           cost: the number of changes                cost: the same; verifies the digest
//! ```
//! Changes are encoded as a catalog whose maps contain only the added and changed entries, and the keys
//! of the removed ones. All fields that are not maps are always included, so that a later version that
//! adds such a field needs no change here.
//!
//! Holds: applying changes results in exactly the newer catalog, or in an error that leaves the older
//! one as it was.

use std::collections::BTreeMap;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use thalweg_types::{KeyName, NodeId, ShardId, StreamId, StreamName};

use crate::changed;
use crate::revisions::summary::Summary;
use crate::settings::fan_out::Retired;
use crate::streams::index::ByName;
use crate::{Catalog, ReshardId, Shards, Stream};

/// The difference between one revision of a catalog and a later one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changes {
    /// The revision to which the changes apply.
    since: u64,
    /// The digest of the resulting catalog.
    digest: u64,
    /// The later catalog without the entries that stayed the same. If a stream existed before, its
    /// unchanged shards are left out too.
    catalog: Catalog,
    #[serde(default)]
    gone: Gone,
}

/// Keys of removed entries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Gone {
    nodes: Vec<NodeId>,
    streams: Vec<StreamName>,
    shards: BTreeMap<StreamName, Vec<ShardId>>,
    reshards: Vec<ReshardId>,
    access_keys: Vec<String>,
    places: Vec<String>,
    schemas: Vec<String>,
    functions: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    quotas: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    encryption_keys: Vec<KeyName>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    standby_streams: Vec<StreamId>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    assigned_groups: Vec<String>,
    retired_consumers: Vec<StreamName>,
}

/// The changes cannot be applied, so the whole catalog is needed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangesError {
    /// Some changes in between were not received.
    #[error("cannot apply the changes since revision {since} to a catalog at revision {revision}")]
    Gap {
        /// The revision to which the changes apply.
        since: u64,
        /// The revision of the catalog here.
        revision: u64,
    },
    /// The catalogs of sender and receiver differ, or one of them cannot read all of it.
    #[error("the catalog at revision {revision} differs from the sender's catalog")]
    Differs {
        /// The revision that results from the changes.
        revision: u64,
    },
}

impl Catalog {
    /// The changes since `older`. If this catalog was derived from it, the cost depends only on their number.
    pub fn changes_since(&self, older: &Catalog) -> Changes {
        let mut gone = Gone::default();
        let mut streams = ByName::new();
        for (name, old, new) in changed(older.streams.by_name(), self.streams.by_name()) {
            match (old, new) {
                (Some(old), Some(new)) if old.id == new.id => {
                    let (shards, forgotten) = difference(old.shards.by_id(), new.shards.by_id());
                    if !forgotten.is_empty() {
                        gone.shards.insert(name.clone(), forgotten);
                    }
                    let changed = Stream { shards: Shards::from(shards), ..(**new).clone() };
                    streams.insert(name.clone(), changed.into());
                }
                (_, Some(new)) => drop(streams.insert(name.clone(), new.clone())),
                (_, None) => gone.streams.push(name.clone()),
            }
        }
        let (nodes, reshards, access_keys, places, schemas, functions, quotas, encryption_keys, standby_streams, last);
        (nodes, gone.nodes) = difference(&older.nodes, &self.nodes);
        (reshards, gone.reshards) = difference(&older.reshards, &self.reshards);
        (access_keys, gone.access_keys) = difference(&older.access_keys, &self.access_keys);
        (places, gone.places) = difference(&older.places, &self.places);
        (schemas, gone.schemas) = difference(&older.schemas, &self.schemas);
        (functions, gone.functions) = difference(&older.functions, &self.functions);
        (quotas, gone.quotas) = difference(&older.quotas, &self.quotas);
        (encryption_keys, gone.encryption_keys) = difference(&older.encryption_keys, &self.encryption_keys);
        (standby_streams, gone.standby_streams) = difference(&older.standby_streams, &self.standby_streams);
        (last, gone.retired_consumers) = difference(&older.retired_consumers.last, &self.retired_consumers.last);
        let assigned_groups;
        (assigned_groups, gone.assigned_groups) = difference(&older.assigned_groups, &self.assigned_groups);
        let rest = self.without_entries();
        let retired_consumers = Retired { last, ..rest.retired_consumers };
        let catalog = Catalog {
            nodes,
            streams: streams.into(),
            reshards,
            access_keys,
            places,
            schemas,
            functions,
            quotas,
            encryption_keys,
            standby_streams,
            assigned_groups,
            retired_consumers,
            ..rest
        };
        Changes { since: older.revision, digest: self.digest(), catalog, gone }
    }

    /// Applies changes and returns the resulting catalog.
    pub fn with(&self, changes: Changes) -> Result<Catalog, ChangesError> {
        let digest = changes.digest;
        let catalog = self.with_unverified(changes)?;
        match catalog.digest() == digest {
            true => Ok(catalog),
            false => Err(ChangesError::Differs { revision: catalog.revision }),
        }
    }

    /// As [`with`](Self::with), for changes that another version may have saved. Its digest of the same catalog may differ.
    pub fn with_unverified(&self, changes: Changes) -> Result<Catalog, ChangesError> {
        let Changes { since, digest: _, catalog: next, gone } = changes;
        if since != self.revision {
            return Err(ChangesError::Gap { since, revision: self.revision });
        }
        let mut streams = self.streams.clone();
        gone.streams.iter().for_each(|name| streams.remove(name));
        for stream in next.streams.values() {
            let known = streams.get(&stream.name).filter(|known| known.id == stream.id);
            let kept = known.map(|known| known.shards.clone()).unwrap_or_default();
            let forgotten = gone.shards.get(&stream.name).map_or(&[][..], Vec::as_slice);
            streams.insert(Stream { shards: kept.with(stream.shards.by_id(), forgotten), ..(**stream).clone() });
        }
        let last = merged(&self.retired_consumers.last, next.retired_consumers.last, &gone.retired_consumers);
        let mut catalog = Catalog {
            nodes: merged(&self.nodes, next.nodes, &gone.nodes),
            streams,
            reshards: merged(&self.reshards, next.reshards, &gone.reshards),
            access_keys: merged(&self.access_keys, next.access_keys, &gone.access_keys),
            places: merged(&self.places, next.places, &gone.places),
            schemas: merged(&self.schemas, next.schemas, &gone.schemas),
            functions: merged(&self.functions, next.functions, &gone.functions),
            quotas: merged(&self.quotas, next.quotas, &gone.quotas),
            encryption_keys: merged(&self.encryption_keys, next.encryption_keys, &gone.encryption_keys),
            standby_streams: merged(&self.standby_streams, next.standby_streams, &gone.standby_streams),
            assigned_groups: merged(&self.assigned_groups, next.assigned_groups, &gone.assigned_groups),
            retired_consumers: Retired { last, ..next.retired_consumers },
            ..next
        };
        catalog.summary = Summary::after(self, &catalog);
        Ok(catalog)
    }
}

impl Changes {
    /// The revision that results from these changes.
    pub fn revision(&self) -> u64 {
        self.catalog.revision
    }
}

/// The added and changed entries, and the keys of the removed ones.
fn difference<K: Ord + Clone, V: PartialEq + Clone>(
    older: &OrdMap<K, V>,
    newer: &OrdMap<K, V>,
) -> (OrdMap<K, V>, Vec<K>) {
    let (mut set, mut gone) = (OrdMap::new(), Vec::new());
    for (key, _, new) in changed(older, newer) {
        match new {
            Some(new) => drop(set.insert(key.clone(), new.clone())),
            None => gone.push(key.clone()),
        }
    }
    (set, gone)
}

fn merged<K: Ord + Clone, V: Clone>(older: &OrdMap<K, V>, set: OrdMap<K, V>, gone: &[K]) -> OrdMap<K, V> {
    let mut newer = older.clone();
    gone.iter().for_each(|key| drop(newer.remove(key)));
    newer.extend(set);
    newer
}
