//! Which definitions `export` and `--prune` cover. Pure.
//!
//! A resource policy of another team can let a key list, change and even delete that team's stream. Such a stream is
//! not missing from the key's file; it belongs in another file.
//!
//! Holds: what only a policy grants is changed only if a file names it.

use std::collections::BTreeSet;

use thalweg_types::matches_pattern;

use crate::kinds::encryption;
use crate::values::{Typed, Values};
use crate::{Definitions, Kind, Present};

fn is_within(patterns: Option<&BTreeSet<String>>, name: &str) -> bool {
    patterns.is_none_or(|patterns| patterns.iter().any(|pattern| matches_pattern(pattern, name)))
}

/// The action that deletes a definition, if a resource policy can grant it.
fn deleting_action(kind: Kind) -> Option<&'static str> {
    match kind {
        Kind::Stream => Some("DeleteStream"),
        Kind::Consumer => Some("DeregisterStreamConsumer"),
        Kind::Group => Some("DeleteGroup"),
        Kind::Queue => Some("DeleteQueue"),
        Kind::Trigger => Some("DeleteTrigger"),
        Kind::Delivery => Some("DeleteDelivery"),
        _ => None,
    }
}

impl Present {
    /// The definitions that belong in the caller's file.
    pub(crate) fn own_entries(&self) -> impl DoubleEndedIterator<Item = (&(Kind, String), &Values)> {
        self.entries.iter().filter(|((kind, name), values)| self.owns(*kind, name, values))
    }

    /// Whether a name matches the caller's patterns of streams.
    pub(crate) fn has_name(&self, name: &str) -> bool {
        is_within(self.caller.as_ref().and_then(|caller| caller.streams.as_ref()), name)
    }

    fn has_group(&self, name: &str) -> bool {
        is_within(self.caller.as_ref().and_then(|caller| caller.groups.as_ref()), name)
    }

    fn owns(&self, kind: Kind, name: &str, values: &Values) -> bool {
        let (stream, reader) = name.split_once('/').unwrap_or_default();
        match kind {
            // The file could not be applied elsewhere without the secret of every key that was made by hand.
            Kind::AccessKey => self.has_name(name) && self.is_declared(name),
            Kind::Consumer => self.has_name(stream),
            Kind::Group => self.has_name(stream) && self.has_group(reader),
            Kind::Queue => self.has_name(&values["stream"].text()) && self.has_group(name),
            Kind::Trigger | Kind::Delivery => self.has_name(&values["stream"].text()),
            Kind::Schedule => self.has_name(&values["into"].text()),
            Kind::Function if !self.may_change(kind) => self.has_name(name) || self.is_called_by_own_job(name),
            // These belong to the whole cluster, and so to a key for all names.
            Kind::Tiering | Kind::BackupSchedule | Kind::Quota | Kind::KmsKey => self.has_name(""),
            // The export of a cluster without encryption must not disable it in another cluster.
            Kind::Encryption => self.has_name("") && encryption::coverage(values) > 0,
            _ => self.has_name(name),
        }
    }

    fn is_called_by_own_job(&self, function: &str) -> bool {
        self.entries.values().any(|job| job["function"] == function && self.has_name(&job["stream"].text()))
    }

    fn is_declared(&self, id: &str) -> bool {
        self.keys.get(id).is_some_and(|key| key.created_by_apply && !key.from_file)
    }

    /// Whether this is the access key or the role that applies the file.
    pub(crate) fn is_caller(&self, kind: Kind, name: &str) -> bool {
        kind.is_key() && self.caller.as_ref().is_some_and(|caller| caller.id == name)
    }

    /// Whether the cluster has this definition, and the file is responsible for it but lacks it.
    pub(crate) fn is_missing_from(&self, file: &Definitions, key @ (kind, name): &(Kind, String)) -> bool {
        let is_managed = match kind {
            // A file that does not mention quotas or encryption must not remove them.
            Kind::Quota | Kind::KmsKey => file.sections.contains(kind),
            Kind::Encryption => false,
            _ => !kind.is_key() || (file.sections.contains(kind) && self.is_declared(name)),
        };
        let is_own = self.entries.get(key).is_some_and(|values| self.owns(*kind, name, values));
        is_managed && is_own && !file.entries.contains_key(key)
    }

    /// Whether the caller may prune this kind. A key without patterns has no names of its own, so its actions decide.
    pub(crate) fn may_prune(&self, kind: Kind) -> bool {
        let for_all_names = self.caller.as_ref().filter(|caller| caller.streams.is_none());
        let allowed = for_all_names.and_then(|caller| caller.allowed.as_ref());
        let has_action = allowed.zip(deleting_action(kind)).is_none_or(|(allowed, action)| {
            allowed.iter().any(|pattern| matches_pattern(&pattern.to_ascii_lowercase(), &action.to_ascii_lowercase()))
        });
        has_action && self.may_change(kind)
    }
}
