//! The record objects that earlier backups have written for a shard, and which parts of its log are still to be copied.
//!
//! `verify` leaves a mark beside each object that is damaged or missing:
//!
//! ```text
//! 00000000000010-00000000000020-…-<sha256>.records            10 to 19
//! 00000000000010-00000000000020-…-<sha256>.records.damaged    the object is to be written again
//! 00000000000010-00000000000020-…-<sha256>.records.foreign    by a backup: it is of [another log](crate::set_back), decrypted,
//!                                                             or [retired](crate::agreement)
//! ```
//! Holds: the log is copied again in the same parts. So if no record has expired meanwhile, the new object has the name of
//! the damaged one and takes its place, which mends all backups that share it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use futures::TryStreamExt;
use object_store::path::Path;

use crate::layout::{ObjectKind, RecordObject};
use crate::location::{Store, StoreError};
use crate::store::Found;

/// The ending of marks, after the name of the object.
const MARK: &str = ".damaged";
const FOREIGN: &str = ".foreign";
/// More indexes than a log usually has between two batches: the records between them may have been trimmed.
pub(crate) const LARGE_GAP: u64 = 1 << 17;

/// The record objects of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WrittenObjects {
    /// The longest intact object that begins at an index.
    intact: BTreeMap<u64, RecordObject>,
    /// The longest damaged object that begins at an index.
    damaged: BTreeMap<u64, RecordObject>,
    marked: BTreeSet<RecordObject>,
    foreign: BTreeSet<RecordObject>,
}

/// A part of a shard's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// An earlier backup has it.
    Written(RecordObject),
    /// No backup has it: from the first index up to the second one, which is excluded.
    Missing(u64, u64),
    /// As `Missing`, to be written as one object that takes the place of a damaged one.
    Damaged(u64, u64),
}

impl Part {
    /// Its log indexes.
    pub(crate) fn range(&self) -> Range<u64> {
        match self {
            Part::Written(object) => object.first..object.next,
            Part::Missing(first, next) | Part::Damaged(first, next) => *first..*next,
        }
    }
}

impl WrittenObjects {
    /// From the names in the folder of a shard.
    pub(crate) fn of(found: Vec<Found>, is_scheduled: bool) -> WrittenObjects {
        let foreign = foreign(&found);
        let is_usable = |object: &RecordObject| {
            let is_shared = object.kind == ObjectKind::Shared || is_scheduled && object.kind == ObjectKind::Recent;
            is_shared && !foreign.contains(object)
        };
        let (mut whole, mut damaged, mut marked) = (Vec::new(), Vec::new(), BTreeSet::new());
        for Found { name, bytes, is_archived, .. } in found {
            let name = name.filename().unwrap_or_default();
            if let Some(object) = name.strip_suffix(MARK) {
                marked.extend(object.parse::<RecordObject>().ok().filter(is_usable));
            } else if let Some(object) = name.parse::<RecordObject>().ok().filter(is_usable) {
                // A copy of the folder that broke off leaves short files. A restore could not read an archived object.
                let is_whole = object.bytes == bytes && !is_archived;
                if is_whole { whole.push(object) } else { damaged.push(object) }
            }
        }
        whole.retain(|object| !marked.contains(object));
        damaged.extend(marked.iter().cloned());
        WrittenObjects { intact: longest(whole), damaged: longest(damaged), marked, foreign }
    }

    /// Objects that are known to be intact.
    pub(crate) fn intact(objects: impl Iterator<Item = RecordObject>) -> WrittenObjects {
        WrittenObjects { intact: longest(objects.collect()), ..WrittenObjects::default() }
    }

    /// Whether an object has a mark.
    pub(crate) fn is_marked(&self, object: &RecordObject) -> bool {
        self.marked.contains(object)
    }

    /// Whether an object has been taken for one of another log.
    pub(crate) fn is_foreign(&self, object: &RecordObject) -> bool {
        self.foreign.contains(object)
    }

    /// The intact object that has the batches at `index`.
    pub(crate) fn containing(&self, index: u64) -> Option<&RecordObject> {
        self.intact.range(..=index).next_back().map(|(_, object)| object).filter(|object| object.next > index)
    }

    /// Leaves out the objects that begin before `index`.
    pub(crate) fn forget_before(&mut self, index: u64) {
        self.intact = self.intact.split_off(&index);
        self.damaged = self.damaged.split_off(&index);
    }

    /// Divides the log from `horizon`, its oldest record, to `end`. Parts that earlier backups have are used also beyond
    /// the end.
    pub(crate) fn parts(&self, horizon: u64, end: u64) -> Vec<Part> {
        let mut parts = Vec::new();
        let mut next = self.beginning(horizon);
        loop {
            let intact = self.intact.get(&next);
            let is_longer = |damaged: &&RecordObject| intact.is_none_or(|intact| intact.next < damaged.next);
            let damaged = self.damaged.get(&next).filter(is_longer).filter(|_| next < end);
            let part = match (damaged, intact) {
                (Some(damaged), _) => Part::Damaged(next, damaged.next.min(end)),
                (None, Some(intact)) => Part::Written(intact.clone()),
                (None, None) if next < end => Part::Missing(next, self.next_beginning(next).unwrap_or(end).min(end)),
                (None, None) => return parts,
            };
            next = part.range().end;
            parts.push(part);
        }
    }

    /// The first index of the object that contains `horizon`, or `horizon` itself.
    fn beginning(&self, horizon: u64) -> u64 {
        let contains = |object: &&RecordObject| (object.first..object.next).contains(&horizon);
        // What has expired since cannot be copied again. A restore needs the names of objects to say where they begin.
        let can_be_copied = |object: &&RecordObject| horizon - object.first < LARGE_GAP;
        let intact = self.intact.values().filter(contains);
        let damaged = self.damaged.values().filter(contains).filter(can_be_copied);
        damaged.chain(intact).max_by_key(|object| object.next).map_or(horizon, |object| object.first)
    }

    /// Where the next object begins after `index`.
    fn next_beginning(&self, index: u64) -> Option<u64> {
        let after = |objects: &BTreeMap<u64, RecordObject>| objects.range(index + 1..).next().map(|(first, _)| *first);
        [after(&self.intact), after(&self.damaged)].into_iter().flatten().min()
    }
}

fn foreign(found: &[Found]) -> BTreeSet<RecordObject> {
    found.iter().filter_map(|found| found.name.filename()?.strip_suffix(FOREIGN)?.parse().ok()).collect()
}

/// Whether a name is that of an object, or of its mark, which a program of an earlier release has written without the
/// headers of its records.
pub(crate) fn lacks_headers(name: &Path, first_extended: Option<u64>) -> bool {
    let name = object_of_any_mark(name).unwrap_or_else(|| name.clone());
    let object = name.filename().and_then(|name| name.parse::<RecordObject>().ok());
    object.is_some_and(|object| object.needs_headers(first_extended) && !object.keeps_headers)
}

/// The whole objects in the folder of a shard that some backup may use.
pub(crate) fn furthest_first(found: &[Found]) -> Vec<RecordObject> {
    let foreign = foreign(found);
    let whole = |found: &Found| found.name.filename()?.parse().ok().filter(|it: &RecordObject| it.bytes == found.bytes);
    let mut objects: Vec<RecordObject> = found.iter().filter(|found| !found.is_archived).filter_map(whole).collect();
    objects.retain(|object| object.kind != ObjectKind::Unconfirmed && !foreign.contains(object));
    objects.sort_by_key(|object| std::cmp::Reverse(object.next));
    objects
}

/// Keeps later backups from using an object. Those that name it are not affected.
pub(crate) async fn set_foreign(store: &Store, object: &Path) -> Result<(), StoreError> {
    store
        .put(&Path::from(format!("{object}{FOREIGN}")), vec![Bytes::from_static(b"The shard has other records.\n")])
        .await
}

/// Does the same for all objects that end after an index. Returns where the last one ends, or zero if there is none.
pub(crate) async fn set_foreign_from(store: &Store, found: &[Found], index: u64) -> Result<u64, StoreError> {
    let foreign = foreign(found);
    let object = |found: &Found| found.name.filename()?.parse().ok().filter(|it: &RecordObject| it.next > index);
    let objects = Vec::from_iter(found.iter().filter_map(|found| Some((&found.name, object(found)?))));
    for (name, _) in objects.iter().filter(|(_, object)| !foreign.contains(object)) {
        set_foreign(store, name).await?;
    }
    Ok(objects.iter().map(|(_, object)| object.next).max().unwrap_or(0))
}

/// Takes that back, for a cluster whose copy has set the mark.
pub(crate) async fn remove_foreign(store: &Store, object: &Path) -> Result<(), StoreError> {
    store.delete(&Path::from(format!("{object}{FOREIGN}"))).await
}

/// The object to which a name belongs, if it is a mark of either kind.
pub(crate) fn object_of_any_mark(mark: &Path) -> Option<Path> {
    marked_object(mark).or_else(|| Path::parse(mark.as_ref().strip_suffix(FOREIGN)?).ok())
}

/// Interrupted backups may have left several objects that begin at one index.
fn longest(objects: Vec<RecordObject>) -> BTreeMap<u64, RecordObject> {
    let mut by_first = BTreeMap::<u64, RecordObject>::new();
    for object in objects {
        let known = by_first.entry(object.first).or_insert_with(|| object.clone());
        if known.next < object.next {
            *known = object;
        }
    }
    by_first
}

fn mark(object: &Path) -> Path {
    Path::from(format!("{object}{MARK}"))
}

/// The object to which a mark belongs; `None` if the name is not that of a mark.
pub(crate) fn marked_object(mark: &Path) -> Option<Path> {
    Path::parse(mark.as_ref().strip_suffix(MARK)?).ok()
}

/// The objects below `folder` that have a mark.
pub(crate) async fn marks(store: &Store, folder: &Path) -> Result<BTreeSet<Path>, StoreError> {
    let marked = |found: Found| marked_object(&found.name);
    store.found(folder).try_filter_map(async |found| Ok(marked(found))).try_collect().await
}

/// Lets the next backup write an object again.
pub(crate) async fn set_mark(store: &Store, object: &Path, what: &str) -> Result<(), StoreError> {
    store.put(&mark(object), vec![Bytes::from(format!("{what}\n"))]).await
}

/// Removes the mark of an object that is intact again.
pub(crate) async fn remove_mark(store: &Store, object: &Path) -> Result<(), StoreError> {
    store.delete(&mark(object)).await
}

#[cfg(test)]
mod tests {
    use thalweg_types::UnixMillis;

    use super::*;

    fn object(first: u64, next: u64) -> RecordObject {
        RecordObject {
            first,
            next,
            records: 1,
            bytes: 1,
            sha256: "0f".repeat(32),
            kind: ObjectKind::Shared,
            keeps_headers: false,
        }
    }

    fn file(name: String, bytes: u64) -> Found {
        Found { name: Path::from(name), bytes, written: UnixMillis(0), is_archived: false }
    }

    fn written(intact: &[(u64, u64)], damaged: &[(u64, u64)]) -> WrittenObjects {
        let found = |name: String| file(name, 1);
        let intact = intact.iter().map(|(first, next)| found(object(*first, *next).to_string()));
        let marks = damaged.iter().map(|(first, next)| found(format!("{}{MARK}", object(*first, *next))));
        WrittenObjects::of(intact.chain(marks).collect(), false)
    }

    /// The parts as text: `2-10` is written, `+10-20` is missing, `!10-20` is damaged.
    fn parts(written: &WrittenObjects, horizon: u64, end: u64) -> String {
        let told = |part: &Part| match part {
            Part::Written(object) => format!("{}-{}", object.first, object.next),
            Part::Missing(first, next) => format!("+{first}-{next}"),
            Part::Damaged(first, next) => format!("!{first}-{next}"),
        };
        written.parts(horizon, end).iter().map(told).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_backup_continues_where_earlier_ones_have_ended() {
        let written = written(&[(20, 30), (2, 10), (10, 15), (10, 20), (40, 50), (15, 17)], &[]);
        assert_eq!(parts(&written, 2, 30), "2-10 10-20 20-30");
        assert_eq!(parts(&written, 2, 35), "2-10 10-20 20-30 +30-35");
        assert_eq!(parts(&written, 12, 25), "10-20 20-30", "what has expired is left out");
        assert_eq!(parts(&written, 2, 60), "2-10 10-20 20-30 +30-40 40-50 +50-60", "only the gap is copied");
        assert_eq!(parts(&written, 45, 50), "40-50");
        assert_eq!(parts(&written, 70, 70), "", "all records have expired");
        assert_eq!(parts(&WrittenObjects::default(), 2, 9), "+2-9");
    }

    #[test]
    fn a_marked_object_is_written_again_in_its_old_limits() {
        let marked = written(&[(2, 10), (10, 20), (20, 30)], &[(10, 20)]);
        assert_eq!(parts(&marked, 2, 40), "2-10 !10-20 20-30 +30-40");
        assert_eq!(parts(&marked, 15, 30), "!10-20 20-30");
        assert_eq!(parts(&marked, 2, 15), "2-10 !10-15");
        let first = written(&[(2, 10), (10, 20)], &[(2, 10)]);
        assert_eq!(parts(&first, 3, 20), "!2-10 10-20");
        let shorter = written(&[(2, 10), (10, 15), (10, 20), (20, 30)], &[(10, 20)]);
        assert_eq!(parts(&shorter, 2, 30), "2-10 !10-20 20-30", "not in the parts of an interrupted backup");
        let replaced = RecordObject { sha256: "aa".repeat(32), ..object(10, 20) };
        let names = [object(2, 10).to_string(), replaced.to_string(), format!("{}{MARK}", object(10, 20))];
        let found = names.map(|name| file(name, 1));
        assert_eq!(
            parts(&WrittenObjects::of(found.into(), false), 2, 20),
            "2-10 10-20",
            "some of its records had expired"
        );
    }

    #[test]
    fn a_damaged_object_of_expired_records_is_not_copied_from_its_beginning() {
        let old = LARGE_GAP + 10;
        let written = written(&[], &[(2, old + 100)]);
        assert_eq!(parts(&written, old, old + 200), format!("+{old}-{}", old + 200));
    }

    #[test]
    fn an_archived_object_is_written_again_and_never_read() {
        let found = |object: RecordObject, is_archived| Found { is_archived, ..file(object.to_string(), 1) };
        let found = vec![found(object(2, 10), false), found(object(10, 20), true)];
        assert_eq!(furthest_first(&found), [object(2, 10)]);
        assert_eq!(parts(&WrittenObjects::of(found, false), 2, 20), "2-10 !10-20");
    }

    #[test]
    fn a_short_file_is_damaged_and_other_files_are_ignored() {
        let files = vec![
            file(object(2, 10).to_string(), 1),
            file(object(10, 20).to_string(), 0),
            file("notes.txt".to_owned(), 7),
            file("notes.txt.damaged".to_owned(), 7),
            file(RecordObject { kind: ObjectKind::Unconfirmed, ..object(10, 30) }.to_string(), 1),
            file(RecordObject { kind: ObjectKind::Recent, ..object(10, 20) }.to_string(), 1),
        ];
        assert_eq!(parts(&WrittenObjects::of(files.clone(), false), 2, 20), "2-10 !10-20");
        assert_eq!(parts(&WrittenObjects::of(files, true), 2, 20), "2-10 10-20", "a schedule uses its recent objects");
    }
}
