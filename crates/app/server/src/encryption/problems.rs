//! Derives a node's problems with encryption keys from the catalog and from recent failures.
//!
//! Holds: there is one problem per key and kind of failure. Its text names no stream, because every access key may read
//! the problems of the cluster.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_catalog::Catalog;
use thalweg_encryption::{FailureKind, KeyError};
use thalweg_types::{KeyVersion, StreamName};

/// The texts are sent to all nodes, and a node without its key file may lack thousands of keys.
const TEXTS_MAX: usize = 5;

/// What to do when the memory of the nodes may hold the last copy of a key.
pub(super) const HOW_TO_SAVE: &str = "Do not restart the node before you have restored the file from another node or \
    your saved copy. If no copy exists, a backup does not help, because it stays encrypted: stop the producers, and \
    save each stream that `thalweg admin encryption status` lists with \
    `thalweg tail STREAM --from oldest --no-follow -o json > FILE`. Then give all nodes a new key, and run \
    `thalweg admin encryption use-key NAME`, `thalweg stream create NEW_STREAM --encryption-key NAME` and \
    `thalweg put NEW_STREAM --input json < FILE`";

/// The problem of a node whose key file has lost these keys.
pub(super) fn only_in_memory(keys: &BTreeSet<KeyVersion>) -> Option<String> {
    let first = keys.first()?;
    let more = if keys.len() > 1 { format!(" and {} more", keys.len() - 1) } else { String::new() };
    Some(format!(
        "`encryption_key_file` has lost encryption key {first}{more}, which streams still need. The node continues \
         with a copy that is only in memory. {HOW_TO_SAVE}"
    ))
}

/// Why the streams need a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    /// At least one stream encrypts its new records with it.
    Writing,
    /// Only records that are still retained were encrypted with it.
    Reading,
}

/// The keys that every node needs, because any node may receive a replica of any stream.
pub(super) fn needs(catalog: &Catalog) -> BTreeMap<KeyVersion, Need> {
    let needs = catalog.needed_keys().into_iter().map(|(key, streams)| {
        let writes =
            |name: &StreamName| catalog.stream(name).is_some_and(|stream| stream.encryption.key.as_ref() == Some(&key));
        let need = if streams.iter().any(writes) { Need::Writing } else { Need::Reading };
        (key, need)
    });
    needs.collect()
}

pub(super) struct KeyProblems(BTreeMap<(FailureKind, Option<KeyVersion>), String>);

impl KeyProblems {
    pub(super) fn find(
        needs: &BTreeMap<KeyVersion, Need>,
        is_present: impl Fn(&KeyVersion) -> bool,
        failures: Vec<KeyError>,
    ) -> KeyProblems {
        let missing = needs.keys().filter(|key| !is_present(key)).map(|key| KeyError::Missing { key: key.clone() });
        let mut found = BTreeMap::new();
        for error in missing.chain(failures) {
            found.entry((error.kind(), error.key())).or_insert_with(|| describe(&error, needs));
        }
        KeyProblems(found)
    }

    pub(super) fn counts(&self) -> BTreeMap<FailureKind, usize> {
        FailureKind::ALL.map(|kind| (kind, self.0.keys().filter(|(found, _)| *found == kind).count())).into()
    }

    pub(super) fn texts(self) -> Vec<String> {
        let total = self.0.len();
        let summary = (total > TEXTS_MAX).then(|| {
            format!(
                "only {TEXTS_MAX} of {total} problems with encryption keys are shown; `thalweg admin encryption status` \
                 lists all keys"
            )
        });
        self.0.into_values().take(TEXTS_MAX).chain(summary).collect()
    }
}

fn describe(error: &KeyError, needs: &BTreeMap<KeyVersion, Need>) -> String {
    let KeyError::Missing { key } = error else { return error.to_string() };
    let effect = match needs.get(key) {
        Some(Need::Writing) => "can neither write nor read the streams that use it",
        Some(Need::Reading) | None => "cannot read the retained records that were encrypted with it",
    };
    format!("{error}. Until then, this node {effect}; `thalweg admin encryption status` lists the streams")
}

#[cfg(test)]
mod tests {
    use thalweg_types::{KeyFingerprint, KeyName};

    use super::*;

    fn key(byte: u8) -> KeyVersion {
        KeyVersion::file(KeyName::default(), KeyFingerprint([byte; 8]))
    }

    #[test]
    fn a_missing_key_is_one_problem_with_or_without_traffic() {
        let needs = BTreeMap::from([(key(1), Need::Reading), (key(2), Need::Writing), (key(3), Need::Writing)]);
        let texts = |failures| KeyProblems::find(&needs, |needed| *needed == key(3), failures).texts();
        let idle = texts(Vec::new());
        assert_eq!(idle.len(), 2);
        assert!(idle[0].contains("0101010101010101") && idle[0].contains("cannot read the retained records"));
        assert!(idle[1].contains("0202020202020202") && idle[1].contains("neither write nor read"));
        assert_eq!(texts(vec![KeyError::Missing { key: key(2) }; 3]), idle);
    }

    #[test]
    fn many_missing_keys_are_summarized_and_do_not_hide_a_failed_authentication() {
        let needs = (0..100).map(|byte| (key(byte), Need::Writing)).collect();
        let found = KeyProblems::find(&needs, |_| false, vec![KeyError::Authentication { key: Some(key(200)) }]);
        assert_eq!(found.counts()[&FailureKind::Missing], 100);
        let texts = found.texts();
        assert_eq!(texts.len(), TEXTS_MAX + 1);
        assert!(texts[0].contains("failed authentication") && texts[TEXTS_MAX].contains("of 101 problems"));
    }
}
