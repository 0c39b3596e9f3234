//! Decides which objects of an error output belong to a delivery: its own, and those of its predecessors.
//!
//! All deliveries that continue from each other share a writer, whose name begins with the name of the first one. Each of
//! the others leaves its name in the error output's storage before it writes refused records.
//!
//! Holds: a delivery never takes the objects of another delivery that exists, or that was created after it.

use std::collections::BTreeSet;
use std::ops::Range;

use futures::TryStreamExt;
use thalweg_catalog::{Catalog, ConsumerGroup, JobKind};

use crate::error::TargetError;
use crate::naming::is_error_of;
use crate::predecessor::first_user;
use crate::storage::Object;
use crate::table::retry::retried_folder;
use crate::target::Target;

/// The deliveries whose error objects one delivery reads.
pub(crate) struct Owners<'a> {
    pub(super) delivery: &'a str,
    predecessors: BTreeSet<String>,
    /// The passes that can be those of a predecessor, because a pass is the time at which it began.
    passes: Range<u64>,
}

fn names_folder(writer: &str) -> String {
    format!("{}/names", retried_folder(writer))
}

/// The object that lets successors find this delivery's error objects; `None` if the writer's name is enough.
pub(crate) fn name_marker(delivery: &str, writer: &str) -> Option<Object> {
    (first_user(writer)?.0 != delivery).then(|| Object::plain(format!("{}/{delivery}", names_folder(writer)), "\n"))
}

impl<'a> Owners<'a> {
    /// For a delivery without predecessors.
    pub(crate) fn only(delivery: &'a str) -> Owners<'a> {
        Owners { delivery, predecessors: BTreeSet::new(), passes: 0..0 }
    }

    /// The group's delivery, and those that have used its inherited `writer` before, unless their names are in use.
    pub(crate) async fn of(
        group: &'a ConsumerGroup,
        writer: &str,
        target: &Target,
        catalog: &Catalog,
    ) -> Result<Owners<'a>, TargetError> {
        let delivery = group.job_name().unwrap_or_default();
        let (Some((first, since_ms)), Some(errors)) = (first_user(writer), &target.errors) else {
            return Ok(Owners::only(delivery));
        };
        let markers: Vec<String> = errors.names(&names_folder(writer)).try_collect().await?;
        let names = markers.iter().filter_map(|marker| marker.rsplit('/').next()).chain([first]);
        let unused = names.filter(|name| catalog.find_job(JobKind::Deliver, name).is_none());
        Ok(Owners { delivery, predecessors: unused.map(str::to_owned).collect(), passes: since_ms..group.created_at.0 })
    }

    /// Whether an error object has the name of the delivery itself.
    pub(super) fn is_own(&self, object: &str) -> bool {
        is_error_of(self.delivery, object)
    }

    /// The one of these deliveries whose name an error object has.
    pub(super) fn named_in(&self, object: &str) -> Option<&str> {
        self.predecessors.iter().map(String::as_str).chain([self.delivery]).find(|name| is_error_of(name, object))
    }

    /// Whether such an object, whose entries have this pass, is from an unrelated delivery with a predecessor's name.
    pub(super) fn is_foreign(&self, object: &str, pass: Option<u64>) -> bool {
        !self.is_own(object) && pass.is_none_or(|pass| !self.passes.contains(&pass))
    }
}
