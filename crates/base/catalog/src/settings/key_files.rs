//! The access key that the nodes read from `access_key_file`, and its rotation.
//!
//! Each node reports what its file contains. The files change one after the other, so they differ for a while:
//!
//! ```text
//!   a new key       is accepted as soon as one node has it
//!   an old key      is retired when no live node has it any more
//!   a retired key   is accepted again only when all live nodes have it, as after a rollback
//! ```
//! Holds: a node that returns with an outdated file does not bring a retired secret back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thalweg_types::{NodeId, UnixMillis};

use crate::{AccessKey, Applied, Catalog, EventKind, NodeState, Outcome, Refusal, Secret};

/// Most retired keys that are remembered.
const RETIRED_MAX: usize = 8;

/// The content of an `access_key_file`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyFile {
    /// The id of the key.
    pub id: String,
    /// Its secret.
    pub secret: Secret,
}

impl KeyFile {
    /// The key that is created if the cluster has none with this id. It may do everything.
    pub fn new_key(&self, created_at: UnixMillis) -> AccessKey {
        AccessKey {
            id: self.id.clone(),
            secret: self.secret.clone(),
            description: "from access_key_file".to_owned(),
            created_at,
            allowed: Some(BTreeSet::from(["AdministerCluster".to_owned(), "*".to_owned()])),
            ..AccessKey::default()
        }
    }
}

/// What the nodes have reported, and what follows from it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyFiles {
    /// The files of the live nodes.
    by_node: BTreeMap<NodeId, KeyFile>,
    /// The keys that may sign, the newest last.
    accepted: Vec<KeyFile>,
    /// The keys that were accepted earlier, the newest last.
    retired: Vec<KeyFile>,
}

impl KeyFiles {
    pub(crate) fn is_empty(&self) -> bool {
        *self == KeyFiles::default()
    }

    /// Derives the accepted keys from the files, and returns those that this retires.
    fn settle(&mut self) -> Vec<KeyFile> {
        let files: Vec<&KeyFile> = self.by_node.values().collect();
        if files.is_empty() {
            // Removing the setting is no rotation: the key stays, as an ordinary one.
            self.accepted.clear();
        }
        let is_unanimous = files.windows(2).all(|pair| pair[0] == pair[1]);
        let wanted: Vec<&KeyFile> =
            files.into_iter().filter(|file| is_unanimous || !self.retired.contains(file)).collect();
        if wanted.is_empty() {
            return Vec::new();
        }
        let leaving: Vec<KeyFile> = self.accepted.iter().filter(|file| !wanted.contains(file)).cloned().collect();
        self.accepted.retain(|file| wanted.contains(&file));
        self.retired.retain(|file| !wanted.contains(&file));
        for file in wanted {
            if !self.accepted.contains(file) {
                self.accepted.push(file.clone());
            }
        }
        self.retired.extend(leaving.iter().cloned());
        self.retired.drain(..self.retired.len().saturating_sub(RETIRED_MAX));
        leaving
    }
}

impl Catalog {
    /// The secrets with which a key may sign, the newest first. It has several while its files are being rotated.
    pub fn key_secrets<'c>(&'c self, key: &'c AccessKey) -> impl Iterator<Item = &'c Secret> {
        let of_files = self.key_files.accepted.iter().filter(move |file| file.id == key.id).map(|file| &file.secret);
        // A key that was deleted, and created again by hand, does not inherit the secrets of the files.
        let is_from_file = of_files.clone().any(|secret| *secret == key.secret);
        std::iter::once(&key.secret).chain(of_files.filter(move |secret| is_from_file && **secret != key.secret))
    }

    /// Whether the secret of a key comes from the nodes' files.
    pub fn is_key_from_file(&self, id: &str) -> bool {
        self.key_files.accepted.iter().any(|file| file.id == id)
    }

    /// Whether a node has to report its file: because that has changed, or because another node has died.
    pub fn awaits_key_file(&self, node: NodeId, file: Option<&KeyFile>) -> bool {
        let by_node = &self.key_files.by_node;
        self.is_key_holder(node)
            && (by_node.get(&node) != file || by_node.keys().any(|other| !self.is_key_holder(*other)))
    }

    /// The nodes whose file does not contain the newest key.
    pub fn nodes_with_old_key_file(&self) -> impl Iterator<Item = NodeId> {
        let newest = self.key_files.accepted.last();
        self.key_files.by_node.iter().filter(move |(_, file)| Some(*file) != newest).map(|(node, _)| *node)
    }

    fn is_key_holder(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|node| matches!(node.state, NodeState::Active | NodeState::Draining))
    }

    pub(super) fn note_key_file(&mut self, node: NodeId, file: Option<&KeyFile>, now: UnixMillis) -> Outcome {
        let mut files = KeyFiles::clone(&self.key_files);
        files.by_node.remove(&node);
        files.by_node.extend(file.map(|file| (node, file.clone())));
        files.by_node.retain(|node, _| self.is_key_holder(*node));
        let leaving = files.settle();
        let before = self.access_keys.clone();
        if let Some(file) = file {
            file.new_key(now).check()?;
            if self.role(&file.id).is_some() {
                let why = "a role has this name: give the key in `access_key_file` another id".to_owned();
                return Err(Refusal::AccessKeySetting { id: file.id.clone(), why });
            }
            if files.accepted.contains(file) && self.access_key(&file.id).is_none() {
                self.create_access_key(&file.new_key(now))?;
            }
        }
        for file in leaving.iter().chain(&files.accepted) {
            let Some(key) = self.access_key(&file.id).filter(|key| key.trust.is_none()).cloned() else { continue };
            if let Some(newest) = files.accepted.iter().rfind(|newest| newest.id == key.id) {
                let rotated = AccessKey { secret: newest.secret.clone(), ..(*key).clone() };
                self.access_keys.insert(key.id.clone(), Arc::new(rotated));
            } else if key.secret == file.secret {
                self.access_keys.remove(&key.id);
            }
        }
        let is_same = files == *self.key_files && before == self.access_keys;
        self.key_files = Arc::new(files);
        Ok(if is_same { Applied::Unchanged } else { Applied::Changed })
    }
}

/// The event for a node's report.
pub(super) fn event(before: &Catalog, after: &Catalog) -> Option<EventKind> {
    before.key_files.accepted.iter().chain(&after.key_files.accepted).find_map(|file| {
        let id = file.id.clone();
        match (before.access_key(&id), after.access_key(&id)) {
            (None, None) => None,
            (None, Some(_)) => Some(EventKind::AccessKeyCreated { id }),
            (Some(_), None) => Some(EventKind::AccessKeyDeleted { id }),
            (Some(old), Some(new)) => {
                before.key_secrets(old).ne(after.key_secrets(new)).then_some(EventKind::AccessKeyChanged { id })
            }
        }
    })
}
