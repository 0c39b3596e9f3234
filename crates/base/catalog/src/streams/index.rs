//! All streams of a catalog, by name, by id and by origin.
//!
//! Holds: the index by id contains each stream exactly once. The indexes are derived, never stored.

use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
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
    /// The names of the restored topics, by the id in their origin. Topics of different clusters can share that id.
    restored: OrdMap<StreamId, OrdSet<StreamName>>,
}

impl From<ByName> for Streams {
    fn from(by_name: ByName) -> Streams {
        let names = by_name.values().map(|stream| (stream.id, stream.name.clone())).collect();
        let mut streams = Streams { by_name: by_name.clone(), names, restored: OrdMap::new() };
        by_name.values().for_each(|stream| streams.index_origin(stream));
        streams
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

    pub(crate) fn by_origin(&self, id: StreamId) -> impl Iterator<Item = &Arc<Stream>> {
        self.restored.get(&id).into_iter().flatten().filter_map(|name| self.by_name.get(name))
    }

    fn index_origin(&mut self, stream: &Stream) {
        if let Some(origin) = &stream.origin {
            self.restored.entry(origin.stream).or_default().insert(stream.name.clone());
        }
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

    /// Mutable access, for changes of anything but name, id and origin.
    pub(crate) fn get_mut(&mut self, name: &StreamName) -> Option<&mut Stream> {
        self.by_name.get_mut(name).map(Arc::make_mut)
    }

    pub(crate) fn insert(&mut self, stream: Stream) {
        self.remove(&stream.name.clone());
        self.names.insert(stream.id, stream.name.clone());
        self.index_origin(&stream);
        self.by_name.insert(stream.name.clone(), Arc::new(stream));
    }

    pub(crate) fn remove(&mut self, name: &StreamName) {
        let Some(stream) = self.by_name.remove(name) else { return };
        self.names.remove(&stream.id);
        if let Some(origin) = &stream.origin
            && let Some(names) = self.restored.remove(&origin.stream).map(|names| names.without(name))
            && !names.is_empty()
        {
            self.restored.insert(origin.stream, names);
        }
    }
}
