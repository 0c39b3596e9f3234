//! All streams of a catalog, by name and by id.
//!
//! Holds: the index by id contains each stream exactly once. It is derived, never stored.

use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use thalweg_types::{StreamId, StreamName};

use crate::Stream;

pub(crate) type ByName = OrdMap<StreamName, Arc<Stream>>;

/// Streams by name, with an index by id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "ByName", into = "ByName")]
pub(crate) struct Streams {
    by_name: ByName,
    names: OrdMap<StreamId, StreamName>,
}

impl From<ByName> for Streams {
    fn from(by_name: ByName) -> Streams {
        let names = by_name.values().map(|stream| (stream.id, stream.name.clone())).collect();
        Streams { by_name, names }
    }
}

impl From<Streams> for ByName {
    fn from(streams: Streams) -> ByName {
        streams.by_name
    }
}

impl Streams {
    pub(crate) fn get(&self, name: &StreamName) -> Option<&Arc<Stream>> {
        self.by_name.get(name)
    }

    pub(crate) fn by_id(&self, id: StreamId) -> Option<&Arc<Stream>> {
        self.by_name.get(self.names.get(&id)?)
    }

    /// All streams by name.
    pub(crate) fn by_name(&self) -> &ByName {
        &self.by_name
    }

    /// All streams by name.
    pub(crate) fn values(&self) -> impl Iterator<Item = &Arc<Stream>> {
        self.by_name.values()
    }

    /// The streams whose names come after `name`, in order.
    pub(crate) fn after(&self, name: &StreamName) -> impl Iterator<Item = &Arc<Stream>> {
        self.by_name.range::<_, StreamName>((Excluded(name), Unbounded)).map(|(_, stream)| stream)
    }

    /// Mutable access, for changes of anything but name and id.
    pub(crate) fn get_mut(&mut self, name: &StreamName) -> Option<&mut Stream> {
        self.by_name.get_mut(name).map(Arc::make_mut)
    }

    pub(crate) fn insert(&mut self, stream: Stream) {
        self.remove(&stream.name.clone());
        self.names.insert(stream.id, stream.name.clone());
        self.by_name.insert(stream.name.clone(), Arc::new(stream));
    }

    pub(crate) fn remove(&mut self, name: &StreamName) {
        if let Some(stream) = self.by_name.remove(name) {
            self.names.remove(&stream.id);
        }
    }
}
