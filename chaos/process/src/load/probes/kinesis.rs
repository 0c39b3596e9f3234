//! Probes of the Kinesis API: PutRecord and GetRecords on connections that are kept open.

use std::sync::Arc;

use anyhow::{Context, ensure};
use base64_simd::STANDARD as BASE64;
use serde_json::{Value, json};
use thalweg_checker::Seen;
use thalweg_client::{NodeId, Record, ShardId};
use thalweg_types::SequenceNumber;

use super::{ATTEMPT_TIMEOUT, Api, Operation, Pace, Pages, Probe, Probes, Put, RETRY, Shared, seen};
use crate::node::public_address;

#[derive(Clone)]
pub(super) struct Kinesis {
    http: reqwest::Client,
    url: String,
    stream: String,
}

pub(super) fn start(Probes { shared, writers, readers }: &mut Probes, node: NodeId, pace: Pace) -> anyhow::Result<()> {
    let kinesis = Kinesis::new(shared, node)?;
    for shard in &shared.shards {
        let probe = |operation| Probe { api: Api::Kinesis, operation, via: Some(node), shard: shard.id };
        writers.spawn(shared.clone().write(probe(Operation::Write), pace, kinesis.clone()));
        readers.spawn(kinesis.clone().poll(shared.clone(), probe(Operation::Read), pace));
    }
    Ok(())
}

impl Put for Kinesis {
    async fn put(&mut self, record: Record) -> anyhow::Result<SequenceNumber> {
        let request = json!({
            "StreamName": self.stream,
            "PartitionKey": record.partition_key,
            "ExplicitHashKey": record.hash_key().to_string(),
            "Data": BASE64.encode_to_string(&record.data),
        });
        Ok(field(&self.call("PutRecord", request).await?, "SequenceNumber")?.parse()?)
    }
}

impl Kinesis {
    pub(super) fn new(shared: &Shared, node: NodeId) -> anyhow::Result<Kinesis> {
        let http =
            reqwest::Client::builder().no_proxy().tls_built_in_root_certs(false).timeout(ATTEMPT_TIMEOUT).build()?;
        Ok(Kinesis { http, url: format!("http://{}/", public_address(node)), stream: shared.stream.to_string() })
    }

    async fn call(&self, operation: &str, request: Value) -> anyhow::Result<Value> {
        let post = self.http.post(&self.url).header("content-type", "application/x-amz-json-1.1");
        let post = post.header("x-amz-target", format!("Kinesis_20131202.{operation}"));
        let response = post.body(request.to_string()).send().await?;
        let status = response.status();
        let body = response.text().await?;
        ensure!(status.is_success(), "{status}: {body}");
        Ok(serde_json::from_str(&body)?)
    }

    /// Other probes write all the time, so an empty page does not count as a success.
    async fn poll(self, shared: Arc<Shared>, probe: Probe, pace: Pace) {
        let mut pages = Pages::from_horizon(&shared, probe.shard);
        let mut iterator = Value::Null;
        let mut ticks = pace.ticks();
        loop {
            shared.begin(probe);
            match self.page(probe.shard, &mut iterator).await {
                Ok(records) if records.is_empty() => tokio::time::sleep(RETRY).await,
                Ok(records) => {
                    pages.add(records);
                    shared.succeed(probe);
                    ticks.tick().await;
                }
                Err(error) => shared.fail(probe, error).await,
            }
        }
    }

    /// Returns an iterator at the position that the fields of `request` specify.
    pub(super) async fn iterator(&self, shard: ShardId, mut request: Value) -> anyhow::Result<Value> {
        request["StreamName"] = self.stream.as_str().into();
        request["ShardId"] = shard.to_string().into();
        Ok(self.call("GetShardIterator", request).await?["ShardIterator"].take())
    }

    /// Reads one page, and advances the iterator.
    pub(super) async fn records(&self, iterator: &mut Value) -> anyhow::Result<Vec<Value>> {
        let mut page = self.call("GetRecords", json!({"ShardIterator": iterator})).await?;
        *iterator = page["NextShardIterator"].take();
        serde_json::from_value(page["Records"].take()).context("the page has no `Records`")
    }

    /// Like [`Kinesis::records`]. Without an iterator, it starts at the oldest record.
    pub(super) async fn page(&self, shard: ShardId, iterator: &mut Value) -> anyhow::Result<Vec<Seen>> {
        if iterator.is_null() {
            *iterator = self.iterator(shard, json!({"ShardIteratorType": "TRIM_HORIZON"})).await?;
        }
        let records = self.records(iterator).await?;
        let decode = |record| {
            let data = BASE64.decode_to_vec(field(record, "Data")?)?;
            seen(field(record, "SequenceNumber")?, field(record, "PartitionKey")?, &data)
        };
        records.iter().map(decode).collect()
    }
}

pub(super) fn field<'a>(object: &'a Value, name: &str) -> anyhow::Result<&'a str> {
    object[name].as_str().with_context(|| format!("`{name}` is missing in {object}"))
}
