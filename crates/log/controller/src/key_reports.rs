//! The fingerprints of each node's encryption keys, on their way to the controller's leader and from there to all nodes.
//!
//! Each Attach stream starts without keys in both directions, and carries them only when they change.

use std::sync::Arc;

use thalweg_catalog::{KeyLines, NodeKeyFiles};
use thalweg_proto::peer;
use thalweg_types::{KeyFingerprint, KeyName, NodeId};
use tokio::sync::watch;

/// The lines of this node's key file, which the node reports to the controller. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct KeyReports(watch::Sender<Arc<KeyLines>>);

impl KeyReports {
    /// Replaces all lines. The last fingerprint of a name is its newest.
    pub fn set(&self, lines: KeyLines) {
        self.0.send_if_modified(|known| {
            let is_changed = **known != lines;
            if is_changed {
                *known = Arc::new(lines);
            }
            is_changed
        });
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Arc<KeyLines>> {
        self.0.subscribe()
    }
}

pub(crate) fn to_wire(node: NodeId, lines: &KeyLines) -> peer::KeyFile {
    let name = |(name, fingerprints): (&KeyName, &Vec<KeyFingerprint>)| peer::KeyFingerprints {
        name: name.to_string(),
        fingerprints: fingerprints.iter().map(|fingerprint| u64::from_be_bytes(fingerprint.0)).collect(),
    };
    peer::KeyFile { node: node.0, names: lines.iter().map(name).collect() }
}

pub(crate) fn from_wire(file: &peer::KeyFile) -> KeyLines {
    let name = |line: &peer::KeyFingerprints| {
        let fingerprints = line.fingerprints.iter().map(|number| KeyFingerprint(number.to_be_bytes()));
        Some((line.name.parse::<KeyName>().ok()?, Vec::from_iter(fingerprints)))
    };
    file.names.iter().filter_map(name).collect()
}

/// The files that differ. A node that has no keys any more gets an empty file.
pub(crate) fn changes(before: &NodeKeyFiles, now: &NodeKeyFiles) -> Vec<peer::KeyFile> {
    let gone = before.keys().filter(|node| !now.contains_key(node)).map(|node| to_wire(*node, &KeyLines::new()));
    let changed = now.iter().filter(|&(node, lines)| before.get(node) != Some(lines));
    gone.chain(changed.map(|(node, lines)| to_wire(*node, lines))).collect()
}

/// Sets the file of one node.
pub(crate) fn replace(files: &mut NodeKeyFiles, node: NodeId, lines: KeyLines) {
    match lines.is_empty() {
        true => drop(files.remove(&node)),
        false => drop(files.insert(node, Arc::new(lines))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_changes_lead_from_the_old_files_to_the_new_ones() {
        let file = |(node, byte): (u64, u8)| {
            let fingerprints = vec![KeyFingerprint([byte, 0, 0, 0, 0, 0, 0, 9]), KeyFingerprint([0; 8])];
            (NodeId(node), Arc::new(KeyLines::from([(KeyName::default(), fingerprints)])))
        };
        let mut files = NodeKeyFiles::from([(1, 1), (2, 1), (3, 1)].map(file));
        let now = NodeKeyFiles::from([(1, 1), (2, 2), (4, 1)].map(file));
        let changes = changes(&files, &now);
        assert_eq!(changes.len(), 3);
        changes.iter().for_each(|file| replace(&mut files, NodeId(file.node), from_wire(file)));
        assert_eq!(files, now);
    }
}
