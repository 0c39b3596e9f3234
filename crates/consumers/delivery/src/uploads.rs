//! Writes the objects of a plan, several at a time.
//!
//! Holds: an object is left out only if this node has written it with the same name and content. So storage that throttles
//! lets a plan of thousands of objects end.

use std::collections::BTreeSet;

use futures::{StreamExt, TryStreamExt};
use thalweg_egress::PlaceError;
use thalweg_types::{HashKey, crc32c};

use crate::silence::Silence;
use crate::storage::{Existing, Object, Storage};

/// Objects that are uploaded at the same time for one plan.
const PUTS_MAX: usize = 16;

/// The [`digest`] of each object of a plan that is written.
#[derive(Default)]
pub(crate) struct Uploaded(BTreeSet<HashKey>);

impl Uploaded {
    /// Writes those of the objects that are not written yet. Ends at the first failure.
    pub(crate) async fn put_all(
        &mut self,
        storage: &dyn Storage,
        objects: Vec<Object>,
        existing: Existing,
        silence: &Silence,
    ) -> Result<(), PlaceError> {
        let mut puts = Vec::new();
        for object in objects {
            let digest = digest(&object);
            if !self.0.contains(&digest) {
                puts.push(async move { silence.watch(storage.put(object, existing)).await.map(|()| digest) });
            }
        }
        let mut puts = futures::stream::iter(puts).buffer_unordered(PUTS_MAX);
        while let Some(digest) = puts.try_next().await? {
            self.0.insert(digest);
        }
        Ok(())
    }
}

fn digest(object: &Object) -> HashKey {
    let checksums: Vec<u32> = object.content.iter().map(|piece| crc32c(piece)).collect();
    HashKey::of_partition_key(&format!("{checksums:?}{}", object.name))
}
