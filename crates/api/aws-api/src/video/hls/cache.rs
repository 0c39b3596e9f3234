//! The playlists of the sessions that a node has served last.
//!
//! Holds: they take about [`BYTES_MAX`] at most, and the tenant that holds most loses a session first. A session
//! that was dropped is read from the log again.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use thalweg_types::StreamId;

use super::playlist::{LEAD_IN_MAX, Playlist, Segment};
use super::token::Session;

pub(super) const BYTES_MAX: usize = 8 * 1024 * 1024;
/// Mostly what its timeline remembers.
const SESSION_BYTES: usize = 5 * 1024;

/// Requests for one playlist wait for each other, so that the log is read once.
type Shared = Arc<tokio::sync::Mutex<Playlist>>;

struct Cached {
    key: (StreamId, Session),
    tenant: String,
    playlist: Shared,
}

impl Cached {
    /// A buffer that grows has up to twice its content.
    fn bytes(&self) -> usize {
        SESSION_BYTES + 2 * (self.key.1.segments as usize + LEAD_IN_MAX) * size_of::<Segment>()
    }
}

/// The most recently used first.
#[derive(Default)]
pub(in crate::video) struct Playlists(parking_lot::Mutex<VecDeque<Cached>>);

impl Playlists {
    /// The playlist of the same session, or else this one.
    pub(super) fn get_or(&self, tenant: &str, stream: StreamId, new: Playlist) -> Shared {
        let key = (stream, new.session);
        let mut all = self.0.lock();
        let known = all.iter().position(|known| known.key == key).and_then(|at| all.remove(at));
        let cached = known.unwrap_or_else(|| Cached { key, tenant: tenant.to_owned(), playlist: Arc::new(new.into()) });
        let shared = cached.playlist.clone();
        all.push_front(cached);
        while all.iter().map(Cached::bytes).sum::<usize>() > BYTES_MAX {
            let at = oldest_of_largest_tenant(&all);
            all.remove(at);
        }
        shared
    }
}

fn oldest_of_largest_tenant(all: &VecDeque<Cached>) -> usize {
    let mut held = BTreeMap::<&str, usize>::new();
    for cached in all {
        *held.entry(&cached.tenant).or_default() += cached.bytes();
    }
    (0..all.len()).max_by_key(|at| held[all[*at].tenant.as_str()]).unwrap_or(0)
}
