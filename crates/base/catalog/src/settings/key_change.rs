//! Changes of existing access keys and roles.
//!
//! Holds: a key never becomes a role, nor a role a key, because nobody may know the secret of a role.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thalweg_types::{NodeId, UnixMillis};

use crate::{AccessKey, Applied, Catalog, Edit, EventKind, KeyFile, Outcome, Refusal, Secret, TrustRule, tags};

/// New values for the fields of an [`AccessKey`]. The default changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeyPatch {
    /// The description.
    pub description: Option<String>,
    /// The secret. The previous one is refused at once.
    pub secret: Option<Secret>,
    /// The allowed actions.
    pub allowed: Edit<BTreeSet<String>>,
    /// The patterns of stream names.
    pub streams: Edit<BTreeSet<String>>,
    /// The patterns of group names.
    pub groups: Edit<BTreeSet<String>>,
    /// The expiry.
    pub expires_at: Edit<UnixMillis>,
    /// The trust rule of a role.
    pub trust: Option<TrustRule>,
}

impl KeyPatch {
    fn applied_to(&self, key: &AccessKey) -> AccessKey {
        let KeyPatch { description, secret, allowed, streams, groups, expires_at, trust } = self;
        AccessKey {
            description: description.as_ref().unwrap_or(&key.description).clone(),
            secret: secret.as_ref().unwrap_or(&key.secret).clone(),
            allowed: allowed.applied_to(&key.allowed),
            streams: streams.applied_to(&key.streams),
            groups: groups.applied_to(&key.groups),
            expires_at: expires_at.applied_to(&key.expires_at),
            trust: trust.as_ref().or(key.trust.as_ref()).cloned(),
            ..key.clone()
        }
    }
}

/// A change of the access keys. Repeating it changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyChange {
    /// Creates a key with settings that an earlier version would drop from `CreateAccessKey`.
    Create {
        /// The key. Its time of creation is that of the command.
        key: AccessKey,
    },
    /// Changes a key or a role.
    Update {
        /// Which key.
        id: String,
        /// The changes.
        patch: KeyPatch,
        /// Whether the node has generated the patch's secret. Only such a secret is accepted for a role.
        is_secret_generated: bool,
    },
    /// Records when keys were used.
    NoteUses {
        /// The last use of each key on one node.
        uses: BTreeMap<String, UnixMillis>,
    },
    /// Records what a node's `access_key_file` contains.
    NoteFile {
        /// The node.
        node: NodeId,
        /// `None` if the node no longer has the setting.
        file: Option<KeyFile>,
    },
    /// Ends a session of the console.
    LogOut {
        /// Its access key or role.
        id: String,
        /// When its cookie expires.
        expires_at: UnixMillis,
    },
}

impl KeyChange {
    /// Whether the change needs room in the catalog. Replacing a secret or setting an expiry must work in a full one.
    pub(crate) fn needs_room(&self) -> bool {
        match self {
            KeyChange::Create { .. } => true,
            KeyChange::Update { patch, .. } => {
                KeyPatch { secret: None, expires_at: Edit::Keep, ..patch.clone() } != KeyPatch::default()
            }
            KeyChange::NoteUses { .. } | KeyChange::NoteFile { .. } | KeyChange::LogOut { .. } => false,
        }
    }

    pub(crate) fn event(&self, before: &Catalog, after: &Catalog) -> Option<EventKind> {
        match self {
            KeyChange::Create { key } => Some(EventKind::AccessKeyCreated { id: key.id.clone() }),
            KeyChange::Update { id, .. } => Some(EventKind::AccessKeyChanged { id: id.clone() }),
            KeyChange::NoteUses { .. } | KeyChange::LogOut { .. } => None,
            KeyChange::NoteFile { .. } => super::key_files::event(before, after),
        }
    }
}

impl Catalog {
    /// All roles by name.
    pub fn roles(&self) -> impl Iterator<Item = &Arc<AccessKey>> {
        self.access_keys().filter(|key| key.trust.is_some())
    }

    /// A role by name.
    pub fn role(&self, name: &str) -> Option<&Arc<AccessKey>> {
        self.access_key(name).filter(|key| key.trust.is_some())
    }

    pub(crate) fn change_keys(&mut self, change: &KeyChange, now: UnixMillis) -> Outcome {
        match change {
            KeyChange::Create { key } => self.create_access_key(&AccessKey { created_at: now, ..key.clone() }),
            KeyChange::Update { id, patch, is_secret_generated } => self.update_key(id, patch, *is_secret_generated),
            KeyChange::NoteUses { uses } => Ok(self.note_key_uses(uses, now)),
            KeyChange::NoteFile { node, file } => self.note_key_file(*node, file.as_ref(), now),
            KeyChange::LogOut { id, expires_at } => Ok(self.log_out(id, *expires_at, now)),
        }
    }

    fn update_key(&mut self, id: &str, patch: &KeyPatch, is_secret_generated: bool) -> Outcome {
        let known = self.access_key(id).ok_or_else(|| Refusal::AccessKeyUnknown { id: tags::shown(id) })?;
        let refuse = |why: &str| Err(Refusal::AccessKeySetting { id: id.to_owned(), why: why.to_owned() });
        let mut changed = patch.applied_to(known);
        changed.excludes_account |= known.streams.is_none() && changed.streams.is_some();
        if known.trust.is_none() && patch.trust.is_some() {
            return refuse("an access key cannot become a role: create a role with another name");
        }
        if known.trust.is_some() && patch.secret.is_some() && !is_secret_generated {
            return refuse("a role has no secret that can be set: create an access key with another id");
        }
        if changed.secret != known.secret && self.is_key_from_file(id) {
            return refuse("its secret comes from the nodes' `access_key_file`: change that file instead");
        }
        changed.check()?;
        if changed == **known {
            return Ok(Applied::Unchanged);
        }
        self.access_keys.insert(id.to_owned(), Arc::new(changed));
        Ok(Applied::Changed)
    }

    fn note_key_uses(&mut self, uses: &BTreeMap<String, UnixMillis>, now: UnixMillis) -> Applied {
        let mut applied = Applied::Unchanged;
        for (id, at) in uses {
            // A time from a clock that was ahead would hide all later uses.
            let last_used_at = Some(now.min(*at));
            let is_outdated = |key: &&Arc<AccessKey>| key.last_used_at < last_used_at || key.last_used_at > Some(now);
            if let Some(key) = self.access_key(id).filter(is_outdated) {
                let used = AccessKey { last_used_at, ..(**key).clone() };
                self.access_keys.insert(id.clone(), Arc::new(used));
                applied = Applied::Changed;
            }
        }
        applied
    }
}
