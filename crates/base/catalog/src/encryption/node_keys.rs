//! The key files that the nodes report, and when one of their lines becomes the current key of its name.
//!
//! Holds: a line becomes current only when it is the last one of its name on every live node. Without an operator's
//! request, it replaces neither a newer key nor a missing key that is in use: both suggest that the nodes were given the
//! wrong file, and records written with that file would be lost when it is corrected.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_types::{KeyFingerprint, KeyName, KeyVersion, NodeId};

use super::binding::names_in;
use super::keys::{KEY_NAMES_MAX, NamedKey};
use super::{listed, refused};
use crate::{
    Catalog, Command, Edit, EncryptionChange, EncryptionMode, FeatureLevel, KeyRotation, Refusal, StreamStatus,
};

/// The lines of a key file by name, each in the order of the file.
pub type KeyLines = BTreeMap<KeyName, Vec<KeyFingerprint>>;
/// The key files of the connected nodes that have keys.
pub type NodeKeyFiles = BTreeMap<NodeId, Arc<KeyLines>>;

/// A catalog together with what its nodes report.
#[derive(Clone, Copy, Debug)]
pub struct NodeKeys<'a> {
    /// The catalog.
    pub catalog: &'a Catalog,
    /// The nodes that are connected to the controller.
    pub connected: &'a BTreeSet<NodeId>,
    /// Their key files.
    pub files: &'a NodeKeyFiles,
}

impl NodeKeys<'_> {
    pub(super) fn live_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.catalog.nodes().filter(|node| node.is_alive()).map(|node| node.id)
    }

    /// The live nodes whose keys are unknown.
    pub(super) fn silent_nodes(&self) -> Vec<NodeId> {
        self.live_nodes().filter(|node| !self.connected.contains(node)).collect()
    }

    pub(super) fn lines(&self, node: NodeId, name: &KeyName) -> &[KeyFingerprint] {
        self.files.get(&node).and_then(|file| file.get(name)).map_or(&[][..], Vec::as_slice)
    }

    /// The names in the file of any live node.
    pub(super) fn names(&self) -> BTreeSet<&KeyName> {
        self.live_nodes().filter_map(|node| self.files.get(&node)).flat_map(|file| file.keys()).collect()
    }

    /// Whether a node has a line, or the catalog has a key in AWS KMS.
    pub(super) fn has(&self, node: NodeId, key: &KeyVersion) -> bool {
        match key.fingerprint {
            Some(fingerprint) => self.lines(node, &key.name).contains(&fingerprint),
            None => self.catalog.kms_key(&key.name).is_some(),
        }
    }

    fn is_on_no_node(&self, key: &KeyVersion) -> bool {
        self.live_nodes().all(|node| self.connected.contains(&node) && !self.has(node, key))
    }

    fn check_connected(&self) -> Result<(), Refusal> {
        match self.silent_nodes().as_slice() {
            [] => Ok(()),
            silent => Err(refused(format!(
                "the key files cannot be compared, because there is no contact with {}; start or remove the missing \
                 nodes",
                listed("node", silent)
            ))),
        }
    }

    /// Checks that `part` of the lines of a name is equal on all live nodes, and returns the lines of the first node.
    fn agreed_lines<T: PartialEq>(
        &self,
        name: &KeyName,
        part: impl Fn(&[KeyFingerprint]) -> T,
    ) -> Result<&[KeyFingerprint], Refusal> {
        let Some(first) = self.live_nodes().next() else { return Ok(&[]) };
        let lines = self.lines(first, name);
        let others = Vec::from_iter(self.live_nodes().filter(|node| part(self.lines(*node, name)) != part(lines)));
        if others.is_empty() {
            return Ok(lines);
        }
        Err(refused(format!(
            "the lines of encryption key `{name}` differ between node {first} and {}; give all nodes the same \
             `encryption_key_file`",
            listed("node", &others)
        )))
    }

    /// The rotation to the last line of a name, as an operator may request it.
    pub fn rotation(&self, name: &KeyName) -> Result<KeyRotation, Refusal> {
        if self.catalog.kms_key(name).is_some() {
            return Err(refused(format!(
                "encryption key `{name}` is in AWS KMS, so no line of the key file with that name is used for writing; \
                 choose another name"
            )));
        }
        self.check_connected()?;
        let Some((to, earlier)) = self.agreed_lines(name, |lines| lines.last().copied())?.split_last() else {
            return Err(refused(format!(
                "no node has a key named `{name}`; add it to `encryption_key_file` on all nodes"
            )));
        };
        let from = self.catalog.encryption_key(name).and_then(|key| key.fingerprint);
        Ok(KeyRotation { name: name.clone(), from, to: *to, earlier: earlier.to_vec() })
    }

    /// For each name whose last line is not current, the rotation that is due, or the reason why it is not.
    pub(super) fn pending_rotations(&self) -> Vec<Result<KeyRotation, Refusal>> {
        let is_pending = |name: &&KeyName| {
            let current = self.catalog.encryption_key(name).and_then(|key| key.fingerprint);
            self.live_nodes().any(|node| self.lines(node, name).last().is_some_and(|last| Some(*last) != current))
        };
        let pending = Vec::from_iter(self.names().into_iter().filter(is_pending));
        if pending.is_empty() {
            return Vec::new();
        }
        let streams = self.catalog.streams().filter(|stream| stream.status != StreamStatus::Deleting);
        let in_use: BTreeSet<&KeyVersion> = streams.filter_map(|stream| stream.encryption.key.as_ref()).collect();
        pending.into_iter().map(|name| self.automatic_rotation(name, &in_use)).collect()
    }

    fn automatic_rotation(&self, name: &KeyName, in_use: &BTreeSet<&KeyVersion>) -> Result<KeyRotation, Refusal> {
        let rotation = self.rotation(name)?;
        let Some(NamedKey::File { current, earlier }) = self.catalog.encryption_keys.get(name).map(Arc::as_ref) else {
            return Ok(rotation);
        };
        let current = KeyVersion::file(name.clone(), *current);
        let obstacle = if earlier.contains(&rotation.to) {
            "is older than"
        } else if in_use.contains(&current) && self.is_on_no_node(&current) {
            "has replaced the line of"
        } else {
            return Ok(rotation);
        };
        Err(refused(format!(
            "the last line of `{name}` in the key file is not used for writing, because it {obstacle} the current key \
             {current}; restore the correct file, or accept the line with `thalweg admin encryption use-key {name}`"
        )))
    }

    /// The change that the key files call for.
    pub fn next_change(&self) -> Option<EncryptionChange> {
        if self.files.is_empty() || self.catalog.feature_level() < FeatureLevel::OWNERSHIP {
            return None;
        }
        let mut rotations = Vec::from_iter(self.pending_rotations().into_iter().flatten());
        if self.catalog.encryption_keys.len() >= KEY_NAMES_MAX && !rotations.is_empty() {
            rotations.retain(|rotation| rotation.from.is_some());
            if rotations.is_empty() {
                return self.destroyed_name().map(EncryptionChange::RemoveKey);
            }
        }
        (!rotations.is_empty()).then_some(EncryptionChange::Rotate(rotations))
    }

    /// A name that neither a file nor a stream has any more.
    fn destroyed_name(&self) -> Option<KeyName> {
        let needed = self.catalog.needed_keys();
        let mut kept = self.names();
        kept.extend(needed.keys().map(|key| &key.name));
        let mut names = self.catalog.encryption_keys().filter(|key| key.fingerprint.is_some()).map(|key| key.name);
        names.find(|name| !kept.contains(name) && name.as_str() != KeyName::DEFAULT)
    }

    /// Checks that all nodes have the same keys, including those that `mode` would give to streams.
    pub fn check_mode(&self, mode: EncryptionMode) -> Result<(), Refusal> {
        if mode.is_off() {
            return Ok(());
        }
        self.check_connected()?;
        for name in self.names() {
            self.agreed_lines(name, <[KeyFingerprint]>::to_vec)?;
            self.check_registered(name)?;
        }
        self.catalog.keys_for_mode(mode)?.iter().try_for_each(|key| self.check_present(key))
    }

    /// Checks a command that may bind a stream. The stream must get neither `default` while its own key is still being
    /// distributed, nor a key that was destroyed.
    pub fn check_command(&self, command: &Command) -> Result<(), Refusal> {
        let catalog = self.catalog;
        let (mark, previous, next) = match command {
            Command::OfIncarnation { command, .. } => return self.check_command(command),
            Command::Together(steps) => return steps.iter().try_for_each(|step| self.check_command(step)),
            Command::CreateStream { wanted, .. } if catalog.stream(&wanted.name).is_none() => {
                let mark = wanted.settings.encryption_key.as_deref();
                (mark, None, catalog.new_encryption(&wanted.name, mark))
            }
            Command::UpdateStream { stream, patch, .. } => match (catalog.stream(stream), &patch.encryption_key) {
                (Some(stream), Edit::Set(mark)) => {
                    let mark = Some(mark.as_str());
                    (mark, stream.encryption.key.as_ref(), catalog.requested_encryption(stream, mark))
                }
                _ => return Ok(()),
            },
            _ => return Ok(()),
        };
        let Ok(Some(key)) = next.map(|next| next.key) else { return Ok(()) };
        if let Some(mark) = mark.filter(|mark| catalog.key_named_by(mark).is_none()) {
            names_in(mark).try_for_each(|name| self.check_registered(&name))?;
        }
        if previous == Some(&key) { Ok(()) } else { self.check_present(&key) }
    }

    /// Checks that the catalog knows a name if any node has it.
    fn check_registered(&self, name: &KeyName) -> Result<(), Refusal> {
        if self.catalog.encryption_key(name).is_some()
            || self.live_nodes().all(|node| self.lines(node, name).is_empty())
        {
            return Ok(());
        }
        self.rotation(name)?;
        Err(refused(format!(
            "the cluster has not registered the new encryption key `{name}` yet; try again in a moment"
        )))
    }

    fn check_present(&self, key: &KeyVersion) -> Result<(), Refusal> {
        if !self.is_on_no_node(key) {
            return Ok(());
        }
        Err(refused(format!(
            "encryption key {key} is missing on all nodes; restore its line in `encryption_key_file`, or use another key"
        )))
    }
}
