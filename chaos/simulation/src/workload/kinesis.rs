//! Producers that call PutRecord and PutRecords of Kinesis as an AWS SDK does: each attempt has the invocation id of its
//! call and its own number, and goes to any node. The checker requires that a call stores each record at most once.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::{Value, json};
use thalweg_client::{ProduceError, Record, RecordPosition, SequenceNumber};
use tokio::time::{sleep, timeout};
use tonic::body::Body;
use tower::ServiceExt;

use super::producers::{Records, note};
use super::recorder::Sent;
use super::{channel, stream};
use crate::network::KINESIS_PORT;
use crate::world::{Phase, World};

/// The first number of these producers in the history.
const FIRST_CLIENT: u32 = 70;
const RECORDS_MAX: usize = 8;
/// The default of the SDKs is 3 to 5.
const ATTEMPTS_MAX: u32 = 5;
/// A node answers within eight seconds.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
/// The chance of a much shorter timeout, so that many retries meet attempts that are still being written.
const IMPATIENCE: f64 = 0.15;

/// One call, of which each attempt is a request.
struct Call {
    operation: &'static str,
    invocation_id: u128,
    body: Bytes,
}

/// Runs a producer until the load ends. Its calls follow each other.
pub(super) async fn produce(world: Arc<World>, number: u32) {
    let mut random = StdRng::seed_from_u64(world.plan.seed.wrapping_add(650 + u64::from(number)));
    let mut records = Records::new(&world, FIRST_CLIENT + number);
    loop {
        sleep(Duration::from_millis(random.random_range(0..300))).await;
        if *world.phase.borrow() != Phase::Load {
            return;
        }
        // Kinesis promises no order among the records of one call.
        let mut keys = BTreeSet::new();
        let drawn = records.by_ref().take(random.random_range(1..=RECORDS_MAX));
        let (records, sent): (Vec<Record>, Vec<Sent>) = drawn.filter(|(_, sent)| keys.insert(sent.key)).unzip();
        let (attempts, entries) = Call::of(&records, random.random()).send(&world, &mut random).await;
        for (place, sent) in sent.into_iter().enumerate() {
            let outcome = position(entries.get(place).unwrap_or(&Value::Null));
            if outcome.is_ok() {
                world.cover(if attempts > 1 {
                    "kinesis: record written by a retry"
                } else {
                    "kinesis: record written"
                });
            }
            note(&world, Sent { sdk_attempts: Some(attempts), ..sent }, outcome);
        }
    }
}

impl Call {
    fn of(records: &[Record], invocation_id: u128) -> Call {
        let entry = |record: &Record| json!({"PartitionKey": record.partition_key, "Data": base64_simd::STANDARD.encode_to_string(&record.data)});
        let (operation, mut body) = match records {
            [only] => ("PutRecord", entry(only)),
            _ => ("PutRecords", json!({"Records": Vec::from_iter(records.iter().map(entry))})),
        };
        body["StreamName"] = stream().to_string().into();
        Call { operation, invocation_id, body: body.to_string().into() }
    }

    /// Returns the number of attempts, and an entry for each record unless all attempts have failed.
    async fn send(&self, world: &World, random: &mut StdRng) -> (u32, Vec<Value>) {
        for attempt in 1..=ATTEMPTS_MAX {
            let node = random.random_range(1..=world.plan.nodes);
            let impatient = Duration::from_millis(random.random_range(0..20 * world.plan.tick_ms));
            let patience = if random.random_bool(IMPATIENCE) { impatient } else { ATTEMPT_TIMEOUT };
            match timeout(patience, self.attempt(world, node, attempt)).await.context("no response").flatten() {
                // An SDK does not retry the failed entries of a successful response.
                Ok(mut output) => match output["Records"].take() {
                    Value::Array(entries) => return (attempt, entries),
                    _ => return (attempt, vec![output]),
                },
                Err(error) => world.trace(format_args!("kinesis: attempt {attempt} at node {node}: {error:#}")),
            }
            sleep(Duration::from_millis(random.random_range(0..50 << attempt))).await;
        }
        (ATTEMPTS_MAX, Vec::new())
    }

    async fn attempt(&self, world: &World, node: u64, attempt: u32) -> anyhow::Result<Value> {
        let request = http::Request::post("/")
            .header("content-type", "application/x-amz-json-1.1")
            .header("x-amz-target", format!("Kinesis_20131202.{}", self.operation))
            .header("amz-sdk-invocation-id", format!("{:032x}", self.invocation_id))
            .header("amz-sdk-request", format!("attempt={attempt}; max={ATTEMPTS_MAX}"))
            .body(Body::new(Full::new(self.body.clone())))?;
        let (head, body) = channel(world, node, KINESIS_PORT).await?.oneshot(request).await?.into_parts();
        let output: Value = serde_json::from_slice(&body.collect().await?.to_bytes())?;
        ensure!(head.status.is_success(), "{}: {output}", head.status);
        Ok(output)
    }
}

/// Kinesis never promises that a failed record is not stored.
fn position(entry: &Value) -> Result<RecordPosition, ProduceError> {
    let number =
        entry["SequenceNumber"].as_str().ok_or_else(|| ProduceError::OutcomeUnknown { last: entry.to_string() })?;
    let sequence_number: SequenceNumber = number.parse().expect("a node returns valid numbers");
    Ok(RecordPosition { shard: sequence_number.shard(), sequence_number })
}
