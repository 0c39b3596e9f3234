//! Decides which objects of an error output belong to a delivery: its own, and those of its predecessors.
//!
//! All deliveries that continue from each other share a writer, whose name begins with the name of the first one. Each of
//! the others leaves its name in the error output's storage before it writes refused records.
//!
//! Holds: a delivery never takes the objects of another delivery that exists, or that was created after it.

use std::collections::BTreeSet;
use std::ops::Range;

use futures::TryStreamExt;
use thalweg_types::UnixMillis;

use crate::error::TargetError;
use crate::naming::is_error_of;
use crate::predecessor::first_user;
use crate::storage::{Object, Storage};
use crate::table::retry::retried_folder;

/// The deliveries whose error objects one delivery reads.
pub(crate) struct Owners<'a> {
    delivery: &'a str,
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

    /// Adds the deliveries that have used the inherited `writer` before `created_at`, unless their names are in use.
    pub(crate) async fn with_predecessors(
        mut self,
        errors: &dyn Storage,
        writer: &str,
        created_at: UnixMillis,
        is_in_use: impl Fn(&str) -> bool,
    ) -> Result<Owners<'a>, TargetError> {
        let Some((first, since_ms)) = first_user(writer) else { return Ok(self) };
        let markers: Vec<String> = errors.names(&names_folder(writer)).try_collect().await?;
        let names = markers.iter().filter_map(|marker| marker.rsplit('/').next()).chain([first]);
        self.predecessors = names.filter(|name| !is_in_use(name)).map(str::to_owned).collect();
        self.passes = since_ms..created_at.0;
        Ok(self)
    }

    /// The one of these deliveries whose name an error object has.
    pub(super) fn named_in(&self, object: &str) -> Option<&str> {
        self.predecessors.iter().map(String::as_str).chain([self.delivery]).find(|name| is_error_of(name, object))
    }

    /// Whether such an object, whose entries have this pass, is from an unrelated delivery with a predecessor's name.
    pub(super) fn is_foreign(&self, object: &str, pass: Option<u64>) -> bool {
        !is_error_of(self.delivery, object) && pass.is_none_or(|pass| !self.passes.contains(&pass))
    }
}
