//! Where a stream was first created. Kafka's topic ID is derived from that, and some clients never accept a new ID. A
//! stream without partitions needs it too, because Kafka's producers can write to it.
//!
//! Holds: a stream keeps its origin through restores, failovers and recoveries, but only under its original name. Two
//! streams of a cluster therefore never have the same origin.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thalweg_types::{StreamId, StreamName};

use crate::{Catalog, FeatureLevel, Stream, StreamDefinition};

/// A topic as it was first created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicOrigin {
    /// The id that its cluster had then.
    pub cluster: String,
    /// Its id in that cluster.
    pub stream: StreamId,
    /// Its name. A copy with another name is a new topic.
    pub name: StreamName,
}

impl Catalog {
    /// The id of the cluster that first created a stream, and the stream's id there.
    pub fn origin_of<'c>(&'c self, stream: &'c Stream) -> (&'c str, StreamId) {
        if let Some(origin) = &stream.origin {
            return (&origin.cluster, origin.stream);
        }
        let Some(cluster) = self.cluster() else { return ("", stream.id) };
        let creator = cluster.former.iter().find(|it| it.first_unknown_stream.is_some_and(|first| stream.id < first));
        (creator.map_or(&cluster.id, |former| &former.id), stream.id)
    }

    /// The streams that may have had this id in the cluster that first created them.
    pub fn streams_created_as(&self, id: StreamId) -> impl Iterator<Item = &Arc<Stream>> {
        self.streams.by_id(id).into_iter().chain(self.streams.by_origin(id))
    }

    /// The value of [`StreamDefinition::origin`] for a stream.
    pub fn saved_origin_of(&self, stream: &Stream) -> Option<TopicOrigin> {
        let (cluster, id) = self.origin_of(stream);
        let is_saved = self.feature_level() >= FeatureLevel::TOPIC_IDS;
        is_saved.then(|| TopicOrigin { cluster: cluster.to_owned(), stream: id, name: stream.name.clone() })
    }

    /// Whether a standby has loaded a stream before its own nodes knew origins, and can now store the origin.
    pub fn lacks_followed_origin(&self, definition: &StreamDefinition) -> bool {
        let is_missing = self.followed_stream(definition.id).is_some_and(|stream| stream.origin.is_none());
        is_missing && self.inherited_origin(definition).is_some()
    }

    /// The origin of a stream that is loaded from a definition. Nodes of an earlier release ignore it.
    pub(crate) fn inherited_origin(&self, definition: &StreamDefinition) -> Option<TopicOrigin> {
        let origin = definition.origin.as_ref().filter(|origin| origin.name == definition.name)?;
        // A definition comes from a file, and could claim the origin of another stream.
        let is_taken = self.streams_created_as(origin.stream).any(|other| {
            other.name != definition.name && self.origin_of(other) == (origin.cluster.as_str(), origin.stream)
        });
        (self.feature_level() >= FeatureLevel::TOPIC_IDS && !is_taken).then(|| origin.clone())
    }
}
