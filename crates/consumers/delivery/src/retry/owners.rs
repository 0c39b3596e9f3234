//! Decides which objects of an error output belong to a delivery: its own, and those that it wrote under other names.
//!
//! All deliveries that continue from each other share a writer, whose name begins with the name of the first one. Each of
//! the others leaves its name and its pass in the error output's storage before it writes refused records. So a delivery
//! finds its predecessors, and after a restore of the cluster also its former successors.
//!
//! Holds: a delivery never takes the objects of another delivery that exists, or of a later one with another writer.

use std::collections::BTreeMap;
use std::ops::Range;

use futures::TryStreamExt;
use thalweg_catalog::{Catalog, ConsumerGroup, JobKind};

use crate::definition::Definition;
use crate::error::TargetError;
use crate::naming::is_error_of;
use crate::predecessor::first_user;
use crate::storage::{Object, Storage};
use crate::table::retry::retried_folder;
use crate::target::Target;

const MARKER_BYTES_MAX: u64 = 64 * 1024;

/// The deliveries whose error objects one delivery reads.
pub(crate) struct Owners<'a> {
    pub(super) delivery: &'a str,
    /// The other names, each with the passes that it can have had. A pass is the time at which it began.
    others: BTreeMap<String, Range<u64>>,
}

fn names_folder(writer: &str) -> String {
    format!("{}/names", retried_folder(writer))
}

/// The object that lets successors find this delivery's error objects; `None` if the writer's name is enough.
pub(crate) fn name_marker(delivery: &str, writer: &str, pass: u64) -> Option<Object> {
    (first_user(writer)?.0 != delivery)
        .then(|| Object::plain(format!("{}/{delivery}", names_folder(writer)), pass.to_string()))
}

/// The name and the pass in each of a writer's markers.
async fn marked_passes(errors: &dyn Storage, writer: &str) -> Result<BTreeMap<String, u64>, TargetError> {
    let mut passes = BTreeMap::new();
    let mut markers = errors.names(&names_folder(writer));
    while let Some(marker) = markers.try_next().await? {
        let content = errors.get_up_to(&marker, MARKER_BYTES_MAX).await?.unwrap_or_default();
        let pass = String::from_utf8_lossy(&content).parse().unwrap_or(0);
        passes.extend(marker.rsplit('/').next().map(|name| (name.to_owned(), pass)));
    }
    Ok(passes)
}

impl<'a> Owners<'a> {
    /// For a delivery without predecessors.
    pub(crate) fn only(delivery: &'a str) -> Owners<'a> {
        Owners { delivery, others: BTreeMap::new() }
    }

    /// The group's delivery, and the others that have used its writer, unless their names are in use.
    pub(crate) async fn of(
        group: &'a ConsumerGroup,
        definition: &Definition,
        target: &Target,
        catalog: &Catalog,
    ) -> Result<Owners<'a>, TargetError> {
        let delivery = group.job_name().unwrap_or_default();
        let writer = definition.writer_of(group);
        let errors = target.table().and_then(|table| table.errors);
        let (Some((first, since_ms)), Some(errors)) = (first_user(&writer), errors) else {
            return Ok(Owners::only(delivery));
        };
        let mut last_passes = match marked_passes(errors, &writer).await {
            // A delivery that was never renamed needs no permission to list that folder.
            Err(_) if definition.writer.is_empty() => BTreeMap::new(),
            marked => marked?,
        };
        last_passes.insert(first.to_owned(), 0);
        last_passes.retain(|name, _| catalog.find_job(JobKind::Deliver, name).is_none());
        let passes = |last: u64| since_ms..group.created_at.0.max(last.saturating_add(1));
        Ok(Owners { delivery, others: last_passes.into_iter().map(|(name, last)| (name, passes(last))).collect() })
    }

    /// Whether an error object has the name of the delivery itself.
    pub(super) fn is_own(&self, object: &str) -> bool {
        is_error_of(self.delivery, object)
    }

    /// The one of these deliveries whose name an error object has.
    pub(super) fn named_in(&self, object: &str) -> Option<&str> {
        self.others.keys().map(String::as_str).chain([self.delivery]).find(|name| is_error_of(name, object))
    }

    /// Whether such an object, whose entries have this pass, is from an unrelated delivery with a predecessor's name.
    pub(super) fn is_foreign(&self, object: &str, pass: Option<u64>) -> bool {
        let passes = self.named_in(object).and_then(|name| self.others.get(name));
        !self.is_own(object) && passes.zip(pass).is_none_or(|(passes, pass)| !passes.contains(&pass))
    }
}
