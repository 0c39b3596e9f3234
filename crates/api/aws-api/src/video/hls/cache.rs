//! The playlists of the sessions that a node has served last.
//!
//! Holds: they take about [`BYTES_MAX`] at most. A session that was dropped is read from the log again.

use std::collections::VecDeque;
use std::sync::Arc;

use thalweg_types::StreamId;

use super::playlist::{Playlist, Segment};
use super::token::Session;

pub(super) const BYTES_MAX: usize = 8 * 1024 * 1024;
/// Mostly what its timeline remembers.
const SESSION_BYTES: usize = 5 * 1024;

/// Requests for one playlist wait for each other, so that the log is read once.
type Shared = Arc<tokio::sync::Mutex<Playlist>>;

/// The most recently used first.
#[derive(Default)]
pub(in crate::video) struct Playlists(parking_lot::Mutex<VecDeque<((StreamId, Session), Shared)>>);

impl Playlists {
    /// The playlist of the same session, or else this one.
    pub(super) fn get_or(&self, stream: StreamId, new: Playlist) -> Shared {
        let key = (stream, new.session);
        let mut all = self.0.lock();
        let known = all.iter().position(|(known, _)| *known == key).and_then(|at| all.remove(at));
        let shared = known.map_or_else(|| Arc::new(new.into()), |(_, shared)| shared);
        all.push_front((key, shared.clone()));
        let mut bytes = 0;
        all.retain(|((_, session), _)| {
            // A buffer that grows has up to twice its content.
            bytes += SESSION_BYTES + 2 * session.segments as usize * size_of::<Segment>();
            bytes <= BYTES_MAX
        });
        shared
    }
}
