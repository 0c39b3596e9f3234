//! Topic IDs, which newer request versions use instead of names. An ID is derived from the topic's origin: a hash of the
//! ID of the cluster that first created the topic, and the stream's ID there.
//!
//! Holds: an ID refers to a later topic of the same name only if that was restored from it, and reveals no name that
//! the caller may not know.

use std::sync::Arc;

use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::{FetchRequest, FetchResponse, TopicName};
use thalweg_catalog::{Catalog, Stream};
use thalweg_types::StreamId;
use uuid::Uuid;

use crate::connection::Session;
use crate::failure::{Code, Result};
use crate::first_bits;
use crate::metadata::KNOWS_STREAM;
use crate::wire::parts::Parts;
use crate::wire::text;

const FETCH_BY_ID_SINCE: i16 = 13;

pub(crate) fn topic_id(catalog: &Catalog, stream: &Stream) -> Uuid {
    let (cluster, stream) = catalog.origin_of(stream);
    Uuid::from_u64_pair(first_bits(cluster.as_bytes()) as u64, stream.0)
}

pub(crate) fn topic_name(stream: &Stream) -> TopicName {
    TopicName(text(stream.name.as_str()))
}

pub(crate) fn stream_with_id(catalog: &Catalog, id: Uuid) -> Result<&Arc<Stream>> {
    let stream =
        catalog.streams_created_as(StreamId(id.as_u64_pair().1)).find(|stream| topic_id(catalog, stream) == id);
    stream.ok_or_else(|| {
        Code::UnknownTopicId.because(format!("no topic has the ID {id}: if it was recreated, restart the client"))
    })
}

impl Session {
    /// The topic with this ID, if the caller may know its name.
    pub(crate) fn known_topic(&self, id: Uuid) -> Result<Arc<Stream>> {
        let stream = stream_with_id(&self.catalog(), id)?.clone();
        self.permit(Code::TopicDenied, KNOWS_STREAM, Some(&stream.name))
            .map_err(|denied| denied.code.because(format!("the client has no permission for topic {id}")))?;
        Ok(stream)
    }

    /// Serves any version of Fetch. The error says why the connection has to end.
    pub(crate) async fn fetch_by_name_or_id(&mut self, mut request: FetchRequest) -> Result<FetchResponse, String> {
        if self.version < FETCH_BY_ID_SINCE {
            return Ok(self.fetch(request.distinct()?).await);
        }
        let catalog = self.catalog();
        let mut unknown = Vec::new();
        for topic in std::mem::take(&mut request.topics) {
            match stream_with_id(&catalog, topic.topic_id) {
                Ok(stream) => request.topics.push(topic.with_topic(topic_name(stream))),
                missing => {
                    let partitions = topic.partitions.iter().map(|it| it.partition);
                    unknown.push(failed(topic.topic_id, partitions, self.code(&missing)));
                    request.max_wait_ms = 0;
                }
            }
        }
        let mut response = self.fetch(request.distinct()?).await;
        // A name may have passed to another topic while the fetch waited.
        let catalog = self.catalog();
        for topic in &mut response.responses {
            let code = self.code(&stream_with_id(&catalog, topic.topic_id));
            if code != 0 {
                *topic = failed(topic.topic_id, topic.partitions.iter().map(|it| it.partition_index), code);
            }
        }
        response.responses.extend(unknown);
        Ok(response)
    }
}

fn failed(id: Uuid, partitions: impl Iterator<Item = i32>, code: i16) -> FetchableTopicResponse {
    let failed = PartitionData::default().with_error_code(code).with_high_watermark(-1);
    let partitions = partitions.map(|index| failed.clone().with_partition_index(index));
    FetchableTopicResponse::default().with_topic_id(id).with_partitions(partitions.collect())
}
