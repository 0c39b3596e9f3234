//! The names of the objects of all backups at one location.
//!
//! ```text
//! backups/<id>.json                                           one backup
//! streams/<stream>/<sha256>.json                              one stream of a backup, and its record objects
//! tables/<table>/<sha256>.json                                one lease table of a backup
//! records/<cluster>/<stream id>/<shard>/<first>-<next>-<records>-<bytes>-<sha256>.records
//! records/…                                                   …-<sha256>.unconfirmed or .recent
//! records/…                                                   …-<sha256>-headers and one of these endings
//! removed/<time of a deletion>/records/… and streams/…        objects that no backup needs any more
//! ```
//! `<first>` and `<next>` are log indexes: the object has every batch from the first one on, and the next
//! object continues at the second one. So the objects of a shard can be found by their names alone. The
//! cluster and the incarnation of the stream are part of the name, because an index has one batch only within
//! them.

use std::fmt;
use std::str::FromStr;

use object_store::path::Path;
use thalweg_types::{ShardId, StreamId, StreamName, UnixMillis};

const KEEPS_HEADERS: &str = "-headers";

/// Which backups may use a record object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ObjectKind {
    /// All.
    Shared,
    /// The one that has copied it, because the cluster may have replaced its records by others.
    Unconfirmed,
    /// Those of the cluster's schedule. It is small, and is deleted soon after it was merged.
    Recent,
}

impl ObjectKind {
    const ALL: [ObjectKind; 3] = [ObjectKind::Shared, ObjectKind::Unconfirmed, ObjectKind::Recent];

    fn ending(self) -> &'static str {
        match self {
            ObjectKind::Shared => ".records",
            ObjectKind::Unconfirmed => ".unconfirmed",
            ObjectKind::Recent => ".recent",
        }
    }
}

/// One record object of a shard.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RecordObject {
    /// The log index at which it begins.
    pub(crate) first: u64,
    /// The log index at which the next object begins.
    pub(crate) next: u64,
    /// Records in it, without those of base batches.
    pub(crate) records: u64,
    /// Its size.
    pub(crate) bytes: u64,
    /// The SHA-256 of its content in hexadecimal digits.
    pub(crate) sha256: String,
    pub(crate) kind: ObjectKind,
    /// Whether it ends after the shard's first batch with headers or offsets, and was written by a program that keeps them.
    pub(crate) keeps_headers: bool,
}

impl RecordObject {
    /// Whether it ends after this index, at which the shard has its first batch with headers or offsets.
    pub(crate) fn needs_headers(&self, first_extended: Option<u64>) -> bool {
        first_extended.is_some_and(|index| index < self.next)
    }
}

impl fmt::Display for RecordObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RecordObject { first, next, records, bytes, sha256, kind, keeps_headers } = self;
        let headers = if *keeps_headers { KEEPS_HEADERS } else { "" };
        let ending = kind.ending();
        write!(f, "{first:014}-{next:014}-{records}-{bytes}-{sha256}{headers}{ending}")
    }
}

impl FromStr for RecordObject {
    type Err = ();

    fn from_str(name: &str) -> Result<RecordObject, ()> {
        let without_ending = |kind: ObjectKind| Some((name.strip_suffix(kind.ending())?, kind));
        let (name_only, kind) = ObjectKind::ALL.into_iter().find_map(without_ending).ok_or(())?;
        let without_mark = name_only.strip_suffix(KEEPS_HEADERS);
        let fields: Vec<&str> = without_mark.unwrap_or(name_only).split('-').collect();
        let [first, next, records, bytes, sha256] = fields[..] else { return Err(()) };
        let number = |text: &str| text.parse::<u64>().map_err(|_| ());
        let object = RecordObject {
            first: number(first)?,
            next: number(next)?,
            records: number(records)?,
            bytes: number(bytes)?,
            sha256: sha256.to_owned(),
            kind,
            keeps_headers: without_mark.is_some(),
        };
        // A name that was changed by hand does not lead to its object.
        let is_sound = object.first < object.next && object.sha256.len() == 64 && object.to_string() == name;
        if is_sound { Ok(object) } else { Err(()) }
    }
}

/// The folder of all record objects.
pub(crate) fn records_folder() -> Path {
    Path::from("records")
}

/// The folder of the objects that describe streams.
pub(crate) fn streams_folder() -> Path {
    Path::from("streams")
}

/// The folder of the objects with lease tables.
pub(crate) fn tables_folder() -> Path {
    Path::from("tables")
}

/// The object of a lease table as one or more backups have it.
pub(crate) fn table_object(table: &str, sha256: &str) -> Path {
    Path::from_iter(["tables", table, &format!("{sha256}.json")])
}

/// Whether an object in one of these folders was written by a backup. People leave other files there.
pub(crate) fn is_object(name: &Path) -> bool {
    let name = name.filename().unwrap_or_default();
    let is_sha256 = |text: &str| text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    name.parse::<RecordObject>().is_ok() || name.strip_suffix(".json").is_some_and(is_sha256)
}

/// The folder of what deletions have set aside.
pub(crate) fn removed_folder() -> Path {
    Path::from("removed")
}

/// The folder of what one deletion sets aside.
pub(crate) fn deletion_folder(began: UnixMillis) -> Path {
    removed_folder().join(format!("{}-{:03}", time(began), began.0 % 1000))
}

/// A time as names have it, such as `20270115T080000Z`.
pub(crate) fn time(at: UnixMillis) -> String {
    jiff::Timestamp::from_millisecond(at.0 as i64).unwrap_or_default().strftime(TIME_FORMAT).to_string()
}

/// The folder of a stream's shards.
pub(crate) fn stream_folder(cluster: &str, stream: StreamId) -> Path {
    Path::from_iter(["records", cluster, &stream.0.to_string()])
}

/// The folder of a shard's record objects.
pub(crate) fn shard_folder(cluster: &str, stream: StreamId, shard: ShardId) -> Path {
    stream_folder(cluster, stream).join(format!("{:010}", shard.0))
}

/// The folder of all backup objects.
pub(crate) fn backups_folder() -> Path {
    Path::from("backups")
}

/// The object of a backup.
pub(crate) fn backup_object(id: &str) -> Path {
    Path::from_iter(["backups", &format!("{id}.json")])
}

/// The id of a backup, if the object is one.
pub(crate) fn backup_id(object: &Path) -> Option<&str> {
    object.filename()?.strip_suffix(".json")
}

/// The part of a backup's id that [orders](crate::order) it, such as `20270115T080000Z`. `None` if it is no such id.
pub(crate) fn time_of_backup(id: &str) -> Option<&str> {
    let (time, hash) = id.split_once('-')?;
    let fits = |(byte, pattern): (u8, u8)| if pattern == b'0' { byte.is_ascii_digit() } else { byte == pattern };
    let is_time = time.len() == BACKUP_TIME.len() && time.bytes().zip(BACKUP_TIME.bytes()).all(fits);
    (is_time && hash.len() == 8 && hash.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(time)
}

/// The same as a time. `None` if the id has no valid date.
pub(crate) fn second_of_backup(id: &str) -> Option<UnixMillis> {
    let time = jiff::civil::DateTime::strptime(TIME_FORMAT, time_of_backup(id)?).ok()?;
    let since_epoch = jiff::tz::Offset::UTC.to_timestamp(time).ok()?.as_millisecond();
    since_epoch.try_into().ok().map(UnixMillis)
}

const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";
const BACKUP_TIME: &str = "00000000T000000Z";

/// The object of a stream as one or more backups have it.
pub(crate) fn stream_object(stream: &StreamName, sha256: &str) -> Path {
    Path::from_iter(["streams", stream.as_str(), &format!("{sha256}.json")])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn names_of_record_objects_read_back(first in 2u64..1 << 43, length in 1u64..1 << 20, records: u64, bytes: u64, keeps_headers: bool, kind in proptest::sample::select(&ObjectKind::ALL[..])) {
            let object =
                RecordObject { first, next: first + length, records, bytes, sha256: "0f".repeat(32), kind, keeps_headers };
            prop_assert_eq!(object.to_string().parse(), Ok(object));
        }

        #[test]
        fn other_names_are_no_record_objects(name in "\\PC{0,90}") {
            prop_assert!(name.parse::<RecordObject>().is_err());
        }
    }

    #[test]
    fn files_that_people_and_tools_leave_are_no_record_objects() {
        let sha256 = "0f".repeat(32);
        let good = RecordObject {
            first: 7,
            next: 9,
            records: 3,
            bytes: 400,
            sha256,
            kind: ObjectKind::Shared,
            keeps_headers: false,
        }
        .to_string();
        assert!(good.parse::<RecordObject>().is_ok());
        for left in [format!("{good}.part"), format!("{good}#1"), format!("Copy of {good}"), good.replace("14-", "-")] {
            assert!(left == good || left.parse::<RecordObject>().is_err(), "{left}");
        }
    }
}
