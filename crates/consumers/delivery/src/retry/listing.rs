//! Reads the newest records of an error output, and changes nothing.
//!
//! Holds: an object has the records of one kind of failure. Only some of each are listed, so a frequent failure hides no
//! rare one of the same time.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use bytes::Bytes;
use futures::TryStreamExt;
use thalweg_formats::FailedRecord;
use thalweg_proto::v1::{ListRefusedRecordsResponse, RefusedRecord};
use thalweg_sink::compute;
use thalweg_types::UnixMillis;
use tokio::sync::Mutex;

use super::{BYTES_MAX, Owners, Source, folders};
use crate::error::TargetError;
use crate::error_object::record;
use crate::storage::Storage;

const OBJECTS_MAX: usize = 20;
const RECORDS_MAX: usize = 100;
const RECORDS_OF_AN_OBJECT_MAX: usize = 25;
const DATA_BYTES_MAX: usize = 2 * 1024;
const TEXT_CHARS_MAX: usize = 1_024;

/// With `only`, objects that may have the records of another stream are left out.
pub(crate) async fn newest(
    errors: &dyn Storage,
    prefix: &str,
    owners: &Owners<'_>,
    only: Option<&Source<'_>>,
) -> Result<ListRefusedRecordsResponse, TargetError> {
    let mut listed = ListRefusedRecordsResponse::default();
    let mut bytes = 0;
    let mut foreign = None;
    for (count, name) in newest_names(errors, prefix, owners).await?.into_iter().enumerate() {
        if count == OBJECTS_MAX || bytes >= BYTES_MAX || listed.records.len() + RECORDS_OF_AN_OBJECT_MAX > RECORDS_MAX {
            match foreign.filter(|_| listed.records.is_empty()) {
                Some(example) => listed.problems.push(format!(
                    "the older objects were not checked, because newer ones such as `{example}` belong to an unrelated \
                     delivery that had a predecessor's name: move those out of the error output"
                )),
                None => listed.has_more = true,
            }
            break;
        }
        let Some(lines) = errors.get(&name).await? else { continue };
        bytes += lines.len();
        let Some(failed) = compute(move || last_records(&lines)).await else {
            listed
                .problems
                .push(format!("skipped `{name}`, because it contains lines that were not written by a delivery"));
            continue;
        };
        if owners.is_foreign(&name, failed.first().and_then(|last| last.pass)) {
            foreign = Some(name);
            continue;
        }
        let records: Vec<_> = failed.iter().cloned().map(record).collect();
        if let Some(source) = only
            && !source.has_produced(&records).await?
        {
            listed.problems.push(
                "some objects may belong to a deleted delivery of this name; listing them needs an access key that is \
                 allowed to read all streams"
                    .to_owned(),
            );
            continue;
        }
        listed.has_more |= failed.len() > RECORDS_OF_AN_OBJECT_MAX;
        listed.records.extend(failed.iter().take(RECORDS_OF_AN_OBJECT_MAX).map(to_message));
    }
    listed.problems.dedup();
    listed.records.sort_by_key(|record| Reverse(record.arrived_ms));
    Ok(listed)
}

/// The newest first, and one more than are read.
pub(crate) async fn newest_names(
    errors: &dyn Storage,
    prefix: &str,
    owners: &Owners<'_>,
) -> Result<Vec<String>, TargetError> {
    let newest = newest_by(errors, prefix, |name, _| time_in(name, owners.named_in(name)?)).await?;
    Ok(newest.into_iter().map(|(_, name)| name).collect())
}

/// When the newest of the owners' objects was written. It holds `turn` while an object is in memory.
pub(crate) async fn last_written(
    errors: &dyn Storage,
    prefix: &str,
    owners: &Owners<'_>,
    turn: &Mutex<()>,
) -> Result<Option<UnixMillis>, TargetError> {
    for (written_at, name) in newest_by(errors, prefix, |name, at| owners.named_in(name).map(|_| at)).await? {
        if owners.is_own(&name) {
            return Ok(Some(written_at));
        }
        let _turn = turn.lock().await;
        let Some(lines) = errors.get(&name).await? else { continue };
        let pass = compute(move || last_records(&lines)?.first()?.pass).await;
        if !owners.is_foreign(&name, pass) {
            return Ok(Some(written_at));
        }
    }
    Ok(None)
}

/// The objects for whose name and time of writing `time_of` returns the latest times, in descending order.
async fn newest_by<T: Ord>(
    errors: &dyn Storage,
    prefix: &str,
    time_of: impl Fn(&str, UnixMillis) -> Option<T>,
) -> Result<Vec<(T, String)>, TargetError> {
    let mut newest = BTreeSet::new();
    for folder in folders(prefix) {
        let mut names = errors.dated_names(&folder);
        while let Some((written_at, name)) = names.try_next().await? {
            if let Some(time) = time_of(&name, written_at) {
                newest.insert((time, name));
            }
            if newest.len() > OBJECTS_MAX + 1 {
                newest.pop_first();
            }
        }
    }
    Ok(newest.into_iter().rev().collect())
}

/// What follows the delivery and its version in the name of one of its error objects. It sorts by time.
fn time_in(name: &str, delivery: &str) -> Option<String> {
    name.rsplit('/').next()?.strip_prefix(delivery)?.splitn(3, '-').nth(2).map(str::to_owned)
}

/// The last first, and one more than are listed. `None` if the object is damaged.
fn last_records(lines: &[u8]) -> Option<Vec<FailedRecord>> {
    let lines = lines.rsplit(|byte| *byte == b'\n').filter(|line| !line.trim_ascii().is_empty());
    lines.take(RECORDS_OF_AN_OBJECT_MAX + 1).map(|line| FailedRecord::from_line(line).ok()).collect()
}

fn to_message(failed: &FailedRecord) -> RefusedRecord {
    let cut = |text: &str| text.chars().take(TEXT_CHARS_MAX).collect::<String>();
    RefusedRecord {
        sequence_number: cut(failed.sequence_number.as_deref().unwrap_or_default()),
        partition_key: cut(failed.partition_key.as_deref().unwrap_or_default()),
        arrived_ms: failed.arrived.0,
        data: Bytes::copy_from_slice(&failed.data[..failed.data.len().min(DATA_BYTES_MAX)]),
        data_bytes: failed.data.len() as u64,
        error_code: cut(&failed.error_code),
        error_message: cut(&failed.error_message),
    }
}
