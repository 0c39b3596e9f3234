//! Consumer groups. Those of Kafka are made by their clients, so they are neither exported nor pruned.

use futures::future::try_join_all;
use serde_json::json;
use thalweg_client::{Client, StreamDescription};

use super::forms::{self, FROM, WHERE};
use super::{Listed, Table, stream};
use crate::cluster::CALLS_MAX;
use crate::setting::{Rule, Setting};
use crate::values::Typed;
use crate::{Action, ApplyError, Cluster, Step};

const SETTINGS: &[Setting] = &[FROM, WHERE.with(Rule::Fixed)];

pub(super) const TABLE: Table =
    Table { name: forms::name_in_stream, implied: forms::stream_of_name, ..Table::new("group", "groups", SETTINGS) };

/// A Kafka group is listed without values.
pub(super) async fn list(client: &Client, streams: &[StreamDescription]) -> Result<Listed, ApplyError> {
    let mut all = Vec::new();
    for streams in streams.chunks(CALLS_MAX) {
        let calls: Vec<_> = streams.iter().filter(stream::is_defined).map(|stream| of_stream(client, stream)).collect();
        all.extend(try_join_all(calls).await?.into_iter().flatten());
    }
    Ok(all)
}

async fn of_stream(client: &Client, stream: &StreamDescription) -> Result<Listed, ApplyError> {
    let groups = client.groups().list(&stream.name).await?.into_iter().map(|group| {
        let from = forms::from(group.first_start.unwrap_or(group.start));
        let values = if group.is_kafka { json!(null) } else { json!({"from": from, "where": group.filter}) };
        (format!("{}/{}", stream.name, group.name), values)
    });
    Ok(groups.collect())
}

pub(super) async fn apply(cluster: &Cluster, step: &Step) -> Result<(), ApplyError> {
    let groups = cluster.client.groups();
    let (stream, name) = forms::in_stream(&step.name)?;
    match step.action {
        Action::Delete => groups.delete(&stream, &name).await?,
        _ => drop(
            groups.create_filtered(&stream, &name, forms::start(cluster, step), &step.after["where"].text()).await?,
        ),
    }
    Ok(())
}
