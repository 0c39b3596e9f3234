//! Fan-out consumers.

use serde_json::json;
use thalweg_client::{Client, ConsumerPatch, StreamDescription};

use super::forms::{self, TAGS};
use super::{Listed, Table, stream};
use crate::setting::{Form, Setting, setting};
use crate::values::{Typed, removed};
use crate::{Action, ApplyError, Cluster, Step};

const SETTINGS: &[Setting] = &[TAGS, setting("policy", Form::Json)];

pub(super) const TABLE: Table = Table {
    name: forms::name_in_stream,
    implied: forms::stream_of_name,
    lost_with_it: "its ARN",
    ..Table::new("consumer", "consumers", SETTINGS)
};

pub(super) async fn list(client: &Client, streams: &[StreamDescription]) -> Result<Listed, ApplyError> {
    let mut all = Vec::new();
    let streams: Vec<_> =
        streams.iter().filter(stream::is_defined).filter(|stream| stream.consumer_count > 0).collect();
    for stream in streams {
        for consumer in client.streams().consumers(&stream.name).await? {
            all.push((
                format!("{}/{}", stream.name, consumer.name),
                json!({"tags": consumer.tags, "policy": consumer.policy}),
            ));
        }
    }
    Ok(all)
}

pub(super) async fn apply(cluster: &Cluster, step @ Step { before, after, .. }: &Step) -> Result<(), ApplyError> {
    let streams = cluster.client.streams();
    let (stream, name) = forms::in_stream(&step.name)?;
    match step.action {
        Action::Delete => return Ok(streams.deregister_consumer(&stream, name.as_str()).await?),
        Action::Create => drop(streams.register_consumer(&stream, &name, after["tags"].pairs()).await?),
        _ => {}
    }
    if step.action == Action::Change || step.sends("policy") {
        let [old, new] = [before, after].map(|values| values["policy"].as_str().map(str::to_owned));
        let patch = ConsumerPatch {
            set_tags: after["tags"].pairs(),
            remove_tags: removed(&before["tags"], &after["tags"]),
            policy: forms::edit(old, new),
        };
        streams.update_consumer(&stream, name.as_str(), &patch).await?;
    }
    Ok(())
}
