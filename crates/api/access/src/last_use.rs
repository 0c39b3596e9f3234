//! When each access key was last used on this node, until the catalog has recorded it.
//!
//! Holds: a key's use is reported once per minute of the clock, however many requests it makes. All busy keys therefore
//! become due together, and share one change of the catalog. Only keys of the catalog are noted, which bounds the table.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use thalweg_catalog::AccessKey;
use thalweg_types::UnixMillis;

use crate::{Access, key_of_signer};

/// The precision of a key's last use.
const PERIOD_MS: u64 = 60_000;
/// A key counts as in use for so long after its last use. This covers a program that runs once per week.
const IN_USE_MS: u64 = 8 * 24 * 3_600_000;

/// Whether a key with this last use still has clients that its expiry would interrupt.
pub fn is_key_in_use(last_used_at: Option<UnixMillis>, now: UnixMillis) -> bool {
    last_used_at.is_some_and(|at| at >= now.minus_ms(IN_USE_MS))
}

/// The uses that the catalog lacks.
#[derive(Default)]
pub(crate) struct LastUses(Mutex<BTreeMap<String, KeyUse>>);

#[derive(Clone, Copy)]
struct KeyUse {
    at: UnixMillis,
    /// Distinguishes the key from a later one with the same id.
    key_created_at: UnixMillis,
    is_reported: bool,
}

fn is_same_period(one: UnixMillis, other: UnixMillis) -> bool {
    one.0 / PERIOD_MS == other.0 / PERIOD_MS
}

fn is_recorded(key: &AccessKey, at: UnixMillis) -> bool {
    key.last_used_at.is_some_and(|recorded| is_same_period(recorded, at))
}

impl LastUses {
    pub(crate) fn note(&self, key: &AccessKey, at: UnixMillis) {
        if is_recorded(key, at) {
            return;
        }
        let mut uses = self.0.lock();
        let is_noted = |noted: &KeyUse| noted.key_created_at == key.created_at && is_same_period(noted.at, at);
        if !uses.get(&key.id).is_some_and(is_noted) {
            uses.insert(key.id.clone(), KeyUse { at, key_created_at: key.created_at, is_reported: false });
        }
    }
}

impl Access {
    /// Notes that a signer's credentials were accepted.
    pub fn note_use(&self, signer: &str) {
        if let Some(key) = self.catalog.borrow().access_key(key_of_signer(signer)) {
            self.last_uses.note(key, self.clock.now());
        }
    }

    /// The uses that this node has to report to the controller.
    pub fn unreported_uses(&self) -> BTreeMap<String, UnixMillis> {
        let catalog = self.catalog();
        let mut uses = self.last_uses.0.lock();
        uses.retain(|id, noted| {
            let key = catalog.access_key(id);
            key.is_some_and(|key| key.created_at == noted.key_created_at && !is_recorded(key, noted.at))
        });
        uses.iter().filter(|(_, noted)| !noted.is_reported).map(|(id, noted)| (id.clone(), noted.at)).collect()
    }

    /// Notes that the controller has accepted these uses. It may have recorded other times, if the clocks differ.
    pub fn mark_uses_reported(&self, reported: &BTreeMap<String, UnixMillis>) {
        for (id, noted) in self.last_uses.0.lock().iter_mut() {
            noted.is_reported |= reported.get(id) == Some(&noted.at);
        }
    }
}
