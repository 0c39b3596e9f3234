//! Probes that read the oldest records of every shard again and again, each time as a new reader.
//!
//! Unlike the other readers, they make the nodes read from their disks, and they do not depend on new records.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use thalweg_client::{Client, NodeId, Position, ReadOptions, ShardId};
use tokio::time::{sleep, timeout};

use super::kinesis::Kinesis;
use super::{ATTEMPT_TIMEOUT, Api, Operation, Probe, Probes, Shared, grpc, kafka};
use crate::cluster::Cluster;

/// Pause before each read. A fault begins during the first pause, so no read has filled a cache before it.
const PAUSE: Duration = Duration::from_secs(1);

pub(super) fn start(Probes { shared, readers, .. }: &mut Probes, cluster: &Cluster) -> anyhow::Result<()> {
    let nodes = cluster.ids();
    let client = cluster.client(Duration::from_secs(10));
    for shard in shared.shards.iter().map(|shard| shard.id) {
        let mut spawn = |api, via, reader: Reader| {
            let probe = Probe { api, operation: Operation::BacklogRead, via, shard };
            readers.spawn(reader.run(shared.clone(), probe));
        };
        spawn(Api::Native, None, Reader::Native(client.clone()));
        spawn(Api::Kafka, None, Reader::Kafka(nodes.clone()));
        for node in &nodes {
            spawn(Api::Plain, Some(*node), Reader::Plain(grpc::connect(*node)?));
            spawn(Api::Kinesis, Some(*node), Reader::Kinesis(Kinesis::new(shared, *node)?));
        }
    }
    Ok(())
}

enum Reader {
    Native(Client),
    Plain(grpc::Service),
    Kinesis(Kinesis),
    Kafka(Vec<NodeId>),
}

impl Reader {
    async fn run(mut self, shared: Arc<Shared>, probe: Probe) {
        sleep(PAUSE).await;
        loop {
            shared.begin(probe);
            match timeout(ATTEMPT_TIMEOUT, self.read(&shared, probe.shard)).await.context("no answer").flatten() {
                Ok(()) => {
                    shared.succeed(probe);
                    sleep(PAUSE).await;
                }
                Err(error) => shared.fail(probe, error).await,
            }
        }
    }

    async fn read(&mut self, shared: &Shared, shard: ShardId) -> anyhow::Result<()> {
        let has_records = match self {
            Reader::Native(client) => {
                let page = client.read_page(&shared.stream, shard, Position::TrimHorizon, ReadOptions::default());
                !page.await?.records.is_empty()
            }
            Reader::Plain(service) => {
                let mut responses = service.follow(grpc::from_horizon(shared)).await?.into_inner();
                loop {
                    let response = responses.message().await?.context("the node has ended the call")?;
                    if response.positions.first().is_some_and(|at| at.shard == shard.0) && !response.records.is_empty()
                    {
                        break true;
                    }
                }
            }
            Reader::Kinesis(kinesis) => !kinesis.page(shard, &mut serde_json::Value::Null).await?.is_empty(),
            Reader::Kafka(nodes) => {
                let mut kcat = kafka::command(nodes);
                kcat.args(["-C", "-t", &shared.stream.to_string(), "-p", &shard.0.to_string()]);
                let output = kcat.args(["-o", "beginning", "-c", "1", "-e", "-f", "%o"]).output().await?;
                ensure!(output.status.success(), "kcat: {}", String::from_utf8_lossy(&output.stderr).trim());
                !output.stdout.is_empty()
            }
        };
        ensure!(has_records, "no records, and no error");
        Ok(())
    }
}
