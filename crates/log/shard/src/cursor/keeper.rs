//! The leader's part in the cursors of consumer groups: it gives out tokens, and collects acknowledgements.
//!
//! ```text
//!   claim ─────────────────► entry, then the answer        no record is handed out before
//!   advance ─► newest ──5 s─► entry for all groups          release and finish: an entry at once
//! ```
//! Holds: an acknowledgement is lost only if the leader dies within seconds and the node that serves the worker dies
//! too, because that node repeats its newest acknowledgement until it is replicated.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_types::ReaderCounts;

use super::codec;
use super::log_bytes::LogBytes;
use super::{Cursor, CursorChange, DonePosition, Note, ReaderKey};
use crate::append::AppendError;
use crate::command::ShardCommand;
use crate::replica::Replica;

/// How long acknowledgements are collected before they enter the log.
const COLLECT: Duration = Duration::from_secs(5);

/// What a leader knows beyond the replicated cursors.
#[derive(Default)]
pub(crate) struct CursorKeeper {
    /// The newest acknowledgements that are not in the log yet, by group.
    newest: Mutex<BTreeMap<String, Cursor>>,
    /// The same for the counts of readers.
    pub(super) counts: Mutex<BTreeMap<ReaderKey, ReaderCounts>>,
    /// One claim at a time gets a token, and one commit at a time is compared with the state.
    pub(crate) claims: tokio::sync::Mutex<()>,
    is_collecting: AtomicBool,
    pub(super) is_counting: AtomicBool,
    /// Made when a group is behind.
    pub(super) log_bytes: Mutex<Option<Box<LogBytes>>>,
}

/// A member that wants to read a shard.
#[derive(Clone, Debug)]
pub(crate) struct Claim {
    pub(crate) key: ReaderKey,
    pub(crate) member: String,
    /// Takes the shard from no other member.
    pub(crate) only_free: bool,
    /// The highest token of the shard's parents.
    pub(crate) token_floor: u64,
    /// Up to where all records count as done if the group has done none in this generation.
    pub(crate) start: Option<DonePosition>,
    /// All groups of the stream at `revision` of the catalog.
    pub(crate) known: Vec<ReaderKey>,
    pub(crate) revision: u64,
}

/// What a member has done with its shard.
#[derive(Clone, Debug)]
pub(crate) struct Advance {
    pub(crate) key: ReaderKey,
    pub(crate) token: u64,
    pub(crate) done: Option<DonePosition>,
    pub(crate) release: bool,
    pub(crate) finish: bool,
    /// The new note, which is replicated together with `done`.
    pub(crate) note: Option<Note>,
    /// The totals of the group in this shard.
    pub(crate) counts: ReaderCounts,
}

/// Why a cursor did not change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CursorError {
    #[error("the consumer group `{group}` was moved to another position or recreated")]
    OtherGeneration { group: String },
    #[error("the shard is assigned to member `{owner}` of the consumer group `{group}`")]
    OtherOwner { group: String, owner: String },
    #[error("member `{owner}` of the consumer group `{group}` has not released the shard")]
    NotFree { group: String, owner: String },
    #[error(transparent)]
    NotReplicated(#[from] AppendError),
}

impl Replica {
    /// Makes a member the owner of this shard. A finished cursor is returned as it is.
    pub(crate) async fn claim_cursor(&self, claim: Claim) -> Result<Cursor, CursorError> {
        let _turn = self.cursor_keeper().claims.lock().await;
        self.must_lead()?;
        let Claim { key, member, only_free, token_floor, start, known, revision } = claim;
        let current = self.newest_cursor(&key.group).unwrap_or_default();
        if current.generation > key.generation {
            return Err(CursorError::OtherGeneration { group: key.group });
        }
        let is_same_generation = current.generation == key.generation;
        if is_same_generation && current.finished {
            return Ok(current);
        }
        let is_held = !current.released && !current.owner.is_empty() && current.owner != member;
        if only_free && is_same_generation && is_held {
            return Err(CursorError::NotFree { group: key.group, owner: current.owner });
        }
        let token = next_token(current.token, token_floor, self.node().clock.now().0);
        let done = current.done.filter(|_| is_same_generation).or(start);
        let note = if is_same_generation { current.note } else { Note::default() };
        let (generation, owner) = (key.generation, member);
        let cursor = Cursor { generation, token, owner, released: false, done, finished: false, note };
        let mut changes = self.state().with(|state| forgotten(state.cursors().iter(), &known, revision));
        changes.push(CursorChange::Set { group: key.group.clone(), cursor });
        self.replicate(changes).await?;
        self.cursor_of_owner(&key, token)
    }

    /// Notes that records are done. Returns the replicated cursor, which may lack the newest ones.
    pub(crate) async fn advance_cursor(self: &Arc<Self>, advance: Advance) -> Result<Cursor, CursorError> {
        self.must_lead()?;
        let Advance { key, token, done, release, finish, note, counts } = advance;
        let replicated = self.cursor_of_owner(&key, token)?;
        self.change_counts(&key, |known| known.merge(&counts));
        let has_note = note.is_some();
        let newest = {
            let mut newest = self.cursor_keeper().newest.lock();
            let kept = newest.entry(key.group.clone()).or_insert_with(|| replicated.clone());
            let note = note.unwrap_or_else(|| replicated.note.clone());
            let change = Cursor { done, released: release, finished: finish, note, ..replicated.clone() };
            if !kept.accept(&change) {
                // What was kept belongs to a later generation, which the log does not show to this leader.
                return Err(CursorError::OtherGeneration { group: key.group });
            }
            kept.clone()
        };
        if newest == replicated {
            self.cursor_keeper().newest.lock().remove(&key.group);
            return Ok(replicated);
        }
        if !release && !finish && !has_note {
            self.collect();
            return Ok(replicated);
        }
        let outcome = self.replicate(vec![CursorChange::Set { group: key.group.clone(), cursor: newest }]).await;
        if let Err(AppendError::NotUpgraded(_)) = outcome {
            // If the leader kept this cursor, every later entry with it would be refused too, also for other groups.
            self.cursor_keeper().newest.lock().remove(&key.group);
        }
        outcome?;
        self.cursor_of_owner(&key, token)
    }

    /// The cursor of a group with all acknowledgements that this replica knows.
    pub(crate) fn newest_cursor(&self, group: &str) -> Option<Cursor> {
        let mut cursor = self.state().with(|state| state.cursors().get(group).cloned())?;
        if let Some(newest) = self.cursor_keeper().newest.lock().get(group)
            && newest.is_held_by(cursor.generation, cursor.token)
        {
            // Children are claimed once their parent is finished. If the next leader did not know of that, the parent would
            // get another owner, with a higher token than theirs.
            cursor.accept(&Cursor { finished: false, ..newest.clone() });
        }
        Some(cursor)
    }

    fn must_lead(&self) -> Result<(), AppendError> {
        let status = self.status();
        if status.leading && !self.is_removed() {
            return Ok(());
        }
        Err(AppendError::NotLeader { leader: status.leader.filter(|leader| *leader != self.node_id()) })
    }

    /// The replicated cursor, if this token is its newest.
    fn cursor_of_owner(&self, key: &ReaderKey, token: u64) -> Result<Cursor, CursorError> {
        let group = key.group.clone();
        match self.state().with(|state| state.cursors().get(&key.group).cloned()) {
            Some(cursor) if cursor.is_held_by(key.generation, token) => Ok(cursor),
            Some(cursor) if cursor.generation == key.generation => {
                Err(CursorError::OtherOwner { group, owner: cursor.owner })
            }
            _ => Err(CursorError::OtherGeneration { group }),
        }
    }

    /// Writes the collected acknowledgements into the log after a while. An idle shard has no such task.
    fn collect(self: &Arc<Self>) {
        if self.cursor_keeper().is_collecting.swap(true, Ordering::AcqRel) {
            return;
        }
        let replica = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(COLLECT).await;
            let keeper = replica.cursor_keeper();
            keeper.is_collecting.store(false, Ordering::Release);
            // They stay in `newest` until they are replicated, because the next owner starts after them.
            let collected = keeper.newest.lock().clone();
            let changes: Vec<CursorChange> =
                collected.into_iter().map(|(group, cursor)| CursorChange::Set { group, cursor }).collect();
            match replica.replicate(changes).await {
                Ok(()) => replica.drop_replicated(),
                // The nodes that serve the workers repeat the acknowledgements.
                Err(error) => tracing::debug!(%error, "acknowledgements were not replicated"),
            }
        });
    }

    fn drop_replicated(&self) {
        let mut newest = self.cursor_keeper().newest.lock();
        self.state().with(|state| {
            newest.retain(|group, kept| {
                let replicated = state.cursors().get(group);
                replicated.is_some_and(|cursor| cursor.is_held_by(kept.generation, kept.token) && cursor != kept)
            });
        });
    }

    /// Writes changes into the log, and with them the counts that were collected.
    pub(crate) async fn replicate(&self, mut changes: Vec<CursorChange>) -> Result<(), AppendError> {
        changes.extend(self.unsaved_counts());
        for changes in codec::entries(changes) {
            self.commit(ShardCommand::Cursors { changes, at: self.node().clock.now() }, Bytes::new()).await?;
        }
        Ok(())
    }
}

/// Tokens are times, so that they rise even if the cursors of earlier owners are gone: with an expired parent, or a
/// group that was deleted. Between owners that are known, they rise whatever the clocks show.
fn next_token(current: u64, floor: u64, now_ms: u64) -> u64 {
    now_ms.max(current.max(floor).saturating_add(1))
}

/// Removes the cursors of groups that no longer exist. Generations are revisions of the catalog, so a group that is
/// unknown at a revision and not younger was deleted.
fn forgotten<'c>(
    cursors: impl Iterator<Item = (&'c String, &'c Cursor)>,
    known: &[ReaderKey],
    revision: u64,
) -> Vec<CursorChange> {
    let is_gone = |group: &String, cursor: &Cursor| {
        cursor.generation <= revision && !known.iter().any(|known| known.group == *group)
    };
    let gone = cursors.filter(|(group, cursor)| is_gone(group, cursor));
    gone.map(|(group, cursor)| CursorChange::Remove { group: group.clone(), generation: cursor.generation }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_above_those_of_the_shard_and_its_parents_even_if_the_clock_is_behind() {
        assert_eq!(next_token(0, 0, 1_000), 1_000);
        assert_eq!(next_token(1_500, 0, 1_000), 1_501);
        assert_eq!(next_token(1_500, 1_700, 1_000), 1_701);
    }

    #[test]
    fn only_cursors_of_deleted_groups_are_forgotten() {
        let cursor = |generation| Cursor { generation, ..Cursor::default() };
        let names = ["kept", "deleted", "newer"].map(str::to_owned);
        let cursors = [cursor(3), cursor(4), cursor(9)];
        let known = [ReaderKey { group: "kept".to_owned(), generation: 3 }];
        let gone = forgotten(names.iter().zip(&cursors), &known, 8);
        assert_eq!(gone, [CursorChange::Remove { group: "deleted".to_owned(), generation: 4 }]);
    }
}
