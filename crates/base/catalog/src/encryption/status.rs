//! What clients and operators see of the encryption of a stream, and of the whole cluster.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{KeyName, KeyVersion, NodeId, StreamName};

use super::binding::{names_in, too_many_keys};
use crate::{EncryptionMode, EncryptionState, FeatureLevel, KeyRotation, KmsKey, NodeKeys, Stream, StreamStatus, tags};

/// The most notices of a status.
const NOTICES_MAX: usize = 100;

/// The encryption of one stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EncryptionSummary {
    /// Whether new records are encrypted.
    pub state: EncryptionState,
    /// The key for new records.
    pub key: Option<KeyVersion>,
    /// That key, preceded by the earlier keys that retained records may need.
    pub needed_keys: Vec<KeyVersion>,
    /// Whether the stream has a key, and may still retain plain records from before it got the key.
    pub has_plain_records: bool,
}

impl EncryptionSummary {
    /// The state and the keys, for people. `None` if the stream neither names a key nor needs one.
    pub fn description(&self) -> Option<String> {
        let mut text = match &self.key {
            None if self.state == EncryptionState::Plain && self.needed_keys.is_empty() => return None,
            None => self.state.to_string(),
            Some(key) => format!("{} with key {key}", self.state),
        };
        if self.has_plain_records {
            text += "; earlier records are not encrypted";
        }
        let earlier = Vec::from_iter(self.needed_keys.iter().filter(|key| Some(*key) != self.key.as_ref()));
        if !earlier.is_empty() {
            text += &format!("; earlier records need {}", super::listed("key", &earlier));
        }
        Some(text)
    }

    /// A warning if the stream's setting `encryption_key`, which is `requested`, does not have the expected effect.
    pub fn warning(&self, stream: &StreamName, requested: Option<&str>) -> Option<String> {
        match (&self.key, requested) {
            (None, None) => None,
            (None, Some(_)) => {
                Some(format!("stream `{stream}` is {}: see `thalweg admin encryption enable --help`", self.state))
            }
            (Some(key), None) => {
                Some(format!("stream `{stream}` names no key, but the cluster encrypts it with `{}`", key.name))
            }
            (Some(key), Some(mark)) => {
                let is_fallback = key.name == KeyName::default() && names_in(mark).all(|name| name != key.name);
                is_fallback.then(|| {
                    format!("no key is named `{}`, so stream `{stream}` uses the key `{}`", tags::shown(mark), key.name)
                })
            }
        }
    }
}

/// The encryption of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EncryptionStatus {
    /// Which streams the cluster starts to encrypt.
    pub mode: EncryptionMode,
    /// The keys that any node has, or that any stream needs, by name.
    pub keys: Vec<KeyStatus>,
    /// The number of encrypted streams.
    pub encrypted_streams: u32,
    /// The number of streams that are neither encrypted nor marked.
    pub plain_streams: u32,
    /// The streams that are starting to encrypt.
    pub starting_streams: Vec<StreamName>,
    /// The streams that are marked, but not encrypted.
    pub marked_streams: Vec<StreamName>,
    /// The live nodes that are out of contact, so that their keys are unknown.
    pub silent_nodes: Vec<NodeId>,
    /// Why keys are not being rotated, with the remedies.
    pub notices: Vec<String>,
}

/// One line of the key file, or one key in AWS KMS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyStatus {
    /// The key.
    pub key: KeyVersion,
    /// Where a key in AWS KMS is. Only administrators see it.
    pub kms: Option<KmsKey>,
    /// Whether streams that are bound to its name write with it.
    pub is_current: bool,
    /// The streams that need it. Backups may need it for longer.
    pub streams: Vec<StreamName>,
    /// The nodes whose key file contains it.
    pub present_on: Vec<NodeId>,
    /// The connected nodes that lack it.
    pub missing_on: Vec<NodeId>,
}

impl Stream {
    /// The stream's encryption as clients see it.
    pub fn encryption_summary(&self) -> EncryptionSummary {
        EncryptionSummary {
            state: self.encryption_state(),
            key: self.encryption.key.clone(),
            needed_keys: self.encryption.needed_keys().cloned().collect(),
            has_plain_records: self.encryption.key.is_some() && self.encryption.plain_until_epoch.is_some(),
        }
    }
}

impl NodeKeys<'_> {
    /// The status for a caller. Only an administrator sees keys that none of the visible streams needs.
    pub fn status(&self, is_administrator: bool, is_visible: impl Fn(&Stream) -> bool) -> EncryptionStatus {
        let mode = self.catalog.encryption_mode();
        let mut status = EncryptionStatus { mode, silent_nodes: self.silent_nodes(), ..EncryptionStatus::default() };
        let mut keys = BTreeMap::<KeyVersion, Vec<StreamName>>::new();
        if is_administrator {
            keys.extend(self.available_keys().into_iter().map(|key| (key, Vec::new())));
            status.notices = self.notices();
        }
        for stream in self.catalog.streams() {
            if stream.status == StreamStatus::Deleting || stream.name.is_internal() || !is_visible(stream) {
                continue;
            }
            match stream.encryption_state() {
                EncryptionState::Plain => status.plain_streams += 1,
                EncryptionState::MarkedOnly => status.marked_streams.push(stream.name.clone()),
                EncryptionState::Starting => status.starting_streams.push(stream.name.clone()),
                EncryptionState::Encrypted => status.encrypted_streams += 1,
            }
            for key in stream.encryption.needed_keys() {
                keys.entry(key.clone()).or_default().push(stream.name.clone());
            }
        }
        status.keys = keys.into_iter().map(|(key, streams)| self.key_status(key, streams, is_administrator)).collect();
        status
    }

    fn available_keys(&self) -> BTreeSet<KeyVersion> {
        let mut keys = BTreeSet::from_iter(self.catalog.kms_keys().map(|(name, _)| KeyVersion::kms(name.clone())));
        for name in self.names() {
            let lines = self.live_nodes().flat_map(|node| self.lines(node, name));
            keys.extend(lines.map(|line| KeyVersion::file(name.clone(), *line)));
            keys.extend(self.catalog.encryption_key(name));
        }
        keys
    }

    fn key_status(&self, key: KeyVersion, streams: Vec<StreamName>, is_administrator: bool) -> KeyStatus {
        let connected = self.live_nodes().filter(|node| self.connected.contains(node));
        let (present_on, missing_on): (Vec<_>, Vec<_>) = connected.partition(|node| self.has(*node, &key));
        let is_kms = key.fingerprint.is_none();
        KeyStatus {
            kms: self.catalog.kms_key(&key.name).filter(|_| is_kms && is_administrator).cloned(),
            is_current: self.catalog.encryption_key(&key.name).as_ref() == Some(&key),
            key,
            streams,
            present_on: if is_kms { Vec::new() } else { present_on },
            missing_on,
        }
    }

    fn notices(&self) -> Vec<String> {
        let obstacle = match self.catalog.feature_level() < FeatureLevel::OWNERSHIP {
            true => "the cluster's upgrade must be complete first",
            false => "if this lasts, the catalog is full: delete streams",
        };
        let rotations = self.pending_rotations().into_iter().map(|pending| match pending {
            Ok(KeyRotation { name, .. }) => format!("the last line of `{name}` is not current yet; {obstacle}"),
            Err(refusal) => refusal.to_string(),
        });
        let full = self.catalog.streams().filter(|stream| stream.encryption.is_full());
        let notices: BTreeSet<String> = rotations.chain(full.map(|stream| too_many_keys(&stream.name))).collect();
        notices.into_iter().take(NOTICES_MAX).collect()
    }
}
