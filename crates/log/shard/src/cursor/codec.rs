//! Changes of cursors as bytes, in the head of a log entry and in the saved state of a shard.
//!
//! ```text
//! set:     flags u8 │ group │ generation u64 │ token u64 │ owner │ done? │ note? │ destination u64?
//! remove:  128   u8 │ group │ generation u64
//! count:   129   u8 │ group │ generation u64 │ 5 × [records u64 │ last, ms u64] │ error?      (feature level 4)
//! drop:    130   u8 │ group │ generation u64                                                  (feature level 4)
//! commit:  131   u8 │ group │ generation u64 │ partition u16 │ offset u64 │ length u16 │ text     (feature level 4)
//! commits: 132   u8 │ group │ generation u64 │ count u16: [partition, offset, text as above] …      (feature level 5)
//! If the highest bit of a commit's length is set, a leader epoch u32 follows its text       (feature level 7)
//! error? = 0 u8, or 1 u8 │ at, ms u64 │ length u16 │ bytes
//! group, owner = length u8, bytes;  done = index u64 │ record u32 │ arrived, s u64
//! note = number u64 │ length u16 │ bytes
//! flags: 1 released, 2 finished, 4 done follows, 8 note follows (feature level 3), 16 destination follows (feature level 6)
//! ```

use bytes::{Buf, BufMut, Bytes, BytesMut};
use thalweg_types::{ERROR_BYTES_MAX, Partition, ReaderCounts, ReaderError, Tally, UnixMillis};

use super::commits::packed_bytes;
use super::{
    Commit, Cursor, CursorChange, CursorTable, DonePosition, GROUP_BYTES_MAX, NAME_BYTES_MAX, NOTE_BYTES_MAX, Note,
    ReaderKey,
};

const RELEASED: u8 = 1;
const FINISHED: u8 = 2;
const HAS_DONE: u8 = 4;
const HAS_NOTE: u8 = 8;
const HAS_DESTINATION: u8 = 16;
const REMOVED: u8 = 128;
const COUNTED: u8 = 129;
const COUNTS_DROPPED: u8 = 130;
const COMMITTED: u8 = 131;
const COMMITTED_PACKED: u8 = 132;
const HAS_LEADER_EPOCH: u16 = 1 << 15;
const DONE_BYTES: usize = 20;

/// The fewest bytes of a change.
pub(crate) const CHANGE_BYTES_MIN: usize = 10;
/// The most bytes of a change without its note or its error.
const CHANGE_BYTES_MAX: usize = 1 + (1 + GROUP_BYTES_MAX) + (1 + NAME_BYTES_MAX) + 16 + DONE_BYTES + NOTE_HEAD_BYTES;
const NOTE_HEAD_BYTES: usize = 18;
/// The most bytes of the changes in one entry, whose head has at most 64 KiB.
const ENTRY_BYTES_MAX: usize = 48 * 1024;

/// Divides changes into parts that each fit into one entry.
pub(crate) fn entries(changes: Vec<CursorChange>) -> Vec<Vec<CursorChange>> {
    let (mut entries, mut bytes) = (Vec::new(), usize::MAX);
    for change in changes {
        let text = match &change {
            CursorChange::Set { cursor, .. } => cursor.note.text.len(),
            CursorChange::Count { .. } => ERROR_BYTES_MAX,
            CursorChange::Commit { commit, .. } => commit.metadata.len(),
            CursorChange::Commits { commits, .. } => commits.iter().map(|(_, commit)| packed_bytes(commit)).sum(),
            CursorChange::Remove { .. } | CursorChange::DropCounts { .. } => 0,
        };
        let added = CHANGE_BYTES_MAX + text;
        match entries.last_mut() {
            Some(entry) if bytes + added <= ENTRY_BYTES_MAX => {
                let entry: &mut Vec<CursorChange> = entry;
                (bytes, _) = (bytes + added, entry.push(change));
            }
            _ => (bytes, _) = (added, entries.push(vec![change])),
        }
    }
    entries
}

pub(crate) fn put(to: &mut BytesMut, change: &CursorChange) {
    match change {
        CursorChange::Remove { group, generation } => {
            to.put_u8(REMOVED);
            put_name(to, group);
            to.put_u64_le(*generation);
        }
        CursorChange::Set { group, cursor } => put_cursor(to, group, cursor),
        CursorChange::Count { reader, counts } => put_counts(to, reader, counts),
        CursorChange::Commit { reader, partition, commit } => put_commit(to, reader, *partition, commit),
        CursorChange::Commits { reader, commits } => {
            put_packed(to, reader, commits.iter().map(|(partition, commit)| (partition, commit)));
        }
        CursorChange::DropCounts { reader } => put_reader(to, COUNTS_DROPPED, reader),
    }
}

fn put_reader(to: &mut BytesMut, kind: u8, reader: &ReaderKey) {
    to.put_u8(kind);
    put_name(to, &reader.group);
    to.put_u64_le(reader.generation);
}

fn put_commit(to: &mut BytesMut, reader: &ReaderKey, partition: Partition, commit: &Commit) {
    put_reader(to, COMMITTED, reader);
    put_position(to, partition, commit);
}

fn put_packed<'c>(
    to: &mut BytesMut,
    reader: &ReaderKey,
    commits: impl ExactSizeIterator<Item = (&'c Partition, &'c Commit)>,
) {
    put_reader(to, COMMITTED_PACKED, reader);
    to.put_u16_le(commits.len() as u16);
    commits.for_each(|(partition, commit)| put_position(to, *partition, commit));
}

fn put_position(to: &mut BytesMut, partition: Partition, commit: &Commit) {
    to.put_u16_le(partition);
    to.put_u64_le(commit.offset);
    to.put_u16_le(commit.metadata.len() as u16 | commit.leader_epoch.map_or(0, |_| HAS_LEADER_EPOCH));
    to.put_slice(commit.metadata.as_bytes());
    if let Some(epoch) = commit.leader_epoch {
        to.put_u32_le(epoch);
    }
}

fn put_counts(to: &mut BytesMut, reader: &ReaderKey, counts: &ReaderCounts) {
    put_reader(to, COUNTED, reader);
    for tally in counts.tallies() {
        to.put_u64_le(tally.records);
        to.put_u64_le(tally.last.0);
    }
    to.put_u8(counts.error.is_some().into());
    if let Some(error) = &counts.error {
        to.put_u64_le(error.at().0);
        to.put_u16_le(error.text().len() as u16);
        to.put_slice(error.text().as_bytes());
    }
}

fn put_cursor(to: &mut BytesMut, group: &str, cursor: &Cursor) {
    let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
    to.put_u8(
        flag(cursor.released, RELEASED)
            | flag(cursor.finished, FINISHED)
            | flag(cursor.done.is_some(), HAS_DONE)
            | flag(cursor.note != Note::default(), HAS_NOTE)
            | flag(cursor.note.destination != 0, HAS_DESTINATION),
    );
    put_name(to, group);
    to.put_u64_le(cursor.generation);
    to.put_u64_le(cursor.token);
    put_name(to, &cursor.owner);
    if let Some(done) = cursor.done {
        to.put_u64_le(done.index);
        to.put_u32_le(done.record);
        to.put_u64_le(done.arrived_secs);
    }
    if cursor.note != Note::default() {
        // Notes are checked before they get here.
        let text = &cursor.note.text[..cursor.note.text.len().min(NOTE_BYTES_MAX)];
        to.put_u64_le(cursor.note.number);
        to.put_u16_le(text.len() as u16);
        to.put_slice(text);
    }
    if cursor.note.destination != 0 {
        to.put_u64_le(cursor.note.destination);
    }
}

/// Names are checked before they get here. A longer one would make the entry unreadable, so it is cut.
fn put_name(to: &mut BytesMut, name: &str) {
    let name = &name[..name.floor_char_boundary(GROUP_BYTES_MAX)];
    to.put_u8(name.len() as u8);
    to.put_slice(name.as_bytes());
}

/// The next change; `None` if the bytes are none.
pub(crate) fn get(from: &mut &[u8]) -> Option<CursorChange> {
    let flags = from.try_get_u8().ok()?;
    let group = get_name(from)?;
    let generation = from.try_get_u64_le().ok()?;
    match flags {
        REMOVED => return Some(CursorChange::Remove { group, generation }),
        COUNTED => {
            return Some(CursorChange::Count { reader: ReaderKey { group, generation }, counts: get_counts(from)? });
        }
        COMMITTED => {
            let (partition, commit) = get_position(from)?;
            return Some(CursorChange::Commit { reader: ReaderKey { group, generation }, partition, commit });
        }
        COMMITTED_PACKED => {
            let count = from.try_get_u16_le().ok()?;
            let commits = (0..count).map(|_| get_position(from)).collect::<Option<_>>()?;
            return Some(CursorChange::Commits { reader: ReaderKey { group, generation }, commits });
        }
        COUNTS_DROPPED => return Some(CursorChange::DropCounts { reader: ReaderKey { group, generation } }),
        _ => {}
    }
    if flags & !(RELEASED | FINISHED | HAS_DONE | HAS_NOTE | HAS_DESTINATION) != 0 {
        return None;
    }
    let (token, owner) = (from.try_get_u64_le().ok()?, get_name(from)?);
    let done = if flags & HAS_DONE != 0 { Some(get_done(from)?) } else { None };
    let mut note = if flags & HAS_NOTE != 0 { get_note(from)? } else { Note::default() };
    if flags & HAS_DESTINATION != 0 {
        note.destination = from.try_get_u64_le().ok()?;
    }
    let (released, finished) = (flags & RELEASED != 0, flags & FINISHED != 0);
    Some(CursorChange::Set { group, cursor: Cursor { generation, token, owner, released, done, finished, note } })
}

fn get_position(from: &mut &[u8]) -> Option<(Partition, Commit)> {
    let partition = from.try_get_u16_le().ok()?;
    let offset = from.try_get_u64_le().ok()?;
    let length = from.try_get_u16_le().ok()?;
    let metadata = str::from_utf8(from.split_off(..usize::from(length & !HAS_LEADER_EPOCH))?).ok()?.to_owned();
    let leader_epoch = if length & HAS_LEADER_EPOCH != 0 { Some(from.try_get_u32_le().ok()?) } else { None };
    Some((partition, Commit { offset, metadata, leader_epoch }))
}

fn get_counts(from: &mut &[u8]) -> Option<ReaderCounts> {
    let mut tallies = ReaderCounts::default().tallies();
    for tally in &mut tallies {
        *tally = Tally { records: from.try_get_u64_le().ok()?, last: UnixMillis(from.try_get_u64_le().ok()?) };
    }
    let error = match from.try_get_u8().ok()? {
        0 => None,
        1 => {
            // An error has the layout of a note.
            let Note { number: at, text, .. } = get_note(from)?;
            Some(ReaderError::new(str::from_utf8(&text).ok()?, UnixMillis(at)))
        }
        _ => return None,
    };
    Some(ReaderCounts::from_parts(tallies, error))
}

fn get_done(from: &mut &[u8]) -> Option<DonePosition> {
    let (index, record) = (from.try_get_u64_le().ok()?, from.try_get_u32_le().ok()?);
    Some(DonePosition { index, record, arrived_secs: from.try_get_u64_le().ok()? })
}

fn get_note(from: &mut &[u8]) -> Option<Note> {
    let (number, length) = (from.try_get_u64_le().ok()?, usize::from(from.try_get_u16_le().ok()?));
    let (text, rest) = from.split_at_checked(length)?;
    *from = rest;
    Some(Note { number, text: Bytes::copy_from_slice(text), destination: 0 })
}

fn get_name(from: &mut &[u8]) -> Option<String> {
    let length = usize::from(from.try_get_u8().ok()?);
    let (name, rest) = from.split_at_checked(length)?;
    *from = rest;
    String::from_utf8(name.to_vec()).ok()
}

/// All commits, cursors and counts: their number, and a change for each.
pub(crate) fn put_all(to: &mut BytesMut, cursors: &CursorTable) {
    let commit_changes =
        cursors.commits.values().map(|commits| if commits.is_packed { 1 } else { commits.size().count });
    to.put_u32_le((cursors.cursors.len() + cursors.counts.len() + commit_changes.sum::<usize>()) as u32);
    for (reader, commits) in &cursors.commits {
        if commits.is_packed {
            put_packed(to, reader, commits.iter());
        } else {
            commits.iter().for_each(|(partition, commit)| put_commit(to, reader, *partition, commit));
        }
    }
    cursors.iter().for_each(|(group, cursor)| put_cursor(to, group, cursor));
    cursors.all_counts().for_each(|(reader, counts)| put_counts(to, reader, counts));
}

/// As many cursors as were counted before.
pub(crate) fn get_all(from: &mut &[u8], count: usize) -> Option<CursorTable> {
    let mut cursors = CursorTable::default();
    for _ in 0..count {
        cursors.apply(&get(from)?);
    }
    Some(cursors)
}
