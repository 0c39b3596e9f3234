//! The people who look at the console, each with a client of their own.
//!
//! Holds: two viewers share no client, because a client keeps what its key was allowed to see. At most [`VIEWERS_MAX`]
//! clients are kept, and none for long after its last page.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_access::{Peer, secrets_of, vouch_for};
use thalweg_client::{Client, Credentials, Secret};
use thalweg_memory::Share;
use tokio::time::Instant;

use crate::ConsoleParts;

const VIEWERS_MAX: usize = 32;
/// An idle client still has connections, and follows the routing of streams.
pub(crate) const KEPT_FOR: Duration = Duration::from_secs(60);
/// How long a call for a page may take.
const CALL_TIMEOUT: Duration = Duration::from_secs(8);

/// On whose behalf the console calls the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Viewer {
    /// The access key of the session; none where the cluster requires none.
    pub(crate) key: Option<String>,
    pub(crate) peer: Peer,
}

impl Viewer {
    /// The view of a shared pool for the viewer's access key, or for its address.
    pub(crate) fn share_of(&self, pool: &Share) -> Share {
        pool.for_tenant(&thalweg_access::tenant_name(self.key.as_deref(), Some(self.peer)).unwrap_or_default())
    }
}

/// The clients of recent viewers, that of the longest absent one first.
#[derive(Default)]
pub(crate) struct Viewers(Mutex<Vec<(Viewer, Client, Instant)>>);

impl Viewers {
    pub(crate) fn client(&self, viewer: &Viewer, parts: &ConsoleParts) -> Client {
        let mut kept = self.0.lock();
        let place = kept.iter().position(|(known, ..)| known == viewer);
        let client = match place {
            Some(place) => kept.remove(place).1,
            None => parts.client.with_credentials(credentials(viewer, parts)).with_request_timeout(CALL_TIMEOUT),
        };
        if kept.len() == VIEWERS_MAX {
            kept.remove(0);
        }
        kept.push((viewer.clone(), client.clone(), Instant::now()));
        client
    }

    pub(crate) fn forget_idle(&self) {
        self.0.lock().retain(|(.., used)| used.elapsed() < KEPT_FOR);
    }
}

/// Each call looks the secret up anew, so a key that is deleted stops working at once.
fn credentials(viewer: &Viewer, parts: &ConsoleParts) -> Credentials {
    let known = Arc::new((viewer.clone(), parts.catalog.clone(), parts.clock.clone()));
    let for_voucher = known.clone();
    let key = move || {
        let (viewer, catalog, clock) = &*known;
        let (key, catalog) = (viewer.key.clone()?, catalog.borrow().clone());
        let secret = Secret::new(secrets_of(&catalog, &key, clock.now()).first()?.to_string());
        Some((key, secret))
    };
    Credentials::from_source(key, parts.clock.clone()).vouching(move || {
        let (viewer, catalog, clock) = &*for_voucher;
        vouch_for(&catalog.borrow(), viewer.peer, viewer.key.as_deref(), clock.now())
    })
}
