//! Which version of its connections a delivery uses: the changed one, or the previous one while only that works.
//!
//! Tiering tests new credentials with a listing. A delivery's credentials may allow nothing but writes, so its trial is
//! its next write, which it can always repeat.
//!
//! Holds: previous settings are discarded once the changed ones have worked, they have failed too, or they
//! [may not stand in](Place::may_stand_in_for) any more.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_catalog::{Catalog, Place};
use tokio::sync::watch;
use tokio::time::Instant;

/// How long the previous settings are used before the changed ones are tried again.
const TRIAL_INTERVAL: Duration = Duration::from_secs(10);

/// Finds connections by name.
pub(crate) trait Connections {
    fn connection(&self, name: &str) -> Option<Arc<Place>>;
}

impl Connections for Catalog {
    fn connection(&self, name: &str) -> Option<Arc<Place>> {
        self.place(name).cloned()
    }
}

/// The connections of one delivery on this node.
pub(crate) struct KeptConnections {
    catalog: watch::Receiver<Arc<Catalog>>,
    versions: Mutex<BTreeMap<String, Versions>>,
}

struct Versions {
    previous: Arc<Place>,
    /// The newest version with which a destination was opened.
    tried: Arc<Place>,
    /// The last failure of `tried`.
    rejection: Option<Rejection>,
}

struct Rejection {
    /// `None` once the next trial is due.
    next_trial: Option<Instant>,
    reason: String,
}

impl Versions {
    fn uses_previous(&self) -> bool {
        self.rejection.as_ref().is_some_and(|rejection| rejection.next_trial.is_some())
    }

    fn discard_previous(&mut self) {
        self.previous = self.tried.clone();
        self.rejection = None;
    }
}

impl Connections for KeptConnections {
    fn connection(&self, name: &str) -> Option<Arc<Place>> {
        let newest = self.catalog.borrow().connection(name)?;
        let mut all = self.versions.lock();
        let first = || Versions { previous: newest.clone(), tried: newest.clone(), rejection: None };
        let versions = all.entry(name.to_owned()).or_insert_with(first);
        if !versions.previous.may_stand_in_for(&newest) {
            *versions = first();
        } else if versions.tried != newest {
            versions.tried = newest.clone();
            versions.rejection = None;
        }
        Some(if versions.uses_previous() { versions.previous.clone() } else { newest })
    }
}

impl KeptConnections {
    pub(crate) fn new(catalog: watch::Receiver<Arc<Catalog>>) -> KeptConnections {
        KeptConnections { catalog, versions: Mutex::default() }
    }

    /// Discards revoked settings, even while the delivery has nothing to write.
    pub(crate) async fn follow_revocations(&self) -> Infallible {
        let mut catalogs = self.catalog.clone();
        while catalogs.changed().await.is_ok() {
            let catalog = catalogs.borrow_and_update().clone();
            self.versions.lock().retain(|name, versions| {
                catalog.place(name).is_some_and(|newest| versions.previous.may_stand_in_for(newest))
            });
        }
        std::future::pending().await
    }

    /// Begins the trials that are due. This happens between rounds, so that an outcome belongs to one version.
    pub(crate) fn begin_round(&self) {
        let mut all = self.versions.lock();
        for rejection in all.values_mut().filter_map(|versions| versions.rejection.as_mut()) {
            rejection.next_trial = rejection.next_trial.filter(|at| Instant::now() < *at);
        }
    }

    /// Records that the destination has accepted a write.
    pub(crate) fn note_success(&self) {
        self.versions
            .lock()
            .values_mut()
            .filter(|versions| !versions.uses_previous())
            .for_each(Versions::discard_previous);
    }

    /// Records a failure of the destination.
    pub(crate) fn note_failure(&self, reason: &str) {
        let mut all = self.versions.lock();
        for versions in all.values_mut().filter(|versions| versions.previous != versions.tried) {
            if versions.uses_previous() {
                versions.discard_previous();
            } else {
                let next_trial = Some(Instant::now() + TRIAL_INTERVAL);
                versions.rejection = Some(Rejection { next_trial, reason: reason.to_owned() });
            }
        }
    }

    /// Why the delivery depends on previous settings, if it does.
    pub(crate) fn problem(&self) -> Option<String> {
        let all = self.versions.lock();
        let (name, Rejection { reason, .. }) =
            all.iter().find_map(|(name, versions)| Some((name, versions.rejection.as_ref()?)))?;
        Some(format!(
            "the delivery continues with the previous settings of the connection `{name}` until it moves to another node \
             or restarts. Correct the changed ones with `thalweg connection change`; they failed with: {reason}"
        ))
    }
}
