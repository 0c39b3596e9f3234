//! The encryption keys that the records of a backup need, and whether a cluster has them. Pure.
//!
//! Holds: a backup identifies its keys, but contains none. Only reading the restored records needs a key.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use thalweg_catalog::{EncryptionStatus, JobResource, KmsKey, StreamDefinition};
use thalweg_types::{KeyVersion, NodeId, StreamName};

/// A key that a saved stream writes with, or that some of its records may need.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NeededKey {
    /// Its name, and the fingerprint of a key from the key file.
    #[serde(flatten)]
    pub version: KeyVersion,
    /// How the original cluster reached a key in AWS KMS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kms: Option<KmsKey>,
}

/// A key with the streams that need it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyUse {
    /// The key.
    pub key: NeededKey,
    /// At least one stream.
    pub streams: Vec<StreamName>,
}

/// Whether a cluster has a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Presence {
    /// All connected nodes have it.
    Present,
    /// Its name refers to this other ID in AWS KMS, which may be an alias or a successor of the saved key.
    OtherKmsKey(String),
    /// These nodes lack it.
    MissingOn(Vec<NodeId>),
    /// No node has it.
    Missing,
}

impl NeededKey {
    /// The keys of a stream, oldest first.
    pub fn all_of(stream: &StreamDefinition) -> Vec<NeededKey> {
        let needed = |version: &KeyVersion| NeededKey {
            version: version.clone(),
            kms: stream.kms_keys.get(&version.name).filter(|_| version.fingerprint.is_none()).cloned(),
        };
        stream.encryption.needed_keys().map(needed).collect()
    }

    /// Looks the key up in the status that an administrator of a cluster receives.
    pub fn presence(&self, cluster: &EncryptionStatus) -> Presence {
        let Some(found) = cluster.keys.iter().find(|found| found.key == self.version) else { return Presence::Missing };
        match (&found.kms, &self.kms) {
            (Some(own), Some(saved)) if own.key_id != saved.key_id => Presence::OtherKmsKey(own.key_id.clone()),
            (Some(_), _) => Presence::Present,
            (None, _) if found.present_on.is_empty() => Presence::Missing,
            (None, _) if found.missing_on.is_empty() => Presence::Present,
            (None, _) => Presence::MissingOn(found.missing_on.clone()),
        }
    }

    /// The connection of a KMS key, if it is among these resources.
    pub fn connection<'r>(&self, resources: &'r [JobResource]) -> Option<&'r JobResource> {
        let name = &self.kms.as_ref()?.connection;
        resources.iter().find(|resource| matches!(resource, JobResource::Place { place, .. } if place.name == *name))
    }
}

/// Groups the keys of several streams by key.
pub fn uses<'a>(streams: impl IntoIterator<Item = (&'a StreamName, &'a Vec<NeededKey>)>) -> Vec<KeyUse> {
    let mut uses = BTreeMap::new();
    for (stream, keys) in streams {
        for key in keys {
            let unused = || KeyUse { key: key.clone(), streams: Vec::new() };
            uses.entry(&key.version).or_insert_with(unused).streams.push(stream.clone());
        }
    }
    uses.into_values().collect()
}

/// Adds the connections that the KMS keys of a stream use to `chosen`.
pub(crate) fn add_connections(chosen: &mut Vec<JobResource>, all: &[JobResource], stream: &StreamDefinition) {
    for connection in NeededKey::all_of(stream).iter().filter_map(|key| key.connection(all)) {
        if !chosen.contains(connection) {
            chosen.push(connection.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;
    use thalweg_catalog::{KeyStatus, RetiredKey};
    use thalweg_types::{KeyFingerprint, KeyName};

    use super::*;
    use crate::compacted::compacted_test::topic;

    fn line(number: u8) -> KeyVersion {
        KeyVersion::file(KeyName::default(), KeyFingerprint([number; 8]))
    }

    /// A stream that writes with the last of these lines.
    fn stream(lines: &BTreeSet<u8>) -> StreamDefinition {
        let mut stream = topic(0..1).definition;
        let encryption = &mut stream.encryption;
        encryption.retired = lines.iter().map(|number| RetiredKey { key: line(*number), until_epoch: 1 }).collect();
        encryption.key = encryption.retired.pop().map(|last| last.key);
        encryption.epoch = lines.len() as u64;
        stream
    }

    proptest! {
        #[test]
        fn a_copy_needs_the_keys_of_its_start_and_its_end_and_writes_with_the_latest(
            start in prop::collection::btree_set(0..6_u8, 0..4),
            end in prop::collection::btree_set(0..6_u8, 0..4),
        ) {
            let mut saved = stream(&end);
            saved.keep_keys_of(&stream(&start));
            let mut needed = Vec::from_iter(saved.encryption.needed_keys().cloned());
            needed.sort();
            prop_assert_eq!(needed, Vec::from_iter(start.union(&end).copied().map(line)));
            prop_assert_eq!(saved.encryption.is_used(), saved.encryption.epoch > 0);
            prop_assert_eq!(saved.encryption.key, end.last().copied().map(line));
        }
    }

    #[test]
    fn a_key_is_present_only_if_every_node_has_its_fingerprint() {
        let presence = |number, present_on: &[NodeId], missing_on: &[NodeId]| {
            let found = KeyStatus {
                key: line(number),
                kms: None,
                is_current: true,
                streams: Vec::new(),
                present_on: present_on.to_vec(),
                missing_on: missing_on.to_vec(),
            };
            let cluster = EncryptionStatus { keys: vec![found], ..EncryptionStatus::default() };
            NeededKey { version: line(1), kms: None }.presence(&cluster)
        };
        assert_eq!(presence(1, &[NodeId(1)], &[]), Presence::Present);
        assert_eq!(presence(2, &[NodeId(1)], &[]), Presence::Missing);
        assert_eq!(presence(1, &[], &[NodeId(1)]), Presence::Missing);
        assert_eq!(presence(1, &[NodeId(1)], &[NodeId(2)]), Presence::MissingOn(vec![NodeId(2)]));
    }
}
